//! Holds: placing, reading, the four transitions, the list.

pub(super) mod keys;
pub(super) mod receipts;
pub(super) mod shortage;

use std::borrow::Cow;

use axum::http::StatusCode;
use axum::http::header::{self, HeaderValue};
use axum::response::Response;

use self::shortage::StockRequest;
use super::front::Front;
use super::problem::{HttpError, Origin, Success, not_found, require_held, validation};
use super::request::fields::{Fields, Violations};
use super::request::{HttpCall, Parameters, explain};
use super::response;
use super::response::bodies::{HoldBody, HoldPage};
use crate::api::Problem;
use crate::ledger::{
    Answer, Command, Confirm, Extend, Found, HoldId, HoldState, HoldView, ItemName, NameRef,
    PlaceRef, Query, Release, Return, ShardId,
};
use crate::raft::{PackedCommand, PackedPlace};
use crate::shard::{Consistency, Question};

/// The longest `reference` and `reason` of a hold, in bytes.
pub(super) const NOTE_BYTES_MAX: usize = 128;

/// What a command asked of a hold, to judge whether the answer is a success.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HoldAction {
    Place,
    Extend,
    Confirm,
    Release,
    Return,
    Void,
}

/// A success.
#[derive(Debug)]
pub(crate) struct HoldResult {
    pub status: StatusCode,
    /// Absent for a key that was voided before it made a hold.
    pub hold: Option<Box<HoldView>>,
    pub replayed: bool,
}

/// Judges an answer: a replay tells the truth of now, so one whose hold has ended is a problem.
pub(crate) fn classify(action: HoldAction, answer: Answer) -> Result<HoldResult, Box<Problem>> {
    let (hold, replayed) = match answer {
        // What is old is the hold, not this request to void its key.
        Answer::Hold { hold, replayed } => (hold, replayed && action != HoldAction::Void),
        Answer::Voided { replayed } if action == HoldAction::Void => {
            return Ok(HoldResult { status: StatusCode::OK, hold: None, replayed });
        }
        other @ (Answer::Placed(_)
        | Answer::Item { .. }
        | Answer::Retired { .. }
        | Answer::Voided { .. }
        | Answer::Advanced { .. }
        | Answer::BucketOpen
        | Answer::Sent { .. }
        | Answer::Accepted { .. }
        | Answer::Settled
        | Answer::Copy(_)
        | Answer::Noted
        | Answer::Moved { .. }
        | Answer::Refused(_)) => return Err(HttpError::unexpected(&other).problem),
    };
    let hold = match (action, hold.state) {
        (HoldAction::Place | HoldAction::Extend, _) => require_held(hold)?,
        (HoldAction::Confirm, HoldState::Sold) => hold,
        (HoldAction::Confirm, HoldState::Expired | HoldState::Released | HoldState::Returned) => {
            require_held(hold)?
        }
        (HoldAction::Confirm, HoldState::Held) => return Err(HttpError::unexpected(&hold).problem),
        (HoldAction::Release | HoldAction::Return | HoldAction::Void, _) => hold,
    };
    let status = match action {
        HoldAction::Place if !replayed => StatusCode::CREATED,
        HoldAction::Place
        | HoldAction::Extend
        | HoldAction::Confirm
        | HoldAction::Release
        | HoldAction::Return
        | HoldAction::Void => StatusCode::OK,
    };
    Ok(HoldResult { status, hold: Some(hold), replayed })
}

/// What a body says of a placement; its texts stand in the body.
pub(crate) struct PlaceFields<'a> {
    quantity: u64,
    buyer: Option<Cow<'a, str>>,
    region: Option<Cow<'a, str>>,
    ttl_ms: Option<u64>,
    reference: Option<Cow<'a, str>>,
}

impl<'a> PlaceFields<'a> {
    /// Reads the fields of a placement; the caller ends them.
    pub(crate) fn read(
        fields: &mut Fields<'a>,
        broken: &mut Violations,
    ) -> Option<PlaceFields<'a>> {
        let quantity = fields.units("quantity", broken);
        let quantity = fields.require("quantity", quantity, broken);
        let buyer = fields.id_text("buyer", broken);
        let region = fields.id_text("region", broken);
        let ttl_ms = fields.ttl("ttl_ms", broken);
        let reference = fields.text("reference", NOTE_BYTES_MAX, broken);
        Some(PlaceFields { quantity: quantity?, buyer, region, ttl_ms, reference })
    }

    /// The placement of this, on an item under a key.
    pub(crate) fn of<'b>(&'b self, name: NameRef<'b>, key: &'b str) -> PlaceRef<'b> {
        PlaceRef {
            name,
            region: self.region.as_deref(),
            buyer: self.buyer.as_deref(),
            key,
            quantity: self.quantity,
            ttl_ms: self.ttl_ms,
            reference: self.reference.as_deref(),
        }
    }
}

