//! An order has no units: only its lines say what can ship or come back.

use super::*;
use crate::shop::shelf::cover::ShelfCover;
use crate::tests::cart_shop::DAMAGED_PARCEL;
use crate::{HoldSearch, SearchPoint, Ship};

fn leaves_lines(order: HoldView) -> bool {
    order.facts.expect("those of an order").leaves_lines
}

#[test]
fn lists_skip_old_shipments_and_still_find_a_sale_that_was_left_behind() {
    for (later, read) in [(2, 4), (20, 32), (40, 256), (300, u64::MAX)] {
        let mut shop = OrderShop::new(1_000, &unlimited());
        let sell_and_ship = |shop: &mut OrderShop, orders| {
            for _ in 0..orders {
                let order = shop.sell("ann", "a");
                shop.grant(ship_order(&order, None));
            }
        };
        shop.send(super::rows::count(&shop, "a", 1_000));
        sell_and_ship(&mut shop, 9);
        shop.sell("ann", "a*2");
        sell_and_ship(&mut shop, later);
        shop.sell("ann", "a");
        shop.send(super::rows::count(&shop, "a", 10 + later));

        let search = HoldSearch { tenant: "t", only_unshipped: true, ..HoldSearch::default() };
        let found = shop.ledger.search_holds(search, &SearchPoint::default()).holds;
        let mut cover = ShelfCover::default();
        assert_eq!(Vec::from_iter(found.iter().map(|it| cover.short(&shop.ledger, it))), [1, 1]);
        let RecordAddress { bucket, slot, .. } = found[0].id.address();
        let slot = shop.ledger.buckets.get(&bucket).and_then(|it| it.slot(slot)).expect("a slot");
        assert_eq!(slot.unshipped_from(), slot.next.saturating_sub(read));
    }
}

/// Trap 11.
#[test]
fn late_copy_of_a_shipment_leaves_the_appended_lines() {
    let mut shop = OrderShop::new(2, &unlimited());
    let order = shop.sell("ann", "a");
    shop.grant(ship_order(&order, None));
    for count in [1, 2] {
        shop.changed(&order, "", "b");
        for wrong in [None, Some(count + 2)] {
            assert!(is_invalid(&shop.refusal(ship_order(&order, wrong)), "line_count"));
        }
        assert!(leaves_lines(shop.grant(ship_order(&order, Some(count)))));
        assert_eq!(listed_ids(&shop.ledger), [order.id]);
        assert!(!leaves_lines(shop.grant(ship_order(&order, Some(count + 1)))));
        assert!(matches!(shop.send(ship_order(&order, None)), Answer::Hold { replayed: true, .. }));
    }
    assert_eq!(
        (shop.each(&order, HoldView::shipped), listed_ids(&shop.ledger)),
        (vec![1; 3], vec![])
    );
}

#[test]
fn parcel_with_a_cancelled_unit_is_refused_and_the_right_one_can_be_repeated() {
    let mut shop = OrderShop::new(9, &unlimited());
    let order = shop.sell("ann", "a*3");
    let parcel = |lines, units| {
        let (hold, line_count, unit_count) = (order.id, Some(lines), Some(units));
        Command::Ship(Ship { hold, tenant: "t".into(), line_count, unit_count, ..Ship::default() })
    };
    shop.changed(&order, "a", "b");
    assert!(matches!(shop.refusal(parcel(1, 3)), Refusal::OrderChanged { .. }));
    assert_eq!(shop.each(&order, HoldView::shipped), [0, 0]);
    assert!(matches!(shop.send(parcel(1, 2)), Answer::Hold { replayed: false, .. }));
    // The buyer cancels the second parcel, and then sends the first one back.
    for options in [RESTOCK, PARCEL] {
        shop.grant(take_back(order.id, None, options));
        assert!(matches!(shop.refusal(parcel(2, 3)), Refusal::OrderChanged { .. }));
        assert!(matches!(shop.send(parcel(1, 2)), Answer::Hold { replayed: true, .. }));
    }
}

