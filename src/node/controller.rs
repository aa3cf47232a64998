//! The node's desk: it answers for whatever the node is now, empty, adopted or running.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, watch};

use super::NodeError;
use super::cluster::join;
use super::cluster::roster;
use super::files::adoption;
use super::files::members;
use super::files::schema;
use super::health::full_disk::{floor_bytes, log_status, release_ballast_for_start};
use super::health::monitor::{self, HealthLimits};
use super::health::supervision;
use super::parts::Parts;
use super::running::{NodeStartup, Running, log_options};
use crate::config::Config;
use crate::ledger::{SchemaVersion, ShardId};
use crate::membership::OrderError;
use crate::peer::Spawner;
use crate::routing::{MemberSpec, uuid_bytes, uuid_hex};
use crate::runtime::{self, Instant};
use crate::service::{Adopt, Adopted, LogStatus};
use crate::shard::{Outcome, Reply};
use crate::storage::{Disk, Identity, IdentityError, NodeLog, ShardLogState, create_dir_durably};

/// How long a failed node stays up, so that `/readyz` and the metrics can show the reason.
const REPORT_FAILURE_FOR: Duration = Duration::from_secs(2);

/// What the node is now.
pub(super) enum NodePhase {
    /// It belongs to no cluster.
    Empty,
    /// It has an identity and a log, and waits for its members.
    Adopted { identity: Identity, log: Option<NodeLog>, is_new: bool },
    /// It takes part.
    Running(Arc<Running>),
    /// It takes no part any more.
    Stopped(Box<Stopped>),
}

/// A part that has ended.
#[derive(Default)]
pub(super) struct Stopped {
    pub(super) why: String,
    /// Whether it belongs to the cluster no more: also after a restart.
    pub(super) removed: bool,
    pub(super) identity: Option<Identity>,
    /// The log as it was at the end.
    pub(super) log: LogStatus,
}

impl Stopped {
    fn because(why: impl Into<String>) -> NodePhase {
        NodePhase::Stopped(Box::new(Stopped { why: why.into(), ..Stopped::default() }))
    }
}

/// Why a node's part in the cluster ended by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopReason {
    /// In words.
    pub why: String,
    /// The process can do nothing any more and should end at once, as when its disk hangs.
    /// [`NodeController::failed`] also reports the failures after which it should end a moment later.
    pub is_fatal: bool,
}

/// A node's desk. One for all threads.
pub struct NodeController {
    pub(super) config: Config,
    pub(super) parts: Parts,
    pub(super) front: Spawner,
    pub(super) started: Instant,
    pub(super) phase: Mutex<NodePhase>,
    /// One change of phase at a time.
    pub(super) changing: AsyncMutex<()>,
    ended: watch::Sender<Option<StopReason>>,
    /// An end that a restart may mend.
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
    /// Opens the desk of a node: starts its part in the cluster when it has one. Forwarded
    /// questions are answered on `front`.
    ///
    /// # Errors
    ///
    /// [`NodeError`]; nothing was changed, and the words say what mends it.
    pub async fn open(
        config: Config,
        parts: Parts,
        front: Spawner,
    ) -> Result<Arc<NodeController>, NodeError> {
        let (controller, members) = NodeController::prepare(config, parts, front)?;
        if let Some(members) = members {
            controller.start(members).await?;
        }
        Ok(controller)
    }

    /// Checks the directory without loading the shards. Returns the members to pass to
    /// [`NodeController::start`] if the node belongs to a cluster.
    pub(super) fn prepare(
        config: Config,
        parts: Parts,
        front: Spawner,
    ) -> Result<(Arc<NodeController>, Option<Vec<MemberSpec>>), NodeError> {
        let dir = config.node.data_dir.clone();
        create_dir_durably(parts.disk.as_ref(), &dir)
            .map_err(|error| NodeError::io(dir.display().to_string(), error))?;
        adoption::undo(parts.disk.as_ref(), &dir)
            .map_err(|error| NodeError::io("undoing a `cluster init` cut short", error))?;
        let phase = match Identity::read(parts.disk.as_ref(), &dir) {
            Ok(identity) => NodePhase::Adopted { identity, log: None, is_new: false },
            Err(IdentityError::NotInitialised) => NodePhase::Empty,
            Err(error) => return Err(error.into()),
        };
        let active = schema::read(parts.disk.as_ref(), &dir)
            .map_err(|error| NodeError::io("the schema version of this directory", error))?;
        let reads = schema::reads(&config);
        if !reads.has(active) {
            return Err(NodeError::Schema { active, reads });
        }
        let removed = roster::read_removal(parts.disk.as_ref(), &dir)
            .map_err(|error| NodeError::io("the removal of this node", error))?;
        let phase = match (removed, phase) {
            (Some(why), NodePhase::Adopted { identity, .. }) => {
                tracing::error!(%why, "this node takes no part in the cluster any more");
                let identity = Some(identity);
                let end = Stopped { why, removed: true, identity, ..Stopped::default() };
                NodePhase::Stopped(Box::new(end))
            }
            (_, phase) => phase,
        };
        let is_member = matches!(phase, NodePhase::Empty | NodePhase::Adopted { .. });
        release_ballast_for_start(&config, &parts);
        let controller = Arc::new(NodeController {
            config,
            parts,
            front,
            started: runtime::now(),
            phase: Mutex::new(phase),
            changing: AsyncMutex::new(()),
            ended: watch::Sender::new(None),
            failure: watch::Sender::new(None),
        });
        let members = members::read(controller.parts.disk.as_ref(), &controller.dir())
            .map_err(|error| NodeError::io("the members", error))?;
        let members = members.filter(|_| is_member);
        if members.is_none() {
            // Adopted and not begun: the log must be sound all the same, and empty.
            controller.check_log()?;
        }
        Ok((controller, members))
    }

