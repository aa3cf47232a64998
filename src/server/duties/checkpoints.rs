//! Schedules the regular checkpoints of one replica.
//!
//! Checkpoints run concurrently with other maintenance: one can take seconds on a busy node, and
//! expiry must not wait for it.
//!
//! All shards of a node share one log, and a segment is deleted only when no shard needs it. A
//! quiet shard therefore makes checkpoints too, until both cover its whole log. Entries that only
//! advance ledger time cause no further checkpoint until they pin a segment.
//!
//! A checkpoint writes only the changed pages, but it hashes its whole database twice: before sled
//! may open it, and for the new seal (`storage/pages/seal.rs`). A timed checkpoint of a large shard
//! therefore waits in proportion to the duration of the last one. It also waits while the node
//! receives a checkpoint: both need the same thread, and a shard's sales may wait for the receiver.
//! Volume, which bounds the replay, never waits, nor does a shard that keeps old segments.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{NodeId, ShardId};
use tokio::sync::watch;

use super::config::MaintenanceConfig;
use crate::raft::Group;
use crate::runtime::{self, Instant};
use crate::storage::Checkpoints;

/// Interval between checks for a due checkpoint.
const POLL_INTERVAL: Duration = runtime::IDLE_TICK;
/// The delay after a failed checkpoint.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A timed checkpoint waits this many times as long as the last one took: 2 % of a shard's time.
const REST_FACTOR: u32 = 50;
/// The size of a shard's pages from which it rests, in bytes. Below it a checkpoint is cheap, and
/// its duration shows only how busy the machine was.
const LARGE_PAGE_BYTES: u64 = 16 << 20;
/// The most log segments that a resting shard may keep: the active one and the one before it.
const SEGMENTS_KEPT_MAX: usize = 2;

/// The number of parts into which the first period is divided.
const PARTS: u32 = 1_000;

/// Returns the offset of a replica's first checkpoint, in [`PARTS`] of a period.
///
/// Replicas share the same volume and period, so without an offset they would all be busy at once.
/// Multiples of the two steps, modulo [`PARTS`], stay far apart for any number of replicas.
fn first_part(node: NodeId, shard: ShardId) -> u32 {
    const STEP_OF_NODES: u32 = 618;
    const STEP_OF_SHARDS: u32 = 755;
    let node = u32::try_from(node.0 % u64::from(PARTS)).expect("less than PARTS");
    PARTS - (node * STEP_OF_NODES + u32::from(shard.0) * STEP_OF_SHARDS) % PARTS
}

pub(crate) struct CheckpointSchedule {
    group: Group,
    /// The checkpoints of all of the node's shards.
    of_node: Vec<Arc<Checkpoints>>,
    config: MaintenanceConfig,
    stop: watch::Receiver<bool>,
    /// The volume applied, in commands and bytes, at which the next checkpoint is due.
    due: (u64, u64),
    /// The end of the configured interval.
    due_at: Instant,
    /// The end of the rest after the last checkpoint.
    rested_at: Instant,
    /// [`LARGE_PAGE_BYTES`], except in tests.
    large_page_bytes: u64,
    retry_at: Instant,
}

impl CheckpointSchedule {
    pub(crate) fn new(
        group: Group,
        of_node: Vec<Arc<Checkpoints>>,
        config: MaintenanceConfig,
        stop: watch::Receiver<bool>,
    ) -> CheckpointSchedule {
        let now = runtime::now();
        let part = first_part(config.own, group.shard());
        let of = |volume: u64| {
            let parts = u64::from(PARTS);
            let part = u64::from(part);
            volume / parts * part + volume % parts * part / parts
        };
        let due = (of(config.checkpoint_commands), of(config.checkpoint_log_bytes));
        let due_at = now + config.checkpoint_every / PARTS * part;
        CheckpointSchedule {
            group,
            of_node,
            config,
            stop,
            due,
            due_at,
            rested_at: now,
            large_page_bytes: LARGE_PAGE_BYTES,
            retry_at: now,
        }
    }

    /// Makes checkpoints until the node stops. A running checkpoint is completed first.
    pub(crate) async fn run(mut self) {
        while !*self.stop.borrow() {
            self.poll(runtime::now()).await;
            runtime::tick(POLL_INTERVAL).await;
        }
    }

    /// Makes a checkpoint if one is due: by volume, or by time unless the shard is idle or rests.
    async fn poll(&mut self, now: Instant) {
        if now < self.retry_at {
            return;
        }
        let (commands, bytes) = self.group.replica().volume();
        let has_grown = commands >= self.due.0 || bytes >= self.due.1;
        if !has_grown && now < self.due_at {
            return;
        }
        if !has_grown && !self.group.gains_from_checkpoint() {
            self.purge().await;
        } else if has_grown
            || (now >= self.rested_at && !self.is_node_receiving())
            || self.group.segments_kept() > SEGMENTS_KEPT_MAX
        {
            self.checkpoint((commands, bytes)).await;
        }
    }

