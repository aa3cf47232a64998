//! Audits an item: compares its buckets' counters with their records.

use serde::{Deserialize, Serialize};

use crate::entry::finish::is_conserved;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::slot::HoldSlot;
use crate::stock::{TakenUnits, TransferCounters};
use crate::{BucketId, Found, ItemNumber, ItemRef, Ledger, NameRef, UnixMs};

/// After this many holds, the query stops at the end of the current slot. Each query may cost a
/// round trip to the leader.
pub(super) const RECOUNT_HOLDS_MAX: usize = 8_192;
/// The same for a step of a local read, which a sale may wait for several times.
const STEP_HOLDS_MAX: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AuditSource {
    Records,
    SlotSums,
}

/// One item's sums on one shard, by cause.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audit {
    /// The item's number.
    pub number: ItemNumber,
    /// The total; `None` except on the home shard.
    pub total: Option<u64>,
    /// Each bucket's equation.
    pub buckets: Vec<BucketAudit>,
    /// Ledger time of this answer.
    pub as_of: UnixMs,
    /// The applied log index of this answer.
    pub applied: u64,
}

/// The result of recounting some slots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recount {
    /// The item's number.
    pub number: ItemNumber,
    /// Buckets in which a slot's holds do not add up to its sums.
    pub astray: Vec<CountMismatch>,
    /// The bucket and slot at which to resume; `None` when the recount is complete.
    pub next: Option<(BucketId, u16)>,
}

/// The difference between a slot's recounted holds and its running sums.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountMismatch {
    /// The bucket.
    pub bucket: BucketId,
    /// Units held: recounted minus running sum.
    pub held: i64,
    /// Units sold: recounted minus running sum.
    pub sold: i64,
    /// Units shipped: recounted minus running sum.
    pub shipped: i64,
}

/// received + accepted = available + held + sold + written off + sent, for one bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketAudit {
    /// The bucket.
    pub bucket: BucketId,
    /// The region's name.
    pub region: String,
    /// Units added by creation and adjustments.
    pub received: u64,
    /// Units accepted, by donor.
    pub accepted: Vec<(BucketId, u64)>,
    /// Units that can be held (due ones still count as held here).
    pub available: u64,
    /// Units held.
    pub held: u64,
    /// The part of `held` that is past its deadline but not yet swept.
    pub due: u64,
    /// Units sold.
    pub sold: u64,
    /// Units written off. A withdrawn allowance is neither received nor written off.
    pub written_off: u64,
    /// Units sent, by receiver.
    pub sent: Vec<(BucketId, u64)>,
    /// Units held, recounted from the records.
    pub held_counted: u64,
    /// Units sold, recounted from the records. Excludes `sold_forgotten`.
    pub sold_counted: u64,
    /// Units sold by holds that were forgotten after their retention.
    pub sold_forgotten: u64,
    /// Units shipped. Excludes `sold_forgotten`.
    pub shipped: u64,
    /// The same, recounted from the records.
    pub shipped_counted: u64,
    /// The free units that stay off sale, at most.
    pub excess: u64,
    /// Whether every equation holds.
    pub holds: bool,
}

impl Ledger {
    pub(super) fn find_audit(
        &self,
        (key, item): (ItemRef, &StoredItem),
        counted: AuditSource,
    ) -> Found {
        Found::Audit(Box::new(Audit {
            number: key.item,
            total: item.record.home.as_ref().map(|home| home.total),
            buckets: self.buckets_of(key).map(|bucket| self.audit(item, bucket, counted)).collect(),
            as_of: self.context.now,
            applied: self.context.index.0,
        }))
    }

    /// Recounts a few hundred holds, starting at a bucket and slot.
    pub fn recount_step(
        &self,
        name: NameRef<'_>,
        from: Option<(BucketId, u16)>,
    ) -> Option<Recount> {
        Some(self.recount(self.named(name)?.0, from, STEP_HOLDS_MAX))
    }

