//! Carts, orders and bundles of collapsed items.

use super::*;

fn is_over_limit(why: &Refusal) -> bool {
    matches!(why.cause().0, BuyerLimit { .. })
}

#[test]
fn paid_order_of_a_collapsed_item_takes_two_entries() {
    for limit in [None, Some(9)] {
        let mut shop = SpreadShop::new(HomeRule::Tenant, limit, START);
        shop.collapse();
        for region in REGIONS {
            let [shoe, set] = ["shoe", "set"].map(|item| shop.one(item, region, "ann", region));
            let (request, start) = (shop.order(&[&shoe, &set]), shop.log.len());
            assert!(shop.at(shop.home()).is_local(&request));
            let order = shop.grant(request.whole());
            shop.pay_cart(&order);
            assert!(matches!(shop.refusal(request.whole()), HoldConfirmed { .. }));
            assert_eq!(shop.log.len() - start, 2);
        }
        assert_eq!(shop.each("shoe", |it| it.sold), [6, 0, 0, 0]);
    }
}

#[test]
fn order_edit_change_and_renewal_count_the_dormant_units() {
    for region in REGIONS {
        let mut shop = limited(1);
        let [first, shoe] = shop.shoes(region);
        let lapsed = shop.one("shoe", region, "ann", "lapsed");
        let mut renewal = shop.order(&[&lapsed]);
        let expired = shop.gather(&renewal);
        renewal.cart.options.reacquire = true;
        shop.wait(HOUR);
        let sale = shop.sell(&first);
        shop.collapse();
        let socks = ["held", "paid"].map(|key| shop.one("sock", "default", "ann", key));
        let [held, paid] = socks.map(|sock| shop.grant(shop.order(&[&sock]).whole()));
        shop.pay_cart(&paid);
        let [plain, mut edit, mut from] = [(); 3].map(|()| shop.order(&[&shoe]));
        (edit.cart.key, edit.cart.options.replaces) = ("edit".into(), Some(held.id));
        from.cart.key = "from".into();
        from.lines[0].options.alternatives = Some([named("sock").item].into());
        let changed = ChangeOrder { is_final: false, ..change(&paid, "sock", &shoe) };
        let calls = [plain.whole(), edit.whole(), from.whole(), renewal.whole(), changed.into()];
        for call in &calls {
            let why = shop.refusal(call.clone());
            assert!(is_over_limit(&why), "{why:?} for {call:?}");
        }
        shop.accept(return_one(&sale, RESTOCK));
        assert!(matches!(shop.refusal(pay(&expired)), Refusal::HoldExpired { .. }));
        for call in calls {
            let order = shop.grant(call);
            assert_eq!(shop.each("shoe", |it| it.held + it.sold), [1, 0, 0, 0]);
            shop.send(release(order.id, "r"));
        }
    }
}

#[test]
fn buyer_at_the_limit_changes_a_dormant_unit_for_one_new_unit() {
    for (old, region, abroad) in
        [("set", "default", "eu"), ("shoe", "eu", "us"), ("shoe", "us", "default")]
    {
        let mut shop = limited(1);
        let ([second], [foreign]) = (shop.shoes(region), shop.shoes(abroad));
        let first = shop.one(old, region, "ann", "first");
        let order = shop.gather(&shop.order(&[&first]));
        shop.pay_cart(&order);
        shop.sell(&foreign);
        shop.collapse();
        let call = |new| ChangeOrder { is_final: false, ..change(&order, old, new) };
        let mut two = call(&second);
        two.lines[0].quantity = 2;
        for refused in [two, call(&foreign)] {
            assert!(is_over_limit(&shop.refusal(refused.into())));
        }
        shop.grant(call(&second).into());
        shop.settle();
        assert_eq!((shop.each("shoe", |it| it.sold)[0], shop.sum("shoe", |it| it.sold)), (1, 2));
        assert!(is_over_limit(&shop.refusal(placing(&second))));
    }
}

