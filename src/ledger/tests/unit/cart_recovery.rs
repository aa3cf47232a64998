//! Carts in a recovery whose shards end at different steps of the protocol.

use super::cart_shop::*;
use super::*;
use crate::HoldState::{Held, Released, Returned, Sold};
use crate::shop::cart::{CartHold, reconcile_carts};

/// Ann's cart is on shard 0, and its line on shard 1.
const TWO: &[usize] = &[TICKET, PARKING];
/// Ann's cart is alone on shard 1.
const THREE: &[usize] = &[PARKING, TICKET, SHIRT];

/// Runs so many steps of a cart that is confirmed. Step 5 ends only the first line.
fn sale(items: &[usize], step: u8) -> TestShop {
    purchase(items, step, |cart| confirm(cart, "c", None, false))
}

fn purchase(items: &[usize], step: u8, end: fn(HoldId) -> Command) -> TestShop {
    let (mut shop, order) = (TestShop::new(1, &definition()), order("ann", items));
    shop.run(&mut shop.begin(&order, &[]), step);
    if step >= 4 {
        shop.send(end(hold_on(&shop, items[0])));
    }
    if step == 5 {
        let first = debts(&shop.0[items[0] % 2]).remove(0).0.remove(0);
        shop.send(first);
    }
    if step == 6 {
        shop.settle();
    }
    shop
}

fn hold_on(shop: &TestShop, number: usize) -> HoldId {
    holds_of(&shop.0[number % 2], number)[0].id
}

/// Joins shard 0 of one history with shard 1 of another.
fn joined(mut first: TestShop, mut second: TestShop) -> TestShop {
    TestShop([restarted(&mut first.0[0]), restarted(&mut second.0[1])])
}

