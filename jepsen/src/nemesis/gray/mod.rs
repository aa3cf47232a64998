//! Gray faults: a majority runs well, while the other nodes are slow, deaf or stale.
//!
//! Such a fault lasts until the majority sells steadily, or has clearly failed to. A fault that
//! needs a bare majority takes more nodes down in a larger cluster.

mod absence;
mod links;
mod settings;
mod steady;
mod syncs;

use std::time::Duration;

pub(super) use absence::unthrottle;
pub(super) use settings::restore as restore_settings;

use super::long::filler;
use super::members::without;
use super::{Fault, Injection, Nemesis, Undo, process};
use crate::client::Timeouts;
use crate::cluster::Cluster;

/// How long the sales must be steady: one interval between checkpoints.
const STEADY_FOR: Duration = Duration::from_secs(4);
/// The same on slow disks, where a leader can serve for several seconds before it fails.
const SLOW_DISKS_STEADY_FOR: Duration = Duration::from_secs(10);
/// How long a fault lasts during which the leaders must stay.
pub(super) const LEADERS_STAY_FOR: Duration = Duration::from_secs(12);
/// How long a leader's process stands still, and how long it then runs.
const STANDSTILL: process::Rhythm = process::Rhythm { paused_ms: (450, 450), runs_ms: (50, 50) };

/// The roles in a gray fault.
#[derive(Debug)]
struct Roles {
    /// The node that leads the most shards.
    leader: u64,
    /// The other nodes, shuffled.
    followers: Vec<u64>,
    /// How many nodes may fail.
    spare: usize,
}

impl Nemesis {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the caller chose a gray fault")]
    pub(super) async fn gray(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
        id: u64,
    ) -> Result<Injection, String> {
        let leader = cluster.leader().await.ok_or("no node leads")?;
        let mut followers = without(&cluster.ids(), leader);
        self.rng.shuffle(&mut followers);
        let roles = Roles { leader, spare: followers.len() / 2, followers };
        match fault {
            Fault::RoundTrip55 => links::round_trips(&roles, 55).await,
            Fault::RoundTrip200 => links::round_trips(&roles, 200).await,
            Fault::RoundTrip600 => links::round_trips(&roles, 600).await,
            Fault::LargePackets => links::large_packets(cluster, &roles).await,
            Fault::Firewall => links::firewall(cluster, &roles).await,
            Fault::OneFollower => self.leave_one_follower(cluster, &roles, id).await,
            Fault::Standstill => self.stutter(cluster, leader, STANDSTILL).await,
            Fault::SlowSuccessor => syncs::slow_successor(cluster, &roles).await,
            Fault::SlowDisks => syncs::slow_down(cluster, &cluster.ids(), 250).await,
            Fault::Sleeper => self.sleep_through_change(cluster, &roles).await,
            Fault::NewAddress => absence::return_at_new_address(cluster, &roles).await,
            Fault::SlowCatchUp => absence::return_over_slow_link(cluster, &roles).await,
            Fault::LossyFollower => steady::lossy_follower(cluster, &roles).await,
            Fault::EqualQuota => self.equal_quota(cluster, &roles).await,
            Fault::SilentDns => steady::silent_names(cluster, &roles).await,
            Fault::SilentDnsKill => steady::silent_names_and_kill(cluster, &roles).await,
            Fault::OtherTimers => self.other_timers(cluster, &roles, id).await,
            Fault::OtherLimits => Ok(settings::other_limits(cluster, &roles).await),
            other => Err(format!("{} is not a gray fault", other.name())),
        }
    }
}

impl Injection {
    /// Joins two steps of one fault. A second step that failed leaves the first to be undone.
    fn and(self, next: Result<Injection, String>) -> Injection {
        let next = next.unwrap_or_else(|why| Injection::new(vec![], why, false, Undo::Nothing));
        let nodes = [self.nodes, next.nodes].concat();
        let proof = format!("{}; {}", self.proof, next.proof);
        let undo = Undo::Several(vec![self.undo, next.undo]);
        Injection {
            began: next.began,
            ..Injection::new(nodes, proof, self.effective && next.effective, undo)
        }
    }
}

/// Returns how long the majority must sell before the fault ends.
pub(super) fn steady_for(fault: Fault) -> Duration {
    if fault == Fault::SlowDisks { SLOW_DISKS_STEADY_FOR } else { STEADY_FOR }
}

/// Writes 4 KB through a node, once for each shard, and waits only briefly for the answers.
pub(super) async fn write_briefly(cluster: &mut Cluster, node: u64, unique: u128) {
    for shard in 0..cluster.plan.shards {
        let write = filler(cluster.roster.tenants.of_shard(shard), shard, unique);
        let _ = cluster.http.send(node, &write, Timeouts::of_ms(100)).await;
    }
}
