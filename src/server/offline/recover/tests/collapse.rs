//! Spread items whose shards end at different moments of a collapse, a change or a write-off.

#[path = "../../../../../tests/kit/spread_shop.rs"]
mod shop;

use holdfast_ledger::{
    Answer, ChangeOrder, Collapse, Command, HomeRule, ItemName, Mode, OrderBook, Place, Refusal,
    RestoredShard, ReturnOptions, ReturnedUnits, SetMode, home_shard,
};

use self::shop::{REGIONS, SpreadShop, TOTAL, change, named, pay, return_one, scope_of};
use crate::clock::WallClock;
use crate::kit;
use crate::offline::recover::reconciliation::{Reconciliation, reconcile_shards};
use crate::offline::recover::sales::{PredecessorName, SalePredecessor};
use crate::offline::recover::{PaidSale, RecoveryOptions};

/// A time in which every hold expires, in ms.
const HOUR_MS: u64 = 3_600_000;

fn shop(rule: HomeRule) -> SpreadShop {
    SpreadShop::new(rule, Some(TOTAL), WallClock::system().now().0)
}

fn row(place: &Place, as_order: bool) -> PaidSale {
    PaidSale { as_order, ..PaidSale::new(0, scope_of(place), place.quantity, Vec::new()) }
}

impl SpreadShop {
    fn restore(&mut self, rows: &[PaidSale]) -> Reconciliation {
        let rows = rows.iter().enumerate().map(|(row, it)| PaidSale { row, ..it.clone() });
        let sales = Some((rows.collect(), WallClock::system()));
        let options = RecoveryOptions { sales, ..Default::default() };
        reconcile_shards(&mut self.ledgers, &options, &Default::default()).expect("paused")
    }

    fn resume(&mut self) {
        for name in [named("shoe"), named("set"), named("sock"), OrderBook::of("t").owned()] {
            self.accept(Command::SetMode(SetMode { name, mode: Mode::Open }));
        }
        self.settle();
    }

    /// Returns every pair of ends that the two logs can have from `start` on.
    fn ends_from(&self, start: usize) -> Vec<(usize, usize)> {
        let [home, other] = [self.home(), self.other()].map(|shard| {
            let ends = start..=self.log.len();
            Vec::from_iter(ends.filter(|end| *end == start || self.log[end - 1].0 == shard))
        });
        home.iter().flat_map(|home| other.iter().map(|other| (*home, *other))).collect()
    }

    fn sold(&self) -> [u64; 2] {
        ["shoe", "set"].map(|item| self.sum(item, |it| it.sold))
    }

    /// Restores every cut twice, which must sell the same units as the whole log has. A row may be
    /// listed only beside a sold line whose cart or bundle is lost, as without a collapse.
    fn assert_restores(&self, start: usize, rows: &[PaidSale], check: impl Fn(&mut SpreadShop)) {
        let ends = self.ends_from(start);
        let stride = ends.len().div_ceil(kit::share_of(ends.len() as u64) as usize);
        for (of_home, of_other) in ends.into_iter().step_by(stride) {
            let mut shop = self.cut(of_home, of_other);
            let [first, second] = [(); 2].map(|()| shop.restore(rows));
            let text = format!("{of_home} {of_other} from {start}: {first:?} {second:?}");
            shop.resume();
            let stock = ["shoe", "set"].map(|item| shop.sum(item, |it| it.free + it.sold));
            assert_eq!(stock, [TOTAL; 2], "{text}");
            if first.sales.unfit.is_empty() {
                assert_eq!((shop.sold(), second.sales.known), (self.sold(), rows.len()), "{text}");
                check(&mut shop);
            } else {
                let mut missing = first.broken_carts.iter().flat_map(|cart| &cart.missing);
                let bundle = Some(named("set").item);
                assert!(missing.any(|hold| hold.line.is_none() || hold.item == bundle), "{text}");
                assert!(shop.sold().into_iter().zip(self.sold()).all(|it| it.0 <= it.1), "{text}");
            }
        }
    }
}

