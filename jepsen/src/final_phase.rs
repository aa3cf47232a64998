//! The final phase: voids unsettled keys, waits for the floors, buys the rest of the spread items,
//! ends the cancellations, then reads every item from its leader and each replica.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::check::bundles::are_settled;
use crate::check::index::FINAL;
use crate::history::{Action, HoldRow, HoldState, Kind, Process, Value};
use crate::observer::Observer;
use crate::recorder::Recorder;
use crate::worker::{Context, Placed, Worker};
use crate::workload::old_orders::OldOrders;
use crate::workload::{Workload, cancel, floors, on_item, orders, read_request, spread};

/// Attempts per read or void.
const TRIES: u32 = 12;
/// The pause between two tries.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The phase's timeout, and its increase per item.
const PHASE_TIMEOUT: Duration = Duration::from_secs(60);
const PER_ITEM: Duration = Duration::from_millis(60);
/// The further increase for moving the floors of an item and buying its rest.
const PER_SPREAD_ITEM: Duration = Duration::from_secs(5);
/// How long the replicas may take to reach the same index.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the last carts may take to expire, to end their lines and to deliver their returns.
const CARTS_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs the phase under a generous timeout. Returns a description if it could not finish.
pub(crate) async fn phase(
    worker: &mut Worker,
    context: &Context,
    observer: &mut Observer,
    items: &[Value],
    old_orders: &OldOrders,
    now: &Arc<Mutex<String>>,
) -> Option<String> {
    // A thousand items take half a minute.
    let lists = items.len() + old_orders.local_lists().len();
    let buying: Duration =
        items.iter().filter(|it| Workload::spreads(it)).map(|_| PER_SPREAD_ITEM).sum();
    let within = PHASE_TIMEOUT + buying + PER_ITEM * u32::try_from(lists).unwrap_or(u32::MAX);
    let phase = settle_and_read(worker, context, observer, items, old_orders, now);
    match tokio::time::timeout(within, phase).await {
        Ok(done) => done,
        Err(_) => Some(format!("the final reads were not done within {within:?}")),
    }
}

async fn settle_and_read(
    worker: &mut Worker,
    context: &Context,
    observer: &mut Observer,
    items: &[Value],
    old_orders: &OldOrders,
    now: &Arc<Mutex<String>>,
) -> Option<String> {
    let set_activity =
        |text: &str| text.clone_into(&mut now.lock().expect("the lock is not poisoned"));
    set_activity("voiding unsettled keys");
    settle(worker, context).await;
    set_activity("waiting for the floors to be filled");
    Box::pin(floors::await_and_move(worker, items)).await;
    set_activity("buying the rest of the spread items");
    let unsold = Box::pin(sell_out(worker, items)).await;
    settle(worker, context).await;
    set_activity("returning the sales of the cancelled items");
    for show in items.iter().filter(|item| cancel::is_show(item)) {
        Box::pin(call_off(worker, show)).await;
    }
    set_activity("waiting for the last carts to end");
    await_carts(worker, items).await;
    note(&context.recorder);
    for shop in shops(items) {
        Box::pin(list_orders(worker, shop)).await;
    }
    // Only in a cluster with the list of orders to ship does a shop get such an item.
    if items.iter().any(|item| Workload::Orders.owns(item) && item.ships.is_some()) {
        Box::pin(read_pages(worker, Action::OrdersToShip, orders::page_to_ship(100, None))).await;
    }
    for (at, item) in items.iter().enumerate() {
        set_activity(&format!("final reads, {} of {}", at + 1, items.len()));
        let input = read_request(item, "linearizable");
        for action in [Action::Holds, Action::Audit, Action::Stock] {
            read(worker, action, &input).await;
        }
        if item.seats.is_some() {
            read(worker, Action::Map, &input).await;
        }
    }
    for (action, input) in &old_orders.final_reads() {
        read(worker, *action, input).await;
    }
    set_activity("waiting for the replicas to converge");
    let converged = observer.wait_until_converged(CONVERGENCE_TIMEOUT).await;
    for node in context.roster.members() {
        set_activity(&format!("reading replica {node}"));
        if !read_replica(worker, node, items, old_orders).await {
            break;
        }
    }
    observer.digests().await;
    let diverged = format!("the replicas did not converge within {CONVERGENCE_TIMEOUT:?}");
    unsold.or((!converged).then_some(diverged))
}

/// Buys the rest of each spread item. Stops at the first one that times out, and describes it.
async fn sell_out(worker: &mut Worker, items: &[Value]) -> Option<String> {
    for item in items.iter().filter(|item| Workload::spreads(item)) {
        if Box::pin(spread::buy_the_rest(worker, item)).await.is_none() {
            return Some(format!("{} did not sell out", item.item.as_deref().unwrap_or_default()));
        }
    }
    None
}

