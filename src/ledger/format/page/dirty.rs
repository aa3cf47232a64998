//! Tracks the dirty pages of both checkpoint databases, and the cut in progress.
//!
//! Record pages are numerous, so their dirty bits are in `holds/slot/marks.rs` and only their
//! buckets are listed here. All other pages, and deleted record pages, are listed individually.
//!
//! A cut contains each page as it was when the cut began, because writers call
//! [`DirtyPages::touch`] or its equivalent before a change. Writing a page to one database leaves
//! it dirty for the other. The cost of beginning a cut does not depend on the number of pages.

use std::collections::BTreeSet;

use super::set::PageSet;
use super::{PageId, PageKind};
use crate::{BucketId, BucketRef, ItemNumber, PageKey, ShardId, Turn};

/// A page's name and its bytes, or `None` if the page was deleted.
pub(crate) type CutPage = (PageKey, Option<Vec<u8>>);

/// The arrays are indexed by [`Turn`].
#[derive(Debug, Default)]
pub(crate) struct DirtyPages {
    /// Counts the cuts. A segment's bits belong to one epoch.
    pub(crate) epoch: u32,
    /// Dirty pages. Record pages appear only if deleted.
    dirty: [PageSet; 2],
    /// Buckets that may have dirty record pages.
    buckets: [BTreeSet<BucketRef>; 2],
    /// An upper bound on the number of dirty record pages.
    records: [u64; 2],
    /// The epoch and turn of failed cuts to which segment bits may still refer.
    failed: Vec<(u32, Turn)>,
    /// Whether the next cut must be whole because the last whole cut failed.
    owed: [bool; 2],
    cut: Option<ActiveCut>,
}

#[derive(Debug)]
struct ActiveCut {
    turn: Turn,
    /// Dirty pages not yet encoded. In a whole cut, only the deleted ones matter.
    pending: PageSet,
    /// Pages that were encoded and are dirty again if the cut is not durable.
    encoded: Vec<PageId>,
    /// Record pages that were gone when the cut began and exist again.
    revived: BTreeSet<PageId>,
    ready: Vec<CutPage>,
    /// The progress of a whole cut.
    walk: Option<FullScan>,
    /// Buckets that may have pending record pages.
    buckets: BTreeSet<BucketRef>,
    records: u64,
    at: SegmentPlace,
    records_done: bool,
}

/// The place of a record page.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SegmentPlace {
    pub(crate) bucket: BucketRef,
    pub(crate) slot: u16,
    pub(crate) segment: u64,
}

/// The cursor of a whole cut. Listing all pages up front would take too long.
#[derive(Debug, Default)]
struct FullScan {
    /// The last page visited.
    at: Option<PageId>,
    /// Pages after `at` that writes have already encoded.
    ahead: BTreeSet<PageId>,
    done: bool,
}

/// The state that a segment needs to update its dirty bits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CutStatus<'a> {
    /// The cut begun last.
    pub(crate) epoch: u32,
    /// The turn of the cut in progress, and whether it is whole.
    pub(crate) cut: Option<(Turn, bool)>,
    failed: &'a [(u32, Turn)],
}

impl CutStatus<'_> {
    pub(crate) fn has_failed(&self, epoch: u32) -> bool {
        self.failed.iter().any(|failed| failed.0 == epoch)
    }
}

impl ActiveCut {
    /// Claims a page that is about to change. Returns whether the cut still needs its old content.
    fn claims(&mut self, page: PageId) -> bool {
        match &mut self.walk {
            None => self.pending.remove(&page),
            Some(walk) => {
                let ahead = !walk.done && walk.at.is_none_or(|at| page > at);
                ahead && walk.ahead.insert(page)
            }
        }
    }
}

impl DirtyPages {
    pub(crate) fn new() -> DirtyPages {
        DirtyPages { epoch: 1, ..DirtyPages::default() }
    }

