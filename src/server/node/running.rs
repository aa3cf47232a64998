//! The components of a running node, and its control over elections and shutdown.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{NodeId, UnixMs};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::controller::NodeController;
use super::health::clocks::Clocks;
use super::health::witness::Witness;
use crate::backup::BackupSource;
use crate::feed::EventFeed;
use crate::peer::{Listener, Network, Spawner};
use crate::raft::{Group, Member, PeerDirectory};
use crate::routing::{LeaderPreference, MemberSpec, uuid_bytes};
use crate::runtime;
use crate::service::{Abstention, Service};
use crate::shard::leadership::{Fitness, HandoverCause, successors};
use crate::shard::{FenceCause, ShardHandle};
use crate::storage::{Ballast, Identity, NodeLog, PageWorker};

/// The log, shards and peer listener of a running node.
pub(crate) struct RunningNode {
    pub(super) identity: Identity,
    pub(super) service: Arc<Service>,
    pub(super) feed: Arc<EventFeed>,
    pub(super) backups: Arc<BackupSource>,
    pub(super) shards: Vec<ShardHandle>,
    pub(super) log: NodeLog,
    pub(super) clocks: Arc<Clocks>,
    pub(super) fitness: Fitness,
    pub(super) witness: Arc<Witness>,
    pub(super) ballast: Arc<Ballast>,
    pub(super) page_worker: PageWorker,
    /// Whether the disk is full and placements are shed.
    pub(super) disk_full: AtomicBool,
    /// The last reading. `None` if the file system has no fixed number of inodes.
    pub(super) free_inodes: Mutex<Option<u64>>,
    pub(super) ballast_released: AtomicBool,
    pub(super) upgradable_since: Option<UnixMs>,
    /// The node's previous peer address, at which no duplicate responded during startup.
    pub(super) vacated_addr: Option<String>,
    /// The reason this node does not stand for election, if any.
    pub(super) abstains: Mutex<Option<Abstention>>,
    /// The reason the roster bars this node from leading, if any.
    pub(super) drained: Mutex<Option<Abstention>>,
    /// The peers that may connect.
    pub(super) directory: PeerDirectory,
    /// Whether the node is shutting down and will not stand for election again.
    pub(super) stopping: AtomicBool,
    pub(super) network: Network,
    pub(super) main_thread: Spawner,
    pub(super) listener: Listener,
    pub(super) spawners: Vec<Spawner>,
    pub(super) stop: watch::Sender<bool>,
}

/// Time allowed for stopping one shard or closing the log.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs a future on `spawner` and awaits its result.
pub(crate) async fn run_on<T: Send + 'static>(
    spawner: &Spawner,
    work: impl Future<Output = T> + Send + 'static,
) -> std::io::Result<T> {
    let (done, outcome) = oneshot::channel();
    spawner(Box::pin(async move {
        done.send(work.await).ok();
    }));
    outcome.await.map_err(|_| std::io::Error::other("the shard's thread has stopped"))
}

/// Calls `visit` once in each `interval` while the node runs, and ends when the node is dropped.
/// It holds no reference between two calls, so it does not delay a shutdown.
pub(crate) async fn visit_while_running(
    controller: Weak<NodeController>,
    interval: Duration,
    mut visit: impl FnMut(&RunningNode),
) {
    while let Some(running) = controller.upgrade().map(|controller| controller.running()) {
        if let Some(running) = running {
            visit(&running);
        }
        runtime::tick(interval).await;
    }
}

/// Reads a member's record from its wire form.
pub(crate) fn member_of(spec: &MemberSpec) -> Option<(NodeId, Member)> {
    let log_uuid = uuid_bytes(&spec.log_uuid)?;
    let member = Member {
        log_uuid,
        peer_addr: spec.peer_addr.clone(),
        http_addr: spec.http_addr.clone(),
        region: spec.region.clone(),
    };
    Some((spec.node, member))
}

