//! Starts the components of a node that belongs to a cluster: log, shards and peer port.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::ShardId;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::NodeError;
use super::cluster::duplicate;
use super::controller::NodeController;
use super::files::{self, evidence::EvidenceFiles};
use super::health::clocks::Clocks;
use super::health::witness::{START_TIMEOUT, Witness};
use super::health::{full_disk, leases};
use super::limits::{self, ms};
use super::peer_port::PeerService;
use super::running::{RunningNode, member_of, run_on};
use crate::backup::{BackupParts, BackupSource};
use crate::feed::EventFeed;
use crate::http::encode_event;
use crate::membership::{RunningProcess, lists};
use crate::peer::{LocalIdentity, Network, PeerId, Spawner};
use crate::raft::{Group, PeerDirectory, StartError, StartOptions, start_group_with};
use crate::routing::MemberSpec;
use crate::runtime;
use crate::service::{SURVEY_TIMEOUT, Service};
use crate::shard::leadership::Fitness;
use crate::shard::{Abstaining, AgreedClock, FenceCause, ShardHandle, open_shard};
use crate::storage::events::{EVENTS_DIR, EventStore, EventStoreOptions};
use crate::storage::history::HistoryStore;
use crate::storage::{Checkpoints, Identity, NodeLog};
use crate::transfer::SalesRatePolicy;

/// How long a start without a checkpoint asks the members for one.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);
/// The most shards that load at once. Each needs a copy of its checkpoint on the disk.
const OPENED_AT_ONCE: usize = 4;

pub(super) struct NodeStartup<'a> {
    pub(super) controller: &'a NodeController,
    pub(super) identity: Identity,
    pub(super) members: Vec<MemberSpec>,
    /// Whether this process created the log, in which case the node has never voted.
    pub(super) is_new: bool,
}

/// The node-wide resources that a shard needs to open.
#[derive(Clone, Copy)]
struct ShardContext<'a> {
    log: &'a NodeLog,
    network: &'a Network,
    directory: &'a PeerDirectory,
    clocks: &'a Arc<Clocks>,
    events: &'a Arc<EventStore>,
    history: &'a HistoryStore,
    abstaining: &'a Abstaining,
    fitness: &'a Fitness,
}

