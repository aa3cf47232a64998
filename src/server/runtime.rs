//! Selects the async runtime: tokio, or the simulator with the `sim` feature.
//!
//! Node code spawns, sleeps and reads the monotonic clock only through this module, which makes a
//! simulated node deterministic. In a real build each function calls its tokio namesake. Both
//! builds use `tokio::sync` channels, which need no tokio runtime and wake waiters in order.

#![expect(clippy::disallowed_methods, reason = "all other code takes time and tasks from here")]

use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft_rt::{AsyncRuntime, Instant as _};

#[cfg(feature = "sim")]
pub mod life;
pub(crate) mod random;
pub(crate) mod suspend;
pub(crate) mod vital;

/// The runtime that every task of a node runs on.
#[cfg(not(feature = "sim"))]
pub type Rt = openraft_rt_tokio::TokioRuntime;
/// The runtime that every task of a node runs on.
#[cfg(feature = "sim")]
pub type Rt = life::SimRt;

/// An instant of the monotonic clock (virtual in the simulator).
pub type Instant = <Rt as AsyncRuntime>::Instant;
/// A handle to a spawned task; dropping it detaches the task.
pub type JoinHandle<T> = <Rt as AsyncRuntime>::JoinHandle<T>;

/// The error of [`timeout_at`] when the deadline passes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the deadline has passed")]
pub struct Elapsed;

/// Returns the current monotonic time.
pub fn now() -> Instant {
    Instant::now()
}

/// Spawns a task on this thread's runtime.
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    // Boxed, so that tokio's task machinery is compiled once for each output type, not each task.
    let future: BoxFuture<'static, F::Output> = Box::pin(future);
    <Rt as AsyncRuntime>::spawn(future)
}

/// Sleeps for `duration`.
pub async fn sleep(duration: Duration) {
    <Rt as AsyncRuntime>::sleep(duration).await;
}

/// Sleeps until `deadline`.
pub async fn sleep_until(deadline: Instant) {
    <Rt as AsyncRuntime>::sleep_until(deadline).await;
}

/// Runs `future` until it completes or `deadline` passes.
///
/// # Errors
///
/// [`Elapsed`] on a timeout, which drops the future.
pub async fn timeout_at<F>(deadline: Instant, future: F) -> Result<F::Output, Elapsed>
where
    F: Future + Send,
{
    <Rt as AsyncRuntime>::timeout_at(deadline, future).await.map_err(|_| Elapsed)
}

/// Runs `future` for at most `limit`.
///
/// # Errors
///
/// [`Elapsed`] on a timeout, which drops the future.
pub async fn timeout<F>(limit: Duration, future: F) -> Result<F::Output, Elapsed>
where
    F: Future + Send,
{
    timeout_at(now() + limit, future).await
}

/// Runs blocking I/O on a thread of its own, or inline in the simulator. The thread is detached:
/// tokio's pool would make the process wait for a hung disk at its exit.
pub(crate) async fn blocking(
    io: impl FnOnce() -> std::io::Result<()> + Send + 'static,
) -> std::io::Result<()> {
    if cfg!(feature = "sim") {
        return io();
    }
    let (done, result) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().name("blocking-io".into()).spawn(move || done.send(io()).ok())?;
    result.await.map_err(|_| std::io::Error::other("the thread for blocking I/O panicked"))?
}

/// Lets every other runnable task of this thread take its turn once.
pub async fn yield_now() {
    let mut yielded = false;
    std::future::poll_fn(|cx| {
        if yielded {
            return std::task::Poll::Ready(());
        }
        yielded = true;
        cx.waker().wake_by_ref();
        std::task::Poll::Pending
    })
    .await;
}

/// Milliseconds of virtual time since the simulation began.
#[cfg(feature = "sim")]
pub fn since_start_ms() -> u64 {
    u64::try_from(now().elapsed_since_start().as_millis()).unwrap_or(u64::MAX)
}

/// Returns whether this thread is running a simulation. Virtual time is unavailable otherwise.
#[cfg(feature = "sim")]
pub fn is_running() -> bool {
    openraft_rt_sim::SimInstant::try_now().is_some()
}

#[cfg(feature = "sim")]
thread_local! {
    /// The processing time of one command, in ns of virtual time.
    static COMMAND_COST_NS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// Sets the virtual time that a shard's writer spends on each command in this thread's simulation.
/// The default is zero; throughput measurements need a cost.
#[cfg(feature = "sim")]
pub fn cost_of_a_command(cost: Duration) {
    COMMAND_COST_NS.set(u64::try_from(cost.as_nanos()).unwrap_or(u64::MAX));
}

/// Simulates the processing time of `commands`, as set by `cost_of_a_command`. Does nothing in a
/// real build.
pub async fn work(commands: usize) {
    #[cfg(feature = "sim")]
    {
        let cost = COMMAND_COST_NS.get().saturating_mul(commands as u64);
        if cost > 0 {
            sleep(Duration::from_nanos(cost)).await;
        }
    }
    #[cfg(not(feature = "sim"))]
    let _ = commands;
}
