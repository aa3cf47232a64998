//! The rules of bundles, one interleaving each. `cart_model/bundles.rs` searches all of them.

use super::cart_shop::*;
use super::*;
use crate::HoldState::{Held, Released, Returned, Sold};
use crate::holds::record::encoding::RECORD_BYTES_MAX;
use crate::shop::cart::{
    BundlePart, CartDriver, CartOrder, CartOutcome, LINES_MAX, reconcile_carts, reconcile_returns,
};

/// Each ticket includes two parking places and a shirt.
const PARTS: Parts = &[(PARKING, 2), (SHIRT, 1)];

pub(super) fn unlimited() -> Definition {
    Definition { limit_per_buyer: None, ..definition() }
}

fn shop_with(parts: Parts) -> TestShop {
    let mut shop = TestShop::new(99, &unlimited());
    shop.send(include(TICKET, unlimited(), parts));
    shop
}

fn two_bundles() -> CartOrder {
    expanded(two_tickets(order("ann", &[TICKET])), PARTS)
}

/// Sells an order, and returns its cart.
pub(super) fn sell(shop: &mut TestShop, order: &CartOrder) -> HoldId {
    let outcome = shop.attempt(order, &[]);
    let CartOutcome::Gathered { cart, .. } = outcome else { panic!("{outcome:?}") };
    shop.send(confirm(cart.id, "c", None, false));
    shop.settle();
    cart.id
}

pub(super) fn sold_shop() -> (TestShop, HoldId) {
    let mut shop = shop_with(PARTS);
    let cart = sell(&mut shop, &two_bundles());
    (shop, cart)
}

/// Does the leaders' duties, and returns the sold units of each hold.
pub(super) fn sold(shop: &mut TestShop) -> Vec<u64> {
    shop.settle();
    assert_eq!(shop.0.each_ref().map(|ledger| ledger.cart_backlog().0), [0; 2]);
    shop.holds().iter().map(|hold| hold.sold).collect()
}

#[track_caller]
fn refusal(answer: Answer) -> Refusal {
    let Answer::Refused(refusal) = answer else { panic!("not refused: {answer:?}") };
    refusal
}

#[track_caller]
fn field(answer: Answer) -> String {
    let Answer::Refused(Refusal::Invalid { field, .. }) = answer else { panic!("{answer:?}") };
    field
}

fn stayed_sold(shop: &TestShop) -> Vec<usize> {
    shop.holds()[0].bundle().expect("a bundle").stayed_sold()
}

#[test]
fn bundle_refuses_a_placement_without_its_present_parts() {
    let (mut shop, _) = sold_shop();
    let unexpanded = Refusal::Unexpanded { includes: parts_of(PARTS) };
    let commands = ["bob", "cy", "di"].map(|buyer| Command::Place(one_of(TICKET, buyer))).into();
    let run = shop.0[0].apply_entry(LogIndex(1), &Batch { stamp: UnixMs(START), commands });
    assert_eq!(run, vec![Answer::Refused(unexpanded.clone()); 3]);
    let stale = expanded(order("bob", &[TICKET]), &[(PARKING, 1), (SHIRT, 1)]);
    for order in [order("bob", &[TICKET, PARKING]), stale] {
        let outcome = shop.attempt(&order, &[]);
        assert!(matches!(&outcome, CartOutcome::Refused(it) if *it == unexpanded), "{outcome:?}");
    }
    assert_eq!(sold(&mut shop), [2, 4, 2]);
}

#[test]
fn bundle_needs_a_buyer_and_cannot_be_waited_for() {
    let mut shop = shop_with(PARTS);
    let (mut nobody, mut waiting) = (one_of(TICKET, "ann"), one_of(TICKET, "ann"));
    (nobody.buyer, waiting.options.wait_ms) = (None, Some(5));
    assert_eq!(
        [nobody, waiting].map(|it| field(shop.send(Command::Place(it)))),
        ["buyer", "wait_ms"]
    );
}

