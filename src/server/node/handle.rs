//! Implements the API that the HTTP layer calls, in every phase of the node.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use holdfast_client::api;
use holdfast_ledger::{
    CommitPoint, HomeRule, Homes, Ledger, LogIndex, NodeId, SchemaVersion, ShardId, UnixMs,
};

use super::cluster::error::BootstrapError;
use super::controller::{NodeController, NodePhase};
use super::health::full_disk::{INODES_TO_RECOVER, SpaceLimits, free_bytes_min};
use super::health::full_memory::current_shortage;
use super::health::log_status::{log_status, sync_seconds};
use super::limits;
use super::running::run_on;
use crate::access::{AccessControl, AccessSurvey};
use crate::backup::BackupSource;
use crate::feed::EventFeed;
use crate::membership::{
    ClusterChange, ClusterChangeError, ClusterChangeOutcome, ClusterView, ConfirmedMove, JoinClaim,
    UnrecordedMove,
};
use crate::raft::AppliedIndex;
use crate::routing::{HistoryReader, MemberSpec, uuid_hex};
use crate::runtime::{self, Instant};
use crate::service::{
    Abstention, Adopt, Adopted, Inodes, JoinGrant, NodeApi, NodeProgress, NodeStatus, PeerTimeouts,
    ReportWriter, SchemaStatus, Service, ShardProgress, Timers, UnresolvedName, ask_members,
};
use crate::shard::{Histogram, Reply, Request};
use crate::transfer::VerdictReader;

/// The interval at which a wait for a replica asks the leader for its held append again. One
/// request frees one append, which may lack the entry, and is lost if the leader changes.
const HASTEN_INTERVAL: Duration = Duration::from_millis(5);

/// A wait for a replica ends this long before its deadline, because timers round up by as much.
const TIMER_MARGIN: Duration = Duration::from_millis(1);

/// The HTTP layer's handle to a node.
#[derive(Debug, Clone)]
pub struct NodeHandle(pub Arc<NodeController>);

impl NodeHandle {
    /// Returns the service alone, so that a pending request does not delay the node's shutdown.
    fn service(&self) -> Option<Arc<Service>> {
        self.0.running().map(|running| Arc::clone(&running.service))
    }

    /// Returns a view of a replica's applied index. It does not delay the node's shutdown.
    fn applied_index(&self, shard: ShardId) -> Option<AppliedIndex> {
        Some(self.0.running()?.service.router.shard(shard)?.replica.applied_index())
    }

    /// Runs a phase change in its own task, so that a disconnecting client cannot cancel it
    /// halfway. The error becomes the message that [`NodeApi`] returns.
    fn run_to_completion<T, F>(
        &self,
        change: impl FnOnce(Arc<NodeController>) -> F,
    ) -> BoxFuture<'static, Result<T, String>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, BootstrapError>> + Send + 'static,
    {
        let work = change(Arc::clone(&self.0));
        let main_thread = Arc::clone(&self.0.main_thread);
        Box::pin(async move {
            match run_on(&main_thread, work).await {
                Ok(result) => result.map_err(|error| error.to_string()),
                Err(error) => Err(format!("the node is stopping: {error}")),
            }
        })
    }
}

