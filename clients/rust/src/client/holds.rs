//! Sending a placement, and voiding its key.
//!
//! A refusal is final only if no earlier attempt is unanswered. For example: attempt 1 times out,
//! attempt 2 gets `sold-out`, a unit is released, and attempt 1 arrives and takes it. After an
//! unanswered placement the client therefore voids the key. The void either returns the key's hold
//! or guarantees that the key never creates one.

use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::batcher::BatchOperation;
use super::request::ClientRequest;
use super::retry::RetryOutcome;
use super::stalls::subject_of_placement;
use super::{CallError, Client, Incoming, Problem, path_segment, to_json};
use crate::runtime::{Instant, now};

/// The most time that a placement reserves for its void.
const VOID_RESERVE_MAX: Duration = Duration::from_secs(1);

/// The failure of a placement. It tells more than the [`CallError`] that it becomes.
#[derive(Debug, Clone, PartialEq)]
#[doc(hidden)]
pub enum PlacementFailure {
    /// A definite refusal: no attempt of this call can still create a hold.
    Refused(Problem),
    /// Time ran out and no live hold exists: no attempt took effect, or the key is void.
    GaveUp { key: String, last: String },
    /// Time ran out and the void failed too, so a hold may exist. Without `by_this_call`, only an
    /// earlier call with the same key can have created it.
    Unresolved { key: String, by_this_call: bool, last: String },
    /// The request cannot be encoded, or the response cannot be parsed.
    Invalid(String),
}

impl From<Box<PlacementFailure>> for CallError {
    fn from(failure: Box<PlacementFailure>) -> CallError {
        match *failure {
            PlacementFailure::Refused(problem) => CallError::Refused(problem),
            PlacementFailure::GaveUp { last, .. } => CallError::Unavailable(last),
            PlacementFailure::Unresolved { key, last, .. } => {
                CallError::Unknown { key: Some(key), last }
            }
            PlacementFailure::Invalid(reason) => CallError::Invalid(reason),
        }
    }
}

/// The parts of a placement that its retries and its void depend on.
#[derive(Clone, Copy, Default)]
#[doc(hidden)]
pub struct PlaceCall<'a> {
    /// An order has no item.
    pub item: Option<&'a str>,
    pub buyer: Option<&'a str>,
    pub region: Option<&'a str>,
    pub key: &'a str,
    /// Whether an earlier call may have left the key unresolved.
    pub key_was_used: bool,
    /// Whether a refusal must rule out the attempts of an earlier call too, by a void.
    pub settles_key: bool,
    pub is_cart: bool,
    /// Whether the placement also sells its hold, so that `hold-confirmed` is its replay.
    pub confirms: bool,
    /// Whether the buyer has paid. The placement is then urgent, and needs no token for a retry.
    pub is_paid: bool,
}

impl PlaceCall<'_> {
    /// Returns the subject of the placement with this body, unless the body cannot be sent.
    pub(super) fn subject(self, body: &impl Serialize) -> Option<String> {
        Some(subject_of_placement(self.item, &to_json(body).ok()?))
    }
}

/// A hold as the node sent it.
#[derive(Clone)]
#[doc(hidden)]
pub struct RawHold {
    json: Bytes,
    pub replayed: bool,
}

impl RawHold {
    pub(super) fn of(answer: Incoming) -> RawHold {
        RawHold {
            replayed: answer.header(crate::api::HEADER_REPLAYED) == Some("true"),
            json: answer.body,
        }
    }

    /// Wraps a hold that an earlier attempt or call created or changed.
    pub(super) fn found(hold: &Value) -> RawHold {
        RawHold { json: hold.to_string().into(), replayed: true }
    }

    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, String> {
        // One check of the whole text is quicker than one for each string.
        let parsed = match str::from_utf8(&self.json) {
            Ok(text) => serde_json::from_str(text),
            Err(_) => serde_json::from_slice(&self.json),
        };
        parsed.map_err(|e| format!("the answer is not a hold: {e}"))
    }
}

#[derive(Serialize)]
struct VoidBody<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    order: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    buyer: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    region: Option<&'a str>,
    #[serde(rename = "final", skip_serializing_if = "std::ops::Not::not")]
    is_final: bool,
}

/// The last answer to a placement, before any void.
pub(super) struct PlacementAnswer {
    pub(super) result: Result<RawHold, CallError>,
    /// Whether an attempt may still take effect.
    pub(super) unanswered: bool,
}

