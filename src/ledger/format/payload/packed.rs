//! Commands awaiting proposal. The placements of one request share a string buffer and are read
//! from it without copying.

use std::fmt;
use std::sync::Arc;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::format::positional::{self, OldOrTagged};
use crate::{
    Command, Ledger, NameRef, PlaceOptions, PlaceRef, Precheck, Prefetched, SchemaVersion, Scope,
};

/// One placement in a shared buffer.
#[derive(Clone)]
pub struct PackedPlace {
    all: Arc<Packer>,
    at: u32,
}

/// Collects the placements of one request in a shared buffer.
#[derive(Debug, Default)]
pub struct Packer {
    text: String,
    rows: Vec<PlacementSpan>,
    options: Vec<PlaceOptions>,
}

/// The layout of one placement. Tenant, item and region are contiguous from offset `terms`, which
/// later placements may share. Buyer, key and reference are contiguous from offset `own`.
#[derive(Debug, Clone, Copy)]
struct PlacementSpan {
    terms: u32,
    own: u32,
    tenant: u32,
    item: u32,
    region: Option<u32>,
    buyer: Option<u32>,
    key: u32,
    reference: Option<u32>,
    quantity: u64,
    ttl_ms: Option<u64>,
    /// The position in `Packer::options`, if the placement has any.
    options: Option<u32>,
}

/// Reads consecutive strings.
struct TextCursor<'a>(&'a str);

impl<'a> TextCursor<'a> {
    fn next(&mut self, length: u32) -> &'a str {
        let (text, rest) = self.0.split_at(length as usize);
        self.0 = rest;
        text
    }
}

/// Returns the length of `text`. Panics at 4 GiB, which no request reaches.
fn length(text: &str) -> u32 {
    u32::try_from(text.len()).expect("bounded by the request")
}

impl Packer {
    #[inline]
    fn of(place: PlaceRef<'_>) -> Packer {
        /// Enough for the strings of most placements.
        const TEXT_BYTES: usize = 128;
        let text = String::with_capacity(TEXT_BYTES);
        let mut rows = Packer { text, rows: Vec::with_capacity(1), options: Vec::new() };
        rows.add(place);
        rows
    }

    /// Adds a placement. Panics if the buffer reaches 4 GiB, which no request does.
    pub fn add(&mut self, place: PlaceRef<'_>) {
        let PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference, options } = place;
        let options = (!options.is_empty()).then(|| {
            self.options.push(options.clone());
            u32::try_from(self.options.len().saturating_sub(1)).expect("bounded by the request")
        });
        let shared = self.rows.last().copied().filter(|last| self.terms(last) == (name, region));
        let terms =
            shared.map_or_else(|| self.write([name.tenant, name.item], region), |r| r.terms);
        let own = self.write([buyer.unwrap_or_default(), key], reference);
        self.rows.push(PlacementSpan {
            terms,
            own,
            tenant: length(name.tenant),
            item: length(name.item),
            region: region.map(length),
            buyer: buyer.map(length),
            key: length(key),
            reference: reference.map(length),
            quantity,
            ttl_ms,
            options,
        });
    }

    /// Adds a copy of the last placement with another key and buyer.
    pub fn add_like_last(&mut self, key: &str, buyer: &str) {
        let Some(mut row) = self.rows.last().copied() else { return };
        let last = self.read(&row);
        let reference = last.reference.map(str::to_owned);
        row.own = self.write([buyer, key], reference.as_deref());
        (row.key, row.buyer) = (length(key), Some(length(buyer)));
        self.rows.push(row);
    }

    /// Returns the number of placements.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns whether no placement was added.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the placements.
    pub fn finish(self) -> PackedPlaces {
        PackedPlaces(Arc::new(self))
    }

    /// Appends strings and returns their offset.
    fn write(&mut self, texts: [&str; 2], last: Option<&str>) -> u32 {
        let begin = length(&self.text);
        texts.into_iter().chain(last).for_each(|text| self.text.push_str(text));
        begin
    }

    /// Returns the item and region.
    fn terms(&self, row: &PlacementSpan) -> (NameRef<'_>, Option<&str>) {
        let mut terms = TextCursor(&self.text[row.terms as usize..]);
        let name = NameRef { tenant: terms.next(row.tenant), item: terms.next(row.item) };
        (name, row.region.map(|length| terms.next(length)))
    }

    fn read(&self, row: &PlacementSpan) -> PlaceRef<'_> {
        let (name, region) = self.terms(row);
        let mut own = TextCursor(&self.text[row.own as usize..]);
        PlaceRef {
            name,
            region,
            buyer: row.buyer.map(|length| own.next(length)),
            key: own.next(row.key),
            quantity: row.quantity,
            ttl_ms: row.ttl_ms,
            reference: row.reference.map(|length| own.next(length)),
            options: row.options.map_or(PlaceOptions::none(), |at| &self.options[at as usize]),
        }
    }
}

