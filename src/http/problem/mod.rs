//! From a reply to HTTP: the one place that says which answer has which status.
//!
//! [`said`] maps what the desk replied and [`refusal`] what the ledger refused. Neither ever turns
//! an unknown outcome into a no, nor a no into silence: every problem says what happened and what
//! to do next.

pub(super) mod advice;
pub(super) mod catalog;
pub(super) mod pages;
pub(super) mod refusals;

use std::borrow::Cow;

use axum::body::{Body, Bytes};
use axum::http::header::{self, HeaderName, HeaderValue};
use axum::http::{StatusCode, Uri};
use axum::response::Response;

use self::catalog::ProblemType;
use self::refusals::{paused, refusal, why_paused};
use super::response;
use super::response::memo::Memo;
use crate::api::{self, Problem, ProblemKind};
use crate::ledger::{Answer, CommitPoint, Found, NodeId, Refusal};
use crate::shard::{Outcome, Reply};

pub(crate) const COMMIT: HeaderName = HeaderName::from_static(api::HEADER_COMMIT);
pub(crate) const LEADER: HeaderName = HeaderName::from_static(api::HEADER_LEADER);
pub(crate) const REPLAYED: HeaderName = HeaderName::from_static(api::HEADER_REPLAYED);
const PREFERENCE_APPLIED: HeaderName = HeaderName::from_static("preference-applied");
const PROBLEM_JSON: HeaderValue = HeaderValue::from_static("application/problem+json");

/// Where an answer stands.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Origin {
    pub commit: Option<CommitPoint>,
    pub leader: Option<NodeId>,
}

impl Origin {
    /// Where a reply stands.
    pub(crate) fn of(reply: &Reply) -> Origin {
        Origin { commit: reply.commit.as_deref().copied(), leader: reply.leader }
    }

    /// Writes the headers of every answer that comes from a shard.
    pub(crate) fn put(&self, response: &mut Response) {
        if let Some(commit) = self.commit {
            response.headers_mut().insert(COMMIT, LAST_COMMIT.with(|last| last.of(&commit)));
        }
        if let Some(leader) = self.leader {
            response.headers_mut().insert(LEADER, HeaderValue::from(leader.0));
        }
    }
}

/// What was said, when it was not a problem.
#[derive(Debug)]
pub(crate) enum Success {
    Answer(Answer),
    Found(Found),
    InFlight,
}

/// A call that ends with a problem, or at another node.
#[derive(Debug)]
pub(crate) struct HttpError {
    pub problem: Box<Problem>,
    pub origin: Origin,
    /// The address of the node that leads, for a 307.
    redirect_to: Option<String>,
    /// Whether the connection is of no more use.
    close: bool,
}

impl HttpError {
    pub(crate) fn new(kind: impl Into<ProblemType>, detail: impl Into<Cow<'static, str>>) -> Self {
        HttpError::from(kind.into().problem(detail.into()))
    }

    /// A `validation` problem for a single field.
    pub(crate) fn invalid(field: &str, rule: impl Into<String>) -> HttpError {
        validation(vec![api::FieldError { field: field.to_owned(), rule: rule.into() }]).into()
    }

    /// The failure for a change that has started and whose result is unknown.
    pub(crate) fn unknown() -> HttpError {
        HttpError::new(ProblemKind::OutcomeUnknown, advice::REPEAT)
    }

    pub(crate) fn malformed(detail: impl Into<Cow<'static, str>>) -> HttpError {
        HttpError::new(ProblemKind::Malformed, detail)
    }

    /// The answer does not belong to the question: a fault of ours.
    pub(crate) fn unexpected(answer: &impl std::fmt::Debug) -> HttpError {
        tracing::error!(?answer, "the answer does not belong to the question");
        HttpError::new(
            ProblemKind::Internal,
            "The node answered another question than the one asked. Nothing is known of what was \
             done: retry with the same key, and report it.",
        )
    }

