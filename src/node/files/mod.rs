//! The small files that a node keeps beside its identity.

pub(crate) mod adoption;
pub(crate) mod members;
pub(crate) mod schema;
