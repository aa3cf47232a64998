//! The terms of a key, which the shop stores before it sends them.

use holdfast_ledger::HoldId;
use serde_json::{Value, json};

use super::super::call::Ask;

/// A requested line. With several items, it is sent as `from`.
#[derive(Debug, Clone)]
pub(super) struct WantedLine {
    pub(super) items: Vec<&'static str>,
    pub(super) quantity: u64,
}

/// The sold unit that an exchange gives back.
#[derive(Debug, Clone, Copy)]
pub(super) struct ExchangedUnit {
    pub(super) line: HoldId,
    pub(super) after_shipment: bool,
    /// Whether the new order is sold at once.
    pub(super) confirm: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Purchase {
    /// Is also the reference, by which the model finds the records of a key.
    pub(super) key: String,
    pub(super) buyer: String,
    /// The key of the first version. An exchange begins another basket.
    pub(super) basket: String,
    /// No two lines share an item. A single hold has no lines.
    pub(super) lines: Vec<WantedLine>,
    pub(super) replaces: Option<HoldId>,
    pub(super) returns: Option<ExchangedUnit>,
}

impl Purchase {
    /// Returns the first version of a basket.
    pub(super) fn new(key: &str, buyer: &str, lines: Vec<WantedLine>) -> Purchase {
        let (key, buyer) = (key.to_owned(), buyer.to_owned());
        Purchase { basket: key.clone(), key, buyer, lines, ..Purchase::default() }
    }

    /// Returns a request with these terms, beside the members that `body` has.
    pub(super) fn request(&self, path: &str, mut body: Value) -> Ask {
        let line = |WantedLine { items, quantity }: &WantedLine| match items[..] {
            [item] => json!({"item": item, "quantity": quantity}),
            _ => json!({"from": items, "quantity": quantity}),
        };
        (body["buyer"], body["reference"]) = (json!(self.buyer), json!(self.key));
        body["lines"] = self.lines.iter().map(line).collect();
        if let Some(old) = self.replaces {
            body["replaces"] = json!(old.to_string());
        }
        if let Some(ExchangedUnit { line, after_shipment, confirm }) = self.returns {
            body["confirm"] = json!(confirm);
            body["returns"] =
                json!({"hold": line.to_string(), "quantity": 1, "after_shipment": after_shipment});
        }
        Ask::post(path, &self.key, body)
    }
}
