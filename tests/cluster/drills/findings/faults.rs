//! Inflicts and heals the faults of the table, in a cluster of one shard.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::status;
use crate::harness::{Fleet, LinkFault, SOON, Sluices, pass, wait_for};

/// A delay in each direction that makes a round trip longer than a heartbeat's interval.
const FAR_AWAY: LinkFault = LinkFault::Delay(Duration::from_millis(75));
/// Longer than an entry may wait for its commit before `status` reports it.
pub(super) const STALL: Duration = Duration::from_secs(4);

#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    FollowerIsFarAway,
    FollowerLosesLargePackets,
    FollowerMissesEntries,
    FollowerIsStarved,
    FollowerIsFrozen,
    LeaderIsFarAway,
    LeaderLosesLargePackets,
    LeaderIsStarved,
    LeaderAdmitsNoDial,
    LeaderIsCutOffWithAnEntry,
    LeaderReachesOneFollower,
    NoLinkCarriesLargePackets,
    AllDisksAreSlow,
    SlowFollowerLosesItsLeader,
    NeededFollowerHasMoved,
    FollowerSleptThroughAReplacement,
}

/// A fault that lasts.
pub(super) struct Injury {
    /// The node that the findings and the probes are about.
    pub(super) node: usize,
    /// A node of the majority, if one is left.
    pub(super) seller: usize,
    stutter: Option<Stutter>,
    /// The nodes to start anew when the fault ends.
    to_restart: Vec<usize>,
}

impl Fault {
    pub(super) async fn inflict(self, fleet: &mut Fleet, sluices: &Sluices) -> Injury {
        let leader = fleet.leader_of("ticket").await;
        let followers = fleet.others(leader);
        let (follower, seller) = (followers[0], followers[1]);
        let mut injury = Injury {
            node: self.victim(leader, follower),
            seller,
            stutter: None,
            to_restart: vec![],
        };
        let node = injury.node;
        match self {
            Fault::FollowerIsFarAway | Fault::LeaderIsFarAway => sluices.impair(node, FAR_AWAY),
            Fault::FollowerLosesLargePackets | Fault::LeaderLosesLargePackets => {
                sluices.impair(node, LinkFault::LosesLargePackets);
            }
            Fault::FollowerIsStarved | Fault::LeaderIsStarved => {
                injury.stutter = Some(Stutter::start(fleet, node));
            }
            Fault::FollowerMissesEntries => self.miss_entries(fleet, sluices, node, leader).await,
            Fault::FollowerIsFrozen => fleet.freeze(node),
            Fault::LeaderAdmitsNoDial => {
                // A node notices the firewall when it next needs a connection.
                sluices.impair(node, LinkFault::AdmitsNoDial);
                fleet.kill(follower);
                fleet.start_node(follower);
                fleet.wait_up(follower).await;
            }
            Fault::LeaderIsCutOffWithAnEntry => {
                sluices.part(node, &followers);
                self.write_in_vain(fleet, node).await;
                pass(STALL).await;
            }
            Fault::LeaderReachesOneFollower => {
                fleet.kill(followers[3]);
                sluices.part(node, &followers[1..]);
                injury.to_restart.push(followers[3]);
            }
            Fault::NoLinkCarriesLargePackets => self.stall_commits(fleet, sluices, leader).await,
            Fault::AllDisksAreSlow => {
                injury.to_restart = fleet.running();
                restart_on_slow_disks(fleet, &injury.to_restart, 250).await;
            }
            Fault::SlowFollowerLosesItsLeader => {
                restart_on_slow_disks(fleet, &[node], 300).await;
                fleet.kill(leader);
                injury.to_restart = vec![node, leader];
            }
            Fault::NeededFollowerHasMoved => {
                self.move_needed_node(fleet, node, leader, seller).await;
                injury.to_restart.push(seller);
            }
            Fault::FollowerSleptThroughAReplacement => {
                injury.seller = sleep_through_replacement(fleet, node, seller).await;
                fleet.kill(leader);
                fleet.start_node(node);
                fleet.wait_up(node).await;
                injury.to_restart.push(leader);
            }
        }
        injury
    }

    fn victim(self, leader: usize, follower: usize) -> usize {
        match self {
            Fault::LeaderIsFarAway
            | Fault::LeaderLosesLargePackets
            | Fault::LeaderIsStarved
            | Fault::LeaderAdmitsNoDial
            | Fault::LeaderIsCutOffWithAnEntry
            | Fault::LeaderReachesOneFollower
            | Fault::NoLinkCarriesLargePackets
            | Fault::AllDisksAreSlow => leader,
            Fault::FollowerIsFarAway
            | Fault::FollowerLosesLargePackets
            | Fault::FollowerMissesEntries
            | Fault::FollowerIsStarved
            | Fault::FollowerIsFrozen
            | Fault::SlowFollowerLosesItsLeader
            | Fault::NeededFollowerHasMoved
            | Fault::FollowerSleptThroughAReplacement => follower,
        }
    }

