//! The executor of Holdfast's simulator. A seed determines every poll and every random number.
//!
//! It stands in for `openraft-rt-sim`, whose last release does not compile with openraft 0.10.2.

mod scheduler;
mod time;
mod watch;

use std::io;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft_rt::{AsyncRuntime, Instant as _, OptionalSend};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use tokio::sync::oneshot;

use self::scheduler::Scheduler;
pub use self::time::{SimElapsed, SimInstant, SimSleep, SimTimeout};
pub use self::watch::{OrderedReceiver, OrderedSender, OrderedWatch};

/// A runtime that runs all tasks on the thread of `block_on`. Dropping it drops its tasks.
#[derive(Debug)]
pub struct SimRuntime(Scheduler);

impl SimRuntime {
    /// Returns a runtime at the start of virtual time.
    pub fn with_seed(seed: u64) -> SimRuntime {
        SimRuntime(Scheduler::new(seed))
    }
}

impl AsyncRuntime for SimRuntime {
    type Instant = SimInstant;
    type Sleep = SimSleep;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = SimTimeout<T>;
    type TimeoutError = SimElapsed;
    type JoinHandle<T: OptionalSend + 'static> = SimJoinHandle<T>;
    type JoinError = SimJoinError;
    type ThreadLocalRng = SmallRng;
    type Watch = OrderedWatch;
    // These need no tokio runtime, and wake their waiters in order.
    type Mpsc = TokioMpsc;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn new(_threads: usize) -> SimRuntime {
        SimRuntime::with_seed(0)
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.run(future)
    }

    fn spawn<T>(future: T) -> SimJoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let task = AssertUnwindSafe(future).catch_unwind().map(|output| drop(sender.send(output)));
        Scheduler::current().spawn(Box::pin(task));
        SimJoinHandle(receiver)
    }

    async fn spawn_blocking<F, T>(_work: F) -> io::Result<T>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Err(io::Error::new(io::ErrorKind::Unsupported, "a simulation has only one thread"))
    }

    fn is_panic(error: &SimJoinError) -> bool {
        matches!(error, SimJoinError::Panic(_))
    }

    fn sleep(duration: Duration) -> SimSleep {
        SimSleep::until(SimInstant::now() + duration)
    }

    fn sleep_until(deadline: SimInstant) -> SimSleep {
        SimSleep::until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(limit: Duration, work: F) -> SimTimeout<F> {
        SimTimeout::new(SimInstant::now() + limit, work)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        at: SimInstant,
        work: F,
    ) -> SimTimeout<F> {
        SimTimeout::new(at, work)
    }

    fn thread_rng() -> SmallRng {
        SmallRng::seed_from_u64(Scheduler::current().draw())
    }
}

impl Drop for SimRuntime {
    fn drop(&mut self) {
        self.0.clear();
    }
}

/// Awaits a task's output. The task runs on without its handle.
#[derive(Debug)]
pub struct SimJoinHandle<T>(oneshot::Receiver<std::thread::Result<T>>);

/// The reason why a task has no output.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SimJoinError {
    /// The task panicked with this message.
    #[error("the task panicked: {0}")]
    Panic(String),
    /// The runtime ended first.
    #[error("the task was cancelled")]
    Cancelled,
}

impl<T> Future for SimJoinHandle<T> {
    type Output = Result<T, SimJoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(cx).map(|received| {
            received.or(Err(SimJoinError::Cancelled))?.map_err(|panic| {
                let formatted = panic.downcast_ref::<String>().map(String::as_str);
                let message = formatted.or(panic.downcast_ref::<&str>().copied());
                SimJoinError::Panic(message.unwrap_or_default().to_owned())
            })
        })
    }
}
