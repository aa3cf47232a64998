//! The cancellation of an item whose holds, or their orders, are on another shard.

use super::*;
use crate::shop::cart::{CartOrder, CartOutcome};
use crate::shop::sales::{SalePosition, SaleSearch};

impl SpreadShop {
    /// Cancels an item on all shards, and leaves its holds to their own calls.
    fn cancel(&mut self, item: &str) {
        self.accept(cancel_item(named(item)));
        self.settle();
    }

    fn call_off_holds(&mut self) {
        for shard in [self.home(), self.other()] {
            for call in calls_of_leader(self.at(shard)) {
                self.accept(call);
            }
        }
        self.settle();
    }
}

/// The order's shard has no copy of the sock.
fn with_distant_sock() -> (SpreadShop, CartOrder) {
    let shop = SpreadShop { has_follower: true, ..SpreadShop::new(HomeRule::Item, None, START) };
    let request = shop.order(&[&shop.one("sock", "default", "ann", "k")]);
    (shop, request)
}

#[test]
fn leaders_release_the_orders_of_every_bucket_with_their_lines_on_both_shards() {
    for rule in [HomeRule::Item, HomeRule::Tenant] {
        let mut shop = SpreadShop::new(rule, None, START);
        let mut orders = Vec::new();
        for region in REGIONS {
            for item in ["shoe", "set"] {
                let sock = shop.one("sock", "default", "ann", &format!("{region}-{item}"));
                let request = shop.order(&[&sock, &shop.one(item, region, "ann", "k")]);
                orders.push(shop.gather(&request));
            }
        }
        shop.has_follower = true;
        shop.cancel("shoe");
        shop.call_off_holds();
        assert_eq!(["shoe", "set", "sock"].map(|item| shop.sum(item, |it| it.held)), [0; 3]);
        for order in orders {
            assert_eq!(called_off_by(shop.refusal(pay(&order))), (named("shoe").item, Some(1)));
        }
        for region in REGIONS {
            let [new] = shop.shoes(region);
            assert_eq!(shop.refusal(placing(&new)), Refusal::ItemClosed);
        }
    }
}

#[test]
fn confirm_sees_the_cancellation_before_the_shard_of_its_line_does() {
    let mut shop = limited(9);
    let [shoe] = shop.shoes("us");
    let order = shop.gather(&shop.order(&[&shoe]));
    shop.accept(cancel_item(named("shoe")));
    assert_eq!(called_off_by(shop.refusal(pay(&order))), (named("shoe").item, Some(0)));
    shop.settle();
    assert_eq!(shop.sum("shoe", |it| it.held + it.sold), 0);
}

#[test]
fn first_of_a_confirm_and_the_leaders_call_decides_an_order_on_another_shard() {
    for is_paid_first in [true, false] {
        let (mut shop, request) = with_distant_sock();
        let order = shop.gather(&request);
        shop.cancel("sock");
        let mut race = calls_of_leader(shop.at(shop.home()));
        race.push(pay(&order));
        if is_paid_first {
            race.reverse();
        }
        for command in race {
            shop.send(command);
        }
        assert_eq!(shop.sum("sock", |it| it.held), 1, "the cancellation is not complete yet");
        shop.settle();
        let is_sold = matches!(shop.send(pay(&order)), Answer::Hold { .. });
        assert_eq!(
            (is_sold, shop.sum("sock", |it| it.sold)),
            (is_paid_first, is_paid_first.into())
        );
        assert_eq!(calls_of_leader(shop.at(shop.home())), []);
    }
}

#[test]
fn expired_order_on_another_shard_is_neither_confirmed_nor_renewed() {
    let (mut shop, mut request) = with_distant_sock();
    let order = shop.gather(&request);
    shop.wait(HOUR);
    shop.cancel("sock");
    assert!(matches!(shop.refusal(pay(&order)), Refusal::HoldExpired { .. }));
    request.cart.options.reacquire = true;
    let mut renewal = shop.begin(&request);
    let outcome = (0..16).find_map(|_| shop.step(&mut renewal)).expect("an outcome");
    assert!(!matches!(outcome, CartOutcome::Gathered { .. }), "{outcome:?}");
    shop.settle();
    assert_eq!(shop.sum("sock", |it| it.held + it.sold), 0);
}

#[test]
fn cancellation_reaches_dormant_buckets_and_referred_keys() {
    let mut shop = limited(9);
    let [paid_late, dormant, referred, new] = shop.shoes("us");
    let holds = [shop.hold(&paid_late), shop.hold(&dormant)];
    shop.collapse();
    shop.hold(&referred);
    shop.cancel("shoe");
    let cause = (named("shoe").item, None);
    assert_eq!(called_off_by(shop.refusal(pay(&holds[0]))), cause);
    assert_eq!(shop.refusal(placing(&new)), Refusal::ItemClosed);
    shop.call_off_holds();
    assert_eq!(shop.sum("shoe", |it| it.held + it.sold), 0);
    for placement in [dormant, referred] {
        assert_eq!(called_off_by(shop.refusal(placing(&placement))), cause);
    }
}

#[test]
fn copy_stays_cancelled_through_an_aborted_deletion_and_a_new_definition() {
    let mut shop = limited(9);
    let [held, new] = shop.shoes("us");
    let hold = shop.hold(&held);
    let delete = Delete { name: named("shoe"), item: shop.item("shoe").number };
    shop.accept(Command::DeleteBegin(delete.clone()));
    let under_way = Refusal::UnderWay { operation: Operation::Deletion };
    assert_eq!(shop.refusal(cancel_item(named("shoe"))), under_way);
    shop.accept(Command::DeleteAbort(delete.clone()));
    shop.cancel("shoe");
    for command in [
        Command::DeleteBegin(delete.clone()),
        Command::DeleteAbort(delete),
        shop.spread("shoe", Definition::default()),
    ] {
        shop.accept(command);
        shop.settle();
    }
    assert_eq!(shop.refusal(placing(&new)), Refusal::ItemClosed);
    assert_eq!(called_off_by(shop.refusal(pay(&hold))), (named("shoe").item, None));
}

#[test]
fn bulk_return_on_another_shard_lowers_the_total_once() {
    let mut shop = limited(9);
    let [shoes] = shop.shoes("us");
    let sale = shop.sell(&Place { quantity: 3, ..shoes });
    shop.accept(ship(sale.id, 2));
    shop.cancel("shoe");
    for _ in 0..2 {
        assert_eq!(shop.grant(return_cancelled(sale.id, true)).sold, 0);
        shop.settle();
        assert_eq!((shop.item("shoe").total, shop.sum("shoe", |it| it.sold)), (TOTAL - 2, 0));
    }
}

#[test]
fn line_on_another_shard_is_dated_when_it_follows_its_order() {
    let (mut shop, request) = with_distant_sock();
    let order = shop.gather(&request);
    shop.now += 100;
    shop.accept(pay(&order));
    shop.wait(5);
    let item = shop.item("sock").item_ref();
    let from = SalePosition::default();
    let search = SaleSearch { item, from, until: UnixMs(u64::MAX), limit: 9 };
    let sales = shop.at(shop.home()).sale_figures(search).sales;
    let times = sales.iter().map(|sale| (sale.position.time.0, sale.is_dated));
    assert_eq!(Vec::from_iter(times), [(START + 105, true)]);
}
