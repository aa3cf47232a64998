//! Matches the regions of a delivery note with those of its items.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::api::ItemLayout;
use holdfast_client::{CallError, Client, ItemInfo};

use crate::CliError;
use crate::item::outline::{find_item, has_regions};
use crate::item::protection::warn_if_restored;
use crate::item::sheet::cells::excerpt;
use crate::item::sheet::delivery::DeliveryRow;
use crate::output::Console;
use crate::output::format::listed;
use crate::pace::CallPace;
use crate::request::{fetch_as, item_path};

/// Spells each region as its item does, and joins the rows that then mean the same. An item without
/// regions takes its units without one, as it does in an order. Returns the rows and a remark.
///
/// # Errors
///
/// An item lacks its row's region, or the rows of one region disagree on `protect`.
pub(super) async fn resolve(
    client: &Client,
    rows: Vec<DeliveryRow>,
) -> Result<(Vec<DeliveryRow>, Option<String>), CliError> {
    let items = read_items(client, rows.iter().filter(|row| row.region.is_some())).await?;
    let mut resolved: Vec<DeliveryRow> = Vec::new();
    let mut without_regions = BTreeSet::new();
    let mut mistakes = String::new();
    for mut row in rows {
        // The comparison with the history reports an unknown item.
        if let Some(item) = items.get(&row.item)
            && let Some(cell) = row.region.take()
        {
            if !has_regions(item) {
                without_regions.insert(&item.item);
                row.protect = false;
            } else if let Some(name) = region_named(item, &cell) {
                row.region = Some(name.clone());
            } else {
                let cell = excerpt(&cell);
                let known = listed(item.regions.keys().map(|name| excerpt(name)));
                mistakes += &mistake(&row, &format!("has no region {cell}, only {known}"));
                continue;
            }
        }
        match resolved.iter_mut().find(|it| it.item == row.item && it.region == row.region) {
            None => resolved.push(row),
            Some(first) if first.protect == row.protect => {
                first.units = first.units.saturating_add(row.units);
            }
            Some(first) => {
                let finding = format!(
                    "has this region in row {} too, with another `protect`. Make them agree, or \
                     receive one under a --number of its own",
                    first.number
                );
                mistakes += &mistake(&row, &finding);
            }
        }
    }
    refuse_for(&mistakes)?;
    let names = listed(without_regions.iter().map(|name| excerpt(name)));
    let remark = format!(
        "these items have no regions, or are collapsed, so any buyer can get their units: {names}"
    );
    Ok((resolved, (!without_regions.is_empty()).then_some(remark)))
}

/// Refuses a dry run that delivers to a closed region, as the cluster would refuse the note.
pub(super) async fn check_open(client: &Client, rows: &[DeliveryRow]) -> Result<(), CliError> {
    let mut mistakes = String::new();
    for row in rows {
        let Some(name) = &row.region else { continue };
        let layout: ItemLayout = fetch_as(client, &item_path(&row.item, "/layout")).await?;
        if layout.regions.get(name).is_some_and(|region| region.closed) {
            let finding = format!("has closed the region {name:?}. Give it a quota first");
            mistakes += &mistake(row, &finding);
        }
    }
    refuse_for(&mistakes)
}

/// Warns of each floor that a restore may have falsified. The units are already received, so a
/// failed read is no error.
pub(super) async fn warn_of_floors(client: &Client, rows: &[DeliveryRow], console: Console) {
    let protected = rows.iter().filter(|row| row.protect);
    let Ok(items) = read_items(client, protected.clone()).await else { return };
    for row in protected {
        if let Some((item, region)) = items.get(&row.item).zip(row.region.as_deref()) {
            warn_if_restored(item, region, console);
        }
    }
}

/// Reads the items of some rows, and omits the unknown ones.
async fn read_items(
    client: &Client,
    rows: impl Iterator<Item = &DeliveryRow>,
) -> Result<BTreeMap<String, ItemInfo>, CallError> {
    let names = BTreeSet::from_iter(rows.map(|row| row.item.as_str()));
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let pace = CallPace::of(client).await;
    let reads = stream::iter(names).map(|name| Box::pin(pace.in_turn(1, find_item(client, name))));
    let found: Vec<Option<ItemInfo>> = reads.buffered(pace.calls_at_once()).try_collect().await?;
    Ok(found.into_iter().flatten().map(|item| (item.item.clone(), item)).collect())
}

/// Finds the region with this name, or else the only one that differs in letter case.
fn region_named<'a>(item: &'a ItemInfo, cell: &str) -> Option<&'a String> {
    if let Some((name, _)) = item.regions.get_key_value(cell) {
        return Some(name);
    }
    let mut similar = item.regions.keys().filter(|name| name.eq_ignore_ascii_case(cell));
    similar.next().filter(|_| similar.next().is_none())
}

fn mistake(row: &DeliveryRow, finding: &str) -> String {
    format!("\n  row {}: {:?} {finding}", row.number, row.item)
}

fn refuse_for(mistakes: &str) -> Result<(), CliError> {
    if mistakes.is_empty() {
        return Ok(());
    }
    Err(CliError::Broken(format!("nothing was received:{mistakes}")))
}
