//! Lists an item's sales: its paid single holds, and its lines and parts in paid orders.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use holdfast_client::api::{ProblemKind, Timestamp};
use holdfast_ledger::shop::sales::ListedSale;
use holdfast_ledger::{HoldId, HoldView};
use serde::Serialize;
use utoipa::ToSchema;

use super::{SalePage, cursor_of, range_of, sold_from, sold_until};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult, time};
use crate::http::state::HttpState;
use crate::shard::Consistency;

/// A page of an item's sales, oldest first.
#[derive(Serialize, ToSchema)]
#[schema(as = SaleList)]
pub(crate) struct SaleListBody {
    /// The sales, including those whose units have all come back.
    sales: Vec<SaleBody>,
    /// The cursor of the next page; absent on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    next_cursor: Option<String>,
}

/// The units of one item that one hold, line or part has sold.
#[derive(Serialize, ToSchema)]
#[schema(as = ItemSale)]
pub(crate) struct SaleBody {
    /// The id of the hold, line or part.
    id: String,
    /// For a line or a part: the id of its order or cart.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    order: Option<String>,
    /// The `reference` of the order, or of the single hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reference: Option<String>,
    /// The buyer, when one was named.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    buyer: Option<String>,
    /// The time of the sale.
    sold_at: Timestamp,
    /// True if that time is unknown, so that `sold_at` is the time of the placement.
    undated: bool,
    /// True for a part of a bundle, such as one date of a season ticket.
    included: bool,
    /// The units that were paid for.
    quantity: u64,
    /// The units that are sold now.
    sold: u64,
    /// The sold units that have shipped.
    shipped: u64,
    /// The running total of the units that the item's bulk return has taken back.
    returned_in_bulk: u64,
}

impl SaleListBody {
    pub(super) fn of(page: SalePage, carts: &BTreeMap<HoldId, HoldView>) -> SaleListBody {
        let show = |ListedSale { figures, hold, .. }| {
            let order = hold.cart_of_line();
            let paid = order.and_then(|id| carts.get(&id)).unwrap_or(&hold);
            SaleBody {
                id: hold.id.to_string(),
                order: order.map(|id| id.to_string()),
                reference: paid.reference.clone().or_else(|| paid.note.clone()),
                sold_at: time(figures.position.time),
                undated: !figures.is_dated,
                included: hold.is_part(),
                quantity: figures.confirmed,
                sold: hold.sold,
                shipped: hold.with_buyer(),
                returned_in_bulk: hold.facts.as_ref().map_or(0, |facts| facts.returned_in_bulk),
                buyer: hold.buyer,
            }
        };
        let sales = page.step.sales.into_iter().map(show).collect();
        SaleListBody { sales, next_cursor: page.step.next.map(cursor_of) }
    }
}

/// `GET /v1/items/{item}/sales`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["limit", "cursor", "consistency", "sold_from", "sold_until"])?;
    let limit = parameters.limit()? as usize;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let range = range_of(&parameters)?;
    let page = SalePage::read(state, call, &call.item()?, range, limit, consistency).await?;
    let carts = page.carts(state, call).await?;
    let origin = page.origin;
    Ok(response::json(StatusCode::OK, &SaleListBody::of(page, &carts), &origin))
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::read("items", "Lists an item's sales by their time, filed ones too")
        .paged()
        .with(sold_from())
        .with(sold_until())
        .returns::<SaleListBody>(200, "A page.")
        .or(&[ProblemKind::NotFound, ProblemKind::ClusterRefused])
}
