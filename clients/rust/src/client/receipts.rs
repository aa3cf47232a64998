//! Looks up and voids the key of a placement.

use serde::{Deserialize, Serialize};

use super::encoding::{not_a, query_of, resource};
use super::{CallError, Client, PlaceCall, Purchase, RawHold, Reservation};
use crate::api::ReceiptState;
use crate::runtime::Instant;

/// The outcome of a placement's key so far.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyReceipt {
    /// The outcome. Only `Committed` and `Voided` are final.
    pub state: ReceiptState,
    /// The hold or order that the key made, without its lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<Reservation>,
    /// The meaning of the outcome, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

impl Client {
    /// Reads the outcome of a key. Only the purchase's `item`, `buyer` and `region` matter.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn receipt(&self, purchase: &Purchase, key: &str) -> Result<KeyReceipt, CallError> {
        let PlaceCall { item, buyer, region, .. } = purchase.call(key);
        let order = item.is_none().then_some("true");
        let query =
            query_of(&[("item", item), ("order", order), ("buyer", buyer), ("region", region)]);
        let path = format!("{}?{}", resource("receipts", key)?, query.trim_start_matches('&'));
        serde_json::from_value(self.get(&path).await?.body).map_err(|e| not_a("a receipt", e))
    }

    /// Returns the hold or order that a key has made, unchanged. After `None`, the key never makes
    /// one. Only the purchase's `item`, `buyer` and `region` matter.
    ///
    /// # Errors
    ///
    /// After `Unknown`, the key may still make a hold. The key of any call but a placement is
    /// refused with the reason `not-a-placing-key`.
    pub async fn void_key(
        &self,
        purchase: &Purchase,
        key: &str,
        deadline: Instant,
    ) -> Result<Option<Reservation>, CallError> {
        let PlaceCall { item, buyer, region, .. } = purchase.call(key);
        let hold = self.void_raw(item, buyer, region, key, deadline).await?;
        hold.map(|hold| RawHold::found(&hold).into_reservation()).transpose()
    }
}
