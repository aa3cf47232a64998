//! Receipts by key: what became of an attempt, and giving up on one for good.

use axum::http::StatusCode;
use axum::response::Response;
use serde::Serialize;

use super::keys::{self, Evidence};
use super::{Verb, judge, sound};
use crate::api::{self, ReceiptState};
use crate::http::front::Front;
use crate::http::problem::{Failure, Said, Stamp, not_found, said};
use crate::http::request::fields::{Broken, Fields};
use crate::http::request::{Call, Parameters};
use crate::http::response;
use crate::http::response::bodies::WithHold;
use crate::ledger::{Answer, Command, Found, ItemName, KeyScope, Query, Receipt, Void, unquoted};
use crate::runtime::Instant;
use crate::shard::{Consistency, Hop, Question, Reply, Request};

/// A receipt, with the limits of a void if the key is void.
#[derive(Serialize)]
struct Explained {
    #[serde(flatten)]
    receipt: WithHold<api::Receipt>,
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<&'static str>,
}

impl From<WithHold<api::Receipt>> for Explained {
    fn from(receipt: WithHold<api::Receipt>) -> Explained {
        let detail = (receipt.body.state == ReceiptState::Voided).then_some(api::VOIDED_MEANS);
        Explained { receipt, detail }
    }
}

fn scope_of(call: &Call, parameters: &Parameters) -> Result<KeyScope, Failure> {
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
    let least = if unquoted(&scope.key).is_some() { Evidence::Unused } else { Evidence::Voided };
    let question = Question::query(Query::Receipt(scope), None);
    let first = front.desk.ask(Request { question, deadline, consistency, hop }).await;
    let found = Evidence::of(&first);
    let Some(other) = other.filter(|_| matches!(found, Evidence::Unused | Evidence::Voided)) else {
        return first;
    };
    let second = keys::look_up(front, other, consistency, deadline).await;
    if Evidence::of(&second) > found.max(least) { second } else { first }
}

/// `GET /v1/receipts/{key}`: by a read index.
pub(crate) async fn read(front: &Front, call: &Call) -> Result<Response, Failure> {
    let known = ["item", "buyer", "region"];
    let (spaced, deadline) = (scope_of(call, &call.query(&known)?), call.deadline()?);
    let reply = match call.literal_query(&known) {
        None => look_up(front, spaced?, call.hop(), deadline).await,
        Some(literal) => {
            let first = look_up(front, scope_of(call, &literal)?, Hop::Forward, deadline).await;
            match spaced.ok().filter(|_| Evidence::of(&first) < Evidence::InFlight) {
                None => first,
                Some(spaced) => {
                    let second = look_up(front, spaced, Hop::Forward, deadline).await;
                    std::cmp::max_by_key(first, second, Evidence::of)
                }
            }
        }
    };
    let (state, hold, stamp) = match said(reply).map_err(Failure::of_read)? {
        (Said::InFlight, stamp) => (ReceiptState::InFlight, None, stamp),
        (Said::Found(Found::Receipt(receipt)), stamp) => match receipt {
            Receipt::Committed(hold) => (ReceiptState::Committed, Some(hold), stamp),
            Receipt::Voided => (ReceiptState::Voided, None, stamp),
            Receipt::Unknown => (ReceiptState::NotFound, None, stamp),
        },
        (Said::Found(Found::NotFound), stamp) => {
            return Err(Failure::from(not_found("item")).stamped(stamp));
        }
        (other, _) => return Err(Failure::mismatch(&other)),
    };
    let receipt = WithHold::new(api::Receipt { state, hold: None }, hold);
    Ok(response::json(StatusCode::OK, &Explained::from(receipt), &stamp))
}

/// Reads the fields that name a key's scope; the caller ends them.
pub(crate) fn void_scope(
    fields: &mut Fields<'_>,
    tenant: String,
    key: String,
    broken: &mut Broken,
) -> Option<KeyScope> {
    let item = fields.id("item", broken);
    let item = fields.require("item", item, broken);
    let buyer = fields.id("buyer", broken);
    let region = fields.id("region", broken);
    Some(KeyScope { name: ItemName { tenant, item: item? }, region, buyer, key })
}

/// `POST /v1/receipts/{key}/void`
pub(crate) async fn void(front: &Front, call: &Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let (tenant, key) = (call.tenant()?.to_owned(), call.id_in_path(2, "key")?);
    let mut broken = Broken::default();
    let mut fields = call.fields(false)?;
    let scope = void_scope(&mut fields, tenant, key, &mut broken);
    fields.end(&mut broken);
    let scope = sound(scope, broken)?;
    let command = Command::Void(Void { scope: scope.clone() });
    let (mut answer, mut stamp) = front.change(call, command).await?;
    if let Answer::Voided { replayed } = answer
        && let Some(reply) =
            keys::complete_void(front, &scope, &stamp, replayed, call.deadline()?).await?
        && let (Said::Answer(hold), its_stamp) = said(reply)?
    {
        (answer, stamp) = (hold, its_stamp);
    }
    let again = matches!(answer, Answer::Voided { replayed: true });
    let mut response =
        response::json(StatusCode::OK, &Explained::from(voided(answer, stamp)?), &stamp);
    response::mark_replayed(&mut response, again);
    Ok(response)
}

fn voided(answer: Answer, stamp: Stamp) -> Result<WithHold<api::Receipt>, Failure> {
    let done = judge(Verb::Void, answer).map_err(|p| Failure::from(p).stamped(stamp))?;
    let state = if done.hold.is_some() { ReceiptState::Committed } else { ReceiptState::Voided };
    Ok(WithHold::new(api::Receipt { state, hold: None }, done.hold))
}
