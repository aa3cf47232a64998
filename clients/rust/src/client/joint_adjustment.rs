//! Changes the totals of several items in one step: a delivery note, or a move between locations.

use http::Method;
use serde::{Deserialize, Serialize};

use super::encoding::not_a;
use super::request::ClientRequest;
use super::{CallError, Client, to_json};
use crate::runtime::Instant;

/// Up to 250 changes of different items or regions, which apply all or none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct JointAdjustment {
    /// The reason to record on each item, at most 256 bytes.
    pub reason: String,
    /// The changes. A refusal has the index of one as `line`.
    pub changes: Vec<ItemDelta>,
    /// Whether an earlier call with this key had an unknown outcome. A failure is then `Unknown`
    /// too, unless it rules out that call as well. A lack of stock does, and uses up the key.
    #[serde(skip)]
    pub again: bool,
}

impl JointAdjustment {
    /// Joins these changes.
    pub fn new(
        changes: impl IntoIterator<Item = ItemDelta>,
        reason: impl Into<String>,
    ) -> JointAdjustment {
        JointAdjustment {
            reason: reason.into(),
            changes: changes.into_iter().collect(),
            again: false,
        }
    }

    /// Moves free units from one item to another. The parts of a bundle do not follow.
    pub fn moving(
        from: &str,
        to: &str,
        quantity: u64,
        reason: impl Into<String>,
    ) -> JointAdjustment {
        // A node refuses any delta above 2^53.
        let delta = i64::try_from(quantity).unwrap_or(i64::MAX);
        JointAdjustment::new([ItemDelta::new(from, -delta), ItemDelta::new(to, delta)], reason)
    }

    /// Marks the call as the repetition of one whose outcome is unknown.
    #[must_use]
    pub fn again(self) -> JointAdjustment {
        JointAdjustment { again: true, ..self }
    }
}

/// One change of a [`JointAdjustment`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ItemDelta {
    /// The item.
    pub item: String,
    /// The units to add, or to remove if negative.
    pub delta: i64,
    /// Whether a removal takes only units that are available and on the shelf; true when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_free: Option<bool>,
    /// The region whose quota rises with the total.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// Whether the floor of `region` rises over the added units.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub protect: bool,
}

impl ItemDelta {
    /// Adds units to an item, or removes free ones.
    pub fn new(item: impl Into<String>, delta: i64) -> ItemDelta {
        ItemDelta { item: item.into(), delta, only_free: None, region: None, protect: false }
    }

    /// Adds the units to a region's quota too. An item may have one change for each region.
    #[must_use]
    pub fn region(self, region: impl Into<String>) -> ItemDelta {
        ItemDelta { region: Some(region.into()), ..self }
    }

    /// Keeps the added units for their region, so that no other region can buy them.
    #[must_use]
    pub fn protect(self) -> ItemDelta {
        ItemDelta { protect: true, ..self }
    }
}

/// The result of a [`JointAdjustment`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AdjustedTogether {
    /// The items, in the order of the changes.
    pub items: Vec<AdjustedItem>,
    /// Whether the response replays an earlier one.
    #[serde(default)]
    pub replayed: bool,
}

/// An item after a [`JointAdjustment`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AdjustedItem {
    /// The item.
    pub item: String,
    /// The total now.
    pub total: u64,
    /// The units available now.
    pub available: u64,
    /// The item's revision now.
    pub revision: u64,
    /// The parts, if the item is a bundle. They do not follow its change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts_unchanged: Vec<String>,
}

impl Client {
    /// Changes several totals, all or none, once for each `key`.
    ///
    /// # Errors
    ///
    /// As [`Client::send`]. After `Unknown`, repeat the call with [`JointAdjustment::again`].
    pub async fn adjust_together(
        &self,
        adjustment: &JointAdjustment,
        key: &str,
        deadline: Instant,
    ) -> Result<AdjustedTogether, CallError> {
        let request =
            ClientRequest::new(Method::POST, "/v1/adjustments", Some(key), to_json(adjustment)?);
        let answer = self.send_adjustment(request, adjustment.again, deadline).await?;
        let items = serde_json::from_value(answer.body).map_err(|e| not_a("a list of items", e))?;
        Ok(AdjustedTogether { replayed: answer.replayed, ..items })
    }
}
