//! Replays each item's changes in log order, and compares every read and refusal with the result.
//!
//! Most changes have a known index. An unanswered one lies between two indices and widens the
//! allowed range there. Items with expiring holds or several buckets are skipped.

use std::collections::BTreeMap;

use super::index::{HistoryIndex, ItemHistory, Observation};
use super::{Property, Report};
use crate::history::{Action, HoldState, Kind, Op};

/// The effect of one change, and the range of indices that contains it.
#[derive(Debug, Clone, Default)]
struct Effect<'a> {
    lowest: u64,
    highest: u64,
    /// Whether the change may never have happened.
    maybe: bool,
    available: i64,
    held: i64,
    sold: i64,
    total: i64,
    /// The buyer, and the change of that buyer's units.
    buyer: Option<(&'a str, i64)>,
}

/// The inclusive bounds of a figure.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Bounds {
    least: i64,
    most: i64,
}

impl Bounds {
    fn holds(self, reported: Option<u64>) -> bool {
        let reported = reported.and_then(|reported| i64::try_from(reported).ok()).unwrap_or(-1);
        self.least <= reported && reported <= self.most
    }
}

/// The effects on one item, ready to be summed.
struct Replay<'a> {
    total: i64,
    effects: Vec<Effect<'a>>,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    for (name, item) in &indexed.items {
        if item.timed || !item.is_one_counter() || item.last.is_none() {
            continue;
        }
        match Replay::of(indexed, item) {
            Ok(ledger) => {
                report.replayed_items += 1;
                ledger.check(indexed, item, report);
            }
            Err(why) => report.unreplayed.push(format!("{name}: {why}")),
        }
    }
}

/// Converts units to a signed number.
pub(super) fn signed(units: u64) -> i64 {
    i64::try_from(units).unwrap_or(i64::MAX / 4)
}

impl<'a> Replay<'a> {
    fn of(indexed: &HistoryIndex<'a>, item: &ItemHistory<'a>) -> Result<Replay<'a>, String> {
        let mut effects = Vec::new();
        for row in item.last.unwrap_or_default() {
            let observations = indexed.holds.get(row.id.as_str()).map_or(&[][..], Vec::as_slice);
            hold_effects(indexed, observations, &mut effects)?;
        }
        adjust_effects(indexed, item, &mut effects);
        Ok(Replay { total: signed(item.total), effects })
    }

    /// Returns the bounds of a figure after the entry at `index`.
    fn after(&self, index: u64, part: impl Fn(&Effect<'a>) -> i64, start: i64) -> Bounds {
        let mut range = Bounds { least: start, most: start };
        for effect in &self.effects {
            let units = part(effect);
            if effect.highest <= index && !effect.maybe {
                range.least += units;
                range.most += units;
            } else if effect.lowest <= index {
                range.least += units.min(0);
                range.most += units.max(0);
            }
        }
        range
    }

    /// Returns the lowest possible availability during the entry at `index`, ignoring its credits.
    fn least_within(&self, index: u64) -> i64 {
        let mut least = self.after(index.saturating_sub(1), |e| e.available, self.total).least;
        for effect in &self.effects {
            if effect.lowest <= index && effect.highest >= index && effect.available < 0 {
                let counted = effect.lowest < index;
                least += if counted { 0 } else { effect.available };
            }
        }
        least
    }

    fn check(&self, indexed: &HistoryIndex<'a>, item: &ItemHistory<'a>, report: &mut Report) {
        for at in &item.ops {
            let op = indexed.ops[*at];
            let Some(commit) = op.commit() else { continue };
            match (op.f(), op.kind()) {
                (Action::Stock, Kind::Ok) => self.reads(op, commit.index, report),
                (Action::Place, Kind::Ok) if op.is_fresh_change() => {
                    self.grants(op, commit.index, item, report);
                }
                (Action::Place, Kind::Fail) => self.refuses(op, commit.index, report),
                _ => {}
            }
        }
    }

    fn reads(&self, op: Op<'_>, index: u64, report: &mut Report) {
        let Some(output) = op.output() else { return };
        let available = self.after(index, |e| e.available, self.total);
        let held = self.after(index, |e| e.held, 0);
        let sold = self.after(index, |e| e.sold, 0);
        let total = self.after(index, |e| e.total, self.total);
        let fits = available.holds(output.available)
            && held.holds(output.held)
            && sold.holds(output.sold)
            && total.holds(output.total);
        report.of(Property::Replay).expect(fits, || {
            format!(
                "after {index} there are available {available:?}, held {held:?}, sold {sold:?}, \
                 total {total:?}: {}",
                op.show()
            )
        });
    }

    fn grants(&self, op: Op<'a>, index: u64, item: &ItemHistory<'a>, report: &mut Report) {
        let most = self.after(index, |e| e.available, self.total).most;
        let outcome = report.of(Property::Replay);
        outcome.expect(most >= 0, || {
            format!("after {index} there are {most} units at most: {}", op.show())
        });
        let (Some(limit), Some(buyer)) = (item.limit, op.input().buyer.as_deref()) else { return };
        let of_buyer = |effect: &Effect<'a>| match effect.buyer {
            Some((other, units)) if other == buyer => units,
            Some(_) | None => 0,
        };
        let has = self.after(index, of_buyer, 0).least;
        report.of(Property::BuyerLimit).expect(has <= signed(limit), || {
            format!("{buyer} has {has} units after {index}, the limit is {limit}: {}", op.show())
        });
    }

    fn refuses(&self, op: Op<'_>, index: u64, report: &mut Report) {
        let bound = match op.refusal() {
            Some("sold-out") => 0,
            Some("insufficient-stock") => signed(op.input().quantity.unwrap_or(1)) - 1,
            Some(_) | None => return,
        };
        let least = self.least_within(index);
        report.of(Property::Replay).expect(least <= bound, || {
            format!("at {index} there were {least} units at least: {}", op.show())
        });
    }
}

