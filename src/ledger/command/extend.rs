//! Extends a hold.

use super::prelude::*;
use crate::holds::hold::transitions::{HoldEffect, HoldRef, Transition};
use crate::holds::record::{EXTENSIONS_MAX, HoldOperation, RecordStatus};

/// Moves a hold's deadline to now + ttl (never earlier than it was), within its budget.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extend {
    /// The hold.
    pub hold: HoldId,
    /// The requesting tenant. Another tenant's hold is not found.
    pub tenant: String,
    /// The idempotency key, scope (tenant, hold, key).
    pub key: String,
    /// Lifetime from now in ms; the hold's default when absent.
    pub ttl_ms: Option<u64>,
}

impl Handler for Extend {
    type Plan = Transition;

    fn destination(extend: &Self) -> Destination<'_> {
        Destination::of_hold(&extend.hold, &extend.tenant)
    }

    fn scope(extend: &Self) -> Scope<'_> {
        Scope::Hold { hold: &extend.hold, key: &extend.key }
    }

    fn check(extend: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let (hold, transition) = ledger.check_own_extension(extend)?;
        if ledger.follows(Rule::ExtensionChecksLines) {
            for item in ledger.items_of_local_lines(&hold.record) {
                ledger.check_not_paused(item)?;
            }
        }
        Ok(transition)
    }

    fn apply(_: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.transition(plan, None)
    }
}

impl Ledger {
    /// Checks an extension without regard to a cart's lines.
    fn check_own_extension(&self, extend: &Extend) -> Checked<(HoldRef<'_>, Transition)> {
        require(extend.ttl_ms != Some(0), "ttl_ms", "must be at least 1")?;
        let arguments = HoldOperation::Extend { ttl_ms: extend.ttl_ms.unwrap_or(0) };
        let (hold, operation) =
            self.operation(&extend.hold, &extend.tenant, &extend.key, arguments)?;
        let record = hold.record;
        let now = self.context.now.0;
        if record.status_at(now) != RecordStatus::Held {
            return self.ended(&hold);
        }
        let rules = &record.rules;
        let ttl = extend.ttl_ms.unwrap_or(rules.hold.ttl_ms);
        if ttl > rules.hold.ttl_ms_max {
            let rule = format!("must be at most {}", rules.hold.ttl_ms_max);
            return invalid("ttl_ms", &rule);
        }
        // A closed item's holds run their course, extensions included.
        self.check_not_paused(hold.item)?;
        let latest = record.held_since().saturating_add(rules.hold.lifetime_ms_max);
        let expires_at = now.saturating_add(ttl).max(record.expires_at);
        let extends_used = u32::from(record.extends_used);
        // An extension that does not move the deadline uses no budget.
        let moves = expires_at > record.expires_at;
        if moves && (extends_used >= rules.hold.extends_max || expires_at > latest) {
            return refuse(Refusal::ExtendBudgetSpent { extends_used, latest: UnixMs(latest) });
        }
        let has_room = record.receipts_used() < EXTENSIONS_MAX;
        require(has_room, "key", "a hold is extended at most 32 times, whatever its budget")?;
        Ok((hold, hold.change(operation, HoldEffect::Extend { expires_at })))
    }

    /// Returns whether an extension is a retry, or is refused whatever a cart's lines say.
    pub fn decides_extension_without_lines(&self, extend: &Extend) -> bool {
        self.check_own_extension(extend).is_err()
    }

    /// Returns how often a hold can be extended, if its parts leave room for fewer than usual.
    pub fn lowered_extensions_max(&self, extend: &Extend) -> Option<usize> {
        let displaced = self.hold(&extend.hold, &extend.tenant).ok()?.record.receipts_displaced();
        (displaced > 0).then(|| EXTENSIONS_MAX.saturating_sub(displaced))
    }
}
