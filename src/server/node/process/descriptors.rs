//! The budget of file descriptors: clients get only those that the log, pages and peers can spare.

use std::sync::Weak;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::http_ports::PROBE_CONNECTIONS_MAX;
use crate::config::NodeConfig;
use crate::http::{Connections, SURPLUS_MAX};
use crate::node::NodeError;
use crate::node::controller::NodeController;
use crate::node::running::{RunningNode, visit_while_running};
use crate::peer::PeerLimits;

/// Below this limit even a small node cannot keep its files apart from its clients.
const LIMIT_MIN: usize = 192;
/// Standard streams, listeners, small files, and segments that the log has yet to open.
const FIXED: usize = 96;
/// An event loop and its copy of a listener.
const PER_THREAD: usize = 6;
/// Both page databases, a private copy, an event file, and files that are being sealed.
const PER_SHARD: usize = 7;
/// Votes, heartbeats, appends, digests and checkpoints, in both directions.
const PER_SHARD_AND_PEER: usize = 8;
/// A connection, and a name lookup or an idle connection.
const PER_WEBHOOK: usize = 2;
/// Peers that are always planned for: those of a cluster of three.
const PEERS_MIN: usize = 2;
/// Peers that may join while the clients hold their whole share.
const JOINING_PEERS: usize = 2;
/// Clients keep at least 1/N of the descriptors, even if the estimated reserve would take them all.
const CLIENT_SHARE_MIN: usize = 8;
/// Time between updates of the reserve from the shard, member and segment counts.
const REVIEW_EVERY: Duration = Duration::from_secs(1);

/// Raises the process's soft limit of open files to the hard limit, and returns the limit in force.
pub fn raise_descriptor_limit() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        crate::warn!(%error, "the limit of open files could not be raised");
    }
    let limit = getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok());
    limit.unwrap_or(usize::MAX)
}

/// The process's limit, and the counts that decide how much of it is reserved.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DescriptorBudget {
    limit: usize,
    connections_max: usize,
    threads: usize,
    shards: usize,
    peers: usize,
    segments: usize,
    webhooks: usize,
    /// The connections of the probes' port.
    probes: usize,
}

impl DescriptorBudget {
    /// Raises the soft limit to the hard limit, and plans for a cluster of three.
    ///
    /// # Errors
    ///
    /// [`NodeError::Io`] when the limit is too low to run a node.
    pub(crate) fn claim(config: &NodeConfig, shard_threads: u16) -> Result<Self, NodeError> {
        let budget = DescriptorBudget {
            limit: raise_descriptor_limit(),
            connections_max: config.http.connections_max,
            threads: 1 + config.http.thread_count() + usize::from(shard_threads),
            shards: config.cluster.shards.into(),
            peers: PEERS_MIN,
            segments: 0,
            webhooks: 0,
            probes: config.http.probe_listen().map_or(0, |_| PROBE_CONNECTIONS_MAX + SURPLUS_MAX),
        };
        if budget.limit < LIMIT_MIN {
            let what = format!("a node needs at least {LIMIT_MIN} open files");
            return Err(NodeError::io(what, std::io::Error::other(budget.advice())));
        }
        budget.warn_if_short();
        Ok(budget)
    }

    /// Returns how many HTTP connections fit.
    pub(crate) fn clients(&self) -> usize {
        let spare = self.limit.saturating_sub(self.reserve());
        spare.max(self.limit / CLIENT_SHARE_MIN).min(self.connections_max)
    }

    /// Keeps the ceiling of `connections` up to date until the node is dropped.
    pub(crate) async fn enforce(
        mut self,
        controller: Weak<NodeController>,
        connections: Connections,
    ) {
        let review = |running: &RunningNode| self.review(running, &connections);
        visit_while_running(controller, REVIEW_EVERY, review).await;
    }

    /// Updates the counts from the running node, and the ceiling from the counts.
    fn review(&mut self, running: &RunningNode, connections: &Connections) {
        let before = (self.shards, self.peers);
        self.shards = running.shards.len();
        self.peers = running.service.router.members().len().saturating_sub(1).max(PEERS_MIN);
        self.segments = running.log.health().segments;
        let first = running.shards.first();
        self.webhooks = first.map_or(0, |it| it.replica.read().ledger.webhooks().count());
        connections.set_ceiling(self.clients());
        if before != (self.shards, self.peers) {
            self.warn_if_short();
        }
    }

    fn reserve(&self) -> usize {
        let files = FIXED + self.threads * PER_THREAD + self.shards * PER_SHARD + self.segments;
        // Each thread and the three polls have a forwarding connection, in both directions.
        let per_peer = self.shards * PER_SHARD_AND_PEER + 2 * (self.threads + 3);
        let unadmitted = PeerLimits::default().handshakes_max + SURPLUS_MAX + self.probes;
        files + (self.peers + JOINING_PEERS) * per_peer + unadmitted + self.webhooks * PER_WEBHOOK
    }

    fn warn_if_short(&self) {
        let clients = self.clients();
        let advice = self.advice();
        if clients + self.reserve() > self.limit {
            crate::warn!(clients, "the log and the peers may run out of open files: {advice}");
        } else if clients < self.connections_max {
            crate::warn!("http.connections_max is lowered to {clients}: {advice}");
        }
    }

    fn advice(&self) -> String {
        format!(
            "the limit of open files is {}; raise it above {} (`ulimit -n`, or LimitNOFILE in the \
             systemd unit)",
            self.limit,
            self.reserve() + self.connections_max
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_the_descriptors_that_the_node_can_spare() {
        let usual = DescriptorBudget {
            limit: 1_024,
            connections_max: 10_000,
            threads: 4,
            shards: 4,
            peers: 2,
            segments: 0,
            webhooks: 0,
            probes: 0,
        };
        assert_eq!(usual.clients(), 564);
        assert_eq!(DescriptorBudget { segments: 100, ..usual }.clients(), 464);
        assert_eq!(DescriptorBudget { webhooks: 50, ..usual }.clients(), usual.clients() - 100);
        assert_eq!(DescriptorBudget { peers: 4, ..usual }.clients(), 472);
        assert_eq!(DescriptorBudget { shards: 64, ..usual }.clients(), 128);
        assert_eq!(DescriptorBudget { limit: usize::MAX, ..usual }.clients(), 10_000);
    }
}
