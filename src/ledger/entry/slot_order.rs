//! The order in which the placements of a row are taken: slot by slot.
//!
//! Promises: within a slot they keep their order; each is there once.

/// Placements by slot. Keeps its room from row to row.
#[derive(Debug, Default)]
pub(crate) struct SlotOrder {
    /// Slot and place among the commands, as they came.
    unsorted: Vec<(u16, u16)>,
    ordered: Vec<(u16, u16)>,
    /// Where the next placement of each slot goes.
    next: Vec<u16>,
}

impl SlotOrder {
    /// Begins another row.
    pub(crate) fn clear(&mut self) {
        self.unsorted.clear();
    }

    /// Adds the placement at a place, which is behind those before it.
    #[inline]
    pub(crate) fn push(&mut self, slot: u16, at: u16) {
        self.unsorted.push((slot, at));
    }

    /// How many were added.
    pub(crate) fn len(&self) -> usize {
        self.unsorted.len()
    }

    /// Slots and places, slot by slot.
    pub(crate) fn by_slot(&mut self, slots: u16) -> &[(u16, u16)] {
        let SlotOrder { unsorted, ordered, next } = self;
        // Few of them in many slots are sorted sooner than the slots are counted.
        if unsorted.len() < usize::from(slots) / 4 {
            unsorted.sort_unstable();
            return unsorted;
        }
        next.clear();
        next.resize(usize::from(slots), 0);
        for (slot, _) in &*unsorted {
            if let Some(count) = next.get_mut(usize::from(*slot)) {
                *count = count.saturating_add(1);
            }
        }
        let mut begin = 0_u16;
        for next in &mut *next {
            begin = begin.saturating_add(std::mem::replace(next, begin));
        }
        ordered.clear();
        ordered.resize(unsorted.len(), (0, 0));
        for one in &*unsorted {
            let Some(next) = next.get_mut(usize::from(one.0)) else { continue };
            if let Some(position) = ordered.get_mut(usize::from(*next)) {
                *position = *one;
            }
            *next = next.saturating_add(1);
        }
        ordered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placements_are_ordered_by_slot_and_keep_their_order_within_one() {
        let mut slot_order = SlotOrder::default();
        for (slots, count) in [(1, 3), (1, 0), (7, 1), (7, 200), (256, 30), (256, 1_000)] {
            slot_order.clear();
            let of = |at: u16| (at.wrapping_mul(40_503) >> 5) % slots;
            let mut expected: Vec<_> = (0..count).map(|at| (of(at), at)).collect();
            (0..count).for_each(|at| slot_order.push(of(at), at));
            expected.sort_unstable();
            assert_eq!(slot_order.len(), expected.len());
            assert_eq!(slot_order.by_slot(slots), expected);
        }
    }
}
