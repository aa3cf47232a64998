//! `holdfast item export`: writes the tenant's items as a stock list or a count sheet, which
//! `item import` reads.
//!
//! Output begins only after every item was read, so a lost cluster leaves no partial list.

use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_client::api::ItemState;
use holdfast_client::{Client, ItemInfo, StockRow};
use holdfast_server::whole_file::write_whole_by;
use serde_json::{Map, Value};

use super::batches::{ItemBatches, ItemDetail};
use super::outline::{decode_stock, sells_on_several_shards};
use super::sheet::cells::Delimiter;
use super::sheet::columns::{COLUMNS, DETAIL_COLUMNS, OMITTED_COLUMN, STOCK_COLUMNS, with_buckets};
use super::sheet::guard::UserCell;
use super::shelves::ShelfReading;
use crate::CliError;
use crate::output::format::counted;
use crate::output::spool::Spool;
use crate::output::{Console, progress};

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

/// The rows of an export, until all are read.
struct ExportedRows {
    names: Vec<&'static str>,
    /// For each column, whether any row has a value in it.
    is_used: Vec<bool>,
    /// The columns that the output has, in its order.
    shown: Vec<usize>,
    is_ascii: bool,
    /// Each row as a JSON array.
    rows: Spool,
}

impl ExportArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let batches = ItemBatches::of(client).await;
        let mut rows = if self.count {
            Box::pin(read_count_rows(&batches, console)).await?
        } else {
            Box::pin(read_rows(&batches, console)).await?
        };
        let mut write = |out: &mut dyn Write| {
            let mut out = BufWriter::new(out);
            if console.is_json() {
                rows.write_json(&mut out)?;
            } else {
                rows.write_csv(&mut out, self.delimiter)?;
            }
            out.flush()
        };
        if self.file != Path::new("-") {
            let written = write_whole_by(&self.file, &mut |file| write(file), 0o666);
            return written.map_err(|error| CliError::file(&self.file, error));
        }
        match write(&mut io::stdout().lock()) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

impl ExportedRows {
    fn new(names: Vec<&'static str>) -> ExportedRows {
        ExportedRows {
            is_used: vec![false; names.len()],
            shown: Vec::from_iter(0..names.len()),
            names,
            is_ascii: true,
            rows: Spool::default(),
        }
    }

    fn push(&mut self, row: &[Value]) -> io::Result<()> {
        for (is_used, value) in self.is_used.iter_mut().zip(row) {
            *is_used |= !value.is_null();
        }
        let line = serde_json::to_string(row)?;
        self.is_ascii &= line.is_ascii();
        self.rows.push(&line)
    }

    /// Leaves out [`DETAIL_COLUMNS`], each of the [`OPTIONAL_RULES`] and [`OMITTED_COLUMN`], if no
    /// item has a value in them.
    fn hide_unused_columns(&mut self) {
        let omitted = self.names.len() - 1;
        let details = omitted - DETAIL_COLUMNS.len()..omitted;
        let rare_rules = details.start - OPTIONAL_RULES..details.start;
        self.shown = Vec::from_iter(0..rare_rules.start);
        if self.is_used[details.clone()].contains(&true) {
            self.shown.extend(details);
        }
        // The rare rules come last, so that they shift no column that a script reads by position.
        self.shown.extend(rare_rules.chain([omitted]).filter(|at| self.is_used[*at]));
    }

    fn write_json(&mut self, out: &mut impl Write) -> io::Result<()> {
        write!(out, "{{\"items\":[")?;
        for (number, line) in self.rows.lines()?.enumerate() {
            let mut row: Vec<Value> = serde_json::from_str(&line?)?;
            let members = self.shown.iter().map(|at| (self.names[*at].to_owned(), row[*at].take()));
            let separator = if number == 0 { "" } else { "," };
            write!(out, "{separator}{}", Value::Object(Map::from_iter(members)))?;
        }
        writeln!(out, "]}}")
    }

