//! The stock and the settings of a collapsed item.

use super::*;
use crate::shop::cart::BundlePart;
use crate::shop::draw::DrawRules;
use crate::shop::seats::plan::{RowPlaces, RowPlan, SectionRecord};

/// Returns the shoe's first definition with other settings.
fn configured(shop: &SpreadShop, settings: ItemSettings) -> Command {
    shop.spread("shoe", Definition { settings, ..shop.item("shoe").definition })
}

#[test]
fn floors_end_and_free_stock_goes_home_whenever_it_appears() {
    let mut shop = limited(9);
    let ([held], [sold]) = (shop.shoes("eu"), shop.shoes("us"));
    let (_, sale) = (shop.hold(&held), shop.sell(&sold));
    shop.collapse();
    assert_eq!(shop.sum("shoe", |it| it.floor + it.floor_owed), 0);
    shop.settle();
    assert_eq!(shop.each("shoe", |it| it.free), [TOTAL - 2, 0, 0, 0]);
    shop.accept(return_one(&sale, RESTOCK));
    shop.wait(HOUR);
    shop.settle();
    assert_eq!(shop.each("shoe", |it| it.free), [TOTAL, 0, 0, 0]);
    let duties = Query::Duties { after: None, limit: 9 };
    assert!(shop.ledgers.iter().all(|it| it.run_query(&duties) == Found::Duties(Vec::new())));
}

#[test]
fn empty_bucket_0_does_not_call_the_item_sold_out() {
    let mut shop = limited(9);
    shop.collapse();
    let [first, last] = shop.shoes("default");
    let (all, dry) = (Place { quantity: TOTAL / 4, ..first }, InsufficientStock { available: 0 });
    assert_eq!(shop.refusal(shop.order(&[&all, &last]).whole()).without_line(), &dry);
    shop.hold(&all);
    assert_eq!(shop.refusal(shop.order(&[&last]).whole()).without_line(), &dry);
    assert_eq!(shop.refusal(placing(&last)), dry);
}

#[test]
fn waiting_list_gets_the_stock_that_comes_home() {
    let mut shop = limited(TOTAL / 4);
    let waiting = ItemSettings { waiting: Some(WaitingRules::default()), ..Default::default() };
    let ([old, mut wait], listed) = (shop.shoes("us"), configured(&shop, waiting));
    shop.refusal(listed.clone());
    shop.sell(&old);
    shop.collapse();
    shop.accept(listed);
    shop.sell(&Place { quantity: TOTAL / 4, ..shop.one("shoe", "eu", "bob", "k") });
    wait.options.wait_ms = Some(HOUR);
    let greedy = Place { quantity: TOTAL / 4, ..wait.clone() };
    assert!(matches!(shop.refusal(placing(&greedy)), BuyerLimit { sold: 1, .. }));
    assert_eq!(shop.hold(&wait).state, Waiting);
    shop.settle();
    let offer = shop.hold(&wait);
    assert_eq!((offer.state, &*offer.region), (Held, "us"));
}

#[test]
fn total_is_adjusted_by_one_command_before_and_after_a_count() {
    for is_counted in [false, true] {
        let mut shop = limited(9);
        let sale = shop.sell(&shop.shoes::<1>("us")[0]);
        shop.accept(ship(sale.id, 1));
        shop.collapse();
        shop.settle();
        if is_counted {
            shop.accept(shop.count(TOTAL - 1));
        }
        let if_revision = shop.item("shoe").revision;
        for change in [Change::Set { total: 9, if_revision }, Change::Lower(2)] {
            shop.accept(Command::Adjust(shop.adjust(change)));
        }
        let changes = vec![ItemDelta {
            item: named("shoe").item,
            delta: -1,
            only_free: true,
            ..ItemDelta::default()
        }];
        let (tenant, key, reason) = ("t".into(), "note".into(), "van".into());
        shop.accept(Command::AdjustMany(AdjustMany { tenant, key, reason, changes }));
        let item = shop.item("shoe");
        assert_eq!((item.total, shop.sum("shoe", |it| it.free)), (6, 5));
        assert!(item.regions.values().map(|plan| plan.quota).sum::<u64>() <= 6);
    }
}

#[test]
fn ticket_gets_an_allowance_although_its_old_sales_never_ship() {
    let (mut shop, mut ticket) = (limited(9), Definition::default());
    ticket.settings.ships = Some(false);
    shop.accept(shop.spread("shoe", ticket));
    shop.sell(&shop.shoes::<1>(REGIONS[0])[0]);
    shop.collapse();
    let Command::Count(count) = shop.count(0) else { panic!("a count") };
    let report = ShelfReport { counted: None, allowance: Some(2) };
    shop.accept(Command::Count(Count { report, ..count }));
    assert_eq!((shop.item("shoe").total, shop.sum("shoe", |it| it.free)), (TOTAL + 2, TOTAL + 1));
}

