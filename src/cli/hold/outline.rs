//! The members of a hold, cart or order that commands decide by.
//!
//! Unlike the client's `Reservation`, these types accept a newer node's states.

use serde::Deserialize;

#[derive(Clone, Deserialize)]
pub(in crate::cli) struct HoldOutline {
    pub(in crate::cli) id: String,
    pub(in crate::cli) item: String,
    pub(in crate::cli) state: HoldStanding,
    pub(in crate::cli) sold: u64,
    pub(in crate::cli) buyer: Option<String>,
    pub(in crate::cli) reference: Option<String>,
    pub(in crate::cli) confirm_reference: Option<String>,
    #[serde(default)]
    pub(in crate::cli) shipped: u64,
    #[serde(default)]
    pub(in crate::cli) order: bool,
    #[serde(default)]
    pub(in crate::cli) lines: Vec<HoldOutline>,
    #[serde(default)]
    pub(in crate::cli) lines_not_shipped: bool,
    #[serde(default)]
    pub(in crate::cli) returning: bool,
    #[serde(default)]
    pub(in crate::cli) stayed_sold: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::cli) enum HoldStanding {
    Waiting,
    Held,
    Sold,
    Expired,
    Returned,
    /// Released, or in a state that this build does not know.
    #[serde(other)]
    Other,
}

/// A page of `GET /v1/holds`. A command that prints the holds keeps them as JSON.
#[derive(Deserialize)]
pub(in crate::cli) struct PageOfHolds<H = HoldOutline> {
    pub(in crate::cli) holds: Vec<H>,
    pub(in crate::cli) next_cursor: Option<String>,
}

/// The outcome of a placement's key.
#[derive(Deserialize)]
pub(in crate::cli) struct ReceiptOutline<H = HoldOutline> {
    pub(in crate::cli) state: String,
    pub(in crate::cli) hold: Option<H>,
}

impl<H> ReceiptOutline<H> {
    /// Returns whether the node knows neither an attempt with the key nor its void.
    pub(in crate::cli) fn is_unused(&self) -> bool {
        self.state == "not_found"
    }
}
