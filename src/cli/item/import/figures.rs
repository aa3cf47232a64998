//! Compares a row's stock figures with each other and with its item's past.
//!
//! Only `total` is imported. Each note names a row whose total is probably not the one meant, as a
//! sentence without its subject.

use holdfast_client::api::{AdjustmentList, LIST_LIMIT_MAX};
use holdfast_client::{CallError, StockRow, path_segment};

use crate::item::batches::{ItemBatches, ItemReading};
use crate::item::findings::{FindingKind, Note};
use crate::item::outline::sells_on_several_shards;
use crate::item::sheet::cells::excerpt;
use crate::item::sheet::columns::STOCK_COLUMNS;
use crate::item::sheet::list::SheetRow;
use crate::output::format::counted;
use crate::request::item_path;
use crate::response::decode;

/// The pages of adjustments that are read for a row, until they cover [`SPAN_MS`].
const LIMITS: [u32; 3] = [64, 192, LIST_LIMIT_MAX - 256];
/// Sixty days, in ms. Much older adjustments are filed, and each takes the read of a volume.
const SPAN_MS: u64 = 60 * 86_400_000;

/// Returns the notes for a row whose item does not exist.
pub(super) fn of_new_item(row: &SheetRow) -> Vec<Note> {
    let Some(total) = row.total() else { return Vec::new() };
    let [available, held, sold] = row.stock;
    let held = held.unwrap_or(0);
    let sold = sold.unwrap_or(0);
    let mut notes = Vec::from_iter(disagreement(row, total, &StockRow::default()).map(Note::from));
    if held + sold > 0 && total > available.unwrap_or(0) {
        notes.push(FindingKind::Figures.note(format!(
            "has {sold} sold and {held} held, but a new item has no holds: all {total} units go on \
             sale. To sell only the rest, write a total of {} with none sold or held",
            total.saturating_sub(held + sold)
        )));
    }
    if let [Some(on_hand), allowance, _] = row.shelf {
        notes.push(FindingKind::Figures.note(format!(
            "has {on_hand} on hand and an allowance of {}, but a new item has no shelf: it sells \
             its total of {total} as ordinary units. To restore both, use `holdfast item adjust` \
             with --on-hand and --allowance",
            allowance.unwrap_or(0)
        )));
    }
    notes
}

/// Returns the notes for a row and its existing item. `past` may have the item's adjustments.
pub(super) async fn of_item(
    batches: &ItemBatches<'_>,
    row: &SheetRow,
    reading: &ItemReading,
    past: &ItemReading,
) -> Result<Vec<Note>, CallError> {
    let item = &reading.info()?;
    let current = item.total;
    let total = row.total().unwrap_or(current);
    let sold = row.stock[2].unwrap_or(0);
    let mut notes = Vec::new();
    // An item on several shards is never tracked, and reading its stock would need them all.
    let may_change_shelf = total != current && !sells_on_several_shards(item);
    if disagreement(row, total, &StockRow::default()).is_some()
        || (total >= current && sold > 0)
        || may_change_shelf
        || row.shelf[..2].iter().any(Option::is_some)
    {
        let live = batches.stock(reading).await?;
        // A bundle's parts may allow less than its own figures do.
        let is_limited =
            !item.includes.is_empty() && sum(row, &live).is_some_and(|sum| sum <= total);
        // With an unchanged total, the user has edited a figure that is not imported.
        let kind = (total == current).then_some(FindingKind::Figures);
        let disagreement = disagreement(row, total, &live).filter(|_| !is_limited);
        notes.extend(disagreement.map(|text| Note { kind, text }));
        notes.extend(effect_on_kind(row, total, &live));
        if total >= current && sold > live.sold && live.short.unwrap_or(0) == 0 {
            notes.push(FindingKind::Figures.note(format!(
                "has {sold} sold, but the item has sold {}. With a total of {total}, the \
                 difference is on sale again",
                live.sold
            )));
        }
    }
    if total != current {
        let staleness = staleness(batches, row, past, total, current).await?;
        notes.extend(staleness.map(|text| FindingKind::OldTotals.note(text)));
    }
    Ok(notes)
}

