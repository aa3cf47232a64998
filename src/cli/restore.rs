//! `holdfast restore`: builds a new cluster from a backup.

use std::path::PathBuf;

use clap::Args;
use holdfast_client::api::Timestamp;
use holdfast_ledger::UnixMs;
use holdfast_server::backup::BackupMark;
use holdfast_server::clock::WallClock;
use holdfast_server::offline::backup::{
    BackupDirectory, BackupFileError, BackupState, BackupStore, FileFault, ReplayOptions,
    WantedLogs,
};
use holdfast_server::offline::recover::{
    ClusterRecovery, RecoverOverrides, RecoveryOptions, require_empty,
};
use holdfast_server::offline::volumes::OfflineVolumes;
use serde_json::{Value, json};

use super::backup::{BackupSourceArgs, coverage, replay};
use super::output::format::{counted, span};
use super::output::{progress, prompt};
use super::recover::outcome::NewCluster;
use super::recover::survey::OldClusterSurvey;
use super::recover::{SalesArg, outcome};
use super::{CliError, GlobalArgs};

/// Marks are a second apart, so even a whole log may end this long before `--until`.
const USUAL_MISSING_MS: u64 = 2_000;
const ARE_NODES_GONE: &str = "Are all nodes of the old cluster gone for good?";

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast restore s3://bucket/shop --identity backup.key
  holdfast restore /backup --to /var/lib/holdfast-new --accept-loss --sales paid.csv
  holdfast restore /backup --to /tmp/copy --closed --until 2026-12-23T09:59:00+01:00

Without --to, the command only reports what the backup has. With --to, it writes one node of a new
cluster with every item paused, NEW_DIR.resume.csv for `holdfast reopen --from`, and the
opening balance NEW_DIR.books.csv. On a mount point, or if the parent is not writable, both files
are inside the directory, as in NEW_DIR/resume.csv.
If a data directory survives, even a learner's, `holdfast recover` loses less.

The command asks --url and the addresses in the backup. It refuses while the old cluster sells, or
one that was restored from it, but cannot keep their nodes from returning: you must.
If the old cluster uses TLS or tokens, pass --ca and --token-file.
A copy made with --closed can never sell, so it may run beside the live cluster.

Exits 4 without --to, and if an item needs a decision, a damaged file was passed over, or a volume
of history is missing.")]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    source: BackupSourceArgs,
    /// Data directory for the new cluster's node. It must be absent or empty, and keeps its owner
    /// and mode.
    #[arg(long, value_name = "NEW_DIR", requires = "purpose")]
    to: Option<PathBuf>,
    /// Accept the loss of everything after the backup, and of the old cluster.
    #[arg(long, group = "purpose")]
    accept_loss: bool,
    /// Close every item for good, to read the copy or to practise.
    #[arg(long, group = "purpose")]
    closed: bool,
    /// Restore the last state that has no change from after this time, which needs its zone.
    /// The command says how much earlier that state is.
    #[arg(long, value_name = "TIME", value_parser = Timestamp::read)]
    until: Option<Timestamp>,
    #[command(flatten)]
    sales: SalesArg,
    /// Skip a damaged base, and stop before a damaged or missing log. Later changes are lost.
    #[arg(long)]
    damaged_log: bool,
    /// Go on although a cluster that looks restored from this one runs at --url or an old address.
    #[arg(long, requires = "to")]
    again: bool,
    /// State that the old nodes are gone, instead of being asked. A script needs this.
    #[arg(long, short, requires = "to")]
    yes: bool,
}

