//! Voids a placement key, or returns the hold that the key has created. Releases a cart that is
//! still gathering.

use super::prelude::*;
use crate::holds::bucket::Bucket;
use crate::holds::collapse::ReferredHold;
use crate::holds::hold::grant::KeyLocation;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::{HoldRecord, RecordStatus};

/// Voids a placement key, so later placements with it are refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Void {
    /// The key's scope.
    pub scope: KeyScope,
}

impl Handler for Void {
    /// An unused key, which is voided, or the key of a hold that is released.
    type Plan = KeyLocation;

    fn destination(void: &Self) -> Destination<'_> {
        Destination::Owner(void.scope.borrowed())
    }

    fn check(void: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let (location, item, bucket) = void.locate(ledger, &[])?;
        let Some(sequence) = location.sequence else { return Ok(location) };
        let Some(record) = bucket.record(location.slot, sequence) else { return Ok(location) };
        if record.status == RecordStatus::Voided {
            return answer_now(Answer::Voided { replayed: true });
        }
        if record.is_gathering(ledger.now().0) {
            return Ok(location);
        }
        let hold = HoldRef { location, sequence, item, bucket, record };
        if let Some(sale) = ledger.sale_instead_of(&hold)? {
            return ledger.already_done(&sale);
        }
        if record.status == RecordStatus::Released && ledger.outlasts_its_end(&record) {
            return Ok(location);
        }
        ledger.already_done(&hold)
    }

    fn apply(void: &Self, location: Self::Plan, ledger: &mut Ledger) -> Answer {
        let Some(sequence) = location.sequence else {
            return ledger.void_key(location, void.scope.buyer.as_deref(), &void.scope.key);
        };
        let at = RecordAddress { bucket: location.bucket, slot: location.slot, sequence };
        ledger.forbid_substitute(at);
        ledger.release_at(at)
    }
}

impl Void {
    pub(super) fn locate<'a>(
        &self,
        ledger: &'a Ledger,
        referrals: &[Referral],
    ) -> Checked<(KeyLocation, &'a StoredItem, &'a Bucket)> {
        let scope = self.scope.borrowed();
        validate::scope(&self.scope)?;
        let found = ledger.locate(ledger.hashes(scope.buyer, scope.key), scope)?;
        ledger.admit_key(found, scope, referrals)
    }
}

impl Ledger {
    /// Stores a record without units under an unused key.
    pub(super) fn void_key(
        &mut self,
        location: KeyLocation,
        buyer: Option<&str>,
        key: &str,
    ) -> Answer {
        let Ledger { buckets, items, context, .. } = self;
        let Some(bucket) = buckets.get_mut(&location.bucket) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        let Some(item) = items.get(&location.item) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        let UnixMs(now) = context.now;
        let mut parts = OwnedParts::default();
        if let Some(referred) = ReferredHold::of(location, item, bucket) {
            parts.set(&referred);
        }
        let record = HoldRecord {
            parts: parts.borrowed(),
            placed_at: now,
            expires_at: now,
            revision: context.index.0,
            ..HoldRecord::of(key, buyer, None, *item.rules, RecordStatus::Voided)
        };
        let hashes = context.hasher.hashes(record.buyer, record.key);
        let is_first = bucket.holds.generations.is_empty();
        bucket.insert(hashes, record, context);
        if is_first {
            self.schedule_forgetting(location.bucket);
        }
        Answer::Voided { replayed: false }
    }
}
