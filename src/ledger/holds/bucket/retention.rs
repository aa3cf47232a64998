//! Clean-up driven by time: sweeps due holds, forgets old records and erases deleted items.
//!
//! Each entry does a bounded amount, oldest first, determined only by the state and the entry.
//! Reads do not depend on the progress, except that forgotten keys become unknown.
//! `generations.rs` forgets a bucket's records by the hour of their placement, and `retained.rs`
//! has the records that outlive their hour.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::generations::Stage;
use super::pages::{PAIRS_PER_PAGE, WATERMARKS_PER_PAGE, watermark_hash};
use super::{Bucket, HOUR_MS};
use crate::context::{LedgerContext, reschedule};
use crate::format::page::{PageId, PageKind};
use crate::holds::hold::transitions::HoldRef;
use crate::holds::item::StoredItem;
use crate::holds::record::RecordStatus;
use crate::holds::record::order_parts::PayBy;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::shop::cart::index::CartShare;
use crate::{BucketRef, ItemName, ItemRef, Ledger, NameRef, RecordAddress, Rule, UnixMs};

/// How long an item's records are kept after the hour of their placement, in ms.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retention {
    receipts_ms: u64,
    sales_ms: u64,
    /// As `sales_ms`, but finite in a hall too.
    keys_ms: u64,
    /// The item is deleted: nothing is kept.
    pub(super) retired: bool,
    /// The time until which a deleted item's empty buckets are kept.
    erase_after: u64,
    /// Whether a returned cart is kept like a sale, because its lines may be sold.
    pub(super) keeps_carts: bool,
    /// Whether every returned hold is kept like a sale, and each sale keeps its returns' keys.
    pub(super) keeps_returns: bool,
    /// Whether a sale leaves its units to its buyer's count (`filed_units.rs`).
    pub(super) counts_sales: bool,
}

/// The record part with the ledger time until which a record is kept. A sale gets it when it ships
/// or comes back near the end of its retention, and a key with a late or a final verdict.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct KeptUntil(pub(crate) u64);

impl RecordPart for KeptUntil {
    const TAG: PartTag = PartTag::KeptUntil;
}

impl Retention {
    /// Returns the moment from which a generation's records are forgotten.
    pub(super) fn end_of(&self, hour: u64, stage: Stage) -> u64 {
        let end_of_hour = hour.saturating_add(1).saturating_mul(HOUR_MS);
        let kept_ms = match stage {
            Stage::Receipts => self.receipts_ms,
            Stage::Sales => self.sales_ms,
        };
        end_of_hour.saturating_add(kept_ms)
    }
}

/// Returns the bucket with the earliest timer, if that timer has run out.
#[inline]
fn first_elapsed(timers: &BTreeSet<(u64, BucketRef)>, now: UnixMs) -> Option<BucketRef> {
    let &(at, bucket) = timers.first()?;
    (at <= now.0).then_some(bucket)
}

impl Ledger {
    /// Sweeps due holds across all buckets, earliest first. Local lines follow their carts.
    pub(crate) fn sweep_due(&mut self) {
        while self.context.swept < self.context.settings.sweep_max && self.may_sweep_lines() {
            let Some(key) = first_elapsed(&self.context.due, self.context.now) else { return };
            let Some(bucket) = self.buckets.get_mut(&key) else { return };
            if !bucket.sweep_first(&mut self.context) {
                return;
            }
            self.settle_carts();
        }
    }

