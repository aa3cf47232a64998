//! Fixtures for unit tests: storage that survives restarts, sample entries, and groups of one or
//! three replicas.

mod alone;
#[cfg(not(feature = "sim"))]
mod three;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use openraft::type_config::alias::{EntryOf, StoredMembershipOf};
use openraft::{EntryPayload, Membership};

pub(crate) use self::alone::Alone;
#[cfg(not(feature = "sim"))]
pub(crate) use self::three::{Seat, Three, Timers, apply_on};
use super::checkpoint::make_checkpoint;
use super::entry::encode::EntryBuilder;
use super::entry::packed::packed;
use super::entry::{Applied, Member, TypeConfig, log_id_of, to_log};
use super::group::Group;
use super::group::start::{LoadedState, StartError, StartOptions, prepare};
use super::network::directory::PeerDirectory;
use super::replica::Replica;
use super::replica::state_machine::StateMachine;
use crate::server::ledger::{
    Command, Define, Definition, ItemName, LeaderId, Ledger, LogIndex, NodeId, SchemaRange,
    SchemaVersion, Settings, ShardId, UnixMs,
};
use crate::server::peer::{LocalIdentity, Network, PeerId, PeerLimits};
use crate::server::runtime;
use crate::server::storage::pages::{PageStore, SimPages};
use crate::server::storage::{
    CheckpointOrigin, Checkpoints, Disk, LogEntry, LogError, LogOptions, LogPosition, NodeLog,
    PageWorker, ShardLog, SimDisk,
};

pub(crate) const CLUSTER: [u8; 16] = [3; 16];
pub(crate) const SHARD: ShardId = ShardId(0);

/// Runs a future on the runtime that shards use in this build.
#[cfg(not(feature = "sim"))]
pub(crate) fn run<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(future)
}

/// Runs a future on the runtime that shards use in this build.
#[cfg(feature = "sim")]
pub(crate) fn run<T>(future: impl Future<Output = T>) -> T {
    use openraft_rt::AsyncRuntime;
    crate::server::runtime::Rt::new(1).block_on(future)
}

/// One step of the tests' own clock. A stall of the process counts as one step, however long.
const STEP: Duration = Duration::from_millis(1);
/// The limit of a wait that is expected to succeed.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// Waits for a condition, and leaves the processor to the log's and the pages' threads meanwhile.
pub(crate) async fn until(what: &str, is_so: impl Fn() -> bool) {
    eventually(what, async || is_so().then_some(())).await;
}

/// Repeats `look` until it finds something.
pub(crate) async fn eventually<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    for _ in 0..PATIENCE.as_millis() / STEP.as_millis() {
        if let Some(found) = look().await {
            return found;
        }
        runtime::sleep(STEP).await;
    }
    panic!("{what} timed out")
}

/// Awaits `future` for at most `limit` of time in which this thread was not stalled.
#[cfg(not(feature = "sim"))]
pub(crate) async fn within<T>(limit: Duration, future: impl Future<Output = T> + Send) -> T {
    let (mut future, step) = (Box::pin(future), 20 * STEP);
    for _ in 0..limit.as_millis() / step.as_millis() {
        if let Ok(output) = runtime::timeout(step, &mut future).await {
            return output;
        }
    }
    panic!("no answer within {limit:?}")
}

pub(crate) fn settings() -> Settings {
    Settings {
        shards: 1,
        tag_key: [9; 16],
        slots: 4,
        sweep_max: 512,
        receipt_retention_ms: 86_400_000,
        sold_retention_ms: 7_776_000_000,
    }
}

pub(crate) fn uuid(node: NodeId) -> [u8; 16] {
    [u8::try_from(node.0).expect("a small node id"); 16]
}

pub(crate) fn options(node: NodeId, peers: PeerDirectory) -> StartOptions {
    StartOptions {
        node,
        shard: SHARD,
        settings: settings(),
        peers,
        heartbeat: Duration::from_millis(50),
        election_min: Duration::from_millis(200),
        election_max: Duration::from_millis(400),
        append_bytes_max: 1 << 20,
        cut_pages: 2,
        chunk_timeout: Duration::from_secs(10),
        electable: true,
        fetch_max: Duration::ZERO,
        reads: SchemaRange::up_to(SchemaVersion::NEWEST),
    }
}

fn log_options() -> LogOptions {
    LogOptions { segment_bytes: 256 << 10, payload_bytes_max: 128 << 10, ..LogOptions::default() }
}

