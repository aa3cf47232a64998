//! Confirm versus expire: payments that come just before, at and after the deadline, from two
//! clients at once, and late ones that acquire again.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::{new_placement, on_hold_request, place, read_stock, shared_hold};
use crate::group::{ClientGroup, SharedHold};
use crate::history::{Action, Value};
use crate::worker::Worker;

/// How far from a deadline a client may aim, in ms.
const AIM_MS: u64 = 60;

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    match worker.rng.below(100) {
        0..=54 => begin(group, worker, item).await,
        55..=89 => {
            if let Some(hold) = group.shared_hold(item, worker) {
                end(worker, item, &hold).await;
            }
        }
        _ => read_stock(worker, item).await,
    }
}

async fn begin(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let input = new_placement(worker, item, 1);
    let Some(row) = place(group, worker, item, input).await else { return };
    let hold = shared_hold(&row);
    group.share_hold(item, hold.clone());
    if worker.rng.percent(60) {
        await_deadline(worker, &hold).await;
        end(worker, item, &hold).await;
    }
}

/// Waits until about the deadline, at most twice the longest lifetime of these items.
async fn await_deadline(worker: &mut Worker, hold: &SharedHold) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    let aim = (hold.expires_at + worker.rng.below(2 * AIM_MS)).saturating_sub(AIM_MS);
    let wait = aim.saturating_sub(now).min(2_500);
    tokio::time::sleep(Duration::from_millis(wait)).await;
}

async fn end(worker: &mut Worker, item: &Value, hold: &SharedHold) {
    match worker.rng.below(100) {
        0..=54 => {
            drop(worker.finish(Action::Confirm, on_hold_request(item, &hold.id, "pay")).await)
        }
        55..=69 => {
            let input = on_hold_request(item, &hold.id, "late");
            worker.finish(Action::Confirm, Value { reacquire: Some(true), ..input }).await;
        }
        70..=84 => {
            drop(worker.finish(Action::Release, on_hold_request(item, &hold.id, "back")).await)
        }
        85..=91 => {
            drop(worker.finish(Action::Return, on_hold_request(item, &hold.id, "return")).await)
        }
        _ => {
            let input = on_hold_request(item, &hold.id, "look");
            worker.call(Action::Hold, Value { key: None, ..input }).await;
        }
    }
}
