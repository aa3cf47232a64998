//! Compares a shop's paid sales with the ledgers, for a restore and for a running cluster alike.
//!
//! | term | meaning |
//! |---|---|
//! | row | a [`PaidSale`]: the paid units of one item. It *stands for* the holds with those units |
//! | purchase | the rows of one tenant, buyer and key: a single hold, a cart or an order |
//! | listed | not recorded, and reported with a reason. The HTTP API says `doubtful` |
//! | member | a cart's own hold, or one of its lines. An order is a cart in the order book |
//! | anchor | the row by whose key a cart was found |
//! | substitute | a sale under a derived key, in place of a hold that can no longer be sold |
//! | predecessor | the hold that a row's edit or exchange has replaced |
//! | lookalike | a hold that has a row's key and buyer in another spelling |
//! | filed | moved from memory to history, where it still counts. A *forgotten* one is in neither |
//!
//! | the ledgers have, for a row's key | the row is |
//! |---|---|
//! | a sale | known, or listed if the row is refunded |
//! | a held hold | confirmed |
//! | nothing, or an expired or waiting hold | *lost*: its units are placed again |
//! | a released hold or a voided key | known if refunded, or else listed: no confirm has sold it |
//!
//! An absent key proves nothing. A lost row is listed if it has a lookalike, or if its sale may be
//! forgotten (`filed.rs`). `book.rs` has the rules for orders.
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
pub use self::calls::{CheckedRow, RowWarning, SaleCall, SalesCheck};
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
    Shards, cart_id, hold_by_id, hold_of, includes_of, receipt, seats_of, unit_ids,
};
pub use self::spelling::{is_digits, is_scientific, key_family, loose};
pub use self::successors::{PredecessorName, SalePredecessor};
use crate::collect::CollectTree;
use crate::{HoldId, HoldView, ItemName, KeyScope, Place};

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
    /// The key of the substitute, if the units are a line that has no row.
    pub key: Option<String>,
    /// The members that the new sale replaces.
    pub replaces: Vec<LineAddress>,
    /// Whether the units become a line of a new order, instead of a sale of their own.
    pub joins_order: bool,
    /// Whether the key is absent, so that nothing proves the units to be unsold.
    is_unknown: bool,
}

impl LostSale {
    fn new(sale: PaidSale, joins_order: bool) -> LostSale {
        LostSale { sale, key: None, replaces: Vec::new(), joins_order, is_unknown: false }
    }

    /// Returns the placement that sells the units by themselves.
    pub fn placement(&self, ledgers: Shards<'_>) -> Result<Place, String> {
        let mut place = self.sale.placement(ledgers)?;
        // A sold cart may have lost a line on the cart's own item. The row's key is then taken.
        let sold = hold_of(ledgers, &self.sale.scope).filter(shards::is_sold);
        if let Some(key) = self.key.clone().or_else(|| sold.map(|_| self.sale.substitute_key())) {
            place.reference = Some(std::mem::replace(&mut place.key, key));
        }
        Ok(place)
    }
}

/// How a row is recorded. If several apply, the last variant wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowResult {
    Known,
    Confirmed,
    Placed,
    Ended,
}