/// A replica's storage.
pub(crate) struct Site {
    pub(crate) node: NodeId,
    disk: Arc<dyn Disk>,
    pages: Arc<dyn PageStore>,
    #[cfg_attr(feature = "sim", allow(dead_code))]
    model: Option<SimPages>,
    dir: PathBuf,
    _files: Option<tempfile::TempDir>,
}

impl Site {
    /// Creates simulated storage, which can be damaged.
    pub(crate) fn simulated(node: NodeId, disk: &SimDisk, pages: &SimPages) -> Site {
        let (disk, model) = (disk.mount(), Some(pages.clone()));
        let pages = Arc::new(pages.clone());
        Site { node, disk, pages, model, dir: PathBuf::from("/n"), _files: None }
    }

    /// Damages both simulated databases.
    #[cfg(not(feature = "sim"))]
    pub(crate) fn damage(&self, damage: crate::server::storage::pages::sim_store::SimDamage) {
        let model = self.model.as_ref().expect("a site on models");
        model.damage(crate::server::ledger::Turn::A, damage);
        model.damage(crate::server::ledger::Turn::B, damage);
    }

    /// Creates storage on the real disk and sled.
    #[cfg(not(feature = "sim"))]
    pub(crate) fn real(node: NodeId) -> Site {
        let files = tempfile::tempdir().expect("a temporary directory");
        let dir = files.path().to_owned();
        let pages =
            crate::server::storage::pages::SledPages::new(dir.join("shard-0")).expect("sled");
        let disk = Arc::new(crate::server::storage::RealDisk);
        let pages = Arc::new(pages);
        Site { node, disk, pages, model: None, dir, _files: Some(files) }
    }

    /// Creates the kind of storage that nodes use in this build.
    pub(crate) fn shipped() -> Site {
        #[cfg(not(feature = "sim"))]
        return Site::real(NodeId(1));
        #[cfg(feature = "sim")]
        return Site::simulated(NodeId(1), &SimDisk::new(), &SimPages::new(1));
    }

    fn log_dir(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Opens the storage as a new process would, creating the log if necessary.
    pub(crate) async fn open(&self) -> Result<Opened, LogError> {
        let (disk, uuid) = (Arc::clone(&self.disk), uuid(self.node));
        let made = NodeLog::create(Arc::clone(&disk), &self.log_dir(), uuid, log_options());
        let log = match made {
            Ok(log) => log,
            Err(LogError::Exists { .. }) => {
                NodeLog::open(disk, &self.log_dir(), uuid, log_options())?
            }
            Err(error) => return Err(error),
        };
        let page_worker = PageWorker::start().expect("a page worker");
        let origin = CheckpointOrigin::new(CLUSTER, &settings(), SHARD);
        let checkpoints =
            Checkpoints::open(Arc::clone(&self.pages), origin, page_worker.clone()).await;
        let checkpoints = checkpoints.expect("the databases open");
        Ok(Opened { node: self.node, log, checkpoints, page_worker })
    }
}

/// A replica's open log and checkpoints.
pub(crate) struct Opened {
    pub(crate) node: NodeId,
    pub(crate) log: NodeLog,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) page_worker: PageWorker,
}

impl Opened {
    pub(crate) fn shard_log(&self) -> ShardLog {
        self.log.shard(SHARD)
    }

    pub(crate) fn empty_replica(&self) -> Arc<Replica> {
        let ledger = Ledger::new(SHARD, settings());
        let membership = StoredMembershipOf::<TypeConfig>::default();
        Arc::new(Replica::new(SHARD, settings(), ledger, None, membership))
    }

    pub(crate) fn machine(&self, replica: Arc<Replica>) -> StateMachine {
        StateMachine::new(replica, Arc::new(self.checkpoints.clone()), 2)
    }

    /// Appends an entry and waits until it is durable.
    pub(crate) async fn append(&self, entry: &EntryOf<TypeConfig>) {
        let (done, durable) = tokio::sync::oneshot::channel();
        let done = Box::new(move |result| drop(done.send(result)));
        let entry = to_log(entry).expect("it encodes");
        self.shard_log().append_when_room(vec![entry], done).await.expect("it is taken");
        durable.await.expect("the log answers").expect("it is durable");
    }

    /// Runs the start up to the point where openraft takes over.
    pub(super) async fn prepare(&self, options: &StartOptions) -> Result<LoadedState, StartError> {
        let network = network(self.node);
        prepare(
            &self.shard_log(),
            &self.checkpoints,
            &self.page_worker,
            &network,
            options,
            Default::default(),
        )
        .await
    }

    /// Closes the storage cleanly.
    pub(crate) async fn close(self) {
        self.checkpoints.settle().await.expect("the page worker runs");
        self.log.close().await.expect("the log closes");
    }
}

