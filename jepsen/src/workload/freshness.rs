//! Freshness: one client places holds and never ends them; the others read the stock linearizably.
//!
//! The held count only grows, so a read that misses a single acknowledged write is detected.

use super::{newcomer, reading};
use crate::history::{Act, Value};
use crate::worker::Worker;

pub(super) async fn turn(worker: &mut Worker, item: &Value, client: u64) {
    if client == 0 {
        let placement = newcomer(worker, item, 1);
        worker.place(placement).await;
    } else {
        worker.call(Act::Stock, reading(item, "linearizable")).await;
    }
}
