//! Tests the two rounds of a sold-out check against another node, whose levels can change between
//! them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_ledger::format::codec;
use holdfast_ledger::{Found, Levels, Query};

use super::*;
use crate::peer::{Conversation, ReplyTo};
use crate::raft::fixtures::{Three, apply_on, eventually, item, uuid};
use crate::routing::{BucketResponse, MemberSpec, Router, StockFinding, uuid_hex};

/// A leader whose buckets are empty whenever they are read.
#[derive(Clone)]
struct EmptyBuckets {
    levels: Levels,
    credits: Arc<AtomicU64>,
    /// Whether a unit passes through the buckets between any two readings.
    is_stock_moving: Arc<AtomicBool>,
}

impl Conversation for EmptyBuckets {
    fn frame(&mut self, _: u16, _: Bytes, reply_to: ReplyTo) {
        let passed = u64::from(self.is_stock_moving.load(Ordering::Relaxed));
        let credits = self.credits.fetch_add(passed, Ordering::Relaxed);
        let mut levels = self.levels.clone();
        for level in &mut levels.buckets {
            (level.free, level.lendable, level.credits) = (0, 0, credits);
        }
        let response = BucketResponse::Levels(levels, Vec::new());
        reply_to.send_in_parts(codec::encode(&response).expect("it encodes"));
    }
}

/// Creates an item with two regions on the group's only shard, and returns its levels.
async fn create_levels(three: &Three) -> Levels {
    let Command::Define(mut define) = define(item(1), 2) else { panic!("no definition") };
    let plan = RegionPlan { quota: 1, floor: 0, buckets: 1 };
    define.regions = ["eu", "us"].map(|region| (region.to_owned(), plan)).into();
    let shards = ["eu", "us"].map(|region| (region.to_owned(), vec![HOME])).into();
    let leader = &three.seats[0].group;
    let applied = apply_on(leader, &Command::DefineSpread(DefineSpread { define, shards })).await;
    let Answer::Item { item, .. } = &applied.answers[0] else { panic!("no item") };
    three.agreed().await;
    let query = Query::Levels(item.item_ref());
    let found = leader.replica().read().ledger.run_query(&query);
    let Found::Levels(levels) = found else { panic!("{found:?}") };
    *levels
}

/// Returns the exchange of node 2, which reads the levels from node 1 and caches no verdict.
fn followers_exchange(three: &Three) -> StockExchange {
    let mut members = Vec::new();
    for (node, member) in three.directory.members() {
        let (log_uuid, peer_addr) = (uuid_hex(&uuid(node)), member.peer_addr);
        members.push(MemberSpec { node, log_uuid, peer_addr, ..MemberSpec::default() });
    }
    let (seat, limits) = (&three.seats[1], ShardLimits::for_tests());
    let shard = open_shard(seat.group.clone(), limits, Arc::new(|| None), Default::default());
    let router = Router::new(seat.node, vec![shard], members, seat.network.clone());
    let Plan { limits, policy, .. } = Plan::default();
    let limits = TransferLimits { sold_out_age_max: Duration::ZERO, ..limits };
    StockExchange::new(Arc::new(router), limits, policy)
}

#[test]
fn item_is_sold_out_only_if_a_second_reading_shows_no_new_credit() {
    run(async {
        let three = Three::start().await;
        let levels = create_levels(&three).await;
        let (item, region) = (levels.item, levels.buckets[0].region);
        let leader =
            EmptyBuckets { levels, credits: Arc::default(), is_stock_moving: Arc::default() };
        let is_stock_moving = Arc::clone(&leader.is_stock_moving);
        *three.forwards[0].lock() = Some(Box::new(move || Box::new(leader.clone())));
        let exchange = followers_exchange(&three);
        let finding = async || {
            let response = exchange.sold_out_verdict((HOME, item), region, deadline()).await;
            let Some(BucketResponse::Verdict { finding, .. }) = response else {
                panic!("{response:?}")
            };
            finding
        };
        let sold_out = StockFinding::SoldOut { may_return: false };
        eventually("a verdict", async || (finding().await == sold_out).then_some(())).await;
        is_stock_moving.store(true, Ordering::Relaxed);
        assert_eq!(finding().await, StockFinding::Unclear);
    });
}
