//! The refusals that schema version 5 adds.
//!
//! `Refusal` cannot gain variants, so these travel as a `Refusal::Invalid` whose `field` is a
//! marker and whose `rule` is the packed value.

use serde::{Deserialize, Serialize};

use crate::server::ledger::envelope::{pack, unpack};
use crate::server::ledger::{HoldId, Refusal};

/// Marks a refusal for lack of units. No field has this name.
const SHORTAGE: &str = "\0shortage";
/// Marks any other refusal.
const CONFLICT: &str = "\0conflict";

/// A refusal that [`Refusal`] has no variant for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HoldRefusal {
    /// These named units are not free. They may return if all of them are only held.
    UnitsTaken { units: Vec<String>, may_return: bool },
    /// Enough units are free, but not side by side.
    NotAdjacent,
    /// The change needs an item whose units are only counted.
    UnitsAreNamed,
    /// The cart does not have all its lines yet.
    Gathering,
    /// The hold is a line, which only its cart can end.
    PartOfCart { cart: HoldId },
    /// The hold has no units yet, and `ahead` holds have waited longer.
    Waiting { ahead: u64 },
    /// The units do not suffice, and `max` holds are waiting already.
    WaitingListFull { max: u32 },
    /// `Refusal::SoldOut` for an item with a waiting list, with the units waited for.
    SoldOutWithList { may_return: bool, waiting: u64 },
    /// The item cannot be deleted, because this many units are waited for.
    OpenWaits { waiting: u64 },
}

impl HoldRefusal {
    fn marker(&self) -> &'static str {
        match self {
            HoldRefusal::UnitsTaken { .. } | HoldRefusal::NotAdjacent => SHORTAGE,
            HoldRefusal::UnitsAreNamed => CONFLICT,
            HoldRefusal::Gathering | HoldRefusal::PartOfCart { .. } => CONFLICT,
            HoldRefusal::Waiting { .. } | HoldRefusal::OpenWaits { .. } => CONFLICT,
            HoldRefusal::WaitingListFull { .. } | HoldRefusal::SoldOutWithList { .. } => SHORTAGE,
        }
    }

    /// Returns the refusal that `carrier` carries, if any.
    #[inline]
    pub(crate) fn within(carrier: &Refusal) -> Option<HoldRefusal> {
        let Refusal::Invalid { field, rule } = carrier else { return None };
        if field == SHORTAGE || field == CONFLICT { unpack(rule) } else { None }
    }

    /// Returns whether `carrier` carries a refusal for lack of units. Metrics and the buyer's rate
    /// count such a refusal as sold out.
    #[inline]
    pub(crate) fn is_shortage(carrier: &Refusal) -> bool {
        matches!(carrier, Refusal::Invalid { field, .. } if field == SHORTAGE)
    }
}

impl From<HoldRefusal> for Refusal {
    fn from(refusal: HoldRefusal) -> Refusal {
        let rule = pack(&refusal).unwrap_or_default();
        Refusal::Invalid { field: refusal.marker().to_owned(), rule }
    }
}
