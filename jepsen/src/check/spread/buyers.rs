//! A buyer's keys and limit hold across an item's buckets, and so across its collapse.

use std::collections::BTreeMap;

use super::{SpreadItem, region_of};
use crate::check::Outcome;
use crate::history::{Action, HoldRow, Op};

/// Returns each key's hold, with the first answer that has shown it.
fn grants<'a>(item: &SpreadItem<'a>) -> BTreeMap<Option<&'a str>, (Op<'a>, &'a HoldRow)> {
    let answers = item.calls(Action::Place).chain(item.calls(Action::Void));
    let mut answers = Vec::from_iter(answers.filter_map(|op| Some((*op, op.row()?))));
    answers.sort_by_key(|(op, _)| op.ended());
    answers.into_iter().rev().map(|it| (it.0.input().key.as_deref(), it)).collect()
}

/// Checks the limit at each grant, because a later release hides an excess from the final lists.
/// A hold counts in the region of its request, from its first answer until a release is sent.
pub(super) fn limits(item: &SpreadItem<'_>, outcome: &mut Outcome) {
    let Some(limit) = item.definition.limit else { return };
    let grants = grants(item);
    for (op, _) in grants.values() {
        let releases = || item.calls(Action::Release).filter(|it| it.invoke.time <= op.ended());
        let own = grants.values().filter(|(other, hold)| {
            (&other.input().buyer, region_of(other)) == (&op.input().buyer, region_of(op))
                && other.ended() <= op.ended()
                && releases().all(|it| it.input().hold.as_ref() != Some(&hold.id))
        });
        let units: u64 = own.map(|(_, hold)| hold.quantity).sum();
        outcome.expect(units <= limit, || {
            format!("a buyer has {units} units, the limit is {limit}: {}", op.show())
        });
    }
}

/// Checks that a granted key is never judged anew. The limit or the stock would often refuse it,
/// and then no second hold would show the fault.
pub(super) fn repeats(item: &SpreadItem<'_>, outcome: &mut Outcome) {
    let grants = grants(item);
    for op in item.calls(Action::Place) {
        let Some((first, hold)) = grants.get(&op.input().key.as_deref()) else { continue };
        let is_decided = matches!(op.output().and_then(|it| it.status), Some(200 | 201 | 409));
        if is_decided && first.ended() < op.invoke.time {
            outcome.expect(op.row().is_some_and(|it| it.id == hold.id), || {
                format!("a repeat misses the hold {}: {}", hold.id, op.show())
            });
        }
    }
}
