//! Calls off the sale of an item: no unpaid hold or order with it sells any more.
//!
//! `CancelItem` closes the item for edits, exchanges and extensions too, so no further hold gets
//! its units. The unpaid ones are then released, each by the shard that decides its key:
//!
//! | the hold, cart or order | is released by |
//! |---|---|
//! | is held | `CallOff`, which the leader of each bucket sends until nothing is held there |
//! | gets a confirm or a repeat first, also after its expiry | that command |
//!
//! Both ways store the release, so a key keeps its verdict even if the item is deleted and created
//! again. The second way sees only the items of its own shard. The cancellation is therefore
//! complete once every shard has it, and no bucket holds units.
//!
//! Paid sales stay sold until `ReturnCancelled` or their shop takes them back. The record of a sale
//! that a restore has lost is no new sale, and passes.

use serde::{Deserialize, Serialize};

use crate::holds::bucket::Bucket;
use crate::holds::hold::paid::PAID_NOTE;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::item::StoredItem;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::cart::{CartPart, Expansion, LinePart, line_number};
use crate::{Answer, BucketRef, CallOff, HoldView, ItemRef, Ledger, RecordAddress, Refusal};

/// The reason of the release, for callers that know no cancellations.
const NOTE: &str = "an item was cancelled";

/// The record part of a hold that a cancellation has released.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CalledOff {
    /// The cancelled item.
    pub item: String,
    /// The requested line that has the item, or a bundle with it. `None` for the hold's own item.
    pub line: Option<u8>,
}

impl RecordPart for CalledOff {
    const TAG: PartTag = PartTag::CalledOff;
}

/// The record part with the running total of the units that `ReturnCancelled` has taken back.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ReturnedInBulk(pub(crate) u64);

impl RecordPart for ReturnedInBulk {
    const TAG: PartTag = PartTag::ReturnedInBulk;
}

impl CalledOff {
    /// Names the cause for a record whose line or part `number` has the cancelled item.
    pub(crate) fn of(record: &HoldRecord<'_>, item: &str, number: Option<u8>) -> CalledOff {
        let all = record.parts.get::<CartPart>().map_or(0, |cart| cart.terms.sites.len());
        let expansion = record.parts.get::<Expansion>().unwrap_or_default();
        let line = number.and_then(|number| expansion.requested_line_of(number, all));
        CalledOff { item: item.to_owned(), line }
    }
}

impl HoldView {
    /// Returns the cancellation that has released the hold.
    pub fn called_off(&self) -> Option<&CalledOff> {
        self.facts.as_ref()?.called_off.as_deref()
    }
}

impl StoredItem {
    pub(crate) fn is_cancelled(&self) -> bool {
        self.settings().cancelled
    }
}

impl Bucket {
    pub(crate) fn must_call_off(&self, item: &StoredItem) -> bool {
        item.is_cancelled() && self.stock.held() > 0
    }
}

impl HoldRecord<'_> {
    /// Returns whether the record decides a key that has no verdict, and that nobody has paid for.
    pub(crate) fn is_unpaid(&self) -> bool {
        let is_open = matches!(
            self.status,
            RecordStatus::Held | RecordStatus::Waiting | RecordStatus::Expired
        );
        is_open && !self.is_line() && self.note != Some(PAID_NOTE)
    }
}

impl Ledger {
    /// Gives the leader the duty to release a cancelled item's holds.
    pub(crate) fn begin_calling_off(&mut self, key: ItemRef) {
        self.context.may_have_cancelled_items = true;
        for bucket in self.buckets.of_item_mut(key) {
            bucket.touch(&mut self.context);
        }
    }

    /// Returns the cancellation that must end an unpaid hold, as far as this shard knows its items.
    #[inline]
    pub(crate) fn cancellation_of(&self, hold: &HoldRef<'_>) -> Option<CalledOff> {
        let record = &hold.record;
        if !self.context.may_have_cancelled_items || !record.is_unpaid() {
            return None;
        }
        if hold.item.is_cancelled() {
            return Some(CalledOff::of(record, &hold.item.record.name.item, None));
        }
        let sites = record.parts.get::<CartPart>()?.terms.sites;
        (0..=u8::MAX).zip(sites).find_map(|(number, site)| {
            let item = self.live_item(site.bucket.item_ref()).filter(|it| it.is_cancelled())?;
            Some(CalledOff::of(record, &item.record.name.item, Some(number)))
        })
    }

    /// Releases the hold of a confirm or a repeat, and answers that command as any later one.
    pub(crate) fn refuse_as_called_off(&mut self, at: RecordAddress) -> Answer {
        if let Some(cause) = self.hold_at(at).and_then(|hold| self.cancellation_of(&hold)) {
            self.call_off(at, &cause);
        }
        let released = self.view_at(at).map(|hold| Refusal::HoldReleased { hold });
        Answer::Refused(released.unwrap_or(Refusal::HoldNotFound))
    }

    /// Releases an unpaid hold for good.
    pub(crate) fn call_off(&mut self, at: RecordAddress, cause: &CalledOff) {
        let Some(parts) = self.hold_at(at).map(|hold| hold.record.parts.with(cause)) else {
            return;
        };
        let Ledger { buckets, context, .. } = self;
        let Some(bucket) = buckets.get_mut(&at.bucket) else { return };
        let revision = context.index.0;
        bucket.update_with(at.slot, at.sequence, Some(NOTE), Some(&parts), context, |record| {
            record.status = RecordStatus::Released;
            record.revision = revision;
        });
        if bucket.keeps_every_key() {
            self.keep_verdict(at);
        }
    }

    /// Returns up to `limit` commands for the first slot from `first` on that holds units of a
    /// cancelled item, and the number of that slot.
    pub fn calls_to_end(
        &self,
        key: BucketRef,
        first: u16,
        limit: usize,
    ) -> Option<(u16, Vec<CallOff>)> {
        let item = self.live_item(key.item_ref()).filter(|item| item.is_cancelled())?;
        let bucket = self.buckets.get(&key)?;
        let mut slots = bucket.holds.slots.iter();
        let (number, slot) =
            slots.find(|(number, slot)| *number >= first && slot.units.held > 0)?;
        let name = &item.record.name;
        let mut commands = Vec::new();
        let mut held = slot.units.held;
        let mut end = slot.next;
        // The held records are among the newest.
        while held > 0 && commands.len() < limit {
            let Some((sequence, summary)) = slot.summary_before(end) else { break };
            end = sequence;
            if summary.open() == 0 {
                continue;
            }
            held = held.saturating_sub(summary.open());
            let record = slot.record(sequence)?;
            let (hold, line) = match record.parts.get() {
                Some(LinePart { cart, .. }) => (cart, line_number(record.key)),
                None => (self.id_of(bucket, number, sequence, record.placed_at), None),
            };
            commands.push(CallOff { hold, item: name.clone(), line });
        }
        Some((number, commands))
    }

    /// Returns whether this shard decides the holds of a bucket.
    pub fn has_bucket(&self, key: BucketRef) -> bool {
        self.buckets.contains_key(&key)
    }
}