impl RunningNode {
    /// Initialises the shards whose preferred leader is this node. Idempotent.
    pub(super) async fn found(&self, members: &[MemberSpec]) -> Result<(), String> {
        let voters: BTreeMap<NodeId, Member> = members.iter().filter_map(member_of).collect_tree();
        let preference = LeaderPreference::of(members.iter().map(|member| member.node));
        for (shard, spawner) in self.shards.iter().zip(&self.spawners) {
            if preference.preferred(shard.shard()).unwrap_or_default() == self.identity.node {
                let group = shard.group().clone();
                let voters = voters.clone();
                let founded = run_on(spawner, async move { group.found(voters).await });
                founded.await.map_err(|error| error.to_string())??;
            }
        }
        Ok(())
    }

    /// Keeps this node from standing for election for `reason`, or lifts that with `None`.
    pub(super) fn abstain(&self, reason: Option<Abstention>) {
        let stopping = || Abstention::Unfit("it is stopping".to_owned());
        let reason = if self.stopping.load(Ordering::Acquire) { Some(stopping()) } else { reason };
        let mut abstains = self.abstains.lock();
        if *abstains == reason {
            return;
        }
        match reason.as_ref().map(Abstention::message) {
            Some(why) if self.stopping.load(Ordering::Acquire) => {
                crate::debug!(%why, "no election")
            }
            Some(why) => crate::warn!(%why, "this node does not stand for election"),
            None => crate::warn!("this node stands for election again"),
        }
        for shard in &self.shards {
            shard.stand(FenceCause::Node, reason.is_none());
        }
        *abstains = reason;
        drop(abstains);
        self.publish_electability();
    }

    /// Sets whether an abstaining node stands for one shard anyway. It still reports itself as
    /// unelectable, so leadership moves on to any other eligible node.
    pub(super) fn stand_as_last_resort(&self, shard: &ShardHandle, stands: bool) {
        let abstains = self.abstains.lock();
        if abstains.is_some() && !self.stopping.load(Ordering::Acquire) {
            shard.stand(FenceCause::Node, stands);
        }
    }

    /// Publishes whether this node accepts leadership transfers. A node with a full disk declines
    /// them, but still stands for election in case no other node can.
    pub(super) fn publish_electability(&self) {
        let stands = self.abstains.lock().is_none() && !self.disk_full.load(Ordering::Relaxed);
        self.clocks.set_electable(stands);
    }

    /// Stops standing for election permanently and transfers all leaderships.
    pub(super) async fn drain(&self) {
        self.stopping.store(true, Ordering::Release);
        self.feed.close();
        self.abstain(None);
        let own = self.identity.node;
        let router = &self.service.router;
        if router.others().is_empty() {
            return;
        }
        let handovers = self.shards.iter().map(|shard| async move {
            let successors = successors(&shard.situation(own, router.preferred(shard.shard())));
            if let Err(why) = shard.give_way(HandoverCause::Stopping, &successors).await {
                // Expected on the last node of a cluster that is shutting down.
                crate::info!(shard = %shard.shard(), %why, "leadership was not handed over");
            }
        });
        futures_util::future::join_all(handovers).await;
    }

    /// Stops every shard, stores the evidence and closes the log.
    pub(super) async fn stop(self) {
        self.stop_shards().await;
        let storing = runtime::timeout(STOP_TIMEOUT, self.witness.store());
        let (_, closed) = tokio::join!(storing, runtime::timeout(STOP_TIMEOUT, self.log.close()));
        match closed {
            Ok(Ok(())) => {}
            Ok(Err(error)) => crate::error!(%error, "the log did not close cleanly"),
            Err(_) => crate::error!("the log did not close in time: its disk hangs"),
        }
    }

    /// Stops all shards concurrently, with a timeout in case the disk hangs.
    pub(super) async fn stop_shards(&self) {
        self.stop.send_replace(true);
        self.feed.close();
        self.listener.close();
        let ends = self.shards.iter().zip(&self.spawners).map(|(shard, spawner)| async move {
            let group: Group = shard.group().clone();
            let ended = run_on(spawner, async move { group.shutdown().await });
            match runtime::timeout(STOP_TIMEOUT, ended).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    crate::warn!(shard = %shard.shard(), %error, "a shard did not stop cleanly");
                }
                Err(_) => crate::warn!(shard = %shard.shard(), "a shard did not stop in time"),
            }
        });
        futures_util::future::join_all(ends).await;
    }
}
