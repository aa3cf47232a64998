//! A draw's rules, value, mark and page.

use super::*;
use crate::shop::draw::{DrawRules, ItemUse, NUMBER_RANGE};

fn with_draw(source: &str, opens_at: Option<u64>) -> Command {
    let Command::Define(mut define) = define(100) else { panic!("a definition") };
    let draw = Some(DrawRules { source: source.into() });
    define.definition.opens_at = opens_at.map(UnixMs);
    define.definition.settings.draw = draw;
    Command::Define(define)
}

fn draw(shard: &mut Shard, value: &str) -> Answer {
    shard.one(1, DrawValue { name: name(), value: value.into() }.into())
}

fn drawn() -> Shard {
    let mut shard = Shard::new(settings());
    shard.one(1, with_draw("beacon", Some(9)));
    draw(&mut shard, "5f0c");
    shard
}

/// Returns the mark, one buyer's number, and the commitment.
fn seen(ledger: &Ledger) -> (u64, Option<u64>, String) {
    let draw = ledger.draw_named(name().borrowed()).expect("a draw");
    (draw.mark().level, draw.number("ann"), draw.key().commitment())
}

fn set_mark(from: u64, to: u64) -> Command {
    let item = ItemRef { home: ShardId(0), item: ItemNumber(1) };
    SetMark { item, from, to, taken: 0 }.into()
}

fn invalid_field(answer: Answer) -> String {
    let Answer::Refused(Refusal::Invalid { field, .. } | Refusal::Infeasible { field, .. }) =
        answer
    else {
        panic!("{answer:?}")
    };
    field
}

#[test]
fn draw_is_added_before_the_sale_and_never_changes() {
    let mut shard = Shard::new(settings());
    assert_eq!(with_draw("beacon", Some(9)).since(), SchemaVersion(5));
    for opens_at in [None, Some(5)] {
        assert_eq!(invalid_field(shard.one(5, with_draw("beacon", opens_at))), "sale.opens_at");
    }
    for source in ["", " a", "a\u{1b}[2J", &"x".repeat(257)] {
        assert_eq!(invalid_field(shard.one(5, with_draw(source, Some(9)))), "draw.source");
    }
    shard.apply(5, vec![define(100), of_other(define(100)), of_other(place("ann", "k", 1))]);
    assert_eq!(invalid_field(shard.one(5, of_other(with_draw("beacon", Some(9))))), "draw");
    assert!(matches!(shard.one(5, with_draw(&"é".repeat(128), Some(9))), Answer::Item { .. }));
    for change in [define(100), with_draw("another", Some(9))] {
        assert_eq!(invalid_field(shard.one(5, change)), "draw");
    }
}

#[test]
fn forgotten_hold_counts_as_use_and_forgotten_void_does_not() {
    const DAY_MS: u64 = 86_400_000;
    let mut shard = Shard::new(settings());
    let item = ItemRef { home: ShardId(0), item: ItemNumber(1) };
    let scope = KeyScope { name: name(), region: None, buyer: None, key: "v".into() };
    for (at, command, expected) in [
        (1, define(100), ItemUse::Unused),
        (1, Command::Void(Void { scope }), ItemUse::VoidedKeys),
        (DAY_MS, Command::Advance, ItemUse::Unused),
        (DAY_MS, place("ann", "k", 1), ItemUse::Holds),
        (2 * DAY_MS, Command::Advance, ItemUse::Holds),
    ] {
        shard.one(at, command);
        assert_eq!(shard.ledger.use_of(item), expected, "at {at}");
    }
    assert_eq!(shard.ledger.remembered_holds("t"), 0);
}

#[test]
fn value_is_drawn_once() {
    let mut shard = drawn();
    let before = seen(&shard.ledger);
    assert_eq!(before.0, NUMBER_RANGE / 100_000);
    assert_eq!(draw(&mut shard, "5f0c"), Answer::Draw(DrawReply::Drawn));
    assert_eq!(draw(&mut shard, "5F0C"), Answer::Draw(DrawReply::OtherValue));
    for value in ["", "a\0b", "5f0c\n", "é", &"0".repeat(257)] {
        assert_eq!(invalid_field(draw(&mut shard, value)), "value");
    }
    assert_eq!(seen(&shard.ledger), before);
}

#[test]
fn late_raise_of_a_deposed_leader_does_not_lower_the_mark() {
    let mut shard = drawn();
    let first = seen(&shard.ledger).0;
    let second = 2 * first;
    for (from, to) in [(first, second), (first, first + 1), (second, first), (second, 5 * first)] {
        shard.one(10, set_mark(from, to));
        assert_eq!(seen(&shard.ledger).0, second);
    }
}

#[test]
fn checkpoint_has_the_draws_as_they_were_when_it_began() {
    for change in
        [set_mark(NUMBER_RANGE / 100_000, 1 << 36), Command::Retire(Retire { name: name() })]
    {
        let mut shard = drawn();
        let other = DrawValue { name: ItemName { item: "y".into(), ..name() }, value: "1".into() };
        shard.apply(1, vec![of_other(with_draw("dice", Some(9))), other.into()]);
        let before = (shard.ledger.digest(), seen(&shard.ledger));
        shard.ledger.begin_cut(Turn::A, true);
        shard.one(10, change);
        let mut database = taken(&mut shard.ledger, 1);
        shard.ledger.end_cut(true);
        let ledger = loaded(&database, settings()).expect("it loads");
        assert!(ledger.has_draws());
        assert_eq!((ledger.digest(), seen(&ledger)), before);
        shard.ledger.begin_cut(Turn::A, false);
        write(&mut database, shard.ledger.take_cut(1_000));
        assert_eq!(
            loaded(&database, settings()).expect("it loads").digest(),
            shard.ledger.digest()
        );
    }
}

#[test]
fn item_created_again_has_another_commitment_and_no_value() {
    let mut shard = drawn();
    let (mark, _, commitment) = seen(&shard.ledger);
    shard.one(1, Command::Retire(Retire { name: name() }));
    assert!(!shard.ledger.has_draws());
    shard.apply(1, vec![with_draw("beacon", Some(9)), set_mark(mark, mark + 1)]);
    let again = seen(&shard.ledger);
    assert!(matches!(again, (0, None, _)) && again.2 != commitment, "{again:?}");
}

#[test]
fn cancelled_item_admits_nobody_from_its_draw() {
    let mut shard = drawn();
    shard.one(9, set_mark(0, NUMBER_RANGE));
    let admitted = shard.hold(9, place("ann", "k", 1));
    shard.one(9, cancel_item(name()));
    assert_eq!(shard.one(9, place("bob", "k", 1)), Answer::Refused(Refusal::ItemClosed));
    let answer = shard.one(9, confirm(admitted.id, "pay", None, false));
    assert!(matches!(answer, Answer::Refused(Refusal::HoldReleased { .. })), "{answer:?}");
}
