//! `holdfast item receive`: adds the units of a delivery note in one entry, once.
//!
//! The note's number gives the key, which settles races and lost answers. The command first seeks
//! the number among the reasons of each item's adjustments, which also finds a partial receipt.

mod history;
mod regions;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_client::api::Timestamp;
use holdfast_client::{CallError, Client, ItemDelta, JointAdjustment, Problem};
use holdfast_ledger::JOINT_ITEMS_MAX;
use serde::Serialize;
use serde_json::json;
use unicode_normalization::UnicodeNormalization;

use self::history::DeliveryHistory;
use super::moving::joint_failure;
use super::sheet::delivery::{DeliveryColumns, DeliveryRow};
use super::sheet::{Sheet, SkippedRow, print_note};
use crate::CliError;
use crate::json::without_nulls;
use crate::output::format::counted;
use crate::output::{Console, escape_controls, present, rows};
use crate::request::repeatable;

/// The longest number of a note, in bytes: that of an order's.
const NUMBER_BYTES_MAX: usize = 128;
/// The advice for a cluster with homes by item.
const INSTEAD: &str = "add each row with `holdfast item adjust --delta`, and a --key for the note";
/// An item's adjustments do not show whether they were protected, so that is not compared.
const REPEAT_RAISES_NO_FLOOR: &str = "units that are already received raise no floor now. If they \
    came without `protect`, raise it with `holdfast item regions ITEM --set …`";

#[derive(Debug, Args)]
pub(crate) struct ReceiveArgs {
    /// The CSV file, or - for stdin, with up to 250 different items.
    file: PathBuf,
    /// The note's own number, like acme-4711. Each item records the reason `delivery NUMBER`.
    #[arg(long, value_parser = note_number)]
    number: String,
    /// The file corrects a note that was received with this number: add only the units that each
    /// item still lacks.
    #[arg(long)]
    complete: bool,
    /// The note's date, like 2026-12-23. It shows that the note cannot be among forgotten
    /// adjustments.
    #[arg(long, value_parser = note_date)]
    date: Option<Timestamp>,
    /// Check the file, its names and the number. Change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    columns: DeliveryColumns,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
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

/// Reads a day as its start in UTC, or an exact time.
fn note_date(text: &str) -> Result<Timestamp, &'static str> {
    let date = format!("{text}T00:00:00Z").parse().or_else(|_| text.parse());
    date.map_err(|_| "must be a date like 2026-12-23, or a time like 2026-12-23T10:00:00+01:00")
}

impl ReceiveArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let by_region = self.columns.reads_regions();
        let mut note = self.columns.read(&self.file, console)?;
        // A row that was corrected to 0 must be compared too.
        note.rows.retain(|row| row.units > 0 || self.complete);
        check_size(&self.file, &note.rows)?;
        let mut remarks = Vec::new();
        if by_region {
            let (rows, remark) = regions::resolve(client, note.rows).await?;
            note.rows = rows;
            remarks.extend(remark);
        }
        let reason = format!("delivery {}", self.number);
        let read = || DeliveryHistory::read(client, &note.rows, &reason, self.date, by_region);
        let mut history = read().await?;
        if history.missing(self.complete).is_err() {
            // Another run may have received the note between two of the reads.
            history = read().await?;
        }
        let earlier = history.received_at();
        let mut steps = BTreeMap::<_, Vec<_>>::new();
        for (bookings, row) in history.missing(self.complete)? {
            steps.entry(history.key(bookings)).or_default().push(row);
        }
        remarks.extend(history.notes());
        if earlier.is_some() && note.rows.iter().any(|row| row.protect) {
            remarks.push(REPEAT_RAISES_NO_FLOOR.to_owned());
        }
        for remark in remarks {
            print_note(&remark, console);
            note.notes.push(remark);
        }
        let mut outcome = DeliveryOutcome::AlreadyReceived;
        let mut added = Vec::new();
        for (key, rows) in steps {
            let step = match self.dry_run {
                true => rehearse(client, &rows).await,
                false => receive(client, &rows, &reason, &key).await,
            };
            if step.is_err() && outcome == DeliveryOutcome::Received {
                console.message("a first step has added some units. The next one has failed:");
            }
            match step? {
                DeliveryOutcome::AlreadyReceived => {}
                step @ (DeliveryOutcome::Received | DeliveryOutcome::DryRun) => {
                    outcome = step;
                    added.extend(rows);
                }
            }
        }
        if !added.is_empty() {
            added.sort_by_key(|row| row.number);
            note.rows = added;
        }
        report(&note, outcome, earlier, console);
        if outcome == DeliveryOutcome::Received {
            regions::warn_of_floors(client, &note.rows, console).await;
        }
        Ok(())
    }
}