impl RestoreArgs {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        let refused = |error| if self.closed { error } else { self.sales.unrecorded(error) };
        self.to.as_deref().map_or(Ok(()), require_empty).map_err(|it| refused(it.into()))?;
        if self.to.is_some() && !self.closed {
            self.sales.require_choice()?;
            if !self.yes {
                prompt::require_terminal(console, ARE_NODES_GONE)?;
            }
        }
        let sales = self.sales.read(&global)?;
        let state = self.read(&self.source.store(console)?)?;
        let (mut report, text) = describe(&state, self.until);
        let far_until = self.until.filter(|it| missing_ms(&state.mark, *it) > USUAL_MISSING_MS);
        let warning = far_until.map(|until| shortfall(&state.mark, until));
        let has_damage = !state.accepted.is_empty();
        let spinner = progress::spinner("reconciling the shards");
        let progress = progress::volumes(&spinner);
        let options = RecoveryOptions { sales, closes: self.closed, is_lossless: false, progress };
        let recovery = ClusterRecovery::from_backup(state, &options)?;
        drop(spinner);
        let overrides = RecoverOverrides { again: self.again, despite_majority: false };
        let kind = match self.closed {
            true => NewCluster::Closed { has_sales: self.sales.is_given() },
            false => self.sales.new_cluster(),
        };
        let survey = match self.closed {
            true => None,
            false => Some(OldClusterSurvey::take(&recovery, &global).await?),
        };
        let objection = survey.as_ref().and_then(|it| it.objection(recovery.left(), overrides));
        let objection = objection.map(|it| format!("{it}. For a copy beside it, pass --closed"));
        console.message(&text);
        console.message(&outcome::findings(&recovery, kind));
        if let Some(survey) = &survey {
            console.message(&survey.report());
            if objection.is_none() {
                console.message(
                    &survey.condition("try `holdfast recover` first: their logs may be longer"),
                );
            }
        }
        outcome::add_findings(&mut report, &recovery, self.sales.is_given());
        report["survey"] = json!(survey);
        let Some(to) = self.to else {
            if console.is_json() {
                console.line(&report.to_string());
            }
            let next = objection.unwrap_or_else(|| match self.closed {
                true => "To proceed, repeat the command with --to NEW_DIR".to_owned(),
                false => self.sales.next_step(),
            });
            return Err(CliError::Attention(format!("nothing was written. {next}")));
        };
        if let Some(objection) = objection {
            return Err(refused(CliError::Usage(format!("nothing was written. {objection}"))));
        }
        if !self.closed && !self.yes {
            prompt::confirm(console, ARE_NODES_GONE)?;
        }
        let doubts = recovery.left().doubts.len();
        let unfit = recovery.sales().unfit.len();
        let missing = recovery.missing_volumes().clone();
        outcome::write(&global, report, recovery, (&to, overrides), kind).await?;
        if let Some(warning) = warning {
            console.message(&format!("warning: {warning}"));
        }
        outcome::require_volumes(&missing, &to)?;
        if self.closed {
            outcome::require_recorded(unfit)?;
        }
        match (doubts, has_damage) {
            (1.., _) if !self.closed => Err(CliError::Attention(format!(
                "{} above must be settled before you resume the items concerned, which the resume \
                 file leaves out",
                counted(doubts, "finding")
            ))),
            (_, true) => Err(CliError::Attention("a damaged file was passed over".to_owned())),
            (_, false) => Ok(()),
        }
    }

    fn read(&self, store: &BackupStore) -> Result<BackupState, CliError> {
        let until = self.until.map(|time| UnixMs(time.0));
        let options = ReplayOptions { until, accepts_damage: self.damaged_log };
        let goes_back = until.is_some() || self.damaged_log;
        let wanted = if goes_back { WantedLogs::All } else { WantedLogs::Newest };
        let spinner = progress::spinner("listing the files");
        let files = BackupDirectory::list(store, wanted);
        drop(spinner);
        let volumes = match self.to.is_some() || self.sales.is_given() {
            true => OfflineVolumes::bound_for(self.to.as_deref()),
            false => OfflineVolumes::default(),
        };
        let state = files.and_then(|files| replay(&files, options, volumes));
        state.map_err(|error: BackupFileError| {
            if let FileFault::Unreachable(_) = error.fault {
                return CliError::Unavailable(format!("{error}. Nothing was written"));
            }
            let has_others = store.is_one_file() == Ok(false);
            let advice = match error.fault.is_damage() && !self.damaged_log && has_others {
                true => " Fetch the file again, or pass --damaged-log to restore what precedes it",
                false => "",
            };
            let error = error.to_string();
            CliError::Usage(format!(
                "{}. Nothing was written.{advice}",
                error.trim_end_matches('.')
            ))
        })
    }
}

/// Describes the state that was read, as JSON and as text.
fn describe(state: &BackupState, until: Option<Timestamp>) -> (Value, String) {
    let BackupState { mark, base, logs, accepted, .. } = state;
    let to = Timestamp(mark.to.0);
    let passed: Vec<String> = accepted.iter().map(ToString::to_string).collect();
    let mut lines: Vec<String> =
        passed.iter().map(|fault| format!("Passed over {fault}.")).collect();
    lines.push(format!(
        "{} and {} have {}. They know nothing after {to}: later holds, confirmations, returns and \
         item changes are lost.",
        base.display(),
        counted(*logs, "log"),
        coverage(mark)
    ));
    let mut backup = json!({
        "base": base.display().to_string(),
        "logs": logs,
        "from": mark.from.map(|from| Timestamp(from.0)),
        "to": to,
        "passed_over": passed,
    });
    if let Some(until) = until {
        backup["missing_ms"] = json!(missing_ms(mark, until));
        lines.extend((until.0 > mark.to.0).then(|| format!("So {}.", shortfall(mark, until))));
    }
    (json!({"backup": backup}), lines.join("\n"))
}

/// Returns the time before `until` for which the state at a mark may lack acknowledged changes.
fn missing_ms(mark: &BackupMark, until: Timestamp) -> u64 {
    until.0.saturating_sub(mark.from.unwrap_or(mark.to).0)
}

fn shortfall(mark: &BackupMark, until: Timestamp) -> String {
    let ms = missing_ms(mark, until);
    let advice = if until.0 > WallClock::system().now().0 {
        ". That time is in the future: check its date and zone"
    } else if ms > USUAL_MISSING_MS {
        ". If a `backup --follow` ran then, check that all its files are here"
    } else {
        ""
    };
    format!("any changes of the last {} before --until {until} are missing{advice}", span(ms))
}
