//! Compares the rows of a stock list with their items. Writes nothing.

use std::collections::HashMap;

use futures_util::future::try_join_all;
use holdfast_client::{CallError, ItemInfo, StockRow};
use holdfast_server::http::{DOT_SEGMENT_RULE, is_dot_segment};
use serde::Serialize;
use serde_json::Value;

use super::{ImportRun, figures};
use crate::CliError;
use crate::item::batches::{ItemBatches, ItemDetail, ItemReading};
use crate::item::outline::{ForcedPause, buckets_of, is_spread};
use crate::item::sheet::columns::{self, OMITTED_COLUMN};
use crate::item::sheet::list::SheetRow;

pub(super) const LINKED: &str = "it is linked to another cluster, and a new total would replace \
                                 the units that were moved: use `holdfast item adjust --delta`, or \
                                 delete the column `total` to change only rules";
const SHELF_ADVICE: &str = "use `holdfast item adjust` with --allowance or --delta, or a count \
                            (`holdfast item export --count`)";

#[derive(Serialize)]
#[serde(tag = "outcome", rename_all = "lowercase")]
pub(super) enum RowOutcome {
    Created,
    Unchanged,
    Updated { changes: Vec<FieldChange> },
    Different { changes: Vec<FieldChange> },
    Refused { reason: String },
    Skipped { reason: String },
}

impl RowOutcome {
    pub(super) fn is_write(&self) -> bool {
        matches!(self, RowOutcome::Created | RowOutcome::Updated { .. })
    }

    /// Returns the total before and after the row, if the row changes it.
    pub(super) fn totals(&self, row: &SheetRow) -> Option<(u64, u64)> {
        let from = match self {
            RowOutcome::Created => 0,
            RowOutcome::Updated { changes } | RowOutcome::Different { changes } => {
                changes.iter().find(|change| change.field == "total")?.from.as_u64()?
            }
            RowOutcome::Unchanged | RowOutcome::Refused { .. } | RowOutcome::Skipped { .. } => {
                return None;
            }
        };
        Some((from, row.total()?))
    }
}

#[derive(Serialize)]
pub(super) struct FieldChange {
    pub(super) field: &'static str,
    pub(super) from: Value,
    pub(super) to: Value,
}

/// Returns what an import would do with each row now, and records their notes.
pub(super) async fn review_all(
    run: &ImportRun<'_>,
    rows: &[SheetRow],
) -> Result<Vec<RowOutcome>, CliError> {
    let readings = read_items(run, rows.iter()).await?;
    let is_dry_run = run.options.dry_run;
    let needs_past = |row: &&SheetRow| {
        let current = readings.get(&row.item).and_then(|it| it.item["total"].as_u64());
        let differs = current.filter(|current| row.total().is_some_and(|it| it != *current));
        differs.is_some_and(|current| is_dry_run || figures::may_be_old(row, current))
    };
    let details: &[_] = if is_dry_run {
        &[ItemDetail::Adjustments, ItemDetail::Links]
    } else {
        &[ItemDetail::Adjustments]
    };
    let names = rows.iter().filter(needs_past).map(|row| row.item.as_str());
    let pasts = run.batches.read(names, details).await?;
    let review_row = |row| review(run, row, &readings, &pasts);
    try_join_all(rows.iter().map(review_row)).await
}

/// Reviews a row. `pasts` has the adjustments and links of the items whose total differs.
async fn review(
    run: &ImportRun<'_>,
    row: &SheetRow,
    readings: &HashMap<String, ItemReading>,
    pasts: &HashMap<String, ItemReading>,
) -> Result<RowOutcome, CliError> {
    let reading = readings.get(&row.item);
    let past = pasts.get(&row.item).or(reading);
    let notes = match reading.zip(past) {
        Some((reading, past)) => figures::of_item(&run.batches, row, reading, past).await?,
        None => run.notes_on_new_item(row).await?,
    };
    let (mut outcome, _) = plan(run, row, reading).await?;
    if run.options.dry_run && is_linked_total(&run.batches, past, &outcome).await? {
        outcome = RowOutcome::Refused { reason: LINKED.to_owned() };
    }
    run.record(row, &outcome, notes);
    Ok(outcome)
}

/// Reads the items of rows, with their stock.
pub(super) async fn read_items<'a>(
    run: &ImportRun<'_>,
    rows: impl Iterator<Item = &'a SheetRow>,
) -> Result<HashMap<String, ItemReading>, CliError> {
    let names = rows.map(|row| row.item.as_str());
    let mut readings = run.batches.read(names, &[ItemDetail::Availability]).await?;
    // A definition waits for a deletion to finish, and then creates the item again.
    readings.retain(|_, reading| !ForcedPause::Deletion.applies_to(&reading.item));
    Ok(readings)
}

