//! The regions of an [`AdjustMany`]: one command may deliver an item to several of them.
//!
//! Each change is first planned alone, against the state before the command. The changes of one
//! item are then checked together, so that each still succeeds after the others, in any sequence.

use super::prelude::*;
use crate::holds::item::lookup::first_bucket;

impl ItemDelta {
    /// Returns the change of the total, with the ordinal of its region.
    pub(super) fn resolve(&self, item: &StoredItem) -> Checked<Change> {
        let units = self.delta.unsigned_abs();
        let Some(name) = &self.region else {
            return Ok(if self.delta < 0 { Change::Lower(units) } else { Change::Raise(units) });
        };
        require(self.delta > 0, "region", "needs a positive `delta`")?;
        let Some(region) = item.record.regions.iter().find(|it| *it.name == **name) else {
            return refuse(Refusal::RegionNotFound);
        };
        Ok(Change::RaiseIn { units, region: region.ordinal })
    }

    /// Refuses a second change of an item, unless both add units and their regions differ.
    pub(super) fn check_beside(&self, earlier: &ItemDelta) -> Checked<()> {
        if self.region.is_none() && earlier.region.is_none() {
            return invalid("item", "must not repeat an item: send the sum of its deltas");
        }
        let rule = "must not repeat a region of an item: send the sum of its deltas";
        require(self.region != earlier.region, "region", rule)?;
        let rule = "must be positive in each change of an item that has several";
        require(self.delta > 0 && earlier.delta > 0, "delta", rule)
    }
}

impl Ledger {
    /// Checks that an item can take all of these deliveries. Each is valid alone.
    pub(super) fn check_deliveries_together(
        &self,
        name: &ItemName,
        deliveries: &[&ItemDelta],
    ) -> Checked<()> {
        let (key, item) = self.item_at_home(name)?;
        let Some(home) = &item.record.home else { return refuse(Refusal::NotOwner) };
        let units =
            deliveries.iter().map(|it| it.delta.unsigned_abs()).fold(0, u64::saturating_add);
        self.check_total_change(key, item, home, Change::Raise(units))?;
        if deliveries.iter().all(|delivery| delivery.protect.is_none()) {
            return Ok(());
        }

        // The new units raise the floors and the total alike, so both sums leave them out.
        let mut floors = 0_u64;
        for region in &item.record.regions {
            let own = deliveries.iter().find(|it| it.region.as_deref() == Some(&*region.name));
            let protection = own.and_then(|delivery| delivery.protect);
            let taken =
                protection.map_or(0, |it| self.taken_before_delivery(key, region.ordinal, it));
            floors = floors.saturating_add(region.floor.units().max(taken));
        }
        // An excess is no stock for floors, but the units that cover a shortage raise none.
        let first = self.live_bucket(first_bucket(key))?;
        let total = home.total.saturating_add(self.shortage_before_delivery(first));
        let surplus = floors.saturating_sub(total.saturating_sub(first.stock.excess()));
        let rule = format!(
            "would raise the floors to {surplus} above the total, because the regions have taken \
             units of other floors. Lower those floors first, or deliver without it"
        );
        require(surplus == 0, "protect", &rule)
    }
}
