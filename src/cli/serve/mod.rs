//! `holdfast serve`: runs one node until a signal stops it.

mod allocator;
mod dev;
mod log_sink;
mod panics;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use holdfast_client::Credentials;
use holdfast_server::config::{LogFormat, LogLevel, NodeConfig};
use holdfast_server::node::Node;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use self::log_sink::LogSink;
use super::credentials::CredentialArgs;
use super::output::{is_interactive, stderr};
use super::parse::pair;
use super::{CliError, GlobalArgs, paths};

/// The longest `--stop-delay-ms`: ten minutes, as for `http.drain_ms`.
const STOP_DELAY_MS_MAX: u64 = 600_000;
/// The only stop reason that `--stop-delay-ms` applies to: supervisors send it.
const SIGTERM: &str = "SIGTERM";

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast serve --config config/cluster/n1.toml
  HOLDFAST_NODE__DATA_DIR=/var/lib/holdfast holdfast serve --set http.listen=127.0.0.1:8101

  holdfast serve --config n4.toml --join http://127.0.0.1:7101 --token hfj-...
  holdfast serve --dev
  holdfast serve --dev --insecure --set http.listen=0.0.0.0:7101 --set http.advertise=NAME:7101

Without --dev, a new node is empty until `holdfast cluster init` creates a cluster with it, or
--join adds it to a running cluster (`holdfast node add` prints the token).
On SIGTERM or Ctrl-C the node transfers leadership, finishes pending requests and stops.
A second signal stops it immediately, with exit code 130.
SIGHUP does not stop it. It loads changed certificates by itself, within seconds.
A node whose log or replica fails exits with code 3: run it under a supervisor that restarts it.")]
pub(super) struct Serve {
    /// For tests: start one ready node on a temporary directory and a free port, and print its URL.
    /// Ctrl-C, SIGTERM or SIGHUP stops it and deletes its data. Only --set configures it: HOLDFAST_
    /// variables are ignored.
    #[arg(long, conflicts_with = "join")]
    dev: bool,
    /// With --dev: found a shop, the default. `--set cluster.homes=item` is the other kind.
    #[arg(long, requires = "dev")]
    shop: bool,
    /// With --dev: the number of shards, like `--set cluster.shards=N`.
    #[arg(long, value_name = "N", requires = "dev")]
    shards: Option<u16>,
    /// Start on data from before schema version 11. The node sells nothing until all nodes run this
    /// way and `holdfast cluster upgrade` has run. Like `--set node.migrate=on`.
    #[arg(long, conflicts_with = "dev")]
    migrate: bool,
    /// Listen beyond the loopback without TLS or tokens, as in a test container or behind a service
    /// mesh. Like `--set access.insecure=on`.
    #[arg(long)]
    insecure: bool,
    /// The TOML configuration file. Without it, only defaults and the environment apply.
    #[arg(long, value_name = "FILE", env = "HOLDFAST_CONFIG")]
    config: Option<PathBuf>,
    /// Set a configuration key, overriding the file and the environment (repeatable).
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
    /// If this node is empty, join the cluster at one of these URLs. https trusts --ca, or else
    /// `peer.tls_ca`.
    #[arg(long, value_name = "URL", value_delimiter = ',', requires = "token")]
    join: Vec<String>,
    /// The single-use join token from `holdfast node add`.
    #[arg(
        long,
        value_name = "TOKEN",
        env = "HOLDFAST_JOIN_TOKEN",
        hide_env_values = true,
        requires = "join"
    )]
    token: Option<String>,
    /// After SIGTERM, keep serving for this many ms (at most 600000) while /readyz returns 503, so
    /// that load balancers remove the node before its port closes.
    #[arg(long, value_name = "MS", env = "HOLDFAST_STOP_DELAY_MS", default_value_t = 0,
        value_parser = clap::value_parser!(u64).range(..=STOP_DELAY_MS_MAX))]
    stop_delay_ms: u64,
    /// Also stop when stdin closes, so that a node of `demo` or `bench` exits with its parent.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

