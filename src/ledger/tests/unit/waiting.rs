//! The waiting list, case by case. `waiting_model.rs` checks the rule under random commands.

use super::*;

const HOUR: u64 = 3_600_000;
const RULES: WaitingRules = WaitingRules { max: 10_000, longest_ms: 24 * HOUR };

fn define_as(total: Option<u64>, definition: Definition) -> Command {
    let (regions, if_revision) = (BTreeMap::new(), None);
    Command::Define(Define {
        name: name(),
        total,
        regions,
        definition,
        if_revision,
        ..Define::default()
    })
}

fn with_list(mut definition: Definition, rules: WaitingRules) -> Definition {
    definition.settings.waiting = Some(rules);
    definition
}

pub(super) fn define_list(total: u64, max: u32) -> Command {
    define_as(Some(total), with_list(definition(), WaitingRules { max, ..RULES }))
}

fn shard_of(total: u64) -> Shard {
    let mut shard = Shard::new(settings());
    shard.one(0, define_list(total, RULES.max));
    shard
}

/// Adds `wait_ms` to a placement.
pub(super) fn waiting(command: Command, wait_ms: u64) -> Command {
    let Command::Place(plain) = command else { panic!("{command:?} is no placement") };
    let options = PlaceOptions { wait_ms: Some(wait_ms), ..PlaceOptions::default() };
    Command::Place(Place { options, ..plain })
}

fn wait(buyer: &str, quantity: u64) -> Command {
    waiting(place(buyer, "wait", quantity), 10 * HOUR)
}

fn crowd(count: usize) -> Vec<Command> {
    (0..count).map(|n| wait(&format!("w{n}"), 1)).collect()
}

pub(super) fn adjust(key: &str, change: Change) -> Command {
    Command::Adjust(Adjust {
        name: name(),
        key: key.into(),
        change,
        reason: "count".into(),
        only_free: false,
        protect: None,
    })
}

fn raise(units: u64) -> Command {
    adjust(&units.to_string(), Change::Raise(units))
}

pub(super) fn set_mode(mode: Mode) -> Command {
    Command::SetMode(SetMode { name: name(), mode })
}

fn extend(hold: HoldId, ttl_ms: u64) -> Command {
    let key = ttl_ms.to_string();
    Command::Extend(Extend { hold, tenant: "t".into(), key, ttl_ms: Some(ttl_ms) })
}

pub(super) fn state_of(hold: &HoldView) -> &'static str {
    hold.state.word()
}

fn states<const N: usize>(shard: &Shard, holds: [HoldId; N]) -> [&'static str; N] {
    holds.map(|id| state_of(&shard.ledger.hold_view(&id, "t").expect("remembered")))
}

fn refused(refusal: impl Into<Refusal>) -> Answer {
    Answer::Refused(refusal.into())
}

fn invalid_field(answer: Answer) -> String {
    let Answer::Refused(Refusal::Invalid { field, .. }) = answer else { panic!("{answer:?}") };
    field
}

#[test]
fn released_offer_passes_to_the_next_before_the_next_command() {
    let mut shard = shard_of(1);
    let [ann, bob, cat] = ["ann", "bob", "cat"].map(|buyer| shard.hold(1, wait(buyer, 1)).id);
    assert_eq!(states(&shard, [ann, bob, cat]), ["held", "waiting", "waiting"]);
    let answers = shard.apply(2, vec![release(ann, "r"), place("eve", "k", 1), release(bob, "r")]);
    assert_eq!(answers[1], refused(Refusal::SoldOutWithList { may_return: true, waiting: 1 }));
    assert_eq!(states(&shard, [ann, bob, cat]), ["released", "released", "held"]);
}

#[test]
fn group_is_passed_only_while_the_units_do_not_cover_it() {
    let mut shard = shard_of(0);
    let [group, one] = [("g", 3), ("o", 1)].map(|(who, n)| shard.hold(1, wait(who, n)).id);
    shard.one(2, raise(2));
    let newcomer = shard.hold(2, place("n", "k", 1)).id;
    assert_eq!(states(&shard, [group, one, newcomer]), ["waiting", "held", "held"]);
    let late = shard.hold(3, wait("l", 1)).id;
    shard.one(4, raise(3));
    assert_eq!(states(&shard, [group, late]), ["held", "waiting"]);
}

