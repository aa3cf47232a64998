//! Reads responses into types.
//!
//! Where the client has no type for a response, a verb declares the members that it reads. A
//! member has a default if an older node may omit it. A misspelt one would then read as absent, so
//! `contract` lets a test compare a type with the OpenAPI document.

#[cfg(test)]
pub(super) mod contract;

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::client::CallError;

/// Reads a body, and leaves it intact for `--json`.
pub(super) fn decode<T: DeserializeOwned>(body: &Value) -> Result<T, CallError> {
    T::deserialize(body)
        .map_err(|e| CallError::Invalid(format!("the response is not a Holdfast node's: {e}")))
}
