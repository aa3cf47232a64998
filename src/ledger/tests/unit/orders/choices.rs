//! The choices of payments, shipments, regions and bundles, on both sides of their version. A key
//! that has acted before the upgrade gets its first answer after it.

use super::*;
use crate::tests::rule_changes::before_and_with;

fn choice_of(answer: &Answer) -> Option<Choice> {
    let Answer::Refused(why) = answer else { return None };
    let Refusal::Undecided(choice) = why.without_line() else { panic!("{why:?}") };
    Some(*choice)
}

fn shop_of(version: SchemaVersion) -> OrderShop {
    OrderShop::of_version(version, 5, &unlimited())
}

/// Returns the home shard of a shop that has two, without any item.
fn home_of_two(version: SchemaVersion) -> OrderShop {
    let shard = |id| Ledger::founded(id, kit::settings(2), HomeRule::Tenant);
    OrderShop::around(shard(shard(ShardId(0)).homes().of(named("cam").borrowed())), version)
}

impl OrderShop {
    fn switch_to_newest(&mut self) {
        self.version = SchemaVersion::NEWEST;
        self.send(Command::Advance);
    }

    /// Defines `cam` with 5 units and a floor of 3 in each of `eu` and `us`, which may be distant.
    fn define_cam(&mut self, distance_of_us: u16, definition: Definition) -> Answer {
        let home = self.ledger.context.shard.0;
        let define =
            Define { name: named("cam"), total: Some(10), definition, ..Define::default() };
        let mut spread = DefineSpread { define, ..DefineSpread::default() };
        for (region, shard) in [("eu", home), ("us", (home + distance_of_us) % 2)] {
            let plan = RegionPlan { quota: 5, floor: 3, buckets: 1 };
            spread.define.regions.insert(region.into(), plan);
            spread.shards.insert(region.into(), vec![ShardId(shard)]);
        }
        self.send(Command::DefineSpread(spread))
    }

    /// Returns Ann's order of one `cam` in each of these regions.
    fn cams(&self, regions: &[&str]) -> CartOrder {
        let in_region =
            |region: &&str| Place { region: Some((*region).into()), ..line("ann", "cam") };
        CartOrder { lines: regions.iter().map(in_region).collect(), ..self.order("ann", "") }
    }

    fn settings_of_cam(&self) -> ItemSettings {
        self.ledger.named(named("cam").borrowed()).expect("the item").1.settings().clone()
    }

    fn count_shelf(&mut self, item: &str, on_hand: i64) {
        let name = named(item);
        let if_revision = self.ledger.named(name.borrowed()).expect("an item").1.record.revision;
        let counted = Some(CountedUnits { on_hand, shipped: 0 });
        let report = ShelfReport { counted, allowance: None };
        let (key, reason) = (self.key(), "count".into());
        let count = Count {
            name,
            key,
            reason,
            if_revision,
            report,
            shipped_elsewhere: None,
            promised_elsewhere: None,
        };
        assert!(matches!(self.send(Command::Count(count)), Answer::Item { .. }));
    }
}

fn limit_of(units: u64) -> Definition {
    Definition { limit_per_buyer: Some(units), ..unlimited() }
}

#[test]
fn changed_order_comes_to_need_counts_and_an_earlier_shipment_is_repeated() {
    for (returns, lines) in [("a", ""), ("", "b")] {
        let choice = |version| {
            let mut shop = shop_of(version);
            let order = shop.sell("ann", "a*3");
            shop.changed(&order, returns, lines);
            let first = choice_of(&shop.send(ship_order(&order, None)));
            shop.switch_to_newest();
            assert_eq!(choice_of(&shop.send(ship_order(&order, None))), first);
            first
        };
        let expected = [None, Some(Choice::Counts)];
        assert_eq!(before_and_with(Rule::ChangedSaleNeedsCounts, choice), expected);
    }
}

#[test]
fn shipment_comes_to_need_the_shelf_for_all_its_lines_together() {
    let choice = |version| {
        let mut shop = shop_of(version);
        let order = shop.sell("ann", "a*2 b a*2");
        shop.count_shelf("a", 3);
        let first = choice_of(&shop.send(ship_order(&order, None)));
        shop.switch_to_newest();
        assert_eq!(choice_of(&shop.send(ship_order(&order, None))), first);
        first
    };
    let expected = [None, Some(Choice::HaveLeft)];
    assert_eq!(before_and_with(Rule::EmptyShelfShipsNothing, choice), expected);
}

#[test]
fn local_regions_come_to_share_their_limit() {
    let is_sold = |version| {
        let mut shop = shop_of(version);
        shop.define_cam(0, limit_of(1));
        shop.grant(shop.cams(&["eu"]).whole());
        matches!(shop.send(shop.cams(&["us"]).whole()), Answer::Hold { .. })
    };
    assert_eq!(before_and_with(Rule::LimitCoversRegions, is_sold), [true, false]);
}

