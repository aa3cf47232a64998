//! Receipt routes: look up the outcome of a placement by its key, or void the key.

use axum::http::StatusCode;
use axum::response::Response;
use holdfast_client::api::{self, ProblemKind, ReceiptState};
use holdfast_ledger::{
    Answer, Command, Found, HoldView, ItemName, KeyScope, OrderBook, Query, Receipt, RecordRefund,
    Void, unquoted,
};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;

use super::bodies::{HoldBody, ReceiptBody};
use super::keys::{self, KeyStatus};
use super::requests::VoidRequest;
use super::{HoldAction, classify};
use crate::http::openapi::parameter::{id, one_of, query, unicode_name};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::orders;
use crate::http::problem::{HttpError, Origin, Success, map_answer, map_reply};
use crate::http::request::fields::Fields;
use crate::http::request::{HttpCall, Parameters};
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::runtime::Instant;
use crate::shard::{Consistency, Hop, Reply, Request, Statement};

fn respond(
    call: &HttpCall,
    state: ReceiptState,
    hold: Option<Box<HoldView>>,
    origin: &Origin,
) -> Response {
    let detail = (state == ReceiptState::Voided).then_some(api::VOIDED_MEANS);
    let hold = hold.map(|hold| HoldBody::new(*hold, call.positions()));
    response::json(StatusCode::OK, &ReceiptBody { state, hold, detail }, origin)
}

fn scope_of(call: &HttpCall, parameters: &Parameters) -> Result<KeyScope, HttpError> {
    let tenant = call.tenant()?;
    let name = if !parameters.flag("order")? {
        ItemName { tenant: tenant.to_owned(), item: parameters.required_id("item")? }
    } else if parameters.text("item").or(parameters.text("region")).is_some() {
        return Err(HttpError::malformed("An order's key has no `item` and no `region`."));
    } else {
        parameters.required_id("buyer")?;
        OrderBook::of(tenant).owned()
    };
    Ok(KeyScope {
        name,
        region: parameters.id("region")?,
        buyer: parameters.id("buyer")?,
        key: call.id_in_path(2, "key")?,
    })
}

/// Looks a key up in both spellings.
async fn look_up(state: &HttpState, scope: KeyScope, hop: Hop, deadline: Instant) -> Reply {
    let other = keys::other_spelling(&scope);
    let consistency = Consistency::Linearizable;
    // Before schema version 4, a void of the quoted key alone does not stop the bare one.
    let least = if unquoted(&scope.key).is_some() { KeyStatus::Unused } else { KeyStatus::Voided };
    let statement = Statement::query(Query::Receipt(scope), None);
    let first = state.node.ask(Request { statement, deadline, consistency, hop }).await;
    let found = KeyStatus::of(&first);
    let Some(other) = other.filter(|_| matches!(found, KeyStatus::Unused | KeyStatus::Voided))
    else {
        return first;
    };
    let second = state.gateway.receipt(other, consistency, deadline).await;
    if KeyStatus::of(&second) > found.max(least) { second } else { first }
}

/// `GET /v1/receipts/{key}`: always linearizable.
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let known = ["item", "buyer", "region", "order"];
    let spaced = scope_of(call, &call.query(&known)?);
    let deadline = call.deadline()?;
    let reply = match call.literal_query(&known) {
        None => look_up(state, spaced?, call.hop(), deadline).await,
        Some(literal) => {
            let first = look_up(state, scope_of(call, &literal)?, Hop::Forward, deadline).await;
            match spaced.ok().filter(|_| KeyStatus::of(&first) < KeyStatus::InFlight) {
                None => first,
                Some(spaced) => {
                    let second = look_up(state, spaced, Hop::Forward, deadline).await;
                    std::cmp::max_by_key(first, second, KeyStatus::of)
                }
            }
        }
    };
    let (success, origin) = map_reply(reply).map_err(HttpError::for_read)?;
    let (state, hold) = match success {
        Success::InFlight => (ReceiptState::InFlight, None),
        Success::Found(Found::Receipt(receipt)) => match receipt {
            Receipt::Committed(hold) if hold.is_gathering() => (ReceiptState::InFlight, None),
            Receipt::Committed(hold) => (ReceiptState::Committed, Some(hold)),
            Receipt::Voided => (ReceiptState::Voided, None),
            Receipt::Unknown => (ReceiptState::NotFound, None),
        },
        // The tenant has had no order yet.
        Success::Found(Found::NotFound) if call.query(&known)?.flag("order")? => {
            (ReceiptState::NotFound, None)
        }
        Success::Found(Found::NotFound) => return Err(origin.not_found("item")),
        Success::Found(_) | Success::Answer(_) => return Err(HttpError::unexpected(&success)),
    };
    Ok(respond(call, state, hold, &origin))
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::read("holds", "Reads the outcome of a placement by its key")
        .with(query("item", unicode_name(), "The item. Required without `order`."))
        .with(query("order", one_of(&["true", "false"]), "True for the key of an order."))
        .with(query("buyer", unicode_name(), "The buyer that the placement named."))
        .with(query("region", id(), "The region that the placement named."))
        .returns::<ReceiptBody>(200, "The receipt.")
}

