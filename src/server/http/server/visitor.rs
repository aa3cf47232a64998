//! Connections that have not sent a valid token.
//!
//! On a node that requires tokens they get half of the connection limit. Every connection begins
//! as one of them, so the oldest makes room: refusing the newest would lock out real callers.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use axum::http::Extensions;
use axum::http::request::Parts;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::access::AccessControl;

/// A node's unauthenticated connections, in order of arrival.
#[derive(Debug, Default)]
pub(super) struct Visitors {
    pub(super) access: OnceLock<Arc<AccessControl>>,
    next: AtomicU64,
    unauthenticated: Mutex<BTreeMap<u64, Arc<Notify>>>,
}

// Keeps the public `Connections` unwind-safe. No update here can be left half done.
impl std::panic::RefUnwindSafe for Visitors {}

/// The client of one connection.
#[derive(Debug)]
pub(crate) struct Visitor {
    all: Arc<Visitors>,
    number: u64,
    address: IpAddr,
    is_authenticated: AtomicBool,
    eviction: Arc<Notify>,
}

impl Visitors {
    /// Registers a connection, and evicts older ones beyond `places`.
    pub(super) fn enter(self: &Arc<Self>, address: IpAddr, places: usize) -> Arc<Visitor> {
        let number = self.next.fetch_add(1, Relaxed);
        let eviction = Arc::new(Notify::new());
        let is_required = self.access.get().is_some_and(|access| access.is_required());
        let mut waiting = self.unauthenticated.lock();
        while is_required
            && waiting.len() >= places
            && let Some((_, oldest)) = waiting.pop_first()
        {
            oldest.notify_one();
        }
        waiting.insert(number, Arc::clone(&eviction));
        let all = Arc::clone(self);
        let is_authenticated = AtomicBool::new(false);
        Arc::new(Visitor { all, number, address, is_authenticated, eviction })
    }
}

impl Visitor {
    /// Adds the visitor to a request, unless access control has no use for it.
    pub(super) fn attach(self: &Arc<Self>, extensions: &mut Extensions) {
        if !self.is_authenticated.load(Relaxed)
            && self.all.access.get().is_some_and(|access| access.is_in_use())
        {
            extensions.insert(Arc::clone(self));
        }
    }

    pub(crate) fn of(request: &Parts) -> Option<&Visitor> {
        request.extensions.get::<Arc<Visitor>>().map(Arc::as_ref)
    }

    /// Returns the number of the connection, which no other of this node has.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn address(&self) -> IpAddr {
        self.address
    }

    pub(crate) fn mark_authenticated(&self) {
        self.is_authenticated.store(true, Relaxed);
        self.all.unauthenticated.lock().remove(&self.number);
    }

    /// Runs a connection until it ends or is evicted.
    pub(super) async fn host(self: Arc<Self>, connection: impl Future<Output = ()>) {
        let mut connection = pin!(connection);
        let mut evicted = pin!(self.eviction.notified());
        poll_fn(|cx| {
            if !self.is_authenticated.load(Relaxed) && evicted.as_mut().poll(cx).is_ready() {
                return Poll::Ready(());
            }
            connection.as_mut().poll(cx)
        })
        .await;
    }
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.all.unauthenticated.lock().remove(&self.number);
    }
}
