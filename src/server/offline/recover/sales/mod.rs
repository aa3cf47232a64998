//! Records the sales that a shop knows to be paid, so that their units are not sold again.
//!
//! | the ledger has, for a sale's key | result |
//! |---|---|
//! | a sale | nothing changes |
//! | a held hold or cart | it is confirmed |
//! | nothing, or an expired or waiting hold | `placing.rs` takes the units again |
//! | a released hold or a voided key | listed: no later confirm can have succeeded |
//!
//! The lines of a cart have keys of their own, which the shop does not know. Sales with the buyer
//! and key of a cart are therefore compared with that cart's lines. A bundle's row stands for its
//! parts too.

mod bundles;
mod lookalikes;
mod placing;
mod shipments;
mod successors;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use xxhash_rust::xxh3::xxh3_128;

use self::bundles::includes_of;
use self::lookalikes::lookalikes;
use self::placing::SalePlacer;
use self::shipments::Shipment;
pub use self::successors::SalePredecessor;
use super::ItemWarning;
use super::pause::apply_command;
use crate::server::collect::CollectTree;
use crate::server::ledger::cart::{BrokenCart, orphaned_lines};
use crate::server::ledger::seats::UnitIds;
use crate::server::ledger::{
    Answer, Command, Confirm, FinishUnits, Found, Gathered, HoldId, HoldState, HoldView, ItemName,
    KeyScope, Ledger, Query, Receipt, Refusal, ShardId,
};

/// The key and the note of the confirms and releases in this folder.
const OPERATION: &str = "holdfast --sales";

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
}

impl PaidSale {
    /// Returns the key under which the sale is placed if another hold has its own.
    fn substitute_key(&self) -> String {
        let text = format!("{} {} {:?}", self.scope.key, self.quantity, self.seats);
        format!("paid-{:032x}", xxh3_128(text.as_bytes()))
    }
}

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

/// The sales of one buyer and key: a single hold, or the parts of a cart.
struct PaidOrder<'a> {
    sales: Vec<&'a PaidSale>,
    /// Whether the order had a hold that was not sold.
    was_unsold: bool,
}

/// The state of the work between the steps of a reconciliation.
#[derive(Default)]
pub(super) struct SalesWork<'a> {
    orders: Vec<PaidOrder<'a>>,
    /// The units that are still to be taken, each with the ids of its order's carts.
    lost: Vec<(PaidSale, Vec<String>)>,
    /// The holds that rows have named exactly.
    claimed: BTreeSet<HoldId>,
    /// By row.
    shipments: BTreeMap<usize, Shipment>,
    /// The tracked items that had too little stock for their sales.
    pub(super) overdrawn: BTreeSet<ItemName>,
    report: SalesReport,
}

/// Confirms every paid hold and cart that is held.
pub(super) fn confirm_held<'a>(ledgers: &mut [Ledger], sales: &'a [PaidSale]) -> SalesWork<'a> {
    let mut orders: BTreeMap<_, Vec<&PaidSale>> = BTreeMap::new();
    for sale in sales {
        let KeyScope { name, buyer, key, .. } = &sale.scope;
        orders.entry((&name.tenant, buyer, key)).or_default().push(sale);
    }
    let mut work = SalesWork::default();
    for sales in orders.into_values() {
        let mut order = PaidOrder { sales: Vec::new(), was_unsold: false };
        let (ended, live): (Vec<_>, Vec<_>) =
            carts_of(ledgers, &sales).into_iter().partition(|it| it.state == HoldState::Released);
        let live_parts = parts_of(ledgers, &live);
        for sale in sales {
            let is_in_live_cart = live_parts.iter().any(|part| part.name == sale.scope.name);
            let outcome = match receipt(ledgers, &sale.scope) {
                Some((_, Receipt::Voided)) => Err("its key was voided".to_owned()),
                Some((shard, Receipt::Committed(hold))) => {
                    work.claimed.insert(hold.id);
                    order.was_unsold |= !is_sold(&hold);
                    confirm_if_held(ledgers, shard, &hold, sale)
                }
                Some((_, Receipt::Unknown)) | None if ended.is_empty() || is_in_live_cart => Ok(()),
                Some((_, Receipt::Unknown)) | None => Err("its cart was released".to_owned()),
            };
            match outcome {
                Ok(()) => order.sales.push(sale),
                Err(why) => work.report.refuse(sale, why),
            }
        }
        work.orders.push(order);
    }
    work
}

