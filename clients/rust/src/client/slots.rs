//! Bounds the requests that a client has in flight, and so its connections.
//!
//! Each [`Lane`] has slots of its own, so that no kind of request can starve another. A batch takes
//! no slot, because it carries many calls on one connection.

use tokio::sync::{Semaphore, SemaphorePermit};

use super::request::ClientRequest;
use crate::runtime::{Instant, now, timeout_at};

/// The most requests in flight in each lane. More of them only lengthen the queues in the node.
const IN_FLIGHT_MAX: usize = 256;

/// A kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// A call of which no attempt is unanswered.
    New,
    /// A void, or the retry of an unanswered attempt.
    Settling,
    /// A wait for events, which keeps its connection for seconds.
    LongPoll,
}

impl Lane {
    pub(super) fn of(request: &ClientRequest, is_in_doubt: bool) -> Lane {
        if !request.wait().is_zero() {
            Lane::LongPoll
        } else if is_in_doubt || request.is_void {
            Lane::Settling
        } else {
            Lane::New
        }
    }
}

/// The slots of a client and its clones.
pub(super) struct RequestSlots([Semaphore; 3]);

impl RequestSlots {
    pub(super) fn new() -> RequestSlots {
        RequestSlots(std::array::from_fn(|_| Semaphore::new(IN_FLIGHT_MAX)))
    }

    /// Takes a slot if one is free and no request waits for it.
    pub(super) fn try_take(&self, lane: Lane) -> Option<SemaphorePermit<'_>> {
        self.0[lane as usize].try_acquire().ok()
    }

    /// Waits for a slot, behind earlier requests. Returns `None` if there is none by `send_by`.
    pub(super) async fn take(&self, lane: Lane, send_by: Instant) -> Option<SemaphorePermit<'_>> {
        let slot = timeout_at(send_by, self.0[lane as usize].acquire()).await.ok()?.ok();
        slot.filter(|_| now() < send_by)
    }
}
