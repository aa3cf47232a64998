//! Records sales that were paid, but that the cluster has lost. It never voids their keys.

use http::Method;

use super::encoding::resource;
use super::holds::RawHold;
use super::{CallError, Client, Purchase, Reservation};
use crate::runtime::Instant;

impl Client {
    /// Records a paid sale after a restore, with the key of its lost placement. The purchase names
    /// the items and seats that were sold. A sale that the cluster knows is a replay. Needs the
    /// scope `configure`, and paused items.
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
        let path = match &purchase.item {
            Some(item) => format!("{}/sales", resource("items", item)?),
            None => "/v1/sales".to_owned(),
        };
        let answer = self.send(Method::POST, &path, Some(purchase), Some(key), deadline).await?;
        let mut hold = RawHold::found(&answer.body);
        hold.replayed = answer.replayed;
        hold.into_reservation()
    }
}
