//! The calendar opens and closes sales. It ends no hold, and nothing final follows it alone.

use super::*;
use crate::shop::draw::DrawRules;

const HOUR_MS: u64 = 3_600_000;
const STEP_MS: i64 = 8 * 3_600_000;
const NOW: u64 = 100 * HOUR_MS;

/// Returns a shard whose item is on sale between two hours after [`NOW`].
fn with_window(from_hour: u64, to_hour: u64, draw: Option<DrawRules>) -> Shard {
    let Command::Define(mut define) = define(100) else { panic!("a definition") };
    define.definition.opens_at = Some(UnixMs(NOW + from_hour * HOUR_MS));
    define.definition.closes_at = Some(UnixMs(NOW + to_hour * HOUR_MS));
    define.definition.settings.draw = draw;
    let mut shard = Shard::new(settings());
    assert!(matches!(shard.one(NOW, Command::Define(define)), Answer::Item { .. }));
    shard
}

fn sells(shard: &mut Shard, now: u64, key: &str) -> bool {
    match shard.one(now, place(key, key, 1)) {
        Answer::Hold { .. } => true,
        Answer::Refused(Refusal::SaleNotOpen { .. }) => false,
        other => panic!("{other:?}"),
    }
}

#[test]
fn sale_window_follows_the_calendar_in_both_directions() {
    let mut shard = with_window(1, 2, None);
    for (number, (minutes, is_open, next_turn)) in
        [(0, false, Some(60)), (90, true, Some(30)), (480, false, None), (-60, false, Some(120))]
            .into_iter()
            .enumerate()
    {
        kit::move_calendar(&mut shard.ledger, NOW, minutes * 60_000);
        let next_turn = next_turn.map(|minutes: u64| UnixMs(NOW + minutes * 60_000));
        assert_eq!(shard.ledger.next_turn(), next_turn, "at {minutes}");
        shard.ledger = reloaded(&mut shard.ledger);
        assert_eq!(shard.ledger.next_turn(), next_turn, "loaded at {minutes}");
        assert_eq!(sells(&mut shard, NOW, &number.to_string()), is_open, "at {minutes}");
    }
}

#[test]
fn step_of_the_calendar_ends_no_hold() {
    let mut shard = with_window(0, 100, None);
    assert!(sells(&mut shard, NOW, "ann"));
    kit::move_calendar(&mut shard.ledger, NOW, STEP_MS);
    shard.one(NOW + 499, Command::Advance);
    assert_eq!(shard.stock(), (99, 1, 0));
    kit::move_calendar(&mut shard.ledger, NOW + 500, -STEP_MS);
    assert_eq!(shard.stock(), (100, 0, 0), "nor does a step back prolong one");
}

#[test]
fn draw_opens_and_ends_only_when_both_times_say_so() {
    let mut shard = with_window(1, 2, Some(DrawRules { source: "dice".into() }));
    let is_over = |it: &Shard| it.ledger.draw_named(name().borrowed()).expect("a draw").is_over();
    kit::move_calendar(&mut shard.ledger, NOW, 90 * 60_000);
    assert!(!sells(&mut shard, NOW, "ann"));
    kit::move_calendar(&mut shard.ledger, NOW, STEP_MS);
    assert!(!is_over(&shard), "only the calendar is past the end");
    kit::move_calendar(&mut shard.ledger, NOW + 8 * HOUR_MS, -STEP_MS);
    assert!(!is_over(&shard), "only ledger time is past the end");
    shard.one(NOW + 10 * HOUR_MS, Command::Advance);
    assert!(is_over(&shard));
}

#[test]
fn sale_is_forgotten_only_when_both_times_are_past_its_retention() {
    let mut shard = with_window(0, 100, None);
    let hold = shard.hold(NOW, place("ann", "k", 1));
    shard.hold(NOW, confirm(hold.id, "c", None, false));
    let year_ms = 365 * 24 * HOUR_MS;
    let year = i64::try_from(year_ms).expect("a small number");
    let mut remembered_at = |now, offset_ms| {
        kit::move_calendar(&mut shard.ledger, now, offset_ms);
        shard.one(now, Command::Advance);
        shard.ledger.remembered_holds("t")
    };
    assert_eq!(remembered_at(NOW, year), 1);
    assert_eq!(remembered_at(NOW + year_ms, -year), 1);
    assert_eq!(remembered_at(NOW + 2 * year_ms, -year), 0);
}
