//! Chains: a replacement ends its predecessor and places its successor, both or neither.
//!
//! The final list names every successor by its key, so a lost response hides none. `stock` and
//! `units` check that the units are conserved.

use std::collections::BTreeMap;

use super::carts::was_sold;
use super::index::{HistoryIndex, ItemHistory};
use super::{Outcome, Property, Report};
use crate::history::{Action, HoldRow, HoldState, Kind, Op, Value};

/// A hold that a client tried to replace.
struct ChainLink<'a> {
    /// The hold in the final list.
    row: &'a HoldRow,
    /// The attempts that name the hold, including the replacements.
    ops: Vec<Op<'a>>,
    /// Each successor in the final list, with its request.
    successors: Vec<(&'a Value, &'a HoldRow)>,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    for item in indexed.items.values().filter(|item| item.has_chains) {
        for link in links(indexed, item) {
            link.has_one_holder(indexed, report.of(Property::OneHoldPerChain));
            link.loses_nothing_else(report.of(Property::RefusalKeepsTheHold));
            link.is_not_also_sold(report.of(Property::ConfirmOrReplace));
            // An expired hold has no units to give back.
            if !item.timed {
                link.covers_its_successors(report.of(Property::Replay));
            }
        }
    }
}

fn links<'a>(indexed: &HistoryIndex<'a>, item: &ItemHistory<'a>) -> Vec<ChainLink<'a>> {
    let rows = item.last.unwrap_or_default();
    let mut by_hold: BTreeMap<&str, Vec<Op<'a>>> = BTreeMap::new();
    for op in item.ops.iter().map(|at| indexed.ops[*at]) {
        if let Some(id) = op.input().predecessor().or(op.input().hold.as_deref()) {
            by_hold.entry(id).or_default().push(op);
        }
    }
    let link = |row: &'a HoldRow| {
        let ops = by_hold.remove(&*row.id)?;
        let requests = ops.iter().filter(|op| op.f() == Action::Place).map(Op::input);
        let requests: BTreeMap<_, _> = requests.map(|input| (&input.key, input)).collect();
        let successors = rows.iter().filter_map(|new| Some((*requests.get(&new.reference)?, new)));
        let successors = successors.collect();
        (!requests.is_empty()).then_some(ChainLink { row, ops, successors })
    };
    rows.iter().filter_map(link).collect()
}

impl ChainLink<'_> {
    fn describe(&self, problem: &str) -> String {
        let successors = Vec::from_iter(self.successors.iter().map(|(_, row)| row));
        let ops = Vec::from_iter(self.ops.iter().filter(|op| op.f().changes()).map(Op::show));
        format!("{problem}: {:?} with the successors {successors:?}: {}", self.row, ops.join("; "))
    }

    fn may_have_had(&self, action: Action) -> bool {
        self.ops.iter().any(|op| op.f() == action && op.kind() != Kind::Fail)
    }

    /// Counts the successors that released the hold.
    fn replacements(&self) -> usize {
        self.successors.iter().filter(|(asked, _)| asked.replaces.is_some()).count()
    }

    /// Sums the sold units that successors returned.
    fn passed_on(&self) -> u64 {
        self.successors.iter().filter_map(|(asked, _)| asked.returned).sum()
    }

    /// Checks that the hold gave up what its successors took. A held hold's revision is the entry
    /// of its placement, and a released hold's that of its release.
    fn has_one_holder(&self, indexed: &HistoryIndex<'_>, outcome: &mut Outcome) {
        let old = self.row;
        for (asked, new) in &self.successors {
            let gave_up = if asked.replaces.is_some() {
                let sightings = indexed.holds[&*new.id].iter().map(|seen| seen.row);
                let mut held = sightings.filter(|row| row.state == HoldState::Held);
                old.state == HoldState::Released
                    && self.replacements() == 1
                    && held.all(|row| row.revision == old.revision)
            } else {
                was_sold(old) && old.sold + self.passed_on() <= old.quantity
            };
            outcome.expect(gave_up, || self.describe("a successor did not take its place"));
            let is_named = new.facts.replaces.as_ref() == Some(&old.id);
            outcome.expect(is_named, || self.describe("a successor does not name it"));
        }
    }

    /// Checks that only a successor, a release or a return took units from the hold.
    fn loses_nothing_else(&self, outcome: &mut Outcome) {
        let old = self.row;
        let is_explained = match old.state {
            HoldState::Released => self.replacements() > 0 || self.may_have_had(Action::Release),
            HoldState::Sold | HoldState::Returned => {
                old.sold + self.passed_on() >= old.quantity || self.may_have_had(Action::Return)
            }
            HoldState::Waiting | HoldState::Held | HoldState::Expired => true,
        };
        outcome.expect(is_explained, || self.describe("a hold lost units to nobody"));
    }

    fn is_not_also_sold(&self, outcome: &mut Outcome) {
        let confirms = || self.ops.iter().filter(|op| op.f() == Action::Confirm);
        if confirms().next().is_some() {
            let is_sold = was_sold(self.row) || confirms().any(Op::is_ok);
            outcome.expect(!is_sold || self.replacements() == 0, || {
                self.describe("a hold was confirmed and replaced")
            });
        }
    }

    /// Checks that a replacement which needs no further unit is not refused for want of one.
    fn covers_its_successors(&self, outcome: &mut Outcome) {
        for op in self.ops.iter().filter(|op| op.f() == Action::Place) {
            if op.input().quantity <= op.input().returned.or(Some(self.row.quantity)) {
                let lacks =
                    matches!(op.refusal(), Some("sold-out" | "insufficient-stock" | "buyer-limit"));
                outcome.expect(!lacks, || format!("{:?} covers {}", self.row, op.show()));
            }
        }
    }
}
