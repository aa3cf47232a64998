//! `holds:batch`: up to 1,000 operations, each a decision of its own, answered densely in order.
//!
//! A batch as a whole fails only when its body is not a list of operations, or too long. An
//! operation that breaks a rule is answered 400 or 422 in its place, and the others go on.

pub(super) mod grant_writer;
pub(super) mod plain_parser;

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::Response;
use futures_util::future::join_all;

use self::grant_writer::GrantWriter;
use super::front::Front;
use super::holds::shortage::{self, StockRequest};
use super::holds::{HoldAction, PlaceFields, classify, keys, receipts, transition_command};
use super::problem::{HttpError, Origin, Success, advice, map_reply, not_found, validation};
use super::request::fields::{Fields, Violations};
use super::request::json::Json;
use super::request::{HttpCall, explain};
use super::response;
use super::response::bodies::WithHold;
use crate::api::{BATCH_OPERATIONS_MAX, OperationResult, Problem, ProblemKind};
use crate::collect::CollectTree;
use crate::ledger::{Answer, Command, Confirm, KeyScope, NameRef, Void};
use crate::raft::{PackedCommand, PackedPlaces, Packer, packed};
use crate::runtime::Instant;
use crate::shard::{Consistency, Hop, Outcome, Question, Reply, Request};

/// `POST /v1/holds:batch`
pub(crate) async fn run(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let deadline = call.deadline()?;
    if call.is_json()?
        && let Some(packer) = plain_parser::read(&call.body, tenant)
    {
        let parsed = std::iter::repeat_with(|| ParsedOperation::Place).take(packer.len()).collect();
        return answer(front, call, parsed, packer, true, deadline).await;
    }
    let mut broken = Violations::default();
    if call.body.trim_ascii_start().first() == Some(&b'[') {
        broken.add("body", "must be an object, as in {\"operations\": [...]}");
        return Err(validation(broken.0).into());
    }
    let mut fields = call.fields(false)?;
    let operations = fields.list("operations", &mut broken);
    let operations = fields.require("operations", operations, &mut broken);
    fields.end(&mut broken);
    let operations = crate::http::holds::validated(operations, broken)?;
    if operations.len() > BATCH_OPERATIONS_MAX {
        let words = format!(
            "The batch has {} operations, at most {BATCH_OPERATIONS_MAX} are taken. Send several.",
            operations.len()
        );
        return Err(HttpError::new(ProblemKind::TooLarge, words));
    }
    let (parsed, packer) = read_all(operations, tenant);
    answer(front, call, parsed, packer, false, deadline).await
}

/// Reads operations one by one: what each is, and the placements among them.
pub(super) fn read_all(operations: Vec<Json<'_>>, tenant: &str) -> (Vec<ParsedOperation>, Packer) {
    let mut packer = Packer::default();
    let parsed = operations.into_iter().map(|operation| {
        read(operation, tenant, &mut packer).unwrap_or_else(ParsedOperation::Broken)
    });
    (parsed.collect(), packer)
}

/// Asks what was read, and writes the results. A plain batch has plain names and no quoted keys.
async fn answer(
    front: &Front,
    call: &HttpCall,
    parsed: Vec<ParsedOperation>,
    packer: Packer,
    is_plain: bool,
    deadline: Instant,
) -> Result<Response, HttpError> {
    let places = packer.finish();
    let mut next = places.iter();
    let (mut requests, mut pending) =
        (Vec::with_capacity(parsed.len()), Vec::with_capacity(parsed.len()));
    let mut voids = Vec::new();
    for slot in parsed {
        let (command, what) = match slot {
            ParsedOperation::Place => {
                let place = next.next().expect("one was packed for each place");
                (PackedCommand::Place(place), PendingResult::Place)
            }
            ParsedOperation::Other(action, command) => {
                if let Command::Void(void) = &*command {
                    voids.push((requests.len(), void.scope.clone()));
                }
                let pending = PendingResult::Other(action, shortage::reacquire_of(&command));
                (packed(*command), pending)
            }
            ParsedOperation::Broken(problem) => {
                pending.push(PendingResult::Broken(problem));
                continue;
            }
        };
        let question = Question::Command(command);
        let consistency = Consistency::Leader;
        requests.push(Request { question, deadline, consistency, hop: Hop::Forward });
        pending.push(what);
    }
    let mut failed = if is_plain { Failed::new() } else { prepare(front, &mut requests).await };
    let count = requests.len();
    let mut replies: Vec<Reply> =
        if requests.is_empty() { Vec::new() } else { front.node.ask_many(requests).await };
    if replies.len() != count {
        return Err(HttpError::unexpected(&replies.len()));
    }
    // Placeholders keep the indexes of the other replies.
    for at in failed.keys() {
        replies.insert(*at, Reply { outcome: Outcome::Late, commit: None, leader: None });
    }
    complete_voids(front, voids, &mut replies, &mut failed, deadline).await;
    if !failed.is_empty() {
        let sent = pending.iter_mut().filter(|one| !matches!(one, PendingResult::Broken(_)));
        for (at, one) in sent.enumerate() {
            if let Some(failure) = failed.remove(&at) {
                let action = if let PendingResult::Other(action, _) = one {
                    *action
                } else {
                    HoldAction::Place
                };
                *one = PendingResult::Failed(action, Box::new(failure));
            }
        }
    }
    let body =
        results(front, pending, &places, replies, &call.body, shortage::review_deadline(deadline))
            .await;
    Ok(response::json_bytes(StatusCode::OK, body, &Origin::default()))
}

