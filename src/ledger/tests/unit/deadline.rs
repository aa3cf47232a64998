//! Expiry and sweeping.

use super::*;

#[test]
fn a_hold_reads_expired_exactly_when_its_units_read_available() {
    let mut shard = Shard::new(Settings { sweep_max: 0, ..settings() });
    shard.one(1_000, define(1));
    let hold = shard.hold(1_000, place("a", "k1", 1));
    for now in 1_001..1_600 {
        shard.apply(now, vec![]);
        let view = match shard.ledger.run_query(&Query::Hold { id: hold.id, tenant: "t".into() }) {
            Found::Hold(view) => view,
            other => panic!("{other:?}"),
        };
        let expired = now >= 1_500;
        assert_eq!(view.state == HoldState::Expired, expired, "at {now}");
        assert_eq!(shard.stock().0, u64::from(expired), "at {now}");
    }
    assert_eq!(shard.ledger.next_due(), Some(UnixMs(1_500)), "not swept");
    // A placement sweeps what it needs.
    assert_eq!(shard.hold(1_600, place("b", "k2", 1)).state, HoldState::Held);
    assert_eq!(shard.stock(), (0, 1, 0));
}

#[test]
fn an_entry_sweeps_no_more_than_its_bound() {
    let mut shard = Shard::new(Settings { sweep_max: 10, ..settings() });
    shard.one(1_000, define(1_000));
    for n in 0..100 {
        shard.hold(1_000, place(&format!("b{n}"), "k", 1));
    }
    assert_eq!(shard.one(5_000, Command::Advance), Answer::Advanced { swept: 10 });
    assert_eq!(shard.stock(), (1_000, 0, 0), "due units are available, swept or not");
    for _ in 0..9 {
        assert_eq!(shard.one(5_000, Command::Advance), Answer::Advanced { swept: 10 });
    }
    assert_eq!(shard.one(5_000, Command::Advance), Answer::Advanced { swept: 0 });
    assert_eq!(shard.ledger.next_due(), None);
}

/// An item without a limit whose `holds` holds of `units` units are all due, and none is swept.
fn all_due(holds: u64, units: u64) -> Shard {
    let mut shard = Shard::new(Settings { sweep_max: 0, ..settings() });
    let definition = Definition { limit_per_buyer: None, ..definition() };
    let (regions, if_revision, total) = (BTreeMap::new(), None, Some(holds * units));
    let define =
        Define { name: name(), total, regions, definition, if_revision, ..Define::default() };
    let mut commands = vec![Command::Define(define)];
    commands.extend((0..holds).map(|n| place(&format!("b{n}"), "k", units)));
    shard.apply(1_000, commands);
    assert_eq!(shard.stock(), (0, holds * units, 0));
    shard.apply(5_000, vec![]);
    assert_eq!(shard.stock(), (holds * units, 0, 0));
    shard
}

#[test]
fn the_commands_of_one_entry_sweep_a_bounded_number_of_due_holds() {
    let bound = u64::from(holds::bucket::expiry::SWEPT_FOR_COMMANDS_MAX);
    let mut shard = all_due(bound * 2 + 1, 1);
    let (little, held) = (
        |available| Refusal::InsufficientStock { available },
        |answer: &Answer| matches!(answer, Answer::Hold { replayed: false, .. }),
    );
    // The request exceeds one entry's sweep budget, and the gate agrees.
    let precheck = shard.ledger.precheck(&place("x", "1", bound + 1));
    assert_eq!(precheck, Precheck::Answer(Answer::Refused(little(bound))));
    assert_eq!(shard.one(5_000, place("x", "1", bound + 1)), Answer::Refused(little(bound)));
    // The first request uses up the budget. The second is refused, but not as sold out.
    let answers = shard.apply(5_000, vec![place("x", "2", bound), place("x", "3", 1)]);
    assert!(held(&answers[0]), "{answers:?}");
    assert_eq!(answers[1], Answer::Refused(little(0)));
    let answers = shard.apply(5_000, vec![place("x", "3", bound), place("x", "4", 1)]);
    assert!(held(&answers[0]) && answers[1] == Answer::Refused(little(0)), "{answers:?}");
    assert!(held(&shard.one(5_000, place("x", "4", 1))));
    let sold_out = Answer::Refused(Refusal::SoldOut { may_return: true });
    assert_eq!(shard.one(5_000, place("x", "5", 1)), sold_out);
    assert!(shard.audit().buckets[0].holds);
}

