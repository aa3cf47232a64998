//! The driver's calls about holds and orders.

use std::sync::mpsc;
use std::time::Duration;

use holdfast::client::{
    CallError, ChangeCall, Checkout, CheckoutCause, CheckoutOutcome, Client, ConfirmOptions,
    HoldFilter, JointAdjustment, LineReturn, OrderChange, OrderRules, Payment, Purchase,
    PurchaseLine, Reservation, ReservationState, Selection,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::catalogue::{filter, typed};
use super::{Call, Options, failed};

/// Makes the call. Returns `None` if it is none of these.
pub(super) async fn run(client: &Client, call: &Call) -> Option<Value> {
    let (name, options, until) = (call.name(), &call.options, client.deadline());
    let key = &options.key;
    let wanted = || match call.target.as_str() {
        Some(item) => purchase(Some(item), &options.lines, options),
        None => purchase(None, &call.target, options),
    };
    // The cases watch for the routes of a checkout's confirm and of a change.
    let alone = client.clone().with_batching(false);
    let done = |result| shown("done", result);
    let list = async |filter: HoldFilter| {
        let holds = client.list_reservations(&filter).collect().await;
        typed(holds.map(|holds| Vec::from_iter(holds.iter().map(members))))
    };
    Some(match call.call.as_str() {
        "place" | "place_or_wait" | "place_order" => {
            shown("held", client.reserve(&wanted(), key, until).await)
        }
        "record_sale" | "record_order" => done(client.record_purchase(&wanted(), key, until).await),
        "receipt" => typed(client.receipt(&wanted(), key).await),
        "void" => typed(client.void_key(&wanted(), key, until).await),
        "checkout" => checkout(alone, call).await,
        "extend" => done(client.extend(name, options.ttl_ms, key, until).await),
        "confirm" => {
            let mut how = ConfirmOptions::default();
            (how.units, how.reacquire) = (options.units.clone(), options.reacquire);
            done(client.confirm(name, &how, key, until).await)
        }
        "release" => done(client.release(name, options.reason.as_deref(), key, until).await),
        "return" => done(client.take_back(name, &options.returned(), key, until).await),
        "change" => done(alone.change_order(name, &change(options), key, until).await),
        "orders_to_ship" => typed(client.orders_to_ship().collect().await),
        "ship" if call.target.is_object() => {
            let order = Reservation::deserialize(&call.target).expect("the target is an order");
            if options.have_left {
                done(client.ship_order_that_has_left(&order, until).await)
            } else {
                done(client.ship_order(&order, until).await)
            }
        }
        "ship" if options.lines == true => match options.shipped.as_u64() {
            Some(shipped) => done(client.ship_up_to(name, shipped, until).await),
            None => done(client.ship_all(name, until).await),
        },
        // Only the command line ships a cart without its lines.
        "ship" => {
            let call = ChangeCall::of_shipment(options.shipped.as_u64(), false);
            done(client.run_change(name, call, until).await.and_then(|it| it.into_reservation()))
        }
        "get_hold" => typed(client.reservation(name).await),
        "list_holds" => list(filter(options).of_item(name)).await,
        "holds_of" => list(filter(options).of_buyer(name)).await,
        "list_unshipped" => {
            list(options.item.iter().fold(filter(options).unshipped(), HoldFilter::of_item)).await
        }
        "list_orders" => {
            let state = Deserialize::deserialize(&options.state).expect("a state");
            typed(client.list_orders(state).collect().await)
        }
        "find_orders" => typed(client.find_orders(name).collect().await),
        "order_book" => typed(client.order_book().await),
        "put_order_book" => {
            let rules = OrderRules::deserialize(&call.target).expect("the target has rules");
            typed(client.put_order_book(&rules, until).await)
        }
        "adjust_together" | "move" => {
            let adjusted = client.adjust_together(&adjustment(call), key, until).await;
            adjusted.map_or_else(
                failed,
                |it| json!({"outcome": "adjusted", "items": it.items, "replayed": it.replayed}),
            )
        }
        _ => return None,
    })
}

fn purchase(item: Option<&str>, lines: &Value, options: &Options) -> Purchase {
    let mut purchase = match item {
        Some(item) => Purchase::of(item, selection(options), &options.buyer),
        None => Purchase::order(&options.buyer),
    };
    purchase.ttl_ms = options.ttl_ms;
    purchase.lines = entries(lines).map(line).collect();
    purchase = options.reference.iter().fold(purchase, Purchase::with_reference);
    purchase = options.replaces.iter().fold(purchase, Purchase::replacing);
    purchase = options.sold_units().into_iter().fold(purchase, Purchase::returning);
    purchase =
        options.wait_ms.into_iter().map(Duration::from_millis).fold(purchase, Purchase::or_wait);
    let purchase = match options.confirm {
        Some(true) => purchase.confirmed(),
        Some(false) => purchase.unconfirmed(),
        None => purchase,
    };
    if options.again { purchase.again() } else { purchase }
}

fn entries(list: &Value) -> impl Iterator<Item = Options> {
    Option::<Vec<Options>>::deserialize(list).expect("a list").into_iter().flatten()
}

fn line(given: Options) -> PurchaseLine {
    let mut line = match &given.item {
        Some(item) => PurchaseLine::of(item, selection(&given)),
        None => PurchaseLine::first_of(&given.from, given.quantity.unwrap_or(1)),
    };
    line.reference = given.reference;
    line
}

fn change(options: &Options) -> OrderChange {
    let returns = entries(&options.returns).map(|given| {
        let units = match &given.item {
            Some(item) => LineReturn::of_item(item, selection(&given)),
            None => LineReturn::of_line(&given.hold, selection(&given)),
        };
        let units = if given.after_shipment { units.after_shipment() } else { units };
        if given.restock == Some(false) { units.without_restock() } else { units }
    });
    let mut change = returns.fold(OrderChange::default(), OrderChange::returning);
    change.lines = entries(&options.lines).map(line).collect();
    change
}

fn selection(options: &Options) -> Selection {
    let quantity = options.quantity.or(options.sold_units().and_then(|sold| sold.quantity));
    let mut selection =
        options.units.as_ref().map_or(Selection::any(quantity.unwrap_or(1)), Selection::named);
    selection.adjacent = options.adjacent;
    options.category.iter().fold(selection, Selection::in_category)
}

fn adjustment(call: &Call) -> JointAdjustment {
    let reason = call.options.reason.as_ref().expect("a reason");
    let adjustment = match call.value.as_str().zip(call.options.quantity) {
        Some((to, quantity)) => JointAdjustment::moving(call.name(), to, quantity, reason),
        None => JointAdjustment::new(Vec::deserialize(&call.target).expect("changes"), reason),
    };
    if call.options.again { adjustment.again() } else { adjustment }
}

async fn checkout(client: Client, Call { target, options, .. }: &Call) -> Value {
    let terms = Options::deserialize(target).expect("the target is a purchase");
    let checkout =
        Checkout::new(purchase(terms.item.as_deref(), &terms.lines, &terms), &options.key);
    let checkout = if options.paid { checkout.paid() } else { checkout };
    let checkout = if options.first_try { checkout.first_try() } else { checkout };
    let pay_within = options.pay_within_ms.map(Duration::from_millis);
    let checkout = pay_within.into_iter().fold(checkout, Checkout::pay_within);
    let payment = match options.charge {
        Some(true) => Payment::Paid,
        Some(false) => Payment::Declined,
        None => Payment::Open,
    };
    let ((log, payments), fails) = (mpsc::channel(), options.fails.clone());
    // A shop runs its checkout in a task, so the future must be `Send`.
    let task = tokio::spawn(async move {
        let record = |step: &'static str| {
            log.send(step)?;
            if fails == step { Err(step.into()) } else { Ok(()) }
        };
        let charge = async |_, _| record("charge").map(|()| payment);
        client.checkout(checkout, charge, async |_| record("refund")).await
    });
    let mut result = match task.await.expect("no panic") {
        Ok(CheckoutOutcome::Sold(hold)) => json!({"outcome": "sold", "hold": members(&hold)}),
        Ok(CheckoutOutcome::NotSold(why)) => not_sold(&why),
        Ok(CheckoutOutcome::Pending(why)) => pending(&why),
        Err(error) => json!({"outcome": "error", "detail": error.to_string()}),
    };
    result["payments"] = payments.try_iter().collect();
    result
}

