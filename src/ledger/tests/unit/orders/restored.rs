//! Orders of a restored shop, and final adjustments.

use super::*;
use crate::holds::hold::paid::PAID_NOTE;

fn shop_of(version: SchemaVersion) -> OrderShop {
    OrderShop::of_version(version, 9, &unlimited())
}

fn restore(shop: &mut OrderShop) {
    shop.ledger.note_recovery_pause(&|_| true);
    shop.ledger.set_lost_ids_aside(UnixMs(shop.now));
    shop.now += 1;
}

fn withheld(shop: &OrderShop, command: &Command) -> Option<Answer> {
    RestoredShard::of(&shop.ledger, UnixMs(shop.now), &|_, _| false)?.withhold(command)
}

/// The lost cluster may have refunded the held order, and sold the expired one.
#[test]
fn old_order_gets_no_verdict_until_its_book_and_items_are_resumed() {
    let book = OrderBook::of("t").item;
    for (age_ms, paused) in [(0, book), (0, "b"), (600, book), (600, "b")] {
        let mut shop = shop_of(SchemaVersion(7));
        let request = shop.order("ann", "a b");
        let (order, sold) = (shop.grant(request.whole()), shop.sell("bob", "a b"));
        shop.wait(age_ms, 99);
        restore(&mut shop);
        let (tenant, key) = ("t".into(), "cancel".into());
        let (mut renewal, scope) = (request.clone(), request.cart.borrowed().key_scope().owned());
        renewal.cart.options.reacquire = true;
        let calls = [
            renewal.whole(),
            request.whole(),
            confirm(order.id, "pay", None, false),
            cancel(&order),
            Command::FinalRelease(Release { hold: order.id, tenant, key, reason: None }),
            Command::Void(Void { scope: scope.clone() }),
            Command::FinalVoid(Void { scope }),
            shop.edit(&order, "c"),
        ];
        for mode in [Mode::Paused, Mode::Open] {
            shop.set_mode(paused, mode);
            for call in &calls {
                assert_eq!(withheld(&shop, call).is_some(), mode == Mode::Paused, "{call:?}");
            }
            for call in [pay(&sold), confirm(order.id, PAID_NOTE, None, false)] {
                assert_eq!(withheld(&shop, &call), None);
            }
        }
    }
}

#[test]
fn later_pause_withholds_no_verdict_until_the_next_restore() {
    let mut shop = shop_of(SchemaVersion(8));
    shop.define("set", Some(1), bundle_of(&[("a", 1)]));
    let order = shop.place("ann", "set");
    for item in ["a", "set"].repeat(2) {
        shop.set_mode(item, Mode::Paused);
        restore(&mut shop);
        assert!(withheld(&shop, &pay(&order)).is_some());
        for mode in [Mode::Open, Mode::Paused, Mode::Open] {
            shop.set_mode(item, mode);
            assert_eq!(withheld(&shop, &pay(&order)), None);
        }
    }
}

#[test]
fn operators_pause_of_an_item_from_between_two_restores_delays_no_order() {
    let mut shop = shop_of(SchemaVersion(8));
    restore(&mut shop);
    shop.define("new", Some(1), unlimited());
    shop.set_mode("new", Mode::Paused);
    shop.ledger.note_recovery_pause(&|_| false);
    shop.ledger.set_lost_ids_aside(UnixMs(shop.now));
    assert_eq!(withheld(&shop, &shop.order("ann", "new|b").whole()), None);
}

/// The resume of one item had reopened all orders.
#[test]
fn unknown_key_waits_for_the_items_that_it_names_and_for_all_if_one_is_lost() {
    let mut shop = shop_of(SchemaVersion(8));
    let (request, changed) = (shop.order("bob", "a|b"), shop.sell("cy", "b"));
    let order = shop.grant(request.whole());
    shop.grant(pay(&order));
    ["a", "c"].into_iter().for_each(|item| shop.set_mode(item, Mode::Paused));
    // The operator had paused `c` before the backup.
    shop.ledger.note_recovery_pause(&|name| name.item == "a");
    shop.ledger.set_lost_ids_aside(UnixMs(shop.now));
    shop.now += 1;
    shop.define("empty", Some(0), unlimited());
    shop.define("new", Some(1), unlimited());
    for mode in [Mode::Paused, Mode::Open] {
        shop.set_mode("a", mode);
        let waiting = ["a|b", "b|a", "b*99 a", "lost", "b lost", "lost|b", "empty"];
        for lines in waiting.into_iter().chain(["b", "b*99", "c|b", "new"]) {
            let waits = mode == Mode::Paused && waiting.contains(&lines);
            for call in [shop.order("ann", lines).whole(), shop.change(&changed, "", lines).into()]
            {
                assert_eq!(withheld(&shop, &call).is_some(), waits, "{lines}: {call:?}");
            }
        }
        let single = shop.single("ann", "lost", false);
        assert_eq!(withheld(&shop, &single).is_some(), mode == Mode::Paused);
        assert_eq!(withheld(&shop, &request.whole()), None);
    }
}