/// The comparison of some rows with the ledgers. Each `usize` is the number of a row.
#[derive(Default)]
pub struct SalesMatch<'a> {
    pub by_row: BTreeMap<usize, &'a PaidSale>,
    pub results: BTreeMap<usize, RowResult>,
    /// The first reason to list each row. Overrides `results`.
    pub listed: BTreeMap<usize, String>,
    pub lookalikes: BTreeMap<usize, HoldView>,
    /// The rows that get [`RowWarning::Undated`].
    pub undated: BTreeSet<usize>,
    /// The rows that get [`RowWarning::Misspelt`], listed or not.
    pub misspelt: BTreeSet<usize>,
    /// The rows of lost bundles that get their present parts, because no row names the real ones.
    pub assumed_parts: BTreeSet<usize>,
    /// The holds to confirm.
    pub held: Vec<PaidHold>,
    /// The holds of each row, which share its shipped units in this order.
    pub holds: BTreeMap<usize, Vec<HoldId>>,
    /// The anchor of each paid cart, by the cart's id.
    pub anchors: BTreeMap<String, &'a PaidSale>,
    /// The items that each row needs, so that they can stay off sale if it is listed.
    pub needed_items: BTreeMap<usize, Vec<ItemName>>,
    /// The members that another sale has replaced.
    pub repaired: BTreeSet<LineAddress>,
    lost: Vec<LostSale>,
    refunded: BTreeMap<KeyScope, BTreeSet<usize>>,
    /// The holds that count as sold, whether or not the caller has confirmed them yet.
    confirmed: BTreeSet<HoldId>,
    /// The holds that rows stand for.
    claimed: BTreeSet<HoldId>,
    /// The carts and orders that have a row.
    paid_carts: BTreeSet<HoldId>,
    /// The orders with a lost renewal (`renewal.rs`).
    renewed: BTreeSet<HoldId>,
    /// The sold cart of each row whose line is forgotten.
    outlived: BTreeMap<usize, HoldId>,
    sought: SoughtRows<'a>,
    /// By tenant.
    padded: BTreeMap<String, PaddedWidths>,
}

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

    pub fn list(&mut self, sale: &PaidSale, why: String) {
        self.listed.entry(sale.row).or_insert(why);
        self.needed_items.entry(sale.row).or_default().push(sale.scope.name.clone());
    }

    /// Lists the lost rows that are unsafe to record, and groups the rest into placements.
    pub fn conclude(&mut self, ledgers: Shards<'_>) -> Vec<Vec<LostSale>> {
        let mut lost = std::mem::take(&mut self.lost);
        lost.retain(|LostSale { sale, .. }| {
            let Some(why) = ledgers.missing_volume(sale) else { return true };
            self.list(sale, why);
            false
        });
        lost.sort_by_key(|lost| lost.sale.row);
        let rows = || lost.iter().filter(|lost| lost.key.is_none());
        self.list_duplicates(ledgers, rows().map(|lost| &lost.sale).collect());
        rows().for_each(|lost| self.check_lost(ledgers, lost));
        self.note_misspelt(rows().filter(|lost| lost.is_unknown).map(|lost| &lost.sale));
        let listed = self.listed.keys().map(|row| self.by_row[row]).filter(|it| !it.is_change());
        let listed: BTreeMap<_, _> = listed.map(|it| (it.purchase(), it.row)).collect_tree();
        let (mut placements, mut orders) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for lost in lost {
            let PaidSale { row, ref scope, is_refunded, .. } = lost.sale;
            if lost.key.is_none() && self.listed.contains_key(&row) {
                continue;
            }
            let is_all_or_nothing = lost.joins_order || is_refunded;
            if is_all_or_nothing && let Some(row) = listed.get(&lost.sale.purchase()) {
                self.list(&lost.sale, format!("row {row} of its order is not recorded"));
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

    /// Lists the lost rows of each purchase that resembles a known one, and repeated rows.
    fn list_duplicates(&mut self, ledgers: Shards<'_>, lost: Vec<&PaidSale>) {
        if lost.is_empty() {
            return;
        }
        let filed = self.search_fetched(ledgers);
        let numbers = lost.iter().map(|sale| sale.row).collect_tree();
        for rows in purchases(lost) {
            let lookalike = rows.iter().find(|it| self.lookalikes.contains_key(&it.row));
            let why = lookalike.map(|it| self.listed[&it.row].clone());
            let other_key = || sold_under_other_key(ledgers, &rows, &self.paid_carts, &filed);
            let Some(why) = why.or_else(other_key) else { continue };
            rows.iter().for_each(|sale| self.list(sale, why.clone()));
        }
        let paid = self.by_row.values().copied().filter(|it| it.kind == RowKind::Paid);
        for (row, other) in repetitions(ledgers, paid.collect(), &numbers) {
            let why = format!(
                "it repeats row {other} in another spelling. Delete it, or give a further sale \
                 another key"
            );
            self.list(self.by_row[&row], why);
        }
    }

    /// Lists a lost row that cannot be placed, or whose sale may be forgotten.
    fn check_lost(&mut self, ledgers: Shards<'_>, lost: &LostSale) {
        let (sale, name) = (&lost.sale, lost.sale.scope.name.borrowed());
        let needs_item = !(sale.is_refunded && lost.joins_order);
        if needs_item && !ledgers.has_item(&sale.scope.name) {
            self.list(sale, UNKNOWN_ITEM.to_owned());
        } else if sale.scope.buyer.is_none() && !includes_of(ledgers, &sale.scope.name).is_empty() {
            self.list(sale, "its item is a bundle, so it needs the placement's buyer".to_owned());
        } else if lost.is_unknown {
            let is_undated = sale.paid_at.is_none() && !sale.is_refunded;
            if let Some(why) = ledgers.why_too_old(sale) {
                self.list(sale, why.to_owned());
            } else if is_undated && ledgers.any(|it| it.has_forgotten_sales(name)) {
                self.undated.insert(sale.row);
            }
        }
    }
}
