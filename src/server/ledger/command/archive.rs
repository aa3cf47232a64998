//! Forgets whole rows (`order/rows.rs`). The leader finds them, and each replica checks them.

use super::prelude::*;
use crate::server::ledger::cart::RecordAddress;

/// The most rows that one command names, and the records at which it stops. Part of the log format.
pub(in crate::server::ledger) const ARCHIVED_RECORDS_MAX: usize = 2_048;

/// Forgets each of these rows that is due. A return or a count may have come since their choice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archive {
    pub(crate) shard: ShardId,
    /// The first record of each row.
    pub(crate) sales: Vec<RecordAddress>,
}

impl Handler for Archive {
    type Plan = ();

    fn destination(archive: &Self) -> Destination<'_> {
        Destination::Shard(archive.shard)
    }

    fn check(archive: &Self, ledger: &Ledger) -> Checked<()> {
        ledger.check_shard(archive.shard)?;
        require(archive.sales.len() <= ARCHIVED_RECORDS_MAX, "sales", "must be at most 2,048")?;
        let has_work = archive.sales.iter().any(|first| ledger.due_row(*first).is_some());
        if has_work { Ok(()) } else { answer_now(Answer::Noted) }
    }

    fn apply(archive: &Self, (): (), ledger: &mut Ledger) -> Answer {
        let mut room = ARCHIVED_RECORDS_MAX;
        for first in &archive.sales {
            let row = ledger.due_row(*first).unwrap_or_default();
            let Some(left) = room.checked_sub(row.len()) else { break };
            room = left;
            row.into_iter().for_each(|at| ledger.forget_at(at));
        }
        Answer::Noted
    }
}