#[test]
fn buyer_above_the_shared_limit_keeps_her_order_and_edits_it_unit_for_unit() {
    let mut shop = shop_of(SchemaVersion(11));
    shop.define_cam(0, limit_of(1));
    let first = shop.cams(&["eu", "us"]);
    let order = shop.grant(first.whole());
    shop.switch_to_newest();
    assert_eq!(shop.grant(first.whole()).id, order.id);
    let mut edit = shop.cams(&["us", "us", "eu"]);
    edit.cart.options.replaces = Some(order.id);
    assert!(matches!(shop.refused_line(edit.whole()), (2, Refusal::BuyerLimit { .. })));
    edit.lines.pop();
    let edited = shop.grant(edit.whole());
    assert_eq!(shop.grant(pay(&edited)).state, HoldState::Sold);
}

#[test]
fn late_payment_counts_its_lines_and_the_buyers_sales_of_all_regions() {
    let mut shop = shop_of(SchemaVersion::NEWEST);
    shop.define_cam(0, limit_of(2));
    let late = shop.grant(shop.cams(&["eu", "us"]).whole());
    shop.wait(600, 99);
    let other = shop.grant(shop.cams(&["us"]).whole());
    assert!(matches!(shop.refused_line(pay(&late)), (1, Refusal::BuyerLimit { .. })));
    shop.grant(cancel(&other));
    shop.grant(pay(&late));
}

#[test]
fn limit_on_several_shards_comes_to_say_that_it_counts_in_each_region() {
    let choice = |version| choice_of(&home_of_two(version).define_cam(1, limit_of(1)));
    let expected = [None, Some(Choice::LimitPerRegion)];
    assert_eq!(before_and_with(Rule::LimitCoversRegions, choice), expected);

    for (distance_of_us, marked) in [(0, None), (1, Some(true))] {
        let mut shop = home_of_two(SchemaVersion(11));
        shop.define_cam(distance_of_us, limit_of(1));
        shop.switch_to_newest();
        assert_eq!(shop.settings_of_cam().limit_per_region, marked);
        assert_eq!(choice_of(&shop.define_cam(distance_of_us, limit_of(1))), None);
    }
}

#[test]
fn line_comes_to_need_a_region_and_an_earlier_order_is_repeated_and_renewed() {
    let choice = |version| {
        let mut shop = shop_of(version);
        shop.define_cam(0, unlimited());
        let mut order = shop.order("ann", "cam");
        let first = choice_of(&shop.send(order.whole()));
        shop.switch_to_newest();
        assert_eq!(choice_of(&shop.send(order.whole())), first);
        shop.wait(600, 99);
        order.cart.options.reacquire = true;
        assert_eq!(choice_of(&shop.send(order.whole())), first);
        first
    };
    assert_eq!(before_and_with(Rule::LineNamesRegion, choice), [None, Some(Choice::Region)]);
}

#[test]
fn new_item_comes_to_keep_a_distant_floor_off_sale() {
    let on_sale = |version| {
        let mut shop = home_of_two(version);
        shop.define_cam(1, unlimited());
        shop.free("cam")
    };
    assert_eq!(before_and_with(Rule::NewFloorsArePledged, on_sale), [10, 7]);
}

#[test]
fn item_comes_to_remember_whether_its_regions_are_local() {
    for (distance_of_us, wish, stored) in [(0, None, true), (1, Some(false), false)] {
        let setting = |version| {
            let mut shop = home_of_two(version);
            let mut definition = unlimited();
            definition.settings.local_regions = wish;
            shop.define_cam(distance_of_us, definition);
            shop.settings_of_cam().local_regions
        };
        assert_eq!(before_and_with(Rule::RegionsAreLocalByDefault, setting), [None, Some(stored)]);
    }
}

#[test]
fn exchange_comes_to_keep_the_parts_that_were_bought() {
    let free = |version| {
        let mut shop = shop_of(version);
        shop.define("season", Some(5), bundle_of(&[("a", 1), ("b", 1)]));
        let order = shop.sell("ann", "season");
        let definition = bundle_of(&[("a", 1), ("c", 1)]);
        let (name, sold_keep_parts) = (named("season"), true);
        shop.send(Command::Define(Define {
            name,
            definition,
            sold_keep_parts,
            ..Define::default()
        }));
        let mut gift = shop.order("bob", "season");
        let hold = shop.lines(&order)[0].id;
        let returned = ReturnedUnits { hold, quantity: 1, ..ReturnedUnits::default() };
        (gift.cart.options.returns, gift.cart.options.confirm) = (Some(returned.into()), true);
        if let Answer::Refused(why) = shop.send(gift.whole()) {
            let Refusal::Unexpanded { includes } = why.without_line() else { panic!("{why:?}") };
            gift.expand(|of, _| if of.is_some() { includes.clone() } else { Vec::new() });
            shop.grant(gift.whole());
        }
        ["a", "b", "c"].map(|item| shop.free(item))
    };
    assert_eq!(before_and_with(Rule::ExchangeKeepsParts, free), [[4, 5, 4], [4, 4, 5]]);
}

