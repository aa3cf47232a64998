//! Substitutes: paid sales whose own key has a hold that can never be sold.
//!
//! The end of a cart is final, because its lines follow it on other shards. A release is final too.
//! The sale therefore gets a key that is derived from its own, and calls for the *lapsed* hold are
//! answered with it. That needs no stored link, so it works in every schema version.
//!
//! One entry places the substitute of a cart, and a later one confirms it. In between, no call may
//! end or sell the lapsed hold, or show its end, because the key would get a second verdict.

use xxhash_rust::xxh3::xxh3_128;

use super::paid::PAID_NOTE;
use super::replace::Successor;
use super::transitions::HoldRef;
use crate::holds::record::cart_parts::CartPart;
use crate::holds::record::{HoldOperation, HoldRecord, RecordStatus};
use crate::shop::cart::{RECOVERY_NOTE, is_line_key};
use crate::validate::{Checked, refuse};
use crate::{HoldId, Ledger, RecordAddress, Refusal, Rule, ScopeRef, unquoted};

/// The most substitutes of one key. An interrupted cart lapses, and uses up one of them.
const SUBSTITUTES_MAX: usize = 8;

/// Derives the key of a substitute. Stored data has such keys.
pub(crate) fn paid_key(text: &str) -> String {
    format!("paid-{:032x}", xxh3_128(text.as_bytes()))
}

/// Returns whether a key has the form that [`paid_key`] gives.
pub(crate) fn is_paid_key(key: &str) -> bool {
    key.strip_prefix("paid-").is_some_and(|hash| hash.len() == 32)
}

/// Returns the key under which a restore sells a cart's line that has no row.
pub fn paid_line_key(cart: HoldId, line: Option<usize>) -> String {
    paid_key(&format!("{cart} {line:?}"))
}

fn substitute_keys(key: &str) -> impl Iterator<Item = String> {
    let key = unquoted(key).unwrap_or(key);
    (0..SUBSTITUTES_MAX).map(move |number| paid_key(&format!("{key} #{number}")))
}

/// Iterates over the keys that the substitute of a placement of `units` may have.
pub(crate) fn possible_substitutes(key: &str, units: u64) -> impl Iterator<Item = String> {
    // The builds of schema version 6 derived the key from the units as well.
    substitute_keys(key).chain([paid_key(&format!("{key} {units} []"))])
}

impl HoldRecord<'_> {
    pub(crate) fn has_recovery_note(&self) -> bool {
        matches!(self.note, Some(PAID_NOTE | RECOVERY_NOTE))
    }

    /// Returns whether a caller may have refunded the record's key. A line's key is no caller's,
    /// and a release by a recovery is no verdict.
    pub(crate) fn has_ended_its_key(&self) -> bool {
        let has_ended = matches!(self.status, RecordStatus::Released | RecordStatus::Voided);
        has_ended && !is_line_key(self.key) && !self.has_recovery_note()
    }

    /// Returns whether an unsold record names a substitute, and must be kept like a sale.
    pub(crate) fn names_substitute(&self) -> bool {
        self.parts.has::<Successor>()
            && (self.status != RecordStatus::Released || self.has_recovery_note())
    }
}

impl HoldRef<'_> {
    /// Returns whether the hold has ended for good, although its shop has not released it.
    pub(crate) fn needs_substitute(&self, now: u64) -> bool {
        let record = &self.record;
        let status = self.record.status_at(now);
        let has_lapsed = if status == RecordStatus::Released {
            record.has_recovery_note()
        } else {
            status == RecordStatus::Expired
                && (record.parts.has::<CartPart>() || self.item.is_bundle())
        };
        // Without a buyer, another key may belong to another bucket.
        has_lapsed && record.buyer.is_some() && !record.is_line()
    }
}