    /// Returns placements whose entry needs several packets.
    fn large_batch(self, batch: usize) -> Vec<Value> {
        let place = |number: usize| {
            let key = format!("{self:?}-{batch}-{number:0>80}");
            json!({"op": "place", "item": "ticket", "key": key, "buyer": key, "quantity": 1})
        };
        Vec::from_iter((0..20).map(place))
    }

    async fn write_in_vain(self, fleet: &Fleet, leader: usize) {
        let batch = json!({"operations": self.large_batch(0)});
        let sent = fleet.caller(leader).post("/v1/holds:batch", "-", &batch).await;
        sent.expect("an answer at the deadline");
    }

    async fn miss_entries(self, fleet: &Fleet, sluices: &Sluices, node: usize, leader: usize) {
        sluices.impair(node, LinkFault::LosesLargeEntries);
        fleet.freeze(node);
        for batch in 0..20 {
            let results = fleet.place_batch(leader, &self.large_batch(batch)).await;
            assert_eq!(results[0]["status"], 201, "{results:?}");
        }
        pass(Duration::from_secs(1)).await;
        fleet.thaw(node);
    }

    async fn stall_commits(self, fleet: &Fleet, sluices: &Sluices, leader: usize) {
        fleet.ids().for_each(|id| sluices.impair(id, LinkFault::LosesLargePackets));
        // Until the nodes know, the leader gives way, and its successor discards the entry.
        wait_for("every node's finding", SOON, async || {
            let status = status(fleet);
            let count = status.stdout.matches("and the other nodes fail").count();
            if count == 3 { Ok(()) } else { Err(status.output()) }
        })
        .await;
        self.write_in_vain(fleet, leader).await;
    }

    /// The node misses an entry, so only the leader can lead, and it must call the new address.
    async fn move_needed_node(self, fleet: &mut Fleet, node: usize, leader: usize, other: usize) {
        fleet.kill(node);
        fleet.place_batch(leader, &self.large_batch(0)).await;
        fleet.kill(other);
        fleet.move_node(node);
        fleet.set_on(node, "peer.advertise", fleet.peer(node));
        fleet.start_node(node);
        fleet.wait_up(node).await;
    }
}

impl Injury {
    pub(super) async fn heal(self, fleet: &mut Fleet, sluices: &Sluices) {
        drop(self.stutter);
        sluices.mend_links();
        fleet.thaw(self.node);
        for node in self.to_restart {
            if fleet.running().contains(&node) {
                fleet.kill(node);
            }
            fleet.start_node(node);
            fleet.wait_up(node).await;
        }
    }
}

async fn restart_on_slow_disks(fleet: &mut Fleet, nodes: &[usize], delay_ms: u64) {
    let slow = format!(
        "strace -Df --seccomp-bpf -o/dev/null -etrace=fdatasync,fsync \
         -einject=fdatasync,fsync:delay_enter={delay_ms}000"
    );
    let wrapper = Vec::from_iter(slow.split(' ').map(str::to_owned));
    for node in nodes {
        fleet.kill(*node);
        fleet.start_node_under(*node, &wrapper, &[]);
    }
    fleet.wait_ready().await;
}

/// Kills `sleeper`, and then replaces another node by the spare one. Returns the spare's id.
async fn sleep_through_replacement(fleet: &mut Fleet, sleeper: usize, replaced: usize) -> usize {
    let spare = *fleet.ids().end();
    fleet.kill(sleeper);
    let (operation, token) =
        fleet.begin("POST", &format!("/admin/v1/nodes/{replaced}/replace")).await;
    fleet.join(spare, replaced, &token.expect("a token")).await;
    fleet.done(operation).await;
    fleet.kill(replaced);
    spare
}

/// Stops a node for 450 of every 500 ms, until it is dropped.
struct Stutter {
    has_ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Stutter {
    fn start(fleet: &Fleet, node: usize) -> Stutter {
        let (pid, has_ended) = (fleet.pid(node), Arc::new(AtomicBool::new(false)));
        let watched = Arc::clone(&has_ended);
        let stutter = async move {
            while !watched.load(Ordering::Relaxed) {
                for (signal, ms) in [(Signal::STOP, 450), (Signal::CONT, 50)] {
                    rustix::process::kill_process(pid, signal).expect("the node runs");
                    pass(Duration::from_millis(ms)).await;
                }
            }
        };
        // The test's own thread blocks while a command runs.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let thread = std::thread::spawn(move || runtime.expect("an event loop").block_on(stutter));
        Stutter { has_ended, thread: Some(thread) }
    }
}

impl Drop for Stutter {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Relaxed);
        // The thread's last signal must not meet the next fault.
        self.thread.take().map(JoinHandle::join);
    }
}