#[test]
fn wait_counts_for_its_buyer_and_not_for_the_bucket() {
    let mut shard = shard_of(0);
    shard.hold(1, waiting(place("ann", "first", 3), 100));
    let limit = Refusal::BuyerLimit { limit: 4, held: 3, sold: 0 };
    assert_eq!(shard.one(2, wait("ann", 2)), refused(limit));
    assert_eq!((shard.stock(), shard.ledger.next_due()), ((0, 0, 0), Some(UnixMs(101))));
    assert_eq!(shard.ledger.remembered_holds("t"), 1);
    assert_eq!(shard.hold(101, wait("ann", 4)).state, HoldState::Waiting);
    assert_eq!(shard.stock(), (0, 0, 0), "an ended wait frees nothing");
    assert!(shard.audit().buckets[0].holds);
}

#[test]
fn late_offer_is_remembered_and_gets_its_whole_lifetime() {
    let mut shard = shard_of(0);
    let hold = shard.hold(1, wait("ann", 1)).id;
    let late = 10 * HOUR;
    shard.one(late, raise(1));
    assert_eq!(shard.hold(late + 499, wait("ann", 1)).expires_at, UnixMs(late + 500));
    assert_eq!(shard.hold(late + 499, extend(hold, 1_000)).expires_at, UnixMs(late + 1_499));
    let spent = Refusal::ExtendBudgetSpent { extends_used: 1, latest: UnixMs(late + 3_000) };
    assert_eq!(shard.one(late + 1_400, extend(hold, 2_000)), refused(spent));
}

#[test]
fn due_units_are_promised_against_placements_and_reacquires() {
    let mut shard = shard_of(60);
    let held = (0..60).map(|n| shard.hold(1, place(&format!("h{n}"), "k", 1)).id);
    let held: Vec<HoldId> = held.collect();
    shard.apply(2, crowd(60));
    shard.one(501, Command::Advance);
    let bucket = &shard.audit().buckets[0];
    assert_eq!((bucket.available, bucket.due), (0, 57), "the entry's budget is spent");
    let promised = refused(Refusal::InsufficientStock { available: 0 });
    for sniper in [place("eve", "k", 1), confirm(held[59], "c", None, true)] {
        assert_eq!(shard.ledger.precheck(&sniper), Precheck::Answer(promised.clone()));
        assert_eq!(shard.one(501, sniper), promised);
    }
    assert_eq!(shard.hold(501, wait("eve", 1)).state, HoldState::Waiting);
}

#[test]
fn run_of_placements_takes_no_promised_units() {
    let mut shard = shard_of(0);
    shard.apply(1, crowd(60));
    shard.one(2, raise(60));
    let snipers: Vec<Command> = (0..9).map(|n| place(&format!("s{n}"), "k", 1)).collect();
    let promised = refused(Refusal::InsufficientStock { available: 0 });
    let (mut prefetched, mut prechecks) = (Vec::new(), Vec::new());
    let places = Vec::from_iter(snipers.iter().map(Command::placing));
    shard.ledger.prefetch_places(&places, &mut prefetched);
    shard.ledger.precheck_all(&places, &prefetched, &mut prechecks);
    assert_eq!(prechecks, vec![Some(Precheck::Answer(promised.clone())); 9]);
    assert_eq!(shard.apply(2, snipers), vec![promised; 9]);
}

#[test]
fn sold_out_item_admits_waits_until_its_list_is_full() {
    let mut shard = Shard::new(settings());
    shard.one(0, define_list(0, 1));
    assert!(matches!(shard.ledger.precheck(&wait("ann", 1)), Precheck::Admit(_)));
    let first = shard.hold(1, wait("ann", 1));
    assert_eq!(shard.one(1, wait("bob", 1)), refused(Refusal::WaitingListFull { max: 1 }));
    assert_eq!(shard.hold(1, wait("ann", 1)), first, "a retry needs no room");
    let reused = Refusal::KeyReused { field: "wait_ms".into() };
    assert_eq!(shard.one(1, place("ann", "wait", 1)), refused(reused));
}

#[test]
fn entry_makes_at_most_2048_offers_and_the_rest_are_due_at_once() {
    let mut shard = Shard::new(Settings { sweep_max: 65_536, ..settings() });
    shard.one(0, define_list(0, RULES.max));
    shard.apply(1, crowd(2_200));
    shard.apply(2, [vec![Command::Advance; 600], vec![raise(2_190)]].concat());
    assert_eq!((shard.stock(), shard.ledger.next_due()), ((142, 2_048, 0), Some(UnixMs(2))));
    assert_eq!(shard.one(2, Command::Advance), Answer::Advanced { swept: 128 });
    assert_eq!(shard.one(2, Command::Advance), Answer::Advanced { swept: 14 });
    assert_eq!(shard.ledger.next_due(), Some(UnixMs(502)));
}

