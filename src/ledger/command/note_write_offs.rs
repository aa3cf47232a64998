//! Takes the units that another bucket has written off out of the total
//! (`shop/shelf/write_off.rs`).

use super::prelude::*;
use crate::holds::item::total::TotalDelta;

/// Raises a bucket's counter of reported write-offs: first at bucket 0, and then at the sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteWriteOffs {
    pub at: BucketRef,
    /// The bucket that has written the units off.
    pub from: BucketId,
    /// Its cumulative units.
    pub units: u64,
    /// Whether the counter may fall, because a restore has lost write-offs of that bucket.
    pub may_fall: bool,
}

impl Handler for NoteWriteOffs {
    /// The counter's old value.
    type Plan = u64;

    fn destination(note: &Self) -> Destination<'_> {
        Destination::Bucket(note.at, None)
    }

    fn check(note: &Self, ledger: &Ledger) -> Checked<u64> {
        let known = ledger.live_bucket(note.at)?.stock.reported_by(note.from);
        let is_new = note.units > known || (note.may_fall && note.units < known);
        if is_new && note.from != BucketId(0) { Ok(known) } else { answer_now(Answer::Noted) }
    }

    fn apply(note: &Self, known: u64, ledger: &mut Ledger) -> Answer {
        let key = note.at.item_ref();
        let Some(bucket) = ledger.buckets.get_mut(&note.at) else { return Answer::Noted };
        bucket.touch(&mut ledger.context);
        bucket.stock.note_report(note.from, note.units);
        if note.at.bucket == BucketId(0)
            && let Some(item) = ledger.touch_item(key)
        {
            item.revise();
            let region = item.placement(note.from).map(|it| item.region_name(it.region));
            let Some(home) = &mut item.record.home else { return Answer::Noted };
            let region = region.map(|name| (*name).to_owned());
            let delta = TotalDelta { raise: known, lower: note.units, region };
            home.shift_total(&delta);
            // This command is as old as `Rule::LoweringFitsQuotas`.
            ledger.fit_quotas(key, delta.region.as_deref());
        }
        Answer::Noted
    }
}
