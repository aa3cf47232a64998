//! Looks for a twin: another process that runs with a copy of this node's data.
//!
//! Both would vote as one node, each without knowing what the other promised, and what one of them
//! acknowledged would be sold again by the other. The lock of the data directory tells of a second
//! process on the very same directory; of one on a copy only the cluster's memory of where this
//! node was can tell. A node that comes up elsewhere asks there before it lets any peer in, and
//! again whenever the cluster has it elsewhere. It promises to find a twin that answers there.

use std::time::Duration;

use bytes::Bytes;

use crate::node::health::clocks::CLOCK_FRAME;
use crate::peer::{Address, Lane, Network};
use crate::{config, runtime};

/// How long a twin may take to answer. A machine that is gone costs this once, at the start of the
/// node that takes its place.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same at the node's own address. Every start pays it if a firewall drops the connection.
const OWN_ADDRESS_TIMEOUT: Duration = Duration::from_millis(500);

/// Tells whether another process answers at this address as the very node that `network` speaks
/// for.
pub(crate) async fn answers(network: &Network, addr: &str) -> bool {
    answers_within(network, addr, RESPONSE_TIMEOUT).await
}

/// Returns whether a twin answers at this node's own advertised address: the configuration was
/// copied to another machine together with the data. Call it before the peer port opens.
pub(crate) async fn has_own_address(network: &Network, peer: &config::Peer) -> bool {
    let addr = peer.advertised();
    // A twin on the very socket makes the bind fail.
    addr != peer.listen.to_string() && answers_within(network, &addr, OWN_ADDRESS_TIMEOUT).await
}

async fn answers_within(network: &Network, addr: &str, within: Duration) -> bool {
    let own = network.local().id;
    let to = Address { node: own.node, log_uuid: own.log_uuid, addr: addr.to_owned() };
    let link = network.link(to, None, Lane::Forward);
    // Whoever says what time it is there has named this node and its log as its own.
    let answer = link.send(CLOCK_FRAME, Bytes::new(), runtime::now() + within).await;
    link.close();
    answer.is_ok()
}
