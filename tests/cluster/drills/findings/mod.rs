//! Each fault beside which a cluster once looked healthy, with what the probes and `status` say.

mod faults;
mod shortages;

use std::process::Command;
use std::time::Duration;

use serde_json::json;

use self::faults::{Fault, STALL};
use crate::harness::{Finished, Fleet, LinkFault, Plan, SOON, Sluices, holdfast, wait_for};
use crate::skip::skip;

/// The exit codes of `status`.
const HEALTHY: i32 = 0;
const NOT_SERVING: i32 = 3;
const NEEDS_ATTENTION: i32 = 4;

/// A fault, and the operator's view while it lasts.
struct Row {
    fault: Fault,
    /// The statuses of the faulty node's `/readyz` and `/readyz?shards=any`, if they are steady.
    probes: Option<[u16; 2]>,
    exit_code: i32,
    /// Parts of the output of `status`, in which `#` stands for the faulty node's id.
    findings: &'static [&'static str],
}

const FAR_AWAY: &[&str] = &["node #: its network to the other nodes is slow", "ping"];
const CALLS_FAIL: &[&str] = &["node #: calls between it and the other nodes fail", "MTU"];
const STARVED: &[&str] = &["node #: its process is starved", "vmstat"];
const STALE: &[&str] = &["node # (", "is stale", "/readyz?verbose"];

const fn row(
    fault: Fault,
    probes: Option<[u16; 2]>,
    exit_code: i32,
    findings: &'static [&'static str],
) -> Row {
    Row { fault, probes, exit_code, findings }
}

const OF_FOLLOWERS: [Row; 5] = [
    row(Fault::FollowerIsFarAway, Some([200, 200]), NEEDS_ATTENTION, FAR_AWAY),
    row(Fault::FollowerLosesLargePackets, Some([503, 503]), NEEDS_ATTENTION, CALLS_FAIL),
    row(
        Fault::FollowerMissesEntries,
        Some([503, 200]),
        NEEDS_ATTENTION,
        &["node # is catching up", "BEHIND", "0 more may fail"],
    ),
    row(Fault::FollowerIsStarved, None, NEEDS_ATTENTION, STARVED),
    row(Fault::FollowerIsFrozen, None, NEEDS_ATTENTION, &["DOWN", "replace #", "0 more may fail"]),
];

const OF_LEADERS: [Row; 6] = [
    row(Fault::LeaderIsFarAway, Some([200, 200]), NEEDS_ATTENTION, FAR_AWAY),
    row(Fault::LeaderLosesLargePackets, Some([503, 503]), NEEDS_ATTENTION, CALLS_FAIL),
    row(Fault::LeaderIsStarved, None, NEEDS_ATTENTION, STARVED),
    row(Fault::LeaderAdmitsNoDial, None, NEEDS_ATTENTION, &["node #", "firewall"]),
    row(Fault::LeaderIsCutOffWithAnEntry, Some([503, 503]), NEEDS_ATTENTION, STALE),
    row(
        Fault::NoLinkCarriesLargePackets,
        None,
        NOT_SERVING,
        &["shard 0: an entry of node", "does not commit", "COMMITS NOTHING"],
    ),
];

/// Slow disks delay the sales, but stop none. `HoldfastLogSyncSlow` reports them.
const OF_DISKS: [Row; 2] = [
    row(Fault::AllDisksAreSlow, Some([200, 200]), HEALTHY, &["nothing to act on"]),
    row(
        Fault::SlowFollowerLosesItsLeader,
        Some([200, 200]),
        NEEDS_ATTENTION,
        &["DOWN", "0 more may fail"],
    ),
];

/// These change the members, so the order counts.
const OF_MEMBERS: [Row; 2] = [
    row(
        Fault::NeededFollowerHasMoved,
        Some([503, 503]),
        NOT_SERVING,
        &["holdfast node moved #=", "If the step above names this node, take it"],
    ),
    row(
        Fault::FollowerSleptThroughAReplacement,
        Some([200, 200]),
        NEEDS_ATTENTION,
        &["DOWN", "0 more may fail"],
    ),
];

/// Any of the three others may lead next, and the old leader is ready only if it reaches that one.
const OF_FIVE_NODES: [Row; 1] = [row(
    Fault::LeaderReachesOneFollower,
    None,
    NEEDS_ATTENTION,
    &["DOWN", "does not answer node", "the firewall between the peer ports of nodes", "and #"],
)];

#[tokio::test]
async fn probes_and_status_name_each_fault_of_a_link_or_a_process() {
    drill(Plan::new(3, 1), OF_FOLLOWERS.into_iter().chain(OF_LEADERS)).await;
}

