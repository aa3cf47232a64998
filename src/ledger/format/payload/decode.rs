//! Decodes the entry formats described in `encode.rs`.
//!
//! An entry may hold thousands of placements. Each decodes to one cache line, borrows its strings
//! from the entry and shares its terms with its neighbours.

use std::num::NonZeroU32;

use super::encode::{
    BUDGET_BYTES, BUYER, CART, LONG, NUMBER_BYTES, PLACE, PLACE_NUMBER, QUANTITY, REFERENCE,
    REGION, TERMS, TTL, VERSION_BYTES,
};
use crate::format::codec::{self, CodecError};
use crate::format::positional::PlaceRef;
use crate::shop::cart::PlainCart;
use crate::{Command, Commands, EntryBudget, NameRef, PlaceOptions, SchemaVersion, UnixMs};

/// The commands of an entry.
#[derive(Debug)]
pub struct Unpacked<'a> {
    stamp: UnixMs,
    budget: Option<EntryBudget>,
    written_in: Option<SchemaVersion>,
    calendar_offset_ms: Option<i64>,
    terms: Vec<Terms<'a>>,
    /// The lifetime and the options of each placement that has options.
    options: Vec<(Option<u64>, PlaceOptions)>,
    commands: Vec<DecodedCommand<'a>>,
}

/// The fields that consecutive placements share: item, region and the old form of the lifetime.
type Terms<'a> = (NameRef<'a>, Option<&'a str>, Option<u64>);

#[derive(Debug)]
enum DecodedCommand<'a> {
    Place(DecodedPlacement<'a>),
    /// Any other command, or a placement without an old form.
    Other(Box<Command>),
}

#[derive(Debug)]
struct DecodedPlacement<'a> {
    key: &'a str,
    buyer: Option<&'a str>,
    reference: Option<&'a str>,
    quantity: u64,
    terms: u32,
    /// The index of its options, plus one.
    options: Option<NonZeroU32>,
}

impl Commands for Unpacked<'_> {
    fn stamp(&self) -> UnixMs {
        self.stamp
    }

    fn budget(&self) -> Option<EntryBudget> {
        self.budget
    }

    fn written_in(&self) -> Option<SchemaVersion> {
        self.written_in
    }

    fn calendar_offset_ms(&self) -> Option<i64> {
        self.calendar_offset_ms
    }

    fn count(&self) -> usize {
        self.commands.len()
    }

    #[inline]
    fn placing(&self, at: usize) -> Option<crate::PlaceRef<'_>> {
        let row = match self.commands.get(at)? {
            DecodedCommand::Place(row) => row,
            DecodedCommand::Other(command) => return command.placing(),
        };
        let DecodedPlacement { key, buyer, reference, quantity, terms, options } = *row;
        let (name, region, mut ttl_ms) = *self.terms.get(terms as usize)?;
        let options = match options {
            None => PlaceOptions::none(),
            Some(number) => {
                let own = self.options.get(number.get().saturating_sub(1) as usize)?;
                ttl_ms = own.0;
                &own.1
            }
        };
        Some(crate::PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference, options })
    }

    fn other(&self, at: usize) -> Option<&Command> {
        let DecodedCommand::Other(command) = self.commands.get(at)? else { return None };
        (!command.is_place()).then_some(command)
    }
}

impl<'a> Unpacked<'a> {
    /// Copies the commands.
    pub fn whole(&self) -> crate::Batch {
        let place = |at| Some(Command::Place(self.placing(at)?.owned()));
        let command = |at| place(at).or_else(|| self.other(at).cloned());
        crate::Batch {
            stamp: self.stamp,
            commands: (0..self.count()).filter_map(command).collect(),
        }
    }

