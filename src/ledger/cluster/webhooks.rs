//! Webhooks and their progress: one page each on shard 0, from schema version 5 on.
//!
//! The order of fields and variants is part of the format. Secrets are derived, never stored.

use serde::{Deserialize, Serialize};

use crate::cluster::access::paged_list::PagedList;
use crate::events::{ALL_TENANTS, EventCursor};
use crate::{Ledger, UnixMs};

/// The most webhooks of a cluster. Each one scans every event on the sending node.
pub const WEBHOOKS_MAX: usize = 128;
pub const TENANT_WEBHOOKS_MAX: usize = 16;
/// The longest URL, list of event types and cursor, in bytes.
pub const WEBHOOK_TEXT_BYTES_MAX: usize = 2_048;

/// A removed webhook leaves `None`, which the next one replaces.
pub(crate) type WebhookPages = PagedList<Option<WebhookRecord>, 1>;

/// Identifies a webhook for its life. One that is removed and created again has another id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WebhookId(pub u64);

/// The caller's settings of a webhook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookSpec {
    /// A name, or [`ALL_TENANTS`].
    pub tenant: String,
    pub name: String,
    pub url: String,
    pub item: Option<String>,
    /// Kept as text, so that a group such as `hold` includes types that later versions add.
    pub types: Option<String>,
}

impl WebhookSpec {
    /// Returns the tenant as callers name it.
    pub fn shown_tenant(&self) -> &str {
        if self.tenant == ALL_TENANTS { "*" } else { &self.tenant }
    }

    pub(crate) fn is_named(&self, tenant: &str, name: &str) -> bool {
        self.tenant == tenant && self.name == name
    }
}

/// A stored webhook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookRecord {
    pub id: WebhookId,
    /// The random number of the last change. Progress counts only within its generation.
    pub generation: u64,
    pub spec: WebhookSpec,
    pub secret_version: u32,
    /// The version before the last rotation, which still signs.
    pub previous_secret_version: Option<u32>,
    pub progress: WebhookProgress,
}

/// The sender's last report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookProgress {
    /// The receiver has acknowledged every matching event up to here.
    pub cursor: EventCursor,
    /// The time of the oldest event in the unacknowledged delivery.
    pub pending_since: Option<UnixMs>,
    pub last_attempt_at: Option<UnixMs>,
    /// `None` if the last attempt got no response.
    pub last_status: Option<u16>,
    pub failure: Option<WebhookFailure>,
    /// The number of failures in a row.
    pub failures: u32,
}

impl WebhookProgress {
    pub(crate) fn at(cursor: EventCursor) -> WebhookProgress {
        WebhookProgress { cursor, ..WebhookProgress::default() }
    }

    pub fn lag_ms(&self, now: UnixMs) -> u64 {
        self.pending_since.map_or(0, |since| now.0.saturating_sub(since.0))
    }
}

/// The reason that a webhook does not advance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WebhookFailure {
    BadStatus,
    Redirect,
    NoConnection,
    Tls,
    NoResponse,
    EventsUnavailable,
    EventsOff,
    OriginNotAllowed,
    TooOld,
    OtherCluster,
}

impl Ledger {
    /// Returns all tenants' webhooks. Only shard 0 has any.
    pub fn webhooks(&self) -> impl Iterator<Item = &WebhookRecord> {
        self.webhooks.iter().flatten()
    }

    /// Returns the key from which the secrets of webhooks are derived.
    pub fn cluster_key(&self) -> [u8; 16] {
        self.context.settings.tag_key
    }

    /// Returns the first matching webhook with its position in the pages.
    pub(crate) fn find_webhook(
        &self,
        matches: impl Fn(&WebhookRecord) -> bool,
    ) -> Option<(usize, &WebhookRecord)> {
        let mut all = self.webhooks.iter().enumerate();
        all.find_map(|(at, hook)| Some((at, hook.as_ref().filter(|hook| matches(hook))?)))
    }
}
