//! Simulated processes. A [`Life`] is one run of a process, from its start to its crash.
//!
//! The simulator has one executor for all nodes, but a crash must end only one node's tasks. Every
//! task, including openraft's, therefore belongs to the life that spawned it. [`Life::end`] drops
//! those tasks wherever they are suspended, like `kill -9`.
//!
//! A life can also be paused and resumed, like SIGSTOP and SIGCONT, while time and the network
//! continue. The executor polls tasks in wake order; [`unrest`] perturbs that order from a seed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, OptionalSend};
use parking_lot::Mutex;

use super::random::SplitMix64;
use super::sim::SimRuntime;

thread_local! {
    /// The life of the running task.
    static CURRENT: RefCell<Option<Life>> = const { RefCell::new(None) };
    /// The panic messages of this thread's tasks.
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    /// The generator that defers polls, and its rate per thousand.
    static JITTER: RefCell<(SplitMix64, u64)> = const { RefCell::new((SplitMix64::new(0), 0)) };
}

/// Defers `per_thousand` of this thread's polls (at most 900) until all other runnable tasks have
/// run. `seed` selects the polls. Affects only tasks that belong to a life.
pub fn unrest(seed: u64, per_thousand: u32) {
    JITTER.set((SplitMix64::new(seed), u64::from(per_thousand.min(900))));
}

/// Draws whether to defer the current poll.
fn should_defer() -> bool {
    JITTER.with_borrow(|(random, per_thousand)| random.next_u64() % 1_000 < *per_thousand)
}

/// One run of a simulated process. Clones refer to the same run.
#[derive(Clone, Default)]
pub struct Life {
    shared: Arc<LifeShared>,
}

#[derive(Default)]
struct LifeShared {
    /// The node's id, or 0.
    of: u64,
    over: AtomicBool,
    stopped: AtomicBool,
    stops: AtomicU64,
    /// Tasks that were woken while the process was paused.
    paused_wakers: Mutex<Vec<Waker>>,
    next: AtomicU64,
    tasks: Mutex<BTreeMap<u64, Arc<dyn Abortable>>>,
}

/// A task that can be dropped from outside.
trait Abortable: Send + Sync {
    fn abort(&self);
}

struct TaskCell<F> {
    future: Mutex<Option<Pin<Box<F>>>>,
}

impl<F: Send> Abortable for TaskCell<F> {
    fn abort(&self) {
        let future = self.future.lock().take();
        drop(future);
    }
}

impl std::fmt::Debug for Life {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Life").field("over", &self.is_over()).finish_non_exhaustive()
    }
}

impl Life {
    /// Starts a process without a node id.
    pub fn begin() -> Life {
        Life::default()
    }

    /// Starts a process for this node.
    pub fn of(node: u64) -> Life {
        Life { shared: Arc::new(LifeShared { of: node, ..LifeShared::default() }) }
    }

    /// Returns the node's id, or 0.
    pub fn node(&self) -> u64 {
        self.shared.of
    }

    /// Pauses all tasks of the process until [`Life::go_on`].
    pub fn stop(&self) {
        self.shared.stops.fetch_add(1, Ordering::Relaxed);
        self.shared.stopped.store(true, Ordering::Release);
    }

    /// Returns whether the process is paused.
    pub fn is_stopped(&self) -> bool {
        self.shared.stopped.load(Ordering::Acquire)
    }

    /// Returns how often the process has been paused.
    pub fn stops(&self) -> u64 {
        self.shared.stops.load(Ordering::Relaxed)
    }

    /// Resumes a paused process.
    pub fn go_on(&self) {
        self.shared.stopped.store(false, Ordering::Release);
        let paused_wakers = std::mem::take(&mut *self.shared.paused_wakers.lock());
        paused_wakers.into_iter().for_each(Waker::wake);
    }

    /// Returns whether the process has ended.
    pub fn is_over(&self) -> bool {
        self.shared.over.load(Ordering::Acquire)
    }

