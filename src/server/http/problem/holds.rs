//! The problems for each [`HoldRefusal`].

use super::body::ProblemBody;
use super::catalog::ProblemType;
use super::{HttpError, waiting};
use crate::server::http::seats::problems as seats;
use crate::server::ledger::HoldRefusal;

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

impl From<HoldRefusal> for HttpError {
    fn from(refusal: HoldRefusal) -> HttpError {
        match refusal {
            HoldRefusal::UnitsTaken { units, may_return } => seats::units_taken(units, may_return),
            HoldRefusal::NotAdjacent => seats::not_adjacent(),
            HoldRefusal::UnitsAreNamed => seats::units_are_named(),
            HoldRefusal::Waiting { ahead } => waiting::hold_waiting(ahead),
            HoldRefusal::WaitingListFull { max } => waiting::list_full(max),
            HoldRefusal::SoldOutWithList { may_return, waiting } => {
                waiting::sold_out(may_return, waiting)
            }
            HoldRefusal::OpenWaits { waiting } => waiting::open_waits(waiting),
            HoldRefusal::Gathering => HttpError::new(
                HOLD_GATHERING,
                "The cart is still gathering its lines. Repeat the placing call with its key.",
            ),
            HoldRefusal::PartOfCart { cart } => {
                let detail = format!("The hold is a line of the cart {cart}. Send the call there.");
                let cart = Some(cart.to_string());
                ProblemBody { cart, ..ProblemBody::new(PART_OF_CART, detail) }.into()
            }
        }
    }
}
