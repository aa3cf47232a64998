//! Reads the name and the quantity of each row of a stock list, a count or a delivery note.
//!
//! A row is left out only with `--skip-invalid`, and then it is listed. A name that differs from
//! its cells in an unexpected way gets a note.

use std::collections::HashMap;

use holdfast_client::api::UNITS_MAX;
use holdfast_server::http::NameRule;

use super::cells::{self, excerpt};
use super::columns::STOCK_COLUMNS;
use super::conditions;
use super::decimals::DecimalMark;
use super::families::Families;
use super::header::SheetHeader;
use super::mapping::{MappingArgs, RepeatedNames};
use super::parents::{self, CountedRow};
use super::quantity::{PREFERRED, QuantityColumns, QuantityGap, SUBTRACTED};
use super::remarks::{Remark, Remarks};
use super::shops::InventoryStates;
use super::signs::{OffSale, Placeholders};
use super::statuses::StatusColumns;
use super::table::{TableRow, read_rows};
use super::{CsvRecord, ParsedRows, SheetError, SheetKind, SkippedRow, delivery, letters};
use crate::item::barcodes::is_like_barcode;
use crate::item::findings::{FindingKind, Notes};
use crate::output::format::counted;

/// The start of a row. It is incomplete if the row has errors.
pub(super) struct StockEntry {
    pub(super) item: String,
    /// `None` in a file that changes only rules.
    pub(super) quantity: Option<i64>,
}

/// A finished row, whose quantity a later row with its name may change.
pub(super) trait QuantityRow {
    fn set_quantity(&mut self, units: i64);
}

/// The rows with one key are repeats.
#[derive(PartialEq, Eq, Hash)]
struct RowKey {
    item: String,
    /// The cells of a delivery note's `region` and `protect`.
    destination: Vec<String>,
}

/// The first row with a name.
struct FirstRow {
    number: usize,
    /// Its position among the rows that are returned.
    index: usize,
    /// The quantity of all rows with the name so far.
    units: Option<i64>,
    /// Whether the shop sells one of those rows. Then only such rows count.
    is_on_sale: bool,
    /// With `--repeated`: the other cells that are read, on which the rows must agree.
    others: Vec<String>,
}

/// A row of a product that the shop does not sell. Its note depends on later rows.
struct OffSaleRow {
    number: usize,
    item: String,
    units: i64,
    /// Whether a flag gives it 0 units.
    is_zero: bool,
}

struct EntryReader<'a> {
    header: &'a SheetHeader<'a>,
    options: &'a MappingArgs,
    kind: SheetKind,
    /// `None` in a file that changes only rules.
    columns: Option<QuantityColumns>,
    placeholders: Placeholders,
    off_sale: OffSale,
    off_sale_rows: Vec<OffSaleRow>,
    /// Whether the status of a known shop has marked one of those rows.
    has_known_status: bool,
    families: Families<'a>,
    statuses: StatusColumns,
    /// The rows that are for sale, in their order.
    counted_rows: Vec<CountedRow>,
    states: Option<InventoryStates>,
    seen: HashMap<RowKey, FirstRow>,
    has_repeats: bool,
    /// The number of entries so far.
    entries: usize,
    skipped: Vec<SkippedRow>,
    remarks: Remarks,
    /// The note for the first name that lost an apostrophe.
    apostrophe: Option<String>,
    /// The note for the first name that lacks a part.
    empty_part: Option<String>,
}

