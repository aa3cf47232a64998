//! The configured nodes, and a bounded cache of leader hints.
//!
//! A hint only selects the first node to try. When a node fails, the client drops its hints and
//! tries the next node. A stall moves only its own call, because the node may serve all other items
//! and the next one may be dead. The rotation skips the nodes that have just timed out.
//!
//! A URL with a path names a gateway. The addresses that the nodes behind it report may mean
//! another cluster on this side of it, so the client learns none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::CallError;
use super::liveness::Liveness;
use crate::collect::CollectTree;

/// The most routes (items) with a hint. One more clears the cache.
const HINTS_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct NodeAddresses {
    nodes: Vec<String>,
    /// Further members, which follow `nodes` in the rotation.
    spares: Mutex<Vec<String>>,
    turn: AtomicUsize,
    /// The `http` nodes that are known to accept plain requests.
    plain: Mutex<BTreeSet<String>>,
    hints: Mutex<BTreeMap<String, String>>,
    by_id: Mutex<BTreeMap<u64, String>>,
    pub(super) liveness: Liveness,
}

impl NodeAddresses {
    pub(super) fn new(nodes: &[String]) -> Result<NodeAddresses, CallError> {
        if nodes.is_empty() {
            return Err(CallError::Invalid("a client needs the URL of at least one node".into()));
        }
        let nodes = nodes.iter().map(|node| base_url(node)).collect::<Result<_, _>>()?;
        Ok(NodeAddresses { nodes, ..NodeAddresses::default() })
    }

    /// Returns the route's last known leader, or else the current node of the rotation.
    pub(super) fn first(&self, route: Option<&str>) -> String {
        let hint = route.and_then(|route| self.hints.lock().get(route).cloned());
        hint.unwrap_or_else(|| self.at_turn(self.turn.load(Ordering::Relaxed)))
    }

    fn at_turn(&self, turn: usize) -> String {
        let spares = self.spares.lock();
        let at = turn % (self.nodes.len() + spares.len());
        self.nodes.get(at).unwrap_or_else(|| &spares[at - self.nodes.len()]).clone()
    }

    /// Drops the hints for a failed node and returns the next node to try.
    pub(super) fn after_failure_of(&self, node: &str) -> String {
        self.hints.lock().retain(|_, hinted| hinted != node);
        let turn = self.turn.load(Ordering::Relaxed);
        let current = self.at_turn(turn);
        if current != node {
            return current;
        }
        let next = self.turn_after(turn);
        self.turn.store(next, Ordering::Relaxed);
        self.at_turn(next)
    }

    /// Returns the node that [`NodeAddresses::after_failure_of`] would, and changes nothing.
    pub(super) fn instead_of(&self, node: &str) -> String {
        let turn = self.turn.load(Ordering::Relaxed);
        let current = self.at_turn(turn);
        if current == node { self.at_turn(self.turn_after(turn)) } else { current }
    }

    /// Returns the next turn of another node that is not suspect, or else simply the next.
    fn turn_after(&self, turn: usize) -> usize {
        let count = self.nodes.len() + self.spares.lock().len();
        let mut later = (1..count).map(|step| turn + step);
        let healthy = later.find(|later| !self.liveness.is_suspect(&self.at_turn(*later)));
        healthy.unwrap_or(turn + 1) % count
    }

    /// Drops a route's hint, and returns the next node for a call that has stalled.
    pub(super) fn after_stall_at(&self, node: &str, route: Option<&str>) -> String {
        if let Some(route) = route {
            self.hints.lock().remove(route);
        }
        let current = self.turn.load(Ordering::Relaxed);
        self.at_turn(self.turn_of(node).map_or(current, |turn| self.turn_after(turn)))
    }

    /// Moves the rotation from a node at which a call has stalled to the one that decided it.
    pub(super) fn replace(&self, stalled: &str, deciding: &str) {
        if self.at_turn(self.turn.load(Ordering::Relaxed)) == stalled
            && let Some(turn) = self.turn_of(deciding)
        {
            self.turn.store(turn, Ordering::Relaxed);
        }
    }

