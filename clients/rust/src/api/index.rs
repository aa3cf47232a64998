//! The index of the API.

use serde::{Deserialize, Serialize};

/// The server's name and its entry points (`GET /`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Index {
    /// `holdfast`.
    pub name: String,
    /// The version of the node.
    pub version: String,
    /// The path of the OpenAPI document.
    pub api: String,
    /// The path of the list of problem types.
    pub problems: String,
    /// The path of the cluster status.
    pub cluster: String,
    /// The path of the readiness check.
    pub ready: String,
    /// The path of the liveness check.
    pub alive: String,
    /// The path of the Prometheus metrics.
    pub metrics: String,
}
