//! Keys: each creates at most one hold, and a refused or voided key creates none.

use std::collections::{BTreeMap, BTreeSet};

use super::index::{HistoryIndex, ItemHistory, KeyHistory};
use super::{Property, Report};
use crate::history::{Action, Kind};

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    one_key_one_hold(indexed, report);
    refused_left_nothing(indexed, report);
    void_is_final(indexed, report);
}

/// Returns the hold ids that responses associate with each item and key.
fn ids_by_key<'a>(indexed: &HistoryIndex<'a>) -> BTreeMap<(&'a str, &'a str), BTreeSet<&'a str>> {
    let mut ids: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
    for (id, observations) in &indexed.holds {
        for observation in observations {
            let Some(item) = indexed.item_of.get(id) else { continue };
            // A renewal gives an order's key new lines.
            let has_own_key = !indexed.items[item].has_orders;
            if let Some(key) = observation.row.reference.as_deref().filter(|_| has_own_key) {
                ids.entry((item, key)).or_default().insert(id);
            }
            // The response to a placement, void or receipt concerns the requested key.
            let op = indexed.ops[observation.op];
            let about_key = matches!(op.f(), Action::Place | Action::Void | Action::Receipt);
            if let (Some(key), true) = (op.input().key.as_deref(), about_key) {
                ids.entry((item, key)).or_default().insert(id);
            }
        }
    }
    ids
}

fn one_key_one_hold(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let ids = ids_by_key(indexed);
    let mut keys_of: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let outcome = report.of(Property::OneKeyOneHold);
    for ((item, key), ids) in &ids {
        outcome.expect(ids.len() == 1, || format!("key {key} of {item} has the holds {ids:?}"));
        for id in ids {
            keys_of.entry(id).or_default().insert(key);
        }
    }
    for (id, keys) in &keys_of {
        outcome.expect(keys.len() == 1, || format!("hold {id} belongs to the keys {keys:?}"));
    }
    for (id, observations) in &indexed.holds {
        let first = observations[0].row;
        let same = |row: &crate::history::HoldRow| {
            row.quantity == first.quantity
                && row.buyer == first.buyer
                && row.region == first.region
                && row.placed_at == first.placed_at
        };
        let other = observations.iter().find(|observation| !same(observation.row));
        outcome.expect(other.is_none(), || {
            format!(
                "hold {id} is once {first:?} and once {:?}",
                other.map(|observation| observation.row)
            )
        });
    }
}

/// Returns whether a refusal implies that the key has a hold.
fn implies_hold(slug: &str) -> bool {
    let slugs = ["hold-confirmed", "hold-released", "hold-expired", "idempotency-key-reused"];
    slugs.contains(&slug)
}

/// Returns whether every attempt was refused for a reason other than an existing hold.
fn is_refused(indexed: &HistoryIndex<'_>, key: &KeyHistory) -> bool {
    !key.places.is_empty()
        && key.places.iter().all(|at| {
            let op = indexed.ops[*at];
            op.kind() == Kind::Fail && !op.refusal().is_some_and(implies_hold)
        })
}

fn refused_left_nothing(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::RefusedLeftNothing);
    let ids = ids_by_key(indexed);
    // A refused cart may leave ended holds, and lines have no key. `carts` checks those.
    let is_checked = |item: &ItemHistory<'_>| item.last.is_some() && !item.has_lines();
    for ((item, key), known) in &indexed.keys {
        if is_refused(indexed, known) && indexed.item(item).is_some_and(is_checked) {
            let hold = ids.get(&(*item, *key));
            outcome.expect(hold.is_none(), || {
                let first = indexed.ops[known.places[0]].show();
                format!("key {key} of {item} was only ever refused and has {hold:?}: {first}")
            });
        }
    }
    for (name, item) in indexed.items.iter().filter(|(_, item)| is_checked(item)) {
        for row in item.last.unwrap_or_default() {
            let key = row.reference.as_deref().unwrap_or_default();
            let was_requested =
                indexed.keys.get(&(*name, key)).is_some_and(|key| !key.places.is_empty());
            outcome.expect(was_requested, || format!("no client placed {row:?} of {name}"));
        }
    }
}

fn void_is_final(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::VoidIsFinal);
    let ids = ids_by_key(indexed);
    for ((item, key), known) in &indexed.keys {
        let void = known.voids.iter().map(|at| indexed.ops[*at]).find(|op| {
            op.is_ok() && op.output().and_then(|output| output.receipt.as_deref()) == Some("voided")
        });
        let Some(void) = void else { continue };
        let hold = ids.get(&(*item, *key));
        outcome.expect(hold.is_none(), || {
            format!("key {key} of {item} was voided and has {hold:?}: {}", void.show())
        });
    }
}
