//! Orders and joint adjustments. `orders/model.rs` has random ones.

#[cfg(test)]
mod bulk_returns;
#[cfg(test)]
mod cancellation;
#[cfg(test)]
mod changes;
#[cfg(test)]
mod choices;
#[cfg(test)]
pub(super) mod cover;
#[cfg(test)]
mod distant;
#[cfg(test)]
mod doors;
#[cfg(test)]
mod erased_tenant;
#[cfg(test)]
mod filing;
#[cfg(test)]
mod history;
#[cfg(test)]
mod listing;
#[cfg(test)]
mod local_regions;
#[cfg(test)]
mod model;
#[cfg(test)]
mod restored;
#[cfg(test)]
mod rows;
#[cfg(test)]
mod rule_changes;
#[cfg(test)]
mod sale_times;
#[cfg(test)]
mod shipping;
#[cfg(test)]
mod shop;
#[cfg(test)]
mod substitutes;
#[cfg(test)]
mod verdicts;

use self::shop::*;
use super::bundles::unlimited;
use super::cart_shop::{
    AFTER_RETENTION, PARCEL, RESTOCK, START, WRITE_OFF, extend, ship, take_back,
};
use super::whole_carts::listed;
use super::*;
use crate::HoldState::{Expired, Held, Released, Returned, Sold, Waiting};
use crate::Refusal::{BuyerLimit, InsufficientStock, KeyReused, SoldOut};
use crate::format::page::{tagged, value};
use crate::shop::cart::{CartDriver, CartOrder, CartSurvey, LineSet};

fn seats(line: &HoldView) -> String {
    line.facts.as_ref().and_then(|it| it.units.as_ref()).expect("seats").join(",")
}

fn items(order: &HoldView) -> Vec<String> {
    order.attached_lines().expect("its lines").into_iter().map(|it| it.name.item).collect()
}

fn is_invalid(refusal: &Refusal, expected: &str) -> bool {
    matches!(refusal, Refusal::Invalid { field, .. } if field == expected)
}

/// Begins the steps of an order, which first probe the `doubtful` lines.
fn driver<'a>(shop: &OrderShop, order: &'a CartOrder, doubtful: &[usize]) -> CartDriver<'a> {
    let sites = order.lines.iter().map(|it| shop.ledger.site_of(it).expect("an item").0).collect();
    let (doubtful, open_by) = (doubtful.to_vec(), UnixMs(0));
    let survey = CartSurvey { sites, life_ms: 3_000, doubtful, refused: None, open_by };
    CartDriver::new(order, survey)
}

/// Takes only the first step of an order.
fn begin(shop: &mut OrderShop, order: &CartOrder) -> HoldView {
    shop.grant(driver(shop, order, &[]).pending().remove(0).1)
}

#[test]
fn retry_with_lines_in_another_sequence_buys_once() {
    let mut shop = OrderShop::new(9, &unlimited());
    let mut order = shop.order("ann", "a b*2");
    let first = shop.grant(order.whole());
    order.lines.reverse();
    assert_eq!((shop.grant(order.whole()).id, shop.free("b")), (first.id, 7));
    order.lines[0].quantity = 1;
    assert_eq!(shop.refusal(order.whole()), KeyReused { field: "lines".into() });

    let mut order = shop.order("ann", "a b");
    begin(&mut shop, &order);
    order.lines.reverse();
    assert_eq!(shop.refusal(order.whole()), Refusal::Gathering);
}

#[test]
fn book_is_no_item_and_keeps_its_rules_when_it_is_opened_again() {
    let mut shop = OrderShop::new(9, &unlimited());
    shop.send(Command::SetOrderBook(SetOrderBook::open("t")));
    assert_eq!(shop.sell("ann", "a*2").expires_at.0, START + 500);
    let Figures { items, units_sold, units_available, .. } = shop.ledger.figures();
    assert_eq!((items, shop.ledger.capacity().items, units_sold, units_available), (4, 4, 2, 29));
    assert_eq!(shop.ledger.names_at_home("t", "", None, 9), ["a", "b", "c", "hall"]);

    shop.ledger.change_limits(LimitChange { items_max: Some(4), ..LimitChange::default() });
    let opened = shop.send(Command::SetOrderBook(SetOrderBook::open("u")));
    assert!(matches!(opened, Answer::Item { created: true, .. }), "a full shard takes a book");
    assert!(is_invalid(&shop.refusal(Command::Place(shop.order("ann", "a").cart)), "lines"));
}

