//! Decides which column holds which field: by Holdfast's own names, or by `--column`.
//!
//! A file with `--column` is a shop's own. Its other columns mean what the shop means by them, so
//! none is read merely because it has the name of a rule.

use clap::{Args, ValueEnum};

use super::cells::excerpt;
use super::columns::{DETAIL_COLUMNS, OMITTED_COLUMN, STOCK_COLUMNS};
use super::conditions;
use super::decimals::DecimalMark;
use super::header::SheetHeader;
use super::quantity::{PREFERRED, SUBTRACTED, SUBTRACTED_MAX};
use super::{CsvRecord, SheetError, SheetKind, is_named, letters, money, shops};
use crate::CliError;
use crate::item::findings::{AcceptedFindings, Notes};
use crate::output::format::listed;

/// The most columns that are joined into a name.
const NAME_PARTS_MAX: usize = 8;
/// The most columns of a header that a message lists.
const LISTED_COLUMNS_MAX: usize = 100;

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "A shop's own file")]
pub(crate) struct MappingArgs {
    /// Read FIELD from the column HEADER. Repeat it for each field: other columns are not read. Up
    /// to 8 columns for `item` are joined with `/`, as in mug/berlin.
    #[arg(long = "column", value_name = "FIELD=HEADER", value_parser = ColumnFlag::parse)]
    pub(super) columns: Vec<ColumnFlag>,
    /// Read the quantity from this column in the rows that fill it, such as 'On hand (new)'.
    #[arg(long, value_name = "HEADER")]
    pub(super) prefer: Option<String>,
    /// Take this column's units off the quantity, such as reserved or damaged ones. Up to 8 times.
    #[arg(long, value_name = "HEADER")]
    pub(super) subtract: Vec<String>,
    /// Read a negative total as 0. A count keeps a negative quantity.
    #[arg(long)]
    pub(super) negative_as_zero: bool,
    /// Read the quantity as 0 where an export of Shopify, WooCommerce, Square or Magento marks the
    /// product as a draft, archived, disabled or out of stock.
    #[arg(long)]
    pub(super) off_sale_as_zero: bool,
    /// Read the quantity as 0 in the rows that have VALUE under HEADER, and in their variants, as
    /// in Online=no. Repeat it for each value.
    #[arg(long, value_name = "HEADER=VALUE", allow_hyphen_values = true)]
    pub(super) zero_if: Vec<String>,
    /// Make one item of the rows that have the same name. A negative total is then read as 0.
    #[arg(long, value_enum, value_name = "QUANTITY")]
    pub(super) repeated: Option<RepeatedNames>,
    /// The decimal mark of numbers such as 19.000, if their column does not show it.
    #[arg(long, value_enum, value_name = "MARK")]
    pub(super) decimal_mark: Option<DecimalMark>,
    /// Append TEXT to every name, such as /berlin for the stock of one location.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(super) item_suffix: Option<String>,
    /// List and leave out the rows without a name or a usable quantity, such as parents of
    /// variants, image rows and untracked products. Other errors still refuse the file.
    #[arg(long)]
    pub(super) skip_invalid: bool,
    #[command(flatten)]
    pub(crate) accepted: AcceptedFindings,
}

/// The quantity of a name that has several rows.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum RepeatedNames {
    /// The lowest of the rows: they may describe the same units.
    Lowest,
    /// The sum of the rows: each has its own units, as bins and batches do.
    Sum,
}

/// One `--column`, `--prefer` or `--subtract`.
#[derive(Debug, Clone)]
pub(super) struct ColumnFlag {
    pub(super) field: &'static str,
    pub(super) header: String,
}

impl ColumnFlag {
    fn parse(text: &str) -> Result<ColumnFlag, String> {
        let parts = text.split_once('=').filter(|(_, header)| !header.trim().is_empty());
        let (field, header) = parts.ok_or("write FIELD=HEADER, as in item=SKU")?;
        let list = SheetKind::List.fields();
        let count = SheetKind::Count.fields();
        match list.iter().chain(&count).find(|known| is_named(field, known)) {
            Some(&field) => Ok(ColumnFlag { field, header: header.trim().to_owned() }),
            None => Err(format!(
                "Holdfast's field comes first, as in item=SKU. A stock list has {}. A count has {}",
                listed(list),
                listed(count)
            )),
        }
    }

    /// Reads `FIELD=HEADER` for one of these fields.
    pub(super) fn among(
        mut fields: impl Iterator<Item = &'static str>,
        text: &str,
    ) -> Option<ColumnFlag> {
        let (field, header) = text.split_once('=').filter(|(_, it)| !it.trim().is_empty())?;
        let field = fields.find(|known| is_named(field, known))?;
        Some(ColumnFlag { field, header: header.trim().to_owned() })
    }

