//! A proxy (sluice) in front of each peer port. It can cut the connections of one shard while the
//! other shards continue.
//!
//! The nodes advertise the proxies' addresses. A connection's first frame names its shard.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use holdfast::server::peer::Hello;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{Fleet, Plan};

/// The size of a frame's header, and the offset of the body length in it.
const HEADER_BYTES: usize = 24;
const LENGTH_AT: std::ops::Range<usize> = 16..20;
/// The bytes after a frame's body.
const TRAILER_BYTES: usize = 4;

/// The shards that are cut, each for one node or for all.
type Cuts = BTreeSet<(u16, Option<u64>)>;

/// The proxies of a cluster. Dropping them cuts every connection.
///
/// They run on their own thread, because a test blocks its thread while a command runs.
#[derive(Debug)]
pub(crate) struct Sluices {
    shut: watch::Sender<Cuts>,
}

impl Sluices {
    /// Starts a cluster whose nodes talk through sluices.
    pub(crate) async fn start(plan: Plan) -> (Fleet, Sluices) {
        Sluices::unite(Fleet::prepare(plan)).await
    }

    /// Like [`Sluices::start`], for prepared nodes.
    pub(crate) async fn unite(mut fleet: Fleet) -> (Fleet, Sluices) {
        let (shut, seen) = watch::channel(BTreeSet::new());
        let mut ports = Vec::new();
        for id in fleet.ids() {
            let peer = fleet.peer(id);
            let listener = std::net::TcpListener::bind((peer.ip(), 0)).expect("a free port");
            listener.set_nonblocking(true).expect("a socket of ours");
            let address = listener.local_addr().expect("it is bound");
            fleet.set_on(id, "peer.advertise", address);
            ports.push((listener, peer));
        }
        std::thread::spawn(move || serve_all(ports, seen));
        fleet.unite().await;
        (fleet, Sluices { shut })
    }

    /// Cuts a shard's current and future connections.
    pub(crate) fn shut(&self, shard: u16) {
        self.shut.send_modify(|shut| {
            shut.insert((shard, None));
        });
    }

    /// Cuts a shard's current and future connections from and to one node.
    pub(crate) fn isolate(&self, node: usize, shard: u16) {
        self.shut.send_modify(|shut| {
            shut.insert((shard, Some(node as u64)));
        });
    }

    /// Ends every cut.
    pub(crate) fn open_all(&self) {
        self.shut.send_modify(Cuts::clear);
    }

    /// Lets a shard's connections through again.
    pub(crate) fn open(&self, shard: u16) {
        self.shut.send_modify(|shut| {
            shut.remove(&(shard, None));
        });
    }
}

/// Serves until the test has ended.
fn serve_all(ports: Vec<(std::net::TcpListener, SocketAddr)>, mut shut: watch::Receiver<Cuts>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("an event loop").block_on(async {
        let mut serving = JoinSet::new();
        for (listener, peer) in ports {
            let listener = TcpListener::from_std(listener).expect("it does not block");
            serving.spawn(serve(listener, peer, shut.clone()));
        }
        // The condition is never true, so the wait ends when the proxies are dropped.
        let _ = shut.wait_for(|_| false).await;
    });
}

async fn serve(listener: TcpListener, node: SocketAddr, shut: watch::Receiver<Cuts>) {
    let mut connections = JoinSet::new();
    while let Ok((caller, _)) = listener.accept().await {
        let shut = shut.clone();
        connections.spawn(async move {
            // On any error the proxy just closes both ends.
            let _ = carry(caller, node, shut).await;
        });
        while connections.try_join_next().is_some() {}
    }
}

async fn carry(
    mut caller: TcpStream,
    node: SocketAddr,
    mut shut: watch::Receiver<Cuts>,
) -> std::io::Result<()> {
    let mut hello = vec![0; HEADER_BYTES];
    caller.read_exact(&mut hello).await?;
    let length = hello[LENGTH_AT].try_into().map(u32::from_le_bytes).expect("four bytes");
    let body = HEADER_BYTES..HEADER_BYTES + usize::try_from(length).expect("a small frame");
    hello.resize(body.end + TRAILER_BYTES, 0);
    caller.read_exact(&mut hello[HEADER_BYTES..]).await?;
    let decoded: Hello = holdfast::server::codec::decode(&hello[body]).expect("a hello");
    let mut callee = TcpStream::connect(node).await?;
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    let cut = async {
        let ends = [None, Some(decoded.from.node.0), Some(decoded.to.0)];
        let is_shut = |shut: &Cuts| {
            decoded.shard.is_some_and(|one| ends.iter().any(|end| shut.contains(&(one.0, *end))))
        };
        // An error means that the proxies were dropped, which also ends the connection.
        let _ = shut.wait_for(is_shut).await;
    };
    tokio::select! {
        biased;
        () = cut => Ok(()),
        done = async {
            callee.write_all(&hello).await?;
            tokio::io::copy_bidirectional(&mut caller, &mut callee).await.map(|_| ())
        } => done,
    }
}
