//! Writes the notes of the entry that is being applied.
//!
//! A placement in a run appends about seven bytes and its buyer to a reused buffer. Idempotency
//! keys are never written. The only receipt is that of a return, with the units that came back.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::causes::{CauseNote, MovementKind, PendingCauses, StockBalance};
use super::figures::StockFigures;
use super::{EventKind, form, tag};
use crate::format::page::value;
use crate::format::page::varint::{put_bytes, put_u64};
use crate::holds::bucket::Bucket;
use crate::holds::item::ItemRecord;
use crate::holds::record::encoding::{OperationReceipts, RecordTemplate};
use crate::holds::record::order_parts::OrderChanges;
use crate::holds::record::parts::PartTag;
use crate::holds::record::{HoldOperation, HoldRecord, OperationReceipt, RecordStatus};
use crate::shop::shelf::signed;
use crate::shop::shelf::view::ShelfView;
use crate::{BucketRef, ItemRef, Ledger, RecordAddress, ReturnOptions, Rule};

/// Stands in for the idempotency key, without which a record does not decode.
const NO_KEY: &str = "-";

/// The fields of a hold whose change is an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HoldMark {
    status: RecordStatus,
    is_gathering: bool,
    sold: u64,
    shipped: u64,
    came_back: u64,
    changes: u8,
    expires_at: u64,
    revision: u64,
}

impl HoldMark {
    pub(crate) fn of(record: &HoldRecord<'_>) -> HoldMark {
        let HoldRecord { status, sold, expires_at, revision, .. } = *record;
        // The stored state counts, even past the deadline.
        let is_gathering = record.is_gathering(0);
        let shipped = record.shipped();
        let came_back = record.came_back();
        let changes = record.parts.get().map_or(0, |it: OrderChanges| it.count);
        HoldMark { status, is_gathering, sold, shipped, came_back, changes, expires_at, revision }
    }

    /// Returns the event that leads from `before` to this state.
    fn event_since(self, before: Option<HoldMark>) -> Option<EventKind> {
        let stays =
            before.is_some_and(|before| before.status == self.status && !before.is_gathering);
        let kind = match self.status {
            RecordStatus::Held if self.is_gathering => EventKind::Gathering,
            RecordStatus::Held if stays => EventKind::Extended,
            RecordStatus::Held => EventKind::Placed,
            RecordStatus::Sold if before.is_some_and(|it| it.changes < self.changes) => {
                EventKind::Changed
            }
            RecordStatus::Sold if before.is_some_and(|it| it.shipped < self.shipped) => {
                EventKind::Shipped
            }
            RecordStatus::Sold if stays => EventKind::Returned,
            RecordStatus::Sold => EventKind::Confirmed,
            RecordStatus::Released => EventKind::Released,
            RecordStatus::Expired => EventKind::Expired,
            RecordStatus::Returned => EventKind::Returned,
            RecordStatus::Waiting => EventKind::Waiting,
            RecordStatus::Voided => return None,
        };
        (before != Some(self)).then_some(kind)
    }

    /// Returns the movements that lead from `before` to this state, with their units.
    fn movements_since(self, before: Option<HoldMark>) -> [(MovementKind, i64); 4] {
        let (sold, shipped, came_back) =
            before.map_or((0, 0, 0), |it| (it.sold, it.shipped, it.came_back));
        let rise = |from: u64, to: u64| signed(to.saturating_sub(from));
        let parcel = rise(came_back, self.came_back);
        [
            (MovementKind::Sale, rise(sold, self.sold).saturating_neg()),
            (MovementKind::Shipment, rise(shipped, self.shipped).saturating_neg()),
            (MovementKind::Return, rise(self.sold, sold).saturating_sub(parcel)),
            (MovementKind::ReturnAfterShipment, parcel),
        ]
    }
}

/// The fields of an item whose change is an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ItemMark {
    revision: u64,
    invariant_broken: bool,
    retired: bool,
}

impl ItemMark {
    fn of(record: &ItemRecord) -> ItemMark {
        let ItemRecord { revision, invariant_broken, retired, .. } = *record;
        ItemMark { revision, invariant_broken, retired }
    }
}

/// Returns a bucket's own counters, with the figures of the shelf on which its units lie.
fn figures(bucket @ Bucket { stock, hall, .. }: &Bucket, on: ShelfView<'_>) -> StockFigures {
    let off_sale = hall.as_ref().map_or(bucket.stock.excess(), |hall| hall.blocked());
    let available = stock.available().saturating_sub(off_sale);
    let shelf = on.figures(on.held());
    let short = on.untracked_short(on.held());
    StockFigures { available, held: stock.held(), sold: stock.sold(), shelf, short }
}

