//! Finds the connection that has been idle longest, to make room at the limit of connections.
//!
//! A request takes no lock here. A connection stays listed under an earlier time until a search
//! finds it there, and moves it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::activity::Activity;
use crate::runtime::{self, Instant, time_between};

/// A connection that was used more recently stays. Its next request may be on the way, and its
/// caller would not know the outcome.
const IDLE_MIN: Duration = Duration::from_millis(250);
/// The most busy connections that one search passes.
const BUSY_MAX: usize = 64;

/// A node's connections, by the time since which they are idle.
#[derive(Debug, Default)]
pub(super) struct IdleOrder(Mutex<Listing>);

// Keeps the public `Connections` unwind-safe. No update here can be left half done.
impl std::panic::RefUnwindSafe for IdleOrder {}

#[derive(Debug, Default)]
struct Listing {
    by_time: BTreeMap<ListedAt, Arc<Activity>>,
    times: BTreeMap<u64, Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ListedAt {
    /// No later than the end of the connection's last request.
    time: Instant,
    number: u64,
}

impl Listing {
    fn insert(&mut self, at: ListedAt, activity: Arc<Activity>) {
        self.times.insert(at.number, at.time);
        self.by_time.insert(at, activity);
    }
}

impl IdleOrder {
    pub(super) fn add(&self, number: u64, activity: &Arc<Activity>) {
        self.0.lock().insert(ListedAt { time: activity.opened_at(), number }, Arc::clone(activity));
    }

    /// Takes a connection off the list. Returns false if it was not on it.
    pub(super) fn remove(&self, number: u64) -> bool {
        let mut listing = self.0.lock();
        let Some(time) = listing.times.remove(&number) else { return false };
        listing.by_time.remove(&ListedAt { time, number }).is_some()
    }

    /// Takes the connection that has been idle longest off the list, if any is idle.
    pub(super) fn take_longest_idle(&self) -> Option<Arc<Activity>> {
        let now = runtime::now();
        let mut listing = self.0.lock();
        let mut busy = 0;
        while busy < BUSY_MAX {
            let first = listing.by_time.first_entry()?;
            if time_between(first.key().time, now) < IDLE_MIN {
                return None;
            }
            let (at, activity) = first.remove_entry();
            let idle_since = activity.idle_since();
            if idle_since.is_some_and(|since| since <= at.time) {
                listing.times.remove(&at.number);
                return Some(activity);
            }
            busy += usize::from(idle_since.is_none());
            listing.insert(ListedAt { time: idle_since.unwrap_or(now), ..at }, activity);
        }
        None
    }
}
