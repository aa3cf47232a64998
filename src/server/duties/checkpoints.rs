//! Schedules the regular checkpoints of one replica.
//!
//! Checkpoints run concurrently with other maintenance: one can take seconds on a busy node, and
//! expiry must not wait for it.
//!
//! All shards of a node share one log, and a segment is deleted only when no shard needs it. A
//! quiet shard therefore makes checkpoints too, until both cover its whole log. Entries that only
//! advance ledger time cause no further checkpoint until they pin a segment.

use std::time::Duration;

use tokio::sync::watch;

use super::config::MaintenanceConfig;
use crate::server::ledger::{NodeId, ShardId};
use crate::server::raft::Group;
use crate::server::runtime::{self, Instant};

/// Interval between checks for a due checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The delay after a failed checkpoint.
const RETRY_DELAY: Duration = Duration::from_secs(5);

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

/// Makes one replica's checkpoints.
pub(crate) struct CheckpointSchedule {
    group: Group,
    config: MaintenanceConfig,
    stop: watch::Receiver<bool>,
    /// The volume applied, in commands and bytes, at which the next checkpoint is due.
    due: (u64, u64),
    /// The latest time for the next checkpoint.
    due_at: Instant,
    retry_at: Instant,
}

impl CheckpointSchedule {
    pub(crate) fn new(
        group: Group,
        config: MaintenanceConfig,
        stop: watch::Receiver<bool>,
    ) -> CheckpointSchedule {
        let now = runtime::now();
        let part = first_part(config.own, group.shard());
        let of = |volume: u64| {
            let (parts, part) = (u64::from(PARTS), u64::from(part));
            volume / parts * part + volume % parts * part / parts
        };
        let due = (of(config.checkpoint_commands), of(config.checkpoint_log_bytes));
        let due_at = now + config.checkpoint_every / PARTS * part;
        CheckpointSchedule { group, config, stop, due, due_at, retry_at: now }
    }

    /// Makes checkpoints until the node stops. A running checkpoint is completed first.
    pub(crate) async fn run(mut self) {
        while !*self.stop.borrow() {
            self.poll(runtime::now()).await;
            runtime::sleep(POLL_INTERVAL).await;
        }
    }

    /// Makes a checkpoint if one is due: by volume, or by time unless the shard is idle.
    async fn poll(&mut self, now: Instant) {
        if now < self.retry_at {
            return;
        }
        let (commands, bytes) = self.group.replica().volume();
        let has_grown = commands >= self.due.0 || bytes >= self.due.1;
        if !has_grown && now < self.due_at {
            return;
        }
        if has_grown || self.group.gains_from_checkpoint() {
            self.checkpoint((commands, bytes)).await;
        } else {
            self.purge().await;
        }
    }

    async fn checkpoint(&mut self, volume: (u64, u64)) {
        match self.group.regular_checkpoint().await {
            Ok(position) => {
                let (commands, bytes) = volume;
                self.due = (
                    commands.saturating_add(self.config.checkpoint_commands),
                    bytes.saturating_add(self.config.checkpoint_log_bytes),
                );
                self.due_at = runtime::now() + self.config.checkpoint_every;
                tracing::debug!(shard = %self.group.shard(), index = %position.index, "checkpoint");
            }
            Err(_) if *self.stop.borrow() => {}
            Err(error) => {
                self.retry_at = runtime::now() + RETRY_DELAY;
                tracing::warn!(shard = %self.group.shard(), %error, "checkpoint failed");
            }
        }
    }

    /// Completes a purge that stopped early because a member was receiving a checkpoint, or because
    /// openraft did not know the last one yet. An idle shard has no next checkpoint to do this.
    async fn purge(&mut self) {
        self.due_at = runtime::now() + self.config.checkpoint_every;
        if let Err(why) = self.group.purge().await
            && !*self.stop.borrow()
        {
            tracing::warn!(shard = %self.group.shard(), %why, "log purge failed");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use tokio::sync::oneshot;

    use super::*;
    use crate::server::ledger::Command;
    use crate::server::raft::fixtures::{
        Alone, Site, define, item, member, network, options, position, run, until,
    };
    use crate::server::raft::{PeerDirectory, start_group};
    use crate::server::storage::{LogEntry, ShardLog};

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
            let config = MaintenanceConfig {
                checkpoint_log_bytes: u64::MAX,
                checkpoint_commands: u64::MAX,
                checkpoint_every: every,
                compare_every: every,
                prefer_every: every,
                own: node,
            };
            let (_stop, stopped) = watch::channel(false);
            let mut schedule = CheckpointSchedule::new(group.clone(), config, stopped);
            let newest = || group.checkpoints().current().map(|(_, header)| header.sequence);
            schedule.poll(runtime::now()).await;
            assert_eq!(newest(), None, "it is not due yet");
            schedule.poll(runtime::now() + every).await;
            schedule.poll(runtime::now()).await;
            assert_eq!(newest(), Some(1), "no more often than that");
            let deadline = runtime::now() + Duration::from_secs(10);
            while opened.log.health().segments > 1 {
                assert!(runtime::now() < deadline, "the log is kept: {:?}", group.state());
                schedule.poll(runtime::now() + every).await;
                runtime::yield_now().await;
            }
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
    fn passing_time_causes_no_checkpoint_until_it_pins_a_segment() {
        run(async {
            let alone = Alone::start().await;
            let every = Duration::from_secs(3_600);
            let config = MaintenanceConfig {
                checkpoint_log_bytes: u64::MAX,
                checkpoint_commands: u64::MAX,
                checkpoint_every: every,
                compare_every: every,
                prefer_every: every,
                own: NodeId(1),
            };
            let (_stop, stopped) = watch::channel(false);
            let mut schedule = CheckpointSchedule::new(alone.group.clone(), config, stopped);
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
