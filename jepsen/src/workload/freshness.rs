//! Freshness: one client places holds and never ends them; the others read the stock linearizably.
//!
//! The held count only grows, so a read that misses a single acknowledged write is detected.

use super::{new_placement, read_request};
use crate::history::{Action, Value};
use crate::worker::Worker;

pub(super) async fn turn(worker: &mut Worker, item: &Value, client: u64) {
    if client == 0 {
        let placement = new_placement(worker, item, 1);
        worker.place(placement).await;
    } else {
        worker.call(Action::Stock, read_request(item, "linearizable")).await;
    }
}