#[test]
fn list_of_sold_out_items_reckons_with_the_holds_of_dormant_buckets() {
    let mut shop = limited(TOTAL);
    let [old, rest] = shop.shoes(REGIONS[0]);
    shop.hold(&old);
    shop.collapse();
    shop.settle();
    shop.sell(&Place { quantity: TOTAL - 1, ..rest });
    let query = Query::SoldOut { tenant: "t".into(), after: None, limit: 9 };
    let Found::SoldOut(items) = shop.at(shop.home()).run_query(&query) else { panic!() };
    assert_eq!(Vec::from_iter(items.iter().map(|it| it.may_return)), [true]);
}

#[test]
fn collapse_is_for_good_and_keeps_the_first_definition_valid() {
    let mut shop = limited(9);
    let before = shop.item("shoe");
    shop.collapse();
    let entries = shop.log.len();
    shop.collapse();
    shop.accept(Command::Collapse(Collapse { name: named("sock") }));
    shop.accept(shop.spread("shoe", before.definition));
    assert_eq!(shop.log.len(), entries);
    shop.accept(shop.spread("shoe", Definition::default()));
    assert_eq!(["shoe", "sock"].map(|item| shop.item(item).is_collapsed()), [true, false]);
    assert_eq!(shop.item("shoe").buckets, before.buckets);
}

#[test]
fn collapsed_item_gets_no_region_floor_part_seat_or_link() {
    let mut shop = limited(9);
    shop.collapse();
    let includes = Some(vec![BundlePart { item: named("sock").item, quantity: 1 }]);
    let mut record = SectionRecord { name: "A".into(), ..Default::default() };
    let places = RowPlaces::Numbers { first: 1, last: 4, step: 1 };
    RowPlan { places, ..RowPlan::default() }.append_to(&mut record.rows);
    let home = shop.at(shop.home());
    let [stock_id, peer] = ["shoe", "sock"].map(|item| {
        let (key, item) = home.named(named(item).borrowed()).expect("an item");
        home.stock_id(key, item)
    });
    let counter = crate::shop::link::LinkCounter::Sent(0);
    for command in [
        Command::SetLink(SetLink { name: named("shoe"), stock_id, peer, counter }),
        shop.with_region("asia", RegionPlan { quota: 0, floor: 0, buckets: 1 }),
        shop.with_region("us", RegionPlan { quota: TOTAL / 4, floor: 1, buckets: 1 }),
        configured(&shop, ItemSettings { includes, ..Default::default() }),
        SetSection { name: named("shoe"), record, ..SetSection::default() }.into(),
    ] {
        let why = shop.refusal(command);
        assert!(matches!(why, Refusal::Invalid { .. }), "{why:?}");
    }
}

#[test]
fn draw_continues_and_keeps_its_lines_out_of_one_command() {
    let mut shop = limited(9);
    let mut definition = Definition { opens_at: Some(UnixMs(HOUR)), ..Definition::default() };
    definition.settings.draw = Some(DrawRules { source: "beacon".into() });
    shop.accept(shop.spread("boot", definition));
    shop.accept(DrawValue { name: named("boot"), value: "5f0c".into() }.into());
    let boot = shop.one("boot", "us", "ann", "k");
    let number = |it: &SpreadShop| it.at(it.home()).draw_named(boot.name.borrowed())?.number("ann");
    let before = number(&shop).expect("a value");
    shop.accept(Command::Collapse(Collapse { name: named("boot") }));
    shop.settle();
    shop.wait(HOUR);
    assert_eq!(shop.refusal(shop.order(&[&boot]).whole()), Refusal::NotLocal);
    shop.gather(&shop.order(&[&boot]));
    assert_eq!((number(&shop), shop.each("boot", |it| it.held)), (Some(before), vec![1, 0, 0, 0]));
}

#[test]
fn regroup_keeps_the_keys_and_the_limit_of_both_buckets() {
    let mut shop = SpreadShop::new(HomeRule::Item, Some(2), START);
    let ([old, new, third], home) = (shop.shoes("us"), shop.home());
    let first = shop.hold(&old);
    shop.collapse();
    let second = shop.hold(&new);
    shop.ledgers = regroup(shop.ledgers, 2, &|_, _| {}).expect("the same items");
    assert_ne!(shop.home(), home);
    assert_eq!([old, new].map(|place| shop.hold(&place).id), [first.id, second.id]);
    assert_eq!(shop.refusal(placing(&third)), BuyerLimit { limit: 2, held: 2, sold: 0 });
}