/// Failures that replace replies, by the index of their request.
type Failed = BTreeMap<usize, HttpError>;

/// Runs [`keys::prepare`] for the requests that need it, and removes the ones that fail.
async fn prepare(front: &Front, requests: &mut Vec<Request>) -> Failed {
    let mut work = Vec::new();
    for (at, Request { question, deadline, .. }) in requests.iter_mut().enumerate() {
        if let Question::Command(command) = question
            && !keys::is_ready(front, command)
        {
            work.push(
                async move { Some((at, keys::prepare(front, command, *deadline).await.err()?)) },
            );
        }
    }
    let failed: Failed = join_all(work).await.into_iter().flatten().collect_tree();
    for at in failed.keys().rev() {
        requests.remove(*at);
    }
    failed
}

/// Runs [`keys::complete_void`] for each void that found no hold.
async fn complete_voids(
    front: &Front,
    voids: Vec<(usize, KeyScope)>,
    replies: &mut [Reply],
    failed: &mut Failed,
    deadline: Instant,
) {
    let mut work = Vec::new();
    for (at, scope) in voids {
        if let Outcome::Answered(Answer::Voided { replayed }) = replies[at].outcome {
            let origin = Origin::of(&replies[at]);
            work.push(async move {
                (at, keys::complete_void(front, &scope, &origin, replayed, deadline).await)
            });
        }
    }
    for (at, completed) in join_all(work).await {
        match completed {
            Ok(None) => {}
            Ok(Some(reply)) => replies[at] = reply,
            Err(failure) => drop(failed.insert(at, failure)),
        }
    }
}

/// What an operation was read as.
pub(super) enum ParsedOperation {
    /// A placement, which was packed.
    Place,
    Other(HoldAction, Box<Command>),
    Broken(Box<Problem>),
}

/// What is answered in an operation's place.
enum PendingResult {
    Place,
    /// Carries the command if it may take stock again.
    Other(HoldAction, Option<Box<Confirm>>),
    /// The failure replaces the reply.
    Failed(HoldAction, Box<HttpError>),
    Broken(Box<Problem>),
}

/// Writes [`crate::api::BatchResults`].
async fn results(
    front: &Front,
    pending: Vec<PendingResult>,
    places: &PackedPlaces,
    replies: Vec<Reply>,
    body: &[u8],
    deadline: Instant,
) -> Vec<u8> {
    /// About what a grant takes.
    const GRANT_BYTES: usize = 384;
    let mut out = Vec::with_capacity(pending.len().saturating_mul(GRANT_BYTES).saturating_add(32));
    let (mut grants, mut replies) = (GrantWriter::default(), replies.into_iter());
    let mut places = places.asked();
    let mut sent = explain::BatchExplainer::of(body);
    out.extend_from_slice(b"{\"results\":[");
    for (at, pending) in pending.into_iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        let mut reply = || replies.next().expect("one reply for each question, counted");
        let mut result = match pending {
            PendingResult::Place => {
                let reply = reply();
                let place = places.next().expect("one was packed for each place");
                if let Outcome::Answered(Answer::Placed(placed)) = &reply.outcome {
                    grants.write(place, placed, reply.commit.as_deref(), &mut out);
                    continue;
                }
                reviewed_result(
                    front,
                    HoldAction::Place,
                    Some(StockRequest::Place(place)),
                    reply,
                    deadline,
                )
                .await
            }
            PendingResult::Other(action, reacquire) => {
                let request = reacquire.as_deref().map(StockRequest::Reacquire);
                reviewed_result(front, action, request, reply(), deadline).await
            }
            PendingResult::Failed(action, failure) => {
                reply();
                if action == HoldAction::Place {
                    places.next();
                }
                failed(action, *failure)
            }
            PendingResult::Broken(problem) => refused(problem, None),
        };
        if let Some(problem) = &mut result.body.problem {
            sent.complete(problem, at);
        }
        serde_json::to_writer(&mut out, &result).expect("our own types serialise");
    }
    out.extend_from_slice(b"]}");
    out
}

