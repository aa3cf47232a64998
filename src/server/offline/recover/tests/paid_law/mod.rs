//! The law of `--sales`: every paid unit is recorded exactly once, or a row is listed and every
//! item that it needs stays off sale.
//!
//! The expectation comes from the buyers' orders alone, and is compared with the sold holds.
//! `LAWS_CASES` sets the number of seeds.

mod history;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::{
    Command, Found, HoldState, ItemName, KeyScope, Ledger, NodeId, Place, Query, UnixMs, home_shard,
};

use self::history::{Dice, Fate, History, ITEMS, Order, SHARDS, TENANTS, includes, name, seats_of};
use super::settings;
use crate::clock::WallClock;
use crate::kit;
use crate::offline::recover::{ClusterRecovery, OldCluster, PaidSale, RecoveryOptions};
use crate::storage::Identity;

const SEEDS: u64 = 200;
/// A row without a region took the line of another region, whose own row was misspelt.
const RARE_SEEDS: [u64; 2] = [871, 1_256];

/// The number of an item's units, and the sorted ids of those that have names.
type Units = (u64, Vec<String>);

/// A history, the place where each shard's log ends, and the shop's file.
struct Case {
    history: History,
    ends: [usize; SHARDS as usize],
    /// Each row, with the items that its units are really of.
    rows: Vec<(PaidSale, BTreeSet<ItemName>)>,
    /// Whether nothing stands in the way of any row.
    is_clean: bool,
}

/// Returns the units of a placement's item and of its parts.
fn units_of(place: &Place, quantity: u64) -> impl Iterator<Item = (ItemName, u64)> {
    let parts = includes(&place.name.item).iter().copied();
    let all = std::iter::once((place.name.item.as_str(), 1)).chain(parts);
    all.map(move |(item, each)| (name(&place.name.tenant, item), each * quantity))
}

impl Case {
    fn new(seed: u64) -> Option<Case> {
        let dice = &mut Dice::new(seed);
        let [shares_keys, is_sloppy, diverges] = [50, 40, 35].map(|percent| dice.chance(percent));
        let history = History::new(dice, shares_keys);
        // No file can tell an unpaid cart from a paid one with the same buyer and key.
        let orders = &history.orders;
        let mut unpaid = orders.iter().filter(|it| !it.is_paid() && !it.request.lines.is_empty());
        if unpaid.any(|cart| orders.iter().any(|it| it.is_paid() && it.shares_key_with(cart))) {
            return None;
        }
        let mut ends = [dice.below(history.log.len() + 1); SHARDS as usize];
        if diverges {
            ends = ends.map(|_| dice.below(history.log.len() + 1));
        }
        let contradicts = |it: &Order| {
            matches!(it.fate, Fate::PaidButReleased | Fate::ConfirmedInPart) || !it.is_granted
        };
        // These rows could also come from an export that lists a bundle's parts.
        let spells_out_bundle = |order: &Order| {
            let is_ordered =
                |(part, _): &(&str, u64)| order.requested().any(|it| it.name.item == *part);
            let mut bundles = order.requested().map(|it| includes(&it.name.item));
            bundles.any(|parts| parts.len() > 1 && parts.iter().all(is_ordered))
        };
        let is_clean = !(shares_keys
            || orders.iter().any(spells_out_bundle)
            || is_sloppy
            || diverges
            || history.is_tight
            || orders.iter().any(contradicts));
        let mut case = Case { history, ends, rows: Vec::new(), is_clean };
        case.write_file(dice, is_sloppy);
        Some(case)
    }

    /// Returns whether the shard of an order's first hold has kept an entry.
    fn has_kept(&self, entry: Option<usize>) -> bool {
        let kept = |number: usize| {
            let (shard, _) = self.history.log[number].as_ref()?;
            Some(number < self.ends[usize::from(shard.0)])
        };
        entry.and_then(kept).unwrap_or(false)
    }

    fn write_file(&mut self, dice: &mut Dice, is_sloppy: bool) {
        let mut rows: Vec<(PaidSale, BTreeSet<ItemName>)> = Vec::new();
        let orders = &self.history.orders;
        for order in orders.iter().filter(|order| order.is_paid()) {
            let is_alone = orders.iter().filter(|it| it.shares_key_with(order)).count() == 1;
            // A cart that the ledgers have stands for its lines.
            let omits_lines = is_alone && self.has_kept(order.placed_in) && dice.chance(30);
            let first = &order.request.cart;
            // A shop leaves out what it has refunded in full.
            let omits_first = is_alone && first.quantity == 1 && self.has_kept(order.refunded_in);
            let omits_first = is_sloppy && omits_first && !omits_lines && dice.chance(50);
            let is_wanted = |(at, it): &(usize, &Place)| match at {
                0 => !omits_first,
                _ => !omits_lines || it.name == first.name,
            };
            for (_, place) in order.requested().enumerate().filter(is_wanted) {
                let scope = place.borrowed().key_scope().owned();
                let needs = units_of(place, 1).map(|(item, _)| item).collect();
                let (quantity, seats) = (place.quantity, seats_of(place));
                let sale = PaidSale::new(0, scope, quantity, seats);
                add_row(&mut rows, sale, needs);
            }
        }
        for (mut sale, needs) in rows {
            if is_sloppy && dice.chance(30) {
                let exact = sale.clone();
                // Two exports that overlap repeat a row.
                if misspell(dice, &mut sale.scope) && dice.chance(30) {
                    add_row(&mut self.rows, exact, needs.clone());
                }
            }
            add_row(&mut self.rows, sale, needs);
        }
        for at in 0..self.rows.len() {
            let other = at + dice.below(self.rows.len() - at);
            self.rows.swap(at, other);
            self.rows[at].0.row = at;
        }
    }

