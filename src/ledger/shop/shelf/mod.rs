//! Stock keeping: which sold units have left, and how many units are on the shelf.
//!
//! A *tracked* item has had a count or an allowance. Its *wanted total* is
//! `on_hand + shipped + allowance`. That can be less than the units held and sold, or negative,
//! while the total cannot. The difference is the bucket's *excess*: free units stay off sale up to
//! that number. So a report of the shelf is never refused, conservation keeps its form, and a unit
//! that comes back needs no write. An untracked item has an excess only after a [`deficit`].
//!
//! A shipment lowers `on_hand` and raises `shipped`, and so leaves the wanted total as it is. A
//! count brings the `shipped` that its caller read before counting. Units that ship in between are
//! then missing from the shelf once or twice, but never not at all.

mod claim_queue;
pub(crate) mod claims;
pub(crate) mod cover;
mod deficit;
mod overdue;
pub(crate) mod shipments;
mod write_off;

use serde::{Deserialize, Serialize};

use crate::command::TotalDelta;
use crate::format::page::tagged::is_default;
use crate::holds::bucket::Bucket;
use crate::holds::item::ItemKey;
use crate::holds::item::lookup::first_bucket;
use crate::validate::{Checked, infeasible, require};
use crate::{BucketId, Ledger, Obstacle, QUANTITY_MAX};

/// The most units that count as lost. Any total can be added to it.
const LOST_MAX: u64 = u64::MAX - QUANTITY_MAX;

/// The state that only a tracked item's bucket has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TrackedShelf {
    /// The units sold beyond the shelf. A negative number is safety stock.
    allowance: i64,
    /// The real units that were taken off. The counter `written_off` also follows the allowance.
    /// It stands in for this figure until the shelf's first change under schema version 7.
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
    #[serde(default, skip_serializing_if = "is_default")]
    reported: Vec<(u16, u64)>,
    #[serde(default, skip_serializing_if = "is_default")]
    must_tell_orders: bool,
}

impl Shelf {
    /// Returns `None` if the bucket has nothing to store.
    pub(crate) fn of(bucket: &Bucket) -> Option<Shelf> {
        let Bucket { shelf, must_tell_orders, .. } = *bucket;
        let excess = bucket.stock.excess();
        let (allowance, lost) = shelf.map_or((0, None), |shelf| (shelf.allowance, shelf.lost));
        let untracked = shelf.is_none();
        (!untracked || excess > 0 || must_tell_orders || bucket.stock.has_reports()).then(|| {
            let reported = bucket.stock.reports().map(|(from, units)| (from.0, units)).collect();
            Shelf { allowance, excess, lost, untracked, reported, must_tell_orders }
        })
    }

    pub(crate) fn load_into(self, bucket: &mut Bucket) {
        let tracked = TrackedShelf { allowance: self.allowance, lost: self.lost };
        bucket.shelf = (!self.untracked).then_some(tracked);
        bucket.must_tell_orders = self.must_tell_orders;
        bucket.stock.set_excess(self.excess);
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

/// A checked change of an item's shelf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ShelfChange {
    pub(crate) item: ItemKey,
    pub(crate) wanted: i64,
    pub(crate) allowance: i64,
}

/// Converts units, which stay far below the limit of the type.
pub(crate) fn signed(units: u64) -> i64 {
    i64::try_from(units).unwrap_or(i64::MAX)
}

impl Bucket {
    /// Returns whether the item has had a count or an allowance.
    pub(crate) fn is_tracked(&self) -> bool {
        self.shelf.is_some()
    }

    pub(crate) fn shelf_allowance(&self) -> i64 {
        self.shelf.map_or(0, |shelf| shelf.allowance)
    }

    /// Returns the wanted total of an item's only bucket. It is the total less the excess.
    pub(crate) fn wanted(&self) -> i64 {
        signed(self.stock.units()).saturating_sub_unsigned(self.stock.excess())
    }

    /// Returns the units of a tracked item that are both available and on its shelf.
    pub(crate) fn free_on_shelf(&self, now: u64) -> u64 {
        self.sellable(now).saturating_sub(self.shelf_allowance().max(0).unsigned_abs())
    }

    /// Returns the units that were written off, without changes of the allowance.
    pub(crate) fn lost(&self) -> u64 {
        self.shelf.and_then(|shelf| shelf.lost).unwrap_or(self.stock.written_off())
    }

    /// Returns the received units that go with [`Bucket::lost`].
    pub(crate) fn received_with_lost(&self) -> u64 {
        let (received, written_off) = (self.stock.received(), self.stock.written_off());
        let lost = self.shelf.and_then(|shelf| shelf.lost);
        lost.map_or(received, |lost| received.saturating_sub(written_off).saturating_add(lost))
    }