/// Reads one operation; a placement is packed at once, where it stands.
fn read(
    operation: Json<'_>,
    tenant: &str,
    packer: &mut Packer,
) -> Result<ParsedOperation, Box<Problem>> {
    let mut broken = Violations::default();
    let Some(mut fields) = Fields::of(operation, String::new(), &mut broken) else {
        broken.0.clear();
        broken.add("operation", "must be an object");
        return Err(Box::new(validation(broken.0)));
    };
    let action = match fields.text("op", 16, &mut broken).as_deref() {
        Some("place") => HoldAction::Place,
        Some("extend") => HoldAction::Extend,
        Some("confirm") => HoldAction::Confirm,
        Some("release") => HoldAction::Release,
        Some("return") => HoldAction::Return,
        Some("void") => HoldAction::Void,
        Some(_) | None => {
            broken.0.clear();
            broken.add("op", "must be place, extend, confirm, release, return or void");
            return Err(Box::new(validation(broken.0)));
        }
    };
    let keyless = !fields.has("key");
    let key = fields.id_text("key", &mut broken).unwrap_or_default();
    if action == HoldAction::Place {
        let item = fields.id_text("item", &mut broken);
        let item = fields.require("item", item, &mut broken).unwrap_or_default();
        let placement = PlaceFields::read(&mut fields, &mut broken);
        fields.end(&mut broken);
        let placement = whole(placement, keyless, broken)?;
        packer.add(placement.of(NameRef { tenant, item: &item }, &key));
        return Ok(ParsedOperation::Place);
    }
    let (tenant, key) = (tenant.to_owned(), key.into_owned());
    let command = match action {
        HoldAction::Void => receipts::void_scope(&mut fields, tenant, key, &mut broken)
            .map(|scope| Command::Void(Void { scope })),
        HoldAction::Place
        | HoldAction::Extend
        | HoldAction::Confirm
        | HoldAction::Release
        | HoldAction::Return => {
            // A text that is no hold id names no hold, as in the path of the single call.
            let text = fields.text("hold", 256, &mut broken);
            let text = fields.require("hold", text, &mut broken);
            match text.map(|text| text.parse()) {
                Some(Ok(hold)) => {
                    Some(transition_command(action, &mut fields, hold, tenant, key, &mut broken))
                }
                Some(Err(_)) if broken.0.is_empty() && !keyless => {
                    return Err(Box::new(not_found("hold")));
                }
                Some(Err(_)) | None => None,
            }
        }
    };
    // A transition without its hold was not read to its end: what is left is not known to be wrong.
    if command.is_some() || action == HoldAction::Void {
        fields.end(&mut broken);
    }
    Ok(ParsedOperation::Other(action, Box::new(whole(command, keyless, broken)?)))
}

/// Passes what was read of an operation when it has its key and no rule was broken.
fn whole<T>(read: Option<T>, keyless: bool, mut broken: Violations) -> Result<T, Box<Problem>> {
    if keyless && broken.0.is_empty() {
        return Err(Box::new(keyless_operation()));
    }
    if keyless {
        broken.add("key", "is required");
    }
    match read {
        Some(read) if broken.0.is_empty() => Ok(read),
        Some(_) | None => Err(Box::new(validation(broken.0))),
    }
}

fn keyless_operation() -> Problem {
    Problem::new(
        ProblemKind::KeyMissing,
        "The operation needs `key`: a fresh one for each decision, the same one on every retry of \
         it.",
    )
}

/// As [`result_of`], and checks whether a request that lacked stock can ever succeed.
async fn reviewed_result(
    front: &Front,
    action: HoldAction,
    request: Option<StockRequest<'_>>,
    reply: Reply,
    deadline: Instant,
) -> WithHold<OperationResult> {
    let commit = Origin::of(&reply).commit;
    let mut result = result_of(action, reply);
    if let (Some(request), Some(problem)) = (request, &mut result.body.problem)
        && shortage::needs_review(request, problem)
    {
        shortage::review(front, request, problem, commit, deadline).await;
    }
    result
}

fn result_of(action: HoldAction, reply: Reply) -> WithHold<OperationResult> {
    let origin = Origin::of(&reply);
    match map_reply(reply) {
        Ok((Success::Answer(answer), _)) => match classify(action, answer) {
            Ok(done) => {
                let result = OperationResult {
                    status: done.status.as_u16(),
                    hold: None,
                    problem: None,
                    commit: origin.commit.map(|commit| commit.to_string()),
                    replayed: done.replayed,
                };
                WithHold::new(result, done.hold)
            }
            Err(problem) => refused(problem, Some(origin)),
        },
        Ok((other @ (Success::Found(_) | Success::InFlight), _)) => {
            refused(HttpError::unexpected(&other).problem, Some(origin))
        }
        Err(failure) => failed(action, failure),
    }
}

fn failed(action: HoldAction, mut failure: HttpError) -> WithHold<OperationResult> {
    advice::advise(&mut failure.problem, action);
    refused(failure.problem, Some(failure.origin))
}

fn refused(problem: Box<Problem>, origin: Option<Origin>) -> WithHold<OperationResult> {
    let result = OperationResult {
        status: problem.status,
        hold: None,
        problem: Some(problem),
        commit: origin.and_then(|s| s.commit).map(|commit| commit.to_string()),
        replayed: false,
    };
    WithHold::new(result, None)
}
