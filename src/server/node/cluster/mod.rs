//! How a node enters a cluster, follows its membership and leaves it.

pub(super) mod duplicate;
pub(super) mod error;
mod init;
mod invitation;
mod join;
pub(super) mod roster;