    fn lost_after(&self, change: ShelfChange) -> u64 {
        let before = self.wanted().saturating_sub(self.shelf_allowance());
        let loss = before.saturating_sub(change.wanted.saturating_sub(change.allowance));
        self.lost().saturating_add_signed(loss.max(0)).min(LOST_MAX)
    }

    /// Returns the units that would be for sale if every hold ended unsold.
    pub(crate) fn unsold(&self) -> u64 {
        self.stock.available().saturating_add(self.stock.held()).saturating_sub(self.stock.excess())
    }

    /// Returns whether the end of a live hold can put a unit on sale.
    pub(crate) fn may_return(&self, now: u64) -> bool {
        self.live(now) > 0 && self.unsold() > 0
    }

    /// Returns the figures of a tracked item, of whose units `held` count as held.
    pub(crate) fn shelf_figures(&self, held: u64) -> Option<ShelfFigures> {
        let (allowance, shipped) = (self.shelf?.allowance, self.shipped());
        let on_hand = self.wanted().saturating_sub(allowance).saturating_sub_unsigned(shipped);
        let promised = held.saturating_add(self.stock.sold()).saturating_sub(shipped);
        let short = signed(promised).saturating_sub(on_hand).max(0).unsigned_abs();
        Some(ShelfFigures { shipped, on_hand, allowance, short })
    }

    /// Returns whether a change would leave a tracked item as it is.
    pub(crate) fn has_shelf(&self, change: ShelfChange) -> bool {
        self.is_tracked()
            && (self.wanted(), self.shelf_allowance()) == (change.wanted, change.allowance)
    }

    /// Refuses a change after which a figure would exceed what callers can read exactly.
    pub(crate) fn check_shelf(&self, field: &str, change: ShelfChange) -> Checked<()> {
        let ShelfChange { wanted, allowance, .. } = change;
        let raise = wanted.saturating_sub_unsigned(self.stock.units()).max(0).unsigned_abs();
        if wanted > signed(QUANTITY_MAX) || self.stock.received().checked_add(raise).is_none() {
            return infeasible(field, Obstacle::LargestTotal);
        }
        // The shelf is fullest now, and emptiest once every unit that can be sold has shipped.
        let unshipped = wanted.saturating_sub(allowance);
        let most = signed(self.stock.units()).max(wanted);
        let figures = [unshipped, unshipped.saturating_sub(most), wanted.saturating_sub(most)];
        let fits = figures.iter().all(|figure| figure.unsigned_abs() <= QUANTITY_MAX);
        require(fits, field, "must keep `on_hand` and `short` within 9007199254740991 of zero")
    }
}

impl Ledger {
    /// Returns the bucket of a tracked item.
    pub(crate) fn tracked(&self, item: ItemKey) -> Option<&Bucket> {
        self.buckets.get(&first_bucket(item)).filter(|bucket| bucket.is_tracked())
    }

    /// Returns the figures of a tracked item.
    pub(crate) fn shelf_of(&self, item: ItemKey) -> Option<ShelfFigures> {
        let bucket = self.tracked(item)?;
        let own = bucket.shelf_figures(bucket.live(self.context.now.0))?;
        Some(ShelfFigures {
            shipped: own.shipped.saturating_add(bucket.stock.units_elsewhere()),
            ..own
        })
    }

    /// Makes an item tracked, and brings its total as near to the wanted one as its holds allow.
    /// Due holds count as held here, so the change needs no sweep.
    pub(crate) fn set_shelf(&mut self, change: ShelfChange) {
        let ShelfChange { item, wanted, allowance } = change;
        let counts_losses = self.has_v7_rules();
        let Some(bucket) = self.buckets.get_mut(&first_bucket(item)) else { return };
        let (old, promised) =
            (bucket.stock.units(), bucket.stock.held().saturating_add(bucket.stock.sold()));
        let total = signed(promised).max(wanted);
        let excess = total.abs_diff(wanted);
        bucket.touch(&mut self.context);
        let lost = counts_losses.then(|| bucket.lost_after(change));
        bucket.shelf = Some(TrackedShelf { allowance, lost });
        bucket.stock.set_excess(excess);
        let total = total.unsigned_abs();
        self.shift_sole_total(item, total.saturating_sub(old), old.saturating_sub(total));
    }

    /// Changes the total in bucket 0, and the revision. The units must be available.
    fn shift_sole_total(&mut self, key: ItemKey, raise: u64, lower: u64) {
        let Some(item) = self.touch_item(key) else { return };
        item.revise();
        let region = item.region(None).map(|region| (*region.name).to_owned());
        self.shift_total(key, TotalDelta { raise, lower, region });
    }
}