/// The notes of the current entry.
#[derive(Debug, Default)]
pub(crate) struct EventRecorder {
    summaries: Vec<u8>,
    holds: Vec<u8>,
    pub(super) causes: PendingCauses,
    /// The encoded causes of the buckets that are summarised.
    settled: Vec<u8>,
    scratch: Vec<u8>,
    selected: Option<BucketRef>,
    has_events: bool,
    /// Whether readers derive the facts of a usual cart or line. Before schema version 8 they may
    /// be of an older build, which does not.
    pub(crate) omits_usual_facts: bool,
    /// The records in `holds` whose facts must still be looked up.
    with_parts: BTreeMap<BucketRef, Vec<Range<usize>>>,
    /// In the order of their first changes, in which the entry also summarises them.
    buckets_before: VecDeque<(BucketRef, (StockFigures, StockBalance))>,
    items_before: BTreeMap<ItemRef, ItemMark>,
}

impl EventRecorder {
    pub(crate) fn before_bucket(&mut self, bucket: &Bucket) {
        let figures = figures(bucket, ShelfView::of_one(bucket));
        self.buckets_before.push_back((bucket.key, (figures, StockBalance::of(bucket))));
    }

    pub(crate) fn before_item(&mut self, key: ItemRef, record: &ItemRecord) {
        self.items_before.insert(key, ItemMark::of(record));
    }

    /// Keeps one new revision of a touched item from making an event.
    pub(crate) fn skip_revision(&mut self, key: ItemRef) {
        if let Some(before) = self.items_before.get_mut(&key) {
            before.revision = before.revision.saturating_add(1);
        }
    }

    /// Notes a new or rewritten record, unless callers see no change.
    pub(crate) fn hold(
        &mut self,
        RecordAddress { bucket, slot, sequence }: RecordAddress,
        before: Option<HoldMark>,
        record: &HoldRecord<'_>,
    ) {
        let mark = HoldMark::of(record);
        let Some(kind) = mark.event_since(before) else { return };
        self.select(bucket);
        self.holds.extend_from_slice(&[tag::HOLD, kind as u8]);
        self.holds.extend_from_slice(&slot.to_le_bytes());
        put_u64(&mut self.holds, sequence);
        self.scratch.clear();
        let mut operations = OperationReceipts::NONE;
        if let Some(before) = before.filter(|_| kind == EventKind::Returned) {
            let quantity = before.sold.saturating_sub(record.sold);
            let arguments = HoldOperation::Return { quantity, options: ReturnOptions::default() };
            operations = operations.and(OperationReceipt { key: 0, arguments, units: 0 });
        }
        HoldRecord { key: NO_KEY, operations, ..*record }.encode(&mut self.scratch);
        put_bytes(&mut self.holds, &self.scratch);
        let end = self.holds.len();
        for (kind, units) in mark.movements_since(before).into_iter().filter(|it| it.1 != 0) {
            self.causes.push(bucket, CauseNote::new(kind, units, Some(end)));
        }
        let is_usual = record.parts.are_among(&[PartTag::Cart, PartTag::Line, PartTag::PayBy]);
        if !(record.parts.is_empty() || (is_usual && self.omits_usual_facts)) {
            self.with_parts
                .entry(bucket)
                .or_default()
                .push(end.saturating_sub(self.scratch.len())..end);
        }
    }

    /// Notes the terms of a run. Call this before its first placement.
    pub(crate) fn begin_run(&mut self, bucket: BucketRef, template: &RecordTemplate) {
        self.select(bucket);
        self.holds.push(tag::RUN);
        self.scratch.clear();
        template.encode(NO_KEY, None, None, 1, &mut self.scratch);
        put_bytes(&mut self.holds, &self.scratch);
    }

    #[inline]
    pub(crate) fn placed_in_run(
        &mut self,
        (slot, sequence): (u16, u64),
        quantity: u64,
        buyer: Option<&str>,
        reference: Option<&str>,
    ) {
        let tag = if reference.is_some() { tag::PLACED_WITH_REFERENCE } else { tag::PLACED };
        let [low, high] = slot.to_le_bytes();
        let out = &mut self.holds;
        out.extend_from_slice(&[tag, low, high]);
        put_u64(out, sequence);
        put_u64(out, quantity);
        put_bytes(out, buyer.unwrap_or_default().as_bytes());
        if let Some(reference) = reference {
            put_bytes(out, reference.as_bytes());
        }
    }

    /// Encodes a bucket's causes, with the figures that its summary lacks.
    fn put_causes(&mut self, key: BucketRef, figures: Option<StockFigures>, causes: &[CauseNote]) {
        put_bucket(&mut self.settled, key);
        StockFigures::write(figures, &mut self.settled);
        self.scratch.clear();
        causes.iter().for_each(|note| value::encode(note, &mut self.scratch));
        put_bytes(&mut self.settled, &self.scratch);
        self.has_events = true;
    }

    fn select(&mut self, bucket: BucketRef) {
        if self.selected.replace(bucket) != Some(bucket) {
            self.has_events = true;
            self.holds.push(tag::SELECT);
            put_bucket(&mut self.holds, bucket);
        }
    }
}

