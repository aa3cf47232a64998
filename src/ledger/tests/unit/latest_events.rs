//! The summary that a node keeps of deleted events. `twins/latest.rs` checks it for every feature.

use super::*;
use crate::events::{ALL_TENANTS, EventFilter, EventKinds, LatestEvents};

fn end_for(latest: &LatestEvents, tenant: &str, types: &str) -> u64 {
    let kinds = EventKinds::parse(types).expect("valid types");
    latest.end_for(&EventFilter { tenant: tenant.into(), item: None, kinds })
}

fn of_quiet_tenant() -> ItemName {
    ItemName { tenant: "quiet".into(), ..name() }
}

/// Returns the notes of the entries 1 to 5. The quiet tenant's last is the third.
fn notes_of_two_tenants() -> Vec<Vec<u8>> {
    let mut shard = Shard::new(settings());
    shard.ledger.record_events();
    let mut all = Vec::new();
    let mut apply = |commands| {
        let answers = shard.apply(1_000, commands);
        let mut notes = Vec::new();
        shard.ledger.take_events(&mut notes);
        all.push(notes);
        answers
    };
    let quiet = Define { name: of_quiet_tenant(), total: Some(9), ..Define::default() };
    apply(vec![define(9), Command::Define(quiet)]);
    let Answer::Hold { hold, .. } = apply(vec![place("ann", "k", 1)]).remove(0) else {
        panic!("no hold")
    };
    let of_quiet = Command::Place(kit::place(of_quiet_tenant(), Some("bob"), "k", 1));
    apply(vec![place("bob", "k", 1), of_quiet]);
    apply(vec![confirm(hold.id, "pay", None, false)]);
    apply(vec![place("cy", "k", 1), place("di", "k", 1)]);
    all
}

fn summary_of<'a>(entries: impl Iterator<Item = (u64, &'a Vec<u8>)>) -> LatestEvents {
    let mut latest = LatestEvents::default();
    for (index, notes) in entries {
        latest.add(index, notes).expect("valid notes");
    }
    latest
}

#[test]
fn reader_has_missed_only_the_events_of_its_tenant_and_types() {
    let latest = summary_of((1..).zip(&notes_of_two_tenants()));
    for (tenant, types, end) in [
        ("t", "hold.placed", 5),
        ("t", "hold.confirmed,hold.returned", 4),
        ("t", "hold.returned", 0),
        ("t", "item", 1),
        ("quiet", "hold,stock,item", 3),
        ("quiet", "stock", 3),
        ("quiet", "hold.confirmed,hold.returned", 0),
        ("later", "hold,stock,item", 0),
        (ALL_TENANTS, "hold", 5),
        (ALL_TENANTS, "hold.confirmed", 4),
    ] {
        assert_eq!(end_for(&latest, tenant, types), end, "{tenant}: {types}");
    }
}

#[test]
fn reader_of_one_item_has_missed_the_events_of_any_item() {
    let latest = summary_of((1..).zip(&notes_of_two_tenants()));
    let filter = EventFilter { tenant: "t".into(), item: Some("y".into()), kinds: EventKinds::ALL };
    assert_eq!(latest.end_for(&filter), 5);
}

#[test]
fn entries_that_are_added_again_or_in_any_order_give_the_same_summary() {
    let notes = notes_of_two_tenants();
    let entries = Vec::from_iter((1..).zip(&notes));
    let twice = entries.iter().chain(entries.iter().rev()).copied();
    assert_eq!(summary_of(twice), summary_of(entries.iter().copied()));
}

#[test]
fn malformed_notes_add_nothing() {
    let mut latest = LatestEvents::default();
    assert_eq!(latest.add(1, &[0xff; 9]), None);
    assert_eq!(latest, LatestEvents::default());
}
