//! Time limits. Starvation excuses a missed one that it explains, and nothing else.

use super::{OPERATIONS, SEEDS_MAX, majority, mutations, pauses, verbs, world};
use crate::check::{self, Property};
use crate::history::{Action, Event, History, Kind, MS, Process, Value};
use crate::rng::Rng;
use crate::verdict::{self, Verdict};

fn event(second: u64, f: Action, value: Value) -> Event {
    let (time, kind, process) = (second * 1_000 * MS, Kind::Info, Process::observer());
    Event { index: 0, time, kind, process, f, value, node: None, commit: None, error: None }
}

fn sample(seconds: std::ops::Range<u64>, cpu_wait_ms: u64, sync_ms: u64) -> Event {
    let span_ms = Some((seconds.end - seconds.start) * 1_000);
    let (cpu_wait_ms, sync_ms) = (Some(cpu_wait_ms), Some(sync_ms));
    event(seconds.end, Action::Machine, Value { span_ms, cpu_wait_ms, sync_ms, ..Value::default() })
}

fn verdict_of(events: Vec<Event>) -> Verdict {
    verdict::decide(&check::judge(&History { events }), &[], None)
}

#[test]
fn slow_recovery_is_excused_only_by_enough_starvation_during_it() {
    for (sample, recovery_ms, expected) in [
        (sample(90..95, 4_000, 1), Some(12_000), Verdict::Insufficient),
        (sample(90..95, 0, 4_000), Some(12_000), Verdict::Insufficient),
        (sample(90..95, 50, 50), Some(12_000), Verdict::Invalid),
        (sample(90..91, 300, 1), Some(12_000), Verdict::Invalid),
        (sample(10..80, 4_000, 1), Some(12_000), Verdict::Invalid),
        (sample(90..95, 4_000, 1), None, Verdict::Invalid),
        (sample(80..99, 4_000, 1), None, Verdict::Insufficient),
        (sample(80..99, 4_000, 1), Some(9_000), Verdict::Valid),
    ] {
        let recovery = Value { shard: Some(0), recovery_ms, ..Value::default() };
        let events = vec![sample.clone(), event(100, Action::Recovered, recovery)];
        assert_eq!(verdict_of(events), expected, "{recovery_ms:?} with {sample:?}");
    }
}

#[test]
fn only_a_copy_of_the_data_may_take_longer_late_in_a_run() {
    for (operation, second, ms, expected) in [
        ("add", 1_500, 55_000, Verdict::Valid),
        ("add", 1_500, 56_000, Verdict::Invalid),
        ("add", 60, 32_000, Verdict::Invalid),
        ("promote", 1_500, 31_000, Verdict::Invalid),
    ] {
        let (operation, recovery_ms) = (Some(operation.to_owned()), Some(ms));
        let value = Value { operation, recovery_ms, ..Value::default() };
        assert_eq!(verdict_of(vec![event(second, Action::Operation, value)]), expected, "{ms}");
    }
}

#[test]
fn pause_of_another_shard_is_excused_only_by_enough_starvation() {
    for (starved, expected) in [(94..100, Verdict::Insufficient), (98..100, Verdict::Invalid)] {
        let mut history = pauses::history();
        verbs::edit(&mut history, "other tenant", |event| event.kind = Kind::Fail);
        history.events.iter_mut().for_each(|event| event.time += 100_000 * MS);
        history.events.push(sample(starved, 1_000, 1));
        assert_eq!(verdict_of(history.events), expected);
    }
}

#[test]
fn gap_in_sales_is_excused_only_by_enough_starvation_during_it() {
    for (starved, expected) in [
        (110..115, Verdict::Insufficient),
        (110..113, Verdict::Invalid),
        (98..107, Verdict::Invalid),
    ] {
        let mut history = majority::history();
        verbs::edit(&mut history, "second", |event| event.kind = Kind::Fail);
        history.events.push(sample(starved, 1_000, 1));
        assert_eq!(verdict_of(history.events), expected);
    }
}

#[test]
fn starvation_excuses_a_watchdog_exit_but_no_panic() {
    let exit = |log: &str| {
        event(100, Action::Ended, Value { note: Some(log.to_owned()), ..Value::default() })
    };
    let starved = || sample(85..99, 0, 13_000);
    assert_eq!(verdict_of(vec![starved(), exit("the disk hangs")]), Verdict::Insufficient);
    assert_eq!(verdict_of(vec![starved(), exit("panicked")]), Verdict::Invalid);
    assert_eq!(verdict_of(vec![exit("the disk hangs")]), Verdict::Invalid);
}

#[test]
fn safety_violation_is_invalid_however_starved() {
    let timed = [
        Property::Recovers,
        Property::HealthyMajoritySells,
        Property::SlowVoterCatchesUp,
        Property::LeadersStay,
        Property::OperationsEnd,
        Property::MembersAgree,
        Property::DrainedLeadsNothing,
    ];
    for property in Property::ALL.into_iter().filter(|property| !timed.contains(property)) {
        let (name, mutation) = mutations::about(property).pop().expect("every property has one");
        let falsified = (0..SEEDS_MAX).find_map(|seed| {
            let (mut history, mut rng) = (world::history(seed, OPERATIONS), Rng::new(seed, name));
            if verbs::is_scripted(property) {
                verbs::append(&mut history, &mut rng);
            }
            mutation(&mut history, &mut rng).map(|()| history)
        });
        let mut history = falsified.expect("some history fits");
        history.events.push(event(999, Action::Recovered, Value::default()));
        history.events.push(sample(0..1_000, 900_000, 90_000));
        let report = check::judge(&history);
        assert!(report.inconclusive() > 0 && report.broken().contains(&property), "{name}");
        assert_eq!(verdict::decide(&report, &[], None), Verdict::Invalid, "{name}");
    }
}