fn confirm_if_held(
    ledgers: &mut [Ledger],
    shard: ShardId,
    hold: &HoldView,
    sale: &PaidSale,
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
            let whole = PaidSale { quantity: hold.quantity, seats: Vec::new(), ..sale.clone() };
            confirm(ledgers, shard, hold.id, &whole).map_err(describe)
        }
        HoldState::Held => confirm(ledgers, shard, hold.id, sale).map_err(describe),
        HoldState::Sold | HoldState::Returned | HoldState::Expired | HoldState::Waiting => Ok(()),
    }
}

impl SalesWork<'_> {
    /// Finds the paid units that are not sold. Carts must be reconciled, and no time has passed.
    pub(super) fn find_lost(&mut self, ledgers: &[Ledger]) {
        if self.orders.is_empty() {
            return;
        }
        let orphans = orphaned_lines(ledgers).into_iter();
        let orphans = orphans.map(|line| ((line.name, line.buyer), line.id)).collect_tree();
        for order in std::mem::take(&mut self.orders) {
            self.compare(ledgers, &order, &orphans);
        }
        // A successor may take units of a predecessor that is sold again only now.
        self.lost.sort_by_key(|(sale, _)| (sale.predecessor.is_some(), sale.row));
        self.refuse_lookalikes(ledgers);
    }

    /// Lists the lost sales that resemble a known one, with the other lost rows of their orders.
    fn refuse_lookalikes(&mut self, ledgers: &[Ledger]) {
        let found = lookalikes(ledgers, self.lost.iter().map(|(sale, _)| sale), &self.claimed);
        let order = |sale: &PaidSale| {
            let KeyScope { name, buyer, key, .. } = sale.scope.clone();
            (name.tenant, buyer, key)
        };
        let orders = self.lost.iter().filter_map(|(it, _)| Some((order(it), found.get(&it.row)?)));
        let orders: BTreeMap<_, _> = orders.collect_tree();
        self.lost.retain(|(sale, _)| {
            let Some((key, hold)) = orders.get(&order(sale)) else { return true };
            let buyer =
                hold.buyer.as_ref().map_or("no buyer".to_owned(), |it| format!("buyer {it:?}"));
            let why = format!(
                "it looks like hold {} with key {key:?}, {buyer} and region {:?}. Spell the row \
                 exactly like that, or add that hold's own row if it is another sale",
                hold.id, hold.region
            );
            self.report.refuse(sale, why);
            false
        });
    }

    /// Compares one order with the ledgers. `orphans` has the sold lines without a cart, by item
    /// and buyer.
    fn compare(
        &mut self,
        ledgers: &[Ledger],
        PaidOrder { sales, was_unsold }: &PaidOrder<'_>,
        orphans: &BTreeMap<(ItemName, Option<String>), HoldId>,
    ) {
        let carts = carts_of(ledgers, sales);
        let parts = parts_of(ledgers, &carts);
        let cart_ids: Vec<String> = carts.iter().map(|cart| cart.id.to_string()).collect();
        for sale in sales {
            let KeyScope { name, buyer, .. } = &sale.scope;
            let own = hold_of(ledgers, &sale.scope).filter(|(_, hold)| hold.cart().is_none());
            let own = own.as_ref().map(|(_, hold)| &**hold);
            let holds: Vec<_> = parts.iter().filter(|part| part.name == *name).chain(own).collect();
            self.note_shipment(sale, &holds);
            let sold = holds.iter().copied().filter(|hold| is_sold(hold));
            let rest = sold.fold((*sale).clone(), without);
            let included = includes_of(ledgers, name).iter().map(|part| &part.item);
            let mut items = std::iter::once(&name.item)
                .chain(included)
                .map(|item| ItemName { tenant: name.tenant.clone(), item: item.clone() });
            let orphan = items.find_map(|item| orphans.get(&(item, buyer.clone())));
            let orphan = orphan.filter(|_| holds.is_empty());
            match (own.filter(|hold| is_sold(hold)), orphan) {
                _ if rest.quantity == 0 && *was_unsold => self.report.confirmed += 1,
                _ if rest.quantity == 0 => self.report.known += 1,
                (Some(hold), _) => {
                    let why = format!("its key bought other units, in hold {}", hold.id);
                    self.report.refuse(sale, why);
                }
                (None, Some(line)) => {
                    let why = format!("it may be {line}, a sold line whose cart is gone");
                    self.report.refuse(sale, why);
                }
                (None, None) => self.lost.push((rest, cart_ids.clone())),
            }
        }
        // A cart is paid as a whole, even if the file has only the row of its own item.
        let is_unlisted = |part: &&HoldView| sales.iter().all(|it| it.scope.name != part.name);
        // The bundles of an unsold cart are placed again, and bring their own parts.
        let is_lost =
            |part: &&HoldView| !is_sold(part) && (!part.is_part() || carts.iter().all(is_sold));
        for part in parts.iter().filter(is_lost).filter(is_unlisted) {
            let (name, region) = (part.name.clone(), Some(part.region.clone()));
            let scope = KeyScope { name, region, ..sales[0].scope.clone() };
            let (row, quantity, seats) = (sales[0].row, part.quantity, seats_of(part).to_vec());
            let sale = PaidSale { row, scope, quantity, seats, shipped: 0, predecessor: None };
            self.lost.push((sale, cart_ids.clone()));
        }
    }

    /// Takes the units of the lost sales, and removes from `carts` the lines that this repairs.
    pub(super) fn place_lost(&mut self, ledgers: &mut [Ledger], carts: &mut Vec<BrokenCart>) {
        ledgers.iter_mut().for_each(Ledger::waive_sale_rules);
        let (mut placer, mut repaired) = (SalePlacer::new(ledgers), BTreeSet::new());
        for (sale, cart_ids) in std::mem::take(&mut self.lost) {
            let placed = placer.place(&sale);
            let borrowers = placer.end_loans();
            match placed {
                Ok(()) => {
                    self.overdrawn.extend(borrowers);
                    self.note_placed(placer.ledgers, &sale);
                    self.report.placed += 1;
                    let item = Some(sale.scope.name.item);
                    repaired.extend(cart_ids.into_iter().map(|cart| (cart, item.clone())));
                }
                Err(why) => self.report.refuse(&sale, why),
            }
        }
        self.report.released = placer.released;
        self.ship_all(ledgers);
        for BrokenCart { cart, missing, .. } in &mut *carts {
            missing.retain(|hold| !repaired.contains(&(cart.clone(), hold.item.clone())));
        }
        carts.retain(|cart| !cart.missing.is_empty());
    }

    pub(super) fn into_report(mut self) -> SalesReport {
        self.report.unfit.sort_by_key(|sale| sale.row);
        self.report
    }
}

