//! Throttles checkpoint transfers, backups, learner catch-up and regular checkpoints.
//!
//! This background work competes with buyers. While the node is busy, each step is followed by a
//! pause proportional to its duration, which gives the work a fixed share of any machine. An idle
//! node does not pause. Appends to a lagging voter are never throttled, because a quorum may need
//! it.
//!
//! Throttled work must still finish: the log after a checkpoint in transit is not purged, and a
//! learner's stream pauses only while its lag shrinks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::LogIndex;
use parking_lot::Mutex;

use crate::raft::group::Group;
use crate::raft::replica::Replica;
use crate::runtime::{self, Instant};
use crate::storage::ShardLog;

/// The length of a pause, as a multiple of the preceding step. A checkpoint must finish before the
/// next is due even under batch load, where its steps take a sixth of their processor. A slower
/// learner would also have more log to catch up with.
const PAUSE_FACTOR: u32 = 2;
/// The longest pause: well below the receiver's idle timeout.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A node that writes a frame of its log less often than this is not busy.
const FRAME_EVERY: Duration = Duration::from_millis(20);

/// The throttle of one shard. Clones share the state.
#[derive(Clone)]
pub(crate) struct Throttle {
    replica: Arc<Replica>,
    log: ShardLog,
    pins: Arc<Mutex<LogPins>>,
}

/// The indexes after which the log is retained, by the serial numbers of their pins.
#[derive(Debug, Default)]
struct LogPins {
    indexes: BTreeMap<u64, LogIndex>,
    serial: u64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ThrottledStep {
    began: Instant,
    /// The node's log frame count at the start.
    frames: u64,
}

/// Retains the log after a checkpoint in transit or after a backup's last entry, until dropped.
#[derive(Debug)]
pub(crate) struct LogPin {
    pins: Arc<Mutex<LogPins>>,
    serial: u64,
}

impl LogPin {
    /// Retains only the log after `index`. A pin that a full disk has dropped stays dropped.
    pub(crate) fn advance(&self, index: LogIndex) {
        if let Some(pinned) = self.pins.lock().indexes.get_mut(&self.serial) {
            *pinned = index;
        }
    }
}

impl Drop for LogPin {
    fn drop(&mut self) {
        self.pins.lock().indexes.remove(&self.serial);
    }
}

impl Group {
    /// Retains the log after `index`. Returns `None` if a part of it is already purged.
    pub(crate) fn retain_log(&self, index: LogIndex) -> Option<LogPin> {
        let pin = self.throttle.pin_log(index);
        self.context.log.state().purged.is_none_or(|at| at.index <= index).then_some(pin)
    }

    pub(crate) fn log(&self) -> ShardLog {
        self.context.log.clone()
    }

    /// Runs one step of background work, and then pauses if the node is busy.
    pub(crate) async fn throttled<T>(&self, work: impl Future<Output = T>) -> T {
        let step = self.throttle.begin();
        let result = work.await;
        runtime::sleep(self.throttle.pause_after(step)).await;
        result
    }
}

impl Throttle {
    pub(crate) fn new(replica: Arc<Replica>, log: ShardLog) -> Throttle {
        Throttle { replica, log, pins: Arc::default() }
    }

    pub(crate) fn begin(&self) -> ThrottledStep {
        ThrottledStep { began: runtime::now(), frames: self.log.frames_of_node() }
    }

    /// Returns the pause after a step: zero if the node was nearly idle meanwhile.
    pub(crate) fn pause_after(&self, step: ThrottledStep) -> Duration {
        let frames = self.log.frames_of_node().saturating_sub(step.frames);
        pause(runtime::now() - step.began, frames)
    }

    /// Returns whether `target` has no vote.
    pub(crate) fn is_learner(&self, target: u64) -> bool {
        let stored = self.replica.membership();
        !stored.membership().voter_ids().any(|voter| voter == target)
    }

    /// Retains the log after `index`.
    pub(crate) fn pin_log(&self, index: LogIndex) -> LogPin {
        let mut pins = self.pins.lock();
        pins.serial += 1;
        let serial = pins.serial;
        pins.indexes.insert(serial, index);
        LogPin { pins: Arc::clone(&self.pins), serial }
    }

    /// Returns the lowest index after which the log is pinned.
    pub(crate) fn lowest_pin(&self) -> Option<LogIndex> {
        self.pins.lock().indexes.values().min().copied()
    }

