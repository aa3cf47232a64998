//! Stores the sold-out verdicts that a node has got from the home shards (`verdict_reader.rs`).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::BucketId;
use parking_lot::RwLock;

use super::verdict_cache::{ITEMS_MAX, VerdictKey};
use crate::runtime::{Instant, suspend};

/// The proof that an item was sold out in a region.
#[derive(Debug)]
pub(super) struct KeptVerdict {
    pub(super) may_return: bool,
    pub(super) requested_at: Instant,
    /// The verdict was true at most this long before `requested_at`.
    pub(super) age_at_request: Duration,
    /// The credits of each bucket at that moment.
    pub(super) credits: Vec<(BucketId, u64)>,
}

impl KeptVerdict {
    pub(super) fn age(&self, now: Instant) -> Duration {
        self.age_at_request.saturating_add(suspend::age(self.requested_at, now))
    }
}

#[derive(Debug, Default)]
struct VerdictSlot {
    verdict: Option<Arc<KeptVerdict>>,
    /// The deadline of the request for the next verdict, while one is under way.
    requesting_until: Option<Instant>,
}

impl VerdictSlot {
    fn is_requesting(&self, now: Instant) -> bool {
        self.requesting_until.is_some_and(|until| now < until)
    }
}

/// One node's verdicts, whatever their age.
#[derive(Debug, Default)]
pub(super) struct KeptVerdicts(RwLock<HashMap<VerdictKey, VerdictSlot>>);

impl KeptVerdicts {
    pub(super) fn latest(&self, key: VerdictKey) -> Option<Arc<KeptVerdict>> {
        self.0.read().get(&key)?.verdict.clone()
    }

    /// Notes a request for a verdict. Returns false if one is under way already.
    pub(super) fn begin_request(&self, key: VerdictKey, now: Instant, deadline: Instant) -> bool {
        // A crowd finds the request under way, and must not queue for the write lock.
        if self.0.read().get(&key).is_some_and(|slot| slot.is_requesting(now)) {
            return false;
        }
        let mut slots = self.0.write();
        if slots.len() >= ITEMS_MAX && !slots.contains_key(&key) {
            slots.clear();
        }
        let slot = slots.entry(key).or_default();
        if slot.is_requesting(now) {
            return false;
        }
        slot.requesting_until = Some(deadline);
        true
    }

    /// Stores the result of a request. Without a new verdict, the old one goes too.
    pub(super) fn end_request(&self, key: VerdictKey, verdict: Option<KeptVerdict>) {
        if let Some(slot) = self.0.write().get_mut(&key) {
            *slot = VerdictSlot { verdict: verdict.map(Arc::new), requesting_until: None };
        }
    }
}
