//! Polls tasks in the order of their wakes. Time moves only while no task can run.
//!
//! No future is polled or dropped, and no waker is woken, under the lock.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::BoxFuture;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::SimInstant;

/// More polls at one instant are a busy loop, which would stop virtual time for ever.
const POLLS_AT_ONCE_MAX: u32 = 100_000;

thread_local! {
    static CURRENT: RefCell<Option<Scheduler>> = const { RefCell::new(None) };
}

/// The tasks and timers of one runtime. Clones share them.
#[derive(Clone)]
pub(super) struct Scheduler(Arc<Mutex<Agenda>>);

/// A timer's deadline, and its number, which breaks a tie.
pub(super) type TimerKey = (SimInstant, u64);

pub(super) struct Agenda {
    pub(super) now: SimInstant,
    pub(super) timers: BTreeMap<TimerKey, Waker>,
    /// Lacks the task that is being polled.
    tasks: BTreeMap<u64, BoxFuture<'static, ()>>,
    runnable: VecDeque<Arc<TaskTicket>>,
    polls_at_once: u32,
    last_number: u64,
    random: SmallRng,
}

/// A task's waker, which is in the queue at most once.
struct TaskTicket {
    task: u64,
    is_queued: AtomicBool,
    agenda: Weak<Mutex<Agenda>>,
}

/// Restores the thread's earlier scheduler when it is dropped.
struct Entered(Option<Scheduler>);

impl Scheduler {
    pub(super) fn new(seed: u64) -> Scheduler {
        Scheduler(Arc::new(Mutex::new(Agenda {
            now: SimInstant::START,
            timers: BTreeMap::new(),
            tasks: BTreeMap::new(),
            runnable: VecDeque::new(),
            polls_at_once: 0,
            last_number: 0,
            random: SmallRng::seed_from_u64(seed),
        })))
    }

    /// Returns the time of this thread's simulation, if one runs.
    pub(super) fn time() -> Option<SimInstant> {
        CURRENT.with_borrow(|current| Some(current.as_ref()?.lock().now))
    }

    pub(super) fn current() -> Scheduler {
        CURRENT.with_borrow(Clone::clone).expect("tasks and timers exist only inside `block_on`")
    }

    pub(super) fn spawn(&self, task: BoxFuture<'static, ()>) {
        let number = self.queue_new_task();
        self.lock().tasks.insert(number, task);
    }

    /// Runs all tasks until `main` completes.
    ///
    /// # Panics
    ///
    /// On a deadlock or a busy loop.
    pub(super) fn run<T>(&self, main: impl Future<Output = T>) -> T {
        let _entered = self.enter();
        let mut main = std::pin::pin!(main);
        let main_number = self.queue_new_task();
        loop {
            let waker = self.run_until_turn_of(main_number);
            if let Poll::Ready(output) = main.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
        }
    }

    /// Drops all tasks. Their destructors may read the clock and spawn.
    pub(super) fn clear(&self) {
        let _entered = self.enter();
        std::iter::from_fn(|| self.lock().tasks.pop_first()).for_each(drop);
    }

    pub(super) fn draw(&self) -> u64 {
        self.lock().random.random()
    }

    /// Returns a greater number than any task or timer has.
    pub(super) fn next_number(&self) -> u64 {
        let mut agenda = self.lock();
        agenda.last_number += 1;
        agenda.last_number
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Agenda> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn enter(&self) -> Entered {
        Entered(CURRENT.replace(Some(self.clone())))
    }

    fn queue_new_task(&self) -> u64 {
        let task = self.next_number();
        let agenda = Arc::downgrade(&self.0);
        Arc::new(TaskTicket { task, is_queued: AtomicBool::new(false), agenda }).wake();
        task
    }

    fn run_until_turn_of(&self, main: u64) -> Waker {
        loop {
            let ticket = self.next_ticket();
            ticket.is_queued.store(false, Ordering::Relaxed);
            let number = ticket.task;
            let waker = Waker::from(ticket);
            if number == main {
                return waker;
            }
            let Some(mut task) = self.lock().tasks.remove(&number) else { continue };
            if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                self.lock().tasks.insert(number, task);
            }
        }
    }

    fn next_ticket(&self) -> Arc<TaskTicket> {
        loop {
            let mut agenda = self.lock();
            if let Some(ticket) = agenda.runnable.pop_front() {
                agenda.polls_at_once += 1;
                assert!(
                    agenda.polls_at_once < POLLS_AT_ONCE_MAX,
                    "a busy loop at {:?}",
                    agenda.now
                );
                return ticket;
            }
            let &(now, _) = agenda.timers.keys().next().expect("a deadlock: no task has a timer");
            agenda.now = now;
            agenda.polls_at_once = 0;
            let due: Vec<_> = agenda.timers.extract_if(..=(now, u64::MAX), |_, _| true).collect();
            drop(agenda);
            due.into_iter().for_each(|(_, waker)| waker.wake());
        }
    }
}

impl fmt::Debug for Scheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scheduler").finish_non_exhaustive()
    }
}

impl Wake for TaskTicket {
    fn wake(self: Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::Relaxed)
            && let Some(agenda) = self.agenda.upgrade()
        {
            Scheduler(agenda).lock().runnable.push_back(self);
        }
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}
