//! The encoding of a record, used in memory, in pages and for the digest.
//!
//! 1. One byte of status and flags.
//! 2. The lengths of key, buyer and (if flagged) reference, one byte each; then those strings.
//! 3. Quantity, placement time, and lifetime (deadline minus placement).
//! 4. The requested lifetime, unless it equals the lifetime.
//! 5. The revision and the rules.
//! 6. Unless the record is plain: units sold and confirmed, extensions, time of sale, note and
//!    receipts.
//! 7. The optional parts (`parts.rs`).
//!
//! The flags keep the common record short, which saves memory. Each record has exactly one
//! encoding, of at most `RECORD_BYTES_MAX` bytes. Decoding never reads past its input.

use super::parts::RecordParts;
use super::{HoldOperation, HoldRecord, OPERATIONS_MAX, OperationReceipt, RecordStatus, RuleSet};
use crate::format::page::varint::{VarintReader, put_all, put_bytes, put_u64};
use crate::validate::REFERENCE_BYTES_MAX;
use crate::{HoldRules, ReturnOptions};

/// The maximum size in bytes of a record; eight of them and their headers fit a page.
#[cfg(test)]
pub(crate) const RECORD_BYTES_MAX: usize = 2_000;

/// The initial capacity for encoded terms, which usually suffices.
const TERMS_BYTES_USUAL: usize = 48;

/// The status bits of the first byte.
pub(crate) const STATUS: u8 = 0x07;
/// The receipts are forgotten.
pub(crate) const COMPACTED: u8 = 0x08;
/// A reference was given.
pub(crate) const REFERENCE: u8 = 0x10;
/// Nothing was sold, confirmed, extended, or remembered.
pub(crate) const PLAIN: u8 = 0x20;
/// The requested lifetime equals the actual one.
pub(crate) const AS_REQUESTED: u8 = 0x40;
/// A note precedes the receipts (schema version 4). Never set on a plain record.
const NOTE: u8 = 0x80;

/// In the number of receipts: the time from the placement to the sale follows (schema version 12).
const DATED: u64 = 0x40;

/// The kinds of a receipt.
const EXTEND: u8 = 0;
const CONFIRM: u8 = 1;
const CONFIRM_REACQUIRING: u8 = 2;
const RELEASE: u8 = 3;
const RETURN: u8 = 4;
/// In a receipt: the hash of the named units precedes the kind (schema version 5).
const NAMED_UNITS: u8 = 5;
/// The kind of a return whose options, as bits, precede its quantity (schema version 6).
const RETURN_WITH: u8 = 6;
/// The kinds of a change and of its final refusal (schema version 8).
const CHANGE: u8 = 7;
const REFUSED_CHANGE: u8 = 8;

/// A record's encoded receipts, plus at most one that is not yet encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OperationReceipts<'a> {
    written: &'a [u8],
    count: usize,
    /// Whether only the returns in `written` count.
    only_returns: bool,
    new: Option<OperationReceipt>,
}

impl<'a> OperationReceipts<'a> {
    /// No receipts.
    pub(crate) const NONE: OperationReceipts<'static> =
        OperationReceipts { written: &[], count: 0, only_returns: false, new: None };

    pub(crate) fn len(&self) -> usize {
        self.count.saturating_add(usize::from(self.new.is_some()))
    }

    /// Iterates over the receipts, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = OperationReceipt> + use<'a> {
        let mut reader = VarintReader::new(self.written);
        let written = std::iter::from_fn(move || decode_operation(&mut reader));
        let only_returns = self.only_returns;
        let counts = move |receipt: &OperationReceipt| {
            !only_returns
                || matches!(
                    receipt.arguments,
                    HoldOperation::Return { .. } | HoldOperation::Change { .. }
                )
        };
        written.filter(counts).take(self.count).chain(self.new)
    }

    /// Drops the encoded receipts other than those of returns and changes.
    pub(crate) fn of_returns(self) -> OperationReceipts<'a> {
        let returns = OperationReceipts { only_returns: true, new: None, ..self };
        OperationReceipts { count: returns.iter().count(), new: self.new, ..returns }
    }

    /// Adds the one unencoded receipt.
    pub(crate) fn and(self, new: OperationReceipt) -> OperationReceipts<'a> {
        OperationReceipts { new: Some(new), ..self }
    }
}

