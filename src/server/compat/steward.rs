//! Earlier paths of items in `duties`, `membership` and `transfer`.

pub use crate::duties::{Comparison, Maintenance as Steward, MaintenanceConfig as StewardRules};
pub use crate::membership::Reconciler as Resize;
pub use crate::transfer::{Balancer as Balance, Delivery, SalesRatePolicy as RunOut};
