//! Waiting lists.

pub(super) mod rules;