impl SalesReport {
    fn refuse(&mut self, sale: &PaidSale, why: String) {
        let (ItemName { tenant, item }, key) = (sale.scope.name.clone(), sale.scope.key.clone());
        self.unfit.push(UnfitSale { row: sale.row, tenant, item, key, why });
    }

    /// Returns a warning for each item with a sale that is not recorded.
    pub(super) fn warnings(&self) -> Vec<ItemWarning> {
        let mut counts: BTreeMap<ItemName, usize> = BTreeMap::new();
        for UnfitSale { tenant, item, .. } in &self.unfit {
            *counts.entry(ItemName { tenant: tenant.clone(), item: item.clone() }).or_default() +=
                1;
        }
        let warn = |(name, count)| {
            let why = format!(
                "{count} of its paid sales could not be recorded. Take their units off sale, or \
                 refund the buyers"
            );
            ItemWarning::new(&name, 0, why)
        };
        counts.into_iter().map(warn).collect()
    }
}

/// Returns the part of a sale that a sold hold does not account for.
fn without(mut sale: PaidSale, hold: &HoldView) -> PaidSale {
    let named = sale.seats.len();
    sale.seats.retain(|seat| !seats_of(hold).contains(seat));
    // A hold no longer names the seats that it has given back, but the shop's row may.
    let given_back = if named > 0 { hold.quantity - seats_of(hold).len() as u64 } else { 0 };
    let accounted = if named > 0 { (named - sale.seats.len()) as u64 } else { hold.quantity };
    sale.quantity = sale.quantity.saturating_sub(accounted);
    if sale.quantity <= given_back {
        (sale.quantity, sale.seats) = (0, Vec::new());
    }
    sale
}

