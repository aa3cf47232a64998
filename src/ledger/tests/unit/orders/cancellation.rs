//! The unpaid orders of a cancelled item, on one shard.
//!
//! `doors.rs` tries every command on such an item, `bulk_returns.rs` has its paid orders, and
//! `collapse/cancellation.rs` its lines on other shards.

use super::*;
use crate::Refusal::{HoldConfirmed, ItemClosed};

/// Has the bundles `pass` of `a`, and `kit` of `b` and `c`.
fn with_bundles() -> OrderShop {
    let mut shop = OrderShop::new(9, &unlimited());
    shop.define("pass", Some(9), bundle_of(&[("a", 1)]));
    shop.define("kit", Some(9), bundle_of(&[("b", 1), ("c", 1)]));
    shop
}

fn by(item: &str, line: Option<u8>) -> (String, Option<u8>) {
    (item.to_owned(), line)
}

impl OrderShop {
    /// Returns a cart with units of its `own`.
    fn cart_of(&self, own: &str, lines: &str) -> CartOrder {
        let mut cart = self.order("ann", lines);
        cart.cart.name = named(own);
        cart.expand(|_, it| {
            self.ledger.includes_of(it.name.borrowed()).unwrap_or_default().to_vec()
        });
        cart
    }

    /// Does one round of the leader's duty.
    fn call_off_holds(&mut self) -> Vec<Answer> {
        self.apply(calls_of_leader(&self.ledger))
    }
}

#[test]
fn confirm_releases_a_held_or_expired_order_instead_of_selling_it() {
    for (ms, sweep_max) in [(0, 99), (500, 0), (500, 99), (AFTER_RETENTION, 99)] {
        for reacquire in [false, true] {
            let mut shop = OrderShop::new(9, &unlimited());
            let order = shop.place("ann", "b a*2");
            shop.wait(ms, sweep_max);
            shop.cancel_item("a");
            for key in ["first", "first", "second"] {
                let refusal = shop.refusal(confirm(order.id, key, None, reacquire));
                assert_eq!(called_off_by(refusal), by("a", Some(1)), "after {ms} ms");
            }
            let Figures { units_held, units_sold, .. } = shop.ledger.figures();
            assert_eq!((shop.read(order.id).state, units_held, units_sold), (Released, 0, 0));
        }
    }
}

#[test]
fn repeat_of_an_unpaid_order_releases_it_and_begins_no_payment() {
    let options: [fn(&mut PlaceOptions); 3] =
        [|_| {}, |it| it.reacquire = true, |it| it.pay_within_ms = Some(900)];
    for (number, option) in options.into_iter().enumerate() {
        for (ms, is_being_paid) in [(0, false), (0, true), (1_000, false), (1_000, true)] {
            let mut shop = OrderShop::new(9, &unlimited());
            let mut request = shop.order("ann", "b a");
            let mut first = request.clone();
            first.cart.options.pay_within_ms = is_being_paid.then_some(900);
            let order = shop.grant(first.whole());
            shop.wait(ms, 99);
            shop.cancel_item("a");
            option(&mut request.cart.options);
            for _ in 0..2 {
                let cause = called_off_by(shop.refusal(request.whole()));
                assert_eq!(cause, by("a", Some(1)), "option {number} after {ms} ms");
            }
            assert_eq!((shop.read(order.id).state, shop.free("b")), (Released, 9));
        }
    }
}

#[test]
fn repeat_of_a_single_hold_a_cart_or_a_wait_releases_it() {
    let mut shop = OrderShop::new(2, &listed());
    let placements = [
        (shop.single("ann", "a", false), Held, None),
        (shop.cart_of("b", "a").whole(), Held, Some(0)),
        (shop.single("bob", "a", true), Waiting, None),
    ];
    for (placement, state, _) in &placements {
        assert_eq!(shop.grant(placement.clone()).state, *state);
    }
    shop.cancel_item("a");
    for (placement, _, line) in placements {
        assert_eq!(called_off_by(shop.refusal(placement)), by("a", line));
    }
    assert_eq!(shop.ledger.figures().units_held, 0);
}

