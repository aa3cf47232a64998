//! `holdfast item export`: writes the tenant's items as a stock list or a count sheet, which
//! `item import` reads.
//!
//! Output begins only after every item was read, so a lost cluster leaves no partial list.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use futures_util::{StreamExt, stream};
use holdfast_client::api::{ItemState, LIST_LIMIT_MAX};
use holdfast_client::{CallError, Client, ItemInfo, StockRow};
use holdfast_server::whole_file::write_whole;
use serde_json::{Map, Value};

use super::outline::{decode_item, decode_stock, sells_on_several_shards};
use super::sheet::cells::Delimiter;
use super::sheet::columns::{COLUMNS, DETAIL_COLUMNS, OMITTED_COLUMN, STOCK_COLUMNS, with_buckets};
use super::sheet::guard::UserCell;
use super::shelves::{self, ShelfReading};
use super::{concurrency, find};
use crate::CliError;
use crate::output::format::counted;
use crate::output::{Console, progress};
use crate::request::{availability_path, for_each_listed};

const COUNT_HEADER: [&str; 4] = ["item", "on_hand", "shipped", "revision"];
/// The number of rare rules, which are the last of [`COLUMNS`].
const OPTIONAL_RULES: usize = 3;

#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// The file to write or replace, or - for stdout.
    #[arg(default_value = "-")]
    file: PathBuf,
    /// The separator of cells. Spreadsheets that use a decimal comma expect semicolons.
    #[arg(long, value_enum, default_value = "comma")]
    delimiter: Delimiter,
    /// Write a count sheet: item, on_hand, shipped, revision. Export it before the stock-take,
    /// enter the count under `on_hand`, and send it with `item import --count`.
    #[arg(long)]
    count: bool,
}

impl ExportArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let (header, rows) = match self.count {
            true => (COUNT_HEADER.to_vec(), Box::pin(read_count_rows(client, console)).await?),
            false => with_header(Box::pin(read_rows(client, console)).await?),
        };
        let text = match console.is_json() {
            true => to_json(&header, rows),
            false => to_csv(&header, &rows, self.delimiter),
        };
        if self.file != Path::new("-") {
            let written = write_whole(&self.file, text.as_bytes(), 0o666);
            return written.map_err(|error| CliError::file(&self.file, error));
        }
        match std::io::stdout().write_all(text.as_bytes()) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// Returns the columns and the rows. [`DETAIL_COLUMNS`], each of the [`OPTIONAL_RULES`] and
/// [`OMITTED_COLUMN`] are left out if no item has a value in them.
fn with_header(mut rows: Vec<Vec<Value>>) -> (Vec<&'static str>, Vec<Vec<Value>>) {
    let rules = COLUMNS[1..].iter().map(|column| column.name);
    let mut header: Vec<_> =
        ["item", "total"].into_iter().chain(STOCK_COLUMNS).chain(rules).collect();
    let first = header.len() - OPTIONAL_RULES;
    header.extend(DETAIL_COLUMNS);
    // These rules move to the end, so that they shift no column that a script reads by position.
    let moved = first..header.len();
    header[moved.clone()].rotate_left(OPTIONAL_RULES);
    rows.iter_mut().for_each(|row| row[moved.clone()].rotate_left(OPTIONAL_RULES));
    header.push(OMITTED_COLUMN);
    let details = first..first + DETAIL_COLUMNS.len();
    let rules = (details.end..header.len()).rev().map(|at| at..at + 1);
    for optional in rules.chain([details]) {
        if rows.iter().all(|row| row[optional.clone()].iter().all(Value::is_null)) {
            rows.iter_mut().for_each(|row| drop(row.drain(optional.clone())));
            header.drain(optional);
        }
    }
    (header, rows)
}

async fn read_rows(client: &Client, console: Console) -> Result<Vec<Vec<Value>>, CliError> {
    let bar = progress::bar(0, "items");
    let mut items = Vec::new();
    let path = format!("/v1/items?limit={LIST_LIMIT_MAX}");
    for_each_listed(client, &path, async |item: &Value| {
        let info = decode_item(item)?;
        let item = with_buckets(item.clone(), &info);
        let rules: Vec<Value> = COLUMNS[1..].iter().map(|column| column.read(&item)).collect();
        items.push((omitted_of(&info), info.item, rules));
        bar.inc_length(1);
        Ok(())
    })
    .await?;
    let mut rows = Vec::with_capacity(items.len());
    let reads =
        stream::iter(items).map(|(omitted, item, rules)| read_row(client, item, rules, omitted));
    let mut reads = reads.buffered(concurrency(client).await);
    while let Some(row) = reads.next().await {
        rows.extend(row?);
        bar.inc(1);
    }
    bar.finish_and_clear();
    let incomplete = rows.iter().filter(|row| row.last().is_some_and(Value::is_string)).count();
    if incomplete > 0 {
        console.message(&format!(
            "note: the list cannot carry all of {}, as its column `{OMITTED_COLUMN}` shows. An \
             import updates such items, but does not create them",
            counted(incomplete, "item")
        ));
    }
    Ok(rows)
}

