//! Receipts by key: what became of an attempt, and giving up on one for good.

use axum::http::StatusCode;
use axum::response::Response;
use serde::Serialize;

use super::keys::{self, KeyStatus};
use super::{HoldAction, classify, validated};
use crate::api::{self, ReceiptState};
use crate::http::front::Front;
use crate::http::problem::{HttpError, Origin, Success, map_reply, not_found};
use crate::http::request::fields::{Fields, Violations};
use crate::http::request::{HttpCall, Parameters};
use crate::http::response;
use crate::http::response::bodies::WithHold;
use crate::ledger::{Answer, Command, Found, ItemName, KeyScope, Query, Receipt, Void, unquoted};
use crate::runtime::Instant;
use crate::shard::{Consistency, Hop, Question, Reply, Request};

/// A receipt, with the limits of a void if the key is void.
#[derive(Serialize)]
struct ReceiptBody {
    #[serde(flatten)]
    receipt: WithHold<api::Receipt>,
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<&'static str>,
}

impl From<WithHold<api::Receipt>> for ReceiptBody {
    fn from(receipt: WithHold<api::Receipt>) -> ReceiptBody {
        let detail = (receipt.body.state == ReceiptState::Voided).then_some(api::VOIDED_MEANS);
        ReceiptBody { receipt, detail }
    }
}

fn scope_of(call: &HttpCall, parameters: &Parameters) -> Result<KeyScope, HttpError> {
    Ok(KeyScope {
        name: ItemName { tenant: call.tenant()?.to_owned(), item: parameters.required_id("item")? },
        region: parameters.id("region")?,
        buyer: parameters.id("buyer")?,
        key: call.id_in_path(2, "key")?,
    })
}

/// Looks a key up in both spellings.
async fn look_up(front: &Front, scope: KeyScope, hop: Hop, deadline: Instant) -> Reply {
    let (other, consistency) = (keys::other_spelling(&scope), Consistency::Linearizable);
    // Before schema version 4, a void of the quoted key alone does not stop the bare one.
    let least = if unquoted(&scope.key).is_some() { KeyStatus::Unused } else { KeyStatus::Voided };
    let question = Question::query(Query::Receipt(scope), None);
    let first = front.node.ask(Request { question, deadline, consistency, hop }).await;
    let found = KeyStatus::of(&first);
    let Some(other) = other.filter(|_| matches!(found, KeyStatus::Unused | KeyStatus::Voided))
    else {
        return first;
    };
    let second = keys::look_up(front, other, consistency, deadline).await;
    if KeyStatus::of(&second) > found.max(least) { second } else { first }
}

/// `GET /v1/receipts/{key}`: by a read index.
pub(crate) async fn read(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    let known = ["item", "buyer", "region"];
    let (spaced, deadline) = (scope_of(call, &call.query(&known)?), call.deadline()?);
    let reply = match call.literal_query(&known) {
        None => look_up(front, spaced?, call.hop(), deadline).await,
        Some(literal) => {
            let first = look_up(front, scope_of(call, &literal)?, Hop::Forward, deadline).await;
            match spaced.ok().filter(|_| KeyStatus::of(&first) < KeyStatus::InFlight) {
                None => first,
                Some(spaced) => {
                    let second = look_up(front, spaced, Hop::Forward, deadline).await;
                    std::cmp::max_by_key(first, second, KeyStatus::of)
                }
            }
        }
    };
    let (state, hold, origin) = match map_reply(reply).map_err(HttpError::for_read)? {
        (Success::InFlight, origin) => (ReceiptState::InFlight, None, origin),
        (Success::Found(Found::Receipt(receipt)), origin) => match receipt {
            Receipt::Committed(hold) => (ReceiptState::Committed, Some(hold), origin),
            Receipt::Voided => (ReceiptState::Voided, None, origin),
            Receipt::Unknown => (ReceiptState::NotFound, None, origin),
        },
        (Success::Found(Found::NotFound), origin) => {
            return Err(HttpError::from(not_found("item")).with_origin(origin));
        }
        (other, _) => return Err(HttpError::unexpected(&other)),
    };
    let receipt = WithHold::new(api::Receipt { state, hold: None }, hold);
    Ok(response::json(StatusCode::OK, &ReceiptBody::from(receipt), &origin))
}

/// Reads the fields that name a key's scope; the caller ends them.
pub(crate) fn void_scope(
    fields: &mut Fields<'_>,
    tenant: String,
    key: String,
    broken: &mut Violations,
) -> Option<KeyScope> {
    let item = fields.id("item", broken);
    let item = fields.require("item", item, broken);
    let buyer = fields.id("buyer", broken);
    let region = fields.id("region", broken);
    Some(KeyScope { name: ItemName { tenant, item: item? }, region, buyer, key })
}

/// `POST /v1/receipts/{key}/void`
pub(crate) async fn void(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    call.query(&[])?;
    let (tenant, key) = (call.tenant()?.to_owned(), call.id_in_path(2, "key")?);
    let mut broken = Violations::default();
    let mut fields = call.fields(false)?;
    let scope = void_scope(&mut fields, tenant, key, &mut broken);
    fields.end(&mut broken);
    let scope = validated(scope, broken)?;
    let command = Command::Void(Void { scope: scope.clone() });
    let (mut answer, mut origin) = front.change(call, command).await?;
    if let Answer::Voided { replayed } = answer
        && let Some(reply) =
            keys::complete_void(front, &scope, &origin, replayed, call.deadline()?).await?
        && let (Success::Answer(hold), hold_origin) = map_reply(reply)?
    {
        (answer, origin) = (hold, hold_origin);
    }
    let again = matches!(answer, Answer::Voided { replayed: true });
    let mut response =
        response::json(StatusCode::OK, &ReceiptBody::from(voided(answer, origin)?), &origin);
    response::mark_replayed(&mut response, again);
    Ok(response)
}

fn voided(answer: Answer, origin: Origin) -> Result<WithHold<api::Receipt>, HttpError> {
    let done =
        classify(HoldAction::Void, answer).map_err(|p| HttpError::from(p).with_origin(origin))?;
    let state = if done.hold.is_some() { ReceiptState::Committed } else { ReceiptState::Voided };
    Ok(WithHold::new(api::Receipt { state, hold: None }, done.hold))
}