    fn add_cart(&mut self, cart: PlainCart<'a>) {
        let (place, options) = cart.split();
        let crate::PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference, .. } = place;
        let terms = self.terms.len() as u32;
        self.terms.push((name, region, ttl_ms));
        self.options.push((ttl_ms, options));
        let options = NonZeroU32::new(self.options.len() as u32);
        let placement = DecodedPlacement { key, buyer, reference, quantity, terms, options };
        self.commands.push(DecodedCommand::Place(placement));
    }

    /// Adds a placement, reusing the previous terms if they are equal.
    fn add(&mut self, place: PlaceRef<'a>) {
        let PlaceRef { name, region, buyer, key, quantity, ttl_ms, mut reference } = place;
        let terms = (name, region, ttl_ms);
        let is_last =
            |(last, of, ttl): &Terms<'a>| last.is(&name) && (*of, *ttl) == (region, ttl_ms);
        if !self.terms.last().is_some_and(is_last) {
            self.terms.push(terms);
        }
        // An entry is smaller than 4 GiB and has fewer terms than bytes.
        let terms = self.terms.len().saturating_sub(1) as u32;
        let options = place.split().and_then(|(plain, options)| {
            reference = plain.reference;
            self.options.push((plain.ttl_ms, options));
            NonZeroU32::new(self.options.len() as u32)
        });
        let placement = DecodedPlacement { key, buyer, reference, quantity, terms, options };
        self.commands.push(DecodedCommand::Place(placement));
    }
}

/// Reads the strings flagged in `present`, as written by `write_texts`.
fn read_texts<'a>(rest: &mut &'a [u8], present: [bool; 3]) -> Option<[Option<&'a str>; 3]> {
    let mut lengths = [0_usize; 3];
    for (length, _) in lengths.iter_mut().zip(present).filter(|(_, present)| *present) {
        let short = rest.split_off_first()?;
        *length = usize::from(*short);
        if *short == LONG {
            let (long, tail) = rest.split_first_chunk::<4>()?;
            *rest = tail;
            *length = usize::try_from(u32::from_le_bytes(*long)).ok()?;
        }
    }
    let all = lengths.iter().try_fold(0_usize, |sum, length| sum.checked_add(*length))?;
    let text = std::str::from_utf8(rest.split_off(..all)?).ok()?;
    let (first, text) = text.split_at_checked(lengths[0])?;
    let (second, third) = text.split_at_checked(lengths[1])?;
    Some([present[0].then_some(first), present[1].then_some(second), present[2].then_some(third)])
}

/// Reads a compact placement after its flags. `before` holds the previous placement's terms.
fn read_compact<'a>(
    flags: u8,
    before: Option<Terms<'a>>,
    rest: &mut &'a [u8],
) -> Option<PlaceRef<'a>> {
    let has = |flag: u8| flags & flag != 0;
    let (name, region, ttl_ms) = if has(TERMS) {
        let [tenant, item, region] = read_texts(rest, [true, true, has(REGION)])?;
        let ttl_ms = if has(TTL) { Some(read_number(rest)?) } else { None };
        (NameRef { tenant: tenant?, item: item? }, region, ttl_ms)
    } else {
        before.filter(|_| !has(REGION) && !has(TTL))?
    };
    let [key, buyer, reference] = read_texts(rest, [true, has(BUYER), has(REFERENCE)])?;
    let quantity = if has(QUANTITY) { read_number(rest)? } else { 1 };
    Some(PlaceRef { name, region, buyer, key: key?, quantity, ttl_ms, reference })
}

fn read_place<'a>(rest: &mut &'a [u8]) -> Option<PlaceRef<'a>> {
    let name = NameRef { tenant: read_text(rest)?, item: read_text(rest)? };
    Some(PlaceRef {
        name,
        region: read_optional(rest, read_text)?,
        buyer: read_optional(rest, read_text)?,
        key: read_text(rest)?,
        quantity: read_number(rest)?,
        ttl_ms: read_optional(rest, read_number)?,
        reference: read_optional(rest, read_text)?,
    })
}

fn read_number(rest: &mut &[u8]) -> Option<u64> {
    let (head, tail) = rest.split_first_chunk::<8>()?;
    *rest = tail;
    Some(u64::from_le_bytes(*head))
}

fn read_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let length = usize::try_from(read_number(rest)?).ok()?;
    std::str::from_utf8(rest.split_off(..length)?).ok()
}

fn read_optional<'a, T>(
    rest: &mut &'a [u8],
    read: impl FnOnce(&mut &'a [u8]) -> Option<T>,
) -> Option<Option<T>> {
    match rest.split_off_first()? {
        0 => Some(None),
        1 => read(rest).map(Some),
        _ => None,
    }
}