    /// Says of a read what was said of a change: there is no key, and nothing to take.
    pub(crate) fn for_read(mut self) -> HttpError {
        let problem = &mut self.problem;
        if problem.slug() == ProblemKind::OutcomeUnknown.slug() {
            // A read does nothing, so nothing may have been done: its answer is only late.
            **problem = Problem::new(ProblemKind::DeadlinePassed, "");
        }
        let detail = match ProblemKind::by_slug(problem.slug()) {
            Some(ProblemKind::ItemPaused) => {
                let reason = problem.reason.as_deref().unwrap_or_default();
                format!("{} Read it again later.", why_paused(reason)).into()
            }
            Some(ProblemKind::Overloaded) => {
                "Too much is queued here. Read it again after a pause.".into()
            }
            Some(ProblemKind::DeadlinePassed) => {
                "The deadline came before there was an answer. Read it again, with a longer \
                 Holdfast-Deadline-Ms if this happens often."
                    .into()
            }
            Some(_) | None => problem.detail.clone(),
        };
        problem.detail = detail;
        problem.retry_same_key = false;
        self
    }

    /// Says of a change without a key what was said of one with a key.
    pub(crate) fn for_keyless_change(mut self) -> HttpError {
        let problem = &mut self.problem;
        if problem.retry_same_key {
            problem.retry_same_key = false;
            if problem.slug() == ProblemKind::OutcomeUnknown.slug() {
                problem.detail = "It may have been done, and it may still be: look at what it was \
                                  to change before you send it again."
                    .into();
            } else {
                problem.detail = problem.detail.replace(" with the same key", "").into();
            }
        }
        self
    }

    pub(crate) fn with_origin(mut self, origin: Origin) -> HttpError {
        self.origin = origin;
        self
    }

    pub(crate) fn with_reason(mut self, reason: &str) -> HttpError {
        self.problem.reason = Some(reason.to_owned());
        self
    }

    pub(crate) fn closing(mut self) -> HttpError {
        self.close = true;
        self
    }

