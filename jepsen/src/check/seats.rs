//! Seats: each has one holder at a time, holds get the seats they asked for, and the map agrees.
//!
//! A hall lies on one shard, so its holds' revisions are comparable. The suite never reacquires a
//! hold of seats, so a hold has a seat without interruption between any two sightings.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::index::{HistoryIndex, ItemHistory, Observation};
use super::{Outcome, Property, Report};
use crate::hall;
use crate::history::{Action, HoldRow, HoldState, Op, Value};

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    one_holder_along_the_log(indexed, report.of(Property::OneHolderPerSeat));
    for item in indexed.items.values().filter(|item| item.has_seats) {
        for op in item.ops.iter().map(|at| indexed.ops[*at]) {
            one_holder_in_a_list(op, report.of(Property::OneHolderPerSeat));
            same_seats_as_asked(indexed, op, report.of(Property::SeatsAsAsked));
            map_matches_holds(item, op, report.of(Property::MapMatchesHolds));
        }
    }
}

fn has_units(row: &HoldRow) -> bool {
    matches!(row.state, HoldState::Held | HoldState::Sold)
}

/// Returns the log indices between which an observation proves that the hold had its seats.
fn proven_span(item: &ItemHistory<'_>, seen: &Observation<'_>, op: Op<'_>) -> Option<Range<u64>> {
    let row = seen.row;
    let cannot_expire = !item.timed || row.facts.cart.is_some();
    if row.state == HoldState::Released && cannot_expire {
        return Some(row.revision..row.revision);
    }
    let read_at = seen.commit.filter(|_| op.f() == Action::Holds).map_or(0, |at| at.index);
    has_units(row).then(|| row.revision..row.revision.max(read_at))
}

fn one_holder_along_the_log(indexed: &HistoryIndex<'_>, outcome: &mut Outcome) {
    let mut by_seat: BTreeMap<(&str, &str), BTreeMap<&str, Range<u64>>> = BTreeMap::new();
    for (id, observations) in &indexed.holds {
        let name = indexed.item_of[id];
        for seen in observations {
            let span = proven_span(&indexed.items[name], seen, indexed.ops[seen.op]);
            let Some(span) = span else { continue };
            for seat in &seen.row.facts.units {
                let holders = by_seat.entry((name, seat)).or_default();
                let known = holders.entry(id).or_insert(span.clone());
                *known = known.start.min(span.start)..known.end.max(span.end);
            }
        }
    }
    for ((name, seat), holders) in by_seat {
        let mut holders = Vec::from_iter(holders);
        holders.sort_by_key(|(_, span)| (span.start, span.end));
        for pair in holders.windows(2) {
            // One entry may free a seat and give it away.
            outcome.expect(pair[0].1.end <= pair[1].1.start, || {
                format!("seat {seat} of {name} has two holders at these log indices: {pair:?}")
            });
        }
    }
}

/// Checks that no seat is listed twice, and that none left an expired hold before its deadline.
fn one_holder_in_a_list(op: Op<'_>, outcome: &mut Outcome) {
    let rows = op.output().and_then(|output| output.rows.as_deref()).unwrap_or_default();
    let mut by_seat: BTreeMap<&str, Vec<&HoldRow>> = BTreeMap::new();
    for row in rows {
        for seat in &row.facts.units {
            by_seat.entry(seat).or_default().push(row);
        }
    }
    for (seat, rows) in by_seat {
        let holders: Vec<_> = rows.iter().filter(|row| has_units(row)).collect();
        outcome.expect(holders.len() <= 1, || format!("seat {seat} is in {holders:?}"));
        for row in &rows {
            if row.state == HoldState::Expired && row.facts.cart.is_none() {
                let life = row.placed_at + 1..row.expires_at;
                let early = rows.iter().find(|other| life.contains(&other.placed_at));
                outcome.expect(early.is_none(), || format!("{early:?} took {seat} from {row:?}"));
            }
        }
    }
}

/// Returns whether a hold that has all its seats matches a placement or a line.
pub(super) fn fulfils(row: &HoldRow, asked: &Value) -> bool {
    let seats = &row.facts.units;
    Some(BTreeSet::from_iter(seats).len() as u64) == asked.quantity
        && asked.units.as_ref().is_none_or(|named| named == seats)
        && (asked.adjacent != Some(true) || hall::are_adjacent(seats))
}

fn same_seats_as_asked(indexed: &HistoryIndex<'_>, op: Op<'_>, outcome: &mut Outcome) {
    let Some(row) = op.row().filter(|_| op.is_ok()) else { return };
    let (seats, named) = (&row.facts.units, op.input().units.as_ref());
    let fits = match (op.f(), named) {
        (Action::Place, _) => {
            let mut ever = indexed.holds[&*row.id].iter().flat_map(|seen| &seen.row.facts.units);
            fulfils(row, op.input()) && ever.all(|seat| seats.contains(seat))
        }
        (Action::Confirm, Some(named)) => named == seats,
        (Action::Return, Some(named)) if row.state == HoldState::Sold => {
            seats.len() as u64 == row.sold && !named.iter().any(|seat| seats.contains(seat))
        }
        _ => return,
    };
    outcome.expect(fits, || format!("hold {} has or had other seats: {}", row.id, op.show()));
}

/// Compares a final map with the final list. A hold that can expire may show as free or as held.
fn map_matches_holds(item: &ItemHistory<'_>, op: Op<'_>, outcome: &mut Outcome) {
    let map = op.output().and_then(|output| output.map.as_deref());
    let (Some(map), Some(rows)) = (map, item.last) else { return };
    let mut letters = map.chars();
    for seat in (0..item.total).map(hall::seat) {
        let holder = rows.iter().find(|row| has_units(row) && row.facts.units.contains(&seat));
        let allowed = match holder {
            Some(row) if row.state == HoldState::Sold => "s",
            _ if item.timed => "fh",
            Some(_) => "h",
            None => "f",
        };
        outcome.expect(letters.next().is_some_and(|letter| allowed.contains(letter)), || {
            format!("seat {seat} belongs to {holder:?}, but the map is {}", op.show())
        });
    }
}
