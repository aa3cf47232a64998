//! Tests the transfers that no buyer waits for.

use futures_util::future::join;
use holdfast_ledger::Collapse;
use tokio::sync::watch;

use super::*;
use crate::transfer::Balancer;
use crate::transfer::spreading::Spreading;

impl Node {
    async fn spread_out(&self) -> Spreading {
        self.exchange.spread_out(HOME, self.bucket(FIRST)).await
    }
}

#[test]
fn first_bucket_sends_every_bucket_its_share_and_no_more() {
    run(async {
        let node = Node::start().await;
        assert_eq!(node.spread_out().await, Spreading::Done);
        assert_eq!(node.free(), [30, 30, 40]);
        assert_eq!(node.level(FIRST).in_transit, 0);
    });
}

#[test]
fn spreading_to_a_cut_off_shard_sends_the_floor_first_and_stops_at_the_bound() {
    run(async {
        let node = Node::with(Plan { us_floor: 3, ..Plan::default() }).await;
        node.cut_off(AWAY);
        for in_transit in [3, 5, 5] {
            assert_eq!(node.spread_out().await, Spreading::Unfinished);
            assert_eq!(node.level(FIRST).in_transit, in_transit);
        }
    });
}

/// The spreading reads the level before the pull's send is applied, and sees the whole room.
#[test]
fn spreading_beside_a_pull_stays_within_the_bound_on_transit() {
    run(async {
        let node = Node::start().await;
        node.cut_off(AWAY);
        let pull = node.exchange.give(HOME, node.pull(FIRST, SECOND), deadline());
        join(pull, node.spread_out()).await;
        assert_eq!(node.level(FIRST).in_transit, 5);
    });
}

#[test]
fn surplus_is_collected_only_for_a_bucket_that_lacks_its_share() {
    run(async {
        let mut plan = Plan::default();
        plan.limits.transit_percent_max = 100;
        let node = Node::with(plan).await;
        node.transfer(FIRST, SECOND, 70).await;
        assert_eq!(node.spread_out().await, Spreading::Lacks);
        assert!(node.exchange.collect_surplus(HOME, node.bucket(FIRST)).await);
        assert_eq!(node.free(), [70, 30, 0]);
        assert_eq!(node.spread_out().await, Spreading::Done);
        // A bucket that has lent its share is not owed it again.
        node.transfer(ABROAD, SECOND, 10).await;
        assert!(!node.exchange.collect_surplus(HOME, node.bucket(FIRST)).await);
        assert_eq!(node.free(), [30, 40, 30]);
    });
}

#[test]
fn balancer_meets_a_quota_from_the_surplus_of_another_bucket() {
    run(async {
        let mut plan = Plan::default();
        plan.limits.transit_percent_max = 100;
        let node = Node::with(plan).await;
        node.transfer(FIRST, SECOND, 70).await;
        let (_stop, stopped) = watch::channel(false);
        let (home, exchange) = (node.shard(HOME).clone(), Arc::clone(&node.exchange));
        runtime::spawn(Balancer::for_shard(home, exchange, stopped).run());
        until("every share", || node.free() == [30, 30, 40]).await;
    });
}

#[test]
fn dormant_bucket_drains_within_the_bound_and_keeps_the_units_of_its_waiters() {
    run(async {
        let node = Node::start().await;
        node.transfer(FIRST, ABROAD, 9).await;
        let name = node.layout.view().name.clone();
        node.apply(HOME, Command::Collapse(Collapse { name })).await;
        node.update_copy().await;
        let _sale = node.wait(ABROAD, 2);
        for (has_moved, left) in [(true, 4), (true, 2), (false, 2)] {
            assert_eq!(node.exchange.drain(AWAY, node.bucket(ABROAD)).await, has_moved);
            assert_eq!(node.free(), [TOTAL - left, 0, left]);
        }
        assert_eq!(node.spread_out().await, Spreading::Done);
        assert_eq!(node.free(), [98, 0, 2], "a collapsed item is not spread again");
    });
}
