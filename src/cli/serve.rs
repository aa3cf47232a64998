//! `holdfast serve`: runs one node until it is told to stop.

mod allocator;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use super::Failure;
use super::output::is_interactive;
use super::parse::pair;
use crate::config::{Config, LogFormat, LogLevel};
use crate::node::Node;

/// The longest `--stop-delay-ms`: ten minutes, as for `http.drain_ms`.
const STOP_DELAY_MS_MAX: u64 = 600_000;
/// The only reason to stop that is delayed: supervisors send it, people press Ctrl-C.
const SIGTERM: &str = "SIGTERM";

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast serve --config config/cluster/n1.toml
  HOLDFAST_NODE__DATA_DIR=/var/lib/holdfast holdfast serve --set http.listen=0.0.0.0:7101

  holdfast serve --config n4.toml --join http://127.0.0.1:7101 --token hfj-...

A new node is empty until `holdfast cluster init` makes it part of a cluster, or --join brings it
into one that runs (`holdfast node add` prints the token).
SIGTERM and Ctrl-C hand leadership over and answer what is under way, then stop.
A second one stops at once, with exit code 130.
A node whose log or replica fails exits with code 3: run it under a supervisor that restarts it.")]
pub(super) struct Serve {
    /// The TOML file; defaults and the environment alone when absent.
    #[arg(long, value_name = "FILE", env = "HOLDFAST_CONFIG")]
    config: Option<PathBuf>,
    /// Sets one key above file and environment; may be given often.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
    /// Join the cluster that answers at one of these URLs, as a new node, when this one is empty.
    #[arg(long, value_name = "URL", value_delimiter = ',', requires = "token")]
    join: Vec<String>,
    /// The token that `holdfast node add` printed; it lets one machine in, once.
    #[arg(
        long,
        value_name = "TOKEN",
        env = "HOLDFAST_JOIN_TOKEN",
        hide_env_values = true,
        requires = "join"
    )]
    token: Option<String>,
    /// After SIGTERM, go on serving for so many ms (at most 600000) while /readyz answers 503, so
    /// that load balancers take the node out before its port closes.
    #[arg(long, value_name = "MS", env = "HOLDFAST_STOP_DELAY_MS", default_value_t = 0,
        value_parser = clap::value_parser!(u64).range(..=STOP_DELAY_MS_MAX))]
    stop_delay_ms: u64,
    /// Also stop when stdin ends: a node that `demo` or `bench` started dies with its parent.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

impl Serve {
    pub(super) fn run(self) -> Result<(), Failure> {
        let config = Config::load(self.config.as_deref(), std::env::vars(), self.set)
            .map_err(|e| Failure::Usage(e.to_string()))?;
        allocator::configure(&config);
        init_logging(&config)?;
        crate::node::install_panic_hook();
        let join = self.token.filter(|_| !self.join.is_empty()).map(|token| (self.join, token));
        run_node(config, join, self.stop_with_stdin, Duration::from_millis(self.stop_delay_ms))
    }
}

/// Sends the node's words to stderr, as much and in the format that the configuration says.
fn init_logging(config: &Config) -> Result<(), Failure> {
    let level = match config.log_output.level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    let layer = fmt::layer().with_writer(std::io::stderr);
    let registry = tracing_subscriber::registry().with(log_filter(level));
    let begun = match config.log_output.format {
        LogFormat::Text => registry.with(layer.with_ansi(is_interactive())).try_init(),
        LogFormat::Json => registry.with(layer.json()).try_init(),
    };
    begun.map_err(|e| Failure::Usage(format!("cannot write a log: {e}")))
}

/// openraft tells the whole of its state at every step, and of a peer that is down at every
/// attempt, in hundreds of lines a second: it is heard only when it fails, or when somebody looks
/// for a fault.
fn log_filter(level: LevelFilter) -> Targets {
    let of_openraft = if level > LevelFilter::INFO { level } else { level.min(LevelFilter::ERROR) };
    Targets::new().with_default(level).with_target("openraft", of_openraft)
}

/// What the process exits with when it is told twice: it did not wait for what was under way.
const FORCED_EXIT_CODE: i32 = 130;

