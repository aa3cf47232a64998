//! A paid order, its lines and its versions are forgotten together.

use super::*;
use crate::tests::cart_shop::void;

/// Returns a shop that remembers the sales of `a` for 400 days.
fn with_pre_order() -> OrderShop {
    let (mut shop, mut rules) = (OrderShop::with_usual_retention(9), unlimited());
    rules.settings.sold_retention_ms = Some(400 * DAY);
    shop.define("a", None, rules);
    shop
}

pub(super) fn count(shop: &OrderShop, item: &str, on_hand: i64) -> Command {
    let (name, key, reason) = (named(item), shop.key(), "count".into());
    let if_revision = shop.ledger.named(name.borrowed()).expect("an item").1.record.revision;
    let report =
        ShelfReport { counted: Some(CountedUnits { on_hand, shipped: 0 }), allowance: None };
    Command::Count(Count {
        name,
        key,
        if_revision,
        report,
        reason,
        shipped_elsewhere: None,
        promised_elsewhere: None,
    })
}

#[test]
fn order_of_a_seat_a_pre_order_and_a_shirt_stays_whole_and_delays_no_neighbour() {
    let mut shop = with_pre_order();
    let before = shop.sell("ann", "b");
    let basket = shop.place("ann", "b");
    let mut order = shop.order("ann", "hall a b");
    (order.cart.reference, order.cart.options.replaces) = (Some("o7".into()), Some(basket.id));
    let whole = shop.grant(order.whole());
    let single = shop.grant(shop.single("ann", "b", false));
    shop.apply(vec![pay(&whole), pay(&single)]);
    shop.reach_day(1);
    let after = shop.sell("ann", "b c");
    let neighbours = [vec![before, single], shop.lines(&after), vec![after]].concat();
    shop.reach_day(89);
    assert!(neighbours.iter().all(|it| shop.knows(it)));
    for day in [92, 100, 500] {
        shop.reach_day(day);
        assert!(!neighbours.iter().any(|it| shop.knows(it)), "{day}");
        assert_eq!((shop.states(&whole), shop.states(&basket)), (vec![Sold; 4], vec![Released]));
        assert_eq!(items(&shop.ledger.find_orders(("t", "o7"), None, 9).orders[0]).len(), 3);
        assert!(matches!(shop.refusal(order.whole()), Refusal::HoldConfirmed { .. }));
    }
    assert_eq!(shop.ledger.remembered_holds("t"), 1, "only the seat counts");
    shop.send(Command::Retire(Retire { name: named("hall") }));
    shop.reach_day(501);
    let Figures { holds_sold, holds_ended, units_sold, .. } = shop.ledger.figures();
    assert_eq!((holds_sold, holds_ended, units_sold), (0, 0, 6));
}

#[test]
fn shirt_of_a_pre_order_is_not_sold_again_after_a_count_even_if_version_7_sold_it() {
    let mut shop = OrderShop::of_version(SchemaVersion(7), 9, &unlimited());
    let mut rules = unlimited();
    rules.settings.sold_retention_ms = Some(400 * DAY);
    shop.define("a", None, rules);
    let order = shop.sell("ann", "a b");
    shop.wait(AFTER_RETENTION, 99);
    shop.version = SchemaVersion(8);
    shop.reach_day(100);
    assert!(matches!(shop.send(count(&shop, "b", 9)), Answer::Item { .. }));
    shop.reach_day(401);
    assert_eq!((shop.states(&order), shop.free("b")), (vec![Sold; 3], 8));
    shop.grant(ship(shop.lines(&order)[1].id, 1));
    shop.reach_day(402);
    assert_eq!((shop.ledger.figures().holds_sold, shop.free("b")), (0, 8));
}

#[test]
fn return_that_overtakes_the_archive_keeps_the_whole_order() {
    let mut shop = OrderShop::with_usual_retention(9);
    let order = shop.sell("ann", "a b");
    shop.wait(91 * DAY, 99);
    let archive = shop.ledger.due_sales(Default::default()).0.expect("a due order");
    let back = take_back(shop.lines(&order)[1].id, None, RESTOCK);
    shop.apply(vec![back, Command::Archive(archive)]);
    assert_eq!(shop.states(&order), [Sold, Sold, Returned]);
}

#[test]
fn exchange_keeps_its_key_as_long_as_the_sale_that_it_has_returned() {
    let mut shop = with_pre_order();
    let order = shop.sell("ann", "a*2");
    let exchange = shop.exchange(shop.lines(&order)[0].id, RESTOCK, "ann", "b");
    shop.grant(exchange.clone());
    shop.reach_day(100);
    assert!(matches!(shop.refusal(exchange), Refusal::HoldConfirmed { .. }));
    [401, 402].into_iter().for_each(|day| shop.reach_day(day));
    assert_eq!(shop.ledger.figures().holds_sold, 0);
}

#[test]
fn deleted_item_erases_its_retained_lines() {
    let mut shop = with_pre_order();
    let order = shop.sell("ann", "a b");
    shop.reach_day(100);
    let items = shop.ledger.items.len();
    shop.send(Command::Retire(Retire { name: named("b") }));
    shop.reach_day(101);
    assert_eq!((shop.states(&order), shop.ledger.items.len()), (vec![Sold; 2], items - 1));
}

#[test]
fn search_of_many_keys_takes_bounded_steps_and_misses_none() {
    let mut shop = OrderShop::with_usual_retention(9);
    shop.apply((0..1_500).map(|buyer| void(&shop.order(&buyer.to_string(), "a"))).collect());
    shop.reach_day(2);
    shop.wait(90 * DAY, 99);
    assert_eq!(shop.ledger.retained_records(), 1_500);
    assert!(matches!(shop.ledger.due_sales(Default::default()), (Some(_), Some(_))));
    shop.reach_day(93);
    assert_eq!(shop.ledger.retained_records(), 0);
}