#[test]
fn other_request_under_the_key_releases_nothing() {
    let mut shop = OrderShop::new(9, &unlimited());
    let mut request = shop.order("ann", "a");
    let order = shop.grant(request.whole());
    shop.cancel_item("a");
    request.lines[0].quantity = 2;
    assert_eq!(shop.refusal(request.whole()), KeyReused { field: "lines".into() });
    assert_eq!(shop.states(&order), [Held; 2]);
}

#[test]
fn run_of_placements_stops_at_the_cancellation_within_its_entry() {
    let mut shop = OrderShop::new(9, &unlimited());
    shop.grant(shop.single("ann", "a", false));
    let [before, after] =
        [["bob", "cy"], ["di", "ed"]].map(|run| run.map(|buyer| shop.single(buyer, "a", false)));
    let answers = shop.apply([&before[..], &[cancel_item(named("a"))], &after, &before].concat());
    assert_eq!(shop.ledger.placed_in_runs(), 2);
    assert_eq!(answers[3..5], [Answer::Refused(ItemClosed), Answer::Refused(ItemClosed)]);
    for answer in &answers[5..] {
        assert!(matches!(answer, Answer::Refused(Refusal::HoldReleased { .. })), "{answer:?}");
    }
}

#[test]
fn leader_releases_every_unpaid_hold_with_the_item_and_no_other() {
    let mut shop = with_bundles();
    let spared = [shop.sell("ann", "a b"), shop.place("bob", "kit")];
    let gathering = shop.order("cy", "a b");
    let mut steps = driver(&shop, &gathering, &[]);
    let (step, opening) = steps.pending().remove(0);
    let head = shop.grant(opening.clone());
    steps.advance(step, shop.send(opening));
    shop.grant(steps.pending().remove(0).1);
    let unpaid = [
        head,
        shop.place("di", "a b a"),
        shop.place("ed", "pass"),
        shop.grant(shop.single("flo", "a", false)),
        shop.grant(shop.cart_of("a", "b").whole()),
    ];
    shop.cancel_item("a");
    let calls = calls_of_leader(&shop.ledger);
    let answers = shop.apply(calls.clone());
    assert_eq!(answers.iter().filter(|it| **it == Answer::Settled).count(), unpaid.len());
    assert_eq!(shop.apply(calls), vec![Answer::Noted; answers.len()]);
    assert_eq!(shop.ledger.next_duties(DutyCursor::default(), 9).0, []);
    for hold in &unpaid {
        assert!(shop.states(hold).iter().all(|state| *state == Released), "{hold:?}");
    }
    assert_eq!(spared.map(|order| shop.read(order.id).state), [Sold, Held]);
    assert_eq!(["a", "b", "pass"].map(|item| shop.free(item)), [8, 7, 9]);
}

#[test]
fn leader_reaches_old_holds_behind_newer_sales_in_short_rounds() {
    let mut shop = OrderShop::new(99, &unlimited());
    let holds = [(); 5].map(|()| shop.grant(shop.single("ann", "a*2", false)));
    shop.sell("ann", "a a a");
    shop.cancel_item("a");
    let bucket = holds[0].id.address().bucket;
    let mut rounds = Vec::new();
    while let Some((_, calls)) = shop.ledger.calls_to_end(bucket, 0, 2) {
        rounds.push(shop.apply(calls.into_iter().map(Command::CallOff).collect()).len());
        assert!(rounds.len() <= 3, "{rounds:?}");
    }
    assert_eq!((rounds, shop.free("a")), (vec![2, 2, 1], 96));
}

