//! Deprecated paths of moved and renamed items.

#[deprecated(note = "moved to `offline`")]
pub use crate::offline::{doctor as inspection, recover as salvage};