    /// Writes the response; `uri` is what was asked for, for a redirect.
    pub(crate) fn into_response(self, uri: &Uri) -> Response {
        let mut response = match &self.redirect_to {
            Some(address) => redirect(address, uri),
            None => problem_response(&self.problem),
        };
        self.origin.put(&mut response);
        if self.close {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

impl From<Refusal> for HttpError {
    fn from(refused: Refusal) -> HttpError {
        refusal(refused).into()
    }
}

impl From<Problem> for HttpError {
    fn from(problem: Problem) -> HttpError {
        let problem = Box::new(problem);
        HttpError { problem, origin: Origin::default(), redirect_to: None, close: false }
    }
}

thread_local! {
    /// An entry answers many callers, and so does the state that refuses them.
    static LAST_COMMIT: Memo<CommitPoint, HeaderValue> = const {
        Memo::new(|commit| {
            HeaderValue::try_from(commit.to_string()).expect("digits, dots and colons")
        })
    };
    /// What is sold out is refused a million times in the same words.
    static LAST_PROBLEM: Memo<Problem, Bytes> = const {
        Memo::new(|problem| serde_json::to_vec(problem).expect("our own types serialise").into())
    };
}

/// Writes a problem as `application/problem+json`.
pub(crate) fn problem_response(problem: &Problem) -> Response {
    let mut response = Response::new(Body::from(LAST_PROBLEM.with(|last| last.of(problem))));
    *response.status_mut() =
        StatusCode::from_u16(problem.status).expect("the list of problems has HTTP statuses");
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, PROBLEM_JSON);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(seconds) = retry_after(problem) {
        headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    }
    response
}

fn redirect(address: &str, uri: &Uri) -> Response {
    let target = uri.path_and_query().map_or("/", |path| path.as_str());
    let mut response = response::empty(StatusCode::TEMPORARY_REDIRECT);
    let headers = response.headers_mut();
    if let Ok(location) = HeaderValue::try_from(format!("http://{address}{target}")) {
        headers.insert(header::LOCATION, location);
    }
    headers.insert(PREFERENCE_APPLIED, HeaderValue::from_static("redirect"));
    response
}

/// Seconds after which a retry makes sense, where waiting helps.
fn retry_after(problem: &Problem) -> Option<u64> {
    match problem.slug() {
        "insufficient-stock" => problem.retryable.then_some(1),
        "item-paused" | "overloaded" | "outcome-unknown" => Some(1),
        "not-serving" => Some(5),
        _ => None,
    }
}

/// Maps the reply to a command.
pub(crate) fn map_answer(reply: Reply) -> Result<(Answer, Origin), HttpError> {
    match map_reply(reply)? {
        (Success::Answer(answer), origin) => Ok((answer, origin)),
        (other, _) => Err(HttpError::unexpected(&other)),
    }
}

/// Maps the reply to a query.
pub(crate) fn map_found(reply: Reply) -> Result<(Found, Origin), HttpError> {
    match map_reply(reply).map_err(HttpError::for_read)? {
        (Success::Found(found), origin) => Ok((found, origin)),
        (other, _) => Err(HttpError::unexpected(&other)),
    }
}

/// Maps a reply: what was said, or the problem.
pub(crate) fn map_reply(reply: Reply) -> Result<(Success, Origin), HttpError> {
    let origin = Origin::of(&reply);
    let problem = match reply.outcome {
        Outcome::Answered(Answer::Refused(refused)) => refusal(refused),
        Outcome::Answered(answer) => return Ok((Success::Answer(answer), origin)),
        Outcome::Found(found) => return Ok((Success::Found(found), origin)),
        Outcome::InFlight => return Ok((Success::InFlight, origin)),
        Outcome::Paused(reason) => paused(reason.word()),
        Outcome::Overloaded => Problem::new(
            ProblemKind::Overloaded,
            "Too much is queued here; nothing was taken. Retry with the same key after a pause.",
        ),
        Outcome::Late => Problem::new(
            ProblemKind::DeadlinePassed,
            "The deadline came before anything was proposed; nothing was taken. Retry with the \
             same key, with a longer Holdfast-Deadline-Ms if this happens often.",
        ),
        Outcome::Unknown => Problem::new(ProblemKind::OutcomeUnknown, advice::REPEAT),
        Outcome::NotServing(why) => Problem::new(ProblemKind::NotServing, why),
        Outcome::Elsewhere { node, http } => {
            let detail = format!("Node {node} leads; ask it at {http}.");
            let mut failure = HttpError::new(ProblemKind::NotServing, detail).with_origin(origin);
            failure.origin.leader = Some(node);
            failure.redirect_to = Some(http);
            return Err(failure);
        }
    };
    Err(HttpError::from(problem).with_origin(origin))
}

/// There is no such item, region, hold or page.
pub(crate) fn not_found(what: &str) -> Problem {
    Problem::new(
        ProblemKind::NotFound,
        format!("There is no such {what}, or it belongs to another tenant."),
    )
}

/// Whether a rule is a predicate whose subject is its field.
fn is_predicate(rule: &str) -> bool {
    let first = rule.split(' ').next().unwrap_or_default();
    matches!(first, "is" | "has" | "must" | "cannot" | "neither")
}

/// Fields that break rules.
pub(crate) fn validation(errors: Vec<api::FieldError>) -> Problem {
    let detail = match errors.as_slice() {
        [one] if is_predicate(&one.rule) => format!("`{}` {}.", one.field, one.rule),
        [one] => format!("`{}`: {}.", one.field, one.rule),
        many => format!("{} fields break a rule; see `errors`.", many.len()),
    };
    Problem { errors, ..Problem::new(ProblemKind::Validation, detail) }
}