    async fn checkpoint(&mut self, (commands, bytes): (u64, u64)) {
        let began = runtime::now();
        let next_due = (
            commands.saturating_add(self.config.checkpoint_commands),
            bytes.saturating_add(self.config.checkpoint_log_bytes),
        );
        match self.group.checkpoint_before(next_due).await {
            Ok(position) => {
                self.due = next_due;
                let now = runtime::now();
                let took = now - began;
                let shard = self.group.shard();
                self.due_at = now + self.config.checkpoint_every;
                self.rested_at = if self.is_large() { now + took * REST_FACTOR } else { now };
                crate::debug!(%shard, index = %position.index, ?took, "checkpoint");
            }
            Err(_) if *self.stop.borrow() => {}
            Err(error) => {
                self.retry_at = runtime::now() + RETRY_DELAY;
                crate::warn!(shard = %self.group.shard(), %error, "checkpoint failed");
            }
        }
    }

    fn is_node_receiving(&self) -> bool {
        self.of_node.iter().any(|shard| shard.progress().is_some_and(|it| it.received))
    }

    fn is_large(&self) -> bool {
        let current = self.group.checkpoints().current();
        current.is_some_and(|(_, header)| header.page_bytes >= self.large_page_bytes)
    }

    /// Completes a purge that stopped early because a member was receiving a checkpoint, or because
    /// openraft did not know the last one yet. An idle shard has no next checkpoint to do this.
    async fn purge(&mut self) {
        self.due_at = runtime::now() + self.config.checkpoint_every;
        if let Err(why) = self.group.purge().await
            && !*self.stop.borrow()
        {
            crate::warn!(shard = %self.group.shard(), %why, "log purge failed");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use holdfast_ledger::Command;
    use tokio::sync::oneshot;

    use super::*;
    use crate::raft::fixtures::{
        Alone, Site, define, eventually, item, member, network, options, position, run, until,
    };
    use crate::raft::{PeerDirectory, start_group};
    use crate::storage::{LogEntry, ShardLog};

    /// Returns a configuration of node 1 in which no volume makes a checkpoint due.
    fn timed_only(every: Duration) -> MaintenanceConfig {
        MaintenanceConfig {
            checkpoint_log_bytes: u64::MAX,
            checkpoint_commands: u64::MAX,
            checkpoint_every: every,
            compare_every: every,
            prefer_every: every,
            own: NodeId(1),
        }
    }

    /// Writes entries of 100 KiB, which span several test segments, and purges them.
    async fn write_and_purge(log: &ShardLog, entries: u64) {
        for index in 0..entries {
            let payload = Bytes::from(vec![7; 100 << 10]);
            let entry = LogEntry { position: position(1, index), payload };
            let (done, durable) = oneshot::channel();
            let done = Box::new(move |outcome| drop(done.send(outcome)));
            log.append_when_room(vec![entry], done).await.expect("it is taken");
            durable.await.expect("the log answers").expect("it is durable");
        }
        log.purge(position(1, entries - 1)).await.expect("it is durable");
    }

    #[test]
    fn first_checkpoints_of_a_shard_lie_apart_on_its_nodes_and_so_do_those_of_a_node() {
        let apart = |parts: &[u32]| {
            let mut sorted = parts.to_vec();
            sorted.sort_unstable();
            let round = sorted.first().map(|first| first + PARTS);
            let next = sorted.iter().skip(1).copied().chain(round);
            sorted.iter().zip(next).map(|(one, next)| next - one).min().unwrap_or(PARTS)
        };
        for shard in (0..64).map(ShardId) {
            let of = |node| first_part(NodeId(node), shard);
            assert!(apart(&[of(1), of(2), of(3)]) >= PARTS / 5, "{shard:?}");
            assert!(apart(&[of(1), of(2), of(3), of(4), of(5)]) >= PARTS / 10, "{shard:?}");
        }
        let of = |shard| first_part(NodeId(1), ShardId(shard));
        assert!(apart(&[of(0), of(1), of(2), of(3)]) >= PARTS / 10);
        assert!((1..=PARTS).contains(&first_part(NodeId(u64::MAX), ShardId(u16::MAX))));
    }

    /// An idle shard's first entries would pin the node's log unless two checkpoints cover them.
    #[test]
    fn a_quiet_shard_lets_the_log_of_its_node_go_and_then_rests() {
        run(async {
            let (site, node) = (Site::shipped(), NodeId(1));
            let opened = site.open().await.expect("a new site opens");
            let voters = BTreeMap::from([(node, member(node, "127.0.0.1:1"))]);
            let options = options(node, PeerDirectory::new(voters.clone()));
            let (log, checkpoints) = (opened.shard_log(), opened.checkpoints.clone());
            let started =
                start_group(log, checkpoints, opened.page_worker.clone(), network(node), options);
            let group = started.await.expect("it starts");
            group.found(voters).await.expect("it is founded");
            until("leadership", || {
                let applied = group.replica().read().applied.map(|at| at.leader);
                group.leadership().is_some_and(|own| applied == Some(own.id))
            })
            .await;
            let busy = opened.log.shard(ShardId(1));
            write_and_purge(&busy, 8).await;
            assert!(opened.log.health().segments > 2, "the quiet shard needs the first");

            let every = Duration::from_secs(3_600);
            let config = timed_only(every);
            let (_stop, stopped) = watch::channel(false);
            let mut schedule = CheckpointSchedule::new(group.clone(), Vec::new(), config, stopped);
            let newest = || group.checkpoints().current().map(|(_, header)| header.sequence);
            schedule.poll(runtime::now()).await;
            assert_eq!(newest(), None, "it is not due yet");
            schedule.poll(runtime::now() + every).await;
            schedule.poll(runtime::now()).await;
            assert_eq!(newest(), Some(1), "no more often than that");
            eventually("the removal of old segments", async || {
                if opened.log.health().segments <= 1 {
                    return Some(());
                }
                schedule.poll(runtime::now() + every).await;
                None
            })
            .await;
            let frames = busy.frames_of_node();
            for _ in 0..3 {
                schedule.poll(runtime::now() + every).await;
            }
            assert_eq!(newest(), Some(2), "both databases cover everything");
            assert_eq!(busy.frames_of_node(), frames, "nothing more is written");
            group.shutdown().await;
            opened.close().await;
        });
    }

    #[test]
    fn large_shard_rests_unless_it_has_grown_or_keeps_old_segments() {
        run(async {
            let alone = Alone::start().await;
            let config = timed_only(Duration::ZERO);
            let (_stop, stopped) = watch::channel(false);
            let mut schedule =
                CheckpointSchedule::new(alone.group.clone(), Vec::new(), config, stopped);
            let mut items = 0;
            let mut checkpoints_at = async |schedule: &mut CheckpointSchedule, now| {
                items += 1;
                alone.apply(&[define(item(items), 10)]).await;
                schedule.poll(now).await;
                alone.group.checkpoints().current().map_or(0, |(_, header)| header.sequence)
            };
            for made in 1..=2 {
                let due = schedule.due_at;
                assert_eq!(checkpoints_at(&mut schedule, due).await, made, "it is small");
            }

            schedule.large_page_bytes = 0;
            let due = schedule.due_at;
            assert_eq!(checkpoints_at(&mut schedule, due).await, 3);
            let (due, rested) = (schedule.due_at, schedule.rested_at);
            assert_eq!(checkpoints_at(&mut schedule, due).await, 3, "it rests");
            assert_eq!(checkpoints_at(&mut schedule, rested).await, 4, "it has rested");

            schedule.due.0 = alone.group.replica().volume().0 + 2;
            let due = schedule.due_at;
            assert_eq!(checkpoints_at(&mut schedule, due).await, 4);
            assert_eq!(checkpoints_at(&mut schedule, due).await, 5, "volume does not wait");

            write_and_purge(&alone.log.shard(ShardId(1)), 8).await;
            let due = schedule.due_at;
            assert_eq!(checkpoints_at(&mut schedule, due).await, 6, "it keeps the log");
        });
    }

    /// On a slow disk, the checkpoints of three shards doubled the pause of the fourth.
    #[test]
    fn timed_checkpoint_waits_while_another_shard_receives_one() {
        run(async {
            let (alone, other) = (Alone::start().await, Alone::start().await);
            let config = timed_only(Duration::ZERO);
            let (_stop, stopped) = watch::channel(false);
            let of_node = vec![Arc::clone(other.group.checkpoints())];
            let mut schedule =
                CheckpointSchedule::new(alone.group.clone(), of_node, config, stopped);
            alone.apply(&[define(item(1), 10)]).await;
            let receiver = other.group.checkpoints().begin_receive().await.expect("it is free");
            schedule.poll(runtime::now()).await;
            assert!(alone.group.checkpoints().current().is_none());
            drop(receiver);
            schedule.poll(runtime::now()).await;
            assert!(alone.group.checkpoints().current().is_some());
        });
    }

    #[test]
    fn passing_time_causes_no_checkpoint_until_it_pins_a_segment() {
        run(async {
            let alone = Alone::start().await;
            let every = Duration::from_secs(3_600);
            let config = timed_only(every);
            let (_stop, stopped) = watch::channel(false);
            let mut schedule =
                CheckpointSchedule::new(alone.group.clone(), Vec::new(), config, stopped);
            let mut checkpoints_after_idling = async || {
                for _ in 0..5 {
                    alone.apply(&[Command::Advance]).await;
                    schedule.poll(runtime::now() + every).await;
                }
                alone.group.checkpoints().current().map(|(_, header)| header.sequence)
            };
            assert_eq!(checkpoints_after_idling().await, Some(2), "one in each database");
            alone.apply(&[Command::Advance, define(item(1), 10)]).await;
            assert_eq!(checkpoints_after_idling().await, Some(4), "the change is saved in both");
            write_and_purge(&alone.log.shard(ShardId(1)), 8).await;
            assert!(checkpoints_after_idling().await > Some(4), "the log has moved on");
        });
    }
}
