//! What happens to a hold after its placement: extend, confirm, release, return.
//!
//! Promises: every exit credits exactly once and exactly what is still open; a hold is dead from
//! its deadline on, swept or not; a keyed operation leaves a receipt, and answers its key again
//! without changing anything: as done while the hold stands where the operation put it, with how
//! the hold ended after that. An operation that finds the work done (release of a released hold)
//! changes nothing but its receipt, which it leaves as long as the returns of that hold find room.

use super::grant::{Grant, KeyLocation, check_buyer};
use crate::ledger::bucket::Bucket;
use crate::ledger::item::{ItemKey, StoredItem};
use crate::ledger::key::hashes::optional_text;
use crate::ledger::record::{
    EXTENSIONS_MAX, HoldOperation, HoldRecord, NO_OP_RECEIPTS_MAX, OPERATIONS_MAX,
    OperationReceipt, RecordStatus,
};
use crate::ledger::validate::{Checked, invalid, refuse, units_in_words};
use crate::ledger::{
    Answer, BucketRef, Confirm, Demand, Extend, HoldId, HoldView, Ledger, Mode, PauseReason,
    Refusal, Release, Return, UnixMs, validate,
};
use crate::planted::{Fault, planted};

/// A hold that an operation has found.
#[derive(Debug, Clone, Copy)]
struct HoldRef<'a> {
    location: KeyLocation,
    sequence: u64,
    item: &'a StoredItem,
    bucket: &'a Bucket,
    record: HoldRecord<'a>,
}

impl HoldRef<'_> {
    fn change(&self, operation: OperationReceipt, effect: HoldEffect) -> Transition {
        let HoldRef { location, sequence, .. } = *self;
        Transition { location, sequence, operation, effect, replayed: false, grant: None }
    }
}

/// What an operation will do to a hold.
#[derive(Debug, Clone)]
pub(crate) struct Transition {
    location: KeyLocation,
    sequence: u64,
    operation: OperationReceipt,
    effect: HoldEffect,
    /// Whether the answer is that nothing was left to do.
    replayed: bool,
    /// Units to take, for a hold that is acquired again.
    grant: Option<Grant>,
}

#[derive(Debug, Clone, Copy)]
enum HoldEffect {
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
    /// The work is done: only the receipt is left.
    Nothing,
}

