//! The columns `region` and `protect` of a delivery note, which count only with `--regions`.

use super::cells::{self, excerpt};
use super::header::SheetHeader;
use super::table::TableRow;
use super::{SheetError, is_named, shell_word};
use crate::output::format::listed;

/// The fields that `--regions` adds.
pub(super) const FIELDS: [&str; 2] = ["region", "protect"];

const REGION_HEADERS: &[&str] = &[
    "region",
    "regions",
    "region code",
    "region name",
    "sales region",
    "market",
    "markt",
    "gebiet",
    "région",
    "región",
    "regione",
    "regio",
];
const PROTECT_HEADERS: &[&str] =
    &["protect", "protected", "protection", "schutz", "schützen", "geschützt", "protégé"];

/// Returns the position and header of each unread column that has a usual header of `field`.
fn candidates(header: &SheetHeader<'_>, field: &str) -> Vec<(usize, String)> {
    let names = if field == "region" { REGION_HEADERS } else { PROTECT_HEADERS };
    let is_usual = |cell: &str| names.iter().any(|it| is_named(&cell.replace(['.', '?'], ""), it));
    let usual = header.unread().filter(|(_, cell)| is_usual(cell));
    usual.map(|(at, _)| (at, header.record.cell(at).to_owned())).collect()
}

/// Finds the columns that no `--column` has named.
///
/// # Errors
///
/// The note has no column for the region, or several for one field.
pub(super) fn bind(header: &mut SheetHeader<'_>) -> Result<(), SheetError> {
    let row = Some(header.record.number);
    for field in FIELDS {
        if header.position(field).is_some() {
            continue;
        }
        match &candidates(header, field)[..] {
            [] => {}
            [(at, _)] => header.columns.push((*at, field)),
            several => {
                let flag =
                    |(_, it): &(usize, String)| format!("--column {field}={}", shell_word(it));
                let flags = listed(several.iter().map(flag));
                let message = format!("several columns may be `{field}`. Add one of {flags}");
                return Err(SheetError::new(row, message));
            }
        }
    }
    if header.position("region").is_none() {
        let message = "--regions needs a column `region`. For another name, add --column \
                       region=HEADER";
        return Err(SheetError::new(row, message));
    }
    Ok(())
}

/// Returns a note if the file fills a column that only `--regions` reads.
pub(super) fn note_on_ignored(header: &SheetHeader<'_>) -> Option<String> {
    let mut columns = FIELDS.map(|field| candidates(header, field)).concat();
    columns.retain(|(at, _)| header.rows().any(|row| !row.cell(*at).is_empty()));
    if columns.is_empty() {
        return None;
    }
    Some(format!(
        "without --regions, the command ignores {}: no region's quota or floor rises, and any \
         region can buy the units. To read them, add --regions",
        listed(columns.iter().map(|(_, name)| excerpt(name)))
    ))
}

/// Returns a row's region as the file spells it.
pub(super) fn region_of(row: &TableRow<'_>) -> Option<String> {
    row.text("region").filter(|cell| !cell.is_empty()).map(str::to_owned)
}

/// Returns whether a row protects its units. People also tick a cell, or leave it empty.
pub(super) fn is_protected(row: &TableRow<'_>) -> Result<bool, SheetError> {
    let cell = row.cell("protect").unwrap_or_default().to_lowercase();
    let is_protected = match cell.as_str() {
        "" | "-" | "nein" | "non" | "nee" => false,
        "x" | "✓" | "✔" | "ja" | "j" | "oui" | "sí" | "sì" | "si" => true,
        other => cells::flag(other).map_err(|rule| row.error("protect", rule))?,
    };
    if is_protected && region_of(row).is_none() {
        return Err(row.error("region", "is empty, but `protect` needs a region"));
    }
    Ok(is_protected)
}
