//! Reads one hold, and lists the holds of an item or of a buyer.

use serde_json::json;

use super::encoding::{not_a, resource};
use super::{CallError, Client, HoldState, Listing, Reservation};

/// The holds that [`Client::list_reservations`] keeps: name an item, a buyer or `unshipped`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HoldFilter {
    state: Option<String>,
    buyer: Option<String>,
    item: Option<String>,
    is_unshipped: bool,
}

impl HoldFilter {
    /// Keeps only the holds in this state.
    #[must_use]
    pub fn in_state(self, state: HoldState) -> HoldFilter {
        HoldFilter { state: json!(state).as_str().map(str::to_owned), ..self }
    }

    /// Keeps only this item's holds.
    #[must_use]
    pub fn of_item(self, item: impl Into<String>) -> HoldFilter {
        HoldFilter { item: Some(item.into()), ..self }
    }

    /// Keeps only the sales that have units to ship.
    #[must_use]
    pub fn unshipped(self) -> HoldFilter {
        HoldFilter { is_unshipped: true, ..self }
    }

    /// Keeps only the holds in the waiting list, instead of those in a [`HoldState`].
    #[must_use]
    pub fn waiting(self) -> HoldFilter {
        HoldFilter { state: Some("waiting".to_owned()), ..self }
    }

    /// Keeps only this buyer's holds.
    #[must_use]
    pub fn of_buyer(self, buyer: impl Into<String>) -> HoldFilter {
        HoldFilter { buyer: Some(buyer.into()), ..self }
    }

    fn parameters(&self) -> [(&str, Option<&str>); 4] {
        [
            ("item", self.item.as_deref()),
            ("buyer", self.buyer.as_deref()),
            ("state", self.state.as_deref()),
            ("unshipped", self.is_unshipped.then_some("true")),
        ]
    }
}

impl Client {
    /// Reads a hold or an order, with its lines. Returns `None` if it is unknown or forgotten.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn reservation(&self, id: &str) -> Result<Option<Reservation>, CallError> {
        let hold = self.find(&resource("holds", id)?).await?;
        hold.map(serde_json::from_value).transpose().map_err(|e| not_a("a hold", e))
    }

    /// Lists holds and orders. Each line is an entry of its own.
    pub fn list_reservations(&self, filter: &HoldFilter) -> Listing<Reservation> {
        self.listing("/v1/holds", &filter.parameters(), "holds", serde_json::from_value)
    }
}
