//! Imports one row: reads the item, compares it, and writes the difference.
//!
//! An update is conditional on the revision that was compared, so it never undoes a concurrent
//! change of a rule that the file does not name.

use holdfast_client::{CallError, Client, ItemInfo, StockRow};
use http::Method;
use serde::Serialize;
use serde_json::{Value, json};

use super::ImportRun;
use crate::CliError;
use crate::item::outline::{ForcedPause, buckets_of, decode_item, is_spread, read_stock};
use crate::item::sheet::columns::{self, OMITTED_COLUMN};
use crate::item::sheet::list::SheetRow;
use crate::item::{definition_of, find};
use crate::json::without_nulls;
use crate::link::regions::links_of;
use crate::request::{item_path, revision_of};

/// The most attempts at a row whose item changes concurrently or whose write gets no response.
const ATTEMPTS_MAX: usize = 3;
const LINKED: &str = "it is linked to another cluster, and a new total would replace the units \
                      that were moved: use `holdfast item adjust --delta`, or delete the column \
                      `total` to change only rules";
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

/// Returns what an import would do with a row now, and records its notes. Writes nothing.
pub(super) async fn review(run: &ImportRun<'_>, row: &SheetRow) -> Result<RowOutcome, CliError> {
    let ImportRun { client, options, .. } = run;
    let found = find_item(client, row).await?;
    let notes = run.notes_on(row, found.as_ref()).await?;
    let (mut outcome, _) = plan(client, row, found, options.update).await?;
    if options.dry_run && is_linked_total(client, &row.item, &outcome).await? {
        outcome = RowOutcome::Refused { reason: LINKED.to_owned() };
    }
    run.record(row, &outcome, notes);
    Ok(outcome)
}

async fn find_item(client: &Client, row: &SheetRow) -> Result<Option<Value>, CallError> {
    let found = find(client, &item_path(&row.item, "")).await?;
    // `PUT` waits for a deletion to finish, and then creates the item again.
    Ok(found.filter(|item| !ForcedPause::Deletion.applies_to(item)))
}

