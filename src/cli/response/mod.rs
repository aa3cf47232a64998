//! Reads responses into types.
//!
//! Where the client has no type for a response, a verb declares the members that it reads. A
//! member has a default if a node may omit it. A misspelt one would then read as absent, so
//! `fixtures` lets a test compare a type with the OpenAPI document.

#[cfg(test)]
pub(super) mod fixtures;

use holdfast_client::CallError;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// Reads a body, and leaves it intact for `--json`.
pub(super) fn decode<T: DeserializeOwned>(body: &Value) -> Result<T, CallError> {
    T::deserialize(body).map_err(foreign)
}

/// As [`decode`], and moves the values out of the body.
pub(super) fn take<T: DeserializeOwned>(body: &mut Value) -> Result<T, CallError> {
    T::deserialize(body.take()).map_err(foreign)
}

fn foreign(error: serde_json::Error) -> CallError {
    CallError::Invalid(format!("the response is not a Holdfast node's: {error}"))
}

/// One result of a batch of holds or of adjustments. The default stands for a missing result.
#[derive(Clone, Default, Deserialize)]
pub(super) struct ResultOutline {
    pub(super) status: u16,
    #[serde(default)]
    pub(super) problem: Map<String, Value>,
    pub(super) item: Option<Value>,
}
