//! Reads from this node's own replicas. They send nothing to peers, so they work the same in a
//! cluster of mixed builds.

use std::time::Duration;

use super::front::Front;
use super::problem::HttpError;
use super::request::HttpCall;
use crate::api::ProblemKind;
use crate::ledger::{CommitPoint, Ledger, Query, SchemaVersion, ShardId};
use crate::runtime::{self, Instant};
use crate::shard::Consistency;

/// The interval at which a lagging replica is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl Front {
    /// Reads the local replica of a shard. Returns `None` if the node has none.
    pub(super) fn read_local<T>(&self, shard: ShardId, read: impl Fn(&Ledger) -> T) -> Option<T> {
        let mut result = None;
        self.node.read_replica(shard, &mut |ledger, _| result = Some(read(ledger)));
        result
    }

    /// Waits until the local replica has applied `commit`. Returns whether it did so in time.
    pub(super) async fn catch_up(&self, commit: CommitPoint, deadline: Instant) -> bool {
        loop {
            let mut applied = None;
            self.node.read_replica(commit.shard, &mut |_, index| applied = Some(index));
            match applied {
                Some(index) if index >= commit.index => return true,
                Some(_) if runtime::now() + POLL_INTERVAL < deadline => {}
                Some(_) | None => return false,
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the cluster's schema version. If the local value is below `wanted`, the node first
    /// catches up with the leader, because the cluster may just have been upgraded.
    pub(super) async fn schema_for(
        &self,
        call: &HttpCall,
        wanted: SchemaVersion,
    ) -> Result<SchemaVersion, HttpError> {
        let known = self.node.status().schema.active;
        if known >= wanted {
            return Ok(known);
        }
        if let Ok((_, origin)) =
            self.find(&call.without_redirect(), Query::Roster, Consistency::Leader).await
            && let Some(commit) = origin.commit
        {
            self.catch_up(commit, call.deadline()?).await;
        }
        Ok(self.node.status().schema.active)
    }

    /// Refuses `feature` unless the cluster has reached the schema version `since`.
    pub(super) async fn require_schema(
        &self,
        call: &HttpCall,
        feature: &str,
        since: SchemaVersion,
    ) -> Result<(), HttpError> {
        let active = self.schema_for(call, since).await?;
        if active >= since {
            return Ok(());
        }
        // A node outside a cluster has no schema version to report.
        self.all_shards()?;
        let detail = active.lacks(feature, since, "an older node could not apply it");
        let mut failure = HttpError::new(ProblemKind::ClusterRefused, detail);
        failure.problem.reason = Some("schema-version".to_owned());
        Err(failure)
    }
}
