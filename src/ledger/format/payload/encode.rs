//! Encodes commands into a log entry.
//!
//! The first byte names the format. The long form is the bincode of a [`BatchOf`]. In the compact
//! form, written from schema version 3 on, a placement omits its *terms* (item, region and
//! lifetime) if they equal the previous placement's. Both decode to the same commands. From schema
//! version 4 on, the compact form has its own tag and ends with the [`EntryBudget`]. From version 6
//! on, it has a third tag, and the version follows the budget. A reader takes those last two bytes
//! first, so a later version can change everything before them. From version 12 on, an entry that
//! moves the calendar has a fourth tag, and the offset follows the version.
//!
//! A command without an old form is written in the long form too, as a tagged value
//! (`ledger/format/positional/codec.rs`). From version 8 on, the usual order is a [`PlainCart`]
//! instead.
//!
//! [`BatchOf`]: crate::format::positional::BatchOf

use bytes::Bytes;

use super::packed::{PackedCommand, PackedPlace};
use super::{Payload, TAG_BATCH, TAG_BUDGETED, TAG_DATED, TAG_ROWS, TAG_VERSIONED};
use crate::format::codec;
use crate::format::positional::PlaceRef;
use crate::shop::cart::PlainCart;
use crate::{EntryBudget, NameRef, SchemaVersion, UnixMs};

/// Builds a [`Payload`] command by command, up to a bound in bytes.
#[derive(Debug)]
pub struct EntryBuilder {
    bytes: Vec<u8>,
    count: u64,
    /// The offset of the last command.
    last: usize,
    bytes_max: usize,
    /// The placement whose terms the next one may share, in the compact form.
    terms: Option<PackedPlace>,
    is_compact: bool,
    has_budget: bool,
    /// The schema version, if the entry names it.
    version: Option<SchemaVersion>,
    calendar_offset_ms: Option<i64>,
}

/// Returns whether two placements have the same item, region and lifetime.
fn share_terms(one: &PackedPlace, other: &PackedPlace) -> bool {
    fn terms(packed: &PackedPlace) -> (NameRef<'_>, Option<&str>, Option<u64>, bool) {
        let place = packed.borrowed();
        // The old form of the lifetime also announces options.
        (place.name, place.region, place.ttl_ms, packed.has_options())
    }
    one.is_beside(other) || terms(one) == terms(other)
}

/// The bincode variant index of [`crate::format::positional::CommandOf::Place`].
pub(crate) const PLACE_NUMBER: u32 = 4;
pub(crate) const NUMBER_BYTES: usize = 4;
/// Tag, stamp and number of commands come before the first command.
const BATCH_HEADER_BYTES: usize = 1 + 8 + 8;
/// The encoded size of an [`EntryBudget`].
pub(crate) const BUDGET_BYTES: usize = 3 * 4;
/// The encoded size of a [`SchemaVersion`].
pub(crate) const VERSION_BYTES: usize = 2;

/// In the compact form a command starts with a placement's flags, or with 0 if the long form
/// follows.
pub(crate) const PLACE: u8 = 0x01;
/// The placement carries its own terms.
pub(crate) const TERMS: u8 = 0x02;
/// With [`TERMS`]: a region is present; a lifetime is present.
pub(crate) const REGION: u8 = 0x04;
pub(crate) const TTL: u8 = 0x08;
/// A buyer is present; a reference is present.
pub(crate) const BUYER: u8 = 0x10;
pub(crate) const REFERENCE: u8 = 0x20;
/// A quantity other than 1 is present.
pub(crate) const QUANTITY: u8 = 0x40;
/// Stands alone, before a [`PlainCart`].
pub(crate) const CART: u8 = 0x80;

/// A length byte that announces a four-byte length.
pub(crate) const LONG: u8 = u8::MAX;

