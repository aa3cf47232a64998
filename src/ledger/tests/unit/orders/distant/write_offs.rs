//! The write-offs of a spread item, on their way to its total, its quotas and its floors.

use super::*;

impl DistantShop {
    /// Returns the quota and the floor of each region of `a`.
    fn plans(&self) -> Vec<(u64, u64)> {
        self.item("a").expect("an item").regions.values().map(|it| (it.quota, it.floor)).collect()
    }
}

#[test]
fn write_offs_leave_the_total_once_however_their_reports_arrive() {
    for (distance, arrivals) in [(1, [0, 0, 1, 0]), (1, [1, 0, 1, 1]), (0, [0, 1, 0, 1])] {
        // From version 11 on, the buckets of one shard report in the same entry.
        let version = if distance == 0 { SchemaVersion(10) } else { SchemaVersion::NEWEST };
        let mut shop = DistantShop::of(version, &CATALOG, &[("a", distance)]);
        let (line, own) = (shop.sell("a*9").1[0], shop.shard(distance));
        let reports = [2, 3].map(|units| {
            granted(shop.send(shop.give_back(line, Some(units), WRITE_OFF)));
            shop.duties(own).remove(0)
        });
        assert_eq!(shop.sums("a"), [200, 191, 4, 0], "the units never go on sale");
        let mut reported = 0;
        for at in arrivals {
            shop.do_duty(own, reports[at].clone());
            (shop, reported) = (shop.restarted(), reported.max([2, 5][at]));
            assert_eq!(shop.sums("a"), [200 - reported, 191, 4, 0]);
            assert_eq!(shop.plans(), [(100, 0), (100 - reported, 0)]);
            assert_eq!(shop.duties(own).is_empty(), reported == 5);
        }
    }
}

#[test]
fn floor_that_the_total_forces_down_falls_in_the_regions_own_bucket_too() {
    let mut shop = DistantShop::new(&[]);
    let early = shop.sell("a*3").1[0];
    shop.spread("a", 1);
    shop.plan("a", [(100, 99); 2], 1);
    for line in [early, shop.sell("a*5").1[0]] {
        shop.grant(shop.give_back(line, None, WRITE_OFF));
    }
    assert_eq!((shop.sums("a"), shop.plans()), ([192, 192, 0, 0], vec![(98, 98), (94, 94)]));
    let floor = |distance| {
        let buckets = shop.ledger(shop.shard(distance)).buckets_of(early.item_ref());
        buckets.map(|it| it.stock.floor()).sum::<u64>()
    };
    assert_eq!([0, 1].map(floor), [98, 94]);
}

#[test]
fn write_off_of_borrowed_units_lowers_the_other_quotas_and_keeps_the_floor() {
    let mut shop = DistantShop::new(&[("a", 1)]);
    shop.plan("a", [(198, 0), (2, 2)], 1);
    let line = shop.sell("a*5").1[0];
    shop.grant(shop.give_back(line, None, WRITE_OFF));
    assert_eq!((shop.sums("a"), shop.plans()), ([195, 195, 0, 0], vec![(193, 0), (2, 2)]));
    shop.sell("a");
}
