//! Rules of orders on both sides of their version. The recorded logs have these cases.

use super::*;
use crate::tests::rule_changes::before_and_with;

/// Adds the item `shoe`, whose region `eu` has bucket 0. All its 8 units are in the region `us`.
fn add_shoes_abroad(shop: &mut OrderShop) {
    let define = Define { name: named("shoe"), total: Some(8), ..Define::default() };
    let mut spread = DefineSpread { define, ..DefineSpread::default() };
    for (region, quota) in [("eu", 0), ("us", 8)] {
        spread.define.regions.insert(region.into(), RegionPlan { quota, floor: 0, buckets: 1 });
        spread.shards.insert(region.into(), vec![ShardId(0)]);
    }
    let Answer::Item { item, .. } = shop.send(Command::DefineSpread(spread)) else {
        panic!("an item")
    };
    shop.send(move_units(item.bucket_ref(BucketId(0)), BucketId(1), 8));
}

fn move_units(from: BucketRef, to: BucketId, quantity: u64) -> Command {
    let send = SendStock { from, to, quantity, acked: 0, if_sent: 0, same_region: false, bound: 8 };
    Command::MoveStock(send)
}

fn shop_with_shoes(version: SchemaVersion) -> OrderShop {
    let mut shop = OrderShop::of_version(version, 5, &unlimited());
    add_shoes_abroad(&mut shop);
    shop
}

#[test]
fn late_release_of_an_order_comes_to_keep_its_key() {
    let is_known = |version| {
        let mut shop = OrderShop::of_version(version, 5, &unlimited());
        let order = shop.place("ann", "a");
        shop.wait(settings().receipt_retention_ms * 3 / 2, 99);
        shop.grant(release(order.id, "refund"));
        shop.wait(settings().sold_retention_ms, 99);
        shop.knows(&order)
    };
    assert_eq!(before_and_with(Rule::UnsoldOrderKeepsVerdict, is_known), [false, true]);
}

#[test]
fn final_change_comes_to_wait_for_the_units_of_another_bucket() {
    let is_sold = |version| {
        let mut shop = shop_with_shoes(version);
        let order = shop.sell("ann", "a");
        let mut change = ChangeOrder { is_final: true, ..shop.change(&order, "a", "shoe") };
        change.lines[0].region = Some("eu".into());
        shop.refusal(change.clone().into());
        let (item, _) = shop.ledger.named(named("shoe").borrowed()).expect("the item");
        let abroad = BucketRef { home: item.home, item: item.item, bucket: BucketId(1) };
        shop.send(move_units(abroad, BucketId(0), 1));
        matches!(shop.send(change.into()), Answer::Hold { .. })
    };
    assert_eq!(before_and_with(Rule::FinalChangeBorrowsFirst, is_sold), [false, true]);
}

#[test]
fn choice_comes_to_prefer_the_item_whose_region_can_borrow() {
    let takes_second = |version| {
        let mut shop = shop_with_shoes(version);
        let plan = RegionPlan { quota: 1, floor: 0, buckets: 1 };
        let regions = [("eu".into(), plan)].into();
        let boot = Define { name: named("boot"), total: Some(1), regions, ..Define::default() };
        shop.send(Command::Define(boot));
        let mut order = shop.order("ann", "shoe|boot");
        order.lines[0].region = Some("eu".into());
        matches!(shop.send(order.whole()), Answer::Hold { .. })
    };
    assert_eq!(before_and_with(Rule::ChoiceCountsBorrowableUnits, takes_second), [true, false]);
}
