//! A region gets its floor, keeps the part that has arrived, and grants nothing once it is closed.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::{SpreadItem, region_of, requested};
use crate::check::{Outcome, Property, Report};
use crate::history::{Action, Kind, LayoutRow, Op, millis};
use crate::starvation::Starvation;
use crate::workload::spread::REST_TIMEOUT;

/// The other checks trust a reading's terms, so they must be those of the request that made its
/// revision. This covers the regions that began with a quota, and counts towards no minimum.
/// A collapse asks for floors of 0, and a delivery raises a floor by at least its units.
pub(super) fn shown_terms(item: &SpreadItem<'_>, report: &mut Report) {
    let first = item.definition.regions.as_ref().and_then(|it| it.as_object());
    for (op, layout) in &item.layouts {
        let changes = item.calls(Action::Relayout).filter(|it| it.kind() != Kind::Fail);
        let mut makers = Vec::from_iter(changes.map(Op::input));
        makers.retain(|it| it.revision < op.output().and_then(|shown| shown.revision));
        let newest = makers.iter().map(|it| it.revision).max();
        makers.retain(|it| Some(it.revision) == newest);
        makers.extend(newest.is_none().then_some(item.definition));
        let revision = |op: &Op<'_>| op.output().and_then(|it| it.revision);
        let is_collapsed =
            item.calls(Action::Collapse).any(|it| it.is_ok() && revision(it) <= revision(op));
        for region in first.iter().flat_map(|it| it.keys()) {
            let shown = layout.regions.get(region).copied().unwrap_or_default();
            let why = || format!("nobody asked for these terms of {region}: {}", op.show());
            let has_ended = shown.floor == 0 && item.may_be_collapsed(op.ended());
            let is_requested = makers.iter().any(|it| {
                floors_after_deliveries(item, op, region, requested(it, region).floor)
                    .contains(&shown.floor)
            });
            if !has_ended && (is_collapsed || !is_requested) {
                report.of(Property::FloorIsKept).expect(false, why);
            }
            if makers.iter().all(|it| requested(it, region).closed != shown.closed) {
                report.of(Property::ClosedRegionRefuses).expect(false, why);
            }
        }
    }
}

/// Returns the floors that a reading may show. No change of the regions follows a delivery.
fn floors_after_deliveries(
    item: &SpreadItem<'_>,
    reading: &Op<'_>,
    region: &str,
    floor: u64,
) -> RangeInclusive<u64> {
    if !item.may_be_protected(region, reading.ended()) {
        return floor..=floor;
    }
    let is_seen = |op: &Op<'_>| op.is_ok() && op.ended() < reading.invoke.time;
    let seen = item.delivered(|op| region_of(op) == region && is_seen(op) && !reading.is_local());
    floor + seen..=item.total_at_most(reading.ended())
}

/// Judges the last reading of each wait for rest. A check that passes counts only if a floor needs
/// free units.
pub(super) fn filled(item: &SpreadItem<'_>, starvation: &Starvation, outcome: &mut Outcome) {
    let waits = item.calls(Action::Layout).filter_map(|op| Some((op.input().rest_round?, op)));
    for op in BTreeMap::from_iter(waits).into_values() {
        let Some(layout) = op.output().and_then(|it| it.layout.as_deref()) else { continue };
        let unfilled = layout.unfilled();
        let holds = layout.is_still() && unfilled.is_none();
        if holds && layout.regions.iter().all(|(name, terms)| terms.floor <= layout.taken(name)) {
            continue;
        }
        let starved = starvation.took_half_of(op.invoke.time, millis(REST_TIMEOUT));
        outcome.expect_in_time(holds, starved, || match unfilled {
            Some(region) => format!("{region} stays below its floor: {}", op.show()),
            None => format!("the stock does not come to rest: {}", op.show()),
        });
    }
}

/// Compares each reading with all earlier ones. A check counts only if the floor protects a free
/// unit.
pub(super) fn floors(item: &SpreadItem<'_>, outcome: &mut Outcome) {
    let is_current = |op: &Op<'_>| op.f() == Action::Layout && !op.is_local();
    let readings = Vec::from_iter(item.layouts.iter().filter(|(op, _)| is_current(op)));
    for (op, layout) in &readings {
        for region in layout.regions.keys() {
            let earlier = readings.iter().filter(|(first, _)| first.ended() < op.invoke.time);
            let kept = earlier.map(|(first, then)| {
                let terms = item.terms(region, first.invoke.time, op.ended());
                (terms.iter().map(|it| it.floor).fold(arrived(then, region), u64::min), first)
            });
            let Some((kept, first)) = kept.max_by_key(|(units, _)| *units) else { continue };
            let left = units_at_most(item.total_at_most(op.ended()), layout, region);
            if kept > layout.taken(region).min(left) {
                outcome.expect(left >= kept, || {
                    let (first, op) = (first.show(), op.show());
                    format!(
                        "{region} has {left} of the {kept} units of its floor: {first}; then {op}"
                    )
                });
            }
        }
    }
}

/// Returns the units that a floor certainly protects, if it is high enough. A sum over buckets
/// could count a moving unit twice.
fn arrived(layout: &LayoutRow, region: &str) -> u64 {
    match layout.buckets_of(region).as_slice() {
        [only] => only.units(),
        several => several.iter().map(|it| it.units().min(it.floor)).max().unwrap_or(0),
    }
}

/// Bounds a region's units at one moment of the reading. A sum over its buckets could miss a
/// moving unit, but no unit of another region's bucket is its own.
fn units_at_most(total: u64, layout: &LayoutRow, region: &str) -> u64 {
    if let [only] = layout.buckets_of(region).as_slice() {
        return only.units();
    }
    let others = layout.buckets.iter().filter(|it| it.region != region);
    total.saturating_sub(others.map(|it| it.units()).max().unwrap_or(0))
}

/// Checks each answer to a key whose region was closed on every shard since its first attempt,
/// and that no open region calls itself closed.
pub(super) fn closings(item: &SpreadItem<'_>, outcome: &mut Outcome) {
    for op in item.calls(Action::Place).chain(item.calls(Action::Void)) {
        let since = item.first_sent.get(&op.input().key.as_deref());
        let Some((region, since)) = op.input().region.as_ref().zip(since) else { continue };
        let is_answered = op.output().and_then(|it| it.status).is_some_and(|status| status < 500);
        let terms = item.terms(region, *since, op.ended());
        if op.refusal() == Some("region-closed") && terms.iter().all(|it| !it.closed) {
            outcome.expect(false, || format!("the open region {region} refused: {}", op.show()));
        } else if is_answered && terms.iter().all(|it| it.closed) {
            outcome.expect(op.row().is_none(), || {
                format!("the closed region {region} granted a hold: {}", op.show())
            });
        }
    }
}