#[test]
fn exchange_comes_to_need_its_confirm() {
    let choice = |version| {
        let mut shop = shop_of(version);
        let order = shop.sell("ann", "a");
        let mut gift = shop.order("bob", "a");
        let hold = shop.lines(&order)[0].id;
        let returned =
            ReturnedUnits { hold, quantity: 1, lacks_confirm: true, ..ReturnedUnits::default() };
        gift.cart.options.returns = Some(returned.into());
        choice_of(&shop.send(gift.whole()))
    };
    assert_eq!(before_and_with(Rule::ExchangeNeedsConfirm, choice), [None, Some(Choice::Confirm)]);
}

#[test]
fn second_payment_comes_to_be_refused() {
    let is_refused = |version| {
        let mut shop = shop_of(version);
        let order = shop.place("ann", "a");
        let payment = |id: &str| {
            let Command::Confirm(plain) = pay(&order) else { panic!("no confirm") };
            Command::Confirm(Confirm { key: id.into(), reference: Some(id.into()), ..plain })
        };
        shop.grant(payment("first"));
        matches!(shop.send(payment("second")), Answer::Refused(Refusal::PaidTwice { .. }))
    };
    assert_eq!(before_and_with(Rule::SecondPaymentIsRefused, is_refused), [false, true]);
}

#[test]
fn sold_bundle_comes_to_guard_its_parts() {
    let choice = |version| {
        let mut shop = shop_of(version);
        shop.define("season", Some(5), bundle_of(&[("a", 1)]));
        shop.sell("ann", "season");
        let definition = bundle_of(&[("b", 1)]);
        let define = Define { name: named("season"), definition, ..Define::default() };
        choice_of(&shop.send(Command::Define(define)))
    };
    let expected = [None, Some(Choice::SoldBundles)];
    assert_eq!(before_and_with(Rule::SoldBundlesGuardTheirParts, choice), expected);
}

#[test]
fn return_comes_to_leave_the_voucher_of_kept_goods() {
    let choice = |version| {
        let mut shop = shop_of(version);
        let mut card = unlimited();
        card.settings.ships = Some(false);
        shop.define("card", Some(9), card);
        let order = shop.sell("ann", "a b card");
        let goods = shop.lines(&order)[0].id;
        shop.grant(ship(goods, 1));
        choice_of(&shop.send(take_back(order.id, None, RESTOCK)))
    };
    let expected = [None, Some(Choice::ReturnedLines)];
    assert_eq!(before_and_with(Rule::KeptGoodsKeepTheirVouchers, choice), expected);
}

#[test]
fn close_comes_to_keep_a_pause() {
    let is_kept = |version| {
        let mut shop = shop_of(version);
        shop.define("cam", Some(5), unlimited());
        shop.set_mode("cam", Mode::Paused);
        shop.set_mode("cam", Mode::Closed);
        shop.settings_of_cam().closed_in_pause
    };
    assert_eq!(before_and_with(Rule::CloseKeepsPause, is_kept), [false, true]);
}

/// A replica without callers builds no views for answers, and must decide alike without them.
#[test]
fn follower_refuses_the_same_calls_on_a_cart() {
    let mut shop = shop_of(SchemaVersion::NEWEST);
    let mut card = unlimited();
    card.settings.ships = Some(false);
    shop.define("card", Some(9), card);
    let mut cart = shop.order("ann", "b*2 card");
    cart.cart.name = named("a");
    let cart = shop.grant(cart.whole());
    shop.grant(pay(&cart));
    let goods = shop.lines(&cart)[0].id;
    shop.grant(take_back(goods, Some(1), RESTOCK));
    let whole = Ship { hold: cart.id, tenant: "t".into(), with_lines: true, ..Ship::default() };
    assert_eq!(choice_of(&shop.send(Command::Ship(whole))), Some(Choice::ShippedUnits));

    shop.grant(ship(goods, 1));
    let all = take_back(cart.id, None, ReturnOptions { lines: true, ..RESTOCK });
    assert_eq!(choice_of(&shop.send(all)), Some(Choice::ReturnedLines));
}