/// The callback of a surcharge was refused, and so refunded, while its goods stayed sold.
#[test]
fn repeat_of_a_lost_change_is_never_refused() {
    let mut shop = shop_of(SchemaVersion(8));
    let (order, items) = (shop.sell("ann", "a"), [OrderBook::of("t").item, "a", "b", "c"]);
    items.into_iter().for_each(|item| shop.set_mode(item, Mode::Paused));
    restore(&mut shop);
    let [callback, early, repeat, other] =
        [("", "a|b"), ("<a", ""), ("", "b"), ("", "a|c")].map(|(returns, lines)| {
            let change = shop.change(&order, returns, lines);
            Command::from(ChangeOrder {
                key: "c".into(),
                is_final: true,
                may_record: true,
                ..change
            })
        });
    let waits = [&callback, &early, &repeat].map(|it| withheld(&shop, it).is_some());
    assert_eq!(waits, [true, true, false]);
    shop.grant(repeat);
    items.into_iter().for_each(|item| shop.set_mode(item, Mode::Open));
    assert!(matches!(shop.send(callback), Answer::Hold { replayed: true, .. }));
    assert!(matches!(shop.refusal(other), Refusal::KeyReused { .. }));
    assert_eq!(shop.each(&order, |line| line.sold), [1, 1]);
}

#[test]
fn paused_book_answers_an_order_with_its_separate_sale() {
    let mut shop = shop_of(SchemaVersion(7));
    restore(&mut shop);
    shop.set_mode(OrderBook::of("t").item, Mode::Paused);
    shop.set_mode("a", Mode::Paused);
    let order = shop.order("ann", "a");
    let mut sale = Place { key: order.cart.key.clone(), ..line("ann", "a") };
    sale.options.paid = true;
    shop.grant(Command::Place(sale));
    let answer = withheld(&shop, &order.whole());
    assert!(matches!(answer, Some(Answer::Refused(Refusal::HoldConfirmed { .. }))), "{answer:?}");
}

/// Both versions of a basket were lost, and the payment for the second was refunded.
#[test]
fn absent_predecessor_is_ignored_only_if_the_restored_data_never_gave_it_out() {
    let [mut lost, mut shop] = [(); 2].map(|()| shop_of(SchemaVersion(8)));
    let known = [&mut lost, &mut shop].map(|it| it.grant(it.single("ann", "a", false)).id)[0];
    let (order, hold) = (lost.place("ann", "a"), lost.grant(lost.single("ann", "a", false)));
    shop.wait(AFTER_RETENTION, 99);
    assert_eq!(shop.refusal(shop.edit(&order, "b")), Refusal::HoldNotFound);
    restore(&mut shop);
    let replace = |shop: &OrderShop, id| {
        let mut place = Place { key: shop.key(), ..line("ann", "a") };
        place.options.replaces = Some(id);
        Command::Place(place)
    };
    // In the second round, new records have the sequences of the lost ones.
    for _ in 0..2 {
        for call in [shop.edit(&order, "b"), replace(&shop, hold.id)] {
            assert_eq!(shop.grant(call.clone()).id, shop.grant(call).id);
        }
        assert_eq!(shop.refusal(replace(&shop, known)), Refusal::HoldNotFound);
    }
    assert_eq!((shop.free("a"), shop.free("b")), (7, 7));
}

#[test]
fn old_id_of_an_order_that_was_renewed_after_the_restore_is_not_ignored() {
    let mut shop = shop_of(SchemaVersion(8));
    let mut request = shop.order("ann", "a");
    let old = shop.grant(request.whole());
    restore(&mut shop);
    shop.wait(600, 99);
    request.cart.options.reacquire = true;
    assert_ne!(shop.grant(request.whole()).id, old.id);
    assert_eq!(shop.refusal(shop.edit(&old, "b")), Refusal::HoldNotFound);
}

#[test]
fn final_refusal_survives_a_reload_and_names_its_item_in_any_sequence() {
    let mut shop = shop_of(SchemaVersion(8));
    let mut van = shop.adjustment(&[("b", 10), ("a", -10)]);
    let (line, why) =
        shop.refused_line(Command::FinalAdjust(FinalAdjust::Many(van.clone()).into()));
    assert!(line == 1 && matches!(why, Refusal::Final { .. }), "{why:?}");
    shop.send(Command::AdjustMany(shop.adjustment(&[("a", 9)])));
    van.changes.reverse();
    assert_eq!(shop.refused_line(Command::AdjustMany(van)), (0, why));
    assert_eq!((shop.free("a"), shop.free("b")), (18, 9));
}

/// The holds of another buyer raised the watermark of all empty slots past the lost id.
#[test]
fn lost_hold_is_ignored_whenever_other_slots_are_emptied() {
    for is_emptied_first in [false, true] {
        let [mut lost, mut shop] = [(); 2].map(|()| shop_of(SchemaVersion(8)));
        let slot_of = |buyer: &str| shop.ledger.hashes(Some(buyer), "").slot;
        let other = ["bob", "cy", "di", "ed"].into_iter().find(|it| slot_of(it) != slot_of("ann"));
        for it in [&mut lost, &mut shop] {
            (0..5).for_each(|_| _ = it.grant(it.single(other.expect("a buyer"), "a", false)));
            if is_emptied_first {
                let sale = it.grant(it.single("ann", "a", false));
                it.grant(pay(&sale));
                it.wait(AFTER_RETENTION, 99);
            }
        }
        let hold = lost.grant(lost.single("ann", "a", false));
        restore(&mut shop);
        shop.wait(86_400_000, 99);
        let mut place = Place { key: shop.key(), ..line("ann", "a") };
        place.options.replaces = Some(hold.id);
        assert_eq!(shop.grant(Command::Place(place)).id.sequence, hold.id.sequence);
    }
}