#[test]
fn emptied_order_does_not_ship_and_an_exchanged_one_says_what_is_left() {
    let mut shop = OrderShop::new(9, &unlimited());
    let [emptied, passed_on, exchanged, deleted] =
        ["a", "a", "a", "c"].map(|it| shop.sell("ann", it));
    shop.changed(&emptied, "a", "");
    shop.grant(shop.exchange(shop.lines(&passed_on)[0].id, RESTOCK, "bob", "a"));
    for order in [emptied, passed_on] {
        assert!(matches!(shop.refusal(ship_order(&order, None)), Refusal::Emptied { .. }));
    }
    let exchange = shop.grant(shop.exchange(shop.lines(&exchanged)[0].id, RESTOCK, "ann", "b"));
    assert!(leaves_lines(shop.grant(ship_order(&exchanged, None))));
    shop.grant(ship_order(&exchange, None));
    assert!(!leaves_lines(shop.grant(ship_order(&exchanged, None))));
    shop.send(Command::Retire(Retire { name: named("c") }));
    assert_eq!(shop.grant(ship_order(&deleted, None)).shipped(), 1, "absent is not cancelled");
}

#[test]
fn broken_parcel_destroys_nothing_that_never_ships() {
    let (mut shop, mut intangible) = (OrderShop::new(9, &unlimited()), unlimited());
    intangible.settings.ships = Some(false);
    shop.define("b", None, intangible.clone());
    shop.define("b", None, unlimited());
    shop.define("set", Some(9), bundle_of(&[("a", 1), ("b", 1)]));
    let order = shop.sell("ann", "b*5 c set");
    shop.sell("bob", "b");
    shop.define("c", None, intangible);
    assert_eq!(listed_ids(&shop.ledger), [order.id]);
    shop.grant(ship_order(&order, None));
    assert_eq!(shop.each(&order, HoldView::shipped), [0, 1, 1, 1, 0]);
    shop.changed(&order, "<!set", "set");
    assert!(is_invalid(&shop.refusal(take_back(order.id, None, DAMAGED_PARCEL)), "restock"));
    shop.grant(ship_order(&order, Some(8)));
    shop.grant(take_back(order.id, None, DAMAGED_PARCEL));
    assert_eq!(["a", "b", "c", "set"].map(|it| shop.free(it)), [7, 8, 8, 7]);
}

#[test]
fn write_off_of_a_bundle_reaches_a_ticket_only_if_the_bundle_is_one() {
    for (ships, left) in [(true, 1), (false, 0)] {
        let (mut ticket, mut pass) = (unlimited(), bundle_of(&[("a", 1)]));
        (ticket.settings.ships, pass.settings.ships) = (Some(false), Some(ships));
        let mut shop = OrderShop::new(1, &ticket);
        shop.define("pass", Some(9), pass);
        let order = shop.sell("ann", "pass");
        assert_eq!(shop.refused_line(shop.change(&order, "!pass", "pass").into()).0, 0);
        shop.changed(&order, "!pass", "");
        assert_eq!(shop.free("a"), left);
    }
}

/// Trap 14.
#[test]
fn parcel_of_an_order_has_the_part_that_shipped_alone() {
    for is_cancelled in [false, true] {
        let mut shop = OrderShop::new(9, &unlimited());
        shop.define("set", Some(9), bundle_of(&[("a", 2), ("b", 1)]));
        let order = shop.sell("ann", "set");
        shop.grant(ship(shop.lines(&order)[1].id, 1));
        shop.apply(Vec::from_iter(is_cancelled.then(|| take_back(order.id, None, RESTOCK))));
        shop.grant(take_back(order.id, None, PARCEL));
        assert_eq!(["a", "b", "set"].map(|it| shop.free(it)), [9; 3]);
        assert!(shop.lines(&order)[0].bundle().expect("a bundle").stayed_sold().is_empty());
    }
}
