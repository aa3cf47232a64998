//! Converts single requests to the operations of a batch, and its results to single responses.

use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::Batched;
use crate::api;
use crate::client::{Incoming, PlaceCall};

pub(in crate::client) struct BatchOperation {
    pub(super) json: Vec<u8>,
    pub(super) class: CallClass,
}

/// Calls of different classes never share a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallClass {
    Ordinary,
    /// May use the reserved part of a tenant's limits. A batch may only if all its operations may.
    Finish,
    /// Takes three commits, for which the other calls of its batch would wait.
    Cart,
}

impl BatchOperation {
    /// Encodes a call on `subject`, an item or a hold. `body` is its compact JSON object.
    pub(in crate::client) fn new(
        verb: &str,
        subject: &str,
        key: Option<&str>,
        body: &[u8],
    ) -> Self {
        BatchOperation::encode(verb, Some(subject), key, body)
    }

    fn encode(verb: &str, subject: Option<&str>, key: Option<&str>, body: &[u8]) -> Self {
        let mut json = Vec::with_capacity(
            48 + subject.map_or(0, str::len) + key.map_or(0, str::len) + body.len(),
        );
        let subject_name = if verb == "place" { ",\"item\":" } else { ",\"hold\":" };
        let members = [("{\"op\":", Some(verb)), (",\"key\":", key), (subject_name, subject)];
        for (name, value) in members {
            let Some(value) = value else { continue };
            json.extend_from_slice(name.as_bytes());
            serde_json::to_writer(&mut json, value).expect("a Vec takes every write");
        }
        if body != b"{}" {
            json.push(b',');
        }
        json.extend_from_slice(&body[1..]);
        let is_finish = matches!(verb, "extend" | "confirm" | "release");
        BatchOperation {
            json,
            class: if is_finish { CallClass::Finish } else { CallClass::Ordinary },
        }
    }

    /// Encodes a placement.
    pub(in crate::client) fn place(call: PlaceCall<'_>, body: &[u8]) -> Self {
        let verb = if call.item.is_some() { "place" } else { "order" };
        let plain = BatchOperation::encode(verb, call.item, Some(call.key), body);
        if call.is_cart { BatchOperation { class: CallClass::Cart, ..plain } } else { plain }
    }
}

pub(super) fn batch_body<'a>(operations: impl Iterator<Item = &'a BatchOperation>) -> Bytes {
    let mut body = br#"{"operations":["#.to_vec();
    for (at, operation) in operations.enumerate() {
        if at > 0 {
            body.push(b',');
        }
        body.extend_from_slice(&operation.json);
    }
    body.extend_from_slice(b"]}");
    body.into()
}

/// An [`api::OperationResult`] whose hold or problem is left for its caller to parse.
#[derive(Deserialize)]
pub(super) struct RawResult<'a> {
    status: u16,
    #[serde(borrow)]
    hold: Option<&'a RawValue>,
    #[serde(borrow)]
    problem: Option<&'a RawValue>,
    commit: Option<&'a str>,
    #[serde(default)]
    replayed: bool,
}

pub(super) fn results(body: &[u8]) -> Option<Vec<RawResult<'_>>> {
    #[derive(Deserialize)]
    struct RawResults<'a> {
        #[serde(borrow)]
        results: Vec<RawResult<'a>>,
    }
    Some(serde_json::from_str::<RawResults<'_>>(str::from_utf8(body).ok()?).ok()?.results)
}

/// Returns the `Retry-After` that a single call has with this problem.
fn retry_after_s(problem: &str) -> Option<u64> {
    #[derive(Deserialize)]
    struct RetryHint {
        retry_after_ms: Option<u64>,
    }
    match serde_json::from_str::<RetryHint>(problem).ok()?.retry_after_ms {
        Some(ms) => Some(ms.div_ceil(1_000)),
        None => serde_json::from_str::<api::Problem>(problem).ok()?.retry_after_s(),
    }
}

/// Returns whether this is a line's final refusal. Its cart may have used up the key.
fn ends_cart(problem: &str) -> bool {
    #[derive(Deserialize)]
    struct LineHint {
        line: Option<u64>,
        retry_same_key: bool,
    }
    serde_json::from_str::<LineHint>(problem)
        .is_ok_and(|it| it.line.is_some() && !it.retry_same_key)
}

impl RawResult<'_> {
    /// Returns whether a shard has granted or refused the operation.
    pub(super) fn is_decided(&self) -> bool {
        self.status < 500
    }

    /// Returns the node id in `shard:term.node:index`.
    pub(super) fn leader(&self) -> Option<&str> {
        Some(self.commit?.split_once('.')?.1.split_once(':')?.0)
    }

    /// Builds the single call's response. `whole` is the body that this result borrows from.
    pub(super) fn to_batched(&self, whole: &Bytes) -> Option<Batched> {
        let status = StatusCode::from_u16(self.status).ok()?;
        // These refusals have no effect, and a single call words them differently or adds headers.
        if matches!(self.status, 400 | 422 | 429)
            && !self.problem.is_some_and(|raw| ends_cart(raw.get()))
        {
            return Some(Batched::Alone(None));
        }
        let mut headers = HeaderMap::new();
        if self.replayed {
            headers.insert(api::HEADER_REPLAYED, HeaderValue::from_static("true"));
        }
        if let Some(seconds) = self.problem.and_then(|raw| retry_after_s(raw.get())) {
            headers.insert(RETRY_AFTER, seconds.into());
        }
        let body = whole.slice_ref(self.problem.or(self.hold)?.get().as_bytes());
        Some(Batched::Sent(Ok(Incoming { status, headers, body })))
    }
}
