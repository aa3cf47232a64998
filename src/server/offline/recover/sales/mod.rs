//! Records the sales that a shop knows to be paid, so that their units are not sold again.
//!
//! `ledger/shop/paid/` compares the rows with the ledgers. This folder confirms, places, ends and
//! ships the missing ones.
//!
//! The law: every paid unit is recorded exactly once, or a row is listed and every item that it
//! needs stays off sale. A row that could mean two things is therefore listed.

mod book;
mod bundles;
mod history;
mod placing;
mod report;
mod room;
mod shipments;
mod spellings;
mod supply;
mod unpaid;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::shop::cart::BrokenCart;
use holdfast_ledger::shop::history::FetchedRows;
use holdfast_ledger::shop::paid::Shards::{self, Offline, WithFiled};
use holdfast_ledger::shop::paid::{
    LookalikeCursor, LostSale, RowResult, RowWarning, SalesMatch, SeatQueue, includes_of,
    lacks_line, purchases, receipt,
};
pub use holdfast_ledger::shop::paid::{PaidSale, PredecessorName, SalePredecessor};
use holdfast_ledger::{
    Answer, Command, Found, Gathered, HoldId, HoldView, ItemName, ItemView, KeyScope, Ledger,
    Place, Query, RecordRefund, Refusal, ShardId,
};

pub(super) use self::history::fetch_filed;
use self::history::recall_for;
use self::placing::SalePlacer;
pub use self::report::{SalesReport, UnfitSale, WarnedRows};
use self::spellings::ItemSpellings;
use super::pause::{apply_command, home_of, open_book};
use crate::http::describe_refusal;

/// The longest chain of lost exchanges that each depend on a later row. The rest is listed.
const EXCHANGE_ROUNDS_MAX: usize = 16;

/// The state of the work between the steps of a reconciliation.
pub(super) struct SalesWork<'a> {
    purchases: Vec<Vec<&'a PaidSale>>,
    filed: &'a FetchedRows,
    found: SalesMatch<'a>,
    queue: SeatQueue,
    spellings: ItemSpellings,
    placements: Vec<Vec<LostSale>>,
    /// For each hold whose row has a shipment, the row's units that have not left.
    unshipped: BTreeMap<HoldId, u64>,
    /// The items that were restocked for lack of `returns_restock`, each with the first such row.
    restocked: BTreeMap<ItemName, usize>,
    /// The listed rows that may need each item.
    withheld: BTreeMap<ItemName, BTreeSet<usize>>,
    report: SalesReport,
}

/// Confirms every paid hold and cart that is held, and releases the refunded ones.
pub(super) fn confirm_held<'a>(
    ledgers: &mut [Ledger],
    sales: &'a [PaidSale],
    filed: &'a FetchedRows,
) -> SalesWork<'a> {
    let mut work = SalesWork {
        purchases: purchases(sales),
        filed,
        found: SalesMatch::new(sales),
        queue: SeatQueue::of(sales),
        spellings: ItemSpellings::of(if sales.is_empty() { &[] } else { ledgers }),
        placements: Vec::new(),
        unshipped: BTreeMap::new(),
        restocked: BTreeMap::new(),
        withheld: BTreeMap::new(),
        report: SalesReport::default(),
    };
    for rows in &work.purchases {
        work.found.screen(WithFiled(ledgers, filed), rows);
        for paid in std::mem::take(&mut work.found.held) {
            if paid.hold.cart().is_some() {
                let cart = paid.hold.id;
                let tenant = paid.hold.name.tenant.clone();
                let gathered = Command::Gathered(Gathered { cart, tenant, has_all: true });
                apply_command(ledgers, paid.shard, gathered);
            }
            if let Err(why) = decide(ledgers, paid.shard, Command::Confirm(paid.confirm.clone())) {
                work.found.withdraw_confirm(&paid, &why);
            }
        }
    }
    work.end_refunded(ledgers);
    work
}

