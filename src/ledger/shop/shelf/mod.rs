//! Stock keeping: which sold units have left, and how many units are on the shelf.
//!
//! | term | meaning |
//! |---|---|
//! | count | the shop's report of the units on the shelf, `on_hand` |
//! | allowance | the units that may be sold beyond the shelf. A negative one is safety stock |
//! | tracked | said of an item that has had a count or an allowance |
//! | wanted total | `on_hand + shipped + allowance` |
//! | real units | `on_hand + shipped`: the wanted total without the allowance |
//! | excess | the total less the wanted total |
//!
//! The wanted total can be less than the units held and sold, or negative, while the total cannot.
//! The bucket stores the difference as its excess, and free units stay off sale up to that number.
//! So a count is never refused for the units already promised, conservation keeps its form, and a
//! unit that comes back needs no write. An untracked item has an excess only after a [`deficit`].
//!
//! A shipment lowers `on_hand` and raises `shipped`, and so leaves the wanted total as it is. A
//! count brings the `shipped` that its caller read before counting. A unit that ships in between is
//! then taken off the shelf once or twice, but never stays on it.
//!
//! Only bucket 0 is tracked, and its wanted total is the item's less all units elsewhere. `view.rs`
//! adds the other buckets of a pool, and `dormant.rs` the older sales of a collapsed item.

mod claim_queue;
pub(crate) mod claims;
pub(crate) mod cover;
mod deficit;
pub(crate) mod departure;
mod dormant;
mod overdue;
mod parcels;
pub(crate) mod shipments;
pub(crate) mod view;
mod write_off;

use serde::{Deserialize, Serialize};

use crate::format::page::tagged::is_default;
use crate::holds::bucket::Bucket;
use crate::holds::item::lookup::first_bucket;
use crate::holds::item::total::TotalDelta;
use crate::validate::{Checked, infeasible, require};
use crate::{BucketId, ItemRef, Ledger, Obstacle, QUANTITY_MAX, RegionOrdinal, Rule};

/// The most units that count as lost. Any total can be added to it.
const LOST_MAX: u64 = u64::MAX - QUANTITY_MAX;

/// The state that only a tracked item's bucket has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TrackedShelf {
    /// The units sold beyond the shelf. A negative number is safety stock.
    allowance: i64,
    /// The real units that the item has lost. Unlike the counter `written_off`, this ignores
    /// changes of the allowance. `None` until the shelf's first change under schema version 7, and
    /// `written_off` stands in for it until then.
    lost: Option<u64>,
}

/// The stored form of a bucket's excess, its [`TrackedShelf`], and the units that have left it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Shelf {
    allowance: i64,
    excess: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lost: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    untracked: bool,
    /// The write-offs that have been reported, by the number of the bucket that made them.
    #[serde(default, skip_serializing_if = "is_default")]
    reported: Vec<(u16, u64)>,
    #[serde(default, skip_serializing_if = "is_default")]
    must_tell_orders: bool,
    /// The pledged units, by the number of the bucket that must get them.
    #[serde(default, skip_serializing_if = "is_default")]
    pledged: Vec<(u16, u64)>,
    #[serde(default, skip_serializing_if = "is_default")]
    shares_shelf: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    reports_parcels: bool,
}

impl Shelf {
    /// Returns `None` if the bucket has nothing to store.
    pub(crate) fn of(bucket: &Bucket) -> Option<Shelf> {
        let Bucket { shelf, must_tell_orders, shares_shelf, reports_parcels, ref stock, .. } =
            *bucket;
        let excess = stock.excess();
        let has_counters = excess > 0 || stock.has_reports() || stock.pledged() > 0;
        if !bucket.is_on_tracked_shelf() && !must_tell_orders && !has_counters && !reports_parcels {
            return None;
        }
        Some(Shelf {
            allowance: shelf.map_or(0, |shelf| shelf.allowance),
            excess,
            lost: shelf.and_then(|shelf| shelf.lost),
            untracked: shelf.is_none(),
            reported: stock.reports().map(|(BucketId(from), units)| (from, units)).collect(),
            must_tell_orders,
            pledged: stock.pledges().map(|(BucketId(to), units)| (to, units)).collect(),
            shares_shelf,
            reports_parcels,
        })
    }

