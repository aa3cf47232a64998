//! A proxy (sluice) in front of each peer port. It can cut the connections of one shard while the
//! other shards continue, or impair all connections of one node.
//!
//! The nodes advertise the proxies' addresses. A connection's first frame names its shard.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use holdfast_server::peer::Hello;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{Fleet, Plan, pass};

/// The size of a frame's header, and the offset of the body length in it.
const HEADER_BYTES: usize = 24;
const LENGTH_AT: std::ops::Range<usize> = 16..20;
/// The bytes after a frame's body.
const TRAILER_BYTES: usize = 4;

/// The most bytes that pass at once with [`LinkFault::LosesLargePackets`].
const PACKET_BYTES_MAX: usize = 1_400;
/// The most with [`LinkFault::LosesLargeEntries`]. The calls that measure a link are smaller.
const ENTRY_BYTES_MAX: usize = 2_500;

/// A fault of every connection from and to one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkFault {
    /// The time that each direction takes.
    Delay(Duration),
    /// A large message blocks its connection until the fault ends.
    LosesLargePackets,
    /// The same, but only for messages that are larger than the nodes' probes.
    LosesLargeEntries,
    /// The node's port lets established connections live, and drops new ones.
    AdmitsNoDial,
}

#[derive(Debug, Default)]
struct Faults {
    /// The shards that are cut, each for one node or for all.
    cuts: BTreeSet<(u16, Option<u64>)>,
    links: BTreeMap<u64, LinkFault>,
    /// The pairs of nodes that cannot reach each other, in both orders.
    parted: BTreeSet<[u64; 2]>,
}

impl Faults {
    fn between(&self, ends: [u64; 2]) -> Option<LinkFault> {
        ends.iter().find_map(|end| self.links.get(end).copied())
    }
}

/// The proxies of a cluster. Dropping them cuts every connection.
///
/// They run on their own thread, because a test blocks its thread while a command runs.
#[derive(Debug)]
pub(crate) struct Sluices {
    faults: watch::Sender<Faults>,
}

impl Sluices {
    /// Starts a cluster whose nodes talk through sluices.
    pub(crate) async fn start(plan: Plan) -> (Fleet, Sluices) {
        Sluices::unite(Fleet::prepare(plan)).await
    }

    /// Like [`Sluices::start`], for prepared nodes.
    pub(crate) async fn unite(mut fleet: Fleet) -> (Fleet, Sluices) {
        let (faults, seen) = watch::channel(Faults::default());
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
        (fleet, Sluices { faults })
    }

    /// Cuts a shard's current and future connections.
    pub(crate) fn shut(&self, shard: u16) {
        self.faults.send_modify(|faults| {
            faults.cuts.insert((shard, None));
        });
    }

    /// Cuts a shard's current and future connections from and to one node.
    pub(crate) fn isolate(&self, node: usize, shard: u16) {
        self.faults.send_modify(|faults| {
            faults.cuts.insert((shard, Some(node as u64)));
        });
    }

    /// Impairs a node's current and future connections.
    pub(crate) fn impair(&self, node: usize, fault: LinkFault) {
        self.faults.send_modify(|faults| {
            faults.links.insert(node as u64, fault);
        });
    }

    /// Cuts all current and future connections between a node and some others.
    pub(crate) fn part(&self, node: usize, others: &[usize]) {
        let pairs = others.iter().flat_map(|other| [[node, *other], [*other, node]]);
        self.faults.send_modify(|faults| {
            faults.parted.extend(pairs.map(|ends| ends.map(|end| end as u64)));
        });
    }

    /// Ends every fault of [`Sluices::impair`] and [`Sluices::part`].
    pub(crate) fn mend_links(&self) {
        self.faults.send_modify(|faults| {
            faults.links.clear();
            faults.parted.clear();
        });
    }

    /// Ends every cut.
    pub(crate) fn open_all(&self) {
        self.faults.send_modify(|faults| faults.cuts.clear());
    }

    /// Lets a shard's connections through again.
    pub(crate) fn open(&self, shard: u16) {
        self.faults.send_modify(|faults| {
            faults.cuts.remove(&(shard, None));
        });
    }
}

