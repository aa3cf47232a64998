//! Maps the node's replies to HTTP problems.
//!
//! [`map_reply`] maps outcomes, and [`refusals`] maps the ledger's refusals. An unknown outcome is
//! never reported as a refusal. Every problem states the cause and the caller's next step.

pub(super) mod advice;
pub(super) mod body;
pub(super) mod catalog;
pub(crate) mod choices;
pub(super) mod draws;
pub(super) mod holds;
pub(crate) mod orders;
pub(super) mod pages;
pub(super) mod refusals;
mod violations;
pub(super) mod waiting;

use std::borrow::Cow;
use std::fmt::NumBuffer;

use axum::body::{Body, Bytes};
use axum::http::header::{self, HeaderName, HeaderValue};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use holdfast_client::api::{self, ProblemKind};
use holdfast_ledger::{Answer, CommitPoint, Found, Obstacle, Refusal};

use self::body::ProblemBody;
use self::catalog::ProblemType;
use self::refusals::{paused, why_paused};
pub(crate) use self::violations::{BrokenRule, Violations, validation};
use super::access;
use super::response;
use super::response::memo::Memo;
use crate::access::Throttled;
pub(crate) use crate::service::Origin;
use crate::service::{FailedReply, ItemError};
use crate::shard::{Outcome, Reply};

pub(crate) const COMMIT: HeaderName = HeaderName::from_static(api::HEADER_COMMIT);
pub(crate) const LEADER: HeaderName = HeaderName::from_static(api::HEADER_LEADER);
pub(crate) const REPLAYED: HeaderName = HeaderName::from_static(api::HEADER_REPLAYED);
const PREFERENCE_APPLIED: HeaderName = HeaderName::from_static("preference-applied");
const PROBLEM_JSON: HeaderValue = HeaderValue::from_static("application/problem+json");

impl Origin {
    /// Returns the failure for a resource that did not exist at this position.
    pub(crate) fn not_found(self, what: &str) -> HttpError {
        HttpError::from(not_found(what)).with_origin(self)
    }

    /// Sets the `Holdfast-Commit` and `Holdfast-Leader` headers.
    pub(crate) fn put(&self, response: &mut Response) {
        if let Some(commit) = self.commit {
            response.headers_mut().insert(COMMIT, LAST_COMMIT.with(|last| last.of(&commit)));
        }
        if let Some(leader) = self.leader {
            response.headers_mut().insert(LEADER, HeaderValue::from(leader.0));
        }
    }
}

#[derive(Debug)]
pub(crate) enum Success {
    Answer(Answer),
    Found(Found),
    InFlight,
}

/// A problem or a redirect that ends a request.
#[derive(Debug)]
pub(crate) struct HttpError {
    pub problem: Box<ProblemBody>,
    pub origin: Origin,
    /// The exceeded limit, for the headers of a 429.
    pub throttled: Option<Box<Throttled>>,
    /// The source of `problem.errors`, unless the ledger has refused the request.
    pub violations: Option<Box<Violations>>,
    /// The fact behind the only one of `problem.errors`, if the ledger has named one.
    pub obstacle: Option<Box<Obstacle>>,
    /// The address of the node that leads, for a 307.
    redirect_to: Option<String>,
    /// Whether to close the connection after the response.
    close: bool,
}

impl HttpError {
    pub(crate) fn new(kind: impl Into<ProblemType>, detail: impl Into<Cow<'static, str>>) -> Self {
        HttpError::from(ProblemBody::new(kind, detail))
    }

    pub(crate) fn invalid(field: &str, rule: impl Into<BrokenRule>) -> HttpError {
        Violations(vec![(field.to_owned(), rule.into())]).into()
    }

    /// The failure for a change that has started and whose result is unknown.
    pub(crate) fn unknown() -> HttpError {
        HttpError::new(ProblemKind::OutcomeUnknown, advice::REPEAT)
    }

    /// The failure for a change that did not start before the deadline.
    pub(crate) fn late() -> HttpError {
        HttpError::new(
            ProblemKind::DeadlinePassed,
            "The deadline passed before anything was proposed; nothing was taken. Retry with the \
             same key, with a longer Holdfast-Deadline-Ms if this happens often.",
        )
    }

