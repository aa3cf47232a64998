//! The life cycle of a node: empty, adopted, running, stopped.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_ledger::{Homes, SchemaVersion, ShardId};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Mutex as AsyncMutex, watch};

use super::NodeError;
use super::cluster::roster;
use super::files::{self, RecordFile, adoption};
use super::health::full_disk::release_ballast_for_start;
use super::health::log_status::log_status;
use super::health::monitor;
use super::health::supervision;
use super::health::witness::Loss;
use super::limits;
use super::parts::Parts;
use super::running::RunningNode;
use super::startup::NodeStartup;
use crate::access::AccessControl;
use crate::config::{NodeConfig, Switch};
use crate::membership::ClusterChangeError;
use crate::peer::Spawner;
use crate::routing::MemberSpec;
use crate::runtime::{self, Instant};
use crate::service::{Departure, LogStatus, ReportHook};
use crate::shard::{Outcome, Reply};
use crate::storage::{Disk, Identity, IdentityError, NodeLog, ShardLogState, create_dir_durably};

/// How long a failed node stays up, so that `/readyz` and the metrics can show the reason.
const REPORT_FAILURE_FOR: Duration = Duration::from_secs(2);

pub(super) enum NodePhase {
    /// The node belongs to no cluster.
    Empty,
    /// The node has an identity and a log, and awaits its member list.
    Adopted { identity: Identity, log: Option<NodeLog>, is_new: bool },
    /// The node takes part in its cluster.
    Running(Arc<RunningNode>),
    /// The node has stopped, or is still starting.
    Stopped(Box<StoppedNode>),
}

/// The final state of a stopped node.
#[derive(Default)]
pub(super) struct StoppedNode {
    pub(super) why: String,
    /// Set if a restart does not bring the node back.
    pub(super) departure: Option<Departure>,
    pub(super) identity: Option<Identity>,
    /// The log's last status.
    pub(super) log: LogStatus,
}

impl StoppedNode {
    fn because(why: impl Into<String>) -> NodePhase {
        NodePhase::Stopped(Box::new(StoppedNode { why: why.into(), ..StoppedNode::default() }))
    }
}

/// The reason a node stopped without being asked to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopReason {
    /// A message for the operator.
    pub why: String,
    /// Whether the process should exit immediately, as when its disk hangs.
    /// [`NodeController::failed`] also reports failures after which it should exit with a delay.
    pub is_fatal: bool,
}

/// Owns a node's phase and performs its transitions. Shared by all threads.
pub struct NodeController {
    pub(super) config: NodeConfig,
    pub(super) parts: Parts,
    pub(super) main_thread: Spawner,
    pub(super) access: Arc<AccessControl>,
    pub(super) reports: ReportHook,
    pub(super) started: Instant,
    pub(super) phase: Mutex<NodePhase>,
    /// Set with the identity, and readable in every later phase.
    pub(super) homes: OnceLock<Homes>,
    /// Serialises phase changes.
    pub(super) changing: AsyncMutex<()>,
    /// Serialises [`NodeController::store`]: two writes of one file would share a temporary file.
    storing: AsyncMutex<()>,
    ended: watch::Sender<Option<StopReason>>,
    /// A failure that a restart may repair.
    failure: watch::Sender<Option<StopReason>>,
}

impl std::fmt::Debug for NodeController {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeController")
            .field("data_dir", &self.config.node.data_dir)
            .finish_non_exhaustive()
    }
}

impl NodeController {
    /// Opens a node and starts it if it belongs to a cluster. Forwarded requests run on
    /// `main_thread`. The keys of TLS, access control, webhooks and traces need a whole `Node`.
    ///
    /// # Errors
    ///
    /// [`NodeError`], whose message names the remedy. No data is changed.
    pub async fn open(
        config: NodeConfig,
        parts: Parts,
        main_thread: Spawner,
    ) -> Result<Arc<NodeController>, NodeError> {
        super::schema::check(&config, parts.disk.as_ref())?;
        let (controller, members) = NodeController::prepare(config, parts, main_thread)?;
        if let Some(members) = members {
            controller.start(members).await?;
        }
        Ok(controller)
    }

