//! Tests queueing, parking, shedding and the size of entries.

use holdfast_ledger::{Commands, SchemaVersion, SetAccess};

use super::*;

#[test]
fn only_units_in_flight_in_the_way_park_a_statement_until_they_are_decided() {
    run(async {
        let mut harness = Harness::open(limits(), 1).await;
        let first = harness.take(place("a", 1)).await;
        let mut second = harness.take(place("b", 1)).await;
        assert_eq!(harness.batcher.gate.parked.len(), 1);
        assert!(second.try_recv().is_err(), "neither granted nor refused yet");
        harness.commit().await;
        held(one(first).await);
        assert!(is_sold_out(&one(second).await));
        assert!(harness.is_idle());
    });
}

#[test]
fn a_parked_statement_is_granted_when_the_units_in_its_way_fail_to_commit() {
    run(async {
        let mut harness = Harness::open(limits(), 1).await;
        let first = harness.take(place("a", 1)).await;
        let second = harness.take(place("b", 1)).await;
        // The entry's result is lost, and then an entry of another leadership is applied.
        harness.lose_result();
        harness.work().await;
        assert_eq!(harness.batcher.gate.parked.len(), 1, "nothing is decided");
        harness.pass_leadership();
        harness.commit().await;
        assert_eq!(one(first).await, Outcome::Paused(PauseReason::Moving), "nothing was taken");
        held(one(second).await);
        assert!(harness.is_idle());
    });
}

#[test]
fn a_parked_statement_is_judged_again_when_what_was_queued_before_it_is_given_up() {
    run(async {
        let mut harness = Harness::open(limits(), 1).await;
        let first = harness.take_for(place("a", 1), Duration::ZERO).await;
        let second = harness.take(place("b", 1)).await;
        assert_eq!(harness.batcher.gate.parked.len(), 1);
        assert_eq!(one(first).await, Outcome::Late, "nothing was taken");
        // Nothing is in flight that could be decided.
        harness.commit().await;
        held(one(second).await);
        assert!(harness.is_idle());
    });
}

#[test]
fn a_long_batch_gives_up_the_thread_when_its_turn_is_over_and_keeps_its_order() {
    // A batch of large orders kept Raft from sending heartbeats, and the shard paused.
    run(async {
        for (turn, pauses) in [(LONG, false), (Duration::ZERO, true)] {
            let mut harness = Harness::open(ShardLimits { queue_max: 1_000, ..limits() }, 70).await;
            harness.batcher.gate_turn = turn;
            let places = (0..72).map(|number| place(&format!("k{number}"), 1).into());
            let answers = harness.send(places.collect(), LONG);
            let batch = harness.deliveries.recv().await.expect("the batch");
            let mut receiving = Box::pin(harness.batcher.receive(batch.statements));
            assert_eq!((&mut receiving).now_or_never().is_none(), pauses);
            if pauses {
                (&mut receiving).await;
            }
            drop(receiving);
            harness.commit().await;
            let replies = answers.await.expect("the replies");
            let losers = replies.iter().enumerate().filter(|(_, it)| is_sold_out(&it.outcome));
            assert_eq!(Vec::from_iter(losers.map(|(at, _)| at)), [70, 71]);
        }
    });
}

#[test]
fn many_short_calls_give_up_the_thread_like_one_long_batch() {
    run(async {
        let mut harness = Harness::open(limits(), 2).await;
        harness.batcher.gate_turn = Duration::ZERO;
        let mut calls = Vec::new();
        let mut deliveries = Vec::new();
        for key in ["a", "b"] {
            calls.push(harness.send(vec![place(key, 1).into()], LONG));
            deliveries.push(harness.deliveries.recv().await.expect("the call").statements);
        }
        assert!(Box::pin(harness.batcher.receive_all(deliveries)).now_or_never().is_none());
        assert_eq!(harness.batcher.queued(), 1);
    });
}

