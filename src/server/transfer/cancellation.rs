//! Releases the unpaid holds and orders of a cancelled item (`ledger/shop/cancellation.rs`).

use futures_util::future::join_all;
use holdfast_ledger::{Answer, BucketRef, CallOff, Command, ShardId};

use super::exchange::StockExchange;

/// The holds of one attempt. The duty then rests, which leaves the shard to other sales.
const HOLDS_PER_ATTEMPT: usize = 256;

/// Releases some holds of a bucket, or the carts of its lines. Returns whether any has ended.
pub(super) async fn call_off(exchange: &StockExchange, shard: ShardId, bucket: BucketRef) -> bool {
    let Some(own) = exchange.router.shard(shard) else { return false };
    let mut calls = Vec::new();
    let mut first = 0;
    while let room @ 1.. = HOLDS_PER_ATTEMPT - calls.len()
        && let Some((slot, more)) = own.replica.read().ledger.calls_to_end(bucket, first, room)
    {
        calls.extend(more);
        first = slot + 1;
    }
    let send = async |call: CallOff| {
        let decider = shard_of(exchange, shard, call.hold.address().bucket)?;
        exchange.execute(decider, Command::CallOff(call)).await
    };
    join_all(calls.into_iter().map(send)).await.contains(&Some(Answer::Settled))
}

/// Finds a bucket in this node's replicas. It never waits for the thread of another shard.
fn shard_of(exchange: &StockExchange, own: ShardId, bucket: BucketRef) -> Option<ShardId> {
    let router = &exchange.router;
    if router.shard(own)?.replica.read().ledger.has_bucket(bucket) {
        return Some(own);
    }
    let mut shards = router.shards().iter();
    let found =
        shards.find(|it| it.replica.try_read().is_some_and(|it| it.ledger.has_bucket(bucket)));
    found.map(|handle| handle.shard())
}
