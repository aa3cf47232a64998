//! Finds the members of a cluster by asking the nodes that are known so far.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_client::CallError;
use holdfast_client::collect::CollectTree;

use super::unknown_nodes::{NodeReply, address_of};
use super::view::NodeView;
use crate::GlobalArgs;
use crate::credentials::CredentialArgs;

/// The most addresses that one search asks: several times the largest cluster.
const ADDRESSES_MAX: usize = 256;

/// The nodes of `holdfast demo` and of `config/cluster/`. The first is the default of `--url`.
const LOCAL_CLUSTER: [&str; 3] = ["127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"];

/// Returns the URLs of the documented local cluster's other nodes, if `urls` names one of them.
pub(super) fn local_siblings(credentials: &CredentialArgs, urls: &[String]) -> Vec<String> {
    let is_named = |address: &&str| urls.iter().any(|url| address_of(url) == *address);
    if !LOCAL_CLUSTER.iter().any(is_named) {
        return Vec::new();
    }
    let others = LOCAL_CLUSTER.into_iter().filter(|address| !is_named(address));
    others.map(|address| credentials.url_of(address)).collect()
}

/// Returns the URLs of the other members in a node's view.
pub(super) fn members_of(credentials: &CredentialArgs, view: &NodeView) -> Vec<String> {
    let others = view.nodes.iter().filter(|node| node.id != view.node);
    let addresses = others.map(|node| &node.http_addr).filter(|at| !at.is_empty());
    addresses.map(|at| credentials.url_of(at)).collect()
}

/// The outcome of asking a cluster's members.
#[derive(Default)]
pub(crate) struct MemberReplies {
    pub(crate) answers: Vec<NodeReply>,
    /// Why each other node gave no view, by `host:port`.
    pub(crate) failures: BTreeMap<String, CallError>,
}

/// Asks `urls`, then every further member that a node of this cluster names. Each address is asked
/// once, and none of `skipped`. A closed port is retried for as long as `patience` lasts.
pub(crate) async fn poll_members(
    global: &GlobalArgs,
    cluster_id: Option<&str>,
    mut urls: Vec<String>,
    skipped: &[&str],
    patience: Duration,
) -> MemberReplies {
    let mut visited: BTreeSet<String> = skipped.iter().map(|at| (*at).to_owned()).collect_tree();
    let mut replies = MemberReplies::default();
    while !urls.is_empty() {
        urls.retain(|url| {
            visited.len() < ADDRESSES_MAX && visited.insert(address_of(url).to_owned())
        });
        let round = NodeReply::try_all(global, &urls, patience).await;
        let ours = round.answers.iter().filter(|one| one.view.cluster_id.as_deref() == cluster_id);
        urls = ours.flat_map(|one| members_of(&global.credentials, &one.view)).collect();
        replies.answers.extend(round.answers);
        replies.failures.extend(round.failures);
    }
    replies
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_documented_local_addresses_have_siblings() {
        let siblings = |url: &str| local_siblings(&CredentialArgs::default(), &[url.to_owned()]);
        let expected = ["http://127.0.0.1:7102", "http://127.0.0.1:7103"];
        assert_eq!(siblings("http://127.0.0.1:7101/"), expected);
        assert!(siblings("http://n1:7101").is_empty());
        assert!(siblings("http://127.0.0.1:8101").is_empty());
    }
}
