//! Deliveries to regions: several in one command, and one that is repeated after a restore.

use super::cart_shop::START;
use super::spread_shop::*;
use super::*;

/// Has shoes in `default`, `eu` and `us`, with quotas of 12, 6 and 6, and floors of 2.
fn regional_shop() -> SpreadShop {
    SpreadShop { has_follower: true, ..SpreadShop::new(HomeRule::Tenant, None, START) }
}

fn open(region: &str, delta: i64) -> ItemDelta {
    let region = Some(region.to_owned());
    ItemDelta { item: named("shoe").item, delta, region, ..ItemDelta::default() }
}

fn protected(region: &str, delta: i64, taken_elsewhere: u64) -> ItemDelta {
    ItemDelta { protect: Some(Protection { taken_elsewhere }), ..open(region, delta) }
}

fn note(changes: &[ItemDelta]) -> Command {
    let changes = changes.to_vec();
    let reason = "van".into();
    Command::AdjustMany(AdjustMany { tenant: "t".into(), key: "van".into(), reason, changes })
}

fn plans_of(shop: &SpreadShop) -> Vec<(u64, u64)> {
    shop.item("shoe").regions.values().map(|plan| (plan.quota, plan.floor)).collect()
}

#[test]
fn note_delivers_one_item_to_several_regions_once() {
    let mut shop = regional_shop();
    let first = note(&[protected("eu", 10, 0), open("default", 1), protected("us", 3, 4)]);
    assert_eq!(first.since(), SchemaVersion(11));
    let retry = note(&[protected("us", 3, 5), protected("eu", 10, 0), open("default", 1)]);
    for command in [first, retry] {
        shop.accept(command);
        assert_eq!(plans_of(&shop), [(13, 2), (16, 12), (9, 7)]);
        assert_eq!(shop.item("shoe").total, TOTAL + 14);
    }
    let listed = shop.at(shop.home()).adjustments((&named("shoe"), None), u64::MAX, 9);
    let listed = listed.expect("the item").into_iter().map(|it| (it.region, it.delta));
    let expected = [("us", 3), ("default", 1), ("eu", 10)];
    let expected = expected.map(|(region, delta)| (Some(region.to_owned()), Some(delta)));
    assert_eq!(Vec::from_iter(listed), expected);

    for eu in [open("eu", 10), protected("default", 10, 0)] {
        let other = note(&[eu, open("default", 1), protected("us", 3, 4)]);
        assert_eq!(shop.refusal(other), Refusal::KeyReused { field: "changes".into() });
    }
}

#[test]
fn changes_of_one_item_are_refused_together() {
    let mut shop = regional_shop();
    let largest = (QUANTITY_MAX - TOTAL).cast_signed();
    for changes in [
        [open("eu", 1), open("eu", 2)],
        [open("eu", 1), open("asia", 1)],
        [open("eu", 1), open("us", -1)],
        // Each of these would fit alone.
        [open("eu", largest), open("us", 1)],
        [protected("default", 1, 12), protected("us", 1, 11)],
    ] {
        let why = shop.refusal(note(&changes));
        assert!(matches!(why, Refusal::Line { line: 1, .. }), "{changes:?}: {why:?}");
        assert_eq!(plans_of(&shop), [(12, 2), (6, 2), (6, 2)]);
    }
    shop.accept(note(&[protected("default", 1, 12), protected("us", 1, 10)]));
    assert_eq!(plans_of(&shop), [(13, 13), (2, 2), (11, 11)]);
}

#[test]
fn repeated_delivery_covers_the_sales_of_the_backup_but_not_the_lost_ones() {
    for (version, is_reopened, floor) in [
        (SchemaVersion(11), false, 13),
        (SchemaVersion(11), true, 15),
        (SchemaVersion(10), false, 15),
    ] {
        let mut shop = regional_shop();
        shop.sell(&Place { quantity: 3, ..shop.one("shoe", "eu", "ann", "known") });
        let mut ledger = Ledger::founded(shop.home(), kit::settings(2), HomeRule::Tenant);
        for (_, now, command) in shop.log.iter().filter(|(shard, ..)| *shard == shop.home()) {
            kit::apply_in(version, &mut ledger, *now, vec![command.clone()]);
        }
        let later = shop.now + 1;
        let accept = |ledger: &mut Ledger, command| {
            let answer = kit::apply_in(version, ledger, later, vec![command]).remove(0);
            assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
            answer
        };
        let set_mode = |mode| Command::SetMode(SetMode { name: named("shoe"), mode });
        ledger.set_lost_ids_aside(UnixMs(shop.now));
        accept(&mut ledger, set_mode(Mode::Paused));
        ledger.note_recovery_pause(&|_| true);
        let mut lost = Place { quantity: 2, ..shop.one("shoe", "eu", "bob", "lost") };
        lost.options.paid = true;
        accept(&mut ledger, Command::Place(lost));
        if is_reopened {
            accept(&mut ledger, set_mode(Mode::Open));
            accept(&mut ledger, set_mode(Mode::Paused));
        }
        let Answer::Item { item, .. } = accept(&mut ledger, shop.protected(1, 10, 0)) else {
            panic!("an item")
        };
        assert_eq!(item.regions["eu"].floor, floor, "{version:?}, reopened: {is_reopened}");
    }
}