#[test]
fn orders_are_found_newest_first_until_they_are_forgotten() {
    let mut shop = OrderShop::new(9, &unlimited());
    let mut order = shop.order("ann", "a");
    order.cart.reference = Some("o7".into());
    let first = shop.grant(order.whole());
    let edit = shop.edit(&first, "b");
    let second = shop.grant(edit.clone());
    assert_eq!(shop.grant(edit).id, second.id, "an inherited reference is no conflict");
    assert_eq!(shop.lines(&second)[0].reference.as_deref(), Some("o7"));
    shop.wait(1, 99);
    let Command::Confirm(third) = pay(&shop.place("bob", "c")) else { unreachable!() };
    let third = shop.grant(Command::Confirm(Confirm { reference: Some("o7".into()), ..third }));
    let page = |shop: &OrderShop, before| {
        let found = shop.ledger.find_orders(("t", "o7"), before, 2);
        (Vec::from_iter(found.orders.iter().map(|it| it.id)), found.next)
    };
    let (ids, next) = page(&shop, None);
    assert_eq!((ids, page(&shop, next)), (vec![third.id, second.id], (vec![first.id], None)));
    assert_eq!(shop.ledger.find_orders(("u", "o7"), None, 9).orders, []);
    shop.wait(AFTER_RETENTION, 99);
    assert_eq!(page(&shop, None), (vec![third.id, second.id], next));
    shop.reach_day(1);
    assert_eq!(shop.ledger.context.references, Default::default());
}

#[test]
fn edit_keeps_its_units_from_a_waiting_list_whatever_the_budget() {
    let mut shop = OrderShop::new(2, &listed());
    shop.define("bulk", Some(9_999), unlimited());
    let old = shop.place("ann", "a*2 b*2");
    let [for_a, for_b] = ["a", "b"].map(|item| shop.grant(shop.single("bob", item, true)).id);
    assert_eq!(
        shop.refused_line(shop.edit(&old, "a*2 c*3")),
        (1, InsufficientStock { available: 2 })
    );
    assert_eq!(shop.states(&old), [Held; 3]);

    let long = shop.apply((0..64).map(|_| shop.order("cy", &"bulk ".repeat(64)).whole()).collect());
    let end = |answer| match answer {
        Answer::Hold { hold, .. } => release(hold.id, "r"),
        other => panic!("{other:?}"),
    };
    let racing = [shop.edit(&old, "a*2 b"), pay(&old)];
    let answers = shop.apply(long.into_iter().map(end).chain(racing).collect());
    assert!(matches!(
        answers[64..],
        [Answer::Hold { .. }, Answer::Refused(Refusal::HoldReleased { .. })]
    ));
    assert_eq!(shop.states(&old), [Released; 3]);
    assert_eq!([for_a, for_b].map(|id| shop.read(id).state), [Waiting, Held]);
}

#[test]
fn edit_does_not_prolong_an_order() {
    let mut shop = OrderShop::new(9, &unlimited());
    let rules = HoldRules { ttl_ms: 300, ttl_ms_max: 300, extends_max: 0, lifetime_ms_max: 300 };
    shop.define("brief", Some(9), Definition { rules, ..unlimited() });
    assert_eq!(shop.place("bob", "a brief").expires_at.0, START + 300);
    let old = shop.place("ann", "a");
    shop.grant(extend(old.id, 2_000));
    shop.wait(1_500, 99);
    assert!(is_invalid(&shop.refused_line(shop.edit(&old, "a brief")).1, "item"));
    let new = shop.grant(shop.edit(&old, "a b"));
    assert_eq!((new.expires_at.0, new.extends_left), (START + 2_000, 1));
    assert_eq!(new.attached_lines(), Some(shop.lines(&new)));
    let spent = Refusal::ExtendBudgetSpent { extends_used: 1, latest: UnixMs(START + 3_000) };
    assert_eq!(shop.refusal(extend(new.id, 1_501)), spent);
}

