//! Binds the API's port and that of the probes, and starts the threads that serve them.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread::JoinHandle;

use futures_util::future::OptionFuture;
use socket2::Socket;
use tokio::sync::watch;

use super::threads::event_loop;
use crate::config::NodeConfig;
use crate::http::{self, Connections, Dispatcher, HttpState, Limits};
use crate::node::{NodeError, limits};
use crate::runtime::vital;
use crate::tls::port::PortTls;

/// The most connections of the probes' port: a few balancers, kubelets and scrapers.
pub(super) const PROBE_CONNECTIONS_MAX: usize = 64;

/// The sockets of a node that does not listen yet.
pub(super) struct HttpPorts {
    api: Socket,
    probes: Option<(Socket, SocketAddr)>,
}

/// One thread's part of a port.
struct PortServer {
    listener: TcpListener,
    dispatcher: Dispatcher,
    limits: Limits,
    connections: Connections,
    tls: Option<Arc<PortTls>>,
}

impl HttpPorts {
    /// Binds the HTTP addresses and checks that the peer address is free. An empty node opens its
    /// peer port only later, when it enters a cluster.
    pub(super) fn bind(config: &NodeConfig) -> Result<HttpPorts, NodeError> {
        let bind = |key, address| http::bind(address).map_err(|e| listen_error(key, address, e));
        let peer = config.peer.listen;
        // It does not listen, so that no peer is accepted and then dropped.
        let _tried = bind("peer.listen", peer)?;
        let api = bind("http.listen", config.http.listen)?;
        let mut probes = None;
        if let Some(address) = config.http.probe_listen() {
            probes = Some((bind("http.probe_port", address)?, address));
        }
        crate::info!("peers on {peer}, advertised as {}", config.peer.advertised());
        Ok(HttpPorts { api, probes })
    }

    /// Listens, and starts the HTTP threads. The first also serves the probes' port, so that a
    /// probe fails if that thread hangs.
    pub(super) fn serve(
        self,
        config: &NodeConfig,
        state: &Arc<HttpState>,
        stopped: &watch::Receiver<bool>,
    ) -> Result<Vec<JoinHandle<()>>, NodeError> {
        let address = config.http.listen;
        let api = http::listen(self.api).map_err(|e| listen_error("http.listen", address, e))?;
        if let Ok(bound) = api.local_addr() {
            crate::info!("HTTP on {bound}, advertised as {}", config.http.advertised());
        }
        let tls = state.tls.get().and_then(|tls| tls.http.clone());
        let mut probes = None;
        if let Some((socket, address)) = self.probes {
            let listener =
                http::listen(socket).map_err(|e| listen_error("http.probe_port", address, e))?;
            crate::info!("probes and metrics on {address}");
            let connections = Connections::default();
            connections.attach_access(&state.access);
            probes = Some(PortServer {
                listener,
                dispatcher: http::probe_router(state).into(),
                limits: Limits { connections_max: PROBE_CONNECTIONS_MAX, ..limits::http(config) },
                connections,
                tls: tls.clone(),
            });
        }
        let start = |number| {
            let server = PortServer {
                listener: api.try_clone().map_err(|e| NodeError::io("the HTTP socket", e))?,
                dispatcher: Dispatcher::of(state),
                limits: limits::http(config),
                connections: state.connections(),
                tls: tls.clone(),
            };
            start_thread(number, server, probes.take(), stopped.clone())
        };
        (0..config.http.thread_count()).map(start).collect()
    }
}

impl PortServer {
    async fn run(self, mut stopped: watch::Receiver<bool>) {
        let PortServer { listener, dispatcher, limits, connections, tls } = self;
        let stop = async move {
            stopped.wait_for(|stop| *stop).await.ok();
        };
        let served = http::serve_with(listener, dispatcher, limits, connections, tls, stop).await;
        if let Err(error) = served {
            vital::report(format!("an HTTP thread ended: {error}"));
        }
    }
}

fn start_thread(
    number: usize,
    api: PortServer,
    probes: Option<PortServer>,
    stopped: watch::Receiver<bool>,
) -> Result<JoinHandle<()>, NodeError> {
    let work = async move {
        let probes = OptionFuture::from(probes.map(|it| Box::pin(it.run(stopped.clone()))));
        tokio::join!(Box::pin(api.run(stopped)), probes);
    };
    let run = move || match event_loop() {
        Ok(runtime) => runtime.block_on(vital::task("an HTTP thread", work)),
        Err(error) => vital::report(format!("an HTTP thread did not start: {error}")),
    };
    let spawned = std::thread::Builder::new().name(format!("http-{number}")).spawn(run);
    spawned.map_err(|e| NodeError::io("an HTTP thread", e))
}

fn listen_error(key: &str, address: SocketAddr, error: std::io::Error) -> NodeError {
    let remedy = if error.kind() == std::io::ErrorKind::PermissionDenied {
        "a port below 1024 needs a privilege, so"
    } else {
        "stop the process that uses it, or"
    };
    NodeError::io(format!("cannot listen on {address}: {remedy} change the key `{key}`"), error)
}
