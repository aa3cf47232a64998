//! Carts: held whole or not at all, and every line ends as its cart does.
//!
//! Each cart has its own buyer, which finds its holds even if no response ever listed them. A
//! bundle is a cart whose lines Holdfast adds, and a plain hold beside them is a cart without
//! lines.

use std::collections::BTreeMap;

use super::index::HistoryIndex;
use super::time::LedgerTimes;
use super::{Outcome, Property, Report, bundles, seats};
use crate::history::{Action, HoldRow, HoldState, Kind, Op, Value};

/// The attempts to place one cart, and its holds in the final lists.
#[derive(Default)]
pub(super) struct CartHistory<'a> {
    pub(super) attempts: Vec<Op<'a>>,
    pub(super) head: Option<&'a HoldRow>,
    /// Each line with its item.
    pub(super) lines: Vec<(&'a str, &'a HoldRow)>,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, times: &LedgerTimes, report: &mut Report) {
    let mut carts: BTreeMap<Option<&str>, CartHistory<'_>> = BTreeMap::new();
    for (name, item) in indexed.items.iter().filter(|(_, item)| item.has_carts) {
        for op in item.ops.iter().map(|at| indexed.ops[*at]).filter(|op| op.f() == Action::Place) {
            carts.entry(op.input().buyer.as_deref()).or_default().attempts.push(op);
        }
        for row in item.last.unwrap_or_default() {
            let cart = carts.entry(row.buyer.as_deref()).or_default();
            match row.facts.cart {
                Some(_) => cart.lines.push((name, row)),
                None => cart.head = Some(row),
            }
        }
    }
    let was_read = |part: &Value| {
        let item = part.item.as_deref().and_then(|name| indexed.item(name));
        item.is_some_and(|item| item.last.is_some())
    };
    for (buyer, cart) in &carts {
        let Some(asked) = cart.attempts.first().map(Op::input) else {
            report.of(Property::CartIsWhole).expect(false, || format!("{buyer:?} placed no cart"));
            continue;
        };
        let wanted = bundles::expanded(indexed, asked);
        if !wanted.is_empty() {
            report.carts += 1;
            report.carts_sold += u64::from(cart.head.is_some_and(was_sold));
        }
        if wanted.iter().chain([asked]).all(was_read) {
            bundles::parts_follow(cart, &wanted, report);
            is_whole(indexed, cart, &wanted, report.of(Property::CartIsWhole));
            refusal_keeps_nothing(indexed, times, cart, report.of(Property::CartIsWhole));
            lines_follow(indexed, cart, report.of(Property::LinesFollowCart));
        }
    }
}

pub(super) fn was_sold(row: &HoldRow) -> bool {
    matches!(row.state, HoldState::Sold | HoldState::Returned)
}

fn is_whole(
    indexed: &HistoryIndex<'_>,
    cart: &CartHistory<'_>,
    wanted: &[Value],
    outcome: &mut Outcome,
) {
    let CartHistory { attempts, head, lines } = cart;
    let describe = |fault| format!("{fault}: {head:?} with {lines:?}: {}", attempts[0].show());
    let was_granted = attempts.iter().any(Op::is_ok) || head.is_some_and(was_sold);
    for line in wanted {
        let is_as_asked = |(item, row): &(&str, &HoldRow)| {
            Some(row.quantity) == line.quantity
                && (!indexed.items[item].has_seats || seats::fulfils(row, line))
        };
        let mut found = lines.iter().filter(|(item, _)| line.item.as_deref() == Some(item));
        let fits = found.next().map_or(!was_granted, is_as_asked) && found.next().is_none();
        outcome.expect(fits, || describe("a line is missing, wrong or doubled"));
    }
}

/// Checks that a cart which was only ever refused is released, unless it expired while it gathered.
fn refusal_keeps_nothing(
    indexed: &HistoryIndex<'_>,
    times: &LedgerTimes,
    cart: &CartHistory<'_>,
    outcome: &mut Outcome,
) {
    let CartHistory { attempts, head: Some(head), .. } = cart else { return };
    if attempts.iter().any(|op| op.kind() != Kind::Fail) {
        return;
    }
    let lists =
        indexed.holds[&*head.id].iter().filter(|seen| indexed.ops[seen.op].f() == Action::Holds);
    let shard = lists.filter_map(|seen| seen.commit).map(|commit| commit.shard).next();
    let expiry = times.earliest_expiry(shard, attempts[0].invoke.time, head);
    let has_lapsed =
        head.state == HoldState::Expired && attempts.iter().any(|op| op.ended() >= expiry);
    outcome.expect(head.state == HoldState::Released || has_lapsed, || {
        format!("a refused cart kept its units: {head:?}: {}", attempts[0].show())
    });
}

fn lines_follow(indexed: &HistoryIndex<'_>, cart: &CartHistory<'_>, outcome: &mut Outcome) {
    let sightings = |row: &HoldRow| {
        indexed.holds[&*row.id].iter().map(|seen| (seen.row.state, indexed.ops[seen.op]))
    };
    for (_, line) in &cart.lines {
        let Some(head) = cart.head.filter(|head| line.facts.cart.as_ref() == Some(&head.id)) else {
            outcome.expect(false, || format!("a line has no cart: {line:?}"));
            continue;
        };
        let is_open = line.state == HoldState::Held;
        outcome.expect(!is_open && was_sold(line) == was_sold(head), || {
            format!("{line:?} did not end as its cart did: {head:?}")
        });
        // A cart that was extended or sold by a request was undecided when that request began.
        let undecided = sightings(head).map(|(_, op)| op).filter(|op| {
            matches!(op.f(), Action::Extend | Action::Confirm) && op.is_fresh_change()
        });
        let until = undecided.map(|op| op.invoke.time).max().unwrap_or(0);
        let early =
            sightings(line).find(|(state, op)| *state != HoldState::Held && op.ended() < until);
        outcome.expect(early.is_none(), || {
            format!("a line ended before its cart: {:?}", early.map(|(_, op)| op.show()))
        });
    }
}
