//! Produces the pages of a checkpoint, incrementally.
//!
//! A whole cut yields every page once: record pages last, the others in [`PageId`] order. No list
//! of all pages is built, and the cost of a step does not grow with the pages before it.

use super::dirty::CutStatus;
use super::dirty::SegmentPlace;
use super::value::encode_value_page;
use super::{PageId, PageKind};
use crate::holds::bucket::Bucket;
use crate::holds::bucket::pages::{PAIRS_PER_PAGE, WATERMARKS_PER_PAGE};
use crate::holds::item::ADJUSTMENTS_PER_PAGE;
use crate::{BucketId, ItemRef, Ledger, PageKey, Turn};

impl Ledger {
    /// Begins a checkpoint into database `turn`. The cut contains the pages changed since that
    /// database was last written, or all pages if `whole`, as they are now: a later write encodes
    /// its page first. A cut in progress is abandoned and its pages stay dirty.
    ///
    /// No page is dirty after [`Ledger::load`], so the first cut into the other database must be
    /// `whole`.
    pub fn begin_cut(&mut self, turn: Turn, whole: bool) {
        self.context.pages.begin(turn, whole);
    }

    /// Encodes up to `pages` more pages and returns them with any that writes have encoded. `None`
    /// marks a deleted page. The result is empty when the cut is complete.
    pub fn take_cut(&mut self, pages: usize) -> Vec<(PageKey, Option<Vec<u8>>)> {
        let mut taken = self.context.pages.take_ready();
        for _ in 0..pages.max(1) {
            let Some(page) = self.next_of_cut() else { break };
            let bytes = self.encode_page(page);
            self.context.pages.encoded(page, bytes.is_some());
            taken.push((page.key(), bytes));
        }
        taken
    }

    /// Takes the next page of the cut that is not yet encoded.
    fn next_of_cut(&mut self) -> Option<PageId> {
        while let Some(after) = self.context.pages.walking() {
            let next = self.page_after(after);
            if let Some(page) = self.context.pages.walk_to(next) {
                return Some(page);
            }
        }
        self.context.pages.next_pending().or_else(|| self.next_page_of_records())
    }

    /// Ends the cut. Unless `durable`, its pages become dirty again.
    pub fn end_cut(&mut self, durable: bool) {
        self.context.pages.end(durable);
    }

    /// Encodes a page's current content. Returns `None` if the page does not exist.
    fn encode_page(&self, page: PageId) -> Option<Vec<u8>> {
        let number = u16::try_from(page.number).ok();
        let item = || self.items.get(&page.item_ref());
        let bucket = || self.buckets.get(&page.bucket_ref());
        match page.kind {
            PageKind::Meta => Some(encode_value_page(&self.meta())),
            PageKind::Item => Some(item()?.record.encode_page()),
            PageKind::Adjustments => item()?.encode_adjustments(page.number),
            PageKind::Bucket => bucket().map(Bucket::encode_page),
            PageKind::Pairs => bucket()?.encode_pairs(number?),
            PageKind::Watermarks => bucket()?.encode_watermarks(number?),
            PageKind::Records => bucket()?.encode_records(page.slot, page.number),
            PageKind::FiledUnits => bucket()?.encode_filed_units(page.number),
            PageKind::Section => bucket()?.encode_section(page.number),
            PageKind::Draw => self.draws.encode(page),
            PageKind::Roster => self.roster.encode(),
            PageKind::Schema => self.schema.encode(),
            PageKind::Recoveries => self.recoveries.encode(),
            PageKind::Revisions => self.revisions.encode(),
            PageKind::RulesVersion => self.rules_version.encode(),
            PageKind::LastChange => self.last_change.encode(),
            PageKind::Calendar => self.calendar_offset.encode(),
            PageKind::Limits => self.limits.encode(),
            PageKind::Homes => self.home_rule.encode(),
            PageKind::History | PageKind::Volumes => self.volumes.encode(page),
            PageKind::Links => self.links.encode(page),
            PageKind::Access => self.access.header.encode(),
            PageKind::Tokens => self.access.tokens.encode(page),
            PageKind::Tenants => self.access.tenants.encode(page),
            PageKind::Removals => self.access.removals.encode(page),
            PageKind::Actions => self.access.actions.encode(page),
            PageKind::Webhooks => self.webhooks.encode(page),
        }
    }

    /// Returns the next existing page after `page`, or the first for `None`. Skips record pages.
    pub(crate) fn page_after(&self, page: Option<PageId>) -> Option<PageId> {
        let Some(page) = page else { return Some(PageId::META) };
        let Ledger { roster, schema, recoveries, revisions, access, .. } = self;
        let singletons = [
            self.draws.page_after(page),
            roster.page(),
            schema.page(),
            recoveries.page(),
            revisions.page(),
            self.rules_version.page(),
            self.last_change.page(),
            self.calendar_offset.page(),
            self.limits.page(),
            self.home_rule.page(),
            self.links.page_after(page),
            access.header.page(),
            access.tokens.page_after(page),
            access.tenants.page_after(page),
            access.removals.page_after(page),
            access.actions.page_after(page),
            self.webhooks.page_after(page),
            self.volumes.page_after(page),
        ];
        let all = singletons.into_iter().chain([self.page_of_item_after(page)]);
        all.flatten().filter(|next| page < *next).min()
    }

