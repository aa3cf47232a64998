//! Operators' verbs: pausing, closing, moving stock, deleting and re-creating.
//!
//! A request with an unknown outcome may take effect at any later time, or never.

use std::collections::BTreeMap;

use super::index::HistoryIndex;
use super::{Outcome, Property, Report};
use crate::history::{Action, Kind, Op};

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let mut by_name: BTreeMap<&str, Vec<Op<'_>>> = BTreeMap::new();
    for op in &indexed.ops {
        by_name.entry(op.input().item.as_deref().unwrap_or_default()).or_default().push(*op);
    }
    for ops in by_name.values() {
        stops(ops, report.of(Property::StoppedSellsNothing));
        moves(ops, report.of(Property::MovesOnce));
        if ops.iter().any(|op| op.f() == Action::Delete) {
            open_holds_survive(ops, report.of(Property::DeletionIsClean));
            nothing_remains(ops, report.of(Property::DeletionIsClean));
        }
    }
}

/// Returns whether `op` may have taken effect after `first` and before `last`.
pub(super) fn may_lie_between(op: &Op<'_>, first: &Op<'_>, last: &Op<'_>) -> bool {
    op.kind() != Kind::Fail && op.ended() > first.invoke.time && op.invoke.time < last.ended()
}

fn describe(problem: &str, first: &Op<'_>, second: &Op<'_>) -> String {
    format!("{problem}: {}; then {}", first.show(), second.show())
}

/// Returns whether `op` is a pause or close that every shard has applied (200, not 202).
pub(super) fn is_applied_stop(op: &Op<'_>) -> bool {
    matches!(op.f(), Action::Pause | Action::Close)
        && op.output().is_some_and(|output| output.status == Some(200))
}

/// Checks the time after each pause and close.
fn stops(ops: &[Op<'_>], outcome: &mut Outcome) {
    for stop in ops.iter().filter(|op| is_applied_stop(op)) {
        let (earlier, later) =
            ops.split_at(ops.partition_point(|op| op.invoke.time < stop.ended()));
        let closed = stop.f() == Action::Close;
        for op in later {
            let resumes =
                |other: &Op<'_>| other.f() == Action::Resume && may_lie_between(other, stop, op);
            // A retry may return the hold of an attempt from before the stop.
            let same_key = |other: &Op<'_>| other.input().key == op.input().key;
            if op.f() == Action::Resume && closed {
                outcome.expect(!op.is_ok(), || describe("a closed item was resumed", stop, op));
            } else if op.f() == Action::Place
                && (closed || !ops.iter().any(resumes))
                && !earlier.iter().any(same_key)
            {
                outcome.expect(!op.is_ok(), || describe("a stopped item granted a hold", stop, op));
            }
        }
    }
}

/// Checks that each key owns one range of its bucket pair's running total, and shares it with none.
fn moves(ops: &[Op<'_>], outcome: &mut Outcome) {
    let moves: Vec<_> = ops.iter().filter(|op| op.f() == Action::Move && op.is_ok()).collect();
    let buckets = |op: &Op<'_>| (op.input().from, op.input().to);
    let range = |op: &Op<'_>| {
        let sent = op.output().and_then(|output| output.sent).unwrap_or(0);
        sent.saturating_sub(op.input().quantity.unwrap_or(0))..sent
    };
    for (at, second) in moves.iter().enumerate() {
        for first in moves[..at].iter().filter(|first| buckets(first) == buckets(second)) {
            let (a, b) = (range(first), range(second));
            if first.input().key == second.input().key {
                outcome.expect(a == b, || describe("one key moved stock twice", first, second));
            } else {
                let disjoint = a.end <= b.start || b.end <= a.start;
                outcome.expect(disjoint, || describe("a move was lost", first, second));
            }
        }
    }
}

/// Checks that no deletion succeeds, acknowledged or not, while a hold is certainly open.
fn open_holds_survive(ops: &[Op<'_>], outcome: &mut Outcome) {
    for placed in ops.iter().filter(|op| op.f() == Action::Place && op.is_ok()) {
        let Some(row) = placed.row() else { continue };
        let on_hold = |op: &Op<'_>| op.input().hold.as_ref() == Some(&row.id);
        for op in ops.iter().filter(|op| op.invoke.time > placed.ended()) {
            let may_have_ended =
                ops.iter().any(|end| on_hold(end) && may_lie_between(end, placed, op));
            if !may_have_ended && (op.f() == Action::Delete || on_hold(op)) {
                let gone = op.is_ok() || op.refusal() == Some("not-found");
                outcome.expect(!gone, || describe("an open hold was deleted", placed, op));
            }
        }
    }
}

/// Checks that a deleted item serves nothing, and that its successor inherits nothing.
fn nothing_remains(ops: &[Op<'_>], outcome: &mut Outcome) {
    for deleted in ops.iter().filter(|op| op.f() == Action::Delete && op.is_ok()) {
        let number = deleted.output().and_then(|output| output.number);
        let earlier = ops.iter().filter(|op| op.ended() < deleted.invoke.time);
        let old_holds: Vec<&String> = earlier.filter_map(|op| Some(&op.row()?.id)).collect();
        for op in ops.iter().filter(|op| op.invoke.time > deleted.ended()) {
            let Some(output) = op.output() else { continue };
            let since = |action| {
                ops.iter().any(|other| other.f() == action && may_lie_between(other, deleted, op))
            };
            let mut forbid =
                |found: bool, problem| outcome.expect(!found, || describe(problem, deleted, op));
            forbid(op.is_ok() && !since(Action::Create), "a deleted item still serves");
            forbid(
                op.f() == Action::Create && output.number == number,
                "an item number was reused",
            );
            forbid(output.sold > Some(0) && !since(Action::Confirm), "a sale outlived its item");
            forbid(
                op.row().is_some_and(|row| old_holds.contains(&&row.id)),
                "a hold outlived its item",
            );
        }
    }
}
