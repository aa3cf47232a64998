//! The ledger's methods, and those of its commands, answers and views.

use holdfast::ledger::{
    Answer, Batch, Commands, DefineSpread, Delete, Demand, Duty, DutyCursor, Found, HoldState,
    ItemRef, Ledger, LogIndex, Mode, Placement, Precheck, Query, Refusal, RegionOrdinal,
    RegionPlan, Scope, ShardId, UnixMs, home_shard,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;

fn batch(commands: impl Into<Vec<Command>>) -> Batch {
    Batch { stamp: UnixMs(1_000), commands: commands.into() }
}

fn selling() -> Ledger {
    let mut ledger = Ledger::new(ShardId(0), settings(1));
    ledger.apply(LogIndex(1), &batch([Command::Define(shirt())]));
    ledger
}

#[test]
fn placement_is_expanded_to_the_hold_that_a_query_finds() {
    let (mut leader, mut follower) = (selling(), selling());
    let entry = batch([placing("a", 3), Command::Advance]);
    let answers = leader.apply(LogIndex(2), &entry);
    follower.apply_unanswered(LogIndex(2), &entry);
    assert_eq!(follower.digest(), leader.digest());

    let Answer::Placed(placed) = &answers[0] else { panic!("{answers:?}") };
    let hold = Box::new(placed.view(place("a", 3).asked()));
    let query = Query::Hold { id: placed.id, tenant: "default".to_owned() };
    assert_eq!(follower.query(&query), Found::Hold(hold.clone()));
    assert_eq!(
        (hold.state, hold.state.word(), hold.is_waiting()),
        (HoldState::Held, "held", false)
    );
    let expanded = Answer::Hold { hold, replayed: false };
    assert_eq!(answers[0].clone().shown(place("a", 3).asked()), expanded);
    assert_eq!(answers[0].clone().shown_to(&entry.commands[0]), expanded);
    assert_eq!(entry.shown(answers), [expanded, Answer::Advanced { swept: 0 }]);
}

#[test]
fn prechecks_agree_singly_and_together() {
    let (ledger, small, large) = (selling(), place("a", 3), place("b", 5));
    let places = [Some(small.asked()), None, Some(large.asked())];
    let (mut prefetched, mut all) = (Vec::new(), Vec::new());
    ledger.look_at(places.into_iter(), &mut prefetched);
    ledger.foresee_all(places.into_iter(), &prefetched, &mut all);

    let admitted = ledger.foresee_place(small.asked(), prefetched[0]);
    let Precheck::Admit(demand @ Demand { quantity: 3, free: 4, .. }) = admitted else {
        panic!("{admitted:?}")
    };
    let refusal = Answer::Refused(Refusal::InsufficientStock { available: 4 });
    assert_eq!(ledger.foresee(&placing("b", 5)), Precheck::Answer(refusal.clone()));
    assert_eq!(all, [Some(Ok(demand).into()), None, Some(Err(Box::new(refusal)).into())]);
}

#[test]
fn item_on_two_shards_has_owners_a_duty_and_a_copy_to_pause() {
    let home = home_shard(name("shirt").borrowed(), 2);
    let other = ShardId(1 - home.0);
    let [mut ledger, mut copy] = [home, other].map(|shard| Ledger::new(shard, settings(2)));
    let regions = [("default".to_owned(), RegionPlan { quota: 4, floor: 0, buckets: 2 })].into();
    let shards = [("default".to_owned(), vec![home, other])].into();
    let spread = DefineSpread { define: Define { regions, ..shirt() }, shards };
    let answers = ledger.apply(LogIndex(1), &batch([Command::DefineSpread(spread)]));
    let Answer::Item { item, .. } = &answers[0] else { panic!("{answers:?}") };
    assert_eq!(ledger.item_numbered(home, item.number).as_ref(), Some(&**item));
    assert_eq!(item.behind().collect::<Vec<_>>(), [other]);
    for buyer in ["ann", "bob", "cy", "dee", "eve"] {
        let at = xxh3_64_with_seed(buyer.as_bytes(), item.buyers_seed(RegionOrdinal(0))) % 2;
        assert_eq!(item.owner(None, Some(buyer), "k"), Some(item.buckets[at as usize]));
    }
    assert_eq!(item.owner(Some("moon"), None, "k"), None);

    let (duties, _) = ledger.duties_from(DutyCursor::default(), 8);
    let duty = duties.into_iter().find(|duty| matches!(duty, Duty::Configure { .. }));
    let Some(Duty::Configure { shard, configure }) = duty else { panic!("no duty to configure") };
    assert_eq!((shard, configure.mode), (other, Mode::Open));
    copy.apply(LogIndex(1), &batch([Command::Configure(configure.clone())]));
    let item = ItemRef { home, item: item.number };
    let pause = copy.pause_of_copy(item).expect("the shard has a copy");
    assert_eq!((pause.mode, pause.revision), (Mode::Paused, configure.revision + 1));
    assert_eq!(ledger.pause_of_copy(item), None);
}

#[test]
fn command_reports_its_scope_and_schema_version() {
    let (place, command) = (place("a", 1), placing("a", 1));
    assert_eq!(command.scope(), Scope::Placing(place.asked().key_scope()));
    assert_eq!((place.asked().key_scope().key, place.asked().asked()), ("a", place.asked()));
    assert!(command.is_place() && command.is_keyed() && !Command::Advance.is_keyed());
    assert_eq!(command.clone().map_place(|it| it.quantity), holdfast::ledger::CommandOf::Place(1));

    let strict = Define { definition: shirt().definition.requiring_buyer(), ..shirt() };
    assert!(strict.definition.buyer_required());
    let delete = Command::DeleteBegin(Delete::at_revision(name("shirt"), 1));
    let entry = batch([command, Command::Define(shirt()), Command::Define(strict), delete]);
    assert_eq!(entry.commands.iter().map(|it| it.since().0).collect::<Vec<_>>(), [1, 1, 4, 4]);
    assert_eq!((entry.count(), entry.budget(), Batch::default().count()), (4, None, 0));
    assert_eq!((entry.placing(0), entry.placing(1)), (Some(place.asked()), None));
    assert_eq!((entry.other(0), entry.other(1)), (None, Some(&entry.commands[1])));
}
