//! Hold routes: place, read, extend, confirm, release, return and ship.

pub(super) mod bodies;
mod cart_writer;
pub(super) mod keys;
pub(super) mod list;
pub(super) mod long_list;
pub(super) mod receipts;
pub(super) mod replacements;
pub(super) mod requests;
pub(super) mod sales;
pub(super) mod sales_check;
pub(super) mod search;
pub(super) mod shortage;
pub(super) mod transitions;

use std::borrow::Cow;

use axum::http::StatusCode;
use holdfast_client::api::{self, ProblemKind, UNITS_MAX};
use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::shop::order::ORDER_LINES_MAX;
use holdfast_ledger::{
    Answer, Command, Confirm, Extend, Found, HoldId, HoldState, HoldView, NameRef, PlaceOptions,
    PlaceRef, Query, Release, Return, ReturnOptions, Ship,
};
use utoipa::ToSchema;
use utoipa::openapi::Required;

use self::bodies::HoldBody;
use self::cart_writer::CartWriter;
use self::list::await_orders;
pub(crate) use self::list::{list, list_doc};
use self::replacements::NOT_REPLACEABLE;
use self::requests::{ConfirmRequest, PlaceRequest, ReleaseRequest, ReturnRequest, ShipRequest};
use self::transitions::{Conclusion, Subject};
use super::openapi::route_doc::RouteDoc;
use super::problem::choices::CHOICE_REQUIRED;
use super::problem::draws::NOT_ADMITTED;
use super::problem::holds::{
    ENDED, HOLD_GATHERING, HOLD_SHIPPED, NO_STOCK, ORDER_CHANGED, PAID_TWICE, PART_OF_CART,
};
use super::problem::refusals::require_held;
use super::problem::waiting::{HOLD_WAITING, WAITING_LIST_FULL};
use super::problem::{HttpError, Origin, map_answer};
use super::request::HttpCall;
use super::request::fields::Fields;
use super::response::{self, HandlerResult};
use super::seats::choice;
use super::seats::problems::{NOT_ADJACENT, UNITS_ARE_NAMED, UNITS_TAKEN};
use super::state::HttpState;
use super::{carts, orders};
use crate::http::access::positions::Positions;
use crate::raft::{PackedCommand, PackedPlace};
use crate::service::{StockRequest, needs_parts};
use crate::shard::Statement;

/// The longest `reference` and `reason` of a hold, in bytes.
pub(super) const NOTE_BYTES_MAX: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HoldAction {
    Place,
    Extend,
    Confirm,
    Release,
    Return,
    Ship,
    /// Changes a paid order.
    Change,
    Void,
    /// Records a paid sale.
    Sale,
}

impl HoldAction {
    /// Returns whether the operation needs an idempotency key.
    pub(crate) fn has_key(self) -> bool {
        self != HoldAction::Ship
    }
}

#[derive(Debug)]
pub(crate) struct HoldResult {
    pub action: HoldAction,
    pub status: StatusCode,
    /// Absent for a key that was voided before it made a hold.
    pub hold: Option<Box<HoldView>>,
    pub replayed: bool,
    /// Whether the operation is a shipment that has left out lines or parts.
    pub leaves_lines: bool,
}

impl HoldResult {
    /// Returns the writer for a usual cart that the operation has placed or sold.
    pub(crate) fn cart_writer(&self, positions: Positions) -> Option<CartWriter<'_>> {
        let is_sale = matches!(self.action, HoldAction::Place | HoldAction::Confirm);
        CartWriter::of(self.hold.as_ref().filter(|_| is_sale && !self.replayed)?, positions)
    }

    /// Returns the body of the hold. `lines` are those of a cart, if they were read.
    pub(crate) fn into_body(
        self,
        lines: Option<Vec<HoldView>>,
        positions: Positions,
    ) -> Option<HoldBody> {
        let has_open = lines.as_ref().is_none_or(|it| it.iter().any(|it| it.units_to_ship() > 0));
        let hold = *self.hold?;
        let is_whole_return = self.action == HoldAction::Return && !hold.has_own_units();
        let returned = is_whole_return.then(|| lines.clone().or_else(|| hold.attached_lines()));
        let warning = returned.flatten().and_then(|it| transitions::warning_of_return(&hold, &it));
        let mut body = HoldBody::with_lines(hold, lines, positions);
        body.warning = warning;
        // An order's exchange is not among its lines.
        body.lines_not_shipped = self.leaves_lines && (has_open || body.order);
        Some(body)
    }
}

