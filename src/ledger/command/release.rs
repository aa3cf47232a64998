//! Releases a hold. Releasing an expired hold credits nothing and is final.

use super::prelude::*;
use crate::holds::hold::transitions::{HoldEffect, Transition};
use crate::holds::key::hashes::optional_text;
use crate::holds::record::{HoldOperation, RecordStatus};
use crate::shop::cart::RECOVERY_NOTE;

/// Gives a hold's units back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// The hold.
    pub hold: HoldId,
    /// The requesting tenant. Another tenant's hold is not found.
    pub tenant: String,
    /// The idempotency key, scope (tenant, hold, key).
    pub key: String,
    /// The caller's reason, at most 128 bytes.
    pub reason: Option<String>,
}

impl Handler for Release {
    type Plan = Transition;

    fn destination(release: &Self) -> Destination<'_> {
        Destination::of_hold(&release.hold, &release.tenant)
    }

    fn scope(release: &Self) -> Scope<'_> {
        Scope::Hold { hold: &release.hold, key: &release.key }
    }

    fn check(release: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::reference("reason", release.reason.as_deref())?;
        let secret = &ledger.context.settings.tag_key;
        let arguments =
            HoldOperation::Release { reason: optional_text(secret, release.reason.as_deref()) };
        let (hold, operation) =
            ledger.operation(&release.hold, &release.tenant, &release.key, arguments)?;
        match hold.record.status_at(ledger.context.now.0) {
            RecordStatus::Held | RecordStatus::Waiting | RecordStatus::Expired => {
                Ok(hold.change(operation, HoldEffect::Release))
            }
            RecordStatus::Released => ledger.leave_receipt(&hold, operation),
            RecordStatus::Sold | RecordStatus::Returned | RecordStatus::Voided => {
                ledger.ended(&hold)
            }
        }
    }

    fn apply(release: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        let at = plan.at;
        let is_new = !plan.replayed;
        // A release by a recovery is no verdict of the shop, so a paid sale may still follow it.
        if release.reason.as_deref() != Some(RECOVERY_NOTE) {
            ledger.forbid_substitute(at);
        }
        let answer = ledger.transition(plan, release.reason.as_deref());
        if is_new && ledger.buckets.get(&at.bucket).is_some_and(|bucket| bucket.keeps_every_key()) {
            ledger.keep_verdict(at);
        }
        answer
    }
}
