//! Tests the answers that callers take from memory, and the claims that park a placement.

use holdfast_ledger::SchemaVersion;

use super::*;
use crate::raft::fixtures::{apply, entry, propose_in};
use crate::shard::fast_path::CountedKeys;
use crate::shard::fence::FenceCause;

const PAUSED: Outcome = Outcome::Paused(PauseReason::QuorumLost);

#[test]
fn memory_replays_and_refuses_only_behind_an_open_fence_and_never_grants() {
    run(async {
        for buy in PURCHASES {
            let mut harness = Harness::with_book(1).await;
            assert_eq!(harness.outcome_from_memory(buy(by_ann("k", 1))), None);
            let (hold, _) = held(harness.execute(buy(by_ann("k", 1))).await);
            let repeat = harness.outcome_from_memory(buy(by_ann("k", 1)));
            assert_eq!(repeat.map(held), Some((hold, true)));
            let late = harness.outcome_from_memory(buy(by_ann("late", 1)));
            assert!(late.as_ref().is_some_and(is_refused), "{late:?}");
            harness.handle.bar(FenceCause::Digest, Some(PauseReason::QuorumLost));
            // The other cause does not lift this one.
            harness.handle.bar(FenceCause::Node, None);
            for key in ["k", "late"] {
                assert_eq!(harness.outcome_from_memory(buy(by_ann(key, 1))), None, "{key}");
            }
        }
    });
}

/// The entry in flight may still grant the key, so a refusal could hide a hold.
#[test]
fn memory_refuses_no_key_that_is_in_flight() {
    run(async {
        for buy in PURCHASES {
            let mut harness = Harness::with_book(1).await;
            let _first = harness.take(buy(by_ann("k", 1))).await;
            assert_eq!(harness.outcome_from_memory(buy(by_ann("k", 2))), None);
            assert!(harness.outcome_from_memory(buy(by_ann("other", 2))).is_some());
        }
    });
}

#[test]
fn memory_refuses_nothing_after_a_deadline_that_no_entry_has_applied() {
    run(async {
        for buy in PURCHASES {
            let mut harness = Harness::with_book(1).await;
            let brief = PlaceCommand { ttl_ms: Some(1), ..place_of("brief", 1) };
            held(harness.execute(Command::Place(brief)).await);
            until("the deadline", || harness.handle.replica.read().is_behind()).await;
            assert_eq!(harness.outcome_from_memory(buy(by_ann("next", 1))), None);
        }
    });
}

#[test]
fn memory_refuses_nothing_between_an_upgrade_and_its_first_entry() {
    run(async {
        for buy in PURCHASES {
            let harness = Harness::on(Alone::start_unupgraded().await, limits());
            let before = SchemaVersion(SchemaVersion::NEWEST.0 - 1);
            let shop = [define(item(1), 1), open_book("t")];
            propose_in(before, &harness.alone.group, 1, &shop).await;
            assert!(harness.outcome_from_memory(buy(by_ann("k", 2))).is_some());
            harness.handle.write_as(SchemaVersion::NEWEST);
            assert_eq!(harness.outcome_from_memory(buy(by_ann("k", 2))), None);
        }
    });
}

/// On an idle shard, memory would show the same time to pay for ever.
#[test]
fn memory_replays_no_order_that_awaits_its_payment_from_an_old_ledger_time() {
    run(async {
        let mut harness = Harness::with_book(2).await;
        let plain = order_of(vec![by_ann("plain", 1)]);
        let mut paying = order_of(vec![by_ann("paying", 1)]);
        paying.cart.options.pay_within_ms = Some(60_000);
        held(harness.execute(plain.whole()).await);
        held(harness.execute(paying.whole()).await);
        let last_entry = harness.handle.replica.read().ledger.now();
        let is_old = || harness.handle.replica.read().time() > Some(UnixMs(last_entry.0 + 1_000));
        until("a second without an entry", is_old).await;
        assert!(harness.outcome_from_memory(plain.whole()).is_some());
        assert_eq!(harness.outcome_from_memory(paying.whole()), None);
    });
}

#[test]
fn paused_leader_answers_only_local_reads() {
    run(async {
        let harness = Harness::open(limits(), 1).await;
        let statement = Statement::query(Query::Availability(item(1)), None);
        let read = async |consistency| {
            let addressed = Addressed { shard: SHARD, statement: statement.clone(), consistency };
            let (mut counted, deadline) = (CountedKeys::default(), runtime::now() + LONG);
            let reply = harness.handle.answer_now(&addressed, &mut counted, deadline).await;
            reply.expect("a read needs no gate").outcome
        };
        let found = read(Consistency::Leader).await;
        assert!(matches!(found, Outcome::Found(Found::Availability(_))), "{found:?}");
        harness.handle.bar(FenceCause::Node, Some(PauseReason::QuorumLost));
        assert_eq!(read(Consistency::Leader).await, PAUSED);
        assert_eq!(read(Consistency::Local).await, found);
    });
}

