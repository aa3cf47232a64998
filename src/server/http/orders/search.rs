//! Lists the newest orders, those with a reference, those to ship, or the paid ones by item and
//! time. The pages come from this node's replica, once that is as fresh as requested.

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::shop::order::{FoundOrders, OrderPosition, OrderScan};
use holdfast_ledger::{HoldState, HoldView, OrderBook, Query};
use serde::Serialize;
use utoipa::ToSchema;

use super::sold::PaidOrderPage;
use crate::http::door::scans::wait_to_scan;
use crate::http::holds::NOTE_BYTES_MAX;
use crate::http::holds::bodies::HoldBody;
use crate::http::holds::list::lists_sales;
use crate::http::openapi::parameter::{consistency, cursor, id, integer, one_of, query, text};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::fields::is_text;
use crate::http::request::{HttpCall, Parameters};
use crate::http::response::{self, HandlerResult};
use crate::http::sales;
use crate::http::state::HttpState;
use crate::shard::Consistency;

/// The most orders of a page, and the default.
pub(crate) const PAGE_ORDERS_MAX: u32 = 100;
/// The most pages of one call that turn out to have only shipped orders.
const EMPTY_PAGES_MAX: usize = 8;
const PARAMETERS: [&str; 9] = [
    "state",
    "reference",
    "unshipped",
    "limit",
    "cursor",
    "consistency",
    "item",
    "sold_from",
    "sold_until",
];
/// The parameters that ask for the paid orders by their time of sale.
const OF_SALES: [&str; 3] = ["item", "sold_from", "sold_until"];
/// The states of an order. Only a single hold can wait.
const STATES: [HoldState; 5] = [
    HoldState::Held,
    HoldState::Sold,
    HoldState::Released,
    HoldState::Expired,
    HoldState::Returned,
];

/// A page of orders.
#[derive(Serialize, ToSchema)]
#[schema(as = OrderList)]
pub(crate) struct OrderPage {
    /// The orders with their lines. A `reference` finds replaced and ended ones too.
    orders: Vec<HoldBody>,
    #[doc = "The cursor of the next page; absent on the last. A page ends early after 1,000 lines, \
             or after reading 50,000 orders, so it may be empty although more follow."]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    next_cursor: Option<String>,
    #[doc = "Present if the list leaves out paid orders that are past their retention. Filed ones \
             are found by `item`, by `sold_from`, or by their `reference`, id or buyer."]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    omits_old_sales: bool,
    #[doc = "With `unshipped`: the number of paid single holds and carts that have units to ship \
             too, if there are any. `/v1/holds?unshipped=true` lists them."]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    single_holds: Option<u64>,
}

/// The orders that a call asks for.
#[derive(Debug, Clone, Copy)]
enum OrderFilter<'a> {
    /// All orders in memory, or those in one state.
    Newest(Option<HoldState>),
    Reference(&'a str),
    Unshipped,
}

impl<'a> OrderFilter<'a> {
    fn read(parameters: &'a Parameters) -> Result<OrderFilter<'a>, HttpError> {
        let state = parameters.text("state");
        match (state, parameters.text("reference"), parameters.flag("unshipped")?) {
            (None, None, false) => Ok(OrderFilter::Newest(None)),
            (Some(word), None, false) => {
                let state = STATES.into_iter().find(|state| state.word() == word);
                let rule = "held, sold, released, expired or returned";
                let state = state.ok_or_else(|| parameters.wrong("state", rule))?;
                Ok(OrderFilter::Newest(Some(state)))
            }
            (None, Some(text), false) if is_text(text, NOTE_BYTES_MAX) => {
                Ok(OrderFilter::Reference(text))
            }
            (None, Some(_), false) => Err(parameters.wrong("reference", "1 to 128 bytes of text")),
            (None, None, true) => Ok(OrderFilter::Unshipped),
            (_, _, _) => Err(HttpError::malformed(
                "This call takes only one of the query parameters `state`, `reference` and \
                 `unshipped=true`.",
            )),
        }
    }

    /// Returns whether the list lacks paid orders once they have left memory.
    fn omits_old_sales(self) -> bool {
        matches!(self, OrderFilter::Newest(state) if lists_sales(state))
    }
}

/// `GET /v1/orders`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&PARAMETERS)?;
    let mut filter = OrderFilter::read(&parameters)?;
    if OF_SALES.iter().any(|name| parameters.text(name).is_some()) {
        if !matches!(filter, OrderFilter::Newest(None)) {
            return Err(HttpError::malformed(
                "`item`, `sold_from` and `sold_until` list all paid orders, so they take no \
                 `state`, `reference` or `unshipped`.",
            ));
        }
        return Box::pin(list_sold(state, call, &parameters)).await;
    }
    if matches!(filter, OrderFilter::Unshipped) {
        let instead = "Here, `/v1/holds?unshipped=true` lists the lines, each with its `cart`.";
        state.require_one_home("The list of orders to ship", instead)?;
    }
    let limit = parameters.limit_to(PAGE_ORDERS_MAX, PAGE_ORDERS_MAX)? as usize;
    let wrong = || parameters.wrong("cursor", "the `next_cursor` of the previous page");
    let mut from =
        parameters.text("cursor").map(|it| position_of(it).ok_or_else(wrong)).transpose()?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let tenant = call.tenant()?;
    let book = Query::Item(OrderBook::of(tenant).owned());
    let (_, origin) = state.find(call, book, consistency).await?;
    let deadline = call.deadline()?;
    state.reach(&origin, deadline).await?;
    // A payment's callback finds its order by the reference, which has an index.
    let is_scan = !matches!(filter, OrderFilter::Reference(_));
    let _place = if is_scan { wait_to_scan(call).await? } else { None };

