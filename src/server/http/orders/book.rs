//! Reads and changes the rules of a tenant's orders.

use axum::http::StatusCode;
use holdfast_client::api::HoldRules;
use holdfast_ledger::cluster::capacity::SOLD_RETENTION_MS_MAX;
use holdfast_ledger::shop::order::PAYMENT_MS_MAX;
use holdfast_ledger::{Answer, Command, Definition, Found, OrderBook, Query, SetOrderBook};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;

use crate::http::items::bodies::rules_body;
use crate::http::items::read_rules;
use crate::http::openapi::parameter::consistency;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;

/// Changes the rules of a tenant's orders (`PUT /v1/order-book`). An absent member keeps its value.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PutOrderBook)]
pub(crate) struct OrderBookRequest {
    /// The rules for orders placed from now on. Its omitted members get their defaults.
    #[schema(nullable = false)]
    hold: Option<HoldRules>,
    /// The least time for which sold orders are remembered, in ms; 0 for that of the cluster.
    #[schema(minimum = 0, maximum = 316_224_000_000_i64)]
    sold_retention_ms: Option<u64>,
    #[doc = "The longest time for which `pay_within_ms` holds an order's units, in ms, whatever \
             `max_lifetime_ms` says; 0 removes the rule."]
    #[schema(minimum = 0, maximum = 5_184_000_000_i64)]
    hold_for_payment_ms: Option<u64>,
}

/// The rules of a tenant's orders.
#[derive(Serialize, ToSchema)]
#[schema(as = OrderBook)]
pub(crate) struct OrderBookBody {
    /// The rules for orders placed from now on. Each item's `max_lifetime_ms` binds them too.
    hold: HoldRules,
    /// The least time for which sold orders are remembered, in ms; the cluster's when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    sold_retention_ms: Option<u64>,
    /// The longest time for which `pay_within_ms` holds an order's units, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    hold_for_payment_ms: Option<u64>,
}

impl From<Definition> for OrderBookBody {
    fn from(Definition { rules, settings, .. }: Definition) -> OrderBookBody {
        OrderBookBody {
            hold: rules_body(rules),
            sold_retention_ms: settings.sold_retention_ms,
            hold_for_payment_ms: settings.hold_for_payment_ms,
        }
    }
}

/// `GET /v1/order-book`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let consistency = call.consistency()?;
    let query = Query::Item(OrderBook::of(call.tenant()?).owned());
    let (definition, origin) = match state.find(call, query, consistency).await? {
        (Found::Item(book), origin) => (book.definition, origin),
        (Found::NotFound, origin) => (Definition::default(), origin),
        (other, _) => return Err(HttpError::unexpected(&other)),
    };
    Ok(response::json(StatusCode::OK, &OrderBookBody::from(definition), &origin))
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::read("orders", "Reads the rules of the tenant's orders")
        .with(consistency())
        .returns::<OrderBookBody>(200, "The rules.")
}

/// `PUT /v1/order-book`
pub(crate) async fn put(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.tenant()?.to_owned();
    let set = call.fields()?.parse(|fields| {
        let sold_retention_ms = fields.integer("sold_retention_ms", 0, SOLD_RETENTION_MS_MAX);
        let hold_for_payment_ms = fields.integer("hold_for_payment_ms", 0, PAYMENT_MS_MAX);
        let rules = fields.object("hold", read_rules);
        Some(SetOrderBook { tenant, rules, sold_retention_ms, hold_for_payment_ms })
    })?;
    if set.hold_for_payment_ms > Some(0) {
        let instead = "Here, raise `max_lifetime_ms` for the orders and for each of their items.";
        state.require_one_home("`hold_for_payment_ms`", instead)?;
    }
    let (answer, origin) = state.change(call, Command::SetOrderBook(set)).await?;
    let Answer::Item { item, .. } = answer else { return Err(HttpError::unexpected(&answer)) };
    Ok(response::json(StatusCode::OK, &OrderBookBody::from(item.definition), &origin))
}

pub(crate) fn put_doc() -> RouteDoc {
    RouteDoc::change("orders", "Changes the rules of the tenant's orders")
        .body::<OrderBookRequest>(Required::True)
        .returns::<OrderBookBody>(200, "The rules.")
}