    pub(super) fn dir(&self) -> PathBuf {
        self.config.node.data_dir.clone()
    }

    /// Opens the log of a node without members. One that has begun had some: it must not be taken
    /// for a new one, and founded again.
    fn check_log(&self) -> Result<(), NodeError> {
        let mut phase = self.phase.lock();
        if let NodePhase::Adopted { identity, log, .. } = &mut *phase
            && log.is_none()
        {
            let disk = Arc::clone(&self.parts.disk);
            let options = log_options(&self.config);
            let opened = NodeLog::open(disk, &self.dir().join("log"), identity.log_uuid, options)?;
            if has_participated(self.parts.disk.as_ref(), &self.dir(), identity, &opened)? {
                return Err(NodeError::MembersLost { dir: self.dir() });
            }
            *log = Some(opened);
        }
        Ok(())
    }

    /// Returns the node's part in the cluster, when it has one.
    pub(super) fn running(&self) -> Option<Arc<Running>> {
        match &*self.phase.lock() {
            NodePhase::Running(running) => Some(Arc::clone(running)),
            NodePhase::Empty | NodePhase::Adopted { .. } | NodePhase::Stopped(_) => None,
        }
    }

    pub(super) async fn start(
        self: &Arc<NodeController>,
        members: Vec<MemberSpec>,
    ) -> Result<Arc<Running>, NodeError> {
        let taken = {
            let mut phase = self.phase.lock();
            std::mem::replace(&mut *phase, Stopped::because("it is starting"))
        };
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
        let startup = NodeStartup {
            config: self.config.clone(),
            parts: self.parts.clone(),
            identity: identity.clone(),
            members,
            is_new,
            log,
            front: Arc::clone(&self.front),
        };
        match startup.open().await {
            Ok(running) => {
                let running = Arc::new(running);
                *self.phase.lock() = NodePhase::Running(Arc::clone(&running));
                monitor::start(self, &running, self.health_limits());
                roster::start(self, &running);
                supervision::start(self, &running);
                Ok(running)
            }
            Err(error) => {
                *self.phase.lock() = Stopped::because(error.to_string());
                self.failure
                    .send_replace(Some(StopReason { why: error.to_string(), is_fatal: false }));
                Err(error)
            }
        }
    }

    /// Hands leaderships over. What is under way is answered; nothing new is granted here.
    pub async fn drain(&self) {
        if let Some(running) = self.running() {
            running.drain().await;
        }
    }

    fn health_limits(&self) -> HealthLimits {
        let log = &self.config.log;
        HealthLimits {
            hung: Duration::from_millis(log.hung_ms),
            dead: Duration::from_millis(log.dead_ms),
            floor_bytes: floor_bytes(&self.config),
            ballast_bytes: log.ballast_bytes,
            lease: Duration::from_millis(self.config.raft.lease_ms()),
        }
    }

    /// Lets the caller wait until the node's part ends by itself.
    pub fn ended(&self) -> watch::Receiver<Option<StopReason>> {
        self.ended.subscribe()
    }

    /// Waits until the process should exit and be started again: the log, the disk or a replica has
    /// failed. Unless the disk hangs, this returns two seconds after the failure. It never returns
    /// for an end that a restart cannot mend, such as the node's removal.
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

    /// Ends the node's part and asks the process to exit. Does nothing if the part has ended.
    pub(super) async fn fail(&self, why: String, is_fatal: bool) {
        if self.halt(why.clone(), is_fatal, false).await {
            self.failure.send_replace(Some(StopReason { why, is_fatal }));
        }
    }

    /// Ends the node's part, since it cannot keep its promises: nothing is answered any more, and
    /// `/readyz` says why. Nothing that was acknowledged is lost by it.
    pub(super) async fn end(&self, why: String, is_fatal: bool) {
        self.halt(why, is_fatal, false).await;
    }

