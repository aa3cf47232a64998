//! `serve --join`: adds an empty machine to a running cluster.
//!
//! The machine generates its log uuid and stores it before asking. After a crash it can therefore
//! reuse its token, while no other machine can. It then adopts the assigned id as in `cluster
//! init`, stores the member list and starts. The shard leaders add it as a learner.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_client::{CallError, Client, ClientConfig, Credentials};
use holdfast_ledger::cluster::access::AccessMark;
use holdfast_ledger::{HomeRule, NodeId, Settings};
use http::Method;
use serde_json::json;

use crate::node::controller::{NodeController, NodePhase};
use crate::node::running::run_on;
use crate::node::{files, limits};
use crate::routing::{MemberSpec, uuid_bytes, uuid_hex};
use crate::runtime;
use crate::service::Adopt;
use crate::storage::Disk;

/// Delay before an unresponsive cluster is asked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the log uuid of the join in progress, generating and storing it on first use.
fn pending_log_uuid(
    disk: &dyn Disk,
    dir: &Path,
    draw: impl FnOnce() -> [u8; 16],
) -> std::io::Result<[u8; 16]> {
    if let Some(uuid) = files::JOINING.read(disk, dir)? {
        return Ok(uuid);
    }
    let uuid = draw();
    files::JOINING.write(disk, dir, &uuid)?;
    Ok(uuid)
}

/// Returns whether a join is in progress. Such a machine refuses `cluster init`.
pub(crate) fn is_in_progress(disk: &dyn Disk, dir: &Path) -> bool {
    !matches!(files::JOINING.read(disk, dir), Ok(None))
}

/// The response to `POST /admin/v1/join`.
#[derive(Debug, serde::Deserialize)]
struct JoinResponse {
    cluster_id: String,
    node: u64,
    settings: holdfast_client::api::ClusterSettings,
    #[serde(default)]
    homes: HomeRule,
    members: Vec<holdfast_client::api::Member>,
    /// Absent if the cluster has never used access control.
    #[serde(default)]
    access: AccessMark,
}

impl JoinResponse {
    fn adopt(&self) -> Result<Adopt, String> {
        let settings = &self.settings;
        let tag_key = uuid_bytes(&settings.tag_key).ok_or("the join response has no tag key")?;
        Ok(Adopt {
            cluster_id: self.cluster_id.clone(),
            node: NodeId(self.node),
            settings: Settings {
                shards: settings.shards,
                tag_key,
                slots: settings.slots,
                sweep_max: settings.sweep_max,
                receipt_retention_ms: settings.receipt_retention_ms,
                sold_retention_ms: settings.sold_retention_ms,
            },
        })
    }

    fn members(&self) -> Vec<MemberSpec> {
        let members = self.members.iter().map(|member| MemberSpec {
            node: NodeId(member.node),
            log_uuid: member.log_uuid.clone(),
            peer_addr: member.peer_addr.clone(),
            http_addr: member.http_addr.clone(),
            region: member.region.clone(),
        });
        members.collect()
    }
}

impl NodeController {
    /// Joins the cluster at one of `urls`, with a token from `holdfast node add`, retrying until a
    /// member responds. Does nothing on a node that belongs to a cluster or was removed from one.
    ///
    /// # Errors
    ///
    /// A message if the cluster refuses or this machine cannot join.
    pub async fn join(
        self: &Arc<NodeController>,
        urls: &[String],
        token: &str,
    ) -> Result<(), String> {
        self.join_with(urls, token, Credentials::default()).await
    }

