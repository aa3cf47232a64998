//! Orders with lines on other shards. This file has their abilities, beside the answers that they
//! keep under schema version 8.

#[cfg(test)]
mod node;
#[cfg(test)]
mod races;
#[cfg(test)]
mod shop;
#[cfg(test)]
mod twins;
#[cfg(test)]
mod write_offs;

use self::node::NodeCall;
use self::shop::{CATALOG, DistantShop, TOTAL};
use super::*;
use crate::tests::cart_shop::DAMAGED_PARCEL;

#[track_caller]
fn granted(answer: Answer) -> HoldView {
    if let Answer::Hold { hold, .. } = answer { *hold } else { panic!("{answer:?}") }
}

#[track_caller]
fn refused(answer: Answer) -> Refusal {
    if let Answer::Refused(refusal) = answer { refusal } else { panic!("{answer:?}") }
}

fn stayed_sold(hold: &HoldView) -> Vec<usize> {
    hold.bundle().map(|it| it.stayed_sold()).unwrap_or_default()
}

/// Ships an order with both counts.
fn packed(order: &HoldView, units: u64) -> Command {
    let (line_count, unit_count) = (Some(order.lines().len()), Some(units));
    let (hold, tenant) = (order.id, "t".into());
    Command::Ship(Ship { hold, tenant, line_count, unit_count, ..Ship::default() })
}

/// Returns the results of a scene under the schema versions 8 and 9.
fn before_and_after<T>(spread: &[(&str, u16)], scene: fn(&mut DistantShop) -> T) -> [T; 2] {
    [SchemaVersion(8), SchemaVersion(9)]
        .map(|version| scene(&mut DistantShop::of(version, &CATALOG, spread)))
}

#[test]
fn new_region_takes_no_ability_from_the_lines_of_bucket_0() {
    let abilities = before_and_after(&[], |shop| {
        let lapsed = shop.gather(shop.forms.order("bob", "a"));
        shop.now += 600;
        shop.enter(shop.shard(0), Command::Advance);
        let (held, (order, lines)) = (shop.gather(shop.forms.order("cy", "a")), shop.sell("a b"));
        shop.spread("a", 1);
        shop.plan("a", [(200, 0), (0, 0)], 1);
        let calls = [
            shop.forms.edit(&held, "a*2"),
            pay(&lapsed),
            shop.change(&order, "b", "card"),
            shop.change(&order, "", "a"),
            shop.forms.exchange(lines[0], RESTOCK, "ann", "b"),
        ];
        calls.map(|call| matches!(shop.call(call), Answer::Hold { .. }))
    });
    assert_eq!(abilities, [[false; 5], [true; 5]]);
}

#[test]
fn change_cannot_add_a_line_of_another_bucket() {
    let mut shop = DistantShop::new(&[("a", 1)]);
    let (order, _) = shop.sell("a");
    let mut change = shop.forms.change(&order, "a", "a");
    change.lines[0].region = Some("eu".into());
    assert!(is_invalid(refused(shop.call(change.into())).without_line(), "item"));
    assert_eq!(shop.each(&order, |it| it.sold), [1]);
}

#[test]
fn final_change_does_not_store_the_request_for_its_lines() {
    let mut shop = DistantShop::new(&[("a", 1)]);
    let (order, _) = shop.sell("a*2");
    let [good, bad] =
        ["a", "a*3"].map(|it| ChangeOrder { is_final: true, ..shop.forms.change(&order, it, "") });
    for _ in 0..2 {
        shop.grant(good.clone().into());
        let refusal = refused(shop.call(bad.clone().into()));
        assert!(
            matches!(refusal, Refusal::Final { why } if is_invalid(&why, "returns.0.quantity"))
        );
    }
    assert_eq!(shop.each(&order, |it| it.sold), [1]);
}

#[test]
fn order_whose_only_line_was_cancelled_does_not_ship() {
    let are_refused = before_and_after(&[("a", 1)], |shop| {
        let (order, lines) = shop.sell("a");
        shop.grant(shop.give_back(lines[0], None, RESTOCK));
        matches!(shop.call(ship_order(&order, None)), Answer::Refused(Refusal::Emptied { .. }))
    });
    assert_eq!(are_refused, [false, true]);
}

