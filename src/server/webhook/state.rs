//! Names and explains the condition of a webhook.

use holdfast_ledger::cluster::webhooks::{WebhookFailure, WebhookProgress};
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::NodeWebhooks;

/// Explains why every `https` delivery of a node fails.
pub(crate) const NO_AUTHORITIES: &str = "This node has no certificate authorities, so it trusts no \
    https receiver. Install the package `ca-certificates` or set `events.webhook_ca`, and restart \
    the node.";
const EVENT_TOO_LARGE: &str = "The receiver refuses even a single event as too large. Raise its \
    limit for bodies: no later event is sent before this one.";

/// A `retrying` webhook continues when its receiver recovers. A `stopped` one needs a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum WebhookState {
    Active,
    Retrying,
    Stopped,
}

impl WebhookState {
    pub(crate) fn of(progress: &WebhookProgress) -> WebhookState {
        use WebhookFailure::*;
        match progress.failure {
            None => WebhookState::Active,
            Some(BadStatus | Redirect | NoConnection | Tls | NoResponse | EventsUnavailable) => {
                WebhookState::Retrying
            }
            Some(EventsOff | OriginNotAllowed | TooOld | OtherCluster) => WebhookState::Stopped,
        }
    }
}

/// Returns the `reason` and the `detail` that the API shows, unless the webhook is active.
pub(crate) fn describe_failure(
    progress: &WebhookProgress,
    node: &NodeWebhooks,
) -> Option<(&'static str, &'static str)> {
    use WebhookFailure::*;
    let is_too_large = progress.last_status == Some(StatusCode::PAYLOAD_TOO_LARGE.into());
    Some(match progress.failure? {
        BadStatus if is_too_large => ("bad-status", EVENT_TOO_LARGE),
        BadStatus => ("bad-status", "The receiver's status was not 2xx."),
        Redirect => ("redirect", "Redirects are not followed. Set the final URL."),
        NoConnection => ("no-connection", "The receiver's name or port cannot be reached."),
        Tls if node.lacks_authorities => ("tls", NO_AUTHORITIES),
        Tls => (
            "tls",
            "TLS failed. Check the receiver's certificate, and the authorities on the leader \
                 of shard 0: `events.webhook_ca`, or else the system's. Its log names the cause.",
        ),
        NoResponse => ("no-response", "The receiver sent no HTTP response in time."),
        EventsUnavailable => ("events-unavailable", "The sending node cannot read events now."),
        EventsOff => ("events-off", "The leader of shard 0 has `events.bytes_max = 0`."),
        OriginNotAllowed => (
            "origin-not-allowed",
            "The origin is not in `events.webhook_origins` on the leader of shard 0.",
        ),
        TooOld => ("too-old", "The next events are gone. Take a snapshot and set `after`."),
        OtherCluster => {
            ("other-cluster", "The cluster was recovered. Take a snapshot and set `after`.")
        }
    })
}
