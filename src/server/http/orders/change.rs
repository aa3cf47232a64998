//! Reads the change of a paid order. It is answered like the other operations on a hold.

use holdfast_client::api::ProblemKind;
use holdfast_ledger::shop::cart::WholeLine;
use holdfast_ledger::shop::order::ORDER_LINES_MAX;
use holdfast_ledger::{ChangeOrder, ChangedUnits, Command, HoldId, LineSelector, ReturnedUnits};
use utoipa::openapi::Required;

use crate::http::holds::bodies::HoldBody;
use crate::http::holds::replacements::{hold_id, units_of_return};
use crate::http::holds::requests::OrderChangeRequest;
use crate::http::holds::transitions::Subject;
use crate::http::holds::{HoldAction, transition};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::problem::holds::{ENDED, HOLD_SHIPPED, NO_STOCK};
use crate::http::problem::orders::ORDER_LOST;
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::response::HandlerResult;
use crate::http::route::Route;
use crate::http::seats::problems::{NOT_ADJACENT, UNITS_TAKEN};
use crate::http::state::HttpState;

/// `POST /v1/holds/{id}/change`
pub(crate) async fn run(state: &HttpState, call: &HttpCall) -> HandlerResult {
    transition(state, call, HoldAction::Change).await
}

pub(crate) fn run_doc() -> RouteDoc {
    RouteDoc::change("orders", "Changes a paid order")
        .keyed()
        .body::<OrderChangeRequest>(Required::True)
        .returns::<HoldBody>(200, "The order as it is now. It keeps its id.")
        .or(&[ProblemKind::HoldNotSold, ProblemKind::KeyVoided, ProblemKind::SaleNotOpen])
        .or(&[UNITS_TAKEN, NOT_ADJACENT, HOLD_SHIPPED, ORDER_LOST])
        .or(&NO_STOCK)
        .or(&ENDED)
}

/// Reads a change. The caller finishes `fields`, and passes the command to [`admit`].
pub(crate) fn read(fields: &mut Fields<'_>, order: HoldId, tenant: String, key: String) -> Command {
    let returns = read_list(fields, "returns", read_return);
    let lines = read_list(fields, "lines", |fields| {
        let line = super::read_line(fields, &tenant, &key, None)?;
        if line.buyer.is_some() {
            fields.reject("buyer", "must be omitted: the line is for the order's buyer");
        }
        Some(WholeLine::of(&line))
    });
    let is_final = fields.boolean("final").unwrap_or(true);
    Command::ChangeOrder(Box::new(ChangeOrder {
        order,
        tenant,
        key,
        returns,
        lines,
        is_final,
        ..ChangeOrder::default()
    }))
}

fn read_list<T>(
    fields: &mut Fields<'_>,
    name: &str,
    read: impl Fn(&mut Fields<'_>) -> Option<T>,
) -> Vec<T> {
    let list = fields.list(name).unwrap_or_default();
    if list.len() > ORDER_LINES_MAX {
        fields.reject(name, format!("must have at most {ORDER_LINES_MAX} elements"));
        return Vec::new();
    }
    let element = |(at, json)| fields.element((name, at), json, &read)?;
    list.into_iter().enumerate().filter_map(element).collect()
}

fn read_return(fields: &mut Fields<'_>) -> Option<ChangedUnits> {
    let has_hold = fields.has("hold");
    let hold = hold_id(fields, "hold");
    let line = if has_hold {
        if fields.id("item").is_some() {
            fields.reject("item", "must be left out beside `hold`");
        }
        hold.map(LineSelector::Hold)
    } else {
        fields.required().id("item").map(LineSelector::Item)
    };
    let ReturnedUnits { quantity, units, write_off, after_shipment, .. } = units_of_return(fields)?;
    Some(ChangedUnits { line: line?, quantity, units, write_off, after_shipment })
}

/// Refuses a change that this cluster cannot make, and tells it the caller's rights. Any other
/// command passes.
pub(crate) fn admit(
    state: &HttpState,
    call: &HttpCall,
    command: &mut Command,
    subject: Option<&mut Subject>,
) -> Result<(), HttpError> {
    let Command::ChangeOrder(change) = command else { return Ok(()) };
    change.may_record = call.require(Route::RecordOrder.permission()).is_ok();
    if let Some(Subject::Change(repeat)) = subject {
        repeat.may_record = change.may_record;
    }
    let instead = "Here, place a further order with the same `reference`, and return units by the \
                   ids of their lines.";
    state.require_one_home("The change of an order", instead)
}
