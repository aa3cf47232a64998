//! Retention of receipts, sales and deleted items.

use super::*;

#[test]
fn receipts_are_forgotten_after_their_retention_and_sales_after_theirs() {
    let mut shard = Shard::new(settings());
    shard.one(1_000, define(100));
    let sold = shard.hold(1_000, place("a", "k1", 1));
    shard.hold(1_001, confirm(sold.id, "c", None, false));
    let lapsed = shard.hold(1_000, place("b", "k2", 1));
    // Hour 0 ends at 3,600,000; lifetime 3,000 and receipts 3,600,000 more.
    let over = 3_600_000 + 3_000 + 3_600_000;
    shard.apply(over - 1, vec![]);
    let query = |id| Query::Hold { id, tenant: "t".into() };
    assert!(matches!(shard.ledger.run_query(&query(lapsed.id)), Found::Hold(_)));
    shard.apply(over, vec![]);
    assert_eq!(shard.ledger.run_query(&query(lapsed.id)), Found::NotFound);
    assert!(matches!(shard.ledger.run_query(&query(sold.id)), Found::Hold(_)));
    let over = 3_600_000 + 3_000 + 10_800_000;
    shard.apply(over, vec![]);
    assert_eq!(shard.ledger.run_query(&query(sold.id)), Found::NotFound);
    assert_eq!(shard.stock(), (99, 0, 1), "what was sold stays sold");
    let audit = shard.audit();
    assert!(audit.buckets[0].holds && audit.buckets[0].sold_forgotten == 1);
    // Sequences are not reused, even after loading pages that lack the forgotten records.
    let database = whole(&mut shard.ledger);
    shard.ledger = loaded(&database, settings()).expect("whole");
    let again = shard.hold(over, place("a", "k1", 1));
    assert_ne!(again.id, sold.id);
}

#[test]
fn a_retired_items_name_is_free_and_its_holds_are_gone() {
    let mut shard = Shard::new(settings());
    shard.one(1_000, define(10));
    let held = shard.hold(1_000, place("a", "k1", 1));
    let retire = || Command::Retire(Retire { name: name() });
    let open = Answer::Refused(Refusal::OpenHolds { held: 1 });
    assert_eq!(shard.one(1_001, retire()), open);
    shard.hold(1_002, confirm(held.id, "c", None, false));
    let item = ItemNumber(1);
    assert_eq!(shard.one(1_003, retire()), Answer::Retired { item });
    assert_eq!(shard.one(1_003, retire()), Answer::Refused(Refusal::ItemNotFound));
    shard.one(1_004, define(5));
    let gone = Answer::Refused(Refusal::HoldNotFound);
    assert_eq!(shard.one(1_004, release(held.id, "r")), gone);
    let again = shard.hold(1_004, place("a", "k1", 1));
    assert_eq!(again.id.item, ItemNumber(2));
    assert_eq!(shard.ledger.items.len(), 1, "the old item is erased");
    let database = whole(&mut shard.ledger);
    let back = loaded(&database, settings()).expect("whole");
    assert_eq!(back.digest(), shard.ledger.digest());
}

/// Raising one item's lifetime must move its timer. A stale timer would use budget that a restarted
/// replica spends on the other item's records.
#[test]
fn restarted_replica_forgets_the_same_receipts_after_a_lifetime_was_raised() {
    let mut shard = Shard::new(settings());
    shard.apply(1_000, vec![define(1_000), of_other(define(1_000)), place("a", "k", 1)]);
    let places = (0..600).map(|n| of_other(place(&format!("b{n}"), "k", 1)));
    shard.apply(1_000, places.collect());
    let longer = shard.one(2_000, allow(10_000));
    assert!(matches!(longer, Answer::Item { replayed: false, .. }), "{longer:?}");
    let database = whole(&mut shard.ledger);
    let mut restarted = loaded(&database, settings()).expect("whole");
    let over = 3_600_000 + 3_000 + 3_600_000;
    for stamp in [over, over + 1, over + 7_000] {
        let index = kit::next_index(&shard.ledger);
        let batch = Batch { stamp: UnixMs(stamp), commands: vec![] };
        for ledger in [&mut restarted, &mut shard.ledger] {
            ledger.apply_entry(index, &batch);
        }
        assert_eq!(restarted.digest(), shard.ledger.digest(), "at {stamp}");
    }
    let figures = restarted.figures();
    assert_eq!((figures.holds_held, figures.holds_ended), (0, 0), "all are forgotten");
}

/// In a bucket that has only kept sales, a new hold must bring the timer forward. Otherwise its
/// receipt lasts months here and hours on a restarted replica.
#[test]
fn receipts_placed_beside_kept_sales_are_forgotten_at_their_own_time() {
    let settings = Settings { sold_retention_ms: 360_000_000, ..settings() };
    let mut shard = Shard::new(settings);
    shard.one(1_000, define(100));
    let sold = shard.hold(1_000, place("a", "k1", 1));
    shard.hold(1_001, confirm(sold.id, "c", None, false));
    // The sale's receipts are forgotten in the third hour, in which the next hold is placed.
    let lapsed = shard.hold(3_600_000 + 3_000 + 3_600_000, place("b", "k2", 1));
    let over = 3 * 3_600_000 + 3_000 + 3_600_000;
    let query = |id| Query::Hold { id, tenant: "t".into() };
    shard.apply(over - 1, vec![]);
    assert!(matches!(shard.ledger.run_query(&query(lapsed.id)), Found::Hold(_)));
    shard.apply(over, vec![]);
    assert_eq!(shard.ledger.run_query(&query(lapsed.id)), Found::NotFound);
    assert!(matches!(shard.ledger.run_query(&query(sold.id)), Found::Hold(_)));
}

/// The first clean-up after a restart must not rescan the kept sales.
#[test]
fn restarted_replica_reads_no_kept_sale_again_to_forget_receipts() {
    let mut shard = Shard::new(settings());
    shard.one(1_000, define(100));
    for n in 0..40 {
        let hold = shard.hold(1_000, place(&format!("b{n}"), "k", 1));
        shard.hold(1_000, confirm(hold.id, "c", None, false));
    }
    let held = shard.hold(3_600_000 + 3_000 + 3_600_000, place("late", "k", 1));
    let database = whole(&mut shard.ledger);
    let restarted = loaded(&database, settings()).expect("whole");
    let bucket = restarted.buckets.values().next().expect("it has one");
    assert_eq!(bucket.holds.sales.values().sum::<u64>(), 40, "sales without receipts");
    for (number, slot) in bucket.holds.slots.iter() {
        let first = if number == held.id.slot { held.id.sequence } else { slot.next };
        assert_eq!(slot.forget_from, first, "slot {number}");
    }
}
