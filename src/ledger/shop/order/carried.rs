//! The *distant* lines of an order, those on other shards, as a command carries them to its head.
//!
//! The ledger refuses a shipment, return or change without them as `LinesUnread`. The caller's node
//! then delivers the order's earlier decisions to those lines, reads the lines, and repeats the
//! command with that reading.
//!
//! A reading is valid until the head's next decision. Only a return by a line's own id can outdate
//! it earlier, and `distant.rs` reports the units that such a return has taken first.

use serde::{Deserialize, Serialize};

use super::typed::OrderRef;
use crate::holds::hold::replace::Successor;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::{HoldRecord, RecordStatus, RuleSet};
use crate::shop::cart::{ReturnTotals, UNPLACED_LINE_KEY};
use crate::shop::shelf::shipments::{CameBack, NeverShips, Shipped, Unsent};
use crate::validate::{Checked, refuse};
use crate::{Command, HoldId, HoldRules, HoldView, Ledger, Refusal, Rule};

/// The facts of other shards that a command brings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Carried {
    /// The distant lines, read while the head had this revision and round.
    Lines { revision: u64, round: u64, lines: Vec<CarriedLine> },
    /// The command acts without other shards. Examples are a line whose order is gone, and the
    /// return of a whole order whose distant lines could not be read.
    Nothing,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CarriedLine {
    pub(super) number: usize,
    pub(super) id: HoldId,
    /// An encoded record with the fields that the rules of orders read.
    pub(super) record: Vec<u8>,
}

impl Carried {
    /// Builds the reading of a paid order's `lines`. The order and its lines must have delivered
    /// all their earlier decisions.
    pub fn of(order: &HoldView, lines: &[HoldView]) -> Carried {
        let mut carried = Vec::new();
        for (number, line) in order.numbers_of(lines).into_iter().zip(lines) {
            carried.push(CarriedLine { number, id: line.id, record: record_of(line) });
        }
        let distant = order.bundle().and_then(|facts| facts.distant.as_ref());
        let round = distant.map_or(0, |distant| distant.round);
        Carried::Lines { revision: order.revision, round, lines: carried }
    }
}

/// Encodes a line's view as a record, so that the same rules can read local and distant lines.
fn record_of(line: &HoldView) -> Vec<u8> {
    let parts = record_parts_of(line);
    let status = if line.sold > 0 { RecordStatus::Sold } else { RecordStatus::Returned };
    let rules = RuleSet { hold: HoldRules::default(), limit: None };
    let record = HoldRecord {
        parts: parts.borrowed(),
        quantity: line.quantity,
        confirmed: line.quantity,
        sold: line.sold,
        placed_at: line.placed_at.0,
        expires_at: line.placed_at.0,
        revision: line.revision,
        ..HoldRecord::of(UNPLACED_LINE_KEY, None, None, rules, status)
    };
    let mut bytes = Vec::new();
    record.encode(&mut bytes);
    bytes
}

fn record_parts_of(line: &HoldView) -> OwnedParts {
    let bundle = line.bundle().cloned().unwrap_or_default();
    let unsent = bundle.came_back.units().saturating_sub(line.came_back());
    let mut parts = OwnedParts::default();
    parts.set(&Shipped(line.shipped()));
    parts.set(&CameBack(ReturnTotals::of(line.came_back(), false)));
    parts.set(&Unsent(ReturnTotals::of(unsent, false)));
    if let Some(link) = line.facts.as_ref().and_then(|facts| facts.line) {
        parts.set(&link);
    }
    if let Some(successor) = line.replaced_by() {
        parts.set(&Successor(successor));
    }
    if let Some(role) = &bundle.line {
        parts.set(role);
    }
    if !line.ships() {
        parts.set(&NeverShips);
    }
    parts
}

impl Command {
    /// Adds the facts to a shipment, a return or a change.
    pub fn carry(&mut self, carried: Carried) {
        if let Command::Ship(ship) = self {
            ship.carried = Some(Box::new(carried));
        } else if let Command::Return(returned) = self {
            returned.carried = Some(Box::new(carried));
        } else if let Command::ChangeOrder(change) = self {
            change.carried = Some(Box::new(carried));
        }
    }
}

impl OrderRef<'_> {
    /// Returns whether the order is paid, and its commands must carry some of its lines.
    pub(crate) fn has_distant_lines(self, ledger: &Ledger) -> bool {
        if !ledger.follows(Rule::OrderDecidesForDistantLines) {
            return false;
        }
        let record = &self.head.record;
        record.confirmed > 0 && record.parts.get().is_some_and(|cart| !ledger.has_all_lines(&cart))
    }

    /// Returns the carried lines, unless they are missing or outdated.
    pub(crate) fn check_carried<'c>(
        self,
        ledger: &Ledger,
        carried: Option<&'c Carried>,
    ) -> Checked<&'c [CarriedLine]> {
        if !self.has_distant_lines(ledger) {
            return Ok(&[]);
        }
        if let Some(Carried::Lines { revision, round, lines }) = carried
            && self.is_unchanged_since(*revision, *round)
            && self.has_delivered_decisions(ledger)
        {
            return Ok(lines);
        }
        refuse(Refusal::LinesUnread { hold: ledger.view_of(self.head) })
    }

    /// Returns whether the head has decided nothing since a reading at this revision and round.
    fn is_unchanged_since(self, revision: u64, round: u64) -> bool {
        revision == self.head.record.revision && round == self.distant().round
    }

    /// Returns whether the sale has reached every local line, and no local record has a return or
    /// new totals to deliver.
    fn has_delivered_decisions(self, ledger: &Ledger) -> bool {
        if self.head.record.owes_returns() {
            return false;
        }
        self.holds(ledger).all(|line| !line.record.owes_returns() && line.record.open() == 0)
    }
}
