//! The checks shared by placing and reacquiring a hold: owner, mode, sale window, limit and stock.
//!
//! Each (item number, region, buyer, key) has at most one record. A refusal stores nothing.

use std::sync::Arc;

use super::buyer_limit::{BuyerUnits, check_limit};
use crate::context::LedgerContext;
use crate::holds::bucket::{Bucket, PlaceInRegion};
use crate::holds::item::StoredItem;
use crate::holds::key::hashes::{KeyHashes, buyer_in_region, owner_position};
use crate::holds::pool::PlannedUnits;
use crate::holds::record::{EXTENSIONS_MAX, HoldRecord, RecordStatus};
use crate::validate::{Checked, refuse};
use crate::{
    BucketRef, Demand, HoldTerms, ItemRef, Ledger, Mode, PauseReason, PlaceRef, Refusal,
    RegionOrdinal, Rule, ScopeRef, UnixMs, validate,
};

/// The bucket and slot that own a placement key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyLocation {
    pub(crate) item: ItemRef,
    pub(crate) bucket: BucketRef,
    pub(crate) region: RegionOrdinal,
    /// The buyer's held and sold units in a dormant bucket (`holds/collapse/mod.rs`).
    pub(crate) referred: BuyerUnits,
    /// See [`Bucket::is_pooled`].
    pub(crate) is_pooled: bool,
    pub(crate) slot: u16,
    /// The sequence of the key's record, if it has one.
    pub(crate) sequence: Option<u64>,
}

/// The result of [`Ledger::locate`]: a key's location, with the item and the bucket that it names.
/// The location has a `sequence` if the key has a record.
pub(crate) type LocatedKey<'a> = (KeyLocation, &'a StoredItem, &'a Bucket);

impl Bucket {
    /// Returns the location of a key, given the slot and sequence of its record.
    #[inline]
    pub(crate) fn location_of(&self, hashes: KeyHashes, known: Option<(u16, u64)>) -> KeyLocation {
        let (slot, sequence) = match known {
            Some((slot, sequence)) => (slot, Some(sequence)),
            None => (hashes.slot, None),
        };
        KeyLocation {
            item: self.key.item_ref(),
            bucket: self.key,
            region: self.region,
            referred: BuyerUnits::NONE,
            is_pooled: self.is_pooled,
            slot,
            sequence,
        }
    }
}

pub(crate) fn new_hold<'a>(
    place: PlaceRef<'a>,
    item: &'a StoredItem,
    context: &LedgerContext,
) -> HoldRecord<'a> {
    let UnixMs(now) = context.now;
    HoldRecord {
        quantity: place.quantity,
        placed_at: now,
        expires_at: now.saturating_add(place.ttl_ms.unwrap_or(item.rules.hold.ttl_ms)),
        ttl_requested: place.ttl_ms.unwrap_or(0),
        revision: context.index.0,
        ..HoldRecord::of(place.key, place.buyer, place.reference, *item.rules, RecordStatus::Held)
    }
}