    /// Returns the paid units of each item, without those whose refund the ledgers have.
    fn paid_units(&self) -> BTreeMap<ItemName, Units> {
        let mut paid: BTreeMap<ItemName, Units> = BTreeMap::new();
        for order in self.history.orders.iter().filter(|order| order.is_paid()) {
            for (at, place) in order.requested().enumerate() {
                let refunded = usize::from(at == 0 && self.has_kept(order.refunded_in));
                for (item, units) in units_of(place, place.quantity - refunded as u64) {
                    paid.entry(item).or_default().0 += units;
                }
                let seats = &mut paid.entry(place.name.clone()).or_default().1;
                seats.extend(seats_of(place).into_iter().skip(refunded));
                seats.sort();
            }
        }
        paid
    }

    fn recover(&self, ledgers: Vec<Ledger>) -> ClusterRecovery {
        let identity = Identity {
            rule: Default::default(),
            cluster_id: [1; 16],
            node: NodeId(1),
            log_uuid: [2; 16],
            settings: settings(SHARDS),
            region: String::new(),
            created_at: UnixMs(0),
        };
        let (members, access, sources) = (Vec::new(), Default::default(), Vec::new());
        let old = OldCluster {
            identity,
            members,
            access,
            term: 0,
            complete_until: None,
            sources,
            volumes: Default::default(),
        };
        let sales = self.rows.iter().map(|(sale, _)| sale.clone()).collect();
        let options =
            RecoveryOptions { sales: Some((sales, WallClock::system())), ..Default::default() };
        ClusterRecovery::reconcile(old, Vec::new(), ledgers, &options).expect("a recovery")
    }

    /// Checks the law. `resumable` is the resume file. The command exits 0 unless a row is listed.
    fn check(&self, recovery: &ClusterRecovery, resumable: &[ItemName]) -> Result<(), String> {
        let (paid, unfit) = (self.paid_units(), &recovery.sales().unfit);
        let is_off_sale = |item: &ItemName| {
            let mut doubts = recovery.left().doubts.iter();
            !resumable.contains(item) && doubts.any(|it| name(&it.tenant, &it.item) == *item)
        };
        for item in TENANTS.into_iter().flat_map(|tenant| ITEMS.map(|item| name(tenant, item))) {
            let (paid, sold) =
                (paid.get(&item).cloned().unwrap_or_default(), sold(recovery, &item));
            if paid != sold && (unfit.is_empty() || !is_off_sale(&item)) {
                let fault = match (is_off_sale(&item), sold.0 > paid.0) {
                    (true, _) => "no row is listed",
                    (false, true) => "units count twice",
                    (false, false) => "paid units go on sale",
                };
                return Err(format!("{fault}: {item:?} has sold {sold:?} of {paid:?}"));
            }
        }
        for listed in unfit {
            if let Some(item) = self.rows[listed.row].1.iter().find(|item| !is_off_sale(item)) {
                return Err(format!("a listed row's item goes on sale: {item:?} of {listed:?}"));
            }
        }
        Ok(())
    }

    /// Returns the numbers of known, confirmed, placed and listed rows.
    fn run(&self) -> Result<[usize; 4], String> {
        let first = self.recover(self.history.ledgers_at(self.ends));
        let describe = |fault, of: &ClusterRecovery| format!("{fault}\n{:?}", of.sales());
        self.check(&first, &first.resumable()).map_err(|fault| describe(fault, &first))?;
        let report = first.sales().clone();
        if self.is_clean && !report.unfit.is_empty() && !self.ends_within_a_cart() {
            return Err(describe("a row is listed without a reason: ".to_owned(), &first));
        }
        // The restored cluster may be lost too, and be restored with the same file.
        if report.unfit.is_empty() {
            let second = self.recover(first.ledgers);
            let again = |fault| describe(format!("the second time, {fault}"), &second);
            self.check(&second, &[]).map_err(again)?;
        }
        Ok([report.known, report.confirmed, report.placed, report.unfit.len()])
    }