#[test]
fn node_stands_for_election_only_if_no_cause_objects() {
    run(async {
        let harness = Harness::open(limits(), 1).await;
        for (cause, stands, is_electable) in [
            (FenceCause::Node, false, false),
            (FenceCause::Digest, false, false),
            (FenceCause::Node, true, false),
            (FenceCause::Digest, true, true),
        ] {
            harness.handle.stand(cause, stands);
            assert_eq!(harness.handle.group.is_electable(), is_electable, "{cause:?}: {stands}");
        }
    });
}

#[test]
fn buyers_units_in_flight_count_towards_the_limit_until_they_are_decided() {
    run(async {
        let alone = Alone::start().await;
        let Command::Define(mut limited) = define(item(1), 10) else { panic!("no definition") };
        limited.definition.limit_per_buyer = Some(3);
        alone.apply(&[Command::Define(limited)]).await;
        let mut harness = Harness::on(alone, limits());
        let by = |buyer, key, units| Command::Place(kit::place(item(1), Some(buyer), key, units));
        let mut answers = Vec::new();
        for (command, parked) in [
            (by("ann", "a", 1), 0),
            (by("ann", "b", 1), 0),
            (by("bob", "a", 3), 0),
            (by("ann", "c", 2), 1),
        ] {
            answers.push(harness.take(command).await);
            assert_eq!(harness.batcher.gate.parked.len(), parked);
        }
        harness.commit().await;
        let refused = one(answers.pop().expect("the parked placement")).await;
        assert!(matches!(refused, Outcome::Answered(Answer::Refused(_))), "{refused:?}");
        held(harness.execute(by("ann", "d", 1)).await);
    });
}

/// An earlier leader may have committed entries that this memory lacks.
#[test]
fn new_leader_refuses_and_reads_nothing_before_it_has_applied_an_entry_of_its_own() {
    run(async {
        let mut harness = Harness::with_book(1).await;
        apply(harness.handle.replica(), &entry(0, 99));
        let restoring = Outcome::Paused(PauseReason::Restoring);
        for buy in PURCHASES {
            assert_eq!(harness.outcome_from_memory(buy(by_ann("k", 2))), None);
            assert_eq!(one(harness.take(buy(by_ann("k", 2))).await).await, restoring);
        }
        let read = harness.send(vec![Statement::query(Query::Availability(item(1)), None)], LONG);
        harness.deliver().await;
        assert_eq!(one(read).await, restoring);
    });
}

/// Only the gate knows the keys in flight. Memory alone would call such a key unknown.
#[test]
fn query_for_a_receipt_is_left_to_the_gate() {
    run(async {
        let harness = Harness::open(limits(), 1).await;
        let scope = place_of("k", 1).borrowed().key_scope().owned();
        let statement = Statement::query(Query::Receipt(scope), None);
        let addressed = Addressed { shard: SHARD, statement, consistency: Consistency::Leader };
        let (mut counted, deadline) = (CountedKeys::default(), runtime::now() + LONG);
        assert_eq!(harness.handle.answer_now(&addressed, &mut counted, deadline).await, None);
    });
}

/// The key is known to have no receipt, so a refusal by the present stock is not its outcome.
#[test]
fn placement_with_a_lost_result_is_not_refused_for_stock_that_another_key_took() {
    run(async {
        let mut harness = Harness::open(limits(), 1).await;
        let lost = harness.take(place("lost", 1)).await;
        harness.lose_result();
        harness.alone.apply(&[place("other", 1)]).await;
        harness.pass_leadership();
        harness.commit().await;
        assert_eq!(one(lost).await, Outcome::Paused(PauseReason::Moving));
    });
}

#[test]
fn placement_with_a_lost_result_is_reported_although_its_hold_has_ended() {
    run(async {
        let mut harness = Harness::open(limits(), 1).await;
        let lost = harness.take(place("lost", 1)).await;
        harness.lose_result();
        let mut applied = harness.alone.apply(&[place("lost", 1)]).await;
        let (hold, _) = held(Outcome::Answered(applied.answers.remove(0)));
        harness.alone.apply(&[release(hold, "r")]).await;
        harness.pass_leadership();
        harness.commit().await;
        assert_eq!(held(one(lost).await), (hold, true));
    });
}
