//! Rebuilds a ledger from its pages.
//!
//! Any input yields a ledger or an error, never a panic. Derived state and the digest are
//! recomputed, and counters are verified against the records.

use super::digest::DigestSum;
use super::dirty::DirtyPages;
use super::varint::VarintReader;
use super::{PAGE_VERSION, PageId, PageKind, tagged, value};
use crate::holds::bucket::pages::{PAIRS_PER_PAGE, WATERMARKS_PER_PAGE, watermark_hash};
use crate::holds::bucket::watermarks::EMPTY_SLOTS;
use crate::holds::bucket::{Bucket, PlaceInRegion};
use crate::holds::item::{ADJUSTMENTS_PER_PAGE, AdjustmentRecord, ItemRecord, StoredItem};
use crate::shop::seats::plan::SectionRecord;
use crate::shop::shelf::Shelf;
use crate::stock::{StockCounters, TransferCounters};
use crate::{
    BucketId, BucketRef, Ledger, LedgerMeta, LoadError, PageKey, RegionOrdinal, Rule,
    SchemaVersion, Settings, ShardId,
};

fn error<T>(what: impl Into<String>) -> Result<T, LoadError> {
    Err(LoadError(what.into()))
}

/// Builds a ledger from pages in key order. A key begins with its kind, so items and buckets
/// precede the pages that need them.
pub struct PageLoader {
    last: PageKey,
    /// The slot of the last record, as its first page, and the record's placement time.
    newest: (PageId, u64),
    ledger: Ledger,
    meta: Option<LedgerMeta>,
    sections: Vec<(PageId, SectionRecord)>,
}

impl Ledger {
    /// Rebuilds a ledger from all its pages, in any order. Its digest is computed from the records;
    /// the caller compares it with the header's.
    ///
    /// # Errors
    ///
    /// [`LoadError`] when a page does not decode, is named wrongly, or contradicts another, and
    /// when there are none.
    pub fn load(
        shard: ShardId,
        settings: Settings,
        pages: impl Iterator<Item = (PageKey, Vec<u8>)>,
    ) -> Result<Ledger, LoadError> {
        let mut pages: Vec<_> = pages.collect();
        pages.sort_unstable();
        let mut loader = PageLoader::new(shard, settings);
        pages.into_iter().try_for_each(|(key, bytes)| loader.add(key, &bytes))?;
        loader.finish()
    }
}

impl PageLoader {
    pub fn new(shard: ShardId, settings: Settings) -> PageLoader {
        let mut ledger = Ledger::new(shard, settings);
        ledger.context.pages = DirtyPages::new();
        ledger.context.digest = DigestSum::default();
        PageLoader {
            ledger,
            meta: None,
            last: PageKey(Vec::new()),
            newest: (PageId::META, 0),
            sections: Vec::new(),
        }
    }

    /// Loads the next page. After an error, the loader must be dropped.
    pub fn add(&mut self, key: PageKey, bytes: &[u8]) -> Result<(), LoadError> {
        let Some(page) = PageId::parse(&key.0) else { return error("a page has no valid name") };
        if key <= self.last {
            return error(format!("two pages have the name {page:?}, or it is out of order"));
        }
        self.last = key;
        self.load_page(page, bytes)
    }

