//! Rules on both sides of their version, mostly those of paid sales after a recovery. The recorded
//! logs have these cases.

use super::cart_shop::{SHIRT, START, TICKET, TestShop, item, one_of, order, ship};
use super::kit::switch_rules;
use super::*;
use crate::holds::hold::substitutes::paid_key;

/// Returns the results of a case in the version before a rule, and in the rule's own.
pub(super) fn before_and_with<T>(rule: Rule, case: impl Fn(SchemaVersion) -> T) -> [T; 2] {
    [SchemaVersion(rule.since().0 - 1), rule.since()].map(case)
}

fn is_granted(answer: &Answer) -> bool {
    matches!(answer, Answer::Hold { replayed: false, .. })
}

fn shard_with(total: u64, version: SchemaVersion) -> Shard {
    let mut shard = Shard::new(settings());
    switch_rules(&mut shard.ledger, version);
    shard.one(START, define(total));
    shard
}

fn shop_of(version: SchemaVersion) -> TestShop {
    let mut shop = TestShop::new(9, &definition());
    shop.0.iter_mut().for_each(|ledger| switch_rules(ledger, version));
    shop
}

fn set_mode(name: ItemName, mode: Mode) -> Command {
    Command::SetMode(SetMode { name, mode })
}

fn exchange_of(hold: HoldId, mut place: Place) -> Place {
    let returned = ReturnedUnits {
        hold,
        quantity: 1,
        units: None,
        write_off: false,
        after_shipment: false,
        ..ReturnedUnits::default()
    };
    place.options.returns = Some(Box::new(returned));
    place
}

#[test]
fn quoted_key_becomes_the_same_key() {
    let buys_again = |version| {
        let mut shard = shard_with(5, version);
        shard.hold(START, place("ann", "k", 1));
        is_granted(&shard.one(START, place("ann", "\"k\"", 1)))
    };
    assert_eq!(before_and_with(Rule::QuotedKeyIsSameKey, buys_again), [true, false]);
}

#[test]
fn sold_cart_becomes_exchangeable() {
    let is_exchanged = |version| {
        let mut shop = shop_of(version);
        shop.attempt(&order("ann", &[TICKET, SHIRT]), &[]);
        let cart = shop.holds()[0].id;
        shop.send(confirm(cart, "pay", None, false));
        shop.settle();
        is_granted(&shop.send(Command::Place(exchange_of(cart, one_of(TICKET, "bob")))))
    };
    assert_eq!(before_and_with(Rule::CartMayBeExchanged, is_exchanged), [false, true]);
}

#[test]
fn lapsed_cart_whose_substitute_is_sold_comes_to_refuse_its_release() {
    let is_released = |version| {
        let mut shop = shop_of(version);
        shop.attempt(&order("ann", &[TICKET, SHIRT]), &[]);
        let lapsed = shop.holds()[0].id;
        shop.tick(0, 2 * START);
        shop.settle();
        let substitute = Place { key: paid_key("k #0"), ..one_of(TICKET, "ann") };
        let Answer::Hold { hold, .. } = shop.send(Command::Place(substitute)) else {
            panic!("a hold")
        };
        shop.send(confirm(hold.id, "pay", None, false));
        is_granted(&shop.send(release(lapsed, "refund")))
    };
    assert_eq!(before_and_with(Rule::SubstitutedHoldRefusesRelease, is_released), [true, false]);
}

#[test]
fn paid_sale_is_recorded_although_an_uncounted_item_lacks_its_units() {
    let mut shard = shard_with(1, Rule::UntrackedItemMayHaveDeficit.since());
    shard.one(START, set_mode(name(), Mode::Paused));
    let sale = shard.hold(START, Command::Place(paid(kit::place(name(), Some("ann"), "k", 2))));
    assert_eq!((sale.state, sale.sold), (HoldState::Sold, 2));
}

#[test]
fn paid_exchange_takes_back_a_unit_that_has_shipped() {
    let mut shard = shard_with(5, Rule::PaidExchangeMayFollowShipment.since());
    let sold = shard.hold(START, place("ann", "k", 1)).id;
    shard.apply(START, vec![confirm(sold, "pay", None, false), ship(sold, 1)]);
    shard.one(START, set_mode(name(), Mode::Paused));
    let exchange = exchange_of(sold, kit::place(name(), Some("ann"), "swap", 1));
    assert_eq!(shard.hold(START, Command::Place(paid(exchange))).state, HoldState::Sold);
    assert_eq!(shard.stock(), (4, 0, 1));
}

#[test]
fn release_of_a_paid_cart_becomes_final() {
    let is_recorded = |version| {
        let mut shop = shop_of(version);
        for number in [TICKET, SHIRT] {
            shop.send(set_mode(item(number), Mode::Paused));
        }
        let mut cart = order("ann", &[TICKET, SHIRT]);
        cart.cart = paid(cart.cart);
        cart.lines = cart.lines.into_iter().map(paid).collect();
        // The cart stays gathering, as if the recording had been interrupted.
        shop.run(&mut shop.begin(&cart, &[]), 1);
        shop.send(release(shop.holds()[0].id, "refund"));
        is_granted(&shop.send(Command::Place(paid(one_of(TICKET, "ann")))))
    };
    assert_eq!(before_and_with(Rule::EndOfPaidCartIsFinal, is_recorded), [true, false]);
}

#[test]
fn pause_after_a_reopening_becomes_the_operators() {
    let awaits_reopening = |version| {
        let mut shard = shard_with(5, version);
        shard.ledger.set_lost_ids_aside(UnixMs(START));
        for mode in [Mode::Paused, Mode::Open, Mode::Paused] {
            shard.one(START, set_mode(name(), mode));
        }
        shard.ledger.item_awaits_reopening(name().borrowed())
    };
    let results = before_and_with(Rule::ReopeningIsRemembered, awaits_reopening);
    assert_eq!(results, [Some(true), Some(false)]);
}

#[test]
fn predecessor_that_only_a_lost_log_knew_comes_to_be_ignored() {
    let is_placed = |version| {
        let lost = shard_with(5, version).hold(START, place("ann", "k", 1)).id;
        let mut shard = shard_with(5, version);
        shard.ledger.set_lost_ids_aside(UnixMs(START));
        let mut edit = kit::place(name(), Some("ann"), "edit", 2);
        edit.options.replaces = Some(lost);
        is_granted(&shard.one(START, Command::Place(edit)))
    };
    assert_eq!(before_and_with(Rule::LostPredecessorIsIgnored, is_placed), [false, true]);
}
