//! Compares the digests of a shard's replicas and rebuilds a replica that differs.
//!
//! The leader proposes a *mark*: an entry that advances time, which also gives every replica a
//! fresh base for ledger time. It collects the voters' digests at that index and notifies each
//! replica that differs from the majority. That replica verifies the claim with the others, stops
//! answering, hands over any leadership, and rebuilds its memory and pages.
//!
//! Without a majority the correct state is unknown, so the shard pauses and alerts the operator.
//! The pause ends when a majority agrees or the leadership ends. Each new leadership starts with a
//! comparison.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{Command, LeaderId, LogIndex, NodeId, PauseReason};
use tokio::sync::watch;

use super::config::MaintenanceConfig;
use crate::raft::DigestMismatch;
use crate::routing::Router;
use crate::runtime::{self, Instant};
use crate::shard::leadership::HandoverCause;
use crate::shard::{FenceCause, Reply, ShardHandle};

/// The interval between checks for work.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MARK_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that the other voters have to reach the mark.
const COLLECT_TIMEOUT: Duration = Duration::from_secs(2);
const REBUILD_RETRY_DELAY: Duration = Duration::from_secs(5);
/// The usual reason for ending a pause.
const AGREED: &str = "a majority of the replicas agrees again";

/// The result of comparing the voters' digests at one index.
#[derive(Debug, Clone, PartialEq, Eq)]
enum DigestVerdict {
    /// A majority responded, and all digests match.
    Alike,
    /// All digests match, but no majority responded.
    TooFew,
    /// Some replicas differ from the majority.
    Differ {
        digest: u128,
        /// The nodes with another digest.
        wrong: BTreeSet<NodeId>,
    },
    /// The digests differ, and none has a majority.
    NoMajority,
}

/// Compares the reported digests of a group with `voters` voters.
fn judge(voters: usize, reported: &BTreeMap<NodeId, u128>) -> DigestVerdict {
    let majority = voters / 2 + 1;
    let mut counts: BTreeMap<u128, usize> = BTreeMap::new();
    for digest in reported.values() {
        *counts.entry(*digest).or_default() += 1;
    }
    let most = counts.iter().find(|(_, count)| **count >= majority).map(|(digest, _)| *digest);
    match most {
        Some(_) if counts.len() == 1 => DigestVerdict::Alike,
        Some(digest) => {
            let differ = reported.iter().filter(|(_, other)| **other != digest);
            DigestVerdict::Differ { digest, wrong: differ.map(|(node, _)| *node).collect_tree() }
        }
        None if counts.len() <= 1 => DigestVerdict::TooFew,
        None => DigestVerdict::NoMajority,
    }
}

/// The task that compares one shard's replicas. Every node runs one per shard.
pub struct Comparison {
    shard: ShardHandle,
    router: Arc<Router>,
    config: MaintenanceConfig,
    stop: watch::Receiver<bool>,
    /// The leadership that made the last mark, and when.
    marked: Option<(LeaderId, Instant)>,
    /// The number of commands applied just after the last mark.
    commands: u64,
    /// The leadership and index of a comparison without a majority. The shard is paused while this
    /// is set.
    undecided: Option<(LeaderId, LogIndex)>,
}

impl Comparison {
    /// Creates the task, which must run on the shard's runtime.
    pub(crate) fn for_shard(
        shard: ShardHandle,
        router: Arc<Router>,
        config: MaintenanceConfig,
        stop: watch::Receiver<bool>,
    ) -> Comparison {
        Comparison { shard, router, config, stop, marked: None, commands: 0, undecided: None }
    }

    /// Compares until the node stops.
    pub async fn run(mut self) {
        while !*self.stop.borrow() {
            if let Some(accusation) = self.shard.replica().take_accusation() {
                self.verify_accusation(accusation).await;
            }
            if let Some((leader, index)) = self.next_index().await {
                self.compare(leader, index).await;
            }
            runtime::tick(POLL_INTERVAL).await;
        }
    }

    /// Proposes a mark if a comparison is due. After a comparison without a majority, returns the
    /// same index again.
    async fn next_index(&mut self) -> Option<(LeaderId, LogIndex)> {
        let leader = self.shard.group().leadership().map(|leadership| leadership.id);
        // The others forget old digests, so a later leadership could never end this pause.
        if self.undecided.is_some_and(|(by, _)| Some(by) != leader) {
            self.lift("the leadership that had no majority has ended");
        }
        let leader = leader?;
        let is_due = self.marked.is_none_or(|(by, at)| {
            by != leader || runtime::now() - at >= self.config.compare_every
        });
        if !is_due {
            return None;
        }
        if let Some(undecided) = self.undecided {
            self.marked = Some((leader, runtime::now()));
            return Some(undecided);
        }
        if !self.shard.leads() || !self.has_changed(leader) {
            return None;
        }
        let deadline = runtime::now() + MARK_TIMEOUT;
        let reply = self.router.command_on(self.shard.shard(), Command::Advance, deadline).await;
        let Reply { commit: Some(at), .. } = reply else { return None };
        self.marked = Some((leader, runtime::now()));
        self.commands = self.shard.replica().volume().0;
        Some((leader, at.index))
    }

