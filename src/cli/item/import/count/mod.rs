//! `holdfast item import --count`: records a stock-take.
//!
//! A row states `on_hand + shipped`, a sum that sales and shipments do not change. Each write is
//! conditional on the revision from before the count, so a repeated import changes nothing. A row
//! that confirms its item is sent too, because its new revision fails every older count.

mod batch;
mod report;

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use clap::Args;
use futures_util::{StreamExt, stream};
use holdfast_client::{CallError, Client};
use holdfast_server::http::NAMED_ITEMS_MAX;
use serde_json::{Value, json};

use super::ImportArgs;
use super::row::FieldChange;
use crate::CliError;
use crate::item::batches::{ItemBatches, ItemDetail};
use crate::item::sheet::count::{CountBasis, CountRow, add_figures, read_count};
use crate::item::shelves::ShelfReading;
use crate::json::without_nulls;
use crate::output::{Console, progress};
use crate::request::{item_path, repeatable};
use batch::PlannedCount;
use report::{CountOutcome, CountReport};

/// The most attempts at a row whose item changes concurrently.
const ATTEMPTS_MAX: usize = 3;

#[derive(Debug, Args)]
#[command(next_help_heading = "A count")]
pub(crate) struct CountArgs {
    /// Record a stock-take. The file is the sheet of `item export --count`, with the counted units
    /// under `on_hand`, and optionally `allowance`. It is safe to import again.
    #[arg(long)]
    pub(super) count: bool,
    /// For a file without `shipped` and `revision`: take them from this sheet, which `item export
    /// --count` wrote before the count.
    #[arg(long, value_name = "SHEET", requires = "count")]
    figures_from: Option<PathBuf>,
    /// For a file without `shipped` and `revision`: state that no unit was shipped, delivered or
    /// written off since the count. If one was, it may be sold twice.
    #[arg(long, requires = "count", conflicts_with = "figures_from")]
    nothing_moved: bool,
}

pub(super) async fn run(
    options: &ImportArgs,
    client: &Client,
    console: Console,
) -> Result<(), CliError> {
    let CountArgs { figures_from, nothing_moved, .. } = &options.counting;
    let flag = figures_from.as_ref().map(|_| "--figures-from");
    let flag = flag.or(nothing_moved.then_some("--nothing-moved"));
    let mut sheet = read_count(&options.file, &options.mapping, flag, console)?;
    if let Some(earlier) = figures_from {
        check_order(earlier, &options.file)?;
        add_figures(&mut sheet, earlier, console)?;
    }
    let mut report = CountReport::new(&sheet, options.dry_run);
    let run = CountRun { batches: ItemBatches::of(client).await, options };
    let sent = repeatable(run.count_rows(&sheet.rows, &mut report)).await;
    report.finish(sent.flatten(), console)
}

/// Refuses a sheet that was written after the count: it has the present figures in disguise.
fn check_order(sheet: &Path, count: &Path) -> Result<(), CliError> {
    let written = |path: &Path| {
        let file = path.metadata().ok().filter(|it| it.is_file() && path != Path::new("-"))?;
        file.modified().ok()
    };
    if written(sheet).zip(written(count)).is_none_or(|(sheet, count)| sheet <= count) {
        return Ok(());
    }
    let cause = format!(
        "this sheet is newer than {0}, so units that were shipped in between would be sold a \
         second time. Count again, or export the shop's file again. If the sheet is older and was \
         only copied later, run `touch` on {0}",
        count.display()
    );
    Err(CliError::file(sheet, cause))
}

/// Returns the members of a row's adjustment.
fn body_of(row: &CountRow, basis: CountBasis) -> Value {
    without_nulls(json!({
        "on_hand": row.on_hand,
        "shipped": basis.shipped,
        "allowance": row.allowance,
        "reason": "item import --count",
    }))
}

struct CountRun<'a> {
    batches: ItemBatches<'a>,
    options: &'a ImportArgs,
}