/// Names the state and the settings of an item for which a stock list has no column.
fn omitted_of(item: &ItemInfo) -> Vec<&'static str> {
    let properties = [
        ("closed", item.state == ItemState::Closed),
        ("paused", !matches!(item.state, ItemState::Open | ItemState::Closed)),
        ("parts", !item.includes.is_empty()),
        ("regions", item.regions.len() != 1 || item.default_region != "default"),
        ("waiting", item.waiting.is_some()),
        ("draw", item.draw.is_some()),
    ];
    properties.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
}

/// Joins an item's stock and rules. Returns `None` if the item was deleted after it was listed.
async fn read_row(
    client: &Client,
    item: String,
    rules: Vec<Value>,
    mut omitted: Vec<&str>,
) -> Result<Option<Vec<Value>>, CallError> {
    let Some(stock) = find(client, &availability_path(&item)).await? else { return Ok(None) };
    let StockRow { total, on_hand, earmarked, named_units, .. } = decode_stock(&stock)?;
    let figures = STOCK_COLUMNS.map(|name| stock[name].clone());
    let first = [Value::from(item), total.into()];
    let details = DETAIL_COLUMNS.map(|name| match name {
        "shipped" if on_hand.is_none() => Value::Null,
        "earmarked" if earmarked == 0 => Value::Null,
        _ => stock[name].clone(),
    });
    omitted.extend(named_units.then_some("sections"));
    let omitted = Value::from((!omitted.is_empty()).then(|| omitted.join(" ")));
    Ok(Some(
        first.into_iter().chain(figures).chain(rules).chain(details).chain([omitted]).collect(),
    ))
}

/// Reads the rows of a count sheet. An item that was never counted has no `on_hand`.
async fn read_count_rows(client: &Client, console: Console) -> Result<Vec<Vec<Value>>, CliError> {
    let spinner = progress::spinner("listing the items");
    let mut items = Vec::new();
    let mut left_out = 0;
    let mut bundles = 0;
    let path = format!("/v1/items?limit={LIST_LIMIT_MAX}");
    for_each_listed(client, &path, async |item: &Value| {
        let info = decode_item(item)?;
        bundles += usize::from(!info.includes.is_empty());
        if sells_on_several_shards(&info) {
            left_out += 1;
        } else {
            items.push((info.item, info.revision));
        }
        Ok(())
    })
    .await?;
    spinner.finish_and_clear();
    let names: Vec<&str> = items.iter().map(|(item, _)| item.as_str()).collect();
    let local = shelves::read_local(client, &names).await?;
    let mut rows = Vec::with_capacity(items.len());
    for ((item, revision), figures) in items.into_iter().zip(local) {
        let figures = match figures.filter(|figures| figures.revision >= revision) {
            Some(figures) => Some(figures),
            None => shelves::read_current(client, &item).await?,
        };
        match figures {
            Some(ShelfReading { is_countable: true, on_hand, shipped, revision, .. }) => {
                rows.push(vec![item.into(), on_hand.into(), shipped.into(), revision.into()]);
            }
            Some(_) => left_out += 1,
            None => {}
        }
    }
    if bundles > 0 {
        console.message(&format!(
            "note: the count of a bundle limits only the bundle (bundles: {bundles}). Count the \
             units of its parts in their own rows, also those that are packed. If a bundle has no \
             stock of its own, delete its row"
        ));
    }
    if left_out > 0 {
        console.message(&format!(
            "note: left out {} with sections or on several shards, which cannot be counted. A \
             spread item can be after `holdfast item collapse`",
            counted(left_out, "item")
        ));
    }
    Ok(rows)
}

fn to_json(header: &[&str], rows: Vec<Vec<Value>>) -> String {
    let objects = rows.into_iter().map(|row| {
        let mut object = Map::new();
        object.extend(header.iter().map(|name| (*name).to_owned()).zip(row));
        Value::Object(object).to_string()
    });
    format!("{{\"items\":[{}]}}\n", objects.collect::<Vec<_>>().join(","))
}

fn to_csv(header: &[&str], rows: &[Vec<Value>], delimiter: Delimiter) -> String {
    let delimiter = delimiter.as_str();
    let mut text = header.join(delimiter) + "\n";
    for row in rows {
        text += &row.iter().map(csv_cell).collect::<Vec<_>>().join(delimiter);
        text.push('\n');
    }
    // Without a byte order mark, Excel assumes the system's code page.
    if !text.is_ascii() {
        text.insert(0, '\u{feff}');
    }
    text
}

/// Quotes by type, which `csv::Writer` cannot: the name `00123` is text, and a total is not.
fn csv_cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(text) => UserCell::Name(text).guarded(),
        Value::Array(_) | Value::Object(_) => UserCell::Json(value).guarded(),
    }
}