    /// Returns whether the part was running.
    async fn halt(&self, why: String, is_fatal: bool, removed: bool) -> bool {
        let running = {
            let mut phase = self.phase.lock();
            let NodePhase::Running(running) = &*phase else { return false };
            let running = Arc::clone(running);
            monitor::bar_all(&running);
            *phase = NodePhase::Stopped(Box::new(Stopped {
                why: why.clone(),
                removed,
                identity: Some(running.identity.clone()),
                log: log_status(&running),
            }));
            running
        };
        tracing::error!(%why, "this node takes no part in the cluster any more");
        running.stop_shards().await;
        // The log stays as it is until the process ends: closing a log that failed says nothing
        // new.
        self.ended.send_replace(Some(StopReason { why, is_fatal }));
        true
    }

    /// Ends the node's part because it belongs to the cluster no more: also after a restart.
    pub(super) async fn leave_cluster(&self, why: String) {
        if let Err(error) = roster::write_removal(self.parts.disk.as_ref(), &self.dir(), &why) {
            tracing::error!(%error, "the removal could not be written down");
        }
        self.halt(why, false, true).await;
    }

    /// Keeps the schema version for the next start.
    pub(super) fn save_schema(&self, active: SchemaVersion) {
        if let Err(error) = schema::write(self.parts.disk.as_ref(), &self.dir(), active) {
            tracing::error!(%error, %active, "the schema version could not be written down");
        }
    }

    /// Keeps the members for the next start.
    pub(super) fn save_members(&self, members: &[MemberSpec]) -> std::io::Result<()> {
        members::write(self.parts.disk.as_ref(), &self.dir(), members)
    }

    /// Stops the node's part in the cluster.
    pub async fn stop(&self) {
        let _one = self.changing.lock().await;
        let phase = {
            let mut phase = self.phase.lock();
            std::mem::replace(&mut *phase, Stopped::because("it was told to stop"))
        };
        match phase {
            NodePhase::Running(running) => {
                // Requests under way hold the node's part for a moment; they end by their
                // deadlines.
                if let Some(running) = into_exclusive(running).await {
                    running.stop().await;
                }
            }
            NodePhase::Adopted { log: Some(log), .. } => {
                if let Err(error) = log.close().await {
                    tracing::error!(%error, "the log did not close in order");
                }
            }
            NodePhase::Adopted { log: None, .. } | NodePhase::Empty | NodePhase::Stopped(_) => {}
        }
    }

    pub(super) async fn adopt(&self, offer: Adopt) -> Result<Adopted, String> {
        let _one = self.changing.lock().await;
        let cluster_id = uuid_bytes(&offer.cluster_id)
            .ok_or("cluster_id must be 32 lower-case hexadecimal digits")?;
        if offer.node.0 == 0 {
            return Err("node ids begin at 1".to_owned());
        }
        let known = match &*self.phase.lock() {
            NodePhase::Empty => None,
            NodePhase::Adopted { identity, .. } => Some(identity.clone()),
            NodePhase::Running(running) => Some(running.identity.clone()),
            NodePhase::Stopped(end) => return Err(format!("this node takes no part: {}", end.why)),
        };
        if let Some(identity) = known {
            let same = identity.cluster_id == cluster_id
                && identity.node == offer.node
                && identity.settings == offer.settings;
            return if same {
                Ok(self.adopted(&identity))
            } else {
                Err(format!(
                    "this node is node {} of cluster {} already",
                    identity.node,
                    uuid_hex(&identity.cluster_id)
                ))
            };
        }
        if join::is_in_progress(self.parts.disk.as_ref(), &self.dir()) {
            let message = "this machine was started with --join: the cluster that lets it in says \
                         which node it is. To make it a node of a new cluster, stop it, empty its \
                         data directory, and start it without --join";
            return Err(message.to_owned());
        }
        self.create_identity(cluster_id, offer, (self.parts.random)())
    }

    pub(super) fn create_identity(
        &self,
        cluster_id: [u8; 16],
        offer: Adopt,
        log_uuid: [u8; 16],
    ) -> Result<Adopted, String> {
        let (disk, dir) = (Arc::clone(&self.parts.disk), self.dir());
        let identity = Identity {
            cluster_id,
            node: offer.node,
            log_uuid,
            settings: offer.settings,
            region: self.config.node.region.clone(),
            created_at: self.parts.clock.now(),
        };
        let kept = |error: std::io::Error| format!("the identity cannot be kept: {error}");
        adoption::begin(disk.as_ref(), &dir).map_err(kept)?;
        // The log first: an identity never lists a log that was not there.
        let options = log_options(&self.config);
        let log = NodeLog::create(Arc::clone(&disk), &dir.join("log"), identity.log_uuid, options)
            .map_err(|error| error.to_string())?;
        identity.create(disk.as_ref(), &dir).map_err(|error| error.to_string())?;
        adoption::end(disk.as_ref(), &dir).map_err(kept)?;
        let adopted = self.adopted(&identity);
        *self.phase.lock() = NodePhase::Adopted { identity, log: Some(log), is_new: true };
        Ok(adopted)
    }