    pub(crate) fn load_into(self, bucket: &mut Bucket) {
        let tracked = TrackedShelf { allowance: self.allowance, lost: self.lost };
        bucket.shelf = if self.untracked { None } else { Some(tracked) };
        bucket.must_tell_orders = self.must_tell_orders;
        bucket.shares_shelf = self.shares_shelf;
        bucket.reports_parcels = self.reports_parcels;
        bucket.stock.set_excess(self.excess);
        for (to, units) in self.pledged {
            bucket.stock.pledge(BucketId(to), units);
        }
        for (from, units) in self.reported {
            bucket.stock.note_report(BucketId(from), units);
        }
    }
}

/// The figures of a tracked item, in units.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShelfFigures {
    pub shipped: u64,
    pub on_hand: i64,
    pub allowance: i64,
    /// The units that are held or unshipped, beyond `on_hand`.
    pub short: u64,
}

impl ShelfFigures {
    /// Returns the same real units, of which `shipped` have left and the others are on the shelf.
    pub fn with_shipped(self, shipped: u64) -> ShelfFigures {
        let real_units = self.on_hand.saturating_add_unsigned(self.shipped);
        ShelfFigures { shipped, on_hand: real_units.saturating_sub_unsigned(shipped), ..self }
    }
}

/// A checked change of an item's shelf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ShelfChange {
    pub(crate) item: ItemRef,
    /// The new wanted total of bucket 0.
    pub(crate) wanted: i64,
    pub(crate) allowance: i64,
    /// The region of a pool in which the units were found or lost, if that is known.
    pub(crate) region: Option<RegionOrdinal>,
}

/// Converts units, which stay far below the limit of the type.
pub(crate) fn signed(units: u64) -> i64 {
    i64::try_from(units).unwrap_or(i64::MAX)
}

/// Returns a figure as units, or zero if it is negative.
fn at_least_zero(figure: i64) -> u64 {
    figure.max(0).unsigned_abs()
}

impl Bucket {
    /// Returns whether the item has had a count or an allowance.
    pub(crate) fn is_tracked(&self) -> bool {
        self.shelf.is_some()
    }

    /// Returns whether a count would find this bucket's unshipped units.
    pub(crate) fn is_on_tracked_shelf(&self) -> bool {
        self.is_tracked() || self.shares_shelf
    }

    pub(crate) fn shelf_allowance(&self) -> i64 {
        self.shelf.map_or(0, |shelf| shelf.allowance)
    }

    /// Returns the wanted total of an item's only bucket. It is the total less the excess.
    pub(crate) fn wanted(&self) -> i64 {
        signed(self.stock.units()).saturating_sub_unsigned(self.stock.excess())
    }

    /// Returns the units that were written off, without changes of the allowance.
    pub(crate) fn lost(&self) -> u64 {
        self.shelf.and_then(|shelf| shelf.lost).unwrap_or(self.stock.written_off())
    }

    /// Returns the counter `received` as it would be if `written_off` were [`Bucket::lost`]. The
    /// difference between the two stays the same.
    pub(crate) fn received_with_lost(&self) -> u64 {
        let received = self.stock.received();
        let Some(lost) = self.shelf.and_then(|shelf| shelf.lost) else { return received };
        received.saturating_sub(self.stock.written_off()).saturating_add(lost)
    }

    /// Returns [`Bucket::lost`] after a change. Each fall of the real units is a loss.
    fn lost_after(&self, change: ShelfChange) -> u64 {
        let real_before = self.wanted().saturating_sub(self.shelf_allowance());
        let real_after = change.wanted.saturating_sub(change.allowance);
        let loss = at_least_zero(real_before.saturating_sub(real_after));
        self.lost().saturating_add(loss).min(LOST_MAX)
    }

    /// Returns the units that would be for sale if every hold ended unsold.
    pub(crate) fn unsold(&self) -> u64 {
        self.stock.available().saturating_add(self.stock.held()).saturating_sub(self.stock.excess())
    }

    /// Returns whether the end of a live hold can put a unit on sale.
    pub(crate) fn may_return(&self, now: u64) -> bool {
        self.live(now) > 0 && self.unsold() > 0
    }

    /// Returns whether a change would leave a tracked item as it is.
    pub(crate) fn has_shelf(&self, change: ShelfChange) -> bool {
        self.is_tracked()
            && self.wanted() == change.wanted
            && self.shelf_allowance() == change.allowance
    }