#[test]
fn includes_is_checked_and_never_dropped_in_silence() {
    let mut shop = shop_with(PARTS);
    for (parts, expected) in [
        (&[(TICKET, 1)][..], "includes.0.item"),
        (&[(SHIRT, 1), (SHIRT, 1)], "includes.1.item"),
        (&[(SHIRT, 0)], "includes.0.quantity"),
        (&[(SHIRT, 1_000_001)], "includes.0.quantity"),
        (&[(SHIRT, 1); LINES_MAX + 1], "includes"),
    ] {
        assert_eq!(field(shop.send(include(TICKET, unlimited(), parts))), expected);
    }
    let mut listed = definition();
    listed.settings.waiting = Some(WaitingRules::default());
    assert_eq!(field(shop.send(include(TICKET, listed, PARTS))), "waiting");
    assert_eq!(field(shop.send(create(TICKET, 99, unlimited()))), "includes");
    let answers = [(); 2].map(|()| shop.send(include(TICKET, unlimited(), &[])));
    let Answer::Item { item, replayed: true, .. } = &answers[1] else { panic!("{answers:?}") };
    assert_eq!(item.definition, unlimited());
    assert!(matches!(shop.send(Command::Place(one_of(TICKET, "ann"))), Answer::Hold { .. }));
}

#[test]
fn includes_is_added_only_while_no_hold_can_be_sold_without_parts() {
    let mut shop = TestShop::new(99, &unlimited());
    shop.send(Command::Place(one_of(TICKET, "ann")));
    assert_eq!(field(shop.send(include(TICKET, unlimited(), PARTS))), "includes");
    shop.tick(0, START + 500);
    assert!(matches!(shop.send(include(TICKET, unlimited(), PARTS)), Answer::Item { .. }));
    let late = shop.send(confirm(shop.holds()[0].id, "c", None, true));
    assert!(matches!(refusal(late), Refusal::HoldExpired { .. }));
    let mut successor = Place { key: "next".into(), ..one_of(TICKET, "ann") };
    successor.options.replaces = Some(shop.holds()[0].id);
    let replaced = shop.send(Command::Place(successor));
    assert!(matches!(refusal(replaced), Refusal::NotReplaceable { .. }));
}

#[test]
fn part_that_has_become_a_bundle_refuses_by_its_line() {
    let mut shop = shop_with(PARTS);
    shop.send(include(SHIRT, unlimited(), &[(PARKING, 1)]));
    let outcome = shop.attempt(&two_bundles(), &[0, 1]);
    let CartOutcome::LineRefused { refused: (1, why), cart: None } = outcome else {
        panic!("{outcome:?}")
    };
    assert_eq!((field(Answer::Refused(why)), shop.states()), ("item".to_owned(), vec![]));
}

#[test]
fn retry_after_a_change_of_includes_is_the_same_cart() {
    const NEW: Parts = &[(SHIRT, 3)];
    let (mut shop, first) = (shop_with(PARTS), two_bundles());
    shop.run(&mut shop.begin(&first, &[]), 1);
    shop.send(include(TICKET, unlimited(), NEW));
    let mut retry = expanded(first.clone(), NEW);
    let CartOutcome::OtherParts(cart) = shop.attempt(&retry, &[]) else { panic!("not resumed") };
    let deleted = retry.clone().expand_as(&cart, |_| None);
    assert_eq!(deleted, Some((0, Refusal::ItemNotFound)));
    assert_eq!(retry.expand_as(&cart, |site| shop.item_at(site)), None);
    shop.run(&mut CartDriver::resume(&retry, cart, None), 2);
    let holds = Vec::from_iter(shop.holds().iter().map(|hold| (hold.state, hold.quantity)));
    assert_eq!(holds, [(Held, 2), (Held, 4), (Held, 2)]);
    assert!(matches!(shop.attempt(&expanded(first, NEW), &[]), CartOutcome::Known(_)));
    let plain = Command::Place(two_tickets(order("ann", &[TICKET])).cart);
    assert!(matches!(refusal(shop.send(plain)), Refusal::Unexpanded { .. }));
}

#[test]
fn void_releases_a_gathering_bundle_with_its_parts() {
    let (mut shop, order) = (shop_with(PARTS), two_bundles());
    shop.run(&mut shop.begin(&order, &[]), 2);
    shop.send(void(&order));
    shop.settle();
    assert_eq!(shop.states(), [Released; 3]);
}

