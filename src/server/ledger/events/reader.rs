//! Turns an entry's notes into numbered events.
//!
//! Steps must not depend on the path that the ledger took, or a cursor inside an entry would skip
//! events on a node of another build. The order is: holds by bucket, slot and sequence, with each
//! hold's own changes in their order; stock by bucket; items by number. New kinds go last.
//!
//! A successor may lie in an earlier slot than its predecessor, whose event must come first. The
//! successors that an entry places therefore follow all other holds, in the order of the commands.

use std::collections::BTreeSet;

use super::figures::StockFigures;
use super::{EventFilter, EventKind, form, tag};
use crate::server::ledger::hold::replace::Predecessor;
use crate::server::ledger::hold::view::hold_view;
use crate::server::ledger::page::varint::VarintReader;
use crate::server::ledger::record::{HoldOperation, HoldRecord};
use crate::server::ledger::{
    BucketId, BucketRef, HoldId, HoldView, ItemName, ItemNumber, ItemView, RegionOrdinal, ShardId,
    ShelfFigures, UnixMs,
};
use crate::server::planted::{Fault, planted};

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LedgerEvent<'a> {
    pub(crate) kind: EventKind,
    /// The index of the entry.
    pub(crate) index: u64,
    /// The number of the event within its entry, from 0. Filters do not change it.
    pub(crate) step: u32,
    pub(crate) time: UnixMs,
    pub(crate) item: &'a str,
    pub(crate) data: EventData<'a>,
}

/// The state after a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum EventData<'a> {
    Hold {
        view: Box<HoldView>,
        /// The units that a `hold.returned` brought back, unless an older build wrote the note.
        returned: Option<u64>,
    },
    /// A hold counts as held until its `hold.expired`, even past its deadline.
    Stock {
        bucket: BucketRef,
        region: &'a str,
        available: u64,
        held: u64,
        sold: u64,
        shelf: Option<ShelfFigures>,
    },
    Item(&'a ItemView),
}

#[derive(Debug)]
struct BucketNote<'a> {
    key: BucketRef,
    ordinal: RegionOrdinal,
    tenant: &'a str,
    item: &'a str,
    region: &'a str,
    figures: Option<StockFigures>,
    is_wanted: bool,
}

#[derive(Debug)]
struct HoldNote<'a> {
    /// The bucket's position in `EntryEvents::buckets`, the slot and the sequence.
    at: (usize, u16, u64),
    kind: EventKind,
    record: &'a [u8],
    /// For a placement in a run: the encoded fields that replace those of `record`.
    own: &'a [u8],
    /// The offset of the note's end.
    end: usize,
    /// The first byte and the content of the note with the hold's facts.
    facts: Option<(u8, &'a [u8])>,
}

impl HoldNote<'_> {
    fn places_successor(&self) -> bool {
        // A successor's facts have no old form, so most records need no decoding.
        self.facts.is_some_and(|(first, _)| first & tag::TAGGED != 0)
            && self.kind == EventKind::Placed
            && HoldRecord::decode(self.record).is_some_and(|it| it.parts.has::<Predecessor>())
    }
}

/// The events of one entry that pass a filter.
#[derive(Debug)]
pub(crate) struct EntryEvents<'a> {
    index: u64,
    time: UnixMs,
    filter: &'a EventFilter,
    tag_key: &'a [u8; 16],
    recoveries: Vec<UnixMs>,
    holds: Vec<HoldNote<'a>>,
    buckets: Vec<BucketNote<'a>>,
    items: Vec<(EventKind, ItemView)>,
}

