//! Routes and request fields of distinct items: sections, the map, and named units.

pub(super) mod bodies;
pub(super) mod choice;
pub(super) mod map;
pub(super) mod problems;
pub(super) mod sections;

use axum::http::StatusCode;
use axum::http::header::{self, HeaderValue};
use axum::response::Response;

use super::front::Front;
use super::problem::{HttpError, Origin};
use super::request::{HttpCall, Parameters};
use super::response;
use super::response::bodies::{HoldBody, HoldPage};
use crate::api::ProblemKind;
use crate::ledger::{HoldView, ItemName, ItemView, Ledger, Refusal, home_shard};
use crate::shard::Consistency;

/// Reads this node's replica of an item's home shard, once it is as fresh as `consistency` asks.
/// A plan or a map may be too large for a message between nodes.
async fn read_at_home<T>(
    front: &Front,
    call: &HttpCall,
    name: &ItemName,
    consistency: Consistency,
    read: impl Fn(&Ledger) -> Result<T, Refusal>,
) -> Result<T, HttpError> {
    let deadline = call.deadline()?;
    let late = || HttpError::new(ProblemKind::DeadlinePassed, "").for_read();
    if consistency != Consistency::Local
        && let Some(commit) = front.find_item(call, name, consistency).await?.1.commit
        && !front.catch_up(commit, deadline).await
    {
        return Err(late());
    }
    let shards = u16::try_from(front.all_shards()?.len()).unwrap_or(u16::MAX);
    Ok(front.read_local(home_shard(name.borrowed(), shards), read).ok_or_else(late)??)
}

/// Responds with a JSON body and its entity tag, or with 304 if the caller has that tag.
fn tagged(call: &HttpCall, tag: &str, body: impl FnOnce() -> Vec<u8>) -> Response {
    let etag = HeaderValue::try_from(format!("\"{tag}\"")).expect("digits and dots in quotes");
    let mut response = if call.matches_if_none_match(etag.as_bytes()) {
        response::empty(StatusCode::NOT_MODIFIED)
    } else {
        response::json_bytes(StatusCode::OK, body(), &Origin::default())
    };
    response.headers_mut().insert(header::ETAG, etag);
    response
}

/// `GET /v1/holds?item=…&unit=…`: the hold that has the unit, if it passes the other filters.
pub(super) async fn holder(
    front: &Front,
    call: &HttpCall,
    parameters: &Parameters,
    name: &ItemName,
    is_wanted: impl Fn(&HoldView) -> bool,
) -> Result<(HoldPage, Origin), HttpError> {
    let unit = parameters.required_id("unit")?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let read = |ledger: &Ledger| ledger.hold_of_unit(name.borrowed(), &unit);
    let hold = read_at_home(front, call, name, consistency, read).await?;
    let holds = hold.map(|hold| *hold).filter(is_wanted).map(HoldBody::from).into_iter().collect();
    Ok((HoldPage { holds, next_cursor: None }, Origin::default()))
}

/// Refuses a change of stock or layout if this node knows that the item is distinct. The ledger has
/// the same rule; this check covers requests that end before they reach it.
pub(super) fn require_counted(front: &Front, item: &ItemView) -> Result<(), HttpError> {
    if is_distinct(front, item) { Err(problems::units_are_named()) } else { Ok(()) }
}

/// Returns whether this node's replica has a section of the item.
pub(super) fn is_distinct(front: &Front, item: &ItemView) -> bool {
    let read = |ledger: &Ledger| ledger.has_named_units(item.name.borrowed(), item.number);
    front.read_local(item.home, read) == Some(true)
}
