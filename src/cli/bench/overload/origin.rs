//! The address from which a caller connects. A flooded node treats the crowd's differently.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use crate::bench::connection::{HttpConnection, LoadTls};

/// The machine of a caller. In a local cluster, a loopback address stands for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallerOrigin {
    Crowd,
    Prober,
    QuietShop,
}

impl CallerOrigin {
    /// Returns this origin, unless the nodes can be reached only from the crowd's address.
    pub(super) fn if_possible(self, nodes: &[SocketAddr]) -> Option<CallerOrigin> {
        let is_local = |node: &SocketAddr| node.is_ipv4() && node.ip().is_loopback();
        nodes.iter().all(is_local).then_some(self)
    }

    pub(super) async fn connect(
        self,
        node: SocketAddr,
        tls: Option<&LoadTls>,
    ) -> io::Result<HttpConnection> {
        let source = match self {
            CallerOrigin::Crowd => return HttpConnection::connect(node, tls).await,
            CallerOrigin::Prober => Ipv4Addr::new(127, 0, 0, 2),
            CallerOrigin::QuietShop => Ipv4Addr::new(127, 0, 0, 3),
        };
        HttpConnection::connect_from(source, node, tls).await
    }
}
