//! Lists an item's holds. `search.rs` has the lists that cover several items.

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::{Found, HoldListing, HoldState, HoldView, ItemName, Query};

use super::bodies::{HoldBody, HoldPage};
use super::{long_list, search};
use crate::http::items::spread;
use crate::http::openapi::parameter::{one_of, query, unicode_name};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, Origin};
use crate::http::request::{HttpCall, Parameters, explain};
use crate::http::response::{self, HandlerResult};
use crate::http::seats;
use crate::http::state::HttpState;
use crate::shard::Consistency;

pub(super) const LIST_PARAMETERS: [&str; 8] =
    ["item", "buyer", "state", "unit", "unshipped", "limit", "cursor", "consistency"];

/// `GET /v1/holds`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&LIST_PARAMETERS)?;
    if search::is_needed(state, &parameters)? {
        return search::list(state, call, &parameters).await;
    }
    let (page, origin) = match call.literal_query(&LIST_PARAMETERS) {
        None => page(state, call, &parameters).await?,
        Some(literal) => {
            // The two readings may name items with different leaders.
            let call = &call.without_redirect();
            match page(state, call, &literal).await {
                Ok(found) if !found.0.holds.is_empty() => found,
                Err(failure) if failure.problem.status >= 500 => return Err(failure),
                nothing => match page(state, call, &parameters).await {
                    Err(failure) if failure.problem.status < 500 => nothing?,
                    spaced => spaced?,
                },
            }
        }
    };
    Ok(response::json(StatusCode::OK, &page, &origin))
}

pub(crate) fn list_doc() -> RouteDoc {
    let states = one_of(&["waiting", "held", "sold", "released", "expired", "returned"]);
    let buyer = "Filters by buyer. Without `item`, lists the buyer's holds of all items: follow \
                 `next_cursor` until it is absent, also after an empty page.";
    let unshipped = "Lists only the sales with units to send, of `item` or of all items. Follow \
                     `next_cursor` until it is absent, also after an empty page.";
    let item = "The item. Required without `buyer` or `unshipped`, and with `unit`. Without \
                `buyer`, the list has no filed sales, and `omits_old_sales` says so.";
    RouteDoc::read("holds", "Lists an item's holds, a buyer's, or the unshipped sales")
        .with(query("item", unicode_name(), item))
        .with(query("buyer", unicode_name(), buyer))
        .with(query("state", states, "Filters by state."))
        .with(query("unshipped", one_of(&["true", "false"]), unshipped))
        .with(query("unit", unicode_name(), "Finds the hold that has this named unit now."))
        .paged()
        .returns::<HoldPage>(200, "A page.")
        .or(&[ProblemKind::NotFound, ProblemKind::Validation])
}

async fn page(
    state: &HttpState,
    call: &HttpCall,
    parameters: &Parameters,
) -> Result<(HoldPage, Origin), HttpError> {
    let name =
        ItemName { tenant: call.tenant()?.to_owned(), item: parameters.required_id("item")? };
    let limit = parameters.limit()?;
    let wanted = parameters.text("state").map(state_of).transpose()?;
    let bad_cursor = |_| parameters.wrong("cursor", "the `next_cursor` of the previous page");
    let after = parameters.text("cursor").map(str::parse).transpose().map_err(bad_cursor)?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let buyer = parameters.id("buyer")?;
    if parameters.text("unit").is_some() {
        let is_wanted = |hold: &HoldView| {
            wanted.is_none_or(|wanted| wanted == hold.state)
                && (buyer.is_none() || buyer == hold.buyer)
                && after < Some(hold.id)
        };
        return seats::holder(state, call, parameters, &name, is_wanted).await;
    }
    let (item, _) = state.find_item(call, &name, consistency).await?;
    let shards = spread::shards_of(&item);
    let omits_old_sales = buyer.is_none()
        && lists_sales(wanted)
        && state.gateway.has_old_sales(&shards, name.borrowed());
    let listing = wanted.filter(|_| buyer.is_none()).map(|state| HoldListing {
        name: name.borrowed(),
        state,
        after,
        limit: limit as usize,
    });
    let pages = if let Some(listing) = listing
        && let Some(pages) =
            Box::pin(long_list::pages(state, call, &item, listing, consistency)).await?
    {
        pages
    } else {
        let query = Query::Holds { name, buyer, state: wanted, after, limit };
        state.find_in(call, &shards, &query, consistency).await?
    };
    // The home shard has deleted the item since the first read.
    if let Some((Found::NotFound, origin)) = pages.first() {
        return Err(origin.not_found("item"));
    }
    let mut all: Vec<HoldView> = Vec::new();
    let mut any_more = false;
    let mut last_origin = Origin::default();
    for (found, origin) in pages {
        if let Found::Holds { holds, more } = found {
            await_orders(state, call, &holds, &origin).await?;
            all.extend(holds);
            any_more |= more;
        } else if found != Found::NotFound {
            return Err(HttpError::unexpected(&found));
        }
        last_origin = origin;
    }
    all.sort_by_key(|hold| hold.id);
    any_more |= response::truncate_page(&mut all, limit).is_some();
    let next_cursor = all.last().filter(|_| any_more).map(|hold| hold.id.to_string());
    let holds = HoldBody::of_each(state, call, all);
    let page = HoldPage { holds, next_cursor, omits_old_sales };
    if shards.len() > 1 {
        last_origin = Origin::default();
    }
    Ok((page, last_origin))
}

/// Returns whether a list of this state, or of all states, has sales, which can leave memory.
pub(crate) fn lists_sales(state: Option<HoldState>) -> bool {
    matches!(state, None | Some(HoldState::Sold | HoldState::Returned))
}

/// Lets this node's replica, which has the deadlines of orders, catch up with a read of lines.
pub(super) async fn await_orders(
    state: &HttpState,
    call: &HttpCall,
    holds: &[HoldView],
    origin: &Origin,
) -> Result<(), HttpError> {
    if holds.iter().any(|hold| hold.facts.as_ref().is_some_and(|facts| facts.line.is_some())) {
        state.gateway.still_lags(origin, call.deadline()?).await;
    }
    Ok(())
}

pub(super) fn state_of(text: &str) -> Result<HoldState, HttpError> {
    use HoldState::{Expired, Held, Released, Returned, Sold, Waiting};
    let states = [Waiting, Held, Sold, Released, Expired, Returned];
    let rule = "waiting, held, sold, released, expired or returned";
    let state = states.into_iter().find(|state| state.word() == text);
    state.ok_or_else(|| explain::wrong("state", rule, text.as_bytes()))
}
