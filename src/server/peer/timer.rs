//! One timer for many deadlines.
//!
//! The timer is set for the earliest known deadline and is not reset when that call completes. It
//! fires, finds nothing due and is set again. That costs about one timer per timeout period instead
//! of one per call.

use std::task::{Context, Poll};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::runtime::{self, Instant};

#[derive(Default)]
pub(super) struct DeadlineTimer {
    armed: Option<(Instant, BoxFuture<'static, ()>)>,
}

impl DeadlineTimer {
    /// Keeps the timer from waking its thread.
    pub(super) fn cancel(&mut self) {
        self.armed = None;
    }

    /// Ready when the caller should check its deadlines, of which `earliest` is the first. May be
    /// ready early.
    pub(super) fn poll_due(&mut self, cx: &mut Context<'_>, earliest: Option<Instant>) -> Poll<()> {
        let Some(earliest) = earliest else {
            return Poll::Pending;
        };
        if self.armed.as_ref().is_none_or(|(at, _)| *at > earliest) {
            self.armed = Some((earliest, runtime::sleep_until(earliest).boxed()));
        }
        let (_, sleep) = self.armed.as_mut().expect("armed just above");
        sleep.poll_unpin(cx).map(|()| self.armed = None)
    }
}

pub(super) fn earlier(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    one.into_iter().chain(other).min()
}