/// Returns the intended outcome of a row, and the item as the row describes it.
pub(super) async fn plan(
    run: &ImportRun<'_>,
    row: &SheetRow,
    found: Option<&ItemReading>,
) -> Result<(RowOutcome, Value), CallError> {
    let refuse = |reason| Ok((RowOutcome::Refused { reason }, Value::Null));
    if found.is_none() && row.total().is_none() {
        return refuse("there is no such item, and a new one needs the column `total`".into());
    }
    if found.is_none() && is_dot_segment(&row.item) {
        return refuse(format!("a new item's name {DOT_SEGMENT_RULE}"));
    }
    if found.is_none() && !row.omitted.is_empty() {
        return refuse(format!(
            "the export could not carry all of this item ({}), so a new one would sell \
             differently. Create it as it was first, or empty its cell `{OMITTED_COLUMN}`",
            row.omitted
        ));
    }
    let info = found.map(ItemReading::info).transpose()?;
    let current = found.zip(info.as_ref());
    let current = current
        .map_or(Value::Null, |(found, info)| columns::with_buckets(found.item.clone(), info));
    let wanted = match columns::overlay(current.clone(), &row.cells) {
        Ok(wanted) => wanted,
        Err((field, rule)) => return refuse(format!("{field} {rule}: give both a column")),
    };
    let Some((reading, info)) = found.zip(info) else { return Ok((RowOutcome::Created, wanted)) };
    if let Some(reason) = shelf_conflict(&run.batches, row, reading).await? {
        return refuse(reason);
    }
    let fields = row.cells.iter().map(|(column, _)| FieldChange {
        field: column.name,
        from: column.read(&current),
        to: column.read(&wanted),
    });
    // The file that has created an item stays valid after its collapse.
    let is_as_created = |it: &FieldChange| {
        info.collapsed && it.field == "buckets" && it.to == info.layout.buckets.len()
    };
    let changes: Vec<_> = fields.filter(|it| it.from != it.to && !is_as_created(it)).collect();
    if changes.is_empty() {
        return Ok((RowOutcome::Unchanged, wanted));
    }
    if !run.options.update {
        return Ok((RowOutcome::Different { changes }, wanted));
    }
    match obstacle(&run.batches, reading, &info, row, &changes).await? {
        Some(reason) => refuse(reason),
        None => Ok((RowOutcome::Updated { changes }, wanted)),
    }
}

/// Returns the reason to refuse a row whose shelf is not its tracked item's. Shipments do not
/// change the figures that are compared.
async fn shelf_conflict(
    batches: &ItemBatches<'_>,
    row: &SheetRow,
    reading: &ItemReading,
) -> Result<Option<String>, CallError> {
    let ([Some(on_hand), allowance, shipped], Some(_)) = (row.shelf, row.total()) else {
        return Ok(None);
    };
    let stock = batches.stock(reading).await?;
    let Some(shelf) = stock.on_hand else { return Ok(None) };
    let listed = (on_hand + shipped.unwrap_or(0), allowance.unwrap_or(0));
    let present = (shelf.saturating_add_unsigned(stock.shipped), stock.allowance.unwrap_or(0));
    Ok((listed != present).then(|| {
        format!(
            "its on_hand is {} and its allowance {}, so the row was edited or is old. A stock \
             list changes neither: {SHELF_ADVICE}. To change only rules, delete the column `total`",
            shelf, present.1
        )
    }))
}

/// Returns the reason why an update cannot succeed, so that a dry run shows it too.
async fn obstacle(
    batches: &ItemBatches<'_>,
    reading: &ItemReading,
    current: &ItemInfo,
    row: &SheetRow,
    changes: &[FieldChange],
) -> Result<Option<String>, CallError> {
    if changes.iter().any(|change| change.field == "buckets") {
        let or = if is_spread(current) { ", or use `holdfast item collapse`" } else { "" };
        return Ok(Some(format!("buckets cannot change after creation: leave the cell empty{or}")));
    }
    let from = current.total;
    let to = row.total().unwrap_or(current.total);
    if from != to && buckets_of(current).is_none() {
        return Ok(Some(
            "it has several regions: use `holdfast item adjust --region`, or collapse it".into(),
        ));
    }
    // An item with several buckets in one region is never tracked, so a raise needs no read.
    if to == from || (to > from && buckets_of(current) != Some(1)) {
        return Ok(None);
    }
    let stock = batches.stock(reading).await?;
    if stock.named_units {
        return Ok(Some(
            "its sections set its total: use `holdfast item sections` or `holdfast unit block`"
                .into(),
        ));
    }
    if stock.short.is_some() && stock.on_hand.is_none() {
        return Ok(Some(format!(
            "its total of {from} includes a deficit, from paid sales that found no stock: add the \
             missing units with `holdfast item adjust --delta`"
        )));
    }
    if has_excess(&stock) {
        return Ok(Some(format!(
            "its total of {from} includes units that its last count did not find, and a new total \
             would undo that count: use `holdfast item import --count` or `holdfast item adjust \
             --delta`"
        )));
    }
    if let StockRow { on_hand: Some(on_hand), allowance: Some(allowance), .. } = stock
        && allowance != 0
    {
        return Ok(Some(format!(
            "its total of {from} includes an allowance of {allowance}, beside {} on the shelf, and \
             a new total would rewrite the shelf: {SHELF_ADVICE}",
            on_hand
        )));
    }
    let held = stock.held;
    let sold = stock.sold;
    Ok((to < held + sold).then(|| format!("total {to} is less than {held} held plus {sold} sold")))
}

/// Returns whether an update would change the total of a linked item. Only a dry run asks first:
/// the ledger refuses the write.
pub(super) async fn is_linked_total(
    batches: &ItemBatches<'_>,
    reading: Option<&ItemReading>,
    outcome: &RowOutcome,
) -> Result<bool, CallError> {
    let (RowOutcome::Updated { changes }, Some(reading)) = (outcome, reading) else {
        return Ok(false);
    };
    Ok(changes.iter().any(|it| it.field == "total") && batches.is_linked(reading).await?)
}

/// Returns whether promises keep a tracked item's total above what its shelf allows.
fn has_excess(stock: &StockRow) -> bool {
    let beside = i128::from(stock.shipped) + i128::from(stock.allowance.unwrap_or(0));
    stock.on_hand.is_some_and(|shelf| i128::from(stock.total) > i128::from(shelf) + beside)
}