impl EntryBuilder {
    /// Starts an entry of at most `bytes_max` bytes, in the form of a schema version; one command
    /// always fits.
    pub fn new(bytes_max: usize, writes: SchemaVersion) -> EntryBuilder {
        let mut bytes = Vec::with_capacity(bytes_max.min(8 << 10));
        bytes.resize(BATCH_HEADER_BYTES, 0);
        let is_compact = writes >= SchemaVersion::PLACES_IN_ROWS;
        let has_budget = writes >= SchemaVersion::BUDGET_IN_ENTRY;
        let version = (writes >= SchemaVersion(6)).then_some(writes);
        let bytes_max = bytes_max
            .saturating_sub(if has_budget { BUDGET_BYTES } else { 0 })
            .saturating_sub(version.map_or(0, |_| VERSION_BYTES));
        EntryBuilder {
            bytes,
            count: 0,
            last: BATCH_HEADER_BYTES,
            bytes_max,
            terms: None,
            is_compact,
            has_budget,
            version,
            calendar_offset_ms: None,
        }
    }

    /// Makes the entry set the calendar to ledger time plus `offset_ms`. An entry of a version
    /// before [`SchemaVersion::CALENDAR`] cannot, and stays as it is.
    pub fn move_calendar(&mut self, offset_ms: i64) {
        if self.version >= Some(SchemaVersion::CALENDAR) {
            self.calendar_offset_ms = Some(offset_ms);
        }
    }

    /// Adds a command. Returns `false` if it does not fit.
    pub fn push(&mut self, command: &PackedCommand) -> bool {
        let before = self.bytes.len();
        let encoded = match command {
            PackedCommand::Place(place) if self.write_old_place(place) => true,
            PackedCommand::Place(place) if self.write_cart(place) => true,
            PackedCommand::Place(_) | PackedCommand::Other(_) => {
                if self.is_compact {
                    self.bytes.push(0);
                }
                codec::encode_into(&mut self.bytes, command).is_ok()
            }
        };
        if !encoded || (self.count > 0 && self.bytes.len() > self.bytes_max) {
            self.truncate(before);
            return false;
        }
        self.count = self.count.saturating_add(1);
        self.last = before;
        true
    }

    /// Removes the last command. May be called only once after each [`EntryBuilder::push`].
    pub fn pop(&mut self) {
        self.truncate(self.last);
        self.count = self.count.saturating_sub(1);
    }

    fn truncate(&mut self, from: usize) {
        self.bytes.truncate(from);
        // The cached terms may belong to the removed command.
        self.terms = None;
    }

    /// Returns the entry's size in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the number of commands.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Stamps the entry and closes it.
    pub fn finish(mut self, stamp: UnixMs) -> Payload {
        self.bytes[0] = if self.is_compact { TAG_ROWS } else { TAG_BATCH };
        self.bytes[1..9].copy_from_slice(&stamp.0.to_le_bytes());
        self.bytes[9..17].copy_from_slice(&self.count.to_le_bytes());
        if self.has_budget {
            self.bytes[0] = TAG_BUDGETED;
            let budget = EntryBudget::proposed(usize::try_from(self.count).unwrap_or(usize::MAX));
            codec::encode_into(&mut self.bytes, &budget).expect("three integers fit a record");
        }
        if let Some(version) = self.version {
            self.bytes[0] = TAG_VERSIONED;
            self.bytes.extend_from_slice(&version.0.to_le_bytes());
        }
        if let Some(offset_ms) = self.calendar_offset_ms {
            self.bytes[0] = TAG_DATED;
            self.bytes.extend_from_slice(&offset_ms.to_le_bytes());
        }
        // The log's cache keeps the buffer, and counts only its length.
        self.bytes.shrink_to_fit();
        Payload(Bytes::from(self.bytes))
    }

    /// Writes a placement. Returns `false`, and writes nothing, if it has no old form.
    #[inline]
    fn write_old_place(&mut self, packed: &PackedPlace) -> bool {
        let mut buffer = String::new();
        let Some(place) = PlaceRef::of(packed.borrowed(), &mut buffer) else { return false };
        if self.is_compact {
            self.write_compact(packed, place);
        } else {
            self.bytes.extend_from_slice(&PLACE_NUMBER.to_le_bytes());
            write_place(&place, &mut self.bytes);
        }
        true
    }

