//! Bounds the requests that a client has in flight, and so its connections.
//!
//! Each [`Lane`] has slots of its own, so that no kind of request can starve another. A batch takes
//! no slot, because it carries many calls on one connection. Urgent calls have a second set of all
//! lanes and shares.
//!
//! A paused item keeps its requests for seconds. A request therefore first needs room in a
//! [`Share`], which leaves slots for other items both before and after a node reports the stall.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use super::request::ClientRequest;
use super::stalls::Stalls;
use crate::runtime::{Instant, now, timeout_at};

/// The most requests in flight in each lane. More of them only lengthen the queues in the node.
const IN_FLIGHT_MAX: usize = 256;
/// The most requests in flight with one subject.
const ONE_SUBJECT_MAX: usize = IN_FLIGHT_MAX / 2;
/// The most requests in flight of all stalled subjects.
const ALL_STALLED_MAX: usize = IN_FLIGHT_MAX / 4;
/// The fewest subjects at which the idle ones are forgotten.
const PRUNE_AT_MIN: usize = 64;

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

/// A bound on the requests of one subject, or of all stalled ones.
pub(super) struct Share(Arc<Semaphore>);

/// The room of one request in flight.
pub(super) struct Slot<'a> {
    _in_share: Option<OwnedSemaphorePermit>,
    _in_lane: SemaphorePermit<'a>,
}

/// The slots of a client and its clones for the calls of one urgency.
pub(super) struct RequestSlots {
    lanes: [Semaphore; 3],
    stalled: Arc<Semaphore>,
    subjects: Mutex<SubjectShares>,
}

#[derive(Default)]
struct SubjectShares {
    by_subject: BTreeMap<String, Arc<Semaphore>>,
    prune_at: usize,
}

impl SubjectShares {
    fn of(&mut self, subject: &str) -> Arc<Semaphore> {
        if let Some(share) = self.by_subject.get(subject) {
            return Arc::clone(share);
        }
        if self.by_subject.len() >= self.prune_at {
            self.by_subject.retain(|_, share| Arc::strong_count(share) > 1);
            self.prune_at = PRUNE_AT_MIN.max(2 * self.by_subject.len());
        }
        let share = Arc::new(Semaphore::new(ONE_SUBJECT_MAX));
        self.by_subject.insert(subject.to_owned(), Arc::clone(&share));
        share
    }
}

impl RequestSlots {
    pub(super) fn new() -> RequestSlots {
        RequestSlots {
            lanes: std::array::from_fn(|_| Semaphore::new(IN_FLIGHT_MAX)),
            stalled: Arc::new(Semaphore::new(ALL_STALLED_MAX)),
            subjects: Mutex::default(),
        }
    }

    /// Returns the share of a request that has a subject. A void never waits behind the retries of
    /// stalled calls, which would leave its key unresolved.
    pub(super) fn share_of(&self, request: &ClientRequest, stalls: &Stalls) -> Option<Share> {
        let subject = request.subject();
        if subject.is_empty() {
            None
        } else if !request.is_void && stalls.contains(subject) {
            Some(Share(Arc::clone(&self.stalled)))
        } else {
            Some(Share(self.subjects.lock().of(subject)))
        }
    }

    /// Takes a slot if one is free and no request waits for it.
    pub(super) fn try_take(&self, lane: Lane, share: Option<Share>) -> Option<Slot<'_>> {
        let in_share = match share {
            Some(Share(share)) => Some(share.try_acquire_owned().ok()?),
            None => None,
        };
        let in_lane = self.lanes[lane as usize].try_acquire().ok()?;
        Some(Slot { _in_share: in_share, _in_lane: in_lane })
    }

    /// Waits for a slot, behind earlier requests. Returns `None` if there is none by `send_by`.
    pub(super) async fn take(
        &self,
        lane: Lane,
        share: Option<Share>,
        send_by: Instant,
    ) -> Option<Slot<'_>> {
        let taking = async {
            let in_share = match share {
                Some(Share(share)) => Some(share.acquire_owned().await.ok()?),
                None => None,
            };
            let in_lane = self.lanes[lane as usize].acquire().await.ok()?;
            Some(Slot { _in_share: in_share, _in_lane: in_lane })
        };
        let slot = timeout_at(send_by, taking).await.ok()?;
        slot.filter(|_| now() < send_by)
    }
}