fn not_sold(why: &CheckoutCause) -> Value {
    let mut shown =
        json!({"outcome": "not-sold", "reason": why.reason(), "detail": why.to_string()});
    if let CheckoutCause::Failed(CallError::Refused(problem)) = why {
        shown["problem"] = json!(problem.members);
    }
    shown
}

fn pending(why: &CheckoutCause) -> Value {
    let mut shown =
        json!({"outcome": "pending", "reason": why.reason(), "detail": why.to_string()});
    if let CheckoutCause::PaymentDue { expires_at, pay_by, .. } = why {
        (shown["expires_at"], shown["pay_by"]) = (json!(expires_at), json!(pay_by));
    }
    shown
}

fn shown(outcome: &str, result: Result<Reservation, CallError>) -> Value {
    result.map_or_else(failed, |hold| {
        let outcome = if hold.state == ReservationState::Waiting { "waiting" } else { outcome };
        json!({"outcome": outcome, "replayed": hold.replayed, "hold": members(&hold)})
    })
}

/// Shows a hold. Unlike a node, it keeps the empty members that the cases read.
fn members(hold: &Reservation) -> Value {
    let mut members = json!(hold);
    members["units"] = json!(hold.units);
    members["shipped"] = json!(hold.shipped);
    members["lines"] = hold.lines.iter().map(self::members).collect();
    members
}
