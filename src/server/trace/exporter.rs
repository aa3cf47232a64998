//! Chooses the requests to trace, and sends their traces to the collector.
//!
//! A request never waits for the collector. Each batch is sent once; every loss is counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_client::{Credentials, Outgoing, Tcp, Transport};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, Uri};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::context::TraceParent;
use super::otlp::{self, TracedCall};
use crate::runtime::{self, Instant};

/// The most requests that a node traces in a second.
const PER_SECOND_MAX: u32 = 100;
/// The most queued traces: about five seconds at the full rate.
const QUEUE_MAX: usize = 512;
/// The most traces in one export. Encoding them must not delay the node's other tasks.
const BATCH_MAX: usize = 32;
/// The pause after an export, in which the next batch gathers.
const EXPORT_PAUSE: Duration = Duration::from_millis(100);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);
const TRACES_PATH: &str = "/v1/traces";

/// The number of sampled requests, by their fate.
#[derive(Debug, Default)]
pub(crate) struct TraceCounters {
    pub(crate) exported: AtomicU64,
    pub(crate) over_rate: AtomicU64,
    pub(crate) queue_full: AtomicU64,
    pub(crate) export_failed: AtomicU64,
}

/// A node's access to its collector. Dropping it ends the export task.
#[derive(Debug)]
pub(crate) struct Tracer {
    queue: mpsc::Sender<TracedCall>,
    /// The start of the current second, and the requests sampled in it.
    window: Mutex<(Instant, u32)>,
    pub(crate) counters: Arc<TraceCounters>,
}

impl Tracer {
    /// Starts the export task on this thread's runtime. `instance` names the node in its traces.
    ///
    /// # Errors
    ///
    /// A message for the operator, if `endpoint` is not a collector's URL.
    pub(crate) fn start(endpoint: &str, instance: String) -> Result<Tracer, String> {
        let is_http =
            |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host() != Some("");
        if !endpoint.parse().is_ok_and(is_http) || endpoint.contains(['@', '?', '#']) {
            return Err("trace.endpoint must be an http(s) URL without credentials or a query, \
                        such as \"http://127.0.0.1:4318\""
                .to_owned());
        }
        if endpoint.starts_with("https:") && !Credentials::system_has_authorities() {
            crate::warn!(
                "traces will not be exported: this node has no certificate authorities. Install \
                 the package `ca-certificates`, and restart the node"
            );
        }
        let url = endpoint.trim_end_matches('/').trim_end_matches(TRACES_PATH).to_owned();
        let (queue, queued) = mpsc::channel(QUEUE_MAX);
        let counters = Arc::default();
        runtime::spawn(export(url, instance, queued, Arc::clone(&counters)));
        Ok(Tracer { queue, window: Mutex::new((runtime::now(), 0)), counters })
    }

    /// Returns the caller's context if the request is sampled and within the rate limit.
    pub(crate) fn admit(&self, headers: &HeaderMap) -> Option<TraceParent> {
        let parent = TraceParent::sampled(headers)?;
        let now = runtime::now();
        let mut window = self.window.lock();
        if now >= window.0 + Duration::from_secs(1) {
            *window = (now, 0);
        }
        if window.1 == PER_SECOND_MAX {
            self.counters.over_rate.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        window.1 += 1;
        Some(parent)
    }

    /// Queues a trace, or drops it if the queue is full.
    pub(crate) fn submit(&self, call: TracedCall) {
        if self.queue.try_send(call).is_err() {
            self.counters.queue_full.fetch_add(1, Ordering::Relaxed);
        }
    }
}

async fn export(
    url: String,
    instance: String,
    mut queued: mpsc::Receiver<TracedCall>,
    counters: Arc<TraceCounters>,
) {
    let transport = Tcp::new();
    let mut batch = Vec::new();
    let mut is_failing = false;
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    while queued.recv_many(&mut batch, BATCH_MAX).await > 0 {
        let request = Outgoing {
            method: Method::POST,
            node: url.clone(),
            path: TRACES_PATH.to_owned(),
            headers: headers.clone(),
            body: otlp::encode(&instance, &batch).into(),
        };
        let error = match transport.send(request, runtime::now() + EXPORT_TIMEOUT).await {
            Ok(response) => (!response.status.is_success()).then(|| response.status.to_string()),
            Err(failure) => Some(failure.to_string()),
        };
        if let Some(error) = error.as_ref().filter(|_| !is_failing) {
            crate::warn!(%url, %error, "dropping traces: check the collector's OTLP/HTTP port");
        }
        is_failing = error.is_some();
        let counter = if is_failing { &counters.export_failed } else { &counters.exported };
        counter.fetch_add(batch.len() as u64, Ordering::Relaxed);
        batch.clear();
        runtime::sleep(EXPORT_PAUSE).await;
    }
}
