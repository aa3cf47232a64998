//! Reads a delivery note: the units of each item that have arrived.
//!
//! Suppliers choose their own headers. A usual one is recognised, unless a second column could be
//! meant as well.

use std::path::Path;

use clap::Args;

use super::cells::excerpt;
use super::decimals::DecimalMark;
use super::entries::{QuantityRow, read_entries};
use super::header::SheetHeader;
use super::mapping::{ColumnFlag, MappingArgs, RepeatedNames};
use super::{
    CsvRecord, Sheet, SheetError, SheetKind, is_named, read_sheet, regions, rivals, shell_word,
};
use crate::CliError;
use crate::item::barcodes::is_like_barcode;
use crate::item::findings::{AcceptedFindings, FindingKind};
use crate::output::Console;
use crate::output::format::listed;

/// The usual headers of the column `item`, without their dots.
const ITEM_HEADERS: &[&str] = &[
    "item",
    "sku",
    "item no",
    "item number",
    "item code",
    "product code",
    "article",
    "artikel",
    "artikelnummer",
    "artikel nr",
    "art nr",
];
/// A header that has only these words names the column `quantity`, as "Qty delivered" does.
const QUANTITY_WORDS: &[&str] = &[
    "quantity",
    "qty",
    "units",
    "pcs",
    "pieces",
    "delivered",
    "received",
    "shipped",
    "supplied",
    "counted",
    "menge",
    "anzahl",
    "geliefert",
    "gelieferte",
    "liefermenge",
    "quantité",
    "qté",
    "livrée",
    "cantidad",
    "quantità",
    "aantal",
];

const UNPROTECTED: &str = "there is no column `protect`, so no floor rises, and any region can \
    buy the units. For another name, add --column protect=HEADER";

#[derive(Debug, Args)]
#[command(next_help_heading = "A supplier's own file")]
pub(crate) struct DeliveryColumns {
    /// Read the column `region`, whose quota gets the row's units, and the column `protect`, where
    /// `yes` raises the region's floor over them. An item may have a row for each region.
    #[arg(long)]
    regions: bool,
    /// Read `item`, `quantity`, `region` or `protect` from the column HEADER. Up to 8 columns for
    /// `item` are joined with `/`, as in shirt/M. The last two fields imply --regions.
    #[arg(long = "column", value_name = "FIELD=HEADER", value_parser = column)]
    columns: Vec<ColumnFlag>,
    /// Read the quantity from this column in the rows that fill it, such as your own count.
    #[arg(long, value_name = "HEADER")]
    prefer: Option<String>,
    /// Take this column's units off the quantity, such as damaged ones. Up to 8 times.
    #[arg(long, value_name = "HEADER")]
    subtract: Vec<String>,
    /// The decimal mark of numbers such as 19.000, if their column does not show it.
    #[arg(long, value_enum, value_name = "MARK")]
    decimal_mark: Option<DecimalMark>,
    /// Append TEXT to every name, such as /berlin for the location that has got the goods.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    item_suffix: Option<String>,
    /// List and leave out the rows without a name or a usable quantity, such as remarks. To add
    /// them later, correct the note and use --complete.
    #[arg(long)]
    skip_invalid: bool,
    #[command(flatten)]
    accepted: AcceptedFindings,
}

/// The sum of the rows with one name and region.
#[derive(Clone)]
pub(crate) struct DeliveryRow {
    /// The first row's number in a spreadsheet, from 1.
    pub(crate) number: usize,
    pub(crate) item: String,
    pub(crate) units: i64,
    pub(crate) region: Option<String>,
    /// Whether the region's floor rises over the units.
    pub(crate) protect: bool,
}

impl QuantityRow for DeliveryRow {
    fn set_quantity(&mut self, units: i64) {
        self.units = units;
    }
}

fn column(text: &str) -> Result<ColumnFlag, &'static str> {
    ColumnFlag::among(SheetKind::Delivery.fields().into_iter().chain(regions::FIELDS), text)
        .ok_or("must be item=HEADER, quantity=HEADER, region=HEADER or protect=HEADER")
}

/// Checks one row's units. Unlike a total, a delivery cannot be corrected by sending it again.
pub(super) fn broken_rule(units: i64) -> Option<&'static str> {
    if units < 0 {
        return Some("gives a negative quantity. Remove units with `holdfast item adjust`");
    }
    is_like_barcode(units)
        .then_some("looks like a barcode. If it is the quantity, use `holdfast item adjust`")
}

