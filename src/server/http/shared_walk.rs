//! Shares a walk through a tenant's items between requests.
//!
//! At most one walk of a scope runs at a time, and none while nobody asks. The caller decides for
//! how long it reuses a result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::runtime::{self, Instant};

/// The spread items and bundles that a walk reads between two turns of the event loop.
pub(super) const COMPOSITES_AT_ONCE: usize = 16;
/// A scope is dropped once nobody has asked for it for this long. No caller reuses a result longer.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(60);
/// The most scopes that are kept, which bounds the memory of their results.
const SCOPES_MAX: usize = 64;

/// The walks of one kind, by scope.
pub(crate) struct SharedWalks<S, T>(Mutex<BTreeMap<S, KeptWalk<T>>>);

struct KeptWalk<T> {
    used: Instant,
    walk: Arc<SharedWalk<T>>,
}

/// The walks of one scope. Only the end of a walk wakes the subscribers.
pub(super) struct SharedWalk<T>(watch::Sender<WalkState<T>>);

struct WalkState<T> {
    latest: Option<Arc<T>>,
    is_running: bool,
}

impl<S, T> Default for SharedWalks<S, T> {
    fn default() -> Self {
        SharedWalks(Mutex::new(BTreeMap::new()))
    }
}

impl<S: Ord + Clone, T> SharedWalks<S, T> {
    /// Returns the walk of a scope. A new scope may displace the one that has been idle longest.
    pub(super) fn of(&self, scope: &S) -> Arc<SharedWalk<T>> {
        let now = runtime::now();
        let mut all = self.0.lock();
        all.retain(|_, kept| now < kept.used + IDLE_MAX);
        if all.len() >= SCOPES_MAX && !all.contains_key(scope) {
            let idlest = all.iter().min_by_key(|(_, kept)| kept.used).map(|(it, _)| it.clone());
            all.retain(|other, _| Some(other) != idlest.as_ref());
        }
        let kept = all.entry(scope.clone()).or_insert_with(|| {
            let state = WalkState { latest: None, is_running: false };
            KeptWalk { used: now, walk: Arc::new(SharedWalk(watch::Sender::new(state))) }
        });
        kept.used = now;
        Arc::clone(&kept.walk)
    }
}

impl<T: Send + Sync + 'static> SharedWalk<T> {
    /// Returns the result of the walk that ended last.
    pub(super) fn latest(&self) -> Option<Arc<T>> {
        self.0.borrow().latest.clone()
    }

    /// Starts `walk` unless another one runs, and waits for the result. Returns `None` if `until`
    /// comes first. The walk then goes on for the next request.
    pub(super) async fn refresh(
        self: &Arc<Self>,
        walk: impl Future<Output = T> + Send + 'static,
        until: Instant,
    ) -> Option<Arc<T>> {
        let mut ends = self.0.subscribe();
        let mut was_running = false;
        self.0.send_if_modified(|state| {
            was_running = std::mem::replace(&mut state.is_running, true);
            false
        });
        if !was_running {
            let shared = Arc::clone(self);
            // In a task of its own, so that a caller who gives up does not cancel it.
            runtime::spawn(async move {
                let latest = Some(Arc::new(walk.await));
                shared.0.send_replace(WalkState { latest, is_running: false });
            });
        }
        let has_ended = async { ends.changed().await.is_ok() };
        if runtime::timeout_at(until, has_ended).await.unwrap_or(false) {
            self.latest()
        } else {
            None
        }
    }
}
