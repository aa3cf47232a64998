//! A valid script of a sale whose item is collapsed, and falsifications of it.

use super::mutations::Mutation;
use super::regions::{bucket, hold, place, plan, play_sale, read, shown, sold_out};
use super::stock_keeping::lies;
use super::verbs::edit;
use crate::history::Kind::{Fail, Ok};
use crate::history::{Action, History, HoldRow, HoldState, Kind, RegionRow, Value};
use crate::workload::Workload;

pub(super) const KEY_MUTATIONS: &[Mutation] = lies! {
    "a key buys again after a collapse": edit("repeat", |e| {
        e.value.row.iter_mut().for_each(|it| it.id.push('2'));
    });
    "a key is unknown after a collapse": edit("repeat", |e| {
        (e.kind, e.value.status, e.value.row) = (Fail, Some(409), None);
    });
};

pub(super) const LIMIT_MUTATIONS: &[Mutation] = lies! {
    "a collapse starts a limit again": edit("too many", |e| {
        (e.kind, e.value.row) = (Ok, Some(hold("too many", "us", 13)));
    });
    "a hold counts in another region": edit("abroad", |e| e.value.region = Some("us".to_owned()));
};

pub(super) const FLOOR_MUTATIONS: &[Mutation] = lies! {
    "a refused collapse ends the floors": edit("collapse", |e| e.kind = Fail);
    "a floor outlives a collapse": edit("drained", |e| {
        shown(e).regions.insert("us".to_owned(), RegionRow { floor: 4, closed: false });
    });
};

pub(super) const VERDICT_MUTATIONS: &[Mutation] = lies! {
    "an ended floor counts as gone": edit("late", sold_out);
};

pub(super) const REST_MUTATIONS: &[Mutation] = lies! {
    "a dormant bucket keeps a unit": edit("rest of eu", |e| {
        (bucket(e, 0).held, bucket(e, 2).available) = (29, 1);
    });
};

type Step = (Action, Kind, Value);

fn by(buyer: &str, (action, kind, value): Step) -> Step {
    (action, kind, Value { buyer: Some(buyer.to_owned()), ..value })
}

/// Returns a reading without floors.
fn collapsed(eu: [u64; 3], us: [u64; 3]) -> Step {
    let mut step = read(2, eu, us, 0);
    let layout = step.2.layout.as_mut().expect("a reading");
    layout.regions.values_mut().for_each(|it| *it = RegionRow::default());
    layout.buckets.iter_mut().for_each(|it| it.floor = 0);
    step
}

/// Ann buys in `us` before the collapse, and in both regions after it. Her limit is 13.
pub(super) fn history() -> History {
    let released = HoldRow { state: HoldState::Released, revision: 99, ..hold("early", "us", 1) };
    let release =
        Value { hold: Some(released.id.clone()), row: Some(released), ..Value::default() };
    let script = [
        ("create", (Action::Create, Ok, Value { limit: Some(13), ..plan(0, 10, 4) })),
        ("spread", read(1, [20, 0, 0], [10, 0, 0], 4)),
        ("early", by("ann", place("early", "us", 1, Ok))),
        ("collapse", (Action::Collapse, Ok, Value { revision: Some(2), ..Value::default() })),
        ("repeat", by("ann", place("early", "us", 1, Ok))),
        ("drained", collapsed([29, 0, 0], [0, 1, 0])),
        ("too many", by("ann", place("too many", "us", 13, Fail))),
        ("abroad", by("ann", place("abroad", "eu", 13, Ok))),
        ("release", (Action::Release, Ok, release)),
        ("again", by("ann", place("again", "us", 13, Ok))),
        ("late", by("bob", place("late", "us", 1, Fail))),
        ("last", by("bob", place("last", "eu", 4, Ok))),
        ("rest of eu", collapsed([0, 30, 0], [0; 3])),
    ];
    play_sale(Workload::Collapse, &script, ["early", "repeat"])
}