/// Returns a note if the kind of item gives a row's figures another effect than they seem to have.
fn effect_on_kind(row: &SheetRow, total: u64, live: &StockRow) -> Option<Note> {
    let change = total.cast_signed() - live.total.cast_signed();
    match live.on_hand {
        // Other tracked items refuse a new total.
        Some(on_hand)
            if change != 0 && live.allowance.unwrap_or(0) == 0 && live.short.unwrap_or(0) == 0 =>
        {
            Some(Note::from(format!(
                "is tracked, so a total of {total} takes its on_hand from {on_hand} to {}. To \
                 enter the units on the shelf, use `holdfast item export --count`",
                on_hand + change
            )))
        }
        None if row.shelf[..2].iter().any(Option::is_some) => Some(FindingKind::Figures.note(
            "was never counted, and a stock list does not import `on_hand` and `allowance`: use \
             `holdfast item export --count`"
                .to_owned(),
        )),
        Some(_) | None => live.limited_by.as_ref().filter(|_| change > 0).map(|part| {
            let available = live.available;
            Note::from(format!(
                "is a bundle, and its part {part:?} allows {available}, whatever the total"
            ))
        }),
    }
}

/// Adds up the row's figures if it has `available`. `live` supplies those that it lacks.
fn sum(row: &SheetRow, live: &StockRow) -> Option<u64> {
    let figures = row.stock.iter().zip([live.available, live.held, live.sold]);
    row.stock[0].map(|_| figures.map(|(figure, live)| figure.unwrap_or(live)).sum())
}

/// Returns a note unless the row's figures add up to `total`. `live` is the item's availability.
fn disagreement(row: &SheetRow, total: u64, live: &StockRow) -> Option<String> {
    let given: u64 = row.stock.iter().flatten().sum();
    // An export has no column for blocked units, nor for those between buckets.
    let unlisted = live.earmarked + live.in_transit;
    let is_right = |sum| sum == total || sum + unlisted == total;
    if sum(row, live).map_or(given <= total, is_right) {
        return None;
    }
    let figures = row.stock.iter().zip(STOCK_COLUMNS);
    let figures = figures.filter_map(|(figure, name)| Some(format!("{} {name}", (*figure)?)));
    Some(format!(
        "has {}, which does not fit a total of {total}. These figures are not imported: only \
         `total` sets the stock, held and sold units included",
        figures.collect::<Vec<_>>().join(", ")
    ))
}

/// Returns whether a row's new total may be from before an adjustment. The figures of a fresh
/// export add up to the current total, so its new total is deliberate.
pub(super) fn may_be_old(row: &SheetRow, current: u64) -> bool {
    sum(row, &StockRow::default()) != Some(current)
}

/// Returns a note if the row seems older than a change of the item's total, or if that is unknown.
async fn staleness(
    batches: &ItemBatches<'_>,
    row: &SheetRow,
    past: &ItemReading,
    total: u64,
    current: u64,
) -> Result<Option<String>, CallError> {
    let change = counted(total.abs_diff(current) as usize, "unit");
    let effect = if total > current { "adds" } else { "removes" };
    let effect = format!(
        "its total of {total} {effect} {change}. To change only rules, delete the column `total`"
    );
    let exported = sum(row, &StockRow::default());
    let mut history = Vec::new();
    let mut cursor = String::new();
    let mut known = past.adjustments.clone();
    for limit in LIMITS.into_iter().filter(|_| may_be_old(row, current)) {
        let path = item_path(&row.item, &format!("/adjustments?limit={limit}{cursor}"));
        let page = match known.take() {
            Some(first) => Some(first),
            None => batches.find(&path).await?,
        };
        let Some(page) = page else {
            return Ok(Some(format!(
                "may be older than an adjustment, and the node found no list of those: {effect}"
            )));
        };
        let page: AdjustmentList = decode(&page)?;
        history.extend(page.adjustments);
        let ends = history.first().zip(history.last());
        let is_enough = ends.is_none_or(|(newest, oldest)| oldest.at.0 + SPAN_MS <= newest.at.0);
        let Some(next) = page.next_cursor.filter(|_| !is_enough) else { break };
        cursor = format!("&cursor={}", path_segment(&next));
    }
    let mut earlier = current;
    for adjustment in &history {
        let Some(delta) = adjustment.delta else { break };
        earlier = earlier.saturating_add_signed(delta.saturating_neg());
        if earlier == total || Some(earlier) == exported {
            return Ok(Some(format!(
                "seems older than the adjustment of {} ({delta:+}, {}): {effect}",
                adjustment.at,
                excerpt(&adjustment.reason)
            )));
        }
    }
    let note = format!("may be from an older export, as the item's total is {current}: {effect}");
    Ok((exported == Some(total)).then_some(note))
}
