//! Turns an entry's notes into numbered events.
//!
//! Steps must not depend on the path that the ledger took, or a cursor inside an entry would skip
//! events on a node of another build. The order is: holds by bucket, slot and sequence, with each
//! hold's own changes in their order; stock by bucket; items by number. New kinds go last.
//!
//! A successor may lie in an earlier slot than its predecessor, whose event must come first. The
//! successors that an entry places therefore follow all other holds, in the order of the commands.
//! The lines of a successor go with it, because they take the units that were given back. So do
//! the lines that a change appends.

use std::collections::{BTreeMap, BTreeSet};

use super::causes::{CauseNote, MovementKind};
use super::figures::StockFigures;
use super::{EventFilter, EventKind, form, tag};
use crate::format::page::value;
use crate::format::page::varint::VarintReader;
use crate::holds::hold::replace::Predecessor;
use crate::holds::hold::view::hold_view;
use crate::holds::record::cart_parts::LinePart;
use crate::holds::record::order_parts::AddedBy;
use crate::holds::record::{HoldOperation, HoldRecord};
use crate::{
    BucketId, BucketRef, HoldId, HoldView, ItemName, ItemNumber, ItemView, RegionOrdinal, ShardId,
    UnixMs,
};

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerEvent<'a> {
    pub kind: EventKind,
    pub index: u64,
    /// The number of the event within its entry, from 0. Filters do not change it.
    pub step: u32,
    pub time: UnixMs,
    pub tenant: &'a str,
    pub item: &'a str,
    pub data: EventData<'a>,
}

/// The state after a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventData<'a> {
    Hold {
        view: Box<HoldView>,
        /// The units that a `hold.returned` brought back, unless an older build wrote the note.
        returned: Option<u64>,
        effect: HoldMovement,
    },
    /// A hold counts as held until its `hold.expired`, even past its deadline.
    Stock {
        bucket: BucketRef,
        region: &'a str,
        figures: StockFigures,
        /// Empty before schema version 7.
        adjustments: Vec<&'a CauseNote>,
    },
    Item(&'a ItemView),
}

/// The details of a shipment or a return. All are absent before schema version 7.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HoldMovement {
    /// The units that have left.
    pub parcel: Option<u64>,
    pub after_shipment: Option<bool>,
    pub restock: Option<bool>,
}

impl HoldMovement {
    fn add(&mut self, CauseNote { kind, units, .. }: &CauseNote) {
        let has_shipped = *kind == MovementKind::ReturnAfterShipment;
        if has_shipped || *kind == MovementKind::Return {
            (self.after_shipment, self.restock) = (Some(has_shipped), Some(true));
        } else if *kind == MovementKind::WriteOff {
            self.restock = Some(false);
        } else if *kind == MovementKind::Shipment {
            self.parcel = Some(units.unsigned_abs());
        }
    }
}

#[derive(Debug)]
pub(super) struct BucketNote<'a> {
    pub(super) key: BucketRef,
    ordinal: RegionOrdinal,
    pub(super) tenant: &'a str,
    item: &'a str,
    pub(super) region: &'a str,
    /// Present if the bucket has a `stock.changed`.
    pub(super) figures: Option<StockFigures>,
    /// The figures of a bucket that has causes and no such event.
    pub(super) unchanged: Option<StockFigures>,
    /// Read only if the bucket is wanted.
    pub(super) causes: Vec<CauseNote>,
    pub(super) is_wanted: bool,
}

#[derive(Debug)]
pub(super) struct HoldNote<'a> {
    /// The bucket's position in `EntryEvents::buckets`, the slot and the sequence.
    pub(super) at: (usize, u16, u64),
    pub(super) kind: EventKind,
    record: &'a [u8],
    /// For a placement in a run: the encoded fields that replace those of `record`.
    own: &'a [u8],
    /// The offset of the note's end.
    pub(super) end: usize,
    /// The first byte and the content of the note with the hold's facts.
    facts: Option<(u8, &'a [u8])>,
}

