//! Sets up a node's access control and keeps it up to date.

pub(super) mod exposure;
mod operator_file;
pub(super) mod setup;
pub(super) mod tasks;
