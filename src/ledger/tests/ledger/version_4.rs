//! The rules of schema version 4.

use holdfast_ledger::format::positional::{
    Answer, Command, Confirm, Freeze, Place, Refusal, Return,
};
use holdfast_ledger::{
    Change, DeleteAtRevision, EntryBudget, Extend, LogIndex, RegionOrdinal, SchemaVersion, UnixMs,
};

use crate::log::{
    Log, TTL_MS, TWO_DAYS_MS, adjust, confirm, define, limited, name, place, restart, retire,
};
use crate::positional;

/// Applies a command after checking that the gate decides the same.
fn decide(log: &mut Log, command: Command) -> Answer {
    log.append([]);
    let precheck = positional::precheck(&log.ledger, &command);
    let answer = log.one(command);
    match precheck {
        Err(precheck) => assert_eq!(*precheck, answer),
        Ok(_) => assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}"),
    }
    answer
}

fn create(log: &mut Log, item: &str) -> u64 {
    let answer = log.one(define(item, 10, limited(None)));
    let Answer::Item { item, created: true, .. } = answer else { panic!("{answer:?}") };
    item.revision
}

fn is_replay(answer: &Answer) -> bool {
    matches!(answer, Answer::Hold { replayed: true, .. } | Answer::Item { replayed: true, .. })
}

fn lacks_buyer(answer: &Answer) -> bool {
    matches!(answer, Answer::Refused(Refusal::Invalid { field, .. }) if field == "buyer")
}

/// An entry without commands from a build that proposes another budget.
struct ForeignEntry(UnixMs, EntryBudget);

impl holdfast_ledger::Commands for ForeignEntry {
    fn stamp(&self) -> UnixMs {
        self.0
    }

    fn budget(&self) -> Option<EntryBudget> {
        Some(self.1)
    }

    fn count(&self) -> usize {
        0
    }

    fn placing(&self, _: usize) -> Option<holdfast_ledger::PlaceRef<'_>> {
        None
    }

    fn other(&self, _: usize) -> Option<&holdfast_ledger::Command> {
        None
    }
}

#[test]
fn entry_forgets_as_many_receipts_as_its_own_budget_allows() {
    let mut log = Log::new(4);
    log.lapse("x", 100);
    let mut budget = EntryBudget::proposed(0);
    budget.forgotten_records = 7;
    log.ledger.apply_entry(LogIndex(9), &ForeignEntry(UnixMs(TWO_DAYS_MS), budget));
    assert_eq!(log.ledger.figures().holds_ended, 93);
}

#[test]
fn required_buyer_binds_placements_rows_and_reacquire_but_not_retries() {
    for limit in [None, Some(3)] {
        let mut log = Log::new(4);
        let anonymous = |key| Place { buyer: None, ..place("x", key, 1) };
        create(&mut log, "x");
        let earlier = log.hold(anonymous("earlier"));
        let mut definition = holdfast_ledger::Definition::from(limited(limit));
        definition.buyer_required = true;
        log.one(define("x", 10, definition.exactly().expect("version 4 has it")));
        restart(&mut log);
        assert!(lacks_buyer(&decide(&mut log, Command::Place(anonymous("a")))));
        assert!(is_replay(&decide(&mut log, Command::Place(anonymous("earlier")))));
        let row = [place("x", "b", 2), anonymous("c"), place("x", "d", 2)];
        let answers = log.append(row.map(Command::Place));
        assert!(matches!(answers[0], Answer::Placed(_)) && lacks_buyer(&answers[1]));
        assert_eq!(matches!(answers[2], Answer::Placed(_)), limit.is_none());
        log.now_ms += TTL_MS;
        assert!(lacks_buyer(&decide(&mut log, Command::Confirm(confirm(earlier)))));
    }
}

#[test]
fn reacquire_follows_the_current_limit() {
    let reacquire = |before, after| {
        let mut log = Log::new(4);
        log.one(define("x", 10, limited(before)));
        let expired = log.hold(place("x", "a", 3));
        log.now_ms += TTL_MS;
        log.one(define("x", 10, limited(after)));
        log.hold(place("x", "b", 1));
        decide(&mut log, Command::Confirm(confirm(expired)))
    };
    let refused = Answer::Refused(Refusal::BuyerLimit { limit: 1, held: 1, sold: 0 });
    assert_eq!(reacquire(Some(4), Some(1)), refused);
    assert_eq!(reacquire(None, Some(1)), refused);
    assert!(matches!(reacquire(Some(3), Some(4)), Answer::Hold { .. }));
    assert!(matches!(reacquire(Some(3), None), Answer::Hold { .. }));
}

#[test]
fn revisions_of_a_name_never_come_back() {
    let mut log = Log::new(4);
    assert_eq!(create(&mut log, "x"), 1);
    log.append([adjust("x", "a", Change::Raise(1)), retire("x")]);
    restart(&mut log);
    // A leader that has just restarted may still write the previous form.
    log.schema = SchemaVersion(3);
    assert_eq!((create(&mut log, "x"), create(&mut log, "unused")), (3, 1));
}

#[test]
fn revisions_never_come_back_after_more_deletions_than_are_tracked() {
    let mut log = Log::new(4);
    let items: Vec<String> = (0..600).map(|n| format!("item-{n}")).collect();
    let first: Vec<u64> = items.iter().map(|item| create(&mut log, item)).collect();
    log.append(items.iter().map(|item| retire(item)));
    restart(&mut log);
    for (item, first) in items.iter().zip(first) {
        assert!(create(&mut log, item) > first, "{item}");
    }
}

