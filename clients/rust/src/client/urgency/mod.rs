//! Urgent calls: those that continue a purchase, and so must pass a rush of new placements.
//!
//! Urgency decides how a call travels, never its result. An urgent call has slots, batches and
//! dials of its own, and may use the reserve of connections.

#[cfg(not(feature = "sim"))]
#[cfg(test)]
mod tests;

use http::{HeaderName, Method, StatusCode};

use super::request::{ClientRequest, is_settling_path};
use super::{Client, Outgoing};

/// Marks an urgent placement or batch for a balancer, which sees no body. Nodes ignore it.
pub(super) const URGENT: HeaderName = HeaderName::from_static("holdfast-urgent");

/// The rank of a request. The urgent rank sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    Urgent,
    Ordinary,
}

/// The kind of a request, as far as its head shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestKind {
    Urgent,
    /// A new placement, or a batch of them.
    Placement,
    /// A check of whether the node is alive.
    Probe,
    Other,
}

impl RequestKind {
    pub(super) fn of(request: &Outgoing) -> RequestKind {
        let path = request.path.as_str();
        if is_settling_path(path) || request.headers.contains_key(URGENT) {
            RequestKind::Urgent
        } else if request.method == Method::POST && is_placing_path(path) {
            RequestKind::Placement
        } else if path == "/livez" {
            RequestKind::Probe
        } else {
            RequestKind::Other
        }
    }

    /// Returns the rank for a connection. A probe may use the reserve: an overloaded node and a
    /// vanished one both ignore dials, so only an open connection tells them apart.
    pub(super) fn urgency(self) -> Urgency {
        match self {
            RequestKind::Urgent | RequestKind::Probe => Urgency::Urgent,
            RequestKind::Placement | RequestKind::Other => Urgency::Ordinary,
        }
    }

    /// Returns whether urgent calls are likely to follow this answer.
    pub(super) fn needs_reserve(self, status: StatusCode) -> bool {
        match self {
            RequestKind::Urgent => true,
            RequestKind::Placement => status.is_success(),
            RequestKind::Probe | RequestKind::Other => false,
        }
    }
}

impl Client {
    /// Returns the node for a first attempt.
    pub(super) fn first_node(&self, request: &ClientRequest) -> String {
        self.prefer_connected(request, self.shared.addresses.first(request.route.as_deref()))
    }

    /// Returns `usual`, unless an urgent call has an open connection only to another node. Shed
    /// placements move the rotation to nodes that may accept none.
    pub(super) fn prefer_connected(&self, request: &ClientRequest, usual: String) -> String {
        let addresses = &self.shared.addresses;
        let is_connected = |node: &String| self.shared.transport.is_connected(node);
        if request.urgency() == Urgency::Ordinary || is_connected(&usual) {
            return usual;
        }
        addresses.liveness.by_last_answer().into_iter().find(is_connected).unwrap_or(usual)
    }
}

fn is_placing_path(path: &str) -> bool {
    let is_hold = path.starts_with("/v1/items/") && path.ends_with("/holds");
    is_hold || matches!(path, "/v1/orders" | "/v1/holds:batch")
}
