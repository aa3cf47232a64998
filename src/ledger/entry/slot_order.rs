//! The order in which the placements of a row are taken: slot by slot.
//!
//! Promises: within a slot they keep their order; each is there once.

/// Placements by slot. Keeps its room from row to row.
#[derive(Debug, Default)]
pub(crate) struct Row {
    /// Slot and place among the commands, as they came.
    came: Vec<(u16, u16)>,
    ordered: Vec<(u16, u16)>,
    /// Where the next placement of each slot goes.
    next: Vec<u16>,
}

impl Row {
    /// Begins another row.
    pub(crate) fn clear(&mut self) {
        self.came.clear();
    }

    /// Adds the placement at a place, which is behind those before it.
    #[inline]
    pub(crate) fn push(&mut self, slot: u16, at: u16) {
        self.came.push((slot, at));
    }

    /// How many were added.
    pub(crate) fn len(&self) -> usize {
        self.came.len()
    }

    /// Slots and places, slot by slot.
    pub(crate) fn by_slot(&mut self, slots: u16) -> &[(u16, u16)] {
        let Row { came, ordered, next } = self;
        // Few of them in many slots are sorted sooner than the slots are counted.
        if came.len() < usize::from(slots) / 4 {
            came.sort_unstable();
            return came;
        }
        next.clear();
        next.resize(usize::from(slots), 0);
        for (slot, _) in &*came {
            if let Some(count) = next.get_mut(usize::from(*slot)) {
                *count = count.saturating_add(1);
            }
        }
        let mut begin = 0_u16;
        for next in &mut *next {
            begin = begin.saturating_add(std::mem::replace(next, begin));
        }
        ordered.clear();
        ordered.resize(came.len(), (0, 0));
        for one in &*came {
            let Some(next) = next.get_mut(usize::from(one.0)) else { continue };
            if let Some(place) = ordered.get_mut(usize::from(*next)) {
                *place = *one;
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
        let mut row = Row::default();
        for (slots, count) in [(1, 3), (1, 0), (7, 1), (7, 200), (256, 30), (256, 1_000)] {
            row.clear();
            let of = |at: u16| (at.wrapping_mul(40_503) >> 5) % slots;
            let mut expected: Vec<_> = (0..count).map(|at| (of(at), at)).collect();
            (0..count).for_each(|at| row.push(of(at), at));
            expected.sort_unstable();
            assert_eq!(row.len(), expected.len());
            assert_eq!(row.by_slot(slots), expected);
        }
    }
}