#[test]
fn revisions_of_an_item_deleted_before_the_upgrade_do_not_come_back() {
    let mut log = Log::new(3);
    create(&mut log, "x");
    log.append([adjust("x", "a", Change::Raise(1)), retire("x")]);
    log.append([]);
    log.schema = SchemaVersion(4);
    assert!(create(&mut log, "x") > 2);
}

#[test]
fn conditional_deletion_checks_the_revision_when_it_is_applied() {
    let mut log = Log::new(4);
    let delete = |revision| {
        let delete = DeleteAtRevision { name: name("x"), revision };
        holdfast_ledger::Command::DeleteAtRevision(delete).exactly().expect("version 4 has it")
    };
    create(&mut log, "x");
    let answers = log.append([adjust("x", "a", Change::Raise(1)), delete(1)]);
    assert_eq!(answers[1], Answer::Refused(Refusal::RevisionMismatch { revision: 2 }));
    log.hold(place("x", "a", 1));
    assert_eq!(decide(&mut log, delete(2)), Answer::Refused(Refusal::OpenHolds { held: 1 }));
    log.now_ms += TTL_MS;
    assert!(matches!(decide(&mut log, delete(2)), Answer::Retired { .. }));
}

#[test]
fn default_that_is_spelled_out_is_the_same_request() {
    for explicit_first in [false, true] {
        let mut log = Log::new(4);
        create(&mut log, "x");
        let hold = log.hold(place("x", "a", 4));
        let mut check = |default: u64, command: &dyn Fn(Option<u64>) -> Command| {
            decide(&mut log, command(explicit_first.then_some(default)));
            let retry = decide(&mut log, command((!explicit_first).then_some(default)));
            assert!(is_replay(&retry), "{retry:?}");
            let other = decide(&mut log, command(Some(default + 1)));
            assert!(matches!(other, Answer::Refused(Refusal::KeyReused { .. })), "{other:?}");
        };
        let tenant = || "t".to_owned();
        let give_back = |key: &str, quantity| {
            Command::Return(Return { hold, tenant: tenant(), key: key.to_owned(), quantity })
        };
        check(TTL_MS, &|ttl_ms| Command::Place(Place { ttl_ms, ..place("x", "b", 1) }));
        check(TTL_MS, &|ttl_ms| {
            Command::Extend(Extend { hold, tenant: tenant(), key: "e".to_owned(), ttl_ms })
        });
        check(4, &|quantity| Command::Confirm(Confirm { quantity, ..confirm(hold) }));
        check(1, &|quantity| give_back("part", quantity.or(Some(1))));
        check(3, &|quantity| give_back("rest", quantity));
        check(0, &|region| {
            let region = region.map(|ordinal| RegionOrdinal(ordinal as u16));
            let named = region.map(|region| Change::RaiseIn { units: 1, region });
            adjust("x", "more", named.unwrap_or(Change::Raise(1)))
        });
    }
}

#[test]
fn all_units_of_8000_holds_that_lapse_at_once_are_granted() {
    let mut log = Log::new(4);
    log.lapse("x", 8_000);
    assert!(matches!(decide(&mut log, Command::Place(place("x", "a", 8_000))), Answer::Placed(_)));
}

#[test]
fn refusal_beyond_the_sweep_budget_reports_the_true_stock() {
    let mut log = Log::new(4);
    let units = u64::from(EntryBudget::proposed(1).swept_holds) + 2_000;
    log.lapse("x", units);
    let refused = Answer::Refused(Refusal::InsufficientStock { available: units });
    assert_eq!(decide(&mut log, Command::Place(place("x", "a", units))), refused);
}

#[test]
fn sale_keeps_both_references_through_retention_and_restart() {
    let longest = "é".repeat(64);
    for reference in [None, Some(""), Some("007 "), Some(longest.as_str())] {
        let mut log = Log::new(4);
        create(&mut log, "x");
        let id = log.hold(Place { reference: reference.map(str::to_owned), ..place("x", "a", 1) });
        log.one(Command::Confirm(Confirm { reference: Some(longest.clone()), ..confirm(id) }));
        log.now_ms += TWO_DAYS_MS;
        log.append([]);
        restart(&mut log);
        let again = log.one(Command::Confirm(confirm(id)));
        let Answer::Hold { hold, .. } = again else { panic!("{again:?}") };
        let hold = holdfast_ledger::HoldView::from(*hold);
        assert_eq!((hold.reference.as_deref(), hold.note.as_deref()), (reference, Some(&*longest)));
    }
}

#[test]
fn adjustment_kept_as_history_frees_its_key() {
    let mut log = Log::new(4);
    create(&mut log, "x");
    log.one(adjust("x", "a", Change::Set { total: 7, if_revision: 1 }));
    log.one(adjust("x", "b", Change::Raise(1)));
    log.now_ms += TWO_DAYS_MS;
    log.one(adjust("x", "c", Change::Raise(1)));
    restart(&mut log);
    let again = log.one(adjust("x", "b", Change::Raise(1)));
    assert!(matches!(again, Answer::Item { item, .. } if item.total == 10));
}