impl Serve {
    pub(super) fn run(mut self, global: GlobalArgs) -> Result<(), CliError> {
        self.set.extend(self.insecure.then(|| ("access.insecure".to_owned(), "on".to_owned())));
        if self.dev {
            let inherited = std::env::var_os("HOLDFAST_CONFIG").map(PathBuf::from);
            if self.config.is_some() && self.config != inherited {
                let message = "--dev reads no configuration file: pass each key with --set";
                return Err(CliError::Usage(message.to_owned()));
            }
            self.set.extend(self.shards.map(|it| ("cluster.shards".to_owned(), it.to_string())));
            self.set.extend(self.shop.then(|| ("cluster.homes".to_owned(), "tenant".to_owned())));
            return dev::run(self.set, self.stop_with_stdin, global);
        }
        self.set.extend(self.migrate.then(|| ("node.migrate".to_owned(), "on".to_owned())));
        let config = NodeConfig::load(self.config.as_deref(), std::env::vars(), self.set)
            .map_err(|e| CliError::Usage(e.to_string()))?;
        // A node that already has data in such a folder must go on starting.
        let data_dir = &config.node.data_dir;
        if let Some(cause) = paths::require_local(data_dir).err().filter(|_| !data_dir.exists()) {
            return Err(CliError::Usage(format!("node.data_dir: {cause}")));
        }
        init_logging(&config)?;
        let ca = global.credentials.ca.or_else(|| config.peer.tls_ca.clone());
        let mut join = None;
        if let Some(token) = self.token.filter(|_| !self.join.is_empty()) {
            let credentials = CredentialArgs::new(None, ca).load(&self.join)?;
            join = Some((self.join, token, credentials));
        }
        run_node(config, join, self.stop_with_stdin, Duration::from_millis(self.stop_delay_ms))
    }
}

/// Sends log output to stderr, with the configured level and format. From here on, no log line,
/// message or panic waits for the reader of stderr.
fn init_logging(config: &NodeConfig) -> Result<(), CliError> {
    let level = match config.log_output.level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    let layer = fmt::layer().with_writer(|| LogSink);
    let registry = tracing_subscriber::registry().with(log_filter(level));
    let begun = match config.log_output.format {
        LogFormat::Text => registry.with(layer.with_ansi(is_interactive())).try_init(),
        LogFormat::Json => registry.with(layer.json()).try_init(),
    };
    begun.map_err(|e| CliError::Usage(format!("cannot set up logging: {e}")))?;
    stderr::start_queue(log_sink::loss_line)
        .map_err(|e| CliError::Unavailable(format!("cannot set up logging: {e}")))?;
    panics::install_hook();
    Ok(())
}

/// Limits openraft to errors unless the level is debug or trace. It logs every state change and
/// every attempt to reach a dead peer: hundreds of lines per second. Likewise limits lsm-tree,
/// which reports its routine work, to warnings. The audit log is always on.
fn log_filter(level: LevelFilter) -> Targets {
    let at_most = |most| if level > LevelFilter::INFO { level } else { level.min(most) };
    Targets::new()
        .with_default(level)
        .with_target("openraft", at_most(LevelFilter::ERROR))
        .with_target("lsm_tree", at_most(LevelFilter::WARN))
        // On more than two cores it warns that filters may not fit the cache. We use no filters.
        .with_target("lsm_tree::tree", at_most(LevelFilter::ERROR))
        .with_target("audit", LevelFilter::INFO)
}

/// The exit code after a second signal, which skips the graceful shutdown.
const FORCED_EXIT_CODE: i32 = 130;

/// Runs a node until it receives a stop signal or fails.
fn run_node(
    mut config: NodeConfig,
    join: Option<(Vec<String>, String, Credentials)>,
    stop_with_stdin: bool,
    stop_delay: Duration,
) -> Result<(), CliError> {
    super::block_on(async {
        // An absolute path in the log reveals a start in the wrong working directory.
        config.node.data_dir = std::path::absolute(&config.node.data_dir)?;
        let version = super::version();
        let data_dir = config.node.data_dir.display();
        holdfast_server::info!("holdfast {version}, data in {data_dir}");
        allocator::configure(&config.memory);
        let mut signals = StopSignals::listen()?;
        holdfast_server::runtime::spawn(log_hangups(signal(SignalKind::hangup())?));
        let mut starting = Node::start(config);
        let node = tokio::select! {
            started = &mut starting => started.map_err(|e| CliError::Unavailable(e.to_string()))?,
            why = signals.next(false) => {
                // Startup is safe to interrupt. Exiting here keeps the directory locked for as long
                // as any thread writes to it.
                holdfast_server::info!(why, "stopped while loading");
                stderr::exit(0);
            }
        };
        let controller = std::sync::Arc::clone(node.office());
        // This future completes only if joining fails.
        let refused = async move {
            if let Some((urls, token, credentials)) = join
                && let Err(why) = controller.join(&urls, &token, credentials).await
            {
                return why;
            }
            std::future::pending().await
        };
        let why = tokio::select! {
            why = refused => Err(why),
            why = signals.next(stop_with_stdin) => Ok(why),
            end = node.failed() => Err(end.why),
        };
        match &why {
            Ok(why) => holdfast_server::info!(why, "stopping"),
            Err(why) => holdfast_server::error!(why, "stopping: the node has failed"),
        }
        let delay = if why == Ok(SIGTERM) { stop_delay } else { Duration::ZERO };
        tokio::select! {
            () = stop_after(delay, node) => {}
            again = signals.next(false) => {
                holdfast_server::warn!(again, "stopping at once");
                stderr::exit(FORCED_EXIT_CODE);
            }
        }
        holdfast_server::info!("stopped");
        why.map(|_| ()).map_err(CliError::Unavailable)
    })
}

