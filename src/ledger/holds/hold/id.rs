//! Hold ids and their text form.
//!
//! Each id has exactly one text. Parsing does not verify the tag: the ledger reports an id with a
//! wrong tag as not found.

use std::fmt;
use std::hash::Hasher;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

use crate::{BucketId, ItemNumber, RegionOrdinal, ShardId, UnixMs};

/// The id of a hold. It contains the hold's location for routing, and a keyed tag that makes it
/// hard to guess. Printed as `hld_` and 32 characters of base 32, or 47 if item or sequence ≥ 2^32
/// or region ≥ 2^8.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct HoldId {
    /// The shard that has numbered the item: its home, unless `holdfast regroup` has moved it.
    pub home: ShardId,
    /// The item.
    pub item: ItemNumber,
    /// The region.
    pub region: RegionOrdinal,
    /// The bucket.
    pub bucket: BucketId,
    /// The slot within the bucket.
    pub slot: u16,
    /// The sequence within the slot, counted from 1.
    pub sequence: u64,
    /// Forty bits of a keyed hash of all the above.
    pub tag: u64,
}

/// The text is not a hold id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a hold id is `hld_` and lower-case base 32 as the server gave it")]
pub struct NotAHoldId;

/// Crockford's base 32, lower case: without i, l, o and u.
const ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";
/// The two digits for each ten-bit value.
const PAIRS: [[u8; 2]; 1024] = {
    let mut pairs = [[0; 2]; 1024];
    let mut bits = 0;
    while bits < pairs.len() {
        pairs[bits] = [ALPHABET[bits >> 5], ALPHABET[bits & 31]];
        bits += 1;
    }
    pairs
};
/// The value of each digit, and `u8::MAX` for any other byte.
const VALUES: [u8; 256] = {
    let mut values = [u8::MAX; 256];
    let mut value = 0;
    while value < ALPHABET.len() {
        values[ALPHABET[value] as usize] = value as u8;
        value += 1;
    }
    values
};
const PREFIX: &str = "hld_";
/// home 2, item 4, region 1, bucket 2, slot 2, sequence 4, tag 5 bytes.
const SHORT_BYTES: usize = 20;
const SHORT_CHARS: usize = 32;
/// home 2, item 8, region 2, bucket 2, slot 2, sequence 8, tag 5 bytes.
const LONG_BYTES: usize = 29;
const LONG_CHARS: usize = 47;
/// The buffer size, padded so that each five-byte group can be read as eight bytes.
const ROOM_BYTES: usize = LONG_BYTES + 4;
/// The prefix plus the digits of the long form, rounded up to a multiple of eight.
const TEXT_BYTES_MAX: usize = 4 + 48;
const TAG_MASK: u64 = (1 << 40) - 1;

impl HoldId {
    /// Computes the tag under `key`. `recovered` is the last recovery before the placement
    /// (`holds/hold/recoveries.rs`).
    pub(crate) fn tag_of(&self, key: &[u8; 16], recovered: Option<UnixMs>) -> u64 {
        Tagger::new(self, key, recovered).tag(self.slot, self.sequence)
    }

    fn is_short(&self) -> bool {
        u32::try_from(self.item.0).is_ok()
            && u32::try_from(self.sequence).is_ok()
            && u8::try_from(self.region.0).is_ok()
    }

    /// Packs the fields and returns the length. `short` must be [`HoldId::is_short`] or false.
    fn to_bytes(self, short: bool) -> ([u8; ROOM_BYTES], usize) {
        // Constant widths compile to faster code, and every placement prints an id.
        if short { self.to_bytes_by::<4, 1>() } else { self.to_bytes_by::<0, 0>() }
    }

    fn to_bytes_by<const WIDE: usize, const REGION: usize>(self) -> ([u8; ROOM_BYTES], usize) {
        let numbers: [&[u8]; 7] = [
            &self.home.0.to_be_bytes(),
            &self.item.0.to_be_bytes()[WIDE..],
            &self.region.0.to_be_bytes()[REGION..],
            &self.bucket.0.to_be_bytes(),
            &self.slot.to_be_bytes(),
            &self.sequence.to_be_bytes()[WIDE..],
            &(self.tag & TAG_MASK).to_be_bytes()[3..],
        ];
        let mut bytes = [0; ROOM_BYTES];
        let mut length = 0_usize;
        for number in numbers {
            let end = length.saturating_add(number.len());
            bytes[length..end].copy_from_slice(number);
            length = end;
        }
        (bytes, length)
    }

    /// Returns the text form, without allocating.
    pub fn text(&self) -> HoldIdText {
        let (bytes, length) = self.to_bytes(self.is_short());
        let mut text = HoldIdText { bytes: [0; TEXT_BYTES_MAX], length: PREFIX.len() };
        text.bytes[..PREFIX.len()].copy_from_slice(PREFIX.as_bytes());
        // Five bytes make eight digits. The last group is padded with zeros.
        for begin in (0..length).step_by(5) {
            let eight = bytes[begin..].first_chunk::<8>().copied().unwrap_or_default();
            let bits = u64::from_be_bytes(eight) >> 24;
            let two = |shift: u32| PAIRS[(bits >> shift) as usize & 1023];
            let end = text.length.saturating_add(8);
            let digits = [two(30), two(20), two(10), two(0)];
            text.bytes[text.length..end].copy_from_slice(digits.as_flattened());
            text.length = end;
        }
        text.length = PREFIX.len().saturating_add(length.saturating_mul(8).div_ceil(5));
        text
    }

