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
pub(super) struct PaddedWidths([Cell<usize>; 2]);

impl PaddedWidths {
    pub(super) fn note(&self, record: &HoldRecord<'_>) {
        for (width, text) in self.0.iter().zip([record.key, record.buyer.unwrap_or_default()]) {
            if text.starts_with('0') && is_digits(text) {
                width.set(width.get().max(text.len()));
            }
        }
    }
}

fn key_and_buyer(PaidSale { scope, .. }: &PaidSale) -> [&str; 2] {
    [&scope.key, scope.buyer.as_deref().unwrap_or_default()]
}

impl SalesMatch<'_> {
    /// Looks for the signs in the rows whose keys the ledgers lack.
    pub(super) fn note_misspelt<'s>(&mut self, unknown: impl Iterator<Item = &'s PaidSale>) {
        let keeps_digits = [0, 1].map(|column| {
            let mut texts = self.by_row.values().map(|sale| key_and_buyer(sale)[column]);
            texts.any(|text| rounded(text).is_some_and(|it| it != text))
        });
        for sale in unknown {
            let padded = self.padded.get(&sale.scope.name.tenant);
            let has_sign = |(column, text): (usize, &str)| {
                let width = padded.map_or(0, |widths| widths.0[column].get());
                is_damaged(text)
                    || (!keeps_digits[column] && rounded(text).is_some())
                    || (text.len() < width && is_digits(text) && !text.starts_with('0'))
            };
            if key_and_buyer(sale).into_iter().enumerate().any(has_sign)
                || is_whole_date(&sale.scope.key)
            {
                self.misspelt.insert(sale.row);
            }
        }
    }
}