    /// Forgets records past their retention, within the entry's budget.
    pub(crate) fn forget_old(&mut self) {
        let mut budget = self.context.budget.forgotten_records as usize;
        while budget > 0 {
            let Some(key) = first_elapsed(&self.context.forget, self.context.settled()) else {
                return;
            };
            let retention = self.retention(key.item_ref());
            let rule = self.retain_rule(key);
            let tells_orders = retention.retired && self.follows(Rule::ErasedLineTellsOrder);
            let Some(bucket) = self.buckets.get_mut(&key) else { return };
            self.context.erased_lines = tells_orders.then(Vec::new);
            let mut done = bucket.forget_some(retention, rule, budget, &mut self.context);
            if !retention.counts_sales {
                let left = budget.saturating_sub(done);
                done = done.saturating_add(bucket.drop_filed_units(left, &mut self.context));
            }
            budget = budget.saturating_sub(done.max(1));
            let may_erase = retention.retired && retention.erase_after <= self.context.settled().0;
            let is_empty = bucket.is_forgotten() && !bucket.has_filed_units();
            for line in self.context.erased_lines.take().into_iter().flatten() {
                let item = self.items.get(&key.item_ref());
                let name = item.map(|it| it.record.name.item.clone()).unwrap_or_default();
                self.note_erased_line(&name, &line);
            }
            if may_erase && is_empty {
                budget = budget.saturating_sub(self.erase_bucket(key, budget));
            }
            self.schedule_forgetting(key);
        }
    }

    /// Returns whether the last entry has left records that are past their retention.
    pub fn has_records_to_forget(&self) -> bool {
        first_elapsed(&self.context.forget, self.context.settled()).is_some()
    }

    /// Counts the sales that are past a retention of `sold_ms` at `now`. Visits every bucket that
    /// has records.
    pub fn sales_older_than(&self, sold_ms: u64, now: UnixMs) -> u64 {
        let mut count = 0_u64;
        for (_, key) in &self.context.forget {
            let Some(bucket) = self.buckets.get(key) else { continue };
            let retention = self.retention_of(key.item_ref(), sold_ms);
            if retention.retired {
                continue;
            }
            for (&hour, &sales) in bucket.holds.sales.iter() {
                if !bucket.is_over(hour, Stage::Sales, retention, now, &self.context) {
                    break;
                }
                count = count.saturating_add(sales);
            }
        }
        count
    }

    /// Counts the sales that are retained beyond their retention. Visits each of them.
    pub fn sales_beyond_retention(&self) -> u64 {
        let mut count = 0_usize;
        for bucket in self.buckets.values().filter(|it| it.holds.counts.retained > 0) {
            let retention = self.retention(bucket.key.item_ref());
            let is_over = |at: u64| retention.end_of(at / HOUR_MS, Stage::Sales) <= self.now().0;
            for (_, slot) in bucket.holds.slots.iter() {
                let old = slot.summaries_from(0).take_while(|(_, it)| is_over(it.placed_at));
                let sales = old.filter(|(_, it)| it.status == RecordStatus::Sold);
                count = count.saturating_add(sales.count());
            }
        }
        count as u64
    }

    /// Iterates over the items whose limit would count a buyer's sales for less time than now.
    pub fn limits_shortened_by(&self, sold_ms: u64) -> impl Iterator<Item = &ItemName> {
        self.items.iter().filter_map(move |(key, item)| {
            let has_limit = item.rules.limit.is_some();
            if !has_limit || self.follows(Rule::LimitOutlastsRetention) {
                return None;
            }
            let new = self.retention_of(key, sold_ms);
            let is_shortened = !new.retired && new.sales_ms < self.retention(key).sales_ms;
            is_shortened.then_some(&item.record.name)
        })
    }

    /// Iterates over the items with unshipped sales that a retention of `sold_ms` ends at `now`.
    pub fn unshipped_older_than(
        &self,
        sold_ms: u64,
        now: UnixMs,
    ) -> impl Iterator<Item = &ItemName> {
        self.context.forget.iter().filter_map(move |(_, key)| {
            let bucket = self.buckets.get(key)?;
            if !bucket.has_stock() || bucket.is_on_tracked_shelf() || self.reports_parcels(bucket) {
                return None;
            }
            let hour = *bucket.holds.unshipped.first_key()?;
            let item = self.live_item(key.item_ref()).filter(|item| item.ships())?;
            let end = self.retention_of(key.item_ref(), sold_ms).end_of(hour, Stage::Sales);
            (end <= now.0).then_some(&item.record.name)
        })
    }

