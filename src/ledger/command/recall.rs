//! Brings a filed row back into memory. `shop/history/recall.rs` has the effect.

use bytes::Bytes;

use super::prelude::*;
use crate::shop::history::{RowId, RowStatus};

/// Recalls a row, unless that has happened: its sale may have changed, and be in a later row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recall {
    pub(crate) shard: ShardId,
    pub(crate) row: RowId,
    /// The row, from a volume whose hash the leader has verified.
    pub(crate) bytes: Bytes,
}

impl Handler for Recall {
    type Plan = ();

    fn destination(recall: &Self) -> Destination<'_> {
        Destination::Shard(recall.shard)
    }

    fn check(recall: &Self, ledger: &Ledger) -> Checked<()> {
        ledger.check_shard(recall.shard)?;
        let history = ledger.history();
        if !matches!(history.status_of(recall.row, history.point()), RowStatus::Filed(_)) {
            return answer_now(Answer::Noted);
        }
        require(ledger.records_to_recall(&recall.bytes).is_some(), "bytes", "must be a filed sale")
    }

    fn apply(recall: &Self, (): (), ledger: &mut Ledger) -> Answer {
        ledger.recall(recall.row, &recall.bytes);
        Answer::Noted
    }
}
