//! `holdfast serve --dev`: one ready node for a shop's tests.
//!
//! The node's data is in a new temporary directory, which ends with the process. Only `--set`
//! configures the node, so no file or variable can point it at real data or at a fixed port.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use holdfast_server::config::NodeConfig;
use holdfast_server::http;
use holdfast_server::node::Node;
use holdfast_server::runtime;
use serde_json::json;
use socket2::Socket;
use tokio::signal::unix::{SignalKind, signal};

use super::{StopSignals, allocator, init_logging};
use crate::credentials::CredentialArgs;
use crate::output::stderr;
use crate::{CliError, GlobalArgs, block_on, cluster, help, paths};

/// The keys whose defaults differ from those of a real node. A small log starts quickly.
const DEFAULTS: [(&str, &str); 9] = [
    ("http.listen", "127.0.0.1:0"),
    ("http.hosts", "localhost"),
    ("http.threads", "1"),
    ("http.drain_ms", "100"),
    ("peer.listen", "127.0.0.1:0"),
    ("node.shard_threads", "1"),
    ("log.segment_bytes", "4194304"),
    ("log.ballast_bytes", "0"),
    ("log_output.level", "warn"),
];
/// How long a signal waits for the start to end, so that no thread writes to a removed directory.
const START_GRACE: Duration = Duration::from_secs(2);

/// Runs the node until a signal stops it. `set` has the arguments of `--set`.
pub(super) fn run(
    set: Vec<(String, String)>,
    stop_with_stdin: bool,
    global: GlobalArgs,
) -> Result<(), CliError> {
    if set.iter().any(|(key, _)| key == "node.data_dir") {
        return Err(CliError::Usage(
            "--dev deletes its data when it stops, so it takes no node.data_dir: set TMPDIR to \
             choose the disk, or omit --dev to keep the data"
                .to_owned(),
        ));
    }
    let defaults = DEFAULTS.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let config = NodeConfig::from_parts(None, [], defaults.into_iter().chain(set))
        .map_err(|e| CliError::Usage(e.to_string()))?;
    init_logging(&config)?;
    block_on(serve(config, stop_with_stdin, global))
}

async fn serve(
    mut config: NodeConfig,
    stop_with_stdin: bool,
    global: GlobalArgs,
) -> Result<(), CliError> {
    let console = global.console();
    allocator::configure(&config.memory);
    // The handlers come first, so that no signal leaves the directory behind.
    let mut signals = StopSignals::listen()?;
    let mut hangup = signal(SignalKind::hangup())?;
    let stop = async {
        tokio::select! {
            _ = signals.next(stop_with_stdin) => {}
            _ = hangup.recv() => {}
        }
    };
    let mut stop = Box::pin(stop);
    let temporary = paths::temporary_dir("holdfast-dev-")?;
    let data = temporary.path().to_owned();
    config.node.data_dir.clone_from(&data);
    let _ports = [reserve(&mut config.http.listen)?, reserve(&mut config.peer.listen)?];
    let url = local_url(config.http.listen);
    let starting = Node::start(config.clone());
    let node = starting.await.map_err(|e| CliError::Unavailable(e.to_string()))?;
    // A new cluster has its leaders before it has reached the schema version that orders need.
    node.set_founding(true);

    let serving = async {
        let mut founding = Box::pin(found(config, &url, global));
        tokio::select! {
            founded = &mut founding => founded?,
            () = &mut stop => {
                runtime::timeout(START_GRACE, founding).await.ok();
                return Ok(());
            }
        }
        node.set_founding(false);
        console.message(&format!("the data in {} is deleted when this stops", data.display()));
        let steps = help::first_order(&format!(" --url {url}"));
        console.message(&format!("to sell a first order:\n{steps}"));
        console.message(&format!("the API reference is at {url}/docs"));
        // On a terminal, the URL follows the messages.
        stderr::flush_briefly();
        console.report(&json!({"url": url, "data_dir": data.to_string_lossy()}), || url.clone());
        tokio::select! {
            () = stop => Ok(()),
            end = node.failed() => Err(CliError::Unavailable(end.why)),
        }
    };
    let served = serving.await;
    node.shutdown().await;
    if let Err(error) = temporary.close() {
        holdfast_server::warn!(%error, "{} was not removed", data.display());
    }
    served
}

/// Makes the node a cluster of one. The caller's URLs, tenant and token are not for this node.
async fn found(config: NodeConfig, url: &str, global: GlobalArgs) -> Result<(), CliError> {
    let dir = config.node.data_dir;
    let token = config.access.operator_token_file.unwrap_or_else(|| dir.join("operator-token"));
    let credentials = CredentialArgs::new(token.exists().then_some(token), None);
    let own = GlobalArgs { url: vec![url.to_owned()], tenant: None, credentials, ..global };
    let plan = dir.join("init.json");
    let choice = cluster::FoundingChoice::of_settings(&config.cluster);
    let made = cluster::initialise(&own, &own.url, choice, config.cluster, &plan).await?;
    cluster::lacking(made.homes).inspect(|it| own.console().message(it));
    Ok(())
}

/// Replaces port 0 by a free port. While the socket lives, the system gives that port to no other
/// process, but the node can bind it, because the socket does not listen.
fn reserve(address: &mut SocketAddr) -> Result<Option<Socket>, CliError> {
    if address.port() != 0 {
        return Ok(None);
    }
    let failed = |e| CliError::Unavailable(format!("no free port on {}: {e}", address.ip()));
    let socket = http::bind(*address).map_err(failed)?;
    *address = socket.local_addr()?.as_socket().unwrap_or(*address);
    Ok(Some(socket))
}

/// Returns the URL at which this machine reaches a listening address.
fn local_url(mut address: SocketAddr) -> String {
    if address.ip().is_unspecified() {
        let is_v4 = address.is_ipv4();
        address.set_ip(if is_v4 { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    format!("http://{address}")
}
