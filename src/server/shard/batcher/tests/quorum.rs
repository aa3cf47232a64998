//! Tests which leaderships may propose and answer.

use holdfast_ledger::NodeId;

use super::*;
use crate::raft::fixtures::network;
use crate::service::Service;
use crate::shard::fence::FenceCause;
use crate::shard::request::{Hop, Request};
use crate::transfer::{NoTransfers, TransferLimits};

#[test]
fn without_a_fresh_quorum_what_is_queued_is_paused_at_once_and_nothing_is_taken() {
    run(async {
        let mut harness = Harness::open(limits(), 1).await;
        let first = harness.take(place("a", 1)).await;
        let joined = harness.take(place("a", 1)).await;
        let parked = harness.take(place("b", 1)).await;
        harness.handle.bar(FenceCause::Node, Some(PauseReason::QuorumLost));
        harness.work().await;
        for answers in [first, joined, parked] {
            assert_eq!(one(answers).await, Outcome::Paused(PauseReason::QuorumLost));
        }
        let new = harness.take(place("c", 1)).await;
        assert_eq!(one(new).await, Outcome::Paused(PauseReason::QuorumLost), "at once");
        assert!(harness.is_idle());
        let paused = harness.handle.meter.traffic().paused;
        assert_eq!(paused, 4);
    });
}

#[test]
fn a_quorum_older_than_pause_after_grants_nothing_and_lets_no_answer_out() {
    run(async {
        let none = ShardLimits { pause_after: Duration::ZERO, ..limits() };
        let harness = Harness::open(none, 1).await;
        let fence = &harness.handle.fence;
        let applied = harness.alone.group.replica().read().applied;
        // A single voter acknowledges itself at once, and any later check exceeds a zero limit.
        until("a stale quorum", || fence.is_stale()).await;
        until("no grant", || fence.may_propose() == Err(PauseReason::QuorumLost)).await;
        until("no answer", || fence.may_answer(applied) == Err(PauseReason::QuorumLost)).await;
    });
}

#[test]
fn memory_answers_nothing_before_an_entry_of_this_leadership_is_applied() {
    run(async {
        let harness = Harness::open(limits(), 1).await;
        let fence = &harness.handle.fence;
        let applied = harness.alone.group.replica().read().applied.expect("applied");
        assert!(fence.may_answer(Some(applied)).is_ok());
        let older = LogPosition {
            leader: LeaderId { term: applied.leader.term, node: NodeId(0) },
            ..applied
        };
        assert_eq!(fence.may_answer(Some(older)), Err(PauseReason::Restoring), "the same term");
        assert_eq!(fence.may_answer(None), Err(PauseReason::Restoring));
    });
}

#[test]
fn a_leadership_marked_for_transfer_answers_nothing_and_proposes_nothing() {
    run(async {
        let mut harness = Harness::open(limits(), 3).await;
        let placed = harness.take(place("k", 1)).await;
        harness.commit().await;
        held(one(placed).await);
        let queued = harness.take(place("waits", 1)).await;
        let closed = harness.handle.fence.close().expect("it leads");
        for command in [place("k", 1), place("other", 1)] {
            let answers = harness.take(command).await;
            assert_eq!(one(answers).await, Outcome::Paused(PauseReason::Moving));
        }
        assert!(harness.batcher.gather().is_none(), "what is queued is not proposed");
        harness.work().await;
        assert_eq!(one(queued).await, Outcome::Paused(PauseReason::Moving), "nothing was taken");
        harness.handle.fence.reopen(closed);
        let fence = &harness.handle.fence;
        until("a later acknowledgement", || fence.may_propose().is_ok()).await;
        let again = harness.take(place("k", 1)).await;
        assert!(held(one(again).await).1);
    });
}

#[test]
fn a_voter_alone_is_its_own_fresh_quorum() {
    run(async {
        let harness = Harness::open(limits(), 1).await;
        let begun = runtime::now();
        let group = &harness.alone.group;
        until("a second", || runtime::now() - begun > Duration::from_millis(500)).await;
        let acked = group.leadership().and_then(|leadership| leadership.acked);
        assert!(acked.is_some_and(|acked| acked > begun));
    });
}

/// The test never runs the batcher, which simulates a stuck shard thread.
#[test]
fn watchdog_answers_callers_of_a_stuck_shard_without_quorum() {
    run(async {
        let none = ShardLimits { pause_after: Duration::ZERO, ..limits() };
        let harness = Harness::open(none, 1).await;
        let shards = [harness.handle.clone()];
        let network = network(NodeId(1));
        let (limits, policy) = (TransferLimits::for_tests(), Arc::new(NoTransfers));
        let service = Service::open(NodeId(1), &shards, Vec::new(), network, limits, policy);
        let deadline = runtime::now() + LONG;
        let (statement, consistency) = (Statement::from(place("k", 1)), Consistency::Leader);
        let request = Request { statement, deadline, consistency, hop: Hop::Forward };
        let reply = runtime::timeout(LONG / 2, service.serve(request)).await;
        let outcome = reply.expect("long before its deadline").outcome;
        assert_eq!(outcome, Outcome::Paused(PauseReason::QuorumLost));
    });
}
