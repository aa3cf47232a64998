//! The opening race: thousands of buyers compete for 100 units while the leader is killed.
//! As many compete for 100 named seats, if the build has them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::hall;
use crate::history::{Action, Value};
use crate::worker::{Placed, Worker};
use crate::workload::LONG_MS;

/// Units of the item.
const UNITS: u64 = 100;
/// Clients that run at once.
pub(crate) const RUNNERS: u64 = 24;

/// Creates the counted item and the hall.
pub(crate) async fn prepare(worker: &mut Worker) -> Vec<Value> {
    let input = Value {
        item: Some("great-race".to_owned()),
        workload: Some("great-race".to_owned()),
        total: Some(UNITS),
        ttl_ms: Some(LONG_MS),
        ..Value::default()
    };
    let hall = Value { item: Some("seat-race".to_owned()), seats: Some(UNITS), ..input.clone() };
    let mut items = Vec::from_iter(worker.create(input).await);
    items.extend(worker.create(hall).await);
    items
}

/// Sends `buyers` placements to each item. A third of the winners confirm and a third release.
pub(crate) async fn run(mut runners: Vec<Worker>, items: Vec<Value>, buyers: u64) {
    let next = Arc::new(AtomicU64::new(0));
    let mut tasks = Vec::new();
    while let Some(mut runner) = runners.pop() {
        let (items, next) = (items.clone(), Arc::clone(&next));
        tasks.push(tokio::spawn(async move {
            while next.fetch_add(1, Ordering::Relaxed) < buyers {
                for item in &items {
                    Box::pin(buy(&mut runner, item)).await;
                }
            }
        }));
    }
    for task in tasks {
        let _ = task.await;
    }
}

async fn buy(runner: &mut Worker, item: &Value) {
    let key = runner.fresh_key();
    let input = Value {
        item: item.item.clone(),
        workload: item.workload.clone(),
        buyer: Some(format!("b-{key}")),
        key: Some(key),
        quantity: Some(1),
        units: item.seats.map(|seats| vec![hall::seat(runner.rng.below(seats))]),
        ..Value::default()
    };
    let Placed::Hold(row) = runner.place(input.clone()).await else { return };
    let then = |label: &str| Value {
        hold: Some(row.id.clone()),
        key: Some(format!("{label}-{}", row.id)),
        buyer: None,
        quantity: None,
        ..input.clone()
    };
    match runner.rng.below(3) {
        0 => drop(runner.finish(Action::Confirm, then("pay")).await),
        1 => drop(runner.finish(Action::Release, then("back")).await),
        _ => {}
    }
}