#[test]
fn parts_come_back_with_their_bundle_and_only_so() {
    let (mut shop, cart) = sold_shop();
    let part = shop.holds()[1].id;
    assert_eq!(refusal(shop.send(give_back(part))), Refusal::PartOfBundle { cart });
    for _ in 0..2 {
        shop.send(take_back(cart, Some(1), RESTOCK));
        assert_eq!(sold(&mut shop), [1, 2, 1]);
    }
    shop.send(take_back(cart, Some(1), WRITE_OFF));
    assert_eq!((sold(&mut shop), shop.states()), (vec![0; 3], vec![Returned; 3]));
    assert_eq!([TICKET, PARKING, SHIRT].map(|it| written_off(&shop.0[it % 2], it)), [1, 2, 1]);
    assert_eq!(stayed_sold(&shop), [0; 0]);
}

#[test]
fn shipped_forgotten_and_deleted_parts_acknowledge_a_return() {
    let (mut shop, cart) = sold_shop();
    shop.send(ship(shop.holds()[1].id, 3));
    shop.send(delete(SHIRT));
    shop.send(give_back(cart));
    assert_eq!((sold(&mut shop), stayed_sold(&shop)), (vec![0, 3], vec![0]));

    let (mut shop, cart) = sold_shop();
    shop.send(give_back(cart));
    (0..2).for_each(|shard| shop.tick(shard, 20_000_000));
    assert_eq!(refusal(shop.send(delete(TICKET))), Refusal::OpenHolds { held: 1 });
    let (_, hold) = shop.0[0].owing_carts(None).next().expect("a debt outlasts retention");
    let delivery = hold.owed_returns().expect("a return");
    let answers = Vec::from_iter(delivery.messages().map(|(_, it)| Some(shop.send(it))));
    shop.send(delivery.conclusion_from(&answers).expect("all have acknowledged"));
    assert_eq!(stayed_sold(&shop), [0, 1]);
}

#[test]
fn shipped_bundle_keeps_its_parts_when_its_cart_is_returned_whole() {
    let mut shop = shop_with(&[(PARKING, 2)]);
    let cart =
        sell(&mut shop, &expanded(two_tickets(order("ann", &[SHIRT, TICKET])), &[(PARKING, 2)]));
    let line = shop.holds()[0].id;
    assert_eq!(refusal(shop.send(take_back(line, None, WHOLE))), Refusal::PartOfCart { cart });
    assert_eq!(field(shop.send(take_back(cart, Some(1), WHOLE))), "lines");
    shop.send(ship(line, 1));
    shop.send(take_back(cart, None, WHOLE));
    assert_eq!(sold(&mut shop), [1, 2, 0]);
    assert_eq!(shop.holds()[2].bundle().expect("a return").stayed_sold(), [0]);
}

#[test]
fn whole_cart_comes_back_after_its_own_units_have_gone() {
    for gone in [give_back, |cart| ship(cart, 1)] {
        let mut shop = TestShop::new(1, &definition());
        let cart = sell(&mut shop, &order("ann", &[TICKET, PARKING, SHIRT]));
        shop.send(gone(cart));
        let whole = take_back(
            cart,
            None,
            ReturnOptions { write_off: true, lines: true, after_shipment: false },
        );
        for replayed in [false, true] {
            let answer = shop.send(whole.clone());
            assert!(
                matches!(answer, Answer::Hold { replayed: is, .. } if is == replayed),
                "{answer:?}"
            );
            assert_eq!(sold(&mut shop)[1..], [0, 0]);
        }
        assert_eq!(written_off(&shop.0[1], PARKING), 1);
        refusal(shop.send(take_back(cart, None, WHOLE)));
    }
}