    /// Marks a page dirty, before it changes. `encode` returns the old content. Not for record
    /// pages.
    pub(crate) fn touch(&mut self, page: PageId, encode: impl FnOnce() -> Option<Vec<u8>>) {
        if let Some(cut) = &mut self.cut
            && cut.claims(page)
        {
            cut.encoded.push(page);
            cut.ready.push((page.key(), encode()));
        }
        for dirty in &mut self.dirty {
            dirty.insert(page);
        }
    }

    // Record pages.

    pub(crate) fn plan(&self) -> CutStatus<'_> {
        let cut = self.cut.as_ref().map(|cut| (cut.turn, cut.walk.is_some()));
        CutStatus { epoch: self.epoch, cut, failed: &self.failed }
    }

    /// Registers a bucket that is about to have dirty record pages.
    pub(crate) fn track_bucket(&mut self, bucket: BucketRef) {
        for buckets in &mut self.buckets {
            buckets.insert(bucket);
        }
    }

    /// Adds the old content of a record page to the cut.
    pub(crate) fn claimed(&mut self, page: PageId, bytes: Option<Vec<u8>>) {
        if let Some(cut) = &mut self.cut {
            cut.ready.push((page.key(), bytes));
        }
    }

    /// Counts a newly dirty record page for each database in `marked`.
    pub(crate) fn count(&mut self, marked: [bool; 2]) {
        for (records, marked) in self.records.iter_mut().zip(marked) {
            *records = records.saturating_add(u64::from(marked));
        }
    }

    /// Notes that a record page is created or recreated.
    pub(crate) fn mark_created(&mut self, page: PageId) {
        if let Some(cut) = &mut self.cut
            && !(cut.pending.is_empty() && cut.encoded.is_empty())
        {
            if cut.pending.contains(&page) && cut.claims(page) {
                cut.ready.push((page.key(), None));
            }
            cut.revived.insert(page);
        }
        for dirty in &mut self.dirty {
            dirty.remove(&page);
        }
    }

    pub(crate) fn mark_deleted(&mut self, page: PageId) {
        for dirty in &mut self.dirty {
            dirty.insert(page);
        }
    }

    /// Returns the bucket, slot and segment at which the search for record pages resumes. `next`
    /// returns the ledger's first bucket from a key on.
    pub(crate) fn bucket_of_cut(
        &mut self,
        next: impl Fn(BucketRef) -> Option<BucketRef>,
    ) -> Option<SegmentPlace> {
        let cut = self.cut.as_mut().filter(|cut| !cut.records_done)?;
        let from = cut.at.bucket;
        let bucket = match cut.walk {
            Some(_) => next(from),
            None => cut.buckets.range(from..).next().copied(),
        };
        match bucket {
            Some(bucket) if bucket == cut.at.bucket => {}
            Some(bucket) => cut.at = SegmentPlace { bucket, slot: 0, segment: 0 },
            None => {
                cut.records_done = true;
                return None;
            }
        }
        Some(cut.at)
    }

    /// Moves the cursor to `at`, or to the next bucket if `at` is `None`.
    pub(crate) fn found_in(&mut self, bucket: BucketRef, at: Option<(u16, u64)>) {
        let Some(cut) = &mut self.cut else { return };
        match (at, after(bucket)) {
            (Some((slot, segment)), _) => cut.at = SegmentPlace { bucket, slot, segment },
            (None, Some(next)) => cut.at = SegmentPlace { bucket: next, slot: 0, segment: 0 },
            (None, None) => cut.records_done = true,
        }
    }

    // The cut.

    /// Begins a cut of the pages dirty for `turn`, or of all pages if `whole`.
    pub(crate) fn begin(&mut self, turn: Turn, whole: bool) {
        self.end(false);
        let pending = std::mem::take(&mut self.dirty[turn as usize]);
        let whole = std::mem::take(&mut self.owed[turn as usize]) || whole;
        self.cut = Some(ActiveCut {
            turn,
            pending,
            encoded: Vec::new(),
            revived: BTreeSet::new(),
            ready: Vec::new(),
            walk: whole.then(FullScan::default),
            buckets: std::mem::take(&mut self.buckets[turn as usize]),
            records: std::mem::take(&mut self.records[turn as usize]),
            at: SegmentPlace::default(),
            records_done: false,
        });
        self.epoch = self.epoch.wrapping_add(1).max(1);
    }

    /// Takes the pages that writes have encoded.
    pub(crate) fn take_ready(&mut self) -> Vec<CutPage> {
        self.cut.as_mut().map(|cut| std::mem::take(&mut cut.ready)).unwrap_or_default()
    }

    /// Returns the cursor of an unfinished whole cut.
    pub(crate) fn walking(&self) -> Option<Option<PageId>> {
        let walk = self.cut.as_ref()?.walk.as_ref()?;
        (!walk.done).then_some(walk.at)
    }

    /// Advances a whole cut to `next`, the next existing page, or to a deleted page before it.
    /// Returns that page, unless a write has already encoded it or the scan is complete.
    pub(crate) fn walk_to(&mut self, next: Option<PageId>) -> Option<PageId> {
        let ActiveCut { pending, walk: Some(walk), .. } = self.cut.as_mut()? else { return None };
        let Some(page) = next.into_iter().chain(pending.first()).min() else {
            walk.done = true;
            return None;
        };
        pending.remove(&page);
        walk.at = Some(page);
        (!walk.ahead.remove(&page)).then_some(page)
    }

    /// Takes the next page of the cut that is not yet encoded.
    pub(crate) fn next_pending(&mut self) -> Option<PageId> {
        self.cut.as_mut()?.pending.pop_first()
    }

    /// Remembers an encoded page in case the cut fails.
    pub(crate) fn encoded(&mut self, page: PageId, exists: bool) {
        // Existing record pages have their own bits. A failed whole cut is followed by another,
        // which finds all existing pages.
        if let Some(cut) = &mut self.cut
            && !(exists && (cut.walk.is_some() || page.kind == PageKind::Records))
        {
            cut.encoded.push(page);
        }
    }

    /// Ends the cut. Unless `durable`, its pages become dirty again.
    pub(crate) fn end(&mut self, durable: bool) {
        let Some(mut cut) = self.cut.take() else { return };
        let turn = cut.turn as usize;
        let walked = cut.walk.as_ref().is_none_or(|walk| walk.done);
        if durable && walked && cut.records_done {
            // Every segment with pages in an earlier cut of this turn has caught up.
            self.failed.retain(|failed| failed.1 != cut.turn);
        } else {
            self.owed[turn] |= cut.walk.is_some();
            self.buckets[turn].append(&mut cut.buckets);
            self.records[turn] = self.records[turn].saturating_add(cut.records);
            if !durable {
                self.failed.push((self.epoch, cut.turn));
                let again = cut.encoded.iter().filter(|page| !cut.revived.contains(page));
                again.for_each(|page| self.dirty[turn].insert(*page));
            }
        }
        while let Some(page) = cut.pending.pop_first() {
            if !cut.revived.contains(&page) {
                self.dirty[turn].insert(page);
            }
        }
    }

    /// Returns an upper bound on the pages of the next checkpoint.
    pub(crate) fn dirty_count(&self) -> u64 {
        let dirty = self.dirty.iter().zip(self.records);
        dirty.map(|(pages, records)| records.saturating_add(pages.len() as u64)).max().unwrap_or(0)
    }
}

/// Returns the smallest key greater than `bucket`.
fn after(bucket: BucketRef) -> Option<BucketRef> {
    let BucketRef { home, item, bucket } = bucket;
    let next = bucket.0.checked_add(1).map(|next| (home.0, item.0, next));
    let next = next.or_else(|| item.0.checked_add(1).map(|next| (home.0, next, 0)));
    let (home, item, bucket) = next.or_else(|| Some((home.0.checked_add(1)?, 0, 0)))?;
    Some(BucketRef { home: ShardId(home), item: ItemNumber(item), bucket: BucketId(bucket) })
}