    /// Checks the directory without loading the shards. Returns the members to pass to
    /// [`NodeController::start`] if the node belongs to a cluster.
    pub(super) fn prepare(
        config: NodeConfig,
        parts: Parts,
        main_thread: Spawner,
    ) -> Result<(Arc<NodeController>, Option<Vec<MemberSpec>>), NodeError> {
        let dir = config.node.data_dir.clone();
        create_dir_durably(parts.disk.as_ref(), &dir)
            .map_err(|error| NodeError::io(dir.display().to_string(), error))?;
        adoption::undo(parts.disk.as_ref(), &dir)
            .map_err(|error| NodeError::io("rolling back an interrupted `cluster init`", error))?;
        let homes = OnceLock::new();
        let phase = match Identity::read(parts.disk.as_ref(), &dir) {
            Ok(identity) => {
                homes.get_or_init(|| identity.homes());
                NodePhase::Adopted { identity, log: None, is_new: false }
            }
            Err(IdentityError::NotInitialised) => NodePhase::Empty,
            Err(error) => return Err(error.into()),
        };
        let removed = files::REMOVAL
            .read(parts.disk.as_ref(), &dir)
            .map_err(|error| NodeError::io("the removal of this node", error))?;
        let phase = match (removed, phase) {
            (Some(why), NodePhase::Adopted { identity, .. }) => {
                crate::error!(%why, "this node takes no part in the cluster any more");
                let identity = Some(identity);
                let departure = match files::LOST_WRITES.read(parts.disk.as_ref(), &dir) {
                    Ok(None) => Some(Departure::Removed),
                    Ok(Some(())) | Err(_) => Some(Departure::LostWrites),
                };
                let end = StoppedNode { why, departure, identity, ..StoppedNode::default() };
                NodePhase::Stopped(Box::new(end))
            }
            (_, phase) => phase,
        };
        let is_member = matches!(phase, NodePhase::Empty | NodePhase::Adopted { .. });
        release_ballast_for_start(&config, &parts);
        let access = AccessControl::new(parts.clock.clone(), Arc::clone(&parts.random));
        let mark = files::ACCESS.read(parts.disk.as_ref(), &dir);
        let what = "reading the access mode (copy the file `access` from another node)";
        access.reset(mark.map_err(|error| NodeError::io(what, error))?.unwrap_or_default());
        let controller = Arc::new(NodeController {
            access,
            config,
            parts,
            main_thread,
            reports: ReportHook::default(),
            started: runtime::now(),
            phase: Mutex::new(phase),
            homes,
            changing: AsyncMutex::new(()),
            storing: AsyncMutex::new(()),
            ended: watch::Sender::new(None),
            failure: watch::Sender::new(None),
        });
        let members = files::MEMBERS
            .read(controller.disk(), controller.dir())
            .map_err(|error| NodeError::io("the members", error))?;
        let members = members.filter(|_| is_member);
        if members.is_none() {
            // An adopted node without members must have a sound, empty log.
            controller.check_log()?;
        }
        Ok((controller, members))
    }

    pub(super) fn dir(&self) -> &Path {
        &self.config.node.data_dir
    }

    pub(super) fn disk(&self) -> &dyn Disk {
        self.parts.disk.as_ref()
    }

    pub(super) fn open_log(&self, identity: &Identity) -> Result<NodeLog, NodeError> {
        let disk = Arc::clone(&self.parts.disk);
        let options = limits::log_options(&self.config);
        Ok(NodeLog::open(disk, &self.dir().join("log"), identity.log_uuid, options)?)
    }

    /// Opens the log of a node without a member list. A node that has ever voted or stored shard
    /// data has lost that list and must not be initialised again.
    fn check_log(&self) -> Result<(), NodeError> {
        let mut phase = self.phase.lock();
        if let NodePhase::Adopted { identity, log, .. } = &mut *phase
            && log.is_none()
        {
            let opened = self.open_log(identity)?;
            let names = self.disk().list(self.dir());
            let names = names.map_err(|error| NodeError::io("the data directory", error))?;
            let is_used = |shard| opened.shard(ShardId(shard)).state() != ShardLogState::default();
            let has_pages = names.iter().any(|name| name.starts_with("shard-"));
            if has_pages || (0..identity.settings.shards).any(is_used) {
                return Err(NodeError::MembersLost { dir: self.dir().to_owned() });
            }
            *log = Some(opened);
        }
        Ok(())
    }

    pub(super) fn running(&self) -> Option<Arc<RunningNode>> {
        match &*self.phase.lock() {
            NodePhase::Running(running) => Some(Arc::clone(running)),
            NodePhase::Empty | NodePhase::Adopted { .. } | NodePhase::Stopped(_) => None,
        }
    }