    /// Returns whether a tracked item has an unshipped sale that is past its retention.
    pub(crate) fn has_overdue_shipment(&self) -> bool {
        self.buckets.values().filter(|it| it.is_on_tracked_shelf()).any(|bucket| {
            let Some(&hour) = bucket.holds.unshipped.first_key() else { return false };
            let retention = self.retention(bucket.key.item_ref());
            !retention.retired && retention.end_of(hour, Stage::Sales) <= self.now().0
        })
    }

    /// Returns the part that a sale needs to outlive a change by one retention of receipts.
    pub(crate) fn kept_for_retry(&self, hold: &HoldRef<'_>) -> Option<KeptUntil> {
        if !self.follows(Rule::ChangedSaleIsKeptForRetry) {
            return None;
        }
        let hour = hold.record.placed_at / HOUR_MS;
        let end = self.retention(hold.location.item).end_of(hour, Stage::Sales);
        let until = self.now().0.saturating_add(self.context.settings.receipt_retention_ms);
        let until = hold.record.parts.get().map_or(until, |KeptUntil(known)| known.max(until));
        (end < until).then_some(KeptUntil(until))
    }

    /// Keeps a record whose key has just got its verdict for one retention of sales from now.
    pub(crate) fn keep_verdict(&mut self, at: RecordAddress) {
        if !self.follows(Rule::UnsoldOrderKeepsVerdict) {
            return;
        }
        let Some(hold) = self.hold_at(at) else { return };
        let item = hold.location.item;
        let record = &hold.record;
        let kept_ms =
            self.retention(item).keys_ms.saturating_sub(hold.item.record.lifetime_ms_ever);
        let until = self.now().0.saturating_add(kept_ms);
        let is_late = self.end_of_key(item, record.placed_at) < until;
        // A book keeps every key, and a sale with this part would keep its whole hour.
        let would_keep_hour = record.confirmed > 0 && !record.is_retained();
        if hold.bucket.keeps_every_key() && (!is_late || would_keep_hour) {
            return;
        }
        self.set_parts(at, Some(&record.parts.with(&KeptUntil(until))));
    }

    /// Returns the time until which an item keeps a lasting key from the ledger time `since`.
    pub(crate) fn end_of_key(&self, item: ItemRef, since: u64) -> u64 {
        let retention = self.retention(item);
        Retention { sales_ms: retention.keys_ms, ..retention }.end_of(since / HOUR_MS, Stage::Sales)
    }

    /// Returns whether nothing keeps a record at `now`, apart from the rest of its row.
    pub(crate) fn is_past_retention(&self, hold: &HoldRef<'_>, now: UnixMs) -> bool {
        let HoldRef { location, bucket, record, .. } = hold;
        if record.status.is_live() || CartShare::of(record) != CartShare::default() {
            return false;
        }
        let is_sale_in_hall = bucket.hall.is_some() && record.confirmed > 0;
        if is_sale_in_hall || bucket.has_on_shelf(record) {
            return false;
        }
        let since =
            record.parts.get().map_or(record.placed_at, |PayBy(at)| at.max(record.placed_at));
        if now.0 < self.end_of_key(location.item, since) {
            return false;
        }
        let is_kept = record.parts.get().is_some_and(|KeptUntil(until)| now.0 < until);
        !is_kept && !self.awaits_parcel(hold)
    }

    /// Forgets one record that is not live, whatever its hour.
    pub(crate) fn forget_at(&mut self, at: RecordAddress) {
        if let Some(bucket) = self.buckets.get_mut(&at.bucket) {
            bucket.forget(at.slot, at.sequence, &mut self.context);
        }
        self.schedule_forgetting(at.bucket);
    }

    /// Returns whether this shard counts sold units of an item whose records are gone.
    pub fn has_forgotten_sales(&self, name: NameRef<'_>) -> bool {
        let Some((key, _)) = self.named(name) else { return false };
        self.buckets_of(key).any(|bucket| bucket.stock.sold_forgotten() > 0)
    }

