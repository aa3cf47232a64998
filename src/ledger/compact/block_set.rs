//! An ordered set of many small keys, in sorted blocks that have hardly any spare room.
//!
//! A `BTreeSet` of keys in random order leaves a third of each node empty.

use std::collections::BTreeMap;

/// The most keys of a block, which bounds the bytes that an insertion moves.
const BLOCK_KEYS_MAX: usize = 128;
/// A block grows by this many keys, and keeps room for at most as many.
const SPARE_KEYS: usize = 8;

/// Blocks by their lower bounds. A block is never empty, and its keys are below the next bound.
#[derive(Debug, Default)]
pub(crate) struct BlockSet<K>(BTreeMap<K, Vec<K>>);

impl<K: Ord + Copy> BlockSet<K> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn insert(&mut self, key: K) {
        let (block, position) = if let Some(last) = self.0.last_entry()
            && *last.key() <= key
        {
            // Keys that begin with a time arrive nearly in order.
            let block = last.into_mut();
            let position = position_from_end(block, key);
            (block, position)
        } else {
            let block = match self.0.range_mut(..=key).next_back() {
                Some((_, block)) => block,
                None => {
                    let first = self.0.pop_first().map(|(_, block)| block);
                    self.0.entry(key).or_insert(first.unwrap_or_default())
                }
            };
            let position = block.binary_search(&key);
            (block, position)
        };
        let Err(at) = position else { return };
        if block.len() == block.capacity() {
            block.reserve_exact(SPARE_KEYS);
        }
        block.insert(at, key);
        if block.len() >= BLOCK_KEYS_MAX {
            let upper = block.split_off(BLOCK_KEYS_MAX / 2);
            *block = block.as_slice().to_vec();
            self.0.insert(upper[0], upper);
        }
    }

    pub(crate) fn remove(&mut self, key: K) {
        let Some((&bound, block)) = self.0.range_mut(..=key).next_back() else { return };
        let Ok(at) = block.binary_search(&key) else { return };
        block.remove(at);
        if block.is_empty() {
            self.0.remove(&bound);
        } else if block.capacity() > block.len().saturating_add(SPARE_KEYS) {
            // An allocator may keep the whole block for a `shrink_to_fit`.
            *block = block.as_slice().to_vec();
        }
    }

    /// Iterates over the keys above `start`, the least first.
    pub(crate) fn ascending_after(&self, start: K) -> impl Iterator<Item = K> {
        self.ascending_from(start).skip_while(move |key| *key == start)
    }

    /// As [`BlockSet::ascending_after`], and includes `start`.
    pub(crate) fn ascending_from(&self, start: K) -> impl Iterator<Item = K> {
        let first = self.0.range(..=start).next_back().map_or(start, |(bound, _)| *bound);
        let keys = self.0.range(first..).flat_map(|(_, block)| block.iter().copied());
        keys.skip_while(move |key| *key < start)
    }

    /// Iterates over the keys below `end`, the greatest first.
    pub(crate) fn descending_from(&self, end: K) -> impl Iterator<Item = K> {
        let keys = self.0.range(..end).flat_map(|(_, block)| block.iter().copied());
        keys.rev().skip_while(move |key| *key >= end)
    }
}

/// As `binary_search`, for a key that is probably near the end.
fn position_from_end<K: Ord>(block: &[K], key: K) -> Result<usize, usize> {
    match block.iter().rposition(|other| *other <= key) {
        Some(at) if block[at] == key => Ok(at),
        Some(at) => Err(at.saturating_add(1)),
        None => Err(0),
    }
}

impl<K: Ord + Copy> FromIterator<K> for BlockSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> BlockSet<K> {
        let mut keys = Vec::from_iter(keys);
        let mut blocks = BTreeMap::new();
        keys.sort_unstable();
        keys.dedup();
        blocks.extend(keys.chunks(BLOCK_KEYS_MAX - SPARE_KEYS).map(|it| (it[0], it.to_vec())));
        BlockSet(blocks)
    }
}

/// Compares the keys, because the blocks depend on the order of the changes.
impl<K: PartialEq> PartialEq for BlockSet<K> {
    fn eq(&self, other: &BlockSet<K>) -> bool {
        self.0.values().flatten().eq(other.0.values().flatten())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn blocks_agree_with_a_tree_while_they_split_and_empty() {
        let mut random = crate::tests::Random(11);
        let (mut set, mut tree) = (BlockSet::default(), BTreeSet::new());
        for step in 0..8_000 {
            let (key, end) = (random.below(900), random.below(901));
            if random.below(10) < if step / 2_000 % 2 == 0 { 9 } else { 1 } {
                set.insert(key);
                tree.insert(key);
            } else {
                set.remove(key);
                tree.remove(&key);
            }
            assert!(set.descending_from(end).take(3).eq(tree.range(..end).rev().take(3).copied()));
            assert!(set.ascending_after(end).take(3).eq(tree.range(end + 1..).take(3).copied()));
            assert!(set.0.values().all(|it| it.capacity() <= it.len() + SPARE_KEYS), "{step}");
            if step % 3_000 == 1_999 {
                let loaded = BlockSet::from_iter(tree.iter().chain(&tree).copied());
                assert_eq!(set, loaded);
                set = loaded;
            }
        }
        tree.into_iter().for_each(|key| set.remove(key));
        assert!(set.is_empty());
    }
}
