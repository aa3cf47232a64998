//! The rule for names.

pub use crate::server::printable::{below, equal, is_printable};