impl Client {
    /// Runs any placement, and returns the key's live hold. It retries with the same key, and voids
    /// it before giving up on an unanswered attempt. The whole call ends by `deadline`, plus the
    /// transit time of the last response.
    #[doc(hidden)]
    pub async fn place_raw(
        &self,
        call: PlaceCall<'_>,
        body: &impl Serialize,
        deadline: Instant,
    ) -> Result<RawHold, Box<PlacementFailure>> {
        let PlaceCall { key, key_was_used, .. } = call;
        let PlacementAnswer { result, unanswered } =
            self.send_placement(call, body, deadline).await;
        let gave_up = |last| PlacementFailure::GaveUp { key: key.to_owned(), last };
        let (last, voided) = match result {
            Ok(hold) => return Ok(hold),
            Err(CallError::Refused(problem)) => {
                if call.confirms
                    && problem.slug == "hold-confirmed"
                    && let Some(hold) = problem.members.get("hold")
                {
                    let whole = self.read_whole(hold, deadline).await;
                    return Ok(RawHold::found(whole.as_ref().unwrap_or(hold)));
                }
                // A limit says nothing about the key, so an earlier call may have a hold.
                let is_limit = problem.status == 429 && problem.nothing_taken_yet();
                let is_in_doubt = unanswered || call.settles_key || (key_was_used && is_limit);
                if !is_in_doubt || settles_placement(&problem) {
                    return Err(Box::new(PlacementFailure::Refused(problem)));
                }
                (problem.to_string(), PlacementFailure::Refused(problem))
            }
            Err(CallError::Unavailable(last)) if !key_was_used => return Err(gave_up(last).into()),
            Err(CallError::Unavailable(last) | CallError::Unknown { last, .. }) => {
                (last.clone(), gave_up(last))
            }
            Err(CallError::Invalid(reason)) => {
                return Err(Box::new(PlacementFailure::Invalid(reason)));
            }
        };
        let subject = call.subject(body);
        Box::pin(self.resolve(call, subject, deadline, unanswered, last, voided)).await
    }

    /// Repeats a placement until it is answered, and leaves time for a void before `deadline`.
    pub(super) async fn send_placement(
        &self,
        call: PlaceCall<'_>,
        body: &impl Serialize,
        deadline: Instant,
    ) -> PlacementAnswer {
        let path = match call.item {
            Some(item) => ["/v1/items/", &path_segment(item), "/holds"].concat(),
            None => "/v1/orders".to_owned(),
        };
        let body = match to_json(body) {
            Ok(body) => body,
            Err(invalid) => return PlacementAnswer { result: Err(invalid), unanswered: false },
        };
        let started = now();
        let left = if deadline > started { deadline - started } else { Duration::ZERO };
        let until = started + (left - (left / 4).min(VOID_RESERVE_MAX));
        let request = ClientRequest::new(Method::POST, &path, Some(call.key), body);
        let names = call.is_cart.then(|| subject_of_placement(call.item, &request.body));
        let is_paid = call.is_paid || call.confirms;
        // A confirmed exchange has a new key, so a node may shed it. It must not use the reserve.
        let request = ClientRequest { names, is_paid, is_marked_urgent: call.is_paid, ..request };
        let operation = Some(BatchOperation::place(call, &request.body));
        let RetryOutcome { result, unanswered, problem } =
            self.retry_batched(&request, operation, until).await;
        let limit = problem.filter(|problem| problem.status == 429);
        let result = match limit.map_or(result, |problem| Err(CallError::Refused(*problem))) {
            Ok(answer) => {
                let is_old = answer.status == http::StatusCode::OK;
                let raw = RawHold::of(answer);
                Ok(RawHold { replayed: raw.replayed || is_old, ..raw })
            }
            Err(CallError::Refused(problem)) if call.is_cart => {
                let reviewed = Box::pin(self.review_refusal(problem, true, deadline)).await;
                Err(CallError::Refused(reviewed.into_problem()))
            }
            Err(error) => Err(error),
        };
        PlacementAnswer { result, unanswered }
    }

