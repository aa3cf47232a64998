//! The administrative calls that wait to be stored in shard 0.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use holdfast_ledger::cluster::access::ActionRecord;
use parking_lot::Mutex;

use super::rate::RateLimiter;

/// The most waiting actions: as many as the ledger keeps.
const WAITING_MAX: usize = 4_096;
/// The most actions in one command, which must pass `Command::check_size`.
const BATCH_MAX: usize = 32;
/// Ten refused calls are recorded per second.
const REFUSAL_COST: Duration = Duration::from_millis(100);

/// A bounded queue that never delays a caller.
#[derive(Debug, Default)]
pub(crate) struct AuditQueue {
    waiting: Mutex<VecDeque<ActionRecord>>,
    serial: AtomicU64,
    dropped: AtomicU64,
    refusals: RateLimiter,
}

impl AuditQueue {
    /// Queues an action and assigns its serial number. A full queue drops its oldest action.
    pub(crate) fn push(&self, action: ActionRecord) {
        let mut waiting = self.waiting.lock();
        if waiting.len() >= WAITING_MAX {
            waiting.pop_front();
            self.dropped.fetch_add(1, Relaxed);
        }
        waiting.push_back(ActionRecord { serial: self.serial.fetch_add(1, Relaxed), ..action });
    }

    /// Removes the oldest actions, as many as one command can carry.
    pub(crate) fn take_batch(&self) -> Vec<ActionRecord> {
        let mut waiting = self.waiting.lock();
        let count = waiting.len().min(BATCH_MAX);
        waiting.drain(..count).collect()
    }

    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    /// Returns whether another refused call may be logged now.
    pub(crate) fn admits_refusal(&self, now: Duration) -> bool {
        self.refusals.admit(now, REFUSAL_COST).is_ok()
    }
}
