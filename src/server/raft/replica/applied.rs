//! Lets requests and tasks wait until a replica has applied an entry.
//!
//! A `watch` channel wakes several waiters in a random order, which the simulator cannot replay. A
//! `Notify` wakes them in a fixed one.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::LogIndex;
use tokio::sync::{Notify, watch};

use super::{AppliedState, Replica};
use crate::runtime;
use crate::storage::LogPosition;

/// A view of a replica's applied index. It does not keep the replica alive.
pub(crate) struct AppliedIndex {
    position: watch::Receiver<Option<LogPosition>>,
    advanced: Arc<Notify>,
}

impl AppliedIndex {
    pub(crate) fn has_reached(&self, index: LogIndex) -> bool {
        self.position.borrow().map_or(LogIndex(0), |at| at.index) >= index
    }

    /// Waits for `index`. That never ends if the replica stops, so the caller needs a timeout.
    pub(crate) async fn reach(&self, index: LogIndex) {
        loop {
            let advanced = self.advanced.notified();
            if self.has_reached(index) {
                return;
            }
            advanced.await;
        }
    }
}

impl Replica {
    pub(crate) fn applied_index(&self) -> AppliedIndex {
        AppliedIndex { position: self.progress(), advanced: Arc::clone(&self.advanced) }
    }

    /// Waits for a background task's next poll: at most `interval` from the moment when the state
    /// has work for it, and otherwise until the next tick of `rest`.
    pub(crate) async fn next_poll(
        &self,
        (interval, rest): (Duration, Duration),
        has_work: impl Fn(&AppliedState) -> bool,
    ) {
        // Each check follows its subscription, so that no entry passes unnoticed.
        let mut advanced = self.advanced.notified();
        if has_work(&self.read()) {
            return runtime::sleep(interval).await;
        }
        let mut idle = pin!(runtime::tick(rest));
        loop {
            tokio::select! {
                biased;
                () = &mut idle => return,
                () = advanced => {}
            }
            advanced = self.advanced.notified();
            if has_work(&self.read()) {
                return runtime::tick(interval).await;
            }
        }
    }

    pub(super) fn announce_applied(&self, position: Option<LogPosition>) {
        self.progress.send_replace(position);
        self.advanced.notify_waiters();
    }
}