    pub(super) async fn start(
        self: &Arc<NodeController>,
        members: Vec<MemberSpec>,
    ) -> Result<Arc<RunningNode>, NodeError> {
        let taken =
            std::mem::replace(&mut *self.phase.lock(), StoppedNode::because("it is starting"));
        let (identity, log, is_new) = match taken {
            NodePhase::Adopted { identity, log, is_new } => (identity, log, is_new),
            NodePhase::Running(running) => {
                *self.phase.lock() = NodePhase::Running(Arc::clone(&running));
                return Ok(running);
            }
            other @ (NodePhase::Empty | NodePhase::Stopped(_)) => {
                *self.phase.lock() = other;
                return Err(NodeError::Mismatch("this node has no identity yet".to_owned()));
            }
        };
        let startup = NodeStartup { controller: self, identity, members, is_new };
        match Box::pin(startup.open(log)).await {
            Ok(running) => {
                let running = Arc::new(running);
                *self.phase.lock() = NodePhase::Running(Arc::clone(&running));
                monitor::start(self, &running);
                roster::start(self, &running);
                super::access::tasks::start(self, &running);
                supervision::start(self, &running);
                Ok(running)
            }
            Err(error) => {
                let why = error.to_string();
                *self.phase.lock() = StoppedNode::because(&why);
                self.failure.send_replace(Some(StopReason { why, is_fatal: false }));
                Err(error)
            }
        }
    }

    /// Transfers all leaderships. Requests in flight are answered; no new ones are granted here.
    pub async fn drain(&self) {
        if let Some(running) = self.running() {
            running.drain().await;
        }
    }

    /// Returns a channel that reports when the node stops without being asked to.
    pub fn ended(&self) -> watch::Receiver<Option<StopReason>> {
        self.ended.subscribe()
    }

    /// Waits until the process should exit and be started again: the log, the disk or a replica has
    /// failed. Unless the disk hangs, this returns two seconds after the failure. It never returns
    /// for an end that a restart cannot repair, such as the node's removal.
    pub async fn failed(&self) -> StopReason {
        let mut failure = self.failure.subscribe();
        let end = failure.wait_for(Option::is_some).await.ok().and_then(|end| end.clone());
        // The sender lives as long as `self`.
        let Some(end) = end else { return std::future::pending().await };
        if !end.is_fatal {
            runtime::sleep(REPORT_FAILURE_FOR).await;
        }
        StopReason { is_fatal: true, ..end }
    }

    /// Stops the node and asks the process to exit. Does nothing unless the node is running.
    pub(super) async fn fail(&self, why: String, is_fatal: bool) {
        if self.halt(why.clone(), is_fatal, None).await {
            self.failure.send_replace(Some(StopReason { why, is_fatal }));
        }
    }

    /// Stops serving because the node cannot continue safely. The process stays up and `/readyz`
    /// reports the reason. No acknowledged write is lost.
    pub(super) async fn end(&self, why: String) {
        self.halt(why, false, None).await;
    }

    /// Stops the shards. Returns whether the node was running.
    async fn halt(&self, why: String, is_fatal: bool, departure: Option<Departure>) -> bool {
        let running = {
            let mut phase = self.phase.lock();
            let NodePhase::Running(running) = &*phase else { return false };
            let running = Arc::clone(running);
            monitor::fence_shards(&running);
            *phase = NodePhase::Stopped(Box::new(StoppedNode {
                why: why.clone(),
                departure,
                identity: Some(running.identity.clone()),
                log: log_status(&running),
            }));
            running
        };
        crate::error!(%why, "this node takes no part in the cluster any more");
        running.stop_shards().await;
        // The log stays open until the process exits: closing a failed log would only repeat its
        // error.
        self.ended.send_replace(Some(StopReason { why, is_fatal }));
        true
    }

    /// Records the node's removal durably and stops it.
    pub(super) async fn leave_cluster(&self, why: String) {
        if let Err(error) = self.store(files::REMOVAL, why.clone()).await {
            crate::error!(%error, "the removal could not be stored");
        }
        self.halt(why, false, Some(Departure::Removed)).await;
    }

    /// Stops a node that has lost writes that it acknowledged, and keeps it from starting again.
    pub(super) async fn bar(&self, loss: Loss) {
        let Some(running) = self.running() else { return };
        // It must not vote while it waits for its disk.
        running.stopping.store(true, Ordering::Release);
        monitor::fence_shards(&running);
        running.listener.close();
        let why = loss.message(running.identity.node);
        drop(running);
        let storing = async {
            self.store(files::REMOVAL, why.clone()).await?;
            self.store(files::LOST_WRITES, ()).await
        };
        if let Err(error) = storing.await {
            crate::error!(%error, "the lost writes are not on record: do not restart this node");
        }
        self.halt(why, false, Some(Departure::LostWrites)).await;
    }

