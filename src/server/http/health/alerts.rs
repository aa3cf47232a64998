//! Alerts: the symptom, the impact and the remedy of each fault that a node sees.
//!
//! `/readyz?verbose`, `/admin/v1/cluster` and `holdfast status` all show these alerts.

use holdfast_client::api::Severity;
use holdfast_ledger::cluster::webhooks::WebhookProgress;
use holdfast_ledger::{PauseReason, SchemaVersion};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{BEHIND_ENTRIES_MAX, progress, time};
use crate::http::{HttpState, health};
use crate::membership::UnrecordedMove;
use crate::routing::MemberSpec;
use crate::service::{Abstention, Departure, MemoryShortage, NodeProgress, NodeStatus};
use crate::shard::{Role, ShardStatus};
use crate::webhook::WebhookState;

/// The command that shows a node's recent log output.
const SHOW_LOG: &str = "journalctl -u holdfast -n 50";
/// The majority may be the wrong side.
pub(super) const SET_CLOCK: &str = "compare every node's clock with a time server: chronyc \
    tracking. On each machine that is wrong: chronyc makestep";

/// A fault report.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Trouble)]
pub(crate) struct NodeAlert {
    /// The severity of the fault.
    pub severity: Severity,
    /// The symptom.
    pub what: String,
    /// The impact.
    pub why: String,
    /// The remedy, with a command where possible.
    pub act: String,
    /// `no-quorum`, `no-commit`, `silent-node`, `behind`, `moved`, `history`, `distant-learner`,
    /// `short-disk`, `short-memory`, `awaits-upgrade`, `ledger-time` or `other`. Kinds may be
    /// added.
    #[schema(value_type = String, required = false)]
    pub kind: AlertKind,
    /// With `silent-node`: the member that does not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub silent_node: Option<u64>,
}

/// The faults that `holdfast status` compares with what other nodes see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AlertKind {
    /// Shards have no quorum or no leader.
    NoQuorum,
    /// A leader's entry does not commit.
    NoCommit,
    SilentNode,
    /// The reporting node is catching up.
    Behind,
    /// A member runs at an address that no majority can record.
    Moved,
    History,
    /// A slow link to a learner, which delays no sale.
    DistantLearner,
    /// The reporting node sheds new holds on the shards that it leads.
    ShortDisk,
    /// The same, for lack of memory.
    ShortMemory,
    /// The reporting node sells nothing under the cluster's schema version.
    AwaitsUpgrade,
    /// Ledger time differs from the clocks, which mends itself.
    LedgerTime,
    #[serde(other)]
    Other,
}

pub(super) fn broken(what: String, why: impl Into<String>, act: impl Into<String>) -> NodeAlert {
    let severity = Severity::Broken;
    let kind = AlertKind::Other;
    NodeAlert { severity, what, why: why.into(), act: act.into(), kind, silent_node: None }
}

pub(super) fn warning(what: String, why: impl Into<String>, act: impl Into<String>) -> NodeAlert {
    NodeAlert { severity: Severity::Warning, ..broken(what, why, act) }
}

