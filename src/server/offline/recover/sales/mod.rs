//! Records the sales that a shop knows to be paid, so that their units are not sold again.
//!
//! | the ledger has, for a sale's key | result |
//! |---|---|
//! | a sale | nothing changes |
//! | a held hold or cart | it is confirmed |
//! | nothing, or an expired or waiting hold | `placing.rs` takes the units again |
//! | a released hold or a voided key | listed: no later confirm can have succeeded |
//!
//! The key may also lie in the order book; `book.rs` has the rules of such rows.
//!
//! The law: every paid unit is recorded exactly once, or a row is listed and every item that it
//! needs stays off sale. A row that could mean two things is therefore listed.

mod book;
mod bundles;
mod comparison;
mod lookalikes;
mod orders;
mod placing;
mod report;
mod shipments;
mod successors;

use std::collections::{BTreeMap, BTreeSet};

use self::comparison::{LineAddress, lacks_line};
use self::lookalikes::ItemSpellings;
pub(crate) use self::lookalikes::{LineTraits, loose, repetitions};
use self::orders::{OrderCarts, without};
use self::placing::SalePlacer;
use self::report::RowResult;
pub use self::report::{SalesReport, UnfitSale};
use self::shipments::Shipment;
pub use self::successors::{PredecessorName, SalePredecessor};
use super::pause::apply_command;
use crate::server::collect::CollectTree;
use crate::server::ledger::cart::BrokenCart;
use crate::server::ledger::seats::UnitIds;
use crate::server::ledger::{
    Answer, Command, Confirm, Found, Gathered, HoldId, HoldState, HoldView, ItemName, KeyScope,
    Ledger, Query, Receipt, Refusal, ShardId, paid_key,
};

/// The longest chain of lost exchanges that each depend on a later row. The rest is listed.
const EXCHANGE_ROUNDS_MAX: usize = 16;

/// A sale in the shop's own records. No two have the same item, region, buyer and key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PaidSale {
    /// The row's number in its file.
    pub row: usize,
    /// The item, region, buyer and key of the placement.
    pub scope: KeyScope,
    /// The units that were paid for.
    pub quantity: u64,
    /// The ids of those units, if they have names and the shop knows them.
    pub seats: Vec<String>,
    /// The units that have left.
    pub shipped: u64,
    /// The hold that this one has replaced.
    pub predecessor: Option<SalePredecessor>,
    /// Whether the shop says that the units are a line of an order.
    pub as_order: bool,
    /// The reference of that order.
    pub order_reference: Option<String>,
}

impl PaidSale {
    /// Returns the sale of a row without optional columns.
    pub fn new(row: usize, scope: KeyScope, quantity: u64, seats: Vec<String>) -> PaidSale {
        let (predecessor, as_order, order_reference) = (None, false, None);
        PaidSale { row, scope, quantity, seats, shipped: 0, predecessor, as_order, order_reference }
    }

    /// Returns the tenant, buyer and key, which the rows of one cart or order share.
    pub(crate) fn purchase(&self) -> (String, Option<String>, String) {
        let KeyScope { name, buyer, key, .. } = &self.scope;
        (name.tenant.clone(), buyer.clone(), key.clone())
    }

    /// Returns the key under which the sale is placed if a sold cart has its own.
    fn substitute_key(&self) -> String {
        paid_key(&format!("{} {} {:?}", self.scope.key, self.quantity, self.seats))
    }

    /// Returns whether an earlier recovery has sold these units under another key.
    fn is_substituted(&self, ledgers: &[Ledger]) -> bool {
        let scope = KeyScope { key: self.substitute_key(), ..self.scope.clone() };
        let find = |it: &Ledger| it.substitute_view(self.scope.borrowed(), self.quantity);
        let is_same = |it: &HoldView| it.quantity == self.quantity && it.requested_lines() == 0;
        let found = hold_of(ledgers, &scope).map(|(_, hold)| hold);
        found
            .or_else(|| ledgers.iter().find_map(find))
            .is_some_and(|it| is_sold(&it) && is_same(&it))
    }
}

/// The sales of one buyer and key: a single hold, or the items of a cart.
struct PaidOrder<'a> {
    rows: Vec<&'a PaidSale>,
    /// The rows that are not listed so far.
    fitting: Vec<&'a PaidSale>,
    /// Whether the order had a hold that was not sold.
    was_unsold: bool,
}

/// Paid units that are still to be taken.
struct LostSale {
    sale: PaidSale,
    /// The key to place them with, if they are a line that has no row.
    key: Option<String>,
    /// The lines of carts that the new sale stands in for.
    replaces: Vec<LineAddress>,
    /// Whether the units become a line of a new order, instead of a sale of their own.
    joins_order: bool,
}

