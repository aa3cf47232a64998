//! The keys of the index. They follow from a volume's bytes and the cluster's secret.
//!
//! | finds a record by | after the hash of those values, in the order of its search |
//! |---|---|
//! | its address | |
//! | its bucket, buyer and placing key, if it is the first of its row | |
//! | tenant and reference, if it is an order | its `OrderPosition`, newest first |
//! | tenant and buyer | its `SearchPoint` |
//! | its item, if it is an adjustment | its number, newest first |
//! | its item and reason, if it is an adjustment | the same |
//! | its item and key, if it is an adjustment or a stored refusal | |
//!
//! `sales.rs` has the keys of sales by their item and time.
//!
//! Each key ends with the record's place, newest volume first. A key only names a candidate: the
//! reader compares the row. A change of existing keys needs a new [`IndexTerms::VERSION`].

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

use super::volume::{FiledRecord, FiledRow};
use super::{HistoryView, RowId, Volume};
use crate::format::page::{PageId, PageKind};
use crate::holds::collapse::ReferredHold;
use crate::holds::item::AdjustmentRecord;
use crate::holds::key::hashes::SlotHasher;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::order::OrderPosition;
use crate::shop::order::references::references;
use crate::shop::sales::SaleFigures;
use crate::{
    BucketRef, HoldId, ItemRef, NameRef, RecordAddress, RegionOrdinal, SearchPoint, Settings,
    unquoted,
};

/// The first byte of a key. Zero is left to the index for its own entries.
#[derive(Debug, Clone, Copy)]
pub(super) enum TermKind {
    Address = 1,
    Key = 2,
    Reference = 3,
    Buyer = 4,
    Adjustment = 5,
    Reason = 6,
    Sale = 7,
}

/// The kinds of keys that a build writes. An index stores the level of each volume, and a later
/// build adds the keys that are missing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyLevel {
    #[default]
    Basic = 0,
    Reasons = 1,
    Sales = 2,
}

impl KeyLevel {
    pub const NEWEST: KeyLevel = KeyLevel::Sales;

    /// Returns the first level that has a key.
    pub fn of(key: &[u8]) -> KeyLevel {
        match key.first() {
            Some(kind) if *kind == TermKind::Reason as u8 => KeyLevel::Reasons,
            Some(kind) if *kind == TermKind::Sale as u8 => KeyLevel::Sales,
            Some(_) | None => KeyLevel::Basic,
        }
    }
}

/// A record that a call names, and that is not in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sought {
    Id(HoldId),
    /// The keyed hash of a placing key with its bucket and buyer.
    Key(u128),
    /// The keyed hash of an adjustment's key with its item.
    Adjustment(u128),
}

impl Sought {
    /// Returns the value under which a filter knows a key.
    pub fn fingerprint(self) -> Option<u32> {
        match self {
            Sought::Id(_) => None,
            Sought::Key(hash) | Sought::Adjustment(hash) => Some((hash >> 96) as u32),
        }
    }
}

/// The keys of the index from `from` on, and below `until`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexRange {
    pub from: Vec<u8>,
    pub until: Vec<u8>,
}

impl IndexRange {
    /// Returns all keys that begin with `term`.
    fn of(term: Vec<u8>) -> IndexRange {
        IndexRange { until: beyond(&term), from: term }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        *self.from <= *key && *key < *self.until
    }

    pub fn is_of_adjustments(&self) -> bool {
        self.from.first() == Some(&(TermKind::Adjustment as u8)) || self.is_of_reasons()
    }

    pub fn is_of_reasons(&self) -> bool {
        self.level() == KeyLevel::Reasons
    }

    pub fn level(&self) -> KeyLevel {
        KeyLevel::of(&self.from)
    }

    /// Leaves out this key, or all that begin like this, and all smaller ones.
    pub fn resume_after(&mut self, key: &[u8]) {
        self.from = beyond(key);
    }
}

/// Returns a bound above every key that begins with `prefix`. No name has this byte, and the
/// numbers of a key are shorter.
fn beyond(prefix: &[u8]) -> Vec<u8> {
    [prefix, &[u8::MAX; 32]].concat()
}

/// The place of a record in history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordPlace {
    pub row: RowId,
    pub(super) record: u8,
}

impl RecordPlace {
    /// Reads the end of a key of the index.
    pub fn of(key: &[u8]) -> Option<RecordPlace> {
        let [volume @ .., high, low, record] = *key.last_chunk::<7>()?;
        let volume = !u32::from_be_bytes(volume);
        let row = u16::from_be_bytes([high, low]);
        Some(RecordPlace { row: RowId { volume, row }, record })
    }

    fn after(self, mut term: Vec<u8>) -> Vec<u8> {
        term.extend((!self.row.volume).to_be_bytes());
        term.extend(self.row.row.to_be_bytes());
        term.push(self.record);
        term
    }
}