#[test]
fn damaged_parcel_writes_off_its_spread_units() {
    let results = before_and_after(&[("a", 1)], |shop| {
        let (order, lines) = shop.sell("a*2");
        shop.grant(ship(lines[0], 2));
        (stayed_sold(&shop.grant(shop.give_back(order.id, None, DAMAGED_PARCEL))), shop.sums("a"))
    });
    assert_eq!(results, [(vec![0], [200, 198, 2, 2]), (vec![], [198, 198, 0, 0])]);
}

#[test]
fn parcel_of_a_distant_line_keeps_the_shops_other_orders_to_ship() {
    let mut shop = DistantShop::new(&[("a", 1)]);
    let (_, sent) = shop.sell("a");
    let (waiting, _) = shop.sell("b");
    shop.grant(ship(sent[0], 1));
    shop.wait_days(100);
    assert_eq!(listed_ids(shop.home()), [waiting.id]);
}

#[test]
fn spread_tickets_are_not_on_the_list_to_ship() {
    let listed = before_and_after(&[("card", 1)], |shop| {
        shop.sell("card");
        listed_ids(shop.home()).len()
    });
    assert_eq!(listed, [1, 0]);
}

#[test]
fn spread_bundle_comes_back_with_its_parts_on_day_100() {
    let sold = before_and_after(&[("set", 1), ("a", 2)], |shop| {
        let (order, _) = shop.sell("set");
        shop.wait_days(100);
        shop.grant(shop.give_back(order.id, None, PARCEL));
        ["set", "a", "b"].map(|item| shop.sums(item)[2])
    });
    assert_eq!(sold, [[1, 2, 1], [0; 3]]);
}

#[test]
fn invoice_holds_a_spread_line_for_14_days() {
    let sold = before_and_after(&[("a", 1)], |shop| {
        let mut order = shop.forms.order("ann", "a");
        order.cart.options.pay_within_ms = Some(14 * DAY);
        let order = shop.gather(order);
        shop.wait_days(13);
        shop.call(confirm(order.id, "pay", None, false));
        shop.sums("a")[2]
    });
    assert_eq!(sold, [0, 1]);
}

#[test]
fn delivery_note_raises_a_spread_item_and_never_lowers_it() {
    let totals = before_and_after(&[("a", 1)], |shop| {
        for delta in [5, -1] {
            shop.call(Command::AdjustMany(shop.forms.adjustment(&[("b", 2), ("a", delta)])));
        }
        ["a", "b"].map(|item| shop.sums(item)[0])
    });
    assert_eq!(totals, [[200, 200], [205, 202]]);
}

#[test]
fn order_from_before_the_upgrade_needs_no_migration() {
    let mut shop = DistantShop::of(SchemaVersion(8), &CATALOG, &[("a", 1), ("card", 2)]);
    let ((order, _), _) = (shop.sell("a*2"), shop.sell("card"));
    shop.version = SchemaVersion(9);
    shop.wait_days(1);
    assert_eq!(shop.list_to_ship(), [order.id]);
    let changed = shop.grant(shop.change(&order, "a", "b"));
    shop.grant(packed(&changed, 2));
    assert_eq!((shop.each(&order, HoldView::shipped), shop.list_to_ship()), (vec![1, 1], vec![]));
}

/// A call by the bundle's own id carries no lines. With local parts, it would be refused.
#[test]
fn bundle_that_never_ships_trusts_the_caller_that_a_distant_part_has_shipped() {
    let mut shop = DistantShop::new(&[("a", 1)]);
    let (order, lines) = shop.sell("pass*2");
    shop.grant(shop.give_back(lines[0], Some(1), PARCEL));
    assert_eq!((shop.each(&order, |it| it.sold), shop.sums("a")), (vec![1; 3], [200, 199, 1, 0]));
}

