//! Placing a hold, and voiding the key of a placement.
//!
//! Promises: receipts come before mode, limit and stock, always; one (item number, region, buyer,
//! key) makes at most one record; a refusal leaves nothing.

use std::sync::Arc;

use crate::ledger::books::Bookkeeping;
use crate::ledger::bucket::Bucket;
use crate::ledger::ids::AsNameRef;
use crate::ledger::item::{ItemKey, StoredItem};
use crate::ledger::key::hashes::{KeyHashes, buyer_in_region, owner_position};
use crate::ledger::record::{HoldRecord, NewRecord, RecordStatus};
use crate::ledger::validate::{Checked, invalid, refuse};
use crate::ledger::{
    Answer, BucketId, BucketRef, Demand, HoldTerms, ItemName, KeyScope, Ledger, Mode, NameRef,
    PauseReason, PlaceRef, Placed, Refusal, RegionOrdinal, UnixMs, Void, home_shard, validate,
};
use crate::planted::{Fault, planted};

/// Where a placing key belongs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyLocation {
    pub(crate) item: ItemKey,
    pub(crate) bucket: BucketRef,
    pub(crate) region: RegionOrdinal,
    pub(crate) slot: u16,
    /// The record that the key has, if any.
    pub(crate) sequence: Option<u64>,
}

/// What a grant of units will do.
#[derive(Debug, Clone)]
pub(crate) struct Grant {
    pub(crate) location: KeyLocation,
    pub(crate) demand: Demand,
}

/// The record of a hold that is placed now.
pub(crate) fn new_hold<'a>(
    place: PlaceRef<'a>,
    item: &'a StoredItem,
    books: &Bookkeeping,
) -> HoldRecord<'a> {
    let UnixMs(now) = books.now;
    HoldRecord::new(NewRecord {
        key: place.key,
        buyer: place.buyer,
        reference: place.reference,
        rules: &item.rules,
        quantity: place.quantity,
        placed_at: now,
        expires_at: now.saturating_add(place.ttl_ms.unwrap_or(item.rules.ttl_ms())),
        ttl_asked: place.ttl_ms.unwrap_or(0),
        revision: books.index.0,
        status: RecordStatus::Held,
    })
}

/// Refuses to take stock without a buyer if the item requires one.
pub(crate) fn check_buyer(item: &StoredItem, buyer: Option<&str>) -> Checked<()> {
    if buyer.is_none() && item.record.definition.buyer_required() {
        return invalid("buyer", "must be given at placement: the item has `buyer_required`");
    }
    Ok(())
}

impl Ledger {
    /// The item of this name on this shard.
    pub(in crate::ledger) fn item_named(
        &self,
        name: NameRef<'_>,
    ) -> Checked<(ItemKey, &StoredItem)> {
        if let Some(key) = self.names.get(&name as &dyn AsNameRef)
            && let Some(item) = self.items.get(key)
        {
            return Ok((*key, item));
        }
        if home_shard(name, self.books.settings.shards) == self.books.shard {
            refuse(Refusal::ItemNotFound)
        } else {
            refuse(Refusal::NotOwner)
        }
    }

    /// The item of this name on its home shard.
    pub(in crate::ledger) fn item_at_home(
        &self,
        name: &ItemName,
    ) -> Checked<(ItemKey, &StoredItem)> {
        let name = name.borrowed();
        validate::item_name(name)?;
        if home_shard(name, self.books.settings.shards) != self.books.shard {
            return refuse(Refusal::NotOwner);
        }
        self.item_named(name)
    }

    /// The buckets of an item on this shard.
    pub(in crate::ledger) fn buckets_of(&self, item: ItemKey) -> impl Iterator<Item = &Bucket> {
        let bucket =
            |bucket: u16| BucketRef { home: item.0, item: item.1, bucket: BucketId(bucket) };
        self.buckets.range(bucket(0)..=bucket(u16::MAX)).map(|(_, bucket)| bucket)
    }

