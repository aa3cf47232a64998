//! Tests idempotency keys: replays, joining a key in flight, and entries with lost results.

use holdfast_ledger::shop::cart::{CartOrder, CartOutcome};
use holdfast_ledger::{NodeId, SetAccess};

use super::*;
use crate::raft::fixtures::apply_on;
use crate::raft::packed;
use crate::shard::pending_calls::WATCH_INTERVAL;

#[test]
fn receipts_come_before_stock() {
    run(async {
        let mut harness = Harness::open(limits(), 1).await;
        let first = harness.take(place("k", 1)).await;
        harness.commit().await;
        let (hold, _) = held(one(first).await);
        let entries = harness.handle.meter.traffic().entries;
        let other = harness.take(place("other", 1)).await;
        assert!(is_sold_out(&one(other).await));
        let again = harness.take(place("k", 1)).await;
        let (same, replayed) = held(one(again).await);
        assert_eq!((same, replayed), (hold, true));
        assert_eq!(harness.handle.meter.traffic().entries, entries, "nothing was proposed");
        assert!(harness.is_idle());
    });
}

#[test]
fn a_key_in_flight_is_joined_and_proposed_once() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        let first = harness.take(place("k", 1)).await;
        let second = harness.take(place("k", 1)).await;
        harness.commit().await;
        let ((one_hold, _), (same, _)) = (held(one(first).await), held(one(second).await));
        assert_eq!(one_hold, same);
        assert_eq!(harness.handle.meter.traffic().commands, 1);
        assert!(harness.is_idle());
    });
}

#[test]
fn a_different_body_waits_for_the_outcome_of_its_key_and_is_then_refused_as_reused() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        let first = harness.take(place("k", 1)).await;
        let mut other = harness.take(place("k", 2)).await;
        assert!(other.try_recv().is_err(), "it waits");
        harness.commit().await;
        held(one(first).await);
        let refused = one(other).await;
        let reused =
            matches!(refused, Outcome::Answered(Answer::Refused(Refusal::KeyReused { .. })));
        assert!(reused, "{refused:?}");
    });
}

#[test]
fn a_key_stays_in_flight_when_its_caller_s_deadline_passes_and_a_retry_joins_it() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        let first = harness.take_for(place("k", 1), Duration::ZERO).await;
        let gathered = harness.batcher.gather();
        // If the call timed out before the batcher ran, nothing was proposed.
        let Some(PreparedEntry { ticket, leader, payload }) = gathered else {
            assert_eq!(one(first).await, Outcome::Late);
            return;
        };
        assert_eq!(one(first).await, Outcome::Unknown);
        let mut retry = harness.take(place("k", 1)).await;
        harness.work().await;
        assert!(retry.try_recv().is_err(), "it waits for the first copy");
        assert_eq!(harness.batcher.gate.in_flight.len(), 1);
        let proposal = harness.alone.group.submit(payload, leader).await.expect("proposed");
        let applied = proposal.await;
        harness.batcher.decided(ticket, applied);
        harness.work().await;
        let (_, replayed) = held(one(retry).await);
        assert!(replayed);
        assert!(harness.is_idle());
    });
}

/// Waits until the watchdog has run several times.
async fn await_watchdog() {
    let from = runtime::now();
    until("time", || runtime::now() - from > 5 * WATCH_INTERVAL).await;
}

#[test]
fn a_client_that_went_away_does_not_cancel_its_write_and_its_key_still_answers() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        drop(harness.take(place("k", 1)).await);
        await_watchdog().await;
        harness.commit().await;
        assert_eq!(harness.handle.meter.traffic().commands, 1, "it was proposed");
        let again = harness.take(place("k", 1)).await;
        let (_, replayed) = held(one(again).await);
        assert!(replayed);
        assert!(harness.is_idle());
    });
}

#[test]
fn a_key_stays_in_flight_when_its_client_goes_away_and_a_retry_joins_it() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        let first = harness.take(place("k", 1)).await;
        let PreparedEntry { ticket, leader, payload } = harness.gather();
        drop(first);
        await_watchdog().await;
        harness.work().await;
        assert_eq!(harness.batcher.gate.in_flight.len(), 1, "its entry is not decided");
        let mut retry = harness.take(place("k", 1)).await;
        harness.work().await;
        assert!(retry.try_recv().is_err(), "it waits for the first copy");
        let proposal = harness.alone.group.submit(payload, leader).await.expect("proposed");
        let applied = proposal.await;
        harness.batcher.decided(ticket, applied);
        harness.work().await;
        let (_, replayed) = held(one(retry).await);
        assert!(replayed);
        assert_eq!(harness.handle.meter.traffic().commands, 1, "proposed once");
        assert!(harness.is_idle());
    });
}

#[test]
fn unappended_entry_takes_nothing_and_joiners_are_judged_again() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        let first = harness.take(place("k", 1)).await;
        let second = harness.take(place("k", 1)).await;
        let ticket = harness.gather().ticket;
        harness.batcher.decided(ticket, Err(ProposeError::NotAppended { leader: None }));
        harness.commit().await;
        // The batcher does not retry: openraft may refuse entries while this node still leads.
        let refused = one(first).await;
        assert!(matches!(refused, Outcome::Paused(PauseReason::Moving)), "{refused:?}");
        let (_, replayed) = held(one(second).await);
        assert!(!replayed);
        assert!(harness.is_idle());
    });
}