    /// Drops all pins to free disk space. The receivers will need another checkpoint.
    pub(crate) fn drop_pins(&self) {
        self.pins.lock().indexes.clear();
    }
}

fn pause(took: Duration, frames: u64) -> Duration {
    let idle = took.as_millis() / FRAME_EVERY.as_millis();
    if u128::from(frames) <= idle.max(1) {
        Duration::ZERO
    } else {
        (took * PAUSE_FACTOR).min(PAUSE_MAX)
    }
}

/// The smallest lag that a learner's stream has reached.
#[derive(Debug, Default)]
pub(crate) struct CatchUpProgress {
    nearest: Option<u64>,
}

impl CatchUpProgress {
    /// Records the number of missing entries and returns whether it is a new minimum.
    pub(crate) fn has_improved(&mut self, missing: u64) -> bool {
        let nearer = self.nearest.is_none_or(|nearest| missing < nearest);
        if nearer {
            self.nearest = Some(missing);
        }
        nearer
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{NodeId, ShardId};

    use super::*;
    use crate::raft::fixtures::{Alone, Site, define, entry, item, run, until};
    use crate::storage::SimDisk;
    use crate::storage::pages::SimPages;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_sender_rests_in_lengths_of_its_message_while_its_node_is_busy() {
        assert_eq!(pause(ms(30), 0), Duration::ZERO);
        assert_eq!(pause(ms(30), 1), Duration::ZERO, "a frame now and then is no sale");
        assert_eq!(pause(ms(30), 9), ms(60));
        assert_eq!(pause(ms(2_000), 99), Duration::ZERO);
        assert_eq!(pause(ms(2_000), 900), PAUSE_MAX);
    }

    #[test]
    fn frames_of_any_shard_of_the_node_are_what_makes_it_busy() {
        run(async {
            let site = Site::simulated(NodeId(1), &SimDisk::new(), &SimPages::new(3));
            let opened = site.open().await.expect("the site opens");
            let throttle = Throttle::new(opened.empty_replica(), opened.log.shard(ShardId(77)));
            let step = throttle.begin();
            assert_eq!(throttle.pause_after(step), Duration::ZERO);
            for index in 0..=40 {
                opened.append(&entry(1, index)).await;
            }
            assert!(throttle.log.frames_of_node() >= step.frames + 41);
            let step = ThrottledStep { began: runtime::now() - ms(30), ..step };
            let pause = throttle.pause_after(step);
            assert!(pause >= ms(60), "{pause:?}");
            opened.close().await;
        });
    }

    #[test]
    fn the_log_behind_the_oldest_checkpoint_on_its_way_is_kept_until_it_has_arrived() {
        run(async {
            let site = Site::simulated(NodeId(1), &SimDisk::new(), &SimPages::new(3));
            let opened = site.open().await.expect("the site opens");
            let throttle = Throttle::new(opened.empty_replica(), opened.log.shard(ShardId(77)));
            assert_eq!(throttle.lowest_pin(), None);
            let older = throttle.pin_log(LogIndex(7));
            let newer = throttle.pin_log(LogIndex(9));
            assert_eq!(throttle.lowest_pin(), Some(LogIndex(7)));
            drop(older);
            assert_eq!(throttle.lowest_pin(), Some(LogIndex(9)));
            newer.advance(LogIndex(11));
            assert_eq!(throttle.lowest_pin(), Some(LogIndex(11)));
            throttle.drop_pins();
            newer.advance(LogIndex(12));
            assert_eq!(throttle.lowest_pin(), None, "the disk is full");
            drop(newer);
            opened.close().await;
        });
    }

    #[test]
    fn a_group_purges_no_further_than_a_checkpoint_on_its_way_unless_the_disk_is_full() {
        run(async {
            let alone = Alone::start().await;
            let add = async |number: u64| {
                alone.apply(&[define(item(number), 10)]).await;
                alone.group.checkpoint().await.expect("a checkpoint").index
            };
            let (sent, _) = (add(1).await, add(2).await);
            let kept = alone.group.throttle.pin_log(sent);
            for number in 3..6 {
                add(number).await;
            }
            let purged = || alone.group.state().purged;
            until("a purge", || purged() >= sent).await;
            // Once this entry is applied, the core has handled all earlier requests.
            alone.apply(&[define(item(6), 10)]).await;
            assert_eq!(purged(), sent, "its receiver needs what follows");
            alone.group.checkpoint_to_make_room().await.expect("a checkpoint");
            until("a purge that makes room", || purged() > sent).await;
            drop(kept);
        });
    }

    #[test]
    fn a_learner_s_sender_rests_only_when_it_has_come_nearer_than_ever() {
        let mut catch_up = CatchUpProgress::default();
        let rests = [900, 700, 750, 700, 699, 0, 1].map(|missing| catch_up.has_improved(missing));
        assert_eq!(rests, [true, true, false, false, true, true, false]);
    }
}