/// Computes the keys of one cluster's indexes.
#[derive(Debug, Clone, Copy)]
pub struct IndexTerms {
    seed: u64,
}

impl HistoryView<'_> {
    #[inline]
    pub fn terms(self) -> IndexTerms {
        IndexTerms::seeded_by(&self.ledger.context.hasher)
    }
}

fn term(kind: TermKind, hash: u64) -> Vec<u8> {
    /// Room for most keys.
    const USUAL_BYTES: usize = 48;
    let mut term = Vec::with_capacity(USUAL_BYTES);
    term.push(kind as u8);
    term.extend(hash.to_be_bytes());
    term
}

impl IndexTerms {
    /// An index of another version is neither opened nor asked.
    pub const VERSION: u16 = 1;

    pub fn of(settings: &Settings) -> IndexTerms {
        IndexTerms::seeded_by(&SlotHasher::new(settings))
    }

    fn seeded_by(hasher: &SlotHasher) -> IndexTerms {
        IndexTerms { seed: hasher.buyer("") }
    }

    /// Returns the keys of a volume, in no order.
    pub fn keys_of(self, volume: &Volume) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        for (number, row) in (0..).zip(volume.rows().map_while(FiledRow::decode)) {
            let id = RowId { volume: volume.name().number, row: number };
            let first = RecordPlace { row: id, record: 0 };
            keys.extend(self.key_of_row(&row).map(|key| first.after(self.sought(key))));
            for (record, filed) in (0..=u8::MAX).zip(&row.records) {
                let place = RecordPlace { row: id, record };
                self.visit_terms(row.tenant, filed, |term| keys.push(place.after(term)));
            }
        }
        keys
    }

    /// Returns the fingerprints of a volume's keys of placements and adjustments, sorted.
    pub fn fingerprints_of(self, volume: &Volume) -> Vec<u32> {
        let mut all = Vec::new();
        for row in volume.rows().map_while(FiledRow::decode) {
            let adjustments = row.records.iter().filter_map(|filed| self.key_of_adjustment(filed));
            let keys = self.key_of_row(&row).into_iter().chain(adjustments);
            all.extend(keys.filter_map(Sought::fingerprint));
        }
        all.sort_unstable();
        all
    }

    /// The lines of a row are found through its head.
    fn key_of_row(self, row: &FiledRow<'_>) -> Option<Sought> {
        let (at, head) = row.records.first()?.hold()?;
        self.key_of(at.bucket, &head)
    }

    fn visit_terms(self, tenant: &str, filed: &FiledRecord<'_>, mut visit: impl FnMut(Vec<u8>)) {
        let Some((at, record)) = filed.hold() else {
            let PageId { home, item, number, .. } = filed.name;
            if let Some(key) = self.key_of_adjustment(filed) {
                visit(self.sought(key));
            }
            if let Some(record) = AdjustmentRecord::decode(filed.bytes) {
                if record.is_refusal() {
                    return;
                }
                let reason = Some(record.reason.as_str());
                visit(self.adjustment((ItemRef { home, item }, reason), Some(number)));
            }
            return visit(self.adjustment((ItemRef { home, item }, None), Some(number)));
        };
        if record.status == RecordStatus::Voided {
            return;
        }
        visit(self.address(at));
        if let Some(sale) = SaleFigures::of(at, &record) {
            visit(sale.term(at.bucket.item_ref()));
        }
        if let Some(buyer) = record.buyer {
            visit(self.buyer((tenant, buyer), Some(&filed.search_point())));
        }
        if (NameRef { tenant, item: filed.item }).stock_item().is_none() {
            for reference in references(&record).into_iter().flatten() {
                visit(self.reference((tenant, reference), Some(OrderPosition::of(at, &record))));
            }
        }
    }

    /// Returns the key that a record answers.
    pub(super) fn key_of(self, bucket: BucketRef, record: &HoldRecord<'_>) -> Option<Sought> {
        let region = record.parts.get().map(|it: ReferredHold| it.region).unwrap_or_default();
        record.has_key().then(|| self.key((bucket, region), record.buyer, record.key))
    }

    /// Only bucket 0 can have the keys of several regions, and its own has the ordinal 0.
    pub(super) fn key(
        self,
        (bucket, region): (BucketRef, RegionOrdinal),
        buyer: Option<&str>,
        key: &str,
    ) -> Sought {
        let region = if bucket.bucket.0 == 0 { region.0 } else { 0 };
        let bucket = PageId::of_bucket(PageKind::Bucket, bucket, region, 0).bytes();
        let seed = self.hash(&[&bucket, buyer.unwrap_or_default().as_bytes()]);
        Sought::Key(xxh3_128_with_seed(unquoted(key).unwrap_or(key).as_bytes(), seed))
    }

    /// Returns the key that a filed record answers, if it is an adjustment that has one.
    pub(super) fn key_of_adjustment(self, filed: &FiledRecord<'_>) -> Option<Sought> {
        if filed.name.kind != PageKind::Adjustments {
            return None;
        }
        let record = AdjustmentRecord::decode(filed.bytes).filter(AdjustmentRecord::is_receipt)?;
        Some(self.adjustment_key(filed.name.item_ref(), &record.key))
    }

    pub(super) fn adjustment_key(self, item: ItemRef, key: &str) -> Sought {
        let seed = self.hash(&[&PageId::of_item(PageKind::Adjustments, item, 0).bytes()]);
        Sought::Adjustment(xxh3_128_with_seed(unquoted(key).unwrap_or(key).as_bytes(), seed))
    }

    /// Returns the candidates for an id or a key.
    pub fn range_of(self, sought: Sought) -> IndexRange {
        IndexRange::of(self.sought(sought))
    }

    /// Returns the candidates for a tenant's orders with a reference that are older than `before`.
    pub fn orders(self, wanted: (&str, &str), before: Option<OrderPosition>) -> IndexRange {
        let mut range = IndexRange::of(self.reference(wanted, None));
        if before.is_some() {
            range.resume_after(&self.reference(wanted, before));
        }
        range
    }

    /// Returns the candidates for a tenant's and a buyer's holds in one stretch of a search.
    pub(super) fn holds(
        self,
        wanted: (&str, &str),
        from: &SearchPoint,
        until: Option<&SearchPoint>,
    ) -> IndexRange {
        let end = self.buyer(wanted, until);
        let until = if until.is_some() { end } else { beyond(&end) };
        IndexRange { from: self.buyer(wanted, Some(from)), until }
    }

    /// Returns the candidates for an item's adjustments that are numbered below `before`.
    pub(super) fn adjustments(self, wanted: (ItemRef, Option<&str>), before: u64) -> IndexRange {
        let mut range = IndexRange::of(self.adjustment(wanted, None));
        range.resume_after(&self.adjustment(wanted, Some(before)));
        range
    }

    fn sought(self, sought: Sought) -> Vec<u8> {
        match sought {
            Sought::Id(id) => self.address(id.address()),
            Sought::Key(hash) | Sought::Adjustment(hash) => term(TermKind::Key, hash as u64),
        }
    }

    fn address(self, RecordAddress { bucket, slot, sequence }: RecordAddress) -> Vec<u8> {
        let name = PageId::of_bucket(PageKind::Records, bucket, slot, sequence);
        term(TermKind::Address, self.hash(&[&name.bytes()]))
    }

    fn reference(self, (tenant, text): (&str, &str), at: Option<OrderPosition>) -> Vec<u8> {
        let mut term = term(TermKind::Reference, self.hash(&[tenant.as_bytes(), text.as_bytes()]));
        if let Some(OrderPosition { placed_at, slot, sequence }) = at {
            term.extend((!placed_at).to_be_bytes());
            term.extend((!slot).to_be_bytes());
            term.extend((!sequence).to_be_bytes());
        }
        term
    }

    fn buyer(self, (tenant, buyer): (&str, &str), at: Option<&SearchPoint>) -> Vec<u8> {
        let mut term = term(TermKind::Buyer, self.hash(&[tenant.as_bytes(), buyer.as_bytes()]));
        if let Some(SearchPoint { item, bucket, sequence, .. }) = at {
            term.extend(item.bytes().chain([0]));
            term.extend(bucket.0.to_be_bytes());
            term.extend(sequence.to_be_bytes());
        }
        term
    }

    fn adjustment(self, (item, reason): (ItemRef, Option<&str>), number: Option<u64>) -> Vec<u8> {
        let item = PageId::of_item(PageKind::Item, item, 0).bytes();
        let mut term = match reason.map(crate::fold_reason) {
            Some(reason) => term(TermKind::Reason, self.hash(&[&item, reason.as_bytes()])),
            None => term(TermKind::Adjustment, self.hash(&[&item])),
        };
        term.extend(number.into_iter().flat_map(|number| (!number).to_be_bytes()));
        term
    }

    fn hash(self, values: &[&[u8]]) -> u64 {
        values.iter().fold(self.seed, |seed, value| xxh3_64_with_seed(value, seed))
    }
}

impl FiledRecord<'_> {
    /// Returns the position of a hold in the search for its buyer.
    pub(super) fn search_point(&self) -> SearchPoint {
        let PageId { bucket, number: sequence, .. } = self.name;
        SearchPoint { item: self.item.to_owned(), bucket, slot: 0, sequence }
    }
}