    /// Writes a placement. Returns `false`, and writes nothing, unless it is a [`PlainCart`].
    fn write_cart(&mut self, packed: &PackedPlace) -> bool {
        let before = self.bytes.len();
        self.bytes.push(CART);
        let is_written = self.version >= Some(SchemaVersion(8))
            && PlainCart::of(packed.borrowed()).is_some_and(|cart| cart.write(&mut self.bytes));
        if !is_written {
            self.bytes.truncate(before);
        }
        is_written
    }

    /// Writes `place`, the old form of `packed`, in the compact form.
    fn write_compact(&mut self, packed: &PackedPlace, place: PlaceRef<'_>) {
        let PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference } = place;
        let is_new = !self.terms.as_ref().is_some_and(|terms| share_terms(packed, terms));
        let flag = |flag: u8, is: bool| if is { flag } else { 0 };
        let out = &mut self.bytes;
        out.push(
            PLACE
                | flag(TERMS, is_new)
                | flag(REGION, is_new && region.is_some())
                | flag(TTL, is_new && ttl_ms.is_some())
                | flag(BUYER, buyer.is_some())
                | flag(REFERENCE, reference.is_some())
                | flag(QUANTITY, quantity != 1),
        );
        if is_new {
            write_texts([Some(name.tenant), Some(name.item), region], out);
            if let Some(ttl_ms) = ttl_ms {
                out.extend_from_slice(&ttl_ms.to_le_bytes());
            }
            self.terms = Some(packed.clone());
        }
        write_texts([Some(key), buyer, reference], &mut self.bytes);
        if quantity != 1 {
            self.bytes.extend_from_slice(&quantity.to_le_bytes());
        }
    }
}

/// Writes the lengths of the strings, then their bytes.
fn write_texts(texts: [Option<&str>; 3], out: &mut Vec<u8>) {
    for text in texts.into_iter().flatten() {
        match u8::try_from(text.len()) {
            Ok(length) if length < LONG => out.push(length),
            Ok(_) | Err(_) => {
                out.push(LONG);
                // A command is smaller than 4 GiB.
                out.extend_from_slice(&(text.len() as u32).to_le_bytes());
            }
        }
    }
    texts.into_iter().flatten().for_each(|text| out.extend_from_slice(text.as_bytes()));
}

