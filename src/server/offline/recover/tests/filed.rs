//! Rows whose sales, refunds or predecessors are in the history.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::shop::history::{FetchedRows, HistoryPoint, Sought};
use holdfast_ledger::shop::paid::{SalesMatch, Shards, WantedRows};
use holdfast_ledger::{
    Command, Define, GiveUpVolume, HoldState, HomeRule, Ledger, LimitChange, OrderBook, Place,
    SchemaVersion, SetLimits, SetOrderBook, ShardId, UnixMs,
};
use parking_lot::Mutex;

use super::paid::upgrade;
use super::sales::{Shop, item, place};
use super::{HOME, settings};
use crate::clock::WallClock;
use crate::offline::recover::reconciliation::reconcile_shards;
use crate::offline::recover::{
    PaidSale, PredecessorName, RecoveryOptions, SalePredecessor, SalesReport,
};
use crate::offline::volumes::{VolumeProgress, take_unsaved};

const DAY_MS: u64 = 86_400_000;

/// A shop of one shard, with the items 0 and 2. Its time is ahead of the wall clock.
fn new_shop() -> Shop {
    let mut shop = Shop(vec![Ledger::founded(HOME, settings(1), HomeRule::Tenant)]);
    shop.pass(WallClock::system().now().0 + DAY_MS);
    upgrade(&mut shop.0[0], SchemaVersion(8));
    for name in [item(0), item(2)] {
        shop.send(0, Command::Define(Define { name, total: Some(99), ..Define::default() }));
    }
    shop.send(0, Command::SetOrderBook(SetOrderBook::open("t")));
    shop
}

fn single(number: u16, buyer: &str, units: u64) -> PaidSale {
    PaidSale::new(0, place(number, buyer, units).borrowed().key_scope().owned(), units, Vec::new())
}

fn line(number: u16, buyer: &str, units: u64) -> PaidSale {
    PaidSale { as_order: true, ..single(number, buyer, units) }
}

fn refunded(sale: PaidSale) -> PaidSale {
    PaidSale { is_refunded: true, ..sale }
}

/// Ann's order, Bob's hold, and two refunds.
fn old_rows() -> Vec<PaidSale> {
    let sold = [line(0, "ann", 2), line(2, "ann", 1), single(0, "bob", 3)];
    sold.into_iter().chain([line(0, "cy", 1), single(2, "dee", 1)].map(refunded)).collect()
}

impl Shop {
    fn restore(&mut self, mut rows: Vec<PaidSale>) -> SalesReport {
        rows.iter_mut().enumerate().for_each(|(row, sale)| sale.row = row);
        let sales = Some((rows, WallClock::system()));
        let options = RecoveryOptions { sales, ..Default::default() };
        reconcile_shards(&mut self.0, &options, &Default::default()).expect("paused").sales
    }

    /// Files every record. The volume stays in the ledger's queue.
    fn file_all(&mut self) {
        [2, 100, 100].into_iter().for_each(|days| self.pass(days * DAY_MS));
        let due = self.0[0].due_sales(Default::default()).0.expect("due rows");
        self.send(0, Command::Archive(due));
        assert_eq!(self.0[0].retained_records(), 0);
    }

    fn limit(&mut self, retention_days: u64, history_days: u64) {
        let [sold_retention_ms, history_ms] =
            [retention_days, history_days].map(|it| Some(it * DAY_MS));
        let change = LimitChange { sold_retention_ms, history_ms, items_max: None };
        self.send(0, Command::SetLimits(SetLimits { shard: HOME, change }));
    }

    /// Restores lost sales that were paid 201, 150, 50 and 1 days ago. Returns the listed ages.
    fn listed_ages(&mut self) -> Vec<u64> {
        let (ages, now) = ([201, 150, 50, 1], self.0[0].now().0);
        let lost = |days: u64| PaidSale {
            paid_at: Some(UnixMs(now - days * DAY_MS)),
            ..line(0, &format!("b{days}"), 1)
        };
        let report = self.restore(ages.map(lost).into());
        assert_eq!(report.placed + report.unfit.len(), ages.len(), "{report:?}");
        report.unfit.iter().map(|it| ages[it.row]).collect()
    }

