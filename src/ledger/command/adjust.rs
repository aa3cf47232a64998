//! Changes an item's total, or carries an operator's transfer (`manual_transfer.rs`).
//!
//! The total changes only together with bucket 0's received or written-off count. On a tracked
//! item, an adjustment changes the wanted total (`shop/shelf/mod.rs`).

use super::manual_transfer::move_of;
use super::prelude::*;
use super::protect::ProtectedUnits;
use super::send_stock::SendPlan;
use crate::events::MovementKind;
use crate::holds::bucket::Bucket;
use crate::holds::item::lookup::first_bucket;
use crate::holds::item::lowering::receipt_of;
use crate::holds::item::total::TotalDelta;
use crate::shop::shelf::{ShelfChange, signed};
use crate::stock::sum_of_quotas;

/// Changes an item's total.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adjust {
    /// The item.
    pub name: ItemName,
    /// The caller's idempotency key, scope (tenant, item, key).
    pub key: String,
    /// The change.
    pub change: Change,
    /// The caller's reason, at most 256 bytes.
    pub reason: String,
    /// Refuses to remove units that are promised, or that are not on the shelf. An untracked item
    /// always does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_free: bool,
    /// Keeps the units of a [`Change::RaiseIn`] for their region (`protect.rs`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protect: Option<Protection>,
}

/// The kind and size of an adjustment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Adds units.
    Raise(u64),
    /// Removes units. Refused if fewer are available.
    Lower(u64),
    /// Sets the total if the revision matches.
    Set {
        /// The new total.
        total: u64,
        /// The revision that the caller has read.
        if_revision: u64,
    },
    /// Adds units to the total and to one region's quota.
    RaiseIn {
        /// The number of units.
        units: u64,
        /// The region.
        region: RegionOrdinal,
    },
    /// Removes units from the total and from one region's quota.
    LowerIn {
        /// The number of units.
        units: u64,
        /// The region.
        region: RegionOrdinal,
    },
    /// Binds the key to a manual transfer on the home shard, before a donor on another shard sends.
    Claim(SendStock),
    /// Sends a manual transfer (the donor's shard). The total is unchanged. The ledger fills in
    /// `if_sent`.
    Move(SendStock),
}

impl Change {
    /// Returns the first schema version that has this change.
    pub(crate) fn since(self) -> SchemaVersion {
        move_of(&self).map_or(SchemaVersion::FIRST, |_| SchemaVersion::MOVE_BY_HAND)
    }

    fn region(self) -> Option<RegionOrdinal> {
        let (Change::RaiseIn { region, .. } | Change::LowerIn { region, .. }) = self else {
            return None;
        };
        Some(region)
    }

    /// Returns the units of a negative `delta`.
    fn removed(self) -> Option<u64> {
        let (Change::Lower(units) | Change::LowerIn { units, .. }) = self else { return None };
        Some(units)
    }
}

pub(crate) enum AdjustPlan {
    Total { item: ItemRef, delta: TotalDelta, demand: Demand },
    Protected { item: ItemRef, delta: TotalDelta, protected: ProtectedUnits },
    Shelf { change: ShelfChange, protected: Option<ProtectedUnits> },
    Claim,
    Move(SendStock, SendPlan),
}

impl AdjustPlan {
    pub(super) fn demand(&self) -> Demand {
        match self {
            AdjustPlan::Total { demand, .. } => *demand,
            AdjustPlan::Move(_, plan) => plan.demand,
            AdjustPlan::Protected { .. } | AdjustPlan::Shelf { .. } | AdjustPlan::Claim => {
                Demand::default()
            }
        }
    }
}

/// The effect of an adjustment, for its receipt and its answer.
pub(super) struct StockEffect {
    total_before: Option<u64>,
    is_no_op: bool,
}

impl Handler for Adjust {
    type Plan = AdjustPlan;

    fn since(adjust: &Self) -> SchemaVersion {
        if adjust.protect.is_some() {
            SchemaVersion(10)
        } else if adjust.only_free {
            SchemaVersion(7)
        } else {
            adjust.change.since()
        }
    }

