//! Placing a hold, and voiding the key of a placement.
//!
//! Promises: receipts come before mode, limit and stock, always; one (item number, region, buyer,
//! key) makes at most one record; a refusal leaves nothing.

use std::sync::Arc;

use crate::ledger::books::Books;
use crate::ledger::bucket::Bucket;
use crate::ledger::ids::Named;
use crate::ledger::item::{Item, ItemKey};
use crate::ledger::key::hashes::{Trace, buyer_in_region, home_of, place_of};
use crate::ledger::record::{NewRecord, Record, Standing};
use crate::ledger::validate::{Decided, invalid, refuse};
use crate::ledger::{
    Answer, BucketId, BucketRef, Demand, HoldTerms, ItemName, KeyScope, Ledger, Mode, NameRef,
    PauseReason, PlaceRef, Placed, Refusal, RegionOrdinal, UnixMs, Void, validate,
};
use crate::planted::{Fault, planted};

/// Where a placing key belongs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Spot {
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
    pub(crate) spot: Spot,
    pub(crate) demand: Demand,
}

/// The record of a hold that is placed now.
pub(crate) fn new_hold<'a>(place: PlaceRef<'a>, item: &'a Item, books: &Books) -> Record<'a> {
    let UnixMs(now) = books.now;
    Record::new(NewRecord {
        key: place.key,
        buyer: place.buyer,
        reference: place.reference,
        rules: &item.rules,
        quantity: place.quantity,
        placed_at: now,
        expires_at: now.saturating_add(place.ttl_ms.unwrap_or(item.rules.ttl_ms())),
        ttl_asked: place.ttl_ms.unwrap_or(0),
        revision: books.index.0,
        standing: Standing::Held,
    })
}

/// Refuses to take stock without a buyer if the item requires one.
pub(crate) fn check_buyer(item: &Item, buyer: Option<&str>) -> Decided<()> {
    if buyer.is_none() && item.record.definition.buyer_required() {
        return invalid("buyer", "must be given at placement: the item has `buyer_required`");
    }
    Ok(())
}

impl Ledger {
    /// The item of this name on this shard.
    pub(in crate::ledger) fn item_named(&self, name: NameRef<'_>) -> Decided<(ItemKey, &Item)> {
        if let Some(key) = self.names.get(&name as &dyn Named)
            && let Some(item) = self.items.get(key)
        {
            return Ok((*key, item));
        }
        if home_of(name, self.books.settings.shards) == self.books.shard {
            refuse(Refusal::ItemNotFound)
        } else {
            refuse(Refusal::NotOwner)
        }
    }

    /// The item of this name on its home shard.
    pub(in crate::ledger) fn item_at_home(&self, name: &ItemName) -> Decided<(ItemKey, &Item)> {
        let name = name.borrowed();
        validate::item_name(name)?;
        if home_of(name, self.books.settings.shards) != self.books.shard {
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
    pub(in crate::ledger) fn spot(
        &self,
        trace: Trace,
        name: NameRef<'_>,
        region: Option<&str>,
        buyer: Option<&str>,
        key: &str,
    ) -> Decided<(Spot, &Item, &Bucket)> {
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
                && (place_of(item_key.1, region, owner, places) == place
                    || planted(Fault::ForeignBuyer))
        });
        let Some(bucket) = bucket else { return refuse(Refusal::NotOwner) };
        let known = self.known_placement(bucket, trace, buyer, key);
        let (slot, sequence) = known.map_or((trace.slot, None), |(slot, at)| (slot, Some(at)));
        Ok((Spot { item: item_key, bucket: bucket.key, region, slot, sequence }, item, bucket))
    }

