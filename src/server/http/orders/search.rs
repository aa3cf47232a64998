//! Finds orders by their reference, or those to ship, in this node's replica once that is as fresh
//! as requested.

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::shop::order::OrderPosition;
use holdfast_ledger::{HoldView, OrderBook, Query};
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::holds::NOTE_BYTES_MAX;
use crate::http::holds::bodies::HoldBody;
use crate::http::openapi::parameter::{consistency, cursor, integer, one_of, query, text};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::request::fields::is_text;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::shard::Consistency;

/// The most orders of a page, and the default.
pub(crate) const PAGE_ORDERS_MAX: u32 = 100;
/// The most pages of one call that turn out to have only shipped orders.
const EMPTY_PAGES_MAX: usize = 8;
const PARAMETERS: [&str; 5] = ["reference", "unshipped", "limit", "cursor", "consistency"];

/// A page of orders.
#[derive(Serialize, ToSchema)]
#[schema(as = OrderList)]
pub(crate) struct OrderPage {
    /// The orders with their lines. A `reference` finds replaced and ended ones too.
    orders: Vec<HoldBody>,
    /// The cursor of the next page; absent on the last. A page ends early after 1,000 lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    next_cursor: Option<String>,
}

/// `GET /v1/orders`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&PARAMETERS)?;
    let literal = call.literal_query(&PARAMETERS);
    let detail = "This call needs either the query parameter `reference`, of 1 to 128 bytes, or \
                  `unshipped=true`. A buyer's orders are among `/v1/holds?buyer=…`.";
    let spaced = parameters.text("reference");
    match (spaced, parameters.flag("unshipped")?) {
        (Some(text), false) if is_text(text, NOTE_BYTES_MAX) => {}
        (None, true) => {
            let instead = "Here, `/v1/holds?unshipped=true` lists the lines, each with its `cart`.";
            state.require_one_home("The list of orders to ship", instead)?;
        }
        (_, _) => return Err(HttpError::malformed(detail)),
    }
    let limit = parameters.limit_to(PAGE_ORDERS_MAX, PAGE_ORDERS_MAX)? as usize;
    let wrong = || parameters.wrong("cursor", "the `next_cursor` of the previous page");
    let mut from =
        parameters.text("cursor").map(|it| position_of(it).ok_or_else(wrong)).transpose()?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let tenant = call.tenant()?;
    let book = Query::Item(OrderBook::of(tenant).owned());
    let (_, origin) = state.find(call, book, consistency).await?;
    state.reach(&origin, call.deadline()?).await?;
    let deadline = call.deadline()?;
    let failed = |reply| HttpError::from(reply).for_read();
    let find = |text, page| state.gateway.find_orders((tenant, text), page, deadline);
    // A raw `+` is a plus if that finds an order, and a space otherwise.
    let reference = match literal.as_ref().and_then(|it| it.text("reference")) {
        Some(text) if !find(text, (None, 1)).await.map_err(failed)?.orders.is_empty() => Some(text),
        Some(_) | None => spaced,
    };
    let mut page = Vec::new();
    // Only the leaders of distant lines prove that those have shipped.
    let judges_lines = reference.is_none() && consistency != Consistency::Local;
    for _ in 0..EMPTY_PAGES_MAX {
        let found = match reference {
            Some(reference) => find(reference, (from, limit)).await.map_err(failed)?,
            None => state
                .gateway
                .unshipped_orders(tenant, from, limit)
                .ok_or_else(HttpError::late_read)?,
        };
        let lines = state
            .gateway
            .lines_of_all(&found.orders, consistency, deadline)
            .await
            .map_err(failed)?;
        page = found.orders.into_iter().zip(lines).collect();
        from = found.next;
        if judges_lines {
            state.gateway.drop_shipped(&mut page, deadline).await;
        }
        if !judges_lines || !page.is_empty() || from.is_none() {
            break;
        }
    }
    let mut cover = state.gateway.shelf_cover();
    let body = |(order, lines): (HoldView, Option<Vec<HoldView>>)| {
        let shown = lines.as_deref().unwrap_or_default();
        let (mut waits, short) = order.shortfall(shown, &mut cover);
        waits |= shown.len() < order.sites().count() && state.gateway.is_losing_lines(&order);
        let mut body = HoldBody::with_lines(order, lines, call.positions());
        body.mark_short(waits.into());
        body.lines.iter_mut().flatten().zip(short).for_each(|(line, units)| line.mark_short(units));
        body
    };
    let orders = page.into_iter().map(body).collect();
    let next_cursor = from.map(|it| format!("{}-{}-{}", it.placed_at, it.slot, it.sequence));
    Ok(response::json(StatusCode::OK, &OrderPage { orders, next_cursor }, &origin))
}

pub(crate) fn list_doc() -> RouteDoc {
    let reference = "The exact `reference` of the order, or of its confirm; newest first. Required \
                     without `unshipped`.";
    let unshipped = "Lists the paid orders of which a line has units `to_ship`, oldest first. \
                     Follow `next_cursor` until it is absent. Needs `--shop`.";
    RouteDoc::read("orders", "Finds orders by their reference, or lists those to ship")
        .with(query("reference", text(), reference))
        .with(query("unshipped", one_of(&["true", "false"]), unshipped))
        .with(query("limit", integer(1, PAGE_ORDERS_MAX.into()), "The page size; 100 by default."))
        .with(cursor())
        .with(consistency())
        .returns::<OrderPage>(200, "A page.")
        .or(&[ProblemKind::ClusterRefused])
}

fn position_of(cursor: &str) -> Option<OrderPosition> {
    let mut parts = cursor.splitn(3, '-');
    Some(OrderPosition {
        placed_at: parts.next()?.parse().ok()?,
        slot: parts.next()?.parse().ok()?,
        sequence: parts.next()?.parse().ok()?,
    })
}
