//! Conservation of units, transfers between ledgers, recounts and the item limit.

use super::*;

#[test]
fn a_broken_law_pauses_the_item_in_that_entry_and_nothing_stops() {
    let mut shard = Shard::new(settings());
    shard.one(1_000, define(10));
    let held = shard.hold(1_000, place("a", "k1", 1));
    shard.ledger.corrupt_for_test(&name(), 5);
    shard.apply(1_001, vec![]);
    assert_eq!(shard.ledger.figures().invariant_broken, 1);
    assert!(!shard.audit().buckets[0].holds);
    let reason = PauseReason::Invariant;
    let paused = Answer::Refused(Refusal::ItemPaused { reason });
    assert_eq!(shard.one(1_002, place("b", "k2", 1)), paused);
    assert_eq!(shard.one(1_002, confirm(held.id, "c", None, false)), paused);
    // Release still works, and the state still loads, to the same digest.
    assert_eq!(shard.hold(1_002, release(held.id, "r")).state, HoldState::Released);
    let database = whole(&mut shard.ledger);
    let back = loaded(&database, settings()).expect("a known broken law loads");
    assert_eq!(back.digest(), shard.ledger.digest());
    assert_eq!(
        back.figures(),
        Figures { pages_dirty: back.figures().pages_dirty, ..shard.ledger.figures() }
    );
    // Resuming does not end the pause while the equation is broken, here and in the loaded ledger.
    let open = Command::SetMode(SetMode { name: name(), mode: Mode::Open });
    let batch = Batch { stamp: UnixMs(1_003), commands: vec![open, place("b", "k3", 1)] };
    let mut back = back;
    let index = kit::next_index(&shard.ledger);
    for ledger in [&mut back, &mut shard.ledger] {
        let answers = ledger.apply_entry(index, &batch);
        let Answer::Item { item, replayed: true, .. } = &answers[0] else { panic!("{answers:?}") };
        assert!(item.invariant_broken);
        assert_eq!(answers[1], paused);
    }
    assert_eq!(back.digest(), shard.ledger.digest());
}

#[test]
fn stock_travels_between_ledgers_and_nothing_is_lost() {
    let settings = Settings { shards: 2, ..settings() };
    let home = home_shard(name().borrowed(), 2);
    let mut donor = Ledger::new(home, settings.clone());
    let mut receiver = Ledger::new(ShardId(1 - home.0), settings);
    let one = |ledger: &mut Ledger, command: Command| {
        let index = LogIndex(ledger.applied().0 + 1);
        ledger
            .apply_entry(index, &Batch { stamp: UnixMs(1_000), commands: vec![command] })
            .remove(0)
    };
    one(&mut donor, define(10));
    let from = BucketRef { home, item: ItemNumber(1), bucket: BucketId(0) };
    let to = BucketRef { bucket: BucketId(1), ..from };
    let open = OpenBucket {
        bucket: to,
        name: name(),
        region: RegionOrdinal(0),
        region_name: "default".into(),
        default_region: true,
        place: (0, 1),
        floor: 0,
        definition: definition(),
        revision: 1,
    };
    let accept =
        |sent| Command::AcceptStock(AcceptStock { to, from: BucketId(0), sent, floor_sent: 0 });
    assert_eq!(one(&mut receiver, accept(3)), Answer::Refused(Refusal::NotOwner));
    assert_eq!(one(&mut receiver, Command::OpenBucket(open)), Answer::BucketOpen);
    let send = |quantity, acked, if_sent| {
        let (to, same_region, bound) = (BucketId(1), true, 4);
        Command::SendStock(SendStock { from, to, quantity, acked, if_sent, same_region, bound })
    };
    let sent = |sent| Answer::Sent { sent, floor_sent: 0 };
    assert_eq!(one(&mut donor, send(3, 0, 0)), sent(3));
    let refused = |answer| matches!(answer, Answer::Refused(Refusal::TransferRefused { .. }));
    assert!(refused(one(&mut donor, send(3, 0, 0))), "the same pull again");
    assert!(refused(one(&mut donor, send(3, 0, 3))), "beyond the bound while nothing is acked");
    assert_eq!(one(&mut donor, send(3, 3, 3)), sent(6));
    for sent in [6, 3, 6] {
        assert_eq!(one(&mut receiver, accept(sent)), Answer::Accepted { accepted: 6 });
    }
    let settle = |accepted| Command::SettleStock(SettleStock { from, to: BucketId(1), accepted });
    assert_eq!(one(&mut donor, settle(6)), Answer::Settled);
    assert!(refused(one(&mut donor, settle(7))));
    let answer = one(&mut receiver, place("b", "k", 4));
    assert!(matches!(answer, Answer::Placed(_)), "{answer:?}");
    for ledger in [&mut donor, &mut receiver] {
        let Found::Audit(audit) = ledger.run_query(&Query::Audit(name())) else { panic!("audit") };
        assert!(audit.buckets[0].holds, "{audit:?}");
        let pages = whole(ledger).into_iter();
        let settings = ledger.context.settings.clone();
        let back = Ledger::load(ledger.context.shard, settings, pages).expect("whole");
        assert_eq!(back.digest(), ledger.digest());
    }
}

#[test]
fn recount_resumes_where_it_stopped_and_reports_the_bucket_that_differs() {
    let mut shard = Shard::new(settings());
    shard.one(1_000, define(100_000));
    shard.apply(2_000, (0..1_000).map(|n| place(&format!("b{n}"), "k", 1)).collect());
    let count =
        |ledger: &Ledger, from| ledger.recount_step(name().borrowed(), from).expect("it exists");
    let first = count(&shard.ledger, None);
    assert!(first.next.is_some(), "1,000 holds are more than one step");
    assert_eq!(count(&shard.ledger, first.next).next, None);
    let bucket = shard.ledger.buckets.values_mut().next().expect("it has one");
    let slots = bucket.holds.slots.iter_mut_from(0).map(|(_, slot)| slot);
    slots.last().expect("some slot is used").units.sold += 7;
    assert_eq!(count(&shard.ledger, None).astray, []);
    let mismatches = count(&shard.ledger, first.next).astray;
    assert_eq!(mismatches, [CountMismatch { bucket: BucketId(0), held: 0, sold: -7, shipped: 0 }]);
    // A query may cost a round trip, so it goes further than a step.
    let whole = shard.ledger.run_query(&Query::Recount { name: name(), from: None });
    let Found::Recount(whole) = whole else { panic!("expected a recount, got {whole:?}") };
    assert_eq!((whole.astray, whole.next), (mismatches, None));
}
