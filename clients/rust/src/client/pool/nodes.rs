//! A pool for each node, so that a timeout can close the idle connections of one node.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::NodePool;
use crate::client::connector::Connector;
use crate::client::liveness::NODES_MAX;

/// The pools of a transport and its clones, by base URL.
#[derive(Debug)]
pub(in crate::client) struct NodePools {
    connector: Connector,
    by_node: Mutex<BTreeMap<String, Arc<NodePool>>>,
}

impl NodePools {
    pub(in crate::client) fn new(connector: Connector) -> NodePools {
        NodePools { connector, by_node: Mutex::default() }
    }

    pub(in crate::client) fn of(&self, node: &str) -> Arc<NodePool> {
        let mut by_node = self.by_node.lock();
        if let Some(pool) = by_node.get(node) {
            return Arc::clone(pool);
        }
        if by_node.len() >= NODES_MAX {
            by_node.clear();
        }
        let pool = Arc::new(NodePool::new(self.connector.clone()));
        by_node.insert(node.to_owned(), Arc::clone(&pool));
        pool
    }
}