    fn write_csv(&mut self, out: &mut impl Write, delimiter: Delimiter) -> io::Result<()> {
        let delimiter = delimiter.as_str();
        // Without a byte order mark, Excel assumes the system's code page.
        let mark = if self.is_ascii { "" } else { "\u{feff}" };
        let header = Vec::from_iter(self.shown.iter().map(|at| self.names[*at]));
        writeln!(out, "{mark}{}", header.join(delimiter))?;
        for line in self.rows.lines()? {
            let row: Vec<Value> = serde_json::from_str(&line?)?;
            let cells = Vec::from_iter(self.shown.iter().map(|at| csv_cell(&row[*at])));
            writeln!(out, "{}", cells.join(delimiter))?;
        }
        Ok(())
    }
}

async fn read_rows(batches: &ItemBatches<'_>, console: Console) -> Result<ExportedRows, CliError> {
    let rules = COLUMNS[1..].iter().map(|column| column.name);
    let names = ["item", "total"].into_iter().chain(STOCK_COLUMNS).chain(rules);
    let mut rows = ExportedRows::new(names.chain(DETAIL_COLUMNS).chain([OMITTED_COLUMN]).collect());
    let spinner = progress::spinner("reading the items");
    let mut incomplete = 0;
    batches
        .for_each(&[ItemDetail::Availability], async |reading| {
            // An item may have been deleted since it was listed.
            let Some(stock) = batches.availability(&reading).await? else { return Ok(()) };
            let row = row_of(reading.info()?, reading.item.clone(), &stock)?;
            incomplete += usize::from(row.last().is_some_and(Value::is_string));
            Ok(rows.push(&row)?)
        })
        .await?;
    spinner.finish_and_clear();
    if incomplete > 0 {
        console.message(&format!(
            "note: the list cannot carry all of {}, as its column `{OMITTED_COLUMN}` shows. An \
             import updates such items, but does not create them",
            counted(incomplete, "item")
        ));
    }
    rows.hide_unused_columns();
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

/// Joins an item's stock and rules.
fn row_of(info: ItemInfo, item: Value, stock: &Value) -> Result<Vec<Value>, CliError> {
    let StockRow { total, on_hand, earmarked, named_units, .. } = decode_stock(stock)?;
    let item = with_buckets(item, &info);
    let mut omitted = omitted_of(&info);
    omitted.extend(named_units.then_some("sections"));
    let mut row = vec![info.item.into(), total.into()];
    row.extend(STOCK_COLUMNS.map(|name| stock[name].clone()));
    row.extend(COLUMNS[1..].iter().map(|column| column.read(&item)));
    row.extend(DETAIL_COLUMNS.map(|name| match name {
        "shipped" if on_hand.is_none() => Value::Null,
        "earmarked" if earmarked == 0 => Value::Null,
        _ => stock[name].clone(),
    }));
    row.push((!omitted.is_empty()).then(|| omitted.join(" ")).into());
    Ok(row)
}

/// Reads the rows of a count sheet. An item that was never counted has no `on_hand`.
async fn read_count_rows(
    batches: &ItemBatches<'_>,
    console: Console,
) -> Result<ExportedRows, CliError> {
    let spinner = progress::spinner("reading the items");
    let mut rows = ExportedRows::new(COUNT_HEADER.to_vec());
    let mut left_out = 0;
    let mut bundles = 0;
    batches
        .for_each(&[ItemDetail::Availability], async |reading| {
            let info = reading.info()?;
            bundles += usize::from(!info.includes.is_empty());
            // Reading its stock would need all its shards.
            if sells_on_several_shards(&info) {
                left_out += 1;
                return Ok(());
            }
            match ShelfReading::of(batches, &reading, &info).await? {
                Some(ShelfReading { is_countable: true, on_hand, shipped, revision, .. }) => {
                    rows.push(&[
                        info.item.into(),
                        on_hand.into(),
                        shipped.into(),
                        revision.into(),
                    ])?;
                }
                Some(_) => left_out += 1,
                None => {}
            }
            Ok(())
        })
        .await?;
    spinner.finish_and_clear();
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

/// Quotes by type, which `csv::Writer` cannot: the name `00123` is text, and a total is not.
fn csv_cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(text) => UserCell::Name(text).guarded(),
        Value::Array(_) | Value::Object(_) => UserCell::Json(value).guarded(),
    }
}
