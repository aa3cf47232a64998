//! Detects a duplicate: another process running on a copy of this node's data.
//!
//! Both would vote as the same node, so one could resell stock that the other has acknowledged. The
//! directory lock only stops a second process in the same directory. To find a copy, a node that
//! starts at a new address probes its recorded address before admitting peers, and again whenever
//! the cluster records another address. Only a duplicate that responds there is detected.

use std::time::Duration;

use bytes::Bytes;

use crate::config;
use crate::node::health::clocks::CLOCK_FRAME;
use crate::peer::{Address, Network};
use crate::runtime;

/// Timeout of a probe. A node that moved from a dead machine waits this long once, at startup.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a probe of the node's own address. Every start pays it if a firewall drops the
/// connection.
const OWN_ADDRESS_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns whether another process responds at `addr` with the identity of `network`.
pub(crate) async fn answers(network: &Network, addr: &str) -> bool {
    answers_within(network, addr, RESPONSE_TIMEOUT).await
}

/// Returns whether a duplicate responds at this node's advertised address, as when the
/// configuration was copied along with the data. Call it before the peer port opens.
pub(crate) async fn has_own_address(network: &Network, peer: &config::PeerSection) -> bool {
    let addr = peer.advertised();
    // A duplicate on the same socket makes the bind fail instead.
    addr != peer.listen.to_string() && answers_within(network, &addr, OWN_ADDRESS_TIMEOUT).await
}

async fn answers_within(network: &Network, addr: &str, within: Duration) -> bool {
    let own = network.local().id;
    let to = Address { node: own.node, log_uuid: own.log_uuid, addr: addr.to_owned() };
    let link = network.probe_link(to);
    // A response proves that the other side accepted this node id and log uuid as its own.
    let answer = link.send(CLOCK_FRAME, Bytes::new(), runtime::now() + within).await;
    link.close();
    answer.is_ok()
}
