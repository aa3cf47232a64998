//! Placements that may join a waiting list.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Client, Incoming, NewHold, Placing};
use crate::api::Timestamp;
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

impl WaitingHold {
    /// Returns the hold that a void found, if that hold is waiting.
    pub(crate) fn in_receipt(answer: &Incoming) -> Option<WaitingHold> {
        let receipt: serde_json::Value = serde_json::from_slice(&answer.body).ok()?;
        WaitingHold::deserialize(&receipt["hold"]).ok()
    }

    /// Explains the hold to a caller whose result type cannot carry it.
    pub(super) fn unexpected(&self) -> String {
        format!("the key made {}, which is waiting: release it to leave the list", self.id)
    }
}

impl Joining {
    /// Converts the outcome of a placement that did not ask to wait.
    pub(super) fn without_wait(self) -> Placing {
        match self {
            Joining::Waiting { hold, .. } => Placing::Invalid(hold.unexpected()),
            Joining::Other(placing) => placing,
        }
    }
}

impl Client {
    /// Places a hold, or joins the item's waiting list for up to `wait` if too few units are free.
    /// `new` must name its buyer.
    ///
    /// The call does not wait for the units. Repeat it with the same arguments to see whether the
    /// hold has them. Retries and voids work as in [`Client::place_again`].
    pub async fn place_or_wait(
        &self,
        item: &str,
        new: &NewHold,
        wait: Duration,
        key: &str,
        deadline: Instant,
    ) -> Joining {
        let mut body = serde_json::json!(new);
        body["wait_ms"] = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX).into();
        self.place_with_key(item, new, super::to_json(&body), key, deadline, true).await
    }
}