/// Logs each SIGHUP, which renewal hooks send. The node's own polls find the new certificates.
async fn log_hangups(mut hangups: Signal) {
    while hangups.recv().await.is_some() {
        holdfast_server::info!(
            "SIGHUP: changed certificates load within seconds; other settings need a restart"
        );
    }
}

/// Serves for `delay` with `/readyz` at 503, then stops the node. A failure ends the delay early.
async fn stop_after(delay: Duration, node: Node) {
    if !delay.is_zero() {
        node.announce_shutdown();
        holdfast_server::info!(?delay, "still serving while load balancers remove this node");
        if let Ok(end) = holdfast_server::runtime::timeout(delay, node.failed()).await {
            holdfast_server::error!(why = end.why, "the node failed while it was stopping");
        }
    }
    node.shutdown().await;
}

/// The signals that stop the process. A signal that arrives between two waits is kept.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    ///
    /// [`CliError::Unavailable`] if a handler cannot be installed.
    fn listen() -> Result<StopSignals, CliError> {
        let listen = |kind| {
            let failed = |e| CliError::Unavailable(format!("cannot listen for signals: {e}"));
            signal(kind).map_err(failed)
        };
        let terminate = SignalKind::terminate();
        let interrupt = SignalKind::interrupt();
        Ok(StopSignals { terminate: listen(terminate)?, interrupt: listen(interrupt)? })
    }

    /// Waits for SIGTERM, Ctrl-C or, optionally, the end of stdin. Returns the cause.
    async fn next(&mut self, with_stdin: bool) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => SIGTERM,
            _ = self.interrupt.recv() => "Ctrl-C",
            () = end_of_stdin(), if with_stdin => "the end of its stdin",
        }
    }
}

/// Waits for SIGTERM or Ctrl-C. Returns the cause.
///
/// # Errors
///
/// [`CliError::Unavailable`] if a handler cannot be installed.
pub(super) async fn stop_signal() -> Result<&'static str, CliError> {
    Ok(StopSignals::listen()?.next(false).await)
}

/// Waits for stdin to close. The reading thread may block until the process exits.
async fn end_of_stdin() {
    let (ended, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let mut sink = std::io::sink();
        // A read error counts as the end of input.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut sink);
        let _ = ended.send(());
    });
    let _ = receiver.await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openraft_logs_only_errors_unless_debugging() {
        let enabled = |level, of| log_filter(level).would_enable("openraft::engine", &of);
        assert!(!enabled(LevelFilter::INFO, tracing::Level::INFO));
        assert!(!enabled(LevelFilter::INFO, tracing::Level::WARN));
        assert!(enabled(LevelFilter::INFO, tracing::Level::ERROR));
        assert!(enabled(LevelFilter::DEBUG, tracing::Level::DEBUG));
        let own = log_filter(LevelFilter::INFO).would_enable("holdfast", &tracing::Level::INFO);
        assert!(own);
    }

    #[test]
    fn index_of_history_logs_only_warnings_unless_debugging() {
        let enabled = |level, of| log_filter(level).would_enable("lsm_tree::table", &of);
        assert!(!enabled(LevelFilter::INFO, tracing::Level::INFO));
        assert!(enabled(LevelFilter::INFO, tracing::Level::WARN));
        assert!(enabled(LevelFilter::DEBUG, tracing::Level::INFO));
        let filter = log_filter(LevelFilter::INFO);
        assert!(!filter.would_enable("lsm_tree::tree", &tracing::Level::WARN), "its cache is fine");
    }
}
