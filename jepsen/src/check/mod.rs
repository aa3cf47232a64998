//! The checkers. They report, for each property, how often it was checked and what violates it.
//!
//! The first tier scans the whole history and uses the log positions that Holdfast reports. The
//! second ignores them and searches each item's operations for a linearization.

pub(crate) mod bundles;
mod cancel;
mod carts;
mod chains;
mod freshness;
mod holds;
pub(crate) mod index;
mod keys;
pub(crate) mod majority;
mod members;
mod old_orders;
mod order;
mod orders;
mod pauses;
mod property;
mod replay;
mod replicas;
mod restraint;
pub(crate) mod search;
mod seats;
mod shedding;
mod shelf;
mod shipments;
mod spread;
mod steps;
mod stock;
mod time;
mod units;
mod verbs;
mod waiting;

use std::collections::BTreeMap;

use serde::Serialize;

use crate::history::History;
use index::HistoryIndex;
pub(crate) use property::Property;
use time::LedgerTimes;

/// How many violations of one property are described. The rest are only counted.
const KEPT: usize = 12;

/// The result for one property.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Outcome {
    /// How often the property was checked. Zero proves nothing.
    pub(crate) checked: u64,
    pub(crate) violations: u64,
    /// Descriptions of the first violations.
    pub(crate) examples: Vec<String>,
    /// Missed time limits that a starved machine explains. They count as neither passed nor failed.
    pub(crate) inconclusive: u64,
}

impl Outcome {
    /// Counts a check of a time limit. Safety checks must use [`Outcome::expect`] instead.
    fn expect_in_time(&mut self, holds: bool, starved: bool, why: impl FnOnce() -> String) {
        if !holds && starved {
            self.inconclusive += 1;
        } else {
            self.expect(holds, why);
        }
    }

    /// Counts one check.
    pub(crate) fn expect(&mut self, holds: bool, why: impl FnOnce() -> String) {
        self.checked += 1;
        if !holds {
            self.violations += 1;
            if self.examples.len() < KEPT {
                self.examples.push(why());
            }
        }
    }
}

/// The result for a whole history.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Report {
    pub(crate) properties: BTreeMap<Property, Outcome>,
    /// The searched items, their operations, and the items left undecided.
    pub(crate) searched_items: u64,
    pub(crate) searched_operations: u64,
    pub(crate) undecided: Vec<String>,
    /// Items with too many operations to search.
    pub(crate) too_large: Vec<String>,
    /// Items that were replayed exactly, and items that could not be.
    pub(crate) replayed_items: u64,
    pub(crate) unreplayed: Vec<String>,
    /// Items without a complete final list.
    pub(crate) unread: Vec<String>,
    /// Writes whose outcome stayed unknown.
    pub(crate) unresolved: u64,
    /// The carts that clients asked for, and those that were sold.
    pub(crate) carts: u64,
    pub(crate) carts_sold: u64,
    /// The holds that got their units after waiting for them.
    pub(crate) offers: u64,
    /// The spread items that were collapsed between two of their grants.
    pub(crate) collapses: u64,
    /// The cancellations that were complete before the last fault ended.
    pub(crate) cancellations: u64,
    /// One entry for each round of faults that left a healthy majority.
    pub(crate) sales_gaps: Vec<majority::SalesGap>,
}

impl Report {
    /// Counts the time limits that were missed while the machine was starved.
    pub(crate) fn inconclusive(&self) -> u64 {
        self.properties.values().map(|outcome| outcome.inconclusive).sum()
    }

    /// Returns the longest gap in a healthy majority's sales during one kind of fault, in ms.
    pub(crate) fn longest_gap_ms(&self, fault: &str) -> Option<u64> {
        let gaps = self.sales_gaps.iter().filter(|gap| gap.faults.values().any(|it| it == fault));
        gaps.map(|gap| gap.gap_ms).max()
    }

    pub(crate) fn of(&mut self, property: Property) -> &mut Outcome {
        self.properties.entry(property).or_default()
    }

    /// The properties that are broken.
    pub(crate) fn broken(&self) -> Vec<Property> {
        let broken = self.properties.iter().filter(|(_, outcome)| outcome.violations > 0);
        broken.map(|(property, _)| *property).collect()
    }
}

/// Judges a history.
pub(crate) fn judge(history: &History) -> Report {
    let indexed = HistoryIndex::read(history);
    let mut report = Report::default();
    for property in Property::ALL {
        report.of(property);
    }
    let times = LedgerTimes::of(&indexed);
    times.check(&mut report);
    keys::check(&indexed, &mut report);
    shedding::check(&indexed, &mut report);
    holds::check(&indexed, &times, &mut report);
    stock::check(&indexed, &mut report);
    units::check(&indexed, &times, &mut report);
    order::check(&indexed, &mut report);
    freshness::check(&indexed, &mut report);
    verbs::check(&indexed, &mut report);
    seats::check(&indexed, &mut report);
    carts::check(&indexed, &times, &mut report);
    waiting::check(&indexed, &mut report);
    shipments::check(&indexed, &mut report);
    shelf::check(&indexed, &mut report);
    chains::check(&indexed, &mut report);
    bundles::check(&indexed, &mut report);
    orders::check(&indexed, &mut report);
    spread::check(&indexed, &mut report);
    old_orders::check(&indexed, &mut report);
    cancel::check(&indexed, &mut report);
    replay::check(&indexed, &mut report);
    replicas::check(&indexed, &mut report);
    members::check(&indexed, &mut report);
    pauses::check(&indexed, &mut report);
    majority::check(&indexed, &mut report);
    restraint::check(&indexed, &mut report);
    search::check(&indexed, &times, &mut report);
    report.unread.extend(indexed.unread());
    report.unresolved = indexed.unresolved();
    report
}
