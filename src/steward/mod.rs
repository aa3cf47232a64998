//! Deprecated paths of items in [`crate::duties`], [`crate::membership`] and [`crate::transfer`].

pub use crate::duties::comparison::Comparison;
pub use crate::duties::maintenance::{Steward, StewardRules};
pub use crate::membership::reconciler::Resize;
pub use crate::transfer::balancer::Balance;
pub use crate::transfer::delivery::Delivery;
pub use crate::transfer::sales_rate::RunOut;
