//! Exchanges replica digests at an index named by a log entry.
//!
//! Replicas that applied the same entries have the same digest. Requests use a dedicated connection
//! on the vote lane and are retried while the replica lags.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::format::codec;
use holdfast_ledger::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::DigestMismatch;
use crate::peer::{Address, Lane, Link};
use crate::raft::group::Group;
use crate::raft::network::kind;
use crate::runtime::{self, Instant};

/// Delay before a lagging replica is asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DigestResponse {
    /// The digest at the requested index.
    At(u128),
    NotYet,
    /// The entry was applied, but its digest is no longer kept.
    Forgotten,
}

impl Group {
    pub(crate) fn digest_response(&self, index: LogIndex) -> DigestResponse {
        let state = self.replica.read();
        match state.digest_at(index) {
            Some(digest) => DigestResponse::At(digest),
            None if state.applied.is_none_or(|at| at.index < index) => DigestResponse::NotYet,
            None => DigestResponse::Forgotten,
        }
    }

    /// Collects the digest at `index` from every voter, including this node. Omits voters that
    /// cannot supply it by `deadline`.
    pub(crate) async fn digests_at(
        &self,
        index: LogIndex,
        deadline: Instant,
    ) -> BTreeMap<NodeId, u128> {
        let own = self.context.options.node;
        let polls = self.state().voters.into_iter().map(|voter| async move {
            let digest = if voter == own {
                self.replica.read().digest_at(index)
            } else {
                self.digest_of(voter, index, deadline).await
            };
            Some((voter, digest?))
        });
        futures_util::future::join_all(polls).await.into_iter().flatten().collect_tree()
    }

    async fn digest_of(&self, node: NodeId, index: LogIndex, deadline: Instant) -> Option<u128> {
        let link = self.control_link(node)?;
        let body = codec::encode(&index).ok()?;
        while runtime::now() < deadline {
            let answer = link.send(kind::DIGEST, body.clone().into(), deadline).await;
            match answer.ok().and_then(|bytes| codec::decode::<DigestResponse>(&bytes).ok()) {
                Some(DigestResponse::At(digest)) => return Some(digest),
                Some(DigestResponse::NotYet) => runtime::sleep(RETRY_INTERVAL).await,
                Some(DigestResponse::Forgotten) | None => return None,
            }
        }
        None
    }

    /// Notifies a replica that its digest differs from the majority's. The replica verifies that
    /// itself.
    ///
    /// # Errors
    ///
    /// A message if the notification was not delivered.
    pub(crate) async fn accuse(
        &self,
        node: NodeId,
        accusation: DigestMismatch,
        deadline: Instant,
    ) -> Result<(), String> {
        if node == self.context.options.node {
            self.replica.accuse(accusation);
            return Ok(());
        }
        let link = self.control_link(node).ok_or("the node is not a member")?;
        let body = codec::encode(&accusation).map_err(|error| error.to_string())?;
        let sent = link.send(kind::ACCUSE, body.into(), deadline).await;
        sent.map(|_| ()).map_err(|error| error.to_string())
    }

    /// Returns the connection to `node` for requests that are not Raft's own.
    pub(crate) fn control_link(&self, node: NodeId) -> Option<Link> {
        let member = self.replica.read().member(node)?;
        let to = Address { node, log_uuid: member.log_uuid, addr: member.peer_addr };
        let mut links = self.context.links.lock();
        if let Some(link) = links.get(&node)
            && link.to() == &to
        {
            return Some(link.clone());
        }
        let link = self.context.network.link(to, Some(self.shard()), Lane::Vote);
        links.insert(node, link.clone());
        Some(link)
    }
}
