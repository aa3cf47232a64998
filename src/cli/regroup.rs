//! `holdfast regroup`: turns a stopped cluster with homes by item into a shop.

use std::path::PathBuf;

use clap::Args;
use holdfast_server::offline::recover::{
    ClusterRegroup, RecoverOverrides, RegroupPlan, refuse_second_recovery, require_empty,
};
use serde_json::json;

use super::output::format::{counted, exact_span, listed};
use super::output::{Console, progress, prompt, rows};
use super::recover::outcome::{self, NewCluster};
use super::recover::survey::OldClusterSurvey;
use super::{CliError, GlobalArgs};

/// The most tenants and webhooks that are printed as text. `--json` has all.
const NAMES_SHOWN: usize = 20;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast regroup n1 n2 n3             # only shows the plan
  holdfast regroup n1 n2 n3 --to new
Stop the shop's calls, let webhooks, readers of events and `sales export` finish, take a backup, and
stop all nodes. Then bring their data directories to one machine.
With --to, the command writes a one-node cluster with every id, key and sale, and with every item
paused. The old directories never start again. `holdfast reopen` adds nodes and resumes the sale.
After a failure or an interruption, repeat the command. See docs/operating/regroup.md.")]
pub(super) struct RegroupArgs {
    /// The data directories of all nodes, or at least of a majority. The first gives the addresses.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// Data directory for the new cluster's first node. It must be absent or empty.
    #[arg(long, value_name = "NEW_DIR")]
    to: Option<PathBuf>,
    /// Number of shards, at least as many as now. Default: the same, and at least 4.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=64))]
    shards: Option<u16>,
    /// Do not ask. A script needs this.
    #[arg(long, short, requires = "to")]
    yes: bool,
    /// Accept that webhooks lose the events that they have not delivered.
    #[arg(long)]
    accept_gap: bool,
    /// Reuse directories that were regrouped before. Do this only if that cluster has never sold,
    /// and is gone for good: two clusters would sell the same stock twice.
    #[arg(long, requires = "to")]
    again: bool,
    /// Directory for temporary copies of the page databases, one at a time.
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

impl RegroupArgs {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        self.to.as_deref().map_or(Ok(()), require_empty)?;
        let spinner = progress::spinner("reading the directories");
        let scratch = self.scratch.clone().unwrap_or_else(std::env::temp_dir);
        let regroup = ClusterRegroup::read(&self.dirs, &scratch, self.shards)?;
        spinner.set_message("asking the old cluster's addresses");
        let survey = OldClusterSurvey::take(&regroup.recovery, &global).await?;
        drop(spinner);

        let left = regroup.recovery.left();
        let consent = RecoverOverrides { again: self.again, despite_majority: true };
        if let Some(why) = survey.still_running().or_else(|| survey.objection(left, consent)) {
            return Err(CliError::Unavailable(format!("nothing was written. {why}")));
        }
        let report = json!({"plan": regroup.plan, "left": left});
        print_plan(&regroup, console);
        let gap = gap_of(&regroup.plan).filter(|_| !self.accept_gap);
        let Some(to) = self.to.filter(|_| gap.is_none()) else {
            if console.is_json() {
                console.line(&report.to_string());
            }
            if let Some(obstacle) = gap.or(left.given_up.first().map(|dir| dir.words())) {
                return Err(CliError::Usage(format!("nothing was written. {obstacle}")));
            }
            console.message("Nothing was written. To regroup, add --to NEW_DIR.");
            return Ok(());
        };

        if !self.again {
            refuse_second_recovery(&left.given_up, &to)?;
        }
        if !self.yes {
            prompt::confirm(console, "The old cluster can never start again. Regroup?")?;
        }
        let bar = progress::bar(0, "moving the items");
        let doubts = left.doubts.len();
        let recovery = regroup.move_items(&|done, all| {
            bar.set_length(all as u64);
            bar.set_position(done as u64);
        })?;
        drop(bar);
        console.message("Every item has the same holds, receipts and sums as before.");
        outcome::write(&global, report, recovery, (&to, consent), NewCluster::Regrouped).await?;
        if doubts > 0 {
            let rest = "the cluster is regrouped, but `reopen` leaves the items named above paused";
            return Err(CliError::Attention(rest.to_owned()));
        }
        Ok(())
    }
}

fn print_plan(ClusterRegroup { recovery, plan }: &ClusterRegroup, console: Console) {
    let RegroupPlan { shards_before, homes_before, shards, tenants, .. } = plan;
    console.message(&outcome::findings(recovery, NewCluster::Regrouped));
    console.message(&format!(
        "It has {}, chosen by {}. It gets {shards}, chosen by tenant:",
        counted(usize::from(*shards_before), "shard"),
        homes_before.word()
    ));
    if !console.is_json() {
        let shown = tenants.iter().take(NAMES_SHOWN).map(|(tenant, it)| {
            json!({"tenant": tenant, "shard": it.home, "items": it.items, "moved": it.moved})
        });
        console.table(rows(&Vec::from_iter(shown), &["tenant", "shard", "items", "moved"]));
    }
    if tenants.len() > NAMES_SHOWN {
        console.message(&format!("… and {} more; --json lists all.", tenants.len() - NAMES_SHOWN));
    }
    console.message(&format!(
        "Its history will keep old sales for {}. Once a sale is filed, it cannot regroup again.",
        exact_span(plan.history_ms)
    ));
    if !plan.absent_nodes.is_empty() {
        let absent = listed(&plan.absent_nodes);
        console.message(&format!("These nodes are missing, and the others suffice: {absent}."));
    }
    console.message(
        "Every id, key and sale stays. Events do not: old cursors answer 410, and the movements \
         start empty. Holds go on expiring during the stop. There is no way back.",
    );
}

/// Describes the events that webhooks would lose.
fn gap_of(RegroupPlan { lagging_webhooks: hooks, .. }: &RegroupPlan) -> Option<String> {
    let names = hooks.iter().map(|(tenant, name)| format!("{name:?} of tenant {tenant}"));
    (!hooks.is_empty()).then(|| {
        format!(
            "{} may have undelivered events, which would be lost: {}. Put back any directory that \
             you moved, start the nodes without the shop, wait until `holdfast webhook list` has \
             shown no lag for some seconds, and stop them again. If the receivers have everything \
             or can do without, pass --accept-gap",
            counted(hooks.len(), "webhook"),
            listed(names.take(NAMES_SHOWN))
        )
    })
}
