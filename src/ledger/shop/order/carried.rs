//! The *distant* lines of an order, those on other shards, as a command carries them to its head.
//!
//! The ledger refuses a shipment, return or change without them as `LinesUnread`. The caller's node
//! then delivers all that the order owes, reads the lines, and repeats the command. A reading is
//! valid until the head's next decision. Only a return by a line's own id can outdate it earlier,
//! and `distant.rs` reports the units that such a return has taken first.

use serde::{Deserialize, Serialize};

use super::typed::OrderRef;
use crate::holds::hold::replace::Successor;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::{HoldRecord, RecordStatus, RuleSet};
use crate::shop::cart::{ReturnTotals, UNPLACED_LINE_KEY};
use crate::shop::shelf::shipments::{CameBack, NeverShips, Shipped, Unsent};
use crate::validate::{Checked, refuse};
use crate::{Command, HoldId, HoldRules, HoldView, Ledger, Refusal};

/// The facts of other shards that a command brings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Carried {
    /// The distant lines that existed after the head's decision with this revision and round.
    Lines { revision: u64, round: u64, lines: Vec<CarriedLine> },
    /// The hold acts alone: a line that has no order, or a whole return whose lines are silent.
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
    /// Takes the lines that exist of a paid order. Neither may owe anything.
    pub fn of(order: &HoldView, lines: &[HoldView]) -> Carried {
        let numbered = order.numbers_of(lines).into_iter().zip(lines);
        let line = |(number, line): (_, &HoldView)| CarriedLine {
            number,
            id: line.id,
            record: record_of(line),
        };
        let round = order.bundle().and_then(|it| it.distant.as_ref()).map_or(0, |it| it.round);
        Carried::Lines { revision: order.revision, round, lines: numbered.map(line).collect() }
    }
}

fn record_of(line: &HoldView) -> Vec<u8> {
    let (mut parts, bundle) = (OwnedParts::default(), line.bundle().cloned().unwrap_or_default());
    let unsent = bundle.came_back.units().saturating_sub(line.came_back());
    parts.set(&Shipped(line.shipped()));
    parts.set(&CameBack(ReturnTotals::of(line.came_back(), false)));
    parts.set(&Unsent(ReturnTotals::of(unsent, false)));
    line.facts.iter().flat_map(|facts| &facts.line).for_each(|part| parts.set(part));
    line.replaced_by().into_iter().for_each(|id| parts.set(&Successor(id)));
    bundle.line.iter().for_each(|role| parts.set(role));
    if !line.ships() {
        parts.set(&NeverShips);
    }
    let status = if line.sold > 0 { RecordStatus::Sold } else { RecordStatus::Returned };
    let (rules, mut bytes) = (RuleSet { hold: HoldRules::default(), limit: None }, Vec::new());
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
    record.encode(&mut bytes);
    bytes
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
        let record = &self.head.record;
        ledger.has_v9_rules()
            && record.confirmed > 0
            && record.parts.get().is_some_and(|cart| !ledger.has_all_lines(&cart))
    }

    /// Returns the carried lines, unless they are missing or outdated.
    pub(crate) fn check_carried<'c>(
        self,
        ledger: &Ledger,
        carried: Option<&'c Carried>,
    ) -> Checked<&'c [CarriedLine]> {
        let head = &self.head.record;
        if !self.has_distant_lines(ledger) {
            Ok(&[])
        } else if let Some(Carried::Lines { revision, round, lines }) = carried
            && (*revision, *round) == (head.revision, self.distant().round)
            && !head.owes_returns()
            && self.holds(ledger).all(|it| !it.record.owes_returns() && it.record.open() == 0)
        {
            Ok(lines)
        } else {
            refuse(Refusal::LinesUnread { hold: ledger.view_of(self.head) })
        }
    }
}
