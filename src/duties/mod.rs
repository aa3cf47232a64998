//! Background work of a shard: expiry, checkpoints, leader placement and replica comparison.

mod checkpoints;
mod comparison;
mod maintenance;

pub use comparison::Comparison;
pub use maintenance::{Maintenance, MaintenanceConfig};
