//! Carrying a lowering of a total on: its units are gathered in bucket 0 by ordinary transfers, and
//! written off in one entry when they are there, or given back to sale when they cannot come.

use super::exchange::{STEP_TIMEOUT, StockExchange};
use crate::ledger::{Answer, BucketId, BucketRef, Command, ItemRef, LowerBegin, LowerEnd, UnixMs};
use crate::runtime;

/// Carries a lowering on. Tells whether it went on.
pub(crate) async fn advance_lowering(
    exchange: &StockExchange,
    item: ItemRef,
    begun: LowerBegin,
    earmarked: u64,
    needed: u64,
) -> bool {
    let LowerBegin { name, item: number, key, until, .. } = begun;
    let end = LowerEnd { name, item: number, key };
    let step = |command| async move {
        matches!(exchange.execute(item.home, command).await, Some(Answer::Item { .. }))
    };
    if earmarked >= needed {
        return step(Command::LowerCommit(end)).await;
    }
    let bucket = BucketRef { home: item.home, item: item.item, bucket: BucketId(0) };
    let missing = needed - earmarked;
    let gathered = exchange.gather(bucket, missing, runtime::now() + STEP_TIMEOUT).await;
    if gathered.brought > 0 {
        return true;
    }
    // Less is free in all buckets together than is missing, or its time is over.
    let in_vain = gathered.left.is_some_and(|left| left < missing);
    let is_late = exchange.ledger_time(item.home) >= until && until > UnixMs(0);
    (in_vain || is_late) && step(Command::LowerAbort(end)).await
}
