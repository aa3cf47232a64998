//! The roster: the nodes' addresses and membership, which change while clients work.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::security::Security;
use crate::tenants::ShardTenants;

#[derive(Debug, Default)]
struct Lists {
    addresses: BTreeMap<u64, SocketAddr>,
    members: BTreeSet<u64>,
    removed: BTreeSet<u64>,
}

/// A handle to the roster. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Roster {
    lists: Arc<Mutex<Lists>>,
    /// The credentials for calling the nodes, in a secure run.
    pub(crate) security: Option<Arc<Security>>,
    /// Set at the founding, before any client gets its clone.
    pub(crate) tenants: ShardTenants,
}

impl Roster {
    pub(crate) fn new(security: Option<Security>) -> Roster {
        Roster { security: security.map(Arc::new), ..Roster::default() }
    }

    /// Returns the base URL for a node's address.
    pub(crate) fn url(&self, address: SocketAddr) -> String {
        format!("{}://{address}", if self.security.is_some() { "https" } else { "http" })
    }

    fn lists(&self) -> MutexGuard<'_, Lists> {
        self.lists.lock().expect("the lock is not poisoned")
    }

    /// Registers a node's address.
    pub(crate) fn register(&self, node: u64, address: SocketAddr) {
        self.lists().addresses.insert(node, address);
    }

    /// Makes a node available to clients.
    pub(crate) fn add_member(&self, node: u64) {
        self.lists().members.insert(node);
    }

    /// Marks a node as removed. Only clients that simulate a stale list still use it.
    pub(crate) fn mark_removed(&self, node: u64) {
        let mut lists = self.lists();
        lists.members.remove(&node);
        lists.removed.insert(node);
    }

    /// Forgets a node whose process has ended for good.
    pub(crate) fn forget(&self, node: u64) {
        let mut lists = self.lists();
        lists.members.remove(&node);
        lists.removed.remove(&node);
    }

    /// Returns a node's address. Addresses are never reused.
    pub(crate) fn address(&self, node: u64) -> Option<SocketAddr> {
        self.lists().addresses.get(&node).copied()
    }

    /// The nodes that belong to the cluster.
    pub(crate) fn members(&self) -> Vec<u64> {
        self.lists().members.iter().copied().collect()
    }

    /// The nodes that were removed and still run.
    pub(crate) fn removed(&self) -> Vec<u64> {
        self.lists().removed.iter().copied().collect()
    }
}