    fn load_page(&mut self, page: PageId, bytes: &[u8]) -> Result<(), LoadError> {
        let invalid = || LoadError(format!("the page {page:?} is not valid"));
        let body = bytes.strip_prefix(&[PAGE_VERSION]).ok_or_else(invalid)?;
        let Ledger {
            roster,
            schema,
            recoveries,
            revisions,
            rules_version,
            last_change,
            calendar_offset,
            limits,
            home_rule,
            access,
            volumes,
            context,
            ..
        } = &mut self.ledger;
        let loaded = match page.kind {
            PageKind::Meta => {
                self.meta = value::decode(body).filter(|_| page == PageId::META);
                self.meta.as_ref().map(|_| ())
            }
            PageKind::Item => self.load_item(page, body),
            PageKind::Adjustments => self.load_adjustments(page, body),
            PageKind::Bucket => self.load_bucket(page, body),
            PageKind::Pairs => self.load_pairs(page, body),
            PageKind::Watermarks => self.load_watermarks(page, body),
            PageKind::Records => self.load_records(page, body),
            PageKind::FiledUnits => self.load_filed_units(page, body),
            PageKind::Section => {
                SectionRecord::decode(body).map(|it| self.sections.push((page, it)))
            }
            PageKind::Draw => self.ledger.load_draw(page, body),
            PageKind::Roster => roster.load(page, body, context, |roster| roster.revision > 0),
            PageKind::Schema => {
                schema.load(page, body, context, |read| *read > SchemaVersion::FIRST)
            }
            PageKind::Recoveries => {
                recoveries.load(page, body, context, |times| times.is_sorted() && !times.is_empty())
            }
            PageKind::Revisions => revisions.load(page, body, context, |_| true),
            PageKind::RulesVersion => {
                rules_version.load(page, body, context, |read| *read > SchemaVersion::FIRST)
            }
            PageKind::LastChange => last_change.load(page, body, context, |_| true),
            PageKind::Calendar => calendar_offset.load(page, body, context, |_| true),
            PageKind::Limits => limits.load(page, body, context, |_| true),
            PageKind::Homes => home_rule.load(page, body, context, |rule| !rule.is_implied()),
            PageKind::History | PageKind::Volumes => volumes.load(page, body, context),
            PageKind::Links => self.ledger.load_links(page, body),
            PageKind::Access => access.header.load(page, body, context, |_| true),
            PageKind::Tokens => access.tokens.load(page, body, context),
            PageKind::Tenants => access.tenants.load(page, body, context),
            PageKind::Removals => access.removals.load(page, body, context),
            PageKind::Actions => access.actions.load(page, body, context),
            PageKind::Webhooks => self.ledger.webhooks.load(page, body, &mut self.ledger.context),
        };
        loaded.ok_or_else(invalid)
    }

    fn load_item(&mut self, page: PageId, body: &[u8]) -> Option<()> {
        let key = page.item_ref();
        if page != PageId::of_item(PageKind::Item, key, 0) {
            return None;
        }
        let record = ItemRecord::decode(body)?;
        // A recreated item may have taken over the name.
        if !record.retired
            && self.ledger.names.get(&record.name).is_none_or(|bound| bound.item < key.item)
        {
            self.ledger.names.insert(&record.name, key);
        }
        let mut item = StoredItem::new(record);
        let context = &mut self.ledger.context;
        item.digest_share = context.hash(page, |out| item.record.encode(out));
        context.digest.replace(0, item.digest_share);
        self.ledger.items.insert(key, item);
        self.ledger.share_terms(key);
        Some(())
    }

    fn load_adjustments(&mut self, page: PageId, body: &[u8]) -> Option<()> {
        let key = page.item_ref();
        if page != PageId::of_item(PageKind::Adjustments, key, page.number) {
            return None;
        }
        let Ledger { items, context, .. } = &mut self.ledger;
        let item = items.get_mut(&key)?;
        // A copy has receipts of manual transfers, but no counter to bound them.
        let next = item.record.home.as_ref().map(|home| home.next_adjustment);
        let mut reader = VarintReader::new(body);
        while !reader.is_done() {
            let place = reader.u64().filter(|place| *place < ADJUSTMENTS_PER_PAGE)?;
            let number = page.number.checked_mul(ADJUSTMENTS_PER_PAGE)?.checked_add(place)?;
            let bytes = reader.bytes()?;
            let receipt = AdjustmentRecord::decode(bytes)?;
            // The digest covers these bytes, so encoding the receipt again must reproduce them.
            let mut again = Vec::new();
            receipt.encode(&mut again);
            if again != bytes {
                return None;
            }
            let name = PageId::of_item(PageKind::Adjustments, key, number);
            context.add_to_digest(name, |out| out.extend_from_slice(bytes));
            let beyond = next.is_some_and(|next| number >= next);
            let is_duplicate =
                receipt.is_receipt() && item.keys.insert(receipt.index_key(), number).is_some();
            if beyond || is_duplicate {
                return None;
            }
            if item.adjustments.insert(number, receipt).is_some() {
                return None;
            }
        }
        Some(())
    }