/// Returns all current alerts, the most severe first.
pub(crate) fn alerts(
    status: &NodeStatus,
    progress: &NodeProgress,
    abstention: Option<&Abstention>,
) -> Vec<NodeAlert> {
    let mut found = Vec::new();
    let own = status.node;
    let left_for = |cause| status.stopped.as_ref().filter(|_| progress.departure == Some(cause));
    if let Some(why) = left_for(Departure::LostWrites) {
        found.push(broken(
            format!("node {own} takes no part, for good: {why}"),
            "with its vote, a unit could sell twice; every shard has one replica fewer",
            format!(
                "if the directory on which it last ran still exists, start it on that one. \
                 Otherwise bring back the other nodes, restart this one on an empty directory, \
                 and run: holdfast node replace {own} --machine URL. If the others are no \
                 majority: holdfast recover --help"
            ),
        ));
    } else if let Some(why) = left_for(Departure::LostFiles) {
        found.push(broken(
            format!("node {own} takes no part: {why}"),
            "every shard has one replica fewer. The process still has its log open",
            format!(
                "if the other nodes are a majority, restart this one on an empty directory, and \
                 run: holdfast node replace {own} --machine URL. Otherwise do not stop it, and \
                 save its log: docs/operating/failures.md#a-nodes-files-were-removed"
            ),
        ));
    } else if let Some(why) = status.stopped.as_ref().filter(|_| status.ended_for_good) {
        found.push(broken(
            format!("node {own} takes no part, for good: {why}"),
            "the node serves no requests; the cluster continues without it, so use another node",
            "to bring this machine back: run `holdfast node add` on another node, empty this data \
             directory, and start it with `holdfast serve --join URL --token TOKEN`; to retire it: \
             systemctl disable --now holdfast",
        ));
    } else if let Some(why) = &status.stopped {
        found.push(broken(
            format!("node {own} takes no part: {why}"),
            "the other nodes continue; another failure may pause the sale",
            format!("stop the node, run `holdfast doctor DATA_DIR`, and restart it; {SHOW_LOG}"),
        ));
    } else if status.cluster_id.is_none() || status.shards.is_empty() {
        found.push(broken(
            format!("{} belongs to no cluster yet", health::node_label(status)),
            format!("the node has no data and cannot serve requests: {} is empty", status.data_dir),
            "if the node is a wiped member: holdfast node replace ID, on another node. Only for a \
             new cluster: holdfast cluster init --nodes URL,URL,URL",
        ));
    }
    found.extend(disk_alerts(status, progress));
    found.extend(progress.memory_shortage.map(|shortage| memory_alert(status, shortage)));
    found.extend(time::alert(status, progress.time_error()));
    found.extend(clock_alerts(status));
    found.extend(abstention.and_then(|it| abstention_alert(status, progress, it)));
    found.extend(progress::alerts(status, progress));
    found.extend(peer_alerts(status));
    for shard in &status.shards {
        found.extend(replica_alerts(status, shard));
    }
    found.extend(pause_alerts(status));
    found.sort_by_key(|one| std::cmp::Reverse(one.severity));
    found
}

/// Reports that a node with a leader sells nothing until its cluster is upgraded.
pub(crate) fn awaited_upgrade(state: &HttpState, status: &NodeStatus) -> Option<NodeAlert> {
    // Without a leader, the node may only lack the entries of the upgrade.
    let has_leader = status.shards.first().is_some_and(|shard| shard.leader.is_some());
    if state.is_upgraded() || !has_leader {
        return None;
    }
    let alert = broken(
        format!("node {} sells nothing under schema version {}", status.node, state.node.schema()),
        format!("this build sells from version {} on", SchemaVersion::OLDEST_SERVED),
        "once every running node has this build: holdfast cluster upgrade. To go on selling with \
         the old build instead, start it here again (docs/operating/upgrade.md)",
    );
    Some(NodeAlert { kind: AlertKind::AwaitsUpgrade, ..alert })
}

/// Names the one step that lets a majority form with members at new addresses.
pub(crate) fn moved_nodes(moves: &[UnrecordedMove]) -> Option<NodeAlert> {
    let symptom = |UnrecordedMove { node, from, to }: &UnrecordedMove| {
        format!("node {node} runs at {to}, but the cluster knows it at {from}")
    };
    let argument = |UnrecordedMove { node, to, .. }: &UnrecordedMove| format!("{node}={to}");
    let arguments = Vec::from_iter(moves.iter().map(argument)).join(" ");
    let why = "no majority can record the address, and a copy of the node might still run there";
    let act = format!(
        "make sure that no process can run at the old address, and that a majority runs. Name \
         every node that has moved in one command: holdfast node moved {arguments} \
         --old-process-is-gone"
    );
    let what = Vec::from_iter(moves.iter().map(symptom)).join("; ");
    (!moves.is_empty()).then(|| NodeAlert { kind: AlertKind::Moved, ..broken(what, why, act) })
}