#[test]
fn single_sales_are_restored_once_wherever_a_collapse_is_cut() {
    let mut shop = shop(HomeRule::Tenant);
    let places = [("us", "before"), ("default", "during"), ("us", "after"), ("eu", "near")]
        .map(|(region, buyer)| shop.one("shoe", region, buyer, buyer));
    let start = shop.log.len();
    let early = shop.hold(&places[0]);
    shop.accept(Command::Collapse(Collapse { name: named("shoe") }));
    shop.sell(&places[1]);
    shop.settle();
    places[2..].iter().for_each(|place| drop(shop.sell(place)));
    shop.accept(pay(&early));
    shop.assert_restores(start, &places.each_ref().map(|it| row(it, false)), |shop| {
        for place in &places {
            let repeat = shop.refusal(Command::Place(place.clone()));
            assert!(matches!(repeat, Refusal::HoldConfirmed { .. }), "{repeat:?}");
        }
    });
}

/// Cuts the sale of a cart that is gathering at the collapse, and that of a later one.
fn assert_carts_are_restored(rule: HomeRule, item: &str, as_order: bool) {
    let mut shop = shop(rule);
    let places = ["ann", "bob"].map(|buyer| shop.one(item, "us", buyer, buyer));
    let request = |it| if as_order { shop.order(&[it]) } else { shop.cart(it, &[]) };
    let ([first, second], start) = (places.each_ref().map(request), shop.log.len());
    let mut driver = shop.begin(&first);
    if first.lines.len() > 1 {
        shop.step(&mut driver);
    }
    shop.collapse();
    let cart = shop.finish(driver);
    shop.pay_cart(&cart);
    let cart = match shop.at(shop.home()).is_local(&second) {
        true => shop.grant(second.whole()),
        false => shop.gather(&second),
    };
    shop.pay_cart(&cart);
    shop.assert_restores(start, &places.each_ref().map(|it| row(it, as_order)), |_| {});
}

#[test]
fn orders_are_restored_once_wherever_a_collapse_is_cut() {
    assert_carts_are_restored(HomeRule::Tenant, "shoe", true);
    assert_carts_are_restored(HomeRule::Item, "shoe", true);
}

#[test]
fn bundles_are_restored_once_wherever_a_collapse_is_cut() {
    assert_carts_are_restored(HomeRule::Tenant, "set", false);
    assert_carts_are_restored(HomeRule::Tenant, "set", true);
}

#[test]
fn bundle_that_has_lost_the_move_of_its_part_still_returns_it() {
    let mut shop = shop(HomeRule::Tenant);
    let request = shop.order(&[&shop.one("set", "us", "ann", "k")]);
    let mut driver = shop.begin(&request);
    shop.step(&mut driver);
    shop.collapse();
    let end = shop.log.len();
    let order = shop.finish(driver);
    shop.pay_cart(&order);
    let mut shop = shop.cut(shop.log.len(), end);
    assert_eq!((shop.restore(&[]).doubts, shop.sold()), (vec![], [1, 1]));
    shop.accept(return_one(&shop.lines(&order)[0], ReturnOptions::default()));
    shop.settle();
    assert_eq!(shop.sold(), [0, 0]);
}

#[test]
fn copy_follows_its_home_shard_whichever_has_lost_the_collapse() {
    let mut whole = shop(HomeRule::Tenant);
    let [paid, new] = ["ann", "bob"].map(|buyer| whole.one("shoe", "us", buyer, buyer));
    let start = whole.log.len();
    whole.collapse();
    whole.hold(&paid);
    let end = whole.log.len();
    for (mut shop, confirmed, sold, floors) in
        [(whole.cut(end, start), 1, [2, 0, 0, 0], 0), (whole.cut(start, end), 0, [0, 0, 0, 2], 6)]
    {
        let found = shop.restore(&[row(&paid, false)]);
        assert_eq!((found.sales.confirmed, found.doubts), (confirmed, vec![]));
        shop.resume();
        shop.sell(&new);
        assert_eq!(shop.each("shoe", |it| it.sold), sold);
        assert_eq!(shop.sum("shoe", |it| it.floor), floors);
    }
}

#[test]
fn sales_and_refunds_find_their_keys_in_both_buckets() {
    // The two rules put the home shard before the copy and after it.
    for mut shop in [HomeRule::Tenant, HomeRule::Item].map(shop) {
        let places @ [old, new, held, lost] =
            &["old", "new", "held", "lost"].map(|buyer| shop.one("shoe", "us", buyer, buyer));
        shop.sell(old);
        shop.collapse();
        shop.sell(new);
        shop.hold(held);
        let mut rows = places.each_ref().map(|place| row(place, false));
        rows[2..].iter_mut().for_each(|row| row.is_refunded = true);
        let found = shop.restore(&rows).sales;
        assert_eq!((found.known, found.ended, found.unfit), (2, 2, vec![]));
        assert_eq!(shop.restore(&rows).sales.known, 4);
        shop.resume();
        assert_eq!(shop.refusal(Command::Place(lost.clone())), Refusal::KeyVoided);
        assert_eq!(shop.each("shoe", |it| it.held + it.sold), [1, 0, 0, 1]);
    }
}

