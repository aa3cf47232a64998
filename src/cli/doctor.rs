//! `holdfast doctor`: inspects a stopped node's data directory without changing it.

use std::path::PathBuf;

use clap::Args;
use holdfast_ledger::{HomeRule, SchemaVersion};
use holdfast_server::offline::doctor::{
    DatabaseFacts, DatabaseState, DirectoryKind, IdentityFacts, InspectOptions, Inspection,
    LogFacts, LogVerdict, Severity, inspect_with,
};
use holdfast_server::storage::{DataDirError, Identity, ReadOnlyDisk};
use serde::Serialize;
use serde_json::json;

use super::output::format::{alert_text, bar, counted, size};
use super::output::progress;
use super::{CliError, GlobalArgs};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast doctor /var/lib/holdfast
  holdfast doctor --json /var/lib/holdfast | jq '.findings[] | select(.severity == \"broken\")'
  holdfast doctor --quick /var/lib/holdfast && systemctl start holdfast

The directory is never changed. Exit codes:
  0  sound: the node starts
  1  the node cannot rejoin in this state; the output gives the remedy
  2  no node data: the path is not a directory, is empty, or holds other files
  3  a running node uses the directory: query it with `holdfast status`
  4  the node starts, but needs attention")]
pub(super) struct Doctor {
    /// The data directory (`node.data_dir`).
    dir: PathBuf,
    /// Check only the names, sizes and headers of the page databases, and no volume of history.
    /// The log is always read.
    #[arg(long)]
    quick: bool,
    /// Directory for temporary copies of the page databases, one at a time, to recompute digests.
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

/// The output with `--json`.
#[derive(Serialize)]
struct DoctorReport<'a> {
    #[serde(flatten)]
    found: &'a Inspection,
    homes: Option<HomeRule>,
}

impl Doctor {
    pub(super) fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        let scratch = self.scratch.unwrap_or_else(std::env::temp_dir);
        let how = InspectOptions { scratch, reads_pages: !self.quick };
        let spinner = progress::spinner("reading the directory");
        let found = inspect_with(&self.dir, &how, &progress::volumes(&spinner));
        drop(spinner);
        let mut found = found.map_err(|error| match error {
            DataDirError::InUse { .. } => CliError::Unavailable(format!(
                "{error}. Query that node with `holdfast status`, or stop it first"
            )),
            DataDirError::Io { .. } | DataDirError::OfAnotherUser { .. } => {
                CliError::Usage(error.to_string())
            }
        })?;
        for finding in &mut found.findings {
            finding.act = global.credentials.secure_advice(&finding.act);
        }
        let homes = Identity::read(&ReadOnlyDisk, &self.dir).ok().map(|identity| identity.rule);
        if console.is_json() {
            console.line(&json!(DoctorReport { found: &found, homes }).to_string());
        } else {
            console.line(render(&found, homes).trim_end());
        }
        verdict(&found)
    }
}

/// Maps the findings to an exit code.
fn verdict(found: &Inspection) -> Result<(), CliError> {
    let dir = &found.dir;
    match (found.kind, found.worst) {
        (DirectoryKind::NotOurs, _) => Err(CliError::Usage(format!(
            "{dir} is not a Holdfast data directory. A directory from `demo --data` has one for \
             each node: {dir}/n1, {dir}/n2 …"
        ))),
        (DirectoryKind::Empty, _) => Err(CliError::Usage(format!(
            "{dir} contains no node data. Is its disk mounted? A node started here is new: it \
             waits for `holdfast cluster init` or joins with `holdfast serve --join`"
        ))),
        (DirectoryKind::Node, Some(Severity::Broken)) => {
            Err(CliError::Broken("this node cannot rejoin in this state: see above".to_owned()))
        }
        (DirectoryKind::Node, Some(Severity::Warning)) => {
            Err(CliError::Attention("the node starts, but needs attention".to_owned()))
        }
        (DirectoryKind::Node, Some(Severity::Note) | None) => Ok(()),
    }
}

