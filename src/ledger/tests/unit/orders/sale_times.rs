//! The time of a sale, and the lists of an item's sales by that time.

use super::filing::FilingShop;
use super::*;
use crate::shop::sales::{ListedSale, SaleFigures, SalePosition, SaleSearch, SaleStep};

/// The items of two lines, and `None` for the order book.
const LINES_AND_BOOK: [Option<&str>; 3] = [Some("a"), Some("b"), None];

/// Returns the search for all sales of an item, or for all paid orders.
fn search_in(ledger: &Ledger, item: Option<&str>) -> SaleSearch {
    let name = item.map_or(OrderBook::of("t").owned(), named);
    let (item, _) = ledger.named(name.borrowed()).expect("an item");
    SaleSearch { item, from: SalePosition::default(), until: UnixMs(u64::MAX), limit: 999 }
}

/// Returns each sale's time since the start, and whether it is dated.
fn times(shop: &OrderShop, item: Option<&str>) -> Vec<(u64, bool)> {
    let sales = shop.ledger.sale_figures(search_in(&shop.ledger, item)).sales;
    sales.iter().map(|sale| (sale.position.time.0 - START, sale.is_dated)).collect()
}

/// Takes all steps of a search. Only the last may be short.
fn paged(mut search: SaleSearch, step: impl Fn(SaleSearch) -> SaleStep<ListedSale>) -> Vec<HoldId> {
    let mut ids = Vec::new();
    loop {
        let SaleStep { sales, next } = step(search);
        ids.extend(sales.iter().map(|sale| sale.hold.id));
        let Some(next) = next else { return ids };
        assert!(sales.len() == search.limit && next > search.from, "{search:?}");
        search.from = next;
    }
}

#[test]
fn sale_has_its_time_from_schema_version_12_on_and_counts_at_its_placement_before() {
    for (version, expected) in [(11, (0, false)), (12, (100, true))] {
        let mut shop = OrderShop::of_version(SchemaVersion(version), 9, &unlimited());
        let holds = [shop.place("ann", "a b"), shop.grant(shop.single("ann", "c", false))];
        shop.place("bob", "a c");
        shop.wait(100, 99);
        shop.apply(holds.iter().map(pay).collect());
        for (ms, is_compacted) in [(0, false), (AFTER_RETENTION, true)] {
            shop.wait(ms, 99);
            let record = shop.ledger.hold(&holds[0].id, "t").expect("a sale").record;
            assert_eq!((record.compacted, record.sold_at.is_some()), (is_compacted, expected.1));
            let loaded = OrderShop::around(reloaded(&mut shop.ledger), shop.version);
            for item in LINES_AND_BOOK.into_iter().chain([Some("c")]) {
                assert_eq!(times(&shop, item), [expected], "version {version}, {item:?}");
                assert_eq!(times(&loaded, item), [expected], "version {version}, {item:?}");
            }
        }
    }
}

#[test]
fn no_later_call_dates_or_moves_a_sale() {
    let mut shop = OrderShop::of_version(SchemaVersion(11), 9, &unlimited());
    let orders = [shop.sell("ann", "a b"), shop.place("bob", "a b")];
    shop.version = SchemaVersion(12);
    shop.wait(100, 99);
    shop.grant(pay(&orders[1]));
    shop.wait(100, 99);
    for order in &orders {
        shop.grant(confirm(order.id, "again", None, false));
        shop.changed(order, "b", "c");
        shop.grant(take_back(order.id, None, RESTOCK));
    }
    for item in LINES_AND_BOOK {
        assert_eq!(times(&shop, item), [(0, false), (100, true)], "{item:?}");
    }
    assert_eq!(times(&shop, Some("c")), [(200, true); 2], "an added line has its own time");
}

#[test]
fn late_confirm_and_exchange_sell_at_their_own_time() {
    let mut shop = OrderShop::new(9, &unlimited());
    shop.define("pass", Some(9), bundle_of(&[("b", 1)]));
    let order = shop.place("ann", "a pass");
    shop.wait(700, 99);
    shop.grant(pay(&order));
    shop.wait(100, 99);
    shop.grant(shop.exchange(shop.lines(&order)[0].id, RESTOCK, "ann", "a pass"));
    for item in LINES_AND_BOOK {
        assert_eq!(times(&shop, item), [(700, true), (800, true)], "{item:?}");
    }
}

