//! A pool of connections for each node, so that a timeout can discard those of one node.
//!
//! A node that vanishes, or a firewall that forgets, leaves idle connections that look open. Each
//! of them could cost another timeout.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::connector::{Connector, Pool};
use super::liveness::NODES_MAX;

/// How long an unused connection is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The pools of a transport and its clones, by base URL.
#[derive(Debug)]
pub(super) struct NodePools {
    connector: Connector,
    by_node: Mutex<BTreeMap<String, Arc<NodePool>>>,
}

/// The connections to one node.
#[derive(Debug)]
pub(super) struct NodePool {
    pub(super) connections: Pool,
    answers: AtomicU64,
}

impl NodePool {
    pub(super) fn note_answer(&self) {
        self.answers.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn answer_count(&self) -> u64 {
        self.answers.load(Ordering::Relaxed)
    }
}

impl NodePools {
    pub(super) fn new(connector: Connector) -> NodePools {
        NodePools { connector, by_node: Mutex::default() }
    }

    pub(super) fn of(&self, node: &str) -> Arc<NodePool> {
        let mut by_node = self.by_node.lock();
        if let Some(pool) = by_node.get(node) {
            return Arc::clone(pool);
        }
        if by_node.len() >= NODES_MAX {
            by_node.clear();
        }
        let connections = self.connector.clone().into_pool(IDLE_TIMEOUT);
        let pool = Arc::new(NodePool { connections, answers: AtomicU64::new(0) });
        by_node.insert(node.to_owned(), Arc::clone(&pool));
        pool
    }

    /// Gives later requests a new pool. The old one closes when its last request has ended.
    pub(super) fn discard(&self, pool: &Arc<NodePool>) {
        self.by_node.lock().retain(|_, current| !Arc::ptr_eq(current, pool));
    }
}
