//! Shows orders. An order's own `quantity`, `sold` and `shipped` count no units, so no table has
//! them.

use comfy_table::Table;
use holdfast_client::{Reservation, ReservationState};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::json::without_nulls;
use crate::output::format::{abridged, counted, listed};
use crate::output::{Console, members, present, rows};

/// Stands in the place of an order's item.
pub(crate) const ORDER_LABEL: &str = "(order)";
/// The members of a hold or an event that count the order itself.
const OWN_FIGURES: [&str; 6] = ["quantity", "sold", "shipped", "came_back", "returned", "parcel"];
/// The most lines that a list names for one order.
const NAMED_LINES_MAX: usize = 3;

pub(crate) fn as_order(hold: &Value) -> Option<Reservation> {
    Reservation::deserialize(hold).ok().filter(|hold| hold.order)
}

/// Returns a hold as a row among others.
pub(crate) fn as_row(hold: &Value) -> Value {
    let mut row = hold.clone();
    if let Some(members) = row.as_object_mut().filter(|_| as_order(hold).is_some()) {
        members.retain(|name, _| !OWN_FIGURES.contains(&name.as_str()));
        members.insert("item".to_owned(), ORDER_LABEL.into());
    }
    row
}

/// Prints any hold as the node sent it. Without `--json`, an order has a table of its lines.
pub(crate) fn print_hold(console: Console, hold: &Value) {
    let Some(order) = as_order(hold).filter(|_| !console.is_json()) else {
        return console.object(hold);
    };
    console.table(members(&summary(&order)));
    if hold.get("lines").is_none() {
        let lines = counted(order.line_count, "line");
        console.message(&format!("to see its {lines}: holdfast order show {}", order.id));
    } else if order.lines.is_empty() {
        console.message("its lines are missing: never placed, forgotten, or of a deleted item");
    } else {
        console.table(line_table(&order.lines));
        if order.lines.len() < order.line_count && !order.gathering {
            console
                .message("some lines are missing: never placed, forgotten, or of a deleted item");
        }
    }
    if let Some(note) = undeliverable_note(&order) {
        console.message(&note);
    }
}

/// Names the paid units whose item was deleted before they shipped.
pub(super) fn undeliverable_note(order: &Reservation) -> Option<String> {
    let goods = listed(order.undeliverable.iter().map(|it| format!("{}={}", it.item, it.quantity)));
    let id = &order.id;
    (!goods.is_empty())
        .then(|| format!("note: {id} has paid, unshipped units of deleted items: {goods}"))
}

/// Prints an order and its exchanges. With `--json`, those are the member `exchanges`.
pub(super) fn print_with_exchanges(console: Console, mut orders: Vec<Value>) {
    if console.is_json() && orders.len() > 1 {
        orders[0]["exchanges"] = orders.split_off(1).into();
    }
    orders.iter().for_each(|order| print_hold(console, order));
}

/// Says so if an order's shipment has left units behind.
pub(crate) fn note_unshipped(console: Console, order: &Reservation) {
    if order.lines_not_shipped {
        console.message(&format!(
            "note: later lines or an exchange of {} have not shipped. `holdfast order list \
             --unshipped` shows them",
            order.id
        ));
    }
}

pub(super) fn print_list(console: Console, orders: &[Reservation]) {
    console.data(&json!({ "orders": orders }), || order_table(orders));
}

/// Tabulates orders with enough of each to tell them apart.
pub(super) fn order_table<'a>(orders: impl IntoIterator<Item = &'a Reservation>) -> Table {
    let orders = Vec::from_iter(orders.into_iter().map(order_row));
    rows(&orders, &["id", "state", "buyer", "placed_at", "lines"])
}

