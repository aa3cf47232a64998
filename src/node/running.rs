//! A node that belongs to a cluster: its log, its shards, its peers.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::health::clocks::Clocks;
use crate::collect::CollectTree;
use crate::ledger::{NodeId, ShardId};
use crate::peer::{Listener, Network, Spawner};
use crate::raft::{Group, Member, PeerDirectory};
use crate::routing::{LeaderPreference, MemberSpec, uuid_bytes};
use crate::runtime;
use crate::service::Service;
use crate::shard::{FenceCause, ShardHandle};
use crate::storage::{Ballast, Identity, NodeLog, PageWorker};

/// A node's part in its cluster.
pub(crate) struct RunningNode {
    pub(super) identity: Identity,
    pub(super) service: Arc<Service>,
    pub(super) shards: Vec<ShardHandle>,
    pub(super) log: NodeLog,
    pub(super) clocks: Arc<Clocks>,
    pub(super) ballast: Arc<Ballast>,
    pub(super) page_worker: PageWorker,
    /// The disk is full: new places are shed.
    pub(super) disk_full: AtomicBool,
    /// The ballast was given up and is not back.
    pub(super) ballast_released: AtomicBool,
    /// Where the cluster had it at its start, and where nobody answers as this node.
    pub(super) vacated_addr: Option<String>,
    /// Why this node does not stand for election, when it does not.
    pub(super) abstains: Mutex<Option<String>>,
    /// Why the roster gives it nothing to lead, when it does not.
    pub(super) drained: Mutex<Option<String>>,
    /// Whom it lets in.
    pub(super) directory: PeerDirectory,
    /// It stops: it does not stand again.
    pub(super) stopping: AtomicBool,
    pub(super) network: Network,
    pub(super) front: Spawner,
    pub(super) listener: Listener,
    pub(super) spawners: Vec<Spawner>,
    pub(super) stop: watch::Sender<bool>,
}

/// How long the end of one shard, or of the log, may take when the node stops.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs a future where a shard lives and waits for what it returns.
pub(crate) async fn run_on<T: Send + 'static>(
    spawner: &Spawner,
    work: impl Future<Output = T> + Send + 'static,
) -> std::io::Result<T> {
    let (done, outcome) = oneshot::channel();
    spawner(Box::pin(async move {
        done.send(work.await).ok();
    }));
    outcome.await.map_err(|_| std::io::Error::other("the shard's thread has gone"))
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

/// Names the node that leads a shard when all is well.
pub(crate) fn preferred(members: &[MemberSpec], shard: ShardId) -> NodeId {
    LeaderPreference::of(members.iter().map(|member| member.node))
        .preferred(shard)
        .unwrap_or_default()
}

impl RunningNode {
    /// Founds the shards whose preferred node this is. Founding them again changes nothing.
    pub(super) async fn found(&self, members: &[MemberSpec]) -> Result<(), String> {
        let voters: BTreeMap<NodeId, Member> = members.iter().filter_map(member_of).collect_tree();
        for shard in &self.shards {
            if preferred(members, shard.shard()) == self.identity.node {
                let (group, voters) = (shard.group().clone(), voters.clone());
                let spawner = &self.spawners[usize::from(shard.shard().0)];
                let founded = run_on(spawner, async move { group.found(voters).await });
                founded.await.map_err(|error| error.to_string())??;
            }
        }
        Ok(())
    }

    /// Keeps this node from standing for election for this reason, or lets it stand again.
    pub(super) fn abstain(&self, reason: Option<String>) {
        let stopping = || "it is stopping".to_owned();
        let reason = if self.stopping.load(Ordering::Acquire) { Some(stopping()) } else { reason };
        let mut abstains = self.abstains.lock();
        if *abstains == reason {
            return;
        }
        match &reason {
            Some(why) if self.stopping.load(Ordering::Acquire) => {
                tracing::debug!(%why, "no election")
            }
            Some(why) => tracing::warn!(%why, "this node does not stand for election"),
            None => tracing::warn!("this node stands for election again"),
        }
        for shard in &self.shards {
            shard.stand(FenceCause::Node, reason.is_none());
        }
        *abstains = reason;
        drop(abstains);
        self.publish_electability();
    }

    /// Lets this node stand for one shard although it abstains, or not any more. What it tells
    /// the others stays: leadership is handed to whoever else can have it.
    pub(super) fn stand_as_last_resort(&self, shard: &ShardHandle, stands: bool) {
        let abstains = self.abstains.lock();
        if abstains.is_some() && !self.stopping.load(Ordering::Acquire) {
            shard.stand(FenceCause::Node, stands);
        }
    }

    /// Tells the others whether leadership may be handed to this node. One whose disk is full
    /// stands for election, since perhaps nobody else can, but others are better.
    pub(super) fn publish_electability(&self) {
        let stands = self.abstains.lock().is_none() && !self.disk_full.load(Ordering::Relaxed);
        self.clocks.set_electable(stands);
    }

    /// Tells whether some shard has no leader that this node hears.
    pub(super) fn is_leaderless(&self) -> bool {
        self.shards.iter().any(ShardHandle::is_leaderless)
    }

    /// Hands every leadership over for good, as far as there is somebody to take it.
    pub(super) async fn drain(&self) {
        self.stopping.store(true, Ordering::Release);
        self.abstain(None);
        self.transfer_leaderships().await;
    }

    /// Hands every leadership over, as far as there is somebody to take it.
    pub(super) async fn transfer_leaderships(&self) {
        let own = self.identity.node;
        if self.service.router.members().iter().all(|member| member.node == own) {
            return;
        }
        let handovers = self.shards.iter().map(|shard| async move {
            let preferred = self.service.router.preferred(shard.shard());
            match shard.hand_over_rather(own, preferred).await {
                Ok(()) => {}
                // The last of a cluster that stops has nobody left.
                Err(why) if self.stopping.load(Ordering::Acquire) => {
                    tracing::info!(shard = %shard.shard(), %why, "leadership was not handed over");
                }
                Err(why) => {
                    tracing::warn!(shard = %shard.shard(), %why, "leadership was not handed over");
                }
            }
        });
        futures_util::future::join_all(handovers).await;
    }

    /// Stops every shard and closes the log.
    pub(super) async fn stop(self) {
        self.stop_shards().await;
        match runtime::timeout(STOP_TIMEOUT, self.log.close()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "the log did not close in order"),
            Err(_) => tracing::error!("the log did not close in time: its disk hangs"),
        }
    }

    /// Stops every shard, all at once, within bounds: a hung disk hangs nobody here.
    pub(super) async fn stop_shards(&self) {
        self.stop.send_replace(true);
        self.listener.close();
        let ends = self.shards.iter().zip(&self.spawners).map(|(shard, spawner)| async move {
            let group: Group = shard.group().clone();
            let ended = run_on(spawner, async move { group.shutdown().await });
            match runtime::timeout(STOP_TIMEOUT, ended).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    tracing::warn!(shard = %shard.shard(), %error, "it did not stop in order");
                }
                Err(_) => tracing::warn!(shard = %shard.shard(), "it did not stop in time"),
            }
        });
        futures_util::future::join_all(ends).await;
    }
}