    fn load_bucket(&mut self, page: PageId, body: &[u8]) -> Option<()> {
        let key = page.bucket_ref();
        if page != PageId::of_bucket(PageKind::Bucket, key, 0, 0) {
            return None;
        }
        let mut reader = VarintReader::new(body);
        let mut small = || u16::try_from(reader.u64()?).ok();
        let region = RegionOrdinal(small()?);
        let place = PlaceInRegion { position: small()?, buckets: small()? };
        let mut bucket = Bucket::new(key, region, place, StockCounters::decode(&mut reader)?);
        if !reader.is_done() {
            tagged::decode::<Shelf>(reader.rest())?.load_into(&mut bucket);
        }
        if place.position >= place.buckets {
            return None;
        }
        let context = &mut self.ledger.context;
        let item = self.ledger.items.get(&key.item_ref());
        bucket.tenant_hash = item.map_or(0, |it| context.tenant_hash(&it.record.name.tenant));
        bucket.digest_share = context.hash(page, |out| bucket.encode(out));
        context.digest.replace(0, bucket.digest_share);
        self.ledger.buckets.insert(bucket);
        Some(())
    }

    fn load_pairs(&mut self, page: PageId, body: &[u8]) -> Option<()> {
        let key = page.bucket_ref();
        if page != PageId::of_bucket(PageKind::Pairs, key, 0, page.number) {
            return None;
        }
        let Ledger { buckets, context, .. } = &mut self.ledger;
        let bucket = buckets.get_mut(&key)?;
        let mut reader = VarintReader::new(body);
        while !reader.is_done() {
            let peer = u16::try_from(reader.u64()?).ok()?;
            let pair = TransferCounters::decode(&mut reader)?;
            if u64::from(peer / PAIRS_PER_PAGE) != page.number {
                return None;
            }
            bucket.stock.load_pair(BucketId(peer), pair)?;
            let name = PageId::of_bucket(PageKind::Pairs, key, 0, u64::from(peer));
            context.add_to_digest(name, |out| pair.encode(out));
        }
        Some(())
    }

    fn load_watermarks(&mut self, page: PageId, body: &[u8]) -> Option<()> {
        let key = page.bucket_ref();
        if page != PageId::of_bucket(PageKind::Watermarks, key, 0, page.number) {
            return None;
        }
        let Ledger { buckets, context, .. } = &mut self.ledger;
        let bucket = buckets.get_mut(&key)?;
        let mut reader = VarintReader::new(body);
        while !reader.is_done() {
            let number = u16::try_from(reader.u64()?).ok()?;
            let watermark = reader.u64().filter(|watermark| *watermark > 1)?;
            let slots = &mut bucket.holds.slots;
            let is_shared = number == EMPTY_SLOTS;
            let is_valid = (is_shared || number < context.settings.slots)
                && u64::from(number / WATERMARKS_PER_PAGE) == page.number;
            if !is_valid || slots.watermarks.insert(number, watermark).is_some() {
                return None;
            }
            let name = PageId::of_bucket(PageKind::Watermarks, key, number, 0);
            let hash = watermark_hash(name, watermark, context);
            context.digest.replace(0, hash);
        }
        Some(())
    }

    fn load_records(&mut self, page: PageId, body: &[u8]) -> Option<()> {
        let key = page.bucket_ref();
        let Ledger { buckets, context, .. } = &mut self.ledger;
        let slot = PageId { number: 0, ..page };
        if self.newest.0 != slot {
            self.newest = (slot, 0);
        }
        buckets.get_mut(&key)?.load(page.slot, page.number, body, &mut self.newest.1, context)
    }

    fn load_filed_units(&mut self, page: PageId, body: &[u8]) -> Option<()> {
        let Ledger { buckets, context, .. } = &mut self.ledger;
        buckets.get_mut(&page.bucket_ref())?.load_filed_units(page, body, context)
    }

