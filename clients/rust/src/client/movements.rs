//! Lists the movements that explain an item's stock.

use serde::{Deserialize, Serialize};

use super::encoding::{not_a, query_of, resource};
use super::{CallError, Client, Listing, path_segment};
use crate::api::{LIST_LIMIT_MAX, Timestamp};

/// The cause and the size of a change of stock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StockCause {
    /// `sale`, `shipment`, `return`, `write-off`, `delta`, `count`, `allowance`, `link` or `other`.
    pub cause: String,
    /// A finer cause, such as `created`, `move` or `transfer`.
    pub detail: Option<String>,
    /// Positive if units come, and negative if they go. May be absent before schema version 7.
    pub units: Option<i64>,
    /// The reason that an adjustment gave.
    pub reason: Option<String>,
}

/// A change of a bucket's stock, with the bucket's figures after the whole log entry. A movement
/// from before schema version 7 may lack the figures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Movement {
    /// The ledger time of the change.
    pub at: Timestamp,
    /// The cause and the units.
    #[serde(flatten)]
    pub change: StockCause,
    /// Whether this is a return of shipped units.
    #[serde(default)]
    pub after_shipment: bool,
    /// The id of the hold that was sold, shipped or returned.
    pub hold: Option<String>,
    /// The hold's buyer.
    pub buyer: Option<String>,
    /// The hold's reference.
    pub reference: Option<String>,
    /// The id of the hold's predecessor.
    pub replaces: Option<String>,
    /// The bucket's region.
    pub region: String,
    /// The bucket.
    pub bucket: u16,
    /// Units that are neither held nor sold.
    pub available: Option<u64>,
    /// Units held.
    pub held: Option<u64>,
    /// Units sold.
    pub sold: Option<u64>,
    /// A tracked item's sold units that have left the shelf.
    pub shipped: Option<u64>,
    /// A tracked item's units on the shelf.
    pub on_hand: Option<i64>,
    /// The units that a tracked item may sell beyond the shelf.
    pub allowance: Option<i64>,
    /// The promised units that the item lacks.
    pub short: Option<u64>,
}

/// Movements, perhaps none, and either the cursor of older ones or the start of the list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MovementPage {
    /// The movements, newest first.
    pub movements: Vec<Movement>,
    /// The cursor of the next page; absent on the last.
    pub next_cursor: Option<String>,
    /// On the last page: no later movement is missing.
    pub since: Option<Timestamp>,
    /// On the last page: whether the list reaches back to the item's creation.
    pub complete: Option<bool>,
}

impl Client {
    /// Lists an item's movements, newest first, as far back as a node keeps its events.
    pub fn list_movements(&self, item: &str) -> Listing<Movement> {
        let route = format!("/v1/items/{}/movements", path_segment(item));
        self.listing(&route, &[], "movements", serde_json::from_value)
    }

    /// Reads one page of [`Client::list_movements`]. The last says how far back the list reaches.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn movements(
        &self,
        item: &str,
        cursor: Option<&str>,
    ) -> Result<MovementPage, CallError> {
        let item = resource("items", item)?;
        let query = query_of(&[("cursor", cursor)]);
        let page = self.get(&format!("{item}/movements?limit={LIST_LIMIT_MAX}{query}")).await?;
        serde_json::from_value(page.body).map_err(|e| not_a("a page of movements", e))
    }
}
