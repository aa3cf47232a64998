//! The problems of carts and shipments.

use holdfast_client::api::ProblemKind;
use holdfast_ledger::{HoldId, HoldView};

use super::HttpError;
use super::body::ProblemBody;
use super::catalog::ProblemType;

/// The problems of a hold that has ended.
pub(crate) const ENDED: [ProblemKind; 3] =
    [ProblemKind::HoldConfirmed, ProblemKind::HoldReleased, ProblemKind::HoldExpired];
/// The problems of taking stock, by a placement or by `reacquire`.
pub(crate) const NO_STOCK: [ProblemKind; 5] = [
    ProblemKind::SoldOut,
    ProblemKind::InsufficientStock,
    ProblemKind::BuyerLimit,
    ProblemKind::ItemClosed,
    ProblemKind::RegionClosed,
];

pub(crate) const HOLD_GATHERING: ProblemType = ProblemType {
    uri: "/problems/hold-gathering",
    status: 409,
    title: "The cart does not have all its lines yet.",
    retryable: false,
    retry_same_key: true,
    explanation: "The call that placed this cart was interrupted, or is still running. Repeat that \
                  call with its key until it succeeds, then send this one again. A cart that is \
                  still gathering after 30 seconds expires. Nothing was changed.",
};

pub(crate) const PART_OF_CART: ProblemType = ProblemType {
    uri: "/problems/part-of-cart",
    status: 409,
    title: "The hold is a line of a cart.",
    retryable: false,
    retry_same_key: false,
    explanation: "A line is extended, confirmed and released with its cart. Send the call to the \
                  hold that `cart` names. Only a return or a shipment acts on a line, and a part \
                  of a bundle is returned only with its bundle, while that is remembered. Nothing \
                  was changed.",
};

pub(crate) const HOLD_SHIPPED: ProblemType = ProblemType {
    uri: "/problems/hold-shipped",
    status: 409,
    title: "The units have shipped.",
    retryable: false,
    retry_same_key: false,
    explanation: "A plain return or exchange takes only unshipped units. When a parcel has come \
                  back, send the call with `\"after_shipment\": true`. If a shop reports no \
                  parcels, its filed sales count as shipped. Nothing was changed.",
};

pub(crate) const ORDER_CHANGED: ProblemType = ProblemType {
    uri: "/problems/order-changed",
    status: 409,
    title: "The order has changed since it was packed.",
    retryable: false,
    retry_same_key: false,
    explanation: "Units were cancelled after the shipment's `unit_count` was read, and may be on \
                  sale again. Keep the parcel back, and pack the order as it is now.",
};

pub(crate) const PAID_TWICE: ProblemType = ProblemType {
    uri: "/problems/paid-twice",
    status: 409,
    title: "Another payment has bought the hold.",
    retryable: false,
    retry_same_key: false,
    explanation: "A confirm with another `reference` has sold the order or hold, and that sale \
                  stands. This payment has bought nothing: refund it, and keep the first one.",
};

pub(super) fn paid_twice(hold: HoldView) -> ProblemBody {
    let first = hold.note.as_deref().unwrap_or_default();
    let detail = format!(
        "The payment {first:?} has bought it already, and that sale stands. Refund only the \
         payment of this confirm."
    );
    let problem = ProblemBody::new(PAID_TWICE, detail);
    ProblemBody { reason: Some("other-reference".to_owned()), ..problem }.with_hold(hold)
}

pub(super) fn shipped(hold: HoldView) -> HttpError {
    if let Some(detail) = super::orders::shipped(&hold) {
        return ProblemBody::new(HOLD_SHIPPED, detail).with_hold(hold).into();
    }
    let sold = hold.sold;
    let shipped = hold.sold.saturating_sub(hold.unshipped());
    let detail = format!(
        "Units sold: {sold}, shipped: {shipped}. A plain return takes only unshipped units. When a \
         parcel has come back, return its units with `\"after_shipment\": true`."
    );
    ProblemBody::new(HOLD_SHIPPED, detail).with_hold(hold).into()
}

/// Returns the problem of shipping a hold that is still held, or of returning such a line.
pub(crate) fn not_sold_yet(hold: HoldView) -> HttpError {
    let cart = hold.facts.as_ref().and_then(|facts| facts.line).map(|line| line.cart.to_string());
    let detail = match cart {
        Some(_) => "The line is not sold yet. If its cart is, the sale reaches it shortly: retry.",
        None => "The hold is held, not sold. Confirm it before you ship it.",
    };
    let problem = ProblemBody::new(ProblemKind::HoldNotSold, detail);
    ProblemBody { retryable: cart.is_some(), cart, ..problem }.with_hold(hold).into()
}

pub(super) fn gathering() -> HttpError {
    let detail = "The cart is still gathering its lines. Repeat the placing call with its key.";
    HttpError::new(HOLD_GATHERING, detail)
}

pub(super) fn part_of_bundle(cart: HoldId) -> HttpError {
    let detail = format!(
        "The hold is a part of a bundle in the cart {cart}, and comes back with that bundle. \
         Return the bundle's hold."
    );
    ProblemBody { cart: Some(cart.to_string()), ..ProblemBody::new(PART_OF_CART, detail) }.into()
}

pub(super) fn part_of_cart(cart: HoldId) -> HttpError {
    let detail = format!("The hold is a line of the cart {cart}. Send the call there.");
    ProblemBody { cart: Some(cart.to_string()), ..ProblemBody::new(PART_OF_CART, detail) }.into()
}
