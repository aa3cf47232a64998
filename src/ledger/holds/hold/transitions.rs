//! The steps shared by extend, confirm, release and return.
//!
//! Ending a hold credits its open units exactly once. A hold is expired from its deadline on, swept
//! or not. Each operation leaves a receipt. A retry changes nothing: it succeeds while the hold is
//! in the state that the operation produced, and otherwise reports how the hold ended. A no-op
//! under a new key, such as a second release, stores only its receipt, and only while room for
//! returns remains.

use super::grant::{KeyLocation, LocatedKey};
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::record::cart_parts::CartPart;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::unit_ids::UnitIds;
use crate::holds::record::{
    HoldOperation, HoldRecord, NO_OP_RECEIPTS_MAX, OperationReceipt, RecordStatus,
};
use crate::validate::{Checked, answer_now, check_retry, invalid, refuse};
use crate::{
    Answer, BucketRef, Demand, HoldId, HoldView, Ledger, RecordAddress, Refusal, Rule, validate,
};

#[derive(Debug, Clone, Copy)]
pub(crate) struct HoldRef<'a> {
    pub(crate) location: KeyLocation,
    pub(crate) sequence: u64,
    pub(crate) item: &'a StoredItem,
    pub(crate) bucket: &'a Bucket,
    pub(crate) record: HoldRecord<'a>,
}