    fn destination(adjust: &Self) -> Destination<'_> {
        if let Change::Move(send) = adjust.change {
            return Destination::Bucket(send.from, Some(&adjust.name.tenant));
        }
        Destination::Home(adjust.name.borrowed())
    }

    fn scope(adjust: &Self) -> Scope<'_> {
        Scope::Adjustment { name: adjust.name.borrowed(), key: &adjust.key }
    }

    fn check(adjust: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::key(&adjust.key)?;
        let is_removal = adjust.change.removed().is_some();
        require(is_removal || !adjust.only_free, "only_free", "needs a negative `delta`")?;
        if let Change::Claim(send) = &adjust.change {
            ledger.check_claim(adjust, send).map(|()| AdjustPlan::Claim)
        } else if let Change::Move(send) = &adjust.change {
            ledger.check_manual_move(adjust, send).map(|(send, plan)| AdjustPlan::Move(send, plan))
        } else {
            ledger.check_adjust(adjust)
        }
    }

    fn precheck(adjust: &Self, ledger: &Ledger) -> Checked<Demand> {
        if move_of(&adjust.change).is_none() {
            ledger.check_key_under_way(adjust)?;
        }
        Self::check(adjust, ledger).map(|plan| plan.demand())
    }

    fn apply(adjust: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        if let AdjustPlan::Total { item, delta, .. } = &plan
            && ledger.has_pool(*item)
            && ledger.sweep_pool(*item, delta.lower)
        {
            return Self::execute(adjust, ledger);
        }
        match plan {
            AdjustPlan::Total { .. } | AdjustPlan::Protected { .. } | AdjustPlan::Shelf { .. } => {
                match ledger.change_stock(adjust, plan, MovementKind::Delta) {
                    Some((key, effect)) => ledger.conclude_adjustment(key, adjust, effect),
                    None => Answer::Noted,
                }
            }
            AdjustPlan::Move(send, plan) => ledger.apply_manual_move(adjust, send, plan),
            AdjustPlan::Claim => {
                ledger.remember_move(adjust, adjust.change);
                Answer::Noted
            }
        }
    }
}

impl Ledger {
    fn check_adjust(&self, adjust: &Adjust) -> Checked<AdjustPlan> {
        validate::reason(&adjust.reason)?;
        match adjust.change {
            Change::Raise(units)
            | Change::Lower(units)
            | Change::RaiseIn { units, .. }
            | Change::LowerIn { units, .. } => validate::quantity("delta", units)?,
            Change::Set { total, .. } => validate::stock("set_total", total)?,
            Change::Claim(_) | Change::Move(_) => {}
        }
        let (key, item) = self.item_at_home(&adjust.name)?;
        let Some(home) = &item.record.home else { return refuse(Refusal::NotOwner) };
        self.check_adjustment_key(key, item, adjust)?;
        self.check_counted(key)?;
        let protected = match adjust.protect {
            Some(protection) => Some(self.plan_protection(key, adjust.change, protection)?),
            None => None,
        };
        if let Some(bucket) = self.tracked(key) {
            if adjust.only_free
                && let Some(needed) = adjust.change.removed()
            {
                self.check_free(bucket, needed)?;
            }
            let change = shelf_change(adjust.change, key, item, bucket)?;
            return Ok(AdjustPlan::Shelf { change, protected });
        }
        if let Some(protected) = protected {
            let (delta, _) = self.check_total_change(key, item, home, adjust.change)?;
            return Ok(AdjustPlan::Protected { item: key, delta, protected });
        }
        if let Change::Set { .. } = adjust.change {
            // An old total would replace the units that were sent.
            self.check_not_linked(key, "set_total")?;
            self.check_no_deficit(key, "set_total")?;
        }
        let (delta, demand) = self.check_total_change(key, item, home, adjust.change)?;
        Ok(AdjustPlan::Total { item: key, delta, demand })
    }

    pub(super) fn check_total_change(
        &self,
        key: ItemRef,
        item: &StoredItem,
        home: &HomeRecord,
        change: Change,
    ) -> Checked<(TotalDelta, Demand)> {
        let is_pooled = self.has_pool(key);
        let delta =
            if is_pooled { resolve(change, item, home)? } else { total_delta(change, item, home)? };
        let TotalDelta { raise, lower, .. } = delta;
        if lower > 0 {
            if !item.sells_from_one_bucket() && !is_pooled {
                return refuse(Refusal::LowerInSteps);
            }
            self.check_idle(home)?;
        }
        let Some(bucket) = self.buckets.get(&first_bucket(key)) else {
            return refuse(Refusal::NotOwner);
        };
        let now = self.context.now.0;
        let stock = &bucket.stock;
        let raised = home.total.checked_add(raise).filter(|total| *total <= QUANTITY_MAX);
        let Some(raised) = raised else { return infeasible("delta", Obstacle::LargestTotal) };
        if stock.received().checked_add(raise).is_none() {
            return infeasible("delta", Obstacle::LargestTotal);
        }
        if is_pooled && lower > 0 {
            let demand = self.check_loss_in_pool(bucket, item, &delta)?;
            return Ok((delta, demand));
        }
        // A bucket that accepted units that were never sent can exceed the item's total.
        let taken = bucket.live(now).saturating_add(stock.sold());
        let rest_of_total = raised.saturating_sub(taken);
        let free = bucket.reachable(now, lower, self.context.sweeps_left).min(rest_of_total);
        if lower > free {
            return refuse(Refusal::StockCommitted {
                needed: lower,
                available: self.reported_stock(bucket, free).min(rest_of_total),
                held: bucket.live(now),
                sold: stock.sold(),
            });
        }
        let demand = Demand { bucket: Some(bucket.key), quantity: lower, free, buyer: None };
        let demand = if lower > 0 { demand } else { Demand::default() };
        Ok((delta, demand))
    }