/// Reports webhooks that wait for an operator, as all do after a restore.
pub(crate) fn stopped_webhooks(hooks: &[WebhookProgress]) -> Option<NodeAlert> {
    let count = hooks.iter().filter(|hook| WebhookState::of(hook) == WebhookState::Stopped).count();
    let why = "their receivers learn of no sale";
    let act = "after a restore: holdfast reopen --webhooks. Otherwise, for each tenant: holdfast \
               webhook list; docs/guides/webhooks.md explains each reason";
    (count > 0).then(|| warning(format!("webhooks have stopped: {count}"), why, act))
}

fn disk_alerts(status: &NodeStatus, progress: &NodeProgress) -> Vec<NodeAlert> {
    let log = &status.log;
    let own = status.node;
    let DiskShortage { free, make_room } = DiskShortage::of(status, progress);
    let mut found = Vec::new();
    if let Some(why) = &log.failed {
        found.push(broken(
            format!("node {own}: the log takes nothing any more: {why}"),
            "a write or sync failed, and retrying it could hide lost data",
            "check dmesg, repair the disk or free space on it, and restart this node",
        ));
    } else if log.waits_for_room_ms.is_some() {
        found.push(broken(
            format!("node {own}: the disk is full: the log waits for room ({free} free)"),
            "the node neither leads nor replicates; acknowledged writes are safe",
            make_room,
        ));
    } else if log.disk_full {
        let alert = broken(
            format!("node {own}: the disk has too little space ({free} free)"),
            "nodes with free space take over its shards and sell. Without such nodes new holds \
             are shed, but confirm, release and extend still work",
            make_room,
        );
        found.push(NodeAlert { kind: AlertKind::ShortDisk, ..alert });
    } else if log.ballast_released {
        found.push(warning(
            format!("node {own}: the ballast file is missing"),
            "a full disk would have no room for a checkpoint",
            make_room,
        ));
    }
    if log.failed.is_none()
        && log.waits_for_room_ms.is_none()
        && let Some(why) = &log.housekeeping
    {
        found.push(warning(
            format!("node {own}: cannot prepare the next log segment: {why}"),
            "writes will stall when the log needs that segment",
            "free space on the disk, or repair it",
        ));
    }
    found
}

/// The texts about the room that a disk lacks: bytes, inodes or both.
struct DiskShortage {
    free: String,
    make_room: String,
}

impl DiskShortage {
    fn of(status: &NodeStatus, progress: &NodeProgress) -> DiskShortage {
        let free_bytes = status.log.disk_free_bytes;
        let needed_bytes = progress.free_bytes_to_recover.max(status.log.disk_floor_bytes);
        let inodes = progress.inodes.filter(|inodes| inodes.free < inodes.to_recover);
        let mut free = Vec::new();
        let mut needed = Vec::new();
        if free_bytes < needed_bytes || inodes.is_none() {
            free.push(format!("{} MiB", free_bytes >> 20));
            needed.push(format!("{} MiB", needed_bytes.div_ceil(1 << 20)));
        }
        if let Some(inodes) = inodes {
            free.push(format!("{} inodes", inodes.free));
            needed.push(format!("{} inodes (df -i)", inodes.to_recover));
        }
        let make_room = format!(
            "enlarge the disk, or delete files outside {}, until more than {} are free; no restart \
             is needed",
            status.data_dir,
            needed.join(" and ")
        );
        DiskShortage { free: free.join(" and "), make_room }
    }
}

