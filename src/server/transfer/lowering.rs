//! Lowers the total of a spread item. Ordinary transfers gather the units in bucket 0, and one
//! entry writes them off. If too few arrive, they go back on sale.

use holdfast_ledger::{
    Answer, BucketId, BucketRef, Command, ItemRef, LowerBegin, LowerEnd, ShardId, UnixMs,
};

use super::exchange::StockExchange;

/// Performs the next step of a lowering and returns whether it made progress.
pub(crate) async fn advance_lowering(
    exchange: &StockExchange,
    (home, item): (ShardId, ItemRef),
    begun: LowerBegin,
    earmarked: u64,
    needed: u64,
) -> bool {
    let LowerBegin { name, item: number, key, until, .. } = begun;
    let end = LowerEnd { name, item: number, key };
    let step = |command| async move {
        matches!(exchange.execute(home, command).await, Some(Answer::Item { .. }))
    };
    if earmarked >= needed {
        return step(Command::LowerCommit(end)).await;
    }
    let bucket = BucketRef { home: item.home, item: item.item, bucket: BucketId(0) };
    let missing = needed - earmarked;
    let gathered = exchange.gather(bucket, missing, exchange.step_deadline()).await;
    if gathered.brought > 0 {
        return true;
    }
    // Abort if all buckets together have too little, or the deadline has passed.
    let in_vain = gathered.left.is_some_and(|left| left < missing);
    let is_late = exchange.ledger_time(home) >= until && until > UnixMs(0);
    (in_vain || is_late) && step(Command::LowerAbort(end)).await
}
