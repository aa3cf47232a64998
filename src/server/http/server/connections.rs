//! Counts a node's open connections and enforces their limit.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use super::visitor::{Visitor, Visitors};
use crate::access::AccessControl;

/// The connections that are open, over all HTTP threads of a node. Cheap to clone.
#[derive(Debug, Clone, Default)]
// Released: its public shape is fixed.
pub struct Connections {
    inner: Arc<ConnectionCounts>,
}

#[derive(Debug, Default)]
struct ConnectionCounts {
    now: AtomicUsize,
    refused: AtomicU64,
    /// The most connections that the file descriptors allow; 0 when they set no bound.
    ceiling: AtomicUsize,
    /// Connections that are being answered 503.
    rejecting: Arc<AtomicUsize>,
    visitors: Arc<Visitors>,
}

impl Connections {
    /// Returns the number of open connections.
    pub fn open(&self) -> usize {
        self.inner.now.load(Ordering::Relaxed)
    }

    /// Returns the number of connections rejected since startup.
    pub fn refused(&self) -> u64 {
        self.inner.refused.load(Ordering::Relaxed)
    }

    /// Admits at most `ceiling` connections from now on. Open connections stay.
    pub(crate) fn set_ceiling(&self, ceiling: usize) {
        self.inner.ceiling.store(ceiling, Ordering::Relaxed);
    }

    /// Returns the count of connections that are being answered 503.
    pub(crate) fn rejecting(&self) -> Arc<AtomicUsize> {
        Arc::clone(&self.inner.rejecting)
    }

    pub(crate) fn attach_access(&self, access: &Arc<AccessControl>) {
        self.inner.visitors.access.get_or_init(|| Arc::clone(access));
    }

    /// Admits a connection, unless `max` or the ceiling is reached.
    pub(crate) fn try_acquire(&self, max: usize, from: IpAddr) -> Option<ConnectionPermit> {
        let ceiling = self.inner.ceiling.load(Ordering::Relaxed);
        let max = if ceiling > 0 { max.min(ceiling) } else { max };
        let visitor = self.inner.visitors.enter(from, max / 2);
        let taken = self.inner.now.fetch_add(1, Ordering::Relaxed);
        let permit = ConnectionPermit { connections: self.clone(), visitor };
        if taken >= max {
            self.inner.refused.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        Some(permit)
    }
}

/// Counts as one open connection until it is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    connections: Connections,
    pub(super) visitor: Arc<Visitor>,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.connections.inner.now.fetch_sub(1, Ordering::Relaxed);
    }
}
