//! `holdfast recover`: the way back from a lost quorum, offline and explicit.

mod survey;

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use self::survey::Survey;
use super::output::format::listed;
use super::output::prompt;
use super::{Failure, GlobalArgs};
use crate::clock::WallClock;
use crate::offline::recover::{
    ClusterRecovery, RecoverError, RecoverOverrides, RecoveryPlan, Voters,
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast recover /var/lib/holdfast
  holdfast recover /mnt/n1 /mnt/n3 --to /var/lib/holdfast-new --accept-loss

Only when a majority of the nodes is lost for good: a minority cannot know what was acknowledged
without it. Stop every node that is left first, and never start one of the old cluster again.
Without --to it says what is left and writes nothing. With it, a new cluster of one node is written,
every item paused: start it, audit it, and resume item by item.

It first asks every address that the directories know, and refuses while the old cluster has or can
form a majority. Nodes that are only cut off look the same as nodes that are gone: check yourself.

Name all directories that are left. When they are a majority, it says so: start those nodes instead.
It is done once: directories that were given up for a new cluster are refused from then on.")]
pub(super) struct Recover {
    /// The data directories that are left, of one cluster; the first gives the addresses.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// The data directory of the new cluster's node; must not be there, or be empty.
    #[arg(long, value_name = "NEW_DIR", requires = "accept_loss")]
    to: Option<PathBuf>,
    /// Say that what is not in these directories may be lost.
    #[arg(long)]
    accept_loss: bool,
    /// Do not ask whether the other nodes are gone. Without a terminal, or with --json, it never
    /// asks.
    #[arg(long, short, requires = "to")]
    yes: bool,
    /// Also take logs that are damaged, up to the damage: what was written behind it is lost.
    #[arg(long)]
    damaged_log: bool,
    /// Make another new cluster of directories that were given up for one before. Only when that
    /// one is gone for good: two of them sell the same stock twice.
    #[arg(long, requires = "to")]
    again: bool,
    /// Make a new cluster although a majority of the old one is here and could just be started.
    #[arg(long, requires = "to")]
    despite_majority: bool,
    /// Where page databases are copied to, one at a time, to be read.
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

impl From<RecoverError> for Failure {
    fn from(error: RecoverError) -> Failure {
        match error {
            RecoverError::Dir(crate::storage::DataDirError::InUse { .. }) => {
                Failure::Unavailable(format!("{error}. Stop that node first"))
            }
            RecoverError::Dir(_) | RecoverError::Words(_) => Failure::Usage(error.to_string()),
        }
    }
}

impl Recover {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), Failure> {
        let console = global.console();
        let scratch = self.scratch.unwrap_or_else(std::env::temp_dir);
        let recovery = ClusterRecovery::read(&self.dirs, &scratch, self.damaged_log)?;
        let left = recovery.left().clone();
        let survey = Survey::take(&recovery, &global).await;
        let consent =
            RecoverOverrides { again: self.again, despite_majority: self.despite_majority };
        let objection = survey.objection(&left, consent);
        let would_write = objection.is_none()
            && (consent.again || left.given_up.is_empty())
            && (consent.despite_majority || !left.voters.is_majority);
        if objection.is_none() {
            console.message(&summary(&left, self.despite_majority));
        }
        console.message(&survey.report());
        if would_write {
            console.message(&survey.condition());
        }
        let Some(to) = self.to else {
            if console.is_json() {
                console.line(&json!({"left": left, "survey": survey}).to_string());
            }
            let next = objection.as_deref().unwrap_or_else(|| next_step(&left));
            return Err(Failure::Attention(format!("nothing was written. {next}")));
        };
        if let Some(objection) = objection {
            return Err(Failure::Usage(format!("nothing was written. {objection}")));
        }
        if would_write && !self.yes {
            prompt::confirm(console, "Are all other nodes gone for good?")?;
        }
        let made = recovery.write(&to, &WallClock::system(), consent).await?;
        if console.is_json() {
            console.line(&json!({"left": left, "survey": survey, "made": made}).to_string());
        } else {
            console.line(&format!(
                "cluster {} with node {} is in {}. Next:\n  \
                 1. holdfast serve --set node.data_dir={} (and the rest of your keys)\n  \
                 2. holdfast audit\n  \
                 3. holdfast item resume ITEM, one by one, when its figures are right\n  \
                 4. add nodes: holdfast serve --join URL --token T on each\n\
                 Never start a node of the old cluster {} again.",
                made.cluster_id, made.node, made.dir, made.dir, left.cluster_id
            ));
        }
        Ok(())
    }
}

/// What to do after a look at what is left.
fn next_step(left: &RecoveryPlan) -> &'static str {
    if !left.given_up.is_empty() {
        "Start the cluster that was made before, if it is there"
    } else if left.voters.is_majority {
        "Start the nodes that are here, as they are"
    } else {
        "If that is so: the same command with --to NEW_DIR --accept-loss"
    }
}

/// Says that nothing is lost.
fn majority(voters: &Voters) -> String {
    let (here, all) = (voters.sound.len(), voters.all.len());
    if all == 1 {
        return "The only node of this cluster is here with its log whole: just start it, nothing \
                is lost."
            .to_owned();
    }
    format!(
        "{here} of {all} nodes are here with whole logs, which is a majority: just start them, \
         nothing is lost. For a machine that is gone: `holdfast node replace ID`, once they run."
    )
}

/// What is left and what may be missing, for people. What makes the rest needless comes first.
fn summary(left: &RecoveryPlan, despite_majority: bool) -> String {
    let mut lines: Vec<_> = left.given_up.iter().map(|one| format!("{}.", one.words())).collect();
    if left.voters.is_majority {
        lines.push(majority(&left.voters));
    }
    let missing = listed(left.members.iter().filter(|node| !left.given.contains(node)));
    let missing = if missing.is_empty() { "none" } else { &missing };
    let given = listed(&left.given);
    lines.push(format!("cluster {}: nodes here: {given}; missing: {missing}.", left.cluster_id));
    for shard in &left.shards {
        let time = crate::api::Timestamp(shard.ledger_now_ms);
        lines.push(format!(
            "shard {}: up to index {} (term {}, node {}) from {}: {} items, {} held, {} sold; the \
             newest stamp is {time}",
            shard.shard,
            shard.last,
            shard.leader.term,
            shard.leader.node,
            shard.from,
            shard.items,
            shard.held,
            shard.sold
        ));
    }
    if left.voters.is_majority && !despite_majority {
        return lines.join("\n");
    }
    lines.push(format!(
        "What may be missing: whatever the nodes that are not here acknowledged behind these \
         indexes: holds, confirmations, releases, returns and changes of items later than those \
         stamps. What is here counts as done, also what nobody was told of.\n{} items will be \
         paused.",
        left.paused
    ));
    if !left.doubts.is_empty() {
        lines.push("Review these items before you resume them:".to_owned());
    }
    for doubt in &left.doubts {
        lines.push(format!("  {} of tenant {}: {}.", doubt.item, doubt.tenant, doubt.why));
    }
    lines.join("\n")
}
