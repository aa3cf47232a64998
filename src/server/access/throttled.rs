//! The refusal of a call that exceeds a limit.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::server::ledger::Refusal;

/// Marks the `Refusal::Invalid` that carries a [`Throttled`] between nodes, because `Refusal`
/// cannot gain variants. No request has a field of this name.
const MARKER: &str = "\0throttled";

/// A kind of limit. The names of the variants are part of the peer format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LimitPolicy {
    Tenant,
    InFlight,
    Buyer,
    Holds,
}

/// An exceeded limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Throttled {
    pub policy: LimitPolicy,
    pub quota: u64,
    /// The seconds until a retry may succeed, at least 1.
    pub wait_s: u64,
}

impl Throttled {
    pub(crate) fn new(policy: LimitPolicy, quota: u64, wait: Duration) -> Throttled {
        let wait_s = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
        Throttled { policy, quota, wait_s: wait_s.max(1) }
    }

    pub(crate) fn into_refusal(self) -> Refusal {
        let rule = serde_json::to_string(&self).expect("our own types serialise");
        Refusal::Invalid { field: MARKER.to_owned(), rule }
    }

    pub(crate) fn in_refusal(refusal: &Refusal) -> Option<Throttled> {
        let Refusal::Invalid { field, rule } = refusal else { return None };
        if field == MARKER { serde_json::from_str(rule).ok() } else { None }
    }
}