#[test]
fn edit_keeps_its_seats_and_the_units_of_a_closed_sale() {
    let mut shop = OrderShop::new(9, &unlimited());
    let old = shop.place("ann", "hall*2 a");
    let other = shop.place("bob", "hall*2");
    let (own, others) = (seats(&shop.lines(&old)[0]), seats(&shop.lines(&other)[0]));
    shop.set_mode("a", Mode::Closed);
    assert_eq!(shop.refused_line(shop.edit(&old, "a a")), (1, Refusal::ItemClosed));
    assert!(is_invalid(&shop.refused_line(shop.edit(&old, "hall")).1, "units"));
    assert!(is_invalid(
        &shop.refused_line(shop.edit(&old, &format!("hall:{0} hall:{0}", &own[..3]))).1,
        "units"
    ));
    let (_, why) = shop.refused_line(shop.edit(&old, &format!("hall:{others}")));
    assert!(matches!(why, Refusal::UnitsTaken { .. }), "{why:?}");
    let new = shop.grant(shop.edit(&old, "hall*2 a b"));
    assert_eq!(seats(&shop.lines(&new)[0]), own);
}

#[test]
fn expired_order_is_not_refused_for_the_lines_that_it_still_has() {
    let mut shop = OrderShop::new(1, &unlimited());
    let (paid, edited) = (shop.place("ann", "a hall*4"), shop.place("bob", "b"));
    shop.wait(500, 0);
    shop.send(paid.lines().remove(0).end(false));
    assert_eq!(shop.states(&paid), [Expired, Expired, Held]);
    shop.grant(pay(&paid));
    shop.apply(paid.lines().into_iter().map(|line| line.end(false)).collect());
    assert_eq!(shop.states(&paid), [Sold; 3]);
    assert_eq!(shop.grant(shop.edit(&edited, "b")).expires_at.0, START + 1_000);
    assert!(matches!(shop.refusal(pay(&edited)), Refusal::HoldReleased { .. }));
    assert_eq!(shop.ledger.cart_backlog().0, 0);
}

#[test]
fn late_confirm_sells_all_lines_or_none() {
    for (rival, line) in [("a", 2), ("hall:A.1", 1)] {
        let mut shop = OrderShop::new(2, &unlimited());
        let order = shop.place("ann", "a hall:A.1 a");
        shop.wait(500, 99);
        shop.grant(shop.single("bob", rival, false));
        assert_eq!(
            (shop.refused_line(pay(&order)).0, shop.states(&order)),
            (line, vec![Expired; 4])
        );
        shop.wait(500, 0);
        assert!(matches!(
            shop.refusal(confirm(order.id, "c", None, false)),
            Refusal::HoldExpired { .. }
        ));
        assert_eq!(items(&shop.grant(pay(&order))), ["a", "hall", "a"]);
        assert_eq!((shop.states(&order), shop.free("a")), (vec![Sold; 4], 0));
    }
}

#[test]
fn late_confirm_sells_nothing_once_a_line_is_gone_or_means_something_else() {
    let changes: [fn(&mut OrderShop); 5] = [
        |_| {},
        |shop| {
            shop.send(Command::Retire(Retire { name: named("a") }));
            shop.define("a", Some(9), unlimited());
        },
        |shop| shop.define("a", None, bundle_of(&[("c", 1)])),
        |shop| shop.define("b", None, bundle_of(&[("c", 1)])),
        |shop| shop.define("pass", None, bundle_of(&[("b", 2)])),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut shop = OrderShop::new(9, &unlimited());
        shop.define("pass", Some(9), bundle_of(&[("b", 1)]));
        let (order, ungathered) = (shop.place("ann", "a pass"), shop.order("bob", "c"));
        let ungathered = begin(&mut shop, &ungathered);
        shop.wait(500, 99);
        change(&mut shop);
        assert!(matches!(shop.refusal(pay(&ungathered)), Refusal::HoldExpired { .. }));
        let is_gone =
            matches!(shop.send(pay(&order)), Answer::Refused(Refusal::HoldExpired { .. }));
        let expected = if number == 0 { (false, 3) } else { (true, 0) };
        assert_eq!((is_gone, shop.ledger.figures().units_sold), expected, "{number}");
    }
}

