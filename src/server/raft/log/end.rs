//! Tracks the end of a shard's log for the replication streams.
//!
//! openraft announces each commit immediately, in an empty message if no entry is ready, which
//! doubles the messages per entry. While earlier messages are unanswered, a stream therefore holds
//! the commit back until the next entry or their responses arrive.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;

use parking_lot::Mutex;

/// The last index of a shard's log and the streams waiting for more. Clones share the state.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogEnd(Arc<LogEndState>);

#[derive(Debug, Default)]
struct LogEndState {
    last: AtomicU64,
    /// Waiting streams, by target node.
    waiting: Mutex<BTreeMap<u64, Waker>>,
}

impl LogEnd {
    /// Records an append and wakes the waiting streams.
    pub(crate) fn note(&self, last: u64) {
        self.0.last.store(last, Ordering::Release);
        let waiting = std::mem::take(&mut *self.0.waiting.lock());
        waiting.into_values().for_each(Waker::wake);
    }

    /// Returns how many entries the log has beyond `sent`.
    pub(crate) fn beyond(&self, sent: u64) -> u64 {
        self.0.last.load(Ordering::Acquire).saturating_sub(sent)
    }

    /// Returns whether the log goes beyond `sent`; if not, `waker` is woken when it does.
    pub(crate) fn is_beyond(&self, sent: u64, target: u64, waker: &Waker) -> bool {
        let is_beyond = || self.0.last.load(Ordering::Acquire) > sent;
        if is_beyond() {
            return true;
        }
        self.0.waiting.lock().insert(target, waker.clone());
        // Another thread may have appended in the meantime.
        is_beyond()
    }
}
