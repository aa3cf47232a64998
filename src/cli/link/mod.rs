//! `holdfast link`: trades an item's stock between the clusters of several regions.
//!
//! The command keeps no state. `ledger/shop/link/` has the protocol and its safety argument.

pub(super) mod regions;
pub(super) mod retire;
mod run;
pub(super) mod schedule;
pub(super) mod survey;
mod transfer;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use futures_util::{StreamExt, stream};
use holdfast_client::Client;
use holdfast_ledger::shop::link::round::Levelling;

use self::regions::LinkedRegions;
use self::survey::LinkSurvey;
use super::parse::total_units;
use super::{CliError, GlobalArgs, members, serve};

/// The most items of one command. Each costs every region five reads a second.
const LINKED_ITEMS_MAX: usize = 1_000;
/// The most items that are read at once in one region, and the most that are changed.
const CONCURRENCY: usize = 32;
/// The default of `--low`, in free units.
const LOW_DEFAULT: u64 = 20;

#[derive(Debug, Subcommand)]
pub(super) enum LinkVerb {
    /// Move units from one region to another.
    #[command(after_help = "Examples:
  holdfast link move regions.toml ticket --from eu --to us --quantity 50
  holdfast link move regions.toml ticket --from eu --to us --sent 350    # safe to repeat")]
    Move(transfer::MoveArgs),
    /// Stop selling in one region, and move all its units to another.
    #[command(after_help = "Example:
  holdfast link retire regions.toml ticket shirt --from eu --to us

The command ends each item's sale window in that region. Open holds can still be confirmed, and
sales returned. It exits 4 while holds are open: run it again later. Do not close the items, because
a closed item cannot send the units that come back to it.")]
    Retire(retire::RetireArgs),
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
        #[arg(long, value_name = "UNITS", value_parser = total_units)]
        #[arg(default_value_t = LOW_DEFAULT)]
        low: u64,
        /// The free units that a region does not give away until its sale is over.
        #[arg(long, default_value_t = 10, value_name = "UNITS", value_parser = total_units)]
        keep: u64,
        /// Run one round and show the result. Exits 4 for a debt, or for units in a closed item.
        #[arg(long)]
        once: bool,
    },
    /// Show each region's stock and the units in transit; exits 4 for a debt or for stranded
    /// units.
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
    fn open(self, global: &GlobalArgs) -> Result<(LinkedRegions, Vec<String>), CliError> {
        self.open_with(global, |_, _| ())
    }

    fn open_with(
        mut self,
        global: &GlobalArgs,
        prepare: fn(&GlobalArgs, &Client),
    ) -> Result<(LinkedRegions, Vec<String>), CliError> {
        self.items.sort();
        self.items.dedup();
        if self.items.len() > LINKED_ITEMS_MAX {
            let message = format!("name at most {LINKED_ITEMS_MAX} items, and run several links");
            return Err(CliError::Usage(message));
        }
        Ok((LinkedRegions::from_file_with(&self.regions, global, prepare)?, self.items))
    }
}

impl LinkVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        match self {
            LinkVerb::Move(transfer) => transfer.run(&global).await,
            LinkVerb::Retire(retire) => Box::pin(retire.run(&global)).await,
            LinkVerb::Status(target) => {
                let (regions, items) = target.open(&global)?;
                let surveys = stream::iter(&items).map(|item| LinkSurvey::read(&regions, item));
                let surveys: Vec<_> = surveys.buffered(CONCURRENCY).collect().await;
                // `run --once` leaves these out: it must pass before a restored item is resumed.
                let stranded = surveys.iter().flat_map(|survey| survey.leftovers(true));
                survey::report(console, &surveys, stranded.map(CliError::Attention).collect())
            }
            LinkVerb::Run { target, low, keep, once: true } => {
                let (regions, items) = target.open(&global)?;
                let levelling = Levelling { low, keep };
                let surveys = stream::iter(&items).map(|it| run::once(&regions, it, levelling));
                let surveys: Vec<_> = surveys.buffered(CONCURRENCY).collect().await;
                regions.advise_backups(console);
                survey::report(console, &surveys, Vec::new())
            }
            LinkVerb::Run { target, low, keep, once: false } => {
                let (regions, items) = target.open_with(&global, members::keep_current)?;
                let rounds = schedule::checked(&regions, &items, Levelling { low, keep }, console);
                tokio::select! {
                    failed = rounds => failed,
                    why = serve::stop_signal() => why.map(|why| console.message(why)),
                }
            }
        }
    }
}
