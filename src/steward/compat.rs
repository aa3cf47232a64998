//! Deprecated paths and methods, kept for existing callers.

#[deprecated(note = "use the current name in `holdfast::duties`")]
pub use crate::duties::{Comparison, Maintenance as Steward, MaintenanceConfig as StewardRules};
#[deprecated(note = "use the current name in `holdfast::membership`")]
pub use crate::membership::Reconciler as Resize;
#[deprecated(note = "use the current name in `holdfast::transfer`")]
pub use crate::transfer::{Balancer as Balance, Delivery, SalesRatePolicy as RunOut};
