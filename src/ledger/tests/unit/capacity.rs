//! The limits that an operator changes: a shard's items, and the retention of its sales.

use super::*;

const HOUR_MS: u64 = 3_600_000;

fn limits(items_max: Option<u64>, hours: Option<u64>) -> Command {
    let change = LimitChange {
        items_max,
        sold_retention_ms: hours.map(|it| it * HOUR_MS),
        history_ms: None,
    };
    Command::SetLimits(SetLimits { shard: ShardId(0), change })
}

fn create(number: u64) -> Command {
    let Command::Define(define) = define(1) else { unreachable!() };
    let name = ItemName { item: number.to_string(), ..name() };
    Command::Define(Define { name, ..define })
}

fn is_created(answer: &Answer) -> bool {
    matches!(answer, Answer::Item { created: true, .. })
}

/// Returns a shard that has sold one unit in each of its first three hours, and keeps them 9 hours.
fn with_sales() -> (Shard, Vec<HoldId>) {
    let mut shard = Shard::new(Settings { sold_retention_ms: 9 * HOUR_MS, ..settings() });
    shard.one(0, define(10));
    let sell = |hour: u64| {
        let id = shard.hold(hour * HOUR_MS, place("ann", &hour.to_string(), 1)).id;
        shard.hold(hour * HOUR_MS, confirm(id, &format!("paid-{hour}"), None, false)).id
    };
    let sales = (0..3).map(sell).collect();
    (shard, sales)
}

fn remembered(shard: &Shard, sales: &[HoldId]) -> Vec<bool> {
    sales.iter().map(|id| shard.ledger.hold_view(id, "t").is_some()).collect()
}

#[test]
fn shard_refuses_the_65537th_item_until_its_limit_is_raised() {
    let mut shard = Shard::new(settings());
    assert!(shard.apply(0, (0..65_536).map(create).collect()).iter().all(is_created));
    let answers = shard.apply(1, vec![create(65_536), limits(Some(65_537), None), create(65_536)]);
    assert!(
        matches!(&answers[0], Answer::Refused(Refusal::Invalid { field, .. }) if field == "item")
    );
    assert!(is_created(&answers[2]));
    let Answer::Refused(Refusal::Invalid { rule, .. }) = shard.one(2, create(65_537)) else {
        panic!("the shard is full again");
    };
    assert!(rule.contains("65537 items"), "{rule}");
}

#[test]
fn lower_limit_deletes_nothing_and_survives_a_load() {
    let mut shard = Shard::new(settings());
    shard.apply(0, vec![create(0), create(1), limits(Some(1), None), limits(None, Some(2))]);
    let digest = shard.ledger.digest();
    shard.ledger = loaded(&whole(&mut shard.ledger), settings()).expect("its own pages");
    let capacity = shard.ledger.capacity();
    assert_eq!(
        (capacity.items, capacity.items_max, capacity.sold_retention_ms),
        (2, 1, 2 * HOUR_MS)
    );
    assert_eq!(shard.ledger.digest(), digest);
    assert!(!is_created(&shard.one(1, create(2))));
    assert!(matches!(shard.one(1, create(1)), Answer::Item { replayed: true, .. }));
}

#[test]
fn limits_out_of_range_are_refused_and_a_repetition_needs_no_entry() {
    let mut shard = Shard::new(settings());
    for (items, hours) in
        [(Some(0), None), (Some(16_000_001), None), (None, Some(0)), (Some(5), Some(87_841))]
    {
        let answer = shard.one(0, limits(items, hours));
        assert!(matches!(answer, Answer::Refused(Refusal::Invalid { .. })), "{items:?} {hours:?}");
    }
    assert_eq!(shard.ledger.capacity().items_max, 65_536);
    assert_eq!(shard.one(0, limits(Some(5), Some(1))), Answer::Noted);
    assert_eq!(shard.ledger.precheck(&limits(Some(5), None)), Precheck::Answer(Answer::Noted));
}

#[test]
fn shorter_retention_forgets_exactly_the_counted_sales_and_for_good() {
    let (mut shard, sales) = with_sales();
    let now = 6 * HOUR_MS;
    shard.one(now, Command::Advance);
    assert_eq!(shard.ledger.sales_older_than(9 * HOUR_MS, UnixMs(now)), 0);
    assert_eq!(shard.ledger.sales_older_than(3 * HOUR_MS, UnixMs(now)), 2);
    shard.one(now, limits(None, Some(3)));
    assert!(shard.ledger.has_records_to_forget());
    shard.one(now, limits(None, Some(9)));
    assert!(!shard.ledger.has_records_to_forget());
    assert_eq!(remembered(&shard, &sales), [false, false, true]);
    assert_eq!((shard.stock(), shard.audit().buckets[0].holds), ((7, 0, 3), true));
    assert_eq!(shard.ledger.shortest_retention_ms(), 3 * HOUR_MS);
}

#[test]
fn longer_retention_keeps_the_sales_that_are_still_remembered() {
    let (mut shard, sales) = with_sales();
    shard.one(11 * HOUR_MS, limits(None, Some(100)));
    shard.one(50 * HOUR_MS, Command::Advance);
    assert_eq!(remembered(&shard, &sales), [false, true, true]);
}

#[test]
fn running_and_restarted_replica_forget_alike_after_a_new_retention() {
    let (mut shard, _) = with_sales();
    shard.one(6 * HOUR_MS, limits(None, Some(3)));
    let settings = shard.ledger.context.settings.clone();
    let ledger = loaded(&whole(&mut shard.ledger), settings).expect("its own pages");
    let mut restarted = Shard { ledger };
    for replica in [&mut shard, &mut restarted] {
        replica.one(6 * HOUR_MS, Command::Advance);
    }
    assert_eq!(shard.ledger.digest(), restarted.ledger.digest());
}

#[test]
fn shorter_retention_keeps_the_unshipped_sales_of_a_tracked_item() {
    let (mut shard, sales) = with_sales();
    let report = ShelfReport { counted: None, allowance: Some(1) };
    let count = Count {
        name: name(),
        key: "c".into(),
        if_revision: 1,
        report,
        reason: String::new(),
        shipped_elsewhere: None,
        promised_elsewhere: None,
    };
    let ship = Ship { hold: sales[0], tenant: "t".into(), ..Ship::default() };
    shard.apply(8 * HOUR_MS, vec![Command::Count(count), Command::Ship(ship)]);
    assert_eq!(shard.ledger.sales_older_than(HOUR_MS, shard.ledger.now()), 1);
    shard.one(8 * HOUR_MS, limits(None, Some(1)));
    shard.one(8 * HOUR_MS, Command::Advance);
    assert_eq!(remembered(&shard, &sales), [false, true, true]);
}
