//! A set of tickets that counts its members below a ticket without visiting them.

use std::collections::BTreeMap;

/// Tickets per block. A million consecutive tickets fill 245 blocks.
const BLOCK_TICKETS: u64 = 64 * 64;

#[derive(Debug)]
struct TicketBlock {
    /// The number of set bits; never zero.
    count: u64,
    bits: Box<[u64; 64]>,
}

#[derive(Debug, Default)]
pub(super) struct TicketSet {
    blocks: BTreeMap<u64, TicketBlock>,
}

/// Returns a ticket's block, word and mask.
fn locate(ticket: u64) -> (u64, usize, u64) {
    (ticket / BLOCK_TICKETS, (ticket / 64 % 64) as usize, 1 << (ticket % 64))
}

impl TicketSet {
    /// Returns whether the ticket is new.
    pub(super) fn insert(&mut self, ticket: u64) -> bool {
        let (number, word, mask) = locate(ticket);
        let empty = || TicketBlock { count: 0, bits: Box::new([0; 64]) };
        let block = self.blocks.entry(number).or_insert_with(empty);
        let is_new = block.bits[word] & mask == 0;
        block.bits[word] |= mask;
        block.count = block.count.saturating_add(is_new.into());
        is_new
    }

    pub(super) fn remove(&mut self, ticket: u64) {
        let (number, word, mask) = locate(ticket);
        let Some(block) = self.blocks.get_mut(&number) else { return };
        block.count = block.count.saturating_sub((block.bits[word] & mask != 0).into());
        block.bits[word] &= !mask;
        if block.count == 0 {
            self.blocks.remove(&number);
        }
    }

    pub(super) fn count_below(&self, ticket: u64) -> u64 {
        let (number, word, mask) = locate(ticket);
        let earlier: u64 = self.blocks.range(..number).map(|(_, block)| block.count).sum();
        let within: u32 = self.blocks.get(&number).map_or(0, |block| {
            let partial = block.bits[word] & mask.wrapping_sub(1);
            block.bits[..word].iter().copied().chain([partial]).map(u64::count_ones).sum()
        });
        earlier.saturating_add(within.into())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn counts_equal_those_of_a_walk_across_blocks() {
        let mut random = crate::tests::Random(7);
        let (mut set, mut plain) = (TicketSet::default(), BTreeSet::new());
        for _ in 0..1_500 {
            // Tickets cluster around the borders of blocks.
            let mut ticket = || (1 + random.below(4)) * BLOCK_TICKETS - 70 + random.below(140);
            let (added, removed, probe) = (ticket(), ticket(), ticket());
            assert_eq!(set.insert(added), plain.insert(added));
            set.remove(removed);
            plain.remove(&removed);
            assert_eq!(set.count_below(probe), plain.range(..probe).count() as u64);
        }
        plain.into_iter().for_each(|ticket| set.remove(ticket));
        assert!(set.blocks.is_empty());
    }
}