    /// Finds where a placing key of this trace belongs.
    pub(in crate::ledger) fn locate(
        &self,
        hashes: KeyHashes,
        name: NameRef<'_>,
        region: Option<&str>,
        buyer: Option<&str>,
        key: &str,
    ) -> Checked<(KeyLocation, &StoredItem, &Bucket)> {
        let found = self.item_named(name);
        if found.is_err() {
            // The name of an item that is there is right.
            validate::item_name(name)?;
        }
        validate::placing(region, buyer, key)?;
        let (item_key, item) = found?;
        let Some(region) = item.region(region) else {
            return refuse(match item.record.home {
                Some(_) => Refusal::RegionNotFound,
                None => Refusal::NotOwner,
            });
        };
        let region = region.ordinal;
        let owner = buyer.unwrap_or(key);
        let bucket = self.buckets_of(item_key).find(|bucket| {
            let (place, places) = bucket.stock.place;
            bucket.stock.region == region
                && (owner_position(item_key.1, region, owner, places) == place
                    || planted(Fault::ForeignBuyer))
        });
        let Some(bucket) = bucket else { return refuse(Refusal::NotOwner) };
        let known = self.known_placement(bucket, hashes, buyer, key);
        let (slot, sequence) = known.map_or((hashes.slot, None), |(slot, at)| (slot, Some(at)));
        Ok((
            KeyLocation { item: item_key, bucket: bucket.key, region, slot, sequence },
            item,
            bucket,
        ))
    }

    /// Why the item grants nothing now in a region.
    pub(in crate::ledger) fn check_on_sale(
        &self,
        item: &StoredItem,
        region: RegionOrdinal,
    ) -> Checked<()> {
        if item.record.invariant_broken {
            return refuse(Refusal::ItemPaused { reason: PauseReason::Invariant });
        }
        match item.record.mode {
            Mode::Open if item.region_of(region).is_some_and(|region| region.closed) => {
                refuse(Refusal::RegionClosed)
            }
            Mode::Open => Ok(()),
            Mode::Paused if planted(Fault::PausedSells) => Ok(()),
            Mode::Paused => refuse(Refusal::ItemPaused { reason: PauseReason::Operator }),
            Mode::Closed => refuse(Refusal::ItemClosed),
        }
    }

    /// Why nothing is sold at this moment.
    pub(in crate::ledger) fn check_sale_window(&self, item: &StoredItem) -> Checked<()> {
        let (opens_at, closes_at) =
            (item.record.definition.opens_at, item.record.definition.closes_at);
        let now = self.books.now;
        if opens_at.is_some_and(|opens| now < opens) || closes_at.is_some_and(|end| now >= end) {
            // What lies behind is no promise: a sale that is over does not open again.
            let opens_at = opens_at.filter(|opens| now < *opens);
            return refuse(Refusal::SaleNotOpen { opens_at, closes_at });
        }
        Ok(())
    }

    /// Whether a bucket may give `quantity` units to a buyer now, under `limit`.
    pub(in crate::ledger) fn grant(
        &self,
        location: KeyLocation,
        bucket: &Bucket,
        buyer: Option<&str>,
        limit: Option<u64>,
        quantity: u64,
    ) -> Checked<Grant> {
        let now = self.books.now.0;
        let secret = &self.books.settings.tag_key;
        let mut allowance = None;
        if let Some(limit) = limit {
            let (held, sold) = match buyer {
                Some(buyer) => bucket.usage(location.slot, buyer, now, &self.books.hasher),
                None => (0, 0),
            };
            let sold = if planted(Fault::LimitForgetsSales) { 0 } else { sold };
            let left = limit.saturating_sub(held.saturating_add(sold));
            if quantity > left {
                return refuse(Refusal::BuyerLimit { limit, held, sold });
            }
            allowance =
                buyer.map(|b| (buyer_in_region(secret, location.item.1, location.region, b), left));
        }
        let free = bucket.reachable(now, quantity, self.books.sweeps_left);
        if free < quantity && !planted(Fault::StockUnchecked) {
            return refuse(self.shortage(location.item, bucket, free));
        }
        let demand = Demand { bucket: Some(location.bucket), quantity, free, buyer: allowance };
        Ok(Grant { location, demand })
    }