/// Classifies an answer as success or failure. A replay shows the hold's current state, so it can
/// fail if the hold has ended since.
pub(crate) fn classify(action: HoldAction, answer: Answer) -> Result<HoldResult, HttpError> {
    if let (HoldAction::Void, &Answer::Voided { replayed }) = (action, &answer) {
        return Ok(HoldResult {
            action,
            status: StatusCode::OK,
            hold: None,
            replayed,
            leaves_lines: false,
        });
    }
    let Answer::Hold { hold, replayed } = answer else {
        return Err(HttpError::unexpected(&answer));
    };
    // A void that finds an existing hold is not a replay of an earlier void.
    let replayed = replayed && action != HoldAction::Void;
    let hold = match (action, hold.state) {
        (HoldAction::Confirm, HoldState::Sold) => hold,
        (HoldAction::Confirm, HoldState::Returned)
            if hold.is_returned_cart() || hold.pays_for_others() =>
        {
            hold
        }
        (HoldAction::Place, HoldState::Sold) if !replayed => hold,
        (HoldAction::Confirm, HoldState::Held | HoldState::Waiting) => {
            return Err(HttpError::unexpected(&hold));
        }
        (HoldAction::Place | HoldAction::Extend | HoldAction::Confirm, _) => require_held(hold)?,
        (
            HoldAction::Sale
            | HoldAction::Release
            | HoldAction::Return
            | HoldAction::Ship
            | HoldAction::Change
            | HoldAction::Void,
            _,
        ) => hold,
    };
    let status = match matches!(action, HoldAction::Place | HoldAction::Sale) {
        // Also for a replay: callers take 200 and 201 to mean that units are set aside.
        true if hold.state == HoldState::Waiting => StatusCode::ACCEPTED,
        true if !replayed => StatusCode::CREATED,
        true | false => StatusCode::OK,
    };
    Ok(HoldResult { action, status, hold: Some(hold), replayed, leaves_lines: false })
}

/// The fields of a placement, borrowed from the request body.
pub(crate) struct PlaceFields<'a> {
    quantity: u64,
    buyer: Option<Cow<'a, str>>,
    region: Option<Cow<'a, str>>,
    ttl_ms: Option<u64>,
    reference: Option<Cow<'a, str>>,
    pub(crate) options: PlaceOptions,
}

impl<'a> PlaceFields<'a> {
    /// Reads the fields of a placement. The caller finishes `fields`.
    pub(crate) fn read(fields: &mut Fields<'a>) -> Option<PlaceFields<'a>> {
        if !fields.has("units") {
            fields.required();
        }
        let mut quantity = fields.units("quantity");
        let buyer = fields.id_text("buyer");
        let region = fields.id_text("region");
        let ttl_ms = fields.ttl("ttl_ms");
        let reference = fields.text("reference", NOTE_BYTES_MAX);
        let choice = choice::read(fields, &mut quantity);
        let wait_ms = fields.ttl("wait_ms");
        let mut options = PlaceOptions {
            choice,
            wait_ms,
            cart: None,
            replaces: None,
            returns: None,
            bundle: None,
            paid: false,
            confirm: false,
            alternatives: None,
            pay_within_ms: None,
            reacquire: false,
            renews: None,
            referrals: Vec::new(),
        };
        replacements::read(fields, &mut options);
        Some(PlaceFields { quantity: quantity?, buyer, region, ttl_ms, reference, options })
    }

    /// Combines the fields with an item and a key.
    pub(crate) fn of<'b>(&'b self, name: NameRef<'b>, key: &'b str) -> PlaceRef<'b> {
        PlaceRef {
            name,
            region: self.region.as_deref(),
            buyer: self.buyer.as_deref(),
            key,
            quantity: self.quantity,
            ttl_ms: self.ttl_ms,
            reference: self.reference.as_deref(),
            options: &self.options,
        }
    }
}

