//! The result of each row, and the items that stay off sale for the rows that are not recorded.

use holdfast_ledger::shop::paid::Shards::WithFiled;
use holdfast_ledger::shop::paid::{PaidSale, RowResult, hold_of, members_of};
use holdfast_ledger::{ItemName, Ledger};
use serde::Serialize;

use super::{SalesWork, item_and_parts};
use crate::offline::recover::ItemWarning;

/// The number of sales with each result.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct SalesReport {
    /// Sales that the ledger already had.
    pub known: usize,
    /// Sales whose holds were held.
    pub confirmed: usize,
    /// Sales whose units had to be taken again.
    pub placed: usize,
    /// Refunded sales whose keys had to be ended.
    pub ended: usize,
    /// Sales whose shipments had to be repeated.
    pub shipped: usize,
    /// The unpaid holds and carts that were released to free those units.
    pub released: Vec<String>,
    #[serde(flatten, serialize_with = "without_empty_lists")]
    pub warned: WarnedRows,
    /// The sales that are not recorded, by row.
    pub unfit: Vec<UnfitSale>,
}

/// The rows that the operator must check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct WarnedRows {
    /// Their `returns` took nothing back, because no hold has the id in `replaces`.
    pub unknown_predecessors: Vec<usize>,
    /// They have no time, and were recorded although their items have forgotten sales.
    pub undated: Vec<usize>,
    /// A spreadsheet seems to have changed their key or buyer.
    pub misspelt: Vec<usize>,
    /// Their bundles were recorded with the present parts, because no row shows the real ones.
    pub assumed_parts: Vec<usize>,
    /// They name no region, and were booked to the default one of an item that has several.
    pub without_region: Vec<usize>,
}

fn without_empty_lists<S: serde::Serializer>(rows: &WarnedRows, out: S) -> Result<S::Ok, S::Error> {
    let lists = serde_json::json!(rows);
    let empty = serde_json::json!([]);
    out.collect_map(lists.as_object().into_iter().flatten().filter(|it| *it.1 != empty))
}

/// A listed row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct UnfitSale {
    pub row: usize,
    pub tenant: String,
    pub item: String,
    pub key: String,
    pub why: String,
}

impl UnfitSale {
    pub fn new(sale: &PaidSale, why: String) -> UnfitSale {
        let ItemName { tenant, item } = sale.scope.name.clone();
        UnfitSale { row: sale.row, tenant, item, key: sale.scope.key.clone(), why }
    }
}

impl SalesWork<'_> {
    /// Keeps every item that a listed row may need off sale.
    pub(super) fn withhold(&mut self, ledgers: &[Ledger]) {
        let ledgers = WithFiled(ledgers, self.filed);
        for row in self.found.listed.keys() {
            let scope = &self.found.by_row[row].scope;
            let mut names = self.found.needed_items[row].clone();
            names.extend(self.spellings.meant_by(&scope.name).into_iter().cloned());
            let own = [hold_of(ledgers, scope), hold_of(ledgers, &scope.in_book())];
            for hold in own.iter().flatten().chain(self.found.lookalikes.get(row)) {
                names.extend(members_of(ledgers, hold).into_iter().filter_map(|it| it.name));
            }
            names.retain(|name| name.stock_item().is_some());
            for name in names.iter().flat_map(|name| item_and_parts(ledgers, name)) {
                self.withheld.entry(name).or_default().insert(*row);
            }
        }
    }

    /// Returns the report, and a warning for each item that must stay off sale.
    pub(in super::super) fn into_report(self) -> (SalesReport, Vec<ItemWarning>) {
        let SalesWork { mut found, mut report, withheld, restocked, .. } = self;
        found.assumed_parts.retain(|row| !found.listed.contains_key(row));
        report.warned.assumed_parts.extend(found.assumed_parts);
        report.warned.misspelt.extend(found.misspelt);
        for (row, why) in found.listed {
            found.results.remove(&row);
            report.unfit.push(UnfitSale::new(found.by_row[&row], why));
        }
        for result in found.results.into_values() {
            match result {
                RowResult::Known => report.known += 1,
                RowResult::Confirmed => report.confirmed += 1,
                RowResult::Placed => report.placed += 1,
                RowResult::Ended => report.ended += 1,
            }
        }
        let mut warnings = Vec::new();
        for (name, rows) in withheld {
            let count = rows.len();
            let first = rows.first().copied().unwrap_or_default();
            let why = format!(
                "{count} of the paid sales that may need it could not be recorded, the first in \
                 row {first}. Read each row's reason first: a misspelt or repeated row may mean a \
                 sale that is recorded, and a lost return or change of an order may free the \
                 units. Record the others with `holdfast sales record`, or refund them"
            );
            warnings.push(ItemWarning::new(&name, 0, why));
        }
        for (name, row) in restocked {
            let why = format!(
                "a parcel came back in the exchange of row {row}, and was restocked because the \
                 row has no `returns_restock`. Fill in that column, or remove the units that were \
                 written off"
            );
            warnings.push(ItemWarning::new(&name, 0, why));
        }
        (report, warnings)
    }
}