impl CountRun<'_> {
    async fn count_rows<'a>(
        &self,
        rows: &'a [CountRow],
        report: &mut CountReport<'a>,
    ) -> Result<(), CliError> {
        let bar = progress::bar(rows.len() as u64, "items read");
        let mut plans = stream::iter(rows.chunks(NAMED_ITEMS_MAX))
            .map(|rows| async move { (rows, Box::pin(self.plan_rows(rows)).await) })
            .buffered(self.batches.pace.batches_at_once());
        let mut planned = Vec::new();
        while let Some((rows, plans)) = plans.next().await {
            for (row, plan) in rows.iter().zip(plans?) {
                match plan {
                    Ok(count) => planned.push(count),
                    Err(outcome) => report.add(row, outcome),
                }
            }
            bar.inc(rows.len() as u64);
        }
        bar.finish_and_clear();
        let bar = progress::bar(planned.len() as u64, "items counted");
        let mut open = Vec::new();
        let report = RefCell::new(report);
        let finish = |row, outcome| {
            let mut report = report.borrow_mut();
            report.in_doubt -= 1;
            report.add(row, outcome);
            bar.inc(1);
        };
        let settle = |row, outcome| match outcome {
            Some(outcome) => finish(row, outcome),
            None => open.push(row),
        };
        // A row is taken from this iterator when its batch is about to be sent.
        let planned = planned.into_iter().inspect(|_| report.borrow_mut().in_doubt += 1);
        Box::pin(batch::send_all(&self.batches, planned, settle)).await?;
        let mut outcomes = stream::iter(open)
            .map(|row| async move { (row, Box::pin(self.count_row(row)).await) })
            .buffer_unordered(self.batches.pace.calls_at_once());
        while let Some((row, outcome)) = outcomes.next().await {
            finish(row, outcome?);
        }
        Ok(())
    }

    /// Compares rows with their items' current figures. Returns the write of each row, or else its
    /// outcome. A dry run has no writes.
    async fn plan_rows<'a>(
        &self,
        rows: &'a [CountRow],
    ) -> Result<Vec<Result<PlannedCount<'a>, CountOutcome>>, CliError> {
        let CountRun { batches, options } = self;
        let details: &[_] = if options.dry_run {
            &[ItemDetail::Availability, ItemDetail::Links]
        } else {
            &[ItemDetail::Availability]
        };
        let readings = batches.read(rows.iter().map(|row| row.item.as_str()), details).await?;
        let mut plans = Vec::with_capacity(rows.len());
        for row in rows {
            let Some(reading) = readings.get(&row.item) else {
                plans.push(Err(CountOutcome::Unknown));
                continue;
            };
            let figures = ShelfReading::of(batches, reading, &reading.info()?).await?;
            let plan = figures.ok_or(CountOutcome::Unknown).and_then(|figures| {
                let (basis, outcome) = self.plan(row, figures)?;
                Ok(PlannedCount { row, basis, shipped: figures.shipped, outcome })
            });
            plans.push(match plan {
                // Only a dry run asks first: the ledger refuses the write.
                Ok(_) if options.dry_run && batches.is_linked(reading).await? => {
                    let reason = "an item that is linked to another cluster cannot be counted";
                    Err(CountOutcome::Refused { reason: reason.to_owned() })
                }
                Ok(count) if options.dry_run => Err(count.outcome),
                plan => plan,
            });
        }
        Ok(plans)
    }

    /// Compares a row with its item's current figures, and writes it alone.
    ///
    /// # Errors
    ///
    /// A failure that other rows would meet too, such as a lost quorum or a missing right.
    async fn count_row(&self, row: &CountRow) -> Result<CountOutcome, CliError> {
        let client = self.batches.client;
        let path = item_path(&row.item, "/adjustments");
        let mut attempts = 0;
        loop {
            attempts += 1;
            let (basis, outcome) = match self.plan_rows(std::slice::from_ref(row)).await?.remove(0)
            {
                Ok(PlannedCount { basis, outcome, .. }) => (basis, outcome),
                Err(outcome) => return Ok(outcome),
            };
            self.batches.pace.wait_for(1).await;
            let body = body_of(row, basis);
            let key = client.fresh_key();
            let sent =
                client.send_if_match(&path, &body, &key, basis.revision, client.deadline()).await;
            let problem = match sent {
                Ok(_) => return Ok(outcome),
                Err(CallError::Refused(problem)) => problem,
                // The revision makes a rerun safe, so the user needs no key.
                Err(CallError::Unknown { last, .. }) => {
                    return Err(CallError::Unknown { key: None, last }.into());
                }
                Err(error) => return Err(error.into()),
            };
            if matches!(problem.status, 401 | 403) {
                return Err(CliError::Refused(problem));
            }
            // The next read explains a conflict. Present figures are taken only once, because the
            // conflict may be a delivery.
            let is_conflict = matches!(problem.status, 404 | 412) && row.basis.is_some();
            if !is_conflict || attempts == ATTEMPTS_MAX {
                return Ok(CountOutcome::Refused { reason: problem.detail });
            }
        }
    }

    /// Returns the figures to send and the outcome of sending them, or else the outcome of a row
    /// that is not sent.
    fn plan(
        &self,
        row: &CountRow,
        item: ShelfReading,
    ) -> Result<(CountBasis, CountOutcome), CountOutcome> {
        let refuse = |reason: &str| Err(CountOutcome::Refused { reason: reason.to_owned() });
        if !item.is_countable {
            return refuse(
                "an item with sections or on several shards cannot be counted. A spread item can \
                 be after `holdfast item collapse`",
            );
        }
        let present = CountBasis { shipped: item.shipped, revision: item.revision };
        let Some(basis) = row.basis.or(self.options.counting.nothing_moved.then_some(present))
        else {
            return refuse("the sheet of --figures-from lacks it: export a new one, then count it");
        };
        let stale =
            CountOutcome::Stale { revision: basis.revision, current_revision: item.revision };
        let is_current = basis.revision == item.revision;
        let Some(shipped_since) = item.shipped.checked_sub(basis.shipped) else {
            let claimed = basis.shipped;
            let shipped = item.shipped;
            let reason = format!(
                "the sheet says {claimed} shipped, but the item has shipped {shipped}. Keep that \
                 column as it was exported, for this cluster and tenant"
            );
            return if is_current { refuse(&reason) } else { Err(stale) };
        };
        let on_hand = row.on_hand.saturating_sub_unsigned(shipped_since);
        let fields = [
            ("on_hand", item.on_hand, on_hand),
            ("allowance", Some(item.allowance), row.allowance.unwrap_or(item.allowance)),
        ];
        let changes: Vec<_> = fields
            .into_iter()
            .filter(|(_, from, to)| *from != Some(*to))
            .map(|(field, from, to)| FieldChange { field, from: from.into(), to: to.into() })
            .collect();
        match (changes.is_empty(), is_current) {
            (true, true) => Ok((basis, CountOutcome::Unchanged)),
            (true, false) => Err(CountOutcome::Repeated),
            (false, false) => Err(stale),
            (false, true) => {
                let promised = item.held.saturating_add(item.unshipped);
                let short = promised.saturating_sub_signed(on_hand);
                let earlier_sales = if item.on_hand.is_none() { item.unshipped } else { 0 };
                let assumed = item.total.saturating_sub(item.shipped).cast_signed();
                Ok((
                    basis,
                    CountOutcome::Counted { changes, shipped_since, short, earlier_sales, assumed },
                ))
            }
        }
    }
}
