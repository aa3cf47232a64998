//! `holdfast link`: trades an item's stock between the clusters of several regions.
//!
//! The command keeps no state. `server/ledger/link/` has the protocol and its safety argument.

pub(super) mod regions;
pub(super) mod run;
pub(super) mod survey;
mod transfer;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use futures_util::{StreamExt, stream};

use self::regions::LinkedRegions;
use self::survey::LinkSurvey;
use super::parse::total_units;
use super::{CliError, GlobalArgs, serve};
use crate::server::ledger::link::round::Levelling;

/// The most items of one command. Each costs every region five reads a second.
const LINKED_ITEMS_MAX: usize = 1_000;
/// The most items that are read or changed at once.
const CONCURRENCY: usize = 32;

#[derive(Debug, Subcommand)]
pub(super) enum LinkVerb {
    /// Move units from one region to another.
    #[command(after_help = "Examples:
  holdfast link move regions.toml ticket --from eu --to us --quantity 50
  holdfast link move regions.toml ticket --from eu --to us --sent 350    # safe to repeat")]
    Move(transfer::MoveArgs),
    /// Keep moving units to the regions that run low.
    #[command(after_help = "Examples:
  holdfast link run regions.toml ticket shirt --low 20 --keep 10
  holdfast link run regions.toml ticket --once    # after a restore

No sale waits for this command. Stop it at any time, or run it twice.")]
    Run {
        #[command(flatten)]
        target: LinkTarget,
        /// A region with fewer free units receives from the richest one. 0 only completes
        /// transfers.
        #[arg(long, default_value_t = 20, value_name = "UNITS", value_parser = total_units)]
        low: u64,
        /// The free units that a region does not give away.
        #[arg(long, default_value_t = 10, value_name = "UNITS", value_parser = total_units)]
        keep: u64,
        /// Run one round and show the result. Exits 0 if every region answered and none has a debt.
        #[arg(long)]
        once: bool,
    },
    /// Show each region's stock and the units in transit; exits 4 for a debt.
    #[command(after_help = "Example:
  holdfast link status regions.toml ticket")]
    Status(LinkTarget),
}

#[derive(Debug, Args)]
pub(super) struct LinkTarget {
    /// A TOML file with a table for each region: `url`, and optionally `token_file`, `ca` and
    /// `tenant`.
    #[arg(value_name = "FILE")]
    regions: PathBuf,
    /// The items, at most 1,000. Each must exist in every region.
    #[arg(required = true, value_name = "ITEM")]
    items: Vec<String>,
}

impl LinkTarget {
    fn open(mut self, global: &GlobalArgs) -> Result<(LinkedRegions, Vec<String>), CliError> {
        self.items.sort();
        self.items.dedup();
        if self.items.len() > LINKED_ITEMS_MAX {
            let message = format!("name at most {LINKED_ITEMS_MAX} items, and run several links");
            return Err(CliError::Usage(message));
        }
        Ok((LinkedRegions::from_file(&self.regions, global)?, self.items))
    }
}

impl LinkVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        match self {
            LinkVerb::Move(transfer) => transfer.run(&global).await,
            LinkVerb::Status(target) => {
                let (regions, items) = target.open(&global)?;
                let surveys = stream::iter(&items).map(|item| LinkSurvey::read(&regions, item));
                survey::report(console, &surveys.buffered(CONCURRENCY).collect::<Vec<_>>().await)
            }
            LinkVerb::Run { target, low, keep, once: true } => {
                let (regions, items) = target.open(&global)?;
                let levelling = Levelling { low, keep };
                let surveys = stream::iter(&items).map(|it| run::once(&regions, it, levelling));
                survey::report(console, &surveys.buffered(CONCURRENCY).collect::<Vec<_>>().await)
            }
            LinkVerb::Run { target, low, keep, once: false } => {
                let patient = global.with_timeout_ms(global.timeout_ms.min(run::CALL_MS_MAX));
                let (regions, items) = target.open(&patient)?;
                run::check_regions(&regions, &items[0]).await?;
                let rounds =
                    run::for_ever(&regions, &items, Levelling { low, keep }, Some(console));
                tokio::select! {
                    () = rounds => Ok(()),
                    why = serve::stop_signal() => why.map(|why| console.message(why)),
                }
            }
        }
    }
}