impl<'a> HoldRecord<'a> {
    /// Appends the encoding to `out`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let operations = self.operations;
        let plain = (self.sold, self.confirmed, self.extends_used) == (0, 0, 0)
            && operations.len() == 0
            && self.note.is_none();
        let as_requested = self.ttl_requested == self.life();
        let mark = |mark: u8, is: bool| if is { mark } else { 0 };
        out.push(
            self.status as u8
                | mark(COMPACTED, self.compacted)
                | mark(REFERENCE, self.reference.is_some())
                | mark(NOTE, self.note.is_some())
                | mark(PLAIN, plain)
                | mark(AS_REQUESTED, as_requested),
        );
        put_texts(out, self.key, self.buyer, self.reference);
        put_u64(out, self.quantity);
        self.encode_terms(out);
        if !plain {
            put_u64(out, self.sold);
            put_u64(out, self.confirmed);
            put_u64(out, u64::from(self.extends_used));
            put_u64(out, operations.len() as u64 | self.sold_at.map_or(0, |_| DATED));
            if let Some(sold_at) = self.sold_at {
                put_u64(out, sold_at.wrapping_sub(self.placed_at));
            }
            if let Some(note) = self.note {
                put_bytes(out, note.as_bytes());
            }
            if operations.only_returns {
                for receipt in operations.iter().take(operations.count) {
                    encode_operation(&receipt, out);
                }
            } else {
                out.extend_from_slice(operations.written);
            }
            if let Some(new) = &operations.new {
                encode_operation(new, out);
            }
        }
        out.extend_from_slice(self.parts.bytes());
    }

    /// Appends times, revision and rules.
    fn encode_terms(&self, out: &mut Vec<u8>) {
        let HoldRules { ttl_ms, ttl_ms_max, extends_max, lifetime_ms_max } = self.rules.hold;
        let life = self.life();
        let limit = self.rules.limit.unwrap_or(0);
        put_all(out, [self.placed_at, life]);
        if self.ttl_requested != life {
            put_u64(out, self.ttl_requested);
        }
        put_all(
            out,
            [self.revision, ttl_ms, ttl_ms_max, extends_max.into(), lifetime_ms_max, limit],
        );
    }

    /// Returns the time from placement to deadline, in ms.
    fn life(&self) -> u64 {
        self.expires_at.wrapping_sub(self.placed_at)
    }

    /// Decodes a record. Returns `None` for malformed or non-canonical bytes.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<HoldRecord<'a>> {
        let mut reader = VarintReader::new(bytes);
        let head = reader.u8()?;
        let status = decode_status(head & STATUS)?;
        let key_length = usize::from(reader.u8()?);
        let buyer_length = usize::from(reader.u8()?);
        let has_reference = head & REFERENCE != 0;
        let reference_length = if has_reference { usize::from(reader.u8()?) } else { 0 };
        let has_note = head & NOTE != 0;
        if (has_note && head & PLAIN != 0)
            || key_length == 0
            || reference_length > REFERENCE_BYTES_MAX
        {
            return None;
        }
        let length = key_length.saturating_add(buyer_length).saturating_add(reference_length);
        let text = std::str::from_utf8(reader.take(length)?).ok()?;
        let (key, text) = text.split_at_checked(key_length)?;
        let (buyer, reference) = text.split_at_checked(buyer_length)?;
        let quantity = reader.u64()?;
        let placed_at = reader.u64()?;
        let life = reader.u64()?;
        let ttl_requested = if head & AS_REQUESTED == 0 {
            reader.u64().filter(|ttl_ms| *ttl_ms != life)?
        } else {
            life
        };
        let revision = reader.u64()?;
        let ttl_ms = reader.u64()?;
        let ttl_ms_max = reader.u64()?;
        let extends_max = u32::try_from(reader.u64()?).ok()?;
        let lifetime_ms_max = reader.u64()?;
        let limit = reader.u64()?;
        let rules = RuleSet {
            hold: HoldRules { ttl_ms, ttl_ms_max, extends_max, lifetime_ms_max },
            limit: (limit != 0).then_some(limit),
        };
        let buyer = Some(buyer).filter(|buyer| !buyer.is_empty());
        let reference = has_reference.then_some(reference);
        let mut record = HoldRecord::of(key, buyer, reference, rules, status);
        record.quantity = quantity;
        record.placed_at = placed_at;
        record.expires_at = placed_at.wrapping_add(life);
        record.ttl_requested = ttl_requested;
        record.revision = revision;
        record.compacted = head & COMPACTED != 0;
        if head & PLAIN == 0 {
            record.decode_more(has_note, &mut reader)?;
        }
        record.parts = RecordParts::read(reader.rest())?;
        Some(record)
    }

    /// Decodes the fields that a plain record omits.
    #[inline(always)] // Otherwise the record is built on the stack, and copied.
    fn decode_more(&mut self, has_note: bool, reader: &mut VarintReader<'a>) -> Option<()> {
        self.sold = reader.u64()?;
        self.confirmed = reader.u64()?;
        self.extends_used = u16::try_from(reader.u64()?).ok()?;
        let count = reader.u64()?;
        if count & DATED != 0 {
            let waited_ms = reader.u64().filter(|_| self.confirmed > 0)?;
            self.sold_at = Some(self.placed_at.wrapping_add(waited_ms));
        }
        let count = usize::try_from(count & !DATED).ok().filter(|it| *it <= OPERATIONS_MAX)?;
        if has_note {
            let note = reader.bytes().filter(|note| note.len() <= REFERENCE_BYTES_MAX)?;
            self.note = Some(std::str::from_utf8(note).ok()?);
        } else if (self.sold, self.confirmed, self.extends_used, count) == (0, 0, 0, 0) {
            return None;
        }
        let written = reader.rest();
        for _ in 0..count {
            decode_operation(reader)?;
        }
        let written = written.get(..written.len().saturating_sub(reader.rest().len()))?;
        self.operations = OperationReceipts { written, count, ..OperationReceipts::NONE };
        Some(())
    }
}

