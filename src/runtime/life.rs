//! The life of a simulated process: its tasks, and the end of all of them at once.
//!
//! The simulator's executor has one set of tasks. A node that crashes must take its own with it, in
//! the middle of whatever they do, and nobody else's. So each task spawned by a task of a life
//! belongs to that life, openraft's included, and [`Life::end`] drops them all: none of them is
//! polled again, as none runs on after `kill -9`.
//!
//! A life can also be stopped and let go on, as by SIGSTOP and SIGCONT: none of its tasks runs in
//! between, while time and the network go on. And since the executor polls in the order of waking,
//! [`unrest`] sends tasks of lives to the end of that order now and then, by a seed.
//!
//! It promises that a task of a life that is over or stopped never runs. It never ends another
//! life's task.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, OptionalSend};
use openraft_rt_sim::SimRuntime;
use parking_lot::Mutex;

use super::random::SplitMix64;

thread_local! {
    /// Whose task is running.
    static CURRENT: RefCell<Option<Life>> = const { RefCell::new(None) };
    /// What tasks of this thread panicked with.
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    /// How often a task that could run lets all others go first.
    static JITTER: RefCell<(SplitMix64, u64)> = const { RefCell::new((SplitMix64::new(0), 0)) };
}

/// From now on, on this thread, so many of a thousand turns of tasks of lives are put off until
/// every other task that can run has had its turn; `seed` decides which.
pub fn unrest(seed: u64, per_thousand: u32) {
    JITTER.set((SplitMix64::new(seed), u64::from(per_thousand.min(900))));
}

/// Draws whether the turn of the task that runs is put off.
fn should_defer() -> bool {
    JITTER.with_borrow(|(random, per_thousand)| random.next_u64() % 1_000 < *per_thousand)
}

/// One life of a simulated process. Clones are the same life.
#[derive(Clone, Default)]
pub struct Life {
    shared: Arc<LifeShared>,
}

#[derive(Default)]
struct LifeShared {
    /// Whose life it is: the node's id, or 0.
    of: u64,
    over: AtomicBool,
    stopped: AtomicBool,
    stops: AtomicU64,
    /// Tasks that were to run while it was stopped.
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
    /// Begins a life.
    pub fn begin() -> Life {
        Life::default()
    }

    /// Begins a life of this node.
    pub fn of(node: u64) -> Life {
        Life { shared: Arc::new(LifeShared { of: node, ..LifeShared::default() }) }
    }

    /// Returns the node whose life it is, or 0.
    pub fn node(&self) -> u64 {
        self.shared.of
    }

    /// Stops it: none of its tasks runs until [`Life::go_on`].
    pub fn stop(&self) {
        self.shared.stops.fetch_add(1, Ordering::Relaxed);
        self.shared.stopped.store(true, Ordering::Release);
    }

    /// Tells whether it is stopped now.
    pub fn is_stopped(&self) -> bool {
        self.shared.stopped.load(Ordering::Acquire)
    }

    /// Counts how often it was stopped.
    pub fn stops(&self) -> u64 {
        self.shared.stops.load(Ordering::Relaxed)
    }

    /// Lets a stopped life go on.
    pub fn go_on(&self) {
        self.shared.stopped.store(false, Ordering::Release);
        let paused_wakers = std::mem::take(&mut *self.shared.paused_wakers.lock());
        paused_wakers.into_iter().for_each(Waker::wake);
    }

    /// Tells whether it was ended.
    pub fn is_over(&self) -> bool {
        self.shared.over.load(Ordering::Acquire)
    }

    /// Returns the life whose task is running, if any.
    pub fn present() -> Option<Life> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Spawns a task that belongs to this life, and so does what it spawns.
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

    /// Does something as this life would: what it spawns or drops belongs to it.
    pub fn within<T>(&self, work: impl FnOnce() -> T) -> T {
        let _current = CurrentGuard::enter(Some(self.clone()));
        work()
    }

    /// Ends it: every task of it is dropped now and never polled again. Must not be called from a
    /// task of it.
    pub fn end(&self) {
        self.shared.over.store(true, Ordering::Release);
        let tasks = std::mem::take(&mut *self.shared.tasks.lock());
        self.within(|| tasks.values().for_each(|task| task.abort()));
    }
}

/// Spawns a task that belongs to no life: the world's own.
pub fn spawn_in_the_world<F>(future: F) -> <SimRuntime as AsyncRuntime>::JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let _current = CurrentGuard::enter(None);
    SimRuntime::spawn(future)
}

/// Takes what tasks of lives on this thread have panicked with: a panic in a node is a fault, even
/// where its runtime would have swallowed it.
pub fn take_panics() -> Vec<String> {
    PANICS.take()
}

/// Restores who was present before.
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

/// A task of a life, as the executor polls it.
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
        // Its life is over: it neither goes on nor ends.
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

/// The simulator's runtime, with lives.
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
