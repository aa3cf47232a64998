//! Prepares a shard's state and starts its Raft group.
//!
//! openraft cannot repair a state machine that is behind the purged log: it would idle as a learner
//! and panic at the first commit. The start therefore loads the newest good checkpoint at or past
//! the purge point, or fetches one from a member. It makes that checkpoint current, reconciles the
//! log with it and takes the membership from it. Every step is idempotent and crash-safe.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use holdfast_ledger::{
    HomeRule, Ledger, LoadError, LogIndex, NodeId, PageLoader, SchemaRange, SchemaVersion,
    Settings, ShardId,
};
use openraft::type_config::alias::StoredMembershipOf;
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;

use super::candidacy::Candidacy;
use super::{Group, GroupContext};
use crate::peer::Network;
use crate::raft::checkpoint::fetch::fetch;
use crate::raft::checkpoint::make_checkpoint;
use crate::raft::checkpoint::snapshot::membership_of;
use crate::raft::checkpoint::throttle::Throttle;
use crate::raft::entry::TypeConfig;
use crate::raft::fork::Fork;
use crate::raft::log::store::LogStore;
use crate::raft::network::client::{APPEND_ENTRIES_MAX, RaftClientFactory};
use crate::raft::network::directory::PeerDirectory;
use crate::raft::replica::state_machine::StateMachine;
use crate::raft::replica::{Replica, quiet_span};
use crate::storage::events::ShardEvents;
use crate::storage::history::ShardHistory;
use crate::storage::{
    CheckpointError, CheckpointHeader, Checkpoints, LogPosition, PageWorker, ShardLog, is_full,
};

/// The oldest acknowledgement that spares a heartbeat. It suits the default timers, because a
/// leader with longer ones may have such followers.
const HEARTBEAT_SPARED_MAX: Duration = Duration::from_millis(25);

/// Options for [`start_group`].
#[derive(Debug, Clone)]
pub struct StartOptions {
    /// This node.
    pub node: NodeId,
    /// The shard.
    pub shard: ShardId,
    /// The cluster-wide settings.
    pub settings: Settings,
    /// The members from which a missing checkpoint can be fetched.
    pub peers: PeerDirectory,
    /// Time between heartbeats.
    pub heartbeat: Duration,
    /// The shortest election timeout.
    pub election_min: Duration,
    /// The longest election timeout.
    pub election_max: Duration,
    /// The most bytes of entries in one append.
    pub append_bytes_max: usize,
    /// Pages encoded in one slice of a checkpoint.
    pub cut_pages: usize,
    /// Timeout of one checkpoint chunk.
    pub chunk_timeout: Duration,
    /// Whether this node may stand for election from the start.
    pub electable: bool,
    /// Time allowed for finding a member with a checkpoint. The others may be starting too.
    pub fetch_max: Duration,
    /// The schema versions that this node reads.
    pub reads: SchemaRange,
}

/// The reason a shard failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Local or fetched data could not be read or written.
    #[error("shard {shard}: {error}")]
    Io {
        /// The shard.
        shard: ShardId,
        /// The underlying error.
        error: io::Error,
    },
    /// Neither this node nor a reachable member has a checkpoint at or past the purge point.
    #[error(
        "shard {shard}: its log begins after {purged:?}, no good checkpoint reaches that far, and \
         no member gave one; start the others first"
    )]
    NoCheckpoint {
        /// The shard.
        shard: ShardId,
        /// The purge point.
        purged: LogPosition,
    },
    /// The disk is too full to load a checkpoint. The checkpoints may be sound.
    #[error("shard {shard}: {} ({error})", crate::storage::DISK_FULL)]
    DiskFull {
        /// The shard.
        shard: ShardId,
        /// The underlying error.
        error: io::Error,
    },
    /// This node does not support the cluster's schema version.
    #[error("{}", reads.beyond(*active))]
    Schema {
        /// The cluster's schema version.
        active: SchemaVersion,
        /// The versions that this node supports.
        reads: SchemaRange,
    },
    /// openraft did not start.
    #[error("shard {shard}: {why}")]
    Raft {
        /// The shard.
        shard: ShardId,
        /// openraft's message.
        why: String,
    },
}

impl StartError {
    /// Wraps an I/O error, distinguishing a full disk.
    pub(crate) fn io(shard: ShardId, error: io::Error) -> StartError {
        if is_full(&error) {
            StartError::DiskFull { shard, error }
        } else {
            StartError::Io { shard, error }
        }
    }
}

/// Starts a shard's group on this thread's runtime.
///
/// # Errors
///
/// [`StartError`]. A failed start loses no acknowledged write.
pub async fn start_group(
    log: ShardLog,
    checkpoints: Checkpoints,
    page_worker: PageWorker,
    network: Network,
    options: StartOptions,
) -> Result<Group, StartError> {
    start_group_with(log, checkpoints, page_worker, network, options, HomeRule::Item, None).await
}