/// The encoded fields shared by a run of new holds: all but the strings and the quantity.
#[derive(Debug)]
pub(crate) struct RecordTemplate {
    head: u8,
    terms: Vec<u8>,
}

impl RecordTemplate {
    pub(crate) fn of(hold: &HoldRecord<'_>) -> RecordTemplate {
        let as_requested = if hold.ttl_requested == hold.life() { AS_REQUESTED } else { 0 };
        let mut terms = Vec::with_capacity(TERMS_BYTES_USUAL);
        hold.encode_terms(&mut terms);
        RecordTemplate { head: hold.status as u8 | PLAIN | as_requested, terms }
    }

    /// Appends the bytes of the new hold with this key, buyer and reference, and this quantity.
    pub(crate) fn encode(
        &self,
        key: &str,
        buyer: Option<&str>,
        reference: Option<&str>,
        quantity: u64,
        out: &mut Vec<u8>,
    ) {
        out.push(self.head | if reference.is_some() { REFERENCE } else { 0 });
        put_texts(out, key, buyer, reference);
        put_u64(out, quantity);
        out.extend_from_slice(&self.terms);
    }
}

/// Appends the lengths of a record's strings, then the strings.
fn put_texts(out: &mut Vec<u8>, key: &str, buyer: Option<&str>, reference: Option<&str>) {
    let buyer = buyer.unwrap_or_default();
    out.extend_from_slice(&[length(key), length(buyer)]);
    if let Some(reference) = reference {
        out.push(length(reference));
    }
    out.extend_from_slice(key.as_bytes());
    out.extend_from_slice(buyer.as_bytes());
    if let Some(reference) = reference {
        out.extend_from_slice(reference.as_bytes());
    }
}

