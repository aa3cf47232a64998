//! Freshness: a linearizable read includes every hold that was acknowledged before it was sent.
//!
//! The check uses only the suite's clock and the reported figures, so it also covers items of
//! several buckets. It skips items whose holds expire.

use std::collections::BTreeMap;

use super::index::HistoryIndex;
use super::{Property, Report};
use crate::history::{Action, Op};

/// The interval in which a hold's units are certainly held or sold.
struct Taken {
    units: u64,
    from: u64,
    until: u64,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::FreshReads);
    for (name, item) in indexed.items.iter().filter(|(_, item)| !item.timed) {
        let ops: Vec<Op<'_>> = item.ops.iter().map(|at| indexed.ops[*at]).collect();
        let holds = intervals(&ops);
        for read in ops.iter().filter(|op| op.f() == Action::Stock && op.is_ok()) {
            let linearizable = read.input().consistency.as_deref() == Some("linearizable");
            let Some(stock) = read.output().filter(|_| linearizable) else { continue };
            let covers = |hold: &&Taken| hold.from < read.invoke.time && read.ended() < hold.until;
            let due: u64 = holds.values().filter(covers).map(|hold| hold.units).sum();
            let shown = stock.held.unwrap_or(0) + stock.sold.unwrap_or(0);
            outcome.expect(shown >= due, || {
                format!("a read of {name} shows {shown} of {due} units taken: {}", read.show())
            });
        }
    }
}

/// Maps each hold to the time from its acknowledgement to the first request that may free a unit.
fn intervals<'a>(ops: &[Op<'a>]) -> BTreeMap<&'a str, Taken> {
    let mut holds = BTreeMap::new();
    for op in ops.iter().filter(|op| op.f() == Action::Place && op.is_ok()) {
        let Some(row) = op.row() else { continue };
        let taken = Taken { units: row.quantity, from: op.ended(), until: u64::MAX };
        holds.entry(row.id.as_str()).or_insert(taken);
    }
    for op in ops {
        let partial = op.f() == Action::Confirm && op.input().quantity.is_some();
        let frees = partial || matches!(op.f(), Action::Release | Action::Return);
        let freed = op.input().hold.as_deref().filter(|_| frees).or(op.input().predecessor());
        if let Some(hold) = freed.and_then(|id| holds.get_mut(id)) {
            hold.until = hold.until.min(op.invoke.time);
        }
    }
    holds
}
