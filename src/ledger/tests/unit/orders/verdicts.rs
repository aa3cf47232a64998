//! A key gets one verdict: kept keys, renewals and the deadlines of payments.

use super::*;
use crate::Refusal::{HoldExpired, HoldNotFound, HoldReleased, KeyVoided};
use crate::shop::cart::CartOutcome;
use crate::tests::cart_shop::void;

fn paying(order: &CartOrder, within_ms: u64) -> CartOrder {
    let mut order = order.clone();
    order.cart.options.pay_within_ms = Some(within_ms);
    order
}

fn paid(order: &CartOrder) -> CartOrder {
    let mut order = order.clone();
    order.cart.options.reacquire = true;
    order
}

/// Places an order by the steps, as a node does for lines on other shards.
fn by_steps(shop: &mut OrderShop, order: &CartOrder, doubtful: &[usize]) -> CartOutcome {
    let mut driver = driver(shop, order, doubtful);
    let round = |_| {
        let mut pending = driver.pending().into_iter();
        pending.find_map(|(step, command)| driver.advance(step, shop.send(command)))
    };
    (0..4).find_map(round).expect("an outcome")
}

#[track_caller]
fn cause(refusal: Refusal) -> (HoldView, Refusal) {
    let Refusal::NotRenewed { hold, why } = refusal else { panic!("{refusal:?}") };
    let Refusal::Line { why, .. } = *why else { panic!("{why:?}") };
    (*hold, *why)
}

#[test]
fn ended_key_is_refused_as_long_as_a_sale_is_remembered() {
    let mut shop = OrderShop::with_usual_retention(9);
    let [released, edited, voided] = [(); 3].map(|()| shop.order("ann", "a"));
    let [first, second] = [&released, &edited].map(|it| shop.grant(it.whole()));
    shop.grant(cancel(&first));
    shop.grant(shop.edit(&second, "b"));
    shop.send(void(&voided));
    for day in [2, 30, 89] {
        shop.reach_day(day);
        for order in [&released, &edited] {
            assert!(matches!(shop.refusal(paid(order).whole()), HoldReleased { .. }), "{day}");
        }
        assert_eq!(shop.refusal(voided.whole()), KeyVoided);
        assert_eq!(shop.states(&first), [Released], "its lines are gone");
        assert_eq!((shop.ledger.remembered_holds("t"), shop.ledger.retained_records()), (0, 4));
    }
    shop.reach_day(91);
    assert_eq!((shop.ledger.retained_records(), shop.ledger.figures().holds_ended), (0, 0));
}

#[test]
fn edited_basket_is_renewed_on_its_second_day_and_its_old_id_is_unknown() {
    let mut shop = OrderShop::with_usual_retention(9);
    let mut basket = shop.order("ann", "a");
    basket.cart.reference = Some("o7".into());
    let first = shop.grant(basket.whole());
    let edit = shop.edit(&first, "b|c*2");
    let old = shop.grant(edit.clone());
    shop.wait(600, 99);
    assert!(matches!(shop.refusal(edit.clone()), HoldExpired { .. }), "a late confirm serves");
    shop.sell("bob", "b*9");
    shop.reach_day(2);
    let Command::Place(mut edit) = edit else { unreachable!() };
    edit.options.reacquire = true;
    let edit = Command::Place(edit);
    let new = shop.grant(edit.clone());
    assert_eq!((items(&new), new.reference.as_deref()), (vec!["c".into()], Some("o7")));
    assert_eq!((shop.read(first.id).replaced_by(), shop.grant(edit).id), (Some(new.id), new.id));
    assert_eq!([shop.refusal(pay(&old)), shop.refusal(cancel(&old))], [HoldNotFound, HoldNotFound]);
    assert_eq!(shop.grant(extend(new.id, 900)).expires_at.0, shop.now + 900, "its life is new");
    assert_eq!((shop.grant(pay(&new)).state, shop.free("c")), (Sold, 7));
}

#[test]
fn refused_renewal_shows_the_expired_order_and_a_pause_stays_a_pause() {
    let mut shop = OrderShop::with_usual_retention(1);
    let order = paid(&shop.order("ann", "a b"));
    let old = shop.grant(order.whole());
    shop.reach_day(2);
    shop.sell("bob", "b");
    let (shown, why) = cause(shop.refusal(order.whole()));
    assert_eq!((shown.id, shown.state, why), (old.id, Expired, SoldOut { may_return: false }));
    assert_eq!(shop.grant(void(&order)).state, Expired, "a void gives no verdict");
    shop.set_mode("a", Mode::Paused);
    assert!(matches!(shop.refused_line(order.whole()), (0, Refusal::ItemPaused { .. })));
}