    /// Returns the sold units, and the rows that are filed.
    fn sold_and_filed(&self) -> (u64, u64) {
        (self.0[0].figures().units_sold, self.0[0].history().figures().rows)
    }
}

fn old_shop() -> Shop {
    let mut shop = new_shop();
    assert_eq!(shop.restore(old_rows()).unfit, []);
    shop.file_all();
    shop
}

fn known(known: usize) -> SalesReport {
    SalesReport { known, ..SalesReport::default() }
}

#[test]
fn filed_sales_and_refunds_are_known_and_stay_filed() {
    let (mut shop, mut rows) = (old_shop(), old_rows());
    let before = shop.sold_and_filed();
    (rows[0].shipped, rows[2].shipped, rows[2].paid_at) = (2, 3, Some(UnixMs(1)));
    assert_eq!(shop.restore(rows), known(5));
    assert_eq!(shop.restore(vec![single(2, "ann", 1)]), known(1));
    assert_eq!((shop.sold_and_filed(), before.0), (before, 6));
    assert_eq!(shop.0[0].retained_records(), 0);
}

#[test]
fn row_that_contradicts_history_is_listed() {
    for (row, words) in [
        (line(0, "ann", 3), "other items or units"),
        (single(0, "ann", 3), "other units"),
        (single(0, "bob", 4), "other units"),
        (refunded(line(0, "ann", 2)), "is sold"),
        (refunded(single(0, "bob", 3)), "is sold"),
        (line(0, "cy", 1), "voided"),
        (single(2, "dee", 1), "voided"),
        (single(0, "Bob", 3), "looks like hold"),
        (line(0, "ANN", 2), "looks like a line of order"),
        (PaidSale { paid_at: Some(UnixMs(1)), ..single(0, "eve", 3) }, "a deleted item"),
    ] {
        let mut shop = old_shop();
        let (before, report) = (shop.sold_and_filed(), shop.restore(vec![row.clone()]));
        assert!(report.unfit.iter().any(|it| it.why.contains(words)), "{row:?}: {report:?}");
        assert_eq!(shop.sold_and_filed(), before);
    }
}

#[test]
fn lost_exchange_recalls_its_predecessor_and_returns_it_once() {
    for (old, is_by_id) in [0, 2].into_iter().flat_map(|at| [(at, false), (at, true)]) {
        let (mut shop, mut rows) = (new_shop(), old_rows());
        shop.restore(old_rows());
        let mut swap = PaidSale { quantity: 1, ..rows[old].clone() };
        let mut sold = shop.holds(&item(0), HoldState::Sold).into_iter();
        let hold = if is_by_id {
            rows.clear();
            PredecessorName::Id(sold.find(|it| it.buyer == swap.scope.buyer).expect("a sale").id)
        } else {
            PredecessorName::Key(Box::new(swap.scope.clone()))
        };
        shop.file_all();
        let (units, filed) = shop.sold_and_filed();
        swap.predecessor =
            Some(SalePredecessor { hold, returned: 1, seats: Vec::new(), restock: Some(true) });
        (swap.scope.key, swap.paid_at) = ("swap".to_owned(), Some(shop.0[0].now()));
        rows.push(swap);
        assert_eq!(shop.restore(rows.clone()), SalesReport { placed: 1, ..known(rows.len() - 1) });
        assert_eq!(shop.sold_and_filed(), (units, filed - 1), "{rows:?}");
        assert_eq!(shop.restore(rows.clone()), known(rows.len()));
        shop.file_all();
        assert_eq!(shop.restore(rows.clone()), known(rows.len()));
        assert_eq!(shop.sold_and_filed(), (units, filed + 1));
    }
}

#[test]
fn filed_order_that_has_expired_leads_to_its_filed_substitute() {
    let (mut shop, row) = (new_shop(), line(0, "ann", 2));
    let cart = Place { name: OrderBook::of("t").owned(), ..place(0, "ann", 1) };
    shop.send(0, CartOrder { cart, lines: vec![place(0, "ann", 2)] }.whole());
    shop.pass(DAY_MS / 2);
    assert_eq!(shop.restore(vec![row.clone()]).placed, 1);
    shop.file_all();
    assert_eq!(shop.restore(vec![row.clone()]), known(1));
    assert_eq!(shop.restore(vec![refunded(row)]).unfit.len(), 1);
    assert_eq!(shop.sold_and_filed(), (2, 2));
}