fn put_bucket(out: &mut Vec<u8>, key: BucketRef) {
    for number in [key.home.0.into(), key.item.0, key.bucket.0.into()] {
        put_u64(out, number);
    }
}

impl Ledger {
    /// Records the events of all further entries. Call [`Ledger::take_events`] after each.
    pub fn record_events(&mut self) {
        self.context.events.get_or_insert_default();
    }

    /// Appends the notes of the entry that was applied last, or nothing if it has no events.
    pub fn take_events(&mut self, out: &mut Vec<u8>) {
        let has_causes = self.follows(Rule::MovementsHaveCauses);
        let Some(events) = &mut self.context.events else { return };
        if std::mem::take(&mut events.has_events) {
            events.scratch.clear();
            for time in std::iter::once(&self.context.now).chain(self.recoveries.get()) {
                put_u64(&mut events.scratch, time.0);
            }
            for part in [&events.scratch, &events.summaries, &events.holds] {
                put_bytes(out, part);
            }
            if has_causes {
                put_bytes(out, &events.settled);
            }
        }
        events.summaries.clear();
        events.holds.clear();
        events.settled.clear();
        events.causes = PendingCauses::default();
        events.selected = None;
    }

    /// Notes the facts of a bucket's changed holds, such as the names of seats. Only the ledger
    /// knows them.
    fn note_facts(&mut self, key: BucketRef) {
        let Some(mut events) = self.context.events.take() else { return };
        for range in events.with_parts.remove(&key).unwrap_or_default() {
            let record = events.holds.get(range.clone()).and_then(HoldRecord::decode);
            let Some((bucket, record)) = self.buckets.get(&key).zip(record) else { continue };
            let (first, facts) = form::encode(tag::FACTS, self.facts_of(bucket, &record));
            events.holds.push(first);
            put_u64(&mut events.holds, range.end as u64);
            put_bytes(&mut events.holds, &facts);
        }
        self.context.events = Some(events);
    }

    /// Notes a touched bucket at the end of the entry, or before the bucket is erased.
    pub(crate) fn summarise_bucket(&mut self, key: BucketRef) {
        self.note_facts(key);
        let has_causes = self.follows(Rule::MovementsHaveCauses);
        let pooled = self.buckets.get(&key).filter(|bucket| bucket.is_pooled);
        let figures_in_pool = pooled.map(|bucket| figures(bucket, self.shelf_view(bucket)));
        let Some(events) = &mut self.context.events else { return };
        let at = events.buckets_before.iter().position(|(bucket, _)| *bucket == key);
        let before = at.and_then(|at| events.buckets_before.remove(at)).map(|before| before.1);
        let found = self.buckets.get(&key).zip(self.items.get(&key.item_ref()));
        let Some((bucket, item)) = found else { return };
        let out = &mut events.summaries;
        let name = &item.record.name;
        out.push(tag::BUCKET);
        put_bucket(out, key);
        put_u64(out, bucket.region.0.into());
        let region = item.region_of(bucket.region).map_or("", |region| &*region.name);
        for text in [&*name.tenant, &*name.item, region] {
            put_bytes(out, text.as_bytes());
        }
        let (before, balance) = before.unzip();
        let own = figures(bucket, ShelfView::of_one(bucket));
        let now = figures_in_pool.unwrap_or(own);
        // The figures of such a bucket alone do not show a shipment.
        let has_shipped = bucket.is_pooled
            && bucket.shares_shelf
            && balance.is_some_and(|before| !before.has_shipped_as(bucket));
        let has_stock = !item.record.retired && bucket.has_stock();
        let is_explained = has_causes && has_stock;
        let causes = if is_explained { events.causes.settle(bucket, balance) } else { Vec::new() };
        // Adjustments that cancel each other still make an event.
        let is_adjusted = causes.iter().any(|note| note.kind.is_adjustment());
        let has_changed = (before != Some(own) || is_adjusted || has_shipped) && has_stock;
        StockFigures::write(has_changed.then_some(now), out);
        events.has_events |= has_changed;
        if !causes.is_empty() {
            events.put_causes(key, (!has_changed).then_some(now), &causes);
        }
    }

    /// Notes a touched item at the end of the entry. Only its home shard has events of an item.
    pub(crate) fn summarise_item(&mut self, key: ItemRef) {
        let Some(events) = &mut self.context.events else { return };
        let before = events.items_before.remove(&key);
        let Some(item) = self.items.get(&key) else { return };
        let now = ItemMark::of(&item.record);
        if before.is_some_and(|before| before == now || before.retired)
            || item.record.name.stock_item().is_none()
        {
            return;
        }
        let Some(view) = item.view(key) else { return };
        let (first, view) = form::encode(if now.retired { tag::DELETED } else { tag::ITEM }, view);
        events.summaries.push(first);
        put_bytes(&mut events.summaries, &view);
        events.has_events = true;
    }
}
