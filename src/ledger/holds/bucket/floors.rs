//! The floors of a bucket's sequences, which keep the ids of forgotten records from coming again.
//!
//! A slot whose newest record is forgotten stores its next sequence. From schema version 8 on, all
//! empty slots share one floor, so that a forgotten sale leaves nothing behind.
//!
//! After a restore, a slot's own floor proves that only the lost log can have given out an id. The
//! shared floor would rise past that id. So a book never shares, and no bucket does for a while.

use super::Bucket;
use super::pages::{FLOORS_PER_PAGE, floor_hash};
use crate::Ledger;
use crate::context::LedgerContext;
use crate::format::page::{PageId, PageKind};

/// The number under which the floor of the empty slots is stored. No slot has it.
pub(crate) const EMPTY_SLOTS: u16 = u16::MAX;

/// The time after a restore in which every slot keeps its own floor, in ms. Payment callbacks are
/// repeated for days, and the floors of 30 days take little memory. Part of the rules of version 8.
const OWN_FLOORS_MS: u64 = 30 * 86_400_000;

impl Ledger {
    #[inline]
    pub(crate) fn shares_floors(&self) -> bool {
        self.has_v8_rules()
            && self
                .recovered_at()
                .is_none_or(|at| at.0.saturating_add(OWN_FLOORS_MS) <= self.now().0)
    }
}

impl Bucket {
    /// Keeps the sequence of a record that was just removed, and frees its slot if that is empty.
    pub(super) fn retire_sequence(&mut self, slot: u16, gone: u64, context: &mut LedgerContext) {
        let mut next = self.holds.slots.next_sequence(slot);
        self.holds.slots.free_if_empty(slot);
        if self.slot(slot).is_some() || !context.shares_floors || self.keeps_every_key() {
            if next == gone.saturating_add(1) {
                self.set_floor(slot, Some(next), context);
            }
            return;
        }
        let slots = &self.holds.slots;
        let shared = slots.floors.get(&EMPTY_SLOTS).copied();
        // The first time, the floors that older rules have left go too.
        let folded = slots.floors.range(if shared.is_some() { slot..=slot } else { 0..=u16::MAX });
        let folded = folded.map(|(slot, floor)| (*slot, *floor));
        for (slot, floor) in Vec::from_iter(folded.filter(|(it, _)| slots.get(*it).is_none())) {
            next = next.max(floor);
            self.set_floor(slot, None, context);
        }
        if shared < Some(next) {
            self.set_floor(EMPTY_SLOTS, Some(next), context);
        }
    }

    pub(super) fn set_floor(&mut self, slot: u16, next: Option<u64>, context: &mut LedgerContext) {
        let number = slot / FLOORS_PER_PAGE;
        let page = PageId::of_bucket(PageKind::Floors, self.key, 0, number.into());
        context.pages.touch(page, || self.encode_floors(number));
        let floors = &mut self.holds.slots.floors;
        let old = match next {
            Some(next) => floors.insert(slot, next),
            None => floors.remove(&slot),
        };
        if next.is_none() && floors.len() == 1 {
            // A map frees its room only with its last entry, and the shared floor never goes.
            *floors = floors.iter().map(|(slot, floor)| (*slot, *floor)).collect();
        }
        let name = PageId::of_bucket(PageKind::Floors, self.key, slot, 0);
        let [old, new] = [old, next].map(|floor| floor_hash(name, floor.unwrap_or(1), context));
        context.digest.replace(old, new);
    }
}
