//! A shop's verbs, and the paths of their requests.
//!
//! The verbs of a [`Fleet`] retry until the answer is definite, and those of a [`Caller`] send
//! once. No verb checks the status or percent-encodes an id.

use std::time::Duration;

use serde_json::{Value, json};

use super::{Answer, Caller, Fleet, Sent};

impl Fleet {
    /// Places a hold on an item.
    pub(crate) async fn place(&self, node: usize, item: &str, key: &str, body: &Value) -> Answer {
        self.insist(node, &place_path(item), key, body).await
    }

    pub(crate) async fn read_hold(&self, node: usize, hold: &str) -> Answer {
        self.read(node, &hold_path(hold)).await
    }

    /// Confirms all units of a hold.
    pub(crate) async fn confirm(&self, node: usize, hold: &str, key: &str) -> Answer {
        self.insist(node, &verb_path(hold, "confirm"), key, &json!({})).await
    }

    /// Releases all units of a hold.
    pub(crate) async fn release(&self, node: usize, hold: &str, key: &str) -> Answer {
        self.insist(node, &verb_path(hold, "release"), key, &json!({})).await
    }
}

impl Caller {
    /// Places a hold with the default deadline.
    pub(crate) async fn place(&mut self, item: &str, key: &str, body: &Value) -> Sent {
        self.post(&place_path(item), key, body).await
    }

    /// Places a hold with this deadline.
    pub(crate) async fn place_within(
        &mut self,
        item: &str,
        key: &str,
        body: &Value,
        within: Duration,
    ) -> Sent {
        self.post_within(&place_path(item), key, body, within).await
    }
}

pub(crate) fn place_path(item: &str) -> String {
    format!("/v1/items/{item}/holds")
}

/// Returns the method and the path of a placement.
pub(crate) fn place_line(item: &str) -> String {
    format!("POST {}", place_path(item))
}

pub(crate) fn hold_path(hold: &str) -> String {
    format!("/v1/holds/{hold}")
}

/// Returns the path of a change to a hold, such as `extend` or `ship`.
pub(crate) fn verb_path(hold: &str, verb: &str) -> String {
    format!("{}/{verb}", hold_path(hold))
}
