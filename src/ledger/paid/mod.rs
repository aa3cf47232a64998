//! Compares a shop's paid sales with the ledgers, for a restore and for a running cluster alike.
//!
//! | the ledgers have, for a row's key | the row is |
//! |---|---|
//! | a sale | known |
//! | nothing, or a held, expired or waiting hold | missing |
//! | a released hold or a voided key | doubtful: no later confirm can have succeeded |
//!
//! A refunded row is known if its key has ended, and doubtful if it is sold. The key may also lie
//! in the order book; `book.rs` has the rules of such rows.
//!
//! The law: an absent key proves nothing. A row is missing only if no record may mean it in another
//! spelling, and if its sale cannot have been forgotten.
//!
//! A filed record counts like one in memory. `filed.rs` has the rules for old rows.
//!
//! The matcher only reads. Its caller runs [`SalesMatch::screen`] and [`SalesMatch::compare`] for
//! each purchase, then the steps of [`SalesMatch::search`], and last [`SalesMatch::conclude`].

mod book;
mod calls;
mod comparison;
mod filed;
mod lookalikes;
mod misspelt;
mod orders;
mod renewal;
mod row;
mod scan;
mod screening;
mod sequence;
mod shards;
mod spelling;
mod successors;

use std::collections::{BTreeMap, BTreeSet};

pub use self::book::order_from;
use self::book::sold_under_other_key;
pub use self::calls::{CheckedRow, RowVerdict, RowWarning, SaleCall, SalesCheck};
use self::comparison::LineAddress;
pub use self::comparison::lacks_line;
pub use self::filed::WantedRows;
pub use self::lookalikes::LookalikeCursor;
use self::lookalikes::{SoughtRows, repetitions};
use self::misspelt::PaddedWidths;
pub use self::orders::{members_of, with_parts};
pub use self::row::{PaidSale, RowKind};
use self::screening::PaidHold;
pub use self::sequence::SeatQueue;
pub use self::shards::{
    Shards, hold_by_id, hold_of, includes_of, order_of, receipt, seats_of, unit_ids,
};
pub use self::spelling::{is_digits, is_scientific, key_family, loose};
pub use self::successors::{PredecessorName, SalePredecessor};
use super::{HoldId, HoldView, ItemName, KeyScope, Place};
use crate::collect::CollectTree;

/// The most rows that a running node checks in one call.
pub const CHECKED_ROWS_MAX: usize = 2_000;

/// The reason to list a row whose item does not exist.
pub const UNKNOWN_ITEM: &str = "there is no such item: it is misspelt, was deleted, or was \
    created later. After the reopening, its payment's callback would be refunded. Before that, \
    create a lost item with a total of 0, pause it, and run `holdfast sales record`. If it is a \
    bundle, keep its parts paused too";

/// Paid units that are still to be taken.
pub struct LostSale {
    pub sale: PaidSale,
    /// The key to place them with, if they are a line that has no row.
    pub key: Option<String>,
    /// The lines of carts that the new sale stands in for.
    pub replaces: Vec<LineAddress>,
    /// Whether the units become a line of a new order, instead of a sale of their own.
    pub joins_order: bool,
    /// Whether the ledgers have no record that shows the purchase as unsold.
    is_unknown: bool,
}

impl LostSale {
    /// Returns the placement that sells the units by themselves.
    pub fn placement(&self, ledgers: Shards<'_>) -> Result<Place, String> {
        let mut place = self.sale.placement(ledgers)?;
        // A sold cart has the key, and has lost a line on its own item.
        let is_taken =
            hold_of(ledgers, &self.sale.scope).is_some_and(|(_, it)| shards::is_sold(&it));
        if let Some(key) = self.key.clone().or_else(|| is_taken.then(|| self.sale.substitute_key()))
        {
            place.reference = Some(std::mem::replace(&mut place.key, key));
        }
        Ok(place)
    }
}

/// The way in which a row is recorded. A row with several has the last of these.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowResult {
    Known,
    Confirmed,
    Placed,
    Ended,
}

