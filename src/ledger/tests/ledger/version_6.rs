//! The rules of schema version 6, and the switch to them.

use holdfast_ledger::Rule;
use holdfast_ledger::format::payload::Payload;
use holdfast_ledger::format::positional::{Answer, Command, Refusal};
use holdfast_ledger::{Extend, SchemaVersion, UnixMs};

use crate::log::{Log, define, limited, place, restart};
use crate::positional;

fn run_of_placements(schema: u16, bytes_max: usize) -> Vec<u8> {
    let commands = (0..100).map(|number| Command::Place(place("x", &format!("k{number}"), 1)));
    positional::entry(commands, SchemaVersion(schema), UnixMs(5), bytes_max).0.to_vec()
}

#[test]
fn shard_keeps_the_rules_of_version_6_from_its_first_such_entry() {
    let mut log = Log::new(5);
    log.one(define("x", 10, limited(None)));
    restart(&mut log);
    assert!(!log.ledger.follows(Rule::LastChangeIsStored));
    log.schema = SchemaVersion(6);
    log.append([]);
    assert!(log.ledger.follows(Rule::LastChangeIsStored));
    // A new leader that lags on shard 0 writes the older form.
    log.schema = SchemaVersion(5);
    log.hold(place("x", "k", 1));
    restart(&mut log);
    assert!(log.ledger.follows(Rule::LastChangeIsStored));
}

#[test]
fn replica_that_missed_the_switch_has_another_digest() {
    let digests = [5, 6].map(|schema| {
        let mut log = Log::new(schema);
        log.append([]);
        log.ledger.digest()
    });
    assert_ne!(digests[0], digests[1]);
}

#[test]
fn run_of_placements_keeps_its_packed_form_and_its_bound() {
    let (fifth, sixth) = (run_of_placements(5, usize::MAX), run_of_placements(6, usize::MAX));
    assert_eq!(sixth[1..], [&fifth[1..], &[6, 0]].concat());
    assert!((100..200).all(|bytes_max| run_of_placements(6, bytes_max).len() <= bytes_max));
}

#[test]
fn entry_that_names_an_unknown_version_or_is_cut_is_not_read() {
    let is_read = |bytes: &[u8]| Payload(bytes.to_vec().into()).decode().is_ok();
    let whole = run_of_placements(6, 200);
    assert!(is_read(&whole));
    assert!((0..whole.len()).all(|end| !is_read(&whole[..end])));
    for version in [0, 5, SchemaVersion::NEWEST.next().0] {
        assert!(!is_read(&[&whole[..whole.len() - 2], &version.to_le_bytes()].concat()));
    }
}

fn refusal(answer: Answer) -> Refusal {
    let Answer::Refused(refusal) = answer else { panic!("not refused: {answer:?}") };
    refusal
}

#[test]
fn hold_promises_only_the_extensions_that_it_can_get() {
    for (schema, promised) in [(5, 100), (6, 32)] {
        let (mut log, mut definition) = (Log::new(schema), limited(None));
        definition.rules.extends_max = 100;
        log.one(define("x", 10, definition));
        // A run and a lone placement take different paths.
        let mut answers = log.append(["a", "b"].map(|key| Command::Place(place("x", key, 1))));
        answers.push(log.one(Command::Place(place("x", "c", 1))));
        for answer in answers {
            let Answer::Placed(placed) = answer else { panic!("not placed: {answer:?}") };
            assert_eq!(placed.terms.extends_left, promised);
            let mut extend = |n: u32| {
                log.now_ms += 1;
                let (tenant, key) = ("t".to_owned(), format!("e{n}"));
                log.one(Command::Extend(Extend { hold: placed.id, tenant, key, ttl_ms: None }))
            };
            for n in 1..=32 {
                let Answer::Hold { hold, .. } = extend(n) else { panic!("extension {n}") };
                assert_eq!(hold.extends_left, promised - n);
            }
            let is_spent = matches!(refusal(extend(33)), Refusal::ExtendBudgetSpent { .. });
            assert_eq!(is_spent, schema == 6);
        }
    }
}
