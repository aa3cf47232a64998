//! A node's tokens, tenants and rate limits.

pub use crate::access::{AccessControl, AccessSurvey};
