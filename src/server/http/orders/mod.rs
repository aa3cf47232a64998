//! Order routes. An order is placed and answered like a cart; `ledger/shop/order` has its rules.

pub(super) mod book;
pub(super) mod change;
pub(super) mod reopening;
pub(super) mod search;
mod sold;

use std::borrow::Cow;

use holdfast_client::api::ProblemKind;
use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::shop::order::{LOCATIONS_MAX, ORDER_LINES_MAX, PAYMENT_MS_MAX};
use holdfast_ledger::{NameRef, OrderBook, Place};
use utoipa::openapi::Required;

use super::carts::{self, order};
use super::holds::bodies::HoldBody;
use super::holds::replacements::NOT_REPLACEABLE;
use super::holds::requests::OrderRequest;
use super::holds::{NOTE_BYTES_MAX, replacements};
use super::openapi::route_doc::RouteDoc;
use super::problem::HttpError;
use super::problem::choices::CHOICE_REQUIRED;
use super::problem::draws::NOT_ADMITTED;
use super::problem::holds::{ENDED, HOLD_GATHERING, HOLD_SHIPPED, NO_STOCK, PART_OF_CART};
use super::request::HttpCall;
use super::request::fields::Fields;
use super::request::names::NameRule;
use super::response::HandlerResult;
use super::seats::problems::{NOT_ADJACENT, UNITS_TAKEN};
use super::state::HttpState;
use crate::runtime::Instant;

/// `POST /v1/orders`
pub(crate) async fn place(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let key = call.key()?;
    let mut fields = call.fields()?;
    let order = read(&mut fields, tenant, &key)?;
    Box::pin(carts::place(state, call, order::checked(fields.finish_with(order)?)?)).await
}

pub(crate) fn place_doc() -> RouteDoc {
    RouteDoc::change("orders", "Places, edits or exchanges an order")
        .keyed()
        .body::<OrderRequest>(Required::True)
        .returns::<HoldBody>(201, "Placed or renewed. The other calls take its `id`.")
        .returns::<HoldBody>(200, "A replay: the order that this key placed for this buyer.")
        .or(&[ProblemKind::NotFound, ProblemKind::KeyVoided, ProblemKind::SaleNotOpen])
        .or(&[UNITS_TAKEN, NOT_ADJACENT, NOT_ADMITTED])
        .or(&[NOT_REPLACEABLE, HOLD_SHIPPED, HOLD_GATHERING, PART_OF_CART, CHOICE_REQUIRED])
        .or(&NO_STOCK)
        .or(&ENDED)
}

/// Reads an order. The caller finishes `fields`, and passes the order to [`order::checked`].
pub(crate) fn read(
    fields: &mut Fields<'_>,
    tenant: &str,
    key: &str,
) -> Result<Option<CartOrder>, HttpError> {
    let lines = fields.required().list("lines");
    if lines.as_ref().is_some_and(|lines| !(1..=ORDER_LINES_MAX).contains(&lines.len())) {
        let rule =
            format!("must have 1 to {ORDER_LINES_MAX} elements; to empty an order, release it");
        return Err(HttpError::invalid("lines", rule));
    }
    let mut cart = Place {
        name: OrderBook::of(tenant).owned(),
        buyer: fields.required().id("buyer"),
        key: key.to_owned(),
        quantity: 1,
        ttl_ms: fields.ttl("ttl_ms"),
        reference: fields.text("reference", NOTE_BYTES_MAX).map(String::from),
        ..Place::default()
    };
    replacements::read(fields, &mut cart.options);
    cart.options.pay_within_ms = fields.integer("pay_within_ms", 0, PAYMENT_MS_MAX);
    cart.options.reacquire = fields.flag("reacquire");
    let read_line = |line: &mut Fields<'_>| read_line(line, tenant, key, cart.buyer.as_ref());
    let lines = lines.into_iter().flatten().enumerate();
    let lines = lines.filter_map(|(at, json)| fields.element(("lines", at), json, read_line)?);
    Ok(Some(CartOrder { lines: lines.collect(), cart }))
}

fn read_line(
    line: &mut Fields<'_>,
    tenant: &str,
    key: &str,
    buyer: Option<&String>,
) -> Option<Place> {
    let (item, alternatives) = read_items(line);
    let mut place = order::read_line(line, NameRef { tenant, item: &item }, key, buyer)?;
    place.options.alternatives = alternatives;
    Some(place)
}

/// Reads a line's `item`, or the first and the other items of its `from`.
fn read_items<'a>(line: &mut Fields<'a>) -> (Cow<'a, str>, Option<Box<[String]>>) {
    let has_from = line.has("from");
    let list = line.list("from");
    if !has_from {
        return (line.required().id_text("item").unwrap_or_default(), None);
    }
    if line.id("item").is_some() {
        line.reject("item", "must be left out beside `from`");
    }
    let Some(list) = list else { return Default::default() };
    let name = |text| NameRule::of("item").read(text).ok().map(String::from);
    let items: Option<Vec<_>> = list.into_iter().map(|json| name(json.into_text()?)).collect();
    let Some(mut items) = items.filter(|items| (1..=LOCATIONS_MAX).contains(&items.len())) else {
        line.reject("from", format!("must list the names of 1 to {LOCATIONS_MAX} items"));
        return Default::default();
    };
    (items.remove(0).into(), (!items.is_empty()).then(|| items.into()))
}

/// Refuses an order that this cluster cannot place, and opens the tenant's book. A cart passes.
pub(super) async fn prepare(
    state: &HttpState,
    order: &CartOrder,
    deadline: Instant,
) -> Result<(), HttpError> {
    if !order.is_order() {
        return Ok(());
    } else if let Some(ability) = order.sole_command_for() {
        let options = &order.cart.options;
        let instead = if options.replaces.is_some() {
            "Here, release the old order and place a new one, or add a further order."
        } else if options.returns.is_some() {
            "Here, place the new order first, then return the old units and confirm it."
        } else if order.lines.iter().any(|line| line.options.alternatives.is_some()) {
            "Here, read the items' stock and name one in `item`."
        } else {
            "Here, place several orders with the same `reference`."
        };
        state.require_one_home(&format!("An order with {ability}"), instead)?;
    }
    require_book(state, &order.cart.name.tenant, deadline).await
}

/// Opens a tenant's book, unless this node has it.
pub(super) async fn require_book(
    state: &HttpState,
    tenant: &str,
    deadline: Instant,
) -> Result<(), HttpError> {
    if !state.gateway.has_book(tenant) {
        Box::pin(state.gateway.open_book(tenant, deadline)).await?;
    }
    Ok(())
}
