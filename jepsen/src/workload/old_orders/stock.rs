//! The orders that a cluster sells in the past, and the retentions under which it files them.
//!
//! A sale stays in memory for its item's longest lifetime plus the retention. All orders have one
//! age, but the mugs of each *cohort* have a longer lifetime than those of the one before. Each
//! step down of the retention therefore files one more cohort, and the clocks jump only once.

use std::time::Duration;

use crate::history::{Action, HoldRow, Kind, Value};
use crate::worker::{LANES, Worker};
use crate::workload::Workload;

const DAY_MS: u64 = 86_400_000;
/// The age of the orders, in ms. The first retention of 90 days keeps them all in memory.
pub(crate) const AGE_MS: u64 = 60 * DAY_MS;
pub(super) const COHORTS: u64 = 16;
/// The difference between the lifetimes of two cohorts, in ms.
const STEP_MS: u64 = 2 * DAY_MS;
/// How far a step overshoots, in ms. A few rows wait for a day before they get a volume.
const OVERDUE_MS: u64 = DAY_MS * 3 / 2;
/// The ratio of an item's longest lifetime to its `ttl_ms`, as `wire` defines items.
const LIFETIME_FACTOR: u64 = 16;
/// The units of an order's first line. One more call than this asks for one of them.
pub(super) const MUGS: u64 = 3;
pub(super) const CAP: &str = "old-cap";
/// The total of each item. No change is ever refused for its stock.
const TOTAL: u64 = 100_000;
/// The orders of one buyer. They are in different cohorts, so a list merges memory and files.
const ORDERS_PER_BUYER: u64 = 4;
/// The attempts at each call of the sale, each with its own retries.
const ATTEMPTS: u32 = 8;

/// One paid and shipped order.
#[derive(Debug)]
pub(super) struct OldOrder {
    /// Its placement.
    pub(super) terms: Value,
    pub(super) row: HoldRow,
}

impl OldOrder {
    /// Builds a request that is about this order. Its `basket` is the placing key.
    pub(super) fn request(&self) -> Value {
        Value { key: None, lines: None, ..self.terms.clone() }
    }

    /// Builds a call on the order's id. Equal labels give equal keys.
    pub(super) fn call(&self, label: &str) -> Value {
        Value { hold: Some(self.row.id.clone()), key: Some(label.to_owned()), ..self.request() }
    }
}

/// Returns the retention, in ms, that files the cohorts up to this one.
pub(super) fn retention_ms(cohort: u64) -> u64 {
    AGE_MS - lifetime_ms(cohort) - OVERDUE_MS
}

fn lifetime_ms(cohort: u64) -> u64 {
    (cohort + 1) * STEP_MS
}

fn mug(cohort: u64) -> String {
    format!("old-mug-{cohort}")
}

pub(super) fn line(item: &str, quantity: u64) -> Value {
    Value { item: Some(item.to_owned()), quantity: Some(quantity), ..Value::default() }
}

/// Builds a request that names only the workload.
pub(super) fn plain() -> Value {
    Value { workload: Some(Workload::OldOrders.name().to_owned()), ..Value::default() }
}

/// Returns the definitions of all items. A cap's retention ends first, but it must wait for its
/// order.
pub(super) fn items() -> Vec<Value> {
    let item = |name, cohort| {
        let ttl_ms = Some(lifetime_ms(cohort) / LIFETIME_FACTOR);
        Value { item: Some(name), total: Some(TOTAL), ttl_ms, ..plain() }
    };
    (0..COHORTS).map(|cohort| item(mug(cohort), cohort)).chain([item(CAP.to_owned(), 0)]).collect()
}

/// Sells about two orders for each second of faults, and returns them by cohort.
///
/// # Errors
///
/// Returns the answer to a call that kept failing.
pub(super) async fn sell(
    worker: &mut Worker,
    faults_for: Duration,
) -> Result<Vec<Vec<OldOrder>>, String> {
    for item in &items() {
        Box::pin(insist(worker, Action::Create, item)).await?;
    }
    let batches = (2 * faults_for.as_secs() / (COHORTS * LANES)).clamp(1, 32);
    let mut cohorts = Vec::new();
    for cohort in 0..COHORTS {
        let mut orders = Vec::new();
        for batch in 0..batches {
            let terms = (0..LANES).map(|lane| placement(cohort, batch * LANES + lane)).collect();
            orders.extend(Box::pin(sell_batch(worker, terms)).await?);
        }
        cohorts.push(orders);
    }
    Ok(cohorts)
}

fn placement(cohort: u64, number: u64) -> Value {
    let key = Some(format!("old-{cohort}-{number}"));
    let buyer = Some(format!("b-old-{}-{number}", cohort % (COHORTS / ORDERS_PER_BUYER)));
    let lines = Some(vec![line(&mug(cohort), MUGS), line(CAP, 1)]);
    Value { order: Some(true), basket: key.clone(), key, buyer, lines, ..plain() }
}

async fn sell_batch(worker: &mut Worker, terms: Vec<Value>) -> Result<Vec<OldOrder>, String> {
    let rows = Box::pin(send_all(worker, Action::Place, &terms)).await?;
    let orders: Vec<_> =
        terms.into_iter().zip(rows).map(|(terms, row)| OldOrder { terms, row }).collect();
    for action in [Action::Confirm, Action::Ship] {
        let inputs: Vec<_> = orders.iter().map(|order| order.call(&action.name())).collect();
        Box::pin(send_all(worker, action, &inputs)).await?;
    }
    Ok(orders)
}

/// Sends a batch, and repeats each failed call alone.
async fn send_all(
    worker: &mut Worker,
    action: Action,
    inputs: &[Value],
) -> Result<Vec<HoldRow>, String> {
    let calls: Vec<_> = inputs.iter().map(|input| (action, input.clone())).collect();
    let mut rows = Vec::new();
    for (input, first) in inputs.iter().zip(&Box::pin(worker.batch(&calls)).await) {
        if first.kind == Kind::Ok {
            rows.extend(first.row().cloned());
        } else {
            rows.extend(Box::pin(insist(worker, action, input)).await?);
        }
    }
    Ok(rows)
}

/// Repeats a call until it succeeds, and returns its hold.
///
/// # Errors
///
/// Describes the last answer.
async fn insist(
    worker: &mut Worker,
    action: Action,
    input: &Value,
) -> Result<Option<HoldRow>, String> {
    let mut why = String::new();
    for _ in 0..ATTEMPTS {
        let done = Box::pin(worker.finish(action, input.clone())).await;
        if done.kind == Kind::Ok {
            return Ok(done.value.row);
        }
        why = done.error.unwrap_or_default();
    }
    Err(format!("a `{}` of the old orders got {why}; see the nodes' logs", action.name()))
}