/// Returns a string's length. A record's strings are truncated so that it fits a byte.
fn length(text: &str) -> u8 {
    u8::try_from(text.len()).unwrap_or(u8::MAX)
}

pub(crate) fn decode_status(number: u8) -> Option<RecordStatus> {
    use RecordStatus::{Expired, Held, Released, Returned, Sold, Voided, Waiting};
    [Held, Sold, Released, Expired, Returned, Voided, Waiting].get(usize::from(number)).copied()
}

fn encode_operation(operation: &OperationReceipt, out: &mut Vec<u8>) {
    out.extend_from_slice(&operation.key.to_le_bytes());
    if operation.units != 0 {
        out.push(NAMED_UNITS);
        put_u64(out, operation.units.into());
    }
    match operation.arguments {
        HoldOperation::Extend { ttl_ms } => {
            out.push(EXTEND);
            put_u64(out, ttl_ms);
        }
        HoldOperation::Confirm { quantity, reacquire, reference } => {
            out.push(if reacquire { CONFIRM_REACQUIRING } else { CONFIRM });
            put_u64(out, quantity);
            put_u64(out, reference);
        }
        HoldOperation::Change { request, is_refused } => {
            out.push(if is_refused { REFUSED_CHANGE } else { CHANGE });
            put_u64(out, request);
        }
        HoldOperation::Release { reason } => {
            out.push(RELEASE);
            put_u64(out, reason);
        }
        HoldOperation::Return { quantity, options } => {
            let ReturnOptions { write_off, lines, after_shipment } = options;
            match u8::from(write_off) | u8::from(lines) << 1 | u8::from(after_shipment) << 2 {
                0 => out.push(RETURN),
                bits => out.extend([RETURN_WITH, bits]),
            }
            put_u64(out, quantity);
        }
    }
}

