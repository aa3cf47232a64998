//! The rule for names.

pub use holdfast_client::printable::{below, equal, is_printable};
