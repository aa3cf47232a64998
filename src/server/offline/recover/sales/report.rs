//! The result of each row, and the items that stay off sale for the rows that are not recorded.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::book::order_of;
use super::bundles::includes_of;
use super::orders::members_of;
use super::{PaidSale, SalesWork, hold_of};
use crate::server::ledger::{HoldView, ItemName, Ledger, OrderBook};
use crate::server::offline::recover::ItemWarning;

/// The number of sales with each result.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct SalesReport {
    /// Sales that the ledger already had.
    pub known: usize,
    /// Sales whose holds were held.
    pub confirmed: usize,
    /// Sales whose units had to be taken again.
    pub placed: usize,
    /// Sales whose shipments had to be repeated.
    pub shipped: usize,
    /// The unpaid holds and carts that were released to free those units.
    pub released: Vec<String>,
    /// The rows whose `returns` took nothing back, because no hold has the id in `replaces`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unknown_predecessors: Vec<usize>,
    /// The sales that are not recorded, by row.
    pub unfit: Vec<UnfitSale>,
}

/// A sale that cannot be recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct UnfitSale {
    /// The row's number in its file.
    pub row: usize,
    /// The tenant.
    pub tenant: String,
    /// The item.
    pub item: String,
    /// The placement's key.
    pub key: String,
    /// The cause.
    pub why: String,
}

impl UnfitSale {
    pub(crate) fn new(sale: &PaidSale, why: String) -> UnfitSale {
        let ItemName { tenant, item } = sale.scope.name.clone();
        UnfitSale { row: sale.row, tenant, item, key: sale.scope.key.clone(), why }
    }
}

/// The result of a recorded row. A row with several has the last of these.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RowResult {
    Known,
    Confirmed,
    Placed,
}

impl SalesWork<'_> {
    pub(super) fn settle(&mut self, sale: &PaidSale, outcome: RowResult) {
        let known = self.outcomes.entry(sale.row).or_insert(outcome);
        *known = outcome.max(*known);
    }

    /// Lists a sale, and keeps every item that it may need off sale.
    pub(super) fn refuse(&mut self, ledgers: &[Ledger], sale: &PaidSale, why: String) {
        let name = &sale.scope.name;
        self.report.unfit.push(UnfitSale::new(sale, why));
        let meant = self.spellings.meant_by(name).into_iter().cloned();
        self.withhold(ledgers, sale.row, meant.chain([name.clone()]).collect());
        let Some(whole) = self.by_row.get(&sale.row).copied() else { return };
        self.withhold(ledgers, sale.row, vec![whole.scope.name.clone()]);
        let holds = [hold_of(ledgers, &whole.scope), order_of(ledgers, &whole.scope)];
        for (_, hold) in holds.into_iter().flatten() {
            self.withhold_cart(ledgers, sale.row, &hold);
        }
        let parts = self.placed_parts.get(&sale.row).cloned();
        self.withhold(ledgers, sale.row, parts.unwrap_or_default());
    }

    /// Keeps the items of a hold and of its lines off sale.
    pub(super) fn withhold_cart(&mut self, ledgers: &[Ledger], row: usize, hold: &HoldView) {
        let names = members_of(ledgers, hold).into_iter().filter_map(|member| member.name);
        self.withhold(ledgers, row, names.collect());
    }

    fn withhold(&mut self, ledgers: &[Ledger], row: usize, names: Vec<ItemName>) {
        for name in names.into_iter().filter(|name| !OrderBook::is_named(&name.item)) {
            let parts = includes_of(ledgers, &name).iter();
            let parts = parts.map(|it| ItemName { item: it.item.clone(), ..name.clone() });
            for name in parts.chain([name.clone()]) {
                self.withheld.entry(name).or_default().insert(row);
            }
        }
    }

    /// Returns the report, and a warning for each item that an unrecorded sale needs.
    pub(in super::super) fn into_report(mut self) -> (SalesReport, Vec<ItemWarning>) {
        self.report.unfit.sort_by_key(|sale| sale.row);
        for sale in &self.report.unfit {
            self.outcomes.remove(&sale.row);
        }
        for outcome in self.outcomes.into_values() {
            match outcome {
                RowResult::Known => self.report.known += 1,
                RowResult::Confirmed => self.report.confirmed += 1,
                RowResult::Placed => self.report.placed += 1,
            }
        }
        (self.report, warnings(&self.withheld))
    }
}

fn warnings(withheld: &BTreeMap<ItemName, BTreeSet<usize>>) -> Vec<ItemWarning> {
    let warn = |(name, rows): (&ItemName, &BTreeSet<usize>)| {
        let (count, first) = (rows.len(), rows.first().copied().unwrap_or_default());
        let why = format!(
            "{count} of the paid sales that may need it could not be recorded, the first in row \
             {first}. Read each row's reason first: a misspelt or repeated row may mean a sale \
             that is recorded. Record the others with `holdfast sales record`, or refund them"
        );
        ItemWarning::new(name, 0, why)
    };
    withheld.iter().map(warn).collect()
}
