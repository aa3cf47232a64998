//! Clean-up driven by time: sweeps due holds, forgets old records and erases deleted items.
//!
//! Each entry does a bounded amount, oldest first, determined only by the state and the entry.
//! Reads do not depend on the progress, except that forgotten keys become unknown.
//! `retained.rs` has the records that outlive their hour.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::pages::{PAIRS_PER_PAGE, WATERMARKS_PER_PAGE, watermark_hash};
use super::retained::RetainRule;
use super::{Bucket, HOUR_MS};
use crate::compact::SmallMap;
use crate::context::{LedgerContext, reschedule};
use crate::format::page::{PageId, PageKind};
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::RecordStatus;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::planted::{Fault, planted};
use crate::shop::cart::index::CartShare;
use crate::shop::order::payment::PayBy;
use crate::{BucketRef, ItemName, ItemRef, Ledger, NameRef, RecordAddress, Rule, UnixMs};

/// How long an item's records are kept after the hour of their placement, in ms.
#[derive(Debug, Clone, Copy)]
struct Retention {
    receipts_ms: u64,
    sales_ms: u64,
    /// As `sales_ms`, but finite in a hall too.
    keys_ms: u64,
    /// The item is deleted: nothing is kept.
    retired: bool,
    /// The time until which a deleted item's empty buckets are kept.
    erase_after: u64,
    /// Whether a returned cart is kept like a sale, because its lines may be sold.
    keeps_carts: bool,
    /// Whether every returned hold is kept like a sale, and each sale keeps its returns' keys.
    keeps_returns: bool,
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
    fn over(&self, hour: u64, compacted: bool) -> u64 {
        let end = hour.saturating_add(1).saturating_mul(HOUR_MS);
        end.saturating_add(if compacted { self.sales_ms } else { self.receipts_ms })
    }
}

#[doc(hidden)]
impl Ledger {
    /// Sweeps due holds across all buckets, earliest first. Local lines follow their carts.
    pub(crate) fn sweep_due(&mut self) {
        while self.context.swept < self.context.settings.sweep_max && self.may_sweep_lines() {
            let first = self.context.due.first().copied();
            let Some((_, key)) = first.filter(|first| first.0 <= self.context.now.0) else {
                return;
            };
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
            let first = self.context.forget.first().copied();
            let Some((_, key)) = first.filter(|first| first.0 <= self.context.now.0) else {
                return;
            };
            let retention = self.retention(key.item_ref());
            let rule = self.retain_rule(key.item_ref());
            let erased_lines =
                (retention.retired && self.follows(Rule::ErasedLineTellsOrder)).then(Vec::new);
            let Some(bucket) = self.buckets.get_mut(&key) else { return };
            self.context.erased_lines = erased_lines;
            let done = bucket.forget_some((retention, rule), budget, &mut self.context);
            budget = budget.saturating_sub(done.max(1));
            let over = retention.retired && retention.erase_after <= self.context.now.0;
            let is_empty = bucket.is_forgotten();
            for line in self.context.erased_lines.take().into_iter().flatten() {
                let item = self.items.get(&key.item_ref());
                let name = item.map(|it| it.record.name.item.clone()).unwrap_or_default();
                self.note_erased_line(&name, &line);
            }
            if over && is_empty {
                budget = budget.saturating_sub(self.erase_bucket(key, budget));
            }
            self.schedule_forgetting(key);
        }
    }

    /// Returns whether the last entry has left records that are past their retention.
    pub fn has_records_to_forget(&self) -> bool {
        self.context.forget.first().is_some_and(|first| first.0 <= self.context.now.0)
    }

    /// Counts the sales that are past a retention of `sold_ms` at `now`. Visits every bucket that
    /// has records.
    pub fn sales_older_than(&self, sold_ms: u64, now: UnixMs) -> u64 {
        let of_bucket = |(_, key): &(u64, BucketRef)| {
            let retention = self.retention_of(key.item_ref(), sold_ms);
            let bucket = self.buckets.get(key).filter(|_| !retention.retired)?;
            let is_over = |(hour, _): &(&u64, &u64)| {
                bucket.end_of(**hour, true, retention, &self.context).is_some_and(|at| at <= now.0)
            };
            let hours = bucket.holds.sales.iter().take_while(is_over);
            Some(hours.map(|(_, sales)| *sales).fold(0, u64::saturating_add))
        };
        self.context.forget.iter().filter_map(of_bucket).fold(0, u64::saturating_add)
    }

