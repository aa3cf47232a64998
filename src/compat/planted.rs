//! Deliberate bugs that the tests must catch.

pub use crate::server::planted::{Fault, VARIABLE, carried, confession, planted};

#[doc(hidden)]
pub use crate::server::planted::table;
