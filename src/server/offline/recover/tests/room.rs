//! Few unpaid holds give way to a paid sale, and only those whose units reach it.

use std::collections::BTreeMap;

use holdfast_ledger::{
    Answer, BucketId, Command, Define, DefineSpread, Definition, HoldState, ItemRef, Place,
    RegionPlan, Return, ReturnOptions, SchemaVersion,
};

use super::HOME;
use super::paid::upgrade;
use super::sales::{Shop, item, place, shop_with_bundle};
use crate::clock::WallClock;
use crate::offline::recover::reconciliation::reconcile_shards;
use crate::offline::recover::transfers::{gather, levels_of};
use crate::offline::recover::{PaidSale, RecoveryOptions};

/// The number of the item that has regions.
const CAMERA: u16 = 4;

/// The last version in which local regions borrow like spread ones, and the newest.
const VERSIONS: [SchemaVersion; 2] = [SchemaVersion(10), SchemaVersion::NEWEST];

fn shop(total: u64, version: SchemaVersion) -> Shop {
    let mut shop = Shop::plain(total);
    shop.0.iter_mut().for_each(|ledger| upgrade(ledger, version));
    shop
}

/// Returns a shop whose camera has these regions, each with its quota and its floor.
fn regional(version: SchemaVersion, plans: &[(&str, u64, u64)]) -> Shop {
    let mut shop = shop(0, version);
    let mut regions = BTreeMap::new();
    let mut quotas = BTreeMap::new();
    for (bucket, &(name, quota, floor)) in (0..).map(BucketId).zip(plans) {
        regions.insert(name.to_owned(), RegionPlan { quota, floor, buckets: 1 });
        quotas.insert(bucket, quota);
    }
    let shards = regions.keys().map(|name| (name.clone(), vec![HOME])).collect();
    let total = Some(quotas.values().sum());
    let definition = Definition::default();
    let define = Define {
        name: item(CAMERA),
        total,
        regions,
        definition,
        if_revision: None,
        ..Define::default()
    };
    let answer = shop.send(CAMERA, Command::DefineSpread(DefineSpread { define, shards }));
    let Answer::Item { item, .. } = answer else { panic!("{answer:?}") };
    gather(&mut shop.0, item.item_ref(), &quotas);
    shop
}

fn camera(region: &str, buyer: &str, units: u64) -> Place {
    Place { region: Some(region.to_owned()), ..place(CAMERA, buyer, units) }
}

impl Shop {
    fn hold_all(&mut self, places: &[Place]) {
        for place in places {
            self.hold(place);
        }
    }

    fn released(&self, number: u16) -> String {
        self.show(number, HoldState::Released)
    }

    /// Recovers with one lost order. Returns whether it was recorded.
    fn recover_order(&mut self, lines: &[Place]) -> bool {
        let row = |(row, line): (usize, &Place)| {
            let scope = line.borrowed().key_scope().owned();
            PaidSale { as_order: true, ..PaidSale::new(row, scope, line.quantity, Vec::new()) }
        };
        let sales = Some((lines.iter().enumerate().map(row).collect(), WallClock::system()));
        let options = RecoveryOptions { sales, ..Default::default() };
        let found = reconcile_shards(&mut self.0, &options, &Default::default()).expect("paused");
        found.sales.unfit.is_empty()
    }
}

/// The European holds came first in the search, and were all released in vain.
#[test]
fn hold_inside_another_regions_floor_stays_until_that_region_needs_it() {
    for version in VERSIONS {
        for (lost, released) in [
            (vec![camera("us", "ann", 1)], "x 1"),
            (vec![camera("us", "ann", 1), camera("eu", "bob", 2)], "e2 2, x 1"),
        ] {
            let mut shop = regional(version, &[("eu", 4, 4), ("us", 1, 0)]);
            shop.hold_all(&[camera("eu", "e0", 1), camera("eu", "e1", 1), camera("eu", "e2", 2)]);
            shop.hold(&camera("us", "x", 1));
            let found = shop.recover(&lost);
            assert_eq!((found.sales.placed, found.doubts), (lost.len(), vec![]), "{version:?}");
            assert_eq!(shop.released(CAMERA), released, "{version:?}");
        }
    }
}

