//! Files or forgets whole rows (`shop/order/rows.rs`). The leader finds them, and each replica
//! checks them. The command also forgets the volumes that are older than the history.

use super::prelude::*;
use crate::format::page::tagged::is_default;
use crate::shop::history::VolumeDraft;

/// The most rows that one command names, and the records at which it stops. Part of the log format.
pub const ARCHIVED_RECORDS_MAX: usize = 2_048;

/// Takes each of these rows that is due. A return or a count may have come since their choice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archive {
    pub shard: ShardId,
    /// The first record of each row.
    pub sales: Vec<RecordAddress>,
    /// The items whose old adjustments are filed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub adjusted: Vec<ItemRef>,
}

impl Archive {
    /// Returns a command without rows.
    pub fn of(shard: ShardId) -> Archive {
        Archive { shard, sales: Vec::new(), adjusted: Vec::new() }
    }

    /// Returns the number of its rows and items.
    pub fn named(&self) -> usize {
        self.sales.len().saturating_add(self.adjusted.len())
    }

    /// Iterates over the numbers of records that its rows and items have due at `now`.
    pub fn due_records(&self, ledger: &Ledger, now: UnixMs) -> impl Iterator<Item = usize> {
        let sales = self.sales.iter().filter_map(move |at| Some(ledger.due_row(*at, now)?.len()));
        let of_item =
            move |it: &ItemRef| ledger.due_adjustments(*it, now).take(ARCHIVED_RECORDS_MAX).count();
        sales.chain(self.adjusted.iter().map(of_item).filter(|records| *records > 0))
    }
}

impl Handler for Archive {
    /// The volumes to forget.
    type Plan = Vec<u32>;

    fn destination(archive: &Self) -> Destination<'_> {
        Destination::Shard(archive.shard)
    }

    fn check(archive: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        ledger.check_shard(archive.shard)?;
        require(archive.named() <= ARCHIVED_RECORDS_MAX, "sales", "must be at most 2,048")?;
        let old = ledger.history().older_than(ledger.history_ms(), ledger.settled_time());
        let old = Vec::from_iter(old.take(ARCHIVED_RECORDS_MAX));
        let has_rows = archive.due_records(ledger, ledger.settled_time()).next().is_some();
        if has_rows || !old.is_empty() { Ok(old) } else { answer_now(Answer::Noted) }
    }

    fn apply(archive: &Self, old: Self::Plan, ledger: &mut Ledger) -> Answer {
        for number in old {
            ledger.volumes.remove(number, &mut ledger.context);
        }
        let mut draft = VolumeDraft::new();
        // Each list ends at its first element for which the volume has no room.
        for first in &archive.sales {
            if ledger.archive_row(*first, &mut draft).is_none() {
                break;
            }
        }
        for item in &archive.adjusted {
            if ledger.archive_adjustments(*item, &mut draft).is_none() {
                break;
            }
        }
        ledger.finish_volume(draft);
        Answer::Noted
    }
}
