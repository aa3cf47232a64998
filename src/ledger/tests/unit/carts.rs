//! The rules of carts, one interleaving each. `cart_model/` searches all interleavings.

use super::cart_shop::*;
use super::*;
use crate::HoldState::{Expired, Held, Released, Returned, Sold};
use crate::shop::cart::{CartOrder, CartOutcome, LINES_MAX};

/// A shop with one unit of each item, and an order for all three.
fn empty() -> (TestShop, CartOrder) {
    (TestShop::new(1, &definition()), order("ann", &[TICKET, PARKING, SHIRT]))
}

/// Runs so many of the protocol's steps, and returns the cart's id too.
fn after_step(step: u8) -> (TestShop, CartOrder, HoldId) {
    let (mut shop, order) = empty();
    shop.run(&mut shop.begin(&order, &[]), step);
    let cart = shop.holds()[0].id;
    (shop, order, cart)
}

fn sell(hold: HoldId) -> Command {
    confirm(hold, "c", None, true)
}

fn refusal(answer: Answer) -> Refusal {
    let Answer::Refused(refusal) = answer else { panic!("not refused: {answer:?}") };
    refusal
}

fn line_refusal(outcome: CartOutcome) -> (usize, Refusal) {
    let CartOutcome::LineRefused { refused, .. } = outcome else { panic!("{outcome:?}") };
    refused
}

fn lasting(lifetime_ms_max: u64) -> Definition {
    let (ttl_ms, ttl_ms_max) = (lifetime_ms_max, lifetime_ms_max);
    let rules = HoldRules { ttl_ms, ttl_ms_max, extends_max: 2, lifetime_ms_max };
    Definition { rules, ..definition() }
}

#[test]
fn cart_is_held_whole_or_not_at_all() {
    assert_eq!(after_step(3).0.states(), [Held; 3]);
    let (mut shop, order) = empty();
    shop.send(Command::Place(one_of(SHIRT, "rival")));
    let sold_out = (1, Refusal::SoldOut { may_return: true });
    assert_eq!(line_refusal(shop.attempt(&order, &[0, 1])), sold_out);
    assert_eq!(shop.states(), [Held], "a probe takes nothing");
    assert_eq!(line_refusal(shop.attempt(&order, &[])), sold_out);
    shop.settle();
    assert_eq!(shop.states(), [Released, Released, Held]);
}

#[test]
fn line_ends_as_its_cart_does() {
    let cart = after_step(3).2;
    for (commands, expected) in [
        (vec![], [Expired, Released, Released]),
        (vec![extend(cart, 900)], [Held; 3]),
        (vec![release(cart, "r")], [Released; 3]),
        (vec![sell(cart)], [Sold; 3]),
        (vec![sell(cart), give_back(cart)], [Returned, Sold, Sold]),
    ] {
        let (mut shop, ..) = after_step(3);
        commands.into_iter().for_each(|command| drop(shop.send(command)));
        shop.tick(0, START + 500);
        shop.settle();
        assert_eq!(shop.states(), expected);
        assert_eq!(shop.0[0].cart_backlog(), (0, None));
    }
}

#[test]
fn line_refuses_all_but_return() {
    let (mut shop, _, cart) = after_step(3);
    let line = shop.holds().remove(1);
    assert_eq!((line.expires_at, line.extends_left), (UnixMs(START + 3_000), 0));
    for command in [extend(line.id, 900), sell(line.id), release(line.id, "r")] {
        assert_eq!(refusal(shop.send(command)), Refusal::PartOfCart { cart });
    }
    shop.send(sell(cart));
    shop.settle();
    shop.send(give_back(line.id));
    assert_eq!(shop.states(), [Sold, Returned, Sold]);
}

#[test]
fn two_lines_on_one_stock_are_counted_together() {
    let outcome = empty().0.attempt(&order("ann", &[TICKET, PARKING, PARKING]), &[0, 1]);
    assert!(matches!(line_refusal(outcome), (1, Refusal::SoldOut { .. })));
}

