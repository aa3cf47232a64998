//! The most that a placement could get once every hold has ended, if no operator steps in.

use crate::holds::bucket::Bucket;
use crate::holds::record::unit_ids::UnitChoice;
use crate::shop::seats::UnitWish;
use crate::{Ledger, Mode, NameRef, PlaceRef};

/// The bounds on a placement that one shard knows.
#[derive(Debug, Clone, Copy)]
pub struct Attainable {
    /// The unsold units that fit the request. Exact if below its quantity, else a lower bound.
    pub units: u64,
    /// If `units` is too few: the unsold units that would fit, but are on request.
    pub withheld: u64,
    /// Whether the item or the region is closed, or the sale is over. `units` is then 0.
    pub is_closed: bool,
    /// Whether no other bucket can add to `units`.
    pub is_whole: bool,
    /// The buyer's limit less the buyer's purchases, if this shard has the buyer's bucket.
    pub allowed: Option<u64>,
}

impl Ledger {
    /// Returns the bounds on a placement without options, or `None` for an unknown item or region.
    pub fn attainable(
        &self,
        place: PlaceRef<'_>,
        choice: Option<&UnitChoice>,
    ) -> Option<Attainable> {
        let (key, item) = self.named(place.name)?;
        let region = item.region(place.region)?;
        let has_ended = item.is_past_closing(&self.context);
        if has_ended || region.closed || item.record.mode == Mode::Closed {
            return Some(Attainable {
                units: 0,
                withheld: 0,
                is_closed: true,
                is_whole: true,
                allowed: None,
            });
        }
        let units = match self.hall(key) {
            Some(hall) => hall.attainable(UnitWish { choice, quantity: place.quantity }),
            // Only the other clusters know their stock.
            None if self.is_linked(key) => place.quantity,
            None if let Some(own) = self.pooled_bucket_of(key, item, place.region) => {
                self.attainable_in(own)
            }
            None => {
                let buckets = self
                    .buckets_of(key)
                    .filter(|it| it.region == region.ordinal || item.is_collapsed());
                buckets.map(Bucket::unsold).fold(0, u64::saturating_add)
            }
        };
        let allowed = item.rules.limit.and_then(|limit| {
            let Some(buyer) = place.buyer else { return Some(limit) };
            let hashes = self.hashes(place.buyer, place.key);
            let (location, _, bucket) = self.locate(hashes, place.key_scope()).ok()?;
            let sold = self.usage_at(location, bucket, buyer).sold;
            Some(limit.saturating_sub(sold))
        });
        let is_whole = item.record.layout.len() == 1 || self.has_pool(key);
        let hall = self.hall(key).filter(|_| units < place.quantity);
        let withheld = hall.map_or(0, |hall| hall.withheld(choice));
        Some(Attainable { units, withheld, is_closed: false, is_whole, allowed })
    }

    /// Returns whether any buyer can get any unit of the item that comes back.
    pub fn are_units_alike(&self, name: NameRef<'_>) -> bool {
        self.named(name).is_some_and(|(key, item)| {
            self.hall(key).is_none()
                && item.record.regions.iter().all(|region| region.floor.units() == 0)
        })
    }
}
