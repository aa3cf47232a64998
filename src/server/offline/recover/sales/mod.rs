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
//! and key of a cart are therefore compared with that cart's lines.

mod placing;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use self::placing::SalePlacer;
use super::ItemWarning;
use super::pause::apply_command;
use crate::server::ledger::cart::BrokenCart;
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
    /// The units that are still to be taken, each with the id of the cart that lacks them.
    lost: Vec<(PaidSale, Option<String>)>,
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
        let ended_cart = cart_of(ledgers, &sales).filter(|it| it.1.state == HoldState::Released);
        for sale in sales {
            let outcome = match receipt(ledgers, &sale.scope) {
                _ if ended_cart.is_some() => Err("its cart was released".to_owned()),
                Some((_, Receipt::Voided)) => Err("its key was voided".to_owned()),
                Some((shard, Receipt::Committed(hold))) => {
                    order.was_unsold |= !is_sold(&hold);
                    confirm_if_held(ledgers, shard, &hold, sale)
                }
                Some((_, Receipt::Unknown)) | None => Ok(()),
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
        for PaidOrder { sales, was_unsold } in std::mem::take(&mut self.orders) {
            let cart = cart_of(ledgers, &sales).map(|(_, cart)| cart);
            let parts = cart.iter().flat_map(|cart| parts_of(ledgers, cart)).collect::<Vec<_>>();
            let cart_id = cart.as_ref().map(|cart| cart.id.to_string());
            for sale in &sales {
                let own = hold_of(ledgers, &sale.scope).filter(|(_, hold)| hold.cart().is_none());
                let own = own.as_ref().map(|(_, hold)| &**hold);
                let holds = parts.iter().filter(|part| part.name == sale.scope.name).chain(own);
                let rest = holds.filter(|hold| is_sold(hold)).fold((*sale).clone(), without);
                match own.filter(|hold| is_sold(hold)) {
                    _ if rest.quantity == 0 && was_unsold => self.report.confirmed += 1,
                    _ if rest.quantity == 0 => self.report.known += 1,
                    Some(hold) => {
                        let why = format!("its key bought other units, in hold {}", hold.id);
                        self.report.refuse(sale, why);
                    }
                    None => self.lost.push((rest, cart_id.clone())),
                }
            }
            // A cart is paid as a whole, even if the file has only the row of its own item.
            let is_unlisted = |part: &&HoldView| sales.iter().all(|it| it.scope.name != part.name);
            for part in parts.iter().filter(|part| !is_sold(part)).filter(is_unlisted) {
                let scope = KeyScope {
                    name: part.name.clone(),
                    region: Some(part.region.clone()),
                    ..sales[0].scope.clone()
                };
                let (quantity, seats) = (part.quantity, seats_of(part).to_vec());
                self.lost.push((
                    PaidSale { row: sales[0].row, scope, quantity, seats },
                    cart_id.clone(),
                ));
            }
        }
        self.lost.sort_by_key(|(sale, _)| sale.row);
    }

    /// Takes the units of the lost sales, and removes from `carts` the lines that this repairs.
    pub(super) fn place_lost(&mut self, ledgers: &mut [Ledger], carts: &mut Vec<BrokenCart>) {
        ledgers.iter_mut().for_each(Ledger::waive_sale_rules);
        let (mut placer, mut repaired) = (SalePlacer::new(ledgers), BTreeSet::new());
        for (sale, cart) in std::mem::take(&mut self.lost) {
            match placer.place(&sale) {
                Ok(()) => {
                    self.report.placed += 1;
                    repaired.extend(cart.map(|cart| (cart, Some(sale.scope.name.item))));
                }
                Err(why) => self.report.refuse(&sale, why),
            }
        }
        self.report.released = placer.released;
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

fn cart_of(ledgers: &[Ledger], sales: &[&PaidSale]) -> Option<(ShardId, Box<HoldView>)> {
    let mut holds = sales.iter().filter_map(|sale| hold_of(ledgers, &sale.scope));
    holds.find(|(_, hold)| hold.cart().is_some())
}

/// Returns a cart's own hold and those of its lines that are not lost.
fn parts_of(ledgers: &[Ledger], cart: &HoldView) -> Vec<HoldView> {
    let lines = cart.lines().into_iter();
    let lines = lines.filter_map(|it| ledgers.get(usize::from(it.site.shard.0))?.line_view(&it));
    std::iter::once(cart.clone()).chain(lines.map(|line| *line)).collect()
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
