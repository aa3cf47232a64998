//! The route that calls off an item's sale (`ledger/shop/cancellation.rs`).

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::{Answer, CancelItem, Found, ItemView, Query, StateChange};

use super::bodies::ItemBody;
use super::{conditions, item_response, spread};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::response::HandlerResult;
use crate::http::state::HttpState;
use crate::service::shards_of;
use crate::shard::Consistency;

/// `POST /v1/items/{item}/cancel`
pub(crate) async fn cancel(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    call.optional_fields()?.finish()?;
    let change = StateChange::Cancel(CancelItem { name: call.item()? });
    let command = conditions::guard(state, call, change).await?;
    let (answer, origin) = state.change(call, command).await?;
    let Answer::Item { item, .. } = answer else { return Err(HttpError::unexpected(&answer)) };
    let (item, mut status) = spread::await_propagation(state, call, item).await?;
    while status == StatusCode::OK && !holds_nothing(state, call, &item).await {
        if state.item_steps(call)?.pause().await.is_err() {
            status = StatusCode::ACCEPTED;
        }
    }
    Ok(item_response(status, *item, &origin))
}

/// Returns whether every shard's leader shows that no unit is held. The cancellation has committed,
/// so a read that fails must not fail the call.
async fn holds_nothing(state: &HttpState, call: &HttpCall, item: &ItemView) -> bool {
    let query = Query::Stock(item.name.clone());
    let found = state.find_all(call, &shards_of(item), &query, Consistency::Leader).await;
    let is_empty = |found: &Found| {
        let Found::Availability(stock) = found else { return false };
        stock.buckets.iter().all(|bucket| bucket.held == 0)
    };
    found.is_ok_and(|found| found.iter().all(is_empty))
}

pub(crate) fn cancel_doc() -> RouteDoc {
    let ending = "Cancelled, but a shard has yet to hear of it, or unpaid orders are still being \
                  released. Repeat the call until it answers 200.";
    RouteDoc::change("items", "Cancels an item for good, and releases its unpaid orders")
        .conditional()
        .returns::<ItemBody>(200, "No unpaid order with the item can sell any more.")
        .returns::<ItemBody>(202, ending)
        .or(&[ProblemKind::ClusterRefused, ProblemKind::Validation])
}
