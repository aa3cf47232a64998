//! Waiting lists: free units go to the hold that has waited longest among those that they cover.
//!
//! The search and the replay leave items with a list to this module. `lives` bounds each change of
//! a hold by log indices, and a check fails only if it fails wherever in those bounds the changes
//! lie. Doubt therefore costs coverage, and never raises an alarm. The order of the commands within
//! one entry is unknown too.
//!
//! A correct ledger serves its lists at the start of an entry and after each command. The suite's
//! lists are too short to exhaust an entry's budget, so no offer is left to a later entry.

mod lives;

use std::collections::BTreeSet;

use super::index::{HistoryIndex, Observation};
use super::{Outcome, Property, Report};
use crate::history::{Action, HoldRow, HoldState, Op};
use lives::{Entries, HoldLife, ListedItem};

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    // A change hands units from line to line, past the list. `orders` checks a shop's list.
    for (name, item) in indexed.items.iter().filter(|(_, it)| it.has_list && it.shop.is_none()) {
        let Some(listed) = ListedItem::of(indexed, name, item) else { continue };
        report.offers += listed.lives.iter().filter(|life| life.was_offered()).count() as u64;
        for life in &listed.lives {
            for seen in &indexed.holds[&*life.row.id] {
                one_wait(indexed, life.row, seen, report.of(Property::OneKeyOneWait));
                ahead(indexed, &listed, life, seen, report.of(Property::AheadIsExact));
            }
            if life.granted.last <= listed.horizon {
                passes_nobody(&listed, life, report);
                fits_the_total(&listed, life, report.of(Property::NeverOversold));
            }
        }
        no_idle_units(&listed, report.of(Property::NoUnitIdles));
        for op in item.ops.iter().map(|at| indexed.ops[*at]).filter(|op| !op.is_local()) {
            let Some(commit) = op.commit().filter(|at| at.index <= listed.horizon) else {
                continue;
            };
            stock_read(&listed, op, commit.index, report);
            refusal(&listed, op, commit.index, report);
        }
    }
}

/// Checks that a key has the one wait that it asked for, with at most one offer. `last` is the hold
/// in the final list. Each rule holds in every state of a replica, so stale sightings count too.
fn one_wait(
    indexed: &HistoryIndex<'_>,
    last: &HoldRow,
    seen: &Observation<'_>,
    outcome: &mut Outcome,
) {
    let (row, op) = (seen.row, indexed.ops[seen.op]);
    let (offer, is_waiting) = (row.facts.offered_ms, row.state == HoldState::Waiting);
    let mut require = |holds: bool, problem: &str| {
        outcome.expect(holds, || format!("{problem}: {row:?}; at the end {last:?}; {}", op.show()));
    };
    if op.f() == Action::Place && op.is_ok() {
        let status = op.output().and_then(|output| output.status);
        require((status == Some(202)) == is_waiting, "only a waiting hold is answered with 202");
        require(row.facts.wait_ms == op.input().wait_ms, "the hold has another wait");
    }
    let Some(wait_ms) = row.facts.wait_ms else {
        return require(!is_waiting, "a hold waits unasked");
    };
    let wait = row.placed_at..row.placed_at + wait_ms;
    if let Some(offer) = offer {
        require(wait.contains(&offer) && !is_waiting, "the offer lies outside the wait");
        // A replica may be read after an offer that the final list precedes.
        let is_same = last.facts.offered_ms == Some(offer) || last.state == HoldState::Waiting;
        require(is_same, "the hold was offered twice");
    } else {
        require(row.expires_at == wait.end, "the end of the wait has moved");
        let has_units = matches!(row.state, HoldState::Held | HoldState::Sold);
        require(!has_units, "the hold has units without an offer");
    }
}

/// Checks `ahead` against the holds that certainly and that possibly have waited longer.
fn ahead(
    indexed: &HistoryIndex<'_>,
    item: &ListedItem<'_>,
    life: &HoldLife<'_>,
    seen: &Observation<'_>,
    outcome: &mut Outcome,
) {
    let Some(index) = lives::read_after(indexed, seen) else { return };
    if seen.row.state != HoldState::Waiting || index > item.horizon {
        return;
    }
    let others = || item.lives.iter().filter(|it| it.may_wait_after(index) && it.row != life.row);
    let least = others().filter(|it| it.waits_after(index) && it.is_older_than(life)).count();
    let most = others().filter(|it| !life.is_older_than(it)).count();
    let fits = seen.row.facts.ahead.is_some_and(|it| (least as u64..=most as u64).contains(&it));
    outcome.expect(fits, || {
        format!("{least} to {most} holds are ahead of {:?} after entry {index}", seen.row)
    });
}

