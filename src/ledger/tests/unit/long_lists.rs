//! A filter that matches little reads an item's holds and adjustments in short steps.

use super::read_counter::records_read_by;
use super::*;

const HOLDS: u64 = 10_000;
const ADJUSTMENTS: u64 = 2_000;

fn shard_with_item() -> Shard {
    let mut shard = Shard::new(settings());
    let definition = Definition { limit_per_buyer: None, ..definition() };
    let define = Define { name: name(), total: Some(1 << 30), definition, ..Define::default() };
    shard.one(1, Command::Define(define));
    shard
}

/// Returns a page, and the most records that one of its steps has read.
fn page_in_steps(ledger: &Ledger, mut listing: HoldListing<'_>) -> (Vec<HoldView>, u64) {
    let (mut holds, mut reads_max) = (Vec::new(), 0);
    loop {
        let mut step = HoldListStep::default();
        reads_max = reads_max.max(records_read_by(|| step = ledger.hold_list_step(listing)));
        listing.limit -= step.holds.len();
        holds.extend(step.holds);
        let Some(next) = step.next else { return (holds, reads_max) };
        listing.after = Some(next);
    }
}

#[test]
fn steps_find_the_holds_of_a_rare_state_and_each_reads_few_records() {
    let (mut shard, name) = (shard_with_item(), name());
    assert!(!shard.ledger.has_long_hold_list(name.borrowed()));
    let place = |n| Command::Place(kit::place(name.clone(), Some(&format!("b{n}")), "k", 1));
    let id_of = |answer| match answer {
        Answer::Hold { hold, .. } => hold.id,
        other => panic!("expected a hold, got {other:?}"),
    };
    let placed = shard.apply(1, (0..HOLDS).map(place).collect());
    let mut sold = Vec::from_iter(placed.into_iter().map(id_of).step_by(1_500));
    shard.apply(2, sold.iter().map(|id| confirm(*id, "pay", None, false)).collect());
    sold.sort();
    assert!(shard.ledger.has_long_hold_list(name.borrowed()));

    for (skipped, limit) in [(0, 100), (0, 3), (2, 2), (5, 100), (7, 100)] {
        let after = sold[..skipped].last().copied();
        let listing = HoldListing { name: name.borrowed(), state: HoldState::Sold, after, limit };
        let (holds, reads_max) = page_in_steps(&shard.ledger, listing);
        let wanted = Vec::from_iter(sold[skipped..].iter().take(limit).copied());
        assert_eq!(Vec::from_iter(holds.iter().map(|hold| hold.id)), wanted);
        assert!(reads_max <= 256, "{reads_max}");
    }
}

#[test]
fn steps_find_the_adjustments_of_a_rare_reason_and_each_passes_few() {
    let (mut shard, name) = (shard_with_item(), name());
    let adjust = |n: u64| {
        let reason = if n.is_multiple_of(100) { "Theft" } else { "delivery" }.to_owned();
        let (name, key, change) = (name.clone(), n.to_string(), Change::Raise(1));
        Command::Adjust(Adjust { name, key, change, reason, only_free: false, protect: None })
    };
    shard.apply(1, (0..ADJUSTMENTS).map(adjust).collect());
    let (ledger, theft) = (&shard.ledger, (&name, Some("theft")));
    let all = ledger.adjustments(theft, u64::MAX, 100).expect("an item");
    assert_eq!(all.len(), 20);

    let newest = ledger.adjustments((&name, None), u64::MAX, 1).expect("an item");
    let (mut found, mut before) = (Vec::new(), newest[0].number + 1);
    while let Some(step) = ledger.adjustments_step(theft, before, 100) {
        assert!(before - step.before <= 256, "{before} to {}", step.before);
        before = step.before;
        found.extend(step.views);
    }
    assert!(before <= 256, "{before} are left for one read");
    found.extend(ledger.adjustments(theft, before, 100).expect("an item"));
    assert_eq!(found, all);
}