/// Runs a node until it is told to stop, or until it can do nothing any more.
fn run_node(
    mut config: Config,
    join: Option<(Vec<String>, String)>,
    stop_with_stdin: bool,
    stop_delay: Duration,
) -> Result<(), Failure> {
    super::block_on(async {
        if let Some(confession) = crate::planted::confession() {
            eprintln!("{confession}");
        }
        // Whoever starts it elsewhere by mistake reads where it looked.
        config.node.data_dir = std::path::absolute(&config.node.data_dir)?;
        let (version, data_dir) = (super::version(), config.node.data_dir.display());
        tracing::info!("holdfast {version}, data in {data_dir}");
        let mut signals = StopSignals::listen()?;
        let mut starting = Box::pin(Node::start(config));
        let node = tokio::select! {
            started = &mut starting => started.map_err(|e| Failure::Unavailable(e.to_string()))?,
            why = signals.next(false) => {
                // A start may be cut at any point. Exiting here keeps the directory locked for as
                // long as any thread writes to it.
                tracing::info!(why, "stopped while loading");
                std::process::exit(0);
            }
        };
        let office = std::sync::Arc::clone(node.office());
        // Ends only when it failed: a node that has joined goes on.
        let refused = async move {
            if let Some((urls, token)) = join
                && let Err(why) = office.join(&urls, &token).await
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
            Ok(why) => tracing::info!(why, "stopping"),
            Err(why) => tracing::error!(why, "stopping: this node can do nothing any more"),
        }
        let delay = if why == Ok(SIGTERM) { stop_delay } else { Duration::ZERO };
        tokio::select! {
            () = stop_after(delay, node) => {}
            again = signals.next(false) => {
                tracing::warn!(again, "stopping at once");
                std::process::exit(FORCED_EXIT_CODE);
            }
        }
        tracing::info!("stopped");
        why.map(|_| ()).map_err(Failure::Unavailable)
    })
}

/// Serves for `delay` with `/readyz` at 503, then stops the node. A failure ends the delay early.
async fn stop_after(delay: Duration, node: Node) {
    if !delay.is_zero() {
        node.announce_shutdown();
        tracing::info!(?delay, "serving on while balancers take this node out");
        if let Ok(end) = crate::runtime::timeout(delay, node.failed()).await {
            tracing::error!(why = end.why, "the node failed while it was stopping");
        }
    }
    node.shutdown().await;
}

/// What tells this process to stop. A signal that comes between two looks is not lost.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    /// Listens for signals from now on.
    ///
    /// # Errors
    ///
    /// [`Failure::Unavailable`] when they cannot be listened for.
    fn listen() -> Result<StopSignals, Failure> {
        let listen = |kind| {
            let failed = |e| Failure::Unavailable(format!("cannot listen for signals: {e}"));
            signal(kind).map_err(failed)
        };
        let (terminate, interrupt) = (SignalKind::terminate(), SignalKind::interrupt());
        Ok(StopSignals { terminate: listen(terminate)?, interrupt: listen(interrupt)? })
    }

    /// Waits for SIGTERM, Ctrl-C or, when asked for, the end of stdin, and tells which came.
    async fn next(&mut self, with_stdin: bool) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => SIGTERM,
            _ = self.interrupt.recv() => "Ctrl-C",
            () = end_of_stdin(), if with_stdin => "the end of its stdin",
        }
    }
}

/// Waits for SIGTERM or Ctrl-C and tells which came.
///
/// # Errors
///
/// [`Failure::Unavailable`] when the signals cannot be listened for.
pub(super) async fn stop_signal() -> Result<&'static str, Failure> {
    Ok(StopSignals::listen()?.next(false).await)
}

/// Waits on a thread of its own, which may stay blocked for as long as the process lives.
async fn end_of_stdin() {
    let (ended, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let mut sink = std::io::sink();
        // An error of stdin ends it just as well.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut sink);
        let _ = ended.send(());
    });
    let _ = receiver.await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openraft_is_heard_when_something_is_wrong_or_when_a_fault_is_looked_for() {
        let enabled = |level, of| log_filter(level).would_enable("openraft::engine", &of);
        assert!(!enabled(LevelFilter::INFO, tracing::Level::INFO));
        assert!(!enabled(LevelFilter::INFO, tracing::Level::WARN));
        assert!(enabled(LevelFilter::INFO, tracing::Level::ERROR));
        assert!(enabled(LevelFilter::DEBUG, tracing::Level::DEBUG));
        let own = log_filter(LevelFilter::INFO).would_enable("holdfast", &tracing::Level::INFO);
        assert!(own);
    }
}
