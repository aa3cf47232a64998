//! Checks every 50 ms whether this node is fit to lead.
//!
//! A hung disk, a skewed clock or a log waiting for disk space makes the node abstain: it gives way
//! on every shard, and does not stand for election until the condition clears. A log that has
//! failed or hangs too long ends the process. A node that is merely a worse leader than another
//! does not abstain. It leaves the elections to the others, but takes a handover.
//!
//! Unless its disk is at fault, such a node still stands for a shard that has long been leaderless,
//! because it may have the only complete log. A node at a new address never does, until that
//! address is recorded or confirmed (`membership/relocation.rs`).

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::clocks::{QUERY_INTERVAL, RETRY_INTERVAL};
use super::full_disk::{SpaceLimits, watch_space};
use super::full_memory::{MemoryThreshold, watch_memory};
use super::links::watch_links;
use super::lost_files::{watch_checkpoints, watch_files};
use super::witness::{keep_evidence, watch_witnesses};
use crate::config::NodeConfig;
use crate::node::controller::{NodeController, StopReason};
use crate::node::limits::ms;
use crate::node::running::RunningNode;
use crate::runtime::{self, Instant, Stopwatch, vital};
use crate::service::Abstention;
use crate::shard::FenceCause;
use crate::shard::leadership::{HandoverCause, LeadVerdict, is_outdone, verdict};
use crate::storage::LogHealth;

/// Time between health checks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time a disk must stay healthy before the node stands again.
const HEALTHY_FOR: Duration = Duration::from_secs(2);
/// An append waits for the sync in progress and for its own. A disk that needs no more than this
/// many syncs of the quickest other node is as slow as all, and does not count as hung.
const USUAL_SYNCS: u32 = 3;

/// Consecutive polls (half a second) with an overdue append and no sync, after which the disk is
/// considered dead. One poll is not enough: a resumed process sees old appends before the disk has
/// had a chance to sync them.
const DEAD_POLLS: u32 = 10;

/// Lease periods without a leader after which even an abstaining node stands.
const VACANT_LEASES: u32 = 5;

/// The time since which a shard has had no reachable leader.
#[derive(Debug, Clone, Copy, Default)]
struct Vacancy(Option<Instant>);

impl Vacancy {
    /// Records the current state and returns whether the shard has long been leaderless.
    fn is_long(&mut self, leaderless: bool, now: Instant, lease: Duration) -> bool {
        let since = self.0.filter(|_| leaderless).unwrap_or(now);
        self.0 = leaderless.then_some(since);
        leaderless && now - since >= lease * VACANT_LEASES
    }
}

/// Counts consecutive polls that found an overdue append.
#[derive(Debug, Clone, Copy, Default)]
struct HangDetector {
    polls: u32,
    /// The log's sync count at the last poll.
    syncs: u64,
}

impl HangDetector {
    /// Records a poll and returns whether the disk is dead.
    fn is_permanent(&mut self, too_old: bool, syncs: u64) -> bool {
        let before = if self.syncs == syncs { self.polls } else { 0 };
        *self = HangDetector { polls: if too_old { before + 1 } else { 0 }, syncs };
        self.polls >= DEAD_POLLS
    }
}

/// The log's disk as the polls have seen it.
#[derive(Debug, Clone, Copy, Default)]
struct DiskWatch {
    /// The count and the total duration of the syncs at the last poll.
    syncs: u64,
    syncs_us: u64,
    last_sync: Duration,
    hung_at: Option<Instant>,
}

impl DiskWatch {
    /// Records a poll, and returns the disk's fault if it has one.
    fn poll(
        &mut self,
        live: &RunningNode,
        health: &LogHealth,
        hung_after: Duration,
    ) -> Option<HandoverCause> {
        if health.syncs > self.syncs {
            let buckets = live.log.sync_buckets();
            let syncs = buckets.counts.iter().sum::<u64>();
            let syncs_us = buckets.sum_us;
            let mean_us = (syncs_us - self.syncs_us) / (syncs - self.syncs);
            *self =
                DiskWatch { syncs, syncs_us, last_sync: Duration::from_micros(mean_us), ..*self };
        }
        let now = runtime::now();
        let age = health.oldest_unsynced.unwrap_or_default();
        live.fitness.note_disk(self.last_sync, age);
        if health.waits_for_room.is_some() {
            return Some(HandoverCause::FullDisk);
        }
        if age > hung_after && age > live.fitness.quickest_other_sync() * USUAL_SYNCS {
            self.hung_at = Some(now);
        }
        self.hung_at.filter(|at| now - *at < HEALTHY_FOR).map(|_| HandoverCause::HungDisk)
    }
}

