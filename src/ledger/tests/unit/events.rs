//! Events: folded from the start, they are the ledger's state.

use std::collections::BTreeSet;

use super::batch_placement::{command, open};
use super::*;
use crate::events::{EntryEvents, EventData, EventFilter, EventKind, EventKinds};

/// The state that a consumer derives.
#[derive(Default)]
struct Fold {
    holds: BTreeMap<HoldId, HoldView>,
    stock: BTreeMap<BucketRef, [u64; 3]>,
    items: BTreeMap<ItemName, (u64, u64, Mode)>,
    kinds: BTreeSet<&'static str>,
}

/// Returns a view without the fields that differ between an event and a read.
fn timeless(view: &HoldView) -> HoldView {
    let revision = if view.state == HoldState::Expired { 0 } else { view.revision };
    HoldView { now: UnixMs(0), revision, ..view.clone() }
}

impl Fold {
    /// Applies the events of the last entry, which must be equal on all replicas.
    fn follow(&mut self, replicas: &mut [Shard; 2]) {
        let notes = replicas.each_mut().map(|shard| {
            let mut notes = Vec::new();
            shard.ledger.take_events(&mut notes);
            notes
        });
        if notes.iter().all(Vec::is_empty) {
            return;
        }
        let filter = EventFilter { tenant: "t".into(), item: None, kinds: EventKinds::ALL };
        let (index, key) = (replicas[0].ledger.applied().0, settings().tag_key);
        let entries = notes.each_ref().map(|notes| EntryEvents::parse(index, notes, &filter, &key));
        let [events, others] = entries.each_ref().map(|entry| {
            let events = entry.as_ref().expect("valid notes").events(0);
            events.collect::<Option<Vec<_>>>().expect("valid records")
        });
        assert_eq!(events, others);
        for (step, event) in (0..).zip(events) {
            assert_eq!(event.step, step);
            self.kinds.insert(event.kind.name());
            match event.data {
                EventData::Hold { view, returned, .. } => {
                    let known = self.holds.insert(view.id, timeless(&view));
                    assert_eq!(known.is_none(), event.kind == EventKind::Placed);
                    let before = known.filter(|_| event.kind == EventKind::Returned);
                    assert_eq!(returned, before.map(|before| before.sold - view.sold));
                }
                EventData::Stock { bucket, figures, .. } => {
                    let figures = [figures.available, figures.held, figures.sold];
                    assert_ne!(self.stock.insert(bucket, figures), Some(figures));
                }
                EventData::Item(item) if event.kind == EventKind::ItemDeleted => {
                    self.items.remove(&item.name);
                }
                EventData::Item(item) => {
                    self.items.insert(item.name.clone(), (item.revision, item.total, item.mode));
                }
            }
        }
    }

    fn assert_equals(&self, ledger: &Ledger) {
        let live = self.holds.values().filter(|hold| hold.state == HoldState::Held);
        assert_eq!(live.count() as u64, ledger.figures().holds_held);
        let Found::Item(item) = ledger.run_query(&Query::Item(name())) else {
            return assert!(self.items.is_empty());
        };
        assert_eq!(self.items[&name()], (item.revision, item.total, item.mode));
        for bucket in ledger.buckets_of(item.item_ref()) {
            let stock = &bucket.stock;
            assert_eq!(self.stock[&bucket.key], [stock.available(), stock.held(), stock.sold()]);
        }
        let all =
            Query::Holds { name: name(), buyer: None, state: None, after: None, limit: 9_999 };
        let Found::Holds { holds, .. } = ledger.run_query(&all) else { panic!("no holds") };
        for hold in holds {
            let mut folded = self.holds[&hold.id].clone();
            // A read shows the expiry before the sweep does.
            if folded.state == HoldState::Held && folded.expires_at <= hold.now {
                folded.state = HoldState::Expired;
            }
            assert_eq!(timeless(&folded), timeless(&hold));
        }
    }
}

/// The second replica places one by one, and restarts from its pages now and then.
#[test]
fn folded_events_equal_the_state_after_every_entry_on_every_replica() {
    let mut kinds = BTreeSet::new();
    for seed in 1..=12_u64 {
        println!("seed {seed}");
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (limited, mut fold, mut now) = (seed % 2 == 0, Fold::default(), 2_000);
        let mut replicas = [Shard::new(settings()), Shard::new(settings())];
        for shard in &mut replicas {
            shard.ledger.record_events();
            open(shard, limited);
        }
        for _ in 0..150 {
            fold.follow(&mut replicas);
            fold.assert_equals(&replicas[0].ledger);
            let second = &mut replicas[1].ledger;
            if random.below(20) == 0 {
                *second = loaded(&whole(second), settings()).expect("its own pages");
                second.record_events();
            }
            second.context.one_by_one = true;
            let is_late = random.below(15) == 0;
            now += random.below(if is_late { 20_000_000 } else { 200 });
            let recent = fold.holds.values().filter(|hold| hold.placed_at.0 + 1_500 > now);
            let holds: Vec<_> = recent.map(|hold| hold.id).collect();
            let mut commands = Vec::new();
            if is_late && random.below(3) == 0 {
                commands = vec![Command::Retire(Retire { name: name() }), define(500)];
            }
            commands.extend((0..random.below(8)).map(|_| command(&mut random, &holds, limited)));
            commands.extend((0..random.below(8)).map(|_| random_command(&mut random, &holds)));
            replicas.iter_mut().for_each(|shard| drop(shard.apply(now, commands.clone())));
        }
        kinds.append(&mut fold.kinds);
    }
    assert_eq!(kinds.len(), 9, "{kinds:?}");
}

#[test]
fn two_returns_in_one_entry_each_say_their_units() {
    let mut shard = Shard::new(settings());
    shard.one(1_000, define(9));
    let (hold, tenant) = (shard.hold(1_000, place("ann", "k", 3)).id, || "t".to_owned());
    let give_back = |key: &str, quantity| {
        Command::Return(Return {
            hold,
            tenant: tenant(),
            key: key.to_owned(),
            quantity,
            ..Return::default()
        })
    };
    shard.ledger.record_events();
    let returns = [give_back("a", Some(2)), give_back("a", Some(2)), give_back("b", None)];
    shard.apply(1_000, [confirm(hold, "pay", None, false)].into_iter().chain(returns).collect());
    let mut notes = Vec::new();
    shard.ledger.take_events(&mut notes);
    let kinds = EventKinds::parse("hold").expect("valid");
    let (filter, key) = (EventFilter { tenant: tenant(), item: None, kinds }, settings().tag_key);
    let entry =
        EntryEvents::parse(shard.ledger.applied().0, &notes, &filter, &key).expect("valid notes");
    let units = entry.events(0).flatten().map(|event| {
        let EventData::Hold { view, returned, .. } = event.data else { panic!("not a hold") };
        (view.sold, returned)
    });
    assert_eq!(Vec::from_iter(units), [(3, None), (1, Some(2)), (0, Some(1))]);
}

#[test]
fn notes_of_a_batch_are_small_and_have_no_keys() {
    let mut shard = Shard::new(settings());
    shard.one(1_000, define(2_000));
    shard.ledger.record_events();
    shard.apply(1_000, (0..1_000).map(|n| place(&format!("b{n:07}"), "secret", 1)).collect());
    let mut notes = Vec::new();
    shard.ledger.take_events(&mut notes);
    assert!((8_000..16_000).contains(&notes.len()), "{}", notes.len());
    assert!(!String::from_utf8_lossy(&notes).contains("secret"));
}