    fn turn_of(&self, node: &str) -> Option<usize> {
        self.nodes.iter().chain(&*self.spares.lock()).position(|known| known == node)
    }

    /// Returns whether `nodes` contains every node of the rotation.
    pub(super) fn are_all_in(&self, nodes: &BTreeSet<String>) -> bool {
        self.nodes.iter().chain(&*self.spares.lock()).all(|node| nodes.contains(node))
    }

    /// Replaces the members that follow the configured nodes in the rotation.
    pub(super) fn set_spares(&self, urls: &[String]) {
        let urls = urls.iter().filter_map(|url| self.learned_url(url));
        *self.spares.lock() = urls.filter(|url| !self.nodes.contains(url)).collect();
    }

    pub(super) fn mixes_schemes(&self) -> bool {
        self.nodes.iter().any(|node| is_https(node) != is_https(&self.nodes[0]))
    }

    /// Returns the base URL to which `location` redirects a request for `path`.
    pub(super) fn redirected_url(&self, location: &str, path: &str) -> Option<String> {
        match location.strip_suffix(path) {
            Some(base) if has_path(base) => self.secured_url(base),
            Some(_) | None => self.learned_url(origin_of(location)),
        }
    }

    /// Returns the base URL for a node's address in a response.
    fn learned_url(&self, address: &str) -> Option<String> {
        let is_behind_gateway = self.nodes.iter().any(|node| has_path(node));
        self.secured_url(address).filter(|_| !is_behind_gateway)
    }

    /// A response cannot downgrade `https`.
    fn secured_url(&self, address: &str) -> Option<String> {
        let url = base_url(address).ok()?;
        let keeps_tls = self.nodes.iter().any(|node| is_https(node));
        Some(if keeps_tls { url.replacen("http://", "https://", 1) } else { url })
    }

    /// Returns whether a token would cross the network in clear text to a node that may refuse it.
    pub(super) fn needs_plain_check(&self, node: &str) -> bool {
        let Some(address) = origin_of(node).strip_prefix("http://") else { return false };
        let is_local = address.starts_with("localhost:")
            || address.parse::<std::net::SocketAddr>().is_ok_and(|at| at.ip().is_loopback());
        !is_local && !self.plain.lock().contains(node)
    }

    pub(super) fn record_plain(&self, node: &str) {
        let mut plain = self.plain.lock();
        if plain.len() < HINTS_MAX {
            plain.insert(node.to_owned());
        }
    }

    /// Records each node's address, so that a hint can be a node id.
    pub(super) fn learn_nodes(&self, nodes: impl IntoIterator<Item = (u64, String)>) {
        let known = nodes.into_iter().filter_map(|(id, at)| Some((id, self.learned_url(&at)?)));
        *self.by_id.lock() = known.collect_tree();
    }

    /// Returns the id of the node at this address, if it is known.
    pub(super) fn id_of(&self, node: &str) -> Option<u64> {
        self.by_id.lock().iter().find(|(_, at)| *at == node).map(|(id, _)| *id)
    }

    /// Records a route's leader, given as an address or a node id. Ignores unknown ids.
    pub(super) fn learn(&self, route: Option<&str>, leader: &str) {
        let Some(route) = route else { return };
        let leader = match leader.parse::<u64>() {
            Ok(id) => self.by_id.lock().get(&id).cloned(),
            Err(_) => self.learned_url(leader),
        };
        let Some(leader) = leader else { return };
        let mut hints = self.hints.lock();
        if hints.len() >= HINTS_MAX && !hints.contains_key(route) {
            hints.clear();
        }
        hints.insert(route.to_owned(), leader);
    }
}

#[doc(hidden)]
pub fn is_https(url: &str) -> bool {
    url.starts_with("https://")
}

/// Returns a URL up to the end of its authority.
fn origin_of(url: &str) -> &str {
    let authority_at = url.find("://").map_or(0, |at| at + "://".len());
    url[authority_at..].find(['/', '?']).map_or(url, |end| &url[..authority_at + end])
}

