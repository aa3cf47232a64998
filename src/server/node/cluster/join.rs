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

use super::error::{BootstrapError, NodeOfCluster};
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
    fn adopt(&self) -> Result<Adopt, BootstrapError> {
        let settings = &self.settings;
        let tag_key = uuid_bytes(&settings.tag_key).ok_or(BootstrapError::NoTagKey)?;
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
    /// Boxed for the same reason as [`Node::start`](crate::node::Node::start).
    ///
    /// # Errors
    ///
    /// A message if the cluster refuses or this machine cannot join.
    pub fn join<'a>(
        self: &'a Arc<NodeController>,
        urls: &'a [String],
        token: &'a str,
        credentials: Credentials,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            self.join_cluster(urls, token, credentials).await.map_err(|error| error.to_string())
        })
    }

    async fn join_cluster(
        self: &Arc<NodeController>,
        urls: &[String],
        token: &str,
        credentials: Credentials,
    ) -> Result<(), BootstrapError> {
        let Some(claim) = self.join_request(token)? else {
            crate::info!("this node already has a cluster: --join does nothing");
            return Ok(());
        };
        let config = ClientConfig { operation_within: ATTEMPT_TIMEOUT, ..ClientConfig::new(urls) };
        let client = Client::with_credentials(config, credentials)
            .map_err(BootstrapError::ClientNotCreated)?;
        let admitted = loop {
            let key = client.fresh_key();
            let path = "/admin/v1/join";
            let sent = client.send(Method::POST, path, Some(&claim), Some(&key), client.deadline());
            match sent.await {
                Ok(answer) => break answer.body,
                Err(CallError::Refused(problem)) if problem.status < 500 => {
                    return Err(BootstrapError::JoinRefused { detail: problem.detail });
                }
                Err(error) => {
                    crate::warn!(%error, "the join request failed; retrying");
                    runtime::sleep(RETRY_INTERVAL).await;
                }
            }
        };
        let joined = run_on(&self.main_thread, Arc::clone(self).start_as_admitted(admitted));
        joined.await.map_err(BootstrapError::MainThreadStopped)?
    }

    /// Returns the body for `POST /admin/v1/join`, or `None` if the node already has a cluster.
    ///
    /// # Errors
    ///
    /// A message if the `joining` file cannot be read or written.
    pub fn claim(&self, token: &str) -> Result<Option<serde_json::Value>, String> {
        self.join_request(token).map_err(|error| error.to_string())
    }

    /// As [`NodeController::claim`], with a typed error.
    pub(super) fn join_request(
        &self,
        token: &str,
    ) -> Result<Option<serde_json::Value>, BootstrapError> {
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
        self.start_as_admitted(answer).await.map_err(|error| error.to_string())
    }

    /// As [`NodeController::enter`], with a typed error.
    pub(super) async fn start_as_admitted(
        self: Arc<NodeController>,
        answer: serde_json::Value,
    ) -> Result<(), BootstrapError> {
        let admitted: JoinResponse =
            serde_json::from_value(answer).map_err(BootstrapError::InvalidJoinResponse)?;
        let Some(log_uuid) = self.joining_log_uuid()? else { return Ok(()) };
        if !self.accepts_access(admitted.access) {
            return Err(BootstrapError::ClusterIsOpen);
        }
        let offer = admitted.adopt()?;
        let members = admitted.members();
        let node = offer.node;
        let _one = self.changing.lock().await;
        let cluster_id = uuid_bytes(&offer.cluster_id).ok_or(BootstrapError::NoClusterId)?;
        let adopted = match &*self.phase.lock() {
            NodePhase::Adopted { identity, .. } => {
                Some(NodeOfCluster { node: identity.node, cluster_id: identity.cluster_id })
            }
            NodePhase::Empty | NodePhase::Running(_) | NodePhase::Stopped(_) => None,
        };
        match adopted {
            None => drop(self.create_identity(cluster_id, (offer, admitted.homes), log_uuid)?),
            Some(own) => check_admission(own, NodeOfCluster { node, cluster_id })?,
        }
        self.reset_access(admitted.access).map_err(BootstrapError::AccessNotStored)?;
        self.save_members(&members).map_err(BootstrapError::MembersNotStored)?;
        self.start(members).await.map_err(BootstrapError::NotStarted)?;
        crate::info!(%node, "this node has joined the cluster: the shard leaders will add it");
        Ok(())
    }

    /// Returns the log uuid to join with, or `None` if the node is or was a member of a cluster.
    pub(super) fn joining_log_uuid(&self) -> Result<Option<[u8; 16]>, BootstrapError> {
        match &*self.phase.lock() {
            NodePhase::Empty => {
                let uuid = pending_log_uuid(self.disk(), self.dir(), &*self.parts.random);
                uuid.map(Some).map_err(BootstrapError::JoinNotRecorded)
            }
            NodePhase::Adopted { identity, .. } => Ok(Some(identity.log_uuid)),
            NodePhase::Running(_) | NodePhase::Stopped(_) => Ok(None),
        }
    }
}

/// Checks that an admission matches the identity that the machine already has.
fn check_admission(own: NodeOfCluster, admitted: NodeOfCluster) -> Result<(), BootstrapError> {
    if own != admitted {
        return Err(BootstrapError::AdmittedAsAnother { own, admitted });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealDisk;

    /// Otherwise the machine would join under one identity and run under another.
    #[test]
    fn a_machine_that_is_admitted_as_another_node_does_not_enter() {
        let own = NodeOfCluster { node: NodeId(4), cluster_id: [1; 16] };
        check_admission(own, own).expect("the same");
        let other_node = NodeOfCluster { node: NodeId(5), ..own };
        let other_cluster = NodeOfCluster { cluster_id: [2; 16], ..own };
        for admitted in [other_node, other_cluster] {
            let why = check_admission(own, admitted).expect_err("not the same").to_string();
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
