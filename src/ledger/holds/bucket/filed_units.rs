//! The units that each buyer has bought by sales which have left memory.
//!
//! A limit outlasts the retention (`holds/hold/buyer_limit.rs`), so a sale leaves its units here
//! when it is filed or forgotten. Its row gets the part [`Counted`]. A recall takes the units out
//! again, and the record then counts like any other. A row without that part never counts, so its
//! return frees nothing.
//!
//! A buyer is known only by a keyed hash, which is stored data. Each keeps its position, so the
//! pages stay full and a sale changes one of them.

use serde::{Deserialize, Serialize};

use super::Bucket;
use crate::RegionOrdinal;
use crate::compact::{Empty, SmallMap};
use crate::context::LedgerContext;
use crate::format::page::varint::{VarintReader, put_all};
use crate::format::page::{PAGE_VERSION, PageId, PageKind};
use crate::holds::key::hashes::buyer_in_region;
use crate::holds::record::HoldRecord;
use crate::holds::record::parts::{PartTag, RecordPart};

const BUYERS_PER_PAGE: usize = 512;

/// The record part of a sale whose units were added to its buyer's when it was filed.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Counted;

impl RecordPart for Counted {
    const TAG: PartTag = PartTag::Counted;
}

impl HoldRecord<'_> {
    /// Returns false for a recalled sale that was filed without being counted.
    #[inline]
    pub(crate) fn counts_against_limit(&self) -> bool {
        !self.is_recalled() || self.parts.has::<Counted>()
    }

    /// Returns the units that the record leaves to its buyer's count.
    pub(crate) fn units_to_count(&self) -> u64 {
        if self.buyer.is_some() && self.counts_against_limit() { self.sold } else { 0 }
    }
}

#[derive(Debug, Clone, Copy)]
struct FiledBuyer {
    hash: u64,
    units: u64,
}

impl FiledBuyer {
    fn encode(self, out: &mut Vec<u8>) {
        put_all(out, [self.hash, self.units]);
    }
}

/// The buyers of one bucket.
#[derive(Debug, Default)]
pub(crate) struct FiledUnits {
    buyers: Vec<FiledBuyer>,
    /// The position of each hash. Derived.
    positions: SmallMap<u64, usize>,
}

impl Empty for FiledUnits {
    const EMPTY: &'static FiledUnits =
        &FiledUnits { buyers: Vec::new(), positions: SmallMap::new() };
}

impl FiledUnits {
    fn of(&self, hash: u64) -> u64 {
        let buyer = self.positions.get(&hash).and_then(|at| self.buyers.get(*at));
        buyer.map_or(0, |buyer| buyer.units)
    }
}

impl Bucket {
    #[inline]
    pub(crate) fn has_filed_units(&self) -> bool {
        !self.holds.filed.buyers.is_empty()
    }

    /// Returns the units of a buyer's sales in one region that have left memory.
    #[inline]
    pub(crate) fn filed_units_of(
        &self,
        region: RegionOrdinal,
        buyer: &str,
        context: &LedgerContext,
    ) -> u64 {
        if !self.has_filed_units() {
            return 0;
        }
        self.holds.filed.of(self.hash_of_buyer(region, buyer, context))
    }

    fn hash_of_buyer(&self, region: RegionOrdinal, buyer: &str, context: &LedgerContext) -> u64 {
        buyer_in_region(&context.settings.tag_key, self.key.item, region, buyer)
    }

    /// Adds the units of a record that is about to leave memory.
    pub(crate) fn count_leaving(&mut self, slot: u16, sequence: u64, context: &mut LedgerContext) {
        let Some(record) = self.record(slot, sequence) else { return };
        let units = record.units_to_count();
        let Some(buyer) = record.buyer.filter(|_| units > 0) else { return };
        let hash = self.hash_of_buyer(self.region_of(&record), buyer, context);
        let units = self.holds.filed.of(hash).saturating_add(units);
        self.set_filed(FiledBuyer { hash, units }, context);
    }

