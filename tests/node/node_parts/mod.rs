//! Shared setup for in-process nodes: their parts, adoption and polling.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use holdfast_ledger::{HomeRule, NodeId, SchemaVersion, Settings};
use holdfast_server::clock::WallClock;
use holdfast_server::membership::ClusterChange;
use holdfast_server::node::{NodeHandle, Parts, sled_pages};
use holdfast_server::peer::{Network, PeerLimits, Spawner};
use holdfast_server::routing::MemberSpec;
use holdfast_server::service::{Adopt, NodeApi};
use holdfast_server::storage::{Disk, PageWorker};

/// The deadline of every wait, sized for a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Runs everything on the test's own thread.
pub(crate) fn spawner() -> Spawner {
    let handle = tokio::runtime::Handle::current();
    Arc::new(move |work| {
        handle.spawn(work);
    })
}

/// A node on this disk, whose wall clock is the machine's plus `offset` ms.
pub(crate) fn parts(disk: Arc<dyn Disk>, offset: &Arc<AtomicI64>) -> Parts {
    Parts {
        disk,
        pages: Arc::new(sled_pages),
        desk: PageWorker::start().expect("a thread"),
        network: Arc::new(|local| Network::tcp(local, PeerLimits::default())),
        clock: WallClock::with_offset(Arc::clone(offset)),
        place: Arc::new(|_| Ok(spawner())),
        random: Arc::new(rand::random),
    }
}

/// Returns a free port on a loopback address that no other test uses. Clients connect from another
/// address, so a TCP self-connection cannot occur while the port is closed.
pub(crate) fn free_address() -> SocketAddr {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let next = NEXT.fetch_add(1, Ordering::Relaxed);
    let [_, b, c, d] = (std::process::id() << 8 | (2 + next % 250)).to_be_bytes();
    let own = TcpListener::bind((Ipv4Addr::new(127, b, c, d), 0));
    // Fall back to 127.0.0.1 where it is the only loopback address.
    let bound = own.or_else(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
    bound.expect("a free port").local_addr().expect("bound")
}

/// Builds the adoption request for a one-shard cluster whose id is `cluster` repeated 16 times.
pub(crate) fn offer(cluster: &str, node: u64) -> Adopt {
    let settings = Settings {
        shards: 1,
        tag_key: [7; 16],
        slots: 16,
        sweep_max: 512,
        receipt_retention_ms: 86_400_000,
        sold_retention_ms: 86_400_000,
    };
    Adopt { cluster_id: cluster.repeat(16), node: NodeId(node), settings }
}

/// Gives an empty node that identity.
pub(crate) async fn adopt(handle: &NodeHandle, cluster: &str, node: u64) -> MemberSpec {
    let adopted =
        handle.adopt(offer(cluster, node), HomeRule::Item).await.expect("it takes an identity");
    MemberSpec {
        node: NodeId(node),
        log_uuid: adopted.log_uuid,
        peer_addr: adopted.peer_addr,
        http_addr: adopted.http_addr,
        region: adopted.region,
    }
}

/// Ends a founding, as `cluster init` does.
pub(crate) async fn upgrade(handle: &NodeHandle) {
    eventually("the newest schema version", async || {
        let deadline = holdfast_server::runtime::now() + Duration::from_secs(2);
        handle.order(ClusterChange::Upgrade, false, deadline).await.ok()?;
        (handle.schema() == SchemaVersion::NEWEST).then_some(())
    })
    .await;
}

/// Polls until `look` returns a value.
pub(crate) async fn eventually<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(Instant::now() < deadline, "it did not happen: {what}");
        holdfast_server::runtime::sleep(LOOK_EVERY).await;
    }
}