fn is_sold(hold: &HoldView) -> bool {
    matches!(hold.state, HoldState::Sold | HoldState::Returned)
}

fn seats_of(hold: &HoldView) -> &[String] {
    hold.facts.as_ref().and_then(|facts| facts.units.as_deref()).unwrap_or_default()
}

/// Finds the shard that owns a key, and the key's receipt.
fn receipt(ledgers: &[Ledger], scope: &KeyScope) -> Option<(ShardId, Receipt)> {
    let query = Query::Receipt(scope.clone());
    (0..).map(ShardId).zip(ledgers).find_map(|(shard, ledger)| {
        let Found::Receipt(receipt) = ledger.run_query(&query) else { return None };
        Some((shard, receipt))
    })
}

fn hold_of(ledgers: &[Ledger], scope: &KeyScope) -> Option<(ShardId, Box<HoldView>)> {
    let (shard, Receipt::Committed(hold)) = receipt(ledgers, scope)? else { return None };
    Some((shard, hold))
}

/// Returns the carts of an order. Keys count within an item, so there may be several.
fn carts_of(ledgers: &[Ledger], sales: &[&PaidSale]) -> Vec<HoldView> {
    let holds = sales.iter().filter_map(|sale| hold_of(ledgers, &sale.scope));
    holds.map(|(_, hold)| *hold).filter(|hold| hold.cart().is_some()).collect()
}

/// Returns the carts' own holds, and those of their lines that are not lost.
fn parts_of(ledgers: &[Ledger], carts: &[HoldView]) -> Vec<HoldView> {
    let lines = carts.iter().flat_map(HoldView::lines);
    let lines = lines.filter_map(|it| ledgers.get(usize::from(it.site.shard.0))?.line_view(&it));
    carts.iter().cloned().chain(lines.map(|line| *line)).collect()
}

/// Sells the paid units of a hold. An expired hold takes them again.
fn confirm(
    ledgers: &mut [Ledger],
    shard: ShardId,
    hold: HoldId,
    sale: &PaidSale,
) -> Result<(), Refusal> {
    let confirm = Confirm {
        hold,
        tenant: sale.scope.name.tenant.clone(),
        key: OPERATION.to_owned(),
        quantity: Some(sale.quantity),
        reacquire: true,
        reference: Some(OPERATION.to_owned()),
    };
    let command = match unit_ids(sale) {
        Some(ids) => Command::FinishUnits(FinishUnits::Confirm(confirm, ids)),
        None => Command::Confirm(confirm),
    };
    decide(ledgers, shard, command).map(drop)
}

fn unit_ids(sale: &PaidSale) -> Option<UnitIds> {
    (!sale.seats.is_empty()).then(|| UnitIds(sale.seats.join("\n")))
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
