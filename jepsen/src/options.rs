//! The command line.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};

/// The introduction of `--help`.
const ABOUT: &str = "\
Injects faults into a Holdfast cluster and checks its responses.

`run` starts real `holdfast` processes in network namespaces. While clients work, it disrupts the \
network, processes, disks and clocks. Then it heals the cluster, reads everything back and checks \
the history. It uses only HTTP and shares no code with Holdfast.";

const AFTER: &str = "\
Examples:
  holdfast-jepsen run --profile thin                  does it work here? half a minute
  holdfast-jepsen run --profile fast --seed 7         four minutes, the faults that seed 7 draws
  holdfast-jepsen run --homes item                    on a cluster with homes by item
  holdfast-jepsen run --faults kill-leader,pause      only these
  holdfast-jepsen run --binary OLD --binary NEW       with rolling upgrades and downgrades
  holdfast-jepsen check target/jepsen/fast-7/history.jsonl   judge again, from the file alone
  holdfast-jepsen list                                faults, workloads, profiles, properties

Output of a run: history.jsonl (see jepsen/README.md), verdict.json,
timeline.html, and the nodes' logs.

Verdicts and exit codes:
  0  valid            no property was violated, and every minimum was met
  1  invalid          a property was violated: see verdict.json
  2  (usage)
  3  insufficient     the run did too little, or a starved machine made it miss a time limit
  4  harness-failure  the suite itself failed; this proves nothing about Holdfast";

/// The partition suite of Holdfast.
#[derive(Debug, Parser)]
#[command(name = "holdfast-jepsen", version, about = ABOUT, after_help = AFTER)]
pub(crate) struct Options {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a cluster under faults and check its history
    Run(Box<Run>),
    /// Check the history of an earlier run
    Check(Check),
    /// Write a history to stdout for another checker (see docs/internals/outside-checkers.md)
    Export(Export),
    /// List faults, workloads, profiles, properties and missing tools
    List,
    /// Remove the processes and directories of killed runs
    Reap,
    /// Open a connection and close it: the probe that proves a partition
    #[command(hide = true)]
    Connect(Connect),
    /// Delay the packets that a node's namespace sends to its netfilter queue
    #[command(hide = true)]
    Delay(crate::delay::Shape),
}

/// Where the nodes run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Use namespaces if possible; otherwise warn and use the loopback
    Auto,
    /// A network namespace for each node: every fault
    Namespaces,
    /// All on the loopback: no partitions, no disks of their own, no root
    Loopback,
}

#[derive(Debug, Clone, Args)]
#[command(args_override_self = true)]
pub(crate) struct Run {
    /// The length and intensity: thin, fast, full or soak
    #[arg(long, default_value = "fast")]
    pub(crate) profile: String,
    /// The seed for faults, workloads and pauses (default: random)
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// The `holdfast` binary (default: beside this program). Repeat it, oldest build first, for
    /// rolling upgrades and downgrades between the faults
    #[arg(long, value_name = "FILE", env = "HOLDFAST_BINARY")]
    pub(crate) binary: Vec<PathBuf>,
    /// The output directory (default: target/jepsen/PROFILE-SEED)
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    #[arg(long, value_enum, default_value = "auto")]
    pub(crate) mode: Mode,
    /// How long faults are injected (default: set by the profile)
    #[arg(long, value_name = "SECONDS")]
    pub(crate) seconds: Option<u64>,
    /// Only these faults, by name (see `list`), separated by commas; `gray` for all gray faults,
    /// `none` for none
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(crate) faults: Vec<String>,
    /// Inject one fault at a time, so that each gap in sales has a single cause
    #[arg(long)]
    pub(crate) no_overlap: bool,
    /// Only these workloads, by name, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(crate) workloads: Vec<String>,
    /// The number of nodes, 3 to 9 (default: set by the profile)
    #[arg(long, value_name = "COUNT")]
    pub(crate) nodes: Option<u64>,
    /// The number of shards, 1 to 16 (default: 4, or with --homes item set by the profile)
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..=16))]
    pub(crate) shards: Option<u64>,
    /// Give all items of a tenant one home shard, or each item its own
    #[arg(long, value_name = "RULE", default_value = "tenant", value_parser = ["tenant", "item"])]
    homes: String,
    /// The same as --homes tenant
    #[arg(long, conflicts_with = "homes")]
    shop: bool,
    /// Require TLS on both ports and a token on every call
    #[arg(long)]
    pub(crate) secure: bool,
    /// Fail if a fault or workload cannot run here, instead of reporting it as SKIPPED
    #[arg(long)]
    pub(crate) no_skips: bool,
    /// Print the verdict as JSON on stdout instead of a table
    #[arg(long)]
    pub(crate) json: bool,
    /// Print no progress
    #[arg(long)]
    pub(crate) quiet: bool,
    /// Keep the nodes' data too
    #[arg(long)]
    pub(crate) keep: bool,
    /// Set by the suite when it starts itself inside its namespaces
    #[arg(long, hide = true, value_name = "DIR")]
    pub(crate) inside: Option<PathBuf>,
}

impl Run {
    pub(crate) fn is_shop(&self) -> bool {
        self.shop || self.homes == "tenant"
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Check {
    /// A run's history.jsonl
    #[arg(value_name = "FILE")]
    pub(crate) history: PathBuf,
    /// Print the report as JSON on stdout instead of a table
    #[arg(long)]
    pub(crate) json: bool,
    /// Draw a timeline into this file too
    #[arg(long, value_name = "FILE")]
    pub(crate) timeline: Option<PathBuf>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Connect {
    /// The address to connect to
    #[arg(value_name = "ADDRESS")]
    pub(crate) target: std::net::SocketAddr,
    /// The connection timeout
    #[arg(long, default_value_t = 300)]
    pub(crate) within_ms: u64,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Export {
    /// A run's history.jsonl
    #[arg(value_name = "FILE")]
    pub(crate) history: PathBuf,
    /// Write Porcupine's operations, one item per line
    #[arg(long, required = true)]
    pub(crate) porcupine: bool,
}
