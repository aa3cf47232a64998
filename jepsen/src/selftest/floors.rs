//! A valid script of floors that are filled, one of them by a delivery, and falsifications of it.

use super::mutations::Mutation;
use super::regions::{bucket, place, plan, play_sale, read, shown, sold_out};
use super::stock_keeping::lies;
use super::verbs::edit;
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, History, Kind, Value};
use crate::workload::Workload;

pub(super) const FILL_MUTATIONS: &[Mutation] = lies! {
    "a raised floor stays empty": edit("filled", |e| {
        (bucket(e, 0).available, bucket(e, 2).available) = (19, 11);
    });
    "the floor of bucket 0 stays empty": edit("filled", |e| {
        (bucket(e, 0).available, bucket(e, 2).available) = (4, 26);
    });
    "a floor is never filled": edit("filled", |e| e.value.rest_round = Some(9));
    "stock never comes to rest": edit("filled", |e| bucket(e, 0).in_transit = 1);
    "a shard never learns the floor": edit("filled", |e| shown(e).behind.push(1));
    "a unit above a share stays": edit("nothing to spare", |e| bucket(e, 1).floor = 0);
};

pub(super) const FLOOR_MUTATIONS: &[Mutation] = lies! {
    "a delivery is not protected": edit("delivery", |e| e.value.delta = Some(9));
    "a refused delivery raises a floor": edit("delivery", |e| e.kind = Fail);
};

pub(super) const VERDICT_MUTATIONS: &[Mutation] = lies! {
    "delivered units count as gone": edit("late", sold_out);
};

type Step = (Action, Kind, Value);

fn waiting(round: u8, (action, kind, value): Step) -> Step {
    (action, kind, Value { rest_round: Some(round), ..value })
}

/// The floor of `us` rises to 12 and is filled. Then it rises beyond the units that `eu` can spare.
pub(super) fn history() -> History {
    let delivery = Value {
        key: Some("delivery".to_owned()),
        delta: Some(8),
        region: Some("us".to_owned()),
        protect: Some(true),
        ..Value::default()
    };
    let script = [
        ("create", (Action::Create, Ok, plan(0, 10, 4))),
        ("spread", waiting(0, read(1, [20, 0, 0], [10, 0, 0], 4))),
        ("raise", (Action::Relayout, Info, plan(1, 12, 12))),
        ("unfilled", waiting(1, read(2, [20, 0, 0], [10, 0, 0], 12))),
        ("filled", waiting(1, read(2, [18, 0, 0], [12, 0, 0], 12))),
        ("most", place("most", "eu", 17, Ok)),
        ("raise again", (Action::Relayout, Info, plan(2, 20, 20))),
        ("nothing to spare", waiting(2, read(3, [0, 17, 0], [12, 0, 0], 20))),
        ("all of us", place("all of us", "us", 12, Ok)),
        ("last of eu", place("last of eu", "eu", 1, Ok)),
        ("delivery", (Action::Adjust, Ok, delivery)),
        ("delivered", waiting(3, read(4, [0, 18, 0], [8, 12, 0], 28))),
        ("late", place("late", "us", 1, Fail)),
    ];
    let mut history = play_sale(Workload::ReLayout, &script, ["", ""]);
    edit(&mut history, "nothing to spare", |e| {
        (bucket(e, 0).floor, bucket(e, 1).floor, bucket(e, 1).available) = (4, 1, 1);
    });
    history
}
