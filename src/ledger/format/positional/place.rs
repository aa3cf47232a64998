//! Placements.
//!
//! A placement with options has a marked `ttl_ms`, and its `reference` begins with the packed
//! options. Without valid options it keeps both fields, and the ledger refuses its lifetime.

use serde::{Deserialize, Serialize};

use super::packing::{marked, pack, unmarked, unpack};
use super::{Freeze, LAST};
use crate::format::page::value;
use crate::holds::record::unit_ids::UnitChoice;
use crate::shop::cart::CartRole;
use crate::{self as engine, ItemName, NameRef, PlaceOptions, ScopeRef};

/// Precedes the caller's own reference. Packed values have no character above U+00FF.
const SEPARATOR: char = '\u{100}';

/// Places a hold. The hold is its own receipt under (tenant, item number, region, buyer, key).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The item.
    pub name: ItemName,
    /// The region, a property of the buyer; the item's default region when absent.
    pub region: Option<String>,
    /// The buyer, whose limit applies. When absent, the key selects the bucket.
    pub buyer: Option<String>,
    /// The idempotency key.
    pub key: String,
    /// Units, from 1 to [`engine::QUANTITY_MAX`].
    pub quantity: u64,
    /// Lifetime in ms; the item's default when absent.
    pub ttl_ms: Option<u64>,
    /// The caller's reference, ≤ 128 bytes.
    pub reference: Option<String>,
}

/// A [`Place`] that borrows its strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceRef<'a> {
    /// The item.
    #[serde(borrow)]
    pub name: NameRef<'a>,
    /// See [`Place::region`].
    pub region: Option<&'a str>,
    /// See [`Place::buyer`].
    pub buyer: Option<&'a str>,
    /// The idempotency key.
    pub key: &'a str,
    /// Units, from 1 to [`engine::QUANTITY_MAX`].
    pub quantity: u64,
    /// Lifetime in ms; the item's default when absent.
    pub ttl_ms: Option<u64>,
    /// The caller's reference, ≤ 128 bytes.
    pub reference: Option<&'a str>,
}

/// A representation of a placement: owned, borrowed or packed.
pub trait Placement {
    /// Borrows the placement's fields.
    fn asked(&self) -> PlaceRef<'_>;
}

impl Placement for Place {
    fn asked(&self) -> PlaceRef<'_> {
        PlaceRef {
            name: self.name.borrowed(),
            region: self.region.as_deref(),
            buyer: self.buyer.as_deref(),
            key: &self.key,
            quantity: self.quantity,
            ttl_ms: self.ttl_ms,
            reference: self.reference.as_deref(),
        }
    }
}

impl Placement for PlaceRef<'_> {
    fn asked(&self) -> PlaceRef<'_> {
        *self
    }
}

impl<'a> PlaceRef<'a> {
    /// Returns the key with its item, region and buyer.
    pub(crate) fn key_scope(&self) -> ScopeRef<'a> {
        let PlaceRef { name, region, buyer, key, .. } = *self;
        ScopeRef { name, region, buyer, key }
    }

    pub(crate) fn owned(&self) -> Place {
        let engine::KeyScope { name, region, buyer, key } = self.key_scope().owned();
        let reference = self.reference.map(str::to_owned);
        Place { name, region, buyer, key, quantity: self.quantity, ttl_ms: self.ttl_ms, reference }
    }

    /// Returns whether the lifetime announces options.
    #[inline]
    pub(crate) fn is_carrier(&self) -> bool {
        self.ttl_ms.and_then(unmarked).is_some()
    }

    /// Separates the options from the other fields. Returns `None` if there are no valid ones.
    #[inline]
    pub(crate) fn split(&self) -> Option<(PlaceRef<'a>, PlaceOptions)> {
        let ttl_ms = Some(unmarked(self.ttl_ms?)?).filter(|ttl_ms| *ttl_ms > 0);
        let mut texts = self.reference?.splitn(2, SEPARATOR);
        let (choice, wait_ms, cart): OptionFields = unpack(texts.next()?)?;
        let options = PlaceOptions { choice, wait_ms, cart, ..PlaceOptions::default() };
        let plain = PlaceRef { ttl_ms, reference: texts.next(), ..*self };
        (options.since() <= LAST).then_some((plain, options))
    }

    /// Returns the engine's placement with exactly these fields, and `options`.
    #[inline]
    pub(crate) fn with(self, options: &'a PlaceOptions) -> engine::PlaceRef<'a> {
        let PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference } = self;
        engine::PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference, options }
    }

    /// Calls `read` with the engine's form of the placement.
    #[inline]
    pub(crate) fn read<T>(self, read: impl FnOnce(engine::PlaceRef<'_>) -> T) -> T {
        match self.split() {
            Some((plain, options)) => read(plain.with(&options)),
            None => read(self.with(PlaceOptions::none())),
        }
    }

    /// Returns the fields of a placement, without its options.
    #[inline]
    pub(crate) fn fields_of(place: engine::PlaceRef<'a>) -> PlaceRef<'a> {
        let engine::PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference, .. } = place;
        PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference }
    }

    /// Returns the old form of a placement, if it has one. Its options are written to `buffer`.
    #[inline]
    pub(crate) fn of(place: engine::PlaceRef<'a>, buffer: &'a mut String) -> Option<PlaceRef<'a>> {
        let plain = PlaceRef::fields_of(place);
        if place.options.is_empty() {
            return Some(plain);
        }
        if place.options.since() > LAST {
            return None;
        }
        *buffer = pack(&place.options.old_fields()).unwrap_or_default();
        if let Some(reference) = place.reference {
            buffer.push(SEPARATOR);
            buffer.push_str(reference);
        }
        let ttl_ms = Some(marked(place.ttl_ms.unwrap_or(0)));
        Some(PlaceRef { ttl_ms, reference: Some(buffer), ..plain })
    }
}

/// The packed options: `choice`, `wait_ms` and `cart`.
type OptionFields = (Option<UnitChoice>, Option<u64>, Option<Box<CartRole>>);

impl PlaceOptions {
    fn old_fields(&self) -> impl Serialize {
        (&self.choice, self.wait_ms, &self.cart)
    }

    /// Returns the fields that differ from their defaults, so a later field changes nothing here.
    pub(super) fn given_fields(&self) -> serde_json::Value {
        let mut own = serde_json::json!(self);
        let none = serde_json::json!(PlaceOptions::none());
        if let Some(fields) = own.as_object_mut() {
            fields.retain(|name, value| none.get(name) != Some(value));
        }
        own
    }

    /// Appends bytes that identify the options. Carts store a hash of them, so they never change.
    pub(crate) fn write_identity(&self, out: &mut Vec<u8>) {
        value::encode(&self.old_fields(), out);
        if self.since() > LAST {
            out.extend(self.given_fields().to_string().bytes());
        }
    }
}

impl Freeze for engine::Place {
    type Old = Place;

    fn freeze(self, is_exact: &mut bool) -> Place {
        let mut buffer = String::new();
        let old = PlaceRef::of(self.borrowed(), &mut buffer);
        *is_exact &= old.is_some();
        old.unwrap_or_else(|| PlaceRef::fields_of(self.borrowed())).owned()
    }
}