#[test]
fn deleted_spread_item_keeps_its_lines_until_their_orders_have_one_note_each() {
    let mut shop = DistantShop::new(&[("a", 1)]);
    let ((order, lines), home, away) = (shop.sell("a*3"), shop.shard(0), shop.shard(1));
    shop.grant(ship(lines[0], 1));
    shop.send(Command::DeleteBegin(Delete { name: named("a"), item: lines[0].item }));
    while let Some(duty) = shop.duties(home).into_iter().next() {
        shop.do_duty(home, duty);
    }
    shop.enter(away, Command::Advance);
    shop = shop.restarted();
    // A page that is read now finds no line, and must not hide the order for good.
    shop.list_to_ship();
    let bucket = lines[0].address().bucket;
    let late = shop.ledger(away).notes_of_erasure(bucket, 0).expect("its slot").remove(0);
    shop.do_duties();
    assert!(!shop.ledger(away).is_erasing(bucket));
    for listed in [vec![order.id], vec![]] {
        let goods = shop.grant(late.clone()).erased_lines().expect("a note").goods.clone();
        assert_eq!((goods, shop.list_to_ship()), (vec![("a".to_owned(), 2)], listed));
        shop.grant(ship_order(&order, None));
    }
}

#[test]
fn deletion_of_spread_tickets_puts_no_order_on_the_list_to_ship() {
    let mut shop = DistantShop::new(&[("card", 1)]);
    let (order, _) = shop.sell("card");
    shop.delete("card");
    assert_eq!((shop.read(&order).erased_lines(), shop.list_to_ship()), (None, vec![]));
}

#[test]
fn distant_bundle_shows_no_kept_part_once_the_orders_parcel_is_back() {
    let mut shop = DistantShop::new(&[("set", 1)]);
    let (order, lines) = shop.sell("set");
    shop.grant(ship(lines[2], 1));
    for (how, kept) in [(RESTOCK, vec![2]), (PARCEL, vec![])] {
        shop.grant(shop.give_back(order.id, None, how));
        assert_eq!(shop.each(&order, stayed_sold)[0], kept);
    }
}

#[test]
fn order_of_32_distant_lines_ships_and_comes_back_after_its_last_change() {
    let mut shop = DistantShop::new(&[("a", 1), ("set", 2), ("b", 2)]);
    let (order, _) = shop.sell(&format!("{} a b", "set ".repeat(10)));
    for added in ["card ".repeat(8), "card".into()] {
        while let Answer::Hold { .. } = shop.call(shop.change(&order, "", &added)) {}
    }
    shop.grant(ship_order(&order, None));
    shop.grant(shop.give_back(order.id, None, PARCEL));
    assert_eq!(["a", "b", "set", "card"].map(|item| shop.sums(item)), [[200, 200, 0, 0]; 4]);
}

/// Without its receipt, the repeat of the change would return the units again.
#[test]
fn change_is_refused_if_its_totals_leave_no_room_for_its_receipt() {
    let mut shop = DistantShop::new(&[("a", 1)]);
    let (order, lines) = shop.sell(&format!("card*99 {}", "a*2 ".repeat(31)));
    while shop.home().hold(&order.id, "t").expect("an order").record.receipts_used() < 35 {
        granted(shop.call(shop.change(&order, "card", "")));
    }
    let all = Vec::from_iter(lines[1..].iter().map(HoldId::to_string)).join(" ");
    assert!(is_invalid(&refused(shop.call(shop.change(&order, &all, ""))), "lines"));
    assert_eq!(shop.sums("a")[2], 62);
}

#[test]
fn filed_bundle_reaches_the_parts_that_are_filed_on_its_own_shard() {
    for bundle in ["set", "pass"] {
        let mut shop = DistantShop::new(&CATALOG.map(|it| (it.0, 1)));
        let [(whole, _), (changed, _), (_, lines)] = [(); 3].map(|()| shop.sell(bundle));
        shop.wait_days(100);
        shop.grant(shop.give_back(whole.id, None, PARCEL));
        shop.grant(shop.change(&changed, &format!("<{bundle}"), ""));
        shop.grant(shop.give_back(lines[0], None, PARCEL));
        assert_eq!(CATALOG.map(|it| shop.sums(it.0)), [[200, 200, 0, 0]; 6], "{bundle}");
    }
}
