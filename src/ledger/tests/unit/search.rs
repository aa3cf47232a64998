//! The steps that a search of holds takes, and the index of buyers behind it.

use std::ops::Bound;

use super::*;

fn item(tenant: &str, number: u64) -> ItemName {
    ItemName { tenant: tenant.into(), item: format!("i{number}") }
}

fn create(name: ItemName) -> Command {
    let definition = Definition { limit_per_buyer: None, ..definition() };
    Command::Define(Define { name, total: Some(1 << 30), definition, ..Define::default() })
}

fn hold(name: ItemName, buyer: &str, key: u64) -> Command {
    Command::Place(kit::place(name, Some(buyer), &format!("k{key}"), 1))
}

fn of(buyer: &str) -> HoldSearch<'_> {
    HoldSearch { tenant: "t", buyer: Some(buyer), ..HoldSearch::default() }
}

fn entries(ledger: &Ledger) -> usize {
    ledger.context.buyers.ascending_after(Default::default()).count()
}

/// Returns the numbers of holds and of steps, after comparing the holds with all records.
pub(super) fn checked(ledger: &Ledger, search: HoldSearch<'_>) -> (usize, usize) {
    let step = |from: &SearchPoint| ledger.search_holds(search, from);
    let first = Some(step(&SearchPoint::default()));
    let steps = Vec::from_iter(std::iter::successors(first, |it| it.next.as_ref().map(step)));
    let found = Vec::from_iter(steps.iter().flat_map(|it| &it.holds).map(|it| it.id.address()));
    let items = ledger.names.with_book(search.tenant, Bound::Unbounded);
    let all = items.flat_map(|(_, key)| ledger.buckets_of(key)).flat_map(|it| it.records());
    let wanted = all.filter(|(_, record)| {
        let state = record.status_at(ledger.now().0).hold_state();
        record.buyer == search.buyer && state.is_some() && search.state.or(state) == state
    });
    assert_eq!(found, Vec::from_iter(wanted.map(|(at, _)| at)), "{search:?}");
    (found.len(), steps.len())
}

#[test]
fn search_by_buyer_takes_one_step_however_many_items_others_have_bought() {
    let mut shard = Shard::new(Settings { slots: 1, ..settings() });
    for (tenant, buyer) in [("t", "till"), ("other", "ann")] {
        shard.apply(1, (0..2_500).map(|at| create(item(tenant, at))).collect());
        shard.apply(1, (0..2_500).map(|at| hold(item(tenant, at), buyer, 0)).collect());
    }
    shard.apply(1, [999, 5, 2_000].map(|at| hold(item("t", at), "ann", 0)).into());
    shard.apply(1, (0..300).map(|at| hold(item("t", at / 2), "bob", at)).collect());
    for ledger in [&reloaded(&mut shard.ledger), &shard.ledger] {
        assert_eq!(checked(ledger, of("ann")), (3, 1));
        assert_eq!(checked(ledger, of("nobody")), (0, 1));
        assert_eq!(checked(ledger, of("bob")), (300, 3));
        assert_eq!(checked(ledger, of("till")).0, 2_500);
    }
}

#[test]
fn busy_bucket_has_one_entry_of_16_bytes_for_each_slot() {
    let mut shard = Shard::new(settings());
    shard.one(1, create(name()));
    shard.apply(1, (0..500).map(|at| hold(name(), &format!("b{at}"), 0)).collect());
    assert_eq!((entries(&reloaded(&mut shard.ledger)), entries(&shard.ledger)), (4, 4));
    assert_eq!(size_of::<holds::bucket::buyers::BuyerEntry>(), 16);
}

#[test]
fn search_for_open_holds_reads_no_slot_that_has_only_sales() {
    let mut shard = Shard::new(settings());
    shard.one(1, create(name()));
    let held = HoldSearch { state: Some(HoldState::Held), ..of("ann") };
    let placed = shard.apply(1, (0..5_000).map(|key| hold(name(), "ann", key)).collect());
    assert_eq!(checked(&shard.ledger, held).0, 5_000);
    let pay = |answer| match answer {
        Answer::Hold { hold, .. } => confirm(hold.id, "pay", None, false),
        other => panic!("expected a hold, got {other:?}"),
    };
    shard.apply(2, placed.into_iter().map(pay).collect());
    assert_eq!(checked(&shard.ledger, held), (0, 1));
}

#[test]
fn index_of_buyers_follows_forgetting_deletions_and_restarts_and_ends_empty() {
    let (mut shard, mut random) = (Shard::new(Settings { slots: 3, ..settings() }), Random(85));
    let (buyers, mut now, mut found) = (["a", "b", "c", "d", "e", "f", "g"], 1, 0);
    for step in 0..1_500 {
        now += random.below(600_000);
        let name = item(["t", "u"][step % 2], random.below(4));
        let mut commands = vec![create(name.clone())];
        if random.chance(10) {
            commands.push(Command::Retire(Retire { name: name.clone() }));
        }
        for key in 0..*random.pick(&[1, 1, 2, 3, 20]) {
            commands.push(hold(name.clone(), buyers[random.below(7) as usize], now + key));
        }
        shard.apply(now, commands);
        if random.chance(2) {
            shard.ledger = reloaded(&mut shard.ledger);
        }
        found += buyers.iter().map(|buyer| checked(&shard.ledger, of(buyer)).0).sum::<usize>();
    }
    for _ in 0..2_000 {
        now += 600_000;
        shard.one(now, Command::Advance);
    }
    assert!(found > 10_000, "{found}");
    assert_eq!(entries(&shard.ledger), 0);
}
