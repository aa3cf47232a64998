//! Background work of a shard: expiry, draws, checkpoints, leader placement and replica comparison.

mod archive;
mod carts;
mod checkpoints;
mod comparison;
mod config;
mod draws;
mod history;
mod leadership;
mod maintenance;

pub(crate) use archive::Archiver;
pub(crate) use carts::CartSettlement;
pub use comparison::Comparison;
pub use config::MaintenanceConfig;
pub(crate) use draws::raise_marks;
pub(crate) use history::HistoryKeeper;
pub use maintenance::Maintenance;