#[test]
fn few_due_holds_of_many_units_are_within_reach() {
    let bound = u64::from(holds::bucket::expiry::SWEPT_FOR_COMMANDS_MAX);
    let mut shard = all_due(bound, 3);
    let command = place("x", "1", bound * 3);
    assert!(matches!(shard.ledger.precheck(&command), Precheck::Admit(_)));
    assert_eq!(shard.hold(5_000, command).quantity, bound * 3);
    let mut shard = all_due(bound + 1, 3);
    let command = place("x", "1", bound * 3 + 1);
    let little = Answer::Refused(Refusal::InsufficientStock { available: bound * 3 });
    assert_eq!(shard.ledger.precheck(&command), Precheck::Answer(little.clone()));
    assert_eq!(shard.one(5_000, command), little);
}

/// With mixed quantities and deadlines, the predicted reachable units equal the swept units.
#[test]
fn what_is_within_reach_is_what_the_sweeping_gives_to_the_unit() {
    let mut shard = Shard::new(Settings { sweep_max: 0, ..settings() });
    let definition = Definition { limit_per_buyer: None, ..definition() };
    let (regions, if_revision) = (BTreeMap::new(), None);
    let total = (0..5_000).map(|n| 1 + n % 7).sum();
    let define = Define {
        name: name(),
        total: Some(total),
        regions,
        definition,
        if_revision,
        ..Define::default()
    };
    let mut commands = vec![Command::Define(define)];
    commands.extend((0..5_000).map(|n| {
        let Command::Place(place) = place(&format!("b{n}"), "k", 1 + n % 7) else { unreachable!() };
        Command::Place(Place { ttl_ms: Some(500 + n * 37 % 400), ..place })
    }));
    shard.apply(1_000, commands);
    shard.apply(5_000, vec![]);
    let Answer::Refused(Refusal::InsufficientStock { available }) =
        shard.one(5_000, place("x", "1", total))
    else {
        panic!("all of it is out of reach of one entry");
    };
    assert!(
        available > u64::from(holds::bucket::expiry::SWEPT_FOR_COMMANDS_MAX) && available < total
    );
    let before = shard.ledger.figures().expired;
    assert_eq!(shard.hold(5_000, place("x", "2", available)).quantity, available);
    let swept = shard.ledger.figures().expired - before;
    assert_eq!(swept, u64::from(holds::bucket::expiry::SWEPT_FOR_COMMANDS_MAX));
    let audit = shard.audit();
    assert!(audit.buckets[0].holds && audit.buckets[0].available == 0, "{audit:?}");
}

#[test]
fn due_holds_do_not_fill_a_buyers_limit() {
    let mut shard = Shard::new(Settings { sweep_max: 0, ..settings() });
    shard.one(1_000, define(100));
    shard.hold(1_000, place("a", "k1", 4));
    let refused = Answer::Refused(Refusal::BuyerLimit { limit: 4, held: 4, sold: 0 });
    assert_eq!(shard.one(1_001, place("a", "k2", 1)), refused);
    shard.hold(1_500, place("a", "k2", 4));
    assert_eq!(shard.stock(), (96, 4, 0));
    assert!(shard.audit().buckets[0].holds);
}

#[test]
fn the_ledger_knows_when_a_sale_opens_or_closes_next() {
    let mut shard = Shard::new(settings());
    let with = |opens: Option<u64>, closes: Option<u64>| {
        let (opens_at, closes_at) = (opens.map(UnixMs), closes.map(UnixMs));
        let definition = Definition { opens_at, closes_at, ..definition() };
        let (regions, if_revision, total) = (BTreeMap::new(), None, Some(5));
        Command::Define(Define {
            name: name(),
            total,
            regions,
            definition,
            if_revision,
            ..Define::default()
        })
    };
    shard.one(1_000, with(Some(2_000), Some(3_000)));
    assert_eq!(shard.ledger.next_turn(), Some(UnixMs(2_000)));
    shard.one(1_999, Command::Advance);
    assert_eq!(shard.ledger.next_turn(), Some(UnixMs(2_000)));
    shard.one(2_000, Command::Advance);
    assert_eq!(shard.ledger.next_turn(), Some(UnixMs(3_000)), "it is open");
    shard.one(2_001, with(Some(2_000), Some(4_000)));
    assert_eq!(shard.ledger.next_turn(), Some(UnixMs(4_000)), "it closes later now");
    shard.one(5_000, Command::Advance);
    assert_eq!(shard.ledger.next_turn(), None);
    shard.one(5_001, with(Some(9_000), None));
    shard.one(5_002, Command::Retire(Retire { name: name() }));
    assert_eq!(shard.ledger.next_turn(), None, "nobody can buy it any more");
}
