//! An order has no units: only its lines say what can ship or come back.

use super::*;
use crate::Ship;
use crate::tests::cart_shop::DAMAGED_PARCEL;

fn leaves_lines(order: HoldView) -> bool {
    order.facts.expect("those of an order").leaves_lines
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
