//! A valid script of operators' verbs, and falsifications of its labelled steps.

use super::mutations::{Mutation, invented};
use crate::check::Property;
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, Event, History, Kind, MS, Process, Value};
use crate::rng::Rng;
use crate::workload::Workload;

pub(super) const STOP_MUTATIONS: [Mutation; 5] = [
    ("a paused item sells", |h, _| edit(h, "buy while paused", |e| e.kind = Ok)),
    ("a closed item sells", |h, _| edit(h, "buy while closed", |e| e.kind = Ok)),
    ("a closed item reopens", |h, _| edit(h, "reopen", |e| e.kind = Ok)),
    ("a refused resume takes effect", |h, _| edit(h, "resume", |e| e.kind = Fail)),
    ("a pause is confirmed early", |h, _| edit(h, "partial", |e| e.value.status = Some(200))),
];

pub(super) const MOVE_MUTATIONS: [Mutation; 2] = [
    ("a retry moves again", |h, _| edit(h, "move again", |e| e.value.sent = Some(999))),
    ("two moves share a unit", |h, _| edit(h, "next move", |e| e.value.quantity = Some(3))),
];

pub(super) const DELETION_MUTATIONS: [Mutation; 6] = [
    ("a held item is deleted", |h, _| edit(h, "delete while held", |e| e.kind = Ok)),
    ("an open hold vanishes", |h, _| {
        edit(h, "early confirm", |e| e.error = Some("not-found".to_owned()))
    }),
    ("a deleted item is read", |h, _| edit(h, "read deleted", |e| e.kind = Ok)),
    ("a number is reused", |h, _| edit(h, "create again", |e| e.value.number = Some(1))),
    ("a sale is inherited", |h, _| edit(h, "read successor", |e| e.value.sold = Some(1))),
    ("a key is inherited", |h, _| {
        edit(h, "buy successor", |e| e.value.row = Some(invented("gig", "first")))
    }),
];

/// Returns whether the property's mutations need the scripts of [`append`].
pub(super) fn is_scripted(property: Property) -> bool {
    Property::OF_VERBS.iter().any(|(of, _)| *of == property)
        || Property::OF_CARTS.contains(&property)
}

/// Changes both events of a step. The invocation keeps its kind.
pub(super) fn edit(history: &mut History, label: &str, change: fn(&mut Event)) -> Option<()> {
    let at = history.events.iter().position(|event| event.value.proof.as_deref() == Some(label))?;
    history.events[at..=at + 1].iter_mut().for_each(change);
    history.events[at].kind = Kind::Invoke;
    Some(())
}

/// Appends an operation that overlaps no other.
pub(super) fn push(history: &mut History, f: Action, outcome: Kind, value: Value) {
    let client = 3_000_000 + history.events.len() as u64;
    for kind in [Kind::Invoke, outcome] {
        let (index, time) =
            history.events.last().map_or((0, 0), |last| (last.index + 1, last.time + MS));
        let (process, value) = (Process::Client(client), value.clone());
        let (node, commit, error) = (None, None, None);
        history.events.push(Event { index, time, kind, process, f, value, node, commit, error });
    }
}

/// Appends this script and that of seats. The seed decides which responses are lost.
pub(super) fn append(history: &mut History, rng: &mut Rng) {
    let plain = || Value {
        item: Some("gig".to_owned()),
        workload: Some(Workload::ReCreate.name().to_owned()),
        status: Some(200),
        ..Value::default()
    };
    let numbered = |number| Value { number: Some(number), ..plain() };
    let keyed = |key: &str| Value { key: Some(key.to_owned()), ..plain() };
    let granted = |key: &str| Value { row: Some(invented("gig", key)), ..keyed(key) };
    let moved = |key: &str, sent| Value { quantity: Some(2), sent: Some(sent), ..keyed(key) };
    let first_hold = || Value { hold: Some(invented("gig", "first").id), ..plain() };
    let sent = rng.between(2, 50);
    let mut maybe_lost = |kind| if rng.percent(50) { Info } else { kind };
    let script = [
        ("create", Action::Create, Ok, numbered(1)),
        ("buy", Action::Place, Ok, granted("first")),
        ("delete while held", Action::Delete, maybe_lost(Fail), plain()),
        ("early confirm", Action::Confirm, Fail, first_hold()),
        ("confirm", Action::Confirm, Ok, first_hold()),
        ("delete", Action::Delete, Ok, numbered(1)),
        ("read deleted", Action::Stock, Fail, plain()),
        ("create again", Action::Create, Ok, numbered(2)),
        ("read successor", Action::Stock, Ok, Value { sold: Some(0), ..plain() }),
        ("buy successor", Action::Place, Ok, granted("second")),
        ("move", Action::Move, Ok, moved("m1", sent)),
        ("next move", Action::Move, Ok, moved("m2", sent + 2)),
        ("move again", Action::Move, Ok, moved("m1", sent)),
        ("partial", Action::Pause, Ok, Value { status: Some(202), ..plain() }),
        ("buy on a lagging shard", Action::Place, Ok, granted("third")),
        ("pause", Action::Pause, Ok, plain()),
        ("retry while paused", Action::Place, Ok, granted("third")),
        ("buy while paused", Action::Place, Fail, keyed("fourth")),
        ("resume", Action::Resume, maybe_lost(Ok), plain()),
        ("buy after resume", Action::Place, Ok, granted("fifth")),
        ("close", Action::Close, Ok, plain()),
        ("reopen", Action::Resume, maybe_lost(Fail), plain()),
        ("buy while closed", Action::Place, Fail, keyed("sixth")),
    ];
    for (label, action, outcome, value) in script {
        push(history, action, outcome, Value { proof: Some(label.to_owned()), ..value });
    }
    super::seats::append(history);
}
