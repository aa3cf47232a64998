//! A paid order keeps its id: a change returns units and appends lines.

use super::rows::count;
use super::*;
use crate::shop::cart::reconcile_returns;

fn sold(shop: &OrderShop, order: &HoldView) -> Vec<u64> {
    shop.each(order, |line| line.sold)
}

#[test]
fn change_acts_wholly_and_once_in_any_sequence_of_its_lists() {
    let mut shop = OrderShop::new(2, &unlimited());
    let order = shop.sell("ann", "a*2 b");
    assert_eq!(shop.refused_line(shop.change(&order, "a b", "c c*2").into()).0, 1);
    assert!(is_invalid(
        &shop.refusal(shop.change(&order, "a a*2", "c").into()),
        "returns.1.quantity"
    ));
    assert_eq!(sold(&shop, &order), [2, 1]);
    let change = shop.change(&order, "!a b a", "c a");
    assert_eq!(shop.grant(change.clone().into()).id, order.id);
    let again = ChangeOrder { key: change.key.clone(), ..shop.change(&order, "a !a b", "a c") };
    assert!(matches!(shop.send(again.into()), Answer::Hold { replayed: true, .. }));
    let other = ChangeOrder { key: change.key, ..shop.change(&order, "a a b", "a c") };
    assert!(matches!(shop.refusal(other.into()), KeyReused { .. }));
    assert_eq!(
        (sold(&shop, &order), ["a", "b", "c"].map(|it| shop.free(it))),
        (vec![0, 0, 1, 1], [0, 2, 1])
    );
}

#[test]
fn final_refusal_and_receipt_last_as_long_as_the_latest_line() {
    let mut shop = OrderShop::with_usual_retention(1);
    let (order, rival) = (shop.sell("ann", "a"), shop.place("bob", "b"));
    let refused = shop.change(&order, "", "b");
    let last = ChangeOrder { is_final: true, ..refused.clone() };
    assert!(matches!(shop.refusal(last.into()), Refusal::Final { .. }));
    shop.grant(cancel(&rival));
    shop.reach_day(89);
    let change = shop.change(&order, "a", "c");
    shop.grant(change.clone().into());
    shop.reach_day(170);
    assert!(matches!(shop.refusal(refused.into()), Refusal::Final { .. }));
    assert!(matches!(shop.send(change.into()), Answer::Hold { replayed: true, .. }));
    assert_eq!((sold(&shop, &order), listed_ids(&shop.ledger)), (vec![0, 1], vec![order.id]));
    // The void of the refusal leaves after its order.
    shop.reach_day(181);
    shop.reach_day(182);
    let Figures { holds_sold, holds_ended, .. } = shop.ledger.figures();
    assert_eq!((holds_sold, holds_ended, listed_ids(&shop.ledger)), (0, 0, vec![]));
}

/// Trap 12.
#[test]
fn old_cancellation_takes_no_appended_line() {
    let mut shop = OrderShop::new(2, &unlimited());
    let order = shop.sell("ann", "a b");
    shop.grant(ship(shop.lines(&order)[0].id, 1));
    assert_eq!(shop.grant(take_back(order.id, None, RESTOCK)).state, Returned);
    assert_eq!(shop.changed(&order, "<a", "c").state, Sold);
    shop.grant(take_back(order.id, None, RESTOCK));
    reconcile_returns(std::slice::from_mut(&mut shop.ledger));
    assert_eq!(sold(&shop, &order), [0, 0, 1]);
    shop.grant(take_back(order.id, None, WRITE_OFF));
    assert_eq!((sold(&shop, &order), shop.free("c")), (vec![0; 3], 1));
    assert!(matches!(shop.refusal(shop.change(&order, "", "a").into()), Refusal::Emptied { .. }));
}

/// Trap 13.
#[test]
fn appended_bundles_and_seats_keep_their_own_parts_and_units() {
    let mut shop = OrderShop::new(4, &unlimited());
    shop.define("set", Some(9), bundle_of(&[("a", 2)]));
    let order = shop.sell("ann", "set*2 hall:A.1,A.2");
    shop.wait(10_000, 99);
    assert_eq!(shop.refused_line(shop.change(&order, "", "b set").into()).0, 1);
    let changed = shop.changed(&order, "set hall:A.2", "set hall:A.2,A.3");
    assert_eq!(items(&changed), ["set", "hall", "a", "set", "hall", "a"]);
    let lines = shop.lines(&changed);
    assert_eq!(changed.attached_lines().as_ref(), Some(&lines));
    for unclear in ["set", "a"] {
        assert!(is_invalid(
            &shop.refusal(shop.change(&order, unclear, "").into()),
            "returns.0.item"
        ));
    }
    shop.changed(&order, &format!("{} hall:A.2", lines[3].id), "");
    assert_eq!(sold(&shop, &order), [1, 1, 2, 0, 1, 0]);
    shop.grant(take_back(order.id, None, RESTOCK));
    assert_eq!(["set", "a", "hall"].map(|it| shop.free(it)), [9, 4, 4]);
}

#[test]
fn write_off_on_a_short_shelf_leaves_the_credit_to_the_new_line() {
    let mut shop = OrderShop::new(2, &unlimited());
    let order = shop.sell("ann", "a*2");
    shop.send(count(&shop, "a", 0));
    shop.changed(&order, "!a a", "a");
    assert_eq!((sold(&shop, &order), shop.free("a")), (vec![0, 1], 0));
}

#[test]
fn full_order_advises_a_second_one_and_still_ships_and_comes_back() {
    let mut shop = OrderShop::new(99, &unlimited());
    let order = shop.sell("ann", "a");
    let many = shop.change(&order, "", &"a ".repeat(100));
    assert!(is_invalid(&shop.refusal(many.into()), "lines"));
    let changes = Vec::from_iter((0..40).map(|_| Command::from(shop.change(&order, "a", "a"))));
    let answers = shop.apply(changes.clone());
    assert!(matches!(answers[29], Answer::Hold { .. }));
    assert!(format!("{:?}", answers[39]).contains("second order"));
    shop.grant(shop.parcel(&order));
    for command in [take_back(order.id, None, PARCEL), changes[0].clone()] {
        shop.grant(command.clone());
        assert!(matches!(shop.send(command), Answer::Hold { replayed: true, .. }));
    }
    assert_eq!(shop.free("a"), 99);
}

#[test]
fn from_takes_the_credit_of_a_short_item_last_and_an_edit_changes_its_buyer_since_version_8() {
    for (version, is_new) in [(SchemaVersion(7), false), (SchemaVersion(8), true)] {
        let rules = Definition { limit_per_buyer: Some(1), ..unlimited() };
        let mut shop = OrderShop::of_version(version, 2, &rules);
        let order = shop.place("guest", "a|b");
        shop.send(count(&shop, "a", 0));
        shop.set_mode("b", Mode::Paused);
        let order = shop.grant(shop.edit(&order, "a|b"));
        assert_eq!(items(&order), ["a"]);
        shop.set_mode("b", Mode::Open);
        let order = shop.grant(shop.edit(&order, "a|b c"));
        assert_eq!(items(&order), [if is_new { "b" } else { "a" }, "c"]);
        shop.sell("bob", "c");
        let [bob, ann] =
            ["bob", "ann"].map(|it| HoldView { buyer: Some(it.into()), ..order.clone() });
        assert_eq!(
            matches!(shop.refusal(shop.edit(&bob, "c")).without_line(), BuyerLimit { .. }),
            is_new
        );
        assert_eq!(matches!(shop.send(shop.edit(&ann, "c")), Answer::Hold { .. }), is_new);
    }
}
