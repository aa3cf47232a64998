//! `holdfast item receive`: adds the units of a delivery note in one entry, once.
//!
//! The note's number gives the key, which settles races and lost answers. Keys are forgotten after
//! a day, so the command first seeks the number among the reasons of each item's adjustments.

use std::path::PathBuf;

use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde_json::json;
use unicode_normalization::UnicodeNormalization;
use xxhash_rust::xxh3::xxh3_128;

use super::concurrency;
use super::moving::joint_failure;
use super::sheet::delivery::{DeliveryColumns, DeliveryRow};
use super::sheet::{Sheet, SkippedRow};
use crate::api::{ItemAdjustment, Timestamp};
use crate::cli::CliError;
use crate::cli::output::format::counted;
use crate::cli::output::{Console, escape_controls, progress, rows};
use crate::cli::request::repeatable;
use crate::client::{CallError, Client, ItemDelta, JointAdjustment, Problem};
use crate::server::ledger::JOINT_ITEMS_MAX;

/// The longest number of a note, in bytes: that of an order's.
const NUMBER_BYTES_MAX: usize = 128;
/// The adjustments of an item that outlive their keys.
const HISTORY_MAX: usize = 1_000;
/// The advice for a cluster of several shards.
const INSTEAD: &str = "add each row with `holdfast item adjust --delta`";

#[derive(Debug, Args)]
pub(in crate::cli) struct ReceiveArgs {
    /// The CSV file, or - for stdin, with up to 250 different items.
    file: PathBuf,
    /// The note's own number, like acme-4711. Each item records the reason `delivery NUMBER`.
    #[arg(long, value_parser = note_number)]
    number: String,
    /// Check the file, its names and the number. Change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    columns: DeliveryColumns,
}

/// The trace of a note in one item's adjustments.
enum DeliveryTrace {
    NoItem,
    Absent,
    /// Absent, but older adjustments may be forgotten.
    OutOfReach,
    Received(ItemAdjustment),
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
enum DeliveryOutcome {
    Received,
    AlreadyReceived,
    DryRun,
}

fn note_number(text: &str) -> Result<String, String> {
    let number = text.trim().nfc().to_string();
    let fits = (1..=NUMBER_BYTES_MAX).contains(&number.len()) && !number.contains(char::is_control);
    fits.then_some(number).ok_or_else(|| format!("must be a text of 1 to {NUMBER_BYTES_MAX} bytes"))
}

impl ReceiveArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let mut note = self.columns.read(&self.file, console)?;
        note.rows.retain(|row| row.units > 0);
        if note.rows.is_empty() {
            return Err(CliError::file(&self.file, "the note has no units; nothing was received"));
        } else if note.rows.len() > JOINT_ITEMS_MAX {
            let cause = format!(
                "the note has {} different items, and one step takes {JOINT_ITEMS_MAX}. Split it \
                 into files that share no item; nothing was received",
                note.rows.len()
            );
            return Err(CliError::file(&self.file, cause));
        }
        let reason = format!("delivery {}", self.number);
        let earlier = match received_at(client, &note.rows, &reason, console).await {
            // Another run may have received the note between two of the reads.
            Err(CliError::Broken(_)) => received_at(client, &note.rows, &reason, console).await?,
            earlier => earlier?,
        };
        let outcome = match earlier {
            Some(_) => DeliveryOutcome::AlreadyReceived,
            None if self.dry_run => rehearse(client).await?,
            None => receive(client, &note.rows, reason).await?,
        };
        report(&note, outcome, earlier, console);
        Ok(())
    }
}

/// Returns the time at which the note was received, if it was.
///
/// # Errors
///
/// An item does not exist, or the number was used for other units.
async fn received_at(
    client: &Client,
    rows: &[DeliveryRow],
    reason: &str,
    console: Console,
) -> Result<Option<Timestamp>, CliError> {
    let bar = progress::bar(rows.len() as u64, "items");
    let reads = stream::iter(rows).map(|row| trace_of(client, &row.item, reason));
    let reads = reads.buffered(concurrency(client).await).inspect(|_| bar.inc(1));
    let traces: Vec<_> = reads.try_collect().await?;
    if traces.iter().all(|trace| matches!(trace, DeliveryTrace::OutOfReach)) {
        console.message(
            "warning: the number is not among the last 1,000 adjustments of any item, and \
             older ones are forgotten. If the note is older, check that it is not received twice",
        );
    }
    let at = traces.iter().find_map(|trace| match trace {
        DeliveryTrace::Received(earlier) => Some(earlier.at),
        DeliveryTrace::NoItem | DeliveryTrace::Absent | DeliveryTrace::OutOfReach => None,
    });
    let mistakes =
        rows.iter().zip(traces).filter_map(|(DeliveryRow { number, item, units }, trace)| {
            let mistake = match trace {
                DeliveryTrace::NoItem => "does not exist".to_owned(),
                DeliveryTrace::Absent if at.is_some() => "was not in that delivery".to_owned(),
                DeliveryTrace::Received(earlier) if earlier.delta != Some(*units) => {
                    format!("got {}, not {units}", earlier.delta.unwrap_or_default())
                }
                DeliveryTrace::Absent | DeliveryTrace::OutOfReach | DeliveryTrace::Received(_) => {
                    return None;
                }
            };
            Some(format!("\n  row {number}: {item:?} {mistake}"))
        });
    match (String::from_iter(mistakes), at) {
        (mistakes, _) if mistakes.is_empty() => Ok(at),
        (mistakes, None) => Err(CliError::Broken(format!(
            "nothing was received:{mistakes}\nCheck the names and --item-suffix, or create each \
             new item with --total 0"
        ))),
        (mistakes, Some(at)) => Err(CliError::Broken(format!(
            "a different note with this number was received at {at}, and nothing now:{mistakes}\n\
             To correct that delivery, use `holdfast item adjust`. Give a further delivery its own \
             --number"
        ))),
    }
}

