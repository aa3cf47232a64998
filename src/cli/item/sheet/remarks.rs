//! Collects the rows whose quantity deserves a second look, into one note for each cause.

use std::collections::BTreeMap;

use super::cells::excerpt;
use crate::item::findings::{FindingKind, Note};
use crate::output::format::{counted, listed};

pub(super) const NAMED_ROWS_MAX: usize = 20;

/// The causes, in the order of their notes. The gravest is last, nearest to the summary.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Remark {
    Repeated,
    NegativeAsZero,
    OffSaleLeftOut,
    OffSaleAsZero,
    Unpublished,
    OffSale,
    Parent,
    Unbalanced,
    Barcode,
}

impl Remark {
    /// Returns `None` for the effect of a flag that the user has given.
    fn finding(self) -> Option<FindingKind> {
        match self {
            Remark::Repeated
            | Remark::NegativeAsZero
            | Remark::OffSaleLeftOut
            | Remark::OffSaleAsZero => None,
            Remark::Unpublished | Remark::OffSale => Some(FindingKind::OffSale),
            Remark::Parent => Some(FindingKind::Parents),
            Remark::Unbalanced => Some(FindingKind::Figures),
            Remark::Barcode => Some(FindingKind::Barcodes),
        }
    }
}

/// For each cause: the number of rows, and a description of the first ones by their numbers.
#[derive(Default)]
pub(super) struct Remarks(BTreeMap<Remark, (usize, BTreeMap<usize, String>)>);

impl Remarks {
    pub(super) fn add(&mut self, remark: Remark, row: usize, item: &str, units: i64) {
        let (count, named) = self.0.entry(remark).or_default();
        if named.insert(row, format!("row {row} ({}: {units})", excerpt(item))).is_none() {
            *count += 1;
        }
        if named.len() > NAMED_ROWS_MAX {
            named.pop_last();
        }
    }

    pub(super) fn has(&self, remark: Remark) -> bool {
        self.0.contains_key(&remark)
    }

    pub(super) fn into_notes(self) -> impl Iterator<Item = Note> {
        self.0.into_iter().map(|(remark, (count, named))| {
            let (finding, advice) = match remark {
                Remark::Repeated => ("a repeated name is joined to its first row", ""),
                Remark::NegativeAsZero => (
                    "a negative total is read as 0",
                    ". The shop still owes these units: take them off the next delivery, or \
                     import the file again with --count --nothing-moved, which records the debt",
                ),
                Remark::OffSaleAsZero => ("a product that the shop does not sell gets 0 units", ""),
                Remark::OffSale => (
                    "a product that the shop does not sell goes on sale",
                    ". --off-sale-as-zero gives such products 0 units",
                ),
                Remark::OffSaleLeftOut => (
                    "a product that the shop does not sell is left out",
                    ". Another row with its name is on sale, and gives the quantity",
                ),
                Remark::Unpublished => (
                    "a product that the online store does not show goes on sale",
                    ". If no other channel sells it, set its status to draft and add \
                     --off-sale-as-zero",
                ),
                Remark::Parent => (
                    "a product seems to count beside its variants",
                    ". If their rows have the same units, those go on sale twice: delete the \
                     product's row, or set its quantity to 0",
                ),
                Remark::Unbalanced => (
                    "the available, committed and unavailable units do not add up to those on hand",
                    ". The quantity shown is read. If you typed another, correct the row",
                ),
                Remark::Barcode => ("a quantity looks like a barcode", ""),
            };
            let more = match count - named.len() {
                0 => String::new(),
                rest => format!(" and {}", counted(rest, "more row")),
            };
            let text = format!("{finding} in {}{more}{advice}", listed(named.values()));
            Note { kind: remark.finding(), text }
        })
    }
}
