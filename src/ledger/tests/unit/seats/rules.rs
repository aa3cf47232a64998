//! One test for each rule of distinct items.

use super::*;
use crate::stock::TakenUnits;

#[test]
fn named_units_are_held_all_or_none() {
    let mut hall = Theatre::of_one_row(4);
    assert_eq!(hall.take("ann", "S.A.2 S.A.1"), "held S.A.1 S.A.2");
    assert_eq!(hall.take("bob", "S.A.2 S.A.3"), "taken S.A.2");
    for wrong in ["S.A.3 S.A.5", "S.A.3 S.A.3", "S.A.03", "S.A.+3", "S.3", "T.A.3", "S", ""] {
        assert_eq!(hall.take("bob", wrong), "invalid units", "{wrong}");
    }
    assert_eq!(hall.place("bob", 65, None), "invalid quantity");
    assert_eq!((hall.picture().as_str(), hall.shard.stock()), ("hh..", (2, 2, 0)));
    assert_eq!(hall.take("bob", "S.A.3 S.A.4"), "held S.A.3 S.A.4");
    assert_eq!(hall.take("cy", "S.A.4"), "taken S.A.4");
    assert_eq!(hall.place("cy", 1, None), "SoldOut");
}

#[test]
fn plain_placements_of_one_entry_get_different_units() {
    let mut hall = Theatre::of_one_row(6);
    hall.shard.apply(1, ["a", "b", "c", "d"].map(|key| place(key, key, 2)).into());
    assert_eq!((hall.picture().as_str(), hall.shard.stock()), ("hhhhhh", (0, 6, 0)));
}

#[test]
fn seat_of_a_lapsed_hold_is_free_at_its_deadline() {
    let mut hall = Theatre::of_one_row(7);
    hall.take("ann", "S.A.1");
    hall.take("cy", "S.A.4");
    hall.now += 499;
    assert_eq!(hall.take("bob", "S.A.1"), "taken S.A.1");
    hall.now += 1;
    assert_eq!(hall.take("bob", "S.A.1"), "held S.A.1");
    assert_eq!(hall.holder("S.A.4"), None);
    assert_eq!(hall.place("di", 1, None), "held S.A.4");
}

#[test]
fn expired_hold_reacquires_only_its_own_units() {
    let mut hall = Theatre::of_one_row(4);
    hall.take("ann", "S.A.1 S.A.2");
    hall.now += 500;
    hall.take("bob", "S.A.2");
    let again = confirm(hall.holds["ann"], "pay", None, true);
    assert_eq!(hall.run(again.clone()), "taken S.A.2");
    hall.now += 500;
    assert_eq!(hall.run(again), "sold S.A.1 S.A.2");
    assert_eq!(hall.sell("bob", "pay", "S.A.2"), "taken S.A.2");
}

#[test]
fn same_key_answers_the_same_units() {
    let mut hall = Theatre::of_one_row(6);
    let adjacent = || UnitFilter { adjacent: true, ..UnitFilter::default() };
    hall.take("ann", "S.A.3 S.A.4");
    assert_eq!(hall.best("bob", 2, adjacent()), "held S.A.1 S.A.2");
    assert_eq!(hall.take("ann", "S.A.4 S.A.3"), "held S.A.3 S.A.4 again");
    assert_eq!(hall.take("ann", "S.A.5 S.A.6"), "reused units");
    hall.run(release(hall.holds["ann"], "r"));
    hall.restart();
    assert_eq!(hall.best("bob", 2, adjacent()), "held S.A.1 S.A.2 again");
    assert_eq!(hall.place("bob", 2, None), "reused units");
}

/// These results are part of schema version 5. Replicas that chose otherwise would diverge.
#[test]
fn best_units_leave_no_single_one_when_they_can() {
    let mut hall = Theatre::new(&[section("S", &[row("A", 3), row("B", 4), row("C", 3)])]);
    for (key, picture) in
        [("a", "...hh....."), ("b", "...hhhh..."), ("c", "hh.hhhh..."), ("d", "hh.hhhhhh.")]
    {
        hall.place(key, 2, None);
        assert_eq!(hall.picture(), picture);
    }
    let adjacent = UnitFilter { adjacent: true, ..UnitFilter::default() };
    assert_eq!(hall.best("e", 2, adjacent), "NotAdjacent");
    assert_eq!(hall.place("e", 2, None), "held S.A.3 S.C.3");
}

