//! Pauses openraft's ticks while its core waits for the log.
//!
//! The core does not read its notification channel while it waits, and after saving a vote it sends
//! a notification to itself. If ticks have filled the channel by then, the core blocks for ever. A
//! full disk can last for any length of time, so a larger channel alone does not prevent this.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use crate::server::planted::{Fault, planted};
use crate::server::raft::group::Raft;
use crate::server::runtime;

/// Ticks pause after a wait of this length. A healthy disk never reaches it.
const PAUSE_AFTER: Duration = Duration::from_secs(1);

/// The log store's switch for the ticks. The reference is weak because the core owns the store.
#[derive(Debug, Clone, Default)]
pub(crate) struct TickSwitch(Arc<OnceLock<Weak<Raft>>>);

impl TickSwitch {
    /// Connects the switch to the core, which is built after its store.
    pub(crate) fn connect(&self, raft: &Arc<Raft>) {
        self.0.get_or_init(|| Arc::downgrade(raft));
    }

    /// Awaits a write to the log, and pauses the ticks if it takes long.
    pub(crate) async fn pause_during<F: Future + Send>(&self, write: F) -> F::Output {
        let mut write = std::pin::pin!(write);
        if let Ok(written) = runtime::timeout(PAUSE_AFTER, write.as_mut()).await {
            return written;
        }
        if !planted(Fault::FullDiskWedge) {
            self.enable(false);
        }
        let written = write.await;
        self.enable(true);
        written
    }

    fn enable(&self, enabled: bool) {
        if let Some(raft) = self.0.get().and_then(Weak::upgrade) {
            raft.runtime_config().tick(enabled);
        }
    }
}