impl NodeStartup<'_> {
    /// Opens the log unless it is given, starts every shard and listens for peers.
    pub(super) async fn open(self, log: Option<NodeLog>) -> Result<RunningNode, NodeError> {
        let NodeController { config, parts, main_thread, access, .. } = self.controller;
        let log = log.map_or_else(|| self.controller.open_log(&self.identity), Ok)?;
        let events = self.start_event_store()?;
        let local = LocalIdentity {
            cluster_id: self.identity.cluster_id,
            id: PeerId { node: self.identity.node, log_uuid: self.identity.log_uuid },
        };
        let network = (parts.network)(local);
        let directory =
            PeerDirectory::new(self.members.iter().filter_map(member_of).collect_tree());
        let abstaining = Abstaining::default();
        let node = self.identity.node;
        let clocks = self.new_clocks(&abstaining);
        let fitness = Fitness::new(node, ms(config.raft.pause_after_ms));
        let context = ShardContext {
            log: &log,
            network: &network,
            directory: &directory,
            clocks: &clocks,
            events: &events,
            history: &self.start_history_store()?,
            abstaining: &abstaining,
            fitness: &fitness,
        };
        let (shards, spawners) = self.open_shards(context).await?;
        let members = self.members.clone();
        let policy = Arc::new(SalesRatePolicy);
        let transfer = limits::transfer(config);
        let service = Service::open(node, &shards, members, network.clone(), transfer, policy);
        self.recall_roster(&service, local.id);
        let process = RunningProcess { id: (parts.random)(), peer_addr: config.peer.advertised() };
        service.coordinator.process.get_or_init(|| process);
        service.attach_access(access);
        service.reports.get_or_init(|| self.controller.reports.clone());
        let router = Arc::clone(&service.router);
        let readers = config.events.readers_max;
        let feed = EventFeed::start(events, router, &self.identity, access, readers, encode_event)
            .map_err(|error| NodeError::io("the reader of events", error))?;
        let feed = Arc::clone(service.feed.get_or_init(|| feed));
        let backups = self.start_backups(&service, Arc::clone(&clocks))?;
        let stop = self.start_duties(&service, &shards, &spawners);
        let groups = Vec::from_iter(shards.iter().map(|shard| shard.group().clone()));
        let witness = self.new_witness(&network, &groups);
        leases::change_lease(self.controller, self.is_new).await;
        let vacated_addr = if self.takes_part_at_once() {
            None
        } else {
            self.consult_members(&network, &service, &witness).await?
        };
        let peers = PeerService {
            directory: directory.clone(),
            groups,
            spawners: spawners.clone(),
            service: Arc::clone(&service),
            main_thread: main_thread.clone(),
            page_worker: parts.desk.clone(),
            clocks: Arc::clone(&clocks),
            fitness: fitness.clone(),
            witness: Arc::clone(&witness),
        };
        let addr = config.peer.listen.to_string();
        let listener = network
            .listen(&addr, Arc::new(peers))
            .await
            .map_err(|error| NodeError::io(format!("listening for peers on {addr}"), error))?;
        for shard in &shards {
            // The health watch ends this, unless the node is at an address that nobody knows.
            shard.group().candidacy.defer(true);
            shard.stand(FenceCause::Node, witness.loss().is_none());
        }
        Ok(RunningNode {
            ballast: Arc::new(full_disk::ballast(config, &parts.disk)),
            identity: self.identity,
            feed,
            backups,
            service,
            shards,
            log,
            clocks,
            fitness,
            witness,
            page_worker: parts.desk.clone(),
            disk_full: AtomicBool::new(false),
            free_inodes: Mutex::default(),
            ballast_released: AtomicBool::new(false),
            upgradable_since: if self.is_new { None } else { self.controller.upgradable_since() },
            vacated_addr,
            abstains: Mutex::new(None),
            drained: Mutex::new(None),
            directory,
            stopping: AtomicBool::new(false),
            network,
            main_thread: main_thread.clone(),
            listener,
            spawners,
            stop,
        })
    }

    /// Starts each shard's background work. Returns the switch that stops it.
    fn start_duties(
        &self,
        service: &Service,
        shards: &[ShardHandle],
        spawners: &[Spawner],
    ) -> watch::Sender<bool> {
        let (stop, stopped) = watch::channel(false);
        for (shard, spawner) in shards.iter().zip(spawners) {
            let limits = limits::maintenance(&self.controller.config, self.identity.node);
            for task in service.background_tasks(shard, limits, &stopped) {
                spawner(task);
            }
        }
        stop
    }

    /// Passes on the stored roster. A node can do without it.
    fn recall_roster(&self, service: &Service, own: PeerId) {
        match files::ROSTER.read(self.controller.disk(), self.controller.dir()) {
            Ok(Some(roster)) if lists(&roster, own) => service.coordinator.learn_roster(roster),
            Ok(Some(_) | None) => {}
            Err(error) => crate::warn!(%error, "the stored roster is ignored"),
        }
    }

    fn new_clocks(&self, abstaining: &Abstaining) -> Arc<Clocks> {
        let node = self.identity.node;
        let wall = self.controller.parts.clock.clone();
        let offset_ms_max = self.controller.config.clock.offset_ms_max;
        Arc::new(Clocks::new(node, wall, offset_ms_max, &self.members, abstaining.clone()))
    }

    fn new_witness(&self, network: &Network, groups: &[Group]) -> Arc<Witness> {
        let files = EvidenceFiles {
            disk: Arc::clone(&self.controller.parts.disk),
            dir: self.controller.dir().to_owned(),
            log_uuid: self.identity.log_uuid,
        };
        Arc::new(Witness::new(network.clone(), groups.to_vec(), files))
    }

    fn start_event_store(&self) -> Result<Arc<EventStore>, NodeError> {
        let options = EventStoreOptions {
            disk: Arc::clone(&self.controller.parts.disk),
            dir: self.controller.dir().join(EVENTS_DIR),
            cluster_id: self.identity.cluster_id,
            shards: self.identity.settings.shards,
            bytes_max: self.controller.config.events.bytes_max,
            free_bytes_min: self.spare_bytes_min(),
        };
        EventStore::start(options).map_err(|error| NodeError::io("the writer of events", error))
    }

    fn start_history_store(&self) -> Result<HistoryStore, NodeError> {
        let disk = Arc::clone(&self.controller.parts.disk);
        let dir = self.controller.dir();
        HistoryStore::start(disk, dir.to_path_buf(), self.spare_bytes_min())
            .map_err(|error| NodeError::io("the threads of history", error))
    }

    fn start_backups(
        &self,
        service: &Service,
        clocks: Arc<Clocks>,
    ) -> Result<Arc<BackupSource>, NodeError> {
        let parts = BackupParts {
            router: Arc::clone(&service.router),
            access: Arc::clone(&self.controller.access),
            identity: self.identity.clone(),
            clock: Box::new(move || clocks.proven_median()),
            disk: Arc::clone(&self.controller.parts.disk),
            dir: self.controller.dir().to_path_buf(),
            free_bytes_min: self.spare_bytes_min(),
        };
        BackupSource::start(parts).map_err(|error| NodeError::io("the reader of backups", error))
    }

    /// Returns the free space at which events, history and backups give way to the log.
    fn spare_bytes_min(&self) -> u64 {
        let free_bytes_min = full_disk::free_bytes_min(&self.controller.config);
        free_bytes_min.saturating_add(free_bytes_min / 2)
    }

    /// Looks for a twin, learns what changed while the node was down, and checks for lost writes.
    /// Only then may the node open its peer port and stand for election. Returns its old address if
    /// it has moved.
    async fn consult_members(
        &self,
        network: &Network,
        service: &Arc<Service>,
        witness: &Arc<Witness>,
    ) -> Result<Option<String>, NodeError> {
        // The calls below tell the members this node's state, which a twin must not do.
        let vacated_addr = Box::pin(self.look_for_twin(network, service)).await?;
        // The cluster may have required or revoked tokens while this node was down.
        let survey = Box::pin(service.survey_access(false, runtime::now() + SURVEY_TIMEOUT));
        let hearing =
            Box::pin(Arc::clone(witness).exchange(service.router.others(), START_TIMEOUT));
        futures_util::future::join(survey, hearing).await;
        self.controller.access.await_known_revision();
        Ok(vacated_addr)
    }

    /// Fails if another process runs as this node. Returns the node's old address if it has moved.
    async fn look_for_twin(
        &self,
        network: &Network,
        service: &Service,
    ) -> Result<Option<String>, NodeError> {
        let node = self.identity.node;
        let config = &self.controller.config;
        // Prefer the peers' roster: the local member list may predate the node's last move.
        let reported = service.coordinator.poll_roster().await;
        let reported =
            reported.and_then(|mut roster| roster.nodes.remove(&node)).map(|seat| seat.peer_addr);
        let stored = self.members.iter().find(|member| member.node == node);
        let known = reported.or_else(|| stored.map(|member| member.peer_addr.clone()));
        let known = known.filter(|addr| *addr != config.peer.advertised());
        if let Some(addr) = &known
            && duplicate::answers(network, addr).await
        {
            return Err(NodeError::Twin { node, addr: addr.clone() });
        }
        if duplicate::has_own_address(network, &config.peer).await {
            return Err(NodeError::Twin { node, addr: config.peer.advertised() });
        }
        Ok(known)
    }

    /// Returns whether no copy of this node's data can exist, so it may vote and stand at once.
    fn takes_part_at_once(&self) -> bool {
        self.is_new
    }

    /// Opens all shards, several at a time, each on its own thread.
    async fn open_shards(
        &self,
        context: ShardContext<'_>,
    ) -> Result<(Vec<ShardHandle>, Vec<Spawner>), NodeError> {
        let mut placed = Vec::new();
        for shard in (0..self.identity.settings.shards).map(ShardId) {
            let spawner = (self.controller.parts.place)(shard)
                .map_err(|error| NodeError::io(format!("the thread of shard {shard}"), error))?;
            placed.push((shard, spawner));
        }
        let mut shards = Vec::new();
        for some in placed.chunks(OPENED_AT_ONCE) {
            let open = |at: usize| self.open_shard(some[at].0, &some[at].1, context);
            let results = futures_util::future::join_all((0..some.len()).map(open)).await;
            for (at, mut opened) in results.into_iter().enumerate() {
                // The disk may have room for only one private copy of a checkpoint.
                if some.len() > 1
                    && matches!(opened, Err(NodeError::Shard(StartError::DiskFull { .. })))
                {
                    opened = Box::pin(open(at)).await;
                }
                shards.push(opened?);
            }
        }
        Ok((shards, placed.into_iter().map(|(_, spawner)| spawner).collect()))
    }

    async fn open_shard(
        &self,
        shard: ShardId,
        spawner: &Spawner,
        context: ShardContext<'_>,
    ) -> Result<ShardHandle, NodeError> {
        let ShardContext { log, network, directory, clocks, events, history, abstaining, .. } =
            context;
        let files = Some((events.shard(shard), history.shard(shard, &self.identity.settings)));
        let dir = self.controller.dir().join(format!("shard-{shard}"));
        let store = (self.controller.parts.pages)(shard, dir)
            .map_err(|error| NodeError::io(format!("the pages of shard {shard}"), error))?;
        let page_worker = self.controller.parts.desk.clone();
        let checkpoints =
            Checkpoints::open(store, self.identity.origin(shard), page_worker.clone()).await?;
        let options = self.start_options(shard, directory.clone());
        let stands = options.electable;
        let rule = self.identity.rule;
        let log = log.shard(shard);
        let network = network.clone();
        let limits = limits::shard(&self.controller.config);
        let clocks = Arc::clone(clocks);
        let abstaining = abstaining.clone();
        let agreed: AgreedClock = Arc::new(move || clocks.agreed());
        let opened = run_on(spawner, async move {
            let group =
                start_group_with(log, checkpoints, page_worker, network, options, rule, files)
                    .await?;
            let service = open_shard(group, limits, agreed, abstaining);
            // A separate cause, so that lifting another one does not make the node electable.
            service.stand(FenceCause::Node, stands);
            Ok::<_, StartError>(service)
        });
        let gone = |error| NodeError::io(format!("the thread of shard {shard}"), error);
        let mut handle = Box::pin(opened).await.map_err(gone)??;
        handle.fitness = context.fitness.clone();
        Ok(handle)
    }

    fn start_options(&self, shard: ShardId, peers: PeerDirectory) -> StartOptions {
        let config = &self.controller.config;
        StartOptions {
            node: self.identity.node,
            shard,
            settings: self.identity.settings.clone(),
            peers,
            heartbeat: ms(config.raft.heartbeat_ms),
            election_min: ms(config.raft.election_min_ms),
            election_max: ms(config.raft.election_max_ms),
            append_bytes_max: limits::append_bytes_max(config),
            cut_pages: config.checkpoint.cut_pages,
            chunk_timeout: ms(config.peer.chunk_timeout_ms),
            electable: self.takes_part_at_once(),
            fetch_max: FETCH_TIMEOUT,
            reads: limits::supported_schemas(config),
        }
    }
}