    // A raw `+` is a plus if that finds an order, and a space otherwise.
    let literal = call.literal_query(&PARAMETERS);
    if let Some(text) = literal.as_ref().and_then(|it| it.text("reference")) {
        let with_plus = OrderFilter::Reference(text);
        if !find(state, call, with_plus, None, 1).await?.orders.is_empty() {
            filter = with_plus;
        }
    }
    let mut page = Vec::new();
    // Only the leaders of distant lines prove that those have shipped.
    let judges_lines =
        matches!(filter, OrderFilter::Unshipped) && consistency != Consistency::Local;
    for _ in 0..EMPTY_PAGES_MAX {
        let found = find(state, call, filter, from, limit).await?;
        let lines = state.gateway.lines_of_all(&found.orders, consistency, deadline).await;
        let lines = lines.map_err(|reply| HttpError::from(reply).for_read())?;
        page = found.orders.into_iter().zip(lines).collect();
        from = found.next;
        if judges_lines {
            state.gateway.drop_shipped(&mut page, deadline).await;
        }
        if !judges_lines || !page.is_empty() || from.is_none() {
            break;
        }
    }
    let is_pick_list = matches!(filter, OrderFilter::Unshipped);
    let single_holds = is_pick_list.then(|| state.gateway.unshipped_holds(tenant));
    let page = OrderPage {
        single_holds: single_holds.filter(|count| *count > 0),
        orders: bodies_of(state, call, page),
        next_cursor: from.map(|it| format!("{}-{}-{}", it.placed_at, it.slot, it.sequence)),
        omits_old_sales: filter.omits_old_sales() && state.gateway.has_old_orders(tenant),
    };
    Ok(response::json(StatusCode::OK, &page, &origin))
}

async fn list_sold(state: &HttpState, call: &HttpCall, parameters: &Parameters) -> HandlerResult {
    let limit = parameters.limit_to(PAGE_ORDERS_MAX, PAGE_ORDERS_MAX)? as usize;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let range = sales::range_of(parameters)?;
    let item = parameters.id("item")?;
    let found = PaidOrderPage::read(state, call, item, range, limit, consistency).await?;
    let lines = state.gateway.lines_of_all(&found.orders, consistency, call.deadline()?).await;
    let lines = lines.map_err(|reply| HttpError::from(reply).for_read())?;
    let mut orders = bodies_of(state, call, found.orders.into_iter().zip(lines).collect());
    orders.iter_mut().zip(&found.sales).for_each(|(order, sale)| order.mark_sale(sale));
    let next_cursor = found.next.map(sales::cursor_of);
    response::ok(&OrderPage { orders, next_cursor, omits_old_sales: false, single_holds: None })
}

/// Reads one page from this node's replica.
async fn find(
    state: &HttpState,
    call: &HttpCall,
    filter: OrderFilter<'_>,
    from: Option<OrderPosition>,
    limit: usize,
) -> Result<FoundOrders, HttpError> {
    let gateway = &state.gateway;
    let tenant = call.tenant()?;
    let deadline = call.deadline()?;
    match filter {
        OrderFilter::Newest(wanted) => {
            let scan = OrderScan::new(wanted, from, limit);
            gateway.scan_orders(tenant, scan, deadline).await.ok_or_else(HttpError::late_read)
        }
        OrderFilter::Reference(text) => {
            let found = gateway.find_orders((tenant, text), (from, limit), deadline).await;
            found.map_err(|reply| HttpError::from(reply).for_read())
        }
        OrderFilter::Unshipped => {
            gateway.unshipped_orders(tenant, from, limit).ok_or_else(HttpError::late_read)
        }
    }
}

/// Shows orders with their lines, and marks the units that the shelf lacks.
fn bodies_of(
    state: &HttpState,
    call: &HttpCall,
    orders: Vec<(HoldView, Option<Vec<HoldView>>)>,
) -> Vec<HoldBody> {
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
    orders.into_iter().map(body).collect()
}

pub(crate) fn list_doc() -> RouteDoc {
    let state = "Lists only the orders in this state. Follow `next_cursor` until it is absent, \
                 also after an empty page.";
    let reference =
        "The exact `reference` of the order, or of its confirm. Finds filed orders too.";
    let unshipped = "Lists the paid orders of which a line has units `to_ship`, oldest first. \
                     Follow `next_cursor` until it is absent.";
    // Generated clients pass the parameters by position, so a new one comes last.
    RouteDoc::read(
        "orders",
        "Lists orders: by state, reference, item or time of sale, or those to ship",
    )
    .with(query("reference", text(), reference))
    .with(query("unshipped", one_of(&["true", "false"]), unshipped))
    .with(query("limit", integer(1, PAGE_ORDERS_MAX.into()), "The page size; 100 by default."))
    .with(cursor())
    .with(consistency())
    .with(query("state", one_of(&STATES.map(HoldState::word)), state))
    .with(query("item", id(), "Lists the paid orders with this item, also as a part."))
    .with(sales::sold_from())
    .with(sales::sold_until())
    .returns::<OrderPage>(200, "A page.")
    .or(&[ProblemKind::ClusterRefused, ProblemKind::NotFound])
}

fn position_of(cursor: &str) -> Option<OrderPosition> {
    let mut parts = cursor.splitn(3, '-');
    Some(OrderPosition {
        placed_at: parts.next()?.parse().ok()?,
        slot: parts.next()?.parse().ok()?,
        sequence: parts.next()?.parse().ok()?,
    })
}