/// Starts the tasks of this folder, which end when the node stops.
pub(crate) fn start(controller: &Arc<NodeController>, running: &Arc<RunningNode>) {
    let main_thread = &running.main_thread;
    let config = &controller.config;
    let live = Arc::downgrade(running);
    let witness = Arc::clone(&running.witness);
    let witnesses = watch_witnesses(Arc::downgrade(controller), live.clone(), witness);
    main_thread(Box::pin(vital::task("the witness watch", witnesses)));
    let health = watch_health(Arc::downgrade(controller), live.clone(), config.clone());
    main_thread(Box::pin(vital::task("the health watch", health)));
    let files = watch_files(Arc::downgrade(controller), running.log.open_files());
    main_thread(Box::pin(vital::task("the file watch", files)));
    let checkpoints = watch_checkpoints(Arc::downgrade(controller));
    main_thread(Box::pin(vital::task("the checkpoint watch", checkpoints)));
    let evidence = keep_evidence(live.clone());
    main_thread(Box::pin(vital::task("the evidence", evidence)));
    let space = SpaceLimits::of(config);
    main_thread(Box::pin(vital::task("the disk watch", watch_space(live.clone(), space))));
    if let Some(threshold) = MemoryThreshold::of(config) {
        let memory = watch_memory(live.clone(), threshold);
        main_thread(Box::pin(vital::task("the memory watch", memory)));
    }
    let links = watch_links(live.clone(), ms(config.raft.lease_ms()));
    main_thread(Box::pin(vital::task("the link watch", links)));
    main_thread(Box::pin(vital::task("the clock watch", watch_clocks(live))));
}

async fn watch_clocks(running: Weak<RunningNode>) {
    while let Some(live) = running.upgrade() {
        let clocks = Arc::clone(&live.clocks);
        let network = live.network.clone();
        let members = live.service.router.members();
        let fitness = live.fitness.clone();
        drop(live);
        clocks.poll_members(members, &network, &fitness).await;
        // After a full restart the first leaders wait for clock agreement, so poll faster until
        // then.
        let pause = if clocks.agreed().is_some() { QUERY_INTERVAL } else { RETRY_INTERVAL };
        runtime::tick(pause).await;
    }
}

async fn watch_health(
    controller: Weak<NodeController>,
    running: Weak<RunningNode>,
    config: NodeConfig,
) {
    let mut disk = DiskWatch::default();
    let mut hang = HangDetector::default();
    let mut vacancies = Vec::new();
    // The revision of the figures that were judged last, and whether another voter is better.
    let mut judged = 0;
    let mut is_worse = false;
    let peer_addr = config.peer.advertised();
    let mut is_known_here = false;
    loop {
        let stopwatch = Stopwatch::start();
        runtime::tick(POLL_INTERVAL).await;
        let Some(live) = running.upgrade() else { return };
        let slept = stopwatch.read();
        live.fitness.note_timer(slept.elapsed.saturating_sub(POLL_INTERVAL), slept.computed);
        let health = live.log.health();
        if let Some(StopReason { why, is_fatal }) = log_failure(&health, &mut hang, &config) {
            drop(live);
            if let Some(controller) = controller.upgrade() {
                controller.fail(why, is_fatal).await;
            }
            return;
        }
        let disk_fault = disk.poll(&live, &health, ms(config.log.hung_ms));
        publish_condition(&live, disk_fault, &config);
        if std::mem::replace(&mut judged, live.fitness.revision()) != judged {
            is_worse = judge(&live);
        }
        is_known_here = is_known_here || live.service.coordinator.is_known_at(&peer_addr);
        let defers = is_worse || live.fitness.has_just_given_way();
        let now = runtime::now();
        let lease = ms(config.raft.lease_ms());
        vacancies.resize(live.shards.len(), Vacancy::default());
        for (shard, vacancy) in live.shards.iter().zip(&mut vacancies) {
            let is_long = vacancy.is_long(shard.is_leaderless(), now, lease);
            live.stand_as_last_resort(shard, is_long && disk_fault.is_none());
            shard.group().candidacy.defer(!is_known_here || (defers && !is_long));
        }
    }
}