impl SalesWork<'_> {
    /// Finds the unsold paid units. Call it after carts are reconciled, before the time advances.
    pub(super) fn find_lost(&mut self, shards: &[Ledger]) {
        let ledgers = WithFiled(shards, self.filed);
        let found = &mut self.found;
        self.purchases.iter().for_each(|rows| found.compare(ledgers, rows));
        let start = found.begin_search(ledgers).then(LookalikeCursor::default);
        for tenant in &self.spellings.tenants {
            let mut next = start.clone();
            while let Some(from) = next {
                next = found.search(ledgers, tenant, from);
            }
        }
        self.placements = found.conclude(ledgers);
        for (row, holds) in &found.holds {
            self.unshipped.extend(unshipped_of(found.by_row[row], holds));
        }
        // The carts of listed rows may be forgotten when the time advances.
        self.withhold(shards);
    }

    /// Takes the units of the lost sales, and removes from `carts` the lines that this repairs.
    pub(super) fn place_lost(&mut self, ledgers: &mut [Ledger], carts: &mut Vec<BrokenCart>) {
        // This includes the keys whose records were forgotten when the time advanced.
        self.end_refunded(ledgers);
        let mut placer = SalePlacer::new(ledgers, self.filed);
        let mut reasons = self.place_each(&mut placer);
        // An exchange may have freed the seats of a sale that failed before it.
        for _ in 0..EXCHANGE_ROUNDS_MAX {
            let before = reasons.len();
            reasons = self.place_each(&mut placer);
            if reasons.len() == before {
                break;
            }
        }
        for (lost, why) in self.placements.drain(..).zip(reasons) {
            lost.iter().for_each(|lost| self.found.list(&lost.sale, why.clone()));
        }
        self.report.released = placer.released;
        self.ship_all(ledgers);
        self.withhold(ledgers);
        for BrokenCart { tenant, cart, missing, .. } in &mut *carts {
            missing.retain(|hold| !self.found.repaired.contains(&(cart.clone(), hold.line)));
            let Some(&anchor) = self.found.anchors.get(cart) else { continue };
            // A paid cart that is still incomplete must not pass for a success.
            for hold in &*missing {
                let name = hold.item.clone().map(|item| ItemName { tenant: tenant.clone(), item });
                if name.is_none_or(|name| !self.withheld.contains_key(&name)) {
                    self.found.list(anchor, lacks_line(hold.line.unwrap_or_default()));
                }
            }
        }
        self.withhold(ledgers);
        carts.retain(|cart| !cart.missing.is_empty());
    }

    fn end_refunded(&mut self, ledgers: &mut [Ledger]) {
        let mut failed = Vec::new();
        for (scope, rows) in self.found.refunds() {
            let Err(why) = end_key(ledgers, self.filed, scope) else { continue };
            let sales = rows.iter().map(|row| self.found.by_row[row]);
            let needs_key = |it: &&PaidSale| it.as_order || scope.name.stock_item().is_some();
            failed.extend(sales.filter(needs_key).map(|sale| (sale, why.clone())));
        }
        failed.into_iter().for_each(|(sale, why)| self.found.list(sale, why));
    }

    /// Tries each placement once. Keeps those that do not fit, and returns their reasons.
    fn place_each(&mut self, placer: &mut SalePlacer<'_>) -> Vec<String> {
        let mut reasons = Vec::new();
        self.placements.iter().flatten().for_each(|lost| placer.announce(lost));
        for sales in std::mem::take(&mut self.placements) {
            sales.iter().for_each(|lost| placer.begin(lost));
            let unshipped = |it: &HoldView| {
                it.unshipped().min(*self.unshipped.get(&it.id).unwrap_or(&u64::MAX))
            };
            let warn = |it: &LostSale| self.found.warnings(placer.shards(), &it.sale, unshipped);
            let warnings: Vec<_> = sales.iter().map(warn).collect();
            let SalesMatch { results, listed, .. } = &self.found;
            let is_recorded = |row| results.contains_key(&row) && !listed.contains_key(&row);
            let has_turn =
                sales.iter().try_for_each(|it| self.queue.check(it.sale.row, is_recorded));
            let placed = has_turn.and_then(|()| match &sales[..] {
                [lost] if !lost.joins_order => placer.place(lost).map(|hold| vec![vec![hold]]),
                lines => placer.place_order(&Vec::from_iter(lines.iter().map(|it| &it.sale))),
            });
            match placed {
                Ok(holds) => {
                    for ((lost, holds), warnings) in sales.into_iter().zip(holds).zip(warnings) {
                        self.warn(placer.ledgers, &lost.sale, &warnings);
                        self.note_sold(lost, holds);
                    }
                }
                Err(why) => {
                    self.placements.push(sales);
                    reasons.push(why);
                }
            }
        }
        reasons
    }

    fn note_sold(&mut self, lost: LostSale, holds: Vec<HoldId>) {
        let row = lost.sale.row;
        if lost.key.is_none() {
            self.unshipped.extend(unshipped_of(self.found.by_row[&row], &holds));
            let known = self.found.holds.entry(row).or_default();
            known.retain(|id| !holds.contains(id));
            known.extend(holds);
        }
        self.found.settle(row, RowResult::Placed);
        self.found.repaired.extend(lost.replaces);
    }

    fn warn(&mut self, shards: &[Ledger], sale: &PaidSale, warnings: &[RowWarning]) {
        let ledgers = WithFiled(shards, self.filed);
        let warned = &mut self.report.warned;
        if sale.lacks_region() && has_several_regions(shards, &sale.scope.name) {
            warned.without_region.push(sale.row);
        }
        for warning in warnings {
            match warning {
                RowWarning::Undated => warned.undated.push(sale.row),
                RowWarning::UnknownPredecessor => warned.unknown_predecessors.push(sale.row),
                RowWarning::Misspelt => {} // `into_report` adds these, also for listed rows.
                RowWarning::RestockAssumed => {
                    let old =
                        sale.exchange().and_then(|it| it.find(ledgers, &sale.scope.name.tenant));
                    for name in old.iter().flat_map(|old| item_and_parts(ledgers, &old.name)) {
                        self.restocked.entry(name).or_insert(sale.row);
                    }
                }
            }
        }
    }
}