async fn trace_of(client: &Client, item: &str, reason: &str) -> Result<DeliveryTrace, CallError> {
    let mut history = client.list_adjustments(item);
    for _ in 0..HISTORY_MAX {
        let next = match history.next().await {
            Err(CallError::Refused(problem)) if problem.status == 404 => {
                return Ok(DeliveryTrace::NoItem);
            }
            next => next?,
        };
        match next {
            Some(earlier) if earlier.reason.eq_ignore_ascii_case(reason) => {
                return Ok(DeliveryTrace::Received(earlier));
            }
            Some(_) => {}
            None => return Ok(DeliveryTrace::Absent),
        }
    }
    Ok(DeliveryTrace::OutOfReach)
}

/// Sends a note for an item that cannot exist, which meets any refusal of the cluster or the token.
async fn rehearse(client: &Client) -> Result<DeliveryOutcome, CliError> {
    let key = client.fresh_key();
    let note = JointAdjustment::new([ItemDelta::new(&key, 1)], "dry run");
    match client.adjust_together(&note, &key, client.deadline()).await {
        Err(CallError::Refused(problem)) if problem.status == 404 => Ok(DeliveryOutcome::DryRun),
        sent => sent.map(|_| DeliveryOutcome::DryRun).map_err(|it| joint_failure(it, INSTEAD)),
    }
}

async fn receive(
    client: &Client,
    rows: &[DeliveryRow],
    reason: String,
) -> Result<DeliveryOutcome, CliError> {
    let key = format!("delivery-{:032x}", xxh3_128(reason.as_bytes()));
    let changes = rows.iter().map(|row| ItemDelta::new(&row.item, row.units));
    let note = JointAdjustment::new(changes, reason);
    let adding = client.adjust_together(&note, &key, client.deadline());
    let error = match repeatable(adding).await? {
        Ok(added) if added.replayed => return Ok(DeliveryOutcome::AlreadyReceived),
        Ok(_) => return Ok(DeliveryOutcome::Received),
        // The command has no --key: a second run derives the same one.
        Err(CallError::Unknown { last, .. }) => CallError::Unknown { key: None, last },
        Err(CallError::Refused(problem)) => CallError::Refused(with_row(problem, rows)),
        Err(error) => error,
    };
    Err(joint_failure(error, INSTEAD))
}

/// Adds the place in the file to the refusal of one change.
fn with_row(problem: Problem, rows: &[DeliveryRow]) -> Problem {
    let line = problem.members.get("line").and_then(|line| line.as_u64());
    let Some(DeliveryRow { number, item, .. }) = line.and_then(|at| rows.get(at as usize)) else {
        return problem;
    };
    let detail =
        format!("nothing was received, because of {item:?} in row {number}. {}", problem.detail);
    Problem { detail, ..problem }
}

fn report(
    note: &Sheet<DeliveryRow>,
    outcome: DeliveryOutcome,
    at: Option<Timestamp>,
    console: Console,
) {
    let item = |it: &DeliveryRow| json!({"row": it.number, "item": it.item, "quantity": it.units});
    let skip = |it: &SkippedRow| json!({"row": it.number, "item": it.item, "reason": it.reason});
    let items = Vec::from_iter(note.rows.iter().map(item));
    let skipped = Vec::from_iter(note.skipped.iter().map(skip));
    let body = json!({"outcome": outcome, "items": items, "skipped": skipped, "notes": note.notes});
    console.data(&body, || rows(&items, &["row", "item", "quantity"]));
    for SkippedRow { number, reason, .. } in &note.skipped {
        console.message(&escape_controls(&format!("row {number} skipped: {reason}")));
    }
    let units = note.rows.iter().map(|row| row.units as usize).sum();
    let sum = format!("{} of {}", counted(units, "unit"), counted(items.len(), "item"));
    let when = at.map(|at| format!(" at {at}")).unwrap_or_default();
    console.message(&match outcome {
        DeliveryOutcome::Received => format!("received {sum}"),
        DeliveryOutcome::AlreadyReceived => {
            format!("already received{when}: nothing was changed now")
        }
        DeliveryOutcome::DryRun => format!("dry run: {sum} to receive; nothing was changed"),
    });
}
