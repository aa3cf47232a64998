//! The optional parts of a record, from schema version 5 on.
//!
//! Parts follow a record's other fields. Each is a tag, a length and a bincode value, in ascending
//! order of tags. A record without parts is encoded as in earlier versions.

use std::cmp::Ordering;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::format::page::value;
use crate::format::page::varint::{VarintReader, put_bytes};

/// The room reserved for a new part, which usually suffices.
const PART_BYTES_USUAL: usize = 48;

/// Identifies a part. The numbers belong to the page format.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PartTag {
    Units = 1,
    Cart = 2,
    Line = 3,
    Wait = 4,
    Shipped = 5,
    Predecessor = 6,
    Expansion = 7,
    BundleLine = 8,
    ReturnDebt = 9,
    KeptUntil = 10,
    CameBack = 11,
    Successor = 12,
    PayBy = 13,
    Renews = 14,
    Retained = 15,
    Changes = 16,
    ShippedLines = 17,
    NeverShips = 18,
    AddedBy = 19,
    Recalled = 20,
    Exchanged = 21,
    ErasedLines = 22,
    Unsent = 23,
    DistantLines = 24,
    SeenTotals = 25,
    Referred = 26,
    RefusedChange = 27,
    Counted = 28,
    CalledOff = 29,
    ReturnedInBulk = 30,
}

impl PartTag {
    #[inline]
    const fn bit(self) -> u32 {
        1 << self as u8
    }
}

/// The greatest tag that this build reads.
const TAG_MAX: u8 = 30;
const _: () = assert!((TAG_MAX as u32) < u32::BITS, "each tag needs a bit");

/// A value that a feature stores with a hold. All parts of a hold must fit in 1,100 bytes.
pub(crate) trait RecordPart: Serialize + DeserializeOwned {
    const TAG: PartTag;
}

/// The encoded parts of one record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RecordParts<'a> {
    bytes: &'a [u8],
    /// A bit for each part's tag. Most lookups are for a part that is absent.
    tags: u32,
}

impl<'a> RecordParts<'a> {
    /// Returns `None` unless `bytes` are whole parts with known, ascending tags.
    #[inline]
    pub(super) fn read(bytes: &'a [u8]) -> Option<RecordParts<'a>> {
        let mut reader = VarintReader::new(bytes);
        let mut last = 0;
        let mut tags = 0;
        while !reader.is_done() {
            last = reader.u8().filter(|tag| last < *tag && *tag <= TAG_MAX)?;
            reader.bytes()?;
            tags |= 1 << last;
        }
        Some(RecordParts { bytes, tags })
    }

    pub(crate) fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    pub(crate) fn owned(self) -> OwnedParts {
        OwnedParts { bytes: self.bytes.to_vec(), tags: self.tags }
    }

    pub(crate) fn is_empty(self) -> bool {
        self.bytes.is_empty()
    }

    #[inline]
    pub(crate) fn has<P: RecordPart>(self) -> bool {
        self.tags & P::TAG.bit() != 0
    }

    /// Returns whether there is no other part than these.
    #[inline]
    pub(crate) fn are_among(self, tags: &[PartTag]) -> bool {
        tags.iter().fold(self.tags, |others, tag| others & !tag.bit()) == 0
    }

    /// Returns whether a part of schema version 7 or later is among them.
    pub(super) fn has_late_part(self) -> bool {
        self.tags >= PartTag::KeptUntil.bit()
    }

    #[inline]
    pub(crate) fn get<P: RecordPart>(self) -> Option<P> {
        if self.has::<P>() { self.decode() } else { None }
    }

    #[inline(never)]
    fn decode<P: RecordPart>(self) -> Option<P> {
        value::decode(self.find(P::TAG)?)
    }

    #[inline]
    pub(crate) fn encoded<P: RecordPart>(self) -> Option<&'a [u8]> {
        if self.has::<P>() { self.find(P::TAG) } else { None }
    }

    fn find(self, wanted: PartTag) -> Option<&'a [u8]> {
        let (_, bytes) = self.entries().find(|(tag, _)| *tag == wanted as u8)?;
        Some(bytes)
    }

    /// Returns a copy in which `part` is added or replaced.
    pub(crate) fn with<P: RecordPart>(self, part: &P) -> OwnedParts {
        let mut out = Vec::with_capacity(self.bytes.len().saturating_add(PART_BYTES_USUAL));
        let copy = |out: &mut Vec<u8>, side| {
            for (tag, bytes) in self.entries().filter(|(tag, _)| tag.cmp(&(P::TAG as u8)) == side) {
                out.push(tag);
                put_bytes(out, bytes);
            }
        };
        copy(&mut out, Ordering::Less);
        out.push(P::TAG as u8);
        value::encode_with_length(part, &mut out);
        copy(&mut out, Ordering::Greater);
        OwnedParts { bytes: out, tags: self.tags | P::TAG.bit() }
    }

    /// Returns a copy in which `ending` replaces the last bytes of a part.
    pub(crate) fn with_ending<P: RecordPart>(self, ending: &[u8]) -> Option<OwnedParts> {
        let mut reader = VarintReader::new(self.bytes);
        loop {
            let tag = reader.u8()?;
            reader.bytes()?;
            if tag == P::TAG as u8 {
                break;
            }
        }
        let end = self.bytes.len().checked_sub(reader.rest().len())?;
        let mut copy = self.owned();
        copy.bytes.get_mut(end.checked_sub(ending.len())?..end)?.copy_from_slice(ending);
        Some(copy)
    }

    pub(crate) fn without<P: RecordPart>(self) -> OwnedParts {
        let mut out = Vec::with_capacity(self.bytes.len());
        for (tag, bytes) in self.entries().filter(|(tag, _)| *tag != P::TAG as u8) {
            out.push(tag);
            put_bytes(&mut out, bytes);
        }
        OwnedParts { bytes: out, tags: self.tags & !P::TAG.bit() }
    }

    /// Adds or replaces a part in `changed`, which starts as a copy of these parts.
    pub(crate) fn amend<P: RecordPart>(self, changed: &mut Option<OwnedParts>, part: &P) {
        *changed = Some(changed.as_ref().map_or(self, OwnedParts::borrowed).with(part));
    }

    fn entries(self) -> impl Iterator<Item = (u8, &'a [u8])> {
        let mut reader = VarintReader::new(self.bytes);
        std::iter::from_fn(move || Some((reader.u8()?, reader.bytes()?)))
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OwnedParts {
    bytes: Vec<u8>,
    tags: u32,
}

impl OwnedParts {
    pub(crate) fn borrowed(&self) -> RecordParts<'_> {
        RecordParts { bytes: &self.bytes, tags: self.tags }
    }

    /// Adds or replaces a part.
    pub(crate) fn set<P: RecordPart>(&mut self, part: &P) {
        *self = self.borrowed().with(part);
    }
}