    /// Returns the positions of the columns with this name. An exact spelling excludes the others.
    fn positions(&self, record: &CsvRecord<'_>) -> Vec<usize> {
        let named = (0..record.cells.len()).filter(|at| !record.cell(*at).is_empty());
        let (exact, loose): (Vec<_>, Vec<_>) = named
            .filter(|at| is_named(record.cell(*at), &self.header))
            .partition(|at| record.cell(*at) == self.header);
        if exact.is_empty() { loose } else { exact }
    }
}

/// The checked flags for one kind of file.
pub(super) struct ColumnMap {
    kind: SheetKind,
    /// Empty for a file with Holdfast's own names.
    flags: Vec<ColumnFlag>,
    /// The columns that replace or lower the quantity.
    corrections: Vec<ColumnFlag>,
    /// The values of `--zero-if`.
    conditions: Vec<String>,
    decimal_mark: Option<DecimalMark>,
}

impl MappingArgs {
    /// Returns whether the file is a shop's own.
    pub(super) fn has_columns(&self) -> bool {
        !self.columns.is_empty()
    }

    /// Returns whether a flag names the field's column.
    pub(super) fn names(&self, field: &str) -> bool {
        self.columns.iter().any(|flag| flag.field == field)
    }

    pub(super) fn check(&self, kind: SheetKind) -> Result<ColumnMap, CliError> {
        let mut flags: Vec<ColumnFlag> = Vec::new();
        for ColumnFlag { field, header } in &self.columns {
            // The flags of a shop's stock list also serve for its count.
            let field = if *field == "total" { kind.quantity() } else { field };
            let earlier = flags.iter().filter(|flag| flag.field == field).count();
            let mistake = match kind {
                SheetKind::List if !kind.fields().contains(&field) => "needs --count".to_owned(),
                SheetKind::Count if !kind.fields().contains(&field) => {
                    "is a rule, which a count does not change".to_owned()
                }
                SheetKind::List | SheetKind::Count | SheetKind::Delivery => {
                    match (field, earlier) {
                        ("item", ..NAME_PARTS_MAX) | (_, 0) => {
                            flags.push(ColumnFlag { field, header: header.clone() });
                            continue;
                        }
                        ("item", _) => format!("can be given {NAME_PARTS_MAX} times at most"),
                        _ => {
                            "is given twice. For several locations, import the file once for each, \
                          with --item-suffix"
                                .to_owned()
                        }
                    }
                }
            };
            return Err(CliError::Usage(format!("--column {field}=… {mistake}")));
        }
        if self.has_columns() {
            // Flags for rules alone change only rules.
            let needs_quantity =
                kind == SheetKind::Count || flags.iter().all(|it| it.field == "item");
            for field in ["item"].into_iter().chain(needs_quantity.then_some(kind.quantity())) {
                if flags.iter().all(|flag| flag.field != field) {
                    flags.push(ColumnFlag { field, header: field.to_owned() });
                }
            }
        }
        if self.subtract.len() > SUBTRACTED_MAX {
            let message = format!("--subtract can be given {SUBTRACTED_MAX} times at most");
            return Err(CliError::Usage(message));
        }
        let preferred = self.prefer.iter().map(|header| (PREFERRED, header));
        let corrections = preferred
            .chain(self.subtract.iter().map(|header| (SUBTRACTED, header)))
            .map(|(field, header)| ColumnFlag { field, header: header.trim().to_owned() })
            .collect();
        let conditions = self.zero_if.clone();
        Ok(ColumnMap { kind, flags, corrections, conditions, decimal_mark: self.decimal_mark })
    }
}