    /// Returns the life whose task is running, if any.
    pub fn present() -> Option<Life> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Spawns a task in this process. Tasks that it spawns belong to the same process.
    pub fn spawn<F>(&self, future: F) -> <SimRuntime as AsyncRuntime>::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let cell = Arc::new(TaskCell { future: Mutex::new(Some(Box::pin(future))) });
        let number = self.shared.next.fetch_add(1, Ordering::Relaxed);
        if self.is_over() {
            cell.abort();
        } else {
            self.shared.tasks.lock().insert(number, Arc::clone(&cell) as Arc<dyn Abortable>);
        }
        SimRuntime::spawn(LifeTask { life: self.clone(), number, cell })
    }

    /// Runs `work` inside this process, which owns any tasks that `work` spawns.
    pub fn within<T>(&self, work: impl FnOnce() -> T) -> T {
        let _current = CurrentGuard::enter(Some(self.clone()));
        work()
    }

    /// Kills the process by dropping all its tasks. Must not be called from one of them.
    pub fn end(&self) {
        self.shared.over.store(true, Ordering::Release);
        let tasks = std::mem::take(&mut *self.shared.tasks.lock());
        self.within(|| tasks.values().for_each(|task| task.abort()));
    }
}

/// Spawns a task that belongs to no process and survives every crash.
pub fn spawn_in_the_world<F>(future: F) -> <SimRuntime as AsyncRuntime>::JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let _current = CurrentGuard::enter(None);
    SimRuntime::spawn(future)
}

/// Takes the panic messages of this thread's processes. A node's panic is a failure even if the
/// runtime would have swallowed it.
pub fn take_panics() -> Vec<String> {
    PANICS.take()
}

/// Restores the previous current life on drop.
struct CurrentGuard(Option<Life>);

impl CurrentGuard {
    fn enter(life: Option<Life>) -> CurrentGuard {
        CurrentGuard(CURRENT.replace(life))
    }
}

impl Drop for CurrentGuard {
    fn drop(&mut self) {
        drop(CURRENT.replace(self.0.take()));
    }
}

/// Wraps a task so that its process can pause or kill it.
struct LifeTask<F: Future> {
    life: Life,
    number: u64,
    cell: Arc<TaskCell<F>>,
}

impl<F: Future + Send> Future for LifeTask<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        if self.life.shared.stopped.load(Ordering::Acquire) {
            self.life.shared.paused_wakers.lock().push(cx.waker().clone());
            return Poll::Pending;
        }
        if should_defer() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let taken = self.cell.future.lock().take();
        // The process was killed, so the task never completes.
        let Some(mut future) = taken else { return Poll::Pending };
        let _current = CurrentGuard::enter(Some(self.life.clone()));
        let work = std::panic::AssertUnwindSafe(|| future.as_mut().poll(cx));
        match std::panic::catch_unwind(work) {
            Ok(Poll::Ready(output)) => {
                self.life.shared.tasks.lock().remove(&self.number);
                Poll::Ready(output)
            }
            Ok(Poll::Pending) => {
                *self.cell.future.lock() = Some(future);
                Poll::Pending
            }
            Err(panic) => {
                self.life.shared.tasks.lock().remove(&self.number);
                let message = panic.downcast_ref::<String>().cloned();
                let message =
                    message.or_else(|| panic.downcast_ref::<&str>().map(|s| s.to_string()));
                PANICS.with_borrow_mut(|all| all.push(message.unwrap_or_default()));
                std::panic::resume_unwind(panic)
            }
        }
    }
}

/// The simulator's runtime, extended with processes.
#[derive(Debug)]
pub struct SimRt(SimRuntime);

impl SimRt {
    /// A runtime whose random streams derive from `seed`.
    pub fn with_seed(seed: u64) -> SimRt {
        SimRt(SimRuntime::with_seed(seed))
    }
}

impl AsyncRuntime for SimRt {
    type JoinError = <SimRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <SimRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <SimRuntime as AsyncRuntime>::Sleep;
    type Instant = <SimRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <SimRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> =
        <SimRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <SimRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <SimRuntime as AsyncRuntime>::Mpsc;
    type Watch = <SimRuntime as AsyncRuntime>::Watch;
    type Oneshot = <SimRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <SimRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        match Life::present() {
            Some(life) => life.spawn(future),
            None => SimRuntime::spawn(future),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        SimRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        SimRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        SimRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        SimRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        SimRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SimRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        SimRt(SimRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }

    fn spawn_blocking<F, T>(f: F) -> impl Future<Output = Result<T, std::io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        SimRuntime::spawn_blocking(f)
    }
}
