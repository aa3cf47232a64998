//! Background work of a shard: expiry, checkpoints, leader placement and replica comparison.

pub(crate) mod checkpoints;
pub(crate) mod comparison;
pub(crate) mod maintenance;