impl Ledger {
    /// Finds the bucket, slot and record of a placement key.
    pub(crate) fn locate(&self, hashes: KeyHashes, scope: ScopeRef<'_>) -> Checked<LocatedKey<'_>> {
        let ScopeRef { name, region, buyer, key } = scope;
        let found = self.item_named(name);
        if found.is_err() {
            // The name of an existing item needs no validation.
            validate::item_name(name)?;
        }
        validate::placing(region, buyer, key)?;
        let (item_ref, item) = found?;
        let Some(region) = item.region(region) else {
            return refuse(match item.record.home {
                Some(_) => Refusal::RegionNotFound,
                None => Refusal::NotOwner,
            });
        };
        let region = region.ordinal;
        if item.is_collapsed() {
            return self.locate_collapsed(item_ref, item, region, hashes, scope);
        }
        let buyer_or_key = buyer.unwrap_or(key);
        let owner = self.buckets_of(item_ref).find(|bucket| {
            if bucket.region != region {
                return false;
            }
            let PlaceInRegion { position, buckets } = bucket.place;
            owner_position(item_ref.item, region, buyer_or_key, buckets) == position
        });
        let Some(bucket) = owner else { return refuse(Refusal::NotOwner) };
        let known = self.known_placement(bucket, hashes, buyer, key);
        Ok((bucket.location_of(hashes, known), item, bucket))
    }

    /// Refuses if the item is paused or closed, or the region is closed.
    pub(crate) fn check_on_sale(&self, item: &StoredItem, region: RegionOrdinal) -> Checked<()> {
        if item.record.invariant_broken {
            return refuse(Refusal::ItemPaused { reason: PauseReason::Invariant });
        }
        match item.record.mode {
            Mode::Open if item.region_of(region).is_some_and(|region| region.closed) => {
                refuse(Refusal::RegionClosed)
            }
            Mode::Open => Ok(()),
            Mode::Paused => refuse(Refusal::ItemPaused { reason: PauseReason::Operator }),
            Mode::Closed => refuse(Refusal::ItemClosed),
        }
    }

    /// Refuses if the item is paused, or was when it was closed. Any other closed item passes.
    pub(crate) fn check_not_paused(&self, item: &StoredItem) -> Checked<()> {
        if item.record.invariant_broken {
            return refuse(Refusal::ItemPaused { reason: PauseReason::Invariant });
        }
        if item.record.mode == Mode::Paused {
            return refuse(Refusal::ItemPaused { reason: PauseReason::Operator });
        }
        if item.settings().closed_in_pause {
            return refuse(Refusal::ItemClosed);
        }
        Ok(())
    }

    pub(crate) fn check_sale_window(&self, item: &StoredItem) -> Checked<()> {
        let opens_at = item.record.definition.terms.opens_at;
        let closes_at = item.record.definition.terms.closes_at;
        if item.opening(&self.context).is_some_and(|opening| self.context.now < opening) {
            return refuse(Refusal::SaleNotOpen { opens_at, closes_at });
        }
        if item.is_past_closing(&self.context) {
            // Report only a future opening: a finished sale does not reopen.
            return refuse(Refusal::SaleNotOpen { opens_at: None, closes_at });
        }
        Ok(())
    }

    /// Checks the buyer's limit and then the stock.
    pub(crate) fn grant(
        &self,
        location: KeyLocation,
        bucket: &Bucket,
        buyer: Option<&str>,
        limit: Option<u64>,
        quantity: u64,
    ) -> Checked<Demand> {
        let buyer = self.check_allowance(location, bucket, buyer, limit, quantity)?;
        self.check_not_promised(bucket)?;
        let free = self.check_stock(location, bucket, quantity)?;
        Ok(Demand { bucket: Some(location.bucket), quantity, free, buyer })
    }

    /// Checks the buyer's limit. Returns [`Demand::buyer`].
    #[inline]
    pub(crate) fn check_allowance(
        &self,
        location: KeyLocation,
        bucket: &Bucket,
        buyer: Option<&str>,
        limit: Option<u64>,
        quantity: u64,
    ) -> Checked<Option<(u64, u64)>> {
        let Some(limit) = limit else { return Ok(None) };
        let usage = match buyer {
            Some(buyer) => self.usage_at(location, bucket, buyer),
            None => BuyerUnits::NONE,
        };
        let left = check_limit(limit, usage, quantity)?;
        let Some(buyer) = buyer else { return Ok(None) };
        let secret = &self.context.settings.tag_key;
        let region = self.region_of_limit(location);
        let buyer_hash = buyer_in_region(secret, location.item.item, region, buyer);
        Ok(Some((buyer_hash, left)))
    }

    /// Checks that the bucket, or its pool, can give `quantity` units. Returns [`Demand::free`].
    #[inline]
    pub(super) fn check_stock(
        &self,
        location: KeyLocation,
        bucket: &Bucket,
        quantity: u64,
    ) -> Checked<u64> {
        if bucket.is_pooled {
            return self.check_pool(bucket, &PlannedUnits::only(bucket.key, quantity));
        }
        let free = bucket.reachable(self.context.now.0, quantity, self.context.sweeps_left);
        if free < quantity {
            return refuse(self.shortage(location.item, bucket, free));
        }
        Ok(free)
    }

    /// Returns the refusal for too little stock. Only an item's sole bucket, with no transfers, can
    /// report sold out.
    fn shortage(&self, item: ItemRef, bucket: &Bucket, free: u64) -> Refusal {
        if let Some(item) = self.items.get(&item)
            && item.record.home.is_some()
            && item.record.layout.len() == 1
            && bucket.stock.pairs().is_empty()
            && bucket.sellable(self.context.now.0) == 0
        {
            self.sold_out(item, bucket)
        } else {
            Refusal::InsufficientStock { available: self.reported_stock(bucket, free) }
        }
    }

    /// Returns the terms of a hold without parts that is placed by the current entry.
    pub(crate) fn hold_terms(
        &self,
        item: &StoredItem,
        region: RegionOrdinal,
        expires_at: u64,
    ) -> Arc<HoldTerms> {
        let room =
            if self.follows(Rule::ExtensionsFitRecord) { EXTENSIONS_MAX as u32 } else { u32::MAX };
        Arc::new(HoldTerms {
            region: item.region_name(region),
            placed_at: self.context.now,
            expires_at: UnixMs(expires_at),
            extends_left: item.rules.hold.extends_max.min(room),
            revision: self.context.index.0,
        })
    }
}
