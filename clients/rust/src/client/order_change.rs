//! Changes a paid order: returns units and appends lines, all or none.

use http::Method;
use serde::Serialize;

use super::adjustments::made_final;
use super::batcher::BatchOperation;
use super::changes::final_or_unknown;
use super::encoding::{is_default, is_true, not_a, resource};
use super::request::ClientRequest;
use super::{CallError, Client, PurchaseLine, Reservation, Selection, answered, to_json};
use crate::runtime::Instant;

/// A change of a paid order, with at least one return or line.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OrderChange {
    /// The units that come back.
    #[serde(skip_serializing_if = "is_default")]
    pub returns: Vec<LineReturn>,
    /// The lines to sell and append. A refusal has the index of one as `line`.
    #[serde(skip_serializing_if = "is_default")]
    pub lines: Vec<PurchaseLine>,
}

impl OrderChange {
    /// Adds a return.
    #[must_use]
    pub fn returning(mut self, units: LineReturn) -> OrderChange {
        self.returns.push(units);
        self
    }

    /// Adds a line.
    #[must_use]
    pub fn with_line(mut self, item: impl Into<String>, selection: Selection) -> OrderChange {
        self.lines.push(PurchaseLine::of(item, selection));
        self
    }
}

/// Units of one line that an [`OrderChange`] takes back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LineReturn {
    /// The line's item, if no other line can give such units.
    #[serde(skip_serializing_if = "is_default")]
    pub item: Option<String>,
    /// The line's id, in place of `item`.
    #[serde(skip_serializing_if = "is_default")]
    pub hold: Option<String>,
    /// The number of units.
    #[serde(skip_serializing_if = "is_default")]
    pub quantity: Option<u64>,
    /// The ids of the units, in place of `quantity`.
    #[serde(skip_serializing_if = "is_default")]
    pub units: Vec<String>,
    /// Whether shipped units come back, instead of unshipped ones.
    #[serde(skip_serializing_if = "is_default")]
    pub after_shipment: bool,
    /// Whether the units can be sold again. Otherwise they are written off.
    #[serde(skip_serializing_if = "is_true")]
    pub restock: bool,
}

impl LineReturn {
    /// Returns unshipped units of an item to stock: [`Selection::any`] or [`Selection::named`].
    pub fn of_item(item: impl Into<String>, selection: Selection) -> LineReturn {
        let Selection { quantity, units, .. } = selection;
        let item = Some(item.into());
        let quantity = units.is_empty().then_some(quantity);
        LineReturn { item, hold: None, quantity, units, after_shipment: false, restock: true }
    }

    /// As [`LineReturn::of_item`], by the id of the line.
    pub fn of_line(id: impl Into<String>, selection: Selection) -> LineReturn {
        LineReturn { item: None, hold: Some(id.into()), ..LineReturn::of_item("", selection) }
    }

    /// Takes back shipped units instead.
    #[must_use]
    pub fn after_shipment(self) -> LineReturn {
        LineReturn { after_shipment: true, ..self }
    }

    /// Writes the units off instead.
    #[must_use]
    pub fn without_restock(self) -> LineReturn {
        LineReturn { restock: false, ..self }
    }
}

impl Client {
    /// Changes a paid order wholly or not at all, once for each `key`. The order keeps its id.
    /// A cluster with homes by item refuses it.
    ///
    /// # Errors
    ///
    /// `Refused` is final for the key, so a surcharge can be paid back. An outage, a pause or a bad
    /// token is `Unknown`: repeat the call unchanged.
    pub async fn change_order(
        &self,
        id: &str,
        change: &OrderChange,
        key: &str,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        let path = format!("{}/change", resource("holds", id)?);
        let request = ClientRequest::new(Method::POST, &path, Some(key), to_json(change)?);
        let request = made_final(&request)?;
        let operation = BatchOperation::new("change", id, Some(key), &request.body);
        let outcome = self.retry_batched(&request, Some(operation), deadline).await;
        let response = outcome.result.map_err(|error| final_or_unknown(error, Some(key)))?;
        let answer = answered(&response, outcome.unanswered)?;
        let order = serde_json::from_value(answer.body).map_err(|e| not_a("an order", e))?;
        Ok(Reservation { replayed: answer.replayed, ..order })
    }
}