    /// Returns whether this shard may have filed or forgotten a sale that was paid at `paid_at`.
    ///
    /// Retention counts from the placement, which precedes the payment by up to the hold's
    /// lifetime, and by the retention of receipts if the confirm was late.
    pub(crate) fn may_have_left_memory(&self, name: NameRef<'_>, paid_at: UnixMs) -> bool {
        let Some((key, item)) = self.named(name) else { return false };
        let Retention { receipts_ms, sales_ms, .. } = self.retention(key);
        let settings = &self.context.settings;
        let age_ms = self.now().0.saturating_sub(paid_at.0);
        let kept_ms = sales_ms.saturating_sub(item.record.lifetime_ms_ever);
        // Under a short retention, the whole margin would put even today's payments in doubt.
        let is_past =
            |ms: u64| age_ms >= ms.saturating_sub(settings.receipt_retention_ms).max(ms / 2);
        if is_past(kept_ms) {
            return true;
        }
        // The retention may have been raised after a bucket forgot.
        let shortest_ms = self.shortest_retention_ms().max(settings.receipt_retention_ms);
        is_past(shortest_ms)
            && self.buckets_of(key).any(|bucket| bucket.may_have_forgotten(paid_at, receipts_ms))
    }

    fn retention(&self, item: ItemRef) -> Retention {
        self.retention_of(item, self.sold_retention_ms())
    }

    fn retention_of(&self, item: ItemRef, sold_ms: u64) -> Retention {
        let settings = &self.context.settings;
        let record = self.items.get(&item).map(|item| &item.record);
        let lifetime_ms = record.map_or(0, |record| record.lifetime_ms_ever);
        // Only its hold says that a named unit is sold, so such a sale is never forgotten.
        let keeps_sales = self.hall(item).is_some();
        let own_ms = record.and_then(|it| it.definition.terms.settings.sold_retention_ms);
        let longer = settings.receipt_retention_ms.max(sold_ms).max(own_ms.unwrap_or(0));
        let period_ms = self.items.get(&item).and_then(StoredItem::limit_period_ms);
        let keys_ms = lifetime_ms.saturating_add(longer.max(period_ms.unwrap_or(0)));
        let kept_ms = settings.receipt_retention_ms;
        Retention {
            receipts_ms: lifetime_ms.saturating_add(kept_ms),
            sales_ms: if keeps_sales { u64::MAX } else { keys_ms },
            keys_ms,
            retired: record.is_none_or(|record| record.retired),
            erase_after: record.map_or(0, |record| record.erase_after.0),
            keeps_carts: self.follows(Rule::CartWithSoldLinesIsKept),
            keeps_returns: self.follows(Rule::ReturnsAreKeptLikeSales),
            counts_sales: self.counts_old_sales(item),
        }
    }

    /// Sets a bucket's timer to the end of its oldest generation's retention.
    ///
    /// The timer must equal the one that a load would compute. A stale timer uses up part of an
    /// entry's budget, so this replica would forget different records than a restarted one. Call
    /// this whenever the oldest receipts, the oldest sales or the item's lifetimes change. Adding a
    /// younger generation needs no call.
    pub(crate) fn schedule_forgetting(&mut self, key: BucketRef) {
        let at = self.time_to_forget(key);
        let Some(bucket) = self.buckets.get_mut(&key) else { return };
        if bucket.holds.forget_at != at {
            reschedule(&mut self.context.forget, key, bucket.holds.forget_at, at);
            bucket.holds.forget_at = at;
        }
    }

    /// Sets the timers of an item's buckets, after its rules or its mode have changed.
    pub(crate) fn schedule_forgetting_of(&mut self, item: ItemRef) {
        for key in Vec::from_iter(self.buckets_of(item).map(|bucket| bucket.key)) {
            self.schedule_forgetting(key);
        }
    }

    /// Sets every timer anew, after the retention of sales has changed. A bucket without a timer
    /// has no record to forget under any retention.
    pub(crate) fn reschedule_all_forgetting(&mut self) {
        let timers = std::mem::take(&mut self.context.forget).into_iter().filter_map(|(_, key)| {
            let at = self.time_to_forget(key);
            self.buckets.get_mut(&key)?.holds.forget_at = at;
            Some((at?, key))
        });
        self.context.forget = BTreeSet::from_iter(timers);
    }