/// The first reason to list a row.
pub struct RowDoubt {
    pub why: String,
    /// The row's item, and those of the lines without a row that it stands for.
    pub items: Vec<ItemName>,
}

/// The comparison of some rows with the ledgers. Every number in it is that of a row.
#[derive(Default)]
pub struct SalesMatch<'a> {
    pub by_row: BTreeMap<usize, &'a PaidSale>,
    pub results: BTreeMap<usize, RowResult>,
    /// Overrides `results`.
    pub doubts: BTreeMap<usize, RowDoubt>,
    /// The hold or cart that a doubtful row may mean.
    pub lookalikes: BTreeMap<usize, HoldView>,
    /// The unknown rows without a time whose items have forgotten sales.
    pub undated: BTreeSet<usize>,
    /// The unknown rows whose key or buyer seems changed, listed or not.
    pub misspelt: BTreeSet<usize>,
    /// The lost bundles whose parts have no rows.
    pub assumed_parts: BTreeSet<usize>,
    /// The holds to confirm.
    pub held: Vec<PaidHold>,
    /// The holds of each row, which share its shipped units in this order.
    pub holds: BTreeMap<usize, Vec<HoldId>>,
    /// The row that leads to each paid cart, by the cart's id.
    pub anchors: BTreeMap<String, &'a PaidSale>,
    /// The parts with which each row's bundles were placed.
    pub placed_parts: BTreeMap<usize, Vec<ItemName>>,
    /// The lines of carts for which another sale stands in.
    pub repaired: BTreeSet<LineAddress>,
    lost: Vec<LostSale>,
    refunded: BTreeMap<KeyScope, BTreeSet<usize>>,
    /// The holds that count as sold, whether or not the caller has confirmed them yet.
    confirmed: BTreeSet<HoldId>,
    /// The holds that rows stand for.
    claimed: BTreeSet<HoldId>,
    /// The carts and orders that have a row.
    paid_carts: BTreeSet<HoldId>,
    /// The orders whose rows replace their lines.
    renewed: BTreeSet<HoldId>,
    /// The sold cart of each row whose line is forgotten.
    outlived: BTreeMap<usize, HoldId>,
    sought: SoughtRows<'a>,
    /// By tenant.
    padded: BTreeMap<String, PaddedWidths>,
}

/// Groups rows by tenant, buyer and key.
pub fn purchases<'a>(sales: impl IntoIterator<Item = &'a PaidSale>) -> Vec<Vec<&'a PaidSale>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for sale in sales {
        let KeyScope { name, buyer, key, .. } = &sale.scope;
        all.entry((&name.tenant, buyer, key)).or_default().push(sale);
    }
    all.into_values().collect()
}

