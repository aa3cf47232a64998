//! A cluster that begins in the past, so that it has old sales when its faults begin.

use std::path::Path;

use super::Cluster;

impl Cluster {
    /// Restarts all nodes at the true time. Ledger time jumps only while the whole cluster is down.
    ///
    /// # Errors
    ///
    /// Fails if a node does not come back.
    pub(crate) async fn return_to_present(&mut self) -> Result<(), String> {
        self.end().await;
        self.plan.past_ms = 0;
        for id in self.ids() {
            self.node(id).set_clock(0)?;
            self.start(id)?;
        }
        for id in self.ids() {
            self.wait_until_ready(id).await?;
        }
        Ok(())
    }
}

/// Returns libfaketime's text for a clock that is so far behind.
pub(super) fn offset(past_ms: u64) -> String {
    format!("-{}", past_ms / 1_000)
}

/// Returns the arguments with which `env` runs a program so far in the past.
pub(super) fn variables(faketime: Option<&Path>, past_ms: u64) -> Vec<String> {
    let Some(library) = faketime.filter(|_| past_ms > 0) else { return Vec::new() };
    vec![format!("LD_PRELOAD={}", library.display()), format!("FAKETIME={}", offset(past_ms))]
}