    /// Stops a node whose files are no longer at their paths. The process stays up.
    pub(super) async fn stop_for_lost_files(&self, why: String) {
        self.halt(why, false, Some(Departure::LostFiles)).await;
    }

    /// Returns why the node has left its cluster, if it has.
    pub(super) fn departure(&self) -> Option<Departure> {
        let NodePhase::Stopped(end) = &*self.phase.lock() else { return None };
        end.departure
    }

    /// Replaces a file of a running node. The main thread must not wait for the disk, because it
    /// serves peers and runs the health watch that notices a hung disk.
    pub(super) async fn store<T>(&self, file: RecordFile<T>, value: T) -> std::io::Result<()>
    where
        T: Serialize + DeserializeOwned + Send + 'static,
    {
        let _one = self.storing.lock().await;
        let disk = Arc::clone(&self.parts.disk);
        let dir = self.dir().to_owned();
        runtime::blocking(move || file.write(disk.as_ref(), &dir, &value)).await?
    }

    /// Raises the version in the directory's file, by which the next start judges the data.
    pub(super) async fn record_schema(&self, schema: SchemaVersion) {
        let stored = files::read_schema(self.disk(), self.dir());
        if stored.unwrap_or_default() < schema
            && let Err(error) = self.store(files::SCHEMA, schema).await
        {
            crate::error!(%error, active = %schema, "the schema version could not be stored");
        }
    }

    /// Stores the first member list, before the node runs.
    pub(super) fn save_members(&self, members: &[MemberSpec]) -> std::io::Result<()> {
        files::MEMBERS.write(self.disk(), self.dir(), &members.to_vec())
    }

    /// Stops the shards and closes the log.
    pub async fn stop(&self) {
        let _one = self.changing.lock().await;
        let phase =
            std::mem::replace(&mut *self.phase.lock(), StoppedNode::because("it was shut down"));
        match phase {
            NodePhase::Running(running) => {
                if self.config.node.migrate == Switch::On {
                    // The roster watch may not have seen the end of the migration yet.
                    self.record_schema(running.service.coordinator.local_schema().0).await;
                }
                // Requests in flight hold references until their deadlines at the latest.
                if let Some(running) = into_exclusive(running).await {
                    running.stop().await;
                }
            }
            NodePhase::Adopted { log: Some(log), .. } => {
                if let Err(error) = log.close().await {
                    crate::error!(%error, "the log did not close cleanly");
                }
            }
            NodePhase::Adopted { log: None, .. } | NodePhase::Empty | NodePhase::Stopped(_) => {}
        }
    }

    /// Changes a shard's ledger outside the log, to test divergence handling.
    pub fn corrupt_for_test(
        &self,
        shard: usize,
        change: impl FnOnce(&mut holdfast_ledger::Ledger),
    ) {
        if let Some(running) = self.running() {
            running.shards[shard].replica().corrupt_for_test(change);
        }
    }

    /// Returns the running components, or the refusal of a change.
    pub(super) fn require_running(&self) -> Result<Arc<RunningNode>, ClusterChangeError> {
        self.running().ok_or_else(|| ClusterChangeError::Unavailable(self.unavailable_reason()))
    }

    pub(super) fn not_serving(&self) -> Reply {
        let message = self.unavailable_reason();
        Reply { outcome: Outcome::NotServing(message), commit: None, leader: None }
    }

    fn unavailable_reason(&self) -> String {
        match &*self.phase.lock() {
            NodePhase::Empty | NodePhase::Adopted { .. } => format!(
                "this node belongs to no cluster yet: there is nothing in {}. `holdfast cluster \
                 init` makes a new cluster; a node whose directory was wiped comes back \
                 with `holdfast node replace ID` on another node",
                self.dir().display()
            ),
            NodePhase::Running(_) => "the node has just started: try again".to_owned(),
            NodePhase::Stopped(end) => {
                format!("this node takes no part: {}. Ask another node of its cluster", end.why)
            }
        }
    }
}

/// Waits up to two seconds for all other references to be dropped.
async fn into_exclusive(mut running: Arc<RunningNode>) -> Option<RunningNode> {
    const TRIES: u32 = 400;
    const PAUSE: Duration = Duration::from_millis(5);
    for _ in 0..TRIES {
        match Arc::try_unwrap(running) {
            Ok(alone) => return Some(alone),
            Err(shared) => running = shared,
        }
        runtime::sleep(PAUSE).await;
    }
    crate::error!("requests are still in flight: the node stops without waiting for them");
    None
}