#[test]
fn renewal_by_steps_expires_when_a_line_is_refused_and_keeps_its_deadline_and_seats() {
    let mut shop = OrderShop::with_usual_retention(1);
    let rival = shop.place("bob", "hall*2");
    let order = paid(&paying(&shop.order("ann", "b hall*2"), DAY));
    let old = shop.grant(order.whole());
    let had = seats(&shop.lines(&old)[1]);
    shop.grant(cancel(&rival));
    shop.wait(3_000, 99);
    let rival = shop.place("bob", "b");
    for (doubtful, keeps_id) in [(&[0][..], true), (&[], false)] {
        let CartOutcome::Refused(refusal) = by_steps(&mut shop, &order, doubtful) else { panic!() };
        let (shown, why) = cause(refusal);
        assert_eq!((shown.state, shown.id == old.id), (Expired, keeps_id));
        assert_eq!(shown.open_payment(), Some((UnixMs(START + DAY), DAY - 3_000)));
        assert_eq!((why, shop.free("hall")), (SoldOut { may_return: true }, 4));
    }
    shop.grant(cancel(&rival));
    let CartOutcome::Gathered { lines, .. } = by_steps(&mut shop, &order, &[]) else { panic!() };
    assert_eq!(seats(&lines[1]), had);
}

#[test]
fn renewal_takes_the_seats_that_the_buyer_has_seen_or_none() {
    let mut shop = OrderShop::with_usual_retention(1);
    shop.place("bob", "hall");
    let mut order = paid(&shop.order("ann", "a hall"));
    let old = shop.grant(order.whole());
    let had = seats(&shop.lines(&old)[1]);
    shop.wait(600, 99);
    order.lines.reverse();
    let new = shop.grant(order.whole());
    assert_eq!(seats(&shop.lines(&new)[0]), had);
    shop.wait(600, 99);
    shop.sell("bob", &format!("hall:{had}"));
    assert!(matches!(cause(shop.refusal(order.whole())).1, Refusal::UnitsTaken { .. }));
}

#[test]
fn renewal_is_not_refused_for_a_lifetime_that_the_rules_have_shortened() {
    let mut shop = OrderShop::with_usual_retention(1);
    let mut order = paid(&shop.order("ann", "a"));
    order.cart.ttl_ms = Some(900);
    shop.grant(order.whole());
    let rules = Some(HoldRules::fitted(None, None, Some(100)));
    shop.send(Command::SetOrderBook(SetOrderBook { rules, ..SetOrderBook::open("t") }));
    shop.reach_day(2);
    let new = shop.grant(order.whole());
    assert_eq!((new.expires_at.0, shop.grant(order.whole()).id), (shop.now + 100, new.id));
}

#[test]
fn renewal_waits_for_the_old_lines_and_never_repeats_an_exchange() {
    let mut shop = OrderShop::with_usual_retention(3);
    let sale = shop.sell("ann", "a*2");
    let exchange = shop.exchange(shop.lines(&sale)[0].id, RESTOCK, "ann", "b");
    let Command::Place(mut exchange) = exchange else { unreachable!() };
    (exchange.options.confirm, exchange.options.reacquire) = (false, true);
    let order = paid(&shop.order("ann", "c"));
    shop.apply(vec![order.whole(), Command::Place(exchange.clone())]);
    shop.wait(600, 0);
    assert_eq!(shop.refusal(order.whole()), Refusal::LinesEnding);
    shop.wait(0, 99);
    assert_eq!((shop.grant(order.whole()).state, shop.free("c")), (Held, 2));
    assert!(matches!(shop.refusal(Command::Place(exchange)), HoldExpired { .. }));
}

#[test]
fn expired_key_of_version_11_takes_another_body_after_its_receipt_unless_its_payment_has_begun() {
    let mut shop = OrderShop::of_version(SchemaVersion(11), 9, &unlimited());
    shop.ledger.context.settings.sold_retention_ms = 90 * DAY;
    let mut orders = [shop.order("ann", "a"), paying(&shop.order("ann", "a"), 0)];
    for order in &mut orders {
        shop.grant(order.whole());
        order.lines[0].quantity = 2;
    }
    shop.wait(600, 99);
    assert_eq!(shop.refusal(orders[0].whole()), KeyReused { field: "lines".into() });
    shop.reach_day(2);
    assert_eq!((shop.grant(orders[0].whole()).state, shop.free("a")), (Held, 7));
    assert_eq!(shop.refusal(orders[1].whole()), KeyReused { field: "lines".into() });
}

