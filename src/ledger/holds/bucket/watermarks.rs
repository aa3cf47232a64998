//! Keeps the ids of forgotten records from coming again. A slot's *watermark* is the least sequence
//! that its next record may have.
//!
//! A slot whose newest record is forgotten stores its next sequence. Under
//! `Rule::SlotsShareWatermarks`, all empty slots share one watermark, so that a forgotten sale
//! leaves nothing behind.
//!
//! After a restore, a slot's own watermark proves that only the lost log can have given out an id.
//! The shared watermark would rise past that id. So a book never shares, and no bucket does for a
//! while.

use super::Bucket;
use super::pages::{WATERMARKS_PER_PAGE, watermark_hash};
use crate::context::LedgerContext;
use crate::format::page::{PageId, PageKind};
use crate::{Ledger, Rule};

/// The number under which the watermark of the empty slots is stored. No slot has it.
pub(crate) const EMPTY_SLOTS: u16 = u16::MAX;

/// The time after a restore in which every slot keeps its own watermark, in ms. Payment callbacks
/// are repeated for days, and the watermarks of 30 days take little memory. Part of
/// `Rule::SlotsShareWatermarks`.
const OWN_WATERMARKS_MS: u64 = 30 * 86_400_000;

impl Ledger {
    #[inline]
    pub(crate) fn shares_watermarks(&self) -> bool {
        if !self.follows(Rule::SlotsShareWatermarks) {
            return false;
        }
        let Some(recovered_at) = self.recovered_at() else { return true };
        recovered_at.0.saturating_add(OWN_WATERMARKS_MS) <= self.now().0
    }
}

impl Bucket {
    /// Keeps the sequence of a record that was just removed, and frees its slot if that is empty.
    pub(super) fn retire_sequence(&mut self, slot: u16, gone: u64, context: &mut LedgerContext) {
        let mut next = self.holds.slots.next_sequence(slot);
        self.holds.slots.free_if_empty(slot);
        if self.slot(slot).is_some() || !context.shares_watermarks || self.keeps_every_key() {
            if next == gone.saturating_add(1) {
                self.set_watermark(slot, Some(next), context);
            }
            return;
        }
        let slots = &self.holds.slots;
        let shared = slots.watermarks.get(&EMPTY_SLOTS).copied();
        // The first time, the watermarks that older rules have left go too.
        let folded =
            slots.watermarks.range(if shared.is_some() { slot..=slot } else { 0..=u16::MAX });
        let folded = folded.map(|(slot, watermark)| (*slot, *watermark));
        for (slot, watermark) in Vec::from_iter(folded.filter(|(it, _)| slots.get(*it).is_none())) {
            next = next.max(watermark);
            self.set_watermark(slot, None, context);
        }
        if shared < Some(next) {
            self.set_watermark(EMPTY_SLOTS, Some(next), context);
        }
    }

    pub(super) fn set_watermark(
        &mut self,
        slot: u16,
        next: Option<u64>,
        context: &mut LedgerContext,
    ) {
        let number = slot / WATERMARKS_PER_PAGE;
        let page = PageId::of_bucket(PageKind::Watermarks, self.key, 0, number.into());
        context.pages.touch(page, || self.encode_watermarks(number));
        let watermarks = &mut self.holds.slots.watermarks;
        let old = match next {
            Some(next) => watermarks.insert(slot, next),
            None => watermarks.remove(&slot),
        };
        if next.is_none() && watermarks.len() == 1 {
            // A map frees its room only with its last entry, and the shared watermark never goes.
            *watermarks = watermarks.iter().map(|(slot, watermark)| (*slot, *watermark)).collect();
        }
        let name = PageId::of_bucket(PageKind::Watermarks, self.key, slot, 0);
        let old_hash = watermark_hash(name, old.unwrap_or(1), context);
        let new_hash = watermark_hash(name, next.unwrap_or(1), context);
        context.digest.replace(old_hash, new_hash);
    }
}
