//! Parsers for flag values that several commands share.

use crate::ledger::QUANTITY_MAX;

/// Parses a quantity: 1 to 2^53 − 1.
pub(super) fn quantity(text: &str) -> Result<u64, String> {
    units_from(1, text)
}

/// Parses a total: 0 to 2^53 − 1.
pub(super) fn total_units(text: &str) -> Result<u64, String> {
    units_from(0, text)
}

fn units_from(least: u64, text: &str) -> Result<u64, String> {
    let units = text.parse().ok().filter(|units| (least..=QUANTITY_MAX).contains(units));
    units.ok_or_else(|| format!("must be a whole number from {least} to {QUANTITY_MAX}"))
}

/// Parses a lifetime in ms. The server checks its bounds.
pub(super) fn whole_ms(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "must be whole milliseconds, like 5000".to_owned())
}

/// Parses `name=value`.
pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        Some(_) | None => Err("must look like name=value".to_owned()),
    }
}
