//! `holds:batch`: up to 1,000 independent operations, with one result each, in order.
//!
//! The whole batch fails only if its body is not a list of operations or is too long. An invalid
//! operation gets its own 400 or 422 and does not affect the others.

pub(super) mod bodies;
mod carts;
mod door;
mod grant_writer;
mod plain_parser;
mod rounds;

use std::collections::BTreeMap;
use std::vec;

use axum::body::Body;
use axum::http::StatusCode;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use holdfast_client::api::{BATCH_OPERATIONS_MAX, ProblemKind};
use holdfast_client::collect::CollectTree;
use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::{Answer, Command, NameRef, PlaceRef, format::codec};
use utoipa::openapi::Required;

use self::bodies::{BatchBody, ResultBody};
use self::grant_writer::GrantWriter;
use self::rounds::UnfoldingReplies;
use super::access::audit::AuditDetail;
use super::carts::order;
use super::holds::requests::BatchRequest;
use super::holds::shortage;
use super::holds::transitions::{Conclusion, Subject};
use super::holds::{
    HoldAction, HoldResult, PlaceFields, classify, keys, receipts, sales, transition_command,
    transitions,
};
use super::openapi::route_doc::RouteDoc;
use super::orders;
use super::problem::{HttpError, Origin, advice, map_answer, not_found};
use super::request::fields::Fields;
use super::request::json::Json;
use super::request::{HttpCall, explain};
use super::response::{self, HandlerResult};
use super::route::Route;
use super::state::HttpState;
use crate::access::{InFlightPermit, Priority};
use crate::raft::{PackedCommand, PackedPlaces, Packer, packed};
use crate::runtime::{self, Instant, time_between};
use crate::service::{StockRequest, needs_parts};
use crate::shard::{Consistency, Hop, Outcome, Reply, Request, Statement};

/// A longer response is streamed, which ends its connection. 1,000 usual carts of 32 lines fit.
const WHOLE_BYTES_MAX: usize = 16 << 20;
/// The size of a stream's further pieces. The thread serves nobody else while it writes one.
const PIECE_BYTES: usize = 1 << 20;

/// `POST /v1/holds:batch`
pub(crate) async fn run(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parsed = parse(state, call);
    let _in_flight = charge(state, call, parsed.as_ref().ok())?;
    let (batch, pass) = door::pass(state, call, parsed?).await?;
    let has_sale = !batch.is_plain && batch.parsed.iter().any(is_sale);
    let mut response = execute(state, call, batch).await?;
    if let Some(pass) = pass {
        pass.end(response.status());
    }
    if has_sale {
        response.extensions_mut().insert(AuditDetail("paid sales".to_owned()));
    }
    Ok(response)
}

fn is_sale(operation: &ParsedOperation) -> bool {
    matches!(operation, ParsedOperation::Cart(order) if order.cart.options.paid)
}

pub(crate) fn run_doc() -> RouteDoc {
    RouteDoc::new("holds", "Runs up to 1,000 independent operations")
        .body::<BatchRequest>(Required::True)
        .returns::<BatchBody>(200, "One result for each operation, in order.")
        .or(&[ProblemKind::BodyTimeout, ProblemKind::TooLarge, ProblemKind::Internal])
}

/// Counts a batch against its tenant's limits: one call for each operation, or one call if it has
/// no valid list of operations. Keep the permit until the operations are answered.
///
/// The whole cost is charged at once, after the body. Only the operations show whether the batch
/// may use the reserve, and a batch above the burst or the share passes only while its tenant is
/// idle, which a first call charged for the head would end.
pub(super) fn charge(
    state: &HttpState,
    call: &HttpCall,
    batch: Option<&ParsedBatch>,
) -> Result<Option<InFlightPermit>, HttpError> {
    let is_finish = |operation: &ParsedOperation| match operation {
        ParsedOperation::Other(action, ..) => {
            !matches!(action, HoldAction::Return | HoldAction::Ship | HoldAction::Change)
        }
        ParsedOperation::Place | ParsedOperation::Cart(_) | ParsedOperation::Invalid(_) => false,
    };
    let is_urgent = batch.is_some_and(|batch| batch.parsed.iter().all(is_finish));
    let calls = match batch {
        None => 1,
        Some(batch) => batch.parsed.len(),
    };
    state.charge(call, calls, if is_urgent { Priority::Urgent } else { Priority::Ordinary })
}