#[test]
fn release_names_the_requested_line_whoever_makes_it() {
    for (own, lines, item, line) in [
        (None, "a b", "a", Some(0)),
        (None, "b c hall", "hall", Some(2)),
        (None, "b pass", "pass", Some(1)),
        (None, "b pass", "a", Some(1)),
        (None, "pass hall kit", "c", Some(2)),
        (None, "b a|c", "a", Some(1)),
        (Some("a"), "b", "a", None),
        (Some("pass"), "b", "a", None),
        (Some("pass"), "hall kit", "b", Some(1)),
    ] {
        for first in ["leader", "confirm", "repeat"] {
            let mut shop = with_bundles();
            let request = own.map_or(shop.order("ann", lines), |own| shop.cart_of(own, lines));
            let order = shop.grant(request.whole());
            shop.cancel_item(item);
            if first == "leader" {
                assert_eq!(shop.call_off_holds(), [Answer::Settled]);
            }
            let call = if first == "repeat" { request.whole() } else { pay(&order) };
            assert_eq!(called_off_by(shop.refusal(call)), by(item, line), "{lines}: {first}");
        }
    }
}

#[test]
fn repeat_of_a_sale_still_succeeds() {
    let mut shop = OrderShop::new(9, &unlimited());
    let request = shop.order("ann", "a b*2");
    let order = shop.grant(request.whole());
    shop.grant(pay(&order));
    let exchange = shop.exchange(shop.lines(&order)[1].id, RESTOCK, "ann", "a");
    let exchanged = shop.grant(exchange.clone());
    let change = Command::from(shop.change(&order, "b", "a"));
    shop.grant(change.clone());
    shop.cancel_item("a");

    let late = CallOff { hold: order.id, item: named("a"), line: Some(0) };
    assert_eq!(shop.send(Command::CallOff(late)), Answer::Noted);
    for repeat in [pay(&order), confirm(order.id, "another", None, false), change] {
        let answer = shop.send(repeat);
        assert!(matches!(&answer, Answer::Hold { hold, replayed: true } if hold.state == Sold));
    }
    for (placement, sale) in [(request.whole(), order), (exchange, exchanged)] {
        assert!(matches!(shop.refusal(placement), HoldConfirmed { hold } if hold.id == sale.id));
    }
    assert_eq!(shop.free("a"), 6);
}

#[test]
fn buyer_may_still_trade_the_cancelled_item_for_another() {
    let mut shop = OrderShop::new(9, &unlimited());
    let basket = shop.place("ann", "a b");
    let sale = shop.sell("bob", "a*2");
    shop.cancel_item("a");
    let edited = shop.grant(shop.edit(&basket, "b"));
    shop.grant(shop.exchange(shop.lines(&sale)[0].id, RESTOCK, "bob", "c"));
    shop.changed(&sale, "a", "c");
    assert_eq!(shop.call_off_holds(), []);
    assert_eq!(shop.grant(pay(&edited)).state, Sold);
    assert_eq!(["a", "b", "c"].map(|item| shop.free(item)), [9, 8, 7]);
}

#[test]
fn called_off_key_stays_released_when_the_item_is_created_again() {
    for ms in [0, 500] {
        let mut shop = OrderShop::new(9, &unlimited());
        let mut request = shop.order("ann", "a");
        let order = shop.grant(request.whole());
        shop.wait(ms, 99);
        shop.cancel_item("a");
        shop.refusal(pay(&order));
        assert!(matches!(
            shop.send(Command::Retire(Retire { name: named("a") })),
            Answer::Retired { .. }
        ));
        shop.define("a", Some(9), unlimited());
        shop.wait(AFTER_RETENTION, 99);
        request.cart.options.reacquire = true;
        for call in [request.whole(), pay(&order)] {
            assert_eq!(called_off_by(shop.refusal(call)), by("a", Some(0)));
        }
        assert_eq!(shop.sell("bob", "a*9").state, Sold);
    }
}

