//! The command line, with one file per verb. Data goes to stdout and messages to stderr.
//!
//! With `--json`, stdout carries only JSON, even for usage errors. The exit code classifies the
//! result (`CliError`), and an unknown outcome is never reported as a refusal. Progress is drawn
//! only on a terminal.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

mod access;
mod audit;
mod backup;
mod bench;
mod cluster;
mod credentials;
mod demo;
mod doctor;
mod error;
mod events;
mod hall;
mod help;
mod history;
mod hold;
mod item;
mod json;
mod latency;
mod link;
mod local_cluster;
mod manual;
mod members;
mod node;
mod order;
mod output;
mod pace;
mod parse;
mod paths;
mod ready;
mod recover;
mod regroup;
mod reopen;
mod request;
mod response;
mod restore;
mod sales;
mod serve;
mod shard;
mod status;
mod tenant;
mod tls;
mod token;
mod unit;
mod webhook;

use std::ffi::OsString;
use std::pin::pin;
use std::process::ExitCode;
use std::sync::OnceLock;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use holdfast_client::{CallError, Client, ClientConfig};
use holdfast_ledger::{SchemaRange, SchemaVersion};
use holdfast_server::runtime;

use error::{CliError, usage_cause};
use output::{Console, is_interactive};

const EXIT_CODES: &str = "\
Exit codes:
  0  done
  1  refused (sold out, not found, ...), or a check fails (audit, backup verify, bench)
  2  the command line or a file is invalid
  3  no node could act, or the outcome is unknown (stderr shows the key to retry with)
  4  done, but something needs attention (backup, cluster limits, doctor, history, link,
     order return, recover, regroup, restore, status), or stdout could not be written";

/// The first node of `holdfast demo`.
const DEFAULT_URL: &str = "http://127.0.0.1:7101";

/// How long a normally quick command waits before it prints a notice.
const WAIT_NOTICE_AFTER: Duration = Duration::from_millis(1_500);

/// The text of `--version`. [`run`] sets it.
static VERSION: OnceLock<String> = OnceLock::new();

/// Returns the text of `--version`: the package version, the commit of a release build from a git
/// checkout, and the supported schema versions.
fn version() -> &'static str {
    VERSION.get_or_init(|| version_of(""))
}

fn version_of(commit: &str) -> String {
    let commit = if commit.is_empty() { String::new() } else { format!("commit {commit}, ") };
    let reads = SchemaRange::up_to(SchemaVersion::NEWEST);
    format!("{} ({commit}schema versions {reads})", env!("CARGO_PKG_VERSION"))
}

/// Sells the last unit exactly once: a replicated, durable inventory store.
#[derive(Debug, Parser)]
#[command(name = "holdfast", version = version(), after_help = EXIT_CODES)]
#[command(max_term_width = help::WIDTH_MAX)]
struct CommandLine {
    #[command(flatten)]
    global: GlobalArgs,
    #[command(subcommand)]
    verb: CliVerb,
}

/// The flags that all verbs accept.
#[derive(Debug, Clone, Args)]
struct GlobalArgs {
    /// Base URLs of the nodes, separated by commas. One is enough; more allow failover.
    #[arg(
        long,
        global = true,
        env = "HOLDFAST_URL",
        value_delimiter = ',',
        default_value = DEFAULT_URL,
        value_name = "URL"
    )]
    url: Vec<String>,
    /// The tenant. Default: the server's default tenant.
    #[arg(long, global = true, env = "HOLDFAST_TENANT", value_name = "NAME")]
    tenant: Option<String>,
    #[command(flatten)]
    credentials: credentials::CredentialArgs,
    /// Print JSON on stdout instead of tables.
    #[arg(long, global = true)]
    json: bool,
    /// Read CSV files in this encoding, such as windows-1252, unless they have a byte order mark.
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        default_value = "utf-8",
        value_name = "NAME",
        value_parser = item::sheet::encoding::named
    )]
    encoding: &'static encoding_rs::Encoding,
    /// Timeout of one operation, including retries, in ms.
    #[arg(
        long,
        global = true,
        default_value_t = 10_000,
        value_name = "MS",
        value_parser = clap::value_parser!(u64).range(1..=600_000)
    )]
    timeout_ms: u64,
}