#[test]
fn buyers_limit_counts_lines() {
    let outcome = TestShop::new(9, &definition()).attempt(&order("ann", &[TICKET; 5]), &[]);
    assert_eq!(line_refusal(outcome), (3, Refusal::BuyerLimit { limit: 4, held: 4, sold: 0 }));
}

#[test]
fn cart_is_not_confirmed_in_part() {
    let (mut shop, mut order) = (TestShop::new(2, &definition()), empty().1);
    order.cart.quantity = 2;
    shop.attempt(&order, &[]);
    let answer = shop.send(confirm(shop.holds()[0].id, "c", Some(1), false));
    assert!(matches!(refusal(answer), Refusal::Invalid { field, .. } if field == "quantity"));
}

#[test]
fn gathering_cart_is_neither_extended_nor_confirmed() {
    let (mut shop, _, cart) = after_step(2);
    for command in [extend(cart, 900), sell(cart)] {
        assert_eq!(refusal(shop.send(command)), Refusal::Gathering);
    }
}

#[test]
fn void_releases_a_cart_only_while_it_gathers() {
    for (step, state) in [(2, Released), (3, Held)] {
        let (mut shop, order, _) = after_step(step);
        shop.send(void(&order));
        shop.settle();
        assert_eq!(shop.states(), [state; 3]);
    }
}

#[test]
fn abandoned_gathering_lasts_thirty_seconds() {
    for (step, life) in [(2, 30_000), (3, 600_000)] {
        let (mut shop, order) = (TestShop::new(1, &lasting(600_000)), empty().1);
        shop.run(&mut shop.begin(&order, &[]), step);
        assert_eq!(shop.holds()[0].expires_at, UnixMs(START + life));
    }
}

#[test]
fn cart_lives_no_longer_than_its_lines_allow() {
    let (mut shop, order) = empty();
    shop.send(create(PARKING, 1, lasting(400)));
    assert!(matches!(shop.attempt(&order, &[]), CartOutcome::Refused(Refusal::Invalid { .. })));
    shop.send(create(PARKING, 1, lasting(800)));
    shop.attempt(&order, &[]);
    let spent = Refusal::ExtendBudgetSpent { extends_used: 0, latest: UnixMs(START + 800) };
    assert_eq!(refusal(shop.send(extend(shop.holds()[0].id, 900))), spent);
}

#[test]
fn key_with_other_lines_is_refused() {
    let (mut shop, mut order, _) = after_step(3);
    let reused = Refusal::KeyReused { field: "lines".into() };
    assert_eq!(refusal(shop.send(Command::Place(order.cart.clone()))), reused);
    order.lines[1].quantity = 2;
    assert!(matches!(shop.attempt(&order, &[]), CartOutcome::Refused(why) if why == reused));
}

#[test]
fn retry_is_not_refused_for_its_own_line() {
    let (mut shop, order, _) = after_step(2);
    assert!(matches!(shop.attempt(&order, &[0]), CartOutcome::Gathered { .. }));
    assert!(matches!(shop.attempt(&order, &[0]), CartOutcome::Known(_)));
    assert_eq!(shop.states(), [Held; 3]);
}

#[test]
fn line_outlives_its_own_clock() {
    let (mut shop, _, cart) = after_step(3);
    shop.tick(1, START + 9_000);
    shop.send(sell(cart));
    shop.settle();
    assert_eq!(shop.states(), [Sold; 3]);
}

#[test]
fn lines_end_only_after_an_entry_has_expired_the_cart() {
    let (mut shop, ..) = after_step(3);
    shop.tick(0, START + 499);
    shop.settle();
    assert_eq!(shop.states(), [Held; 3]);
}

#[test]
fn gathering_is_decided_once() {
    let (mut shop, order) = empty();
    shop.send(Command::Place(one_of(PARKING, "rival")));
    let mut refused = shop.begin(&order, &[]);
    shop.run(&mut refused, 2);
    shop.tick(1, START + 500);
    assert!(matches!(shop.attempt(&order, &[]), CartOutcome::Gathered { .. }));
    let late = shop.run(&mut refused, 1);
    assert!(matches!(late, Some(CartOutcome::Known(cart)) if cart.state == Held));
}

