//! Tests the transfers that no buyer waits for.

use futures_util::future::join;
use holdfast_ledger::{Collapse, SetLayout};
use tokio::sync::watch;

use super::*;
use crate::transfer::Balancer;
use crate::transfer::distribution::StockMap;
use crate::transfer::spreading::Spreading;

impl Node {
    async fn distribute(&self) -> Spreading {
        self.exchange.distribute(HOME, self.layout.item()).await
    }

    /// Sets the quota and the floor of `eu` and `us`, on the home shard alone.
    async fn set_regions(&self, plans: [(u64, u64); 2]) {
        let ItemView { name, number: item, revision, mut regions, .. } =
            self.view().expect("the item");
        for (plan, wanted) in regions.values_mut().zip(plans) {
            (plan.quota, plan.floor) = wanted;
        }
        let set = SetLayout { name, item, if_revision: revision, regions, shards: BTreeMap::new() };
        self.apply(HOME, Command::SetLayout(set)).await;
    }

    fn has_moved_quotas(&self) -> bool {
        let known = self.shard(HOME).replica().read().ledger.distribution_of(self.layout.item());
        known.expect("the item").has_moved_quotas
    }

    async fn come_to_rest(&self) {
        self.update_copy().await;
        for _ in 0..TOTAL {
            if self.distribute().await == Spreading::Done {
                return;
            }
        }
        panic!("the stock keeps moving: {:?}", self.free());
    }
}

#[test]
fn first_bucket_sends_every_bucket_its_share_and_no_more() {
    run(async {
        let node = Node::start().await;
        assert_eq!(node.distribute().await, Spreading::Done);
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
            node.distribute().await;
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
        join(pull, node.distribute()).await;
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
        assert_eq!(node.distribute().await, Spreading::Done);
        assert_eq!(node.free(), [30, 30, 40]);
        // A bucket that has lent its share is not owed it again.
        node.transfer(ABROAD, SECOND, 10).await;
        assert_eq!(node.distribute().await, Spreading::Done);
        assert_eq!(node.free(), [30, 40, 30]);
    });
}

#[test]
fn moved_quota_reaches_any_bucket_however_often_it_moves() {
    run(async {
        let node = Node::start().await;
        node.come_to_rest().await;
        for eu in [90, 20, 90, 60] {
            node.set_regions([(eu, 0), (TOTAL - eu, 0)]).await;
            assert!(node.has_moved_quotas());
            node.come_to_rest().await;
            assert_eq!(node.free(), [eu / 2, eu / 2, TOTAL - eu]);
            assert!(!node.has_moved_quotas());
        }
    });
}

/// The quota took back each parcel that a large order had pulled, so the order was never served.
#[test]
fn moved_quota_leaves_a_donor_the_units_for_which_its_buyers_wait() {
    run(async {
        let node = Node::start().await;
        node.come_to_rest().await;
        node.set_regions([(20, 0), (80, 0)]).await;
        node.update_copy().await;
        let buyers = [FIRST, SECOND].map(|bucket| node.wait(bucket, 35));
        assert_eq!(node.distribute().await, Spreading::Unfinished);
        assert_eq!(node.free(), [30, 30, 40]);
        drop(buyers);
        node.come_to_rest().await;
        assert_eq!(node.free(), [10, 10, 80]);
    });
}

#[test]
fn floor_is_filled_although_buyers_wait_at_the_donors() {
    run(async {
        let node = Node::start().await;
        node.come_to_rest().await;
        node.set_regions([(20, 0), (80, 60)]).await;
        node.update_copy().await;
        let _buyers = [FIRST, SECOND].map(|bucket| node.wait(bucket, 35));
        assert_eq!(node.distribute().await, Spreading::Unfinished);
        assert_eq!(node.free(), [20, 20, 60]);
    });
}

/// The first bucket later took its floor from the second, and the region stayed below its quota.
#[test]
fn second_bucket_gets_its_quota_only_after_the_first_has_the_floor() {
    run(async {
        let mut plan = Plan::default();
        plan.limits.transit_percent_max = 100;
        let node = Node::with(plan).await;
        node.transfer(FIRST, ABROAD, TOTAL).await;
        node.set_regions([(60, 10), (40, 0)]).await;
        let home = node.shard(HOME).replica().read().ledger.distribution_of(node.layout.item());
        let levels = [FIRST, SECOND, ABROAD].map(|bucket| node.level(bucket));
        let stock = StockMap { home: &home.expect("the item"), levels: &levels, bound: TOTAL };
        assert!(stock.next_move(|bucket| bucket != FIRST).is_none());
        node.come_to_rest().await;
        assert_eq!(node.free(), [30, 30, 40]);
    });
}

/// Law 15.
#[test]
fn floor_is_filled_from_units_that_another_region_has_borrowed() {
    run(async {
        let node = Node::start().await;
        node.come_to_rest().await;
        node.transfer(ABROAD, FIRST, 40).await;
        let borrowed = node.hold(FIRST, "all", 70).await;
        node.set_regions([(60, 0), (40, 35)]).await;
        node.come_to_rest().await;
        assert_eq!(node.free(), [0, 0, 30]);
        node.release(borrowed).await;
        node.come_to_rest().await;
        assert_eq!(node.free(), [65, 0, 35]);
    });
}

#[test]
fn floor_is_filled_from_the_slack_of_a_region_that_has_taken_its_own() {
    run(async {
        let node = Node::with(Plan { eu_floor: 60, ..Plan::default() }).await;
        node.come_to_rest().await;
        node.transfer(FIRST, SECOND, 20).await;
        node.transfer(ABROAD, FIRST, 40).await;
        node.hold(FIRST, "all", 80).await;
        assert_eq!([FIRST, SECOND].map(|bucket| node.level(bucket).floor), [40, 20]);
        node.set_regions([(60, 60), (40, 15)]).await;
        node.come_to_rest().await;
        assert!(node.free()[2] >= 15, "{:?}", node.free());
    });
}

/// The copy would lend the units again, because it has no floor yet.
#[test]
fn no_stock_moves_to_or_from_a_shard_that_lacks_the_new_floors() {
    run(async {
        let node = Node::start().await;
        node.come_to_rest().await;
        node.set_regions([(40, 0), (60, 60)]).await;
        assert_eq!(node.distribute().await, Spreading::Unfinished);
        assert_eq!(node.free(), [30, 30, 40]);
        node.come_to_rest().await;
        assert_eq!(node.free(), [20, 20, 60]);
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
        assert_eq!(node.distribute().await, Spreading::Done);
        assert_eq!(node.free(), [98, 0, 2], "a collapsed item is not spread again");
    });
}