impl GlobalArgs {
    fn client(&self) -> Result<Client, CliError> {
        self.client_for(&self.url)
    }

    fn client_for(&self, nodes: &[String]) -> Result<Client, CliError> {
        Ok(self.credentials.client(&self.url, self.client_config(nodes))?)
    }

    /// Returns a client for the concurrent calls of a file. They queue at a slow node, where short
    /// attempts would all expire, again and again. An attempt therefore grows with `--timeout-ms`.
    fn bulk_client(&self) -> Result<Client, CliError> {
        const ATTEMPTS: u32 = 5;
        let mut config = self.client_config(&self.url);
        config.attempt_within = config.attempt_within.max(config.operation_within / ATTEMPTS);
        Ok(self.credentials.client(&self.url, config)?)
    }

    fn client_config(&self, nodes: &[String]) -> ClientConfig {
        let operation_within = Duration::from_millis(self.timeout_ms);
        ClientConfig { tenant: self.tenant.clone(), operation_within, ..ClientConfig::new(nodes) }
    }

    fn is_for_all_tenants(&self) -> bool {
        self.tenant.as_deref() == Some("*")
    }

    fn with_timeout_ms(&self, timeout_ms: u64) -> GlobalArgs {
        GlobalArgs { timeout_ms, ..self.clone() }
    }

    /// Returns a client that retries closed ports only for as long as `patience`.
    fn impatient_client(&self, nodes: &[String], patience: Duration) -> Result<Client, CallError> {
        self.credentials.client(
            &self.url,
            ClientConfig { unreachable_within: patience, ..self.client_config(nodes) },
        )
    }

    fn console(&self) -> Console {
        Console::new(self.json).reading(self.encoding)
    }
}