#[test]
fn late_confirms_and_adjustments_share_the_entrys_budget_of_sweeps() {
    for is_confirm in [true, false] {
        let mut shop = OrderShop::new(1, &unlimited());
        let order = shop.place("ann", "a b");
        shop.wait(500, 99);
        shop.apply(["a", "b"].map(|item| shop.single("bob", item, false)).into());
        shop.wait(500, 0);
        shop.sweeps = 1;
        let removal = Command::AdjustMany(shop.adjustment(&[("a", -1), ("b", -1)]));
        let command = if is_confirm { pay(&order) } else { removal };
        assert_eq!((shop.refused_line(command.clone()).0, shop.free("a")), (1, 1));
        shop.send(command);
        assert_eq!((shop.free("a"), shop.free("b")), (0, 0));
    }
}

#[test]
fn exchange_credits_only_its_own_item_and_buyer() {
    let mut shop = OrderShop::new(8, &definition());
    let (order, _) = (shop.sell("ann", "a*4 b*4"), shop.sell("bob", "a*4"));
    let size_m = shop.lines(&order)[0].id;
    let at_limit = (0, BuyerLimit { limit: 4, held: 0, sold: 4 });
    assert_eq!(shop.refused_line(shop.exchange(size_m, RESTOCK, "ann", "b")), at_limit);
    assert_eq!(shop.refused_line(shop.exchange(size_m, RESTOCK, "bob", "a")), at_limit);
    let sold_out = (0, SoldOut { may_return: false });
    assert_eq!(shop.refused_line(shop.exchange(size_m, WRITE_OFF, "ann", "a")), sold_out);
    assert!(is_invalid(
        &shop.refusal(shop.exchange(order.id, RESTOCK, "ann", "c")),
        "returns.hold"
    ));
    assert_eq!(shop.read(size_m).sold, 4);
    let new = shop.grant(shop.exchange(size_m, RESTOCK, "ann", "c"));
    assert_eq!((shop.states(&new), shop.free("a"), shop.free("c")), (vec![Sold; 2], 1, 7));
    assert_eq!(shop.read(size_m).replaced_by(), Some(new.id));
}

#[test]
fn pass_and_seat_go_to_a_friend_on_a_sold_out_day_unless_a_part_stays_sold() {
    for (shipped, how, is_free) in
        [(None, RESTOCK, true), (Some(0), PARCEL, true), (Some(3), RESTOCK, false)]
    {
        let mut shop = OrderShop::new(2, &listed());
        shop.define("pass", Some(1), bundle_of(&[("a", 2)]));
        let order = shop.sell("ann", "pass hall:A.4 b");
        let (lines, waiting) = (shop.lines(&order), shop.grant(shop.single("cy", "a", true)));
        shop.apply(shipped.map(|at: usize| ship(lines[at].id, 1)).into_iter().collect());
        let answer = shop.send(shop.exchange(lines[0].id, how, "bob", "pass"));
        assert_eq!(matches!(answer, Answer::Hold { .. }), is_free, "{answer:?}");
        let pass = if is_free { Returned } else { Sold };
        assert_eq!(shop.states(&order), [Sold, pass, Sold, Sold, pass]);
        assert_eq!(shop.read(waiting.id).state, Waiting);
        let ticket = shop.grant(shop.exchange(lines[1].id, RESTOCK, "bob", "hall"));
        assert_eq!(seats(&shop.lines(&ticket)[0]), "A.4");
    }
}

#[test]
fn line_takes_the_first_location_with_its_whole_quantity_and_a_retry_keeps_it() {
    let mut shop = OrderShop::new(3, &definition());
    let order = shop.order("ann", "a|b*2 a*2");
    let first = shop.grant(order.whole());
    assert_eq!(items(&first), ["b", "a"], "a line without a choice comes first");
    let short = shop.refused_line(shop.order("bob", "a|b*2").whole());
    assert_eq!(short, (0, InsufficientStock { available: 1 }));
    shop.send(Command::AdjustMany(shop.adjustment(&[("a", 9)])));
    assert_eq!((shop.grant(order.whole()).id, shop.free("a")), (first.id, 10));
    assert!(matches!(shop.refused_line(shop.order("ann", "a|c*3").whole()).1, BuyerLimit { .. }));
    assert_eq!(shop.refused_line(shop.order("bob", "a|typo").whole()).1, Refusal::ItemNotFound);
    assert!(is_invalid(&shop.refused_line(shop.order("bob", "a|hall").whole()).1, "from"));
    shop.set_mode("a", Mode::Paused);
    shop.set_mode("b", Mode::Closed);
    assert_eq!(items(&shop.place("bob", "a|b|c")), ["c"]);
}