/// The state of the work between the steps of a reconciliation.
pub(super) struct SalesWork<'a> {
    sales: &'a [PaidSale],
    by_row: BTreeMap<usize, &'a PaidSale>,
    spellings: ItemSpellings,
    orders: Vec<PaidOrder<'a>>,
    lost: Vec<LostSale>,
    /// The holds that rows stand for.
    claimed: BTreeSet<HoldId>,
    /// The row that leads to each paid cart, by the cart's id.
    anchors: BTreeMap<String, &'a PaidSale>,
    /// By row, the parts with which its bundles were placed.
    placed_parts: BTreeMap<usize, Vec<ItemName>>,
    /// The lines of carts for which another sale stands in.
    repaired: BTreeSet<LineAddress>,
    /// By row.
    shipments: BTreeMap<usize, Shipment>,
    outcomes: BTreeMap<usize, RowResult>,
    /// The listed rows that may need each item.
    withheld: BTreeMap<ItemName, BTreeSet<usize>>,
    report: SalesReport,
}

/// Confirms every paid hold and cart that is held.
pub(super) fn confirm_held<'a>(ledgers: &mut [Ledger], sales: &'a [PaidSale]) -> SalesWork<'a> {
    let mut orders: BTreeMap<_, Vec<&PaidSale>> = BTreeMap::new();
    for sale in sales {
        let KeyScope { name, buyer, key, .. } = &sale.scope;
        orders.entry((&name.tenant, buyer, key)).or_default().push(sale);
    }
    let mut work = SalesWork {
        sales,
        by_row: sales.iter().map(|sale| (sale.row, sale)).collect_tree(),
        spellings: ItemSpellings::of(if sales.is_empty() { &[] } else { ledgers }),
        orders: Vec::new(),
        lost: Vec::new(),
        claimed: BTreeSet::new(),
        anchors: BTreeMap::new(),
        placed_parts: BTreeMap::new(),
        repaired: BTreeSet::new(),
        shipments: BTreeMap::new(),
        outcomes: BTreeMap::new(),
        withheld: BTreeMap::new(),
        report: SalesReport::default(),
    };
    for rows in orders.into_values() {
        let (mut fitting, carts) = (Vec::new(), OrderCarts::find(ledgers, &rows, &rows));
        let mut was_unsold = carts.order.as_ref().is_some_and(|(_, order)| !is_sold(order));
        let in_book = book::confirm_order(ledgers, &carts, &rows);
        for &sale in &rows {
            let outcome = match receipt(ledgers, &sale.scope) {
                Some((_, Receipt::Voided)) => Err("its key was voided".to_owned()),
                Some((_, Receipt::Committed(_))) if sale.is_substituted(ledgers) => Ok(()),
                Some((shard, Receipt::Committed(hold))) => {
                    was_unsold |= !is_sold(&hold);
                    confirm_if_held(ledgers, shard, &hold, (sale, &carts))
                }
                Some((_, Receipt::Unknown)) | None if in_book.is_err() => in_book.clone(),
                Some((_, Receipt::Unknown)) | None if carts.has_released() => {
                    Err("its cart was released".to_owned())
                }
                Some((_, Receipt::Unknown)) | None => Ok(()),
            };
            match outcome {
                Ok(()) => fitting.push(sale),
                Err(why) => work.refuse(ledgers, sale, why),
            }
        }
        work.orders.push(PaidOrder { rows, fitting, was_unsold });
    }
    work
}