    /// Voids the key after an unanswered attempt, made by this call or an earlier one. `last` is
    /// the failure of the last attempt. Returns `voided` if the key created no hold.
    async fn resolve(
        &self,
        call: PlaceCall<'_>,
        subject: Option<String>,
        deadline: Instant,
        by_this_call: bool,
        last: String,
        voided: PlacementFailure,
    ) -> Result<RawHold, Box<PlacementFailure>> {
        let key = call.key;
        let failed = match self.send_void(call, subject, false, deadline).await {
            Ok(None) => with_key_voided(voided),
            Ok(Some(hold)) => {
                if let Some(live) = self.live_hold(&hold, call.is_cart, deadline).await {
                    return Ok(live);
                }
                // The refusal of a line is the reason that its cart has ended.
                let lost_line = matches!(&voided, PlacementFailure::Refused(why)
                    if why.members.contains_key("line"));
                if lost_line && hold["state"] == "released" {
                    voided
                } else {
                    PlacementFailure::Refused(ended(&hold))
                }
            }
            // The caller also used the key for another operation. As a placing key it is void now.
            Err(CallError::Refused(problem)) if problem.slug == "idempotency-key-reused" => {
                with_key_voided(voided)
            }
            Err(CallError::Refused(problem)) if settles_placement(&problem) => {
                PlacementFailure::Refused(problem)
            }
            Err(e) => {
                // After an earlier call's attempt, placement and void fail alike: report it once.
                let last =
                    if by_this_call { format!("{last}; and the void failed: {e}") } else { last };
                PlacementFailure::Unresolved { key: key.to_owned(), by_this_call, last }
            }
        };
        Err(Box::new(failed))
    }

    /// Voids a placement's key, and returns its hold as the node sent it. An order has no item.
    #[doc(hidden)]
    pub async fn void_raw(
        &self,
        item: Option<&str>,
        buyer: Option<&str>,
        region: Option<&str>,
        key: &str,
        deadline: Instant,
    ) -> Result<Option<Value>, CallError> {
        let call = PlaceCall { item, buyer, region, key, ..PlaceCall::default() };
        self.send_void(call, item.map(path_segment), false, deadline).await
    }

    /// Voids the call's key. A final void is remembered as long as a sale.
    pub(super) async fn send_void(
        &self,
        PlaceCall { item, buyer, region, key, .. }: PlaceCall<'_>,
        subject: Option<String>,
        is_final: bool,
        deadline: Instant,
    ) -> Result<Option<Value>, CallError> {
        let path = format!("/v1/receipts/{}/void", path_segment(key));
        let body = VoidBody { item, order: item.is_none(), buyer, region, is_final };
        let request = ClientRequest::new(Method::POST, &path, Some(key), to_json(&body)?);
        let request = ClientRequest { is_void: true, names: subject, ..request };
        // A void is idempotent, so the first response is final.
        match self.retry(&request, deadline).await.result {
            Err(CallError::Refused(problem)) if problem.slug == "key-voided" => Ok(None),
            Err(CallError::Unavailable(last)) => Err(CallError::Unknown { key: request.key, last }),
            result => read_void(&result?),
        }
    }
}

/// Returns whether a refusal applies to every attempt with this placement key: the key is void,
/// belongs to another request, or its hold has ended.
fn settles_placement(problem: &Problem) -> bool {
    problem.settles() || problem.slug == "hold-expired"
}

/// Returns the refusal that a node gives to the retry of a placement whose hold has ended.
pub(super) fn ended(hold: &Value) -> Problem {
    let [id, state] = ["id", "state"].map(|name| hold[name].as_str().unwrap_or_default());
    let (status, slug) =
        if state == "expired" { (410, "hold-expired") } else { (409, "hold-released") };
    let members = [
        ("type", json!(format!("/problems/{slug}"))),
        ("status", json!(status)),
        ("detail", json!(format!("The key made {id}, which is {state}."))),
        ("hold", hold.clone()),
    ];
    let members = members.into_iter().map(|(name, value)| (name.to_owned(), value));
    Problem::from_members(status, members.collect(), None)
}

fn with_key_voided(outcome: PlacementFailure) -> PlacementFailure {
    let PlacementFailure::Refused(problem) = outcome else { return outcome };
    PlacementFailure::Refused(problem.with_key_voided())
}

fn read_void(answer: &Incoming) -> Result<Option<Value>, CallError> {
    let invalid = || CallError::Invalid("the answer to a void is neither a hold nor void".into());
    let body: Value = serde_json::from_slice(&answer.body).map_err(|_| invalid())?;
    if let Some(hold) = body.get("hold").filter(|hold| hold["id"].is_string()) {
        return Ok(Some(hold.clone()));
    }
    if body["state"] == "voided" { Ok(None) } else { Err(invalid()) }
}