#[test]
fn late_verdict_and_late_deadline_each_keep_their_key_for_a_whole_retention() {
    let mut shop = OrderShop::with_usual_retention(9);
    let invoice = shop.grant(paying(&shop.order("ann", "a"), 60 * DAY).whole());
    let [released, other] = [(); 2].map(|()| shop.place("ann", "a"));
    shop.reach_day(89);
    shop.grant(cancel(&released));
    for (day, expected) in [
        (91, [true, true, false]),
        (149, [true, true, false]),
        (178, [false, true, false]),
        (180, [false; 3]),
    ] {
        shop.reach_day(day);
        assert_eq!([&invoice, &released, &other].map(|it| shop.knows(it)), expected, "{day}");
    }
}

#[test]
fn payment_holds_once_and_counts_from_the_first_version() {
    let mut shop = OrderShop::with_usual_retention(1);
    let basket = shop.order("ann", "a");
    shop.grant(basket.whole());
    // The order holds the last unit itself, so its line's probe is refused.
    let CartOutcome::Known(first) = by_steps(&mut shop, &paying(&basket, 2_000), &[0]) else {
        panic!()
    };
    shop.wait(1_000, 99);
    let again = shop.grant(paying(&basket, DAY).whole());
    assert_eq!(again.open_payment(), Some((UnixMs(START + 2_000), 1_000)));
    assert_eq!([first.expires_at.0, again.expires_at.0], [START + 2_000; 2]);
    let mut edit = paying(&shop.order("ann", "a b"), DAY);
    edit.cart.options.replaces = Some(first.id);
    assert_eq!(shop.grant(edit.whole()).expires_at.0, START + 3_000);
    for (day, left) in [(1, 1_000), (2, 0)] {
        shop.reach_day(day);
        let HoldExpired { hold } = shop.refusal(edit.whole()) else { panic!() };
        assert_eq!(hold.open_payment(), Some((UnixMs(START + 1_000 + DAY), left)));
    }
    assert_eq!(shop.grant(paid(&edit).whole()).expires_at.0, shop.now + 500);
}

#[test]
fn book_can_hold_units_for_a_transfer_and_edits_keep_that_deadline() {
    let mut shop = OrderShop::with_usual_retention(1);
    let rule = SetOrderBook { hold_for_payment_ms: Some(14 * DAY), ..SetOrderBook::open("t") };
    shop.apply([rule, SetOrderBook::open("t")].map(Command::SetOrderBook).into());
    let mut order = shop.grant(paying(&shop.order("ann", "a"), 30 * DAY).whole());
    assert_eq!(shop.place("bob", "c").expires_at.0, START + 500);
    for day in [2, 5, 13] {
        shop.reach_day(day);
        let deadlines = [order.expires_at.0, shop.lines(&order)[0].expires_at.0];
        assert_eq!((deadlines, shop.free("a")), ([START + 14 * DAY; 2], 0));
        let mut edit = shop.order("ann", "a b");
        edit.cart.options.replaces = Some(order.id);
        edit.cart.options.pay_within_ms = (day > 2).then_some(30 * DAY);
        order = shop.grant(edit.whole());
    }
    shop.grant(pay(&order));
    shop.reach_day(100);
    assert_eq!(shop.states(&order), [Sold; 3]);
}

#[test]
fn release_or_void_of_a_single_hold_is_kept_like_a_sale() {
    for (item, was_ended) in [("a", false), ("a", true), ("hall", false)] {
        let mut shop = OrderShop::with_usual_retention(9);
        let [released, voided, plain] = [(); 3].map(|()| shop.single("ann", item, false));
        let [first, second] = [&released, &plain].map(|it| shop.grant(it.clone()));
        shop.grant(cancel(&second));
        let Command::Release(release) = cancel(&first) else { unreachable!() };
        let void = Void { scope: voided.placing().expect("a placement").key_scope().owned() };
        if was_ended {
            shop.apply(vec![cancel(&first), void.clone().command(false)]);
        }
        let ends = vec![Command::FinalRelease(release), void.command(true)];
        assert_eq!(shop.apply(ends.clone())[1], Answer::Voided { replayed: was_ended });
        assert!(ends.iter().all(|it| matches!(shop.ledger.precheck(it), Precheck::Answer(_))));
        shop.reach_day(89);
        assert!(matches!(shop.refusal(released), HoldReleased { .. }));
        assert_eq!((shop.refusal(voided), shop.knows(&second)), (KeyVoided, true));
        shop.reach_day(91);
        assert_eq!(shop.ledger.retained_records(), 0);
    }
}