impl<'a> EntryEvents<'a> {
    /// Parses the notes of the entry at `index`. Returns `None` if they are malformed.
    pub(crate) fn parse(
        index: u64,
        notes: &'a [u8],
        filter: &'a EventFilter,
        tag_key: &'a [u8; 16],
    ) -> Option<EntryEvents<'a>> {
        let mut parts = VarintReader::new(notes);
        let mut times = VarintReader::new(parts.bytes()?);
        let mut entry = EntryEvents {
            index,
            time: UnixMs(times.u64()?),
            filter,
            tag_key,
            recoveries: std::iter::from_fn(|| times.u64().map(UnixMs)).collect(),
            holds: Vec::new(),
            buckets: Vec::new(),
            items: Vec::new(),
        };
        entry.parse_summaries(VarintReader::new(parts.bytes()?))?;
        if !entry.items.is_empty() || entry.buckets.iter().any(|bucket| bucket.is_wanted) {
            entry.parse_holds(VarintReader::new(parts.bytes()?))?;
        }
        Some(entry)
    }

    fn parse_summaries(&mut self, mut notes: VarintReader<'a>) -> Option<()> {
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
            self.items.push((kind, form::decode(first, notes.bytes()?)?));
        }
        self.buckets.sort_by_key(|bucket| bucket.key);
        self.items.sort_by_key(|(_, item)| item.number);
        Some(())
    }

    fn parse_holds(&mut self, mut notes: VarintReader<'a>) -> Option<()> {
        let (mut bucket, mut run) = (None, None);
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
                    let (record, end) = (notes.bytes()?, offset(&notes));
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
                    let (kind, record, end) = (EventKind::Placed, run?, offset(&notes));
                    self.holds.push(HoldNote { at, kind, record, own, end, facts: None });
                }
                _ => return None,
            }
        }
        if !planted(Fault::StepsFollowPath) {
            self.sort_holds();
        }
        Some(())
    }

    fn sort_holds(&mut self) {
        let mut successors = BTreeSet::new();
        successors.extend(self.holds.iter().filter(|it| it.places_successor()).map(|it| it.at));
        if successors.is_empty() {
            return self.holds.sort_by_key(|hold| hold.at);
        }
        self.holds.sort_by_key(|hold| {
            if successors.contains(&hold.at) { (true, None) } else { (false, Some(hold.at)) }
        });
    }

    /// Iterates over the wanted events from step `first` on. `None` stands for a malformed record.
    pub(crate) fn events(&self, first: u32) -> impl Iterator<Item = Option<LedgerEvent<'_>>> {
        let wants = move |kind, step| step >= first && self.filter.kinds.contains(kind);
        let (index, time) = (self.index, self.time);
        let changed = || self.buckets.iter().filter_map(|bucket| Some((bucket, bucket.figures?)));
        let first_stock = self.holds.len() as u32;
        let first_item = first_stock.saturating_add(changed().count() as u32);
        let holds = self.holds.iter().zip(0..).filter_map(move |(hold, step)| {
            let (kind, bucket) = (hold.kind, &self.buckets[hold.at.0]);
            (bucket.is_wanted && wants(kind, step)).then(|| {
                let data = self.hold_data(bucket, hold)?;
                Some(LedgerEvent { kind, index, step, time, item: bucket.item, data })
            })
        });
        let stock = changed().zip(first_stock..).filter_map(move |((note, figures), step)| {
            let (kind, StockFigures { available, held, sold, shelf }) =
                (EventKind::StockChanged, figures);
            let BucketNote { key: bucket, item, region, is_wanted, .. } = *note;
            let data = EventData::Stock { bucket, region, available, held, sold, shelf };
            let event = LedgerEvent { kind, index, step, time, item, data };
            (is_wanted && wants(kind, step)).then_some(event)
        });
        let items = self.items.iter().zip(first_item..).filter_map(move |((kind, view), step)| {
            let (kind, ItemName { tenant, item }) = (*kind, &view.name);
            let event = LedgerEvent { kind, index, step, time, item, data: EventData::Item(view) };
            (self.filter.admits(tenant, item) && wants(kind, step)).then_some(event)
        });
        holds.chain(stock.chain(items).map(Some))
    }

    fn hold_data(&self, note: &BucketNote<'_>, hold: &HoldNote<'_>) -> Option<EventData<'_>> {
        let mut record = HoldRecord::decode(hold.record)?;
        let mut own = VarintReader::new(hold.own);
        if let Some(quantity) = own.u64() {
            record.quantity = quantity;
            record.buyer = Some(text(&mut own)?).filter(|buyer| !buyer.is_empty());
            record.reference = text(&mut own);
        }
        // An expiry leaves the stored revision as it is.
        record.revision = self.index;
        let (BucketRef { home, item, bucket }, (_, slot, sequence)) = (note.key, hold.at);
        let id = HoldId { home, item, region: note.ordinal, bucket, slot, sequence, tag: 0 };
        let recovered = self.recoveries.iter().rev().find(|moment| moment.0 < record.placed_at);
        let id = HoldId { tag: id.tag_of(self.tag_key, recovered.copied()), ..id };
        let name = ItemName { tenant: note.tenant.to_owned(), item: note.item.to_owned() };
        let mut view = hold_view(id, name, note.region, &record, self.time);
        if let Some((first, facts)) = hold.facts {
            view.set_facts(form::decode(first, facts)?);
        }
        let returned = record.operations.iter().find_map(|receipt| {
            let HoldOperation::Return { quantity, .. } = receipt.arguments else { return None };
            Some(quantity)
        });
        Some(EventData::Hold { view, returned })
    }
}

fn bucket_note<'a>(notes: &mut VarintReader<'a>, filter: &EventFilter) -> Option<BucketNote<'a>> {
    let (key, ordinal) = (bucket_key(notes)?, RegionOrdinal(notes.u64()?.try_into().ok()?));
    let (tenant, item, region) = (text(notes)?, text(notes)?, text(notes)?);
    let figures = StockFigures::read(notes)?;
    let is_wanted = filter.admits(tenant, item);
    Some(BucketNote { key, ordinal, tenant, item, region, figures, is_wanted })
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
