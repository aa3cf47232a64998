//! Records sales that were paid, but that the cluster has lost. It never voids their keys.

use http::Method;

use super::encoding::resource;
use super::holds::RawHold;
use super::orders::with_details;
use super::{CallError, Changed, Client, HoldDetails, HoldOrder};
use crate::runtime::Instant;

impl Client {
    /// Records a paid sale after a restore, with the order and the key of its lost placement. A
    /// sale that the cluster knows is a replay. Needs schema version 7, the scope `configure`, and
    /// paused items.
    pub async fn record_sale(
        &self,
        item: &str,
        order: &HoldOrder,
        key: &str,
        deadline: Instant,
    ) -> (Changed, HoldDetails) {
        let sending = async {
            let path = format!("{}/sales", resource("items", item)?);
            let answer = self.send(Method::POST, &path, Some(order), Some(key), deadline).await?;
            let mut hold = RawHold::found(&answer.body);
            hold.replayed = answer.replayed;
            Ok::<_, CallError>(hold)
        };
        let sold = sending.await.map_err(|error| match error {
            CallError::Refused(problem) => Changed::Refused(problem),
            CallError::Unavailable(last) => Changed::Unavailable(last),
            CallError::Unknown { last, .. } => Changed::Unresolved { key: key.to_owned(), last },
            CallError::Invalid(reason) => Changed::Invalid(reason),
        });
        with_details(sold.map_err(Box::new), RawHold::into_changed, Changed::Invalid)
    }
}