    pub(super) fn recount(
        &self,
        key: ItemRef,
        from: Option<(BucketId, u16)>,
        holds_max: usize,
    ) -> Recount {
        let from = from.unwrap_or((BucketId(0), 0));
        let mut recount = Recount { number: key.item, astray: Vec::new(), next: None };
        let mut holds = 0_usize;
        for bucket in self.buckets_of(key) {
            let at = bucket.key.bucket;
            for (number, slot) in bucket.holds.slots.iter().filter(|slot| (at, slot.0) >= from) {
                if holds >= holds_max {
                    recount.next = Some((at, number));
                    return recount;
                }
                let mut held = 0_u64;
                let mut sold = 0_u64;
                for (_, summary) in slot.summaries_from(0) {
                    holds = holds.saturating_add(1);
                    held = held.saturating_add(summary.open());
                    sold = sold.saturating_add(summary.sold);
                }
                let shipped = recount_shipped(slot);
                if (TakenUnits { held, sold }) != slot.units || shipped != slot.shipped {
                    let less = |counted: u64, kept: u64| counted.wrapping_sub(kept) as i64;
                    let held = less(held, slot.units.held);
                    let sold = less(sold, slot.units.sold);
                    let shipped = less(shipped, slot.shipped);
                    recount.astray.push(CountMismatch { bucket: at, held, sold, shipped });
                }
            }
        }
        recount
    }

    fn audit(&self, item: &StoredItem, bucket: &Bucket, counted: AuditSource) -> BucketAudit {
        let UnixMs(now) = self.context.now;
        let mut held = 0_u64;
        let mut due = 0_u64;
        let mut sold = 0_u64;
        match counted {
            AuditSource::Records => {
                for (_, summary) in
                    bucket.holds.slots.iter().flat_map(|(_, slot)| slot.summaries_from(0))
                {
                    let open = summary.open();
                    held = held.saturating_add(open);
                    due = due.saturating_add(if summary.is_due(now) { open } else { 0 });
                    sold = sold.saturating_add(summary.sold);
                }
            }
            AuditSource::SlotSums => {
                due = bucket.due(now);
                for (_, slot) in bucket.holds.slots.iter() {
                    held = held.saturating_add(slot.units.held);
                    sold = sold.saturating_add(slot.units.sold);
                }
            }
        }
        let shipped = bucket.holds.slots.iter().map(|(_, slot)| match counted {
            AuditSource::Records => recount_shipped(slot),
            AuditSource::SlotSums => slot.shipped,
        });
        let stock = &bucket.stock;
        let shipped = shipped.fold(0, u64::saturating_add);
        let counted = held == stock.held()
            && shipped == bucket.holds.shipped
            && due == bucket.due(now)
            && sold.saturating_add(stock.sold_forgotten()) == stock.sold();
        let pairs = |units: fn(&TransferCounters) -> u64| {
            let all = bucket.stock.pairs().iter().map(|(peer, pair)| (*peer, units(pair)));
            all.filter(|(_, units)| *units > 0).collect()
        };
        BucketAudit {
            bucket: bucket.key.bucket,
            region: (*item.region_name(bucket.region)).to_owned(),
            received: bucket.received_with_lost(),
            accepted: pairs(|pair| pair.accepted),
            available: stock.available(),
            held: stock.held(),
            due: bucket.due(now),
            sold: stock.sold(),
            written_off: bucket.lost(),
            sent: pairs(|pair| pair.sent),
            held_counted: held,
            sold_counted: sold,
            sold_forgotten: stock.sold_forgotten(),
            shipped: bucket.holds.shipped,
            shipped_counted: shipped,
            excess: bucket.stock.excess(),
            holds: counted && is_conserved(bucket, item),
        }
    }
}

fn recount_shipped(slot: &HoldSlot) -> u64 {
    let sales = slot.summaries_from(0).filter(|(_, summary)| summary.sold > 0);
    let shipped = sales.filter_map(|(sequence, _)| Some(slot.record(sequence)?.off_shelf()));
    shipped.fold(0, u64::saturating_add)
}
