//! Deprecated methods of the former `shard::Router` and its tasks, kept for existing callers.

use std::sync::Arc;

use holdfast_ledger::{ItemCursor, NodeId, Roster, SchemaRange, SchemaVersion, ShardId, UnixMs};
use tokio::sync::watch;

use crate::compat::ledger::Command;
use crate::compat::membership::{
    Admission, ClusterView, JoinClaim, NodeReport, Order, OrderError, OrderOutcome, Reconciler,
};
use crate::compat::shard::Reply;
use crate::duties::{Comparison, Maintenance, MaintenanceConfig};
use crate::peer::PeerId;
use crate::routing::{LeaderPreference, MemberSpec};
use crate::runtime::Instant;
use crate::service::Service;
use crate::shard::ShardHandle;
use crate::transfer::{Balancer, Delivery, StockTraffic};

#[deprecated(note = "internal to a node; use `service::NodeApi`")]
impl Service {
    /// Returns the members, ordered by id.
    pub fn members(&self) -> Vec<MemberSpec> {
        self.router.members()
    }

    /// Replaces the known members and the leader preference.
    pub fn follow_members(&self, members: Vec<MemberSpec>, preference: LeaderPreference) {
        self.router.follow_members(members, preference)
    }

    /// Returns the preferred leader of a shard.
    pub fn preferred(&self, shard: ShardId) -> Option<NodeId> {
        self.router.preferred(shard)
    }

    /// Returns this node's id.
    pub fn own(&self) -> NodeId {
        self.router.own()
    }

    /// Drops the pending calls of a thread that serves no more requests.
    pub fn leave_thread(&self) {
        self.router.leave_thread()
    }

    /// Caches the layouts of up to `steps` items and returns the next cursor.
    pub fn learn_some(&self, shard: ShardId, from: ItemCursor, steps: usize) -> ItemCursor {
        let Some(handle) = self.router.shard(shard) else { return from };
        let (items, next) = handle.replica().read().ledger.spread_from(from, steps);
        items.into_iter().for_each(|(item, _)| self.router.learn_locally(shard, item));
        next
    }

    /// Submits a command to a shard on this node, without forwarding.
    pub async fn command_on(
        self: &Arc<Self>,
        shard: ShardId,
        command: Command,
        deadline: Instant,
    ) -> Reply {
        self.router.command_on(shard, command.into(), deadline).await.into()
    }

    /// Returns this node's transfer metrics.
    pub fn stock_traffic(&self) -> StockTraffic {
        self.exchange.traffic()
    }

    /// Records that the roster lists this node as removed.
    pub fn dismiss_self(&self) {
        self.coordinator.dismiss_self()
    }

    /// Subscribes to this node's removal from the cluster.
    pub fn dismissed(&self) -> watch::Receiver<Option<String>> {
        self.coordinator.dismissed()
    }

    /// Calls `read` with the locally applied roster.
    pub fn with_roster<T>(&self, read: impl FnOnce(&Roster) -> T) -> T {
        self.coordinator.with_roster(read)
    }

    /// Explains to a non-member why it is rejected.
    pub fn stranger_words(&self, peer: &PeerId) -> String {
        self.coordinator.rejection_message(peer)
    }

    /// Reports the state of this node's replicas.
    pub fn report(&self) -> NodeReport {
        self.coordinator.report()
    }

    /// Returns the applied schema version, and the cluster's version if this node cannot read it.
    pub fn schema_here(&self) -> (SchemaVersion, Option<SchemaVersion>) {
        self.coordinator.local_schema()
    }

    /// Returns the schema versions that this node reads.
    pub fn reads_here(&self) -> SchemaRange {
        self.coordinator.supported_schemas()
    }

    /// Collects a report from every node of a roster.
    pub async fn look_at(self: &Arc<Self>, roster: Roster) -> ClusterView {
        self.coordinator.poll_nodes(roster).await
    }

    /// Notifies a node of its removal. Fails if the node does not respond.
    pub async fn tell_removed(self: &Arc<Self>, member: &MemberSpec) -> Result<(), String> {
        self.coordinator.notify_removed(member).await.map_err(|error| error.to_string())
    }

