//! Quotas and escrow: floors, closed regions, stock in transit, and the last units of a sale.
//!
//! The checks use only real time, because an item's buckets lie in several logs. They cover the
//! spread workloads, whose totals change only by protected deliveries, whose holds never expire,
//! and whose transfers are all automatic. Only `local.rs` also covers orders.

mod buyers;
mod local;
mod regions;
mod sell_out;

use std::collections::BTreeMap;

use super::index::HistoryIndex;
use super::{Outcome, Property, Report};
use crate::history::{Action, Kind, LayoutRow, Op, RegionRow, Value};
use crate::workload::Workload;

/// The default of `stock.transit_percent_max`.
const TRANSIT_PERCENT: u64 = 5;

/// A spread item with its operations, in the order of their invocations.
struct SpreadItem<'a> {
    definition: &'a Value,
    /// The total at its creation.
    total: u64,
    ops: Vec<Op<'a>>,
    layouts: Vec<(Op<'a>, &'a LayoutRow)>,
    /// When each placing key was first sent. A retry may return the hold of that attempt.
    first_sent: BTreeMap<Option<&'a str>, u64>,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let creations = indexed.ops.iter().filter(|op| op.f() == Action::Create);
    let spread = creations.map(Op::input).filter(|input| Workload::spreads(input));
    let definitions: BTreeMap<_, _> =
        spread.filter_map(|input| Some((input.item.as_deref()?, input))).collect();
    for (name, definition) in definitions {
        let ops = indexed.items[name].ops.iter().map(|at| indexed.ops[*at]);
        let item = SpreadItem::new(definition, ops.collect());
        regions::shown_terms(&item, report);
        regions::floors(&item, report.of(Property::FloorIsKept));
        regions::filled(&item, &indexed.starvation, report.of(Property::FloorIsFilled));
        regions::closings(&item, report.of(Property::ClosedRegionRefuses));
        buyers::limits(&item, report.of(Property::BuyerLimit));
        buyers::repeats(&item, report.of(Property::OneKeyOneHold));
        report.collapses += u64::from(item.is_collapsed_in_its_sale());
        transit(&item, report.of(Property::TransitIsBounded));
        sell_out::verdicts(&item, report.of(Property::SoldOutIsTrue));
        sell_out::rest(&item, &indexed.starvation, report.of(Property::RestCanBeBought));
    }
    local::check(indexed, report.of(Property::LocalRefusalIsTrue));
}