#[test]
fn an_entry_is_capped_in_bytes() {
    run(async {
        let mut harness =
            Harness::open(ShardLimits { entry_bytes_max: 1 << 10, ..limits() }, 100).await;
        for number in 0..40 {
            drop(harness.take(place(&format!("a-key-of-some-length-{number:020}"), 1)).await);
        }
        let first = harness.gather();
        let commands = first.payload.decode().expect("a batch").count();
        assert!(first.payload.0.len() <= 1 << 10, "{} bytes", first.payload.0.len());
        assert!((2..40).contains(&commands), "{commands} commands");
        assert_eq!(
            harness.batcher.gate.places.len(),
            40 - commands,
            "the others wait for the next"
        );
    });
}

#[test]
fn two_entries_are_in_flight_and_not_a_third() {
    run(async {
        let mut harness = Harness::open(limits(), 100).await;
        for number in 0..3 {
            drop(harness.take(place(&format!("k{number}"), 1)).await);
            assert_eq!(harness.batcher.gather().is_some(), number < 2, "entry {number}");
        }
        // An entry in doubt does not count towards the limit.
        harness.batcher.decided(0, Err(ProposeError::Unknown("gone".to_owned())));
        assert!(harness.batcher.gather().is_some());
    });
}

#[test]
fn places_never_fill_the_lane_of_what_ends_or_keeps_a_hold() {
    run(async {
        let mut harness =
            Harness::open(ShardLimits { queue_max: 4, finish_lane: 2, ..limits() }, 100).await;
        let placed = harness.take(place("k", 1)).await;
        harness.commit().await;
        let (hold, _) = held(one(placed).await);
        // Send separate messages, since the channel must not fill up either.
        let mut waiting = Vec::new();
        for number in 0..2 {
            waiting.push(harness.take(place(&format!("w{number}"), 1)).await);
        }
        let shed = harness.send(vec![Statement::from(place("shed", 1))], LONG);
        assert_eq!(one(shed).await, Outcome::Overloaded);
        let ended = harness.take(release(hold, "r")).await;
        harness.commit().await;
        assert!(matches!(one(ended).await, Outcome::Answered(Answer::Hold { .. })));
        for answers in waiting {
            held(one(answers).await);
        }
        assert!(harness.is_idle());
    });
}

#[test]
fn parked_places_never_keep_others_from_parking() {
    run(async {
        let mut harness = Harness::open(ShardLimits { park_max: 1, ..limits() }, 1).await;
        let first = harness.take(place("a", 1)).await;
        let parked = harness.take(place("b", 1)).await;
        let shed = harness.take(place("c", 1)).await;
        assert_eq!(one(shed).await, Outcome::Overloaded);
        let mut adjust = harness.take(lower("d", 1)).await;
        assert!(adjust.try_recv().is_err(), "it is parked, not shed");
        harness.commit().await;
        held(one(first).await);
        assert!(is_sold_out(&one(parked).await));
        let refused = one(adjust).await;
        let committed =
            matches!(refused, Outcome::Answered(Answer::Refused(Refusal::StockCommitted { .. })));
        assert!(committed, "{refused:?}");
        assert!(harness.is_idle());
    });
}

#[test]
fn old_statements_are_shed_without_effect() {
    run(async {
        let old = ShardLimits { queue_age_max: Duration::ZERO, ..limits() };
        let mut harness = Harness::open(old, 1).await;
        let first = harness.take(place("a", 1)).await;
        let parked = harness.take(place("b", 1)).await;
        let sent = runtime::now();
        until("time", || runtime::now() > sent).await;
        harness.work().await;
        assert_eq!(one(first).await, Outcome::Overloaded);
        assert_eq!(one(parked).await, Outcome::Overloaded);
        assert!(harness.proposals.is_empty() && harness.is_idle());
        assert_eq!(harness.handle.meter.traffic().shed, 2);
    });
}

/// With commits of 600 ms, the last of three simultaneous calls was shed every time.
#[test]
fn statement_that_only_waits_for_a_commit_is_not_shed() {
    run(async {
        let mut harness =
            Harness::open(ShardLimits { entries_in_flight_max: 1, ..limits() }, 2).await;
        let first = harness.take(place("a", 1)).await;
        let entry = harness.gather();
        let (second, parked) =
            (harness.take(place("b", 1)).await, harness.take(place("c", 1)).await);
        harness.batcher.limits.queue_age_max = Duration::ZERO;
        let sent = runtime::now();
        until("time", || runtime::now() > sent).await;
        harness.work().await;
        assert_eq!(harness.handle.meter.traffic().shed, 0);

        harness.batcher.limits.queue_age_max = LONG;
        let proposal = harness.alone.group.submit(entry.payload, entry.leader).await;
        harness.batcher.decided(entry.ticket, proposal.expect("it leads").await);
        harness.commit().await;
        held(one(first).await);
        held(one(second).await);
        assert!(is_sold_out(&one(parked).await));
    });
}

