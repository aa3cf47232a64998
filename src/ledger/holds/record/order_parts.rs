//! The parts of an order and of its lines.

use serde::{Deserialize, Serialize};

use super::cart_parts::LineSite;
use super::parts::{PartTag, RecordPart};
use crate::HoldId;

/// The record part of an order whose payment has begun: the ledger time at which it is over.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct PayBy(pub(crate) u64);

impl RecordPart for PayBy {
    const TAG: PartTag = PartTag::PayBy;
}

/// The record part of a changed order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderChanges {
    /// The number of changes that have acted.
    pub count: u8,
    /// The lines that follow those of the placement.
    pub lines: Vec<AppendedLine>,
}

impl RecordPart for OrderChanges {
    const TAG: PartTag = PartTag::Changes;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendedLine {
    pub(crate) site: LineSite,
    pub(crate) is_part: bool,
}

/// The record part of an appended line: the number of its change, from 1.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct AddedBy(pub(crate) u8);

impl RecordPart for AddedBy {
    const TAG: PartTag = PartTag::AddedBy;
}

/// The record part of a void that stores the refusal of a change: the order that it was for.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct RefusedChange(pub(crate) HoldId);

impl RecordPart for RefusedChange {
    const TAG: PartTag = PartTag::RefusedChange;
}

/// The record part of a renewed order: the id under which it last had all its lines.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Renews(pub(crate) HoldId);

impl RecordPart for Renews {
    const TAG: PartTag = PartTag::Renews;
}

/// The record part with the running total of the units that a line has given to exchanges.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ExchangedUnits(pub(crate) u64);

impl RecordPart for ExchangedUnits {
    const TAG: PartTag = PartTag::Exchanged;
}
