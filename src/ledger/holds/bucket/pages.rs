//! Marks and encodes a bucket's pages. The bytes depend only on stored state, never on indexes.

use super::{Bucket, PlaceInRegion};
use crate::BucketId;
use crate::context::LedgerContext;
use crate::format::page::varint::{put_all, put_u64};
use crate::format::page::{PAGE_VERSION, PageId, PageKind, tagged};
use crate::holds::slot::chunk::chunk_of;
use crate::shop::shelf::Shelf;

/// Transfer counters per page.
pub(crate) const PAIRS_PER_PAGE: u16 = 128;
/// Watermarks per page.
pub(crate) const WATERMARKS_PER_PAGE: u16 = 512;

impl Bucket {
    /// Marks a record's page dirty. Call this before changing the record.
    pub(crate) fn mark(&mut self, slot: u16, sequence: u64, context: &mut LedgerContext) {
        if self.slot(slot).is_some_and(|records| records.is_marked(sequence, context.pages.epoch)) {
            return;
        }
        self.mark_page(slot, sequence, context);
    }

    #[cold]
    fn mark_page(&mut self, slot: u16, sequence: u64, context: &mut LedgerContext) {
        self.merge_buyers(slot, sequence, context);
        let pages = &mut context.pages;
        let records = self.holds.slots.get_or_new(slot);
        let marks = records.open_page(sequence, pages.plan());
        let is_claimed = marks.claim(sequence);
        pages.count(marks.mark(sequence));
        let number = chunk_of(sequence);
        let page = PageId::of_bucket(PageKind::Records, self.key, slot, number);
        match records.chunk(number) {
            None => pages.mark_created(page),
            Some(chunk) if is_claimed => pages.claimed(page, Some(chunk_page(chunk))),
            Some(_) => {}
        }
        if self.tracked_epoch != pages.epoch {
            self.tracked_epoch = pages.epoch;
            pages.track_bucket(self.key);
        }
    }

    /// Appends the counters' bytes, and then the shelf of a tracked item or a deficit.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let PlaceInRegion { position, buckets } = self.place;
        put_all(out, [self.region.0, position, buckets].map(u64::from));
        self.stock.encode(out);
        if let Some(shelf) = &Shelf::of(self) {
            tagged::encode(shelf, out);
        }
    }

    pub(crate) fn encode_page(&self) -> Vec<u8> {
        let mut page = vec![PAGE_VERSION];
        self.encode(&mut page);
        page
    }

    /// Encodes one page of a slot's records. Returns `None` if the page is empty.
    pub(crate) fn encode_records(&self, slot: u16, number: u64) -> Option<Vec<u8>> {
        self.slot(slot)?.chunk(number).map(chunk_page)
    }

    /// Encodes one page of transfer counters.
    pub(crate) fn encode_pairs(&self, number: u16) -> Option<Vec<u8>> {
        let first = number.saturating_mul(PAIRS_PER_PAGE);
        let last = first.saturating_add(PAIRS_PER_PAGE.saturating_sub(1));
        let mut page = vec![PAGE_VERSION];
        for (peer, pair) in self.stock.pairs().range(BucketId(first)..=BucketId(last)) {
            put_u64(&mut page, u64::from(peer.0));
            pair.encode(&mut page);
        }
        (page.len() > 1).then_some(page)
    }

    /// Encodes one page of watermarks.
    pub(crate) fn encode_watermarks(&self, number: u16) -> Option<Vec<u8>> {
        let first = number.saturating_mul(WATERMARKS_PER_PAGE);
        let last = first.saturating_add(WATERMARKS_PER_PAGE.saturating_sub(1));
        let mut page = vec![PAGE_VERSION];
        for (slot, watermark) in self.holds.slots.watermarks.range(first..=last) {
            put_u64(&mut page, u64::from(*slot));
            put_u64(&mut page, *watermark);
        }
        (page.len() > 1).then_some(page)
    }
}

/// Hashes a slot's watermark. The initial watermark is not stored and hashes to zero.
pub(crate) fn watermark_hash(name: PageId, watermark: u64, context: &mut LedgerContext) -> u128 {
    if watermark <= 1 {
        return 0;
    }
    context.hash(name, |out| put_u64(out, watermark))
}

pub(crate) fn chunk_page(chunk: &[u8]) -> Vec<u8> {
    [&[PAGE_VERSION], chunk].concat()
}
