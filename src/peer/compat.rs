//! Deprecated names, kept so that existing callers compile.

#[deprecated(note = "use `AcceptedConnection`")]
pub use super::AcceptedConnection as Opened;
#[deprecated(note = "use `ConnectionHandler`")]
pub use super::ConnectionHandler as Service;