/// Like [`start_group`], for any rule, and keeps the shard's events and history.
pub(crate) async fn start_group_with(
    log: ShardLog,
    checkpoints: Checkpoints,
    page_worker: PageWorker,
    network: Network,
    options: StartOptions,
    rule: HomeRule,
    files: Option<(ShardEvents, Arc<ShardHistory>)>,
) -> Result<Group, StartError> {
    let shard = options.shard;
    let loading = prepare(&log, &checkpoints, &page_worker, &network, &options, rule);
    let LoadedState { ledger, position, membership } = Box::pin(loading).await?;
    let settings = options.settings.clone();
    let quiet = quiet_span(&ledger, position);
    let replica = Arc::new(Replica::new(shard, settings, ledger, position, membership));
    replica.set_readable_schemas(options.reads);
    if let Some((events, history)) = files {
        replica.history.get_or_init(|| history);
        if events.load(quiet).await {
            replica.record_events(events);
        }
    }
    let kept = checkpoints.current().and_then(|(_, header)| header.state.position);
    if log.state().purged.map(|at| at.index) > kept.map(|at| at.index) {
        // The fetched checkpoint was extended from a peer's log, and openraft needs one that
        // reaches the purge point.
        let made = make_checkpoint(&replica, &checkpoints, options.cut_pages, None).await;
        made.map_err(|error| StartError::io(shard, error))?;
    }
    let checkpoints = Arc::new(checkpoints);
    let machine =
        StateMachine::new(Arc::clone(&replica), Arc::clone(&checkpoints), options.cut_pages);
    let context = GroupContext {
        log: log.clone(),
        page_worker: page_worker.clone(),
        network: network.clone(),
        options: options.clone(),
        links: Mutex::default(),
        electable: AtomicBool::new(options.electable),
    };
    let throttle = Throttle::new(Arc::clone(&replica), log.clone());
    let leader_contact = Arc::clone(&replica.leader_contact);
    let candidacy = Candidacy::new(Arc::clone(&replica), options.election_max);
    let bytes_max = options.append_bytes_max;
    let node = options.node;
    let store = LogStore::new(log, bytes_max, node, leader_contact, candidacy.clone());
    let peers = RaftClientFactory::new(
        network,
        store.appended.clone(),
        Arc::clone(&replica),
        throttle.clone(),
        candidacy.clone(),
        options.election_max,
    );
    let config = config(&options).map_err(|error| StartError::Raft { shard, why: error })?;
    let pacing = peers.pacing.clone();
    let silence = peers.silence.clone();
    let acknowledgements = peers.acknowledgements.clone();
    let leases = Arc::clone(&peers.leases);
    let raft = openraft::Raft::new(options.node.0, Arc::new(config), peers, store, machine);
    let raft =
        Box::pin(raft).await.map_err(|fatal| StartError::Raft { shard, why: fatal.to_string() })?;
    let raft = Arc::new(raft);
    let context = Arc::new(context);
    let membership_lock = Arc::default();
    let group = Group {
        raft,
        replica,
        checkpoints,
        context,
        throttle,
        pacing,
        candidacy,
        silence,
        acknowledgements,
        fork: Fork::default(),
        leases,
        membership_lock,
    };
    group.set_electable(options.electable);
    Ok(group)
}

fn config(options: &StartOptions) -> Result<Config, String> {
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: format!("holdfast-{}", options.shard),
        heartbeat_interval: ms(options.heartbeat),
        heartbeat_min_interval: Some(ms(HEARTBEAT_SPARED_MAX.min(options.heartbeat / 2))),
        election_timeout_min: ms(options.election_min),
        election_timeout_max: ms(options.election_max),
        install_snapshot_timeout: ms(options.chunk_timeout),
        max_payload_entries: APPEND_ENTRIES_MAX.into(),
        enable_elect: options.electable,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 256,
        enable_pre_vote: Some(true),
        broadcast_submitted_on_append: Some(true),
        // That campaign would ignore `enable_elect`, and precede the search for a duplicate.
        enable_leader_restore: Some(false),
        api_channel_size: Some(1024),
        // Small in the simulator, so that its long faults show whether a full channel stops a core.
        notification_channel_size: cfg!(feature = "sim").then_some(1024),
        state_machine_channel_size: Some(1024),
        ..Config::default()
    };
    config.validate().map_err(|error| error.to_string())
}

/// The initial state of a shard's state machine.
#[derive(Debug)]
pub(crate) struct LoadedState {
    pub(crate) ledger: Ledger,
    pub(crate) position: Option<LogPosition>,
    pub(crate) membership: StoredMembershipOf<TypeConfig>,
}

