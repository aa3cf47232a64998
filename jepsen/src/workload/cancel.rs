//! A show is cancelled while it sells, and its sales are returned in bulk.
//!
//! Each generation has one buyer, a *show*, and two items that go on selling. In turn the show is
//! plain, also a part of a pass, or spread. The checker relies on what this workload leaves out:
//! nothing sells out or ships, and only the bulk return takes units back.

use super::{on_item, orders, read_request, shared_hold};
use crate::group::ClientGroup;
use crate::history::{Action, HoldState, Kind, Value};
use crate::rng::Rng;
use crate::worker::{Placed, Worker};

/// One client is the operator, and the others are buyers.
pub(super) const CLIENTS: u64 = 3;
/// The total of each item. No order is ever refused for its stock.
const TOTAL: u64 = 10_000;
/// The lifetime of an order that is meant to expire, in ms.
const SHORT_TTL_MS: u64 = 200;
/// The lifetime of any other order, in ms. Many are still held at the cancellation.
const TTL_MS: u64 = 3_000;
/// The most pages of one turn, so that a turn ends soon under any fault.
const PAGES_MAX: u32 = 8;

const SHOW: &str = "-show";
const MATINEE: &str = "-matinee";
const PASS: &str = "-pass";

/// Returns the definition of the programme, after which the other items are named.
pub(super) fn definition(plain: Value) -> Value {
    let buyer = plain.item.as_ref().map(|name| format!("b-{name}"));
    Value { buyer, total: Some(TOTAL), ttl_ms: Some(TTL_MS), ships: Some(false), ..plain }
}

/// Returns the definitions of the show, the matinee and, in one generation of three, their pass.
pub(super) fn companions(programme: &Value) -> Vec<Value> {
    let named = |suffix| Value { item: name_of(programme, suffix), ..programme.clone() };
    let buckets = (generation_of(programme) % 3 == 2).then_some(3);
    let mut items = vec![Value { buckets, ..named(SHOW) }, named(MATINEE)];
    if has_pass(programme) {
        let includes = Some(vec![line(programme, SHOW, 2), line(programme, MATINEE, 1)]);
        items.push(Value { includes, ..named(PASS) });
    }
    items
}

pub(crate) fn is_show(item: &Value) -> bool {
    item.item.as_ref().is_some_and(|name| name.ends_with(SHOW))
}

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, programme: &Value, client: u64) {
    if client > 0 {
        Box::pin(buy(group, worker, programme)).await;
    } else if group.turns() > group.pace.generation / 2 && worker.rng.percent(50) {
        let show = Value { item: name_of(programme, SHOW), ..on_item(programme) };
        Box::pin(call_off(worker, &show)).await;
    }
}

/// Cancels the show and, after a 200, returns its sales from the beginning. Some pages are
/// repeated, and some passes over them are abandoned.
async fn call_off(worker: &mut Worker, show: &Value) {
    if worker.call(Action::Cancel, on_item(show)).await.value.status != Some(200) {
        return;
    }
    worker.call(Action::Stock, read_request(show, "linearizable")).await;
    let mut request = Value { page_size: Some(worker.rng.between(2, 8)), ..on_item(show) };
    for _ in 0..PAGES_MAX {
        let page = worker.finish(Action::ReturnSales, request.clone()).await;
        if page.kind != Kind::Ok || page.value.note.is_none() || worker.rng.percent(15) {
            return;
        }
        if worker.rng.percent(80) {
            request.cursor = page.value.note;
        }
    }
}

/// Places an order or takes up an earlier one, and pays for it, releases it or leaves it.
async fn buy(group: &ClientGroup, worker: &mut Worker, programme: &Value) -> Option<()> {
    let earlier = group.shared_hold(programme, worker).filter(|_| worker.rng.percent(50));
    let mut order = match earlier {
        Some(order) => order,
        None => {
            let terms = terms_of(programme, &worker.fresh_key());
            let Placed::Hold(row) = Box::pin(worker.place(terms)).await else { return None };
            group.share_hold(programme, shared_hold(&row));
            worker.rng.percent(50).then(|| shared_hold(&row))?
        }
    };
    let terms = terms_of(programme, &order.key);
    // A key has one body, so its confirms all ask to acquire again, or none does.
    let reacquire = (terms.ttl_ms == Some(SHORT_TTL_MS)).then_some(true);
    if worker.rng.percent(40) {
        let repeat = Value { reacquire: worker.rng.percent(70).then_some(true), ..terms };
        let row = worker.finish(Action::Place, repeat).await.value.row?;
        // A renewal has another id.
        order.id = (row.state != HoldState::Released).then_some(row.id)?;
    }
    let call = |label| Value {
        key: Some(format!("{label}-{}", order.id)),
        hold: Some(order.id.clone()),
        basket: Some(order.key.clone()),
        ..orders::on_shop(programme)
    };
    if worker.rng.percent(15) {
        worker.finish(Action::Release, call("back")).await;
    } else {
        worker.finish(Action::Confirm, Value { reacquire, ..call("pay") }).await;
    }
    Some(())
}

/// Derives a placement from its key, so that any client can repeat it.
fn terms_of(programme: &Value, key: &str) -> Value {
    let mut rng = Rng::new(0, key);
    let suffixes: &[&str] = match rng.below(100) {
        0..20 => &["", MATINEE],
        20..50 if has_pass(programme) => &["", PASS],
        50..65 if has_pass(programme) => &[SHOW, PASS],
        65..80 => &["", SHOW, MATINEE],
        _ => &["", SHOW],
    };
    let mut lines: Vec<_> =
        suffixes.iter().map(|suffix| line(programme, suffix, rng.between(1, 3))).collect();
    rng.shuffle(&mut lines);
    Value {
        key: Some(key.to_owned()),
        basket: Some(key.to_owned()),
        lines: Some(lines),
        ttl_ms: Some(if rng.percent(40) { SHORT_TTL_MS } else { TTL_MS }),
        ..orders::on_shop(programme)
    }
}

fn line(programme: &Value, suffix: &str, quantity: u64) -> Value {
    Value { item: name_of(programme, suffix), quantity: Some(quantity), ..Value::default() }
}

fn name_of(programme: &Value, suffix: &str) -> Option<String> {
    programme.item.as_ref().map(|name| format!("{name}{suffix}"))
}

fn has_pass(programme: &Value) -> bool {
    generation_of(programme) % 3 == 1
}

/// Reads the generation from the end of the name.
fn generation_of(programme: &Value) -> u64 {
    let number = programme.item.as_ref().and_then(|name| name.rsplit('-').next()?.parse().ok());
    number.expect("a group numbers its items")
}