    /// Iterates over the items whose limit would count a buyer's sales for less time than now.
    pub fn limits_shortened_by(&self, sold_ms: u64) -> impl Iterator<Item = &ItemName> {
        self.items.iter().filter_map(move |(key, item)| {
            let new = item.rules.limit.map(|_| self.retention_of(key, sold_ms))?;
            (!new.retired && new.sales_ms < self.retention(key).sales_ms)
                .then_some(&item.record.name)
        })
    }

    /// Iterates over the items with unshipped sales that a retention of `sold_ms` ends at `now`.
    pub fn unshipped_older_than(
        &self,
        sold_ms: u64,
        now: UnixMs,
    ) -> impl Iterator<Item = &ItemName> {
        self.context.forget.iter().filter_map(move |(_, key)| {
            let bucket =
                self.buckets.get(key).filter(|it| it.has_stock() && !it.is_on_tracked_shelf())?;
            let hour = *bucket.holds.unshipped.first_key()?;
            let key = key.item_ref();
            let item = self.live_item(key).filter(|item| item.ships())?;
            (self.retention_of(key, sold_ms).over(hour, true) <= now.0).then_some(&item.record.name)
        })
    }

    /// Returns whether a tracked item has an unshipped sale that is past its retention.
    pub(crate) fn has_overdue_shipment(&self) -> bool {
        self.buckets.values().filter(|it| it.is_on_tracked_shelf()).any(|bucket| {
            bucket.holds.unshipped.first_key().is_some_and(|hour| {
                let retention = self.retention(bucket.key.item_ref());
                !retention.retired && retention.over(*hour, true) <= self.now().0
            })
        })
    }

    /// Returns the part that a sale needs to outlive a change by one retention of receipts.
    pub(crate) fn kept_for_retry(&self, hold: &HoldRef<'_>) -> Option<KeptUntil> {
        let until = self.now().0.saturating_add(self.context.settings.receipt_retention_ms);
        let end = self.retention(hold.location.item).over(hold.record.placed_at / HOUR_MS, true);
        let until = hold.record.parts.get().map_or(until, |KeptUntil(known)| known.max(until));
        (self.follows(Rule::ChangedSaleIsKeptForRetry) && end < until).then_some(KeptUntil(until))
    }

    /// Keeps a record whose key has just got its verdict for one retention of sales from now.
    pub(crate) fn keep_verdict(&mut self, at: RecordAddress) {
        let Some(hold) = self.hold_at(at).filter(|_| self.follows(Rule::UnsoldOrderKeepsVerdict))
        else {
            return;
        };
        let item = hold.location.item;
        let record = &hold.record;
        let kept_ms =
            self.retention(item).keys_ms.saturating_sub(hold.item.record.lifetime_ms_ever);
        let until = self.now().0.saturating_add(kept_ms);
        // A book keeps every key, and a sale with this part would keep its whole hour.
        let is_late = self.end_of_key(item, record.placed_at) < until;
        if !hold.bucket.keeps_every_key()
            || (is_late && (record.confirmed == 0 || record.is_retained()))
        {
            self.set_parts(at, Some(&record.parts.with(&KeptUntil(until))));
        }
    }

    /// Returns the time until which an item keeps a lasting key from the ledger time `since`.
    pub(crate) fn end_of_key(&self, item: ItemRef, since: u64) -> u64 {
        let retention = self.retention(item);
        Retention { sales_ms: retention.keys_ms, ..retention }.over(since / HOUR_MS, true)
    }

    /// Returns whether nothing keeps a record at `now`, apart from the rest of its row.
    pub(crate) fn is_past_retention(
        &self,
        HoldRef { location, bucket, record, .. }: &HoldRef<'_>,
        UnixMs(now): UnixMs,
    ) -> bool {
        let since =
            record.parts.get().map_or(record.placed_at, |PayBy(at)| at.max(record.placed_at));
        let is_needed = record.status.is_live()
            || CartShare::of(record) != CartShare::default()
            || (bucket.hall.is_some() && record.confirmed > 0)
            || bucket.has_on_shelf(record);
        !is_needed
            && self.end_of_key(location.item, since) <= now
            && record.parts.get().is_none_or(|KeptUntil(until)| until <= now)
    }