#[derive(Debug, Subcommand)]
enum CliVerb {
    /// Run one node.
    Serve(serve::Serve),
    /// Start a local cluster and run a small sale.
    Demo(demo::Demo),
    /// Create a cluster, upgrade its schema, or change its limits.
    #[command(
        subcommand,
        after_help = "Example:
  holdfast cluster init --nodes 127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103"
    )]
    Cluster(cluster::ClusterVerb),
    /// Create, configure, inspect and delete items.
    #[command(
        subcommand,
        after_help = "Examples:
  holdfast item create ticket-1 --total 100 --limit-per-buyer 2
  holdfast item availability ticket-1
  holdfast item adjust ticket-1 --delta 50 --reason 'second batch'"
    )]
    Item(item::ItemVerb),
    /// Work with a single hold on one item, or with one line of an order.
    #[command(
        subcommand,
        after_help = "Examples:
  holdfast hold place ticket-1 --quantity 2 --buyer ann
  holdfast hold confirm hld_...
  holdfast hold list ticket-1 --state held"
    )]
    Hold(hold::HoldVerb),
    /// Place, confirm, ship, change, return and find orders.
    #[command(
        subcommand,
        after_help = "Examples:
  holdfast order place --buyer ann --reference o7 --line cap=1 --line mug=2
  holdfast order confirm o7
  holdfast order ship o7
  holdfast order change o7 --return cap=1:after-shipment --line mug=1
  holdfast order return o7 --after-shipment"
    )]
    Order(order::OrderVerb),
    /// Print the changes of orders, holds, stock and items, oldest first.
    Events(events::EventsArgs),
    /// Export sales and returns for the accounts, or record lost sales.
    #[command(subcommand)]
    Sales(sales::SalesVerb),
    /// List, block and unblock seats and other named units.
    #[command(subcommand)]
    Unit(unit::UnitVerb),
    /// Trade an item's stock between the clusters of several regions.
    #[command(subcommand)]
    Link(link::LinkVerb),
    /// Add, drain, replace and remove the nodes of a running cluster.
    #[command(
        subcommand,
        after_help = "Examples:
  holdfast node list
  holdfast node add
  holdfast node replace 3"
    )]
    Node(node::NodeVerb),
    /// List shards, transfer leadership and write checkpoints.
    #[command(
        subcommand,
        after_help = "Example:
  holdfast shard list"
    )]
    Shard(shard::ShardVerb),
    /// Send events to HTTP endpoints.
    #[command(subcommand)]
    Webhook(webhook::WebhookVerb),
    /// Create, list and revoke bearer tokens.
    #[command(subcommand)]
    Token(token::TokenVerb),
    /// List, limit, export and delete tenants.
    #[command(subcommand)]
    Tenant(tenant::TenantVerb),
    /// Require tokens, show the access mode and read the audit log.
    #[command(subcommand)]
    Access(access::AccessVerb),
    /// Show the health of the nodes and shards.
    Status(status::Status),
    /// Show each node's files of old sales, and restore or give up lost ones.
    History(history::HistoryArgs),
    /// Create a certificate authority and node certificates.
    #[command(subcommand)]
    Tls(tls::TlsVerb),
    /// Exit 0 if the node is ready to serve, and 3 if it is not.
    Ready(ready::ReadyArgs),
    /// Inspect a stopped node's data directory without changing it.
    Doctor(doctor::Doctor),
    /// Build a new cluster, with every item paused, from the data of one that lost its quorum.
    Recover(recover::Recover),
    /// Turn a stopped cluster with homes by item into a shop, with every id, key and sale.
    Regroup(regroup::RegroupArgs),
    /// Copy a running cluster into a directory or a bucket, or check those files.
    Backup(backup::BackupArgs),
    /// Build a new cluster, with every item paused, from a backup.
    Restore(restore::RestoreArgs),
    /// After a restore, add nodes and resume items, webhooks and tokens.
    Reopen(reopen::ReopenArgs),
    /// Check that every unit is accounted for; exits 1 if one is not.
    Audit(audit::AuditVerb),
    /// Measure a cluster with a closed-loop load, then audit it.
    Bench(Box<bench::Bench>),
    /// Print a completion script for a shell.
    Completions(manual::CompletionsArgs),
    /// Write a man page for every command.
    Man(manual::ManArgs),
}

/// Parses the arguments, starting with the program name, runs the verb and returns the exit code.
/// `commit` is the source's commit for `--version`, or empty.
pub fn run(arguments: Vec<OsString>, commit: &str) -> ExitCode {
    VERSION.get_or_init(|| version_of(commit));
    let _finish = output::stderr::FinishOnDrop;
    let matches = command().try_get_matches_from(&arguments).inspect(output::commands::remember);
    match matches.and_then(|matches| CommandLine::from_arg_matches(&matches)) {
        Ok(line) => run_verb(line),
        Err(error) => reject_arguments(&error, wants_json(&arguments)),
    }
}

fn command() -> clap::Command {
    help::arrange(paths::refuse_remote(CommandLine::command()))
}

/// Returns whether a command line that failed to parse contains `--json`.
fn wants_json(arguments: &[OsString]) -> bool {
    let mut flags = arguments.iter().take_while(|argument| *argument != "--");
    flags.any(|flag| flag == "--json" || flag.to_string_lossy().starts_with("--json="))
}

/// Prints a usage error, or the requested help or version.
fn reject_arguments(error: &clap::Error, is_json: bool) -> ExitCode {
    let printed = error.print();
    if !error.use_stderr() {
        output::note_written(printed);
        return exit_code(output::check_written(), Console::new(false));
    }
    if is_json {
        let missing = error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
        let cause = usage_cause(error).filter(|_| !missing);
        let message =
            cause.as_deref().unwrap_or("a verb or an argument is missing: see `holdfast --help`");
        Console::new(true).failure_json(&CliError::Usage(message.to_owned()));
    }
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}