    /// Returns whether the state has changed, or followers need a time base for a pending deadline.
    fn has_changed(&self, leader: LeaderId) -> bool {
        let is_new = self.marked.is_none_or(|(by, _)| by != leader);
        let replica = self.shard.replica();
        is_new || replica.volume().0 != self.commands || replica.read().ledger.next_due().is_some()
    }

    /// Collects and judges the voters' digests at an index.
    async fn collect(&self, index: LogIndex) -> (DigestVerdict, BTreeMap<NodeId, u128>) {
        let group = self.shard.group();
        let reported = group.digests_at(index, runtime::now() + COLLECT_TIMEOUT).await;
        (judge(group.state().voters.len(), &reported), reported)
    }

    async fn compare(&mut self, leader: LeaderId, index: LogIndex) {
        let (verdict, reported) = self.collect(index).await;
        match verdict {
            DigestVerdict::TooFew => {}
            DigestVerdict::Alike => self.note_alike(index),
            DigestVerdict::Differ { digest, wrong } => {
                self.lift(AGREED);
                for node in wrong {
                    self.accuse(node, DigestMismatch { index, digest }).await;
                }
            }
            DigestVerdict::NoMajority => self.pause((leader, index), &reported),
        }
    }

    fn note_alike(&mut self, index: LogIndex) {
        self.lift(AGREED);
        self.shard.note_digests(|digests| {
            digests.compared += 1;
            digests.compared_at = index;
        });
    }

    /// Ends the pause that a comparison without a majority caused.
    fn lift(&mut self, why: &str) {
        if self.undecided.take().is_some() {
            let shard = self.shard.shard();
            crate::warn!(%shard, why, "resuming after a digest comparison without a majority");
            self.shard.bar(FenceCause::Digest, None);
            self.shard.note_digests(|digests| digests.trouble = None);
        }
    }

    fn pause(&mut self, at: (LeaderId, LogIndex), reported: &BTreeMap<NodeId, u128>) {
        if self.undecided.replace(at) == Some(at) {
            return;
        }
        let index = at.1;
        let digests: Vec<String> =
            reported.iter().map(|(node, digest)| format!("node {node}: {digest:032x}")).collect();
        let message = format!(
            "the replicas differ at index {index} and no majority agrees ({}): the shard is paused \
             until an operator decides which replica is correct",
            digests.join(", ")
        );
        self.stop_answering(PauseReason::Invariant, message);
    }

    /// Reports a mismatch and bars this node from answering, even if it still leads.
    fn stop_answering(&self, reason: PauseReason, message: String) {
        crate::error!(shard = %self.shard.shard(), "{message}");
        self.shard.bar(FenceCause::Digest, Some(reason));
        self.shard.note_digests(|digests| {
            digests.mismatches += 1;
            digests.trouble = Some(message);
        });
    }

    async fn accuse(&mut self, node: NodeId, accusation: DigestMismatch) {
        let index = accusation.index;
        let shard = self.shard.shard();
        crate::error!(%shard, %node, %index, "a replica differs from a majority");
        self.shard.note_digests(|digests| digests.mismatches += 1);
        let deadline = runtime::now() + COLLECT_TIMEOUT;
        if let Err(why) = self.shard.group().accuse(node, accusation, deadline).await {
            crate::warn!(shard = %self.shard.shard(), %node, %why, "cannot notify the replica");
        }
    }

    /// Collects the digests independently, and rebuilds this replica if it does differ.
    async fn verify_accusation(&mut self, accusation: DigestMismatch) {
        let shard = self.shard.shard();
        let index = accusation.index;
        if let (DigestVerdict::Differ { digest, wrong }, reported) = self.collect(index).await
            && wrong.contains(&self.config.own)
        {
            let right = reported.into_iter().filter(|(_, other)| *other == digest);
            let right: BTreeSet<NodeId> = right.map(|(node, _)| node).collect_tree();
            self.rebuild(index, digest, &right).await;
        } else {
            crate::info!(%shard, %index, "this replica is not known to differ");
        }
    }

    async fn rebuild(&mut self, index: LogIndex, digest: u128, right: &BTreeSet<NodeId>) {
        let shard = self.shard.shard();
        let message =
            format!("this replica differs from a majority at index {index}: it is built anew");
        self.stop_answering(PauseReason::Restoring, message);
        self.shard.stand(FenceCause::Digest, false);
        let group = self.shard.group().clone();
        while !*self.stop.borrow() {
            let cause = HandoverCause::Diverged;
            let own = self.config.own;
            if let Err(why) = self.shard.hand_over_for(cause, own, None).await {
                crate::warn!(%shard, %why, "the diverged leader could not hand over yet");
            }
            match group.rebuild(right).await {
                Ok(()) if self.is_right(index, digest) => break,
                Ok(()) => crate::error!(
                    %shard, %index,
                    "this replica still differs after a rebuild from checkpoint and log: the \
                     ledger is not deterministic, and an operator must investigate"
                ),
                Err(error) => crate::error!(%shard, %error, "cannot rebuild the replica"),
            }
            runtime::sleep(REBUILD_RETRY_DELAY).await;
        }
        if *self.stop.borrow() {
            return;
        }
        crate::warn!(%shard, "the replica was rebuilt");
        self.shard.note_digests(|digests| {
            digests.rebuilt += 1;
            digests.trouble = None;
        });
        self.shard.bar(FenceCause::Digest, None);
        self.shard.stand(FenceCause::Digest, true);
    }

