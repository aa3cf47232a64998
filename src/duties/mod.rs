//! Background work of a shard: expiry, checkpoints, leader placement and replica comparison.

mod checkpoints;
mod comparison;
mod config;
mod maintenance;

pub use comparison::Comparison;
pub use config::MaintenanceConfig;
pub use maintenance::Maintenance;
