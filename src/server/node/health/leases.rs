//! Keeps the leases safe across a restart with other timers.
//!
//! `raft/network/leases.rs` has the rule.

use crate::config::RaftSection;
use crate::node::controller::NodeController;
use crate::node::files;
use crate::node::limits::ms;
use crate::runtime;

/// Waits out the last process's lease if that was longer, and stores the new one. A leader may
/// still count on an acknowledgement of that process. Call it before the node votes or stands.
pub(crate) async fn change_lease(controller: &NodeController, is_new: bool) {
    let lease_ms = controller.config.raft.lease_ms();
    let stored = files::LEASE.read(controller.disk(), controller.dir());
    let stored = stored.inspect_err(|error| crate::warn!(%error, "the stored lease is ignored"));
    let earlier_ms = stored.ok().flatten().unwrap_or(RaftSection::default().lease_ms());
    if earlier_ms == lease_ms {
        return;
    }
    if earlier_ms > lease_ms && !is_new {
        crate::info!(earlier_ms, lease_ms, "the lease was lowered: waiting for the earlier one");
        runtime::sleep_until(controller.started + ms(earlier_ms)).await;
    }
    if let Err(error) = controller.store(files::LEASE, lease_ms).await {
        crate::error!(%error, "the lease could not be stored; retrying at the next start");
    }
}