    /// Returns whether the rebuilt replica has the majority's digest. If it was rebuilt from a
    /// checkpoint after `index`, the digest is unknown and the next comparison decides.
    fn is_right(&self, index: LogIndex, digest: u128) -> bool {
        self.shard.replica().read().digest_at(index).is_none_or(|own| own == digest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::{ShardLimits, open_shard};

    fn reported(digests: &[u128]) -> BTreeMap<NodeId, u128> {
        digests.iter().zip(1..).map(|(digest, node)| (NodeId(node), *digest)).collect()
    }

    #[test]
    fn a_replica_that_differs_from_a_majority_is_named_and_never_the_majority() {
        let nodes = |nodes: &[u64]| nodes.iter().map(|node| NodeId(*node)).collect();
        for (voters, digests, expected) in [
            (1, vec![7], DigestVerdict::Alike),
            (3, vec![7, 7, 7], DigestVerdict::Alike),
            (3, vec![7, 7], DigestVerdict::Alike),
            (3, vec![7], DigestVerdict::TooFew),
            (3, vec![], DigestVerdict::TooFew),
            (5, vec![7, 7], DigestVerdict::TooFew),
            (3, vec![7, 8, 7], DigestVerdict::Differ { digest: 7, wrong: nodes(&[2]) }),
            (5, vec![9, 8, 7, 7, 7], DigestVerdict::Differ { digest: 7, wrong: nodes(&[1, 2]) }),
            (3, vec![7, 8], DigestVerdict::NoMajority),
            (3, vec![7, 8, 9], DigestVerdict::NoMajority),
            (2, vec![7, 8], DigestVerdict::NoMajority),
            (5, vec![7, 7, 8, 8], DigestVerdict::NoMajority),
        ] {
            assert_eq!(
                judge(voters, &reported(&digests)),
                expected,
                "{voters} voters, {digests:?}"
            );
        }
    }

    /// Moves the leadership to the node at index `place`.
    #[cfg(not(feature = "sim"))]
    async fn lead(three: &crate::raft::fixtures::Three, shards: &[ShardHandle], place: usize) {
        use crate::raft::fixtures::until;
        let at = three.led().await;
        let (from, to) = (three.seats[at].node, three.seats[place].node);
        until("a successor", || shards[at].could_lead(from, to)).await;
        shards[at].hand_over(from, Some(to)).await.expect("it has caught up");
        assert_eq!(three.led().await, place);
    }

    /// A re-elected leader must not wait for digests at an index that the others have forgotten.
    #[cfg(not(feature = "sim"))]
    #[test]
    fn pause_without_a_majority_ends_with_the_leadership() {
        use crate::raft::fixtures::{Three, eventually, run, until};
        use holdfast_ledger::UnixMs;
        const LONG: Duration = Duration::from_secs(3_600);
        let limits = ShardLimits::for_tests();
        run(async {
            let three = Three::start().await;
            let open = |seat: &crate::raft::fixtures::Seat| {
                open_shard(
                    seat.group.clone(),
                    limits,
                    Arc::new(|| Some(crate::shard::AgreedTime::fixed(UnixMs(1)))),
                    Default::default(),
                )
            };
            let shards: Vec<ShardHandle> = three.seats.iter().map(open).collect();
            let place = three.led().await;
            let (shard, own) = (shards[place].clone(), three.seats[place].node);
            let (services, network) = (&shards[place..=place], three.seats[place].network.clone());
            let router = Arc::new(Router::new(own, services.to_vec(), Vec::new(), network));
            let config = MaintenanceConfig {
                checkpoint_log_bytes: u64::MAX,
                checkpoint_commands: u64::MAX,
                checkpoint_every: LONG,
                compare_every: LONG,
                prefer_every: LONG,
                own,
            };
            let (_stop, stopped) = watch::channel(false);
            let mut comparison = Comparison::for_shard(shard.clone(), router, config, stopped);
            until("a fresh quorum", || shard.leads()).await;
            let first = comparison.next_index().await.expect("a new leadership compares");
            comparison.pause(first, &reported(&[7, 8]));
            assert!(!shard.leads(), "nobody knows who is right");
            assert_eq!(comparison.next_index().await, None);
            assert!(!shard.leads(), "as long as this leadership lasts");
            lead(&three, &shards, (place + 1) % 3).await;
            lead(&three, &shards, place).await;
            let next = eventually("the pause's end", async || comparison.next_index().await).await;
            assert!(next.1 > first.1, "{next:?} after {first:?}");
            until("a fresh quorum", || shard.leads()).await;
        });
    }
}
