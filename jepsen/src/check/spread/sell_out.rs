//! A `sold-out` is true, and no unit stays out of its buyers' reach.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use super::{SpreadItem, region_of};
use crate::check::Outcome;
use crate::history::{Action, HoldRow, Kind, MS, Op, millis};
use crate::starvation::Starvation;
use crate::workload::spread::{REST_TIMEOUT, SOLD_OUT_AGE};

/// Units that a key may have had during some time.
pub(super) struct Claim<'a> {
    pub(super) region: &'a str,
    pub(super) units: u64,
    pub(super) during: RangeInclusive<u64>,
}

/// Demands for each `sold-out` a moment, within its age, at which the region may have had no unit
/// left to sell.
pub(super) fn verdicts(item: &SpreadItem<'_>, outcome: &mut Outcome) {
    let claims = claims(item);
    for op in item.calls(Action::Place).filter(|op| op.refusal() == Some("sold-out")) {
        let from = op.invoke.time.saturating_sub(millis(SOLD_OUT_AGE) * MS);
        let left = units_left(item, &claims, region_of(op), from..op.ended());
        outcome.expect(left == 0, || format!("{left} units were for sale: {}", op.show()));
    }
}

/// Returns the units that a region could certainly buy at every moment of some time. Claims only
/// grow where one begins, so those moments suffice.
pub(super) fn units_left(
    item: &SpreadItem<'_>,
    claims: &[Claim<'_>],
    own_region: &str,
    during: Range<u64>,
) -> u64 {
    let plans = item.calls(Action::Relayout).map(Op::input).chain([item.definition]);
    let planned = plans.filter_map(|it| it.regions.as_ref()?.as_object()).flat_map(|it| it.keys());
    let regions: BTreeSet<&str> =
        planned.map(String::as_str).chain(claims.iter().map(|it| it.region)).collect();
    let Range { start: from, end: to } = during;
    let floor_of = |region: &str| {
        let floor = item.terms(region, from, to).iter().map(|it| it.floor).max();
        floor.filter(|_| region != own_region).unwrap_or(0)
    };
    let floors: Vec<_> = regions.iter().map(|region| (*region, floor_of(region))).collect();
    let gone_from = |(region, floor): (&str, u64), moment: u64| {
        let own = claims.iter().filter(|it| it.region == region && it.during.contains(&moment));
        out_of_reach(item, region, own.map(|it| it.units).sum(), floor)
    };
    let starts = claims.iter().map(|it| *it.during.start()).filter(|it| during.contains(it));
    let gone = |moment| floors.iter().map(|region| gone_from(*region, moment)).sum();
    item.total_at_least(from).saturating_sub(starts.map(gone).fold(gone(from), u64::max))
}

/// Returns a claim for each key that has a hold or may have one. It lasts from the first attempt
/// until a release is acknowledged.
pub(super) fn claims<'a>(item: &SpreadItem<'a>) -> Vec<Claim<'a>> {
    let key_of = |row: &'a HoldRow| row.reference.as_deref();
    let mut keys = BTreeMap::new();
    for op in item.calls(Action::Place).filter(|op| op.kind() != Kind::Fail) {
        let key = op.input().key.as_deref();
        let (region, units) = (region_of(op), op.input().quantity.unwrap_or(0));
        keys.insert(key, Claim { region, units, during: item.first_sent[&key]..=u64::MAX });
    }
    for void in item.calls(Action::Void).filter(|op| op.is_ok() && op.row().is_none()) {
        keys.remove(&void.input().key.as_deref());
    }
    for release in item.calls(Action::Release).filter(|op| op.is_ok()) {
        if let Some(Claim { during, .. }) = keys.get_mut(&release.row().and_then(key_of)) {
            *during = *during.start()..=release.ended().min(*during.end());
        }
    }
    keys.into_values().collect()
}

/// Checks the reading that follows each region's last purchases. Held and sold units are at rest
/// by then. Only the floors of regions that have not bought yet may keep a unit.
pub(super) fn rest(item: &SpreadItem<'_>, starvation: &Starvation, outcome: &mut Outcome) {
    let mut served = BTreeSet::new();
    for (op, layout) in item.layouts.iter().filter(|(op, _)| op.input().region.is_some()) {
        served.insert(region_of(op));
        let gone = layout.regions.iter().map(|(region, terms)| {
            let floor = if served.contains(region.as_str()) { 0 } else { terms.floor };
            out_of_reach(item, region, layout.taken(region), floor)
        });
        let left = item.total_at_least(op.invoke.time).saturating_sub(gone.sum());
        let starved = starvation.took_half_of(op.invoke.time, millis(REST_TIMEOUT));
        outcome.expect_in_time(left == 0 && layout.behind.is_empty(), starved, || {
            let (region, behind) = (region_of(op), &layout.behind);
            format!("{region} could not buy {left} units; behind are {behind:?}: {}", op.show())
        });
    }
}

/// Returns the most units that a region may keep from the others. Each bucket counts only its own
/// units towards its share of the floor, so one of several may keep the whole floor free.
fn out_of_reach(item: &SpreadItem<'_>, region: &str, taken: u64, floor: u64) -> u64 {
    let buckets = item.definition.regions.as_ref().and_then(|it| it[region]["buckets"].as_u64());
    if buckets > Some(1) { taken + floor } else { taken.max(floor) }
}
