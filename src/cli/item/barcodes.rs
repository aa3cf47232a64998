//! Recognises a barcode that was scanned or pasted where a number of units belongs.

use super::findings::{AcceptedFindings, FindingKind};
use crate::CliError;

/// The smallest barcode: an EAN-8 or UPC-E that has lost its leading zero.
const BARCODE_MIN: u64 = 1_000_000;
/// A large quantity that is meant is round, like 2,500,000: it has this many digits before its
/// zeros at most.
const ROUND_DIGITS_MAX: usize = 3;

pub(super) fn is_like_barcode(units: i64) -> bool {
    let units = units.unsigned_abs();
    units >= BARCODE_MIN && units.to_string().trim_end_matches('0').len() > ROUND_DIGITS_MAX
}

/// Refuses the value of a flag if it looks like a barcode, unless that is accepted.
pub(super) fn refuse_barcode(
    flag: &str,
    units: Option<i64>,
    accepted: &AcceptedFindings,
) -> Result<(), CliError> {
    let Some(units) = units.filter(|units| is_like_barcode(*units)) else { return Ok(()) };
    let text = format!("{flag} {units} looks like a barcode, and not like a number of units");
    accepted.require(Some(FindingKind::Barcodes.note(text)))
}