/// Checks that a hold which got units passed no older one that those units covered. The older hold
/// waits from before the grant until after it, so the order within the entry does not matter.
fn passes_nobody(item: &ListedItem<'_>, life: &HoldLife<'_>, report: &mut Report) {
    let property =
        if life.was_offered() { Property::OffersInOrder } else { Property::NewcomersComeLast };
    let waiting = item.lives.iter().filter(|it| it.waits_throughout(life.granted));
    for other in waiting {
        let is_passed = other.is_older_than(life)
            && other.row.quantity <= life.row.quantity.max(left_for(item, other, life));
        report.of(property).expect(!is_passed, || {
            format!("{life:?} of {} got units ahead of {other:?}", item.name)
        });
    }
}

/// Returns a lower bound of the units that were free for `older` in the entry that served `served`.
///
/// `served` waited after the previous entry, so its units were not free then, and some hold ends in
/// this entry. Take the first such end: it frees at least the smallest of the candidates. No hold
/// of the earlier list is served before it, and the younger ones not before `older` has had its
/// turn. Every other hold that may have units in the entry is counted as having them.
fn left_for(item: &ListedItem<'_>, older: &HoldLife<'_>, served: &HoldLife<'_>) -> u64 {
    let index = served.granted.first;
    let is_served_from_list =
        |it: &HoldLife<'_>| it.granted == Entries::exactly(index) && it.placed.last < index;
    if !is_served_from_list(served) {
        return 0;
    }
    let comes_later = |it: &HoldLife<'_>| is_served_from_list(it) && older.is_older_than(it);
    let is_rival = |it: &HoldLife<'_>| it.may_have_units_during(index) && !comes_later(it);
    let ending = item.lives.iter().filter(|it| is_rival(it) && it.ended.first <= index);
    let freed = ending.map(|it| it.row.quantity).min().unwrap_or(0);
    (item.total + freed).saturating_sub(item.units(is_rival))
}

/// Checks the units that are certainly taken once a hold has its own.
fn fits_the_total(item: &ListedItem<'_>, life: &HoldLife<'_>, outcome: &mut Outcome) {
    let index = life.granted.last;
    let taken = item.units(|it| it.has_units_after(index));
    outcome.expect(taken <= item.total, || {
        format!("{taken} of {} units of {} are taken after entry {index}", item.total, item.name)
    });
}

/// Checks that the units which are certainly free after an entry cover no hold that certainly
/// waits. Only a placement or an end can begin such a state.
fn no_idle_units(item: &ListedItem<'_>, outcome: &mut Outcome) {
    let changes = item.lives.iter().flat_map(|life| [life.placed.last, life.ended.last]);
    for index in BTreeSet::from_iter(changes.filter(|index| *index <= item.horizon)) {
        covers_nobody(item, index, item.free_beside(|it| it.may_have_units_after(index)), outcome);
    }
}

fn covers_nobody(item: &ListedItem<'_>, index: u64, free: u64, outcome: &mut Outcome) {
    let waiting = item.lives.iter().filter(|life| life.waits_after(index));
    let Some(smallest) = waiting.min_by_key(|life| life.row.quantity) else { return };
    outcome.expect(free < smallest.row.quantity, || {
        format!("{free} units of {} idle after entry {index} beside {smallest:?}", item.name)
    });
}

/// Checks that a read of the stock counts the holds that have units, and no waiting one.
fn stock_read(item: &ListedItem<'_>, op: Op<'_>, index: u64, report: &mut Report) {
    let Some(stock) = op.output().filter(|_| op.f() == Action::Stock && op.is_ok()) else { return };
    let least = item.units(|it| it.has_units_after(index));
    let most = item.units(|it| it.may_have_units_after(index));
    let taken = stock.held.unwrap_or(0) + stock.sold.unwrap_or(0);
    report.of(Property::Conservation).expect((least..=most).contains(&taken), || {
        format!("the holds have {least} to {most} units after entry {index}: {}", op.show())
    });
    covers_nobody(item, index, stock.available.unwrap_or(0), report.of(Property::NoUnitIdles));
}

/// Checks that the units of a refused placement were missing at some moment of its entry.
fn refusal(item: &ListedItem<'_>, op: Op<'_>, index: u64, report: &mut Report) {
    if !matches!(op.refusal(), Some("sold-out" | "insufficient-stock" | "waiting-list-full")) {
        return;
    }
    let free = item.free_beside(|it| it.may_have_units_during(index));
    report.of(Property::Replay).expect(Some(free) < op.input().quantity, || {
        format!("{free} units were free throughout entry {index}: {}", op.show())
    });
    // A newcomer that is refused beside a list has put this rule to the test too.
    if item.lives.iter().any(|life| life.waits_after(index)) {
        report.of(Property::NewcomersComeLast).expect(true, String::new);
    }
}