#[cfg(not(feature = "sim"))]
pub(crate) fn network(node: NodeId) -> Network {
    let id = PeerId { node, log_uuid: uuid(node) };
    Network::tcp(LocalIdentity { cluster_id: CLUSTER, id }, peer_limits())
}

/// Returns limits under which a stall breaks no connection.
#[cfg(not(feature = "sim"))]
pub(crate) fn peer_limits() -> PeerLimits {
    PeerLimits {
        connect_timeout: PATIENCE,
        handshake_timeout: PATIENCE,
        tcp_user_timeout: PATIENCE,
        ..PeerLimits::default()
    }
}

#[cfg(feature = "sim")]
pub(crate) fn network(node: NodeId) -> Network {
    let id = PeerId { node, log_uuid: uuid(node) };
    let wire = crate::server::peer::SimNetwork::new(1, crate::server::peer::SimDefaults::default());
    Network::sim(&wire, LocalIdentity { cluster_id: CLUSTER, id }, PeerLimits::default())
}

pub(crate) fn member(node: NodeId, peer_addr: &str) -> Member {
    Member {
        log_uuid: uuid(node),
        peer_addr: peer_addr.to_owned(),
        http_addr: String::new(),
        region: String::new(),
    }
}

pub(crate) fn position(term: u64, index: u64) -> LogPosition {
    LogPosition { leader: LeaderId { term, node: NodeId(1) }, index: LogIndex(index) }
}

pub(crate) fn item(number: u64) -> ItemName {
    ItemName { tenant: "t".to_owned(), item: format!("i{number}") }
}

pub(crate) fn define(name: ItemName, total: u64) -> Command {
    Command::Define(Define {
        name,
        total: Some(total),
        regions: BTreeMap::new(),
        definition: Definition {
            rules: Default::default(),
            limit_per_buyer: None,
            ..Definition::default()
        },
        if_revision: None,
    })
}

/// Returns a sample entry: the membership at index 0, otherwise an item definition.
pub(crate) fn entry(term: u64, index: u64) -> EntryOf<TypeConfig> {
    let payload = if index == 0 {
        let voters = BTreeSet::from([1, 2, 3]);
        let members: BTreeMap<u64, Member> =
            voters.iter().map(|node| (*node, member(NodeId(*node), "127.0.0.1:1"))).collect();
        EntryPayload::Membership(Membership::new(vec![voters], members).expect("voters"))
    } else {
        let mut builder = EntryBuilder::new(64 << 10, SchemaVersion::NEWEST);
        assert!(builder.push(&packed(define(item(index), 10 + term))));
        EntryPayload::Normal(builder.finish(UnixMs(1_000 * index)))
    };
    EntryOf::<TypeConfig> { log_id: log_id_of(position(term, index)), payload }
}

/// Returns a sample entry as the log stores it.
pub(crate) fn log_entry(index: u64) -> LogEntry {
    to_log(&entry(1, index)).expect("a small entry")
}

/// Applies an entry as the state machine does.
pub(crate) fn apply(replica: &Replica, entry: &EntryOf<TypeConfig>) {
    let at = super::entry::position_of(&entry.log_id);
    match &entry.payload {
        EntryPayload::Blank => replica.apply_control(at, None),
        EntryPayload::Normal(payload) => {
            replica.apply_batch(at, &payload.decode().expect("a batch"), payload.0.len(), true)
        }
        EntryPayload::Membership(membership) => {
            let id = Some(entry.log_id);
            let stored = StoredMembershipOf::<TypeConfig>::new(id, membership.clone());
            replica.apply_control(at, Some(stored))
        }
    };
    replica.announce(at);
}

/// Writes the checkpoint of `replica` into the site's next database.
pub(crate) async fn checkpoint(opened: &Opened, replica: &Replica) -> LogPosition {
    let made = make_checkpoint(replica, &opened.checkpoints, 2, None).await.expect("a checkpoint");
    made.expect("something is applied")
}

/// Applies commands through the leader, `ms` of ledger time after its last entry.
async fn propose_after(group: &Group, ms: u64, commands: &[Command]) -> Applied {
    let mut builder = EntryBuilder::new(64 << 10, SchemaVersion::NEWEST);
    for command in commands {
        assert!(builder.push(&packed(command.clone())));
    }
    let leader = group.leadership().expect("it leads").id;
    let now = group.replica().read().ledger.now();
    let proposal = group.submit(builder.finish(UnixMs(now.0 + ms)), leader).await;
    proposal.expect("it is proposed").await.expect("it is applied")
}
