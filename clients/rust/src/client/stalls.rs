//! The subjects that a shard has lately left undecided, so that their calls can travel apart.
//!
//! A call's *subject* is the items or the hold that it names: sorted path segments, joined by `/`.
//! It is empty if they are not known. A stall changes how a call travels, never its result.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;

use super::encoding::path_segment;
use crate::runtime::{Instant, now};

/// A subject stays stalled for this long. It exceeds a default attempt and its backoff.
const STALL: Duration = Duration::from_secs(5);
/// The most stalled subjects. One more clears the table.
const STALLS_MAX: usize = 4_096;

/// The end of each stall. A success ends none, because the other buckets of a paused item go on
/// selling.
#[derive(Default)]
pub(super) struct Stalls(Mutex<BTreeMap<String, Instant>>);

impl Stalls {
    pub(super) fn add(&self, subject: &str) {
        if subject.is_empty() {
            return;
        }
        let mut ends = self.0.lock();
        if ends.len() >= STALLS_MAX {
            ends.clear();
        }
        ends.insert(subject.to_owned(), now() + STALL);
    }

    /// Returns whether the subject is stalled, or has an item that has stalled by itself.
    pub(super) fn contains(&self, subject: &str) -> bool {
        let ends = self.0.lock();
        let is_stalled = |part: &str| ends.get(part).is_some_and(|end| now() < *end);
        !ends.is_empty() && (is_stalled(subject) || subject.split('/').any(is_stalled))
    }
}

/// Returns the subject of a placement: every item from which it may take units.
pub(super) fn subject_of_placement(own_item: Option<&str>, body: &[u8]) -> String {
    #[derive(Default, Deserialize)]
    struct CartItems {
        lines: Vec<LineItems>,
    }
    #[derive(Deserialize)]
    struct LineItems {
        item: Option<String>,
        from: Option<Vec<String>>,
    }
    let cart: CartItems = serde_json::from_slice(body).unwrap_or_default();
    let mut segments = Vec::from_iter(own_item.map(path_segment));
    for line in &cart.lines {
        let names = line.item.iter().chain(line.from.iter().flatten());
        segments.extend(names.map(|name| path_segment(name)));
    }
    segments.sort_unstable();
    segments.dedup();
    segments.join("/")
}

#[cfg(not(feature = "sim"))]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_of_a_cart_has_each_item_once() {
        let body = br#"{"lines": [{"item": "b/M"}, {"from": ["c", "a"]}]}"#;
        assert_eq!(subject_of_placement(Some("c"), body), "a/b%2FM/c");
    }

    #[test]
    fn stalled_item_stalls_its_carts_but_a_stalled_cart_none_of_its_items() {
        let stalls = Stalls::default();
        stalls.add("a");
        stalls.add("b/c");
        assert!(stalls.contains("a/b") && stalls.contains("b/c"));
        assert!(!stalls.contains("b") && !stalls.contains("b/d"));
    }
}