    fn page_of_item_after(&self, page: PageId) -> Option<PageId> {
        let key = page.item_ref();
        let own = self.page_in_item(key, page).or_else(|| self.section_page_after(key, page));
        let filed_after = (page.kind == PageKind::FiledUnits).then_some(page);
        own.or_else(|| self.page_in_buckets(key, PageKind::FiledUnits, filed_after)).or_else(|| {
            let next = self.items.iter_from(key).find(|next| next.0 > key)?;
            Some(PageId::of_item(PageKind::Item, next.0, 0))
        })
    }

    fn page_in_item(&self, key: ItemRef, page: PageId) -> Option<PageId> {
        let item = self.items.get(&key)?;
        if page.kind < PageKind::Item {
            return Some(PageId::of_item(PageKind::Item, key, 0));
        }
        if page.kind <= PageKind::Adjustments {
            let next = if page.kind == PageKind::Item { 0 } else { page.number.saturating_add(1) };
            let first = next.saturating_mul(ADJUSTMENTS_PER_PAGE);
            if let Some((number, _)) = item.adjustments.range(first..).next() {
                let number = number / ADJUSTMENTS_PER_PAGE;
                return Some(PageId::of_item(PageKind::Adjustments, key, number));
            }
        }
        let kinds = [PageKind::Bucket, PageKind::Pairs, PageKind::Watermarks];
        kinds.into_iter().filter(|kind| *kind >= page.kind).find_map(|kind| {
            let after = (kind == page.kind).then_some(page);
            self.page_in_buckets(key, kind, after)
        })
    }

    /// Returns the first page of that kind in an item's buckets, after `after`.
    fn page_in_buckets(
        &self,
        item: ItemRef,
        kind: PageKind,
        after: Option<PageId>,
    ) -> Option<PageId> {
        let first = after.map_or(0, |page| page.bucket.0);
        self.buckets_of(item).filter(|bucket| bucket.key.bucket.0 >= first).find_map(|bucket| {
            let after = after.filter(|page| page.bucket == bucket.key.bucket);
            let number = bucket.page_after(kind, after.map(|page| page.number))?;
            Some(PageId::of_bucket(kind, bucket.key, 0, number))
        })
    }

    /// Takes the next record page of the cut that is not yet encoded.
    pub(crate) fn next_page_of_records(&mut self) -> Option<PageId> {
        let Ledger { buckets, context, .. } = self;
        loop {
            let next = |from| buckets.key_from(from);
            let SegmentPlace { bucket: key, slot, segment } = context.pages.bucket_of_cut(next)?;
            let bucket = buckets.get_mut(&key);
            let found = bucket.and_then(|it| it.take_pending(slot, segment, context.pages.plan()));
            context.pages.found_in(key, found.map(|(slot, segment, _)| (slot, segment)));
            if let Some((slot, _, number)) = found {
                return Some(PageId::of_bucket(PageKind::Records, key, slot, number));
            }
        }
    }
}

impl Bucket {
    /// Takes the next pending record page, from a slot and segment on. Returns its slot, segment
    /// and number.
    fn take_pending(
        &mut self,
        slot: u16,
        segment: u64,
        plan: CutStatus<'_>,
    ) -> Option<(u16, u64, u64)> {
        if self.is_forgotten() {
            return None;
        }
        self.holds.slots.iter_mut_from(slot).find_map(|(number, records)| {
            let from = if number == slot { segment } else { 0 };
            let (segment, page) = records.take_pending(from, plan)?;
            Some((number, segment, page))
        })
    }

    /// Returns the number of the next page of `kind`, which is any of a bucket but `Records`.
    fn page_after(&self, kind: PageKind, after: Option<u64>) -> Option<u64> {
        let next = after.map_or(0, |number| number.saturating_add(1));
        if kind == PageKind::Bucket {
            after.is_none().then_some(0)
        } else if kind == PageKind::FiledUnits {
            (next < self.pages_of_filed_units()).then_some(next)
        } else if kind == PageKind::Pairs {
            let first = u16::try_from(next.checked_mul(PAIRS_PER_PAGE.into())?).ok()?;
            let (peer, _) = self.stock.pairs().range(BucketId(first)..).next()?;
            Some(u64::from(peer.0 / PAIRS_PER_PAGE))
        } else {
            let first = u16::try_from(next.checked_mul(WATERMARKS_PER_PAGE.into())?).ok()?;
            let (slot, _) = self.holds.slots.watermarks.range(first..).next()?;
            Some(u64::from(slot / WATERMARKS_PER_PAGE))
        }
    }
}