/// A request that is a list of operations.
pub(super) struct ParsedBatch {
    parsed: Vec<ParsedOperation>,
    places: PackedPlaces,
    /// Whether [`plain_parser`] read it. It then has only plain names and no quoted keys.
    is_plain: bool,
    deadline: Instant,
}

fn parse(state: &HttpState, call: &HttpCall) -> Result<ParsedBatch, HttpError> {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let deadline = call.deadline()?;
    if call.is_json()?
        && let Some(packer) = plain_parser::read(&call.body, tenant)
    {
        let parsed = std::iter::repeat_with(|| ParsedOperation::Place).take(packer.len()).collect();
        return Ok(ParsedBatch { parsed, places: packer.finish(), is_plain: true, deadline });
    }
    if call.body.trim_ascii_start().first() == Some(&b'[') {
        return Err(HttpError::invalid("body", "must be an object, as in {\"operations\": [...]}"));
    }
    let operations = call.fields()?.parse(|fields| fields.required().list("operations"))?;
    if operations.len() > BATCH_OPERATIONS_MAX {
        let detail = format!(
            "The batch has {} operations; the limit is {BATCH_OPERATIONS_MAX}. Split it.",
            operations.len()
        );
        return Err(HttpError::new(ProblemKind::TooLarge, detail));
    }
    let (mut parsed, packer) = read_all(operations, tenant);
    for operation in &mut parsed {
        if is_sale(operation)
            && let Err(failure) = call.require(Route::RecordSale.permission())
        {
            *operation = ParsedOperation::Invalid(Box::new(failure));
        } else if let ParsedOperation::Other(_, command, subject) = operation
            && let Err(failure) =
                orders::change::admit(state, call, command, subject.as_deref_mut())
        {
            *operation = ParsedOperation::Invalid(Box::new(failure));
        }
    }
    Ok(ParsedBatch { parsed, places: packer.finish(), is_plain: false, deadline })
}

/// Parses every operation and packs the placements.
pub(super) fn read_all(operations: Vec<Json<'_>>, tenant: &str) -> (Vec<ParsedOperation>, Packer) {
    let mut packer = Packer::default();
    let parsed = operations.into_iter().map(|operation| {
        read(operation, tenant, &mut packer)
            .unwrap_or_else(|failure| ParsedOperation::Invalid(Box::new(failure)))
    });
    (parsed.collect(), packer)
}