impl Ledger {
    /// Finds the record of a placing key, which may be a void.
    pub(crate) fn hold_of_key(&self, scope: ScopeRef<'_>) -> Checked<Option<HoldRef<'_>>> {
        self.locate(self.hashes(scope.buyer, scope.key), scope).map(HoldRef::at)
    }

    /// Finds the substitute of a placement, unless that has lapsed too or the key needs none.
    pub(crate) fn substitute_for(&self, scope: ScopeRef<'_>, units: u64) -> Option<HoldRef<'_>> {
        let now = self.now().0;
        let own = self.hold_of_key(scope).ok()?;
        if own.is_some_and(|own| !own.needs_substitute(now)) {
            return None;
        }
        for key in possible_substitutes(scope.key, units) {
            if let Ok(Some(hold)) = self.hold_of_key(ScopeRef { key: &key, ..scope })
                && !hold.needs_substitute(now)
            {
                return Some(hold);
            }
        }
        None
    }

    pub(super) fn unused_substitute_key(&self, scope: ScopeRef<'_>) -> Option<String> {
        substitute_keys(scope.key)
            .find(|key| matches!(self.hold_of_key(ScopeRef { key, ..scope }), Ok(None)))
    }

    /// Returns the sale that stands in for a lapsed hold. Under the rule
    /// `HeldSubstituteIsConfirmed`, it asks for a retry while that sale awaits its confirm.
    pub(crate) fn sale_instead_of(&self, hold: &HoldRef<'_>) -> Checked<Option<HoldRef<'_>>> {
        let substitute = self.substitute_of(hold);
        if substitute.is_some_and(|it| self.awaits_confirm(&it)) {
            return refuse(Refusal::LinesEnding);
        }
        Ok(substitute.filter(|sale| sale.record.confirmed > 0))
    }

    /// Returns whether a lapsed hold has been sold under another id.
    pub(crate) fn is_sold_by_substitute(&self, hold: &HoldRef<'_>) -> bool {
        matches!(self.sale_instead_of(hold), Ok(Some(_)))
    }

    /// Returns the substitute for which the calls of a lapsed hold wait.
    pub(crate) fn held_substitute(&self, lapsed: RecordAddress) -> Option<RecordAddress> {
        let substitute = self.substitute_of(&self.hold_at(lapsed)?)?;
        self.awaits_confirm(&substitute).then(|| substitute.address())
    }

    /// Returns whether a cart's note would let a sale be recorded after its shop has ended it. A
    /// cart has that note from its paid placement on, and keeps it if a line is refused.
    pub(crate) fn outlasts_its_end(&self, record: &HoldRecord<'_>) -> bool {
        if !self.follows(Rule::EndOfPaidCartIsFinal) {
            return false;
        }
        if record.note != Some(PAID_NOTE) || record.confirmed > 0 {
            return false;
        }
        let Some(cart) = record.parts.get::<CartPart>() else { return false };
        // A restore releases complete carts with the same note, which is no verdict.
        !cart.is_gathered || record.status != RecordStatus::Released
    }

    /// Removes that note, before the shop's release, edit or void.
    pub(crate) fn forbid_substitute(&mut self, at: RecordAddress) {
        if self.hold_at(at).is_some_and(|hold| self.outlasts_its_end(&hold.record))
            && let Some(bucket) = self.buckets.get_mut(&at.bucket)
        {
            bucket
                .update(at.slot, at.sequence, None, &mut self.context, |record| record.note = None);
        }
    }

    fn awaits_confirm(&self, substitute: &HoldRef<'_>) -> bool {
        self.follows(Rule::HeldSubstituteIsConfirmed)
            && substitute.record.status_at(self.now().0) == RecordStatus::Held
    }

    fn substitute_of(&self, hold: &HoldRef<'_>) -> Option<HoldRef<'_>> {
        if !hold.needs_substitute(self.now().0) {
            return None;
        }
        let HoldRef { item, record, location, .. } = hold;
        let region = item.region_of(location.region).map(|region| &*region.name);
        let name = item.record.name.borrowed();
        let scope = ScopeRef { name, region, buyer: record.buyer, key: record.key };
        self.substitute_for(scope, record.quantity)
    }

    /// Answers a call for a lapsed hold with its sale, so that the shop does not refund.
    #[inline]
    pub(super) fn check_not_substituted(
        &self,
        hold: &HoldRef<'_>,
        call: HoldOperation,
    ) -> Checked<()> {
        let Some(sale) = self.sale_instead_of(hold)? else { return Ok(()) };
        match call {
            HoldOperation::Confirm { .. } if sale.record.sold > 0 => self.already_done(&sale),
            HoldOperation::Confirm { .. }
            | HoldOperation::Extend { .. }
            | HoldOperation::Return { .. }
            | HoldOperation::Change { .. } => self.ended(&sale),
            // Only a release would change the hold, so only its refusal is a rule of the log.
            HoldOperation::Release { .. } if self.follows(Rule::SubstitutedHoldRefusesRelease) => {
                self.ended(&sale)
            }
            HoldOperation::Release { .. } => Ok(()),
        }
    }
}