impl PackedPlace {
    /// Returns whether both placements share a buffer, item, region, lifetime and options. Compares
    /// offsets instead of strings, so it may return `false` for equal terms.
    pub fn is_beside(&self, other: &PackedPlace) -> bool {
        let terms = |place: &PackedPlace| {
            let PlacementSpan { terms, tenant, item, region, ttl_ms, options, .. } =
                place.all.rows[place.at as usize];
            (terms, tenant, item, region, ttl_ms, options)
        };
        Arc::ptr_eq(&self.all, &other.all) && terms(self) == terms(other)
    }

    /// Returns whether the placement has options.
    #[inline]
    pub fn has_options(&self) -> bool {
        self.all.rows[self.at as usize].options.is_some()
    }

    /// Packs one placement.
    pub fn of(place: PlaceRef<'_>) -> PackedPlace {
        PackedPlace { all: Arc::new(Packer::of(place)), at: 0 }
    }

    /// Packs one placement with other options, which are not copied.
    pub fn with(place: PlaceRef<'_>, options: PlaceOptions) -> PackedPlace {
        let mut all = Packer::of(PlaceRef { options: PlaceOptions::none(), ..place });
        if !options.is_empty() {
            (all.options, all.rows[0].options) = (vec![options], Some(0));
        }
        PackedPlace { all: Arc::new(all), at: 0 }
    }

    /// Borrows the placement's fields.
    #[inline]
    pub fn borrowed(&self) -> PlaceRef<'_> {
        self.all.read(&self.all.rows[self.at as usize])
    }
}

impl PartialEq for PackedPlace {
    fn eq(&self, other: &PackedPlace) -> bool {
        self.borrowed() == other.borrowed()
    }
}

impl Eq for PackedPlace {}

impl fmt::Debug for PackedPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.borrowed().fmt(f)
    }
}

/// The placements of one request, in the order in which they were added.
#[derive(Debug, Clone)]
pub struct PackedPlaces(Arc<Packer>);

impl PackedPlaces {
    /// Returns a shared handle to each placement.
    pub fn iter(&self) -> impl Iterator<Item = PackedPlace> {
        let count = u32::try_from(self.0.rows.len()).expect("bounded by the request");
        (0..count).map(|at| PackedPlace { all: Arc::clone(&self.0), at })
    }

    /// Returns a borrowed view of each placement.
    pub fn borrowed(&self) -> impl Iterator<Item = PlaceRef<'_>> {
        self.0.rows.iter().map(|row| self.0.read(row))
    }
}

/// A command awaiting proposal. Placements are numerous and small, so other commands are boxed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PackedCommand {
    /// A placement.
    Place(PackedPlace),
    /// Any other command.
    Other(Box<Command>),
}

