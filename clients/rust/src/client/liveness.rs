//! Each node's last signs of life and of death.
//!
//! They decide where an attempt goes and how long it waits, never the result of a call.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use crate::runtime::{Instant, now};

/// A silent failure after this time counts as a timeout. A quicker one is cheap to meet again.
const TIMEOUT_MIN: Duration = Duration::from_millis(500);
/// The rotation skips a node for this long after a timeout. It exceeds a default attempt.
const SUSPECT: Duration = Duration::from_secs(3);
/// The most nodes on record. Redirects can name any number, so one more clears the table.
pub(super) const NODES_MAX: usize = 256;

/// The signs of all nodes that a client has tried, by base URL.
#[derive(Default)]
pub(super) struct Liveness(Mutex<BTreeMap<String, LifeSigns>>);

/// The last time of each event. `None` compares as earlier than any time.
#[derive(Clone, Copy, Default)]
pub(super) struct LifeSigns {
    answered_at: Option<Instant>,
    timed_out_at: Option<Instant>,
    probed_at: Option<Instant>,
    /// The node left a probe unanswered, and another node answered one.
    vanished_at: Option<Instant>,
}

impl LifeSigns {
    pub(super) fn has_answered_since(self, sent_at: Instant) -> bool {
        self.answered_at > Some(sent_at)
    }

    pub(super) fn has_vanished_since(self, sent_at: Instant) -> bool {
        self.vanished_at > Some(sent_at) && !self.has_answered_since(sent_at)
    }
}

impl Liveness {
    pub(super) fn of(&self, node: &str) -> LifeSigns {
        self.0.lock().get(node).copied().unwrap_or_default()
    }

    /// Returns whether the node has just timed out, and has not answered since.
    pub(super) fn is_suspect(&self, node: &str) -> bool {
        let signs = self.of(node);
        signs.timed_out_at.is_some_and(|at| !signs.has_answered_since(at) && now() < at + SUSPECT)
    }

    /// Returns the nodes that have answered, the latest first.
    pub(super) fn by_last_answer(&self) -> Vec<String> {
        let nodes = self.0.lock();
        let mut answering =
            Vec::from_iter(nodes.iter().filter(|(_, signs)| signs.answered_at.is_some()));
        answering.sort_by_key(|(_, signs)| Reverse(signs.answered_at));
        answering.into_iter().map(|(node, _)| node.clone()).collect()
    }

    pub(super) fn note_answer(&self, node: &str) {
        self.update(node, |signs| signs.answered_at = Some(now()));
    }

    /// Notes that a request got no answer.
    pub(super) fn note_silence(&self, node: &str, sent_at: Instant, until: Instant) {
        self.update(node, |signs| {
            if is_timeout(sent_at, until) && !signs.has_answered_since(sent_at) {
                signs.timed_out_at = Some(now());
            }
        });
    }

    pub(super) fn note_vanished(&self, node: &str) {
        self.update(node, |signs| signs.vanished_at = Some(now()));
    }

    /// Claims a node's next probe, if `may_probe` agrees. The last one must have begun before
    /// `sent_at`, and at least `interval` ago.
    pub(super) fn claim_probe(
        &self,
        node: &str,
        sent_at: Instant,
        interval: Duration,
        may_probe: impl FnOnce() -> bool,
    ) -> bool {
        self.update(node, |signs| {
            let is_probed = signs.probed_at.is_some_and(|at| at > sent_at || now() < at + interval);
            if is_probed || !may_probe() {
                return false;
            }
            signs.probed_at = Some(now());
            true
        })
    }

    fn update<T>(&self, node: &str, change: impl FnOnce(&mut LifeSigns) -> T) -> T {
        let mut nodes = self.0.lock();
        if let Some(signs) = nodes.get_mut(node) {
            return change(signs);
        }
        if nodes.len() >= NODES_MAX {
            nodes.clear();
        }
        change(nodes.entry(node.to_owned()).or_default())
    }
}

/// Returns whether a request that has just failed without an answer counts as timed out.
pub(super) fn is_timeout(sent_at: Instant, until: Instant) -> bool {
    now() >= until.min(sent_at + TIMEOUT_MIN)
}