    /// The failure for a read that did not complete before the deadline.
    pub(crate) fn late_read() -> HttpError {
        HttpError::new(ProblemKind::DeadlinePassed, "").for_read()
    }

    pub(crate) fn malformed(detail: impl Into<Cow<'static, str>>) -> HttpError {
        HttpError::new(ProblemKind::Malformed, detail)
    }

    /// Logs a reply that does not match its request, which is a bug, and returns a 500.
    pub(crate) fn unexpected(answer: &impl std::fmt::Debug) -> HttpError {
        crate::error!(?answer, "the reply does not match the request");
        HttpError::new(
            ProblemKind::Internal,
            "The node produced an unexpected reply, and the outcome is unknown. Retry with the \
             same key, and report this error.",
        )
    }

    /// Rewords the problem for a read, which has no key and takes no stock.
    pub(crate) fn for_read(mut self) -> HttpError {
        let problem = &mut self.problem;
        if problem.slug() == ProblemKind::OutcomeUnknown.slug() {
            // A read has no effect, so its outcome cannot be unknown.
            **problem = ProblemBody::new(ProblemKind::DeadlinePassed, "");
        }
        problem.detail = match ProblemKind::by_slug(problem.slug()) {
            Some(ProblemKind::ItemPaused) => {
                let reason = problem.reason.as_deref().unwrap_or_default();
                format!("{} Read it again later.", why_paused(reason)).into()
            }
            Some(ProblemKind::Overloaded) => {
                "The node is overloaded. Read it again after a pause.".into()
            }
            Some(ProblemKind::DeadlinePassed) => {
                "The deadline passed before the read completed. Read it again, with a longer \
                 Holdfast-Deadline-Ms if this happens often."
                    .into()
            }
            Some(_) | None => problem.detail.clone(),
        };
        problem.retry_same_key = false;
        self
    }

