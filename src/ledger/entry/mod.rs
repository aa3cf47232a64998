//! Applies one log entry: advances time, expires holds, runs the commands, checks the invariants.

pub(super) mod batch_placement;
pub(super) mod finish;
pub(super) mod prefetch;
pub(super) mod rules;
pub(super) mod slot_order;
