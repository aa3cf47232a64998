//! Detects wiped members before `cluster init`. A wiped member looks like a new node, but a second
//! cluster at its address would receive the first cluster's buyers.

use std::time::Duration;

use crate::status::unknown_nodes::{NodeReply, address_of, other_known_urls};
use crate::status::view::NodeView;
use crate::{CliError, GlobalArgs};

/// Refuses empty nodes whose address another known cluster lists as a member.
///
/// # Errors
///
/// [`CliError::Usage`] with the command that replaces the node.
pub(super) async fn refuse_members(global: &GlobalArgs, nodes: &[String]) -> Result<(), CliError> {
    let others =
        NodeReply::fetch_all(global, &other_known_urls(global, nodes), Duration::ZERO).await;
    for other in others {
        let member = |url: &&String| NodeReply::unasked(url).member_of(&other.view).is_some();
        let theirs: Vec<String> = nodes.iter().filter(member).cloned().collect();
        let replies = NodeReply::fetch_all(global, &theirs, Duration::ZERO).await;
        // `initialise` reports the nodes that are not empty.
        if let Some(empty) = replies.iter().find(|one| one.is_empty())
            && let Some(node) = empty.member_of(&other.view)
        {
            return Err(lost(&empty.at, node, &global.credentials.url_of(&other.at)));
        }
    }
    Ok(())
}

/// Finds an empty node whose address another of these nodes lists as a member.
pub(super) fn lost_member(nodes: &[String], views: &[NodeView]) -> Option<CliError> {
    let empty = nodes.iter().zip(views).filter(|(_, view)| view.cluster_id.is_none());
    let empty: Vec<&str> = empty.map(|(url, _)| address_of(url)).collect();
    nodes.iter().zip(views).find_map(|(url, view)| {
        let wiped = view.nodes.iter().find(|node| empty.contains(&&*node.http_addr))?;
        Some(lost(&wiped.http_addr, wiped.id, url))
    })
}

fn lost(at: &str, node: u64, url: &str) -> CliError {
    let other = address_of(url);
    CliError::Usage(format!(
        "{at} is the address of node {node} in the cluster of {other}, but it is empty: it was \
         wiped, or its disk is not mounted. Nothing was founded: a second cluster there would \
         answer the first one's buyers with `not-found`. To restore the node: holdfast node \
         replace {node} --url {url} (docs/operating/nodes.md)"
    ))
}

#[cfg(test)]
mod tests {
    use holdfast_client::api::Node;

    use super::*;

    #[test]
    fn empty_node_among_members_is_named_with_the_command_that_brings_it_back() {
        let urls = ["http://h:1".to_owned(), "http://h:2/".to_owned()];
        let nodes =
            [1, 2].map(|id| Node { id, http_addr: format!("h:{id}"), ..Node::default() }).to_vec();
        let member =
            NodeView { cluster_id: Some("c".to_owned()), node: 1, nodes, ..NodeView::default() };
        let message = lost_member(&urls, &[member.clone(), NodeView::default()]);
        let message = message.expect("a failure").to_string();
        assert!(message.contains("node replace 2 --url http://h:1"), "{message}");
        assert!(lost_member(&urls, &[member.clone(), member]).is_none());
        assert!(lost_member(&urls, &[NodeView::default(), NodeView::default()]).is_none());
    }
}
