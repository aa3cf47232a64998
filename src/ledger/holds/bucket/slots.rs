//! A bucket's slots. A slot exists only while it has records; its watermark outlives it.

use super::watermarks::EMPTY_SLOTS;
use crate::compact::SmallMap;
use crate::holds::slot::HoldSlot;

#[derive(Debug, Default)]
pub(crate) struct Slots {
    /// Sorted by number.
    used: Vec<UsedSlot>,
    /// The greatest number that was ever used.
    greatest: u16,
    /// Lower bounds, above 1, for the slots' next sequences (`watermarks.rs`).
    pub(crate) watermarks: SmallMap<u16, u64>,
}

#[derive(Debug)]
struct UsedSlot {
    number: u16,
    records: Box<HoldSlot>,
}

impl Slots {
    pub(super) const fn new() -> Slots {
        Slots { used: Vec::new(), greatest: 0, watermarks: SmallMap::new() }
    }

    #[inline]
    pub(crate) fn get(&self, number: u16) -> Option<&HoldSlot> {
        Some(&self.used.get(self.position(number).ok()?)?.records)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, number: u16) -> Option<&mut HoldSlot> {
        let at = self.position(number).ok()?;
        Some(&mut self.used.get_mut(at)?.records)
    }

    #[inline]
    pub(crate) fn get_or_new(&mut self, number: u16) -> &mut HoldSlot {
        let at = self
            .position(number)
            .unwrap_or_else(|at| self.insert(at, number, self.watermark(number)));
        &mut self.used[at].records
    }

    /// Returns a slot for its stored records. The watermark of the empty slots may have risen since
    /// it was opened, and does not apply.
    pub(super) fn get_or_loaded(&mut self, number: u16) -> &mut HoldSlot {
        let own = self.watermarks.get(&number).copied().unwrap_or(1);
        let at = self.position(number).unwrap_or_else(|at| self.insert(at, number, own));
        &mut self.used[at].records
    }

    pub(crate) fn next_sequence(&self, number: u16) -> u64 {
        self.get(number).map_or_else(|| self.watermark(number), |slot| slot.next)
    }

    fn watermark(&self, number: u16) -> u64 {
        self.watermarks.get(&number).or(self.watermarks.get(&EMPTY_SLOTS)).copied().unwrap_or(1)
    }

    fn insert(&mut self, at: usize, number: u16, next: u64) -> usize {
        self.used.insert(at, UsedSlot { number, records: Box::new(HoldSlot::starting_at(next)) });
        self.greatest = self.greatest.max(number);
        at
    }

    /// Frees a slot that has no records. The caller must store its watermark.
    pub(super) fn free_if_empty(&mut self, number: u16) {
        if let Some(at) = self.position(number).ok().filter(|at| self.used[*at].records.is_empty())
        {
            self.used.remove(at);
            self.used.shrink_to(self.used.len().saturating_mul(2));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u16, &HoldSlot)> {
        self.used.iter().map(|slot| (slot.number, &*slot.records))
    }

    pub(crate) fn iter_mut_from(
        &mut self,
        from: u16,
    ) -> impl Iterator<Item = (u16, &mut HoldSlot)> {
        let (Ok(first) | Err(first)) = self.position(from);
        self.used[first..].iter_mut().map(|slot| (slot.number, &mut *slot.records))
    }

    /// Finds a slot's position, or its insertion point.
    #[inline]
    fn position(&self, number: u16) -> Result<usize, usize> {
        if self.used.len() > usize::from(self.greatest) && number <= self.greatest {
            // A busy bucket uses every slot.
            return Ok(usize::from(number));
        }
        self.search(number)
    }

    /// Slots are chosen by hash, so interpolation starts within a few positions of the result.
    fn search(&self, number: u16) -> Result<usize, usize> {
        let scaled = usize::from(number.min(self.greatest)).saturating_mul(self.used.len());
        let (before, after) =
            self.used.split_at(scaled.checked_div(self.greatest.into()).unwrap_or(0));
        let back = before.iter().rev().take_while(|slot| slot.number >= number).count();
        let ahead = after.iter().take_while(|slot| slot.number < number).count();
        let at = before.len().saturating_sub(back).saturating_add(ahead);
        if self.used.get(at).is_some_and(|slot| slot.number == number) { Ok(at) } else { Err(at) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn slots_are_found_and_resume_at_their_watermarks_however_many_exist() {
        let mut random = crate::tests::Random(3);
        let (mut slots, mut used) = (Slots::new(), BTreeSet::new());
        slots.watermarks = (0..40).map(|number| (number, u64::from(number) + 2)).collect();
        for step in 0..1_200 {
            let number = random.below(40) as u16;
            if step / 300 % 2 == 0 {
                slots.get_or_new(number);
                used.insert(number);
            } else {
                slots.free_if_empty(number);
                used.remove(&number);
            }
            for number in 0..42 {
                let next = used.contains(&number).then(|| u64::from(number) + 2);
                assert_eq!(slots.get(number).map(|slot| slot.next), next);
            }
        }
    }
}