    /// Like [`NodeController::join`], trusting the authorities of `credentials`.
    ///
    /// Boxed for the same reason as [`Node::start_with`](crate::node::Node::start_with).
    #[doc(hidden)]
    pub fn join_with<'a>(
        self: &'a Arc<NodeController>,
        urls: &'a [String],
        token: &'a str,
        credentials: Credentials,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.join_cluster(urls, token, credentials))
    }

    async fn join_cluster(
        self: &Arc<NodeController>,
        urls: &[String],
        token: &str,
        credentials: Credentials,
    ) -> Result<(), String> {
        let Some(claim) = self.claim(token)? else {
            crate::info!("this node already has a cluster: --join does nothing");
            return Ok(());
        };
        let config = ClientConfig { operation_within: ATTEMPT_TIMEOUT, ..ClientConfig::new(urls) };
        let client =
            Client::with_credentials(config, credentials).map_err(|error| error.to_string())?;
        let admitted = loop {
            let key = client.fresh_key();
            let path = "/admin/v1/join";
            let sent = client.send(Method::POST, path, Some(&claim), Some(&key), client.deadline());
            match sent.await {
                Ok(answer) => break answer.body,
                Err(CallError::Refused(problem)) if problem.status < 500 => {
                    let why = problem.detail;
                    return Err(format!("the cluster did not let this node in: {why}"));
                }
                Err(error) => {
                    crate::warn!(%error, "the join request failed; retrying");
                    runtime::sleep(RETRY_INTERVAL).await;
                }
            }
        };
        let joined = run_on(&self.main_thread, Arc::clone(self).enter(admitted));
        joined.await.map_err(|error| error.to_string())?
    }

    /// Returns the body for `POST /admin/v1/join`, or `None` if the node already has a cluster.
    ///
    /// # Errors
    ///
    /// A message if the `joining` file cannot be read or written.
    pub fn claim(&self, token: &str) -> Result<Option<serde_json::Value>, String> {
        let Some(log_uuid) = self.joining_log_uuid()? else { return Ok(None) };
        Ok(Some(json!({
            "token": token,
            "log_uuid": uuid_hex(&log_uuid),
            "peer_addr": self.config.peer.advertised(),
            "http_addr": self.config.http.advertised(),
            "region": self.config.node.region,
            "schema_newest": limits::supported_schemas(&self.config).newest.0,
        })))
    }

    /// Adopts the identity assigned by a join response and starts the node.
    ///
    /// # Errors
    ///
    /// A message if the response is invalid or the node fails to start.
    pub async fn enter(self: Arc<NodeController>, answer: serde_json::Value) -> Result<(), String> {
        let admitted: JoinResponse = serde_json::from_value(answer)
            .map_err(|error| format!("invalid join response: {error}"))?;
        let Some(log_uuid) = self.joining_log_uuid()? else { return Ok(()) };
        let offer = admitted.adopt()?;
        let members = admitted.members();
        let node = offer.node;
        let _one = self.changing.lock().await;
        let cluster_id =
            uuid_bytes(&offer.cluster_id).ok_or("the join response has no cluster id")?;
        let adopted = match &*self.phase.lock() {
            NodePhase::Adopted { identity, .. } => Some((identity.node, identity.cluster_id)),
            NodePhase::Empty | NodePhase::Running(_) | NodePhase::Stopped(_) => None,
        };
        match adopted {
            None => drop(self.create_identity(cluster_id, (offer, admitted.homes), log_uuid)?),
            Some(own) => check_admission(own, (offer.node, cluster_id))?,
        }
        self.reset_access(admitted.access)
            .map_err(|error| format!("the access mode cannot be stored: {error}"))?;
        self.save_members(&members)
            .map_err(|error| format!("the members cannot be stored: {error}"))?;
        self.start(members).await.map_err(|error| error.to_string())?;
        crate::info!(%node, "this node has joined the cluster: the shard leaders will add it");
        Ok(())
    }

    /// Returns the log uuid to join with, or `None` if the node is or was a member of a cluster.
    pub(super) fn joining_log_uuid(&self) -> Result<Option<[u8; 16]>, String> {
        match &*self.phase.lock() {
            NodePhase::Empty => {
                let uuid = pending_log_uuid(self.disk(), self.dir(), &*self.parts.random);
                uuid.map(Some).map_err(|error| format!("cannot record the join: {error}"))
            }
            NodePhase::Adopted { identity, .. } => Ok(Some(identity.log_uuid)),
            NodePhase::Running(_) | NodePhase::Stopped(_) => Ok(None),
        }
    }
}

/// Checks that an admission matches the identity that the machine already has.
fn check_admission(own: (NodeId, [u8; 16]), admitted: (NodeId, [u8; 16])) -> Result<(), String> {
    if own == admitted {
        return Ok(());
    }
    let describe = |(node, cluster): (NodeId, [u8; 16])| {
        format!("node {node} of cluster {}", uuid_hex(&cluster))
    };
    Err(format!(
        "this machine has the identity of {} but was admitted as {}: empty its data directory, \
         and start it again with a new token",
        describe(own),
        describe(admitted)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealDisk;

    /// Otherwise the machine would join under one identity and run under another.
    #[test]
    fn a_machine_that_is_admitted_as_another_node_does_not_enter() {
        let (mine, other) = ([1; 16], [2; 16]);
        assert_eq!(check_admission((NodeId(4), mine), (NodeId(4), mine)), Ok(()));
        for admitted in [(NodeId(5), mine), (NodeId(4), other)] {
            let why = check_admission((NodeId(4), mine), admitted).expect_err("not the same");
            assert!(why.contains("empty its data directory"), "{why}");
        }
    }

    #[test]
    fn a_machine_asks_again_under_the_log_that_it_drew_first() {
        let dir = tempfile::tempdir().expect("a directory");
        let first = pending_log_uuid(&RealDisk, dir.path(), || [7; 16]).expect("drawn");
        let again = pending_log_uuid(&RealDisk, dir.path(), || [8; 16]).expect("read");
        assert_eq!((first, again), ([7; 16], [7; 16]));
    }
}