/// Reads a command in the long form; a placement borrows from the bytes.
fn read_command<'a>(rest: &mut &'a [u8], into: &mut Unpacked<'a>) -> Result<(), CodecError> {
    let (number, tail) = rest.split_first_chunk::<NUMBER_BYTES>().ok_or_else(truncated)?;
    if u32::from_le_bytes(*number) == PLACE_NUMBER {
        *rest = tail;
        into.add(read_place(rest).ok_or_else(no_placement)?);
    } else {
        into.commands.push(DecodedCommand::Other(Box::new(codec::decode_front(rest)?)));
    }
    Ok(())
}

fn truncated() -> CodecError {
    CodecError::Envelope("truncated batch")
}

fn no_placement() -> CodecError {
    CodecError::Envelope("not a placement")
}

pub(crate) fn read_batch(bytes: &[u8]) -> Result<Unpacked<'_>, CodecError> {
    read_all(bytes, NUMBER_BYTES, read_command)
}

/// Reads a batch in the compact form.
pub(crate) fn read_rows(bytes: &[u8]) -> Result<Unpacked<'_>, CodecError> {
    // The flags and the key's length.
    const ROW_BYTES_MIN: usize = 2;
    let mut before = None;
    read_all(bytes, ROW_BYTES_MIN, |rest, into| {
        let flags = rest.split_off_first().ok_or_else(truncated)?;
        if *flags == 0 {
            return read_command(rest, into);
        } else if *flags == CART {
            return PlainCart::read(rest).map(|cart| into.add_cart(cart)).ok_or_else(no_placement);
        }
        let is_place = flags & PLACE != 0 && flags & CART == 0;
        let place = is_place.then(|| read_compact(*flags, before, rest)).flatten();
        into.add(place.ok_or_else(no_placement)?);
        before = into.terms.last().copied();
        Ok(())
    })
}

/// Reads a batch in the compact form that ends with its budget.
pub(crate) fn read_budgeted(bytes: &[u8]) -> Result<Unpacked<'_>, CodecError> {
    let (rows, budget) = bytes.split_last_chunk::<BUDGET_BYTES>().ok_or_else(truncated)?;
    Ok(Unpacked { budget: Some(codec::decode(budget)?), ..read_rows(rows)? })
}

/// Reads a batch that ends with its schema version.
pub(crate) fn read_versioned(bytes: &[u8]) -> Result<Unpacked<'_>, CodecError> {
    let (rest, version) = bytes.split_last_chunk::<VERSION_BYTES>().ok_or_else(truncated)?;
    let version = SchemaVersion(u16::from_le_bytes(*version));
    if !(SchemaVersion(6)..=SchemaVersion::NEWEST).contains(&version) {
        return Err(CodecError::Envelope("an entry of an unknown schema version"));
    }
    Ok(Unpacked { written_in: Some(version), ..read_budgeted(rest)? })
}

/// Reads a batch that ends with the calendar's new offset.
pub(crate) fn read_dated(bytes: &[u8]) -> Result<Unpacked<'_>, CodecError> {
    let (rest, offset) = bytes.split_last_chunk().ok_or_else(truncated)?;
    Ok(Unpacked { calendar_offset_ms: Some(i64::from_le_bytes(*offset)), ..read_versioned(rest)? })
}

/// Reads the stamp, the count and the commands, each at least `bytes_min` long.
fn read_all<'a>(
    bytes: &'a [u8],
    bytes_min: usize,
    mut read: impl FnMut(&mut &'a [u8], &mut Unpacked<'a>) -> Result<(), CodecError>,
) -> Result<Unpacked<'a>, CodecError> {
    let mut rest = bytes;
    let stamp = UnixMs(read_number(&mut rest).ok_or_else(truncated)?);
    let count = read_number(&mut rest).ok_or_else(truncated)?;
    // The input's length bounds the allocation, even if the count is corrupt.
    let count =
        usize::try_from(count).ok().filter(|count| count.saturating_mul(bytes_min) <= rest.len());
    let count = count.ok_or_else(truncated)?;
    let mut into = Unpacked {
        stamp,
        budget: None,
        written_in: None,
        calendar_offset_ms: None,
        terms: Vec::new(),
        options: Vec::new(),
        commands: Vec::with_capacity(count),
    };
    for _ in 0..count {
        read(&mut rest, &mut into)?;
    }
    if !rest.is_empty() {
        return Err(CodecError::Envelope("bytes after the last command"));
    }
    Ok(into)
}
