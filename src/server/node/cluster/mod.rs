//! How a node enters a cluster, follows its membership and leaves it.

pub(super) mod duplicate;
mod init;
mod invitation;
mod join;
pub(super) mod roster;