fn run_verb(line: CommandLine) -> ExitCode {
    let CommandLine { mut global, verb } = line;
    // A container can empty the `HOLDFAST_TOKEN_FILE` of its image more easily than unset it.
    global.credentials.token_file.take_if(|file| file.is_empty());
    let console = global.console();
    let within_tenant = matches!(
        verb,
        CliVerb::Item(_)
            | CliVerb::Hold(_)
            | CliVerb::Order(_)
            | CliVerb::Unit(_)
            | CliVerb::Audit(_)
    )
    .then(|| global.clone());
    let done = match verb {
        CliVerb::Serve(serve) => serve.run(global),
        CliVerb::Demo(demo) => block_on(demo.run(global)),
        CliVerb::Cluster(cluster) => block_on(cluster.run(global)),
        CliVerb::Item(item) if item.shows_progress() => block_on(item.run(global)),
        CliVerb::Item(item) => block_on(with_wait_notice(console, item.run(global))),
        CliVerb::Hold(hold) => block_on(with_wait_notice(console, hold.run(global))),
        CliVerb::Order(order) => block_on(with_wait_notice(console, order.run(global))),
        CliVerb::Events(events) => block_on(events.run(global)),
        CliVerb::Sales(sales) => block_on(sales.run(global)),
        CliVerb::Unit(unit) => block_on(with_wait_notice(console, unit.run(global))),
        CliVerb::Link(link) => block_on(link.run(global)),
        CliVerb::Node(node) => block_on(node.run(global)),
        CliVerb::Shard(shard) => block_on(with_wait_notice(console, shard.run(global))),
        CliVerb::Webhook(hook) => block_on(hook.confirm(&global))
            .and_then(|()| block_on(with_wait_notice(console, hook.run(global)))),
        CliVerb::Token(token) => block_on(with_wait_notice(console, token.run(global))),
        CliVerb::Tenant(tenant) if tenant.shows_progress() => block_on(tenant.run(global)),
        CliVerb::Tenant(tenant) => block_on(with_wait_notice(console, tenant.run(global))),
        CliVerb::Access(access) => block_on(with_wait_notice(console, access.run(global))),
        CliVerb::Status(status) => block_on(status.run(global)),
        CliVerb::History(history) => block_on(history.run(global)),
        CliVerb::Tls(tls) => tls.run(console),
        CliVerb::Ready(ready) => block_on(ready.run(global)),
        CliVerb::Doctor(doctor) => doctor.run(&global),
        CliVerb::Recover(recover) => block_on(recover.run(global)),
        CliVerb::Regroup(regroup) => block_on(regroup.run(global)),
        CliVerb::Backup(backup) => block_on(backup.run(global)),
        CliVerb::Restore(restore) => block_on(restore.run(global)),
        CliVerb::Reopen(reopen) => block_on(reopen.run(global)),
        CliVerb::Audit(audit) => block_on(with_wait_notice(console, audit.run(global))),
        CliVerb::Bench(bench) => block_on(bench.run(global)),
        CliVerb::Completions(completions) => completions.run(CommandLine::command(), console),
        CliVerb::Man(man) => man.run(help::arrange(CommandLine::command()), console),
    };
    let done = match (done, within_tenant) {
        (Err(error @ CliError::Refused(_)), Some(global)) => {
            block_on(tenant::name_in(error, &global))
        }
        (done, _) => done,
    };
    exit_code(done.and_then(|()| output::check_written()), console)
}

/// Reports a failure, and returns the exit code.
fn exit_code(done: Result<(), CliError>, console: Console) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            console.failure(&failure);
            ExitCode::from(failure.exit_code())
        }
    }
}

/// Runs a normally quick verb, and prints a notice on a terminal if it is slow.
async fn with_wait_notice<T>(console: Console, verb: impl Future<Output = T>) -> T {
    let mut verb = pin!(verb);
    tokio::select! {
        done = verb.as_mut() => return done,
        () = runtime::sleep(WAIT_NOTICE_AFTER) => {}
    }
    if is_interactive() {
        console.message("no response yet: retrying until --timeout-ms has passed");
    }
    verb.await
}

