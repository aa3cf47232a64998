//! Changes an item's total, and lists those changes.

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::encoding::{not_a, resource};
use super::request::ClientRequest;
use super::retry::RetryOutcome;
use super::{Answered, CallError, Client, Listing, Problem, judge, path_segment, to_json};
use crate::api::{AdjustItem, ItemAdjustment};
use crate::runtime::Instant;

/// The reason and the other options of a change of a total.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdjustOptions {
    /// The reason to record, at most 256 bytes. [`Client::adjust`] requires one.
    pub reason: Option<String>,
    /// The region whose quota changes with the total; only for [`Client::adjust`].
    pub region: Option<String>,
    /// Whether an earlier call with this key had an unknown outcome. A failure is then `Unknown`
    /// too, unless it rules out that call as well. A lack of stock does, and uses up the key.
    pub again: bool,
    /// Whether a removal takes only units that are on the shelf and promised to nobody.
    pub only_free: bool,
    /// Whether the floor of `region` rises over the units that are added.
    pub protect: bool,
}

#[derive(Serialize)]
pub(super) struct TotalChangeBody {
    #[serde(flatten)]
    change: AdjustItem,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    only_free: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    protect: bool,
}

impl AdjustOptions {
    /// Gives the reason that the item's list of adjustments shows.
    pub fn because(reason: impl Into<String>) -> AdjustOptions {
        AdjustOptions { reason: Some(reason.into()), ..AdjustOptions::default() }
    }

    /// Changes this region's quota with the total.
    #[must_use]
    pub fn in_region(self, region: impl Into<String>) -> AdjustOptions {
        AdjustOptions { region: Some(region.into()), ..self }
    }

    /// Marks the call as the repetition of one whose outcome is unknown.
    #[must_use]
    pub fn again(self) -> AdjustOptions {
        AdjustOptions { again: true, ..self }
    }

    /// Refuses a negative delta with `stock-committed` unless that many units are on the shelf and
    /// promised to nobody.
    #[must_use]
    pub fn only_free(self) -> AdjustOptions {
        AdjustOptions { only_free: true, ..self }
    }

    /// Raises the floor of the region over a positive delta, so that no other region can buy those
    /// units. Needs [`AdjustOptions::in_region`].
    #[must_use]
    pub fn protect(self) -> AdjustOptions {
        AdjustOptions { protect: true, ..self }
    }

    pub(super) fn body(&self, delta: Option<i64>, set_total: Option<u64>) -> TotalChangeBody {
        let region = self.region.clone();
        let reason = self.reason.clone();
        let change = AdjustItem { delta, set_total, region, reason };
        TotalChangeBody { change, only_free: self.only_free, protect: self.protect }
    }
}

/// An item after a change of its total.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Adjusted {
    /// The item.
    pub item: String,
    /// The item's total now.
    pub total: u64,
    /// The item's revision now.
    pub revision: u64,
    /// Whether the response replays an earlier one.
    #[serde(default)]
    pub replayed: bool,
}

impl Client {
    /// Adds `delta` units to an item's total, or removes them, once for each `key`.
    ///
    /// ```no_run
    /// use holdfast_client::{AdjustOptions, CallError, Client};
    ///
    /// # async fn receive(client: &Client) -> Result<(), CallError> {
    /// let why = AdjustOptions::because("delivery 4711");
    /// let mug = client.adjust("mug", 24, &why, "delivery-4711", client.deadline()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Client::send`]. After `Unknown`, repeat the call with [`AdjustOptions::again`].
    pub async fn adjust(
        &self,
        item: &str,
        delta: i64,
        options: &AdjustOptions,
        key: &str,
        deadline: Instant,
    ) -> Result<Adjusted, CallError> {
        let body = options.body(Some(delta), None);
        let request = adjustment(item, &body, key, None)?;
        adjusted(self.send_adjustment(request, options.again, deadline).await?)
    }

