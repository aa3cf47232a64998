//! The part of a bucket that only holds need. An item that nobody asks for does not allocate it.

use super::deadlines::Deadlines;
use super::filed_units::FiledUnits;
use super::slots::Slots;
use crate::compact::{Empty, LazyBox, SmallMap};
use crate::holds::bucket::sale_times::SaleTimes;
use crate::holds::totals::TotalsShare;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct HoldCounts {
    pub(crate) held: u64,
    pub(crate) sold: u64,
    pub(crate) ended: u64,
    /// The retained records among the sold and ended ones. A retained void counts as ended.
    pub(crate) retained: u64,
}

#[derive(Debug, Default)]
pub(crate) struct BucketHolds {
    pub(crate) slots: Slots,
    /// Units by deadline.
    pub(crate) deadlines: Deadlines,
    /// Slots by their earliest deadline.
    pub(crate) due_order: SmallMap<(u64, u16), ()>,
    pub(crate) counts: HoldCounts,
    /// Records whose receipts are kept, by hour of placement.
    pub(crate) generations: SmallMap<u64, u64>,
    /// Records that are kept for their sale only, by hour of placement.
    pub(crate) sales: SmallMap<u64, u64>,
    /// The unfinished carts and lines, by hour of placement (`shop/cart/index.rs`).
    pub(crate) unfinished: SmallMap<u64, u64>,
    /// The records that were ever sold, by their time of sale.
    pub(crate) sale_times: SaleTimes,
    /// The records in `sales` that have unshipped units.
    pub(crate) unshipped: SmallMap<u64, u64>,
    /// The records that are kept for a retry, by hour of placement and end of that time.
    pub(crate) kept_until: SmallMap<(u64, u64), u64>,
    /// The units that the records have shipped, and that have not come back.
    pub(crate) shipped: u64,
    /// The buyers' units in sales that have left memory.
    pub(crate) filed: LazyBox<FiledUnits>,
    /// The slots at which forgetting resumes, for receipts and for sales. Only an optimisation.
    pub(crate) forget_slot: [u16; 2],
    /// The bucket's timer in `context.forget`.
    pub(crate) forget_at: Option<u64>,
    pub(crate) totals_share: TotalsShare,
}

impl Empty for BucketHolds {
    const EMPTY: &'static BucketHolds = &BucketHolds {
        slots: Slots::new(),
        deadlines: Deadlines::new(),
        due_order: SmallMap::new(),
        counts: HoldCounts { held: 0, sold: 0, ended: 0, retained: 0 },
        generations: SmallMap::new(),
        sales: SmallMap::new(),
        unfinished: SmallMap::new(),
        sale_times: SaleTimes::new(),
        unshipped: SmallMap::new(),
        kept_until: SmallMap::new(),
        shipped: 0,
        filed: LazyBox::new(),
        forget_slot: [0; 2],
        forget_at: None,
        totals_share: TotalsShare::NONE,
    };
}
