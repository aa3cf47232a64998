//! The rules of schema version 10 for regions: local lines, protected deliveries and moved quotas.

use super::cart_shop::START;
use super::spread_shop::*;
use super::*;

/// The units of a bucket of [`SpreadShop`].
const SHARE: u64 = TOTAL / 4;
/// The indexes of the regions on the home shard, and on the other one.
const EU: usize = 1;
const US: usize = 2;

fn regional_shop() -> SpreadShop {
    SpreadShop { has_follower: true, ..SpreadShop::new(HomeRule::Tenant, None, START) }
}

fn shoes_in(shop: &SpreadShop, region: &str, key: &str, quantity: u64) -> Place {
    Place { quantity, ..shop.one("shoe", region, "ann", key) }
}

fn paid_sock(shop: &mut SpreadShop) -> HoldView {
    let sock = shop.one("sock", "default", "ann", "first");
    let order = shop.grant(shop.order(&[&sock]).whole());
    shop.grant(pay(&order))
}

fn plans_of(shop: &SpreadShop) -> Vec<(u64, u64)> {
    shop.item("shoe").regions.values().map(|plan| (plan.quota, plan.floor)).collect()
}

fn distribution(shop: &SpreadShop) -> Distribution {
    let BucketRef { home, item, .. } = shop.bucket("shoe", 0);
    shop.at(shop.home()).distribution_of(ItemRef { home, item }).expect("the item")
}

#[test]
fn line_is_local_only_in_a_region_whose_one_bucket_is_at_home() {
    let mut shop = regional_shop();
    for region in ["default", "us"] {
        let order = shop.order(&[&shoes_in(&shop, region, region, 1)]);
        assert_eq!(shop.refusal(order.whole()), Refusal::NotLocal);
    }
    let order = shop.grant(shop.order(&[&shoes_in(&shop, "eu", "k", 2)]).whole());
    shop.accept(pay(&order));
    assert_eq!(shop.each("shoe", |it| it.sold), [0, 0, 2, 0]);
}

#[test]
fn version_9_takes_no_local_line_in_another_bucket_than_0() {
    let shop = regional_shop();
    let whole = shop.order(&[&shoes_in(&shop, "eu", "k", 1)]).whole();
    let mut old = Ledger::founded(shop.home(), kit::settings(2), HomeRule::Tenant);
    for (_, now, command) in shop.log.iter().filter(|(shard, ..)| *shard == shop.home()) {
        kit::apply_in(SchemaVersion(9), &mut old, *now, vec![command.clone()]);
    }
    let answers = kit::apply_in(SchemaVersion(9), &mut old, START, vec![whole]);
    assert_eq!(answers, [Answer::Refused(Refusal::NotLocal)]);
}

#[test]
fn final_change_at_a_dry_bucket_is_stored_only_once_no_bucket_can_help() {
    for is_exhausted in [false, true] {
        let mut shop = regional_shop();
        let order = paid_sock(&mut shop);
        let swap = change(&order, "sock", &shoes_in(&shop, "eu", "swap", SHARE + 1));
        let why = shop.refusal(swap.clone().into());
        let lack = shop.at(shop.home()).lack_of(&swap.clone().into(), &why);
        assert_eq!(lack, Some(Lack { bucket: shop.bucket("shoe", 2), units: SHARE + 1 }));
        if is_exhausted {
            shop.refusal(ChangeOrder { exhausted: why.dry_line(), ..swap.clone() }.into());
        }
        shop.transfer(shop.bucket("shoe", 0), BucketId(2), 1);
        shop.settle();
        assert_eq!(matches!(shop.send(swap.into()), Answer::Refused(_)), is_exhausted);
    }
}

#[test]
fn protected_delivery_raises_the_floor_over_the_taken_units_once() {
    let mut shop = regional_shop();
    shop.hold(&shoes_in(&shop, "eu", "k", 5));
    for _ in 0..2 {
        shop.accept(shop.protected(EU, 10, 0));
        assert_eq!(plans_of(&shop), [(12, 2), (16, 15), (6, 2)]);
        assert_eq!(shop.each("shoe", |it| it.free), [6, 6, 11, 6]);
    }
    let Command::Adjust(adjust) = shop.protected(EU, 10, 0) else { panic!("an adjustment") };
    shop.refusal(Command::Adjust(Adjust { protect: None, ..adjust }));
}

#[test]
fn region_that_has_borrowed_gets_the_quota_for_its_protected_floor() {
    let mut shop = regional_shop();
    shop.accept(shop.protected(US, 3, 10));
    assert_eq!(plans_of(&shop), [(8, 2), (6, 2), (13, 13)]);
}

#[test]
fn pledged_units_are_off_sale_and_leave_only_for_their_bucket() {
    let mut shop = regional_shop();
    shop.accept(shop.protected(US, 10, 0));
    assert_eq!(distribution(&shop).pledges, [(BucketId(3), 10)]);
    assert_eq!(shop.each("shoe", |it| it.free), [SHARE; 4]);

    let (from, quantity) = (shop.bucket("shoe", 0), SHARE + 1);
    let (to, if_sent, same_region, bound) = (BucketId(2), SHARE, false, TOTAL);
    let send = SendStock { from, to, quantity, acked: 0, if_sent, same_region, bound };
    shop.refusal(Command::SendStock(send));
    for parcel in [4, 6] {
        shop.transfer(from, BucketId(3), parcel);
        shop.settle();
    }
    assert_eq!(distribution(&shop).pledges, []);
    assert_eq!(shop.each("shoe", |it| it.free), [SHARE, SHARE, SHARE, SHARE + 10]);
}

#[test]
fn collapse_puts_pledged_units_on_sale() {
    let mut shop = regional_shop();
    shop.accept(shop.protected(US, 10, 0));
    shop.collapse();
    shop.settle();
    assert_eq!(shop.each("shoe", |it| it.free), [TOTAL + 10, 0, 0, 0]);
}

#[test]
fn report_of_met_quotas_leaves_a_later_change_its_distribution() {
    let mut shop = regional_shop();
    let BucketRef { home, item, .. } = shop.bucket("shoe", 0);
    let met = |shop: &SpreadShop| {
        let revision = shop.item("shoe").revision;
        Command::QuotasMet(QuotasMet { item: ItemRef { home, item }, revision })
    };
    assert!(!distribution(&shop).has_moved_quotas);
    shop.accept(shop.protected(EU, 1, 0));
    let outdated = met(&shop);
    shop.accept(shop.protected(EU, 2, 0));
    shop.refusal(outdated);
    assert!(distribution(&shop).has_moved_quotas);
    shop.accept(met(&shop));
    assert!(!distribution(&shop).has_moved_quotas);
}

#[test]
fn state_changes_only_at_the_revision_that_its_entry_names() {
    let mut shop = regional_shop();
    let pause = StateChange::SetMode(SetMode { name: named("shoe"), mode: Mode::Paused });
    for change in [pause, StateChange::Collapse(Collapse { name: named("shoe") })] {
        let before = shop.item("shoe");
        let at = |revision| Command::AtRevision(AtRevision { revision, change: change.clone() });
        let why = shop.refusal(at(before.revision - 1));
        assert_eq!(why, Refusal::RevisionMismatch { revision: before.revision });
        assert_eq!(shop.item("shoe"), before);
        shop.accept(at(before.revision));
    }
    let item = shop.item("shoe");
    assert_eq!((item.mode, item.is_collapsed()), (Mode::Paused, true));
}