/// Serves until the test has ended.
fn serve_all(ports: Vec<(std::net::TcpListener, SocketAddr)>, mut faults: watch::Receiver<Faults>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("an event loop").block_on(async {
        let mut serving = JoinSet::new();
        for (listener, peer) in ports {
            let listener = TcpListener::from_std(listener).expect("it does not block");
            serving.spawn(serve(listener, peer, faults.clone()));
        }
        // The condition is never true, so the wait ends when the proxies are dropped.
        let _ = faults.wait_for(|_| false).await;
    });
}

async fn serve(listener: TcpListener, node: SocketAddr, faults: watch::Receiver<Faults>) {
    let mut connections = JoinSet::new();
    while let Ok((caller, _)) = listener.accept().await {
        let faults = faults.clone();
        connections.spawn(async move {
            // On any error the proxy just closes both ends.
            let _ = carry(caller, node, faults).await;
        });
        while connections.try_join_next().is_some() {}
    }
}

async fn carry(
    mut caller: TcpStream,
    node: SocketAddr,
    mut faults: watch::Receiver<Faults>,
) -> std::io::Result<()> {
    let mut hello = vec![0; HEADER_BYTES];
    caller.read_exact(&mut hello).await?;
    let length = hello[LENGTH_AT].try_into().map(u32::from_le_bytes).expect("four bytes");
    let body = HEADER_BYTES..HEADER_BYTES + usize::try_from(length).expect("a small frame");
    hello.resize(body.end + TRAILER_BYTES, 0);
    caller.read_exact(&mut hello[HEADER_BYTES..]).await?;
    let decoded: Hello = holdfast_ledger::format::codec::decode(&hello[body]).expect("a hello");
    let admits = |it: &Faults| it.links.get(&decoded.to.0) != Some(&LinkFault::AdmitsNoDial);
    faults.wait_for(admits).await.map(drop).map_err(std::io::Error::other)?;
    let mut callee = TcpStream::connect(node).await?;
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    let ends = [decoded.from.node.0, decoded.to.0];
    let (forth, back) = (faults.clone(), faults.clone());
    let cut = async {
        let scopes = [None, Some(ends[0]), Some(ends[1])];
        let is_shut = |faults: &Faults| {
            let is_cut = |shard: u16| scopes.iter().any(|end| faults.cuts.contains(&(shard, *end)));
            faults.parted.contains(&ends) || decoded.shard.is_some_and(|shard| is_cut(shard.0))
        };
        // An error means that the proxies were dropped, which also ends the connection.
        let _ = faults.wait_for(is_shut).await;
    };
    tokio::select! {
        biased;
        () = cut => Ok(()),
        done = async {
            callee.write_all(&hello).await?;
            let ((from_caller, to_caller), (from_callee, to_callee)) =
                (caller.split(), callee.split());
            let forth = pump(from_caller, to_callee, ends, forth);
            let back = pump(from_callee, to_caller, ends, back);
            tokio::try_join!(forth, back).map(|_| ())
        } => done,
    }
}

/// Carries one direction of a connection between the nodes `ends`.
async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    ends: [u64; 2],
    mut faults: watch::Receiver<Faults>,
) -> std::io::Result<()> {
    let mut buffer = vec![0; 8 << 10];
    loop {
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            return to.shutdown().await;
        }
        let fault = faults.borrow().between(ends);
        let is_blocked = match fault {
            Some(LinkFault::LosesLargePackets) => length > PACKET_BYTES_MAX,
            Some(LinkFault::LosesLargeEntries) => length > ENTRY_BYTES_MAX,
            Some(LinkFault::Delay(_) | LinkFault::AdmitsNoDial) | None => false,
        };
        if is_blocked {
            let ended = faults.wait_for(|faults| faults.between(ends) != fault).await;
            ended.map_err(std::io::Error::other)?;
        } else if let Some(LinkFault::Delay(delay)) = fault {
            pass(delay).await;
        }
        to.write_all(&buffer[..length]).await?;
    }
}
