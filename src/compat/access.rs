//! A node's tokens, tenants and rate limits.

pub use crate::server::access::{AccessControl, AccessSurvey};
