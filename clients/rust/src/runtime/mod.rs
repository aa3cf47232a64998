//! Selects the async runtime: tokio, or the simulator with the `sim` feature.
//!
//! Nodes and clients spawn, sleep and read the monotonic clock only through this module, which
//! makes a simulation deterministic. In a real build each function calls its tokio namesake. Both
//! builds use `tokio::sync` channels, which need no tokio runtime and wake waiters in order.

#![expect(clippy::disallowed_methods, reason = "all other code takes time and tasks from here")]

use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft_rt::{AsyncRuntime, Instant as _};

#[cfg(feature = "sim")]
pub mod life;
pub mod random;
#[cfg(feature = "sim")]
pub mod sim;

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
#[inline]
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
    sim::SimInstant::try_now().is_some()
}