    /// Checks the pages against each other and returns the ledger.
    pub fn finish(mut self) -> Result<Ledger, LoadError> {
        let Some(meta) = self.meta else { return error("there is no meta page") };
        let ledger = &mut self.ledger;
        let settings = &ledger.context.settings;
        let ours = (ledger.context.shard, settings.shards, settings.slots);
        if (meta.shard, meta.shards, meta.slots) != ours {
            return error("the pages belong to another shard or have different settings");
        }
        ledger.context.now = meta.now;
        ledger.context.calendar_offset_ms = *ledger.calendar_offset.get();
        ledger.context.carts.owing.values_mut().for_each(|since| *since = meta.now);
        ledger.context.index = meta.index;
        ledger.context.retains_sales_alone = ledger.follows(Rule::SalesAreRetainedAlone);
        ledger.next_item = meta.next_item;
        let hash = ledger.context.hash(PageId::META, |out| value::encode(&meta, out));
        ledger.context.digest.replace_other(0, hash);
        ledger.meta_digest_share = hash;
        free_names(ledger);
        for (key, item) in ledger.items.iter() {
            let home = ledger.homes().of_item(&item.record.name.tenant, key.home);
            if home == ledger.context.shard && key.item.0 >= meta.next_item {
                return error(format!("item {} has a number that was never assigned", key.item));
            }
            if item.record.home.is_some() != (home == ledger.context.shard) {
                return error(format!(
                    "the record of item {} contradicts its home shard",
                    key.item
                ));
            }
        }
        ledger.items.iter().for_each(|(key, item)| ledger.context.paused_items.note(key, item));
        let items_with_duties = ledger.items.iter().filter(|(_, item)| item.has_duties());
        ledger.context.items_with_duties = items_with_duties.map(|(key, _)| key).collect();
        ledger.context.may_have_cancelled_items =
            ledger.items.iter().any(|(_, item)| item.is_cancelled());
        ledger.schedule_window_events();
        earmark(ledger);
        ledger.load_halls(self.sections)?;
        let keys: Vec<BucketRef> = ledger.buckets.values().map(|bucket| bucket.key).collect();
        for key in keys {
            check_bucket(ledger, key)?;
            ledger.schedule_forgetting(key);
        }
        ledger.schedule_loaded_lists();
        ledger.context.swept = 0;
        ledger.load_order_books();
        ledger.load_totals();
        ledger.load_pools();
        ledger.load_claim_queues();
        ledger.expect_next_entry();
        Ok(self.ledger)
    }
}

/// A recreated item took its name for good, even if it was deleted before the older copy was
/// erased.
fn free_names(ledger: &mut Ledger) {
    let Ledger { items, names, .. } = ledger;
    for (key, StoredItem { record, .. }) in items.iter().filter(|(_, it)| it.record.retired) {
        let older =
            names.get(&record.name).filter(|it| it.item < key.item).and_then(|it| items.get(it));
        let took_name = older.is_some_and(|it| it.record.created_at <= record.created_at);
        if took_name {
            names.remove(&record.name);
        }
    }
}

/// Restores earmarks and the set of buckets with duties.
fn earmark(ledger: &mut Ledger) {
    let Ledger { items, buckets, context, .. } = ledger;
    for bucket in buckets.values_mut() {
        let key = bucket.key;
        let Some(item) = items.get(&key.item_ref()) else { continue };
        if bucket.has_duties(item) {
            context.unsettled.insert(key);
        }
        let Some(home) = item.record.home.as_ref().filter(|_| key.bucket.0 == 0) else { continue };
        bucket.stock.set_earmark(home.lowering.as_ref().map_or(0, |lowering| lowering.units));
    }
}

/// Verifies a bucket's counters against its records. Broken conservation is not damage: the item is
/// already paused, and a ledger must always load its own pages. Also sets `forget_from`, so the
/// first clean-up does not rescan every kept sale.
fn check_bucket(ledger: &mut Ledger, key: BucketRef) -> Result<(), LoadError> {
    let Ledger { items, buckets, .. } = ledger;
    let Some(bucket) = buckets.get_mut(&key) else { return Ok(()) };
    if !items.contains_key(&key.item_ref()) {
        return error(format!("the bucket {key:?} belongs to no item"));
    }
    let mut held = 0_u64;
    let mut sold = bucket.stock.sold_forgotten();
    for (_, slot) in bucket.holds.allocated().into_iter().flat_map(|it| it.slots.iter_mut_from(0)) {
        held = held.saturating_add(slot.units.held);
        sold = sold.saturating_add(slot.units.sold);
        slot.first_receipt();
        slot.first_sale();
    }
    let counted = held == bucket.stock.held() && sold == bucket.stock.sold() && !bucket.fault;
    if !counted {
        return error(format!("the counters of {key:?} do not match its holds"));
    }
    Ok(())
}
