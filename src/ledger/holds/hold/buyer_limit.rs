//! The limit on units per buyer (`limit_per_buyer`), and `buyer_required`.
//!
//! A buyer's unexpired holds and purchases count against the limit, within one region. All of them
//! are in one slot of one bucket, so the check is local. `holds/slot/buyer_counts.rs` keeps the
//! counts.

use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::key::hashes::SlotHasher;
use crate::validate::{Checked, invalid, refuse};
use crate::{Ledger, Refusal, Rule};

/// The units that count against a buyer's limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BuyerUnits {
    /// The units in unexpired holds.
    pub(crate) held: u64,
    pub(crate) sold: u64,
}

impl BuyerUnits {
    pub(crate) const NONE: BuyerUnits = BuyerUnits { held: 0, sold: 0 };

    #[inline]
    pub(crate) fn total(self) -> u64 {
        self.held.saturating_add(self.sold)
    }
}

/// Returns how many more units a buyer with this usage may take, or refuses if that is less than
/// `quantity`.
#[inline]
pub(crate) fn check_limit(limit: u64, usage: BuyerUnits, quantity: u64) -> Checked<u64> {
    let left = limit.saturating_sub(usage.total());
    if quantity > left {
        return refuse(Refusal::BuyerLimit { limit, held: usage.held, sold: usage.sold });
    }
    Ok(left)
}

/// Refuses to take stock without a buyer if the item requires one.
pub(crate) fn check_buyer(item: &StoredItem, buyer: Option<&str>) -> Checked<()> {
    if buyer.is_none() && item.record.definition.terms.buyer_required {
        return invalid("buyer", "must be given at placement: the item has `buyer_required`");
    }
    if buyer.is_none() && item.draw_rules().is_some() {
        return invalid("buyer", "must be given at placement: the item has a draw");
    }
    Ok(())
}

impl Ledger {
    /// Returns whether a new hold needs a buyer, because it would otherwise escape a limit. An
    /// older hold without one can still be paid late.
    #[inline]
    pub(crate) fn limit_needs_buyer(&self, item: &StoredItem) -> bool {
        item.rules.limit.is_some() && self.follows(Rule::LimitNeedsBuyer)
    }
}

impl Bucket {
    /// Returns a buyer's units at `now`.
    pub(crate) fn usage(
        &self,
        slot: u16,
        buyer: &str,
        now: u64,
        hasher: &SlotHasher,
    ) -> BuyerUnits {
        let Some(records) = self.slot(slot) else { return BuyerUnits::NONE };
        let (held, sold) = records.usage(hasher.buyer(buyer), buyer, now);
        BuyerUnits { held, sold }
    }
}
