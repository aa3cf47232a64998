//! The count of a collapsed item whose dormant buckets have unshipped units.

use super::*;

fn free_and_short(shop: &SpreadShop) -> (u64, u64) {
    let (stock, _) = shop.at(shop.home()).stock_here(named("shoe").borrowed()).expect("the item");
    let shelf = stock.facts.and_then(|facts| facts.shelf).expect("a tracked item");
    (shop.sum("shoe", |it| it.free), shelf.short)
}

#[test]
fn cancellations_cover_a_shortage_before_a_unit_sells_again() {
    let mut shop = limited(TOTAL);
    let mut sales = Vec::new();
    for region in REGIONS {
        sales.extend(shop.shoes::<2>(region).map(|place| shop.sell(&place)));
    }
    shop.collapse();
    shop.settle();
    shop.sell(&Place { quantity: TOTAL - 6, ..shop.one("shoe", "us", "bob", "rest") });
    shop.accept(shop.count(TOTAL - 3));
    assert_eq!(free_and_short(&shop), (0, 3));

    let late = shop.one("shoe", "us", "cem", "late");
    for (sale, expected) in sales.iter().zip([(0, 2), (0, 1), (0, 0), (1, 0)]) {
        shop.accept(return_one(sale, RESTOCK));
        shop.refusal(placing(&late));
        shop.settle();
        assert_eq!(free_and_short(&shop), expected);
    }
    shop.hold(&late);
}

#[test]
fn held_sold_and_shipped_units_of_a_dormant_bucket_are_counted_exactly() {
    for region in REGIONS {
        let mut shop = limited(9);
        let old = shop.hold(&shop.shoes::<1>(region)[0]);
        shop.begin_collapse();
        assert!(matches!(shop.refusal(shop.count(9)), Refusal::NotAnswered { .. }));
        shop.collapse();
        assert_eq!(shop.refusal(shop.count(9)), Refusal::StockMoving);
        for (next, on_hand) in [(pay(&old), 10), (ship(old.id, 1), 10), (pay(&old), 9)] {
            shop.settle();
            shop.accept(shop.count(on_hand));
            assert_eq!((shop.item("shoe").total, free_and_short(&shop)), (10, (9, 0)));
            shop.send(next);
        }
    }
}

/// Such an entry was written under schema version 9, and must replay as it ran.
#[test]
fn count_without_the_promised_units_still_waits_for_the_shipments() {
    let mut shop = limited(9);
    shop.sell(&shop.shoes::<1>("us")[0]);
    shop.collapse();
    shop.settle();
    let Command::Count(count) = shop.count(9) else { panic!("a count") };
    let old = Command::Count(Count { shipped_elsewhere: Some(0), ..count });
    assert!(matches!(shop.refusal(old), Refusal::Invalid { .. }));
}

/// A filed or forgotten sale counts as shipped, so the next count would put its unit on sale.
#[test]
fn dormant_bucket_keeps_its_unshipped_sale_once_the_item_is_counted() {
    let histories = [0, 999 * kit::DAY_MS];
    for (region, history_ms) in REGIONS.into_iter().flat_map(|it| histories.map(|ms| (it, ms))) {
        let mut shop = limited(9);
        shop.set_history(history_ms);
        let sale = shop.sell(&shop.shoes::<1>(region)[0]);
        shop.collapse();
        for days in [100, 100, 1] {
            shop.settle();
            shop.accept(shop.count(TOTAL));
            shop.settle();
            assert_eq!(free_and_short(&shop), (TOTAL - 1, 0), "{region}");
            shop.wait(days * kit::DAY_MS);
            shop.wait(1);
            for shard in [shop.home(), shop.other()] {
                if let (Some(archive), _) = shop.at(shard).due_sales(Default::default()) {
                    shop.enter(shard, Command::Archive(archive));
                }
            }
        }
        shop.accept(ship(sale.id, 1));
    }
}

/// The count has read the unit as shipped, and then finds it on the shelf.
#[test]
fn parcel_on_its_way_from_a_dormant_bucket_is_not_counted_twice() {
    for region in REGIONS {
        let mut shop = limited(9);
        let ([old], new) = (shop.shoes(region), shop.one("shoe", region, "bob", "k"));
        let sale = shop.sell(&old);
        shop.collapse();
        let other = shop.sell(&new);
        shop.accept(ship(sale.id, 1));
        shop.settle();
        let count = shop.count(TOTAL);
        shop.accept(return_one(&sale, PARCEL));
        shop.accept(ship(other.id, 1));
        shop.refusal(count.clone());
        assert_eq!(shop.refusal(shop.count(TOTAL - 1)), Refusal::StockMoving);
        shop.do_duties(|duty| matches!(duty, Duty::Drain(_)));
        shop.refusal(count.clone());
        assert_eq!(shop.refusal(shop.count(TOTAL - 1)), Refusal::StockMoving);
        shop.settle();
        assert!(matches!(shop.refusal(count), Refusal::RevisionMismatch { .. }));
        shop.accept(shop.count(TOTAL - 1));
        assert_eq!((shop.item("shoe").total, shop.sum("shoe", |it| it.free)), (TOTAL, TOTAL - 1));
    }
}
