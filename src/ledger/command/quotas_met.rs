//! Ends the distribution that a change of quotas has asked for (`holds/item/distribution.rs`).

use super::prelude::*;

/// Reports that no free unit is left to bring a bucket nearer to its share (home shard).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotasMet {
    pub item: ItemRef,
    /// The revision whose quotas were met. A later one keeps its distribution.
    pub revision: u64,
}

impl Handler for QuotasMet {
    type Plan = ItemRef;

    fn destination(met: &Self) -> Destination<'_> {
        Destination::Item(met.item)
    }

    fn check(met: &Self, ledger: &Ledger) -> Checked<ItemRef> {
        let key = met.item;
        let Some(StoredItem { record, .. }) = ledger.live_item(key) else {
            return answer_now(Answer::Noted);
        };
        if !record.has_moved_quotas {
            return answer_now(Answer::Noted);
        }
        check_revision(met.revision, record.revision).map(|()| key)
    }

    fn apply(_: &Self, key: ItemRef, ledger: &mut Ledger) -> Answer {
        if let Some(item) = ledger.touch_item(key) {
            item.record.has_moved_quotas = false;
        }
        Answer::Noted
    }
}
