//! Builds ordered maps and sets by insertion.
//!
//! `collect` into a `BTreeMap` or `BTreeSet` sorts first, and the compiler optimises another copy
//! of the sort for nearly every call. Small collections gain nothing for that build time.

/// Adds [`CollectTree::collect_tree`] to every iterator.
pub trait CollectTree: Iterator + Sized {
    /// As `collect`, without the sort. The last value of a repeated key wins.
    fn collect_tree<C: Default + Extend<Self::Item>>(self) -> C {
        let mut tree = C::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}
