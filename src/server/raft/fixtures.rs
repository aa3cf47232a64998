//! Fixtures for unit tests: storage that survives restarts, sample entries, and groups of one or
//! three replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use openraft::type_config::alias::{EntryOf, StoredMembershipOf};
use openraft::{EntryPayload, Membership};

use super::checkpoint::make_checkpoint;
use super::entry::encode::EntryBuilder;
use super::entry::packed::packed;
use super::entry::{Applied, Member, TypeConfig, log_id_of, to_log};
use super::group::Group;
use super::group::start::{LoadedState, StartError, StartOptions, prepare, start_group};
use super::network::directory::PeerDirectory;
use super::replica::Replica;
use super::replica::state_machine::StateMachine;
use crate::server::ledger::history::HISTORY_MS_MAX;
use crate::server::ledger::tests::volumes::set_history;
use crate::server::ledger::{
    Answer, Command, Confirm, Define, Definition, HoldId, ItemName, LeaderId, Ledger, LogIndex,
    NodeId, Place, SchemaRange, SchemaVersion, Settings, ShardId, Ship, UnixMs,
};
use crate::server::peer::{LocalIdentity, Network, PeerId, PeerLimits};
use crate::server::runtime;
use crate::server::storage::history::HistoryStore;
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

/// A single-replica group on simulated storage.
pub(crate) struct Alone {
    pub(crate) group: Group,
    pub(crate) log: NodeLog,
}

impl Alone {
    /// Starts and initialises the group, and waits until it has a leader.
    pub(crate) async fn start() -> Alone {
        let node = NodeId(1);
        let site = Site::simulated(node, &SimDisk::new(), &SimPages::new(1));
        let opened = site.open().await.expect("a new site opens");
        let voters = BTreeMap::from([(node, member(node, "127.0.0.1:1"))]);
        let options = options(node, PeerDirectory::new(voters.clone()));
        let (log, page_worker) = (opened.shard_log(), opened.page_worker.clone());
        let started = start_group(log, opened.checkpoints, page_worker, network(node), options);
        let group = Box::pin(started).await.expect("it starts");
        group.found(voters).await.expect("it is founded");
        let is_led = || {
            let applied = group.replica().read().applied.map(|at| at.leader);
            group.leadership().is_some_and(|own| own.acked.is_some() && applied == Some(own.id))
        };
        until("leadership", is_led).await;
        Alone { group, log: opened.log }
    }

    /// Proposes commands directly, bypassing the gate.
    pub(crate) async fn apply(&self, commands: &[Command]) -> Applied {
        self.apply_after(1, commands).await
    }

    /// Keeps history in `/n` of `disk`, and sells and ships one `item(1)` under the key `old`.
    /// Returns that sale after its retention, and the command that files it.
    pub(crate) async fn sell_until_due(&self, disk: &SimDisk) -> (HoldId, Command) {
        let store = HistoryStore::start(disk.mount(), "/n".into(), 0).expect("its threads");
        let replica = self.group.replica();
        replica.history.get_or_init(|| store.shard(SHARD, &settings()));
        replica.schema.raise(SchemaVersion::NEWEST);
        let place = Place { name: item(1), key: "old".into(), quantity: 1, ..Place::default() };
        let applied = self.apply(&[Command::Place(place), set_history(HISTORY_MS_MAX)]).await;
        let Answer::Placed(placed) = &applied.answers[0] else { panic!("no hold") };
        let hold = placed.id;
        let confirm = Confirm { hold, tenant: "t".into(), key: "c".into(), ..Confirm::default() };
        let ship = Ship { hold, tenant: "t".into(), shipped: None, line_count: None };
        self.apply(&[Command::Confirm(confirm), Command::Ship(ship)]).await;
        self.apply_after(2 * settings().sold_retention_ms, &[Command::Advance]).await;
        let (archive, _) = replica.read().ledger.due_sales(Default::default());
        (hold, Command::Archive(archive.expect("a due sale")))
    }