    /// Takes out the units of a recalled record. They are gone if the item has dropped its counts.
    pub(super) fn uncount(&mut self, record: &HoldRecord<'_>, context: &mut LedgerContext) {
        let Some(buyer) = record.buyer.filter(|_| record.parts.has::<Counted>()) else { return };
        let hash = self.hash_of_buyer(self.region_of(record), buyer, context);
        let before = self.holds.filed.of(hash);
        if before > 0 {
            self.set_filed(FiledBuyer { hash, units: before.saturating_sub(record.sold) }, context);
        }
    }

    fn set_filed(&mut self, new: FiledBuyer, context: &mut LedgerContext) {
        let filed = &self.holds.filed;
        let position = filed.positions.get(&new.hash).copied().unwrap_or(filed.buyers.len());
        let name = self.begin_change(position, context);
        context.add_to_digest(name, |out| new.encode(out));
        let filed = &mut *self.holds.filed;
        if let Some(known) = filed.buyers.get_mut(position) {
            *known = new;
        } else {
            filed.buyers.push(new);
            filed.positions.insert(new.hash, position);
        }
    }

    /// Removes up to `budget` buyers, and returns how many.
    pub(super) fn drop_filed_units(&mut self, budget: usize, context: &mut LedgerContext) -> usize {
        let all = self.holds.filed.buyers.len();
        let kept = all.saturating_sub(budget);
        for position in (kept..all).rev() {
            self.begin_change(position, context);
            let filed = &mut *self.holds.filed;
            if let Some(gone) = filed.buyers.pop() {
                filed.positions.remove(&gone.hash);
            }
        }
        if all > 0 && kept == 0 {
            self.holds.filed = Default::default();
        }
        all.saturating_sub(kept)
    }

    /// Marks a position's page dirty and takes its buyer out of the digest. Returns its name there.
    fn begin_change(&self, position: usize, context: &mut LedgerContext) -> PageId {
        let page = (position / BUYERS_PER_PAGE) as u64;
        context.pages.touch(self.name_of_filed(page), || self.encode_filed_units(page));
        let name = self.name_of_filed(position as u64);
        if let Some(old) = self.holds.filed.buyers.get(position) {
            context.remove_from_digest(name, |out| old.encode(out));
        }
        name
    }

    fn name_of_filed(&self, number: u64) -> PageId {
        PageId::of_bucket(PageKind::FiledUnits, self.key, 0, number)
    }

    /// Returns the number of pages, which are numbered from 0.
    pub(crate) fn pages_of_filed_units(&self) -> u64 {
        self.holds.filed.buyers.len().div_ceil(BUYERS_PER_PAGE) as u64
    }

    /// Encodes one page: the hash and the units of each buyer.
    pub(crate) fn encode_filed_units(&self, page: u64) -> Option<Vec<u8>> {
        let mut pages = self.holds.filed.buyers.chunks(BUYERS_PER_PAGE);
        let buyers = pages.nth(usize::try_from(page).ok()?)?;
        let mut out = vec![PAGE_VERSION];
        buyers.iter().for_each(|buyer| buyer.encode(&mut out));
        Some(out)
    }

    /// Loads the next page. Returns `None` if it is malformed, out of place, or repeats a buyer.
    pub(crate) fn load_filed_units(
        &mut self,
        page: PageId,
        body: &[u8],
        context: &mut LedgerContext,
    ) -> Option<()> {
        if body.is_empty() || page != self.name_of_filed(self.pages_of_filed_units()) {
            return None;
        }
        let mut reader = VarintReader::new(body);
        while !reader.is_done() {
            let buyer = FiledBuyer { hash: reader.u64()?, units: reader.u64()? };
            let position = self.holds.filed.buyers.len();
            if (position / BUYERS_PER_PAGE) as u64 != page.number {
                return None;
            }
            context.add_to_digest(self.name_of_filed(position as u64), |out| buyer.encode(out));
            let filed = &mut *self.holds.filed;
            filed.buyers.push(buyer);
            if filed.positions.insert(buyer.hash, position).is_some() {
                return None;
            }
        }
        Some(())
    }
}
