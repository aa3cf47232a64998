//! A shard's background work: expiry, checkpoints and the comparison of replicas.

pub use crate::duties::{Comparison, Maintenance, MaintenanceConfig};