/// Reads the rows below a header. `complete` reads a row's other columns, and may add errors.
pub(super) fn read_entries<T: QuantityRow>(
    header: &SheetHeader<'_>,
    options: &MappingArgs,
    kind: SheetKind,
    notes: &mut Notes,
    mut complete: impl FnMut(StockEntry, &TableRow<'_>, &mut Vec<SheetError>) -> T,
) -> ParsedRows<T> {
    let columns = QuantityColumns::named(header, kind.quantity());
    // A supplier's columns say nothing about the products that the shop sells.
    let of_shop = columns.as_ref().filter(|_| kind != SheetKind::Delivery);
    let quantity = of_shop.map_or("", |columns| header.record.cell(columns.base));
    let mut families = Families::default();
    let mut statuses = StatusColumns::default();
    if of_shop.is_some() {
        let read = Vec::from_iter(header.columns.iter().map(|(at, _)| *at));
        families = Families::of(header, &header.name_parts());
        statuses = StatusColumns::of(header, &read, quantity);
    }
    let may_have_parents = of_shop.is_some() && !is_own_export(header);
    let mut reader = EntryReader {
        header,
        options,
        kind,
        columns,
        placeholders: Placeholders::of(&header.record, quantity),
        off_sale: OffSale::of(header, quantity),
        off_sale_rows: Vec::new(),
        has_known_status: false,
        families,
        statuses,
        counted_rows: Vec::new(),
        states: InventoryStates::of(&header.record),
        seen: HashMap::new(),
        has_repeats: false,
        entries: 0,
        skipped: Vec::new(),
        remarks: Remarks::default(),
        apostrophe: None,
        empty_part: None,
    };
    let mut rows = read_rows(header, notes, |row, errors| {
        Some(complete(reader.read(row, errors)?, row, errors))
    })?;
    // A wrong column must not pass for a successful import.
    if let ([], [SkippedRow { number, reason, .. }, ..]) = (&rows[..], &reader.skipped[..]) {
        let message = format!(
            "no row has both a name and a quantity ({} checked). In row {number}, {reason}",
            counted(reader.skipped.len(), "row")
        );
        return Err(SheetError::new(None, message).into());
    }
    for (RowKey { item, .. }, FirstRow { number, index, units, .. }) in &reader.seen {
        let Some(units) = *units else { continue };
        let is_debt = units < 0 && kind == SheetKind::List;
        if is_debt {
            reader.remarks.add(Remark::NegativeAsZero, *number, item, units);
        }
        rows[*index].set_quantity(if is_debt { 0 } else { units });
    }
    reader.remark_on_off_sale();
    if may_have_parents {
        reader.remark_on_parents();
    }
    notes.extend(rows.is_empty().then(|| "the file has no rows below its header".to_owned()));
    let skipped = reader.finish(notes);
    Ok((rows, skipped))
}

/// Returns whether `item export` wrote the file. Each of its items has its own units.
fn is_own_export(header: &SheetHeader<'_>) -> bool {
    let has = |name: &&str| header.record.position(name).is_some();
    has(&"item") && (STOCK_COLUMNS.iter().all(has) || ["shipped", "revision"].iter().all(has))
}

impl EntryReader<'_> {
    /// Returns `None` for a row that needs no further checks.
    fn read(&mut self, row: &TableRow<'_>, errors: &mut Vec<SheetError>) -> Option<StockEntry> {
        let name = self.name(row);
        let quantity = self.quantity(row);
        let gap = match &quantity {
            Err((at, rule)) => Some((self.kind.quantity(), *at, rule.as_str())),
            Ok(_) => {
                let at = self.header.position("item").filter(|at| row.record.cell(*at).is_empty());
                at.map(|at| ("item", at, "is empty"))
            }
        };
        if let Some((field, at, rule)) = gap {
            let cell = Some(row.record.cell(at)).filter(|cell| !cell.is_empty()).map(excerpt);
            if self.options.skip_invalid {
                let cell = cell.map(|cell| cell + " ").unwrap_or_default();
                let column = match self.header.position(field) == Some(at) {
                    true => field,
                    false => self.header.record.cell(at),
                };
                let item = name.unwrap_or_default();
                let reason = format!("{column} {cell}{rule}");
                self.skipped.push(SkippedRow { number: row.number(), item, reason });
                return None;
            }
            let mut message = format!("{} {rule}", cell.as_deref().unwrap_or("the cell"));
            if field == "total" && cell.is_none() && !self.options.has_columns() {
                message += ". Fill it in, or delete the column to change only rules";
            }
            let error = SheetError::in_cell(row.number(), at, Some(field), message);
            errors.push(SheetError { is_skippable: true, ..error });
            // A shop repeats a name in rows without a quantity, or leaves it out.
            if field == "item" || self.options.has_columns() {
                return None;
            }
        }
        let item = name.map_err(|error| errors.push(error)).ok();
        let quantity = quantity.ok().flatten();
        if self.kind == SheetKind::Delivery {
            let rule = quantity.and_then(delivery::broken_rule);
            errors.extend(rule.map(|rule| row.error("quantity", rule)));
        }
        let quantity = quantity.map(|units| self.review(row, item.as_deref().unwrap_or(""), units));
        match item.as_ref().map(|item| self.claim(item, quantity, row)) {
            Some(Ok(false)) => return None,
            Some(Err(error)) => errors.push(error),
            Some(Ok(true)) | None => {}
        }
        self.entries += 1;
        Some(StockEntry { item: item.unwrap_or_default(), quantity })
    }

    fn quantity(&self, row: &TableRow<'_>) -> Result<Option<i64>, QuantityGap> {
        let Some(columns) = &self.columns else { return Ok(None) };
        let at = columns.source(&row.record);
        if row.record.cell(at).contains(char::is_numeric) {
            self.placeholders.check(&row.record).map_err(|rule| (at, rule))?;
        }
        let units = columns.read(self.header, &row.record, at)?;
        // With `--repeated`, to skip a negative row would raise the quantity of its name.
        let MappingArgs { negative_as_zero, repeated, .. } = self.options;
        if units >= 0 || self.kind == SheetKind::Count || *negative_as_zero || repeated.is_some() {
            return Ok(Some(units));
        }
        let less = if columns.subtracted.is_empty() { "" } else { "less the subtracted units " };
        let rule = "is negative, but a total is a whole number from 0. Add --negative-as-zero to \
                    import it with nothing on sale";
        Err((at, format!("{less}{rule}")))
    }

    /// Records what is remarkable about a row's quantity, and returns the units to import.
    fn review(&mut self, row: &TableRow<'_>, item: &str, units: i64) -> i64 {
        let allowance = self.header.position("allowance");
        let allowance = allowance.and_then(|at| self.header.units(&row.record, at).ok());
        for units in allowance.into_iter().chain([units]).filter(|it| is_like_barcode(*it)) {
            self.remarks.add(Remark::Barcode, row.number(), item, units);
        }
        if self.states.as_ref().is_some_and(|it| it.disagree(self.header, &row.record)) {
            self.remarks.add(Remark::Unbalanced, row.number(), item, units);
        }
        let number = row.number();
        let has_known_status = self.off_sale.has(&row.record);
        let meets_condition = self.meets_condition(&row.record);
        if has_known_status || meets_condition {
            let is_zero = meets_condition || self.options.off_sale_as_zero;
            self.has_known_status |= has_known_status;
            self.off_sale_rows.push(OffSaleRow { number, item: item.to_owned(), units, is_zero });
            return if is_zero { units.min(0) } else { units };
        }
        if units > 0 && self.off_sale.is_unpublished(&row.record) {
            self.remarks.add(Remark::Unpublished, number, item, units);
        } else if units > 0 {
            self.statuses.record(&row.record, &self.families);
        }
        self.counted_rows.push(CountedRow { number, item: item.to_owned(), units });
        units
    }

    fn meets_condition(&self, row: &CsvRecord<'_>) -> bool {
        conditions::is_met(self.header, &self.families, row)
    }

    fn remark_on_parents(&mut self) {
        for parent in parents::find(self.header, &self.families, &self.counted_rows) {
            self.remarks.add(Remark::Parent, parent.number, &parent.item, parent.units);
        }
    }

    /// Adds the notes on the whole file, and returns the skipped rows.
    fn finish(self, notes: &mut Notes) -> Vec<SkippedRow> {
        let header = self.header;
        notes.extend(self.notes_on_idle_flags());
        notes.extend(conditions::notes_on_idle(header, self.columns.is_some()));
        notes.extend([self.apostrophe, self.empty_part].into_iter().flatten());
        notes.extend(header.notes_on_thousands());
        let unread = self.columns.iter().flat_map(|columns| columns.notes_on_unread(header));
        notes.extend(unread.map(|text| FindingKind::Columns.note(text)));
        notes.extend(self.remarks.into_notes());
        notes.extend(self.statuses.notes(header));
        self.skipped
    }

    fn remark_on_off_sale(&mut self) {
        for OffSaleRow { number, item, units, is_zero } in &self.off_sale_rows {
            let remark = if *is_zero { Remark::OffSaleAsZero } else { Remark::OffSale };
            let key = RowKey { item: item.clone(), destination: Vec::new() };
            if self.seen.get(&key).is_some_and(|first| first.is_on_sale) {
                self.remarks.add(Remark::OffSaleLeftOut, *number, item, *units);
            } else if *units > 0 {
                self.remarks.add(remark, *number, item, *units);
            }
        }
    }

    /// Returns a note for each flag that has found nothing to act on.
    fn notes_on_idle_flags(&self) -> Vec<String> {
        let EntryReader { header, options, remarks, .. } = self;
        let mut idle = Vec::new();
        if options.off_sale_as_zero && !self.has_known_status {
            let why = match self.off_sale.is_known() {
                true => "no row is marked as off sale",
                false => {
                    "the file has no status column of a known shop, so drafts and disabled \
                     products keep their units. Name their status with --zero-if HEADER=VALUE"
                }
            };
            idle.push(("off-sale-as-zero", why));
        }
        if options.negative_as_zero && self.kind == SheetKind::Count {
            idle.push(("negative-as-zero", "a count keeps a negative quantity"));
        } else if options.negative_as_zero && !remarks.has(Remark::NegativeAsZero) {
            idle.push(("negative-as-zero", "no total is negative"));
        }
        // A delivery note joins its rows without the flag.
        if options.repeated.is_some() && !self.has_repeats && self.kind != SheetKind::Delivery {
            idle.push(("repeated", "no name has several rows"));
        }
        if options.skip_invalid && self.skipped.is_empty() {
            idle.push(("skip-invalid", "every row is read"));
        }
        let has_doubt = |at| header.rows().any(|row| DecimalMark::in_doubt(row.cell(at)).is_some());
        let mut numeric = header.columns.iter().filter(|(_, field)| *field != "item");
        if options.decimal_mark.is_some() && !numeric.any(|(at, _)| has_doubt(*at)) {
            idle.push(("decimal-mark", "no number is ambiguous"));
        }
        let empty = header.columns.iter().filter(|&&(at, field)| {
            [PREFERRED, SUBTRACTED].contains(&field)
                && !header.rows().any(|row| row.cell(at).contains(char::is_numeric))
        });
        let note = |flag: &str, why: &str| format!("--{flag} has no effect: {why}");
        let empty = empty.map(|&(at, flag)| {
            note(flag, &format!("the column {} has no number", excerpt(header.record.cell(at))))
        });
        empty.chain(idle.into_iter().map(|(flag, why)| note(flag, why))).collect()
    }

    /// Joins the columns of `item` and the suffix.
    fn name(&mut self, row: &TableRow<'_>) -> Result<String, SheetError> {
        let number = row.number();
        let mut parts = Vec::new();
        for &(at, _) in self.header.columns.iter().filter(|(_, field)| *field == "item") {
            let cell = row.record.cell(at);
            let place = || format!("row {number}, column {}", letters(at));
            let part = match cell.strip_prefix('\'') {
                None if cell.is_empty() && !parts.is_empty() => {
                    self.empty_part.get_or_insert_with(|| {
                        format!("{}: names leave out an empty cell such as this one", place())
                    });
                    continue;
                }
                // Shopify protects the zeros of an SKU with a spreadsheet's mark for text.
                Some(rest) if self.options.has_columns() && rest.starts_with(char::is_numeric) => {
                    self.apostrophe.get_or_insert_with(|| {
                        let place = place();
                        let cell = excerpt(cell);
                        format!("{place}: names lose an apostrophe before a digit, as in {cell}")
                    });
                    NameRule::Unicode.read(rest.into()).map(String::from)
                }
                Some(_) | None if parts.is_empty() => cells::item(cell),
                Some(_) | None => cells::name(cell, NameRule::Unicode),
            };
            parts.push(part.map_err(|rule| {
                let subject = if cell.is_empty() { "the cell".to_owned() } else { excerpt(cell) };
                SheetError::in_cell(number, at, Some("item"), format!("{subject} {rule}"))
            })?);
        }
        let name = parts.join("/") + self.options.item_suffix.as_deref().unwrap_or_default();
        let stored = NameRule::Unicode.read(name.as_str().into()).map(String::from);
        stored.map_err(|rule| name_error(row, &name, rule))
    }

    /// Returns whether a row is the first with its name. A later row is refused or joined.
    fn claim(
        &mut self,
        item: &str,
        units: Option<i64>,
        row: &TableRow<'_>,
    ) -> Result<bool, SheetError> {
        let number = row.number();
        let index = self.entries;
        let repeated = self.options.repeated;
        let merged = ["item", self.kind.quantity(), PREFERRED, SUBTRACTED];
        let columns = self.header.columns.iter();
        let others = columns.filter(|(_, field)| repeated.is_some() && !merged.contains(field));
        let others = Vec::from_iter(others.map(|(at, _)| row.record.cell(*at).to_owned()));
        let destination =
            if self.kind == SheetKind::Delivery { others.clone() } else { Vec::new() };
        let key = RowKey { item: item.to_owned(), destination };
        let is_on_sale = !self.off_sale.has(&row.record) && !self.meets_condition(&row.record);
        let Some(first) = self.seen.get_mut(&key) else {
            self.seen.insert(key, FirstRow { number, index, units, is_on_sale, others });
            return Ok(true);
        };
        self.has_repeats = true;
        let refuse = |why: &str| {
            Err(name_error(row, item, &format!("is already in row {}{why}", first.number)))
        };
        let joined = match (repeated, first.units.zip(units)) {
            (Some(_), _) if first.others != others => {
                return refuse(", and --repeated joins only rows whose other values are equal");
            }
            (Some(_), Some((_, own))) if is_on_sale && !first.is_on_sale => own,
            (Some(_), Some(_)) if first.is_on_sale && !is_on_sale => return Ok(false),
            (Some(RepeatedNames::Lowest), Some((one, other))) => one.min(other),
            (Some(RepeatedNames::Sum), Some((one, other))) => one.saturating_add(other),
            (Some(_), None) => return Ok(false),
            (None, None) => return refuse(""),
            (None, Some(_)) => {
                return refuse(
                    ". If the rows are locations or variants, join that column to the name with \
                     another --column item=HEADER. If they are one item, add --repeated lowest, \
                     or --repeated sum if each row has its own units",
                );
            }
        };
        if joined.unsigned_abs() > UNITS_MAX {
            return refuse(&format!(", and the rows have more than {UNITS_MAX} units"));
        }
        first.units = Some(joined);
        first.is_on_sale |= is_on_sale;
        self.remarks.add(Remark::Repeated, number, item, joined);
        Ok(false)
    }
}

/// Describes a mistake in a whole name, which may span several cells.
fn name_error(row: &TableRow<'_>, name: &str, rule: &str) -> SheetError {
    SheetError { message: format!("{} {rule}", excerpt(name)), ..row.error("item", rule) }
}