    /// Returns whether the logs end while a cart is gathering, so that it may lack a line.
    fn ends_within_a_cart(&self) -> bool {
        let carts = self.history.orders.iter().filter(|it| !it.request.lines.is_empty());
        let entries = self.history.log[..self.ends[0]].iter().flatten();
        let gathered = entries.filter(|(_, command)| matches!(command, Command::Gathered(_)));
        carts.filter(|cart| self.has_kept(cart.placed_in)).count() > gathered.count()
    }

    fn describe(&self) -> String {
        let place = |it: &Place| format!("{} {:?} {}", it.name.item, it.region, it.quantity);
        let orders = self.history.orders.iter().map(|order| {
            let Order { request, fate, is_granted, placed_in, refunded_in } = order;
            let (Place { name, buyer, key, .. }, granted) = (&request.cart, is_granted);
            let (places, tenant) = (Vec::from_iter(order.requested().map(place)), &name.tenant);
            let entries = (placed_in, refunded_in);
            format!("{tenant} {buyer:?} {key} {places:?} {fate:?} {granted} {entries:?}\n")
        });
        let rows = self.rows.iter().map(|(PaidSale { row, scope, quantity, seats, .. }, _)| {
            format!("row {row}: {scope:?} {quantity} {seats:?}\n")
        });
        let home = |item| home_shard(name(TENANTS[0], item).borrowed(), SHARDS).0;
        let shards = format!("homes {:?}, ends {:?}", ITEMS.map(home), self.ends);
        orders.chain(rows).chain([shards]).collect()
    }
}

/// Adds a row, or adds its units to the row of the same item, region, buyer and key.
fn add_row(
    rows: &mut Vec<(PaidSale, BTreeSet<ItemName>)>,
    sale: PaidSale,
    needs: BTreeSet<ItemName>,
) {
    match rows.iter_mut().find(|(it, _)| it.scope == sale.scope) {
        Some((row, all)) => {
            row.quantity += sale.quantity;
            row.seats.extend(sale.seats);
            all.extend(needs);
        }
        None => rows.push((sale, needs)),
    }
}

/// Changes one cell as spreadsheets and exports do. Returns whether the row still names its sale.
fn misspell(dice: &mut Dice, scope: &mut KeyScope) -> bool {
    let before = scope.clone();
    let respell = |name: &str| name.trim_start_matches('0').to_uppercase();
    match dice.below(9) {
        0 => scope.key = respell(&scope.key),
        1 => scope.key = format!("{}{}", dice.pick(&["'", "#"]), scope.key),
        2 => scope.key = format!("{}.0", respell(&scope.key)),
        3 => scope.buyer = scope.buyer.as_deref().map(respell),
        4 => scope.buyer = None,
        5 => scope.name.item = respell(&scope.name.item),
        6 => scope.name.tenant = dice.pick(&[&respell(&scope.name.tenant), "default"]).to_owned(),
        _ if scope.region.is_none() => scope.region = Some("default".to_owned()),
        _ => scope.region = None,
    }
    before.region.is_none() || scope.region.is_some()
}

fn sold(recovery: &ClusterRecovery, item: &ItemName) -> Units {
    let (name, state) = (item.clone(), Some(HoldState::Sold));
    let query = Query::Holds { name, buyer: None, state, after: None, limit: 999 };
    let mut units = Units::default();
    for ledger in recovery.ledgers() {
        let Found::Holds { holds, .. } = ledger.run_query(&query) else { continue };
        for hold in holds {
            units.0 += hold.sold;
            units.1.extend(hold.facts.and_then(|facts| facts.units).unwrap_or_default());
        }
    }
    units.1.sort();
    units
}

#[test]
fn every_paid_unit_is_recorded_once_or_all_its_items_stay_off_sale() {
    let seeds = kit::cases(SEEDS);
    let (mut rows, mut failed) = ([0; 4], BTreeMap::<String, Vec<u64>>::new());
    for seed in (1..=seeds).chain(RARE_SEEDS) {
        let Some(case) = Case::new(seed) else { continue };
        match case.run() {
            Ok(counts) => rows = std::array::from_fn(|at| rows[at] + counts[at]),
            Err(fault) => {
                let kind = fault.split(':').next().unwrap_or_default().to_owned();
                let seeds = failed.entry(kind).or_default();
                if seeds.len() < 5 {
                    println!("seed {seed}: {fault}\n{}\n", case.describe());
                }
                seeds.push(seed);
            }
        }
    }
    println!("known, confirmed, placed and listed rows: {rows:?}");
    assert!(failed.is_empty(), "the seeds that break the law: {failed:?}");
    let [known, confirmed, placed, listed] = rows;
    assert!(rows.iter().all(|count| *count > 0) && known + confirmed + placed > 2 * listed);
}
