//! One page of events as a request. Its id and body stay the same through all attempts.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use holdfast_ledger::UnixMs;
use holdfast_ledger::cluster::webhooks::WebhookRecord;
use holdfast_ledger::events::EventCursor;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{Request, Uri};
use ring::digest::{Context, SHA256};

use super::WebhookSecret;
use crate::feed::EventPage;

pub(super) const EVENTS_MAX: usize = 100;
/// The largest body of several events, in bytes. Express accepts 100 kB by default.
pub(super) const BODY_BYTES_MAX: usize = 64 << 10;
/// After this many acknowledged deliveries a lowered limit doubles, in case the 413 was a mishap.
const DELIVERIES_BEFORE_GROWTH: u32 = 100;

/// The largest body that a receiver is believed to accept.
pub(super) struct BodyLimit {
    pub bytes: usize,
    acknowledged: u32,
}

impl BodyLimit {
    pub(super) const FULL: BodyLimit = BodyLimit { bytes: BODY_BYTES_MAX, acknowledged: 0 };

    pub(super) fn half_of(refused: &WebhookDelivery) -> BodyLimit {
        BodyLimit { bytes: refused.body.len() / 2, acknowledged: 0 }
    }

    pub(super) fn note_acknowledged(&mut self) {
        self.acknowledged += 1;
        if self.acknowledged == DELIVERIES_BEFORE_GROWTH {
            *self = BodyLimit { bytes: BODY_BYTES_MAX.min(2 * self.bytes), acknowledged: 0 };
        }
    }
}

pub(super) struct WebhookDelivery {
    id: String,
    body: Bytes,
    pub events: u64,
    /// The webhook's cursor once the receiver has acknowledged the delivery.
    pub next: EventCursor,
}

impl WebhookDelivery {
    pub(super) fn new(hook: &WebhookRecord, page: EventPage) -> WebhookDelivery {
        let mut body = Vec::new();
        page.write_array(&mut body);
        // A receiver drops a body whose id it knows. A new leader may cut pages differently, even
        // between the same first and last event, so the id covers every event.
        let covered = page.events.len();
        let mut hash = Context::new(&SHA256);
        hash.update(&hook.id.0.to_be_bytes());
        page.events.iter().take(covered).for_each(|event| hash.update(&event.json));
        let id = format!("msg_{}", URL_SAFE_NO_PAD.encode(&hash.finish().as_ref()[..18]));
        WebhookDelivery { id, body: body.into(), events: page.events.len() as u64, next: page.next }
    }

    /// Builds one attempt, signed with the current and the previous secret.
    pub(super) fn request(
        &self,
        uri: Uri,
        hook: &WebhookRecord,
        cluster_key: &[u8],
        now: UnixMs,
    ) -> Request<Bytes> {
        let unix_s = now.0 / 1_000;
        let signatures: Vec<String> = std::iter::once(hook.secret_version)
            .chain(hook.previous_secret_version)
            .map(|version| WebhookSecret::derive(cluster_key, hook, version))
            .map(|secret| secret.sign(&self.id, unix_s, &self.body))
            .collect();
        Request::post(uri)
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, concat!("holdfast/", env!("CARGO_PKG_VERSION")))
            .header("webhook-id", &self.id)
            .header("webhook-timestamp", unix_s)
            .header("webhook-signature", signatures.join(" "))
            .body(self.body.clone())
            .expect("the headers are ASCII")
    }
}
