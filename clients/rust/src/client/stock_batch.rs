//! Sends many adjustments and counts in few requests.
//!
//! Each change keeps its own key and gets the result of its single call. A change that its batch
//! leaves undecided is repeated alone, as are all changes of a batch that is refused whole.

use http::{Method, StatusCode};
use serde::Serialize;
use serde_json::{Value, json};

use super::adjustments::{adjusted, adjustment};
use super::provenance::is_own_problem;
use super::request::ClientRequest;
use super::retry::RetryOutcome;
use super::stock::counted;
use super::{
    AdjustOptions, Adjusted, Answered, CallError, Client, Counted, Problem, StockReport, StockRow,
};
use crate::runtime::Instant;

/// The most changes in one request. So many valid ones always fit a node's default body limit.
const CHANGES_MAX: usize = 500;
pub(super) const STOCK_BATCH: &str = "/v1/adjustments:batch";

/// One change of [`Client::adjust_many`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StockChange {
    item: String,
    key: String,
    revision: Option<u64>,
    body: Value,
    is_count: bool,
    again: bool,
}

impl StockChange {
    /// Describes a call of [`Client::adjust`].
    pub fn delta(item: &str, delta: i64, options: &AdjustOptions, key: &str) -> StockChange {
        let body = options.body(Some(delta), None);
        StockChange { again: options.again, ..StockChange::new(item, &body, key, None) }
    }

    /// Describes a call of [`Client::set_total`], at the revision of `row`.
    pub fn set_total(
        row: &StockRow,
        total: u64,
        options: &AdjustOptions,
        key: &str,
    ) -> StockChange {
        let body = options.body(None, Some(total));
        let change = StockChange::new(&row.item, &body, key, Some(row.revision));
        StockChange { again: options.again, ..change }
    }

    /// Describes a call of [`Client::count`].
    pub fn count(row: &StockRow, report: &StockReport, key: &str) -> StockChange {
        let change = StockChange::new(&row.item, &report.body(row), key, Some(row.revision));
        StockChange { is_count: true, ..change }
    }

    /// Marks the change as the repetition of one whose outcome is unknown.
    #[must_use]
    pub fn again(self) -> StockChange {
        StockChange { again: true, ..self }
    }

    fn new(item: &str, body: &impl Serialize, key: &str, revision: Option<u64>) -> StockChange {
        let item = item.to_owned();
        let key = key.to_owned();
        StockChange { item, key, revision, body: json!(body), is_count: false, again: false }
    }

    fn entry(&self) -> Value {
        let mut entry = self.body.clone();
        entry["item"] = json!(self.item);
        entry["key"] = json!(self.key);
        if let Some(revision) = self.revision {
            entry["revision"] = json!(revision);
        }
        entry
    }

    fn read(&self, answer: Answered) -> Result<StockChanged, CallError> {
        match self.is_count {
            true => counted(answer).map(StockChanged::Counted),
            false => adjusted(answer).map(StockChanged::Adjusted),
        }
    }
}

/// An item after a [`StockChange`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "outcome", rename_all = "lowercase")]
#[non_exhaustive]
pub enum StockChanged {
    /// The result of a delta or a new total.
    Adjusted(Adjusted),
    /// The result of a count or an allowance.
    Counted(Counted),
}

impl Client {
    /// Makes any number of independent changes, 500 to a request, and returns the result of each.
    /// They take effect in no fixed order, and each request has its own deadline.
    ///
    /// After `Unknown`, repeat that change with [`StockChange::again`].
    pub async fn adjust_many(
        &self,
        changes: &[StockChange],
    ) -> Vec<Result<StockChanged, CallError>> {
        let mut results = Vec::with_capacity(changes.len());
        for group in changes.chunks(CHANGES_MAX) {
            let entries: Vec<Value> = group.iter().map(StockChange::entry).collect();
            let body = json!({ "adjustments": entries }).to_string().into();
            let request = ClientRequest::new(Method::POST, STOCK_BATCH, None, body);
            let batch = self.retry(&request, self.deadline()).await;
            let body = batch.result.as_ref().ok().map(|answer| &answer.body[..]);
            let body: Value = serde_json::from_slice(body.unwrap_or_default()).unwrap_or_default();
            let deadline = self.deadline();
            for (at, change) in group.iter().enumerate() {
                let answer = self.settle(change, &batch, &body["results"][at], deadline).await;
                results.push(answer.and_then(|answer| change.read(answer)));
            }
        }
        results
    }

    /// Returns the answer to one change of `batch`. `result` is null if the batch has none for it.
    async fn settle(
        &self,
        change: &StockChange,
        batch: &RetryOutcome,
        result: &Value,
        deadline: Instant,
    ) -> Result<Answered, CallError> {
        let unanswered = batch.unanswered || change.again;
        let status = result["status"].as_u64().and_then(|status| u16::try_from(status).ok());
        if let Some(status @ 200..300) = status.filter(|_| result["item"]["item"].is_string()) {
            let body = result["item"].clone();
            let replayed = result["replayed"] == true;
            return Ok(Answered {
                status,
                body,
                replayed,
                commit: None,
                after_unanswered: unanswered,
            });
        }
        let request = adjustment(&change.item, &change.body, &change.key, change.revision)?;
        let error = match &batch.result {
            // A body limit may let single calls pass.
            Err(CallError::Refused(_)) => {
                return self.send_adjustment(request, unanswered, self.deadline()).await;
            }
            Err(CallError::Unknown { last, .. }) => {
                CallError::Unknown { key: request.key.clone(), last: last.clone() }
            }
            Err(error @ (CallError::Unavailable(_) | CallError::Invalid(_))) => error.clone(),
            Ok(_) => {
                let status = status.unwrap_or(StatusCode::BAD_GATEWAY.as_u16());
                let members = result["problem"].as_object().cloned().unwrap_or_default();
                let problem = Problem::from_members(status, members, None);
                let is_lost =
                    problem.outcome_unknown() || !is_own_problem(status, &problem.members);
                if is_lost || problem.nothing_taken_yet() {
                    return self.send_adjustment(request, unanswered || is_lost, deadline).await;
                }
                CallError::Refused(problem)
            }
        };
        let problem = batch.problem.clone();
        let outcome = RetryOutcome { result: Err(error), unanswered, problem };
        self.judge_with_final(request, outcome, deadline).await
    }
}