#[test]
fn lost_result_is_recovered_from_the_receipt() {
    run(async {
        let mut harness = Harness::open(limits(), 1).await;
        let first = harness.take(place("k", 1)).await;
        harness.lose_result();
        // The entry was committed after all, and is applied under the next leader.
        harness.alone.apply(&[place("k", 1)]).await;
        harness.pass_leadership();
        harness.work().await;
        let (hold, replayed) = held(one(first).await);
        let again = harness.take(place("k", 1)).await;
        assert_eq!((held(one(again).await), replayed), ((hold, true), true));
        assert!(harness.is_idle());
    });
}

/// A receipt shows no lines, which must not pass for a cart that has none.
#[test]
fn whole_cart_with_a_lost_result_is_known_and_its_lines_must_be_read() {
    run(async {
        let harness = Harness::open(limits(), 2).await;
        let cart = PlaceCommand { buyer: Some("ann".to_owned()), ..place_of("k", 1) };
        let order = CartOrder { lines: vec![cart.clone()], cart };
        let recovered = || receipt_of(harness.alone.group.replica(), &packed(order.whole()));
        assert_eq!(recovered(), None);
        harness.alone.apply(&[order.whole()]).await;
        let (answer, _) = recovered().expect("the cart is its receipt");
        let outcome = CartOutcome::of_whole(answer);
        let Some(CartOutcome::Known(cart)) = outcome else { panic!("{outcome:?}") };
        assert_eq!((cart.state, cart.lines().len()), (HoldState::Held, 1));
        assert_eq!(cart.attached_lines(), None);
    });
}

/// Two nodes may lead in one term, so only the full leader id shows a takeover.
#[test]
fn an_entry_in_doubt_is_decided_by_a_greater_leader_of_its_term_and_not_by_its_own() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        let mut first = harness.take(place("k", 1)).await;
        harness.lose_result();
        harness.alone.apply(&[place("of-its-own-leadership", 1)]).await;
        harness.work().await;
        assert!(first.try_recv().is_err(), "it may still commit");
        assert_eq!(harness.batcher.gate.in_flight.len(), 1);
        for entry in &mut harness.batcher.proposed {
            assert!(entry.leader.node > NodeId(0));
            entry.leader.node = NodeId(0);
        }
        harness.work().await;
        assert_eq!(one(first).await, Outcome::Paused(PauseReason::Moving), "nothing was taken");
        assert!(harness.is_idle());
    });
}

#[test]
fn key_taken_under_another_leader_refuses_a_different_body() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        let first = harness.take(place("k", 1)).await;
        harness.lose_result();
        harness.alone.apply(&[place("k", 2)]).await;
        harness.pass_leadership();
        harness.work().await;
        let refused = one(first).await;
        let reused =
            matches!(refused, Outcome::Answered(Answer::Refused(Refusal::KeyReused { .. })));
        assert!(reused, "{refused:?}");
    });
}

#[test]
fn lost_result_without_a_receipt_is_unknown() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        let pause = SetMode { name: item(1), mode: holdfast_ledger::Mode::Paused };
        let first = harness.take(Command::SetMode(pause)).await;
        harness.lose_result();
        harness.pass_leadership();
        harness.work().await;
        assert_eq!(one(first).await, Outcome::Unknown);
        assert!(harness.is_idle());
    });
}

#[test]
fn receipt_query_reports_a_key_in_flight() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        let placed = harness.take(place("k", 1)).await;
        let scope = KeyScope { name: item(1), region: None, buyer: None, key: "k".to_owned() };
        let receipt_query = || Statement::query(Query::Receipt(scope.clone()), None);
        let early = harness.send(vec![receipt_query()], LONG);
        harness.deliver().await;
        assert_eq!(one(early).await, Outcome::InFlight);
        harness.commit().await;
        let (hold, _) = held(one(placed).await);
        let late = harness.send(vec![receipt_query()], LONG);
        harness.deliver().await;
        match one(late).await {
            Outcome::Found(Found::Receipt(Receipt::Committed(found))) => {
                assert_eq!(found.id, hold);
            }
            other => panic!("no receipt: {other:?}"),
        }
        assert!(harness.is_idle());
    });
}

/// A retry goes through the log while the applied state is outdated, as it is after a deadline.
#[test]
fn receipt_query_reports_a_hold_while_a_retry_of_its_key_is_in_flight() {
    run(async {
        let mut harness = Harness::open(limits(), 5).await;
        let _placed = harness.take(place("k", 1)).await;
        let short = PlaceCommand { ttl_ms: Some(100), ..place_of("short", 1) };
        let _short = harness.take(Command::Place(short)).await;
        harness.commit().await;
        until("the deadline passes", || harness.handle.replica.read().is_behind()).await;
        let _retry = harness.take(place("k", 1)).await;
        assert_eq!(harness.queued(), 1);
        let scope = KeyScope { name: item(1), region: None, buyer: None, key: "k".to_owned() };
        let read = harness.send(vec![Statement::query(Query::Receipt(scope), None)], LONG);
        harness.deliver().await;
        assert!(matches!(one(read).await, Outcome::Found(Found::Receipt(Receipt::Committed(_)))));
    });
}

#[test]
fn lost_answer_to_a_change_of_access_is_recovered_from_its_effect() {
    run(async {
        let harness = Harness::open(limits(), 1).await;
        let (group, command) = (&harness.alone.group, Command::SetAccess(SetAccess::Found));
        let recovered = || receipt_of(group.replica(), &packed(command.clone()));
        assert_eq!(recovered(), None);
        let lost = apply_on(group, &command).await.answers.pop();
        assert!(matches!(lost, Some(Answer::Access(_))), "{lost:?}");
        assert_eq!(recovered().map(|(answer, _)| answer), lost);
    });
}