/// Writes a placement in the long form, without its variant index.
fn write_place(place: &PlaceRef<'_>, out: &mut Vec<u8>) {
    let PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference } = place;
    let text = |text: &str, out: &mut Vec<u8>| {
        out.extend_from_slice(&(text.len() as u64).to_le_bytes());
        out.extend_from_slice(text.as_bytes());
    };
    let optional = |value: &Option<&str>, out: &mut Vec<u8>| {
        out.push(u8::from(value.is_some()));
        if let Some(value) = value {
            text(value, out);
        }
    };
    text(name.tenant, out);
    text(name.item, out);
    optional(region, out);
    optional(buyer, out);
    text(key, out);
    out.extend_from_slice(&quantity.to_le_bytes());
    out.push(u8::from(ttl_ms.is_some()));
    if let Some(ttl_ms) = ttl_ms {
        out.extend_from_slice(&ttl_ms.to_le_bytes());
    }
    optional(reference, out);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::payload::decode::{Unpacked, read_batch, read_rows};
    use crate::format::payload::packed::{Packer, packed};
    use crate::format::positional::{self, Freeze};
    use crate::shop::cart::CartOrder;
    use crate::{Batch, Command, Commands, ItemName, Place, PlaceOptions, PlaceRef, Release};

    const FORMS: [SchemaVersion; 2] = [SchemaVersion::FIRST, SchemaVersion::PLACES_IN_ROWS];

    fn placing() -> Place {
        Place {
            name: ItemName { tenant: "t".to_owned(), item: "x".to_owned() },
            region: None,
            buyer: Some("b".to_owned()),
            key: "k".to_owned(),
            quantity: 3,
            ttl_ms: Some(9),
            ..Place::default()
        }
    }

    /// Returns placements with and without shared terms, mixed with other commands.
    fn some_commands() -> Vec<Command> {
        let release = Command::Release(Release {
            hold: crate::HoldId::default(),
            tenant: "t".to_owned(),
            key: "k".to_owned(),
            reason: Some("why".to_owned()),
        });
        let region = Some("r".to_owned());
        let reference = Some("für Ännchen".repeat(30));
        let waiting = || PlaceOptions { wait_ms: Some(300), ..PlaceOptions::default() };
        let places = [
            placing(),
            Place { quantity: 1, buyer: None, ..placing() },
            Place { region: region.clone(), ..placing() },
            Place { region: region.clone(), reference, ..placing() },
            Place { region, ttl_ms: None, quantity: 1, ..placing() },
            Place { options: waiting(), ..placing() },
            Place { options: waiting(), reference: Some("r".to_owned()), ..placing() },
            placing(),
            Place { ttl_ms: None, key: "k".repeat(255), ..placing() },
        ];
        let mut commands = vec![Command::Advance, release];
        commands.extend(places.into_iter().map(Command::Place));
        commands.insert(4, Command::Advance);
        commands
    }

    fn entry(commands: &[Command], writes: SchemaVersion) -> Payload {
        let mut builder = EntryBuilder::new(64 << 10, writes);
        for command in commands {
            assert!(builder.push(&packed(command.clone())));
        }
        builder.finish(UnixMs(5))
    }

    #[test]
    fn usual_cart_is_short_only_when_every_node_reads_that() {
        let cart = |lines, reference: &str| {
            let line = Place { reference: Some(reference.to_owned()), ..placing() };
            let mut cart = Place { region: Some("r".to_owned()), ..placing() };
            (cart.options.pay_within_ms, cart.options.reacquire) = (Some(7), true);
            CartOrder { cart, lines: vec![line; lines] }.whole()
        };
        let (hold, long) = (Command::Place(placing()), "ä".repeat(999));
        let commands = [cart(1, "a"), hold.clone(), cart(9, &long), cart(99, &long), hold];
        for (version, flags) in [(SchemaVersion(7), 0), (SchemaVersion(8), CART)] {
            let mut builder = EntryBuilder::new(1 << 20, version);
            assert!(commands.iter().all(|command| builder.push(&packed(command.clone()))));
            let payload = builder.finish(UnixMs(5));
            assert_eq!(payload.0[BATCH_HEADER_BYTES], flags);
            assert_eq!(payload.decode().expect("a batch").whole().commands, commands);
        }
    }

    #[test]
    fn an_entry_built_command_by_command_decodes_to_its_batch_in_both_forms() {
        let commands = some_commands();
        let bytes = codec::encode(&positional::Batch {
            stamp: UnixMs(5),
            commands: commands.clone().roughly(),
        });
        let long = entry(&commands, SchemaVersion::FIRST);
        assert_eq!(long.0[1..], bytes.expect("small"), "the long form is bincode's");
        let short = entry(&commands, SchemaVersion::NEWEST);
        assert!(short.0.len() < long.0.len());
        for payload in [long, short] {
            let batch = payload.decode().expect("a batch");
            let batch = batch.whole();
            assert_eq!((batch.stamp, batch.commands.len()), (UnixMs(5), commands.len()));
            for (read, command) in batch.commands.iter().zip(&commands) {
                assert_eq!(read.placing(), command.placing());
                assert_eq!(codec::encode(read).ok(), codec::encode(command).ok());
            }
        }
    }

    #[test]
    fn a_placement_in_a_row_takes_little_more_than_its_buyer_and_key() {
        let mut packer = Packer::default();
        let place = placing();
        for _ in 0..2 {
            packer.add(PlaceRef { quantity: 1, ..place.borrowed() });
        }
        let mut builder = EntryBuilder::new(64 << 10, SchemaVersion::PLACES_IN_ROWS);
        let places = packer.finish();
        let sizes = places.iter().map(|place| {
            let before = builder.bytes();
            assert!(builder.push(&PackedCommand::Place(place)));
            builder.bytes() - before
        });
        assert_eq!(sizes.collect::<Vec<_>>(), [17, 5]);
    }

    #[test]
    fn what_is_taken_back_leaves_no_terms_behind() {
        for writes in FORMS {
            let mut builder = EntryBuilder::new(200, writes);
            let other = Place { region: Some("r".to_owned()), ..placing() };
            let push = |builder: &mut EntryBuilder, place: &Place| {
                builder.push(&PackedCommand::Place(PackedPlace::of(place.borrowed())))
            };
            assert!(push(&mut builder, &placing()) && push(&mut builder, &other));
            builder.pop();
            assert!(push(&mut builder, &other));
            assert!(!push(&mut builder, &Place { key: "k".repeat(200), ..placing() }));
            assert_eq!(builder.count(), 2);
            let payload = builder.finish(UnixMs(5));
            let batch = payload.decode().expect("a batch");
            let batch = batch.whole();
            let placements: Vec<_> = batch.commands.iter().filter_map(Command::placing).collect();
            assert_eq!(placements, [placing().borrowed(), other.borrowed()]);
        }
    }

    #[test]
    fn every_cut_and_every_flipped_byte_of_a_batch_is_read_as_bincode_reads_it() {
        let whole = entry(&some_commands()[..4], SchemaVersion::FIRST).0;
        let same = |bytes: &[u8]| {
            let by_hand = read_batch(bytes).ok();
            let by_bincode = codec::decode::<positional::Batch>(bytes).ok().map(|batch| Batch {
                stamp: batch.stamp,
                commands: batch.commands.into_iter().map(Command::from).collect(),
            });
            assert_eq!(by_hand.as_ref().map(Unpacked::whole), by_bincode);
            by_hand.is_some()
        };
        assert!(same(&whole[1..]));
        for end in 1..whole.len() {
            assert!(!same(&whole[1..end]));
        }
        let mut bytes = whole[1..].to_vec();
        for at in 0..bytes.len() {
            for flip in [0x01, 0x80, 0xff] {
                bytes[at] ^= flip;
                same(&bytes);
                bytes[at] ^= flip;
            }
        }
        bytes.push(0);
        assert!(!same(&bytes));
    }

    #[test]
    fn no_cut_of_the_short_form_is_a_batch_and_no_flipped_byte_stops_the_reader() {
        let whole = entry(&some_commands(), SchemaVersion::PLACES_IN_ROWS).0;
        assert!(read_rows(&whole[1..]).is_ok());
        for end in 1..whole.len() {
            assert!(read_rows(&whole[1..end]).is_err(), "cut at {end}");
        }
        let mut bytes = whole[1..].to_vec();
        for at in 0..bytes.len() {
            for flip in [0x01, 0x02, 0x40, 0x80, 0xff] {
                bytes[at] ^= flip;
                read_rows(&bytes).ok();
                bytes[at] ^= flip;
            }
        }
        bytes.push(0);
        assert!(read_rows(&bytes).is_err());
        // The first placement has no earlier terms to share.
        let mut orphan = EntryBuilder::new(200, SchemaVersion::PLACES_IN_ROWS);
        orphan.terms = Some(PackedPlace::of(placing().borrowed()));
        assert!(orphan.push(&packed(Command::Place(placing()))));
        assert!(orphan.finish(UnixMs(1)).decode().is_err());
    }

    #[test]
    fn small_entry_keeps_no_spare_memory() {
        for writes in FORMS {
            let mut builder = EntryBuilder::new(256 << 10, writes);
            assert!(builder.push(&packed(Command::Place(placing()))));
            let buffer = Vec::from(builder.finish(UnixMs(1)).0);
            assert_eq!(buffer.capacity(), buffer.len());
        }
    }

    #[test]
    fn an_entry_is_bounded_in_bytes_but_takes_one_command_always() {
        for writes in FORMS {
            let mut builder = EntryBuilder::new(BATCH_HEADER_BYTES + 4, writes);
            assert!(builder.push(&packed(Command::Advance)));
            assert!(!builder.push(&packed(Command::Advance)));
            let payload = builder.finish(UnixMs(1));
            assert_eq!(payload.decode().expect("a batch").count(), 1);
        }
    }
}