fn render(found: &Inspection, homes: Option<HomeRule>) -> String {
    if found.kind != DirectoryKind::Node {
        return String::new();
    }
    let mut lines = vec![head(found)];
    lines.extend(homes.map(|rule| format!("homes by {}", rule.word())));
    lines.extend(found.log.as_ref().map(log_line));
    for shard in &found.shards {
        let vote = match shard.vote {
            Some(vote) if vote.committed => {
                format!("follows node {} in term {}", vote.node, vote.term)
            }
            Some(vote) => format!("voted for node {} in term {}", vote.node, vote.term),
            None => "no vote".to_owned(),
        };
        let log = format!("log {}..{}", index(shard.purged), index(shard.last));
        lines.push(format!("shard {:<3} {log:<24} {vote}", shard.shard.to_string()));
        let line = |one: &DatabaseFacts| database_line(one, shard.starts_from == Some(one.name));
        lines.extend(shard.databases.iter().map(line));
    }
    let disk = &found.disk;
    if let Some(free) = disk.free_bytes {
        let used = disk.used_bytes;
        let gauge = bar(used, used.saturating_add(free), 10);
        let [used, free, ballast] = [used, free, disk.ballast_bytes].map(size);
        lines.push(format!("disk      {gauge}  {used} here, {free} free, ballast {ballast}"));
    }
    lines.push(String::new());
    for finding in &found.findings {
        let mark = match finding.severity {
            Severity::Broken => "✗",
            Severity::Warning => "!",
            Severity::Note => "·",
        };
        lines.push(alert_text(mark, &finding.what, &finding.why, &finding.act));
    }
    let is_old = found.identity.is_some() && found.schema_version < SchemaVersion::OLDEST_SERVED.0;
    let last = match found.worst {
        None | Some(Severity::Note) if is_old => {
            "sound, but the node starts only with --migrate (docs/operating/upgrade.md)"
        }
        None => "sound: the node starts",
        Some(Severity::Note) => "sound: the node starts, and handles the above itself",
        Some(Severity::Warning) => "the node starts; act on the above",
        Some(Severity::Broken) => "this node cannot rejoin in this state",
    };
    lines.push(last.to_owned());
    lines.join("\n")
}

fn index(at: Option<u64>) -> String {
    at.map_or_else(|| "-".to_owned(), |at| at.to_string())
}

fn head(found: &Inspection) -> String {
    let Inspection { dir, identity, schema_version, .. } = found;
    let Some(IdentityFacts { node, cluster_id, region, format, log_uuid, .. }) = identity else {
        return format!("{dir}\nthe node's identity cannot be read");
    };
    format!(
        "{dir}\nnode {node} of cluster {cluster_id}   region {region}   format {format}   schema \
         {schema_version}   log {log_uuid}"
    )
}

fn log_line(log: &LogFacts) -> String {
    let verdict = match log.verdict {
        LogVerdict::Whole => "intact",
        LogVerdict::Torn => "torn tail",
        LogVerdict::Damaged => "DAMAGED",
        LogVerdict::Lost => "LOST",
        LogVerdict::Foreign => "FOREIGN",
        LogVerdict::Unreadable => "UNREADABLE",
    };
    if log.segments == 0 {
        return format!("log       {verdict}, {} in files", size(log.bytes));
    }
    let LogFacts { frames, synced, spares, .. } = log;
    let segments = counted(log.segments, "segment");
    let each = size(log.segment_bytes);
    let all = size(log.bytes);
    format!(
        "log       {verdict}: {frames} frames, synced up to {synced}, {segments} of {each} and \
         {spares} spare ({all})"
    )
}

fn database_line(database: &DatabaseFacts, starts: bool) -> String {
    let file = size(database.file_bytes);
    let mark = if starts { "►" } else { " " };
    let state = match database.state {
        DatabaseState::Empty => "empty".to_owned(),
        DatabaseState::Unfinished => format!("unfinished ({file})"),
        DatabaseState::Damaged => format!("DAMAGED ({file})"),
        DatabaseState::Foreign => format!("FOREIGN ({file})"),
        DatabaseState::Good => {
            let digest = database.digest.as_deref().unwrap_or_default();
            let proof = match database.digest_holds {
                Some(true) => "recomputed",
                Some(false) => "WRONG",
                None => "from the header",
            };
            format!(
                "good: #{} at index {}, {} pages of {} in {file}, digest {} ({proof})",
                database.sequence.unwrap_or_default(),
                index(database.index),
                database.pages,
                size(database.page_bytes),
                digest.get(..8).unwrap_or(digest)
            )
        }
    };
    format!("  {mark} {}     {state}", database.name)
}
