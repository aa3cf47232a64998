//! Refuses features that the cluster's schema version or its founding does not support.

use std::sync::atomic::Ordering;

use holdfast_client::api::ProblemKind;
use holdfast_client::printable::is_printable;
use holdfast_ledger::{Homes, SchemaVersion, ShardId};

use super::problem::HttpError;
use super::state::HttpState;
use crate::raft::PackedCommand;
use crate::runtime::Instant;

/// The reason why a shop takes no order before it has the schema version of its homes.
pub(super) const UNFOUNDED: &str = "this node has not seen the end of `cluster init --shop`. If \
    that was interrupted, run it again, or repeat `holdfast cluster upgrade`";

impl HttpState {
    /// Returns whether a shop has yet to reach its first schema version, as far as this node knows.
    pub(super) fn is_unfounded(&self) -> bool {
        self.node.schema() < self.node.homes().rule.since()
    }

    /// Returns whether this node knows that the cluster stores wide names. Versions never go back.
    pub(crate) fn has_wide_names(&self) -> bool {
        if self.wide_names.load(Ordering::Relaxed) {
            return true;
        }
        let has = self.node.schema() >= SchemaVersion::WIDE_NAMES;
        self.wide_names.fetch_or(has, Ordering::Relaxed);
        has
    }

    /// Returns whether these names are known to be storable, without asking the leader.
    pub(crate) fn stores(&self, names: &[&str]) -> bool {
        self.wide_names.load(Ordering::Relaxed)
            || names.iter().all(|name| is_printable(name.as_bytes()))
            || self.has_wide_names()
    }

    /// Refuses wide names while older builds may be members: their replicas would diverge.
    pub(crate) async fn require_storable(
        &self,
        names: &[&str],
        deadline: Instant,
    ) -> Result<(), HttpError> {
        if self.stores(names) {
            return Ok(());
        }
        let feature = "a name or key with `/` or with characters beyond ASCII";
        self.require_schema(feature, SchemaVersion::WIDE_NAMES, deadline).await
    }

    /// Returns the schema version that a command needs, unless this node knows that it is active.
    pub(super) fn missing_schema(&self, command: &PackedCommand) -> Option<SchemaVersion> {
        let PackedCommand::Other(other) = command else { return None };
        // Most commands exist in every schema version.
        Some(other.since()).filter(|it| *it > SchemaVersion::FIRST && *it > self.node.schema())
    }

    /// Refuses `feature` unless the cluster has reached the schema version `since`.
    pub(crate) async fn require_schema(
        &self,
        feature: &str,
        since: SchemaVersion,
        deadline: Instant,
    ) -> Result<(), HttpError> {
        if self.has_schema(since, deadline).await? {
            return Ok(());
        }
        let detail = self.node.schema().lacks(feature, since, "an older node could not apply it");
        Err(HttpError::new(ProblemKind::ClusterRefused, detail).with_reason("schema-version"))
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
            "{feature} needs a cluster that was founded with `--shop`. This one divides its items \
             among {shards} shards, which `holdfast regroup` changes. Nothing was changed. \
             {instead}"
        );
        let mut failure = HttpError::new(ProblemKind::ClusterRefused, detail);
        failure.problem.retryable = false;
        Err(failure.with_reason("several-shards"))
    }

    /// Returns whether the cluster has reached a schema version.
    ///
    /// The local replica may lag after an upgrade or a restart, so it catches up with the leader
    /// before the result is `false`.
    ///
    /// # Errors
    ///
    /// A retryable 503 if the leader is unreachable, the replica does not catch up, or the shop is
    /// still being founded.
    pub(crate) async fn has_schema(
        &self,
        version: SchemaVersion,
        deadline: Instant,
    ) -> Result<bool, HttpError> {
        if self.node.schema() >= version {
            return Ok(true);
        }
        let lags = self.roster_lags(deadline).await?;
        let has = self.node.schema() >= version;
        if !has && (lags || self.node.has_stopped()) {
            let detail = "This node is catching up; nothing was taken. Ask another node.";
            return Err(HttpError::new(ProblemKind::NotServing, detail));
        } else if !has && self.is_unfounded() {
            let detail = format!("Nothing was taken: {UNFOUNDED}.");
            return Err(HttpError::new(ProblemKind::NotServing, detail));
        }
        Ok(has)
    }
}
