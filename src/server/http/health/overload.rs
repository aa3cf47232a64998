//! The alert of an overloaded node.
//!
//! An overload fails no probe: a balancer would move the node's crowd to the others.

use holdfast_ledger::NodeId;

use super::alerts::{NodeAlert, warning};
use crate::http::state::HttpState;

pub(crate) fn alert(state: &HttpState, node: NodeId) -> Option<NodeAlert> {
    let doors = state.counts.connections.doors().report();
    let overload = doors.overload?;
    let mut effect =
        "it goes on selling, and confirms go first; further buyers get 503 and retry".to_owned();
    if let Some(share) = state.counts.connections.passing_share() {
        let ignored = 100.0 * (1.0 - share);
        effect += &format!(
            ". But it ignores {ignored:.0} % of its busiest callers' new connections, also those \
             for confirms"
        );
    }
    Some(warning(
        format!(
            "node {node} is overloaded, since {} s: new orders wait {} ms, and {} were shed",
            overload.lasted.as_secs(),
            doors.delay.as_millis(),
            overload.shed
        ),
        &effect,
        "do not restart it or take it out: it is well again seconds after the rush. To sell \
         faster, give it more cores and `http.threads`, spread the callers over all nodes, and \
         let them keep their connections and batch their orders",
    ))
}