    /// Forgets one record that is not live, whatever its hour.
    pub(crate) fn forget_at(
        &mut self,
        RecordAddress { bucket: key, slot, sequence }: RecordAddress,
    ) {
        if let Some(bucket) = self.buckets.get_mut(&key) {
            bucket.forget(slot, sequence, &mut self.context);
        }
        self.schedule_forgetting(key);
    }

    /// Returns whether this shard counts sold units of an item whose records are gone.
    pub fn has_forgotten_sales(&self, name: NameRef<'_>) -> bool {
        self.named(name)
            .is_some_and(|(key, _)| self.buckets_of(key).any(|it| it.stock.sold_forgotten() > 0))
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
        // The retention may have been raised after the bucket forgot.
        let is_before_records = |bucket: &Bucket| {
            let first = bucket.holds.sales.first_key().map(|hour| hour.saturating_mul(HOUR_MS));
            bucket.stock.sold_forgotten() > 0
                && first.is_none_or(|first| paid_at.0 <= first.saturating_add(receipts_ms))
        };
        let shortest_ms = self.shortest_retention_ms().max(settings.receipt_retention_ms);
        is_past(kept_ms) || (is_past(shortest_ms) && self.buckets_of(key).any(is_before_records))
    }

    fn retention(&self, item: ItemRef) -> Retention {
        self.retention_of(item, self.sold_retention_ms())
    }