impl NodeApi for NodeHandle {
    fn ask(&self, request: Request) -> BoxFuture<'static, Reply> {
        match self.service() {
            Some(service) => Box::pin(async move { service.serve(request).await }),
            None => Box::pin(ready(self.0.not_serving())),
        }
    }

    fn ask_many(&self, requests: Vec<Request>) -> BoxFuture<'static, Vec<Reply>> {
        match self.service() {
            Some(service) => Box::pin(async move { service.serve_all(requests).await }),
            None => Box::pin(ready(vec![self.0.not_serving(); requests.len()])),
        }
    }

    fn status(&self) -> NodeStatus {
        let uptime = runtime::now() - self.0.started;
        let raft = &self.0.config.raft;
        let mut status = NodeStatus {
            http_addr: self.0.config.http.advertised(),
            region: self.0.config.node.region.clone(),
            data_dir: self.0.dir().display().to_string(),
            uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX),
            wall_clock: UnixMs(self.0.parts.clock.now().0),
            name: self.0.config.node.name.clone(),
            timers: Timers {
                heartbeat: raft.heartbeat_ms,
                election_min: raft.election_min_ms,
                election_max: raft.election_max_ms,
                pause_after: raft.pause_after_ms,
            },
            schema: SchemaStatus {
                reads: limits::supported_schemas(&self.0.config),
                ..SchemaStatus::default()
            },
            ..NodeStatus::default()
        };
        match &*self.0.phase.lock() {
            NodePhase::Empty => {}
            NodePhase::Adopted { identity, .. } => status.node = identity.node,
            NodePhase::Stopped(end) => {
                status.stopped = Some(end.why.clone());
                status.ended_for_good = end.departure.is_some();
                status.log = end.log.clone();
                if let Some(identity) = &end.identity {
                    status.cluster_id = Some(uuid_hex(&identity.cluster_id));
                    status.node = identity.node;
                }
            }
            NodePhase::Running(running) => {
                status.cluster_id = Some(uuid_hex(&running.identity.cluster_id));
                status.node = running.identity.node;
                status.members = running.service.router.members();
                status.shards = running.shards.iter().map(|shard| shard.status()).collect();
                status.clocks = running.clocks.status();
                status.abstains = running.abstains.lock().as_ref().map(|it| it.message().into());
                status.schema.active = running.service.coordinator.local_schema().0;
                status.stock = running.service.exchange.traffic();
                status.log = log_status(running);
            }
        }
        // Disk figures are reported in every phase.
        let disk = self.0.disk();
        let dir = self.0.dir();
        status.log.disk_free_bytes = disk.free_bytes(dir).unwrap_or(0);
        status.log.disk_total_bytes = disk.total_bytes(dir).unwrap_or(0);
        status.log.disk_floor_bytes = free_bytes_min(&self.0.config);
        status
    }

    fn abstention(&self) -> Option<Abstention> {
        self.0.running()?.abstains.lock().clone()
    }

    fn shards(&self) -> Vec<ShardId> {
        let running = self.0.running();
        running.map(|own| own.shards.iter().map(|one| one.shard()).collect()).unwrap_or_default()
    }

    fn homes(&self) -> Homes {
        self.0.homes.get().copied().unwrap_or_default()
    }

    fn has_stopped(&self) -> bool {
        self.0.running().is_none()
    }

    fn read_replica(&self, shard: ShardId, read: &mut dyn FnMut(&Ledger, LogIndex)) {
        let Some(running) = self.0.running() else { return };
        let Some(place) = running.service.router.shard(shard) else { return };
        let state = place.replica.read();
        read(&state.ledger, state.applied.map_or(LogIndex(0), |at| at.index));
    }

    fn hasten_replica(&self, shard: ShardId) {
        if let Some(running) = self.0.running()
            && let Some(handle) = running.service.router.shard(shard)
        {
            handle.replica.awaited.notify_one();
        }
    }

    fn wait_for_replica(&self, commit: CommitPoint, deadline: Instant) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            // Each round looks the replica up again: its view may outlive a node that stops.
            while let Some(applied) = self.applied_index(commit.shard) {
                if applied.has_reached(commit.index) {
                    return true;
                }
                let now = runtime::now();
                if now + TIMER_MARGIN >= deadline {
                    break;
                }
                self.hasten_replica(commit.shard);
                let until = (now + HASTEN_INTERVAL).min(deadline - TIMER_MARGIN);
                if runtime::timeout_at(until, applied.reach(commit.index)).await.is_ok() {
                    return true;
                }
            }
            false
        })
    }

    fn log_sync_seconds(&self) -> Option<Histogram> {
        self.0.running().map(|running| sync_seconds(&running))
    }

    fn stock_visits(&self) -> u64 {
        self.service().map_or(0, |service| service.exchange.visits())
    }

    fn schema(&self) -> SchemaVersion {
        // Any shard's entries prove a version, so the others sell while shard 0 has no majority.
        let Some(running) = self.0.running() else { return SchemaVersion::FIRST };
        running.shards.iter().map(|shard| shard.replica.schema.version()).max().unwrap_or_default()
    }

    fn access(&self) -> Option<Arc<AccessControl>> {
        Some(Arc::clone(&self.0.access))
    }

    fn events(&self) -> Option<Arc<EventFeed>> {
        self.0.running().map(|running| Arc::clone(&running.feed))
    }

    fn backups(&self) -> Option<Arc<BackupSource>> {
        self.0.running().map(|running| Arc::clone(&running.backups))
    }

    fn history(&self) -> Option<HistoryReader> {
        self.service().map(|service| HistoryReader(Arc::clone(&service.router)))
    }

    fn verdicts(&self) -> Option<VerdictReader> {
        Some(VerdictReader(Arc::clone(&self.0.running()?.service.exchange)))
    }

    fn survey_access(
        &self,
        with_anonymous: bool,
        deadline: Instant,
    ) -> BoxFuture<'static, AccessSurvey> {
        let service = self.service();
        Box::pin(async move {
            let Some(service) = service else { return AccessSurvey::default() };
            service.survey_access(with_anonymous, deadline).await
        })
    }

    fn serve_reports(&self, writer: ReportWriter) {
        self.0.reports.0.get_or_init(|| writer);
    }

    fn collect_reports(&self, request: Bytes, deadline: Instant) -> BoxFuture<'_, Vec<Bytes>> {
        Box::pin(async move {
            let Some(service) = self.service() else { return Vec::new() };
            ask_members(&service.router, request, deadline).await
        })
    }

    fn adopt(&self, offer: Adopt, rule: HomeRule) -> BoxFuture<'static, Result<Adopted, String>> {
        self.run_to_completion(|controller| async move { controller.adopt(offer, rule).await })
    }

    fn begin(&self, members: Vec<MemberSpec>) -> BoxFuture<'static, Result<(), String>> {
        self.run_to_completion(|controller| async move { controller.initialize(members).await })
    }

    fn accept_invitation(&self, token: String) -> BoxFuture<'static, Result<api::Join, String>> {
        self.run_to_completion(|node| async move { node.accept_invitation(&token).await })
    }

    fn accept_admission(
        &self,
        response: serde_json::Value,
    ) -> BoxFuture<'static, Result<(), String>> {
        self.run_to_completion(|node| node.accept_admission(response))
    }

    fn sight(
        &self,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<ClusterView, ClusterChangeError>> {
        let running = self.0.require_running();
        Box::pin(async move {
            let service = Arc::clone(&running?.service);
            Ok(service.coordinator.view(deadline).await?.0)
        })
    }

    fn order(
        &self,
        change: ClusterChange,
        rehearsal: bool,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<ClusterChangeOutcome, ClusterChangeError>> {
        let running = self.0.require_running();
        let secret = (self.0.parts.random)();
        Box::pin(async move {
            let (service, feed) = running.map(|node| (node.service.clone(), node.feed.clone()))?;
            let mut warning = None;
            if let ClusterChange::Remove { node, .. } | ClusterChange::Replace { node, .. } = change
            {
                // The change keeps most of its time, even if a member does not answer.
                let now = runtime::now();
                warning = feed.loss_warning(node, (deadline.max(now) - now) / 8).await;
            }
            let mut outcome =
                service.coordinator.order(change, rehearsal, secret, deadline).await?;
            match &mut outcome {
                ClusterChangeOutcome::Planned(plan) => plan.warnings.extend(warning),
                ClusterChangeOutcome::Begun(started) => started.plan.warnings.extend(warning),
                ClusterChangeOutcome::Done(_) => {}
            }
            Ok(outcome)
        })
    }

    fn progress(&self) -> NodeProgress {
        let Some(running) = self.0.running() else {
            return NodeProgress { departure: self.0.departure(), ..NodeProgress::default() };
        };
        let shards = running.shards.iter().map(ShardProgress::of).collect();
        let unresolved = |member: MemberSpec| {
            let why = running.network.name_fault(&member.peer_addr)?;
            Some(UnresolvedName { peer_addr: member.peer_addr, why })
        };
        let unresolved = running.service.router.others().into_iter().filter_map(unresolved);
        let holds_ballast = !running.ballast_released.load(Ordering::Relaxed);
        let space = SpaceLimits::of(&self.0.config);
        let free_inodes = *running.free_inodes.lock();
        NodeProgress {
            shards,
            links: running.fitness.survey(),
            peer_timeouts: PeerTimeouts::of(&self.0.config),
            unresolved: unresolved.collect(),
            departure: None,
            free_bytes_to_recover: space.free_bytes_to_recover(holds_ballast),
            inodes: free_inodes.map(|free| Inodes { free, to_recover: INODES_TO_RECOVER }),
            upgradable_since: running.upgradable_since,
            memory_shortage: current_shortage(&running, &self.0.config),
        }
    }

    fn unrecorded_moves(&self) -> Vec<UnrecordedMove> {
        self.service().map(|service| service.coordinator.unrecorded_moves()).unwrap_or_default()
    }

    fn confirm_address(
        &self,
        node: NodeId,
        peer_addr: String,
    ) -> BoxFuture<'static, Result<ConfirmedMove, ClusterChangeError>> {
        let service = self.0.require_running().map(|running| Arc::clone(&running.service));
        Box::pin(async move { service?.coordinator.confirm_address(node, peer_addr).await })
    }

    fn admit(
        &self,
        claim: JoinClaim,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<JoinGrant, ClusterChangeError>> {
        let running = self.0.require_running();
        Box::pin(async move {
            let running = running?;
            let cluster_id = running.identity.cluster_id;
            let settings = running.identity.settings.clone();
            let service = Arc::clone(&running.service);
            drop(running);
            let admission = service.coordinator.admit(claim, deadline).await?;
            Ok(JoinGrant { cluster_id, settings, admission })
        })
    }
}