impl HoldNote<'_> {
    fn places_successor(&self) -> bool {
        // A successor's facts have no old form, so most records need no decoding.
        self.facts.is_some_and(|(first, _)| first & tag::TAGGED != 0)
            && self.kind == EventKind::Placed
            && HoldRecord::decode(self.record)
                .is_some_and(|it| it.parts.has::<Predecessor>() || it.parts.has::<AddedBy>())
    }
}

/// The events of one entry that pass a filter.
#[derive(Debug)]
pub struct EntryEvents<'a> {
    index: u64,
    pub(super) time: UnixMs,
    filter: &'a EventFilter,
    tag_key: &'a [u8; 16],
    recoveries: Vec<UnixMs>,
    pub(super) holds: Vec<HoldNote<'a>>,
    pub(super) buckets: Vec<BucketNote<'a>>,
    pub(super) items: Vec<(EventKind, ItemView)>,
    /// Whether the notes are of schema version 7 or later.
    pub(super) has_causes: bool,
    /// By the offset at which the hold's note ends.
    effects: BTreeMap<usize, HoldMovement>,
}

impl<'a> EntryEvents<'a> {
    /// Parses the notes of the entry at `index`. Returns `None` if they are malformed.
    pub fn parse(
        index: u64,
        notes: &'a [u8],
        filter: &'a EventFilter,
        tag_key: &'a [u8; 16],
    ) -> Option<EntryEvents<'a>> {
        let mut parts = VarintReader::new(notes);
        let mut times = VarintReader::new(parts.bytes()?);
        let summaries = parts.bytes()?;
        let holds = parts.bytes()?;
        let causes = parts.bytes();
        let mut entry = EntryEvents {
            index,
            time: UnixMs(times.u64()?),
            filter,
            tag_key,
            recoveries: std::iter::from_fn(|| times.u64().map(UnixMs)).collect(),
            holds: Vec::new(),
            buckets: Vec::new(),
            items: Vec::new(),
            has_causes: causes.is_some(),
            effects: BTreeMap::new(),
        };
        entry.parse_summaries(VarintReader::new(summaries))?;
        if !entry.items.is_empty() || entry.buckets.iter().any(|bucket| bucket.is_wanted) {
            entry.parse_holds(VarintReader::new(holds))?;
            entry.parse_causes(VarintReader::new(causes.unwrap_or_default()))?;
        }
        Some(entry)
    }

    fn parse_summaries(&mut self, mut notes: VarintReader<'a>) -> Option<()> {
        // Without causes, a changed item is the only sign of an adjustment.
        let kinds = [EventKind::ItemChanged, EventKind::ItemDeleted];
        let needs_items =
            !self.has_causes || kinds.iter().any(|it| self.filter.kinds.contains(*it));
        while let Some(first) = notes.u8() {
            let kind = match first & !tag::TAGGED {
                tag::BUCKET => {
                    self.buckets.push(bucket_note(&mut notes, self.filter)?);
                    continue;
                }
                tag::ITEM => EventKind::ItemChanged,
                tag::DELETED => EventKind::ItemDeleted,
                _ => return None,
            };
            let view = notes.bytes()?;
            if needs_items {
                self.items.push((kind, form::decode(first, view)?));
            }
        }
        self.buckets.sort_by_key(|bucket| bucket.key);
        self.items.sort_by_key(|(_, item)| item.number);
        Some(())
    }

    fn parse_holds(&mut self, mut notes: VarintReader<'a>) -> Option<()> {
        let mut bucket = None;
        let mut run = None;
        let length = notes.rest().len();
        let offset = |notes: &VarintReader<'_>| length.saturating_sub(notes.rest().len());
        while let Some(tag) = notes.u8() {
            match tag & !tag::TAGGED {
                tag::SELECT => {
                    let key = bucket_key(&mut notes)?;
                    bucket = self.buckets.binary_search_by_key(&key, |bucket| bucket.key).ok();
                }
                tag::RUN => run = Some(notes.bytes()?),
                tag::HOLD => {
                    let kind = EventKind::from_number(notes.u8()?)?;
                    let at = (bucket?, slot(&mut notes)?, notes.u64()?);
                    let record = notes.bytes()?;
                    let end = offset(&notes);
                    self.holds.push(HoldNote { at, kind, record, own: &[], end, facts: None });
                }
                tag::FACTS => {
                    let end = usize::try_from(notes.u64()?).ok()?;
                    let at = self.holds.binary_search_by_key(&end, |hold| hold.end).ok()?;
                    self.holds[at].facts = Some((tag, notes.bytes()?));
                }
                tag::PLACED | tag::PLACED_WITH_REFERENCE => {
                    let at = (bucket?, slot(&mut notes)?, notes.u64()?);
                    let rest = notes.rest();
                    notes.u64().and_then(|_| notes.bytes())?;
                    if tag == tag::PLACED_WITH_REFERENCE {
                        notes.bytes()?;
                    }
                    let own = rest.get(..rest.len().checked_sub(notes.rest().len())?)?;
                    let kind = EventKind::Placed;
                    let record = run?;
                    let end = offset(&notes);
                    self.holds.push(HoldNote { at, kind, record, own, end, facts: None });
                }
                _ => return None,
            }
        }
        self.sort_holds();
        Some(())
    }

    fn parse_causes(&mut self, mut notes: VarintReader<'a>) -> Option<()> {
        while !notes.is_done() {
            let key = bucket_key(&mut notes)?;
            let at = self.buckets.binary_search_by_key(&key, |bucket| bucket.key).ok()?;
            let bucket = &mut self.buckets[at];
            bucket.unchanged = StockFigures::read(&mut notes)?;
            let mut unread = notes.bytes()?;
            while bucket.is_wanted && !unread.is_empty() {
                let (note, rest) = value::split::<CauseNote>(unread)?;
                if let Some(end) = note.hold.filter(|_| note.kind != MovementKind::Sale) {
                    self.effects.entry(end).or_default().add(&note);
                }
                bucket.causes.push(note);
                unread = rest;
            }
        }
        Some(())
    }

    fn sort_holds(&mut self) {
        let mut successors = BTreeSet::new();
        successors.extend(self.holds.iter().filter(|it| it.places_successor()).map(|it| it.at));
        if successors.is_empty() {
            return self.holds.sort_by_key(|hold| hold.at);
        }
        let follows =
            |it: &&HoldNote<'_>| self.cart_of(it).is_some_and(|at| successors.contains(&at));
        let lines: Vec<_> = self.holds.iter().filter(follows).map(|it| it.at).collect();
        successors.extend(lines);
        self.holds.sort_by_key(|hold| {
            if successors.contains(&hold.at) { (true, None) } else { (false, Some(hold.at)) }
        });
    }

    /// Returns the position of a new line's cart, if the entry has changed that cart's bucket.
    fn cart_of(&self, line: &HoldNote<'_>) -> Option<(usize, u16, u64)> {
        // A placement in a run is never a line.
        (line.kind == EventKind::Placed && line.own.is_empty()).then_some(())?;
        let cart = HoldRecord::decode(line.record)?.parts.get::<LinePart>()?.cart;
        let key = BucketRef { home: cart.home, item: cart.item, bucket: cart.bucket };
        let bucket = self.buckets.binary_search_by_key(&key, |bucket| bucket.key).ok()?;
        Some((bucket, cart.slot, cart.sequence))
    }

    /// Iterates over the wanted events from step `first` on. `None` stands for a malformed record.
    pub fn events(&self, first: u32) -> impl Iterator<Item = Option<LedgerEvent<'_>>> {
        let wants = move |kind, step| step >= first && self.filter.kinds.contains(kind);
        let index = self.index;
        let time = self.time;
        let changed = || self.buckets.iter().filter_map(|bucket| Some((bucket, bucket.figures?)));
        let first_stock = self.holds.len() as u32;
        let first_item = first_stock.saturating_add(changed().count() as u32);
        let holds = self.holds.iter().zip(0..).filter_map(move |(hold, step)| {
            let kind = hold.kind;
            let bucket = &self.buckets[hold.at.0];
            (bucket.is_wanted && wants(kind, step)).then(|| {
                let (view, returned) = self.hold_of(bucket, hold)?;
                let effect = self.effects.get(&hold.end).copied().unwrap_or_default();
                let data = EventData::Hold { view, returned, effect };
                let BucketNote { tenant, item, .. } = *bucket;
                Some(LedgerEvent { kind, index, step, time, tenant, item, data })
            })
        });
        let stock = changed().zip(first_stock..).filter_map(move |((note, figures), step)| {
            let kind = EventKind::StockChanged;
            let adjustments =
                note.causes.iter().filter(|it| it.kind.is_adjustment() && !it.is_mark()).collect();
            let BucketNote { key: bucket, tenant, item, region, is_wanted, .. } = *note;
            let data = EventData::Stock { bucket, region, figures, adjustments };
            let event = LedgerEvent { kind, index, step, time, tenant, item, data };
            (is_wanted && wants(kind, step)).then_some(event)
        });
        let items = self.items.iter().zip(first_item..).filter_map(move |((kind, view), step)| {
            let kind = *kind;
            let ItemName { tenant, item } = &view.name;
            let data = EventData::Item(view);
            let event = LedgerEvent { kind, index, step, time, tenant, item, data };
            (self.filter.admits(tenant, item) && wants(kind, step)).then_some(event)
        });
        holds.chain(stock.chain(items).map(Some))
    }

    /// Returns the hold after its change, and the units of a return.
    pub(super) fn hold_of(
        &self,
        note: &BucketNote<'_>,
        hold: &HoldNote<'_>,
    ) -> Option<(Box<HoldView>, Option<u64>)> {
        let mut record = HoldRecord::decode(hold.record)?;
        let mut own = VarintReader::new(hold.own);
        if let Some(quantity) = own.u64() {
            record.quantity = quantity;
            record.buyer = Some(text(&mut own)?).filter(|buyer| !buyer.is_empty());
            record.reference = text(&mut own);
        }
        // An expiry leaves the stored revision as it is.
        record.revision = self.index;
        let BucketRef { home, item, bucket } = note.key;
        let (_, slot, sequence) = hold.at;
        let id = HoldId { home, item, region: note.ordinal, bucket, slot, sequence, tag: 0 };
        let recovered = self.recoveries.iter().rev().find(|moment| moment.0 < record.placed_at);
        let id = HoldId { tag: id.tag_of(self.tag_key, recovered.copied()), ..id };
        let name = ItemName { tenant: note.tenant.to_owned(), item: note.item.to_owned() };
        let mut view = hold_view(id, name, note.region, &record, self.time);
        if let Some((first, facts)) = hold.facts {
            view.set_facts(form::decode(first, facts)?);
        } else if !record.parts.is_empty() {
            view.set_facts(record.own_facts(self.time));
        }
        let returned = record.operations.iter().find_map(|receipt| {
            let HoldOperation::Return { quantity, .. } = receipt.arguments else { return None };
            Some(quantity)
        });
        Some((view, returned))
    }
}

fn bucket_note<'a>(notes: &mut VarintReader<'a>, filter: &EventFilter) -> Option<BucketNote<'a>> {
    let key = bucket_key(notes)?;
    let ordinal = RegionOrdinal(notes.u64()?.try_into().ok()?);
    let tenant = text(notes)?;
    let item = text(notes)?;
    let region = text(notes)?;
    let figures = StockFigures::read(notes)?;
    let is_wanted = filter.admits(tenant, item);
    let unchanged = None;
    let causes = Vec::new();
    Some(BucketNote { key, ordinal, tenant, item, region, figures, unchanged, causes, is_wanted })
}

fn bucket_key(notes: &mut VarintReader<'_>) -> Option<BucketRef> {
    Some(BucketRef {
        home: ShardId(notes.u64()?.try_into().ok()?),
        item: ItemNumber(notes.u64()?),
        bucket: BucketId(notes.u64()?.try_into().ok()?),
    })
}

fn slot(notes: &mut VarintReader<'_>) -> Option<u16> {
    Some(u16::from_le_bytes([notes.u8()?, notes.u8()?]))
}

fn text<'a>(notes: &mut VarintReader<'a>) -> Option<&'a str> {
    std::str::from_utf8(notes.bytes()?).ok()
}
