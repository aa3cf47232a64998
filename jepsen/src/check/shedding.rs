//! A placement that is shed with `503 overloaded` took nothing.
//!
//! Clients retry such a placement, and the retry would hide a hold that the shed attempt has left.
//! The hold's revision shows it: the hold is then older than the first attempt that was not shed.

use std::collections::BTreeMap;

use super::index::HistoryIndex;
use super::{Outcome, Property, Report};
use crate::history::{Action, HoldState, Kind, Op};

/// The scope of a placing key. An order has no item.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Scope<'a> {
    item: Option<&'a str>,
    key: &'a str,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::RefusedLeftNothing);
    let mut keys: BTreeMap<Scope<'_>, Vec<Op<'_>>> = BTreeMap::new();
    for op in indexed.ops.iter().filter(|op| matches!(op.f(), Action::Place | Action::RecordSale)) {
        let Some(key) = op.input().key.as_deref() else { continue };
        keys.entry(Scope { item: op.input().item.as_deref(), key }).or_default().push(*op);
    }
    for (scope, attempts) in &keys {
        let idle = attempts.iter().take_while(|op| took_nothing(op)).count();
        let Some(shed) = attempts[..idle].iter().find(|op| op.is_shed()) else { continue };
        if idle < attempts.len() {
            is_no_older_than_retries(indexed, shed, &attempts[idle..], outcome);
        } else if shed.input().is_order() {
            // `keys` and `carts` check the same of an item's holds.
            has_no_order(indexed, shed, scope.key, outcome);
        }
    }
}

/// Returns whether an attempt was never sent, or got a 503.
fn took_nothing(op: &Op<'_>) -> bool {
    let status = op.output().and_then(|output| output.status);
    op.kind() == Kind::Fail && status.is_none_or(|status| status == 503)
}

/// Checks that the key's hold lies beyond every log position known before the first of `retries`.
fn is_no_older_than_retries(
    indexed: &HistoryIndex<'_>,
    shed: &Op<'_>,
    retries: &[Op<'_>],
    outcome: &mut Outcome,
) {
    let Some(grant) = retries.iter().find(|op| op.is_ok()) else { return };
    let Some((row, commit)) = grant.row().zip(grant.commit()) else { return };
    // A void or a refund of the key may have left this row.
    if row.state == HoldState::Released {
        return;
    }
    let began = retries[0].invoke.time;
    let earlier = indexed.ops.iter().take_while(|op| op.invoke.time < began);
    let known = earlier.filter(|op| op.ended() < began && !op.is_local()).filter_map(Op::commit);
    let highest = known.filter(|known| known.shard == commit.shard).map(|known| known.index).max();
    outcome.expect(highest < Some(row.revision), || {
        format!("a shed placement has left a hold: {}; then {}", shed.show(), grant.show())
    });
}

/// Checks that no response shows an order of the key. A void or a refund may leave a released one.
fn has_no_order(indexed: &HistoryIndex<'_>, shed: &Op<'_>, key: &str, outcome: &mut Outcome) {
    let outputs = indexed.ops.iter().filter_map(Op::output);
    let mut rows = outputs.flat_map(|output| output.row.iter().chain(output.rows.iter().flatten()));
    let order = rows.find(|row| {
        row.facts.order && row.state != HoldState::Released && row.reference.as_deref() == Some(key)
    });
    outcome.expect(order.is_none(), || {
        format!("key {key} was only ever shed and has {order:?}: {}", shed.show())
    });
}