    /// The refusal of a bucket that has too little. Only the one bucket of an item that never
    /// traded stock knows that the item is sold out.
    fn shortage(&self, item: ItemKey, bucket: &Bucket, free: u64) -> Refusal {
        let known = self.items.get(&item).map(|item| &item.record);
        let alone = known.is_some_and(|record| record.home.is_some() && record.layout.len() == 1)
            && bucket.pairs.is_empty();
        if bucket.sellable(self.books.now.0) == 0 && alone {
            Refusal::SoldOut { may_return: bucket.live(self.books.now.0) > 0 }
        } else {
            Refusal::InsufficientStock { available: self.reported_stock(bucket, free) }
        }
    }

    pub(in crate::ledger) fn check_place(
        &self,
        place: PlaceRef<'_>,
        hashes: KeyHashes,
    ) -> Checked<Grant> {
        validate::quantity("quantity", place.quantity)?;
        validate::reference("reference", place.reference)?;
        if place.ttl_ms == Some(0) {
            return invalid("ttl_ms", "must be at least 1");
        }
        let buyer = place.buyer;
        let (location, item, bucket) =
            self.locate(hashes, place.name, place.region, buyer, place.key)?;
        if planted(Fault::LimitBeforeKey) {
            self.grant(location, bucket, buyer, item.rules.limit, place.quantity)?;
        }
        if let Some(sequence) = location.sequence
            && let Some(record) = bucket.record(location.slot, sequence)
        {
            return Err(Box::new(self.replay(place, location, item, bucket, sequence, &record)));
        }
        let ttl_ms_max = item.rules.ttl_ms_max();
        if place.ttl_ms.is_some_and(|ttl| ttl > ttl_ms_max) {
            return invalid("ttl_ms", &format!("must be at most {ttl_ms_max}"));
        }
        check_buyer(item, buyer)?;
        self.check_on_sale(item, location.region)?;
        self.check_sale_window(item)?;
        self.grant(location, bucket, buyer, item.rules.limit, place.quantity)
    }

    /// The answer to a known key: the truth of now.
    fn replay(
        &self,
        place: PlaceRef<'_>,
        location: KeyLocation,
        item: &StoredItem,
        bucket: &Bucket,
        sequence: u64,
        record: &HoldRecord<'_>,
    ) -> Answer {
        let status = record.status_at(self.books.now.0);
        if status == RecordStatus::Voided {
            return Answer::Refused(Refusal::KeyVoided);
        }
        let differs = if place.quantity != record.quantity {
            Some("quantity")
        } else if !self.is_same_ttl(place.ttl_ms, record) {
            Some("ttl_ms")
        } else {
            (place.reference != record.reference()).then_some("reference")
        };
        if let Some(field) = differs {
            return Answer::Refused(Refusal::KeyReused { field: field.to_owned() });
        }
        let hold = self.view(item, bucket, location.slot, sequence, record);
        match status {
            RecordStatus::Held => Answer::Hold { hold, replayed: true },
            RecordStatus::Sold => Answer::Refused(Refusal::HoldConfirmed { hold }),
            RecordStatus::Expired => Answer::Refused(Refusal::HoldExpired { hold }),
            RecordStatus::Released | RecordStatus::Returned | RecordStatus::Voided => {
                Answer::Refused(Refusal::HoldReleased { hold })
            }
        }
    }

