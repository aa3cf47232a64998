//! Reads one hold, and lists the holds of an item or of a buyer.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::encoding::{not_a, resource};
use super::{CallError, Client, Hold, HoldDetails, HoldState, Listing, Reservation, WaitingHold};

/// A hold in any state, as a read, a list or an event shows it.
///
/// New code uses [`Reservation`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(untagged)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "most holds are of the large variant")]
pub enum ListedHold {
    /// The hold has its units, or has ended.
    Placed {
        /// The hold.
        #[serde(flatten)]
        hold: Hold,
        /// Its other members. A list has only the number of a cart's lines; each line is an entry.
        #[serde(flatten)]
        details: HoldDetails,
    },
    /// The hold is in a waiting list.
    Waiting(WaitingHold),
}

impl ListedHold {
    /// Returns the hold's id.
    pub fn id(&self) -> &str {
        match self {
            ListedHold::Placed { hold, .. } => &hold.id,
            ListedHold::Waiting(hold) => &hold.id,
        }
    }

    pub(super) fn parse(hold: &Value) -> Result<ListedHold, serde_json::Error> {
        if hold["state"] == "waiting" {
            return WaitingHold::deserialize(hold).map(ListedHold::Waiting);
        }
        let details = HoldDetails::deserialize(hold)?;
        Ok(ListedHold::Placed { hold: Hold::deserialize(hold)?, details })
    }
}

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

    /// Returns the query. `item` takes the place of the filter's own.
    fn parameters<'a>(&'a self, item: Option<&'a str>) -> [(&'a str, Option<&'a str>); 4] {
        [
            ("item", item.or(self.item.as_deref())),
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
        self.listing("/v1/holds", &filter.parameters(None), "holds", serde_json::from_value)
    }

    /// Reads a hold, with its lines if it is a cart. Returns `None` if the hold is unknown or has
    /// been forgotten.
    ///
    /// New code uses [`Client::reservation`].
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn get_hold(&self, id: &str) -> Result<Option<ListedHold>, CallError> {
        let hold = self.find(&resource("holds", id)?).await?;
        hold.as_ref().map(ListedHold::parse).transpose().map_err(|e| not_a("a hold", e))
    }

    /// Lists an item's holds, in the order of their ids.
    ///
    /// New code uses [`Client::list_reservations`].
    pub fn list_holds(&self, item: &str, filter: &HoldFilter) -> Listing<ListedHold> {
        self.holds(Some(item), filter)
    }

    /// Lists the sales that have units to ship: all, or those of an item, a buyer or both. Each
    /// line of a cart is an entry of its own.
    ///
    /// New code uses [`Client::list_reservations`].
    pub fn list_unshipped(&self, item: Option<&str>, buyer: Option<&str>) -> Listing<ListedHold> {
        let filters = [("unshipped", Some("true")), ("item", item), ("buyer", buyer)];
        self.listing("/v1/holds", &filters, "holds", |hold| ListedHold::parse(&hold))
    }

    /// Lists a buyer's holds on all items, or only those in `state`. Follows the cursors to the
    /// last page; each page has its own deadline.
    ///
    /// New code uses [`Client::list_reservations`].
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn holds_of(
        &self,
        buyer: &str,
        state: Option<HoldState>,
    ) -> Result<Vec<ListedHold>, CallError> {
        let filter = HoldFilter::default().of_buyer(buyer);
        self.holds(None, &state.into_iter().fold(filter, HoldFilter::in_state)).collect().await
    }

    fn holds(&self, item: Option<&str>, filter: &HoldFilter) -> Listing<ListedHold> {
        let filters = filter.parameters(item);
        self.listing("/v1/holds", &filters, "holds", |hold| ListedHold::parse(&hold))
    }
}
