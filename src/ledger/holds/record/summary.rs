//! Decodes only the fields that lookups, counting, sweeping and forgetting need.
//!
//! For valid bytes, the result agrees with `HoldRecord::decode`.

use super::RecordStatus;
use super::encoding::{AS_REQUESTED, COMPACTED, PLAIN, REFERENCE, STATUS, decode_status};
use crate::format::page::varint::VarintReader;

/// The number of integers that encode the rules.
const RULES: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordSummary {
    pub(crate) status: RecordStatus,
    /// Whether only its sale is kept.
    pub(crate) compacted: bool,
    /// Ledger time of the placement or void.
    pub(crate) placed_at: u64,
    pub(crate) expires_at: u64,
    /// Units that are sold now.
    pub(crate) sold: u64,
    quantity: u64,
}

impl RecordSummary {
    pub(crate) fn read(bytes: &[u8]) -> Option<RecordSummary> {
        let mut reader = VarintReader::new(bytes);
        let head = reader.u8()?;
        let key = usize::from(reader.u8()?);
        let buyer = usize::from(reader.u8()?);
        let reference = if head & REFERENCE == 0 { 0 } else { usize::from(reader.u8()?) };
        reader.take(key.saturating_add(buyer).saturating_add(reference))?;
        let quantity = reader.u64()?;
        let placed_at = reader.u64()?;
        let life = reader.u64()?;
        let mut sold = 0;
        if head & PLAIN == 0 {
            let ttl_fields = usize::from(head & AS_REQUESTED == 0);
            // Skips the requested lifetime, the revision and the rules.
            for _ in 0..ttl_fields.saturating_add(1).saturating_add(RULES) {
                reader.u64()?;
            }
            sold = reader.u64()?;
        }
        Some(RecordSummary {
            status: decode_status(head & STATUS)?,
            compacted: head & COMPACTED != 0,
            placed_at,
            expires_at: placed_at.wrapping_add(life),
            sold,
            quantity,
        })
    }

    /// Returns the units that are set aside, due or not.
    pub(crate) fn open(&self) -> u64 {
        if self.status == RecordStatus::Held { self.quantity } else { 0 }
    }

    /// Returns the units that are set aside or waited for.
    pub(crate) fn claimed(&self) -> u64 {
        if self.status.is_live() { self.quantity } else { 0 }
    }

    /// Returns whether the hold is past its deadline but not yet swept.
    pub(crate) fn is_due(&self, now: u64) -> bool {
        self.status == RecordStatus::Held && now >= self.expires_at
    }

    /// Returns the status at `now`. A due hold counts as expired.
    pub(crate) fn status_at(&self, now: u64) -> RecordStatus {
        if self.is_due(now) { RecordStatus::Expired } else { self.status }
    }

    #[cfg(test)]
    pub(crate) fn of(record: &super::HoldRecord<'_>) -> RecordSummary {
        RecordSummary {
            status: record.status,
            compacted: record.compacted,
            placed_at: record.placed_at,
            expires_at: record.expires_at,
            sold: record.sold,
            quantity: record.quantity,
        }
    }
}

pub(crate) fn status_of(bytes: &[u8]) -> Option<RecordStatus> {
    decode_status(bytes.first()? & STATUS)
}

pub(crate) fn key_and_buyer_of(bytes: &[u8]) -> Option<(&[u8], Option<&[u8]>)> {
    let mut reader = VarintReader::new(bytes);
    let head = reader.u8()?;
    let key = reader.u8()?;
    let buyer = reader.u8()?;
    reader.take(usize::from(head & REFERENCE != 0))?;
    let key = reader.take(key.into())?;
    let buyer = reader.take(buyer.into())?;
    Some((key, Some(buyer).filter(|buyer| !buyer.is_empty())))
}
