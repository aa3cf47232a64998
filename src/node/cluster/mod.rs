//! How a node enters a cluster, follows its membership and leaves it.

pub(crate) mod duplicate;
pub(crate) mod join;
pub(crate) mod roster;
