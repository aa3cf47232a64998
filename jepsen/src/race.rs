//! The opening race: thousands of buyers compete for 100 units while the leader is killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::history::{Action, Kind, Value};
use crate::worker::{Placed, Worker};
use crate::workload::LONG_MS;

/// Units of the item.
const UNITS: u64 = 100;
/// Clients that run at once.
pub(crate) const RUNNERS: u64 = 24;

/// Creates the item.
pub(crate) async fn prepare(worker: &mut Worker) -> Option<Value> {
    let input = Value {
        item: Some("great-race".to_owned()),
        workload: Some("great-race".to_owned()),
        total: Some(UNITS),
        ttl_ms: Some(LONG_MS),
        ..Value::default()
    };
    let created = worker.call(Action::Create, input).await;
    (created.kind == Kind::Ok).then_some(created.value)
}

/// Sends `buyers` placements. A third of the winners confirm and a third release.
pub(crate) async fn run(mut runners: Vec<Worker>, item: Value, buyers: u64) {
    let next = Arc::new(AtomicU64::new(0));
    let mut tasks = Vec::new();
    while let Some(mut runner) = runners.pop() {
        let (item, next) = (item.clone(), Arc::clone(&next));
        tasks.push(tokio::spawn(async move {
            while next.fetch_add(1, Ordering::Relaxed) < buyers {
                buy(&mut runner, &item).await;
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
