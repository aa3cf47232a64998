//! The problems of carts.

use super::HttpError;
use super::body::ProblemBody;
use super::catalog::ProblemType;
use crate::server::ledger::HoldId;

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
                  hold that `cart` names. Only a return acts on a line. Nothing was changed.",
};

pub(super) fn gathering() -> HttpError {
    let detail = "The cart is still gathering its lines. Repeat the placing call with its key.";
    HttpError::new(HOLD_GATHERING, detail)
}

pub(super) fn part_of_cart(cart: HoldId) -> HttpError {
    let detail = format!("The hold is a line of the cart {cart}. Send the call there.");
    ProblemBody { cart: Some(cart.to_string()), ..ProblemBody::new(PART_OF_CART, detail) }.into()
}