fn confirm_if_held(
    ledgers: &mut [Ledger],
    shard: ShardId,
    hold: &HoldView,
    (sale, carts): (&PaidSale, &OrderCarts<'_>),
) -> Result<(), String> {
    match hold.state {
        HoldState::Released => Err(format!("its hold {} was released", hold.id)),
        HoldState::Held if hold.cart().is_some() => {
            let (cart, tenant) = (hold.id, hold.name.tenant.clone());
            apply_command(
                ledgers,
                shard,
                Command::Gathered(Gathered { cart, tenant, has_all: true }),
            );
            confirm(ledgers, shard, hold.paid_confirm())
        }
        HoldState::Held => {
            // The row also has the units of its order's lines on this item.
            let lines = || carts.of_row(sale.row).filter_map(|line| line.hold.as_ref());
            let seats: Vec<_> = lines().flat_map(seats_of).collect();
            match without(sale, lines().map(|line| line.quantity).sum(), &seats) {
                own if own.quantity == 0 => Ok(()),
                own => {
                    let (quantity, units) = (Some(own.quantity), unit_ids(&own.seats));
                    confirm(ledgers, shard, Confirm { quantity, units, ..hold.paid_confirm() })
                }
            }
        }
        HoldState::Sold | HoldState::Returned | HoldState::Expired | HoldState::Waiting => Ok(()),
    }
}

impl SalesWork<'_> {
    /// Takes the units of the lost sales, and removes from `carts` the lines that this repairs.
    pub(super) fn place_lost(&mut self, ledgers: &mut [Ledger], carts: &mut Vec<BrokenCart>) {
        let mut placer = SalePlacer::new(ledgers);
        let lost = self.take_placements(placer.ledgers);
        let mut failed = self.place_each(&mut placer, lost);
        // An exchange may have freed the seats of a sale that failed before it.
        for _ in 0..EXCHANGE_ROUNDS_MAX {
            let before = failed.len();
            failed = self.place_each(&mut placer, failed.into_iter().map(|it| it.0).collect());
            if failed.len() == before {
                break;
            }
        }
        for (lost, why) in failed {
            lost.iter().for_each(|lost| self.refuse(placer.ledgers, &lost.sale, why.clone()));
        }
        self.report.released = placer.released;
        self.ship_all(ledgers);
        for BrokenCart { tenant, cart, missing, .. } in &mut *carts {
            missing.retain(|hold| !self.repaired.contains(&(cart.clone(), hold.line)));
            let Some(&anchor) = self.anchors.get(cart) else { continue };
            // A paid cart that is still incomplete must not pass for a success.
            for hold in &*missing {
                let name = hold.item.clone().map(|item| ItemName { tenant: tenant.clone(), item });
                let is_listed = |name: ItemName| self.withheld.contains_key(&name);
                let has_failed = || self.report.unfit.last().is_some_and(|it| it.row == anchor.row);
                if !name.map_or_else(has_failed, is_listed) {
                    self.refuse(ledgers, anchor, lacks_line(hold.line.unwrap_or_default()));
                }
            }
        }
        carts.retain(|cart| !cart.missing.is_empty());
    }

    /// Tries each placement once. Returns those that do not fit, with the reasons.
    fn place_each(
        &mut self,
        placer: &mut SalePlacer<'_>,
        placements: Vec<Vec<LostSale>>,
    ) -> Vec<(Vec<LostSale>, String)> {
        let mut failed = Vec::new();
        for sales in placements {
            let placed = match &sales[..] {
                [LostSale { sale, key, joins_order: false, .. }] => {
                    placer.place(sale, key.clone()).map(|hold| vec![vec![hold]])
                }
                lines => placer.place_order(&Vec::from_iter(lines.iter().map(|it| &it.sale))),
            };
            match placed {
                Ok(holds) => {
                    for (lost, holds) in sales.into_iter().zip(holds) {
                        self.note_sold(placer.ledgers, lost, &holds);
                    }
                }
                Err(why) => failed.push((sales, why)),
            }
        }
        failed
    }

    fn note_sold(&mut self, ledgers: &[Ledger], lost: LostSale, holds: &[HoldId]) {
        if lost.key.is_none() {
            holds.iter().for_each(|hold| self.note_placed(&lost.sale, *hold));
        }
        let PaidSale { row, scope, predecessor, .. } = &lost.sale;
        let exchanged = predecessor.iter().filter(|it| it.returned > 0);
        let unknown = exchanged.filter(|it| it.find(ledgers, &scope.name.tenant).is_none());
        self.report.unknown_predecessors.extend(unknown.map(|_| row));
        self.settle(&lost.sale, RowResult::Placed);
        self.repaired.extend(lost.replaces);
    }
}

/// Returns the region that a placement with this scope has used, unless its item is unknown.
fn region_of<'a>(ledgers: &'a [Ledger], scope: &'a KeyScope) -> Option<&'a str> {
    let default = || ledgers.iter().find_map(|it| it.default_region(scope.name.borrowed()));
    scope.region.as_deref().or_else(default)
}

fn is_sold(hold: &HoldView) -> bool {
    matches!(hold.state, HoldState::Sold | HoldState::Returned)
}

fn seats_of(hold: &HoldView) -> &[String] {
    hold.facts.as_ref().and_then(|facts| facts.units.as_deref()).unwrap_or_default()
}

/// Finds the shard that owns a key, and the key's receipt. A whole cart that a running cluster has
/// recorded as a substitute counts as the key's own.
fn receipt(ledgers: &[Ledger], scope: &KeyScope) -> Option<(ShardId, Receipt)> {
    let query = Query::Receipt(scope.clone());
    (0..).map(ShardId).zip(ledgers).find_map(|(shard, ledger)| {
        let Found::Receipt(receipt) = ledger.run_query(&query) else { return None };
        let cart =
            ledger.substitute_view(scope.borrowed(), 0).filter(|it| it.requested_lines() > 0);
        Some((shard, cart.map_or(receipt, Receipt::Committed)))
    })
}

fn hold_of(ledgers: &[Ledger], scope: &KeyScope) -> Option<(ShardId, Box<HoldView>)> {
    let (shard, Receipt::Committed(hold)) = receipt(ledgers, scope)? else { return None };
    Some((shard, hold))
}

fn confirm(ledgers: &mut [Ledger], shard: ShardId, confirm: Confirm) -> Result<(), String> {
    decide(ledgers, shard, Command::Confirm(confirm)).map(drop).map_err(describe)
}

fn unit_ids(seats: &[String]) -> Option<UnitIds> {
    (!seats.is_empty()).then(|| UnitIds(seats.join("\n")))
}

/// Applies a command, and separates its refusal from other answers.
fn decide(ledgers: &mut [Ledger], shard: ShardId, command: Command) -> Result<Answer, Refusal> {
    let answer = apply_command(ledgers, shard, command).ok_or(Refusal::NotOwner)?;
    if let Answer::Refused(refusal) = answer { Err(refusal) } else { Ok(answer) }
}

/// Explains a refusal as the API would.
fn describe(refusal: Refusal) -> String {
    crate::server::http::describe_refusal(refusal)
}