impl PackedCommand {
    /// Returns the placement, if the command is one.
    pub fn placing(&self) -> Option<PlaceRef<'_>> {
        match self {
            PackedCommand::Place(place) => Some(place.borrowed()),
            PackedCommand::Other(_) => None,
        }
    }

    /// Returns whether the command is a placement.
    pub fn is_place(&self) -> bool {
        matches!(self, PackedCommand::Place(_))
    }

    /// Returns whether the command is a placement with options.
    #[inline]
    pub fn has_options(&self) -> bool {
        matches!(self, PackedCommand::Place(place) if place.has_options())
    }

    /// As [`Command::since`].
    #[inline]
    pub fn since(&self) -> SchemaVersion {
        match self {
            PackedCommand::Place(place) if place.has_options() => place.borrowed().options.since(),
            PackedCommand::Place(_) => SchemaVersion::FIRST,
            PackedCommand::Other(command) => command.since(),
        }
    }

    /// As [`Command::scope`].
    pub fn scope(&self) -> Scope<'_> {
        match self {
            PackedCommand::Place(place) => place.borrowed().scope(),
            PackedCommand::Other(command) => command.scope(),
        }
    }

    /// As [`Command::is_keyed`].
    pub fn is_keyed(&self) -> bool {
        match self {
            PackedCommand::Place(_) => true,
            PackedCommand::Other(command) => command.is_keyed(),
        }
    }

    /// As [`Ledger::precheck`].
    pub fn precheck(&self, ledger: &Ledger) -> Precheck {
        match self {
            PackedCommand::Place(place) => {
                ledger.precheck_place(place.borrowed(), Prefetched::default())
            }
            PackedCommand::Other(command) => ledger.precheck(command),
        }
    }
}

/// The encoding is that of [`Command`], without a copy of a placement.
impl Serialize for PackedCommand {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            PackedCommand::Place(place) => {
                match positional::PlaceRef::of(place.borrowed(), &mut String::new()) {
                    Some(old) => positional::CommandOf::Place(old).serialize(serializer),
                    None => {
                        Serialize::serialize(&Command::Place(place.borrowed().owned()), serializer)
                    }
                }
            }
            PackedCommand::Other(command) => Serialize::serialize(command, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for PackedCommand {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PackedCommand, D::Error> {
        let command = match OldOrTagged::<positional::CommandOf<_>>::deserialize(deserializer)? {
            OldOrTagged::Old(positional::CommandOf::Place(place)) => {
                return Ok(PackedCommand::Place(positional::PlaceRef::read(
                    place,
                    PackedPlace::of,
                )));
            }
            OldOrTagged::Old(other) => other.map_place(|place| place.owned()).into(),
            OldOrTagged::Tagged(bytes) => Command::from_tagged(&bytes).map_err(D::Error::custom)?,
        };
        Ok(packed(command))
    }
}

/// Packs a command.
pub fn packed(command: Command) -> PackedCommand {
    match command.placing() {
        Some(place) => PackedCommand::Place(PackedPlace::of(place)),
        None => PackedCommand::Other(Box::new(command)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::codec;
    use crate::{ItemName, Place};

    #[test]
    fn placements_that_are_packed_together_say_and_encode_what_each_of_them_says() {
        let place = |item: &str, region: Option<&str>, buyer: Option<&str>, key: &str| Place {
            name: ItemName { tenant: "t".to_owned(), item: item.to_owned() },
            region: region.map(str::to_owned),
            buyer: buyer.map(str::to_owned),
            key: key.to_owned(),
            quantity: 1 + key.len() as u64,
            ttl_ms: buyer.map(|buyer| buyer.len() as u64),
            reference: region.map(|region| format!("für {region}{key}")),
            options: PlaceOptions {
                wait_ms: (key == "ey").then_some(5),
                ..PlaceOptions::default()
            },
        };
        let places = [
            place("x", None, Some("b"), "k"),
            place("x", None, Some("b"), "k"),
            place("x", Some(""), None, ""),
            place("xr", None, Some(""), "key"),
            place("x", Some("r"), Some("bk"), "ey"),
            place("x", Some("r"), Some("b"), "key"),
        ];
        let mut packer = Packer::default();
        places.iter().for_each(|place| packer.add(place.borrowed()));
        assert_eq!(packer.len(), places.len());
        for (packed, place) in packer.finish().iter().zip(places) {
            assert_eq!(packed.borrowed(), place.borrowed());
            let bytes = codec::encode(&Command::Place(place)).expect("small");
            let packed = PackedCommand::Place(packed);
            assert_eq!(codec::encode(&packed).expect("small"), bytes);
            assert_eq!(codec::decode::<PackedCommand>(&bytes).expect("whole"), packed);
        }
        let advance = packed(Command::Advance);
        assert_eq!(codec::encode(&advance).ok(), codec::encode(&Command::Advance).ok());
    }
}
