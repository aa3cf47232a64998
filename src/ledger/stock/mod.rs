//! A bucket's stock: its counters, and every way in which a unit moves between them.
//!
//! Each bucket keeps one equation:
//!
//! ```text
//! received + accepted = available + held + sold + written off + sent
//! ```
//!
//! The fields of [`StockCounters`] are private, and each method changes both sides alike or moves
//! units within one side. A counter that would go below zero marks the stock as broken instead.
//! After every entry, the ledger checks the equation of each changed bucket, and pauses a broken
//! item.
//!
//! # Why escrow never oversells
//!
//! A bucket sells only its own available units, and so needs no other shard for a sale. Units pass
//! from a *donor* to a *receiver* in three entries: the donor *sends* them, the receiver *accepts*
//! them, and the donor *settles* the transfer.
//!
//! 1. Sending takes the units out of the donor's available ones, and raises its running total of
//!    units sent to that receiver.
//! 2. A message carries that running total, and is read from applied state only. The receiver adds
//!    the part that exceeds its running total of units accepted. A late, repeated or reordered
//!    message therefore adds nothing, and for each pair of buckets accepted ≤ sent.
//! 3. Neither total ever falls, and nothing takes a transfer back. The donor's leader repeats its
//!    message until the transfer is settled, so a lost message loses no unit.
//!
//! The sum of all buckets' equations is then:
//!
//! ```text
//! total = received − written off = available + held + sold + (sent − accepted)
//! ```
//!
//! The last term is the stock *in transit*. By 2 it is never negative, so held + sold ≤ total,
//! whichever messages are lost. Nobody can buy units in transit, so a donor has a bound on its
//! unsettled units.
//!
//! Two cases need more. The item's stored total is higher until all write-offs are reported
//! (`total.rs`). And a restore can put one shard further back than another, so it mends the pairs
//! of running totals before anything sells (`server/offline/recover/transfers.rs`).
//!
//! | file | job |
//! |---|---|
//! | `sale.rs` | units that holds take and give back |
//! | `total.rs` | units that enter and leave the item |
//! | `off_sale.rs` | free units that nobody may buy |
//! | `escrow.rs` | transfers, and the bound on transit |
//! | `floor.rs` | the units that a region never lends |
//! | `quota.rs` | a region's share of the total |
//! | `pledge.rs` | new units that only one other bucket may get |
//! | `pool.rs` | what each region can buy, if all buckets share one log |
//! | `conservation.rs` | the check of the equation |
//! | `encoding.rs` | the counters as bytes |
//!
//! This folder knows no hold, order, time or `Ledger`. A hold past its deadline counts as held
//! until it is swept, so a method that needs such units takes their number as `due`.

mod conservation;
mod encoding;
mod escrow;
mod floor;
mod off_sale;
mod pledge;
mod pool;
mod quota;
mod sale;
#[cfg(test)]
mod tests;
mod total;

pub(crate) use self::conservation::shift;
pub(crate) use self::escrow::{Parcel, SendRequest, TransferCounters, TransferRefusal};
pub(crate) use self::floor::RegionFloor;
pub(crate) use self::pool::{PerBucket, Pool, level_down, sum};
pub use self::quota::RegionPlan;
pub(crate) use self::quota::{fit_plans, sum_of_quotas};
pub(crate) use self::sale::TakenUnits;
use crate::compact::{LazyBox, SmallMap};
use crate::ids::BucketId;

/// The counters of one bucket, in units.
///
/// Invariants: the module's equation; `sent` and `accepted` are the sums over `pairs`.
#[derive(Debug, Default)]
pub(crate) struct StockCounters {
    received: u64,
    accepted: u64,
    available: u64,
    held: u64,
    sold: u64,
    written_off: u64,
    sent: u64,
    sold_forgotten: u64,
    credits: u64,
    floor: u64,
    excess: u64,
    earmark: u64,
    /// The running totals of transfers, by the other bucket.
    pairs: LazyBox<SmallMap<BucketId, TransferCounters>>,
    /// The write-offs that have left the item's total, by the bucket that made them.
    reported: LazyBox<SmallMap<BucketId, u64>>,
    /// The free units that wait for their transfer, by the bucket that must get them.
    pledges: LazyBox<SmallMap<BucketId, u64>>,
    /// Whether a counter has left its range in this entry. Not stored.
    is_out_of_range: bool,
}

impl StockCounters {
    /// Returns the units that a hold can take without a sweep.
    pub(crate) fn available(&self) -> u64 {
        self.available
    }

    /// Returns the held units, due ones included.
    pub(crate) fn held(&self) -> u64 {
        self.held
    }

    pub(crate) fn sold(&self) -> u64 {
        self.sold
    }

    /// Returns the units that are in this bucket: available, held and sold.
    pub(crate) fn units(&self) -> u64 {
        self.available.saturating_add(self.held).saturating_add(self.sold)
    }

    /// Returns the running total of units that have become free for some buyer.
    ///
    /// Two readings with equal credits prove that no unit became free in between. The verdict "sold
    /// out" of a spread item rests on that (`server/transfer/double_collect.rs`).
    pub(crate) fn credits(&self) -> u64 {
        self.credits
    }

    fn credit(&mut self, units: u64) {
        self.credits = self.credits.saturating_add(units);
    }

    fn add_available(&mut self, units: u64) {
        shift(&mut self.available, units, 0, &mut self.is_out_of_range);
        self.credit(units);
    }

    fn take_available(&mut self, units: u64) {
        shift(&mut self.available, 0, units, &mut self.is_out_of_range);
    }
}