    fn adopted(&self, identity: &Identity) -> Adopted {
        Adopted {
            log_uuid: uuid_hex(&identity.log_uuid),
            peer_addr: self.config.peer.advertised(),
            http_addr: self.config.http.advertised(),
            region: identity.region.clone(),
        }
    }

    pub(super) async fn initialize(
        self: &Arc<NodeController>,
        mut members: Vec<MemberSpec>,
    ) -> Result<(), String> {
        let _one = self.changing.lock().await;
        members.sort();
        members.dedup_by_key(|member| member.node);
        let identity = match &*self.phase.lock() {
            NodePhase::Adopted { identity, .. } => identity.clone(),
            NodePhase::Running(running) => running.identity.clone(),
            NodePhase::Empty => {
                return Err("this node was not adopted: ask /admin/v1/adopt".to_owned());
            }
            NodePhase::Stopped(end) => return Err(format!("this node takes no part: {}", end.why)),
        };
        let own = uuid_hex(&identity.log_uuid);
        if !members.iter().any(|member| member.node == identity.node && member.log_uuid == own) {
            return Err(format!("node {} with log {own} is not among the members", identity.node));
        }
        if let Some(wrong) = members.iter().find(|one| uuid_bytes(&one.log_uuid).is_none()) {
            return Err(format!("node {}: log_uuid is 32 hexadecimal digits", wrong.node));
        }
        if let Some(running) = self.running() {
            return if running.service.router.members() == members {
                running.found(&members).await
            } else {
                Err("this node runs with other members".to_owned())
            };
        }
        members::write(self.parts.disk.as_ref(), &self.dir(), &members)
            .map_err(|error| format!("the members cannot be kept: {error}"))?;
        let running = self.start(members.clone()).await.map_err(|error| error.to_string())?;
        running.found(&members).await
    }

    /// Changes a shard's ledger in memory as no entry does. For tests of what follows.
    #[doc(hidden)]
    pub fn corrupt_for_test(&self, shard: usize, change: impl FnOnce(&mut crate::ledger::Ledger)) {
        if let Some(running) = self.running() {
            running.shards[shard].replica().corrupt_for_test(change);
        }
    }

    pub(super) fn unavailable(&self) -> OrderError {
        OrderError::Unavailable(self.unavailable_reason())
    }

    pub(super) fn not_serving(&self) -> Reply {
        let message = self.unavailable_reason();
        Reply { outcome: Outcome::NotServing(message), commit: None, leader: None }
    }

    fn unavailable_reason(&self) -> String {
        match &*self.phase.lock() {
            NodePhase::Empty | NodePhase::Adopted { .. } => {
                let dir = self.dir();
                format!(
                    "this node belongs to no cluster yet: there is nothing in {}. `holdfast \
                     cluster init` makes a new cluster; a node whose directory was wiped comes \
                     back with `holdfast node replace ID` on another node",
                    dir.display()
                )
            }
            NodePhase::Running(_) => "the node has just started: try again".to_owned(),
            NodePhase::Stopped(end) => {
                format!("this node takes no part: {}. Ask another node of its cluster", end.why)
            }
        }
    }
}

/// Tells whether a node has taken part in its cluster: it has voted, or kept something.
fn has_participated(
    disk: &dyn Disk,
    dir: &Path,
    identity: &Identity,
    log: &NodeLog,
) -> Result<bool, NodeError> {
    let names = disk.list(dir).map_err(|error| NodeError::io("the data directory", error))?;
    if names.iter().any(|name| name.starts_with("shard-")) {
        return Ok(true);
    }
    let mut shards = (0..identity.settings.shards).map(ShardId);
    Ok(shards.any(|shard| log.shard(shard).state() != ShardLogState::default()))
}

/// Waits, for a bounded time, until nobody else holds the node's part.
async fn into_exclusive(mut running: Arc<Running>) -> Option<Running> {
    const TRIES: u32 = 400;
    const PAUSE: std::time::Duration = std::time::Duration::from_millis(5);
    for _ in 0..TRIES {
        match Arc::try_unwrap(running) {
            Ok(alone) => return Some(alone),
            Err(shared) => running = shared,
        }
        runtime::sleep(PAUSE).await;
    }
    tracing::error!("requests are still under way: the node stops without waiting for them");
    None
}