impl<'a> SpreadItem<'a> {
    fn new(definition: &'a Value, ops: Vec<Op<'a>>) -> SpreadItem<'a> {
        let layouts = ops.iter().filter_map(|op| Some((*op, op.output()?.layout.as_deref()?)));
        let latest_first = ops.iter().rev().filter(|op| op.f() == Action::Place);
        SpreadItem {
            definition,
            total: definition.total.unwrap_or(0),
            layouts: layouts.collect(),
            first_sent: latest_first
                .map(|op| (op.input().key.as_deref(), op.invoke.time))
                .collect(),
            ops,
        }
    }

    fn calls(&self, action: Action) -> impl Iterator<Item = &Op<'a>> {
        self.ops.iter().filter(move |op| op.f() == action)
    }

    /// Sums the deliveries of which some attempt counts. A key delivers once.
    fn delivered(&self, counts: impl Fn(&Op<'a>) -> bool) -> u64 {
        let attempts = self.calls(Action::Adjust).filter(|op| counts(op)).map(Op::input);
        let by_key = BTreeMap::from_iter(attempts.map(|input| (&input.key, input.delta)));
        by_key.into_values().flatten().map(i64::unsigned_abs).sum()
    }

    /// Returns the total with the deliveries that were acknowledged before a time.
    fn total_at_least(&self, time: u64) -> u64 {
        self.total + self.delivered(|op| op.is_ok() && op.ended() < time)
    }

    /// Returns the total with the deliveries that may have acted before a time.
    fn total_at_most(&self, time: u64) -> u64 {
        self.total + self.delivered(|op| op.kind() != Kind::Fail && op.invoke.time < time)
    }

    /// Returns whether a delivery may have raised a region's floor before a time.
    fn may_be_protected(&self, region: &str, time: u64) -> bool {
        let mut deliveries = self.calls(Action::Adjust).filter(|op| region_of(op) == region);
        deliveries.any(|op| op.kind() != Kind::Fail && op.invoke.time < time)
    }

    fn may_be_collapsed(&self, time: u64) -> bool {
        self.calls(Action::Collapse).any(|op| op.kind() != Kind::Fail && op.invoke.time < time)
    }

    /// Returns whether the item had several buckets, and granted new keys both before and after an
    /// acknowledged collapse.
    fn is_collapsed_in_its_sale(&self) -> bool {
        let collapses = self.calls(Action::Collapse).filter(|op| op.is_ok());
        let Some(done) = collapses.map(Op::ended).min() else { return false };
        // The purchases after the healing begin with a list of the holds.
        let sale = || self.ops.iter().take_while(|op| op.f() != Action::Holds);
        let grants = || sale().filter(|op| op.f() == Action::Place && op.is_ok());
        (self.definition.buckets.is_some() || self.definition.regions.is_some())
            && grants().any(|op| !self.may_be_collapsed(op.ended()))
            && grants().any(|op| done < self.first_sent[&op.input().key.as_deref()])
    }

    /// Returns all terms that a bucket of the region may have had between two times: the newest
    /// that every shard knew at `from`, and those of each change that could still follow them.
    /// A delivery's floor depends on the region's sales, so only the total bounds it.
    fn terms(&self, region: &str, from: u64, to: u64) -> Vec<RegionRow> {
        let settled =
            self.layouts.iter().filter(|it| it.0.ended() <= from && it.1.behind.is_empty());
        let revisions =
            settled.map(|(op, layout)| (op.output().and_then(|it| it.revision), layout));
        let (revision, known) = match revisions.max_by_key(|(revision, _)| *revision) {
            Some((at, layout)) => (at, layout.regions.get(region).copied().unwrap_or_default()),
            None => (None, RegionRow { closed: false, ..requested(self.definition, region) }),
        };
        let may_follow = |op: &&Op<'_>| {
            op.kind() != Kind::Fail && op.input().revision >= revision && op.invoke.time < to
        };
        let changes = self.calls(Action::Relayout).filter(may_follow);
        let collapsed = self.may_be_collapsed(to).then_some(RegionRow { floor: 0, ..known });
        let raised = self
            .may_be_protected(region, to)
            .then(|| RegionRow { floor: self.total_at_most(to), ..known });
        let changed = changes.map(|op| requested(op.input(), region));
        changed.chain([known]).chain(collapsed).chain(raised).collect()
    }
}

fn region_of<'a>(op: &Op<'a>) -> &'a str {
    op.input().region.as_deref().unwrap_or("default")
}

/// Returns the terms that a creation or a change asks for. A quota of 0 closes only a region that
/// has had a higher one.
fn requested(input: &Value, region: &str) -> RegionRow {
    let plan = input.regions.as_ref().and_then(|regions| regions.get(region));
    plan.map_or_else(RegionRow::default, |plan| RegionRow {
        floor: plan["floor"].as_u64().unwrap_or(0),
        closed: plan["quota"] == 0,
    })
}

/// Checks each bucket that a reading shows with stock in transit. A stale reading counts too. So
/// does any earlier request, because its transfer can outlast it.
fn transit(item: &SpreadItem<'_>, outcome: &mut Outcome) {
    for (op, layout) in &item.layouts {
        let earlier = item.calls(Action::Place).filter(|it| it.invoke.time < op.ended());
        let largest = earlier.filter_map(|it| it.input().quantity).fold(1, u64::max);
        let bound = (item.total_at_most(op.ended()) * TRANSIT_PERCENT).div_ceil(100).max(largest);
        for units in layout.buckets.iter().map(|it| it.in_transit).filter(|units| *units > 0) {
            outcome.expect(units <= bound, || {
                format!("a bucket has {units} units in transit, above {bound}: {}", op.show())
            });
        }
    }
}