#[test]
fn line_that_follows_in_a_later_entry_has_its_orders_time() {
    let mut shop = OrderShop::new(6_500, &unlimited());
    let lines = "a ".repeat(100);
    let requests = Vec::from_iter((0..41).map(|_| shop.order("ann", &lines).whole()));
    let mut apply = |ms, commands| kit::apply(&mut shop.ledger, START + ms, commands);
    let paid = apply(0, requests).into_iter().map(|answer| match answer {
        Answer::Hold { hold, .. } => pay(&hold),
        other => panic!("{other:?}"),
    });
    apply(100, paid.collect());
    let (_, owing) = shop.ledger.owing_carts(None).next().expect("an order beyond the budget");
    let ends = owing.lines().into_iter().map(|line| line.end(true));
    kit::apply(&mut shop.ledger, START + 300, ends.collect());
    let search = SaleSearch { limit: 9_999, ..search_in(&shop.ledger, Some("a")) };
    let sales = shop.ledger.sale_figures(search).sales;
    assert_eq!(sales.iter().filter(|it| it.position.time.0 == START + 100).count(), 4_100);
}

#[test]
fn recorded_sale_is_undated() {
    let mut shop = OrderShop::new(9, &unlimited());
    let order = shop.place("ann", "a b");
    shop.wait(100, 99);
    shop.set_mode("c", Mode::Paused);
    shop.grant(Command::Confirm(order.paid_confirm()));
    shop.grant(Command::Place(paid(line("ann", "c"))));
    for item in LINES_AND_BOOK {
        assert_eq!(times(&shop, item), [(0, false)], "{item:?}");
    }
    assert_eq!(times(&shop, Some("c")), [(100, false)]);
}

/// The repeat of a change that a restore had lost gave its lines the time of the repeat.
#[test]
fn line_of_a_recorded_change_is_undated() {
    let mut shop = OrderShop::new(9, &unlimited());
    let order = shop.sell("ann", "a");
    shop.wait(100, 99);
    shop.set_mode("b", Mode::Paused);
    shop.set_mode(OrderBook::of("t").item, Mode::Paused);
    shop.grant(ChangeOrder { may_record: true, ..shop.change(&order, "a", "b") }.into());
    assert_eq!(times(&shop, Some("b")), [(100, false)]);
}

#[test]
fn listed_sale_has_its_line_and_what_has_come_back() {
    let mut shop = OrderShop::new(9, &unlimited());
    let order = shop.sell("ann", "b a*3");
    shop.grant(take_back(shop.lines(&order)[1].id, Some(1), RESTOCK));
    shop.wait(1, 99);
    let single = shop.grant(shop.single("bob", "a*4", false));
    shop.grant(confirm(single.id, "pay", Some(2), false));
    shop.grant(take_back(single.id, None, RESTOCK));
    let sales = shop.ledger.listed_sales(search_in(&shop.ledger, Some("a"))).sales;
    let rows = sales.iter().map(|it| (it.line, it.figures.confirmed, it.figures.sold));
    assert_eq!(Vec::from_iter(rows), [(Some(1), 3, 2), (None, 2, 0)]);
}

/// Sells 200 units of `a` in three buckets, five in each millisecond. Two buckets get more than a
/// plain list takes. Returns the ids in the order of a search, each with its time.
fn sell_in_three_regions(ledger: &mut Ledger) -> Vec<(u64, HoldId)> {
    let mut spread = DefineSpread::default();
    for region in ["asia", "eu", "us"] {
        let plan = RegionPlan { quota: 200, floor: 0, buckets: 1 };
        spread.define.regions.insert(region.into(), plan);
        spread.shards.insert(region.into(), vec![ShardId(0)]);
    }
    let mut definition = unlimited();
    definition.settings.local_regions = Some(true);
    spread.define = Define { name: named("a"), total: Some(600), definition, ..spread.define };
    kit::apply(ledger, START, vec![Command::DefineSpread(spread)]);

    let placements = (0..200).map(|number| {
        let region = ["eu", "us", "eu", "asia", "us"][number % 5];
        Command::Place(Place { region: Some(region.into()), ..line(&format!("b{number}"), "a") })
    });
    let placed = kit::apply(ledger, START, placements.collect());
    let mut sales = Vec::new();
    for turn in 0..200 {
        let Answer::Hold { hold, .. } = &placed[turn * 77 % 200] else { panic!("{placed:?}") };
        let time = START + turn as u64 / 5;
        kit::apply(ledger, time, vec![pay(hold)]);
        sales.push((time, hold.id));
    }
    sales.sort_by_key(|(time, id)| (*time, id.bucket, id.slot, id.sequence));
    sales
}

