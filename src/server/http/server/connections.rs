//! Counts a node's open connections and enforces their limit.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use super::activity::Activity;
use super::idle::IdleOrder;
use super::listen::Backlog;
use super::visitor::{Visitor, Visitors};
use crate::access::AccessControl;
use crate::http::door::figures::DoorFigures;

/// The most connections beyond the limit. Further ones wait in the kernel's backlog.
pub(crate) const SURPLUS_MAX: usize = 64;

/// The connections that are open, over all HTTP threads of a node. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Connections {
    inner: Arc<ConnectionCounts>,
}

#[derive(Debug, Default)]
struct ConnectionCounts {
    now: AtomicUsize,
    refused: AtomicU64,
    /// The most connections that the file descriptors allow; 0 when they set no bound.
    ceiling: AtomicUsize,
    /// The connections without a place: those above the limit, and evicted ones that are closing.
    surplus: AtomicUsize,
    evicted: AtomicU64,
    idle: IdleOrder,
    backlog: Backlog,
    doors: Arc<DoorFigures>,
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

    pub(crate) fn attach_access(&self, access: &Arc<AccessControl>) {
        self.inner.visitors.access.get_or_init(|| Arc::clone(access));
    }

    /// Returns the figures of the threads' doors.
    pub(crate) fn doors(&self) -> &Arc<DoorFigures> {
        &self.inner.doors
    }

    pub(super) fn backlog(&self) -> &Backlog {
        &self.inner.backlog
    }

    /// Returns `max`, or the ceiling if that is lower.
    fn limit(&self, max: usize) -> usize {
        let ceiling = self.inner.ceiling.load(Ordering::Relaxed);
        if ceiling > 0 { max.min(ceiling) } else { max }
    }

    /// Returns whether one more connection may be accepted, even if it is above the limit.
    pub(super) fn has_spare_descriptor(&self) -> bool {
        self.inner.surplus.load(Ordering::Relaxed) < SURPLUS_MAX
    }

    /// Admits a connection. At `max` or the ceiling, the longest idle one makes room for it.
    pub(super) fn admit(&self, max: usize, from: IpAddr) -> ConnectionPermit {
        let counts = &*self.inner;
        let limit = self.limit(max);
        let visitor = counts.visitors.enter(from, limit / 2);
        let activity = Arc::new(Activity::new());
        let is_full = counts.now.fetch_add(1, Ordering::Relaxed) >= limit;
        if is_full {
            counts.surplus.fetch_add(1, Ordering::Relaxed);
        }
        let is_over_limit = is_full && !self.evict_longest_idle();
        if is_over_limit {
            counts.now.fetch_sub(1, Ordering::Relaxed);
        } else {
            counts.idle.add(visitor.number(), &activity);
        }
        ConnectionPermit { connections: self.clone(), visitor, activity, is_over_limit }
    }

    /// Tells the longest idle connection to close. It counts as surplus until it has.
    fn evict_longest_idle(&self) -> bool {
        let Some(idle) = self.inner.idle.take_longest_idle() else { return false };
        self.inner.now.fetch_sub(1, Ordering::Relaxed);
        self.inner.evicted.fetch_add(1, Ordering::Relaxed);
        idle.eviction.notify_one();
        true
    }

    pub(super) fn count_refusal(&self) {
        self.inner.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of idle connections that have made room since startup.
    pub(crate) fn evicted(&self) -> u64 {
        self.inner.evicted.load(Ordering::Relaxed)
    }
}

/// Counts as one connection until it is dropped.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    pub(super) connections: Connections,
    pub(super) visitor: Arc<Visitor>,
    pub(super) activity: Arc<Activity>,
    /// Whether the connection has no place, and gets only one answer.
    pub(super) is_over_limit: bool,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let counts = &*self.connections.inner;
        // Only a connection with a place is listed.
        let has_place = counts.idle.remove(self.visitor.number());
        let count = if has_place { &counts.now } else { &counts.surplus };
        count.fetch_sub(1, Ordering::Relaxed);
    }
}