/// Reads the fields of a transition. The caller finishes `fields`.
pub(crate) fn transition_command(
    action: HoldAction,
    fields: &mut Fields<'_>,
    hold: HoldId,
    tenant: String,
    key: String,
) -> Command {
    match action {
        HoldAction::Extend => {
            Command::Extend(Extend { hold, tenant, key, ttl_ms: fields.ttl("ttl_ms") })
        }
        HoldAction::Confirm => {
            let mut quantity = fields.units("quantity");
            let reacquire = fields.flag("reacquire");
            let reference = fields.text("reference", NOTE_BYTES_MAX).map(Cow::into_owned);
            let units = choice::units(fields, &mut quantity);
            Command::Confirm(Confirm { hold, tenant, key, quantity, reacquire, reference, units })
        }
        HoldAction::Release => {
            let reason = fields.text("reason", NOTE_BYTES_MAX).map(Cow::into_owned);
            let end = if fields.flag("final") { Command::FinalRelease } else { Command::Release };
            end(Release { hold, tenant, key, reason })
        }
        HoldAction::Return => {
            let mut quantity = fields.units("quantity");
            let options = ReturnOptions {
                write_off: fields.boolean("restock") == Some(false),
                lines: fields.flag("lines"),
                after_shipment: fields.flag("after_shipment"),
            };
            let units = choice::units(fields, &mut quantity);
            let is_orphan = false;
            Command::Return(Return {
                hold,
                tenant,
                key,
                quantity,
                units,
                options,
                is_orphan,
                carried: None,
            })
        }
        HoldAction::Ship => {
            let shipped = fields.integer("shipped", 0, UNITS_MAX);
            let line_count =
                fields.integer("line_count", 1, ORDER_LINES_MAX as u8).map(usize::from);
            let unit_count = fields.integer("unit_count", 0, UNITS_MAX);
            Command::Ship(Ship {
                hold,
                tenant,
                shipped,
                line_count,
                unit_count,
                carried: None,
                have_left: fields.flag("have_left"),
                with_lines: fields.flag("lines"),
            })
        }
        HoldAction::Change => orders::change::read(fields, hold, tenant, key),
        HoldAction::Place | HoldAction::Sale | HoldAction::Void => {
            unreachable!("place, sale and void are not transitions")
        }
    }
}

/// `POST /v1/items/{item}/holds`
pub(crate) async fn place(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let item = call.id_in_path(2, "item")?;
    let key = call.key()?;
    let mut fields = call.fields()?;
    if let Some(lines) = fields.list("lines").filter(|lines| !lines.is_empty()) {
        let order = carts::order::read(&mut fields, lines, NameRef { tenant, item: &item }, &key)?;
        let order = carts::order::checked(fields.finish_with(order)?)?;
        return Box::pin(carts::place(state, call, order)).await;
    }
    let placement = PlaceFields::read(&mut fields);
    let placement = fields.finish_with(placement)?;
    let place = placement.of(NameRef { tenant, item: &item }, &key);
    let packed = PackedPlace::of(place);
    let statement = Statement::Command(PackedCommand::Place(packed));
    let mut reply = state.propose(call, statement).await?;
    if needs_parts(&reply) {
        let order = CartOrder { cart: place.owned(), lines: Vec::new() };
        return Box::pin(carts::place(state, call, order)).await;
    }
    if place.options.predecessor().is_some() {
        state.gateway.review_predecessor(place, &mut reply, call.deadline()?).await;
    }
    let decided = map_answer(reply);
    let request = StockRequest::Place(place);
    let (answer, origin) = shortage::reviewed(state, call, request, decided).await?;
    respond(call, HoldAction::Place, answer.expanded(place), None, &origin)
}

pub(crate) fn place_doc() -> RouteDoc {
    RouteDoc::change("holds", "Places a hold")
        .keyed()
        .body::<PlaceRequest>(Required::True)
        .returns::<HoldBody>(201, "Placed.")
        .returns::<HoldBody>(200, "A replay: the hold that this key placed.")
        .returns::<HoldBody>(202, "With `wait_ms`: the hold is `waiting` and has no units yet.")
        .or(&[ProblemKind::KeyVoided, ProblemKind::SaleNotOpen])
        .or(&[UNITS_TAKEN, NOT_ADJACENT, UNITS_ARE_NAMED, NOT_ADMITTED, WAITING_LIST_FULL])
        .or(&[NOT_REPLACEABLE, HOLD_SHIPPED, CHOICE_REQUIRED])
        .or(&NO_STOCK)
        .or(&ENDED)
}

/// `POST /v1/holds/{id}/extend`, `/confirm`, `/release`, `/return`, `/ship`, `/change`
pub(crate) async fn transition(
    state: &HttpState,
    call: &HttpCall,
    action: HoldAction,
) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.tenant()?.to_owned();
    let key = if action.has_key() { call.key()?.into_owned() } else { String::new() };
    let mut fields = call.optional_fields()?;
    let hold = call.hold()?;
    let mut command = transition_command(action, &mut fields, hold, tenant, key);
    let mut subject = Subject::of(&command);
    fields.finish()?;
    orders::change::admit(state, call, &mut command, subject.as_deref_mut())?;
    let mut reply = state.submit(call, command).await?;
    let deadline = call.deadline()?;
    if let Some(subject) = subject.as_deref().filter(|it| it.continues_after(&reply)) {
        Box::pin(subject.complete(state, &mut reply, deadline)).await?;
    }
    let Conclusion { mut answer, origin, mut lines } =
        transitions::conclude(state, action, subject.as_deref(), reply, deadline).await?;
    let has_time =
        action != HoldAction::Return || state.gateway.settle_returns(&mut answer, deadline).await;
    if lines.is_none() && has_time && !answer.has_plain_lines() {
        lines = state.gateway.settle_answer(&answer, deadline).await;
    }
    let mut done = classify(action, answer).map_err(|failure| failure.with_origin(origin))?;
    done.leaves_lines = subject.is_some_and(|it| it.leaves_lines(&done));
    write(call, done, lines, &origin)
}