/// Reads the fields of a transition; the caller ends them.
pub(crate) fn transition_command(
    action: HoldAction,
    fields: &mut Fields<'_>,
    hold: HoldId,
    tenant: String,
    key: String,
    broken: &mut Violations,
) -> Command {
    match action {
        HoldAction::Extend => {
            Command::Extend(Extend { hold, tenant, key, ttl_ms: fields.ttl("ttl_ms", broken) })
        }
        HoldAction::Confirm => Command::Confirm(Confirm {
            hold,
            tenant,
            key,
            quantity: fields.units("quantity", broken),
            reacquire: fields.flag("reacquire", broken).unwrap_or(false),
            reference: fields.text("reference", NOTE_BYTES_MAX, broken).map(Cow::into_owned),
        }),
        HoldAction::Release => Command::Release(Release {
            hold,
            tenant,
            key,
            reason: fields.text("reason", NOTE_BYTES_MAX, broken).map(Cow::into_owned),
        }),
        HoldAction::Return => Command::Return(Return {
            hold,
            tenant,
            key,
            quantity: fields.units("quantity", broken),
        }),
        HoldAction::Place | HoldAction::Void => {
            unreachable!("placing and voiding are no transitions of a hold")
        }
    }
}

/// `POST /v1/items/{item}/holds`
pub(crate) async fn place(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    call.query(&[])?;
    let (tenant, item, key) = (call.tenant()?, call.id_in_path(2, "item")?, call.key()?);
    let mut broken = Violations::default();
    let mut fields = call.fields(false)?;
    let placement = PlaceFields::read(&mut fields, &mut broken);
    fields.end(&mut broken);
    let placement = validated(placement, broken)?;
    let place = placement.of(NameRef { tenant, item: &item }, &key);
    let question = Question::Command(PackedCommand::Place(PackedPlace::of(place)));
    let decided = front.decide(call, question).await;
    let (answer, origin) =
        shortage::reviewed(front, call, Some(StockRequest::Place(place)), decided).await?;
    respond(HoldAction::Place, answer.shown(place), &origin)
}

/// `POST /v1/holds/{id}/extend`
pub(crate) async fn extend(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    transition(front, call, HoldAction::Extend).await
}

/// `POST /v1/holds/{id}/confirm`
pub(crate) async fn confirm(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    transition(front, call, HoldAction::Confirm).await
}

/// `POST /v1/holds/{id}/release`
pub(crate) async fn release(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    transition(front, call, HoldAction::Release).await
}

/// `POST /v1/holds/{id}/return`
pub(crate) async fn bring_back(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    transition(front, call, HoldAction::Return).await
}

async fn transition(
    front: &Front,
    call: &HttpCall,
    action: HoldAction,
) -> Result<Response, HttpError> {
    call.query(&[])?;
    let (tenant, key) = (call.tenant()?.to_owned(), call.key()?.into_owned());
    let mut broken = Violations::default();
    let mut fields = call.fields(true)?;
    let hold = call.hold()?;
    let command = transition_command(action, &mut fields, hold, tenant, key, &mut broken);
    fields.end(&mut broken);
    let command = validated(Some(command), broken)?;
    let reacquire = shortage::reacquire_of(&command);
    let request = reacquire.as_deref().map(StockRequest::Reacquire);
    let decided = front.change(call, command).await;
    let (answer, origin) = shortage::reviewed(front, call, request, decided).await?;
    respond(action, answer, &origin)
}

/// Passes what was read when no rule was broken.
pub(crate) fn validated<T>(read: Option<T>, broken: Violations) -> Result<T, HttpError> {
    match read {
        Some(read) if broken.0.is_empty() => Ok(read),
        Some(_) | None => Err(validation(broken.0).into()),
    }
}

fn respond(action: HoldAction, answer: Answer, origin: &Origin) -> Result<Response, HttpError> {
    let done = classify(action, answer).map_err(|p| HttpError::from(p).with_origin(*origin))?;
    let Some(hold) = done.hold else { return Err(HttpError::unexpected(&done)) };
    let body = HoldBody::from(*hold);
    let mut response = response::json(done.status, &body, origin);
    if done.status == StatusCode::CREATED {
        let location = HeaderValue::try_from(format!("/v1/holds/{}", body.hold.id));
        let location = location.expect("hold ids are plain ASCII");
        response.headers_mut().insert(header::LOCATION, location);
    }
    response::mark_replayed(&mut response, done.replayed);
    Ok(response)
}