#[test]
fn hold_of_another_region_helps_only_by_its_units_above_the_floor() {
    for version in VERSIONS {
        for (units, released) in [(2, "x 2"), (3, "small 1, x 2"), (4, "")] {
            let mut shop = regional(version, &[("eu", 5, 4), ("us", 2, 0)]);
            shop.hold_all(&[camera("eu", "large", 4), camera("eu", "small", 1)]);
            shop.hold(&camera("us", "x", 2));
            shop.recover(&[camera("us", "ann", units)]);
            assert_eq!(shop.released(CAMERA), released, "{version:?} {units}");
        }
    }
}

/// Britain's floor of 2 is empty, and takes the first units that come back.
#[test]
fn hold_whose_units_would_only_fill_another_floor_stays() {
    for (units, released) in [(1, "x 1, y 1, z 1"), (2, "")] {
        let mut shop = regional(SchemaVersion::NEWEST, &[("eu", 3, 0), ("uk", 2, 2)]);
        shop.hold_all(&["x", "y", "z"].map(|buyer| camera("eu", buyer, 1)));
        let hold = shop.hold(&camera("uk", "ed", 2));
        let sale = shop.holds(&item(CAMERA), HoldState::Held).into_iter().find(|it| it.id == hold);
        shop.send(CAMERA, Command::Confirm(sale.expect("it is held").paid_confirm()));
        let options = ReturnOptions { write_off: true, ..ReturnOptions::default() };
        let damaged =
            Return { hold, tenant: "t".into(), key: "back".into(), options, ..Return::default() };
        shop.send(CAMERA, Command::Return(damaged));
        let levels = levels_of(&shop.0, ItemRef { home: hold.home, item: hold.item });
        assert_eq!((levels[1].floor, levels[1].free, levels[1].sold), (2, 0, 0));
        shop.recover(&[camera("eu", "ann", units)]);
        assert_eq!(
            (shop.sold(CAMERA), shop.released(CAMERA)),
            (format!("ann {units}"), released.into())
        );
    }
}

#[test]
fn fewest_and_then_smallest_holds_give_way() {
    for (lost, released) in
        [(&[1][..], "a 1"), (&[3], "c 3"), (&[1, 1, 1], "c 3"), (&[6], "a 1, d 5")]
    {
        let mut shop = Shop::plain(9);
        shop.hold_all(&[place(0, "a", 1), place(0, "c", 3), place(0, "d", 5)]);
        let sale = |(number, units): (usize, &u64)| place(0, &format!("buyer-{number}"), *units);
        let found = shop.recover(&Vec::from_iter(lost.iter().enumerate().map(sale)));
        assert_eq!((found.sales.placed, shop.released(0).as_str()), (lost.len(), released));
    }
}

#[test]
fn hold_gives_way_for_a_bundle_whose_other_part_gets_a_deficit() {
    let mut shop = shop_with_bundle(&[1, 2]);
    let unpaid = shop.hold(&place(1, "eve", 2));
    let found = shop.recover(&[place(0, "ann", 1), place(2, "cy", 2), place(0, "dee", 1)]);
    assert_eq!((found.sales.unfit.len(), found.sales.released), (0, vec![unpaid.to_string()]));
}

#[test]
fn lines_of_one_order_in_two_regions_get_their_units_together() {
    for version in VERSIONS {
        let mut shop = regional(version, &[("eu", 2, 0), ("us", 2, 0)]);
        shop.hold_all(&[camera("eu", "x", 2), camera("us", "y", 1)]);
        let is_recorded = shop.recover_order(&[camera("eu", "ann", 1), camera("us", "ann", 2)]);
        assert!(is_recorded, "{version:?}");
        assert_eq!(
            (shop.sold(CAMERA), shop.released(CAMERA)),
            ("ann 1, ann 2".into(), "x 2".into())
        );
        assert_eq!(shop.0[0].deficits().count(), 0, "{version:?}");
    }
}

#[test]
fn hold_gives_way_only_if_it_also_covers_an_earlier_deficit() {
    for (units, released) in [(1, "x 3"), (2, "")] {
        let mut shop = shop(3, SchemaVersion::NEWEST);
        shop.hold(&place(0, "x", 3));
        shop.recover(&[]);
        let mut recorded = place(0, "ann", 2);
        recorded.options.paid = true;
        shop.hold(&recorded);
        shop.recover(&[place(0, "bob", units)]);
        assert_eq!(shop.released(0), released);
    }
}