/// Submits the operations and writes the results.
async fn execute(state: &HttpState, call: &HttpCall, batch: ParsedBatch) -> HandlerResult {
    let ParsedBatch { parsed, places, is_plain, deadline } = batch;
    state.counts.batch(is_plain);
    let mut next = places.iter();
    let mut requests = Vec::with_capacity(parsed.len());
    let mut pending = Vec::with_capacity(parsed.len());
    let mut voids = Vec::new();
    let mut orders = Vec::new();
    for operation in parsed {
        let (command, result) = match operation {
            ParsedOperation::Place => {
                let place = next.next().expect("one was packed for each place");
                (PackedCommand::Place(place), PendingResult::Place)
            }
            ParsedOperation::Other(action, command, subject) => {
                if action == HoldAction::Void {
                    voids.push((requests.len(), Command::clone(&command)));
                }
                (packed(*command), PendingResult::Other(action, subject))
            }
            ParsedOperation::Cart(order) => {
                orders.push((pending.len(), *order));
                pending.push(PendingResult::Cart { was_sent: false, folded: None, result: None });
                continue;
            }
            ParsedOperation::Invalid(failure) => {
                pending.push(PendingResult::Invalid(failure));
                continue;
            }
        };
        let statement = Statement::Command(command);
        let consistency = Consistency::Leader;
        requests.push(Request { statement, deadline, consistency, hop: Hop::Forward });
        pending.push(result);
    }
    let mut failed = if is_plain { Failed::new() } else { prepare(state, &mut requests).await };
    let (mut replies, folded) = rounds::send(state, requests, &pending, &failed).await?;
    complete_voids(state, voids, &mut replies, &mut failed, deadline).await;
    if !is_plain {
        failed.extend(Box::pin(carts::complete_all(state, &pending, &mut replies, deadline)).await);
    }
    if !failed.is_empty() {
        let sent = pending.iter_mut().filter(|one| one.has_reply());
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
    if !orders.is_empty() || replies.iter().any(needs_parts) {
        Box::pin(carts::place_all(state, orders, (&places, &replies), &mut pending, deadline))
            .await;
    }
    let deadline = shortage::review_deadline(deadline);
    let pending = pending.into_iter();
    let replies = UnfoldingReplies::new(replies, folded);
    let mut rest = UnwrittenResults { pending, replies, places: places.clone(), written: (0, 0) };
    let body = results(state, &mut rest, call, deadline).await;
    if rest.pending.len() == 0 {
        return Ok(response::json_bytes(StatusCode::OK, body, &Origin::default()));
    }
    let state = state.this.upgrade().expect("the request holds the state");
    let start = (state, call.clone(), rest, time_between(runtime::now(), deadline));
    let pieces = stream::unfold(start, |(state, call, mut rest, left)| async move {
        runtime::yield_now().await;
        // A slow reader must not use up the time for lookups.
        let deadline = (rest.pending.len() > 0).then(|| runtime::now() + left)?;
        let piece = results(&state, &mut rest, &call, deadline).await;
        Some((piece, (state, call, rest, time_between(runtime::now(), deadline))))
    });
    let pieces = stream::iter([body]).chain(pieces).map(Ok::<_, !>);
    Ok(response::stream(Body::from_stream(pieces), "application/json"))
}

/// Failures that replace replies, by the index of their request.
type Failed = BTreeMap<usize, HttpError>;

/// Runs [`HttpState::prepare`] for the requests that need it, and removes the ones that fail.
async fn prepare(state: &HttpState, requests: &mut Vec<Request>) -> Failed {
    let mut work = Vec::new();
    for (at, Request { statement, deadline, .. }) in requests.iter_mut().enumerate() {
        if let Statement::Command(command) = statement
            && !state.is_prepared(command)
        {
            work.push(async move { Some((at, state.prepare(command, *deadline).await.err()?)) });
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
    state: &HttpState,
    voids: Vec<(usize, Command)>,
    replies: &mut [Reply],
    failed: &mut Failed,
    deadline: Instant,
) {
    let mut work = Vec::new();
    for (at, void) in voids {
        if let Outcome::Answered(Answer::Voided { replayed }) = replies[at].outcome {
            let origin = Origin::of(&replies[at]);
            work.push(async move {
                (at, keys::complete_void(state, &void, &origin, replayed, deadline).await)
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

pub(super) enum ParsedOperation {
    /// A placement; its data is in the packer.
    Place,
    /// An order, a placement with `lines`, or a paid sale.
    Cart(Box<CartOrder>),
    Other(HoldAction, Box<Command>, Option<Box<Subject>>),
    Invalid(Box<HttpError>),
}

/// The state that is needed to write an operation's result.
enum PendingResult {
    Place,
    Other(HoldAction, Option<Box<Subject>>),
    /// The failure replaces the reply.
    Failed(HoldAction, Box<HttpError>),
    /// A cart, with its result once it is placed. One on a bundle was first sent without lines.
    Cart {
        was_sent: bool,
        /// The encoded answer with its lines attached, if the result lacks them.
        folded: Option<Box<[u8]>>,
        result: Option<Box<(HoldAction, Result<Conclusion, HttpError>)>>,
    },
    Invalid(Box<HttpError>),
}

impl PendingResult {
    fn has_reply(&self) -> bool {
        !matches!(self, PendingResult::Invalid(_) | PendingResult::Cart { was_sent: false, .. })
    }

    /// Returns whether the operation's data is in the packer.
    fn is_packed(&self) -> bool {
        matches!(self, PendingResult::Place | PendingResult::Failed(HoldAction::Place, _))
            || matches!(self, PendingResult::Cart { was_sent: true, .. })
    }
}

/// The operations that have run, and whose results are still to be written.
struct UnwrittenResults {
    pending: vec::IntoIter<PendingResult>,
    replies: UnfoldingReplies,
    places: PackedPlaces,
    /// The numbers of results and of placements in earlier pieces.
    written: (usize, usize),
}

/// Writes the next piece of a [`bodies::BatchBody`].
async fn results(
    state: &HttpState,
    UnwrittenResults { pending, replies, places, written }: &mut UnwrittenResults,
    call: &HttpCall,
    deadline: Instant,
) -> Vec<u8> {
    /// The approximate size of a serialised grant.
    const GRANT_BYTES: usize = 384;
    const USUAL_LINES: usize = 3;
    let carts = pending.as_slice().iter().filter(|it| matches!(it, PendingResult::Cart { .. }));
    let holds = pending.len() + carts.count() * USUAL_LINES;
    let mut out = Vec::with_capacity(holds.saturating_mul(GRANT_BYTES).saturating_add(32));
    let positions = call.positions();
    let mut grants = GrantWriter::new(positions);
    let mut places = places.borrowed().skip(written.1);
    let mut sent = explain::BatchExplainer::of(&call.body);
    let (start, bytes_max) =
        if written.0 == 0 { ("{\"results\":[", WHOLE_BYTES_MAX) } else { ("", PIECE_BYTES) };
    out.extend_from_slice(start.as_bytes());
    while out.len() < bytes_max
        && let Some(pending) = pending.next()
    {
        let at = written.0;
        *written = (at + 1, written.1 + usize::from(pending.is_packed()));
        if at > 0 {
            out.push(b',');
        }
        let mut reply = || replies.next().expect("one reply for each request, counted");
        let mut lines = None;
        let result = match pending {
            PendingResult::Place => {
                let reply = reply();
                let place = places.next().expect("one was packed for each place");
                if let Outcome::Answered(Answer::Placed(placed)) = &reply.outcome {
                    grants.write(place, placed, reply.commit.as_deref(), &mut out);
                    continue;
                }
                placement_result(state, place, reply, deadline).await
            }
            PendingResult::Other(action, subject) => {
                let subject = subject.as_deref();
                let decided =
                    transitions::conclude(state, action, subject, reply(), deadline).await;
                let decided = decided.map(|done| {
                    lines = done
                        .lines
                        .filter(|_| matches!(action, HoldAction::Change | HoldAction::Ship));
                    (done.answer, done.origin)
                });
                result_of(action, decided).map(|(mut done, origin)| {
                    done.leaves_lines = subject.is_some_and(|it| it.leaves_lines(&done));
                    (done, origin)
                })
            }
            PendingResult::Failed(action, failure) => {
                reply();
                if action == HoldAction::Place {
                    places.next();
                }
                Err(advised(action, *failure))
            }
            PendingResult::Cart { was_sent, folded, result } => {
                if was_sent {
                    reply();
                    places.next();
                }
                let (action, result) = *result.expect("every cart was placed");
                let decided = result.map(|done| {
                    lines = done.lines;
                    let whole = folded.map(|it| codec::decode(&it).expect("this node encoded it"));
                    if let Some(Answer::Hold { hold, .. }) = &whole {
                        lines = hold.attached_lines();
                    }
                    (whole.unwrap_or(done.answer), done.origin)
                });
                result_of(action, decided)
            }
            PendingResult::Invalid(failure) => Err(*failure),
        };
        let result = match result {
            Ok((done, origin)) => {
                if grants.write_cart(&done, origin.commit, &mut out) {
                    continue;
                }
                ResultBody::done(done, lines, origin, positions)
            }
            Err(mut failure) => {
                sent.complete(&mut failure, at);
                ResultBody::failed(failure, positions)
            }
        };
        serde_json::to_writer(&mut out, &result).expect("our own types serialise");
    }
    out.extend_from_slice(if pending.len() == 0 { b"]}" } else { b"" });
    out
}

/// Parses one operation. A placement goes straight into the packer.
fn read(json: Json<'_>, tenant: &str, packer: &mut Packer) -> Result<ParsedOperation, HttpError> {
    let mut fields = Fields::of(json, "operation")?;
    let op = fields.text("op", 16);
    let action = match op.as_deref() {
        Some("place" | "order") => HoldAction::Place,
        Some("extend") => HoldAction::Extend,
        Some("confirm") => HoldAction::Confirm,
        Some("release") => HoldAction::Release,
        Some("return") => HoldAction::Return,
        Some("ship") => HoldAction::Ship,
        Some("change") => HoldAction::Change,
        Some("sale") => HoldAction::Sale,
        Some("void") => HoldAction::Void,
        Some(_) | None => {
            let rule = "must be place, extend, confirm, release, return, ship, change, sale, \
                        order or void";
            return Err(HttpError::invalid("op", rule));
        }
    };
    let has_key = fields.has("key") || !action.has_key();
    let key = fields.id_text("key").unwrap_or_default();
    let is_paid_order = action == HoldAction::Sale && fields.flag("order");
    if op.as_deref() == Some("order") || is_paid_order {
        let order = orders::read(&mut fields, tenant, &key)?;
        let order = if is_paid_order { order.map(sales::paid) } else { order };
        return Ok(ParsedOperation::Cart(Box::new(order::checked(finish(
            fields, has_key, order,
        )?)?)));
    }
    if matches!(action, HoldAction::Place | HoldAction::Sale) {
        let item = fields.required().id_text("item").unwrap_or_default();
        if action == HoldAction::Sale {
            let order = sales::read(&mut fields, NameRef { tenant, item: &item }, &key)?;
            let order = order::checked(finish(fields, has_key, order)?)?;
            return Ok(ParsedOperation::Cart(Box::new(order)));
        }
        if let Some(lines) = fields.list("lines").filter(|lines| !lines.is_empty()) {
            let order = order::read(&mut fields, lines, NameRef { tenant, item: &item }, &key)?;
            let order = order::checked(finish(fields, has_key, order)?)?;
            return Ok(ParsedOperation::Cart(Box::new(order)));
        }
        let placement = PlaceFields::read(&mut fields);
        let placement = finish(fields, has_key, placement)?;
        let place = placement.of(NameRef { tenant, item: &item }, &key);
        packer.add(place);
        return Ok(ParsedOperation::Place);
    }
    let tenant = tenant.to_owned();
    let key = key.into_owned();
    let command = if action == HoldAction::Void {
        receipts::read_void(&mut fields, tenant, key)
    } else if let Some(Ok(hold)) = fields.required().text("hold", 256).map(|text| text.parse()) {
        Some(transition_command(action, &mut fields, hold, tenant, key))
    } else if fields.is_valid() && has_key {
        // A malformed hold id is a 404, as it is in the path of a single request.
        return Err(not_found("hold").into());
    } else {
        // The transition's own fields were not read, and may well be valid.
        fields.ignore_unread();
        None
    };
    let subject = command.as_ref().and_then(Subject::of);
    Ok(ParsedOperation::Other(action, Box::new(finish(fields, has_key, command)?), subject))
}

/// Ends the reading of an operation. If only the key is missing, that has its own problem type.
fn finish<T>(mut fields: Fields<'_>, has_key: bool, value: Option<T>) -> Result<T, HttpError> {
    if !has_key {
        fields.reject_unread();
        if fields.is_valid() {
            let detail = "The operation needs `key`: a fresh one for each decision, and the same \
                          one on every retry.";
            return Err(HttpError::new(ProblemKind::KeyMissing, detail));
        }
        fields.reject("key", "is required");
    }
    fields.finish_with(value)
}

/// Returns the result of a placement, after checking whether a refused one can ever succeed.
async fn placement_result(
    state: &HttpState,
    place: PlaceRef<'_>,
    mut reply: Reply,
    deadline: Instant,
) -> Result<(HoldResult, Origin), HttpError> {
    state.gateway.review_predecessor(place, &mut reply, deadline).await;
    let mut decided = map_answer(reply);
    if let Err(failure) = &mut decided {
        let request = StockRequest::Place(place);
        if shortage::needs_review(state, request, failure) {
            shortage::review(state, request, failure, deadline).await;
        }
    }
    result_of(HoldAction::Place, decided)
}

fn result_of(
    action: HoldAction,
    decided: Result<(Answer, Origin), HttpError>,
) -> Result<(HoldResult, Origin), HttpError> {
    let classified = decided.and_then(|(answer, origin)| {
        Ok((classify(action, answer).map_err(|failure| failure.with_origin(origin))?, origin))
    });
    classified.map_err(|failure| advised(action, failure))
}

fn advised(action: HoldAction, failure: HttpError) -> HttpError {
    let mut failure = if action.has_key() { failure } else { failure.for_keyless_change() };
    advice::advise(&mut failure.problem, action);
    failure
}