/// Reads a void. The caller finishes `fields`.
pub(crate) fn read_void(fields: &mut Fields<'_>, tenant: String, key: String) -> Option<Command> {
    let scope = void_scope(fields, tenant, key);
    let is_final = fields.flag("final");
    Some(Void { scope: scope? }.command(is_final))
}

fn void_scope(fields: &mut Fields<'_>, tenant: String, key: String) -> Option<KeyScope> {
    if fields.flag("order") {
        let name = OrderBook::of(&tenant).owned();
        let buyer = fields.required().id("buyer");
        return Some(KeyScope { name, region: None, buyer, key });
    }
    let item = fields.required().id("item");
    let buyer = fields.id("buyer");
    let region = fields.id("region");
    Some(KeyScope { name: ItemName { tenant, item: item? }, region, buyer, key })
}

/// `POST /v1/receipts/{key}/void`
pub(crate) async fn void(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.tenant()?.to_owned();
    let key = call.id_in_path(2, "key")?;
    let command = call.fields()?.parse(|fields| read_void(fields, tenant, key))?;
    let (mut answer, mut origin) = state.change(call, command.clone()).await?;
    if let Answer::Voided { replayed } = answer
        && let Some(reply) =
            keys::complete_void(state, &command, &origin, replayed, call.deadline()?).await?
    {
        (answer, origin) = map_answer(reply)?;
    }
    answer_ended(state, call, answer, origin).await
}

async fn answer_ended(
    state: &HttpState,
    call: &HttpCall,
    answer: Answer,
    origin: Origin,
) -> HandlerResult {
    state.gateway.settle_answer(&answer, call.deadline()?).await;
    let done = classify(HoldAction::Void, answer).map_err(|failure| failure.with_origin(origin))?;
    let state = if done.hold.is_some() { ReceiptState::Committed } else { ReceiptState::Voided };
    let mut response = respond(call, state, done.hold, &origin);
    response::mark_replayed(&mut response, done.replayed);
    Ok(response)
}

pub(crate) fn void_doc() -> RouteDoc {
    RouteDoc::change("holds", "Voids a placing key permanently")
        .body::<VoidRequest>(Required::True)
        .returns::<ReceiptBody>(200, "Voided, or the hold that the key had already made.")
        .or(&[ProblemKind::KeyReused])
}

/// The placement whose payment was refunded (`POST /v1/receipts/{key}/refund`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = RecordRefund)]
struct RefundRequest {
    /// The item. Required without `order`.
    item: Option<String>,
    /// True for the key of an order, which has a buyer, and neither item nor region.
    order: Option<bool>,
    /// The buyer that the placement named.
    buyer: Option<String>,
    /// The region that the placement named.
    region: Option<String>,
}

/// `POST /v1/receipts/{key}/refund`
pub(crate) async fn refund(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let key = call.id_in_path(2, "key")?;
    let deadline = call.deadline()?;
    let mut scope = call.fields()?.parse(|fields| void_scope(fields, tenant.to_owned(), key))?;
    if scope.name.stock_item().is_none() {
        orders::require_book(state, tenant, deadline).await?;
        let sale = Box::pin(state.gateway.separate_sale_of(&scope, deadline)).await;
        scope = sale.map_err(|_| HttpError::late_read())?.unwrap_or(scope);
    }
    let (answer, origin) =
        state.change(call, Command::RecordRefund(RecordRefund { scope })).await?;
    answer_ended(state, call, answer, origin).await
}

pub(crate) fn refund_doc() -> RouteDoc {
    RouteDoc::change("holds", "Ends a key whose refund a restore has lost, even in a paused book")
        .body::<RefundRequest>(Required::True)
        .returns::<ReceiptBody>(200, "Voided, or the key's hold: released, unless it was sold.")
        .or(&[ProblemKind::KeyReused])
}
