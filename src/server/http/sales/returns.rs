//! Returns the sales of a cancelled item in bulk, one page for each call.
//!
//! The call keeps no state. A sale comes back once, and every repeat of its page shows the same
//! `returned_in_bulk`, so a caller may continue from any cursor or from the start.

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::{Answer, Command, Refusal, ReturnCancelled};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;

use super::list::SaleListBody;
use super::{SalePage, range_of};
use crate::http::openapi::parameter::{cursor, integer, query};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, map_answer};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::shard::{Consistency, Hop, Request};

/// The most sales of one call, and the default. Each filed one needs a recall.
const RETURNS_MAX: u32 = 100;

/// The terms of a bulk return.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ReturnSales)]
pub(crate) struct ReturnSalesRequest {
    #[doc = "True takes back shipped units too, and writes them off. Otherwise they stay sold. A \
             filed sale counts as shipped, unless its item has `ships: false`."]
    shipped: Option<bool>,
}

/// `POST /v1/items/{item}/returns`
pub(crate) async fn run(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["limit", "cursor"])?;
    let limit = parameters.limit_to(RETURNS_MAX, RETURNS_MAX)? as usize;
    let range = range_of(&parameters)?;
    let mut fields = call.optional_fields()?;
    let takes_shipped = fields.flag("shipped");
    fields.finish()?;
    let name = call.item()?;
    let mut page = SalePage::read(state, call, &name, range, limit, Consistency::Leader).await?;
    if !page.item.definition.settings.cancelled {
        return Err(Refusal::invalid("item", "must be cancelled first").into());
    }
    let carts = page.carts(state, call).await?;
    let deadline = call.deadline()?;
    // A filed sale stays in history if it has nothing to give back.
    let mut due = Vec::from_iter(page.step.sales.iter_mut().map(|sale| &mut sale.hold));
    due.retain(|hold| hold.unshipped() > 0 || (takes_shipped && hold.sold > 0));
    let requests = due.iter().map(|hold| {
        let returned =
            ReturnCancelled { hold: hold.id, tenant: name.tenant.clone(), takes_shipped };
        let statement = Command::ReturnCancelled(returned).into();
        Request { statement, deadline, consistency: Consistency::Leader, hop: Hop::Forward }
    });
    let replies = state.node.ask_many(requests.collect()).await;
    if replies.len() != due.len() {
        return Err(HttpError::unexpected(&replies.len()));
    }
    for (listed, reply) in due.into_iter().zip(replies) {
        let (answer, _) = map_answer(reply)?;
        let Answer::Hold { hold, .. } = answer else { return Err(HttpError::unexpected(&answer)) };
        *listed = *hold;
    }
    let origin = page.origin;
    Ok(response::json(StatusCode::OK, &SaleListBody::of(page, &carts), &origin))
}

pub(crate) fn run_doc() -> RouteDoc {
    RouteDoc::change("items", "Returns one page of a cancelled item's sales")
        .with(query("limit", integer(1, RETURNS_MAX.into()), "The page size; 100 by default."))
        .with(cursor())
        .body::<ReturnSalesRequest>(Required::False)
        .returns::<SaleListBody>(200, "The page's sales after their return.")
        .or(&[ProblemKind::NotFound, ProblemKind::ClusterRefused, ProblemKind::Validation])
}