#[test]
fn part_of_a_hold_is_confirmed_and_returned_by_name() {
    let mut hall = Theatre::of_one_row(4);
    hall.take("ann", "S.A.1 S.A.2 S.A.3");
    assert_eq!(hall.run(confirm(hall.holds["ann"], "pay", Some(2), false)), "invalid units");
    assert_eq!(hall.sell("ann", "pay", "S.A.1 S.A.4"), "invalid units");
    assert_eq!(hall.sell("ann", "pay", "S.A.1 S.A.3"), "sold S.A.1 S.A.3");
    assert_eq!(hall.sell("ann", "pay", "S.A.3 S.A.1"), "sold S.A.1 S.A.3 again");
    assert_eq!(hall.sell("ann", "pay", "S.A.1 S.A.2"), "reused units");
    assert_eq!(hall.sell("ann", "other", "S.A.1 S.A.2"), "invalid units");
    assert_eq!(hall.give_back("ann", "r", "S.A.2"), "invalid units");
    assert_eq!(hall.give_back("ann", "r", "S.A.1"), "sold S.A.3");
    hall.take("bob", "S.A.1");
    assert_eq!(hall.give_back("ann", "r", "S.A.1"), "sold S.A.3 again");
    assert_eq!(hall.give_back("ann", "r", "S.A.3"), "reused units");
    assert_eq!(hall.give_back("ann", "r", "S.A.2"), "reused units");
    assert_eq!((hall.picture().as_str(), hall.shard.stock()), ("h.S.", (2, 1, 1)));
}

#[test]
fn every_return_from_the_largest_hold_keeps_its_receipt() {
    let mut hall = Theatre::of_one_row(64);
    hall.place("ann", 64, None);
    hall.run(confirm(hall.holds["ann"], "pay", None, false));
    let units: Vec<String> = (1..=64).map(|seat| format!("S.A.{seat}")).collect();
    let returned = units.iter().take_while(|it| hall.give_back("ann", it, it) != "invalid key");
    let (singly, rest) = units.split_at(returned.count());
    assert!(singly.len() >= 16);
    assert!(hall.give_back("ann", "rest", &rest.join(" ")).starts_with("returned"));
    assert!(hall.give_back("ann", "rest", &rest.join(" ")).ends_with("again"));
    assert!(singly.iter().all(|it| hall.give_back("ann", it, it).ends_with("again")));
}

#[test]
fn blocked_unit_stays_with_its_buyer() {
    let mut hall = Theatre::of_one_row(3);
    hall.take("ann", "S.A.1");
    hall.edit(|record| record.blocked = vec![0b011]);
    assert_eq!((hall.picture().as_str(), hall.shard.stock()), ("hx.", (1, 1, 0)));
    assert_eq!(hall.sell("ann", "pay", "S.A.1"), "sold S.A.1");
    hall.give_back("ann", "r", "S.A.1");
    hall.restart();
    assert_eq!((hall.picture().as_str(), hall.shard.stock()), ("xx.", (1, 0, 0)));
    assert_eq!(hall.take("bob", "S.A.1 S.A.3"), "taken S.A.1");
    assert_eq!(hall.place("bob", 2, None), "InsufficientStock");
}

#[test]
fn late_block_does_not_undo_an_unblock() {
    let mut hall = Theatre::of_one_row(2);
    let block = SectionRecord { blocked: vec![1], ..hall.records().remove(0) };
    assert_eq!(hall.put(block.clone(), None), "needs a revision");
    assert_eq!(hall.put(block.clone(), Some(block.revision)), "stored");
    hall.edit(|record| record.blocked.clear());
    assert_eq!(hall.put(block.clone(), Some(block.revision)), "RevisionMismatch");
    assert_eq!(hall.picture(), "..");
}

#[test]
fn returned_licence_is_never_sold_again() {
    let mut hall = Theatre::new(&[SectionRecord { resale: false, ..section("S", &[row("A", 3)]) }]);
    let before = hall.records().remove(0);
    hall.place("ann", 3, None);
    hall.sell("ann", "pay", "S.A.1 S.A.2");
    hall.give_back("ann", "r", "S.A.1");
    hall.restart();
    assert_eq!(hall.picture(), "xS.");
    assert_eq!(hall.put(before.clone(), Some(before.revision)), "RevisionMismatch");
    assert_eq!(hall.take("bob", "S.A.1"), "taken S.A.1");
}

#[test]
fn sold_seat_outlives_every_retention() {
    let mut hall = Theatre::of_one_row(2);
    hall.take("ann", "S.A.1");
    hall.sell("ann", "pay", "S.A.1");
    hall.now += 1_000 * 86_400_000;
    hall.run(Command::Advance);
    hall.restart();
    assert_eq!(hall.take("bob", "S.A.1"), "taken S.A.1");
    assert_eq!(hall.holder("S.A.1").as_deref(), Some("ann"));
    assert_eq!(hall.give_back("ann", "r", "S.A.1"), "returned S.A.1");
}

fn adjust(change: Change) -> Command {
    Command::Adjust(Adjust {
        name: name(),
        key: format!("{change:?}"),
        change,
        reason: "r".into(),
        only_free: false,
        protect: None,
    })
}