/// Busy replicas needed longer than `pause_after` for one entry, and the shard paused.
#[test]
fn entry_takes_only_the_commands_that_a_replica_applies_in_time() {
    run(async {
        let in_time = LONG / ENTRIES_PER_PAUSE;
        let speeds = [(Duration::ZERO, 300), (in_time / 100, 100), (in_time, ENTRY_COMMANDS_MIN)];
        for (cost, count) in speeds {
            let mut harness = Harness::open(ShardLimits { queue_max: 999, ..limits() }, 999).await;
            // The weight outdoes the entries that made the item.
            harness.alone.group.replica().note_apply_time(1_000_000, cost * 999_000);
            let places = (0..300).map(|number| Statement::from(place(&format!("k{number}"), 1)));
            let _answers = harness.send(places.collect(), LONG);
            harness.deliver().await;
            harness.gather();
            assert_eq!(harness.batcher.under_way(), (1, count));
        }
    });
}

#[test]
fn one_event_loop_turn_sends_one_message() {
    run(async {
        let mut harness = Harness::open(limits(), 100).await;
        let answers: Vec<Answers> = (0..10)
            .map(|number| {
                harness.send(vec![Statement::from(place(&format!("k{number}"), 1))], LONG)
            })
            .collect();
        let delivery = harness.deliveries.recv().await.expect("a message");
        assert_eq!(delivery.statements.len(), 10);
        assert!(harness.deliveries.try_recv().is_err(), "and no other");
        harness.batcher.receive(delivery.statements).await;
        harness.commit().await;
        for answer in answers {
            held(one(answer).await);
        }
    });
}

#[test]
fn units_of_one_bucket_are_weighed_together_and_given_back_once() {
    run(async {
        let mut harness = Harness::open(limits(), 10).await;
        for number in 0..10 {
            drop(harness.take(place(&format!("k{number}"), 1)).await);
        }
        assert!(harness.batcher.gate.parked.is_empty());
        drop(harness.take(place("one-more", 1)).await);
        assert_eq!(harness.batcher.gate.parked.len(), 1);
        harness.commit().await;
        assert!(harness.is_idle());
    });
}

/// Applied ledger time can lag, as after an election. That must not cause a false refusal.
#[test]
fn memory_refuses_nothing_when_a_deadline_has_passed_that_it_does_not_know_of() {
    run(async {
        let mut harness = Harness::open(limits(), 1).await;
        // A stall of the machine would end a short hold before this refusal.
        let (long, _) = held(harness.execute(place("long", 1)).await);
        let soon = harness.take(place("b", 1)).await;
        assert!(is_sold_out(&one(soon).await), "the hold is alive");
        harness.execute(release(long, "r")).await;
        let short = PlaceCommand { ttl_ms: Some(1), ..place_of("a", 1) };
        held(harness.execute(Command::Place(short)).await);
        let answer_from_memory = || harness.handle.replica.read().is_behind();
        until("the deadline passes", answer_from_memory).await;
        let later = harness.take(place("c", 1)).await;
        harness.commit().await;
        held(one(later).await);
    });
}

#[test]
fn command_is_not_queued_before_its_schema_version_is_active() {
    run(async {
        let mut harness = Harness::on(Alone::start_unupgraded().await, limits());
        let of_cluster = Command::SetAccess(SetAccess::Found);
        let of_caller = define(item(7), 1);
        for (queued, (command, needs)) in [(of_cluster, 5), (of_caller, 11)].into_iter().enumerate()
        {
            harness.handle.write_as(SchemaVersion(needs - 1));
            let early = one(harness.take(command.clone()).await).await;
            assert!(matches!(early, Outcome::NotServing(_)), "{early:?}");
            harness.handle.write_as(SchemaVersion(needs));
            let _answers = harness.take(command).await;
            assert_eq!(harness.queued(), queued as u64 + 1);
        }
    });
}