fn decode_operation(reader: &mut VarintReader<'_>) -> Option<OperationReceipt> {
    let key = reader.u128()?;
    let mut kind = reader.u8()?;
    let mut units = 0;
    if kind == NAMED_UNITS {
        units = u32::try_from(reader.u64()?).ok().filter(|hash| *hash != 0)?;
        kind = reader.u8()?;
    }
    let arguments = match kind {
        EXTEND => HoldOperation::Extend { ttl_ms: reader.u64()? },
        CONFIRM | CONFIRM_REACQUIRING => HoldOperation::Confirm {
            quantity: reader.u64()?,
            reacquire: kind == CONFIRM_REACQUIRING,
            reference: reader.u64()?,
        },
        RELEASE => HoldOperation::Release { reason: reader.u64()? },
        RETURN => {
            HoldOperation::Return { quantity: reader.u64()?, options: ReturnOptions::default() }
        }
        CHANGE | REFUSED_CHANGE => {
            HoldOperation::Change { request: reader.u64()?, is_refused: kind == REFUSED_CHANGE }
        }
        RETURN_WITH => {
            let bits = reader.u8().filter(|bits| (1..=7).contains(bits))?;
            let [write_off, lines, after_shipment] = [1, 2, 4].map(|bit| bits & bit != 0);
            let options = ReturnOptions { write_off, lines, after_shipment };
            HoldOperation::Return { quantity: reader.u64()?, options }
        }
        _ => return None,
    };
    Some(OperationReceipt { key, arguments, units })
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::holds::record::summary::RecordSummary;

    fn written(record: &HoldRecord<'_>) -> Vec<u8> {
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        assert_eq!(HoldRecord::decode(&bytes), Some(*record));
        assert_eq!(RecordSummary::read(&bytes), Some(RecordSummary::of(record)));
        bytes
    }

    #[test]
    fn the_largest_record_keeps_within_its_share_of_a_page() {
        let text = "k".repeat(128);
        let rules = HoldRules {
            ttl_ms: u64::MAX,
            ttl_ms_max: u64::MAX,
            extends_max: u32::MAX,
            lifetime_ms_max: u64::MAX,
        };
        let rules = RuleSet { hold: rules, limit: Some(u64::MAX) };
        let mut record = HoldRecord {
            quantity: u64::MAX,
            placed_at: u64::MAX,
            expires_at: u64::MAX - 1,
            ttl_requested: u64::MAX - 1,
            revision: u64::MAX,
            ..HoldRecord::of(&text, Some(&text), Some(&text), rules, RecordStatus::Held)
        };
        record.sold = u64::MAX;
        record.confirmed = u64::MAX;
        record.extends_used = u16::MAX;
        record.sold_at = Some(u64::MAX - 1);
        let quantity = u64::MAX;
        let confirm = HoldOperation::Confirm { quantity, reacquire: true, reference: u64::MAX };
        let mut bytes = Vec::new();
        for _ in 0..100 {
            let mut next = HoldRecord::decode(&bytes).unwrap_or(record);
            next.remember(OperationReceipt { key: u128::MAX, arguments: confirm, units: 0 });
            let mut more = Vec::new();
            next.encode(&mut more);
            bytes = more;
        }
        let decoded = HoldRecord::decode(&bytes).expect("its own bytes");
        assert_eq!(decoded.operations.len(), OPERATIONS_MAX);
        assert_eq!(RecordSummary::read(&bytes), Some(RecordSummary::of(&decoded)));
        assert!(decoded.operations.iter().all(|operation| operation.arguments == confirm));
        assert_eq!(HoldRecord { operations: OperationReceipts::NONE, ..decoded }, record);
        assert!(bytes.len() <= RECORD_BYTES_MAX, "{}", bytes.len());
        for cut in 0..bytes.len() {
            assert_eq!(HoldRecord::decode(&bytes[..cut]), None);
        }
    }

    #[test]
    fn every_mark_has_one_spelling_and_the_other_is_refused() {
        let rules = RuleSet {
            hold: HoldRules { ttl_ms: 1, ttl_ms_max: 2, extends_max: 3, lifetime_ms_max: 4 },
            limit: None,
        };
        let mut record = HoldRecord {
            quantity: 1,
            placed_at: 1_000,
            expires_at: 1_060,
            ttl_requested: 60,
            revision: 7,
            ..HoldRecord::of("k", None, None, rules, RecordStatus::Held)
        };
        let bytes = written(&record);
        assert_eq!(bytes[0], PLAIN | AS_REQUESTED);
        let mut unflagged_plain = bytes.clone();
        unflagged_plain[0] &= !PLAIN;
        unflagged_plain.extend([0; 4]);
        assert_eq!(HoldRecord::decode(&unflagged_plain), None);
        let mut explicit_ttl = bytes.clone();
        explicit_ttl[0] &= !AS_REQUESTED;
        // After the flags, two lengths, key, quantity, two bytes of placement time and the
        // lifetime.
        explicit_ttl.insert(8, 60);
        assert_eq!(HoldRecord::decode(&explicit_ttl), None);
        explicit_ttl[8] = 61;
        let other = HoldRecord::decode(&explicit_ttl).expect("another lifetime was asked for");
        assert_eq!(other.ttl_requested, 61);
        assert_eq!(written(&other), explicit_ttl);
        record.status = RecordStatus::Sold;
        record.sold = 1;
        assert_eq!(written(&record)[0] & PLAIN, 0);
        let plain_with_note = [&[bytes[0] | NOTE], &bytes[1..]].concat();
        assert_eq!(HoldRecord::decode(&plain_with_note), None);
    }

    #[test]
    fn a_live_hold_is_small() {
        let rules = RuleSet {
            hold: HoldRules {
                ttl_ms: 900_000,
                ttl_ms_max: 900_000,
                extends_max: 1,
                lifetime_ms_max: 1_800_000,
            },
            limit: Some(4),
        };
        let (key, buyer) = ("bench-0123abcd-1234567", Some("b1234567"));
        let mut record = HoldRecord::of(key, buyer, None, rules, RecordStatus::Held);
        record.quantity = 1;
        record.placed_at = 1_767_225_600_000;
        record.expires_at = record.placed_at + 900_000;
        record.revision = 1 << 20;
        assert!(written(&record).len() <= 64, "{}", written(&record).len());
    }
}