impl Ledger {
    fn hold(&self, id: &HoldId, tenant: &str) -> Checked<HoldRef<'_>> {
        if !self.has_tag(id) {
            return refuse(Refusal::HoldNotFound);
        }
        let item_key: ItemKey = (id.home, id.item);
        let bucket_key = BucketRef { home: id.home, item: id.item, bucket: id.bucket };
        let Some(item) = self.items.get(&item_key).filter(|item| !item.record.retired) else {
            return refuse(if id.home == self.books.shard {
                Refusal::HoldNotFound
            } else {
                Refusal::NotOwner
            });
        };
        if item.record.name.tenant != tenant {
            return refuse(Refusal::HoldNotFound);
        }
        let Some(bucket) = self.buckets.get(&bucket_key) else {
            return refuse(Refusal::NotOwner);
        };
        let record = bucket.record(id.slot, id.sequence);
        let is_match = |record: &HoldRecord<'_>| {
            record.status != RecordStatus::Voided
                && bucket.stock.region == id.region
                && self.tag_of(id, record.placed_at) == id.tag
        };
        let Some(record) = record.filter(is_match) else { return refuse(Refusal::HoldNotFound) };
        let location = KeyLocation {
            item: item_key,
            bucket: bucket_key,
            region: id.region,
            slot: id.slot,
            sequence: Some(id.sequence),
        };
        Ok(HoldRef { location, sequence: id.sequence, item, bucket, record })
    }

    /// The view of a hold by its id.
    pub(in crate::ledger) fn hold_view(&self, id: &HoldId, tenant: &str) -> Option<Box<HoldView>> {
        Some(self.view_of(&self.hold(id, tenant).ok()?))
    }

    fn view_of(&self, hold: &HoldRef<'_>) -> Box<HoldView> {
        self.view(hold.item, hold.bucket, hold.location.slot, hold.sequence, &hold.record)
    }

    /// Finds the hold of an operation, and answers the operation if its key is known.
    fn operation<'a>(
        &'a self,
        id: &HoldId,
        tenant: &str,
        key: &str,
        asked: HoldOperation,
    ) -> Checked<(HoldRef<'a>, OperationReceipt)> {
        validate::name("tenant", tenant)?;
        validate::key(key)?;
        let hold = self.hold(id, tenant)?;
        let (key, known) = self.known_operation(&hold.record, key);
        if let Some(known) = known {
            return match self.operation_conflict(asked, &known, &hold.record) {
                Some(field) => refuse(Refusal::KeyReused { field: field.to_owned() }),
                None => self.replayed(&hold, &asked),
            };
        }
        Ok((hold, OperationReceipt { key, asked }))
    }

    /// The answer to a known key of an operation: the truth of now.
    fn replayed<T>(&self, hold: &HoldRef<'_>, asked: &HoldOperation) -> Checked<T> {
        let status = hold.record.status_at(self.books.now.0);
        let is_current = match asked {
            HoldOperation::Extend { .. } => status == RecordStatus::Held,
            HoldOperation::Confirm { .. } => status == RecordStatus::Sold,
            HoldOperation::Release { .. } => status == RecordStatus::Released,
            HoldOperation::Return { .. } => {
                matches!(status, RecordStatus::Sold | RecordStatus::Returned)
            }
        };
        if is_current { self.already_done(hold) } else { self.ended(hold, status) }
    }

    fn already_done<T>(&self, hold: &HoldRef<'_>) -> Checked<T> {
        Err(Box::new(Answer::Hold { hold: self.view_of(hold), replayed: true }))
    }

    /// An operation under a new key that finds its work done leaves its receipt, if there is room.
    fn leave_receipt(
        &self,
        hold: &HoldRef<'_>,
        operation: OperationReceipt,
    ) -> Checked<Transition> {
        if hold.record.operations().len() >= NO_OP_RECEIPTS_MAX {
            return self.already_done(hold);
        }
        let change = hold.change(operation, HoldEffect::Nothing);
        Ok(Transition { replayed: true, ..change })
    }

    fn ended<T>(&self, hold: &HoldRef<'_>, status: RecordStatus) -> Checked<T> {
        let hold = self.view_of(hold);
        refuse(match status {
            RecordStatus::Held => Refusal::NotSold { hold },
            RecordStatus::Sold => Refusal::HoldConfirmed { hold },
            RecordStatus::Expired => Refusal::HoldExpired { hold },
            RecordStatus::Released | RecordStatus::Returned => Refusal::HoldReleased { hold },
            RecordStatus::Voided => Refusal::HoldNotFound,
        })
    }

    pub(in crate::ledger) fn check_extend(&self, extend: &Extend) -> Checked<Transition> {
        if extend.ttl_ms == Some(0) {
            return invalid("ttl_ms", "must be at least 1");
        }
        let asked = HoldOperation::Extend { ttl_ms: extend.ttl_ms.unwrap_or(0) };
        let (hold, operation) = self.operation(&extend.hold, &extend.tenant, &extend.key, asked)?;
        let (record, now) = (hold.record, self.books.now.0);
        let status = record.status_at(now);
        if status != RecordStatus::Held {
            return self.ended(&hold, status);
        }
        let rules = &record.rules;
        let ttl = extend.ttl_ms.unwrap_or(rules.ttl_ms());
        if ttl > rules.ttl_ms_max() {
            let rule = format!("must be at most {}", rules.ttl_ms_max());
            return invalid("ttl_ms", &rule);
        }
        // A closed item's holds run their course, extensions included.
        if hold.item.record.invariant_broken {
            return refuse(Refusal::ItemPaused { reason: PauseReason::Invariant });
        }
        if hold.item.record.mode == Mode::Paused {
            return refuse(Refusal::ItemPaused { reason: PauseReason::Operator });
        }
        let latest = record.placed_at.saturating_add(rules.lifetime_ms_max());
        let expires_at = now.saturating_add(ttl).max(record.expires_at);
        let extends_used = u32::from(record.extends_used);
        // One that does not move the deadline changes nothing, so it uses nothing up.
        let moves = expires_at > record.expires_at;
        if moves && (extends_used >= rules.extends_max() || expires_at > latest) {
            return refuse(Refusal::ExtendBudgetSpent { extends_used, latest: UnixMs(latest) });
        }
        if record.operations().len() >= EXTENSIONS_MAX {
            return invalid("key", "a hold is extended at most 32 times, whatever its budget");
        }
        Ok(hold.change(operation, HoldEffect::Extend { expires_at }))
    }

    pub(in crate::ledger) fn check_confirm(&self, confirm: &Confirm) -> Checked<Transition> {
        if let Some(quantity) = confirm.quantity {
            validate::quantity("quantity", quantity)?;
        }
        validate::reference("reference", confirm.reference.as_deref())?;
        let asked = HoldOperation::Confirm {
            quantity: confirm.quantity.unwrap_or(0),
            reacquire: confirm.reacquire,
            reference: optional_text(&self.books.settings.tag_key, confirm.reference.as_deref()),
        };
        let (hold, operation) =
            self.operation(&confirm.hold, &confirm.tenant, &confirm.key, asked)?;
        let record = hold.record;
        let mut status = record.status_at(self.books.now.0);
        if planted(Fault::ConfirmsExpired) && status == RecordStatus::Expired {
            status = RecordStatus::Held;
        }
        let units = confirm.quantity.unwrap_or(record.quantity);
        let grant = match status {
            RecordStatus::Sold => {
                if confirm.quantity.is_some_and(|asked| asked != record.confirmed) {
                    let rule =
                        format!("the hold is confirmed for {}", units_in_words(record.confirmed));
                    return invalid("quantity", &rule);
                }
                return self.leave_receipt(&hold, operation);
            }
            RecordStatus::Released | RecordStatus::Returned | RecordStatus::Voided => {
                return self.ended(&hold, status);
            }
            RecordStatus::Expired if !confirm.reacquire => return self.ended(&hold, status),
            RecordStatus::Expired | RecordStatus::Held if units > record.quantity => {
                let rule = format!("the hold is for {}", units_in_words(record.quantity));
                return invalid("quantity", &rule);
            }
            RecordStatus::Held => {
                if hold.item.record.invariant_broken {
                    return refuse(Refusal::ItemPaused { reason: PauseReason::Invariant });
                }
                None
            }
            RecordStatus::Expired => {
                self.check_on_sale(hold.item, hold.location.region)?;
                self.check_sale_window(hold.item)?;
                check_buyer(hold.item, record.buyer())?;
                let rules = if self.has_v4_rules() { *hold.item.rules } else { record.rules };
                let (buyer, limit) = (record.buyer(), rules.limit);
                Some(self.grant(hold.location, hold.bucket, buyer, limit, units)?)
            }
        };
        Ok(Transition { grant, ..hold.change(operation, HoldEffect::Confirm { units }) })
    }

    pub(in crate::ledger) fn check_release(&self, release: &Release) -> Checked<Transition> {
        validate::reference("reason", release.reason.as_deref())?;
        let secret = &self.books.settings.tag_key;
        let asked =
            HoldOperation::Release { reason: optional_text(secret, release.reason.as_deref()) };
        let (hold, operation) =
            self.operation(&release.hold, &release.tenant, &release.key, asked)?;
        let status = hold.record.status_at(self.books.now.0);
        match status {
            RecordStatus::Held | RecordStatus::Expired => {
                Ok(hold.change(operation, HoldEffect::Release))
            }
            RecordStatus::Released => self.leave_receipt(&hold, operation),
            RecordStatus::Sold | RecordStatus::Returned | RecordStatus::Voided => {
                self.ended(&hold, status)
            }
        }
    }

    pub(in crate::ledger) fn check_return(&self, returned: &Return) -> Checked<Transition> {
        if let Some(quantity) = returned.quantity {
            validate::quantity("quantity", quantity)?;
        }
        let asked = HoldOperation::Return { quantity: returned.quantity.unwrap_or(0) };
        let (hold, operation) =
            self.operation(&returned.hold, &returned.tenant, &returned.key, asked)?;
        let record = hold.record;
        let status = record.status_at(self.books.now.0);
        if status != RecordStatus::Sold {
            return self.ended(&hold, status);
        }
        let units = returned.quantity.unwrap_or(record.sold);
        if units > record.sold {
            let sold = match record.sold {
                1 => "only 1 unit is sold".to_owned(),
                sold => format!("only {sold} units are sold"),
            };
            return invalid("quantity", &sold);
        }
        if units < record.sold && record.operations().len() >= OPERATIONS_MAX {
            return invalid("key", "a hold keeps at most 40 receipts: return all that is left");
        }
        Ok(hold.change(operation, HoldEffect::Return { units }))
    }

    /// Applies a judged operation. `note` is the caller's text of a confirm or release.
    pub(in crate::ledger) fn change(
        &mut self,
        decided: Checked<Transition>,
        note: Option<&str>,
    ) -> Answer {
        let change = match decided {
            Ok(change) => change,
            Err(answer) => return *answer,
        };
        let note = note.filter(|_| self.has_v4_rules() && !change.replayed);
        let Ledger { buckets, books, .. } = self;
        let Transition { location, sequence, operation, effect, .. } = change;
        let Some(bucket) = buckets.get_mut(&location.bucket) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        let now = books.now.0;
        if bucket.record(location.slot, sequence).is_some_and(|record| record.is_due(now)) {
            bucket.sweep(location.slot, sequence, books);
        }
        if let Some(grant) = change.grant {
            bucket.reclaim(grant.demand.quantity, books);
        }
        let revision = books.index.0;
        if planted(Fault::ExpiredCreditsTwice)
            && matches!(effect, HoldEffect::Release)
            && let Some(record) = bucket.record(location.slot, sequence)
            && record.status == RecordStatus::Expired
        {
            let units = record.quantity;
            bucket.touch(books);
            bucket.stock.available = bucket.stock.available.saturating_add(units);
        }
        bucket.update_with_note(location.slot, sequence, note, books, |record| {
            if effect.on(record) {
                record.revision = revision;
            }
            record.remember(operation);
        });
        self.answer_hold(location.item, location.bucket, location.slot, sequence, change.replayed)
    }
}

impl Transition {
    /// Units that it takes.
    pub(in crate::ledger) fn demand(&self) -> Demand {
        self.grant.as_ref().map(|grant| grant.demand).unwrap_or_default()
    }
}

impl HoldEffect {
    /// Changes the record; says whether it did.
    fn on(self, record: &mut HoldRecord<'_>) -> bool {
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
                let units = if planted(Fault::ReturnsAll) { record.sold } else { units };
                record.sold = record.sold.saturating_sub(units);
                if record.sold == 0 {
                    record.status = RecordStatus::Returned;
                }
            }
        }
        true
    }
}
