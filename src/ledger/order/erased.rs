//! The paid units that an order has lost, because their item was deleted before they shipped.
//!
//! The entries after a deletion erase its item's lines. From schema version 9 on, each unshipped
//! one leaves a note in its order's head, if that is on the same shard. The order is then on the
//! list to ship until its next shipment or its return, even if no line is left.

use serde::{Deserialize, Serialize};

use super::shipping::ShippedLines;
use crate::cart::{BundleLine, LinePart, LineSet, RecordAddress, check_size, line_number};
use crate::item::ItemKey;
use crate::record::parts::{PartTag, RecordPart};
use crate::record::{HoldRecord, RecordStatus};
use crate::shelf::shipments::Shipped;
use crate::{BucketRef, HoldView, Ledger};

/// The record part of an order that has lost unshipped lines.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasedLines {
    /// Each line's item and unshipped units. A bundle stands for its parts.
    pub goods: Vec<(String, u64)>,
    /// Whether the record had no room for some of the goods.
    pub is_incomplete: bool,
    /// The bundles that have lost a part, and the parts that have lost their bundle.
    pub(crate) broken: LineSet,
}

impl RecordPart for ErasedLines {
    const TAG: PartTag = PartTag::ErasedLines;
}

/// A line between its erasure and the note in its order.
#[derive(Debug)]
pub(crate) struct ErasedLine {
    order: RecordAddress,
    number: u8,
    unshipped: u64,
    role: Option<BundleLine>,
}

impl ErasedLine {
    /// Returns `None` unless the record is a line whose units are still on the shelf.
    pub(crate) fn of(record: &HoldRecord<'_>) -> Option<ErasedLine> {
        Some(ErasedLine {
            order: record.parts.get::<LinePart>()?.cart.address(),
            number: line_number(record.key)?,
            unshipped: Some(record.on_shelf()).filter(|units| *units > 0)?,
            role: record.parts.get(),
        })
    }
}

impl HoldView {
    /// Returns an order's note of its erased lines.
    pub fn erased_lines(&self) -> Option<&ErasedLines> {
        self.facts.as_ref()?.erased.as_deref()
    }
}

impl Ledger {
    /// Returns whether a bucket of a deleted item still has records, so that notes may be missing.
    #[doc(hidden)]
    pub fn is_erasing(&self, key: BucketRef) -> bool {
        self.live_item((key.home, key.item)).is_none()
            && self.buckets.get(&key).is_some_and(|bucket| !bucket.is_forgotten())
    }

    /// Returns whether orders may wait for the notes of the next entries.
    #[doc(hidden)]
    pub fn is_erasing_unshipped(&self) -> bool {
        // The timers of deleted items come first.
        let erasing = self.context.forget.iter().take_while(|(_, key)| self.is_erasing(*key));
        let mut buckets = erasing.filter_map(|(_, key)| self.buckets.get(key));
        self.has_v9_rules() && buckets.any(|it| it.shipped() < it.stock.sold)
    }

    /// Notes an erased line of `item` in its order. Returns `None` if there is no such paid order.
    pub(crate) fn note_erased_line(&mut self, item: ItemKey, line: &ErasedLine) -> Option<()> {
        let head = self.head_at(line.order).filter(|it| it.record.confirmed > 0)?;
        let (order, mut parts) = (head.order()?, head.record.parts.owned());
        // The order may have shipped between the deletion and this entry.
        if let (RecordStatus::Sold, shipped @ 1..) = (head.record.status, order.shipped_lines()) {
            parts = parts.borrowed().without::<Shipped>();
            parts.set(&ShippedLines(shipped));
        }
        let mut note: ErasedLines = head.record.parts.get().unwrap_or_default();
        if let Some(BundleLine::Bundle(sites)) = &line.role {
            sites.iter().for_each(|part| note.broken.insert(part.line.into()));
        }
        if let Some(BundleLine::Part(_)) = line.role {
            for bundle in order.lines(self) {
                if let Some(BundleLine::Bundle(sites)) = bundle.hold.record.parts.get()
                    && sites.iter().any(|part| part.line == line.number)
                {
                    note.broken.insert(bundle.number);
                }
            }
        } else {
            note.goods.push((self.items.get(&item)?.record.name.item.clone(), line.unshipped));
            parts.set(&note);
            let grown = HoldRecord { parts: parts.borrowed(), ..head.record };
            if !grown.has_room_for_change() || check_size(&parts).is_err() {
                note.goods.pop();
                note.is_incomplete = true;
            }
        }
        parts.set(&note);
        self.set_parts(line.order, Some(&parts));
        Some(())
    }
}
