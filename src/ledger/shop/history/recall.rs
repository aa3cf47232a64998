//! Puts the records of a filed row back at their addresses, as retained records.
//!
//! They stay for one retention of receipts, and are then filed again as a new row. They count
//! against their buyer's limit as they did while filed. The records of a deleted item stay away.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::filing::ROW_BYTES_MAX;
use super::volume::FiledRow;
use super::{FiledHit, RowId};
use crate::holds::bucket::retention::KeptUntil;
use crate::holds::record::HoldRecord;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::shop::shelf::shipments::Shipped;
use crate::{Command, Ledger, Recall, RecordAddress, ShardId};

/// The record part of a record that has been filed before.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Recalled {
    /// False if a newer record had its placing key. The gate prevents that, but no log is trusted
    /// to: with two answers for a key, a restarted replica could choose the other one.
    has_key: bool,
}

impl RecordPart for Recalled {
    const TAG: PartTag = PartTag::Recalled;
}

impl HoldRecord<'_> {
    #[inline]
    pub(crate) fn is_recalled(&self) -> bool {
        self.parts.has::<Recalled>()
    }

    /// Returns whether the record answers its placing key.
    #[inline]
    pub(crate) fn has_key(&self) -> bool {
        self.parts.get().is_none_or(|Recalled { has_key }| has_key)
    }
}

impl FiledHit {
    /// Returns the command that brings the row back.
    pub fn recall(&self, shard: ShardId) -> Command {
        Command::Recall(Recall { shard, row: self.place.row, bytes: self.row.clone() })
    }
}

impl Ledger {
    /// Returns the records that a row brings back, or `None` if this ledger cannot have filed it.
    pub(crate) fn records_to_recall<'a>(
        &self,
        row: &'a [u8],
    ) -> Option<BTreeMap<RecordAddress, HoldRecord<'a>>> {
        let row = FiledRow::decode(Some(row).filter(|row| row.len() <= ROW_BYTES_MAX)?)?;
        let mut records = BTreeMap::new();
        let mut forgotten = BTreeMap::new();
        for filed in &row.records {
            let (at @ RecordAddress { bucket: key, slot, sequence }, record) = filed.hold()?;
            if self.live_item(key.item_ref()).is_none() {
                continue;
            }
            let bucket = self.buckets.get(&key)?;
            let left = forgotten.entry(key).or_insert(bucket.stock.sold_forgotten());
            *left = left.checked_sub(record.sold)?;
            let was_filed = record.is_retained()
                && !record.status.is_live()
                && slot == self.hashes(record.buyer, record.key).slot
                && (1..bucket.holds.slots.next_sequence(slot)).contains(&sequence)
                && bucket.status(slot, sequence).is_none();
            if !was_filed || records.insert(at, record).is_some() {
                return None;
            }
        }
        (!row.records.is_empty()).then_some(records)
    }

    /// Applies a checked recall.
    pub(crate) fn recall(&mut self, id: RowId, row: &[u8]) {
        self.volumes.mark_recalled(id, &mut self.context);
        let until = self.now().0.saturating_add(self.context.settings.receipt_retention_ms);
        for (RecordAddress { bucket: key, sequence, .. }, record) in
            self.records_to_recall(row).unwrap_or_default()
        {
            let Some(bucket) = self.buckets.get(&key) else { continue };
            let hashes = self.hashes(record.buyer, record.key);
            let region = bucket.region_of(&record);
            let is_free =
                self.known_in_region(bucket, hashes, region, record.buyer, record.key).is_none();
            let mut parts = record.parts.with(&Recalled { has_key: record.has_key() && is_free });
            parts.set(&KeptUntil(until));
            // Units that never ship were filed as they were, and a count has taken them for gone.
            if bucket.is_on_tracked_shelf() && record.unshipped() > 0 {
                parts.set(&Shipped(record.shippable()));
            }
            if let Some(bucket) = self.buckets.get_mut(&key) {
                let record = HoldRecord { parts: parts.borrowed(), ..record };
                bucket.put_back(hashes, sequence, record, &mut self.context);
            }
        }
    }
}