    /// Why the item grants nothing now in a region.
    pub(in crate::ledger) fn granting(&self, item: &Item, region: RegionOrdinal) -> Decided<()> {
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
    pub(in crate::ledger) fn selling(&self, item: &Item) -> Decided<()> {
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
        spot: Spot,
        bucket: &Bucket,
        buyer: Option<&str>,
        limit: Option<u64>,
        quantity: u64,
    ) -> Decided<Grant> {
        let now = self.books.now.0;
        let secret = &self.books.settings.tag_key;
        let mut allowance = None;
        if let Some(limit) = limit {
            let (held, sold) = match buyer {
                Some(buyer) => bucket.usage(spot.slot, buyer, now, &self.books.tracer),
                None => (0, 0),
            };
            let sold = if planted(Fault::LimitForgetsSales) { 0 } else { sold };
            let left = limit.saturating_sub(held.saturating_add(sold));
            if quantity > left {
                return refuse(Refusal::BuyerLimit { limit, held, sold });
            }
            allowance = buyer.map(|b| (buyer_in_region(secret, spot.item.1, spot.region, b), left));
        }
        let free = bucket.within_reach(now, quantity, self.books.sweeps_left);
        if free < quantity && !planted(Fault::StockUnchecked) {
            return refuse(self.dry(spot.item, bucket, free));
        }
        let demand = Demand { bucket: Some(spot.bucket), quantity, free, buyer: allowance };
        Ok(Grant { spot, demand })
    }

    /// The refusal of a bucket that has too little. Only the one bucket of an item that never
    /// traded stock knows that the item is sold out.
    fn dry(&self, item: ItemKey, bucket: &Bucket, free: u64) -> Refusal {
        let known = self.items.get(&item).map(|item| &item.record);
        let alone = known.is_some_and(|record| record.home.is_some() && record.layout.len() == 1)
            && bucket.pairs.is_empty();
        if bucket.sellable(self.books.now.0) == 0 && alone {
            Refusal::SoldOut { may_return: bucket.live(self.books.now.0) > 0 }
        } else {
            Refusal::InsufficientStock { available: self.reported_stock(bucket, free) }
        }
    }

    pub(in crate::ledger) fn judge_place(
        &self,
        place: PlaceRef<'_>,
        trace: Trace,
    ) -> Decided<Grant> {
        validate::quantity("quantity", place.quantity)?;
        validate::reference("reference", place.reference)?;
        if place.ttl_ms == Some(0) {
            return invalid("ttl_ms", "must be at least 1");
        }
        let buyer = place.buyer;
        let (spot, item, bucket) = self.spot(trace, place.name, place.region, buyer, place.key)?;
        if planted(Fault::LimitBeforeKey) {
            self.grant(spot, bucket, buyer, item.rules.limit, place.quantity)?;
        }
        if let Some(sequence) = spot.sequence
            && let Some(record) = bucket.record(spot.slot, sequence)
        {
            return Err(Box::new(self.replay(place, spot, item, bucket, sequence, &record)));
        }
        let ttl_ms_max = item.rules.ttl_ms_max();
        if place.ttl_ms.is_some_and(|ttl| ttl > ttl_ms_max) {
            return invalid("ttl_ms", &format!("must be at most {ttl_ms_max}"));
        }
        check_buyer(item, buyer)?;
        self.granting(item, spot.region)?;
        self.selling(item)?;
        self.grant(spot, bucket, buyer, item.rules.limit, place.quantity)
    }

    /// The answer to a known key: the truth of now.
    fn replay(
        &self,
        place: PlaceRef<'_>,
        spot: Spot,
        item: &Item,
        bucket: &Bucket,
        sequence: u64,
        record: &Record<'_>,
    ) -> Answer {
        let standing = record.standing_at(self.books.now.0);
        if standing == Standing::Voided {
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
        let hold = self.view(item, bucket, spot.slot, sequence, record);
        match standing {
            Standing::Held => Answer::Hold { hold, replayed: true },
            Standing::Sold => Answer::Refused(Refusal::HoldConfirmed { hold }),
            Standing::Expired => Answer::Refused(Refusal::HoldExpired { hold }),
            Standing::Released | Standing::Returned | Standing::Voided => {
                Answer::Refused(Refusal::HoldReleased { hold })
            }
        }
    }

    pub(in crate::ledger) fn place(&mut self, place: PlaceRef<'_>, trace: Trace) -> Answer {
        let grant = match self.judge_place(place, trace) {
            Ok(grant) => grant,
            Err(answer) => return *answer,
        };
        let Ledger { buckets, items, books, .. } = self;
        let spot = grant.spot;
        let (Some(bucket), Some(item)) = (buckets.get_mut(&spot.bucket), items.get(&spot.item))
        else {
            return Answer::Refused(Refusal::NotOwner);
        };
        bucket.make_room(place.quantity, books);
        let record = new_hold(place, item, books);
        let expires_at = record.expires_at;
        // Sales that are kept have an appointment too, which is no reason to keep receipts as long.
        let is_first = bucket.generations.is_empty();
        let sequence = bucket.insert(trace, record, books);
        if is_first && (!planted(Fault::ForgetsLate) || bucket.sales.is_empty()) {
            self.schedule_forgetting(spot.bucket);
        }
        self.placed(spot, sequence, expires_at)
    }

    /// The answer to a placement that made a hold.
    fn placed(&self, spot: Spot, sequence: u64, expires_at: u64) -> Answer {
        if self.books.unanswered {
            return Answer::Settled;
        }
        let found = self.items.get(&spot.item).zip(self.buckets.get(&spot.bucket));
        let Some((item, bucket)) = found else { return Answer::Settled };
        let id = self.id_of(bucket, spot.slot, sequence, self.books.now.0);
        let terms = self.hold_terms(item, spot.region, expires_at);
        Answer::Placed(Placed { id, terms })
    }

    /// What a hold that this entry placed has in common with others.
    pub(in crate::ledger) fn hold_terms(
        &self,
        item: &Item,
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

    pub(in crate::ledger) fn judge_void(&self, void: &Void) -> Decided<Spot> {
        let KeyScope { name, region, buyer, key } = &void.scope;
        validate::scope(&void.scope)?;
        let trace = self.trace(buyer.as_deref(), key);
        let (spot, item, bucket) =
            self.spot(trace, name.borrowed(), region.as_deref(), buyer.as_deref(), key)?;
        let Some(sequence) = spot.sequence else { return Ok(spot) };
        let Some(record) = bucket.record(spot.slot, sequence) else { return Ok(spot) };
        if record.standing == Standing::Voided {
            return Err(Box::new(Answer::Voided { replayed: true }));
        }
        let hold = self.view(item, bucket, spot.slot, sequence, &record);
        Err(Box::new(Answer::Hold { hold, replayed: true }))
    }

    pub(in crate::ledger) fn void(&mut self, void: &Void) -> Answer {
        let spot = match self.judge_void(void) {
            Ok(spot) => spot,
            Err(answer) => return *answer,
        };
        if planted(Fault::VoidForgets) {
            return Answer::Voided { replayed: false };
        }
        let Ledger { buckets, items, books, .. } = self;
        let (Some(bucket), Some(item)) = (buckets.get_mut(&spot.bucket), items.get(&spot.item))
        else {
            return Answer::Refused(Refusal::NotOwner);
        };
        let UnixMs(now) = books.now;
        let record = Record::new(NewRecord {
            key: &void.scope.key,
            buyer: void.scope.buyer.as_deref(),
            reference: None,
            rules: &item.rules,
            quantity: 0,
            placed_at: now,
            expires_at: now,
            ttl_asked: 0,
            revision: books.index.0,
            standing: Standing::Voided,
        });
        let trace = books.tracer.trace(record.buyer(), record.key());
        let is_first = bucket.generations.is_empty();
        bucket.insert(trace, record, books);
        if is_first {
            self.schedule_forgetting(spot.bucket);
        }
        Answer::Voided { replayed: false }
    }
}