#[test]
fn order_has_100_lines_and_its_return_reaches_the_last() {
    for (how, kept) in [(RESTOCK, vec![99]), (PARCEL, vec![])] {
        let mut shop = OrderShop::new(101, &unlimited());
        assert!(is_invalid(&shop.refusal(shop.order("ann", &"a ".repeat(101)).whole()), "lines"));
        let order = shop.sell("ann", &"a ".repeat(100));
        shop.grant(ship(shop.lines(&order)[99].id, 1));
        let returned = shop.grant(take_back(order.id, None, how));
        assert_eq!(returned.bundle().expect("a return").stayed_sold(), kept);
        assert_eq!(shop.free("a"), 101 - kept.len() as u64);
        assert_eq!(shop.grant(take_back(order.id, None, how)).state, Returned);
    }
}

#[test]
fn set_of_lines_keeps_the_bytes_of_32_bits() {
    fn forms(value: impl Serialize) -> [Vec<u8>; 2] {
        let mut named = Vec::new();
        tagged::encode(&value, &mut named);
        [value::to_bytes(&value).expect("a small value"), named]
    }
    for line in [0, 8, 31, 32, 99] {
        let mut set = LineSet::default();
        set.insert(line);
        assert!(line >= 32 || forms(set) == forms(1_u32 << line));
        let [plain, named] = forms(set);
        assert_eq!([value::decode(&plain), tagged::decode(&named)], [Some(set); 2]);
    }
}

#[test]
fn joint_adjustment_changes_all_items_once_or_none() {
    let mut shop = OrderShop::new(9, &unlimited());
    let report =
        ShelfReport { counted: Some(CountedUnits { on_hand: 2, shipped: 0 }), allowance: None };
    let (key, reason) = ("count".into(), String::new());
    shop.send(Command::Count(Count {
        name: named("a"),
        key,
        if_revision: 1,
        report,
        reason,
        shipped_elsewhere: None,
        promised_elsewhere: None,
    }));
    for second in [("a", -5), ("b", 1), ("hall", 1), ("typo", 1)] {
        assert_eq!(
            shop.refused_line(Command::AdjustMany(shop.adjustment(&[("b", 5), second]))).0,
            1
        );
    }
    let mut van = shop.adjustment(&[("b", 2), ("a", -2)]);
    for is_retry in [false, true] {
        let answer = shop.send(Command::AdjustMany(van.clone()));
        assert!(matches!(answer, Answer::Adjusted { replayed, .. } if replayed == is_retry));
        assert_eq!((shop.free("a"), shop.free("b")), (0, 11));
        van.changes.reverse();
    }
    van.changes[1].item = "c".into();
    assert_eq!(shop.refusal(Command::AdjustMany(van)), KeyReused { field: "changes".into() });
}

#[test]
fn list_of_a_state_finds_the_only_hold_of_its_bucket() {
    let mut shop = OrderShop::new(1, &unlimited());
    let (order, sale) = (shop.place("ann", "a"), shop.sell("ann", "b"));
    shop.grant(cancel(&order));
    shop.grant(take_back(sale.id, None, RESTOCK));
    shop.grant(shop.single("ann", "c", false));
    // The hold is due, and not swept.
    shop.wait(600, 0);
    for (item, only) in [("a", Released), ("b", Returned), ("c", Expired)] {
        for wanted in [Held, Waiting, Sold, Released, Returned, Expired] {
            let (name, state) = (named(item), Some(wanted));
            let query = Query::Holds { name, buyer: None, state, after: None, limit: 9 };
            let Found::Holds { holds, .. } = shop.ledger.run_query(&query) else {
                panic!("{item}")
            };
            assert_eq!(holds.len(), usize::from(wanted == only), "{item}: {wanted:?}");
        }
    }
}
