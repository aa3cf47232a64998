//! Keeps the leases safe across a restart with other timers, and beside older nodes.
//!
//! `raft/network/leases.rs` has the rule that both serve.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_client::collect::CollectTree;
use holdfast_ledger::NodeId;

use super::clocks::QUERY_INTERVAL;
use crate::config::RaftSection;
use crate::http::{cluster_report_request, lease_ms_in_report};
use crate::node::controller::NodeController;
use crate::node::files;
use crate::node::limits::ms;
use crate::node::running::RunningNode;
use crate::peer::PeerError;
use crate::routing::{MemberSpec, Router};
use crate::runtime;
use crate::service::REPORT_FRAME;

/// The longest wait for an older node's report. It outlasts the round trips of a distant site.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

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

/// Reads the leases of older followers from their reports, until the node stops.
pub(super) async fn watch_older_leases(running: Weak<RunningNode>, own: Duration) {
    while let Some(live) = running.upgrade() {
        let leases = Vec::from_iter(live.shards.iter().map(|it| it.group().leases.clone()));
        let router = live.service.router.clone();
        drop(live);
        let older: BTreeSet<NodeId> =
            leases.iter().flat_map(|it| it.older_members()).collect_tree();
        let members = router.others().into_iter().filter(|member| older.contains(&member.node));
        let polls = members.map(async |member| {
            let lease = reported_lease(&router, &member, own).await?;
            leases.iter().for_each(|shard| shard.note_report(member.node, lease));
            Some(())
        });
        join_all(polls).await;
        runtime::tick(QUERY_INTERVAL).await;
    }
}

/// Returns `own` for a release that reports no timers, because its manual asks for equal ones.
async fn reported_lease(router: &Router, member: &MemberSpec, own: Duration) -> Option<Duration> {
    let link = router.link(member);
    let deadline = runtime::now() + REPORT_TIMEOUT;
    match link.send(REPORT_FRAME, cluster_report_request(), deadline).await {
        Ok(report) => Some(lease_ms_in_report(&report).map_or(own, ms)),
        Err(PeerError::Refused(_)) if !link.is_down() => Some(own),
        Err(_) => None,
    }
}