    async fn apply_after(&self, ms: u64, commands: &[Command]) -> Applied {
        let mut builder = EntryBuilder::new(64 << 10, SchemaVersion::NEWEST);
        for command in commands {
            assert!(builder.push(&packed(command.clone())));
        }
        let leader = self.group.leadership().expect("it leads").id;
        let now = self.group.replica().read().ledger.now();
        let proposal = self.group.submit(builder.finish(UnixMs(now.0 + ms)), leader).await;
        proposal.expect("it is proposed").await.expect("it is applied")
    }
}

/// One replica of a three-member group on the loopback interface.
#[cfg(not(feature = "sim"))]
pub(crate) struct Seat {
    pub(crate) node: NodeId,
    pub(crate) group: Group,
    pub(crate) network: Network,
    listener: crate::server::peer::Listener,
    log: NodeLog,
    site: Site,
}

#[cfg(not(feature = "sim"))]
struct Peers {
    group: Group,
    page_worker: PageWorker,
    forward: Forward,
}

/// Opens conversations on the forward lane, for tests of higher layers.
#[cfg(not(feature = "sim"))]
pub(crate) type ForwardsOf =
    Box<dyn Fn() -> Box<dyn crate::server::peer::Conversation> + Send + Sync>;
/// A replica's replaceable handler for forwarded requests.
#[cfg(not(feature = "sim"))]
pub(crate) type Forward = Arc<parking_lot::Mutex<Option<ForwardsOf>>>;

#[cfg(not(feature = "sim"))]
impl crate::server::peer::ConnectionHandler for Peers {
    fn open(
        &self,
        hello: &crate::server::peer::Hello,
    ) -> Result<crate::server::peer::AcceptedConnection, String> {
        use super::network::server::{RaftConversation, SnapshotConversation};
        use crate::server::peer::Lane;
        let conversation: Box<dyn crate::server::peer::Conversation> = match hello.lane {
            Lane::Forward => match &*self.forward.lock() {
                Some(open) => open(),
                None => return Err("nobody answers here yet".to_owned()),
            },
            Lane::Snapshot => {
                Box::new(SnapshotConversation::new(&self.group, self.page_worker.clone()))
            }
            Lane::Vote | Lane::Append => Box::new(RaftConversation::new(&self.group)),
        };
        let spawner: crate::server::peer::Spawner = Arc::new(|work| drop(runtime::spawn(work)));
        Ok(crate::server::peer::AcceptedConnection { conversation, spawner })
    }
}

/// The election timers of a group.
#[cfg(not(feature = "sim"))]
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Timers {
    /// No lease or vote runs out during a test, so only the test moves the leadership.
    Stopped,
    /// The timers of a real node, for a test that waits for the end of a lease.
    Shipped,
}

/// A group of three on the loopback, on one thread.
#[cfg(not(feature = "sim"))]
pub(crate) struct Three {
    pub(crate) seats: Vec<Seat>,
    /// Each replica's handler for forwarded requests.
    pub(crate) forwards: Vec<Forward>,
    pub(crate) directory: PeerDirectory,
}

#[cfg(not(feature = "sim"))]
impl Three {
    /// Starts three replicas; the first founds the group, and leads until the test intervenes.
    pub(crate) async fn start() -> Three {
        Three::with_timers(Timers::Stopped).await
    }

    pub(crate) async fn with_timers(timers: Timers) -> Three {
        let nodes = [1, 2, 3].map(NodeId);
        let mut three =
            Three { seats: Vec::new(), forwards: Vec::new(), directory: PeerDirectory::default() };
        let mut members = BTreeMap::new();
        for node in nodes {
            let site = Site::simulated(node, &SimDisk::new(), &SimPages::new(node.0));
            let forward = Arc::default();
            let seat =
                Seat::open(site, "127.0.0.1:0", PeerDirectory::default(), &forward, timers).await;
            members.insert(node, member(node, seat.listener.local_addr()));
            three.seats.push(seat);
            three.forwards.push(forward);
        }
        three.directory = PeerDirectory::new(members.clone());
        three.seats[0].group.found(members).await.expect("it is founded");
        three.led().await;
        three
    }