fn unshipped_of(sale: &PaidSale, holds: &[HoldId]) -> impl Iterator<Item = (HoldId, u64)> {
    let unshipped = sale.quantity.saturating_sub(sale.shipped);
    holds.iter().filter(|_| sale.shipped > 0).map(move |id| (*id, unshipped))
}

/// Reads an item from its home shard.
fn find_item(ledgers: &[Ledger], name: &ItemName) -> Option<Box<ItemView>> {
    let home = &ledgers[usize::from(home_of(ledgers, name).0)];
    let Found::Item(view) = home.run_query(&Query::Item(name.clone())) else { return None };
    Some(view)
}

fn has_several_regions(ledgers: &[Ledger], name: &ItemName) -> bool {
    find_item(ledgers, name).is_some_and(|item| item.regions.len() > 1)
}

fn item_and_parts(ledgers: Shards<'_>, name: &ItemName) -> Vec<ItemName> {
    let parts = includes_of(ledgers, name).into_iter();
    parts.map(|it| ItemName { item: it.item, ..name.clone() }).chain([name.clone()]).collect()
}

/// Releases or voids a refunded key. A sale whose units came back stays as it is.
fn end_key(ledgers: &mut [Ledger], filed: &FetchedRows, scope: &KeyScope) -> Result<(), String> {
    if WithFiled(ledgers, filed).has_filed_verdict(scope) {
        return Ok(());
    }
    let KeyScope { name, region, buyer, key } = scope.clone();
    recall_for(ledgers, filed, &Place { name, region, buyer, key, ..Place::default() })?;
    if scope.name.stock_item().is_none() && receipt(Offline(ledgers), scope).is_none() {
        open_book(ledgers, &scope.name.tenant);
    }
    let (shard, _) = receipt(Offline(ledgers), scope).ok_or("the item has no such region")?;
    let refund = Command::RecordRefund(RecordRefund { scope: scope.clone() });
    decide(ledgers, shard, refund).map(drop)
}

/// Applies a command. The error explains a refusal as the API would.
fn decide(ledgers: &mut [Ledger], shard: ShardId, command: Command) -> Result<Answer, String> {
    let answer =
        apply_command(ledgers, shard, command).unwrap_or(Answer::Refused(Refusal::NotOwner));
    if let Answer::Refused(refusal) = answer { Err(describe_refusal(refusal)) } else { Ok(answer) }
}
