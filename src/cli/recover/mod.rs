//! `holdfast recover`: builds a new cluster offline after the loss of a quorum.

pub(super) mod outcome;
mod paid_at;
pub(super) mod sales;
pub(super) mod survey;
pub(crate) mod warnings;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use holdfast_client::collect::CollectTree;
use holdfast_server::offline::recover::{
    ClusterRecovery, RecoverError, RecoverOverrides, RecoveryOptions, RecoveryPlan, Voters,
};
use serde_json::json;

pub(super) use self::sales::SalesArg;
use self::survey::OldClusterSurvey;
use super::output::format::{counted, listed};
use super::output::{progress, prompt};
use super::{CliError, GlobalArgs};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast recover /var/lib/holdfast
  holdfast recover /mnt/n1 /mnt/n3 --to /var/lib/holdfast-new --accept-loss --sales paid.csv

Use this only if a majority of the nodes is lost permanently: a minority may lack acknowledged
writes. Stop all surviving nodes first, and never start a node of the old cluster again.
Without --to, the command only reports the surviving data. With --to, it writes a new one-node
cluster with every item paused, NEW_DIR.resume.csv for `holdfast reopen --from`, and the
opening balance NEW_DIR.books.csv. On a mount point, or if the parent is not writable, both files
are inside the directory, as in NEW_DIR/resume.csv.
Both forms list the items that need a decision first, such as those of a cart that lost a line.
All tokens are suspended: use the operator token for `holdfast reopen --tokens`.

The command first queries --url and every address that the directories list. It refuses if the old
cluster has or can form a majority, or if a cluster runs that was recovered from it.
It cannot distinguish a partitioned node from a lost one: you must.
If the old cluster uses TLS or tokens, pass --ca and --token-file.

Pass all surviving directories. If they are a majority, start those nodes instead.
Recovery marks the directories and refuses to use them a second time.")]
pub(super) struct Recover {
    /// The surviving data directories of one cluster. The first supplies the addresses.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// Data directory for the new cluster's node. It must be absent or empty, and keeps its owner
    /// and mode.
    #[arg(long, value_name = "NEW_DIR", requires = "accept_loss")]
    to: Option<PathBuf>,
    /// Accept the loss of any data that is not in these directories.
    #[arg(long)]
    accept_loss: bool,
    /// State that the other nodes are gone, instead of being asked. A script needs this.
    #[arg(long, short, requires = "to")]
    yes: bool,
    /// Accept damaged logs up to the damage. Later entries are lost.
    #[arg(long)]
    damaged_log: bool,
    /// Reuse directories that were already recovered. Do this only if the earlier recovered cluster
    /// is gone permanently: two clusters would sell the same stock twice.
    #[arg(long, requires = "to")]
    again: bool,
    /// Recover even if these directories are a majority that could simply be restarted.
    #[arg(long, requires = "to")]
    despite_majority: bool,
    #[command(flatten)]
    sales: SalesArg,
    /// Directory for temporary copies of the page databases, one at a time.
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

impl From<RecoverError> for CliError {
    fn from(error: RecoverError) -> CliError {
        match error {
            RecoverError::Dir(holdfast_server::storage::DataDirError::InUse { .. }) => {
                CliError::Unavailable(format!("{error}. Stop that node first"))
            }
            RecoverError::Dir(_) | RecoverError::Words(_) => CliError::Usage(error.to_string()),
        }
    }
}

impl Recover {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        let scratch = self.scratch.unwrap_or_else(std::env::temp_dir);
        let sales = self.sales.read(&global)?;
        let spinner = progress::spinner("reading the directories");
        let progress = progress::volumes(&spinner);
        let options = RecoveryOptions { sales, progress, ..Default::default() };
        let recovery =
            ClusterRecovery::read_with(&self.dirs, &scratch, self.damaged_log, &options)?;
        drop(spinner);
        let left = recovery.left().clone();
        let survey = OldClusterSurvey::take(&recovery, &global).await?;
        let mut report = json!({"survey": survey});
        outcome::add_findings(&mut report, &recovery, self.sales.is_given());
        let consent =
            RecoverOverrides { again: self.again, despite_majority: self.despite_majority };
        let objection = survey.objection(&left, consent);
        let would_write = objection.is_none()
            && (consent.again || left.given_up.is_empty())
            && (consent.despite_majority || !left.voters.is_majority);
        if objection.is_none() {
            console.message(&summary(&left, self.despite_majority));
            outcome::history_lines(&recovery).iter().for_each(|line| console.message(line));
            if !left.voters.is_majority || self.despite_majority {
                console.message(&outcome::sales_lines(&recovery, self.sales.is_given()).join("\n"));
            }
        }
        console.message(&survey.report());
        if would_write {
            console
                .message(&survey.condition("name their directories too: their logs may be longer"));
        }
        let Some(to) = self.to else {
            if console.is_json() {
                console.line(&report.to_string());
            }
            let next = objection.unwrap_or_else(|| next_step(&left, &self.sales));
            return Err(CliError::Attention(format!("nothing was written. {next}")));
        };
        if let Some(objection) = objection {
            let refusal = CliError::Usage(format!("nothing was written. {objection}"));
            return Err(self.sales.unrecorded(refusal));
        }
        if would_write {
            self.sales.require_choice()?;
            if !self.yes {
                prompt::confirm(console, "Are all other nodes gone for good?")?;
            }
        }
        let unfit = recovery.sales().unfit.len();
        let missing = recovery.missing_volumes().clone();
        outcome::write(&global, report, recovery, (&to, consent), self.sales.new_cluster())
            .await
            .map_err(|error| self.sales.unrecorded(error))?;
        outcome::require_volumes(&missing, &to)?;
        if !left.doubts.is_empty() {
            return Err(CliError::Attention(reminder(&left)));
        }
        outcome::require_recorded(unfit)
    }
}