    fn from_bytes(bytes: &[u8], short: bool) -> Option<HoldId> {
        let (wide, region) = if short { (4, 1) } else { (8, 2) };
        let mut rest = bytes;
        let mut next = |width: usize| -> Option<u64> {
            let (head, tail) = rest.split_at_checked(width)?;
            rest = tail;
            Some(head.iter().fold(0, |value, byte| (value << 8) | u64::from(*byte)))
        };
        Some(HoldId {
            home: ShardId(u16::try_from(next(2)?).ok()?),
            item: ItemNumber(next(wide)?),
            region: RegionOrdinal(u16::try_from(next(region)?).ok()?),
            bucket: BucketId(u16::try_from(next(2)?).ok()?),
            slot: u16::try_from(next(2)?).ok()?,
            sequence: next(wide)?,
            tag: next(5)?,
        })
    }
}

/// Computes the tags of one bucket's holds, hashing the common prefix once.
#[derive(Debug, Clone)]
pub(crate) struct Tagger {
    bucket: SipHasher24,
    recovered: Option<UnixMs>,
}

impl Tagger {
    /// Returns the tagger of the bucket that an id names; see [`HoldId::tag_of`].
    pub(crate) fn new(id: &HoldId, key: &[u8; 16], recovered: Option<UnixMs>) -> Tagger {
        let mut bucket = SipHasher24::new_with_key(key);
        bucket.write_u16(id.home.0);
        bucket.write_u64(id.item.0);
        bucket.write_u16(id.region.0);
        bucket.write_u16(id.bucket.0);
        Tagger { bucket, recovered }
    }

    pub(crate) fn tag(&self, slot: u16, sequence: u64) -> u64 {
        let mut hasher = self.bucket;
        hasher.write_u16(slot);
        hasher.write_u64(sequence);
        if let Some(moment) = self.recovered {
            hasher.write_u64(moment.0);
        }
        hasher.finish() & TAG_MASK
    }
}

/// The text of a [`HoldId`]: ASCII.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HoldIdText {
    bytes: [u8; TEXT_BYTES_MAX],
    length: usize,
}

impl HoldIdText {
    /// Returns the text as bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

impl fmt::Display for HoldId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.text();
        f.write_str(std::str::from_utf8(text.as_bytes()).map_err(|_| fmt::Error)?)
    }
}

impl FromStr for HoldId {
    type Err = NotAHoldId;

    fn from_str(text: &str) -> Result<HoldId, NotAHoldId> {
        let digits = text.strip_prefix(PREFIX).ok_or(NotAHoldId)?.as_bytes();
        let (short, length) = match digits.len() {
            SHORT_CHARS => (true, SHORT_BYTES),
            LONG_CHARS => (false, LONG_BYTES),
            _ => return Err(NotAHoldId),
        };
        // Eight digits make five bytes. The last group is padded with zeros.
        let mut bytes = [0; ROOM_BYTES];
        let mut all = 0;
        for (group, out) in digits.chunks(8).zip(bytes.as_chunks_mut::<5>().0) {
            let bits = (0..8).fold(0_u64, |bits, at| {
                let value = group.get(at).map_or(0, |digit| VALUES[usize::from(*digit)]);
                all |= value;
                (bits << 5) | u64::from(value)
            });
            out.copy_from_slice(&bits.to_be_bytes()[3..]);
        }
        if all == u8::MAX || bytes[length] != 0 {
            return Err(NotAHoldId);
        }
        let id = HoldId::from_bytes(&bytes, short).ok_or(NotAHoldId)?;
        if id.is_short() != short { Err(NotAHoldId) } else { Ok(id) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(item: u64, region: u16, sequence: u64) -> HoldId {
        let mut id = HoldId {
            home: ShardId(3),
            item: ItemNumber(item),
            region: RegionOrdinal(region),
            bucket: BucketId(0),
            slot: 255,
            sequence,
            tag: 0,
        };
        id.tag = id.tag_of(&[7; 16], None);
        id
    }

    #[test]
    fn an_id_survives_its_text_in_both_forms() {
        for id in [id(1, 0, 1), id(u64::MAX, u16::MAX, u64::MAX), id(1 << 32, 0, 1), id(1, 256, 1)]
        {
            let text = id.to_string();
            assert!(text.len() == 36 || text.len() == 51, "{text}");
            assert_eq!(text.parse::<HoldId>(), Ok(id));
        }
    }

    #[test]
    fn only_the_canonical_text_is_an_id() {
        let text = id(9, 0, 17).to_string();
        assert!(text.to_uppercase().parse::<HoldId>().is_err());
        assert!(text[4..].parse::<HoldId>().is_err());
        assert!(format!("{text}0").parse::<HoldId>().is_err());
        assert!(text.replace('0', "o").parse::<HoldId>().is_err());
        assert!("".parse::<HoldId>().is_err());
        assert!("hld_é".parse::<HoldId>().is_err());
        // The long spelling of an id that fits the short one.
        let long = {
            let mut big = id(1 << 40, 0, 17);
            big.tag = 0;
            big.to_string()
        };
        assert!(long.parse::<HoldId>().is_ok());
        let zeroed = format!("hld_{}", "0".repeat(47));
        assert!(zeroed.parse::<HoldId>().is_err(), "every number fits the short form");
    }
}