/// Completes an item's cancellation and its bulk return. The checker reports one that is left.
async fn call_off(worker: &mut Worker, show: &Value) {
    for _ in 0..TRIES {
        if worker.call(Action::Cancel, on_item(show)).await.value.status == Some(200) {
            let first_page = Value { page_size: Some(100), ..on_item(show) };
            Box::pin(read_pages(worker, Action::ReturnSales, first_page)).await;
            return;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Waits until carts and orders hold no units and owe no returns. The checker reports a line that
/// outlasts the wait.
async fn await_carts(worker: &mut Worker, items: &[Value]) {
    let began = Instant::now();
    let is_busy = |it: &HoldRow| it.state == HoldState::Held || it.facts.returning;
    for shop in shops(items) {
        while began.elapsed() < CARTS_TIMEOUT
            && Box::pin(list_orders(worker, shop)).await.is_none_or(|it| it.iter().any(is_busy))
        {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    for item in items.iter().filter(|it| Workload::Carts.owns(it) || has_orders(it)) {
        while began.elapsed() < CARTS_TIMEOUT
            && worker.call(Action::Stock, read_request(item, "linearizable")).await.value.held
                != Some(0)
        {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    for bundle in items.iter().filter(|it| Workload::Bundles.owns(it) && it.includes.is_some()) {
        while began.elapsed() < CARTS_TIMEOUT && !is_at_rest(worker, bundle).await {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

fn has_orders(item: &Value) -> bool {
    Workload::Orders.owns(item) || Workload::Cancel.owns(item)
}

/// Returns one item of each shop, and of each generation of the workload `cancel`.
fn shops(items: &[Value]) -> Vec<&Value> {
    let items = items.iter().filter(|item| has_orders(item));
    BTreeMap::from_iter(items.map(|item| (&item.buyer, item))).into_values().collect()
}

/// Lists the orders of both buyers of an item's shop.
async fn list_orders(worker: &mut Worker, item: &Value) -> Option<Vec<HoldRow>> {
    let mut input = Value { consistency: Some("linearizable".to_owned()), ..orders::on_shop(item) };
    let mut rows = Box::pin(read_pages(worker, Action::Holds, input.clone())).await?;
    input.buyer = input.buyer.as_deref().map(orders::second_buyer);
    rows.extend(Box::pin(read_pages(worker, Action::Holds, input)).await?);
    Some(rows)
}

/// Follows pages to their end, and returns the orders on them.
async fn read_pages(worker: &mut Worker, action: Action, mut input: Value) -> Option<Vec<HoldRow>> {
    let mut orders = Vec::new();
    loop {
        let page = read(worker, action, &input).await?;
        orders.extend(page.rows.into_iter().flatten());
        input.cursor = page.note;
        if input.cursor.is_none() {
            return Some(orders);
        }
    }
}

/// Lists the holds of a bundle and of its parts, and returns whether none will change any more.
async fn is_at_rest(worker: &mut Worker, bundle: &Value) -> bool {
    let mut rows = Vec::new();
    for item in Workload::Bundles.companions(bundle).iter().chain([bundle]) {
        let listed = worker.call(Action::Holds, read_request(item, "linearizable")).await;
        let Some(listed) = listed.value.rows else { return false };
        rows.extend(listed);
    }
    are_settled(&rows)
}

/// Reads every item and old order from one replica; `false` when it does not answer.
async fn read_replica(worker: &mut Worker, node: u64, items: &[Value], old: &OldOrders) -> bool {
    for hall in items.iter().filter(|item| item.seats.is_some()) {
        worker.call_at(node, Action::Map, read_request(hall, "local")).await;
    }
    let mut lists = Vec::from_iter(items.iter().map(|item| read_request(item, "local")));
    lists.extend(old.local_lists());
    for list in &lists {
        let mut tries = 0;
        loop {
            let read = worker.call_at(node, Action::Holds, list.clone()).await;
            if read.kind == Kind::Ok {
                break;
            }
            tries += 1;
            if tries == TRIES {
                return false;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    true
}

fn note(recorder: &Recorder) {
    let value = Value { note: Some(FINAL.to_owned()), ..Value::default() };
    recorder.record_info(Process::nemesis(), Action::Note, value);
}

async fn read(worker: &mut Worker, action: Action, input: &Value) -> Option<Value> {
    for _ in 0..TRIES {
        let answer = worker.call(action, input.clone()).await;
        if answer.kind == Kind::Ok {
            return Some(answer.value);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    None
}

async fn settle(worker: &mut Worker, context: &Context) {
    for _ in 0..TRIES {
        let open = context.unsettled.take();
        if open.is_empty() {
            return;
        }
        for input in open {
            // An unanswered void returns its key to the unsettled list.
            if let Placed::Unknown = worker.void(input).await {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}
