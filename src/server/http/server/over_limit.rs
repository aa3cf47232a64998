//! A connection above the limit, for which no idle one could make room.
//!
//! It gets one answer. Probes, an operator's reads and the ends of checkouts are served, and
//! anything else gets a 503.

use std::time::Duration;

use holdfast_client::api::ProblemKind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::raw_response;
use crate::http::events::stream::is_stream_request;
use crate::http::problem::body::ProblemBody;
use crate::http::route::Route;
use crate::runtime;
use crate::tls::stream::MaybeTls;

/// How long a client has for its handshake, and then to read its 503.
pub(super) const REJECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a connection that is served may last. There are few places above the limit, and the
/// thread accepts nothing while all are taken.
pub(super) const SERVE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a rejection waits for the request, which decides its form.
const HEAD_WAIT: Duration = Duration::from_millis(50);

/// Reads the start of the request, and returns it if the request is served. Otherwise sends a 503
/// and closes the connection. A request for server-sent events is only closed: an `EventSource`
/// tries again after that, but never after a 503.
pub(super) async fn screen(stream: &mut MaybeTls, on_rejection: impl FnOnce()) -> Option<Vec<u8>> {
    let mut buffer = vec![0; 4_096];
    let read = runtime::timeout(HEAD_WAIT, stream.read(&mut buffer)).await;
    let head = &buffer[..read.map_or(0, |length| length.unwrap_or(0))];
    if is_served(head) {
        return Some(head.to_vec());
    }
    on_rejection();
    let is_stream = is_stream_request(head);
    let rejection = async {
        if !is_stream {
            let problem = ProblemBody::new(
                ProblemKind::Overloaded,
                "This node is at its connection limit; nothing was taken. Use fewer connections, \
                 or another node, and retry with the same key.",
            );
            let response = raw_response(&problem, "Service Unavailable", "retry-after: 1\r\n");
            let _ = stream.write_all(&response).await;
        }
        let _ = stream.shutdown().await;
        // Closing with unread bytes would reset the connection and lose the answer.
        while matches!(stream.read(&mut buffer).await, Ok(n) if n > 0) {}
    };
    runtime::timeout(REJECT_TIMEOUT, rejection).await.ok();
    None
}

/// Returns whether the first bytes of a connection begin a request that is served above the limit.
fn is_served(head: &[u8]) -> bool {
    use Route::{Cluster, ListClusterViews, Livez, Metrics, ReadLimits, Readyz};
    let mut words = head.split(|byte| matches!(byte, b' ' | b'?'));
    let method = words.next().unwrap_or_default();
    let path = words.next().and_then(|path| str::from_utf8(path).ok()).unwrap_or_default();
    if method == b"POST" {
        let ends = ["/confirm", "/release", "/extend", "/void"];
        return ends.iter().any(|end| path.ends_with(end));
    }
    let reads = [Livez, Readyz, Metrics, Cluster, ListClusterViews, ReadLimits];
    matches!(method, b"GET" | b"HEAD") && reads.iter().any(|route| route.path() == path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_probes_status_and_the_ends_of_checkouts_are_served() {
        for line in ["GET /readyz?shards=any", "GET /metrics", "POST /v1/orders/h1/confirm"] {
            assert!(is_served(format!("{line} HTTP/1.1\r\n").as_bytes()), "{line}");
        }
        for line in ["POST /v1/orders", "GET /admin/v1/backup", "POST /livez", "GET", ""] {
            assert!(!is_served(format!("{line} HTTP/1.1\r\n").as_bytes()), "{line}");
        }
    }
}