    /// Restarts the replica at `place`, running `change` on its storage in between.
    pub(crate) async fn restart(&mut self, place: usize, change: impl AsyncFnOnce(&Three, &Site)) {
        let seat = self.seats.remove(place);
        let addr = seat.listener.local_addr().to_owned();
        let site = seat.stop().await;
        change(self, &site).await;
        let forward = Arc::clone(&self.forwards[place]);
        let seat = Seat::open(site, &addr, self.directory.clone(), &forward, Timers::Stopped).await;
        self.seats.insert(place, seat);
    }

    /// Stops all replicas, runs `change` on the storage at `place`, and starts that replica and one
    /// other concurrently. They elect a leader by themselves.
    pub(crate) async fn restart_two(&mut self, place: usize, change: impl FnOnce(&Site)) {
        let mut stopped = Vec::new();
        for (seat, forward) in self.seats.drain(..).zip(&self.forwards) {
            let addr = seat.listener.local_addr().to_owned();
            stopped.push((seat.stop().await, addr, forward));
        }
        let (first, second) = (stopped.swap_remove(place), stopped.swap_remove(0));
        change(&first.0);
        let open = |(site, addr, forward): (Site, String, _)| {
            let directory = self.directory.clone();
            Box::pin(
                async move { Seat::open(site, &addr, directory, forward, Timers::Shipped).await },
            )
        };
        let (first, second) = futures_util::future::join(open(first), open(second)).await;
        self.seats = vec![first, second];
    }

    /// Waits for an acknowledged leader that has applied its own entry, and returns its index.
    pub(crate) async fn led(&self) -> usize {
        let place = || {
            self.seats.iter().position(|seat| {
                let applied = seat.group.replica().read().applied.map(|at| at.leader);
                let leads = seat.group.leadership();
                leads.is_some_and(|own| own.acked.is_some() && applied == Some(own.id))
            })
        };
        eventually("a leader", async || place()).await
    }

    /// Waits until all replicas have the same applied position.
    pub(crate) async fn agreed(&self) {
        let applied = |seat: &Seat| seat.group.replica().read().applied;
        until("agreement", || {
            let first = applied(&self.seats[0]);
            self.seats.iter().all(|seat| applied(seat) == first)
        })
        .await;
    }
}

#[cfg(not(feature = "sim"))]
impl Seat {
    /// Starts a replica at a site.
    async fn open(
        site: Site,
        addr: &str,
        directory: PeerDirectory,
        forward: &Forward,
        timers: Timers,
    ) -> Seat {
        let node = site.node;
        let opened = site.open().await.expect("the site opens");
        let network = network(node);
        let mut options = options(node, directory);
        options.fetch_max = PATIENCE;
        if timers == Timers::Stopped {
            (options.election_min, options.election_max) = (10 * PATIENCE, 20 * PATIENCE);
        }
        let (log, page_worker) = (opened.shard_log(), opened.page_worker.clone());
        let started =
            start_group(log, opened.checkpoints, page_worker.clone(), network.clone(), options);
        let group = Box::pin(started).await.expect("it starts");
        let service = Peers { group: group.clone(), page_worker, forward: Arc::clone(forward) };
        let listener = network.listen(addr, Arc::new(service)).await.expect("the port is free");
        Seat { node, group, network, listener, log: opened.log, site }
    }

    /// Stops the replica and returns its storage.
    pub(crate) async fn stop(self) -> Site {
        self.listener.close();
        self.listener.released().await;
        self.group.shutdown().await;
        self.group.checkpoints().settle().await.expect("the page worker runs");
        self.log.close().await.expect("the log closes");
        self.site
    }
}

/// Puts a command into the log through the leader.
#[cfg(not(feature = "sim"))]
pub(crate) async fn apply_on(group: &Group, command: &Command) -> Applied {
    let mut builder = EntryBuilder::new(64 << 10, SchemaVersion::NEWEST);
    assert!(builder.push(&packed(command.clone())));
    let leader = group.leadership().expect("it leads").id;
    let now = group.replica().read().ledger.now();
    let proposal = group.submit(builder.finish(UnixMs(now.0 + 1)), leader).await;
    proposal.expect("it is proposed").await.expect("it is applied")
}