    /// Announces this node's new addresses. Fails if no member can record them.
    pub async fn tell_moved(self: &Arc<Self>, own: MemberSpec) -> Result<(), String> {
        self.coordinator.announce_move(own).await.map_err(|error| error.to_string())
    }

    /// Returns the reason for this node's removal, if another member knows of one.
    pub async fn ask_standing(self: &Arc<Self>) -> Option<String> {
        self.coordinator.poll_removal().await
    }

    /// Returns the newest roster that another member has applied.
    pub async fn ask_roster(self: &Arc<Self>) -> Option<Roster> {
        self.coordinator.poll_roster().await
    }

    /// Reads the roster and ledger time. Fails if shard 0 has no leader.
    pub async fn read_roster(
        self: &Arc<Self>,
        deadline: Instant,
    ) -> Result<(Roster, UnixMs), String> {
        self.coordinator.read_roster(deadline).await.map_err(|error| error.to_string())
    }

    /// Writes the roster. Returns `Ok(false)` if another change came first.
    pub async fn set_roster(
        self: &Arc<Self>,
        roster: Roster,
        before: Option<UnixMs>,
        deadline: Instant,
    ) -> Result<bool, OrderError> {
        self.coordinator.set_roster(roster, before, deadline).await
    }

    /// Reads the roster and every node's report. Fails if shard 0 has no leader.
    pub async fn sight(
        self: &Arc<Self>,
        deadline: Instant,
    ) -> Result<(ClusterView, UnixMs), OrderError> {
        self.coordinator.view(deadline).await
    }

    /// Checks an order and, unless `dry_run` is set, carries it out. `secret` must be random.
    pub async fn order(
        self: Arc<Self>,
        order: Order,
        dry_run: bool,
        secret: [u8; 16],
        deadline: Instant,
    ) -> Result<OrderOutcome, OrderError> {
        self.coordinator.order(order, dry_run, secret, deadline).await
    }

    /// Admits a new machine that presents a valid token.
    pub async fn admit(
        self: Arc<Self>,
        claim: JoinClaim,
        deadline: Instant,
    ) -> Result<Admission, OrderError> {
        self.coordinator.admit(claim, deadline).await
    }
}

impl Maintenance {
    /// Creates the task, which must run on the shard's runtime.
    #[deprecated(note = "a node starts this task itself")]
    pub fn new(
        shard: ShardHandle,
        service: Arc<Service>,
        config: MaintenanceConfig,
        stop: watch::Receiver<bool>,
    ) -> Self {
        Self::for_shard(shard, Arc::clone(&service.router), config, stop)
    }
}

impl Comparison {
    /// Creates the task, which must run on the shard's runtime.
    #[deprecated(note = "a node starts this task itself")]
    pub fn new(
        shard: ShardHandle,
        service: Arc<Service>,
        config: MaintenanceConfig,
        stop: watch::Receiver<bool>,
    ) -> Self {
        Self::for_shard(shard, Arc::clone(&service.router), config, stop)
    }
}

impl Delivery {
    /// Creates the task, which must run on the shard's runtime.
    #[deprecated(note = "a node starts this task itself")]
    pub fn new(shard: ShardHandle, service: Arc<Service>, stop: watch::Receiver<bool>) -> Self {
        Self::for_shard(shard, Arc::clone(&service.exchange), stop)
    }
}

impl Balancer {
    /// Creates the task, which must run on the shard's runtime.
    #[deprecated(note = "a node starts this task itself")]
    pub fn new(shard: ShardHandle, service: Arc<Service>, stop: watch::Receiver<bool>) -> Self {
        Self::for_shard(shard, Arc::clone(&service.exchange), stop)
    }
}

impl Reconciler {
    /// Creates the task, which must run on the shard's runtime.
    #[deprecated(note = "a node starts this task itself")]
    pub fn new(shard: ShardHandle, service: Arc<Service>, stop: watch::Receiver<bool>) -> Self {
        Self::for_shard(shard, Arc::clone(&service.coordinator), stop)
    }
}