/// Refuses a note that is empty, or too long for one step.
fn check_size(file: &Path, rows: &[DeliveryRow]) -> Result<(), CliError> {
    if rows.is_empty() {
        return Err(CliError::file(file, "the note has no units; nothing was received"));
    }
    if rows.iter().filter(|row| row.units > 0).count() <= JOINT_ITEMS_MAX {
        return Ok(());
    }
    let has_regions = rows.iter().any(|row| row.region.is_some());
    let counting = if has_regions { ", counting each once for each region" } else { "" };
    let cause = format!(
        "the note has {} different items{counting}, and one step takes {JOINT_ITEMS_MAX}. Split it \
         into files that share no item; nothing was received",
        rows.len()
    );
    Err(CliError::file(file, cause))
}

/// Sends a note for an item that cannot exist, which meets any refusal of the cluster or the token.
async fn rehearse(client: &Client, rows: &[DeliveryRow]) -> Result<DeliveryOutcome, CliError> {
    regions::check_open(client, rows).await?;
    let key = client.fresh_key();
    let mut change = ItemDelta::new(&key, 1);
    change.region = rows.iter().find_map(|row| row.region.clone());
    let note = JointAdjustment::new([change], "dry run");
    match client.adjust_together(&note, &key, client.deadline()).await {
        Err(CallError::Refused(problem)) if problem.status == 404 => Ok(DeliveryOutcome::DryRun),
        sent => sent.map(|_| DeliveryOutcome::DryRun).map_err(|it| joint_failure(it, INSTEAD)),
    }
}

async fn receive(
    client: &Client,
    rows: &[DeliveryRow],
    reason: &str,
    key: &str,
) -> Result<DeliveryOutcome, CliError> {
    let changes = rows.iter().map(|row| {
        let mut change = ItemDelta::new(&row.item, row.units);
        change.region.clone_from(&row.region);
        change.protect = row.protect;
        change
    });
    let note = JointAdjustment::new(changes, reason);
    let adding = client.adjust_together(&note, key, client.deadline());
    let error = match repeatable(adding).await? {
        Ok(added) if added.replayed => return Ok(DeliveryOutcome::AlreadyReceived),
        Ok(_) => return Ok(DeliveryOutcome::Received),
        // The command has no --key: a second run derives the same one.
        Err(CallError::Unknown { last, .. }) => CallError::Unknown { key: None, last },
        Err(CallError::Refused(problem)) if problem.slug == "idempotency-key-reused" => {
            let cause = "another run has just received a note with this number. Repeat the command \
                         to compare this note with it";
            return Err(CliError::Broken(cause.to_owned()));
        }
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
    let item = |it: &DeliveryRow| {
        without_nulls(json!({
            "row": it.number, "item": it.item, "quantity": it.units,
            "region": it.region, "protect": it.protect.then_some(true),
        }))
    };
    let skip = |it: &SkippedRow| json!({"row": it.number, "item": it.item, "reason": it.reason});
    let items = Vec::from_iter(note.rows.iter().map(item));
    let skipped = Vec::from_iter(note.skipped.iter().map(skip));
    let body = json!({"outcome": outcome, "items": items, "skipped": skipped, "notes": note.notes});
    let optional = present(&items, &["region", "protect"]);
    console.data(&body, || rows(&items, &[&["row", "item", "quantity"], &optional[..]].concat()));
    for SkippedRow { number, reason, .. } in &note.skipped {
        console.message(&escape_controls(&format!("row {number} skipped: {reason}")));
    }
    if !note.skipped.is_empty() && outcome != DeliveryOutcome::DryRun {
        console.message(
            "if a skipped row has goods, correct it, and receive the whole note again with the \
             same --number and --complete",
        );
    }
    let units = note.rows.iter().map(|row| row.units as usize).sum();
    let names = BTreeSet::from_iter(note.rows.iter().map(|row| &row.item));
    let sum = format!("{} of {}", counted(units, "unit"), counted(names.len(), "item"));
    let when = at.map(|at| format!(" at {at}")).unwrap_or_default();
    console.message(&match outcome {
        DeliveryOutcome::Received => format!("received {sum}"),
        DeliveryOutcome::AlreadyReceived => {
            format!("already received{when}: nothing was changed now")
        }
        DeliveryOutcome::DryRun => format!("dry run: {sum} to receive; nothing was changed"),
    });
}
