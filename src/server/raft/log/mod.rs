//! The adapter between openraft and the node's write-ahead log.

pub(super) mod end;
pub(super) mod store;