/// Returns the reason to end the process, if the log has failed or its disk is dead.
fn log_failure(
    health: &LogHealth,
    hang: &mut HangDetector,
    config: &NodeConfig,
) -> Option<StopReason> {
    let age = health.oldest_unsynced.unwrap_or_default();
    let too_old = age > ms(config.log.dead_ms) && health.waits_for_room.is_none();
    let is_dead = hang.is_permanent(too_old, health.syncs);
    if let Some(why) = &health.failed {
        let why = format!(
            "the write-ahead log takes nothing any more: {why}. The process exits: repair the \
             disk and restart this node; nothing that was acknowledged is lost"
        );
        return Some(StopReason { why, is_fatal: false });
    }
    let why = || format!("the disk hangs: an append has waited for {} ms", age.as_millis());
    is_dead.then(|| StopReason { why: why(), is_fatal: true })
}

/// Tells the shards, the members and the status whether this node has a reason not to lead.
fn publish_condition(live: &RunningNode, disk_fault: Option<HandoverCause>, config: &NodeConfig) {
    let is_skewed = live.clocks.is_skewed();
    let message = if disk_fault == Some(HandoverCause::FullDisk) {
        Some("its disk is full: the write-ahead log waits for room".to_owned())
    } else if disk_fault.is_some() && live.fitness.survey().is_starved() {
        Some("its process is starved: it stands still too long to sync the log".to_owned())
    } else if disk_fault.is_some() {
        Some("the disk hangs: it takes too long to sync the log".to_owned())
    } else if is_skewed {
        let max = config.clock.offset_ms_max;
        Some(format!("its clock is more than {max} ms from a majority of the members"))
    } else {
        None
    };
    let ban = live.drained.lock().clone();
    let sheds = live.disk_full.load(Ordering::Relaxed);
    let cause = disk_fault
        .or(sheds.then_some(HandoverCause::FullDisk))
        .or(is_skewed.then_some(HandoverCause::WrongClock))
        .or(ban.is_some().then_some(HandoverCause::Drained));
    live.fitness.note_unfit(cause);
    live.abstain(message.map(Abstention::Unfit).or(ban));
    live.publish_electability();
}

/// Returns whether this node would give way by a fault if it led, and then prolongs its probation.
/// The shards have the same voters, except for moments of a change.
fn judge(live: &RunningNode) -> bool {
    let Some(shard) = live.shards.first() else { return false };
    let situation = shard.situation(live.identity.node, None);
    live.fitness.note_comparison(is_outdone(&situation));
    let is_worse = match verdict(&situation) {
        LeadVerdict::GiveWay(way_out) => way_out.cause.is_fault() && !way_out.successors.is_empty(),
        LeadVerdict::Lead => false,
    };
    if is_worse {
        live.fitness.note_fault();
    }
    is_worse
}

/// Fences every shard, so that no request is answered from its memory.
pub(crate) fn fence_shards(running: &RunningNode) {
    for shard in &running.shards {
        shard.bar(FenceCause::Node, Some(holdfast_ledger::PauseReason::Moving));
        shard.stand(FenceCause::Node, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_is_vacant_for_long_only_when_no_leader_was_heard_all_the_time() {
        crate::raft::fixtures::run(async {
            let (at, lease) = (runtime::now(), Duration::from_millis(400));
            let ms = |ms: u64| at + Duration::from_millis(ms);
            let mut vacancy = Vacancy::default();
            for (ms_after, leaderless, long) in [
                (0, true, false),
                (1_950, true, false),
                (2_000, true, true),
                (2_050, false, false),
                (2_100, true, false),
                (4_050, true, false),
                (4_100, true, true),
            ] {
                let judged = vacancy.is_long(leaderless, ms(ms_after), lease);
                assert_eq!(judged, long, "after {ms_after} ms");
            }
        });
    }

    /// A process suspended for longer than `dead_ms` with an append in flight must not exit on
    /// resuming.
    #[test]
    fn a_disk_is_given_up_only_when_many_looks_in_a_row_find_no_sync_between_them() {
        let mut hang = HangDetector::default();
        let mut look = |too_old, syncs| hang.is_permanent(too_old, syncs);
        assert!(!look(false, 7));
        for _ in 1..DEAD_POLLS {
            assert!(!look(true, 7), "it may have been the process that was stopped");
        }
        assert!(!look(true, 8), "what waited behind it is old too, and the disk works");
        for _ in 2..DEAD_POLLS {
            assert!(!look(true, 8));
        }
        assert!(!look(false, 8), "all of it is synced");
        for _ in 1..DEAD_POLLS {
            assert!(!look(true, 8));
        }
        assert!(look(true, 8), "nothing happens any more");
    }
}