impl<'a> HoldRef<'a> {
    /// Returns the record that a located key has, which may be a void.
    #[inline]
    pub(crate) fn at(found: LocatedKey<'a>) -> Option<HoldRef<'a>> {
        let (location, item, bucket) = found;
        let sequence = location.sequence?;
        let record = bucket.record(location.slot, sequence)?;
        let location = bucket.location_at(location.slot, sequence, &record);
        Some(HoldRef { location, sequence, item, bucket, record })
    }

    pub(crate) fn id(&self, ledger: &Ledger) -> HoldId {
        ledger.id_of(self.bucket, self.location.slot, self.sequence, self.record.placed_at)
    }

    pub(crate) fn address(&self) -> RecordAddress {
        RecordAddress {
            bucket: self.location.bucket,
            slot: self.location.slot,
            sequence: self.sequence,
        }
    }

    pub(crate) fn change(&self, operation: OperationReceipt, effect: HoldEffect) -> Transition {
        let at = self.address();
        let is_cart = self.record.parts.has::<CartPart>();
        Transition {
            at,
            is_cart,
            operation,
            effect,
            replayed: false,
            grant: None,
            parts: None,
            sold_at: None,
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Transition {
    pub(crate) at: RecordAddress,
    pub(crate) is_cart: bool,
    pub(crate) operation: OperationReceipt,
    pub(crate) effect: HoldEffect,
    /// Whether the operation is a no-op.
    pub(crate) replayed: bool,
    /// The stock to take when an expired hold is reacquired.
    pub(crate) grant: Option<Demand>,
    /// Replaces the record's parts.
    pub(crate) parts: Option<OwnedParts>,
    /// The time of the sale that the operation makes.
    pub(crate) sold_at: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum HoldEffect {
    Extend {
        expires_at: u64,
    },
    Confirm {
        units: u64,
    },
    Release,
    Return {
        units: u64,
    },
    /// Stores only the receipt.
    Nothing,
}

impl Ledger {
    pub(crate) fn hold(&self, id: &HoldId, tenant: &str) -> Checked<HoldRef<'_>> {
        if !self.has_tag(id) {
            return refuse(Refusal::HoldNotFound);
        }
        let bucket_ref = BucketRef { home: id.home, item: id.item, bucket: id.bucket };
        let Some(item) = self.live_item(id.item_ref()) else {
            self.check_shard(self.homes().of_item(tenant, id.home))?;
            return refuse(Refusal::HoldNotFound);
        };
        if item.record.name.tenant != tenant {
            return refuse(Refusal::HoldNotFound);
        }
        let Some(bucket) = self.buckets.get(&bucket_ref) else {
            return refuse(Refusal::NotOwner);
        };
        let Some(record) = bucket.record(id.slot, id.sequence) else {
            return refuse(Refusal::HoldNotFound);
        };
        if record.status == RecordStatus::Voided || bucket.region != id.region {
            return refuse(Refusal::HoldNotFound);
        }
        // Without a recovery, `has_tag` has checked the only tag.
        let is_recovered = !self.recoveries.get().is_empty();
        if is_recovered && self.tag_of(id, record.placed_at) != id.tag {
            return refuse(Refusal::HoldNotFound);
        }
        let location = bucket.location_at(id.slot, id.sequence, &record);
        Ok(HoldRef { location, sequence: id.sequence, item, bucket, record })
    }

    /// Finds a record, which may be a void, unless its item is deleted.
    pub(crate) fn hold_at(&self, at: RecordAddress) -> Option<HoldRef<'_>> {
        let item = self.live_item(at.bucket.item_ref())?;
        let bucket = self.buckets.get(&at.bucket)?;
        let record = bucket.record(at.slot, at.sequence)?;
        let location = bucket.location_at(at.slot, at.sequence, &record);
        Some(HoldRef { location, sequence: at.sequence, item, bucket, record })
    }

    pub(crate) fn hold_view(&self, id: &HoldId, tenant: &str) -> Option<Box<HoldView>> {
        Some(self.view_of(&self.hold(id, tenant).ok()?))
    }

    pub(crate) fn view_of(&self, hold: &HoldRef<'_>) -> Box<HoldView> {
        self.view(hold.item, hold.bucket, hold.location.slot, hold.sequence, &hold.record)
    }

    /// Finds the hold of an operation, and answers the operation if its key is known.
    pub(crate) fn operation<'a>(
        &'a self,
        id: &HoldId,
        tenant: &str,
        key: &str,
        arguments: HoldOperation,
    ) -> Checked<(HoldRef<'a>, OperationReceipt)> {
        validate::name("tenant", tenant)?;
        validate::key(key)?;
        let hold = self.hold(id, tenant)?;
        self.check_not_substituted(&hold, arguments)?;
        let (key, known) = self.known_operation(&hold.record, key);
        if let Some(known) = known {
            check_retry(self.operation_conflict(arguments, &known, &hold.record))?;
            return self.replayed(&hold, &arguments);
        }
        self.check_cart_operation(&hold, arguments)?;
        Ok((hold, OperationReceipt { key, arguments, units: 0 }))
    }

    /// Checks an operation on named units of a hold. `plan` gets their bits in the hold's list.
    pub(crate) fn plan_named(
        &self,
        hold: &HoldRef<'_>,
        key: &str,
        ids: &UnitIds,
        quantity: Option<u64>,
        plan: impl FnOnce(u64) -> Checked<Transition>,
    ) -> Checked<Transition> {
        let (named, kept) = hold.unit_bits(ids, quantity.unwrap_or(0))?;
        // A receipt stores zero if its operation has named no units.
        let units_hash = (xxhash_rust::xxh3::xxh3_64(&named.to_le_bytes()) as u32).max(1);
        let (_, known) = self.known_operation(&hold.record, key);
        let names_other_units =
            known.is_some_and(|receipt| receipt.units != 0 && receipt.units != units_hash);
        check_retry(names_other_units.then_some("units"))?;
        let mut change = plan(named)?;
        if change.replayed && kept & !named != 0 {
            return invalid("units", "must be the units that the hold was confirmed for");
        }
        change.operation.units = units_hash;
        Ok(change)
    }

    /// Answers a retry according to the hold's current state.
    fn replayed<T>(&self, hold: &HoldRef<'_>, arguments: &HoldOperation) -> Checked<T> {
        let status = hold.record.status_at(self.context.now.0);
        let is_current = match arguments {
            HoldOperation::Extend { .. } => status == RecordStatus::Held,
            HoldOperation::Confirm { .. } => status == RecordStatus::Sold,
            HoldOperation::Release { .. } => status == RecordStatus::Released,
            HoldOperation::Return { .. } | HoldOperation::Change { .. } => {
                matches!(status, RecordStatus::Sold | RecordStatus::Returned)
            }
        };
        if is_current { self.already_done(hold) } else { self.ended(hold) }
    }

    pub(crate) fn already_done<T>(&self, hold: &HoldRef<'_>) -> Checked<T> {
        answer_now(Answer::Hold { hold: self.view_of(hold), replayed: true })
    }

    /// Plans a no-op that stores its receipt, or answers at once if the hold has too many receipts.
    pub(crate) fn leave_receipt(
        &self,
        hold: &HoldRef<'_>,
        operation: OperationReceipt,
    ) -> Checked<Transition> {
        if hold.record.receipts_used() >= NO_OP_RECEIPTS_MAX {
            return self.already_done(hold);
        }
        let change = hold.change(operation, HoldEffect::Nothing);
        Ok(Transition { replayed: true, ..change })
    }

    /// Refuses with the hold's current state.
    pub(crate) fn ended<T>(&self, hold: &HoldRef<'_>) -> Checked<T> {
        let status = hold.record.status_at(self.context.now.0);
        let hold = self.view_of(hold);
        refuse(match status {
            RecordStatus::Held => Refusal::NotSold { hold },
            RecordStatus::Sold => Refusal::HoldConfirmed { hold },
            RecordStatus::Expired => Refusal::HoldExpired { hold },
            RecordStatus::Released | RecordStatus::Returned => Refusal::HoldReleased { hold },
            RecordStatus::Voided => Refusal::HoldNotFound,
            RecordStatus::Waiting => {
                let ahead = hold.facts.and_then(|facts| facts.ahead).unwrap_or(0);
                Refusal::Waiting { ahead }
            }
        })
    }

    /// Applies a checked operation. `note` is the caller's text of a confirm or release.
    pub(crate) fn transition(&mut self, change: Transition, note: Option<&str>) -> Answer {
        let Transition { at, replayed, .. } = change;
        if self.apply_transition(change, note).is_none() {
            return Answer::Refused(Refusal::NotOwner);
        }
        self.answer_at(at, replayed)
    }

    /// As [`Ledger::transition`], without the answer. Returns `None` if the bucket is not here.
    pub(crate) fn apply_transition(
        &mut self,
        change: Transition,
        note: Option<&str>,
    ) -> Option<()> {
        let stores_note = note.is_some() && self.follows(Rule::NotesAreStored) && !change.replayed;
        let note = if stores_note { note } else { None };
        let Ledger { buckets, context, .. } = self;
        let Transition { at, operation, effect, .. } = change;
        let RecordAddress { slot, sequence, .. } = at;
        let bucket = buckets.get_mut(&at.bucket)?;
        let now = context.now.0;
        // The summary is cheaper to read than the record, and rules out most holds.
        let summary = bucket.slot(slot).and_then(|records| records.summary(sequence));
        if summary.is_some_and(|summary| summary.expires_at <= now)
            && bucket.record(slot, sequence).is_some_and(|record| record.is_due(now))
        {
            bucket.sweep(slot, sequence, context);
        }
        if let Some(grant) = change.grant {
            if let Some(parts) = &change.parts {
                bucket.reclaim_units(parts.borrowed(), context);
            }
            bucket.reclaim(grant.quantity, context);
        }
        let revision = context.index.0;
        bucket.update_with(slot, sequence, note, change.parts.as_ref(), context, |record| {
            if effect.on(record) {
                record.revision = revision;
            }
            record.sold_at = record.sold_at.or(change.sold_at);
            record.remember(operation);
        });
        Some(())
    }
}

impl HoldEffect {
    /// Applies the effect. Returns whether the record changed.
    pub(crate) fn on(self, record: &mut HoldRecord<'_>) -> bool {
        match self {
            HoldEffect::Nothing => return false,
            HoldEffect::Extend { expires_at } => {
                if expires_at > record.expires_at {
                    record.extends_used = record.extends_used.saturating_add(1);
                }
                record.expires_at = expires_at;
            }
            HoldEffect::Confirm { units } => {
                record.status = RecordStatus::Sold;
                record.sold = units;
                record.confirmed = units;
            }
            HoldEffect::Release => record.status = RecordStatus::Released,
            HoldEffect::Return { units } => {
                record.sold = record.sold.saturating_sub(units);
                if record.sold == 0 {
                    record.status = RecordStatus::Returned;
                }
            }
        }
        true
    }
}
