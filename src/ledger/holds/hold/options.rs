//! The options of a placement. A placement that has any takes the general path, not that of runs.

use serde::{Deserialize, Serialize};

use crate::format::page::tagged::is_default;
use crate::holds::record::unit_ids::UnitChoice;
use crate::shop::cart::{BundleRole, CartRole};
use crate::{HoldId, Referral, ReturnedUnits, SchemaVersion};

/// The fields that most placements do not have. Each new field of a placement belongs here.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaceOptions {
    /// The units to hold, on a distinct item.
    pub choice: Option<UnitChoice>,
    /// The longest wait for units, in ms.
    pub wait_ms: Option<u64>,
    pub cart: Option<Box<CartRole>>,
    /// An unsold hold that the placement releases.
    pub replaces: Option<HoldId>,
    /// Sold units that the placement returns.
    pub returns: Option<Box<ReturnedUnits>>,
    /// The role in a cart that has a bundle.
    pub bundle: Option<Box<BundleRole>>,
    /// Whether the successor of `returns` is sold at once.
    #[serde(skip_serializing_if = "is_default")]
    pub confirm: bool,
    /// Whether the placement records a sale that a lost log had granted (`paid.rs`).
    #[serde(skip_serializing_if = "is_default")]
    pub paid: bool,
    /// The items that an order's line takes if its own cannot give the units (`locations.rs`).
    #[serde(skip_serializing_if = "is_default")]
    pub alternatives: Option<Box<[String]>>,
    /// The time that an order's payment may take, in ms (`payment.rs`). Zero means the order's own.
    #[serde(skip_serializing_if = "is_default")]
    pub pay_within_ms: Option<u64>,
    /// Whether the key's order is renewed if it has expired (`renewal.rs`).
    #[serde(skip_serializing_if = "is_default")]
    pub reacquire: bool,
    /// The expired order that is renewed. A line takes its seats again.
    #[serde(skip_serializing_if = "is_default")]
    pub renews: Option<Box<HoldId>>,
    /// The referral of the key, or those of a whole cart's lines (`holds/collapse/referral.rs`).
    #[serde(skip_serializing_if = "is_default")]
    pub referrals: Vec<Referral>,
}

impl PlaceOptions {
    /// Returns the options of a plain placement.
    #[inline]
    pub const fn none() -> &'static PlaceOptions {
        const {
            &PlaceOptions {
                choice: None,
                wait_ms: None,
                cart: None,
                replaces: None,
                returns: None,
                bundle: None,
                confirm: false,
                paid: false,
                alternatives: None,
                pay_within_ms: None,
                reacquire: false,
                renews: None,
                referrals: Vec::new(),
            }
        }
    }

    /// Returns the hold whose units the placement gives back.
    #[inline]
    pub fn predecessor(&self) -> Option<HoldId> {
        self.returns.as_ref().map(|returned| returned.hold).or(self.replaces)
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.since() == SchemaVersion::FIRST
    }

    /// Returns the first schema version that has these options.
    #[inline]
    pub fn since(&self) -> SchemaVersion {
        // Exhaustive, so that a new field must state its version here.
        let PlaceOptions {
            choice,
            wait_ms,
            cart,
            replaces,
            returns,
            bundle,
            confirm,
            paid,
            alternatives,
            pay_within_ms,
            reacquire,
            renews,
            referrals,
        } = self;
        let is_whole = matches!(cart.as_deref(), Some(CartRole::Whole { .. }));
        if !referrals.is_empty() {
            SchemaVersion(9)
        } else if pay_within_ms.is_some() || *reacquire || renews.is_some() {
            SchemaVersion(8)
        } else if *confirm
            || *paid
            || is_whole
            || alternatives.is_some()
            || returns.as_ref().is_some_and(|it| it.write_off || it.after_shipment)
        {
            SchemaVersion(7)
        } else if replaces.is_some() || returns.is_some() || bundle.is_some() {
            SchemaVersion(6)
        } else if choice.is_some() || wait_ms.is_some() || cart.is_some() {
            SchemaVersion(5)
        } else {
            SchemaVersion::FIRST
        }
    }
}
