//! Sends the rows of a count many to a request.
//!
//! A batch settles only the rows that it has written. The caller sends any other row alone, from
//! current figures, and so learns why it failed. The row's revision makes that second attempt safe.

use std::cell::Cell;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use holdfast_client::{CallError, Client, ItemInfo};
use holdfast_server::runtime::{now, sleep};
use http::Method;
use serde_json::{Value, json};

use super::body_of;
use super::report::CountOutcome;
use crate::CliError;
use crate::item::calls_per_second;
use crate::item::outline::decode_item;
use crate::item::sheet::count::{CountBasis, CountRow};
use crate::response::{ResultOutline, decode};

const PATH: &str = "/v1/adjustments:batch";
/// The rows of one request, and the concurrent requests. More would delay a running sale.
const ROWS_AT_ONCE: u64 = 250;
const BATCHES_AT_ONCE: usize = 4;
/// The pause before undecided rows are repeated, in which a full queue can drain.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A row to send, as planned from a replica's figures.
pub(super) struct PlannedCount<'a> {
    pub(super) row: &'a CountRow,
    pub(super) basis: CountBasis,
    /// The item's shipped units on that replica.
    pub(super) shipped: u64,
    pub(super) outcome: CountOutcome,
}

/// The reason why no further batch is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BatchObstacle {
    /// A node lacks the route. Its cluster writes nothing for a row that confirms its item.
    OlderNode,
    /// A limit or a proxy refuses batches, and may let single calls pass.
    Refused,
    /// Rows stayed undecided until the timeout. Single calls try other nodes, or name the outage.
    Undecided,
}

/// Sends the rows, and calls `settle` with each one's outcome, or `None` if it must be sent alone.
///
/// # Errors
///
/// A request got no answer.
pub(super) async fn send_all<'a>(
    client: &Client,
    planned: Vec<PlannedCount<'a>>,
    mut settle: impl FnMut(&'a CountRow, Option<CountOutcome>),
) -> Result<(), CliError> {
    let (rows_at_once, batches_at_once) = pace(client).await;
    let obstacle = &Cell::new(None);
    let mut batches = stream::iter(planned)
        .chunks(rows_at_once)
        .map(|batch| async move { (Box::pin(send(client, &batch, obstacle)).await, batch) })
        .buffer_unordered(batches_at_once);
    while let Some((answer, batch)) = batches.next().await {
        let answer = answer?;
        let is_older = obstacle.get() == Some(BatchObstacle::OlderNode);
        for (at, count) in batch.into_iter().enumerate() {
            let row = count.row;
            let outcome = match &answer[at].item {
                Some(item) => count.outcome_with(&decode_item(item)?),
                None => Some(count.outcome)
                    .filter(|it| is_older && matches!(it, CountOutcome::Unchanged)),
            };
            settle(row, outcome);
        }
    }
    Ok(())
}

/// Returns the rows of a request and the concurrent requests. Each row counts as a call, and a
/// batch beyond a tenant's limit would wait until the tenant is idle.
async fn pace(client: &Client) -> (usize, usize) {
    match calls_per_second(client.get("/v1/self").await.ok()) {
        Some(limit) => ((limit / 4).clamp(1, ROWS_AT_ONCE) as usize, 1),
        None => (ROWS_AT_ONCE as usize, BATCHES_AT_ONCE),
    }
}

/// Returns each row's result. Rows that a busy or absent leader has left undecided are repeated
/// together, because single calls would add to its load.
async fn send(
    client: &Client,
    batch: &[PlannedCount<'_>],
    obstacle: &Cell<Option<BatchObstacle>>,
) -> Result<Vec<ResultOutline>, CallError> {
    // A key's scope is its item, and a sheet names each item once.
    let key = client.fresh_key();
    let until = client.deadline();
    let mut results = vec![ResultOutline::default(); batch.len()];
    let mut open = Vec::from_iter(0..batch.len());
    while obstacle.get().is_none() {
        let adjustments: Value = open.iter().map(|at| batch[*at].adjustment(&key)).collect();
        let body = Value::from_iter([("adjustments", adjustments)]);
        match client.send(Method::POST, PATH, Some(&body), None, client.deadline()).await {
            Ok(answer) => {
                let answer: Vec<ResultOutline> = decode(&answer.body["results"])?;
                for (at, result) in open.iter().zip(answer) {
                    results[*at] = result;
                }
            }
            Err(CallError::Refused(problem)) if problem.slug == "not-found" => {
                obstacle.set(Some(BatchObstacle::OlderNode));
            }
            Err(CallError::Refused(_)) => obstacle.set(Some(BatchObstacle::Refused)),
            Err(error) => return Err(error),
        }
        open.retain(|at| matches!(results[*at].status, 503 | 504));
        if open.is_empty() {
            break;
        } else if now() >= until {
            obstacle.set(Some(BatchObstacle::Undecided));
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
    /// the present `shipped`, and the replica's was outdated.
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
