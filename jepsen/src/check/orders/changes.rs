//! A change acts wholly and once, or never, and respects the waiting list. `sequence` checks the
//! units that it returns.

use std::collections::{BTreeMap, BTreeSet};

use super::{ShopHistory, are_as_wanted, key_of, key_of_call};
use crate::check::index::{HistoryIndex, ItemHistory};
use crate::check::{Outcome, Property, Report};
use crate::history::{Action, HoldRow, HoldState, Kind, Op, Value};

pub(super) fn check(indexed: &HistoryIndex<'_>, shop: &ShopHistory<'_>, report: &mut Report) {
    let outcome = report.of(Property::ChangeActsOnce);
    for (id, lines) in &shop.lines {
        let attempts: Vec<_> = shop.calls_on(id, Action::Change).collect();
        let appended = lines.iter().copied().filter(|(_, line)| line.facts.change.is_some());
        let keys = attempts.iter().map(|op| key_of_call(*op));
        for key in BTreeSet::from_iter(keys.chain(appended.clone().map(|it| key_of(it.1)))) {
            let attempts: Vec<_> =
                attempts.iter().copied().filter(|op| key_of_call(*op) == key).collect();
            let lines: Vec<_> = appended.clone().filter(|it| key_of(it.1) == key).collect();
            let flaw = flaw(&attempts, &lines);
            outcome.expect(flaw.is_none(), || {
                let shown: Vec<_> = attempts.iter().map(Op::show).collect();
                let flaw = flaw.unwrap_or_default();
                format!("change {key} {flaw}: {lines:?}; {}", shown.join("; "))
            });
        }
    }
    for (name, item) in shop.items.iter().filter(|(_, item)| item.has_list) {
        waits_its_turn(indexed, shop, name, item, report.of(Property::ChangeWaitsItsTurn));
    }
}

/// Returns whether an attempt got a refusal after which its key never acts.
pub(super) fn is_final_refusal(op: &Op<'_>) -> bool {
    op.kind() == Kind::Fail && op.output().is_some_and(|output| output.is_stored.is_some())
}

fn lacks_stock(op: &Op<'_>) -> bool {
    matches!(op.refusal(), Some("sold-out" | "insufficient-stock"))
}

/// Returns whether the stock or the order has refused an attempt.
fn is_declined(op: &Op<'_>) -> bool {
    lacks_stock(op)
        || matches!(
            op.refusal(),
            Some("hold-shipped" | "hold-released" | "key-voided" | "validation")
        )
}

/// Compares the attempts of one key with each other, and with the lines that the key has appended.
fn flaw(attempts: &[Op<'_>], lines: &[(&str, &HoldRow)]) -> Option<&'static str> {
    let wanted = attempts.first().and_then(|op| op.input().lines.as_deref()).unwrap_or_default();
    let has_acted = !lines.is_empty() || attempts.iter().any(Op::is_ok);
    let is_whole = are_as_wanted(lines, wanted)
        && lines.iter().all(|it| it.1.facts.change == lines[0].1.facts.change);
    let verdicts = attempts.iter().filter(|op| op.is_ok() || is_final_refusal(op));
    let decided_at = verdicts.map(Op::ended).min().unwrap_or(u64::MAX);
    let needs_verdict = |op: &&Op<'_>| op.input().is_final.is_some() || decided_at < op.invoke.time;
    if has_acted && attempts.iter().any(is_final_refusal) {
        Some("has acted beside its final refusal")
    } else if has_acted && attempts.iter().all(|op| op.kind() == Kind::Fail) {
        Some("has acted although no attempt can have")
    } else if has_acted && !is_whole {
        Some("has other lines than its request")
    } else if attempts.iter().filter(|op| op.is_fresh_change()).count() > 1 {
        Some("has succeeded twice without the mark of a replay")
    } else if attempts
        .iter()
        .filter(needs_verdict)
        .any(|op| is_declined(op) && !is_final_refusal(op))
    {
        Some("got a plain refusal instead of its verdict")
    } else {
        None
    }
}

/// Checks the changes that ask for an item with a list. Their own returns come before the list, and
/// any further unit after it.
fn waits_its_turn(
    indexed: &HistoryIndex<'_>,
    shop: &ShopHistory<'_>,
    name: &str,
    item: &ItemHistory<'_>,
    outcome: &mut Outcome,
) {
    // A hold certainly waits from the first such answer to the last such request.
    let mut waits: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for op in indexed.unrefused(item) {
        if let Some(row) = op.row().filter(|row| row.state == HoldState::Waiting) {
            waits.entry(&row.id).or_insert((op.ended(), 0)).1 = op.invoke.time;
        }
    }
    let units = |list: Option<&[Value]>| -> u64 {
        let own = list.into_iter().flatten().filter(|it| {
            let of_line = it.hold.as_deref().and_then(|id| indexed.item_of.get(id).copied());
            it.item.as_deref().or(of_line) == Some(name) && it.restock != Some(false)
        });
        own.filter_map(|it| it.quantity).sum()
    };
    let changes = shop.ops.iter().filter(|op| op.f() == Action::Change);
    for op in changes.filter(|op| op.is_fresh_change() || lacks_stock(op)) {
        let Value { lines, taken_back, .. } = op.input();
        let (wanted, credit) = (units(lines.as_deref()), units(taken_back.as_deref()));
        let waiting = waits.iter().find(|(_, it)| it.0 < op.invoke.time && op.ended() < it.1);
        if let Some((id, _)) = waiting.filter(|_| wanted > credit) {
            outcome.expect(!op.is_ok(), || format!("a change has passed {id}: {}", op.show()));
        } else if (1..=credit).contains(&wanted) && lines.iter().flatten().count() == 1 {
            outcome.expect(op.is_ok(), || format!("a swap has lost its unit: {}", op.show()));
        }
    }
}