/// Derives a hold's effects from its observations.
fn hold_effects<'a>(
    indexed: &HistoryIndex<'a>,
    observations: &[Observation<'a>],
    effects: &mut Vec<Effect<'a>>,
) -> Result<(), String> {
    let mut by_revision: Vec<&Observation<'a>> = observations.iter().collect();
    by_revision.sort_by_key(|observation| observation.rank());
    let Some(first) = by_revision.first() else { return Ok(()) };
    let row = first.row;
    let (units, buyer) = (signed(row.quantity), row.buyer.as_deref());
    let placed = observations.iter().find_map(|observation| {
        let op = indexed.ops[observation.op];
        let fresh = op.f() == Action::Place && op.is_fresh_change();
        observation.commit.filter(|_| fresh).map(|commit| commit.index)
    });
    let of_buyer = |units: i64| buyer.map(|buyer| (buyer, units));
    effects.push(Effect {
        lowest: placed.unwrap_or(0),
        highest: placed.unwrap_or(row.revision),
        available: -units,
        held: units,
        buyer: of_buyer(units),
        ..Effect::default()
    });
    let (mut state, mut sold) = (HoldState::Held, 0);
    for observation in by_revision {
        let (now, index) = (observation.row.state, observation.row.revision);
        if now == state {
            continue;
        }
        let exactly = Effect { lowest: index, highest: index, ..Effect::default() };
        let effect = match (state, now) {
            (HoldState::Held, HoldState::Sold) => {
                sold = signed(observation.row.sold);
                Effect {
                    held: -units,
                    sold,
                    available: units - sold,
                    buyer: of_buyer(sold - units),
                    ..exactly
                }
            }
            (HoldState::Held, HoldState::Released) => {
                Effect { held: -units, available: units, buyer: of_buyer(-units), ..exactly }
            }
            (HoldState::Sold, HoldState::Returned) => {
                Effect { sold: -sold, available: sold, buyer: of_buyer(-sold), ..exactly }
            }
            _ => return Err(format!("hold {} went from {state:?} to {now:?}", row.id)),
        };
        effects.push(effect);
        state = now;
    }
    Ok(())
}

/// Adjustments: one effect for each key.
fn adjust_effects<'a>(
    indexed: &HistoryIndex<'a>,
    item: &ItemHistory<'a>,
    effects: &mut Vec<Effect<'a>>,
) {
    let mut by_key: BTreeMap<&str, Vec<Op<'a>>> = BTreeMap::new();
    for op in item.ops.iter().map(|at| indexed.ops[*at]).filter(|op| op.f() == Action::Adjust) {
        by_key.entry(op.input().key.as_deref().unwrap_or_default()).or_default().push(op);
    }
    for ops in by_key.values() {
        let delta = ops[0].input().delta.unwrap_or(0);
        let whole = Effect { available: delta, total: delta, ..Effect::default() };
        let fresh = ops.iter().find(|op| op.is_fresh_change()).and_then(|op| op.commit());
        let acknowledged = ops.iter().find(|op| op.is_ok()).and_then(|op| op.commit());
        let unknown = ops.iter().any(|op| op.kind() == Kind::Info);
        if let Some(commit) = fresh {
            effects.push(Effect { lowest: commit.index, highest: commit.index, ..whole });
        } else if let Some(commit) = acknowledged {
            effects.push(Effect { highest: commit.index, ..whole });
        } else if unknown {
            effects.push(Effect { highest: u64::MAX, maybe: true, ..whole });
        }
    }
}