/// Returns the advice that ends a run without `--to`.
fn next_step(left: &RecoveryPlan, sales: &SalesArg) -> String {
    if !left.given_up.is_empty() {
        "Start the previously recovered cluster, if it still exists. `holdfast sales record` adds \
         the paid sales that it lacks"
            .to_owned()
    } else if left.voters.is_majority {
        "Start these nodes unchanged".to_owned()
    } else {
        sales.next_step()
    }
}

/// Names the items in doubt once more, after the instructions to resume.
fn reminder(left: &RecoveryPlan) -> String {
    let names = left.doubts.iter().map(|it| format!("{} of tenant {}", it.item, it.tenant));
    let names: BTreeSet<String> = names.collect_tree();
    format!(
        "the cluster is written. Act on the findings above before you resume {}",
        listed(&names)
    )
}

/// Explains that a surviving majority needs no recovery.
fn majority(voters: &Voters) -> String {
    let here = voters.sound.len();
    let all = voters.all.len();
    if all == 1 {
        return "The cluster's only node is here with an intact log: start it, nothing is lost."
            .to_owned();
    }
    format!(
        "{here} of {all} nodes are here with intact logs, which is a majority: start them, \
         nothing is lost. Then run `holdfast node replace ID` for each lost machine."
    )
}

/// Describes the surviving data and the possible loss. Reasons not to recover come first.
fn summary(left: &RecoveryPlan, despite_majority: bool) -> String {
    let mut lines: Vec<_> = left.given_up.iter().map(|one| format!("{}.", one.words())).collect();
    if left.voters.is_majority {
        lines.push(majority(&left.voters));
    }
    let missing = listed(left.members.iter().filter(|node| !left.given.contains(node)));
    let missing = if missing.is_empty() { "none" } else { &missing };
    let given = listed(&left.given);
    lines.push(format!("cluster {}: nodes here: {given}; missing: {missing}.", left.cluster_id));
    lines.extend(left.shards.iter().map(outcome::shard_line));
    if left.voters.is_majority && !despite_majority {
        return lines.join("\n");
    }
    lines.push(format!(
        "Anything that the missing nodes acknowledged after these indexes and stamps may be lost: \
         holds, confirmations, releases, returns and item changes. Every entry found here counts \
         as committed, even if it was never acknowledged.\n{} will be paused.",
        counted(left.paused, "item")
    ));
    lines.extend(outcome::doubt_lines(&left.doubts));
    lines.join("\n")
}