#[test]
fn line_that_arrives_after_the_end_takes_nothing() {
    for arrival in [START, AFTER_RETENTION] {
        let (mut shop, order) = empty();
        let mut slow = shop.begin(&order, &[]);
        shop.run(&mut slow, 1);
        shop.send(void(&order));
        shop.settle();
        shop.tick(1, arrival);
        assert!(matches!(shop.run(&mut slow, 2), Some(CartOutcome::Known(_))));
        assert_eq!(shop.states(), [Released]);
    }
}

#[test]
fn expired_cart_is_never_reacquired() {
    let (mut shop, _, cart) = after_step(3);
    shop.tick(0, START + 500);
    assert!(matches!(refusal(shop.send(sell(cart))), Refusal::HoldExpired { .. }));
}

#[test]
fn unfinished_carts_and_lines_outlast_retention() {
    let (mut shop, ..) = after_step(3);
    (0..2).for_each(|shard| shop.tick(shard, AFTER_RETENTION));
    assert_eq!(shop.states(), [Expired, Held, Held]);
    assert_eq!(shop.0[0].cart_backlog(), (1, Some(UnixMs(AFTER_RETENTION))));
    shop.settle();
    (0..2).for_each(|shard| shop.tick(shard, AFTER_RETENTION));
    assert!(shop.holds().is_empty());
}

#[test]
fn item_outlasts_the_debts_of_its_carts() {
    let (mut shop, _, cart) = after_step(3);
    shop.send(sell(cart));
    assert!(matches!(refusal(shop.send(delete(TICKET))), Refusal::OpenHolds { .. }));
    shop.settle();
    assert!(matches!(shop.send(delete(TICKET)), Answer::Retired { .. }));
}

#[test]
fn line_never_takes_units_of_a_successor() {
    let (mut shop, order, _) = after_step(1);
    shop.send(delete(PARKING));
    shop.send(create(PARKING, 1, definition()));
    assert_eq!(line_refusal(shop.attempt(&order, &[])), (0, Refusal::ItemNotFound));
    shop.settle();
    assert_eq!(shop.states(), [Released; 2]);
}

#[test]
fn line_on_a_late_clock_is_asked_again() {
    let at_ten = Definition { opens_at: Some(UnixMs(10_000)), ..definition() };
    let (mut shop, order) = (TestShop::new(1, &at_ten), empty().1);
    shop.tick(0, 10_000);
    let mut driver = shop.begin(&order, &[0]);
    assert!(shop.run(&mut driver, 9).is_none());
    shop.tick(1, 10_000);
    assert!(matches!(shop.run(&mut driver, 2), Some(CartOutcome::Gathered { .. })));
}

#[test]
fn largest_cart_keeps_its_texts_and_its_share_of_a_page() {
    let mut shop = TestShop::new(99, &Definition { limit_per_buyer: None, ..definition() });
    let text = "Ā".repeat(64);
    let mut order = order(&text, &[TICKET; LINES_MAX + 1]);
    (order.cart.key, order.cart.reference) = ("k".repeat(128), Some(text.clone()));
    shop.attempt(&order, &[]);
    let Command::Confirm(sale) = sell(shop.holds()[0].id) else { unreachable!() };
    for key in (0..50).map(|n| format!("c{n}")) {
        shop.send(Command::Confirm(Confirm { key, reference: Some(text.clone()), ..sale.clone() }));
    }
    let cart = shop.holds().remove(0);
    assert_eq!([cart.reference.as_deref(), cart.note.as_deref()], [Some(text.as_str()); 2]);
    assert_eq!(cart.lines().len(), LINES_MAX);
    let mut bytes = Vec::new();
    shop.0[0].hold(&cart.id, "t").expect("the cart").record.encode(&mut bytes);
    assert!(bytes.len() <= crate::holds::record::encoding::RECORD_BYTES_MAX);
}