    /// Checks a removal from a pool. A named region loses only units that it could buy.
    fn check_loss_in_pool(
        &self,
        first: &Bucket,
        item: &StoredItem,
        delta: &TotalDelta,
    ) -> Checked<Demand> {
        let key = first.key.item_ref();
        let named = delta.region.as_deref();
        let free = match named.and_then(|_| self.pooled_bucket_of(key, item, named)) {
            Some(own) => self.buyable_in(own),
            None => self.on_sale_with(first),
        };
        self.check_removal(first, delta.lower, free)?;
        Ok(Demand { bucket: Some(first.key), quantity: delta.lower, free, buyer: None })
    }

    /// Refuses to take more units from a tracked item than lie on its shelf and are available.
    fn check_free(&self, first: &Bucket, needed: u64) -> Checked<()> {
        self.check_removal(first, needed, self.free_on_shelf(first))
    }

    fn check_removal(&self, first: &Bucket, needed: u64, available: u64) -> Checked<()> {
        if needed <= available {
            return Ok(());
        }
        let shelf = self.shelf_view(first);
        let held = shelf.live(self.now().0);
        refuse(Refusal::StockCommitted { needed, available, held, sold: shelf.sold() })
    }

    /// Carries out a plan without leaving a receipt. Returns `None` for a manual transfer.
    pub(super) fn change_stock(
        &mut self,
        adjust: &Adjust,
        plan: AdjustPlan,
        cause: MovementKind,
    ) -> Option<(ItemRef, StockEffect)> {
        match plan {
            AdjustPlan::Total { item: key, delta, .. } => {
                if !delta.is_zero()
                    && let Some(item) = self.touch_item(key)
                {
                    item.revise();
                }
                Some((key, self.adjust_total(key, adjust, delta, cause)))
            }
            AdjustPlan::Protected { item: key, delta, protected } => {
                let effect = self.adjust_total(key, adjust, delta, cause);
                self.protect(key, protected);
                Some((key, effect))
            }
            AdjustPlan::Shelf { change, protected } => {
                let effect = self.adjust_shelf(adjust, change, cause);
                if let Some(protected) = protected {
                    self.protect(change.item, protected);
                }
                Some((change.item, effect))
            }
            AdjustPlan::Claim | AdjustPlan::Move(..) => None,
        }
    }

    fn adjust_shelf(
        &mut self,
        adjust: &Adjust,
        change: ShelfChange,
        cause: MovementKind,
    ) -> StockEffect {
        let before = self.tracked(change.item).map_or(0, Bucket::wanted);
        let elsewhere = self.tracked(change.item).map_or(0, |it| it.stock.units_elsewhere());
        let is_no_op = before == change.wanted;
        if !is_no_op {
            if change.region.is_some() {
                self.note_moved_quotas(change.item);
            }
            self.set_shelf(change);
            let units = change.wanted.saturating_sub(before);
            self.note_adjustment(change.item, cause, units, &adjust.reason);
        }
        StockEffect { total_before: elsewhere.checked_add_signed(before), is_no_op }
    }

    /// Changes the total and stores the receipt.
    pub(super) fn change_total(
        &mut self,
        key: ItemRef,
        adjust: &Adjust,
        delta: TotalDelta,
    ) -> Answer {
        let effect = self.adjust_total(key, adjust, delta, MovementKind::Delta);
        self.conclude_adjustment(key, adjust, effect)
    }

    fn adjust_total(
        &mut self,
        key: ItemRef,
        adjust: &Adjust,
        delta: TotalDelta,
        cause: MovementKind,
    ) -> StockEffect {
        let is_no_op = delta.is_zero();
        self.note_adjustment(key, cause, delta.units(), &adjust.reason);
        if delta.region.is_some() && !is_no_op {
            self.note_moved_quotas(key);
        }
        let rest = self.pay_deficit(key, delta);
        StockEffect { total_before: self.shift_total(key, rest), is_no_op }
    }