#[test]
fn returned_cart_is_kept_like_a_sale_from_version_6_on() {
    for (is_upgraded, expected) in [(false, &[Sold][..]), (true, &[Returned, Sold])] {
        let (mut shop, order) = (TestShop::new(1, &definition()), order("ann", &[TICKET, PARKING]));
        // The cart is begun under the old rules, and a retry completes it.
        shop.run(&mut shop.begin(&order, &[]), 1);
        for ledger in shop.0.iter_mut().filter(|_| is_upgraded) {
            ledger.rules_version.update(&mut ledger.context, |it| *it = SchemaVersion(6));
        }
        let cart = sell(&mut shop, &order);
        shop.send(give_back(cart));
        (0..2).for_each(|shard| shop.tick(shard, AFTER_RETENTION));
        assert_eq!(shop.states(), expected);
        shop.send(take_back(cart, None, WHOLE));
        assert_eq!(sold(&mut shop).last(), Some(&u64::from(!is_upgraded)));
        (0..2).for_each(|shard| shop.tick(shard, 20_000_000));
        assert_eq!(shop.states(), []);
    }
}

#[test]
fn cart_has_no_room_for_more_than_32_lines_with_its_parts() {
    let fits = expanded(order("ann", &[[SHIRT; 30].as_slice(), &[TICKET]].concat()), PARTS);
    assert_eq!((fits.lines.len(), fits.excess_line()), (LINES_MAX, None));
    let long = expanded(order("ann", &[TICKET; LINES_MAX]), PARTS);
    assert_eq!((long.lines.len(), long.excess_line().map(|it| it.0)), (LINES_MAX + 1, Some(30)));
}

#[test]
fn every_return_of_the_largest_bundle_keeps_its_receipt() {
    let mut shop = TestShop::new(99, &unlimited());
    let mut largest = unlimited();
    let parts = (3..).take(LINES_MAX).map(|number| {
        shop.send(create(number, QUANTITY_MAX, unlimited()));
        BundlePart { item: item(number).item, quantity: 1_000_000 }
    });
    largest.settings.includes = Some(parts.collect());
    shop.send(create(TICKET, 99, largest.clone()));
    let mut order = order(&"Ā".repeat(64), &[TICKET]);
    order.cart.quantity = 99;
    order.expand(|_, _| largest.settings.parts().to_vec());
    let hold = sell(&mut shop, &order);
    let one_back = |key: u64| {
        Command::Return(Return {
            hold,
            tenant: "t".into(),
            key: key.to_string(),
            quantity: Some(1),
            ..Return::default()
        })
    };
    let mut keys = 0..;
    while let key = keys.next().expect("a key")
        && let Answer::Hold { hold: first, .. } = shop.send(one_back(key))
    {
        assert_eq!(shop.send(one_back(key)), Answer::Hold { hold: first, replayed: true });
    }
    shop.send(give_back(hold));
    shop.settle();
    assert_eq!(shop.0.each_ref().map(|ledger| ledger.figures().units_sold), [0; 2]);
    let mut bytes = Vec::new();
    shop.0[0].hold(&hold, "t").expect("the cart").record.encode(&mut bytes);
    assert!(bytes.len() <= RECORD_BYTES_MAX);
}

/// The bundle and the shirt are on shard 0, the parking places on shard 1.
#[test]
fn recovery_completes_a_return_that_either_shard_has_lost() {
    let after = |step: u8, units: u64| {
        let (mut shop, cart) = sold_shop();
        if step >= 1 {
            shop.send(take_back(cart, Some(units), WRITE_OFF));
        }
        if step >= 2 {
            shop.settle();
        }
        shop
    };
    for (own, other, units) in [(0, 2, 1), (0, 2, 2), (1, 0, 1), (2, 0, 1), (1, 2, 2), (2, 2, 1)] {
        let shards =
            [restarted(&mut after(own, units).0[0]), restarted(&mut after(other, units).0[1])];
        let mut shop = TestShop(shards);
        assert_eq!(reconcile_carts(&mut shop.0), []);
        let warnings = reconcile_returns(&mut shop.0).len();
        assert_eq!(shop.0[0].cart_backlog().0, 0);
        assert_eq!(sold(&mut shop), [1, 2, 1].map(|each| each * (2 - units)), "{own} {other}");
        assert_eq!(written_off(&shop.0[1], PARKING), 2 * units);
        assert_eq!(warnings, usize::from((own, units) == (0, 1)), "only a retry could do harm");
    }
}