#[test]
fn final_change_gets_no_verdict_while_a_copy_lacks_the_collapse() {
    let mut shop = limited(1);
    let ([shoe], sock) = (shop.shoes("us"), shop.one("sock", "default", "ann", "k"));
    let order = shop.gather(&shop.order(&[&sock]));
    shop.pay_cart(&order);
    shop.begin_collapse();
    let call = Command::from(change(&order, "sock", &shoe));
    assert!(matches!(shop.refusal(call.clone()), Refusal::Unreferred { .. }));
    shop.collapse();
    shop.grant(call);
    assert_eq!(["shoe", "sock"].map(|item| shop.sum(item, |it| it.sold)), [1, 0]);
}

#[test]
fn lines_of_one_order_count_against_the_limits_of_their_own_regions() {
    let mut shop = limited(1);
    shop.collapse();
    let [[own], [eu], [us]] = REGIONS.map(|region| shop.shoes(region));
    let why = shop.refusal(shop.order(&[&us, &eu, &us]).whole());
    assert_eq!(why.without_line(), &BuyerLimit { limit: 1, held: 1, sold: 0 });
    let order = shop.grant(shop.order(&[&own, &eu, &us]).whole());
    shop.wait(HOUR);
    shop.pay_cart(&order);
    assert_eq!(shop.sum("shoe", |it| it.sold), 3);
}

#[test]
fn cart_that_is_gathering_at_a_collapse_is_sold_and_returned_whole() {
    let rules = [HomeRule::Tenant, HomeRule::Item];
    for (rule, region) in rules.into_iter().flat_map(|rule| REGIONS.map(|it| (rule, it))) {
        for (is_order, steps) in [(true, 0), (true, 1), (true, 2), (false, 0), (false, 1)] {
            let mut shop =
                SpreadShop { has_follower: true, ..SpreadShop::new(rule, Some(1), START) };
            let set = shop.one("set", region, "ann", "k");
            let request = if is_order { shop.order(&[&set]) } else { shop.cart(&set, &[]) };
            let mut driver = shop.begin(&request);
            assert!((0..steps).all(|_| shop.step(&mut driver).is_none()));
            shop.collapse();
            let cart = shop.finish(driver);
            shop.pay_cart(&cart);
            let units = |shop: &SpreadShop| {
                ["set", "shoe"].map(|it| (shop.sum(it, |it| it.held), shop.sum(it, |it| it.sold)))
            };
            assert_eq!(units(&shop), [(0, 1); 2], "{rule:?} {region} {is_order} {steps}");
            let bundle = if is_order { shop.lines(&cart).remove(0) } else { cart };
            shop.accept(return_one(&bundle, RESTOCK));
            shop.has_follower = false;
            shop.settle();
            assert_eq!(units(&shop), [(0, 0); 2], "{rule:?} {region} {is_order} {steps}");
        }
    }
}

/// The void of a line's key names no region. A line that passed it would be held for ever.
#[test]
fn line_that_arrives_after_the_end_of_its_order_takes_nothing() {
    for (region, steps) in REGIONS.into_iter().flat_map(|it| [(it, 0), (it, 1), (it, 2)]) {
        let mut shop = limited(9);
        let request = shop.order(&shop.shoes::<1>(region).each_ref());
        let mut driver = shop.begin(&request);
        shop.collapse();
        assert!((0..steps).all(|_| shop.step(&mut driver).is_none()));
        shop.wait(HOUR);
        assert!((0..4).any(|_| shop.step(&mut driver).is_some()));
        assert_eq!(shop.sum("shoe", |it| it.held), 0, "{region} {steps}");
    }
}

#[test]
fn line_for_bucket_0_is_sent_again_until_its_old_bucket_is_dormant() {
    let mut shop = limited(1);
    let (request, start) = (shop.order(&shop.shoes::<1>("us").each_ref()), shop.log.len());
    shop.collapse();
    let mut driver = shop.begin(&request);
    let mut shop = shop.cut(shop.log.len(), start);
    assert!((0..3).all(|_| shop.step(&mut driver).is_none()));
    shop.accept(shop.spread("shoe", Definition::default()));
    shop.settle();
    shop.finish(driver);
    assert_eq!(shop.each("shoe", |it| it.held), [1, 0, 0, 0]);
}
