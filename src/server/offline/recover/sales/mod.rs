//! Records the sales that a shop knows to be paid, so that their units are not sold again.
//!
//! `ledger/paid/` compares the rows with the ledgers. This folder confirms, places, ends and ships
//! the missing ones.
//!
//! The law: every paid unit is recorded exactly once, or a row is listed and every item that it
//! needs stays off sale. A row that could mean two things is therefore listed.

mod book;
mod bundles;
mod history;
mod placing;
mod report;
mod shipments;
mod spellings;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::cart::BrokenCart;
use holdfast_ledger::history::FetchedRows;
use holdfast_ledger::paid::Shards::{Offline, WithFiled};
use holdfast_ledger::paid::{
    LookalikeCursor, LostSale, RowResult, RowWarning, SalesMatch, SeatQueue, includes_of,
    lacks_line, purchases, receipt,
};
pub use holdfast_ledger::paid::{PaidSale, PredecessorName, SalePredecessor};
use holdfast_ledger::{
    Answer, Command, Confirm, Gathered, HoldId, HoldView, ItemName, KeyScope, Ledger, Place,
    RecordRefund, Refusal, ShardId,
};

pub(super) use self::history::fetch_filed;
use self::history::recall_for;
use self::placing::SalePlacer;
pub use self::report::{SalesReport, UnfitSale, WarnedRows};
use self::spellings::ItemSpellings;
use super::pause::{apply_command, open_book};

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
    /// The items that have restocked a parcel on an assumption, each with the first such row.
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
                let (cart, tenant) = (paid.hold.id, paid.hold.name.tenant.clone());
                let gathered = Command::Gathered(Gathered { cart, tenant, has_all: true });
                apply_command(ledgers, paid.shard, gathered);
            }
            if let Err(why) = confirm(ledgers, paid.shard, paid.confirm.clone()) {
                work.found.doubt_confirm(&paid, &why);
            }
        }
    }
    work.end_refunded(ledgers);
    work
}

impl SalesWork<'_> {
    /// Finds the paid units that are not sold. Carts must be reconciled, and no time has passed.
    pub(super) fn find_lost(&mut self, shards: &[Ledger]) {
        let (ledgers, found) = (WithFiled(shards, self.filed), &mut self.found);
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
        let lost = std::mem::take(&mut self.placements);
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
            lost.iter().for_each(|lost| self.found.doubt(&lost.sale, why.clone()));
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
                    self.found.doubt(anchor, lacks_line(hold.line.unwrap_or_default()));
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
        failed.into_iter().for_each(|(sale, why)| self.found.doubt(sale, why));
    }

    /// Tries each placement once. Returns those that do not fit, with the reasons.
    fn place_each(
        &mut self,
        placer: &mut SalePlacer<'_>,
        placements: Vec<Vec<LostSale>>,
    ) -> Vec<(Vec<LostSale>, String)> {
        let mut failed = Vec::new();
        for sales in placements {
            let unshipped = |it: &HoldView| {
                it.unshipped().min(*self.unshipped.get(&it.id).unwrap_or(&u64::MAX))
            };
            let warn = |it: &LostSale| self.found.warnings(placer.shards(), &it.sale, unshipped);
            let warnings: Vec<_> = sales.iter().map(warn).collect();
            let SalesMatch { results, doubts, .. } = &self.found;
            let is_recorded = |row| results.contains_key(&row) && !doubts.contains_key(&row);
            let has_turn =
                sales.iter().try_for_each(|it| self.queue.check(it.sale.row, is_recorded));
            let placed = has_turn.and_then(|()| match &sales[..] {
                [lost] if !lost.joins_order => placer.place(lost).map(|hold| vec![vec![hold]]),
                lines => placer.place_order(&Vec::from_iter(lines.iter().map(|it| &it.sale))),
            });
            match placed {
                Ok(holds) => {
                    for ((lost, holds), warnings) in sales.into_iter().zip(holds).zip(warnings) {
                        warnings
                            .into_iter()
                            .for_each(|it| self.warn(placer.ledgers, &lost.sale, it));
                        self.note_sold(lost, holds);
                    }
                }
                Err(why) => failed.push((sales, why)),
            }
        }
        failed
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

    fn warn(&mut self, ledgers: &[Ledger], sale: &PaidSale, warning: RowWarning) {
        match warning {
            RowWarning::Undated => self.report.warned.undated.push(sale.row),
            RowWarning::UnknownPredecessor => {
                self.report.warned.unknown_predecessors.push(sale.row)
            }
            RowWarning::RestockAssumed => {
                let (ledgers, tenant) = (WithFiled(ledgers, self.filed), &sale.scope.name.tenant);
                let Some(old) = sale.exchange().and_then(|it| it.find(ledgers, tenant)) else {
                    return;
                };
                let parts = includes_of(ledgers, &old.name).into_iter().map(|part| part.item);
                for item in parts.chain([old.name.item]) {
                    self.restocked
                        .entry(ItemName { tenant: tenant.clone(), item })
                        .or_insert(sale.row);
                }
            }
        }
    }
}

fn unshipped_of(sale: &PaidSale, holds: &[HoldId]) -> impl Iterator<Item = (HoldId, u64)> {
    holds
        .iter()
        .filter(|_| sale.shipped > 0)
        .map(|id| (*id, sale.quantity.saturating_sub(sale.shipped)))
}

/// Releases or voids a refunded key. A sale whose units came back stays as it is.
fn end_key(ledgers: &mut [Ledger], filed: &FetchedRows, scope: &KeyScope) -> Result<(), String> {
    if WithFiled(ledgers, filed).has_filed_verdict(scope) {
        return Ok(());
    }
    let KeyScope { name, region, buyer, key } = scope.clone();
    recall_for(ledgers, filed, &Place { name, region, buyer, key, ..Place::default() })?;
    if scope.name.stock_item().is_none() && receipt(Offline(ledgers), scope).is_none() {
        open_book(ledgers, &scope.name.tenant).ok_or(
            "the backup is older than the upgrade that allowed orders. Upgrade the new cluster, \
             and run `holdfast sales record`",
        )?;
    }
    let (shard, _) = receipt(Offline(ledgers), scope).ok_or("the item has no such region")?;
    let refund = Command::RecordRefund(RecordRefund { scope: scope.clone() });
    decide(ledgers, shard, refund).map(drop).map_err(describe)
}

fn confirm(ledgers: &mut [Ledger], shard: ShardId, confirm: Confirm) -> Result<(), String> {
    decide(ledgers, shard, Command::Confirm(confirm)).map(drop).map_err(describe)
}

/// Applies a command, and separates its refusal from other answers.
fn decide(ledgers: &mut [Ledger], shard: ShardId, command: Command) -> Result<Answer, Refusal> {
    let answer = apply_command(ledgers, shard, command).ok_or(Refusal::NotOwner)?;
    if let Answer::Refused(refusal) = answer { Err(refusal) } else { Ok(answer) }
}

/// Explains a refusal as the API would.
fn describe(refusal: Refusal) -> String {
    crate::http::describe_refusal(refusal)
}
