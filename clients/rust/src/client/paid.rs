//! Records sales that were paid, but that the cluster has lost. It never voids their keys.

use http::Method;
use serde::Serialize;

use super::changes::unchanged;
use super::encoding::resource;
use super::holds::RawHold;
use super::orders::with_details;
use super::{CallError, Changed, Client, HoldDetails, HoldOrder, Purchase, Reservation};
use crate::runtime::Instant;

impl Client {
    /// Records a paid sale after a restore, with the key of its lost placement. The purchase names
    /// the items and seats that were sold. A sale that the cluster knows is a replay. Needs schema
    /// version 7, the scope `configure`, and paused items.
    ///
    /// # Errors
    ///
    /// As [`Client::send`].
    pub async fn record_purchase(
        &self,
        purchase: &Purchase,
        key: &str,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        self.send_sale(purchase.item.as_deref(), purchase, key, deadline).await?.into_reservation()
    }

    /// As [`Client::record_purchase`], with the older types.
    pub async fn record_sale(
        &self,
        item: &str,
        order: &HoldOrder,
        key: &str,
        deadline: Instant,
    ) -> (Changed, HoldDetails) {
        let sold = self.send_sale(Some(item), order, key, deadline).await;
        with_details(sold.map_err(unchanged), RawHold::into_changed, Changed::Invalid)
    }

    async fn send_sale(
        &self,
        item: Option<&str>,
        body: &impl Serialize,
        key: &str,
        deadline: Instant,
    ) -> Result<RawHold, CallError> {
        let path = match item {
            Some(item) => format!("{}/sales", resource("items", item)?),
            None => "/v1/sales".to_owned(),
        };
        let answer = self.send(Method::POST, &path, Some(body), Some(key), deadline).await?;
        let mut hold = RawHold::found(&answer.body);
        hold.replayed = answer.replayed;
        Ok(hold)
    }
}
