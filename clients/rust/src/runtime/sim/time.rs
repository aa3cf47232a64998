//! Instants, sleeps and timeouts in virtual time.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;

use super::scheduler::{Scheduler, TimerKey};

/// An instant of virtual time. Its operators saturate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SimInstant(Duration);

impl SimInstant {
    /// Leaves room for instants before the run.
    pub(super) const START: SimInstant = SimInstant(Duration::from_secs(1_000_000));

    /// Returns the present instant, if this thread runs a simulation.
    pub fn try_now() -> Option<SimInstant> {
        Scheduler::time()
    }

    /// Returns the time since the runtime was created.
    pub fn elapsed_since_start(self) -> Duration {
        self - SimInstant::START
    }
}

impl openraft_rt::Instant for SimInstant {
    fn now() -> SimInstant {
        SimInstant::try_now().expect("virtual time exists only inside `block_on`")
    }

    fn checked_add(&self, span: Duration) -> Option<SimInstant> {
        self.0.checked_add(span).map(SimInstant)
    }

    fn checked_sub(&self, span: Duration) -> Option<SimInstant> {
        self.0.checked_sub(span).map(SimInstant)
    }
}

impl Add<Duration> for SimInstant {
    type Output = SimInstant;

    fn add(self, span: Duration) -> SimInstant {
        SimInstant(self.0.saturating_add(span))
    }
}

impl Sub<Duration> for SimInstant {
    type Output = SimInstant;

    fn sub(self, span: Duration) -> SimInstant {
        SimInstant(self.0.saturating_sub(span))
    }
}

impl Sub for SimInstant {
    type Output = Duration;

    fn sub(self, earlier: SimInstant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, span: Duration) {
        *self = *self + span;
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, span: Duration) {
        *self = *self - span;
    }
}

/// Waits for an instant. Of two sleeps with one deadline, the older wakes first.
#[derive(Debug)]
pub struct SimSleep {
    scheduler: Scheduler,
    key: TimerKey,
}

impl SimSleep {
    pub(super) fn until(deadline: SimInstant) -> SimSleep {
        let scheduler = Scheduler::current();
        SimSleep { key: (deadline, scheduler.next_number()), scheduler }
    }
}

impl Future for SimSleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.key.0 <= self.scheduler.lock().now {
            return Poll::Ready(());
        }
        let _earlier = self.scheduler.lock().timers.insert(self.key, cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for SimSleep {
    fn drop(&mut self) {
        let _waker = self.scheduler.lock().timers.remove(&self.key);
    }
}

/// The error of a [`SimTimeout`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the deadline has passed")]
pub struct SimElapsed;

/// Runs a future until a deadline. As in tokio, an output at the deadline still counts.
#[derive(Debug)]
pub struct SimTimeout<F> {
    work: Pin<Box<F>>,
    deadline: SimSleep,
}

impl<F> SimTimeout<F> {
    pub(super) fn new(deadline: SimInstant, work: F) -> SimTimeout<F> {
        SimTimeout { work: Box::pin(work), deadline: SimSleep::until(deadline) }
    }
}

impl<F: Future> Future for SimTimeout<F> {
    type Output = Result<F::Output, SimElapsed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.work.poll_unpin(cx) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => self.deadline.poll_unpin(cx).map(|()| Err(SimElapsed)),
        }
    }
}
