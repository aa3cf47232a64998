//! Writes the rows of an import, many to a request.
//!
//! An update is conditional on the revision that was compared, so it never undoes a concurrent
//! change of a rule that the file does not name. A lower total is written before the rules, because
//! buyers may make it fail. A higher total is written once all shards have the rules, so that no
//! new unit sells under the old limit or window.

use std::time::Duration;

use holdfast_client::{CallError, ItemInfo, Problem};
use holdfast_server::runtime::{now, sleep};
use serde_json::{Value, json};

use super::ImportRun;
use super::row::{self, LINKED, RowOutcome};
use crate::CliError;
use crate::item::batches::{ItemBatches, ItemReading, WrittenItem};
use crate::item::definition_of;
use crate::item::outline::decode_item;
use crate::item::sheet::columns::COLUMNS;
use crate::item::sheet::list::SheetRow;
use crate::json::without_nulls;
use crate::request::revision_of;

/// The most attempts at a row whose item changes concurrently or whose write gets no response.
const ATTEMPTS_MAX: usize = 3;
/// The pause before rows are tried again, in which a full queue can drain.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A row that its review has found to need a write.
pub(super) struct ReviewedRow<'a> {
    pub(super) row: &'a SheetRow,
    pub(super) outcome: RowOutcome,
}

/// A row without a final outcome.
struct OpenRow<'a> {
    reviewed: ReviewedRow<'a>,
    /// The outcome of an earlier attempt. It counts once the item matches the row.
    attempted: Option<RowOutcome>,
}

/// The writes of a row, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriteStep {
    LowerTotal,
    Define,
    RaiseTotal,
}

/// One attempt at a row.
struct RowWrite<'a> {
    open: OpenRow<'a>,
    outcome: RowOutcome,
    reading: Option<ItemReading>,
    steps: Vec<WriteStep>,
    definition: Value,
    /// The revision that the next step must find. A new item has none.
    revision: Option<u64>,
    /// Whether the rules must reach other shards before the total is raised.
    awaits_copies: bool,
    /// The failure that has ended the attempt.
    failure: Option<WriteFailure>,
}

enum WriteFailure {
    Refused(Problem),
    /// The step may yet take effect, or may succeed later.
    Undecided(String),
    RulesUnderWay,
}

