//! Compares a shop's paid sales with the ledgers, for a restore and for a running cluster alike.
//!
//! | term | meaning |
//! |---|---|
//! | row | a [`PaidSale`]: the paid units of one item. It *stands for* the holds with those units |
//! | purchase | the rows of one tenant, buyer and key: a single hold, a cart or an order |
//! | listed | not recorded, and reported with a reason. The HTTP API says `doubtful` |
//! | order book | the place where a tenant's orders keep their keys, apart from any item |
//! | member | a cart's own hold, or one of its lines. An order is a cart in the order book |
//! | part | a line that the ledger has added for an item that a bundle includes |
//! | anchor | the row by whose key a cart was found |
//! | claimed | said of a hold that a row stands for |
//! | recovery | a restore with `--sales`, or a run of `holdfast sales record` |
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
use self::sequence::PaymentRank;
pub use self::sequence::SeatQueue;
use self::shards::is_sold;
pub use self::shards::{
    Shards, add_parts, cart_id, hold_by_id, hold_of, includes_of, receipt, seats_of, unit_ids,
};
pub use self::spelling::{decoded_again, is_digits, is_scientific, key_family, loose};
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

    /// Returns whether the shop's file has a row for these units. It may lack one for a line.
    fn has_own_row(&self) -> bool {
        self.key.is_none()
    }

    /// Returns the placement that sells the units by themselves.
    pub fn placement(&self, ledgers: Shards<'_>) -> Result<Place, String> {
        let mut place = self.sale.placement(ledgers)?;
        // A sold cart may have lost a line on the cart's own item. The row's key is then taken.
        let is_key_taken = hold_of(ledgers, &self.sale.scope).is_some_and(|hold| is_sold(&hold));
        let substitute_key = match &self.key {
            Some(key) => key.clone(),
            None if is_key_taken => self.sale.substitute_key(),
            None => return Ok(place),
        };
        let row_key = std::mem::replace(&mut place.key, substitute_key);
        place.reference = Some(row_key);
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
    /// The hold that each row with a lookalike resembles.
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
    /// The rows of each refunded key.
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
    carts_of_forgotten_lines: BTreeMap<usize, HoldId>,
    sought: SoughtRows<'a>,
    /// The widths of zero-padded numbers that the search has seen, by tenant.
    padded: BTreeMap<String, PaddedWidths>,
}

/// Groups rows by tenant, buyer and key.
pub fn purchases<'a>(sales: impl IntoIterator<Item = &'a PaidSale>) -> Vec<Vec<&'a PaidSale>> {
    let mut rows_by_purchase: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for sale in sales {
        let KeyScope { name, buyer, key, .. } = &sale.scope;
        rows_by_purchase.entry((&name.tenant, buyer, key)).or_default().push(sale);
    }
    rows_by_purchase.into_values().collect()
}