#[test]
fn neither_a_resume_nor_a_new_definition_undoes_the_cancellation() {
    let mut shop = OrderShop::new(9, &unlimited());
    let [paid_late, edited] = ["ann", "bob"].map(|buyer| shop.place(buyer, "a"));
    shop.set_mode("a", Mode::Paused);
    shop.cancel_item("a");
    for mode in [Mode::Open, Mode::Paused] {
        assert_eq!(shop.refusal(Command::SetMode(SetMode { name: named("a"), mode })), ItemClosed);
    }
    shop.define("a", None, listed());
    assert_eq!(shop.refused_line(shop.order("cy", "a").whole()), (0, ItemClosed));
    assert_eq!(shop.refused_line(shop.edit(&edited, "a")), (0, ItemClosed));
    assert_eq!(called_off_by(shop.refusal(pay(&paid_late))), by("a", Some(0)));
    assert_eq!(shop.call_off_holds(), [Answer::Settled]);
}

#[test]
fn only_the_first_cancellation_of_an_item_makes_a_revision() {
    let mut shop = OrderShop::new(9, &unlimited());
    let at = |revision| {
        let change = StateChange::Cancel(CancelItem { name: named("a") });
        Command::AtRevision(AtRevision { revision, change })
    };
    let Refusal::RevisionMismatch { revision } = shop.refusal(at(99)) else { panic!("no ETag") };
    for command in [at(revision), cancel_item(named("a"))] {
        let Answer::Item { item, .. } = shop.send(command) else { panic!("no item") };
        assert!(item.definition.settings.cancelled);
        assert_eq!((item.mode, item.revision), (Mode::Closed, revision + 1));
    }
    assert_eq!(shop.refusal(cancel_item(named("typo"))), Refusal::ItemNotFound);
    assert!(is_invalid(&shop.refusal(cancel_item(OrderBook::of("t").owned())), "item"));
}

#[test]
fn recorded_order_outlasts_the_leaders_round_and_is_sold() {
    let mut shop = OrderShop::new(9, &unlimited());
    shop.cancel_item("a");
    let mut request = shop.order("ann", "a*2");
    request.cart.options.paid = true;
    let order = shop.grant(request.whole());
    assert_eq!(shop.call_off_holds(), [Answer::Noted]);
    shop.grant(Command::Confirm(order.paid_confirm()));
    assert_eq!((shop.states(&order), shop.free("a")), (vec![Sold; 2], 7));
}

#[test]
fn held_order_is_either_recorded_as_sold_or_called_off() {
    for is_recorded_first in [true, false] {
        let mut shop = OrderShop::new(9, &unlimited());
        let mut request = shop.order("ann", "a");
        let order = shop.grant(request.whole());
        shop.cancel_item("a");
        let mut entry = calls_of_leader(&shop.ledger);
        entry.push(Command::Confirm(order.paid_confirm()));
        if is_recorded_first {
            entry.reverse();
        }
        shop.apply(entry);
        request.cart.options.paid = true;
        let is_sold = matches!(shop.send(request.whole()), Answer::Hold { .. });
        let verdict = if is_recorded_first { Sold } else { Released };
        assert_eq!((is_sold, shop.states(&order)), (is_recorded_first, vec![verdict; 2]));
    }
}

/// An order that was due but not yet swept got a substitute. The leader then released it, so the
/// shop was told to refund a key that had been sold.
#[test]
fn lapsed_order_whose_substitute_is_sold_is_not_called_off() {
    for sweep_max in [99, 0] {
        let mut shop = OrderShop::new(9, &unlimited());
        let request = shop.order("ann", "a");
        let lapsed = shop.grant(request.whole());
        shop.wait(600, sweep_max);
        shop.cancel_item("a");
        let mut recorded = request.clone();
        recorded.cart.options.paid = true;
        let substitute = shop.grant(recorded.whole());
        shop.grant(Command::Confirm(substitute.paid_confirm()));
        shop.call_off_holds();
        let repeat = shop.refusal(request.whole());
        let is_sold = matches!(&repeat, HoldConfirmed { hold } if hold.id == substitute.id);
        assert!(is_sold, "{sweep_max} sweeps: {repeat:?}");
        assert_eq!(shop.grant(pay(&lapsed)).id, substitute.id);
    }
}
