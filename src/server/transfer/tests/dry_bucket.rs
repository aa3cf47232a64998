//! Tests the answers to placements at a bucket that lacks the units.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join;
use holdfast_ledger::Refusal;

use super::*;
use crate::raft::fixtures::within;
use crate::routing::Router;
use crate::shard::{Addressed, Consistency, Hop, Request};
use crate::transfer::waiters::WaiterNotice;

impl Node {
    /// Places through the node's entrance, which waits for stock.
    async fn buy(&self, bucket: BucketId, prefix: &str, quantity: u64) -> Result<HoldId, Refusal> {
        let request = Request {
            statement: self.placement(bucket, prefix, quantity).into(),
            deadline: deadline(),
            consistency: Consistency::Leader,
            hop: Hop::Forward,
        };
        // The wait may last twice as long, so no answer comes from its end.
        let reply = within(PATIENCE / 2, Arc::clone(&self.service).serve(request)).await;
        let answer = reply.into_answer().expect("the shard answers");
        if let Answer::Refused(refusal) = answer {
            return Err(refusal);
        }
        Ok(hold_in(&answer).expect("a hold"))
    }
}

#[test]
fn dry_bucket_pulls_a_request_that_exceeds_the_bound_from_several_donors() {
    run(async {
        let node = Node::start().await;
        node.transfer(FIRST, SECOND, 30).await;
        node.buy(ABROAD, "all", TOTAL).await.expect("the buckets have it together");
        assert_eq!(node.level(ABROAD).held, TOTAL);
        until("the settlement", || node.level(FIRST).in_transit == 0).await;
    });
}

#[test]
fn dry_bucket_fetches_the_last_unit_from_a_transfer_that_was_lost() {
    run(async {
        let node = Node::start().await;
        node.hold(FIRST, "most", 99).await;
        node.send(FIRST, ABROAD, 1).await;
        node.buy(ABROAD, "last", 1).await.expect("the unit is in transit to this bucket");
    });
}

#[test]
fn region_is_sold_out_when_only_the_floor_of_another_is_left() {
    run(async {
        let node = Node::with(Plan { eu_floor: 10, ..Plan::default() }).await;
        let too_many = node.buy(ABROAD, "too-many", 91).await;
        assert_eq!(too_many, Err(Refusal::InsufficientStock { available: 90 }));
        assert_eq!(node.free(), [100, 0, 0], "no unit follows a request that must fail");
        node.buy(ABROAD, "all", 90).await.expect("they may be lent");
        assert_eq!(node.buy(ABROAD, "late", 1).await, Err(Refusal::SoldOut { may_return: true }));
        node.buy(SECOND, "floor", 10).await.expect("the floor serves its whole region");
    });
}

#[test]
fn dry_bucket_does_not_say_sold_out_while_its_donor_is_cut_off() {
    run(async {
        let mut plan = Plan::default();
        plan.limits.wait_max = Duration::from_millis(10);
        let node = Node::with(plan).await;
        node.cut_off(HOME);
        assert_eq!(
            node.buy(ABROAD, "k", 1).await,
            Err(Refusal::InsufficientStock { available: 0 })
        );
    });
}

/// A duplicate of the request takes the last units while the request itself waits.
#[test]
fn waiter_whose_key_has_won_meanwhile_gets_its_hold_and_no_sold_out() {
    run(async {
        let node = Node::start().await;
        let statement = node.placement(ABROAD, "k", TOTAL).into();
        let addressed = Addressed { shard: AWAY, statement, consistency: Consistency::Leader };
        let dry = node.exchange.router.submit(addressed.clone(), deadline()).await;
        node.transfer(FIRST, ABROAD, TOTAL).await;
        let hold = node.hold(ABROAD, "k", TOTAL).await;
        let reply = node.exchange.wait_if_dry(&addressed, dry, deadline()).await;
        assert_eq!(reply.into_answer().as_ref().and_then(hold_in), Some(hold));
    });
}

