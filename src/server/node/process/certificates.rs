//! Loads the node's certificates, and watches their files and expiry dates.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use crate::clock::WallClock;
use crate::config::{HttpPlain, NodeConfig, PeerPlain};
use crate::node::NodeError;
use crate::tls::port::{NodeTls, PlainClients, PortFiles, PortTls};

/// The time between two readings of the files. A change takes effect at the second.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Loads the configured certificates. An incomplete set of keys is an error, not a plain port.
pub(super) fn load(config: &NodeConfig) -> Result<NodeTls, NodeError> {
    let incomplete = |message: &str| Err(NodeError::Mismatch(message.to_owned()));
    let plain = match config.http.plain {
        HttpPlain::Nobody => PlainClients::Nobody,
        HttpPlain::Loopback => PlainClients::Loopback,
        HttpPlain::All => PlainClients::All,
    };
    let http = match (config.http.tls_cert.clone(), config.http.tls_key.clone()) {
        (Some(cert), Some(key)) => Some(load_port(PortFiles { cert, key, ca: None }, plain)?),
        (None, None) if plain != PlainClients::Nobody => None,
        (_, _) => return incomplete("TLS for the API needs `http.tls_cert` and `http.tls_key`"),
    };
    let plain = match config.peer.plain {
        PeerPlain::Refuse => PlainClients::Nobody,
        PeerPlain::Allow => PlainClients::All,
    };
    let peer = &config.peer;
    let peer = match (peer.tls_cert.clone(), peer.tls_key.clone(), peer.tls_ca.clone()) {
        (Some(cert), Some(key), ca @ Some(_)) => {
            Some(load_port(PortFiles { cert, key, ca }, plain)?)
        }
        (None, None, None) => None,
        (_, _, _) => {
            return incomplete("peer TLS needs `peer.tls_cert`, `peer.tls_key` and `peer.tls_ca`");
        }
    };
    Ok(NodeTls { http, peer })
}

fn load_port(paths: PortFiles<PathBuf>, plain: PlainClients) -> Result<Arc<PortTls>, NodeError> {
    let port = PortTls::load(paths, plain)
        .map_err(|error| NodeError::Mismatch(format!("cannot set up TLS: {error}")))?;
    let name = port.name();
    crate::info!("the {name} port uses TLS");
    if plain == PlainClients::All {
        crate::warn!("`{name}.plain` admits anyone without TLS: remove it after the change-over");
    }
    Ok(Arc::new(port))
}

/// The thread that reloads certificates. It ends when this handle is dropped.
pub(super) struct CertificateWatcher {
    _stop: SyncSender<()>,
}

impl CertificateWatcher {
    /// Starts the thread, unless the node has no certificate.
    pub(super) fn start(tls: NodeTls) -> Result<Option<CertificateWatcher>, NodeError> {
        if tls.ports().next().is_none() {
            return Ok(None);
        }
        let (stop, stopped) = sync_channel(0);
        let watch = move || {
            let mut logged = Vec::new();
            while stopped.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let now_s = WallClock::system().now().0 / 1_000;
                tls.ports().for_each(|port| port.poll_files(now_s));
                // A warning's text changes daily, and hourly from the last day on.
                let warnings: Vec<_> = tls.ports().flat_map(|port| port.warnings(now_s)).collect();
                for (what, why) in warnings.iter().filter(|one| !logged.contains(*one)) {
                    crate::warn!("{what}; {why}");
                }
                logged = warnings;
            }
        };
        let spawned = std::thread::Builder::new().name("certificates".to_owned()).spawn(watch);
        spawned.map_err(|error| NodeError::io("starting the certificate watcher", error))?;
        Ok(Some(CertificateWatcher { _stop: stop }))
    }
}
