//! Containers that take little memory.
//!
//! A shop has many items, and most have few holds or none. A `BTreeMap` allocates eleven entries
//! for its first, and leaves its nodes half empty when keys arrive in order.

mod block_set;
mod lazy_box;
mod small_map;
mod sparse_array;

pub(super) use block_set::BlockSet;
pub(super) use lazy_box::{Empty, LazyBox};
pub(super) use small_map::SmallMap;
pub(super) use sparse_array::SparseArray;