pub(super) fn order_row(order: &Reservation) -> Value {
    let state = match order.replaced_by {
        Some(_) => "replaced".into(),
        None if super::lookup::is_exchanged(order) => "exchanged".into(),
        None if super::lookup::is_emptied(order) => "emptied".into(),
        None => json!(order.state),
    };
    let sold_at = if order.undated { json!("unknown") } else { json!(order.sold_at) };
    let is_held = order.state == ReservationState::Held;
    json!({
        "id": order.id, "state": state, "buyer": order.buyer, "reference": order.reference,
        "placed_at": order.placed_at, "expires_at": is_held.then_some(order.expires_at),
        "sold_at": sold_at, "lines": contents(order),
    })
}

pub(super) fn line_table<'a>(lines: impl IntoIterator<Item = &'a Reservation>) -> Table {
    let lines = Vec::from_iter(lines.into_iter().map(line_row));
    let optional = [
        "shipped",
        "came_back",
        "to_ship",
        "ships",
        "units",
        "included",
        "change",
        "replaced_by",
        "billable",
    ];
    let mut columns = vec!["id", "item", "state", "quantity", "sold"];
    columns.extend(present(&lines, &optional));
    rows(&lines, &columns)
}

pub(super) fn line_row(line: &Reservation) -> Value {
    let if_any = |units: u64| (units > 0).then_some(units);
    let usual = if line.included { 0 } else { line.sold };
    json!({
        "id": line.id, "item": line.item, "state": line.state, "quantity": line.quantity,
        "sold": line.sold, "shipped": if_any(line.shipped), "came_back": if_any(line.came_back),
        "units": (!line.units.is_empty()).then_some(&line.units),
        "included": line.included.then_some("yes"), "replaced_by": line.replaced_by,
        "to_ship": line.to_ship.and_then(if_any), "ships": (!line.ships).then_some("no"),
        "change": line.change, "short": if_any(line.short),
        "billable": line.billable.filter(|units| line.to_ship.is_some() && *units != usual),
    })
}

fn summary(order: &Reservation) -> Value {
    let is_held = order.state == ReservationState::Held;
    let is_changed = order.changes > 0;
    let has_deadline = is_held || order.state == ReservationState::Expired;
    without_nulls(json!({
        "id": order.id, "state": order.state, "buyer": order.buyer, "reference": order.reference,
        "confirm_reference": order.confirm_reference, "release_reason": order.release_reason,
        "replaces": order.replaces, "replaced_by": order.replaced_by, "placed_at": order.placed_at,
        "expires_at": has_deadline.then_some(order.expires_at),
        "pay_by": order.pay_by, "renews": order.renews,
        "changes": is_changed.then_some(order.changes),
        "line_count": is_changed.then_some(order.line_count),
        "unit_count": order.unit_count.filter(|_| is_changed),
        "extends_left": is_held.then_some(order.extends_left),
        "gathering": order.gathering.then_some(true), "returning": order.returning.then_some(true),
    }))
}

/// Names the units that the return of a whole order has restocked or written off between two reads.
pub(super) fn returned_between(before: &Reservation, after: &Reservation, restock: bool) -> String {
    let change = |new: &Reservation| {
        let old = before.lines.iter().find(|line| line.id == new.id);
        let units = old.map_or(new.quantity, |old| old.sold).saturating_sub(new.sold);
        let part = if new.included { " (in a bundle)" } else { "" };
        (units > 0).then(|| format!("{}={units}{part}", new.item))
    };
    let notes = [(true, "came back"), (false, "written off")].map(|(is_restocked, fate)| {
        let lines = after.lines.iter().filter(|line| (restock || !line.ships) == is_restocked);
        match listed(lines.filter_map(change)).as_str() {
            "" => (is_restocked == restock).then(|| format!("{fate} just now: nothing")),
            units => Some(format!("{fate} just now: {units}")),
        }
    });
    Vec::from_iter(notes.into_iter().flatten()).join("\n")
}

/// Names the first lines as they were ordered, or as they are now if the order was changed.
fn contents(order: &Reservation) -> String {
    let units = |line: &Reservation| if order.changes > 0 { line.sold } else { line.quantity };
    let ordered = order.lines.iter().filter(|line| !line.included && units(line) > 0);
    abridged(ordered.map(|line| format!("{}={}", line.item, units(line))), NAMED_LINES_MAX)
}
