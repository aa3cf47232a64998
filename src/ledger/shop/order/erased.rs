//! The paid units that an order has lost, because their item was deleted before they shipped.
//!
//! The entries after a deletion erase its item's lines. From schema version 9 on, each unshipped
//! one leaves a note in its order's head. The order is then on the list to ship until its next
//! shipment or its return, even if no line is left.
//!
//! If a bucket is on another shard than the orders, it keeps its records until its leader has sent
//! those notes as commands.

use serde::{Deserialize, Serialize};

use super::shipping::ShippedLines;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::cart::{BundleLine, LinePart, LineSet, check_size, line_number};
use crate::shop::shelf::shipments::Shipped;
use crate::{BucketRef, Command, HoldId, HoldView, Ledger, LineNote, NoteLines, Rule};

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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ErasedLine {
    order: HoldId,
    pub(crate) number: u8,
    unshipped: u64,
    role: Option<BundleLine>,
}

impl ErasedLine {
    /// Returns `None` unless the record is a line with units to ship.
    pub(crate) fn of(record: &HoldRecord<'_>) -> Option<ErasedLine> {
        let LinePart { cart: order, .. } = record.parts.get()?;
        let number = line_number(record.key)?;
        let unshipped = record.on_shelf();
        if unshipped == 0 || !record.ships() {
            return None;
        }
        Some(ErasedLine { order, number, unshipped, role: record.parts.get() })
    }
}

impl HoldView {
    /// Returns an order's note of its erased lines.
    pub fn erased_lines(&self) -> Option<&ErasedLines> {
        self.facts.as_ref()?.erased.as_deref()
    }
}

impl Ledger {
    /// Returns whether a bucket's deleted item still has records, so that notes may be missing.
    pub fn is_erasing(&self, key: BucketRef) -> bool {
        let item = key.item_ref();
        self.live_item(item).is_none() && self.buckets_of(item).any(|bucket| !bucket.is_forgotten())
    }

    /// Returns whether orders may wait for the notes of the next entries.
    pub fn is_erasing_unshipped(&self) -> bool {
        if !self.follows(Rule::ErasedLineTellsOrder) {
            return false;
        }
        // The timers of deleted items come first.
        let erasing = self.context.forget.iter().take_while(|(_, key)| self.is_erasing(*key));
        let mut buckets = erasing.filter_map(|(_, key)| self.buckets.get(key));
        buckets.any(|bucket| bucket.shipped() < bucket.stock.sold())
    }

    /// Sets whether a deleted item's bucket keeps its records until their orders have the notes.
    pub(crate) fn set_must_tell_orders(&mut self, key: BucketRef, must_tell: bool) {
        if let Some(bucket) = self.buckets.get_mut(&key) {
            bucket.touch(&mut self.context);
            bucket.must_tell_orders = must_tell;
        }
        self.schedule_forgetting(key);
    }

    /// Returns the notes for the lines in one slot of such a bucket, or `None` after the last slot.
    pub fn notes_of_erasure(&self, key: BucketRef, slot: u16) -> Option<Vec<Command>> {
        let name = &self.items.get(&key.item_ref())?.record.name;
        let bucket = self.buckets.get(&key)?;
        if slot >= self.context.settings.slots {
            return None;
        }
        let mut notes = Vec::new();
        let Some(records) = bucket.slot(slot) else { return Some(notes) };
        for (_, record) in records.records_from(0) {
            let Some(line) = ErasedLine::of(&record) else { continue };
            notes.push(Command::NoteLines(NoteLines {
                order: line.order,
                tenant: name.tenant.clone(),
                note: LineNote::Erased { item: name.item.clone(), line },
            }));
        }
        Some(notes)
    }

    /// Notes an erased line of `item` in its order. Returns `None` if there is no such paid order.
    pub(crate) fn note_erased_line(&mut self, item: &str, line: &ErasedLine) -> Option<()> {
        let head = self.head_at(line.order.address())?;
        if head.record.confirmed == 0 {
            return None;
        }
        let mut parts = head.record.parts.owned();
        // The order may have shipped between the deletion and this entry. It must get back on the
        // list to ship, and still know which of its lines have left.
        let shipped_lines = head.order()?.shipped_lines();
        if head.record.status == RecordStatus::Sold && shipped_lines > 0 {
            parts = parts.borrowed().without::<Shipped>();
            parts.set(&ShippedLines(shipped_lines));
        }

        let mut note: ErasedLines = head.record.parts.get().unwrap_or_default();
        if let Some(BundleLine::Bundle(sites)) = &line.role {
            for part in sites {
                note.broken.insert(part.line.into());
            }
        }
        if let Some(BundleLine::Part(_)) = line.role {
            self.mark_bundle_broken(&head, line.number, &mut note);
        } else {
            note.goods.push((item.to_owned(), line.unshipped));
            parts.set(&note);
            let grown = HoldRecord { parts: parts.borrowed(), ..head.record };
            if !grown.has_room_for_change() || check_size(&parts).is_err() {
                note.goods.pop();
                note.is_incomplete = true;
            }
        }
        parts.set(&note);
        self.set_parts(line.order.address(), Some(&parts));
        Some(())
    }

    /// Finds the order's bundle that has the part with this line number, and marks it in `note`.
    fn mark_bundle_broken(&self, head: &HoldRef<'_>, part_number: u8, note: &mut ErasedLines) {
        let view = self.full_view(head);
        for (number, line) in (0..=u8::MAX).zip(view.lines()) {
            let sites = match self.line_hold(&line) {
                Some(local) => self.full_view(&local).bundle_parts(),
                // The line was local, and is gone.
                None if line.site.shard == self.context.shard => continue,
                // The line is distant, but the head knows the parts that it was placed with.
                None => view.parts_of(Some(number)),
            };
            if sites.iter().any(|part| part.line == part_number) {
                note.broken.insert(number.into());
            }
        }
    }
}
