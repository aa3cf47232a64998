//! Names and explains the condition of a webhook.

use serde::Serialize;
use utoipa::ToSchema;

use crate::ledger::webhooks::{WebhookProgress, WebhookTrouble};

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
        use WebhookTrouble::*;
        match progress.trouble {
            None => WebhookState::Active,
            Some(BadStatus | Redirect | NoConnection | Tls | NoResponse | EventsUnavailable) => {
                WebhookState::Retrying
            }
            Some(EventsOff | OriginNotAllowed | TooOld | OtherCluster) => WebhookState::Stopped,
        }
    }
}

impl WebhookTrouble {
    /// Returns the `reason` and the `detail` that the API shows.
    pub(crate) fn describe(self) -> (&'static str, &'static str) {
        use WebhookTrouble::*;
        match self {
            BadStatus => ("bad-status", "The receiver's status was not 2xx."),
            Redirect => ("redirect", "Redirects are not followed. Set the final URL."),
            NoConnection => ("no-connection", "The receiver's name or port cannot be reached."),
            Tls => ("tls", "TLS failed. Check the receiver's certificate and `events.webhook_ca`."),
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
        }
    }
}