#[test]
fn item_that_had_counted_units_takes_no_section() {
    let mut hall = Theatre::new(&[]);
    hall.run(adjust(Change::Raise(1)));
    assert_eq!(hall.take("ann", "S.A.1"), "invalid units");
    hall.place("ann", 1, None);
    hall.now += 500;
    assert_eq!(hall.run(adjust(Change::Lower(1))), "done");
    assert_eq!(hall.put(section("S", &[row("A", 1)]), None), "invalid item");
}

#[test]
fn total_of_a_distinct_item_counts_each_section_once() {
    let mut hall = Theatre::of_one_row(4);
    assert_eq!(hall.put(section("S", &[row("A", 4)]), None), "stored");
    assert_eq!(hall.edit(|record| record.category = Some("gold".into())), "stored");
    assert_eq!(hall.run(create()), "done");
    for command in [adjust(Change::Raise(1)), adjust(Change::Lower(1)), define(9)] {
        assert_eq!(hall.run(command), "UnitsAreNamed");
    }
    assert_eq!((hall.shard.audit().total, hall.shard.stock()), (Some(4), (4, 0, 0)));
}

#[test]
fn edited_plan_keeps_its_units_and_their_order() {
    let mut hall = Theatre::of_one_row(4);
    hall.take("ann", "S.A.3");
    let named = |names| RowPlan { places: RowPlaces::Names(names), ..row("A", 1) };
    let mut edit = |rows: &[RowPlan<'_>]| hall.edit(|it| it.rows = section("S", rows).rows);
    for other in [named("4\n3\n2\n1"), row("B", 4), row("A", 3), row("A", 5)] {
        assert_eq!(edit(&[other]), "invalid rows");
    }
    assert_eq!(edit(&[row("A", 2), named("3\n4")]), "stored");
    assert_eq!(hall.holder("S.A.3").as_deref(), Some("ann"));
}

#[test]
fn map_misses_no_change_across_a_restart_or_a_recovery() {
    let mut hall = Theatre::new(&["S", "T"].map(|name| section(name, &[row("A", 4)])));
    let first = Some(hall.map(None).revision);
    assert!(hall.map(first).sections.is_empty());
    let lagging = loaded(&whole(&mut hall.shard.ledger), unswept()).expect("its own pages");
    hall.take("ann", "T.A.1");
    let second = hall.map(first);
    assert_eq!((second.is_full, &second.sections), (false, &vec![("T".to_owned(), vec![0x40])]));
    let stale = lagging.hall_view(name().borrowed()).expect("an item").map(Some(second.revision));
    assert_eq!((stale.revision, stale.sections.len()), (second.revision, 0));
    hall.restart();
    assert!(hall.map(first).sections.contains(&second.sections[0]));
    hall.shard.ledger.set_lost_ids_aside(UnixMs(hall.now));
    assert!(hall.map(Some(second.revision)).is_full);
}

#[test]
fn sections_are_erased_with_their_item_a_few_at_a_time() {
    let sections: Vec<_> = (0..20).map(|n| section(&n.to_string(), &[row("A", 4)])).collect();
    let mut hall = Theatre::new(&sections);
    let old = hall.map(None).revision;
    hall.take("ann", "19.A.1");
    hall.sell("ann", "pay", "19.A.1");
    hall.run(Command::Retire(Retire { name: name() }));
    let pages = [(); 4].map(|()| {
        hall.run(Command::Advance);
        hall.restart();
        whole(&mut hall.shard.ledger).len()
    });
    assert!(pages[0] > pages[1] && pages[3] == 1, "{pages:?}");
    hall.run(create());
    assert!(hall.map(Some(old)).is_full);
}

#[test]
fn bitmaps_that_contradict_the_counters_pause_the_item() {
    let mut hall = Theatre::of_one_row(4);
    let key = holds::item::lookup::first_bucket(ItemRef { home: ShardId(0), item: ItemNumber(1) });
    let stock = &mut hall.shard.ledger.buckets.get_mut(&key).expect("its bucket").stock;
    stock.replace_taken(TakenUnits::default(), TakenUnits { held: 0, sold: 1 });
    hall.shard.one(1, place("ann", "k", 1));
    assert_eq!(hall.shard.ledger.figures().invariant_broken, 1);
}

#[test]
fn damaged_pages_of_a_hall_never_panic() {
    let mut hall = Theatre::new(&[section("S", &[row("A", 70), row("B", 3)])]);
    hall.take("ann", "S.A.1 S.B.2");
    let pages = whole(&mut hall.shard.ledger);
    for (key, page) in &pages {
        for (at, byte) in (0..page.len()).flat_map(|at| [0, 1, 0x7f, 0xfc].map(|it| (at, it))) {
            let mut damaged = pages.clone();
            damaged.get_mut(key).expect("the page")[at] = byte;
            let Ok(ledger) = loaded(&damaged, unswept()) else { continue };
            drop(ledger.hold_of_unit(name().borrowed(), "S.A.1"));
            Shard { ledger }.one(900, place("bob", "k", 3));
        }
    }
}