#[test]
fn paid_hold_that_has_lapsed_leads_to_its_sale_from_either_bucket() {
    let cases = REGIONS.into_iter().flat_map(|region| [(region, "shoe"), (region, "set")]);
    for ((region, item), is_old) in cases.flat_map(|it| [(it, true), (it, false)]) {
        let mut shop = shop(HomeRule::Tenant);
        if !is_old {
            shop.collapse();
        }
        let place = shop.one(item, region, "ann", "k");
        let cart = shop.cart(&place, &[]);
        let lapsed = if item == "set" { shop.gather(&cart) } else { shop.hold(&place) };
        shop.wait(HOUR_MS);
        shop.collapse();
        shop.settle();
        for results in [(1, 0), (0, 1)] {
            let found = shop.restore(&[row(&place, false)]).sales;
            assert_eq!((found.placed, found.known), results, "{region} {item} {found:?}");
        }
        shop.resume();
        assert_eq!((shop.grant(pay(&lapsed)).sold, shop.sold()), (1, [1, (item == "set").into()]));
    }
}

#[test]
fn lost_exchange_takes_its_unit_back_in_a_bucket_that_has_become_dormant() {
    let mut shop = shop(HomeRule::Tenant);
    let [old, mut new] = ["old", "new"].map(|key| shop.one("shoe", "us", "ann", key));
    let (hold, start) = (shop.sell(&old).id, shop.log.len());
    new.options.returns = Some(ReturnedUnits { hold, quantity: 1, ..Default::default() }.into());
    new.quantity = 2;
    shop.sell(&new);
    shop.collapse();
    let (hold, seats) = (PredecessorName::Id(hold), Vec::new());
    let predecessor = Some(SalePredecessor { hold, returned: 1, seats, restock: Some(true) });
    shop.assert_restores(start, &[PaidSale { predecessor, ..row(&new, false) }], |_| {});
}

#[test]
fn unpaid_hold_of_a_counted_item_gives_way_before_a_deficit() {
    let mut shop = shop(HomeRule::Tenant);
    shop.collapse();
    shop.settle();
    shop.accept(shop.count(1));
    let [unpaid, paid] = ["ann", "bob"].map(|buyer| shop.one("shoe", "us", buyer, buyer));
    let unpaid = shop.hold(&unpaid).id.to_string();
    let found = shop.restore(&[row(&paid, false)]);
    assert_eq!((found.sales.released, found.doubts), (vec![unpaid], vec![]));
}

#[test]
fn paid_sale_takes_the_units_of_dormant_buckets_and_then_a_deficit() {
    let mut shop = shop(HomeRule::Tenant);
    let [unpaid, all, more] = ["ann", "bob", "cy"].map(|it| shop.one("shoe", "us", it, it));
    let unpaid = shop.hold(&unpaid).id.to_string();
    shop.collapse();
    let deficit = |shop: &SpreadShop| shop.at(shop.home()).deficits().map(|it| it.1).sum::<u64>();
    let found = shop.restore(&[row(&Place { quantity: TOTAL, ..all }, false)]).sales;
    assert_eq!((found.released, found.unfit, deficit(&shop)), (vec![unpaid], vec![], 0));
    assert_eq!((shop.restore(&[row(&more, false)]).sales.unfit, deficit(&shop)), (vec![], 1));
    shop.resume();
    assert_eq!([shop.sum("shoe", |it| it.sold), shop.sum("shoe", |it| it.free)], [TOTAL + 1, 0]);
}

/// A refusal would make the shop refund the surcharge.
#[test]
fn lost_change_stays_unknown_until_its_lost_collapse_is_repeated() {
    let mut shop = shop(HomeRule::Tenant);
    let order = shop.gather(&shop.order(&[&shop.one("sock", "default", "ann", "k")]));
    shop.pay_cart(&order);
    let lost = change(&order, "sock", &shop.one("shoe", "us", "ann", "swap"));
    let repeat = Command::ChangeOrder(ChangeOrder { may_record: true, ..lost }.into());
    let withheld = |shop: &SpreadShop| {
        let home = shop.at(shop.home());
        let gate = RestoredShard::of(home, home.now(), &|_, _| false).expect("a restore");
        gate.withhold(&repeat)
    };
    shop.restore(&[]);
    assert!(matches!(withheld(&shop), Some(Answer::Refused(Refusal::ItemPaused { .. }))));
    shop.collapse();
    assert_eq!(withheld(&shop), None);
    shop.accept(repeat);
    assert_eq!(["shoe", "sock"].map(|item| shop.sum(item, |it| it.sold)), [1, 0]);
}

