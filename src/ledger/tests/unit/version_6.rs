//! The rules that schema version 6 changes for draws, carts and events.

use super::cart_shop::{PARKING, SHIRT, START, TICKET, TestShop, extend, item, order};
use super::kit::switch_rules;
use super::*;
use crate::shop::draw::DrawRules;

const HOUR_MS: u64 = 3_600_000;
const VERSIONS: [SchemaVersion; 2] = [SchemaVersion(5), SchemaVersion(6)];

fn void(key: &str) -> Command {
    let (buyer, key) = (Some("ann".into()), key.into());
    Command::Void(Void { scope: KeyScope { name: name(), region: None, buyer, key } })
}

/// Returns whether each version adds a draw after these commands, each at its hour.
fn gets_draw(history: &[(u64, Command)]) -> [bool; 2] {
    VERSIONS.map(|version| {
        let mut shard = Shard::new(settings());
        switch_rules(&mut shard.ledger, version);
        shard.one(0, define(100));
        for (hour, command) in history {
            shard.one(hour * HOUR_MS, command.clone());
        }
        let Command::Define(mut define) = define(100) else { unreachable!() };
        define.definition.opens_at = Some(UnixMs(99 * HOUR_MS));
        define.definition.settings.draw = Some(DrawRules { source: "dice".into() });
        matches!(shard.one(0, Command::Define(define)), Answer::Item { .. })
    })
}

#[test]
fn only_a_hold_keeps_a_draw_away_and_it_does_so_for_good() {
    let (hold, later) = (place("ann", "k", 1), (9, Command::Advance));
    assert_eq!(gets_draw(&[(0, void("v"))]), [false, true]);
    assert_eq!(gets_draw(&[(0, void("v")), later.clone()]), [true, true]);
    assert_eq!(gets_draw(&[(0, hold.clone())]), [false, false]);
    assert_eq!(gets_draw(&[(0, hold.clone()), later]), [true, false]);
    // The hold is forgotten while a newer key of its slot is still void.
    assert_eq!(gets_draw(&[(0, hold), (1, void("v")), (3, Command::Advance)]), [false, false]);
}

#[test]
fn entry_refuses_to_extend_a_cart_while_a_line_on_its_shard_is_paused() {
    for version in VERSIONS {
        let mut shop = TestShop::new(9, &definition());
        shop.0.iter_mut().for_each(|ledger| switch_rules(ledger, version));
        shop.attempt(&order("ann", &[TICKET, PARKING, SHIRT]), &[]);
        let cart = shop.holds()[0].id;
        let mut extends_after = |number, mode, ttl_ms| {
            shop.send(Command::SetMode(SetMode { name: item(number), mode }));
            match shop.send(extend(cart, ttl_ms)) {
                Answer::Hold { hold, .. } => hold.expires_at == UnixMs(START + ttl_ms),
                Answer::Refused(Refusal::ItemPaused { reason: PauseReason::Operator }) => false,
                other => panic!("{other:?}"),
            }
        };
        assert!(extends_after(PARKING, Mode::Paused, 600), "another shard's item is not known");
        assert!(extends_after(SHIRT, Mode::Paused, 600), "a retry comes before the pause");
        assert_eq!(extends_after(SHIRT, Mode::Paused, 700), version == SchemaVersion(5));
        assert!(extends_after(SHIRT, Mode::Closed, 700));
    }
}

#[test]
fn last_change_follows_items_only_and_is_stored() {
    let mut shard = Shard::new(settings());
    shard.apply(1, vec![define(1), Command::Advance]);
    shard.one(1, Command::Advance);
    assert_eq!(shard.ledger.last_change(), None);
    switch_rules(&mut shard.ledger, SchemaVersion(6));
    let members = SetRoster { if_revision: 0, before: None, roster: Roster::default() };
    let upgrade = Command::SetSchema(Box::new(SetSchema { to: SchemaVersion(2), members }));
    for (now, command, last) in [
        (1, Command::Advance, 2),
        (1, place("ann", "k", 1), 4),
        (1, place("bob", "sold out", 1), 4),
        (1, upgrade, 4),
        (999, Command::Advance, 7),
    ] {
        shard.one(now, command);
        let pages = whole(&mut shard.ledger).into_iter();
        let loaded = Ledger::load(ShardId(0), settings(), pages).expect("its own pages");
        assert_eq!([&shard.ledger, &loaded].map(Ledger::last_change), [Some(LogIndex(last)); 2]);
    }
}
