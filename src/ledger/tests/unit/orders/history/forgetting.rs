//! A sale that leaves memory waits for no other, and leaves no watermark of its own behind.

use super::*;
use crate::holds::bucket::watermarks::EMPTY_SLOTS;
use crate::holds::item::lookup::first_bucket;

fn of_version_7() -> FilingShop {
    FilingShop::of(OrderShop::of_version(SchemaVersion(7), 99, &unlimited()))
}

fn watermarks(shop: &FilingShop) -> BTreeMap<u16, u64> {
    let (item, _) = shop.ledger.named(named("a").borrowed()).expect("an item");
    shop.ledger.buckets.get(&first_bucket(item)).expect("a bucket").holds.slots.watermarks.to_tree()
}

#[test]
fn one_kept_sale_keeps_no_other_from_the_upgrade_on() {
    for (upgrade, history) in [(0, 0), (0, 999), (50, 0), (50, 999), (100, 0)] {
        let mut shop = of_version_7();
        let reach = |shop: &mut FilingShop, day| {
            shop.reach_day(day);
            if day == upgrade {
                shop.plain.version = SchemaVersion(8);
                shop.send(set_history(history * DAY));
                shop.reach_day(day);
            }
        };
        reach(&mut shop, 0);
        shop.send(shop.count("t", "a", 99));
        let [unshipped, changed] = ["a", "b*2"].map(|it| shop.buy(shop.single("ann", it, false)));
        let others = [(0, "a"), (0, "b"), (1, "a"), (1, "b")].map(|(day, item)| {
            shop.clean_up_on(day);
            let sale = shop.buy(shop.single("ann", item, false));
            shop.grant(ship(sale.id, 1))
        });
        reach(&mut shop, 50);
        // This sale is then kept for a retry until day 91.
        shop.clean_up_on(90);
        shop.grant(take_back(changed.id, Some(1), RESTOCK));
        shop.plain.now += DAY / 2;
        shop.enter(Command::Advance);
        shop.enter(shop.archive());
        assert!(shop.knows(&changed));
        assert_eq!([0, 1].map(|at| shop.knows(&others[at])), [upgrade > 90; 2]);
        reach(&mut shop, 100);
        for hold in others.iter().chain([&changed]) {
            assert_eq!((shop.knows(hold), shop.find(hold).is_some()), (false, history > 0));
        }
        assert_eq!(shop.read(unshipped.id).unshipped(), 1);
        shop.grant(ship(unshipped.id, 1));
        shop.reach_day(102);
        assert_eq!((shop.ledger.figures().holds_sold, shop.free("a")), (0, 96));
    }
}

/// The first entry of version 8 precedes any command that could turn history on.
#[test]
fn sales_that_version_7_has_kept_wait_a_week_for_the_choice_of_a_history() {
    for history in [None, Some(0), Some(999)] {
        let mut shop = of_version_7();
        shop.send(shop.count("t", "a", 99));
        let [unshipped, sale] = [(); 2].map(|()| shop.buy(shop.single("ann", "a", false)));
        let (_, lines) = shop.sell("bob", "a");
        let kept = [&sale, &lines[0]].map(|it| shop.grant(ship(it.id, 1)));
        for (day, warns) in [(89, false), (200, true)] {
            shop.reach_day(day);
            assert_eq!(shop.ledger.grace_warning(true).is_some(), warns);
        }
        shop.plain.version = SchemaVersion(8);
        [200, 206].into_iter().for_each(|day| shop.reach_day(day));
        assert!(kept.iter().all(|it| shop.knows(it)));
        if let Some(days) = history {
            shop.send(set_history(days * DAY));
        }
        shop.reach_day(if history.is_some() { 206 } else { 207 });
        for hold in &kept {
            assert_eq!((shop.knows(hold), shop.find(hold).is_some()), (false, history > Some(0)));
        }
        assert_eq!((shop.read(unshipped.id).unshipped(), shop.free("a")), (1, 96));
    }
}

#[test]
fn empty_slots_share_one_watermark_from_the_upgrade_on_and_no_id_comes_twice() {
    let (mut shop, mut ids) = (of_version_7(), std::collections::BTreeSet::new());
    let mut abandon = |shop: &mut FilingShop, buyers: u64, day| {
        for buyer in 0..buyers {
            assert!(ids.insert(shop.grant(shop.single(&buyer.to_string(), "a", false)).id));
        }
        shop.reach_day(day);
        Vec::from_iter(watermarks(shop).into_keys())
    };
    assert_eq!(abandon(&mut shop, 20, 2), [0, 1, 2, 3]);
    shop.plain.version = SchemaVersion(8);
    assert_eq!(abandon(&mut shop, 1, 4), [EMPTY_SLOTS]);
    let sale = shop.buy(shop.single("0", "a", false));
    assert_eq!(abandon(&mut shop, 20, 6), [sale.id.slot, EMPTY_SLOTS]);
    assert_eq!(abandon(&mut shop, 20, 100), [EMPTY_SLOTS]);
}

#[test]
fn loaded_slot_ignores_the_watermark_that_has_risen_since_it_was_opened() {
    let mut shop = FilingShop::new();
    let sale = shop.buy(shop.single("ann", "a", false));
    let slot_of = |buyer: &str| shop.ledger.hashes(Some(buyer), "").slot;
    let other = ["bob", "cy", "di", "ed"].into_iter().find(|it| slot_of(it) != sale.id.slot);
    (0..5).for_each(|_| _ = shop.grant(shop.single(other.expect("a buyer"), "a", false)));
    shop.reach_day(2);
    assert_eq!(watermarks(&shop), [(EMPTY_SLOTS, 6)].into());
    assert_eq!(shop.grant(shop.single("ann", "a", false)).id.sequence, 2);
}
