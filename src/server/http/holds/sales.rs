//! Records a paid sale that the cluster has lost. `service/carts/sales.rs` does the work.

use holdfast_client::api::ProblemKind;
use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::{Command, NameRef, Scope, Void};
use utoipa::openapi::Required;

use super::bodies::HoldBody;
use super::replacements::NOT_REPLACEABLE;
use super::requests::{OrderRequest, PlaceRequest};
use super::transitions::Conclusion;
use super::{HoldAction, PlaceFields, respond};
use crate::http::carts::{self, order};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::orders;
use crate::http::problem::HttpError;
use crate::http::problem::holds::{HOLD_GATHERING, HOLD_SHIPPED, NO_STOCK, PART_OF_CART};
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::response::HandlerResult;
use crate::http::seats::problems::UNITS_TAKEN;
use crate::http::state::HttpState;
use crate::raft::{PackedCommand, PackedPlace};
use crate::runtime::Instant;

/// `POST /v1/items/{item}/sales`
pub(crate) async fn record(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let item = call.id_in_path(2, "item")?;
    let key = call.key()?;
    let mut fields = call.fields()?;
    let order = read(&mut fields, NameRef { tenant, item: &item }, &key)?;
    answer(state, call, order::checked(fields.finish_with(order)?)?).await
}

pub(crate) fn record_doc() -> RouteDoc {
    let summary = "Records a paid sale on paused items, from the key and body of its placement";
    RouteDoc::change("holds", summary)
        .keyed()
        .body::<PlaceRequest>(Required::True)
        .returns::<HoldBody>(201, "Sold. A counted item of one bucket shows a deficit as `short`.")
        .returns::<HoldBody>(200, "A replay: the sale that this key has made.")
        .or(&[ProblemKind::KeyVoided, ProblemKind::HoldReleased, ProblemKind::HoldExpired])
        .or(&[UNITS_TAKEN, NOT_REPLACEABLE, HOLD_SHIPPED])
        .or(&NO_STOCK)
}

/// `POST /v1/sales`
pub(crate) async fn record_order(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let key = call.key()?;
    let mut fields = call.fields()?;
    let order = orders::read(&mut fields, tenant, &key)?.map(paid);
    answer(state, call, order::checked(fields.finish_with(order)?)?).await
}

pub(crate) fn record_order_doc() -> RouteDoc {
    RouteDoc::change("orders", "Records a paid order on paused items, from its key and body")
        .keyed()
        .body::<OrderRequest>(Required::True)
        .returns::<HoldBody>(201, "Sold. A counted item of one bucket shows a deficit as `short`.")
        .returns::<HoldBody>(200, "A replay: the order of this key, or one of its separate sales.")
        .or(&[
            ProblemKind::NotFound,
            ProblemKind::KeyVoided,
            ProblemKind::HoldReleased,
            ProblemKind::HoldExpired,
        ])
        .or(&[UNITS_TAKEN, NOT_REPLACEABLE, HOLD_SHIPPED, HOLD_GATHERING, PART_OF_CART])
        .or(&NO_STOCK)
}

async fn answer(state: &HttpState, call: &HttpCall, order: CartOrder) -> HandlerResult {
    let Conclusion { answer, origin, lines, .. } =
        Box::pin(carts::conclude(state, order, None, call.deadline()?)).await?;
    respond(call, HoldAction::Sale, answer, lines, &origin)
}

/// Reads the body of a placement as a paid order. The caller finishes `fields`.
pub(crate) fn read(
    fields: &mut Fields<'_>,
    name: NameRef<'_>,
    key: &str,
) -> Result<Option<CartOrder>, HttpError> {
    let order = match fields.list("lines").filter(|lines| !lines.is_empty()) {
        Some(lines) => order::read(fields, lines, name, key)?,
        None => PlaceFields::read(fields)
            .map(|own| CartOrder { cart: own.of(name, key).owned(), lines: Vec::new() }),
    };
    Ok(order.map(paid))
}

/// Marks all placements of an order as paid.
pub(crate) fn paid(mut order: CartOrder) -> CartOrder {
    order.lines.iter_mut().chain([&mut order.cart]).for_each(|place| place.options.paid = true);
    order
}

/// Turns the void of an order that a restore has split into that of one of its sales, which the
/// ledger answers with that sale.
pub(crate) async fn redirect_void(
    state: &HttpState,
    command: &mut PackedCommand,
    deadline: Instant,
) -> Result<(), HttpError> {
    let Scope::Placing(order) = command.scope() else { return Ok(()) };
    let found = state.gateway.separate_sale_of(&order.owned(), deadline).await;
    if let Some(scope) = found.map_err(|_| HttpError::late_read())? {
        *command = PackedCommand::Other(Command::Void(Void { scope }).into());
    }
    Ok(())
}

/// Spells the key as a placement would.
pub(crate) async fn prepare(
    state: &HttpState,
    order: &mut CartOrder,
    deadline: Instant,
) -> Result<(), HttpError> {
    let mut command = PackedCommand::Place(PackedPlace::of(order.cart.borrowed()));
    state.prepare(&mut command, deadline).await?;
    if let Some(place) = command.placing() {
        order.cart.key = place.key.to_owned();
    }
    Ok(())
}
