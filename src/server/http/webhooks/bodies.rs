//! The JSON bodies of the webhook routes.

use holdfast_client::api::Timestamp;
use holdfast_ledger::cluster::webhooks::WebhookRecord;
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::response::time;
use crate::http::state::HttpState;
use crate::webhook::{WebhookState, describe_failure};

/// The settings of a webhook. They replace its URL and filters.
#[derive(ToSchema)]
pub(crate) struct WebhookRequest {
    /// Up to 2,048 ASCII characters. Its origin must be in `events.webhook_origins`.
    pub url: String,
    /// Sends only this item's events.
    #[schema(nullable = false)]
    pub item: Option<String>,
    /// Sends only these event types or groups, separated by commas.
    #[schema(nullable = false, rename = "type")]
    pub types: Option<String>,
    /// Continues from a cursor, `now` or `oldest`. When absent, a new webhook starts now and an
    /// existing one keeps its position.
    #[schema(nullable = false)]
    pub after: Option<String>,
    /// A higher version rotates the secret. When absent, the secret stays.
    #[schema(nullable = false, minimum = 1, maximum = 1000000000)]
    pub secret_version: Option<u32>,
}

/// A webhook and its progress, which the sender stores at most once a second.
#[derive(Serialize, ToSchema)]
#[schema(as = Webhook)]
pub(crate) struct WebhookBody {
    name: String,
    url: String,
    item: Option<String>,
    #[serde(rename = "type")]
    types: Option<String>,
    #[schema(format = Int64)]
    secret_version: u32,
    state: WebhookState,
    /// Unless active: `bad-status`, `redirect`, `no-connection`, `tls`, `no-response`,
    /// `events-unavailable`, `events-off`, `origin-not-allowed`, `too-old` or `other-cluster`.
    reason: Option<&'static str>,
    /// Explains `reason`.
    detail: Option<&'static str>,
    /// The receiver has acknowledged all events up to this cursor of `GET /v1/events`.
    cursor: String,
    /// The age of the oldest event in the current delivery; 0 if there is none.
    lag_ms: u64,
    last_attempt_at: Option<Timestamp>,
    /// The HTTP status of the last attempt; `null` if it got no response.
    last_status: Option<u16>,
    /// The number of failures in a row.
    #[schema(format = Int64)]
    failures: u32,
}

impl WebhookBody {
    pub(super) fn new(hook: WebhookRecord, state: &HttpState) -> WebhookBody {
        let WebhookRecord { spec, secret_version, progress, .. } = hook;
        let node = state.webhooks.get().cloned().unwrap_or_default();
        let (reason, detail) = describe_failure(&progress, &node).unzip();
        WebhookBody {
            name: spec.name,
            url: spec.url,
            item: spec.item,
            types: spec.types,
            secret_version,
            state: WebhookState::of(&progress),
            reason,
            detail,
            cursor: progress.cursor.to_string(),
            lag_ms: progress.lag_ms(state.access.now()),
            last_attempt_at: progress.last_attempt_at.map(time),
            last_status: progress.last_status,
            failures: progress.failures,
        }
    }
}

/// A webhook with its secret.
#[derive(Serialize, ToSchema)]
pub(crate) struct WebhookWithSecret {
    /// The key for a Standard Webhooks library. It begins with `whsec_`.
    pub secret: String,
    #[serde(flatten)]
    pub about: WebhookBody,
}

/// A tenant's webhooks, by name.
#[derive(Serialize, ToSchema)]
pub(crate) struct WebhookList {
    pub webhooks: Vec<WebhookBody>,
}

/// A webhook that was removed.
#[derive(Serialize, ToSchema)]
pub(crate) struct RemovedWebhook {
    pub name: String,
}