impl DeliveryColumns {
    /// Returns whether the note's regions count.
    pub(crate) fn reads_regions(&self) -> bool {
        self.regions || self.columns.iter().any(|flag| regions::FIELDS.contains(&flag.field))
    }

    /// Reads a delivery note from a file, or from stdin for `-`.
    ///
    /// # Errors
    ///
    /// The file cannot be read or has mistakes. Each mistake is printed with its row and column.
    pub(crate) fn read(
        self,
        file: &Path,
        console: Console,
    ) -> Result<Sheet<DeliveryRow>, CliError> {
        let reads_regions = self.reads_regions();
        let given = MappingArgs {
            columns: self.columns,
            prefer: self.prefer,
            subtract: self.subtract,
            decimal_mark: self.decimal_mark,
            item_suffix: self.item_suffix,
            skip_invalid: self.skip_invalid,
            repeated: Some(RepeatedNames::Sum),
            ..MappingArgs::default()
        };
        read_sheet(file, "nothing was received", &self.accepted, console, |text, notes| {
            let mut options = given.clone();
            options.columns.extend(recognise_columns(text, &given)?);
            let map = options.check(SheetKind::Delivery);
            let mut header =
                map.map_err(|e| SheetError::new(None, e.to_string()))?.header(text, notes)?;
            if reads_regions {
                regions::bind(&mut header)?;
            }
            rivals::check(&header, &given, SheetKind::Delivery, notes)?;
            let ignored = listed(header.unread().map(|(_, cell)| excerpt(cell)));
            if !ignored.is_empty() {
                notes.push(format!("these columns are ignored: {ignored}"));
            }
            if !reads_regions {
                notes.extend(
                    regions::note_on_ignored(&header).map(|it| FindingKind::Columns.note(it)),
                );
            } else if header.position("protect").is_none() {
                notes.push(UNPROTECTED.to_owned());
            }
            read_entries(&header, &options, SheetKind::Delivery, notes, |entry, row, errors| {
                let units = entry.quantity.unwrap_or_default();
                let region = regions::region_of(row);
                let protect = regions::is_protected(row).map_err(|e| errors.push(e)) == Ok(true);
                DeliveryRow { number: row.number(), item: entry.item, units, region, protect }
            })
        })
    }
}

/// Finds a column for each field that no flag names.
fn recognise_columns(text: &str, options: &MappingArgs) -> Result<Vec<ColumnFlag>, SheetError> {
    let mut fields = SheetKind::Delivery.fields();
    fields.retain(|field| !options.names(field));
    if fields.is_empty() {
        return Ok(Vec::new());
    }
    let named = options.columns.iter().map(|flag| &flag.header);
    let taken = named.clone().chain(&options.prefer).chain(&options.subtract);
    let candidates = |record: &CsvRecord<'_>, field: &str| -> Vec<String> {
        let cells = (0..record.cells.len()).map(|at| record.cell(at));
        let free = cells.filter(|cell| !taken.clone().any(|name| is_named(cell, name)));
        free.filter(|cell| is_usual_header(cell, field)).map(str::to_owned).collect()
    };
    let header = SheetHeader::find(text, |record| {
        named.clone().all(|name| record.position(name).is_some())
            && fields.iter().all(|field| !candidates(record, field).is_empty())
    });
    let columns = "the columns `item` and `quantity`. For other names, add --column item=HEADER \
                   --column quantity=HEADER";
    let record = header.ok_or_else(|| SheetHeader::missing(text, columns))?.record;
    let error = |message: &str| Err(SheetError::new(Some(record.number), message));
    // An export's `shipped` is no delivery.
    if !options.names("quantity") && record.position("on_hand").is_some() {
        return Err(SheetError::new(
            Some(record.number),
            "the file seems to be a stock list or a count, which `holdfast item import` reads. If \
             it is a delivery, add --column quantity=HEADER",
        ));
    }
    let choose = |field| match &candidates(&record, field)[..] {
        [header] => Ok(ColumnFlag { field, header: header.clone() }),
        several => {
            let flags = several.iter().map(|it| format!("--column {field}={}", shell_word(it)));
            error(&format!("several columns may be the {field}. Add one of {}", listed(flags)))
        }
    };
    fields.into_iter().map(choose).collect()
}

pub(super) fn is_usual_header(cell: &str, field: &str) -> bool {
    let cell = cell.to_lowercase().replace('.', " ");
    if field == "item" {
        return ITEM_HEADERS.iter().any(|name| is_named(&cell, name));
    }
    let mut words = cell.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    words.clone().next().is_some() && words.all(|word| QUANTITY_WORDS.contains(&word))
}