    fn retention_of(&self, item: ItemRef, sold_ms: u64) -> Retention {
        let settings = &self.context.settings;
        let record = self.items.get(&item).map(|item| &item.record);
        let (lifetime_ms, retired, erase_after) =
            record.map_or((0, true, 0), |it| (it.lifetime_ms_ever, it.retired, it.erase_after.0));
        // Only its hold says that a named unit is sold, so such a sale is never forgotten.
        let keeps_sales = self.hall(item).is_some() && !planted(Fault::SoldSeatsForgotten);
        let own_ms = record.and_then(|it| it.definition.terms.settings.sold_retention_ms);
        let longer = settings.receipt_retention_ms.max(sold_ms).max(own_ms.unwrap_or(0));
        let keys_ms = lifetime_ms.saturating_add(longer);
        let kept_ms =
            if planted(Fault::ReceiptsForgotten) { 0 } else { settings.receipt_retention_ms };
        Retention {
            receipts_ms: lifetime_ms.saturating_add(kept_ms),
            sales_ms: if keeps_sales { u64::MAX } else { keys_ms },
            keys_ms,
            retired,
            erase_after,
            keeps_carts: self.follows(Rule::CartWithSoldLinesIsKept),
            keeps_returns: self.follows(Rule::ReturnsAreKeptLikeSales),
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

    /// Sets every timer anew, after the retention of sales has changed. A bucket without a timer
    /// has no record to forget under any retention.
    pub(crate) fn reschedule_all_forgetting(&mut self) {
        if planted(Fault::RetentionKeepsTimers) {
            return;
        }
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
        let first = |generations: &SmallMap<u64, u64>, compacted| {
            bucket.end_of(*generations.first_key()?, compacted, retention, &self.context)
        };
        let receipts = first(&bucket.holds.generations, false);
        let sales = first(&bucket.holds.sales, true);
        match retention.retired {
            true if bucket.must_tell_orders => None,
            true if bucket.is_forgotten() => Some(retention.erase_after),
            true => Some(0),
            false => receipts.into_iter().chain(sales).min(),
        }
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

    /// Returns the moment from which a generation is forgotten, unless it must be kept.
    fn end_of(
        &self,
        hour: u64,
        compacted: bool,
        retention: Retention,
        context: &LedgerContext,
    ) -> Option<u64> {
        // A retained sale keeps no other.
        let is_by_hour = compacted && !context.retains_sales_alone;
        if context.carts.keeps(self.key, hour) || (is_by_hour && self.keeps_sales_of(hour)) {
            return None;
        } else if !is_by_hour {
            return Some(retention.over(hour, compacted));
        }
        let latest = self.holds.kept_until.range((hour, 0)..=(hour, u64::MAX)).next_back();
        let kept_until = latest.map_or(0, |((_, until), _)| *until);
        Some(retention.over(hour, compacted).max(kept_until))
    }

    /// Forgets up to `budget` records of generations that are over; returns how many.
    fn forget_some(
        &mut self,
        (retention, rule): (Retention, Option<RetainRule>),
        budget: usize,
        context: &mut LedgerContext,
    ) -> usize {
        let now = context.now.0;
        let mut done = 0_usize;
        for compacted in [false, true] {
            while done < budget {
                let generations =
                    if compacted { &self.holds.sales } else { &self.holds.generations };
                let Some(hour) = generations.first_key().copied() else { break };
                let is_kept =
                    self.end_of(hour, compacted, retention, context).is_none_or(|at| at > now);
                if !retention.retired && is_kept {
                    break;
                }
                let Some((slot, sequence)) = self.next_of(hour, compacted) else {
                    // The generation is empty, regardless of its count.
                    let generations =
                        if compacted { &mut self.holds.sales } else { &mut self.holds.generations };
                    generations.remove(&hour);
                    self.holds.forget_slot[usize::from(compacted)] = 0;
                    continue;
                };
                self.forget_or_compact(slot, sequence, (retention, rule), context);
                if let Some(records) = self.holds.slots.get_mut(slot) {
                    records.shrink_behind(sequence);
                }
                done = done.saturating_add(1);
            }
        }
        if retention.retired {
            done = done.saturating_add(self.forget_retained(budget.saturating_sub(done), context));
        }
        done
    }

    /// Finds the next record of a generation, by slot and sequence. Reads one record per slot and
    /// never rescans compacted sales.
    fn next_of(&mut self, hour: u64, compacted: bool) -> Option<(u16, u64)> {
        let holds = self.holds.allocated()?;
        let resume = &mut holds.forget_slot[usize::from(compacted)];
        for (number, slot) in holds.slots.iter_mut_from(*resume) {
            *resume = number;
            let first = if compacted { slot.first_sale() } else { slot.first_receipt() };
            let found = first.filter(|(_, summary)| summary.placed_at / HOUR_MS <= hour);
            if let Some((sequence, _)) = found {
                return Some((number, sequence));
            }
        }
        None
    }

    /// Compacts a sold hold whose sale must be kept. Retains or forgets any other record.
    fn forget_or_compact(
        &mut self,
        slot: u16,
        sequence: u64,
        (retention, rule): (Retention, Option<RetainRule>),
        context: &mut LedgerContext,
    ) {
        let Some(summary) = self.slot(slot).and_then(|records| records.summary(sequence)) else {
            return;
        };
        let status = summary.status;
        let compacted = summary.compacted;
        if status.is_live() {
            self.sweep(slot, sequence, context);
        }
        let has_sold_lines =
            || self.record(slot, sequence).is_some_and(|record| record.may_have_sold_lines());
        let is_kept_return = status == RecordStatus::Returned
            && (retention.keeps_returns || (retention.keeps_carts && has_sold_lines()));
        let concerns_sale = || {
            self.record(slot, sequence).is_some_and(|it| {
                it.names_substitute() || (retention.keeps_returns && it.has_returned_units())
            })
        };
        if !compacted
            && !retention.retired
            && (status == RecordStatus::Sold || is_kept_return || concerns_sale())
        {
            let hour = summary.placed_at / HOUR_MS;
            self.update(slot, sequence, None, context, |it| it.compact(retention.keeps_returns));
            self.leave_generation(false, hour);
            self.join_generation(true, hour);
        } else if let Some(rule) = rule
            && self.record(slot, sequence).is_some_and(|record| rule.covers(self, &record))
        {
            self.retain(slot, sequence, context);
        } else {
            self.forget(slot, sequence, context);
        }
    }

    #[inline]
    pub(super) fn join_generation(&mut self, compacted: bool, hour: u64) {
        let generations =
            if compacted { &mut self.holds.sales } else { &mut self.holds.generations };
        let records = generations.or_default(hour);
        *records = records.saturating_add(1);
    }

    pub(super) fn leave_generation(&mut self, compacted: bool, hour: u64) {
        let generations =
            if compacted { &mut self.holds.sales } else { &mut self.holds.generations };
        if let Some(records) = generations.get_mut(&hour) {
            *records = records.saturating_sub(1);
            if *records == 0 {
                generations.remove(&hour);
                self.holds.forget_slot[usize::from(compacted)] = 0;
            }
        }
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