/// Loads the ledger and reconciles the log with it. Safe to repeat after any interruption.
pub(crate) async fn prepare(
    log: &ShardLog,
    checkpoints: &Checkpoints,
    page_worker: &PageWorker,
    network: &Network,
    options: &StartOptions,
    rule: HomeRule,
) -> Result<LoadedState, StartError> {
    let shard = options.shard;
    let loaded = load(log, checkpoints, page_worker, network, options, rule).await?;
    let active = loaded.ledger.schema();
    let reads = options.reads;
    if !reads.has(active) {
        return Err(StartError::Schema { active, reads });
    }
    let reconciled = reconcile(log, loaded.position).await;
    reconciled.map_err(|error| StartError::io(shard, error))?;
    Ok(loaded)
}

/// Loads the ledger from the best available checkpoint.
async fn load(
    log: &ShardLog,
    checkpoints: &Checkpoints,
    page_worker: &PageWorker,
    network: &Network,
    options: &StartOptions,
    rule: HomeRule,
) -> Result<LoadedState, StartError> {
    let shard = options.shard;
    let io = |error: io::Error| StartError::io(shard, error);
    let purged = log.state().purged;
    for (turn, header) in checkpoints.candidates() {
        let reaches = header.state.position.map(|at| at.index) >= purged.map(|at| at.index);
        if !reaches {
            crate::warn!(%shard, ?turn, "a checkpoint ends before the log begins");
            continue;
        }
        let mut loader = Ok(Box::new(PageLoader::new(shard, options.settings.clone())));
        let streamed = checkpoints.stream(turn, |pages| {
            if let Ok(open) = &mut loader
                && let Err(error) = pages.into_iter().try_for_each(|(key, it)| open.add(key, &it))
            {
                loader = Err(error);
            }
        });
        let header = match streamed.await {
            Ok(header) => header,
            Err(CheckpointError::Io(error)) if is_failing_device(&error) => {
                let why = format!("it cannot be read: {error}");
                checkpoints.mark_damaged(turn, &why).await.map_err(|e| io(e.into()))?;
                continue;
            }
            Err(error @ CheckpointError::Damaged { .. }) => {
                crate::error!(%shard, ?turn, %error, "a checkpoint cannot be loaded");
                continue;
            }
            // A lack of space or descriptors, or a stuck thread, does not mean damage. An older
            // checkpoint must not be loaded while this one is current.
            Err(
                error @ (CheckpointError::Io(_)
                | CheckpointError::Busy(_)
                | CheckpointError::NeedsWhole(_)
                | CheckpointError::IsCurrent(_)
                | CheckpointError::Foreign { .. }
                | CheckpointError::Refused(_)),
            ) => return Err(io(error.into())),
        };
        match verified(loader.and_then(|loader| loader.finish()), &header) {
            Ok(loaded) => return Ok(loaded),
            Err(why) => checkpoints.mark_damaged(turn, &why).await.map_err(|e| io(e.into()))?,
        }
    }
    let Some(purged) = purged else {
        // A log that was never purged is complete.
        let ledger = Ledger::founded(shard, options.settings.clone(), rule);
        let membership = StoredMembershipOf::<TypeConfig>::default();
        return Ok(LoadedState { ledger, position: None, membership });
    };
    fetch(checkpoints, page_worker, network, options, purged).await
}

fn is_failing_device(error: &io::Error) -> bool {
    const EIO: i32 = 5;
    error.raw_os_error() == Some(EIO)
}

fn verified(
    ledger: Result<Ledger, LoadError>,
    header: &CheckpointHeader,
) -> Result<LoadedState, String> {
    let ledger = ledger.map_err(|error| error.to_string())?;
    if ledger.digest() != header.state.digest {
        return Err("its pages do not have the digest of its header".to_owned());
    }
    let membership = checked_membership(header).map_err(|error| error.to_string())?;
    Ok(LoadedState { ledger, position: header.state.position, membership })
}

/// Reads the membership of a checkpoint. It is never empty: a group's first entry names its
/// members.
pub(crate) fn checked_membership(
    header: &CheckpointHeader,
) -> io::Result<StoredMembershipOf<TypeConfig>> {
    let membership = membership_of(header)?;
    if membership.voter_ids().next().is_none() {
        return Err(io::Error::other("it names no members"));
    }
    Ok(membership)
}

/// Keeps the log if it contains the checkpoint's entry. Otherwise empties the log and restarts it
/// at the checkpoint.
async fn reconcile(log: &ShardLog, checkpoint: Option<LogPosition>) -> io::Result<()> {
    let Some(checkpoint) = checkpoint else { return Ok(()) };
    let state = log.state();
    if state.purged == Some(checkpoint) {
        return Ok(());
    }
    let at = checkpoint.index.0;
    let there = log.read(at..at.saturating_add(1), 1)?;
    if there.first().is_some_and(|entry| entry.position == checkpoint) {
        return Ok(());
    }
    crate::warn!(?checkpoint, last = ?state.last, "the log does not lead to the checkpoint");
    let keep: Option<LogIndex> = state.purged.map(|at| at.index);
    log.truncate_after(keep).await?;
    log.purge(checkpoint).await
}

#[cfg(test)]
mod tests;