/// `GET /v1/holds/{id}`
pub(crate) async fn read(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    let parameters = call.query(&["consistency"])?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let tenant = call.tenant()?.to_owned();
    let query = Query::Hold { id: call.hold()?, tenant };
    match front.find(call, query, consistency).await? {
        (Found::Hold(hold), origin) => {
            Ok(response::json(StatusCode::OK, &HoldBody::from(*hold), &origin))
        }
        (Found::NotFound, origin) => Err(HttpError::from(not_found("hold")).with_origin(origin)),
        (other, _) => Err(HttpError::unexpected(&other)),
    }
}

/// `GET /v1/holds?item=…`
pub(crate) async fn list(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    let known = ["item", "buyer", "state", "limit", "cursor", "consistency"];
    let parameters = call.query(&known)?;
    let (page, origin) = match call.literal_query(&known) {
        None => page(front, call, &parameters).await?,
        Some(literal) => {
            // The two readings may name items with different leaders.
            let call = &call.without_redirect();
            match page(front, call, &literal).await {
                Ok(found) if !found.0.holds.is_empty() => found,
                Err(failure) if failure.problem.status >= 500 => return Err(failure),
                nothing => match page(front, call, &parameters).await {
                    Err(failure) if failure.problem.status < 500 => nothing?,
                    spaced => spaced?,
                },
            }
        }
    };
    Ok(response::json(StatusCode::OK, &page, &origin))
}

async fn page(
    front: &Front,
    call: &HttpCall,
    parameters: &Parameters,
) -> Result<(HoldPage, Origin), HttpError> {
    let name =
        ItemName { tenant: call.tenant()?.to_owned(), item: parameters.required_id("item")? };
    let limit = parameters.limit()?;
    let state = parameters.text("state").map(state_of).transpose()?;
    let after: Option<HoldId> = parameters
        .text("cursor")
        .map(|text| text.parse())
        .transpose()
        .map_err(|_| parameters.wrong("cursor", "the `next_cursor` of the page before"))?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let buyer = parameters.id("buyer")?;
    let (shards, _) = layout(front, call, &name, consistency).await?;
    let query = Query::Holds { name, buyer, state, after, limit };
    let mut all: Vec<HoldView> = Vec::new();
    let mut any_more = false;
    let mut last_stamp = Origin::default();
    for (_, found, origin) in front.find_in(call, &shards, &query, consistency).await? {
        last_stamp = origin;
        if let Found::Holds { holds, more } = found {
            all.extend(holds);
            any_more |= more;
        } else if found != Found::NotFound {
            return Err(HttpError::unexpected(&found));
        }
    }
    all.sort_by_key(|hold| hold.id);
    any_more |= response::truncate_page(&mut all, limit);
    let next_cursor = all.last().filter(|_| any_more).map(|hold| hold.id.to_string());
    let page = HoldPage { holds: all.into_iter().map(HoldBody::from).collect(), next_cursor };
    if shards.len() > 1 {
        last_stamp = Origin::default();
    }
    Ok((page, last_stamp))
}

fn state_of(word: &str) -> Result<HoldState, HttpError> {
    const STATES: [HoldState; 5] = [
        HoldState::Held,
        HoldState::Sold,
        HoldState::Released,
        HoldState::Expired,
        HoldState::Returned,
    ];
    STATES.into_iter().find(|state| state.word() == word).ok_or_else(|| {
        explain::wrong("state", "held, sold, released, expired or returned", word.as_bytes())
    })
}

/// Returns the shards on which an item has buckets, the home shard first, and its home shard.
pub(crate) async fn layout(
    front: &Front,
    call: &HttpCall,
    name: &ItemName,
    consistency: Consistency,
) -> Result<(Vec<ShardId>, ShardId), HttpError> {
    let question = Question::query(Query::Item(name.clone()), None);
    let (found, origin) = match front.ask(call, question, consistency).await? {
        (Success::Found(found), origin) => (found, origin),
        (other, _) => return Err(HttpError::unexpected(&other)),
    };
    let Found::Item(item) = found else {
        return Err(match found == Found::NotFound {
            true => HttpError::from(not_found("item")).with_origin(origin),
            false => HttpError::unexpected(&found),
        });
    };
    let mut shards = vec![item.home];
    for place in &item.buckets {
        if !shards.contains(&place.shard) {
            shards.push(place.shard);
        }
    }
    Ok((shards, item.home))
}