#[test]
fn pages_have_each_sale_of_their_range_once_in_the_order_of_time() {
    let mut running = kit::ledger_of(ShardId(0), &settings(), SchemaVersion::NEWEST);
    let sales = sell_in_three_regions(&mut running);
    let loaded = reloaded(&mut running);
    assert_eq!(running.buckets.values().filter(|it| it.holds.counts.sold > 64).count(), 2);
    for range in [0..u64::MAX, START + 7..START + 31, START + 39..START + 40, START..START] {
        let expected = sales.iter().filter(|(time, _)| range.contains(time));
        let expected = Vec::from_iter(expected.map(|(_, id)| *id));
        for limit in [1, 3, 64, 200] {
            let from = SalePosition::first_at(UnixMs(range.start));
            let until = UnixMs(range.end);
            let search = SaleSearch { from, until, limit, ..search_in(&running, Some("a")) };
            for ledger in [&running, &loaded] {
                assert_eq!(paged(search, |it| ledger.listed_sales(it)), expected, "{search:?}");
            }
        }
    }
}

#[test]
fn return_shifts_no_page_and_forgotten_sales_leave_the_index() {
    let mut ledger = kit::ledger_of(ShardId(0), &settings(), SchemaVersion::NEWEST);
    let sales = sell_in_three_regions(&mut ledger);
    let search = SaleSearch { limit: 70, ..search_in(&ledger, Some("a")) };
    let from = ledger.listed_sales(search).next.expect("a second page");
    let returns = sales[60..80].iter().map(|(_, id)| take_back(*id, None, RESTOCK));
    kit::apply(&mut ledger, START + 99, returns.collect());
    let rest = paged(SaleSearch { from, ..search }, |it| ledger.listed_sales(it));
    assert_eq!(rest, Vec::from_iter(sales[70..].iter().map(|(_, id)| *id)));

    for (_, id) in sales {
        ledger.forget_at(id.address());
    }
    // A key without its record would leave the step a `next`.
    assert_eq!(ledger.sale_figures(SaleSearch { limit: 0, ..search }), SaleStep::default());
}

impl FilingShop {
    /// Takes one step through memory and history.
    fn sales(&self, search: SaleSearch) -> SaleStep<ListedSale> {
        let history = self.ledger.history();
        let range = history.range_of_sales(search);
        let hits = range.and_then(|it| self.hits_at(history.point(), &it, search.limit + 1));
        let hits = hits.unwrap_or_default();
        let filed = hits.iter().filter_map(|hit| history.listed_sale(hit));
        self.ledger.listed_sales(search).with_sales(filed.collect(), search.limit)
    }

    fn all_figures(&self, item: Option<&str>) -> Vec<SaleFigures> {
        self.sales(search_in(&self.ledger, item)).sales.iter().map(|it| it.figures).collect()
    }
}

#[test]
fn sale_keeps_its_position_when_it_is_filed_and_recalled() {
    let mut shop = FilingShop::new();
    let buyers = ["ann", "bob", "cy", "di", "ed"];
    let mut orders = buyers.map(|buyer| shop.grant(shop.order(buyer, "a b").whole()));
    orders.reverse();
    for order in &orders {
        shop.plain.now += 10;
        shop.grant(pay(order));
    }
    let before = LINES_AND_BOOK.map(|item| shop.all_figures(item));
    let ids = orders.each_ref().map(|order| order.id);
    shop.reach_day(92);
    assert_eq!(shop.rows(), 5);
    for recalled in [&orders[1], &orders[2], &orders[0]] {
        assert_eq!(LINES_AND_BOOK.map(|item| shop.all_figures(item)), before);
        let search = SaleSearch { limit: 2, ..search_in(&shop.ledger, None) };
        assert_eq!(paged(search, |it| shop.sales(it)), ids);
        // This time is after every placement.
        let from = SalePosition::first_at(UnixMs(START + 40));
        assert_eq!(paged(SaleSearch { from, ..search }, |it| shop.sales(it)), ids[3..]);
        shop.recall(&shop.row_of(recalled));
    }
}
