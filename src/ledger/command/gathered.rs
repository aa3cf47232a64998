//! Ends a cart's gathering. Only the first decision counts: two attempts may disagree.

use super::prelude::*;
use crate::holds::record::cart_parts::CartPart;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::{HoldRecord, RecordStatus};

/// Gives a gathering cart its full lifetime if it `has_all` its lines, and ends it otherwise.
/// Answers with the cart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gathered {
    pub cart: HoldId,
    pub tenant: String,
    pub has_all: bool,
}

pub(crate) enum GatheredPlan {
    /// The cart gets new parts and its longest life.
    Complete {
        at: RecordAddress,
        parts: OwnedParts,
        life_ms: u64,
    },
    GiveUp(RecordAddress),
}

impl Handler for Gathered {
    type Plan = GatheredPlan;

    fn destination(gathered: &Self) -> Destination<'_> {
        Destination::of_hold(&gathered.cart, &gathered.tenant)
    }

    fn check(gathered: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let hold = ledger.hold(&gathered.cart, &gathered.tenant)?;
        let is_held = hold.record.status_at(ledger.now().0) == RecordStatus::Held;
        let is_open = |cart: &CartPart| is_held && !cart.is_gathered;
        let Some(mut cart) = hold.record.parts.get().filter(is_open) else {
            return ledger.already_done(&hold);
        };
        if !gathered.has_all {
            return Ok(GatheredPlan::GiveUp(hold.address()));
        }
        cart.is_gathered = true;
        let mut parts = hold.record.parts.with(&cart);
        if let Some(order) = hold.order() {
            order.mark_unshippable(ledger, &mut parts);
        }
        Ok(GatheredPlan::Complete { at: hold.address(), parts, life_ms: cart.terms.life_ms })
    }

    fn apply(_: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        match plan {
            GatheredPlan::Complete { at, parts, life_ms } => {
                ledger.complete_cart(at, &parts, life_ms)
            }
            GatheredPlan::GiveUp(at) => ledger.give_up_gathering(at),
        }
    }
}

impl Ledger {
    /// Gives a cart that has all its lines its new parts and its full lifetime.
    pub(crate) fn complete_cart(
        &mut self,
        at: RecordAddress,
        parts: &OwnedParts,
        life_ms: u64,
    ) -> Answer {
        self.change_deadline(at, parts, |record| record.begin_full_life(life_ms))
    }
}

impl HoldRecord<'_> {
    /// Replaces the short deadline of a cart that was gathering.
    pub(super) fn begin_full_life(&mut self, life_ms: u64) {
        let rules = &mut self.rules.hold;
        let ttl_ms = if self.ttl_requested == 0 { rules.ttl_ms } else { self.ttl_requested };
        rules.lifetime_ms_max = life_ms;
        self.expires_at = self.placed_at.saturating_add(ttl_ms.min(life_ms));
    }
}
