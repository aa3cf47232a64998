//! Refuses a new hold that would use up a region's units, and its floor, for a buyer of no region.
//!
//! A hold without a region goes to its item's first one. That is meant only if the region is called
//! `default`, or is the only one. After a collapse, all regions share one stock.

use super::BundleRole;
use crate::holds::item::{RegionRecord, StoredItem};
use crate::validate::{Checked, refuse};
use crate::{Choice, DEFAULT_REGION, Ledger, NameRef, PlaceRef, Refusal, Rule};

impl StoredItem {
    /// Returns the region that a hold without one would get unasked.
    #[inline]
    fn unmeant_region(&self) -> Option<&RegionRecord> {
        if self.record.regions.len() == 1 || self.is_collapsed() {
            return None;
        }
        self.region(None).filter(|first| &*first.name != DEFAULT_REGION)
    }
}

impl Ledger {
    /// Checks the region of a new hold or line, and those that the parts of a bundle will get.
    #[inline]
    pub(crate) fn check_region_is_named(
        &self,
        place: PlaceRef<'_>,
        item: &StoredItem,
    ) -> Checked<()> {
        let choice = if place.region.is_none() && item.unmeant_region().is_some() {
            Choice::Region
        } else if item.is_bundle() && self.takes_floor_of_part(place, item) {
            Choice::PartRegion
        } else {
            return Ok(());
        };
        // A part cannot name a region, and a renewal must repeat its first request.
        let is_part = place.options.bundle.as_deref() == Some(&BundleRole::Part);
        let is_repeat = place.options.renews.is_some() || place.options.paid;
        if is_part || is_repeat || !self.follows(Rule::LineNamesRegion) {
            return Ok(());
        }
        refuse(Refusal::Undecided(choice))
    }

    /// Returns whether a bundle would take a part from the floor of another region than its own
    /// (`part_regions.rs`). Sees only the parts that this shard has.
    fn takes_floor_of_part(&self, place: PlaceRef<'_>, bundle: &StoredItem) -> bool {
        let Some(own) = bundle.region(place.region) else { return false };
        bundle.settings().parts().iter().any(|part| {
            let name = NameRef { item: &part.item, ..place.name };
            let first = self.named(name).and_then(|(_, part)| part.unmeant_region());
            first.is_some_and(|first| first.floor.units() > 0 && first.name != own.name)
                && self.region_for_part(name, &own.name).is_none()
        })
    }
}
