//! Recognises a barcode that was scanned or pasted where a number of units belongs.

use super::sheet::print_note;
use crate::output::Console;

/// The smallest barcode: an EAN-8 or UPC-E that has lost its leading zero.
const BARCODE_MIN: u64 = 1_000_000;
/// A large quantity that is meant is round, like 2,500,000: it has this many digits before its
/// zeros at most.
const ROUND_DIGITS_MAX: usize = 3;

pub(super) fn is_like_barcode(units: i64) -> bool {
    let units = units.unsigned_abs();
    units >= BARCODE_MIN && units.to_string().trim_end_matches('0').len() > ROUND_DIGITS_MAX
}

/// Prints a note if the value of a flag looks like a barcode.
pub(super) fn note_barcode(flag: &str, units: Option<i64>, console: Console) {
    if let Some(units) = units.filter(|units| is_like_barcode(*units)) {
        let note = format!(
            "{flag} {units} looks like a barcode, but is read as a number of units. If it is \
             wrong, correct it at once with `holdfast item adjust`"
        );
        print_note(&note, console);
    }
}
