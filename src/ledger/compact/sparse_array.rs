//! An ordered map for keys that are mostly consecutive numbers.
//!
//! Values lie side by side in blocks of up to 64 numbers, and a bitmap gives each its position. A
//! lookup reads one block header and the value. A gap takes no memory.

use super::small_map::insert_at;

const BLOCK_NUMBERS: u64 = u64::BITS as u64;

#[derive(Debug)]
pub(crate) struct SparseArray<T> {
    /// Sorted, and none is empty.
    blocks: Vec<ArrayBlock<T>>,
}

#[derive(Debug)]
struct ArrayBlock<T> {
    /// Any of the numbers, divided by [`BLOCK_NUMBERS`].
    index: u64,
    present: u64,
    values: Vec<T>,
}

fn bit(number: u64) -> u64 {
    1 << (number % BLOCK_NUMBERS)
}

impl<T> ArrayBlock<T> {
    /// Finds a number's position in `values`, or its insertion point.
    #[inline]
    fn position(&self, number: u64) -> Result<usize, usize> {
        if self.present == u64::MAX {
            return Ok((number % BLOCK_NUMBERS) as usize);
        }
        let before = (self.present & bit(number).wrapping_sub(1)).count_ones() as usize;
        if self.present & bit(number) == 0 { Err(before) } else { Ok(before) }
    }

    fn iter_from(&self, from: u64) -> impl Iterator<Item = (u64, &T)> {
        let first = self.index.saturating_mul(BLOCK_NUMBERS);
        let from = from.max(first);
        let (Ok(skipped) | Err(skipped)) = self.position(from);
        let numbers = (from..=u64::MAX).filter(|number| self.present & bit(*number) != 0);
        self.values[skipped..].iter().zip(numbers).map(|(value, number)| (number, value))
    }
}

impl<T> Default for SparseArray<T> {
    fn default() -> Self {
        SparseArray { blocks: Vec::new() }
    }
}

impl<T> SparseArray<T> {
    #[inline]
    pub(crate) fn get(&self, number: u64) -> Option<&T> {
        let block = self.blocks.get(self.find_block(number).ok()?)?;
        block.values.get(block.position(number).ok()?)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, number: u64) -> Option<&mut T> {
        let at = self.find_block(number).ok()?;
        let block = self.blocks.get_mut(at)?;
        let at = block.position(number).ok()?;
        block.values.get_mut(at)
    }

    /// Sets a number's value and returns the previous one.
    pub(crate) fn insert(&mut self, number: u64, value: T) -> Option<T> {
        let at = self.find_block(number).unwrap_or_else(|at| {
            let index = number / BLOCK_NUMBERS;
            self.blocks.insert(at, ArrayBlock { index, present: 0, values: Vec::new() });
            at
        });
        let block = &mut self.blocks[at];
        match block.position(number) {
            Ok(at) => Some(std::mem::replace(&mut block.values[at], value)),
            Err(at) => {
                block.present |= bit(number);
                insert_at(&mut block.values, at, value);
                None
            }
        }
    }

    pub(crate) fn remove(&mut self, number: u64) -> Option<T> {
        let at = self.find_block(number).ok()?;
        let block = &mut self.blocks[at];
        let value = block.values.remove(block.position(number).ok()?);
        block.present &= !bit(number);
        block.values.shrink_to_fit();
        if block.present == 0 {
            self.blocks.remove(at);
        }
        Some(value)
    }

    /// Iterates over the numbers from `from` on, with their values.
    pub(crate) fn iter_from(&self, from: u64) -> impl Iterator<Item = (u64, &T)> {
        let (Ok(first) | Err(first)) = self.find_block(from);
        self.blocks[first..].iter().flat_map(move |block| block.iter_from(from))
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.blocks.iter_mut().flat_map(|block| &mut block.values)
    }

    /// Finds a number's block, or its insertion point. First assumes that later blocks have no
    /// gaps, then searches.
    #[inline]
    fn find_block(&self, number: u64) -> Result<usize, usize> {
        let index = number / BLOCK_NUMBERS;
        let Some(last) = self.blocks.last() else { return Err(0) };
        let behind = last.index.wrapping_sub(index) as usize;
        let guess = self.blocks.len().wrapping_sub(1).wrapping_sub(behind);
        if self.blocks.get(guess).is_some_and(|block| block.index == index) {
            return Ok(guess);
        }
        self.blocks.binary_search_by_key(&index, |block| block.index)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn behaves_like_a_tree_with_full_blocks_gaps_and_extreme_numbers() {
        let mut random = crate::tests::Random(11);
        let (mut array, mut tree) = (SparseArray::default(), BTreeMap::new());
        for step in 0..6_000_u64 {
            let number = random.below(150).wrapping_sub(10);
            if step / 1_000 % 2 == 0 {
                assert_eq!(array.insert(number, step), tree.insert(number, step));
            } else {
                assert_eq!(array.remove(number), tree.remove(&number));
            }
            let from = random.below(400).wrapping_sub(20);
            assert_eq!(array.get(from), tree.get(&from));
            assert!(array.iter_from(from).eq(tree.range(from..).map(|(at, value)| (*at, value))));
        }
    }
}
