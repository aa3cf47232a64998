//! Starts to lower the total of an item of several buckets. See `holds/item/lowering.rs`.

use super::adjust::total_delta;
use super::prelude::*;
use crate::holds::item::lowering::{adjust_of, receipt_of};
use crate::holds::item::total::TotalDelta;

/// Starts a lowering: bucket 0 earmarks free and arriving units, up to the number needed (home
/// shard).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LowerBegin {
    /// The item.
    pub name: ItemName,
    /// The number.
    pub item: ItemNumber,
    /// The caller's idempotency key, in one scope with those of `Adjust`.
    pub key: String,
    /// The change, which must lower the total.
    pub change: Change,
    /// The caller's reason, at most 256 bytes.
    pub reason: String,
    /// The time at which the proposer will abort. The ledger only stores it.
    pub until: UnixMs,
}

impl Handler for LowerBegin {
    type Plan = (ItemRef, Lowering);

    fn destination(begin: &Self) -> Destination<'_> {
        Destination::Home(begin.name.borrowed())
    }

    fn check(begin: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::key(&begin.key)?;
        validate::reason(&begin.reason)?;
        let (key, item, home) = ledger.item_of_number(&begin.name, begin.item)?;
        ledger.check_adjustment_key(key, item, &adjust_of(begin))?;
        if let Some(lowering) = &home.lowering
            && lowering.begin.key == begin.key
        {
            let known = receipt_of(&lowering.begin);
            check_retry(ledger.adjustment_conflict(item, &adjust_of(begin), &known))?;
            return ledger.item_unchanged(key);
        }
        ledger.check_idle(home)?;
        ledger.check_counted(key)?;
        require(ledger.tracked(key).is_none(), "item", "is tracked, and is lowered in one step")?;
        require(!ledger.is_linked(key), "item", "is linked, and is lowered in one step")?;
        ledger.check_no_deficit(key, "item")?;
        let TotalDelta { lower, region, .. } = total_delta(begin.change, item, home)?;
        let lowers = (1..=home.total).contains(&lower);
        require(lowers, "delta", "must lower the total, and not below zero")?;
        Ok((key, Lowering { begin: begin.clone(), units: lower, region }))
    }

    fn apply(_: &Self, (key, lowering): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.set_lowering(key, Some(lowering));
        ledger.answer_item(key, false, false)
    }
}
