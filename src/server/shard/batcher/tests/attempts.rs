//! Tests which placements count against a buyer's limit of attempts before they reach the gate.

use super::*;
use crate::raft::fixtures::limit_attempts;
use crate::service::fixtures::open_access;
use crate::shard::fast_path::CountedKeys;
use crate::shard::fence::FenceCause;

impl Harness {
    /// Opens a shard on which a buyer has one attempt in a minute.
    async fn with_one_attempt(total: u64) -> Harness {
        let harness = Harness::with_book(total).await;
        harness.alone.apply(&[limit_attempts("t", Some(1))]).await;
        let access = open_access();
        access.follow(harness.handle.replica().read().ledger.access());
        harness.handle.tenant_limits.attach(&access);
        harness
    }

    async fn throttles(&self, command: Command, counted: &mut CountedKeys) -> bool {
        let consistency = Consistency::Leader;
        let addressed = Addressed { shard: SHARD, statement: command.into(), consistency };
        self.handle.answer_now(&addressed, counted, runtime::now() + LONG).await.is_some()
    }
}

#[test]
fn repeat_of_a_key_is_no_attempt_in_the_same_call_in_flight_or_after_its_grant() {
    run(async {
        for buy in PURCHASES {
            let mut harness = Harness::with_one_attempt(9).await;
            let first = || buy(by_ann("k", 1));
            let mut call = CountedKeys::default();
            assert!(!harness.throttles(first(), &mut call).await);
            assert!(!harness.throttles(first(), &mut call).await, "in the same call");
            let _answers = harness.take(first()).await;
            assert!(!harness.throttles(first(), &mut CountedKeys::default()).await, "in flight");
            harness.commit().await;
            assert!(!harness.throttles(first(), &mut CountedKeys::default()).await, "granted");
            for _ in 0..2 {
                assert!(harness.throttles(buy(by_ann("other", 1)), &mut call).await);
            }
        }
    });
}

#[test]
fn paused_leader_counts_no_attempt() {
    run(async {
        for buy in PURCHASES {
            let harness = Harness::with_one_attempt(9).await;
            harness.handle.bar(FenceCause::Node, Some(PauseReason::QuorumLost));
            assert!(!harness.throttles(buy(by_ann("a", 1)), &mut CountedKeys::default()).await);
            harness.handle.bar(FenceCause::Node, None);
            assert!(!harness.throttles(buy(by_ann("b", 1)), &mut CountedKeys::default()).await);
        }
    });
}

#[test]
fn refusal_from_memory_is_an_attempt() {
    run(async {
        for buy in PURCHASES {
            let harness = Harness::with_one_attempt(1).await;
            let is_replaced = |key| {
                let statement = buy(by_ann(key, 2)).into();
                let reply = harness.handle.answer_from_memory(&statement, Consistency::Leader);
                let refusal = reply.expect("a lack of stock");
                let mut reply = refusal.clone();
                harness.handle.count_refusal(&statement, &mut reply);
                reply != refusal
            };
            assert_eq!(["a", "b"].map(is_replaced), [false, true]);
        }
    });
}
