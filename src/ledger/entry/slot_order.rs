//! Sorts the placements of a run by slot. The sort is stable.

/// A placement of a run. The order of the fields is the order of the sort.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunPosition {
    pub(crate) slot: u16,
    /// The placement's index in the run.
    pub(crate) index: u16,
}

/// A counting sort whose buffers are reused between runs.
#[derive(Debug, Default)]
pub(crate) struct SlotOrder {
    /// The placements in arrival order.
    unsorted: Vec<RunPosition>,
    ordered: Vec<RunPosition>,
    /// The next output position for each slot.
    next: Vec<u16>,
}

impl SlotOrder {
    pub(crate) fn clear(&mut self) {
        self.unsorted.clear();
    }

    /// Adds a placement. `index` must increase from call to call.
    #[inline]
    pub(crate) fn push(&mut self, slot: u16, index: u16) {
        self.unsorted.push(RunPosition { slot, index });
    }

    pub(crate) fn len(&self) -> usize {
        self.unsorted.len()
    }

    pub(crate) fn by_slot(&mut self, slots: u16) -> &[RunPosition] {
        let SlotOrder { unsorted, ordered, next } = self;
        // A comparison sort is faster when there are far fewer placements than slots.
        if unsorted.len() < usize::from(slots) / 4 {
            unsorted.sort_unstable();
            return unsorted;
        }
        next.clear();
        next.resize(usize::from(slots), 0);
        for RunPosition { slot, .. } in &*unsorted {
            if let Some(count) = next.get_mut(usize::from(*slot)) {
                *count = count.saturating_add(1);
            }
        }
        let mut begin = 0_u16;
        // Each slot's count becomes the position of its first placement.
        for next in &mut *next {
            let count = std::mem::replace(next, begin);
            begin = begin.saturating_add(count);
        }
        ordered.clear();
        ordered.resize(unsorted.len(), RunPosition::default());
        for placement in &*unsorted {
            let Some(next) = next.get_mut(usize::from(placement.slot)) else { continue };
            if let Some(position) = ordered.get_mut(usize::from(*next)) {
                *position = *placement;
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
            let mut expected: Vec<_> =
                (0..count).map(|at| RunPosition { slot: of(at), index: at }).collect();
            (0..count).for_each(|at| slot_order.push(of(at), at));
            expected.sort_unstable();
            assert_eq!(slot_order.len(), expected.len());
            assert_eq!(slot_order.by_slot(slots), expected);
        }
    }
}