impl ColumnMap {
    /// Finds the header, and the columns that are read.
    pub(super) fn header<'a>(
        &self,
        text: &'a str,
        notes: &mut Notes,
    ) -> Result<SheetHeader<'a>, SheetError> {
        let fields = self.kind.fields();
        let found = SheetHeader::find(text, |record| {
            let has = |field: &&str| record.position(field).is_some();
            match self.kind {
                SheetKind::List if self.flags.is_empty() => {
                    has(&"item") && fields[1..].iter().any(has)
                }
                SheetKind::Count if self.flags.is_empty() => fields[..2].iter().all(has),
                SheetKind::List | SheetKind::Count | SheetKind::Delivery => {
                    self.flags.iter().all(|flag| !flag.positions(record).is_empty())
                }
            }
        });
        let mut header = found.ok_or_else(|| self.explain(text))?;
        header.check_shape(&header.record)?;
        header.decimal_mark = self.decimal_mark;
        conditions::bind(&mut header, &self.conditions)?;
        if self.flags.is_empty() {
            header.bind_by_name(&fields)?;
            self.bind_corrections(&mut header)?;
            note_unknown_columns(&header, self.kind, notes)?;
            return Ok(header);
        }
        for flag in &self.flags {
            match flag.positions(&header.record)[..] {
                [at] => header.columns.push((at, flag.field)),
                [.., last] => return Err(header.named_twice(last)),
                [] => unreachable!("the header has every flag's column"),
            }
        }
        self.bind_corrections(&mut header)?;
        for (at, cell) in header.unread() {
            let mut unused = fields.iter().filter(|field| header.position(field).is_none());
            if let Some(field) = unused.find(|field| is_named(cell, field)) {
                notes.push(format!(
                    "column {} ({}) is not read. If it is Holdfast's `{field}`, add --column \
                     {field}={field}",
                    letters(at),
                    excerpt(cell)
                ));
            }
        }
        Ok(header)
    }

    fn bind_corrections(&self, header: &mut SheetHeader<'_>) -> Result<(), SheetError> {
        let quantity = self.kind.quantity();
        for flag in &self.corrections {
            let mistake = match flag.positions(&header.record)[..] {
                [] => "names no column of the header".to_owned(),
                [at] if header.columns.iter().any(|(read, _)| *read == at) => {
                    "names a column that is already read".to_owned()
                }
                [_] if header.position(quantity).is_none() => {
                    format!("needs a column `{quantity}`")
                }
                [at] => {
                    header.columns.push((at, flag.field));
                    continue;
                }
                [.., last] => return Err(header.named_twice(last)),
            };
            let message = format!("--{} {} {mistake}", flag.field, excerpt(&flag.header));
            return Err(SheetError::new(Some(header.record.number), message));
        }
        Ok(())
    }

    /// Says why no row is the header, and which flags would read the file.
    fn explain(&self, text: &str) -> SheetError {
        let advice = shops::advice(text, self.kind).filter(|_| self.kind != SheetKind::Delivery);
        let has = |flag: &ColumnFlag, record: &CsvRecord<'_>| !flag.positions(record).is_empty();
        let nearest = SheetHeader::find(text, |row| self.flags.iter().any(|flag| has(flag, row)));
        let mut error = match nearest {
            Some(SheetHeader { record, .. }) => {
                let absent = self.flags.iter().filter(|flag| !has(flag, &record));
                let absent = absent.map(|it| format!("{} for `{}`", excerpt(&it.header), it.field));
                let mut message = format!("the header has no column {}", listed(absent));
                if advice.is_none() {
                    let names = record.cells.iter().take(LISTED_COLUMNS_MAX).map(excerpt);
                    message += &format!(". Each --column names one of {}", listed(names));
                }
                SheetError::new(Some(record.number), message)
            }
            None if !self.flags.is_empty() => {
                let names = listed(self.flags.iter().map(|flag| excerpt(&flag.header)));
                SheetHeader::missing(text, &format!("the columns {names}"))
            }
            None => {
                let quantity = self.kind.quantity();
                let mut columns = format!("the columns `item` and `{quantity}`");
                if advice.is_some() {
                    SheetError::new(None, format!("no header has {columns}"))
                } else {
                    if self.kind == SheetKind::List {
                        columns += " (or a rule, to change only rules)";
                    }
                    columns += &format!(
                        ", separated by commas, semicolons or tabs. For other names, add --column \
                         item=HEADER --column {quantity}=HEADER"
                    );
                    SheetHeader::missing(text, &columns)
                }
            }
        };
        error.message.extend(advice.map(|advice| format!(". {advice}")));
        error
    }
}

/// Adds a note for the columns that Holdfast does not know. Refuses a stock list that seems to give
/// its stock under another name than `total`.
fn note_unknown_columns(
    header: &SheetHeader<'_>,
    kind: SheetKind,
    notes: &mut Notes,
) -> Result<(), SheetError> {
    // Outside an export, a column such as `on_hand` may stand for `total`.
    let is_export = DETAIL_COLUMNS.iter().all(|name| header.record.position(name).is_some());
    let compared = STOCK_COLUMNS.iter().chain(DETAIL_COLUMNS.iter().filter(|_| is_export));
    let compared = compared.chain([&OMITTED_COLUMN]);
    let is_compared =
        |cell: &str| kind == SheetKind::List && compared.clone().any(|it| is_named(cell, it));
    let unknown: Vec<_> = header.unread().filter(|(_, cell)| !is_compared(cell)).collect();
    if unknown.is_empty() {
        return Ok(());
    }
    let names = listed(unknown.iter().map(|(_, cell)| excerpt(cell)));
    notes.push(format!("unknown columns are ignored: {names}"));
    if header.position(kind.quantity()).is_some() {
        return Ok(());
    }
    let is_stock = |name: &str| {
        let name = name.trim().to_lowercase();
        money::names_quantity(&name)
            || name.contains("total")
            || strsim::damerau_levenshtein(&name, "total") == 1
    };
    let Some(&(at, name)) = unknown.iter().find(|(_, name)| is_stock(name)) else {
        notes.push("there is no column `total`, so no stock is changed".to_owned());
        return Ok(());
    };
    let message = format!(
        "there is no column `total`. If {} is the stock, name it `total`, or name each column \
         with --column. To change only rules, delete it",
        excerpt(name)
    );
    Err(header.error(at, message))
}