    fn time_to_forget(&self, key: BucketRef) -> Option<u64> {
        let retention = self.retention(key.item_ref());
        let bucket = self.buckets.get(&key)?;
        let has_stale_counts = bucket.has_filed_units() && !retention.counts_sales;
        if has_stale_counts && !bucket.must_tell_orders {
            return Some(0);
        }
        if !retention.retired {
            let receipts = bucket.end_of_oldest(Stage::Receipts, retention, &self.context);
            let sales = bucket.end_of_oldest(Stage::Sales, retention, &self.context);
            return receipts.into_iter().chain(sales).min();
        }
        if bucket.must_tell_orders {
            return None;
        }
        if bucket.is_forgotten() {
            return Some(retention.erase_after);
        }
        // A deleted item's records go at once.
        Some(0)
    }

    /// Removes a deleted item's empty bucket, and the item with its last bucket. Removes
    /// sections and adjustments first, up to `budget` per call. Returns the budget used.
    fn erase_bucket(&mut self, key: BucketRef, budget: usize) -> usize {
        let item_key = key.item_ref();
        let Some(bucket) = self.buckets.get_mut(&key) else { return 0 };
        let mut steps = bucket.erase_sections(budget, &mut self.context);
        if bucket.hall.is_some() {
            return steps;
        }
        while let Some(number) = self.first_adjustment(item_key) {
            if steps >= budget {
                return steps;
            }
            self.set_adjustment(item_key, number, None);
            steps = steps.saturating_add(1);
        }
        self.summarise_bucket(key);
        let Some(mut bucket) = self.buckets.remove(&key) else { return steps };
        let tenant = self.items.get(&item_key).map_or("", |item| &item.record.name.tenant);
        self.context.totals.remove_bucket(&bucket, tenant);
        bucket.erase(&mut self.context);
        // An item of several buckets waits for its copies to be erased.
        let home = self.items.get(&item_key).and_then(|item| item.record.home.as_ref());
        let waits = home.is_some_and(|home| !home.copies.is_empty());
        if self.buckets_of(item_key).next().is_none() && !waits {
            self.erase_item(item_key);
        }
        steps
    }

    fn first_adjustment(&self, item: ItemRef) -> Option<u64> {
        self.items.get(&item)?.adjustments.keys().next().copied()
    }
}

impl Bucket {
    /// Returns whether the bucket has no records.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.holds.generations.is_empty()
            && self.holds.sales.is_empty()
            && self.holds.counts.retained == 0
    }

    /// Returns whether the bucket has forgotten sales, and a sale that was paid at `paid_at` may
    /// have been placed before the oldest one that it still has.
    fn may_have_forgotten(&self, paid_at: UnixMs, receipts_ms: u64) -> bool {
        if self.stock.sold_forgotten() == 0 {
            return false;
        }
        let Some(oldest_hour) = self.holds.sales.first_key() else { return true };
        paid_at.0 <= oldest_hour.saturating_mul(HOUR_MS).saturating_add(receipts_ms)
    }

    /// Removes an empty bucket from the digest, the pages and the timers.
    fn erase(&mut self, context: &mut LedgerContext) {
        self.touch(context);
        context.digest.replace(self.digest_share, 0);
        for (peer, pair) in self.stock.pairs().iter() {
            let page = peer.0 / PAIRS_PER_PAGE;
            let name = PageId::of_bucket(PageKind::Pairs, self.key, 0, u64::from(page));
            context.pages.touch(name, || self.encode_pairs(page));
            let name = PageId::of_bucket(PageKind::Pairs, self.key, 0, u64::from(peer.0));
            context.remove_from_digest(name, |out| pair.encode(out));
        }
        for (&slot, &watermark) in self.holds.slots.watermarks.iter() {
            let page = slot / WATERMARKS_PER_PAGE;
            let name = PageId::of_bucket(PageKind::Watermarks, self.key, 0, u64::from(page));
            context.pages.touch(name, || self.encode_watermarks(page));
            let name = PageId::of_bucket(PageKind::Watermarks, self.key, slot, 0);
            let hash = watermark_hash(name, watermark, context);
            context.digest.replace(hash, 0);
        }
        reschedule(&mut context.forget, self.key, self.holds.forget_at, None);
    }
}