    pub(in crate::ledger) fn place(&mut self, place: PlaceRef<'_>, hashes: KeyHashes) -> Answer {
        let grant = match self.check_place(place, hashes) {
            Ok(grant) => grant,
            Err(answer) => return *answer,
        };
        let Ledger { buckets, items, books, .. } = self;
        let location = grant.location;
        let (Some(bucket), Some(item)) =
            (buckets.get_mut(&location.bucket), items.get(&location.item))
        else {
            return Answer::Refused(Refusal::NotOwner);
        };
        bucket.reclaim(place.quantity, books);
        let record = new_hold(place, item, books);
        let expires_at = record.expires_at;
        // Sales that are kept have an appointment too, which is no reason to keep receipts as long.
        let is_first = bucket.generations.is_empty();
        let sequence = bucket.insert(hashes, record, books);
        if is_first && (!planted(Fault::ForgetsLate) || bucket.sales.is_empty()) {
            self.schedule_forgetting(location.bucket);
        }
        self.placed(location, sequence, expires_at)
    }

    /// The answer to a placement that made a hold.
    fn placed(&self, location: KeyLocation, sequence: u64, expires_at: u64) -> Answer {
        if self.books.unanswered {
            return Answer::Settled;
        }
        let found = self.items.get(&location.item).zip(self.buckets.get(&location.bucket));
        let Some((item, bucket)) = found else { return Answer::Settled };
        let id = self.id_of(bucket, location.slot, sequence, self.books.now.0);
        let terms = self.hold_terms(item, location.region, expires_at);
        Answer::Placed(Placed { id, terms })
    }

    /// What a hold that this entry placed has in common with others.
    pub(in crate::ledger) fn hold_terms(
        &self,
        item: &StoredItem,
        region: RegionOrdinal,
        expires_at: u64,
    ) -> Arc<HoldTerms> {
        Arc::new(HoldTerms {
            region: item.region_name(region),
            placed_at: self.books.now,
            expires_at: UnixMs(expires_at),
            extends_left: item.rules.extends_max(),
            revision: self.books.index.0,
        })
    }

    pub(in crate::ledger) fn check_void(&self, void: &Void) -> Checked<KeyLocation> {
        let KeyScope { name, region, buyer, key } = &void.scope;
        validate::scope(&void.scope)?;
        let hashes = self.hashes(buyer.as_deref(), key);
        let (location, item, bucket) =
            self.locate(hashes, name.borrowed(), region.as_deref(), buyer.as_deref(), key)?;
        let Some(sequence) = location.sequence else { return Ok(location) };
        let Some(record) = bucket.record(location.slot, sequence) else { return Ok(location) };
        if record.status == RecordStatus::Voided {
            return Err(Box::new(Answer::Voided { replayed: true }));
        }
        let hold = self.view(item, bucket, location.slot, sequence, &record);
        Err(Box::new(Answer::Hold { hold, replayed: true }))
    }

    pub(in crate::ledger) fn void(&mut self, void: &Void) -> Answer {
        let location = match self.check_void(void) {
            Ok(location) => location,
            Err(answer) => return *answer,
        };
        if planted(Fault::VoidForgets) {
            return Answer::Voided { replayed: false };
        }
        let Ledger { buckets, items, books, .. } = self;
        let (Some(bucket), Some(item)) =
            (buckets.get_mut(&location.bucket), items.get(&location.item))
        else {
            return Answer::Refused(Refusal::NotOwner);
        };
        let UnixMs(now) = books.now;
        let record = HoldRecord::new(NewRecord {
            key: &void.scope.key,
            buyer: void.scope.buyer.as_deref(),
            reference: None,
            rules: &item.rules,
            quantity: 0,
            placed_at: now,
            expires_at: now,
            ttl_asked: 0,
            revision: books.index.0,
            status: RecordStatus::Voided,
        });
        let hashes = books.hasher.hashes(record.buyer(), record.key());
        let is_first = bucket.generations.is_empty();
        bucket.insert(hashes, record, books);
        if is_first {
            self.schedule_forgetting(location.bucket);
        }
        Answer::Voided { replayed: false }
    }
}
