//! The parts that tie a cart, its lines and the parts of a bundle together.

use serde::{Deserialize, Serialize};

use super::parts::{PartTag, RecordPart};
use crate::{BucketRef, HoldId, ShardId, UnixMs};

/// The terms that a cart is placed with.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CartTerms {
    /// A hash of the lines as requested, to compare retries.
    pub(crate) request: u64,
    /// The longest life that the cart's item and all its lines' items allow, in ms.
    pub(crate) life_ms: u64,
    pub sites: Vec<LineSite>,
}

/// The record part of a cart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CartPart {
    pub terms: CartTerms,
    /// Whether the cart has ever had all its lines.
    pub is_gathered: bool,
    /// Whether every line has acknowledged the cart's end.
    pub lines_ended: bool,
}

impl RecordPart for CartPart {
    const TAG: PartTag = PartTag::Cart;
}

/// The record part of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinePart {
    pub cart: HoldId,
    /// The latest deadline that the cart can get. A cart's line shows it as its own.
    pub latest: UnixMs,
}

impl RecordPart for LinePart {
    const TAG: PartTag = PartTag::Line;
}

/// The bucket that owns a line's buyer. Buyers never change buckets, nor buckets shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineSite {
    pub shard: ShardId,
    pub bucket: BucketRef,
}

/// The line that holds one part of a bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartSite {
    pub line: u8,
    pub site: LineSite,
    /// The line's units for one unit of the bundle.
    pub each: u64,
}

/// The record part of a line that is a bundle, or a part of one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BundleLine {
    Bundle(Vec<PartSite>),
    /// Has the last totals that the bundle has delivered.
    Part(ReturnTotals),
}

impl RecordPart for BundleLine {
    const TAG: PartTag = PartTag::BundleLine;
}

/// Running totals of returned units. Neither ever falls.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReturnTotals {
    pub(crate) restocked: u64,
    pub(crate) written_off: u64,
}

impl ReturnTotals {
    pub(crate) fn of(units: u64, is_written_off: bool) -> ReturnTotals {
        let written_off = if is_written_off { units } else { 0 };
        ReturnTotals { restocked: units.saturating_sub(written_off), written_off }
    }

    pub(crate) fn units(self) -> u64 {
        self.restocked.saturating_add(self.written_off)
    }

    /// Iterates over the totals above zero, each with whether it is written off.
    pub(crate) fn by_write_off(self) -> impl Iterator<Item = (u64, bool)> {
        let totals = [(self.written_off, true), (self.restocked, false)];
        totals.into_iter().filter(|(units, _)| *units > 0)
    }

    /// Combines each total with its counterpart.
    pub(crate) fn with(self, other: ReturnTotals, combine: fn(u64, u64) -> u64) -> ReturnTotals {
        ReturnTotals {
            restocked: combine(self.restocked, other.restocked),
            written_off: combine(self.written_off, other.written_off),
        }
    }

    /// Combines each total with a part's units for one unit of its bundle.
    pub(crate) fn scaled(self, each: u64, scale: fn(u64, u64) -> u64) -> ReturnTotals {
        self.with(ReturnTotals { restocked: each, written_off: each }, scale)
    }
}

/// The record part with the running totals of a hold's returns after shipment.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct CameBack(pub(crate) ReturnTotals);

impl RecordPart for CameBack {
    const TAG: PartTag = PartTag::CameBack;
}

/// The record part with the running totals of the units that never ship, and came back together
/// with a parcel: a ticket with its cap, or the voucher of a gift set.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Unsent(pub(crate) ReturnTotals);

impl RecordPart for Unsent {
    const TAG: PartTag = PartTag::Unsent;
}
