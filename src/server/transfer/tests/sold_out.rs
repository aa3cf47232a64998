//! Tests when the home shard finds an item sold out, and when a bucket believes it.

use std::time::Duration;

use futures_util::FutureExt;

use super::*;
use crate::routing::{BucketResponse, StockFinding};
use crate::runtime::suspend::{self, tests::suspend_for_an_hour};
use crate::transfer::verdict_cache::CachedVerdict;
use crate::transfer::waiters::WaiterNotice;

const ALL_HELD: StockFinding = StockFinding::SoldOut { may_return: true };

impl Node {
    /// Asks the home shard for its finding in a bucket's region.
    async fn finding(&self, bucket: BucketId) -> StockFinding {
        let (item, region) = ((HOME, self.layout.item()), self.level(bucket).region);
        let response = self.exchange.sold_out_verdict(item, region, deadline()).await;
        let Some(BucketResponse::Verdict { finding, .. }) = response else {
            panic!("{response:?}")
        };
        finding
    }

    /// Returns the notice that a check for sold-out gives to a new waiter.
    async fn notice_at(&self, bucket: BucketId) -> Option<WaiterNotice> {
        let (mut wait, region) = (self.wait(bucket, 1), self.level(bucket).region);
        let shard = self.shard_of(bucket);
        self.exchange
            .check_sold_out(shard, self.bucket(bucket), region, Evidence::Cached, deadline())
            .await;
        wait.notice().now_or_never().flatten()
    }
}

#[test]
fn item_is_not_sold_out_while_its_last_unit_is_free_in_transit_or_cut_off() {
    run(async {
        let node = Node::start().await;
        node.hold(FIRST, "most", 99).await;
        assert_eq!(node.finding(ABROAD).await, StockFinding::SomeLeft { free: 1 });
        let accept = node.send(FIRST, SECOND, 1).await;
        assert_eq!(node.finding(FIRST).await, StockFinding::Unclear, "in transit");
        node.apply(AWAY, Command::AcceptStock(accept)).await;
        let settle = SettleStock { from: node.bucket(FIRST), to: SECOND, accepted: 1 };
        node.apply(HOME, Command::SettleStock(settle)).await;
        node.cut_off(AWAY);
        assert_eq!(node.finding(FIRST).await, StockFinding::Unclear, "cut off");
        node.heal(AWAY);
        node.hold(SECOND, "last", 1).await;
        assert_eq!(node.finding(FIRST).await, ALL_HELD);
    });
}

/// Until an entry applies the deadline, the bucket's figures show the units as held.
#[test]
fn item_is_not_sold_out_once_the_deadline_of_a_hold_has_passed() {
    run(async {
        let node = Node::start().await;
        node.transfer(FIRST, ABROAD, TOTAL).await;
        let Command::Place(all) = node.placement(ABROAD, "all", TOTAL) else { panic!("no place") };
        node.apply(AWAY, Command::Place(Place { ttl_ms: Some(1), ..all })).await;
        until("the deadline", || node.shard(AWAY).replica().read().is_behind()).await;
        assert_eq!(node.finding(FIRST).await, StockFinding::Unclear);
        node.apply(AWAY, Command::Advance).await;
        assert_eq!(node.finding(FIRST).await, StockFinding::SomeLeft { free: TOTAL });
    });
}

#[test]
fn floor_that_is_left_is_sold_out_only_for_other_regions() {
    run(async {
        let node = Node::with(Plan { eu_floor: 10, ..Plan::default() }).await;
        node.transfer(FIRST, ABROAD, 90).await;
        node.hold(ABROAD, "all", 90).await;
        assert_eq!(node.finding(ABROAD).await, ALL_HELD);
        assert_eq!(node.finding(SECOND).await, StockFinding::SomeLeft { free: 10 });
    });
}

#[test]
fn units_that_a_lowering_has_earmarked_may_return() {
    run(async {
        let node = Node::with(Plan { us_floor: 40, ..Plan::default() }).await;
        node.transfer(FIRST, ABROAD, 40).await;
        node.begin_lowering(60, UnixMs(0)).await;
        assert_eq!(node.finding(FIRST).await, StockFinding::SoldOut { may_return: true });
    });
}

/// The home shard repeats its verdict while that is fresh, although a unit has come back.
#[test]
fn bucket_ignores_a_verdict_from_before_its_last_credit() {
    run(async {
        let node = Node::start().await;
        node.transfer(FIRST, ABROAD, 1).await;
        node.hold(FIRST, "most", 99).await;
        let last = node.hold(ABROAD, "last", 1).await;
        assert_eq!(node.notice_at(ABROAD).await, Some(WaiterNotice::SoldOut { may_return: true }));
        node.release(last).await;
        assert_eq!(node.notice_at(ABROAD).await, None, "the unit is free");
        node.transfer(ABROAD, SECOND, 1).await;
        assert_eq!(node.finding(ABROAD).await, ALL_HELD);
        assert_eq!(node.notice_at(ABROAD).await, None, "the unit has passed through the bucket");
    });
}

#[test]
fn bucket_drops_a_verdict_from_before_a_suspension_of_its_machine() {
    run(async {
        let node = Node::start().await;
        node.hold(FIRST, "all", TOTAL).await;
        let notice = Some(WaiterNotice::SoldOut { may_return: true });
        assert_eq!(node.notice_at(ABROAD).await, notice);
        let (bucket, credits) = (node.bucket(ABROAD), node.level(ABROAD).credits);
        let cached = || node.exchange.waiters.verdict(bucket, credits, unpaid(), runtime::now());
        assert_eq!(cached(), notice);
        suspend_for_an_hour();
        assert_eq!(cached(), None);
    });
}

#[test]
fn verdict_serves_a_later_request_only_while_it_is_fresh() {
    let (ms, began) = (Duration::from_millis, suspend::now());
    let limits = TransferLimits::for_tests();
    let verdict =
        |finding| CachedVerdict { began, first_ended: began + ms(10), finding, credits: vec![] };
    // A sold-out verdict ages from the end of its first round, and leaves half of its 100 ms to the
    // bucket. Other findings last for `collect_every`.
    for (finding, fresh_ms) in [(ALL_HELD, 60), (StockFinding::Unclear, 49)] {
        let serves = |requested_at, now| verdict(finding).serves(requested_at, now, &limits);
        assert!(serves(began + ms(1), began + ms(fresh_ms)), "{finding:?}");
        assert!(!serves(began + ms(1), began + ms(fresh_ms + 1)), "{finding:?}");
        assert!(serves(began, began + ms(5_000)), "the request came before the first round");
    }
    let response = verdict(ALL_HELD).response(began + ms(30));
    let aged = BucketResponse::Verdict { finding: ALL_HELD, age_us: 20_001, credits: vec![] };
    assert_eq!(response, aged);
    suspend_for_an_hour();
    let suspended = CachedVerdict { first_ended: began, ..verdict(ALL_HELD) };
    assert!(!suspended.serves(began + ms(1), began + ms(10), &limits));
}