    fn conclude_adjustment(
        &mut self,
        key: ItemRef,
        adjust: &Adjust,
        effect: StockEffect,
    ) -> Answer {
        self.remember_adjustment(key, adjust, effect.total_before);
        self.answer_item(key, false, effect.is_no_op)
    }

    /// Refuses an adjustment that uses the key of the lowering in progress. An identical change
    /// continues in steps, regardless of the current revision; a different one is a conflict. For
    /// an `Adjust` only the gate runs this check, because all builds must apply an entry alike.
    pub(super) fn check_key_under_way(&self, adjust: &Adjust) -> Checked<()> {
        let Ok((_, item)) = self.item_at_home(&adjust.name) else { return Ok(()) };
        let lowering = item.record.home.as_ref().and_then(|home| home.lowering.as_ref());
        let Some(lowering) = lowering.filter(|lowering| lowering.begin.key == adjust.key) else {
            return Ok(());
        };
        if item.keys.contains_key(&adjust.key) {
            return Ok(());
        }
        check_retry(self.adjustment_conflict(item, adjust, &receipt_of(&lowering.begin)))?;
        refuse(Refusal::LowerInSteps)
    }
}

/// Resolves a change of a tracked item's wanted total. Holds never stand in its way.
fn shelf_change(
    change: Change,
    key: ItemRef,
    item: &StoredItem,
    bucket: &Bucket,
) -> Checked<ShelfChange> {
    let region = change.region();
    if let Some(ordinal) = region {
        let Some(region) = item.region_of(ordinal) else { return refuse(Refusal::RegionNotFound) };
        if region.closed && !item.sells_from_one_bucket() {
            return infeasible("region", Obstacle::ClosedRegion);
        }
    }
    let (field, wanted) = match change {
        Change::Raise(units) | Change::RaiseIn { units, .. } => {
            ("delta", bucket.wanted().saturating_add_unsigned(units))
        }
        Change::Lower(units) | Change::LowerIn { units, .. } => {
            ("delta", bucket.wanted().saturating_sub_unsigned(units))
        }
        Change::Set { total, if_revision } => {
            check_revision(if_revision, item.record.revision)?;
            ("set_total", signed(total).saturating_sub_unsigned(bucket.stock.units_elsewhere()))
        }
        Change::Claim(_) | Change::Move(_) => return invalid("delta", "must change the total"),
    };
    let change = ShelfChange { item: key, wanted, allowance: bucket.shelf_allowance(), region };
    bucket.check_shelf(field, change)?;
    Ok(change)
}

impl TotalDelta {
    fn is_zero(&self) -> bool {
        self.raise == 0 && self.lower == 0
    }

    /// Returns the change as one signed number.
    pub(super) fn units(&self) -> i64 {
        signed(self.raise).saturating_sub_unsigned(self.lower)
    }
}

/// Resolves a change of the total, and refuses one that the quotas leave no room for.
pub(crate) fn total_delta(
    change: Change,
    item: &StoredItem,
    home: &HomeRecord,
) -> Checked<TotalDelta> {
    let delta = resolve(change, item, home)?;
    let of_region = delta.region.as_ref().and_then(|region| home.plans.get(region));
    // The total must still cover the quotas, and the region's quota its floor.
    let spare = match of_region {
        Some(plan) if change.region().is_some() => plan.quota_above_floor(),
        Some(_) => u64::MAX,
        None => home.total.saturating_sub(sum_of_quotas(home.plans.values())),
    };
    if delta.lower > spare && !item.is_collapsed() {
        return infeasible("delta", Obstacle::Quotas);
    }
    Ok(delta)
}

/// Resolves a change of the total. The quota of a sole region follows the total. With several
/// regions, only a named region's quota does.
fn resolve(change: Change, item: &StoredItem, home: &HomeRecord) -> Checked<TotalDelta> {
    let (raise, lower) = match change {
        Change::Raise(units) | Change::RaiseIn { units, .. } => (units, 0),
        Change::Lower(units) | Change::LowerIn { units, .. } => (0, units),
        Change::Claim(_) | Change::Move(_) => return invalid("delta", "must change the total"),
        Change::Set { total, if_revision } => {
            check_revision(if_revision, item.record.revision)?;
            (total.saturating_sub(home.total), home.total.saturating_sub(total))
        }
    };
    let Some(ordinal) = change.region() else {
        let region = if home.plans.len() == 1 { home.plans.keys().next().cloned() } else { None };
        return Ok(TotalDelta { raise, lower, region });
    };
    let Some(region) = item.region_of(ordinal) else { return refuse(Refusal::RegionNotFound) };
    if region.closed {
        return infeasible("region", Obstacle::ClosedRegion);
    }
    Ok(TotalDelta { raise, lower, region: Some((*region.name).to_owned()) })
}