fn has_path(url: &str) -> bool {
    origin_of(url).len() < url.len()
}

/// Returns an `http` or `https` URL without its final slashes. A bare `host:port` means `http`.
///
/// # Errors
///
/// [`CallError::Invalid`] for any other form, and for a part that no request could carry.
fn base_url(text: &str) -> Result<String, CallError> {
    let invalid =
        || CallError::Invalid(format!("{text:?} is not a URL like http://127.0.0.1:7101"));
    let scheme = if is_https(text) { "https" } else { "http" };
    let rest = match text.split_once("://") {
        Some(("http" | "https", rest)) => rest,
        Some(_) => return Err(invalid()),
        None if text.contains(':') => text,
        None => return Err(invalid()),
    };
    if rest.contains(['?', '#', '@']) {
        // The text may have a password.
        let message = "a node's URL cannot have a user, a query or a fragment";
        return Err(CallError::Invalid(message.to_owned()));
    }
    let url = format!("{scheme}://{}", rest.trim_end_matches('/'));
    match url.parse::<http::Uri>() {
        Ok(parsed) if parsed.host().is_some_and(|host| !host.is_empty()) => Ok(url),
        Ok(_) | Err(_) => Err(invalid()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_does_not_answer_loses_its_hints_and_its_turn() {
        let nodes = ["http://a:1".to_owned(), "b:2".to_owned()];
        let addresses = NodeAddresses::new(&nodes).expect("two nodes");
        addresses.learn(Some("x"), "http://c:3");
        assert_eq!(addresses.first(Some("x")), "http://c:3");
        assert_eq!(addresses.first(Some("y")), "http://a:1");
        assert_eq!(addresses.after_failure_of("http://c:3"), "http://a:1");
        assert_eq!(addresses.first(Some("x")), "http://a:1");
        assert_eq!(addresses.after_failure_of("http://a:1"), "http://b:2");
        assert_eq!(addresses.first(Some("x")), "http://b:2");
    }

    #[test]
    fn a_node_id_is_a_hint_once_its_address_is_known() {
        let addresses = NodeAddresses::new(&["http://a:1".to_owned()]).expect("one node");
        addresses.learn(Some("x"), "2");
        assert_eq!(addresses.first(Some("x")), "http://a:1");
        addresses.learn_nodes([(2, "b:2".to_owned())]);
        addresses.learn(Some("x"), "2");
        assert_eq!(addresses.first(Some("x")), "http://b:2");
    }

    #[test]
    fn what_is_not_an_http_url_is_refused_by_name() {
        for bad in ["", "a", "https://", "ftp://a:1", "http://", "http://a b:1"] {
            let error = base_url(bad).expect_err(bad).to_string();
            assert!(error.contains("is not a URL"), "{bad}: {error}");
        }
        for lossy in ["http://a:1/?x", "http://a:1#x", "http://ann:secret@a:1"] {
            assert!(!base_url(lossy).expect_err(lossy).to_string().contains("secret"));
        }
    }

    /// `--url http://gateway/staging` changed the production cluster at `http://gateway/`.
    #[test]
    fn path_of_a_gateway_is_kept_whatever_the_responses_say() {
        let addresses = NodeAddresses::new(&["http://gateway/staging/".to_owned()]).expect("a URL");
        addresses.learn(Some("x"), "http://127.0.0.1:7101");
        addresses.set_spares(&["http://127.0.0.1:7102".to_owned()]);
        assert_eq!(addresses.first(Some("x")), "http://gateway/staging");
        assert_eq!(addresses.after_failure_of("http://gateway/staging"), "http://gateway/staging");
        let redirected = |location| addresses.redirected_url(location, "/v1/x");
        let secure = redirected("https://gateway/staging/v1/x");
        assert_eq!(secure.as_deref(), Some("https://gateway/staging"));
        assert_eq!(redirected("http://gateway/v1/x"), None);
    }
}