/// Imports a row whose review had the outcome `reviewed`.
///
/// # Errors
///
/// A failure that other rows would meet too, such as a lost quorum or a missing right.
pub(super) async fn import(
    run: &ImportRun<'_>,
    row: &SheetRow,
    reviewed: &RowOutcome,
) -> Result<RowOutcome, CliError> {
    let ImportRun { client, options, .. } = run;
    // The outcome of a write that got no response. It counts once the item matches the row.
    let mut unanswered = None;
    let mut attempts = 0;
    loop {
        attempts += 1;
        let (outcome, wanted) =
            plan(client, row, find_item(client, row).await?, options.update).await?;
        let totals = outcome.totals(row);
        let written = match &outcome {
            RowOutcome::Updated { .. } if totals.is_some() && totals != reviewed.totals(row) => {
                let reason = "its total has changed during the import: check the row".to_owned();
                return Ok(RowOutcome::Refused { reason });
            }
            RowOutcome::Created => create(client, &row.item, wanted).await,
            RowOutcome::Updated { changes } => update(client, &row.item, &wanted, changes).await,
            RowOutcome::Unchanged => return Ok(unanswered.unwrap_or(outcome)),
            RowOutcome::Different { .. }
            | RowOutcome::Refused { .. }
            | RowOutcome::Skipped { .. } => return Ok(outcome),
        };
        let may_retry = attempts < ATTEMPTS_MAX;
        match written {
            Ok(()) => return Ok(unanswered.unwrap_or(outcome)),
            Err(CallError::Unknown { .. }) if may_retry => {
                unanswered = unanswered.or(Some(outcome))
            }
            // The revision makes a rerun safe, so the user needs no key.
            Err(CallError::Unknown { last, .. }) => {
                return Err(CallError::Unknown { key: None, last }.into());
            }
            Err(CallError::Refused(problem)) if problem.status == 412 && may_retry => {}
            Err(CallError::Refused(problem)) if !matches!(problem.status, 401 | 403) => {
                let is_linked = is_linked_total(client, &row.item, &outcome).await?;
                let reason = if is_linked { LINKED.to_owned() } else { problem.detail };
                return Ok(RowOutcome::Refused { reason });
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Returns the intended outcome of a row, and the item as the row describes it.
async fn plan(
    client: &Client,
    row: &SheetRow,
    found: Option<Value>,
    may_update: bool,
) -> Result<(RowOutcome, Value), CallError> {
    let refuse = |reason| Ok((RowOutcome::Refused { reason }, Value::Null));
    if found.is_none() && row.total().is_none() {
        return refuse("there is no such item, and a new one needs the column `total`".into());
    }
    if found.is_none() && !row.omitted.is_empty() {
        return refuse(format!(
            "the export could not carry all of this item ({}), so a new one would sell \
             differently. Create it as it was first, or empty its cell `{OMITTED_COLUMN}`",
            row.omitted
        ));
    }
    let info = found.as_ref().map(decode_item).transpose()?;
    let current = found.zip(info.as_ref());
    let current = current.map_or(Value::Null, |(item, it)| columns::with_buckets(item, it));
    let wanted = match columns::overlay(current.clone(), &row.cells) {
        Ok(wanted) => wanted,
        Err((field, rule)) => return refuse(format!("{field} {rule}: give both a column")),
    };
    let Some(info) = info else { return Ok((RowOutcome::Created, wanted)) };
    if let Some(reason) = shelf_conflict(client, row).await? {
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
    if !may_update {
        return Ok((RowOutcome::Different { changes }, wanted));
    }
    match obstacle(client, &info, row, &changes).await? {
        Some(reason) => refuse(reason),
        None => Ok((RowOutcome::Updated { changes }, wanted)),
    }
}

/// Returns the reason to refuse a row whose shelf is not its tracked item's. Shipments do not
/// change the figures that are compared.
async fn shelf_conflict(client: &Client, row: &SheetRow) -> Result<Option<String>, CallError> {
    let ([Some(on_hand), allowance, shipped], Some(_)) = (row.shelf, row.total()) else {
        return Ok(None);
    };
    let stock = read_stock(client, &row.item).await?;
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
    client: &Client,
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
    let stock = read_stock(client, &current.item).await?;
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
async fn is_linked_total(
    client: &Client,
    item: &str,
    outcome: &RowOutcome,
) -> Result<bool, CallError> {
    let RowOutcome::Updated { changes } = outcome else { return Ok(false) };
    Ok(changes.iter().any(|it| it.field == "total") && links_of(client, item).await?.is_some())
}

/// Returns whether promises keep a tracked item's total above what its shelf allows.
fn has_excess(stock: &StockRow) -> bool {
    let beside = i128::from(stock.shipped) + i128::from(stock.allowance.unwrap_or(0));
    stock.on_hand.is_some_and(|shelf| i128::from(stock.total) > i128::from(shelf) + beside)
}

async fn create(client: &Client, item: &str, wanted: Value) -> Result<(), CallError> {
    let path = item_path(item, "");
    let body = without_nulls(wanted);
    client.send(Method::PUT, &path, Some(&body), None, client.deadline()).await.map(drop)
}

/// Writes a lower total before the rules, because buyers may make it fail. Writes a higher total
/// once all shards have the rules, so that no new unit sells under the old limit or window.
async fn update(
    client: &Client,
    item: &str,
    wanted: &Value,
    changes: &[FieldChange],
) -> Result<(), CallError> {
    let set_total = async |revision| {
        let path = item_path(item, "/adjustments");
        let key = client.fresh_key();
        let body = json!({"set_total": wanted["total"], "reason": "item import"});
        client.send_if_match(&path, &body, &key, revision, client.deadline()).await
    };
    let total = changes.iter().find(|change| change.field == "total");
    let is_raise = total.map(|total| total.to.as_u64() > total.from.as_u64());
    let ItemInfo { mut revision, layout, .. } = decode_item(wanted)?;
    let mut definition = definition_of(wanted);
    if is_raise == Some(false) {
        // Lowering can take several entries, between which others may change the rules.
        let mut lowered = set_total(revision).await?.body;
        for column in &columns::COLUMNS {
            if let Some(change) = changes.iter().find(|change| change.field == column.name) {
                column.write(&mut lowered, &change.to);
            }
        }
        revision = revision_of(&lowered)?;
        definition = definition_of(&lowered);
    }
    // Unchanged rules are written too: an interrupted import may have left them on their way.
    let awaits_copies = is_raise == Some(true) && layout.buckets.len() > 1;
    if awaits_copies || changes.iter().any(|change| change.field != "total") {
        let path = item_path(item, "");
        let defined = client.put_if_match(&path, &definition, revision, client.deadline()).await?;
        if awaits_copies && defined.status == 202 {
            return Err(CallError::Unavailable(format!(
                "the rules of {item:?} have not reached all its shards, so its total was not raised"
            )));
        }
        revision = revision_of(&defined.body)?;
    }
    if is_raise == Some(true) {
        set_total(revision).await?;
    }
    Ok(())
}
