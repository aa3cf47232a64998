//! The region of a bundle's part, also when two attempts of one cart disagree about it.

use super::cart_shop::START;
use super::spread_shop::*;
use super::*;
use crate::shop::cart::CartOrder;

fn shop_with_kit(rule: HomeRule) -> (SpreadShop, Place) {
    let mut shop = SpreadShop { has_follower: true, ..SpreadShop::new(rule, None, START) };
    let kit = shop.add_kit(&named("cam"));
    (shop, kit)
}

/// Returns an order as a node expands it before the upgrade.
fn without_part_regions(order: &CartOrder) -> CartOrder {
    let mut old = order.clone();
    old.lines.iter_mut().filter(|line| line.is_part()).for_each(|part| part.region = None);
    old
}

#[test]
fn ledger_gives_the_region_to_a_part_that_a_lagging_node_has_added() {
    let (mut shop, kit) = shop_with_kit(HomeRule::Tenant);
    let order = shop.grant(without_part_regions(&shop.order(&[&kit])).whole());
    shop.pay_cart(&order);
    assert_eq!(shop.sold_of(&named("cam")), [0, 1]);
}

#[test]
fn part_on_several_shards_keeps_its_default_region() {
    let (mut shop, _) = shop_with_kit(HomeRule::Tenant);
    let order = shop.order(&[&shop.one("set", "eu", "ann", "k")]);
    let cart = shop.gather(&order);
    assert_eq!(Vec::from_iter(shop.lines(&cart).iter().map(|it| &*it.region)), ["eu", "default"]);
}

/// Stops a first attempt after `placed` lines, and lets one with the other region finish the cart.
/// Returns the cameras that are then sold in Europe's bucket and in America's.
fn finish_by_other_attempt(is_first_old: bool, placed: usize, collapses: bool) -> Vec<u64> {
    let (mut shop, kit) = shop_with_kit(HomeRule::Item);
    let new = shop.order(&[&kit]);
    let old = without_part_regions(&new);
    let [first, second] = if is_first_old { [&old, &new] } else { [&new, &old] };
    let mut driver = shop.begin(first);
    (0..placed).for_each(|_| assert!(shop.step(&mut driver).is_none()));
    if collapses {
        shop.accept(Command::Collapse(Collapse { name: named("cam") }));
    }
    let cart = shop.gather(second);
    shop.pay_cart(&cart);
    assert_eq!(shop.sum("cam", |level| level.held), 0);
    shop.sold_of(&named("cam"))
}

#[test]
fn gathering_cart_keeps_the_region_of_its_first_attempt() {
    for placed in 0..=2 {
        assert_eq!(finish_by_other_attempt(true, placed, false), [1, 0]);
        assert_eq!(finish_by_other_attempt(false, placed, false), [0, 1]);
    }
}

#[test]
fn gathering_cart_takes_its_part_once_across_a_collapse() {
    for placed in 0..=2 {
        assert_eq!(finish_by_other_attempt(true, placed, true), [1, 0]);
        let expected = if placed == 2 { [0, 1] } else { [1, 0] };
        assert_eq!(finish_by_other_attempt(false, placed, true), expected);
    }
}