/// Writes some rows, and calls `settle` with the outcome of each.
///
/// # Errors
///
/// A failure that other rows would meet too, such as a lost quorum or a missing right.
pub(super) async fn write_all<'a>(
    run: &ImportRun<'_>,
    rows: Vec<ReviewedRow<'a>>,
    settle: impl Fn(&'a SheetRow, RowOutcome),
) -> Result<(), CliError> {
    let batches = &run.batches;
    let mut open =
        Vec::from_iter(rows.into_iter().map(|reviewed| OpenRow { reviewed, attempted: None }));
    let until = batches.client.deadline();
    for attempt in 1.. {
        let mut writes = plan_all(run, std::mem::take(&mut open), &settle).await?;
        for step in [WriteStep::LowerTotal, WriteStep::Define, WriteStep::RaiseTotal] {
            send(batches, step, &mut writes).await?;
        }
        let may_retry = attempt < ATTEMPTS_MAX;
        let mut stop = None;
        for mut write in writes {
            let row = write.open.reviewed.row;
            match write.failure.take() {
                None => settle(row, write.open.attempted.unwrap_or(write.outcome)),
                Some(WriteFailure::Refused(it)) if it.status == 412 && may_retry => {
                    open.push(write.for_next_attempt());
                }
                Some(WriteFailure::Refused(problem)) => {
                    settle(row, write.refusal(batches, problem).await?);
                }
                Some(WriteFailure::Undecided(_)) if may_retry || now() < until => {
                    open.push(write.for_next_attempt());
                }
                // The revision makes a rerun safe, so the user needs no key.
                Some(WriteFailure::Undecided(last)) => {
                    stop = Some(CallError::Unknown { key: None, last });
                }
                Some(WriteFailure::RulesUnderWay) => {
                    stop = Some(CallError::Unavailable(format!(
                        "the rules of {:?} have not reached all its shards, so its total was not \
                         raised",
                        row.item
                    )));
                }
            }
        }
        stop.map_or(Ok(()), Err)?;
        if open.is_empty() {
            break;
        }
        sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

/// Compares the rows with their items as they are now. Settles those that need no write.
async fn plan_all<'a>(
    run: &ImportRun<'_>,
    rows: Vec<OpenRow<'a>>,
    settle: impl Fn(&'a SheetRow, RowOutcome),
) -> Result<Vec<RowWrite<'a>>, CliError> {
    let mut readings = row::read_items(run, rows.iter().map(|open| open.reviewed.row)).await?;
    let mut writes = Vec::with_capacity(rows.len());
    for open in rows {
        let row = open.reviewed.row;
        let reading = readings.remove(&row.item);
        let (outcome, wanted) = row::plan(run, row, reading.as_ref()).await?;
        let totals = outcome.totals(row);
        let is_outdated = totals.is_some() && totals != open.reviewed.outcome.totals(row);
        match outcome {
            RowOutcome::Updated { .. } if is_outdated => {
                let reason = "its total has changed during the import: check the row".to_owned();
                settle(row, RowOutcome::Refused { reason });
            }
            RowOutcome::Created | RowOutcome::Updated { .. } => {
                writes.push(RowWrite::new(open, outcome, reading, wanted)?);
            }
            RowOutcome::Unchanged => settle(row, open.attempted.unwrap_or(outcome)),
            RowOutcome::Different { .. }
            | RowOutcome::Refused { .. }
            | RowOutcome::Skipped { .. } => settle(row, outcome),
        }
    }
    Ok(writes)
}

/// Sends one step of all rows that have it and have not failed.
async fn send(
    batches: &ItemBatches<'_>,
    step: WriteStep,
    writes: &mut [RowWrite<'_>],
) -> Result<(), CliError> {
    let due = writes.iter_mut().filter(|it| it.failure.is_none() && it.steps.contains(&step));
    let due = Vec::from_iter(due);
    // A key's scope is its item, and a file names each item once.
    let key = batches.client.fresh_key();
    let entries = Vec::from_iter(due.iter().map(|write| write.entry(step, &key)));
    let sent = match step {
        WriteStep::Define => batches.define(&entries).await,
        WriteStep::LowerTotal | WriteStep::RaiseTotal => batches.adjust(&entries).await,
    };
    let results = match sent {
        Ok(results) => results,
        Err(CallError::Unknown { last, .. }) => {
            for write in due {
                write.failure = Some(WriteFailure::Undecided(last.clone()));
            }
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };
    for (write, result) in due.into_iter().zip(results) {
        match result {
            Ok(changed) => write.continue_after(step, changed)?,
            Err(problem) if problem.outcome_unknown() || problem.nothing_taken_yet() => {
                write.failure = Some(WriteFailure::Undecided(problem.detail));
            }
            Err(problem) => write.failure = Some(WriteFailure::Refused(problem)),
        }
    }
    Ok(())
}

impl<'a> RowWrite<'a> {
    /// Plans the steps that lead to the item `wanted`.
    fn new(
        open: OpenRow<'a>,
        outcome: RowOutcome,
        reading: Option<ItemReading>,
        wanted: Value,
    ) -> Result<RowWrite<'a>, CallError> {
        let mut write = RowWrite {
            open,
            outcome,
            reading,
            steps: vec![WriteStep::Define],
            definition: Value::Null,
            revision: None,
            awaits_copies: false,
            failure: None,
        };
        let RowOutcome::Updated { changes } = &write.outcome else {
            return Ok(RowWrite { definition: without_nulls(wanted), ..write });
        };
        let ItemInfo { revision, layout, .. } = decode_item(&wanted)?;
        let total = changes.iter().find(|change| change.field == "total");
        let raises = total.is_some_and(|total| total.to.as_u64() > total.from.as_u64());
        // Unchanged rules are written too: an interrupted import may have left them on their way.
        write.awaits_copies = raises && layout.buckets.len() > 1;
        if !write.awaits_copies && changes.iter().all(|change| change.field == "total") {
            write.steps.clear();
        }
        if total.is_some() {
            write.steps.push(if raises { WriteStep::RaiseTotal } else { WriteStep::LowerTotal });
        }
        write.definition = definition_of(&wanted).into();
        write.revision = Some(revision);
        Ok(write)
    }

    fn entry(&self, step: WriteStep, key: &str) -> Value {
        let row = self.open.reviewed.row;
        let mut entry = match step {
            WriteStep::Define => self.definition.clone(),
            WriteStep::LowerTotal | WriteStep::RaiseTotal => {
                json!({"key": key, "set_total": row.total(), "reason": "item import"})
            }
        };
        entry["item"] = json!(row.item);
        if let Some(revision) = self.revision {
            entry["revision"] = revision.into();
        }
        entry
    }

    fn continue_after(&mut self, step: WriteStep, changed: WrittenItem) -> Result<(), CallError> {
        let WrittenItem { mut item, status } = changed;
        self.revision = Some(revision_of(&item)?);
        if step == WriteStep::Define && self.awaits_copies && status == 202 {
            self.failure = Some(WriteFailure::RulesUnderWay);
        }
        // Lowering can take several entries, between which others may change the rules.
        if step == WriteStep::LowerTotal
            && let RowOutcome::Updated { changes } = &self.outcome
        {
            for column in &COLUMNS {
                if let Some(change) = changes.iter().find(|change| change.field == column.name) {
                    column.write(&mut item, &change.to);
                }
            }
            self.definition = definition_of(&item).into();
        }
        Ok(())
    }

    fn for_next_attempt(self) -> OpenRow<'a> {
        let OpenRow { reviewed, attempted } = self.open;
        OpenRow { reviewed, attempted: attempted.or(Some(self.outcome)) }
    }

    async fn refusal(
        &self,
        batches: &ItemBatches<'_>,
        problem: Problem,
    ) -> Result<RowOutcome, CallError> {
        let is_linked = row::is_linked_total(batches, self.reading.as_ref(), &self.outcome).await?;
        let reason = if is_linked { LINKED.to_owned() } else { problem.detail };
        Ok(RowOutcome::Refused { reason })
    }
}