impl<'a> SalesMatch<'a> {
    pub fn new(sales: &'a [PaidSale]) -> SalesMatch<'a> {
        let by_row = sales.iter().map(|sale| (sale.row, sale)).collect_tree();
        SalesMatch { by_row, ..SalesMatch::default() }
    }

    pub fn settle(&mut self, row: usize, result: RowResult) {
        let known = self.results.entry(row).or_insert(result);
        *known = result.max(*known);
    }

    /// Lists the row of a sale.
    pub fn doubt(&mut self, sale: &PaidSale, why: String) {
        let doubt = self.doubts.entry(sale.row).or_insert(RowDoubt { why, items: Vec::new() });
        doubt.items.push(sale.scope.name.clone());
    }

    /// Decides the lost rows, and returns the sales to place: each alone, or the lines of an order.
    pub fn conclude(&mut self, ledgers: Shards<'_>) -> Vec<Vec<LostSale>> {
        let mut lost = std::mem::take(&mut self.lost);
        lost.retain(|LostSale { sale, .. }| {
            let Some(why) = ledgers.missing_volume(sale) else { return true };
            self.doubt(sale, why);
            false
        });
        lost.sort_by_key(|lost| lost.sale.row);
        let rows = || lost.iter().filter(|lost| lost.key.is_none());
        self.doubt_duplicates(ledgers, rows().map(|lost| &lost.sale).collect());
        rows().for_each(|lost| self.doubt_absence(ledgers, lost));
        self.note_misspelt(rows().filter(|lost| lost.is_unknown).map(|lost| &lost.sale));
        let listed = self.doubts.keys().map(|row| self.by_row[row]).filter(|it| !it.is_change());
        let listed: BTreeMap<_, _> = listed.map(|it| (it.purchase(), it.row)).collect_tree();
        let (mut placements, mut orders) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for lost in lost {
            let PaidSale { row, ref scope, is_refunded, .. } = lost.sale;
            if lost.key.is_none() && self.doubts.contains_key(&row) {
                continue;
            }
            if let Some(row) =
                listed.get(&lost.sale.purchase()).filter(|_| lost.joins_order || is_refunded)
            {
                self.doubt(&lost.sale, format!("row {row} of its order is not recorded"));
            } else if is_refunded {
                // Without `as_order`, the key may as well be that of an order.
                let in_book = scope.buyer.is_some().then(|| scope.in_book());
                for scope in in_book.into_iter().chain((!lost.joins_order).then(|| scope.clone())) {
                    self.note_refund(ledgers, row, scope);
                }
            } else if lost.joins_order {
                orders.entry(lost.sale.purchase()).or_default().push(lost);
            } else {
                placements.push(vec![lost]);
            }
        }
        placements.extend(orders.into_values());
        placements.sort_by_cached_key(|all| {
            sequence::rank(&Vec::from_iter(all.iter().map(|it| self.by_row[&it.sale.row])))
        });
        placements
    }

    /// Doubts the lost rows of each purchase that resembles a known one, and repeated rows.
    fn doubt_duplicates(&mut self, ledgers: Shards<'_>, lost: Vec<&PaidSale>) {
        if lost.is_empty() {
            return;
        }
        let filed = self.search_fetched(ledgers);
        let numbers = lost.iter().map(|sale| sale.row).collect_tree();
        for rows in purchases(lost) {
            let why = if let Some(like) =
                rows.iter().find(|it| self.lookalikes.contains_key(&it.row))
            {
                self.doubts[&like.row].why.clone()
            } else if let Some(order) =
                sold_under_other_key(ledgers, &rows, &self.paid_carts, &filed)
            {
                format!(
                    "order {order} has its buyer, reference and units, but another key. Correct \
                     the key, or for a further sale, give that order its rows too"
                )
            } else {
                continue;
            };
            rows.iter().for_each(|sale| self.doubt(sale, why.clone()));
        }
        let paid = self.by_row.values().copied().filter(|it| it.kind == RowKind::Paid);
        for (row, other) in repetitions(ledgers, paid.collect(), &numbers) {
            let why = format!(
                "it repeats row {other} in another spelling. Delete it, or give a further sale \
                 another key"
            );
            self.doubt(self.by_row[&row], why);
        }
    }

    /// Doubts a lost row if the ledgers could not show its sale.
    fn doubt_absence(&mut self, ledgers: Shards<'_>, lost: &LostSale) {
        let (sale, name) = (&lost.sale, lost.sale.scope.name.borrowed());
        let needs_item = !(sale.is_refunded && lost.joins_order);
        if needs_item && !ledgers.has_item(&sale.scope.name) {
            self.doubt(sale, UNKNOWN_ITEM.to_owned());
        } else if sale.scope.buyer.is_none() && !includes_of(ledgers, &sale.scope.name).is_empty() {
            self.doubt(sale, "its item is a bundle, so it needs the placement's buyer".to_owned());
        } else if sale.paid_at.is_some() {
            if lost.is_unknown
                && let Some(why) = ledgers.doubt_of_age(sale)
            {
                self.doubt(sale, why.to_owned());
            }
        } else if lost.is_unknown
            && !sale.is_refunded
            && ledgers.any(|it| it.has_forgotten_sales(name))
        {
            self.undated.insert(sale.row);
        }
    }
}
