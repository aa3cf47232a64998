//! Deprecated paths of items in [`crate::duties`], [`crate::membership`] and [`crate::transfer`].

mod compat;

pub use compat::*;