#[test]
fn missing_volume_lists_every_row_that_memory_lacks() {
    let (mut shop, recent) = (old_shop(), vec![single(0, "eve", 1)]);
    assert_eq!(shop.restore(recent.clone()).warned.undated, [0]);
    take_unsaved(&mut shop.0[0]);
    let report = shop.restore([old_rows(), recent].concat());
    let listed = report.unfit.iter().filter(|it| it.why.contains("volume 0 of shard 0"));
    assert_eq!((listed.count(), report.known, shop.sold_and_filed().0), (5, 1, 7), "{report:?}");
}

#[test]
fn check_asks_for_an_order_that_is_filed_between_any_two_reads() {
    let rows = [line(0, "ann", 3)];
    let is_listed = |ledgers: Shards<'_>| {
        let mut found = SalesMatch::new(&rows);
        found.screen(ledgers, &[&rows[0]]);
        found.compare(ledgers, &[&rows[0]]);
        found.into_check(ledgers).rows[&0].result.is_none()
    };
    let mut wrong = 0;
    for filed_at in 0.. {
        let (mut shop, mut filed) = (new_shop(), FetchedRows::default());
        shop.restore(old_rows());
        let (shop, reads) = (Mutex::new(shop), AtomicUsize::new(0));
        let reader = |_: ShardId, read: &mut dyn FnMut(&Ledger)| {
            if reads.fetch_add(1, Ordering::Relaxed) == filed_at {
                shop.lock().file_all();
            }
            read(&shop.lock().0[0]);
        };
        let misses = Mutex::new(BTreeSet::new());
        let note_miss = |_: HistoryPoint, sought: Sought| misses.lock().extend([sought]);
        if !is_listed(Shards::Replicas(1, &reader, &filed, &note_miss)) {
            let Shop(ledgers) = shop.into_inner();
            let history = ledgers[0].history();
            let wanted = WantedRows::new(misses.into_inner(), &[]);
            history.unsaved().for_each(|volume| filed.pick(history, volume, &wanted));
            assert!(is_listed(Shards::WithFiled(&ledgers, &filed)));
            wrong += 1;
        } else if reads.into_inner() <= filed_at {
            break;
        }
    }
    assert!(wrong > 1, "{wrong} runs needed the row");
}

/// The limits are set one after another, 202 days after the only volume's sales.
#[test]
fn lost_row_is_listed_only_if_the_limits_have_ever_let_its_sale_be_forgotten() {
    for (limits, listed) in [
        (&[(2, 3_660)][..], &[][..]),
        (&[(2, 180)], &[201]),
        (&[(2, 180), (2, 3_660)], &[201]),
        (&[(90, 0), (2, 3_660)], &[201, 150]),
        (&[(9, 0), (90, 0)], &[201, 150, 50]),
    ] {
        let mut shop = old_shop();
        limits.iter().for_each(|(retention, history)| shop.limit(*retention, *history));
        assert_eq!(shop.listed_ages(), listed, "{limits:?}");
    }
}

#[test]
fn lost_volume_lists_no_row_that_was_paid_long_after_its_sales() {
    for is_given_up in [false, true] {
        let mut shop = old_shop();
        take_unsaved(&mut shop.0[0]);
        if is_given_up {
            shop.send(0, Command::GiveUpVolume(GiveUpVolume { shard: HOME, volume: 0 }));
        }
        assert_eq!(shop.listed_ages(), [201]);
    }
}

#[test]
fn search_of_the_volumes_reports_its_progress() {
    let lines = Arc::new(Mutex::new(Vec::new()));
    let (shown, sales) = (Arc::clone(&lines), vec![single(0, "bob", 3)]);
    let options = RecoveryOptions {
        sales: Some((sales, WallClock::system())),
        progress: VolumeProgress::new(move |line| shown.lock().push(line)),
        ..Default::default()
    };
    reconcile_shards(&mut old_shop().0, &options, &Default::default()).expect("paused");
    assert_eq!(*lines.lock(), ["looking for the paid sales in volume 1 of 1"]);
}