impl<'a> SalesMatch<'a> {
    pub fn new(sales: &'a [PaidSale]) -> SalesMatch<'a> {
        let by_row = sales.iter().map(|sale| (sale.row, sale)).collect_tree();
        SalesMatch { by_row, ..SalesMatch::default() }
    }

    /// Gives a row a result, unless the row has one that wins over it ([`RowResult`]).
    pub fn settle(&mut self, row: usize, result: RowResult) {
        let known = self.results.entry(row).or_insert(result);
        *known = result.max(*known);
    }

    /// Notes that a row is not recorded. A row keeps its first reason.
    pub fn list(&mut self, sale: &PaidSale, why: String) {
        self.listed.entry(sale.row).or_insert(why);
        self.needed_items.entry(sale.row).or_default().push(sale.scope.name.clone());
    }

    fn list_all(&mut self, rows: &[&PaidSale], why: &str) {
        for sale in rows {
            self.list(sale, why.to_owned());
        }
    }

    fn is_listed(&self, row: usize) -> bool {
        self.listed.contains_key(&row)
    }

    /// Lists the lost rows that are unsafe to record, and groups the rest into placements, in the
    /// sequence of their payments.
    pub fn conclude(&mut self, ledgers: Shards<'_>) -> Vec<Vec<LostSale>> {
        let mut lost_sales = Vec::new();
        for lost in std::mem::take(&mut self.lost) {
            match ledgers.missing_volume(&lost.sale) {
                Some(why) => self.list(&lost.sale, why),
                None => lost_sales.push(lost),
            }
        }
        lost_sales.sort_by_key(|lost| lost.sale.row);

        let lost_rows = || lost_sales.iter().filter(|lost| lost.has_own_row());
        self.list_duplicates(ledgers, lost_rows().map(|lost| &lost.sale).collect());
        for lost in lost_rows() {
            self.check_lost(ledgers, lost);
        }
        self.note_misspelt(lost_rows().filter(|lost| lost.is_unknown).map(|lost| &lost.sale));

        let mut placements = self.group_into_placements(ledgers, lost_sales);
        placements.sort_by_cached_key(|placement| {
            let rows: Vec<_> = placement.iter().map(|lost| self.by_row[&lost.sale.row]).collect();
            PaymentRank::of(&rows)
        });
        placements
    }

    /// Returns one group for each new order, and one for each separate sale. A refunded row sells
    /// nothing, so this only notes its keys.
    fn group_into_placements(
        &mut self,
        ledgers: Shards<'_>,
        lost_sales: Vec<LostSale>,
    ) -> Vec<Vec<LostSale>> {
        let listed_sales = self.listed.keys().map(|row| self.by_row[row]);
        let listed_row_by_purchase: BTreeMap<_, _> = listed_sales
            .filter(|sale| !sale.is_change())
            .map(|sale| (sale.purchase(), sale.row))
            .collect_tree();
        let mut placements = Vec::new();
        let mut orders: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for lost in lost_sales {
            let sale = &lost.sale;
            if lost.has_own_row() && self.is_listed(sale.row) {
                continue;
            }
            let is_all_or_nothing = lost.joins_order || sale.is_refunded;
            if is_all_or_nothing && let Some(row) = listed_row_by_purchase.get(&sale.purchase()) {
                self.list(sale, format!("row {row} of its order is not recorded"));
            } else if sale.is_refunded {
                self.note_lost_refund(ledgers, &lost);
            } else if lost.joins_order {
                orders.entry(sale.purchase()).or_default().push(lost);
            } else {
                placements.push(vec![lost]);
            }
        }
        placements.extend(orders.into_values());
        placements
    }

    /// Notes every key that the placement of a lost, refunded row may have used.
    fn note_lost_refund(&mut self, ledgers: Shards<'_>, lost: &LostSale) {
        let PaidSale { row, scope, .. } = &lost.sale;
        // Even without `as_order`, the key may be that of an order.
        if scope.buyer.is_some() {
            self.note_refund(ledgers, *row, scope.in_book());
        }
        if !lost.joins_order {
            self.note_refund(ledgers, *row, scope.clone());
        }
    }

    /// Lists the lost rows of each purchase that resembles a known one, and repeated rows.
    fn list_duplicates(&mut self, ledgers: Shards<'_>, lost: Vec<&PaidSale>) {
        if lost.is_empty() {
            return;
        }
        let filed_orders = self.search_fetched(ledgers);
        let lost_rows = lost.iter().map(|sale| sale.row).collect_tree();
        for rows in purchases(lost) {
            let with_lookalike = rows.iter().find(|sale| self.lookalikes.contains_key(&sale.row));
            let why = match with_lookalike {
                Some(sale) => Some(self.listed[&sale.row].clone()),
                None => sold_under_other_key(ledgers, &rows, &self.paid_carts, &filed_orders),
            };
            if let Some(why) = why {
                self.list_all(&rows, &why);
            }
        }
        let paid = self.by_row.values().copied().filter(|sale| sale.kind == RowKind::Paid);
        for (row, other) in repetitions(ledgers, paid.collect(), &lost_rows) {
            let why = format!(
                "it repeats row {other} in another spelling. Delete it, or give a further sale \
                 another key"
            );
            self.list(self.by_row[&row], why);
        }
    }

    /// Lists a lost row that cannot be placed, or whose sale may be forgotten.
    fn check_lost(&mut self, ledgers: Shards<'_>, lost: &LostSale) {
        let sale = &lost.sale;
        let name = &sale.scope.name;
        // The refund of an order ends only a key in the order book.
        let needs_item = !(sale.is_refunded && lost.joins_order);
        if needs_item && !ledgers.has_item(name) {
            self.list(sale, UNKNOWN_ITEM.to_owned());
            return;
        }
        if sale.scope.buyer.is_none() && !includes_of(ledgers, name).is_empty() {
            self.list(sale, "its item is a bundle, so it needs the placement's buyer".to_owned());
            return;
        }
        if !lost.is_unknown {
            return;
        }
        if let Some(why) = ledgers.why_too_old(sale) {
            self.list(sale, why.to_owned());
            return;
        }
        let is_undated = sale.paid_at.is_none() && !sale.is_refunded;
        if is_undated && ledgers.any(|ledger| ledger.has_forgotten_sales(name.borrowed())) {
            self.undated.insert(sale.row);
        }
    }
}
