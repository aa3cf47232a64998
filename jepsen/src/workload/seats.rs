//! Seats: buyers name seats or ask for the best ones, then buy, release and return some of them.

use super::{new_placement, on_hold_request, place, read_request, shared_hold};
use crate::group::ClientGroup;
use crate::hall;
use crate::history::{Action, Kind, Value};
use crate::worker::Worker;

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    match worker.rng.below(100) {
        0..2 => drop(worker.call(Action::Holds, read_request(item, "linearizable")).await),
        2..25 => {
            if let Some(sale) = group.take_shared_hold(item, worker) {
                worker.finish(Action::Return, on_hold_request(item, &sale.id, "return")).await;
            }
        }
        _ => Box::pin(buy(group, worker, item)).await,
    }
}

/// Returns a placement of one to three units. In a hall it names them, or asks for the best.
pub(super) fn choose(worker: &mut Worker, item: &Value) -> Value {
    let quantity = worker.rng.between(1, 3);
    let plain = new_placement(worker, item, quantity);
    match (item.seats, worker.rng.below(4)) {
        (None, _) | (Some(_), 0) => plain,
        (Some(_), 1) => Value { adjacent: Some(true), ..plain },
        (Some(seats), _) => {
            let first = worker.rng.below(seats - quantity + 1);
            Value { units: Some((first..first + quantity).map(hall::seat).collect()), ..plain }
        }
    }
}

async fn buy(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let input = choose(worker, item);
    let Some(row) = place(group, worker, item, input.clone()).await else { return };
    if worker.rng.percent(20) {
        worker.call(Action::Place, input).await;
    }
    let whole = |label| on_hold_request(item, &row.id, label);
    let units = row.facts.units.last().map(|unit| vec![unit.clone()]);
    let part = |label| Value { units: units.clone(), quantity: Some(1), ..whole(label) };
    let confirm = match worker.rng.below(10) {
        0 => return,
        1..5 => return drop(worker.finish(Action::Release, whole("back")).await),
        5..7 => part("pay"),
        _ => whole("pay"),
    };
    if worker.finish(Action::Confirm, confirm).await.kind == Kind::Ok {
        if worker.rng.percent(30) {
            worker.finish(Action::Return, part("return-one")).await;
        }
        group.share_hold(item, shared_hold(&row));
    }
}
