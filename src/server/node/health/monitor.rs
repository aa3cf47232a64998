//! Decides every 50 ms whether this node may lead.
//!
//! A hung disk, a skewed clock or a log waiting for disk space makes the node transfer its
//! leaderships and stop standing for election until the condition clears. A log that has failed or
//! hangs too long ends the process.
//!
//! A drained or skewed node still stands for a shard that has long been leaderless, because it may
//! have the only complete log. It transfers that leadership immediately.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::clocks::{QUERY_INTERVAL, RETRY_INTERVAL};
use super::full_disk::{SpaceLimits, floor_bytes, watch_space};
use crate::config::NodeConfig;
use crate::node::controller::NodeController;
use crate::node::limits::ms;
use crate::node::running::RunningNode;
use crate::runtime::{self, Instant, vital};
use crate::service::Abstention;
use crate::shard::FenceCause;

/// Time between health checks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay before a failed leadership transfer is retried.
const OFFER_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The retry delay on a node with a full disk, which can still lead but sheds placements.
const OFFER_AGAIN_WHEN_FULL: Duration = Duration::from_secs(10);
/// Time a disk must stay healthy before the node stands again.
const HEALTHY_FOR: Duration = Duration::from_secs(2);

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

/// Starts the health, disk and clock tasks, which end when the node stops.
pub(crate) fn start(controller: &Arc<NodeController>, running: &Arc<RunningNode>) {
    let (main_thread, config, live) =
        (&running.main_thread, &controller.config, Arc::downgrade(running));
    let health = watch_health(Arc::downgrade(controller), live.clone(), config.clone());
    main_thread(Box::pin(vital::task("the health watch", health)));
    let space =
        SpaceLimits { floor_bytes: floor_bytes(config), ballast_bytes: config.log.ballast_bytes };
    main_thread(Box::pin(vital::task("the disk watch", watch_space(live.clone(), space))));
    main_thread(Box::pin(vital::task("the clock watch", watch_clocks(live))));
}

async fn watch_clocks(running: Weak<RunningNode>) {
    while let Some(live) = running.upgrade() {
        let (clocks, network) = (Arc::clone(&live.clocks), live.network.clone());
        let members = live.service.router.members();
        drop(live);
        clocks.poll_members(members, &network).await;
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
    let mut hung_at: Option<Instant> = None;
    let mut offered_at: Option<Instant> = None;
    let offering = Arc::new(AtomicBool::new(false));
    let mut vacancies = Vec::new();
    let mut hang = HangDetector::default();
    loop {
        runtime::tick(POLL_INTERVAL).await;
        let Some(live) = running.upgrade() else { return };
        let health = live.log.health();
        let age = health.oldest_unsynced.unwrap_or_default();
        let too_old = age > ms(config.log.dead_ms) && health.waits_for_room.is_none();
        let is_dead = hang.is_permanent(too_old, health.syncs);
        let end = if let Some(why) = health.failed {
            let message = format!(
                "the write-ahead log takes nothing any more: {why}. The process exits: repair the \
                 disk and restart this node; nothing that was acknowledged is lost"
            );
            Some((message, false))
        } else if is_dead {
            Some((format!("the disk hangs: an append has waited for {} ms", age.as_millis()), true))
        } else {
            None
        };
        if let Some((why, is_fatal)) = end {
            drop(live);
            if let Some(controller) = controller.upgrade() {
                controller.fail(why, is_fatal).await;
            }
            return;
        }
        let now = runtime::now();
        if age > ms(config.log.hung_ms) && health.waits_for_room.is_none() {
            hung_at = Some(now);
        }
        let is_hung = hung_at.is_some_and(|at| now - at < HEALTHY_FOR);
        let is_able = health.waits_for_room.is_none() && !is_hung;
        let fault = if health.waits_for_room.is_some() {
            Some("its disk is full: the write-ahead log waits for room".to_owned())
        } else if is_hung {
            Some("the disk hangs: it takes too long to sync the log".to_owned())
        } else if live.clocks.is_skewed() {
            let max = config.clock.offset_ms_max;
            Some(format!("its clock is more than {max} ms from a majority of the members"))
        } else {
            None
        };
        let reason = fault.map(Abstention::Unfit).or_else(|| live.drained.lock().clone());
        let (abstains, full) = (reason.is_some(), live.disk_full.load(Ordering::Relaxed));
        live.abstain(reason);
        live.publish_electability();
        vacancies.resize(live.shards.len(), Vacancy::default());
        for (shard, vacancy) in live.shards.iter().zip(&mut vacancies) {
            let is_long = vacancy.is_long(shard.is_leaderless(), now, ms(config.raft.lease_ms()));
            live.stand_as_last_resort(shard, is_long && is_able);
        }
        let rest = if abstains { OFFER_AGAIN_AFTER } else { OFFER_AGAIN_WHEN_FULL };
        let rested = offered_at.is_none_or(|at| now - at >= rest);
        if (abstains || full)
            && rested
            && live.shards.iter().any(|shard| shard.is_leader())
            && !offering.swap(true, Ordering::AcqRel)
        {
            offered_at = Some(now);
            let (live, offering) = (Arc::clone(&live), Arc::clone(&offering));
            drop(runtime::spawn(async move {
                live.transfer_leaderships().await;
                offering.store(false, Ordering::Release);
            }));
        }
    }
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