    /// Sets an item's total, which includes its sold units, if the item still has `revision`.
    ///
    /// # Errors
    ///
    /// As [`Client::adjust`]. After `revision-mismatch`, read the item again.
    pub async fn set_total(
        &self,
        item: &str,
        total: u64,
        revision: u64,
        options: &AdjustOptions,
        key: &str,
        deadline: Instant,
    ) -> Result<Adjusted, CallError> {
        let body = options.body(None, Some(total));
        let request = adjustment(item, &body, key, Some(revision))?;
        adjusted(self.send_adjustment(request, options.again, deadline).await?)
    }

    /// Lists an item's adjustments and counts, newest first.
    pub fn list_adjustments(&self, item: &str) -> Listing<ItemAdjustment> {
        let route = format!("/v1/items/{}/adjustments", path_segment(item));
        self.listing(&route, &[], "adjustments", serde_json::from_value)
    }

    /// Sends an adjustment or a count. `again` is true if an earlier call may still take effect.
    pub(super) async fn send_adjustment(
        &self,
        request: ClientRequest,
        again: bool,
        deadline: Instant,
    ) -> Result<Answered, CallError> {
        let mut outcome = self.retry(&request, deadline).await;
        outcome.unanswered |= again;
        self.judge_with_final(request, outcome, deadline).await
    }

    /// Returns the result of an adjustment or of an order's change, which is `Unknown` while an
    /// unanswered attempt may take effect. A `final` repeat then stores a refusal under the key.
    pub(super) async fn judge_with_final(
        &self,
        request: ClientRequest,
        mut outcome: RetryOutcome,
        deadline: Instant,
    ) -> Result<Answered, CallError> {
        let key = request.key.clone();
        let is_in_doubt = outcome.unanswered;
        if let Err(CallError::Refused(problem)) = &outcome.result
            && is_in_doubt
            && can_be_stored(problem)
            && !settles(problem)
        {
            let repeat = made_final(&request)?;
            outcome.result = Box::pin(self.retry(&repeat, deadline)).await.result;
        }
        match judge(request, outcome, settles) {
            Err(CallError::Unavailable(last)) if is_in_doubt => {
                Err(CallError::Unknown { key, last })
            }
            result => result,
        }
    }
}

/// Returns whether `final` may store a refusal. A line's unknown item is one, but no unknown order.
fn can_be_stored(problem: &Problem) -> bool {
    matches!(problem.status, 409 | 410 | 422)
        || (problem.status == 404 && problem.members.contains_key("line"))
}

/// Returns whether a refusal rules out every attempt. A revision never comes back, but the state of
/// an order can: a further line may get unshipped units, and a late payment may buy.
fn settles(problem: &Problem) -> bool {
    matches!(&*problem.slug, "key-voided" | "idempotency-key-reused" | "revision-mismatch")
        || problem.members.get("final") == Some(&Value::Bool(true))
}

pub(super) fn made_final(request: &ClientRequest) -> Result<ClientRequest, CallError> {
    let mut body: Value = serde_json::from_slice(&request.body).expect("the client wrote the body");
    body["final"] = true.into();
    Ok(ClientRequest { body: to_json(&body)?, ..request.clone() })
}

/// Builds the request of an adjustment or a count.
pub(super) fn adjustment(
    item: &str,
    body: &impl Serialize,
    key: &str,
    if_match: Option<u64>,
) -> Result<ClientRequest, CallError> {
    let path = format!("{}/adjustments", resource("items", item)?);
    let request = ClientRequest::new(Method::POST, &path, Some(key), to_json(body)?);
    Ok(ClientRequest { if_match, ..request })
}

pub(super) fn adjusted(answer: Answered) -> Result<Adjusted, CallError> {
    let item: Adjusted = serde_json::from_value(answer.body).map_err(|e| not_a("an item", e))?;
    Ok(Adjusted { replayed: answer.replayed, ..item })
}