fn memory_alert(status: &NodeStatus, shortage: MemoryShortage) -> NodeAlert {
    let MemoryShortage { used_bytes, limit_bytes, ends_below_bytes } = shortage;
    let [used, limit, enough] = [used_bytes, limit_bytes, ends_below_bytes].map(|it| it >> 20);
    let alert = broken(
        format!("node {}: its memory is nearly full ({used} of {limit} MiB)", status.node),
        format!(
            "the shards that it leads refuse new orders until it uses less than {enough} MiB \
             (memory.used_percent_max); earlier orders can still be paid. All nodes fill alike"
        ),
        "raise the limit of every node, or that percentage. Restart one at a time, the next once \
         `holdfast ready` passes. Or keep fewer sales in memory: holdfast cluster limits \
         --sold-retention TIME",
    );
    NodeAlert { kind: AlertKind::ShortMemory, ..alert }
}

fn clock_alerts(status: &NodeStatus) -> Vec<NodeAlert> {
    let clocks = &status.clocks;
    let own = status.node;
    let bound = clocks.offset_ms_max;
    if clocks.wild {
        return vec![broken(
            format!("node {own}: its clock is more than {bound} ms from a majority's"),
            "the node does not lead, so that holds still end on time; the other nodes sell",
            SET_CLOCK,
        )];
    }
    let far = clocks.offset_ms.iter().filter(|(_, ms)| ms.unsigned_abs() > bound);
    let far = far.filter(|_| clocks.agrees).map(|(node, ms)| {
        warning(
            format!("node {node}: its clock is {ms} ms from node {own}'s"),
            format!("a node that is more than {bound} ms from a majority does not lead"),
            SET_CLOCK,
        )
    });
    far.collect()
}

/// Reports why the node does not lead, unless the finding about its clock or full disk does. A
/// starved process finds its appends old, which says nothing about its disk.
fn abstention_alert(
    status: &NodeStatus,
    progress: &NodeProgress,
    abstention: &Abstention,
) -> Option<NodeAlert> {
    if status.clocks.wild {
        return None;
    }
    let own = status.node;
    let symptom = format!("node {own} does not lead: {}", abstention.message());
    Some(match abstention {
        Abstention::Drained => warning(
            format!("node {own} is drained"),
            "the node replicates but does not lead, as an operator requested",
            format!("after the maintenance: holdfast node undrain {own}"),
        ),
        Abstention::Demoted | Abstention::Removed => warning(
            symptom,
            "a membership operation is in progress",
            "no action is needed; to see the progress: holdfast node list",
        ),
        Abstention::Unfit(_) if status.log.waits_for_room_ms.is_some() => return None,
        Abstention::Unfit(_) if progress.links.is_starved() => return None,
        Abstention::Unfit(_) => warning(
            symptom,
            "leadership was handed over wherever another node could take it",
            "check the disk: dmesg, iostat -x 1; the node can lead again once the disk recovers",
        ),
    })
}

/// Members that have failed to answer several times in a row.
fn silent(status: &NodeStatus) -> impl Iterator<Item = &MemberSpec> {
    status.members.iter().filter(|member| status.clocks.silent.contains(&member.node))
}

fn peer_alerts(status: &NodeStatus) -> Vec<NodeAlert> {
    let reports = silent(status).map(|member| {
        let node = member.node;
        let http = &member.http_addr;
        let alert = warning(
            format!("node {node} ({http}) does not answer node {}", status.node),
            "every shard has one replica fewer until the node returns",
            format!(
                "on its machine: systemctl status holdfast; {SHOW_LOG}. If the machine is gone: \
                 holdfast node replace {node}"
            ),
        );
        NodeAlert { kind: AlertKind::SilentNode, silent_node: Some(node.0), ..alert }
    });
    reports.collect()
}