pub(crate) fn extend_doc() -> RouteDoc {
    transition_doc::<api::ExtendHold>("Extends an unpaid order or hold")
        .or(&ENDED)
        .or(&[ProblemKind::ExtendBudgetSpent, ProblemKind::ItemClosed])
        .or(&[HOLD_WAITING, HOLD_GATHERING, PART_OF_CART])
}

pub(crate) fn confirm_doc() -> RouteDoc {
    transition_doc::<ConfirmRequest>("Checks out: confirms a paid order or hold")
        .or(&[UNITS_TAKEN, NOT_ADMITTED, HOLD_WAITING, HOLD_GATHERING, PART_OF_CART, PAID_TWICE])
        .or(&ENDED)
        .or(&NO_STOCK)
}

pub(crate) fn release_doc() -> RouteDoc {
    transition_doc::<ReleaseRequest>("Releases an unpaid order or hold")
        .or(&[PART_OF_CART])
        .or(&[ProblemKind::HoldConfirmed, ProblemKind::HoldReleased])
}

pub(crate) fn return_doc() -> RouteDoc {
    transition_doc::<ReturnRequest>("Returns an order or a line, or takes a parcel back")
        .or(&ENDED)
        .or(&[ProblemKind::HoldNotSold])
        .or(&[HOLD_WAITING, HOLD_SHIPPED, PART_OF_CART, CHOICE_REQUIRED])
}

pub(crate) fn ship_doc() -> RouteDoc {
    RouteDoc::change("holds", "Ships an order, a line or a hold")
        .body::<ShipRequest>(Required::False)
        .returns::<HoldBody>(200, "The order, line or hold as it is now.")
        .or(&ENDED)
        .or(&[ProblemKind::HoldNotSold])
        .or(&[HOLD_WAITING, ORDER_CHANGED, CHOICE_REQUIRED])
}

fn transition_doc<B: ToSchema>(summary: &'static str) -> RouteDoc {
    RouteDoc::change("holds", summary)
        .keyed()
        .body::<B>(Required::False)
        .returns::<HoldBody>(200, "The order, line or hold as it is now.")
}

pub(super) fn respond(
    call: &HttpCall,
    action: HoldAction,
    answer: Answer,
    lines: Option<Vec<HoldView>>,
    origin: &Origin,
) -> HandlerResult {
    let done = classify(action, answer).map_err(|failure| failure.with_origin(*origin))?;
    write(call, done, lines, origin)
}

fn write(
    call: &HttpCall,
    done: HoldResult,
    lines: Option<Vec<HoldView>>,
    origin: &Origin,
) -> HandlerResult {
    let HoldResult { status, replayed, .. } = done;
    let hold = done.hold.as_ref().ok_or_else(|| HttpError::unexpected(&status))?;
    let id = hold.id;
    let body = if let Some(cart) = done.cart_writer(call.positions()) {
        cart.body()
    } else {
        let lines = lines.or_else(|| hold.plain_lines().and_then(|_| hold.attached_lines()));
        response::to_json(&done.into_body(lines, call.positions()))
    };
    let mut response = response::json_bytes(status, body, origin);
    if matches!(status, StatusCode::CREATED | StatusCode::ACCEPTED) {
        response::set_location(&mut response, [b"/v1/holds/", id.text().as_bytes()].concat());
    }
    response::mark_replayed(&mut response, replayed);
    Ok(response)
}

/// `GET /v1/holds/{id}`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let consistency = call.consistency()?;
    let tenant = call.tenant()?.to_owned();
    let query = Query::Hold { id: call.hold()?, tenant };
    match state.find(call, query, consistency).await? {
        (Found::Hold(mut hold), origin) => {
            await_orders(state, call, std::slice::from_ref(&*hold), &origin).await?;
            state.gateway.align_deadline(&mut hold);
            let lines = state.gateway.read_lines(&hold, consistency, call.deadline()?).await;
            let lines = lines.map_err(|reply| HttpError::from(reply).for_read())?;
            let body = HoldBody::with_lines(*hold, lines, call.positions());
            Ok(response::json(StatusCode::OK, &body, &origin))
        }
        (Found::NotFound, origin) => Err(origin.not_found("hold")),
        (other, _) => Err(HttpError::unexpected(&other)),
    }
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::lookup::<HoldBody>("holds", "Reads an order, a line or a hold")
}