    /// Rewords the problem for a change that has no idempotency key.
    pub(crate) fn for_keyless_change(mut self) -> HttpError {
        let problem = &mut self.problem;
        if problem.retry_same_key {
            problem.retry_same_key = false;
            if problem.slug() == ProblemKind::OutcomeUnknown.slug() {
                problem.detail = "The change may have been applied, or may still be. Check the \
                                  current state before you send it again."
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

    /// Marks a problem as that of a line, with the members `line` and `item`.
    pub(crate) fn of_line(self, at: usize, item: &str) -> HttpError {
        self.of_element(("lines", "Line"), at, item)
    }

    /// As [`HttpError::of_line`] for an element of any list, given the list's name and a noun.
    pub(crate) fn of_element(mut self, (list, noun): (&str, &str), at: usize, item: &str) -> Self {
        let problem = &mut *self.problem;
        if problem.errors.is_empty() {
            // Every loser of a rush comes here, and `format!` would grow the text three times.
            let mut number = NumBuffer::new();
            let cause = &*problem.detail;
            let detail =
                [noun, " ", at.format_into(&mut number), " (`", item, "`): ", cause].concat();
            problem.detail = detail.into();
        } else {
            let mut errors = std::mem::take(&mut problem.errors);
            errors
                .iter_mut()
                .for_each(|error| error.field = format!("{list}.{at}.{}", error.field));
            *problem = validation(errors);
        }
        problem.line = Some(at);
        problem.item = Some(item.to_owned());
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

    /// Builds the response. A redirect reuses the path and query of `uri`.
    pub(crate) fn into_response(self, uri: &Uri) -> Response {
        let mut response = match &self.redirect_to {
            Some(address) => redirect(address, uri),
            None => problem_response(&self.problem),
        };
        self.origin.put(&mut response);
        let throttled = self.throttled.as_deref();
        access::problems::add_headers(&self.problem, throttled, response.headers_mut());
        if self.close {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

impl From<ProblemBody> for HttpError {
    fn from(problem: ProblemBody) -> HttpError {
        let problem = Box::new(problem);
        HttpError {
            problem,
            origin: Origin::default(),
            throttled: None,
            violations: None,
            obstacle: None,
            redirect_to: None,
            close: false,
        }
    }
}

impl From<FailedReply> for HttpError {
    fn from(FailedReply(reply): FailedReply) -> HttpError {
        match map_reply(*reply) {
            Ok((success, _)) => HttpError::unexpected(&success),
            Err(failure) => failure,
        }
    }
}

impl From<ItemError> for HttpError {
    fn from(error: ItemError) -> HttpError {
        match error {
            ItemError::Refused(why, origin) => HttpError::from(*why).with_origin(origin),
            ItemError::NotFound(origin) => origin.not_found("item"),
            ItemError::Unknown => HttpError::unknown(),
            ItemError::Command(reply) => reply.into(),
            ItemError::Read(reply) => HttpError::from(reply).for_read(),
            ItemError::Unexpected(reply) => HttpError::unexpected(&reply),
        }
    }
}

thread_local! {
    /// Many consecutive responses share one log position.
    static LAST_COMMIT: Memo<CommitPoint, HeaderValue> = const {
        Memo::new(|commit| {
            HeaderValue::try_from(commit.to_string()).expect("digits, dots and colons")
        })
    };
    /// A sold-out item produces the same problem for every request.
    static LAST_PROBLEM: Memo<ProblemBody, Bytes> = const {
        Memo::new(|problem| response::to_json(problem).into())
    };
}

/// Writes a problem as `application/problem+json`.
pub(crate) fn problem_response(problem: &ProblemBody) -> Response {
    // `not-admitted` differs for each buyer, so caching it would only add a copy.
    let body = match problem.mark {
        Some(_) => Body::from(response::to_json(problem)),
        None => Body::from(LAST_PROBLEM.with(|last| last.of(problem))),
    };
    let mut response = Response::new(body);
    *response.status_mut() =
        StatusCode::from_u16(problem.status).expect("the list of problems has HTTP statuses");
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, PROBLEM_JSON);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(seconds) = problem.retry_after_s() {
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

pub(crate) fn map_answer(reply: Reply) -> Result<(Answer, Origin), HttpError> {
    match map_reply(reply)? {
        (Success::Answer(answer), origin) => Ok((answer, origin)),
        (other, _) => Err(HttpError::unexpected(&other)),
    }
}

pub(crate) fn map_found(reply: Reply) -> Result<(Found, Origin), HttpError> {
    match map_reply(reply).map_err(HttpError::for_read)? {
        (Success::Found(found), origin) => Ok((found, origin)),
        (other, _) => Err(HttpError::unexpected(&other)),
    }
}

/// Splits a reply into success or failure.
pub(crate) fn map_reply(reply: Reply) -> Result<(Success, Origin), HttpError> {
    let origin = Origin::of(&reply);
    let problem = match reply.outcome {
        // A limit of the tenant does not depend on any position in the log.
        Outcome::Answered(Answer::Refused(Refusal::Throttled(over))) => return Err(over.into()),
        Outcome::Answered(Answer::Refused(refused)) => {
            return Err(HttpError::from(refused).with_origin(origin));
        }
        Outcome::Answered(answer) => return Ok((Success::Answer(answer), origin)),
        Outcome::Found(found) => return Ok((Success::Found(found), origin)),
        Outcome::InFlight => return Ok((Success::InFlight, origin)),
        Outcome::Paused(reason) => paused(reason.word()),
        Outcome::Overloaded => ProblemBody::new(
            ProblemKind::Overloaded,
            "The node is overloaded; nothing was taken. Retry with the same key after a pause.",
        ),
        Outcome::Late => return Err(HttpError::late().with_origin(origin)),
        Outcome::Unknown => ProblemBody::new(ProblemKind::OutcomeUnknown, advice::REPEAT),
        Outcome::NotServing(why) => ProblemBody::new(ProblemKind::NotServing, why),
        Outcome::Unsupported => ProblemBody::new(
            ProblemKind::NotImplemented,
            "This node is embedded through an interface that lacks the feature; nothing was done. \
             Ask a node that `holdfast serve` runs.",
        ),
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

pub(crate) fn not_found(what: &str) -> ProblemBody {
    let detail = format!("There is no such {what}, or it belongs to another tenant.");
    ProblemBody::new(ProblemKind::NotFound, detail)
}
