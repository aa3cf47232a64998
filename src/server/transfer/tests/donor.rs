//! Tests how much a donor sends.

use futures_util::future::join;

use super::*;
use crate::routing::{BucketResponse, Rank};
use crate::transfer::{Donor, Supply};

const NOTHING: Option<BucketResponse> = Some(BucketResponse::Nothing);

/// A policy that ignores every limit.
#[derive(Debug)]
struct Boundless;

impl StockPolicy for Boundless {
    fn wants(&self, _: &Supply) -> u64 {
        u64::MAX
    }

    fn gives(&self, _: &Donor, _: &TransferRequest) -> u64 {
        u64::MAX
    }
}

impl Node {
    async fn give(&self, pull: Pull) -> Option<BucketResponse> {
        self.exchange.give(self.shard_of(pull.from.bucket), pull, deadline()).await
    }
}

fn sent(sent: u64) -> Option<BucketResponse> {
    Some(BucketResponse::Sent { sent, floor_sent: 0 })
}

/// Both pulls read the donor's level before either send is applied, so each sees the whole room.
/// Only the bound in the command lets the ledger refuse the second.
#[test]
fn concurrent_pulls_together_stay_within_the_bound_on_transit() {
    run(async {
        let node = Node::start().await;
        let one_unit = TransferRequest { wanted: 1, waiting: 1, free: 0, rank: None };
        let small = Pull { request: one_unit, ..node.pull(FIRST, ABROAD) };
        let responses = join(node.give(node.pull(FIRST, SECOND)), node.give(small)).await;
        assert_eq!(responses, (sent(5), NOTHING));
        assert_eq!(node.level(FIRST).in_transit, 5);
    });
}

#[test]
fn bound_on_transit_is_a_share_of_the_total_or_the_largest_request() {
    run(async {
        let node = Node::start().await;
        for (total, largest, bound) in [(100, 0, 5), (101, 0, 6), (100, 12, 12), (0, 0, 1)] {
            assert_eq!(node.exchange.bound(total, largest), bound, "of {total}, for {largest}");
        }
    });
}

#[test]
fn donor_fills_only_the_room_that_its_unaccepted_units_leave() {
    run(async {
        let node = Node::with(Plan { policy: Arc::new(Boundless), ..Plan::default() }).await;
        node.send(FIRST, ABROAD, 2).await;
        let pull = node.pull(FIRST, SECOND);
        assert_eq!(node.give(pull).await, sent(3));
        assert_eq!(node.give(Pull { accepted: 3, ..pull }).await, sent(6), "3 were accepted");
        let large = Pull { accepted: 6, largest: 12, ..pull };
        assert_eq!(node.give(large).await, sent(16), "a large request raises the bound");
        assert_eq!(node.level(FIRST).in_transit, 12);
    });
}

#[test]
fn pull_with_another_counter_than_the_donors_moves_no_unit() {
    run(async {
        let node = Node::start().await;
        node.send(FIRST, SECOND, 2).await;
        let pull = node.pull(FIRST, SECOND);
        assert_eq!(node.give(pull).await, sent(2), "the lost response is repeated");
        assert_eq!(node.give(Pull { accepted: 3, ..pull }).await, NOTHING);
        assert_eq!(node.level(FIRST).free, 98);
    });
}

#[test]
fn donor_sends_its_floor_only_within_its_region() {
    run(async {
        let plan = Plan { eu_floor: 10, policy: Arc::new(Boundless), ..Plan::default() };
        let node = Node::with(plan).await;
        let all_for = |to| Pull { largest: TOTAL, ..node.pull(FIRST, to) };
        assert_eq!(node.give(all_for(ABROAD)).await, sent(90));
        assert_eq!(node.give(Pull { accepted: 90, ..all_for(ABROAD) }).await, NOTHING);
        let with_floor = BucketResponse::Sent { sent: 10, floor_sent: 10 };
        assert_eq!(node.give(all_for(SECOND)).await, Some(with_floor));
    });
}

#[test]
fn donor_keeps_the_units_that_its_own_waiters_can_buy() {
    run(async {
        let node = Node::start().await;
        let _buyer = node.wait(FIRST, 98);
        assert_eq!(node.give(node.pull(FIRST, SECOND)).await, sent(2));
    });
}

#[test]
fn donor_without_a_fresh_quorum_reports_no_levels_and_answers_no_pull() {
    run(async {
        let node = Node::start().await;
        node.send(FIRST, SECOND, 2).await;
        node.cut_off(HOME);
        assert_eq!(node.exchange.report_levels(HOME, node.layout.item()), None);
        assert_eq!(node.give(node.pull(FIRST, SECOND)).await, None);
    });
}

#[test]
fn buckets_of_one_shard_leave_nothing_in_transit() {
    run(async {
        let node = Node::start().await;
        node.transfer(FIRST, SECOND, 20).await;
        assert_eq!(node.give(node.pull(SECOND, ABROAD)).await, sent(5));
        assert_eq!(node.free(), [80, 15, 5]);
        assert_eq!(node.level(SECOND).in_transit, 0);
    });
}

#[test]
fn donor_that_cannot_serve_its_own_waiter_gives_only_to_an_older_one() {
    run(async {
        let node = Node::start().await;
        node.hold(FIRST, "most", 98).await;
        let _since_1_ms = node.wait(FIRST, 3);
        for (since, response) in [(UnixMs(2), NOTHING), (UnixMs(0), sent(2))] {
            let mut pull = node.pull(FIRST, SECOND);
            pull.request.rank = Some(Rank { since, bucket: SECOND });
            assert_eq!(node.give(pull).await, response, "{since:?}");
        }
    });
}

/// The donor computes its bound from the figures in the pull.
#[test]
fn receiver_raises_the_bound_only_to_its_largest_request() {
    run(async {
        let node = Node::start().await;
        let (exchange, request) = (&node.exchange, node.pull(FIRST, ABROAD).request);
        for (largest, brought) in [(1, 5), (12, 12)] {
            let (own, survey) =
                (node.level(ABROAD), exchange.survey(&node.layout, deadline()).await);
            let pull =
                exchange.pull_from(&node.layout, &own, &survey, request, largest, deadline());
            assert_eq!(pull.await, brought);
        }
    });
}
