//! Keeps a bucket's stock, counts and deadlines in step with its records.

use super::Bucket;
use crate::context::{LedgerContext, reschedule};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::holds::slot::buyer_counts::BuyerShare;
use crate::holds::slot::expiry_queue::Expiry;
use crate::stock::{TakenUnits, shift};

/// One record's contribution to the bucket's sums.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Contribution {
    held: u64,
    sold: u64,
    /// Units waited for. They count for the buyer only.
    waiting: u64,
    deadline: Option<u64>,
    kind: Option<RecordKind>,
    pub(super) is_retained: bool,
    /// Whether the sold units do not count against the buyer's limit.
    is_uncounted: bool,
}

/// The count of the bucket that a record belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RecordKind {
    Live,
    Sold,
    Ended,
}

impl Contribution {
    /// Returns the contribution of a new hold.
    pub(crate) fn of_hold(units: u64, expires_at: u64) -> Contribution {
        let deadline = Some(expires_at);
        Contribution {
            held: units,
            deadline,
            kind: Some(RecordKind::Live),
            ..Contribution::default()
        }
    }

    pub(super) fn of(record: &HoldRecord<'_>) -> Contribution {
        let held = record.open();
        let is_retained = record.is_retained();
        let kind = match record.status {
            RecordStatus::Held | RecordStatus::Waiting => Some(RecordKind::Live),
            RecordStatus::Sold => Some(RecordKind::Sold),
            RecordStatus::Released | RecordStatus::Expired | RecordStatus::Returned => {
                Some(RecordKind::Ended)
            }
            RecordStatus::Voided => is_retained.then_some(RecordKind::Ended),
        };
        // A line ends with its cart, so no timer needs to list it.
        let never_expires = record.expires_at == u64::MAX && record.is_line();
        let expires = record.status == RecordStatus::Held && !never_expires;
        let deadline = expires.then_some(record.expires_at);
        let waiting = record.claimed().saturating_sub(held);
        let sold = record.sold;
        let is_uncounted = !record.counts_against_limit();
        Contribution { held, sold, waiting, deadline, kind, is_retained, is_uncounted }
    }

    pub(super) fn taken(&self) -> TakenUnits {
        TakenUnits { held: self.held, sold: self.sold }
    }

    /// Returns 1 if the record is of this kind.
    fn count_of(&self, kind: RecordKind) -> u64 {
        u64::from(self.kind == Some(kind))
    }

    fn share(&self) -> BuyerShare {
        let live = self.kind == Some(RecordKind::Live);
        let sold = if self.is_uncounted { 0 } else { self.sold };
        BuyerShare { held: self.held.saturating_add(self.waiting), sold, live }
    }
}

impl Bucket {
    /// Moves units between available, held and sold to match a changed record.
    pub(super) fn account(&mut self, before: Contribution, after: Contribution) {
        self.count(before, after);
        self.stock.replace_taken(before.taken(), after.taken());
    }

    /// Updates the hold counts and the sums by deadline.
    pub(super) fn count(&mut self, before: Contribution, after: Contribution) {
        let counts = &mut self.holds.counts;
        let fault = &mut self.fault;
        shift(
            &mut counts.held,
            after.count_of(RecordKind::Live),
            before.count_of(RecordKind::Live),
            fault,
        );
        shift(
            &mut counts.sold,
            after.count_of(RecordKind::Sold),
            before.count_of(RecordKind::Sold),
            fault,
        );
        shift(
            &mut counts.ended,
            after.count_of(RecordKind::Ended),
            before.count_of(RecordKind::Ended),
            fault,
        );
        shift(&mut counts.retained, after.is_retained.into(), before.is_retained.into(), fault);
        if before.deadline != after.deadline || before.held != after.held {
            if let Some(at) = before.deadline {
                self.holds.deadlines.remove(at, before.held);
            }
            if let Some(at) = after.deadline {
                self.holds.deadlines.add(at, after.held);
            }
        }
    }

    /// Updates a slot's sums, buyer counts and expiry queue to match a changed record.
    #[inline(always)] // For a new hold, inlining removes half of the branches.
    pub(crate) fn update_slot(
        &mut self,
        slot: u16,
        sequence: u64,
        buyer: Option<u64>,
        before: Contribution,
        after: Contribution,
        context: &mut LedgerContext,
    ) {
        let Some(records) = self.holds.slots.get_mut(slot) else {
            return;
        };
        shift(&mut records.units.held, after.held, before.held, &mut self.fault);
        shift(&mut records.units.sold, after.sold, before.sold, &mut self.fault);
        if let Some(buyer) = buyer
            && before.share() != after.share()
        {
            records.count(buyer, sequence, before.share(), after.share(), &mut self.fault);
        }
        if before.deadline == after.deadline {
            return;
        }
        if before.deadline.is_none()
            && let Some(deadline) = after.deadline
            && records.is_due_by(deadline)
        {
            // The common case: a new hold that does not change the slot's earliest deadline.
            return records.schedule_expiry(Expiry { deadline, sequence });
        }
        let first_before = records.first_due().map(|first| first.deadline);
        if let Some(deadline) = before.deadline {
            records.cancel_expiry(Expiry { deadline, sequence });
        }
        if let Some(deadline) = after.deadline {
            records.schedule_expiry(Expiry { deadline, sequence });
        }
        let first_after = records.first_due().map(|first| first.deadline);
        if first_before != first_after {
            let earliest = self.next_due();
            if let Some(deadline) = first_after {
                self.holds.due_order.insert((deadline, slot), ());
            }
            if let Some(deadline) = first_before {
                self.holds.due_order.remove(&(deadline, slot));
            }
            reschedule(&mut context.due, self.key, earliest, self.next_due());
        }
    }
}
