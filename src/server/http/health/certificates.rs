//! The state of the node's certificates, for metrics and alerts.

use std::sync::Arc;

use holdfast_client::api::Severity;

use super::alerts::{AlertKind, NodeAlert};
use crate::http::state::HttpState;
use crate::service::NodeStatus;
use crate::tls::port::{NodeTls, PortTls};
use crate::tls::x509::Validity;

pub(crate) fn validities(state: &HttpState) -> Vec<(&'static str, Validity)> {
    ports(state).map(|port| (port.name(), port.validity())).collect()
}

/// Reports certificates that expire soon, and files that cannot be reloaded.
pub(crate) fn alerts(state: &HttpState, status: &NodeStatus) -> Vec<NodeAlert> {
    let warnings = ports(state).flat_map(|port| port.warnings(status.wall_clock.0 / 1_000));
    let alert = |(what, why): (String, &str)| NodeAlert {
        kind: AlertKind::Other,
        silent_node: None,
        severity: Severity::Warning,
        what: format!("node {}: {what}", status.node),
        why: why.to_owned(),
        act: "replace the files, without a restart: holdfast tls node --help".to_owned(),
    };
    warnings.map(alert).collect()
}

fn ports(state: &HttpState) -> impl Iterator<Item = &Arc<PortTls>> {
    state.tls.get().into_iter().flat_map(NodeTls::ports)
}
