//! Earlier paths of items in [`crate::duties`], [`crate::membership`] and [`crate::transfer`].

pub use crate::server::duties::{
    Comparison, Maintenance as Steward, MaintenanceConfig as StewardRules,
};
pub use crate::server::membership::Reconciler as Resize;
pub use crate::server::transfer::{Balancer as Balance, Delivery, SalesRatePolicy as RunOut};
