//! Notes the rows whose key or buyer seems changed by a spreadsheet.
//!
//! A lost sale is recorded as its row spells it, so a callback in the true spelling would buy
//! again. No record has that spelling. These signs only warn, because the row may be right:
//!
//! | the row's key or buyer | example |
//! |---|---|
//! | shows the damage itself | `ZoÃ«`, `1,042` |
//! | has only zeros after 15 digits, as all long numbers of its column | `1234567890123450` |
//! | is a number, and shorter than a stored one with leading zeros | `1042` beside `001041` |
//! | differs from that of the hold that the row looks like (`lookalikes.rs`) | |

use std::cell::Cell;

use super::spelling::{is_damaged, is_digits, is_whole_date, rounded};
use super::{PaidSale, SalesMatch};
use crate::holds::record::HoldRecord;

/// The widths of a tenant's longest key and buyer that are numbers with leading zeros.
#[derive(Default)]
pub(super) struct PaddedWidths {
    key: Cell<usize>,
    buyer: Cell<usize>,
}

impl PaddedWidths {
    pub(super) fn note(&self, record: &HoldRecord<'_>) {
        note_width(&self.key, record.key);
        note_width(&self.buyer, record.buyer.unwrap_or_default());
    }
}

fn note_width(widest: &Cell<usize>, text: &str) {
    if text.starts_with('0') && is_digits(text) {
        widest.set(widest.get().max(text.len()));
    }
}

impl SalesMatch<'_> {
    /// Looks for the signs in the rows whose keys the ledgers lack.
    pub(super) fn note_misspelt<'s>(&mut self, unknown: impl Iterator<Item = &'s PaidSale>) {
        let keys_keep_digits = self.by_row.values().any(|sale| has_all_digits(&sale.scope.key));
        let buyers_keep_digits = self.by_row.values().any(|sale| has_all_digits(buyer_of(sale)));
        for sale in unknown {
            let padded = self.padded.get(&sale.scope.name.tenant);
            let key_width = padded.map_or(0, |widths| widths.key.get());
            let buyer_width = padded.map_or(0, |widths| widths.buyer.get());
            if seems_changed(&sale.scope.key, keys_keep_digits, key_width)
                || seems_changed(buyer_of(sale), buyers_keep_digits, buyer_width)
                || is_whole_date(&sale.scope.key)
            {
                self.misspelt.insert(sale.row);
            }
        }
    }
}

fn buyer_of(sale: &PaidSale) -> &str {
    sale.scope.buyer.as_deref().unwrap_or_default()
}

/// Returns whether a text is a long number that no spreadsheet has rounded. One such number shows
/// that the others in its column are intact too.
fn has_all_digits(text: &str) -> bool {
    rounded(text).is_some_and(|rounded| rounded != text)
}

/// Returns whether a key or a buyer has one of the first three signs in this module's table.
fn seems_changed(text: &str, column_keeps_digits: bool, padded_width: usize) -> bool {
    let may_be_rounded = !column_keeps_digits && rounded(text).is_some();
    let may_lack_zeros = text.len() < padded_width && is_digits(text) && !text.starts_with('0');
    is_damaged(text) || may_be_rounded || may_lack_zeros
}