/// A missing hold's line, item and state.
type Gap = (Option<usize>, Option<String>, &'static str);

fn gap(line: Option<usize>, number: usize, state: &'static str) -> Vec<Gap> {
    vec![(line, Some(item(number).item), state)]
}

fn recover(shop: &mut TestShop) -> Vec<Gap> {
    let broken = reconcile_carts(&mut shop.0);
    assert!(broken.len() <= 1, "{broken:?}");
    let missing = broken.into_iter().flat_map(|cart| cart.missing);
    missing.map(|hold| (hold.line, hold.item, hold.state)).collect()
}

#[test]
fn shards_that_lost_different_steps_agree_or_the_cart_is_listed() {
    for (cart_step, line_step) in (0..=6).flat_map(|cart| (0..=6).map(move |line| (cart, line))) {
        let expected = match (cart_step, line_step) {
            (0, 0..=1) => (vec![], vec![]),
            (0, 2..=4) | (1..=3, 0..=1) => (vec![Released], vec![]),
            (0, _) => (vec![Sold], gap(None, TICKET, "lost")),
            (1..=2, 2..=4) => (vec![Released; 2], vec![]),
            (3, 2..=4) => (vec![Held; 2], vec![]),
            (_, 0..=1) => (vec![Sold], gap(Some(0), PARKING, "lost")),
            _ => (vec![Sold; 2], vec![]),
        };
        let mut shop = joined(sale(TWO, cart_step), sale(TWO, line_step));
        let gaps = recover(&mut shop);
        assert_eq!((shop.states(), gaps), expected, "after steps {cart_step} and {line_step}");
    }
}

#[test]
fn returned_hold_proves_the_sale_too() {
    let returned = |number| {
        let mut shop = sale(TWO, 6);
        shop.send(give_back(hold_on(&shop, number)));
        shop
    };
    let mut shop = joined(returned(TICKET), sale(TWO, 0));
    assert_eq!(recover(&mut shop), gap(Some(0), PARKING, "lost"));
    assert_eq!(shop.states(), [Returned]);
    assert_eq!(recover(&mut joined(sale(TWO, 0), returned(PARKING))), gap(None, TICKET, "lost"));
}

/// A recovery applies entries that were never committed, so two shards can contradict each other.
#[test]
fn cart_and_line_that_ended_differently_are_listed() {
    let released = || purchase(TWO, 6, |cart| release(cart, "r"));
    assert_eq!(recover(&mut joined(sale(TWO, 6), released())), gap(Some(0), PARKING, "released"));
    assert_eq!(recover(&mut joined(released(), sale(TWO, 6))), gap(None, TICKET, "released"));
    let mut expired = sale(TWO, 3);
    expired.tick(0, START + 500);
    assert_eq!(recover(&mut joined(expired, sale(TWO, 6))), gap(None, TICKET, "expired"));
    let mut voided = joined(sale(TWO, 4), sale(TWO, 0));
    voided.settle();
    assert_eq!(recover(&mut voided), gap(Some(0), PARKING, "lost"));
    assert_eq!(recover(&mut joined(released(), sale(TWO, 0))), [], "nothing was sold");
}

#[test]
fn sold_line_sells_the_other_lines_of_a_lost_cart() {
    let cart = hold_on(&sale(THREE, 1), PARKING).to_string();
    let mut shop = joined(sale(THREE, 5), sale(THREE, 0));
    assert_eq!(shop.states(), [Sold, Held]);
    let [broken] = &reconcile_carts(&mut shop.0)[..] else { panic!("one cart is broken") };
    assert_eq!(shop.states(), [Sold, Sold]);
    assert_eq!([&broken.tenant, &broken.cart, &broken.buyer], ["t", &cart, "ann"]);
    let line = |(line, number): (usize, usize)| CartHold {
        line: Some(line),
        item: Some(item(number).item),
        state: "sold",
        id: Some(hold_on(&shop, number).to_string()),
        quantity: Some(1),
    };
    assert_eq!(broken.sold, [(0, TICKET), (1, SHIRT)].map(line));
}

#[test]
fn line_that_is_lost_with_its_item_is_listed() {
    let mut shop = sale(TWO, 6);
    shop.0[1] = Ledger::new(ShardId(1), shop.0[0].context.settings.clone());
    assert_eq!(recover(&mut shop), [(Some(0), None, "lost")]);
}

#[test]
fn hold_that_was_forgotten_or_deleted_is_no_loss() {
    for number in [TICKET, PARKING] {
        let mut forgotten = sale(TWO, 6);
        forgotten.send(give_back(hold_on(&forgotten, number)));
        forgotten.tick(number % 2, AFTER_RETENTION);
        let [mut deleted, mut erased] = [sale(TWO, 6), sale(TWO, 6)];
        deleted.send(delete(number));
        erased.send(delete(number));
        erased.tick(number % 2, START);
        for mut shop in [forgotten, deleted, erased] {
            assert_eq!(recover(&mut shop), []);
            assert_eq!(shop.states(), [Sold]);
        }
    }
}

/// The time of the cart's shard says nothing about the line's.
#[test]
fn line_is_listed_however_long_ago_its_shard_fell_behind() {
    let mut shop = joined(sale(TWO, 6), sale(TWO, 0));
    shop.tick(0, AFTER_RETENTION);
    assert_eq!(recover(&mut shop), gap(Some(0), PARKING, "lost"));
}

#[test]
fn line_in_a_bucket_away_from_its_home_ends_with_its_lost_cart() {
    let (mut shop, spread) = (TestShop::new(1, &definition()), 4);
    let Command::Define(mut define) = create(spread, 2, definition()) else { unreachable!() };
    let regions = [("default", 0), ("us", 1)];
    define.regions =
        regions.map(|it| (it.0.into(), RegionPlan { quota: 1, floor: 0, buckets: 1 })).into();
    let shards = regions.map(|(name, shard)| (name.into(), vec![ShardId(shard)])).into();
    let created = shop.send(Command::DefineSpread(DefineSpread { define, shards }));
    let Answer::Item { item: view, .. } = created else { panic!("{created:?}") };
    let (home, item) = (view.home, view.number);
    let copy = shop.0[0].desired_copy(ItemRef { home, item }, ShardId(1)).expect("a copy");
    enter(&mut shop.0[1], START, Command::Configure(Box::new(copy)));
    let to = BucketRef { home, item, bucket: BucketId(1) };
    let stock = AcceptStock { to, from: BucketId(0), sent: 1, floor_sent: 0 };
    enter(&mut shop.0[1], START, Command::AcceptStock(stock));

    let (before, mut order) = (restarted(&mut shop.0[0]), order("ann", &[TICKET, spread]));
    order.lines[0].region = Some("us".into());
    let mut driver = shop.begin(&order, &[]);
    shop.run(&mut driver, 1);
    let line = enter(&mut shop.0[1], START, driver.pending().remove(0).1);
    assert_eq!(shop.0[1].figures().units_held, 1, "{line:?}");
    shop.0[0] = before;
    assert_eq!(recover(&mut shop), []);
    let Figures { units_held, units_sold, .. } = shop.0[1].figures();
    assert_eq!((units_held, units_sold), (0, 0));
}