#[test]
fn line_that_is_ahead_of_its_order_is_named_and_follows_the_next_change() {
    let mut whole = shop(HomeRule::Tenant);
    let shoes = Place { quantity: 3, ..whole.one("shoe", "us", "ann", "k") };
    let order = whole.gather(&whole.order(&[&shoes]));
    whole.pay_cart(&order);
    let [first, next] = ["first", "next"].map(|key| {
        Command::ChangeOrder(
            change(&order, "shoe", &whole.one("sock", "default", "ann", key)).into(),
        )
    });
    let start = whole.log.len();
    whole.accept(first);
    whole.settle();
    for (of_home, of_other) in whole.ends_from(start).into_iter().skip(1) {
        let mut shop = whole.cut(of_home, of_other);
        let doubts = shop.restore(&[]).doubts;
        assert_eq!(doubts.len(), usize::from(of_home == start), "{doubts:?}");
        for doubt in doubts {
            assert!(doubt.why.contains(&format!("order {} ", order.id)), "{doubt:?}");
            assert!(doubt.item == shoes.name.item && doubt.why.contains("given back 1 "));
        }
        assert_eq!((shop.restore(&[]).doubts, shop.sold()), (vec![], [2, 0]));
        shop.resume();
        shop.accept(next.clone());
        shop.settle();
        assert_eq!(shop.sold(), [1, 0], "{of_home} {of_other}");
    }
}

#[test]
fn write_off_leaves_the_total_once_whichever_shard_has_lost_it() {
    let mut whole = shop(HomeRule::Tenant);
    let sale = whole.sell(&whole.one("shoe", "us", "ann", "k"));
    let damaged = return_one(&sale, ReturnOptions { write_off: true, ..Default::default() });
    let start = whole.log.len();
    whole.accept(damaged.clone());
    whole.settle();
    let missing = |shop: &SpreadShop| {
        let (item, units) = (shop.item("shoe"), shop.sum("shoe", |it| it.free + it.sold));
        [TOTAL - item.total, TOTAL - units, TOTAL / 4 - item.regions["us"].quota]
    };
    for (of_home, of_other) in whole.ends_from(start) {
        let mut shop = whole.cut(of_home, of_other);
        assert_eq!(shop.restore(&[]).doubts, []);
        assert_eq!(missing(&shop), [u64::from(of_other > start); 3], "{of_home} {of_other}");
        shop.accept(damaged.clone());
        shop.resume();
        assert_eq!(missing(&shop), [1; 3], "{of_home} {of_other}");
    }
}

/// The part is on another shard than its bundle, so a cut can lose it alone.
#[test]
fn part_is_restored_once_and_in_its_region_wherever_the_logs_end() {
    let mut names = (0..).map(|n| ItemName { tenant: "t".into(), item: format!("cam-{n}") });
    let beside_book = home_shard(OrderBook::of("t"), 2);
    let cam = names.find(|it| home_shard(it.borrowed(), 2) == beside_book).expect("some name");
    for (as_order, is_old) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut shop = shop(HomeRule::Item);
        let kit = shop.add_kit(&cam);
        let start = shop.log.len();
        let mut request = if as_order { shop.order(&[&kit]) } else { shop.cart(&kit, &[]) };
        if is_old {
            request.lines.last_mut().expect("the part").region = None;
        }
        let cart = shop.gather(&request);
        shop.pay_cart(&cart);
        for (of_home, of_other) in shop.ends_from(start) {
            let mut cut = shop.cut(of_home, of_other);
            let [first, second] = [(); 2].map(|()| cut.restore(&[row(&kit, as_order)]));
            let sold = cut.sold_of(&cam);
            let text = format!("{as_order} {is_old} {of_home} {of_other}: {first:?} {second:?}");
            // A wholly lost sale from before the upgrade gets new lines.
            assert!(sold[0] + sold[1] <= 1 && (is_old || sold[0] == 0), "{sold:?} {text}");
            if first.sales.unfit.is_empty() {
                assert_eq!((sold[0] + sold[1], second.sales.known), (1, 1), "{text}");
            }
        }
    }
}