#[tokio::test]
async fn probes_and_status_call_slow_disks_no_outage() {
    if !Command::new("strace").args(["-o/dev/null", "true"]).status().is_ok_and(|it| it.success()) {
        return skip("strace, and the right to trace a child");
    }
    drill(Plan::new(3, 1), OF_DISKS).await;
}

#[tokio::test]
async fn probes_and_status_follow_members_that_move_or_sleep() {
    drill(Plan::new(3, 1).spares(1), OF_MEMBERS).await;
}

#[tokio::test]
async fn probes_and_status_name_a_leader_that_reaches_one_follower_of_four() {
    drill(Plan::new(5, 1), OF_FIVE_NODES).await;
}

/// An upgrade waits for `status`, and no commit waits for a learner.
#[tokio::test]
async fn distant_learner_is_only_a_note() {
    let plan = Plan::new(4, 1).brisk().set("raft.heartbeat_ms", 50).undisturbed();
    let (fleet, sluices) = Sluices::start(plan).await;
    sluices.impair(4, LinkFault::Delay(Duration::from_millis(35)));
    until_status(&fleet, NEEDS_ATTENTION, &["! node 4: its network"]).await;
    let (operation, _) = fleet.begin("POST", "/admin/v1/nodes/4/demote").await;
    fleet.done(operation).await;
    until_status(&fleet, HEALTHY, &["· node 4: its network", "no commit waits for a learner"])
        .await;
}

/// Inflicts each fault in turn, and checks that its findings end with it.
async fn drill(plan: Plan, rows: impl IntoIterator<Item = Row>) {
    let (mut fleet, sluices) = Sluices::start(plan.brisk().undisturbed()).await;
    fleet.put_units("ticket", 1_000).await;
    for row in rows {
        let (fault, injury) = (row.fault, row.fault.inflict(&mut fleet, &sluices).await);
        let check = async || row.check(&fleet, injury.node).await;
        wait_for(&format!("the findings of {fault:?}"), SOON, check).await;
        if row.exit_code != NOT_SERVING {
            let (key, unit) = (format!("{fault:?}"), json!({"quantity": 1}));
            let placed = fleet.place(injury.seller, "ticket", &key, &unit).await;
            assert_eq!(placed.status, 201, "{fault:?}: {placed:?}");
            // `HoldfastSalesFailing` takes the longest wait of all nodes.
            if row.probes.is_some() {
                let metrics = fleet.metrics(injury.node).await;
                let waited = metrics.sum("holdfast_shard_commit_wait_seconds", &[]);
                assert!(waited < STALL.as_secs_f64(), "{fault:?}: a commit waits for {waited} s");
            }
        }
        injury.heal(&mut fleet, &sluices).await;
        wait_for(&format!("the end of {fault:?}"), SOON, async || {
            let status = status(&fleet);
            if status.code == Some(HEALTHY) { Ok(()) } else { Err(status.output()) }
        })
        .await;
    }
}

fn status(fleet: &Fleet) -> Finished {
    let urls = Vec::from_iter(fleet.running().into_iter().map(|id| fleet.url(id)));
    holdfast(&["status", "--url", &urls.join(",")])
}

/// Waits until `status` has this exit code, and prints all `findings`.
async fn until_status(fleet: &Fleet, exit_code: i32, findings: &[&str]) {
    wait_for(&format!("exit code {exit_code} with {findings:?}"), SOON, async || {
        let status = status(fleet);
        let words = Vec::from_iter(status.output().split_whitespace()).join(" ");
        let are_named = findings.iter().all(|finding| words.contains(finding));
        if status.code == Some(exit_code) && are_named { Ok(()) } else { Err(status.output()) }
    })
    .await;
}

impl Row {
    async fn check(&self, fleet: &Fleet, node: usize) -> Result<(), String> {
        let status = status(fleet);
        let words = Vec::from_iter(status.stdout.split_whitespace()).join(" ");
        let is_named = |finding: &&str| words.contains(&finding.replace('#', &node.to_string()));
        if status.code != Some(self.exit_code) || !self.findings.iter().all(is_named) {
            return Err(status.output());
        }
        assert!(!words.contains("disk hangs"), "{words}");
        for (path, wanted) in
            ["/readyz", "/readyz?shards=any"].iter().zip(self.probes.iter().flatten())
        {
            let probed = fleet.caller(node).get(path).await;
            if !probed.as_ref().is_ok_and(|answer| answer.status == *wanted) {
                return Err(format!("{path}: {probed:?}"));
            }
        }
        Ok(())
    }
}