/// Runs a verb on this thread.
fn block_on(verb: impl Future<Output = Result<(), CliError>>) -> Result<(), CliError> {
    // Boxed, so that the event loop is compiled once for all verbs.
    event_loop()?.block_on(futures_util::FutureExt::boxed_local(verb))
}

fn event_loop() -> Result<tokio::runtime::Runtime, CliError> {
    let built = tokio::runtime::Builder::new_current_thread().enable_all().build();
    built.map_err(|e| CliError::Unavailable(format!("cannot start an event loop: {e}")))
}

#[cfg(test)]
mod tests {
    use holdfast_client::Problem;

    use super::*;

    #[test]
    fn the_command_line_is_consistent_and_every_verb_has_an_example() {
        CommandLine::command().debug_assert();
        let mut open = vec![CommandLine::command()];
        while let Some(command) = open.pop() {
            let inner: Vec<_> = command.get_subcommands().cloned().collect();
            if inner.is_empty() {
                let help = command.get_after_help().map_or_default(ToString::to_string);
                assert!(help.contains("holdfast "), "`{}` has no example", command.get_name());
            }
            open.extend(inner);
        }
    }

    #[test]
    fn a_refusal_exits_1_a_wrong_line_2_and_an_unknown_outcome_3() {
        let problem = Problem::from_members(409, serde_json::Map::new(), None);
        assert_eq!(CliError::from(CallError::Refused(problem)).exit_code(), 1);
        assert_eq!(CliError::Broken(String::new()).exit_code(), 1);
        assert_eq!(CliError::from(CallError::Invalid(String::new())).exit_code(), 2);
        assert_eq!(CliError::from(CallError::Unavailable(String::new())).exit_code(), 3);
        let unknown = CallError::Unknown { key: Some("k-1".into()), last: "504".into() };
        let failure = CliError::from(unknown);
        assert_eq!(failure.exit_code(), 3);
        assert!(failure.to_string().contains("--key k-1"), "{failure}");
    }

    #[test]
    fn flags_that_reach_the_cluster_stand_before_or_behind_the_verb() {
        for line in [
            ["holdfast", "--url", "http://a:1,http://b:2", "--json", "status"],
            ["holdfast", "status", "--url", "http://a:1,http://b:2", "--json"],
        ] {
            let parsed = CommandLine::try_parse_from(line).expect("a right line");
            assert_eq!(parsed.global.url, ["http://a:1", "http://b:2"]);
            assert!(parsed.global.json);
        }
    }

    #[test]
    fn version_names_the_commit_where_it_is_known_and_the_schema_versions_always() {
        let package = env!("CARGO_PKG_VERSION");
        let known = version_of("0123456789ab");
        let response = format!("{package} (commit 0123456789ab, schema versions 1 to 12)");
        assert!(known.starts_with(&response), "{known}");
        let unknown = version_of("");
        let response = format!("{package} (schema versions 1 to 12)");
        assert!(unknown.starts_with(&response), "{unknown}");
        let rendered = CommandLine::command().render_version();
        assert_eq!(rendered.trim(), format!("holdfast {}", version()));
    }

    #[test]
    fn token_without_a_cluster_to_join_is_a_wrong_line() {
        let line = ["holdfast", "serve", "--token", "hfj-1"];
        let refused = CommandLine::try_parse_from(line).expect_err("it would be ignored");
        assert_eq!(refused.kind(), ErrorKind::MissingRequiredArgument);
        assert!(refused.to_string().contains("--join"), "{refused}");
        let line = ["holdfast", "serve", "--token", "hfj-1", "--join", "http://a:1"];
        assert!(CommandLine::try_parse_from(line).is_ok());
    }

    #[test]
    fn quantities_beyond_the_contract_are_refused_by_the_command_line() {
        for quantity in ["0", "-1", "1.5", "9007199254740992"] {
            let line = ["holdfast", "hold", "place", "x", "--quantity", quantity];
            assert!(CommandLine::try_parse_from(line).is_err(), "{quantity}");
        }
        let most = ["holdfast", "hold", "place", "x", "--quantity", "9007199254740991"];
        assert!(CommandLine::try_parse_from(most).is_ok());
    }
}