    /// Refuses a change after which a figure would exceed what callers can read exactly.
    pub(crate) fn check_shelf(&self, field: &str, change: ShelfChange) -> Checked<()> {
        let ShelfChange { wanted, allowance, .. } = change;
        let raise = at_least_zero(wanted.saturating_sub_unsigned(self.stock.units()));
        let in_pool = if self.is_pooled { self.stock.units_elsewhere() } else { 0 };
        let wanted = wanted.saturating_add_unsigned(in_pool);
        if wanted > signed(QUANTITY_MAX) || self.stock.received().checked_add(raise).is_none() {
            return infeasible(field, Obstacle::LargestTotal);
        }
        // The shelf is fullest while nothing has shipped, and emptiest once every unit that can be
        // sold has shipped.
        let sold_max = signed(self.stock.units().saturating_add(in_pool)).max(wanted);
        let on_hand_max = wanted.saturating_sub(allowance);
        let on_hand_min = on_hand_max.saturating_sub(sold_max);
        let excess_max = sold_max.saturating_sub(wanted);
        let figures = [on_hand_max, on_hand_min, excess_max];
        let fits = figures.iter().all(|figure| figure.unsigned_abs() <= QUANTITY_MAX);
        require(fits, field, "must keep `on_hand` and `short` within 9007199254740991 of zero")
    }
}

impl Ledger {
    /// Returns the bucket of a tracked item.
    pub(crate) fn tracked(&self, item: ItemRef) -> Option<&Bucket> {
        self.buckets.get(&first_bucket(item)).filter(|bucket| bucket.is_tracked())
    }

    /// Returns the figures of a tracked item. Its units on other shards count as shipped, until the
    /// reader corrects that with [`ShelfFigures::with_shipped`].
    pub(crate) fn shelf_of(&self, item: ItemRef) -> Option<ShelfFigures> {
        let bucket = self.tracked(item)?;
        let shelf = self.shelf_view(bucket);
        let mut figures = shelf.figures(shelf.live(self.context.now.0))?;
        if bucket.is_pooled {
            return Some(figures);
        }
        figures.shipped = figures.shipped.saturating_add(bucket.stock.units_elsewhere());
        if !self.follows(Rule::ShelfCountsDormantBuckets) {
            return Some(figures);
        }
        let unshipped = self.dormant_buckets_of(item).map(Bucket::units_not_shipped);
        Some(figures.with_shipped(unshipped.fold(figures.shipped, u64::saturating_sub)))
    }

    /// Returns the units of a tracked item that are both for sale and on its shelf.
    pub(crate) fn free_on_shelf(&self, first: &Bucket) -> u64 {
        self.on_sale_with(first).saturating_sub(at_least_zero(first.shelf_allowance()))
    }

    /// Makes an item tracked, and brings its total as near to the wanted one as its holds allow.
    /// Due holds count as held here, so the change needs no sweep.
    pub(crate) fn set_shelf(&mut self, change: ShelfChange) {
        let ShelfChange { item, wanted, allowance, region } = change;
        let first = first_bucket(item);
        let Some(bucket) = self.buckets.get(&first) else { return };
        let lost = self.follows(Rule::CountRecordsLosses).then(|| bucket.lost_after(change));
        let old_total = signed(bucket.stock.units());
        let promised = bucket.stock.held().saturating_add(bucket.stock.sold());
        let in_other_regions = self.shelf_view(bucket).available_in_others();
        let total = signed(promised).saturating_sub_unsigned(in_other_regions).max(wanted);

        let Some(bucket) = self.buckets.get_mut(&first) else { return };
        bucket.touch(&mut self.context);
        bucket.shelf = Some(TrackedShelf { allowance, lost });
        let raise = at_least_zero(total.saturating_sub(old_total));
        let lower = at_least_zero(old_total.saturating_sub(total));
        // The units that cover the old excess are the first to go.
        self.shift_sole_total(item, raise, lower, region);
        if let Some(bucket) = self.buckets.get_mut(&first) {
            bucket.stock.set_excess(total.abs_diff(wanted));
        }
    }

    /// Changes an item's total through its bucket 0, and gives the item a new revision. The units
    /// of `lower` must be available. The default region's quota follows, or in a pool that of
    /// `region`.
    fn shift_sole_total(
        &mut self,
        key: ItemRef,
        raise: u64,
        lower: u64,
        region: Option<RegionOrdinal>,
    ) {
        let Some(item) = self.touch_item(key) else { return };
        item.revise();
        let region = if item.sells_from_one_bucket() {
            item.region(None)
        } else {
            region.and_then(|ordinal| item.region_of(ordinal))
        };
        let region = region.map(|region| (*region.name).to_owned());
        self.shift_total(key, TotalDelta { raise, lower, region });
    }
}