fn replica_alerts(status: &NodeStatus, shard: &ShardStatus) -> Vec<NodeAlert> {
    let name = format!("shard {}", shard.shard);
    let own = status.node;
    let mut found = Vec::new();
    if let Some(why) = &shard.failed {
        found.push(broken(
            format!("{name}: the replica on node {own} failed: {why}"),
            "this replica is out of service; the others continue",
            format!("restart this node; if it fails again: holdfast doctor DATA_DIR; {SHOW_LOG}"),
        ));
    } else if shard.role == Role::Stopped {
        found.push(broken(
            format!("{name}: the replica on node {own} does not run"),
            "this replica is out of service; the others continue",
            format!("restart this node; {SHOW_LOG}"),
        ));
    }
    if let Some(why) = &shard.digests.trouble {
        found.push(broken(
            format!("{name}: {why}"),
            "diverged replicas would give different answers, so this one has stopped serving",
            "keep all data directories, and compare GET /admin/v1/digest across all nodes",
        ));
    }
    if shard.figures.invariant_broken > 0 {
        found.push(broken(
            format!("{name}: items are paused because their units do not add up"),
            "those items sell nothing until an operator has checked; the others go on",
            "keep all data directories, and run for each tenant: holdfast audit",
        ));
    }
    // A full disk has its own alert, and fails the checkpoints of every shard.
    if let Some(why) = shard.checkpoint_trouble.as_ref().filter(|_| !status.log.disk_full) {
        found.push(warning(
            format!("{name}: node {own} cannot make a checkpoint: {why}"),
            "the log grows until a checkpoint succeeds",
            "free space on the disk, or repair it; no restart is needed",
        ));
    }
    let behind = shard.last_log.0.saturating_sub(shard.applied.0);
    if behind > BEHIND_ENTRIES_MAX {
        found.push(warning(
            format!("{name}: node {own} has {behind} unapplied log entries"),
            "local reads on this node are stale",
            "check that the number falls; otherwise the node is too slow for this load",
        ));
    }
    found
}

/// Reports paused and leaderless shards, grouped by cause.
fn pause_alerts(status: &NodeStatus) -> Vec<NodeAlert> {
    let mut kinds: Vec<(Option<PauseReason>, Vec<String>)> = Vec::new();
    for shard in &status.shards {
        let kind = match (shard.leader, shard.paused) {
            (None, _) => None,
            (Some(_), Some(reason)) => Some(reason),
            (Some(_), None) => continue,
        };
        match kinds.iter_mut().find(|(known, _)| *known == kind) {
            Some((_, shards)) => shards.push(shard.shard.to_string()),
            None => kinds.push((kind, vec![shard.shard.to_string()])),
        }
    }
    let reports = kinds.into_iter().map(|(kind, shards)| {
        let which = if shards.len() == 1 { "shard" } else { "shards" };
        let mut alert = pause_alert(status, kind, &format!("{which} {}", shards.join(", ")));
        if matches!(kind, None | Some(PauseReason::QuorumLost)) {
            alert.kind = AlertKind::NoQuorum;
        }
        alert
    });
    reports.collect()
}

fn pause_alert(status: &NodeStatus, kind: Option<PauseReason>, name: &str) -> NodeAlert {
    let away: Vec<String> = silent(status).map(|member| member.node.to_string()).collect();
    let restore_quorum = if away.is_empty() {
        "wait a second and check again; then check the network between the nodes".to_owned()
    } else {
        format!("bring back the nodes that do not answer ({}), or fix the network", away.join(", "))
    };
    let Some(reason) = kind else {
        return broken(
            format!("{name}: no leader is known to node {}", status.node),
            "the affected items cannot be sold until a majority of the nodes is connected",
            restore_quorum,
        );
    };
    let wait = "wait a second and check again";
    let (why, act) = match reason {
        PauseReason::QuorumLost => (
            "granting without a quorum could oversell; the shard resumes automatically",
            restore_quorum.as_str(),
        ),
        PauseReason::Operator => {
            ("an operator paused it", "to sell again: holdfast item resume ITEM")
        }
        PauseReason::Moving => ("leadership is moving, or the node is stopping", wait),
        PauseReason::Invariant => (
            "an invariant is violated or replicas differ: sales stop until an operator has checked",
            "keep all data directories, and run: holdfast audit",
        ),
        PauseReason::Restoring => ("the new leader has not applied its whole log yet", wait),
    };
    broken(format!("{name}: paused ({})", reason.word()), why, act)
}