#[test]
fn placement_in_a_batch_waits_for_stock_too() {
    run(async {
        let node = Node::start().await;
        let request = |prefix| Request {
            statement: node.placement(ABROAD, prefix, 2).into(),
            deadline: deadline(),
            consistency: Consistency::Leader,
            hop: Hop::Forward,
        };
        Arc::clone(&node.service).serve_all(vec![request("a"), request("b")]).await;
        assert_eq!(node.level(ABROAD).held, 4);
    });
}

#[test]
fn bucket_waits_for_stock_on_the_home_shard_and_on_a_node_that_lacks_the_layout() {
    run(async {
        let node = Node::start().await;
        node.transfer(FIRST, SECOND, TOTAL).await;
        node.buy(FIRST, "home", 1).await.expect("the other bucket has it");
        let statement = node.placement(ABROAD, "away", 1).into();
        let addressed = Addressed { shard: AWAY, statement, consistency: Consistency::Leader };
        let dry = node.exchange.router.submit(addressed.clone(), deadline()).await;
        let router = &node.exchange.router;
        let unaware = Router::new(OWN, router.shards().to_vec(), Vec::new(), network(OWN));
        let Plan { limits, policy, .. } = Plan::default();
        let exchange = Arc::new(StockExchange::new(Arc::new(unaware), limits, policy));
        exchange.wait_if_dry(&addressed, dry, deadline()).await;
        assert_eq!(node.level(ABROAD).held, 1);
    });
}

#[test]
fn waiter_that_is_woken_in_vain_waits_again() {
    run(async {
        let node = Node::start().await;
        // The first waiter would start the pull, so none runs until the queue is abandoned.
        let (_first, waiters) = (node.wait(ABROAD, 1), &node.exchange.waiters);
        let wake = async {
            until("the second waiter", || waiters.waiting() == 2).await;
            waiters.abandon_pull(node.bucket(ABROAD));
        };
        let (bought, ()) = join(node.buy(ABROAD, "k", 1), wake).await;
        bought.expect("its second wait pulls the unit");
    });
}

/// Otherwise no pull would ever run for the bucket again.
#[test]
fn pull_that_loses_its_quorum_wakes_its_waiters_and_lets_the_next_one_pull() {
    run(async {
        let node = Node::start().await;
        let mut wait = node.wait(ABROAD, 1);
        node.cut_off(AWAY);
        let (exchange, layout) = (Arc::clone(&node.exchange), Arc::clone(&node.layout));
        exchange.pull_for(AWAY, layout, node.bucket(ABROAD)).await;
        assert_eq!(wait.notice().now_or_never(), Some(Some(WaiterNotice::Retry)));
        assert!(node.wait(ABROAD, 1).begins_pull);
    });
}

#[test]
fn units_that_are_left_are_unknown_while_some_are_in_transit_or_cut_off() {
    run(async {
        let node = Node::start().await;
        let region = node.level(ABROAD).region;
        let left =
            async || node.exchange.survey(&node.layout, deadline()).await.left_for(region, 3);
        assert_eq!(left().await, Some(TOTAL));
        node.cut_off(HOME);
        assert_eq!(left().await, None);
        node.heal(HOME);
        node.send(FIRST, SECOND, 1).await;
        assert_eq!(left().await, None);
    });
}

/// A pull asks only the first few donors, so an empty bucket must not take the place of one.
#[test]
fn donors_have_units_and_come_first_with_units_in_transit_and_last_with_waiters() {
    run(async {
        let node = Node::start().await;
        let donors = async || {
            let survey = node.exchange.survey(&node.layout, deadline()).await;
            Vec::from_iter(survey.donors(&node.level(ABROAD), 4).iter().map(|level| level.bucket))
        };
        assert_eq!(donors().await, [FIRST]);
        node.transfer(FIRST, SECOND, 10).await;
        assert_eq!(donors().await, [FIRST, SECOND]);
        let _buyer = node.wait(FIRST, 1);
        assert_eq!(donors().await, [SECOND, FIRST]);
        node.send(FIRST, ABROAD, 1).await;
        assert_eq!(donors().await, [FIRST, SECOND]);
    });
}
