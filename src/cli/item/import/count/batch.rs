//! Sends the rows of a count many to a request.
//!
//! A batch settles only the rows that it has written. The caller sends any other row alone, from
//! current figures, and so learns why it failed. The row's revision makes that second attempt safe.

use std::cell::Cell;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use holdfast_client::{CallError, ItemInfo};
use holdfast_server::runtime::{now, sleep};
use http::Method;
use serde_json::{Value, json};

use super::body_of;
use super::report::CountOutcome;
use crate::CliError;
use crate::item::batches::{ADJUSTMENTS_PATH, ItemBatches};
use crate::item::outline::decode_item;
use crate::item::sheet::count::{CountBasis, CountRow};
use crate::response::{ResultOutline, decode};

/// The rows of one request. More would delay a running sale.
const ROWS_AT_ONCE: usize = 250;
/// The pause before undecided rows are repeated, in which a full queue can drain.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A row to send, as planned from its item's figures.
pub(super) struct PlannedCount<'a> {
    pub(super) row: &'a CountRow,
    pub(super) basis: CountBasis,
    /// The item's shipped units at that time.
    pub(super) shipped: u64,
    pub(super) outcome: CountOutcome,
}

/// Sends the rows, and calls `settle` with each one's outcome, or `None` if it must be sent alone.
///
/// # Errors
///
/// A request got no answer.
pub(super) async fn send_all<'a>(
    batches: &ItemBatches<'_>,
    planned: impl Iterator<Item = PlannedCount<'a>>,
    mut settle: impl FnMut(&'a CountRow, Option<CountOutcome>),
) -> Result<(), CliError> {
    let has_given_up = &Cell::new(false);
    let mut answers = stream::iter(planned)
        .chunks(batches.pace.rows_in_batch(ROWS_AT_ONCE))
        .map(|batch| async move { (Box::pin(send(batches, &batch, has_given_up)).await, batch) })
        .buffer_unordered(batches.pace.batches_at_once());
    while let Some((answer, batch)) = answers.next().await {
        let answer = answer?;
        for (at, count) in batch.into_iter().enumerate() {
            let row = count.row;
            let outcome = match &answer[at].item {
                Some(item) => count.outcome_with(&decode_item(item)?),
                None => None,
            };
            settle(row, outcome);
        }
    }
    Ok(())
}

/// Returns each row's result. Rows that a busy or absent leader has left undecided are repeated
/// together, because single calls would add to its load.
///
/// `has_given_up` ends all batches. A limit or a proxy that refuses them may let single calls pass,
/// and after a timeout single calls try other nodes, or name the outage.
async fn send(
    batches: &ItemBatches<'_>,
    batch: &[PlannedCount<'_>],
    has_given_up: &Cell<bool>,
) -> Result<Vec<ResultOutline>, CallError> {
    let client = batches.client;
    // A key's scope is its item, and a sheet names each item once.
    let key = client.fresh_key();
    let until = client.deadline();
    let mut results = vec![ResultOutline::default(); batch.len()];
    let mut open = Vec::from_iter(0..batch.len());
    while !has_given_up.get() {
        batches.pace.wait_for(open.len()).await;
        let adjustments: Value = open.iter().map(|at| batch[*at].adjustment(&key)).collect();
        let body = Value::from_iter([("adjustments", adjustments)]);
        match client
            .send(Method::POST, ADJUSTMENTS_PATH, Some(&body), None, client.deadline())
            .await
        {
            Ok(answer) => {
                let answer: Vec<ResultOutline> = decode(&answer.body["results"])?;
                for (at, result) in open.iter().zip(answer) {
                    results[*at] = result;
                }
            }
            Err(CallError::Refused(_)) => has_given_up.set(true),
            Err(error) => return Err(error),
        }
        open.retain(|at| matches!(results[*at].status, 503 | 504));
        if open.is_empty() {
            break;
        } else if now() >= until {
            has_given_up.set(true);
        }
        sleep(RETRY_PAUSE).await;
    }
    Ok(results)
}

impl PlannedCount<'_> {
    fn adjustment(&self, key: &str) -> Value {
        let mut body = body_of(self.row, self.basis);
        body["item"] = json!(self.row.item);
        body["key"] = json!(key);
        body["revision"] = self.basis.revision.into();
        body
    }

    /// Returns the outcome with the figures of the written item. Returns `None` if the row needs
    /// the present `shipped`, and that has risen since the plan.
    fn outcome_with(mut self, item: &ItemInfo) -> Option<CountOutcome> {
        let missed = item.shipped.unwrap_or(0).saturating_sub(self.shipped);
        if let CountOutcome::Counted { changes, shipped_since, short, .. } = &mut self.outcome {
            *shipped_since += missed;
            *short = item.short.unwrap_or(0);
            let shelves = changes.iter_mut().filter(|change| change.field == "on_hand");
            for units in shelves.flat_map(|change| [&mut change.from, &mut change.to]) {
                *units = units.as_i64().map(|units| units.saturating_sub_unsigned(missed)).into();
            }
        }
        (missed == 0 || self.row.basis.is_some()).then_some(self.outcome)
    }
}
