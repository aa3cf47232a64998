//! Placements that may join a waiting list.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::holds::RawHold;
use super::{Client, NewHold, PlaceCall, Placing};
use crate::api::{TTL_MS_MAX, Timestamp};
use crate::runtime::Instant;

/// The outcome of a placement that may wait.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Joining {
    /// The hold is in the waiting list. Nothing is set aside, so charge nothing yet.
    Waiting {
        /// The hold.
        hold: WaitingHold,
        /// Whether an earlier attempt created the hold.
        replayed: bool,
    },
    /// An outcome that [`Client::place`] has too.
    Other(Placing),
}

/// A hold in the state `waiting`, which [`super::Hold`] cannot represent.
///
/// New code uses [`super::Reservation`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename = "waiting")]
#[non_exhaustive]
pub struct WaitingHold {
    /// The id, which the hold keeps when it gets its units.
    pub id: String,
    /// The item.
    pub item: String,
    /// The buyer.
    pub buyer: String,
    /// The units waited for.
    pub quantity: u64,
    /// The number of holds that have waited longer.
    pub ahead: u64,
    /// The time of the placement.
    pub placed_at: Timestamp,
    /// The longest wait, in ms.
    pub wait_ms: u64,
    /// The end of the wait.
    pub expires_at: Timestamp,
    /// The reference of the placement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
}

impl RawHold {
    pub(super) fn waiting(&self) -> Option<WaitingHold> {
        self.parse().ok()
    }
}

impl Client {
    /// Places a hold, or joins the item's waiting list for up to `wait` if too few units are free.
    /// `new` must name its buyer, and `wait` is from 1 ms to 366 days.
    ///
    /// The call does not wait for the units. Repeat it with the same arguments to see whether the
    /// hold has them. Retries and voids work as in [`Client::place_again`].
    ///
    /// New code uses [`Client::reserve`].
    pub async fn place_or_wait(
        &self,
        item: &str,
        new: &NewHold,
        wait: Duration,
        key: &str,
        deadline: Instant,
    ) -> Joining {
        let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        if !(1..=TTL_MS_MAX).contains(&wait_ms) {
            let rule = format!("the wait must be from 1 ms to 366 days, not {wait:?}");
            return Joining::Other(Placing::Invalid(rule));
        }
        let mut body = serde_json::json!(new);
        body["wait_ms"] = wait_ms.into();
        let call = PlaceCall { key_was_used: true, ..PlaceCall::new(item, new, key) };
        match self.place_raw(call, &body, deadline).await {
            Ok(raw) => match raw.waiting() {
                Some(hold) => Joining::Waiting { hold, replayed: raw.replayed },
                None => Joining::Other(raw.into_placing()),
            },
            Err(failed) => Joining::Other(*failed),
        }
    }
}
