//! Deprecated names, kept so that existing callers compile.

#[deprecated(note = "use `ConfigFault`")]
pub use super::ConfigFault as Fault;
#[deprecated(note = "use `ConfigSource`")]
pub use super::ConfigSource as Origin;
