//! Erases a deleted item's copy. A tombstone keeps a late `Configure` from recreating it.

use super::prelude::*;

/// Erases a deleted item's holds and receipts on a copy's shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EraseCopy {
    /// The item.
    pub item: ItemRef,
}

impl Handler for EraseCopy {
    type Plan = ItemRef;

    fn destination(_: &Self) -> Destination<'_> {
        Destination::Unspecified
    }

    fn check(erase: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let key = erase.item;
        let is_own_number = ledger.homes().rule.is_implied() && key.home == ledger.context.shard;
        if ledger.items.get(&key).map_or(is_own_number, |item| item.record.home.is_some()) {
            return refuse(Refusal::NotOwner);
        }
        match ledger.live_item(key) {
            Some(_) => Ok(key),
            None => answer_now(Answer::Copy(CopyState::Erased)),
        }
    }

    fn apply(_: &Self, key: Self::Plan, ledger: &mut Ledger) -> Answer {
        let erase_after = ledger.now().0.saturating_add(ledger.sold_retention_ms());
        ledger.retire_item(key, UnixMs(erase_after));
        if ledger.follows(Rule::ErasedLineTellsOrder) && ledger.keeps_tenants_whole() {
            let unshipped = ledger.buckets_of(key).filter(|it| it.shipped() < it.stock.sold());
            for bucket in Vec::from_iter(unshipped.map(|it| it.key)) {
                ledger.set_must_tell_orders(bucket, true);
            }
        }
        Answer::Copy(CopyState::Erased)
    }
}
