//! Ends a key whose payment the shop has refunded, after a restore has lost that verdict.
//!
//! It voids an unused key and releases an unsold hold. Unlike those two commands it passes a paused
//! order book, because it repeats a verdict instead of giving one. A restore applies it under
//! every schema version.

use super::final_end::KeyEnd;
use super::prelude::*;
use crate::holds::record::RecordStatus;

/// The reason of the release.
const REFUND_NOTE: &str = "checkout_refunded";

/// Records the refund of a placement key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRefund {
    /// The key's scope.
    pub scope: KeyScope,
}

impl Handler for RecordRefund {
    /// The hold to release.
    type Plan = Option<RecordAddress>;

    fn destination(refund: &Self) -> Destination<'_> {
        Destination::Owner(refund.scope.borrowed())
    }

    fn check(RecordRefund { scope }: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        use RecordStatus::{Expired, Held, Released, Waiting};
        validate::scope(scope)?;
        let void = Void { scope: scope.clone() };
        if let Some(hold) = void.record(ledger).filter(|it| !ledger.is_sold_by_substitute(it)) {
            // A release by a recovery is no verdict.
            let has_lapsed = hold.record.status == Released && hold.record.has_recovery_note();
            if has_lapsed || matches!(hold.record.status, Held | Waiting | Expired) {
                return Ok(Some(hold.address()));
            }
            if ledger.follows(Rule::UnsoldOrderKeepsVerdict) && void.unkept(ledger).is_some() {
                return Ok(None);
            }
        }
        Void::check(&void, ledger).map(|_| None)
    }

    fn apply(refund: &Self, hold: Self::Plan, ledger: &mut Ledger) -> Answer {
        let void = Void { scope: refund.scope.clone() };
        // A restore cannot wait for the confirm of a substitute, so the refund ends that too.
        if let Some(substitute) = hold.and_then(|at| ledger.held_substitute(at)) {
            ledger.release_refunded(substitute);
        }
        let answer = match hold {
            Some(at) => ledger.release_refunded(at),
            None => Void::execute(&void, ledger),
        };
        if let Some(at) = hold.or(void.unkept(ledger)) {
            ledger.keep_verdict(at);
        }
        answer
    }
}

impl Ledger {
    fn release_refunded(&mut self, at: RecordAddress) -> Answer {
        let RecordAddress { slot, sequence, .. } = at;
        let note = self.follows(Rule::NotesAreStored).then_some(REFUND_NOTE);
        let Ledger { buckets, context, .. } = self;
        if let Some(bucket) = buckets.get_mut(&at.bucket) {
            if bucket.record(slot, sequence).is_some_and(|it| it.is_due(context.now.0)) {
                bucket.sweep(slot, sequence, context);
            }
            bucket.update_with(slot, sequence, note, None, context, |_| {});
        }
        self.release_at(at)
    }
}
