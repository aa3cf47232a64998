//! A balancer's probes: each on a new connection, with one second for its answer.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_server::runtime::{Instant, now, sleep_until, timeout};

use crate::bench::connection::{HttpConnection, LoadTls};

/// The time between two probes of a node.
const INTERVAL: Duration = Duration::from_millis(500);
/// The default of Kubernetes.
pub(super) const PROBE_TIME: Duration = Duration::from_secs(1);

const REQUEST: &[u8] =
    b"GET /readyz?shards=any HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";

/// One probe of one node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Probe {
    pub(super) node: SocketAddr,
    pub(super) began: Instant,
    pub(super) has_passed: bool,
}

/// Probes every node until `end`.
pub(super) async fn probe_all(
    nodes: Vec<SocketAddr>,
    tls: Option<LoadTls>,
    end: Instant,
) -> Vec<Probe> {
    let tls = tls.map(LoadTls::without_resumption);
    join_all(nodes.iter().map(|node| probe_node(*node, tls.as_ref(), end))).await.concat()
}

async fn probe_node(node: SocketAddr, tls: Option<&LoadTls>, end: Instant) -> Vec<Probe> {
    let mut probes = Vec::new();
    while now() < end {
        let began = now();
        let has_passed = timeout(PROBE_TIME, status_of(node, tls)).await == Ok(Some(200));
        probes.push(Probe { node, began, has_passed });
        sleep_until(began + INTERVAL).await;
    }
    probes
}

async fn status_of(node: SocketAddr, tls: Option<&LoadTls>) -> Option<u16> {
    let mut connection = HttpConnection::connect(node, tls).await.ok()?;
    Some(connection.exchange(REQUEST).await.ok()?.status)
}
