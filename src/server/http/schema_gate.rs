//! Refuses calls that the cluster's schema version or its homes do not support.

use std::sync::atomic::Ordering;

use holdfast_client::api::ProblemKind;
use holdfast_ledger::{Homes, SchemaVersion, ShardId};

use super::Route;
use super::access::policy::Permission;
use super::problem::HttpError;
use super::state::HttpState;
use crate::raft::PackedCommand;
use crate::runtime::Instant;

/// The reason why a node sells nothing below [`SchemaVersion::OLDEST_SERVED`].
pub(super) const NOT_UPGRADED: &str = "this node sells nothing until it has seen the cluster's \
    upgrade. If the cluster was started with --migrate, or founded over HTTP, run `holdfast \
    cluster upgrade`";

impl HttpState {
    /// Returns whether this node knows that the cluster has a version under which it sells.
    pub(super) fn is_upgraded(&self) -> bool {
        if self.is_upgraded.load(Ordering::Relaxed) {
            return true;
        }
        let is_upgraded = self.node.schema() >= SchemaVersion::OLDEST_SERVED;
        self.is_upgraded.fetch_or(is_upgraded, Ordering::Relaxed);
        is_upgraded
    }

    /// Returns whether a route must pass [`HttpState::require_schema`] first. Every log begins at
    /// the first version, and no caller may meet its rules. Operators reach such a cluster.
    pub(super) fn awaits_upgrade(&self, route: Route) -> bool {
        !self.is_upgraded()
            && (matches!(route.permission(), Permission::Tenant(_)) || route == Route::PutLimits)
    }

    /// Returns the schema version that a command needs, unless this node knows that it is active.
    pub(super) fn missing_schema(&self, command: &PackedCommand) -> Option<SchemaVersion> {
        let since = command.since();
        let is_known = since <= SchemaVersion::OLDEST_SERVED && self.is_upgraded();
        (!is_known && since > self.node.schema()).then_some(since)
    }

    /// Refuses a call unless the cluster has reached the schema version `since`.
    ///
    /// The local replica may lag after an upgrade or a restart, so it first catches up with the
    /// leader.
    ///
    /// # Errors
    ///
    /// A retryable 503 if the leader is unreachable, the replica does not catch up, or the cluster
    /// sells nothing yet. Otherwise `cluster-refused`.
    pub(super) async fn require_schema(
        &self,
        since: SchemaVersion,
        deadline: Instant,
    ) -> Result<(), HttpError> {
        self.all_shards()?;
        let lags = self.roster_lags(deadline).await;
        let active = self.node.schema();
        if active >= since {
            return Ok(());
        }
        if lags? || self.node.has_stopped() {
            let detail = "This node is catching up; nothing was taken. Ask another node.";
            return Err(HttpError::new(ProblemKind::NotServing, detail));
        }
        if !self.is_upgraded() {
            let detail = format!("Nothing was taken: {NOT_UPGRADED}.");
            return Err(HttpError::new(ProblemKind::NotServing, detail));
        }
        let refused = HttpError::new(ProblemKind::ClusterRefused, active.lacks(since));
        Err(refused.with_reason("schema-version"))
    }

    /// Returns the homes of the items, or `not-serving` if the node has no shards.
    pub(crate) fn homes(&self) -> Result<Homes, HttpError> {
        self.all_shards().map(|_| self.node.homes())
    }

    /// Returns the shards on which a tenant's items can be at home.
    pub(crate) fn homes_of(&self, tenant: &str) -> Result<Vec<ShardId>, HttpError> {
        self.all_shards().map(|_| self.gateway.homes_of(tenant))
    }

    /// Refuses `feature` unless a tenant's items share a home, and says what to do `instead`.
    pub(crate) fn require_one_home(&self, feature: &str, instead: &str) -> Result<(), HttpError> {
        let homes @ Homes { shards, .. } = self.homes()?;
        if homes.keeps_tenants_whole() {
            return Ok(());
        }
        let detail = format!(
            "{feature} needs a cluster with homes by tenant. This one divides its items \
             among {shards} shards, which `holdfast regroup` changes. Nothing was changed. \
             {instead}"
        );
        let mut failure = HttpError::new(ProblemKind::ClusterRefused, detail);
        failure.problem.retryable = false;
        Err(failure.with_reason("several-shards"))
    }
}