#[test]
fn backlog_of_one_item_does_not_delay_the_offer_of_another() {
    let mut shard = shard_of(0);
    shard.one(0, of_other(define_list(1, 9)));
    let [ann, bob] = ["ann", "bob"].map(|buyer| shard.hold(1, of_other(wait(buyer, 1))).id);
    shard.apply(1, crowd(60));
    shard.one(2, raise(60));
    shard.one(2, release(ann, "r"));
    assert_eq!(states(&shard, [bob]), ["held"]);
}

#[test]
fn item_that_may_not_sell_makes_no_offers_and_asks_for_no_entries() {
    let window = |opens_at, closes_at| {
        define_as(None, with_list(Definition { opens_at, closes_at, ..definition() }, RULES))
    };
    for (stop, resume) in [
        (set_mode(Mode::Paused), set_mode(Mode::Open)),
        (window(None, Some(UnixMs(2))), window(None, None)),
        (window(Some(UnixMs(900)), None), Command::Advance),
    ] {
        let mut shard = shard_of(0);
        let hold = shard.hold(1, wait("ann", 1)).id;
        shard.apply(2, vec![stop, raise(1)]);
        assert_eq!(states(&shard, [hold]), ["waiting"]);
        assert!(shard.ledger.next_due() >= Some(UnixMs(900)));
        shard.one(900, resume);
        assert_eq!(states(&shard, [hold]), ["held"]);
    }
}

#[test]
fn wait_that_has_run_out_gets_no_units_even_unswept() {
    let mut shard = shard_of(0);
    let short = ["a", "b", "c", "d", "e"].map(|buyer| waiting(place(buyer, "k", 1), 9));
    let short = short.map(|command| shard.hold(1, command).id);
    let long = shard.hold(1, wait("z", 1)).id;
    shard.one(10, raise(1));
    assert_eq!((states(&shard, short), states(&shard, [long])), (["expired"; 5], ["held"]));
}

#[test]
fn closing_ends_the_waits_and_only_then_the_item_can_be_deleted() {
    let mut shard = shard_of(0);
    let hold = shard.hold(1, wait("ann", 2)).id;
    let retire = || Command::Retire(Retire { name: name() });
    assert_eq!(shard.one(2, retire()), refused(Refusal::OpenWaits { waiting: 2 }));
    shard.one(3, set_mode(Mode::Closed));
    assert_eq!((states(&shard, [hold]), shard.ledger.next_due()), (["expired"], None));
    assert!(matches!(shard.one(4, retire()), Answer::Retired { .. }));
    shard.one(5, Command::Advance);
    assert_eq!(whole(&mut shard.ledger).len(), 1, "only the meta page is left");
}

#[test]
fn waits_that_outlast_their_retention_leave_the_list() {
    let mut shard = shard_of(0);
    shard.apply(1, crowd(20));
    shard.one(99 * HOUR, raise(1));
    assert_eq!(shard.ledger.waiting_figures().totals, WaitingTotals::default());
    assert_eq!((shard.stock(), shard.ledger.next_due()), ((1, 0, 0), None));
}

#[test]
fn removed_setting_keeps_the_places_and_the_single_bucket() {
    let mut shard = shard_of(0);
    let hold = shard.hold(1, wait("ann", 1)).id;
    shard.one(2, define(0));
    assert_eq!(invalid_field(shard.one(2, wait("bob", 1))), "wait_ms");
    let plan = RegionPlan { quota: 0, floor: 0, buckets: 1 };
    let add_region = Command::SetLayout(SetLayout {
        name: name(),
        item: ItemNumber(1),
        if_revision: 2,
        regions: BTreeMap::from([("default".into(), plan), ("eu".into(), plan)]),
        shards: BTreeMap::from([("eu".into(), vec![ShardId(0)])]),
    });
    assert_eq!(invalid_field(shard.one(2, add_region)), "regions");
    shard.one(3, raise(1));
    assert_eq!(states(&shard, [hold]), ["held"]);
}

#[test]
fn settings_need_version_5() {
    assert_eq!(
        (define(1).since(), define_list(1, 1).since()),
        (SchemaVersion(1), SchemaVersion(5))
    );
}
