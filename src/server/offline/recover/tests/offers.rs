//! No step of a recovery offers units to a waiting buyer. The resume does.

use holdfast_ledger::shop::cart::{CartDriver, CartOrder, CartSurvey};
use holdfast_ledger::{
    Adjust, Answer, Change, Command, Define, Definition, Delete, Found, HoldState, ItemName,
    ItemNumber, ItemSettings, Ledger, Mode, Place, PlaceOptions, Query, Release, SetMode, ShardId,
    UnixMs, WaitingRules, home_shard,
};

use super::{HOME, OTHER, settings};
use crate::kit;
use crate::offline::recover::pause::apply_command;
use crate::offline::recover::reconciliation::{reconcile_shards, set_lost_ids_aside};
use crate::raft::fixtures::define;

/// Longer than a hold lasts, and shorter than a wait, in ms.
const LATER: UnixMs = UnixMs(3_600_000);
const WAIT_MS: u64 = 36_000_000;

fn item_on(shard: ShardId) -> ItemName {
    let mut names = (0..).map(|n| ItemName { tenant: "t".to_owned(), item: format!("i{n}") });
    names.find(|name| home_shard(name.borrowed(), 2) == shard).expect("one of them lives there")
}

/// Returns two shards with an item of one unit each. The item on `HOME` has a waiting list.
fn shop() -> Vec<Ledger> {
    let mut ledgers: Vec<Ledger> = [HOME, OTHER].map(|it| Ledger::new(it, settings(2))).into();
    let Command::Define(plain) = define(item_on(HOME), 1) else { unreachable!() };
    let list = ItemSettings { waiting: Some(WaitingRules::default()), ..ItemSettings::default() };
    let definition = Definition { limit_per_buyer: Some(1), ..plain.definition.clone() };
    let listed = Define { definition: Definition { settings: list, ..definition }, ..plain };
    apply_command(&mut ledgers, HOME, Command::Define(listed));
    apply_command(&mut ledgers, OTHER, define(item_on(OTHER), 1));
    ledgers
}

fn one_on(shard: ShardId, buyer: &str) -> Place {
    let (name, buyer, key) = (item_on(shard), Some(buyer.to_owned()), "k".to_owned());
    Place { name, buyer, key, quantity: 1, ..Place::default() }
}

/// Adds buyers to the list, behind one who takes the unit if it is free.
fn queue(ledgers: &mut [Ledger], buyers: usize) {
    apply_command(ledgers, HOME, Command::Place(one_on(HOME, "first")));
    let options = PlaceOptions { wait_ms: Some(WAIT_MS), ..PlaceOptions::default() };
    for buyer in 0..buyers {
        let place = one_on(HOME, &format!("w{buyer}"));
        let place = Place { options: options.clone(), ..place };
        apply_command(ledgers, HOME, Command::Place(place));
    }
    assert_eq!(waiting(ledgers), buyers as u64);
}

fn restock(ledgers: &mut [Ledger], units: u64) {
    let (key, reason) = ("more".to_owned(), "restock".to_owned());
    let adjust = Adjust {
        name: item_on(HOME),
        key,
        change: Change::Raise(units),
        reason,
        only_free: false,
        protect: None,
    };
    apply_command(ledgers, HOME, Command::Adjust(adjust));
}

fn waiting(ledgers: &[Ledger]) -> u64 {
    ledgers[0].waiting_figures().totals.holds
}

/// Places a cart and its line, but does not complete it.
fn gather(ledgers: &mut [Ledger], cart: ShardId, line: ShardId) {
    let hold = |shard| one_on(shard, "ann");
    let order = CartOrder { cart: hold(cart), lines: vec![hold(line)] };
    let (site, life_ms) = ledgers[usize::from(line.0)].site_of(&order.lines[0]).expect("an item");
    let (sites, doubtful) = (vec![site], Vec::new());
    let survey = CartSurvey { sites, life_ms, doubtful, refused: None, open_by: UnixMs(0) };
    let mut driver = CartDriver::new(&order, survey);
    for shard in [cart, line] {
        let (step, command) = driver.pending().remove(0);
        let answer = apply_command(ledgers, shard, command.clone()).expect("such a shard");
        let answer = answer.expanded_for(&command);
        assert!(matches!(answer, Answer::Hold { .. }), "{answer:?}");
        driver.advance(step, answer);
    }
}

/// Recovers, loads the result as the new node does, and resumes. Nobody is served before the
/// resume, and everybody after it.
#[track_caller]
fn assert_served_by_the_resume(mut ledgers: Vec<Ledger>, wall: UnixMs) {
    let buyers = waiting(&ledgers);
    assert!(buyers > 0);
    reconcile_shards(&mut ledgers, &Default::default(), &Default::default()).expect("paused");
    set_lost_ids_aside(&mut ledgers, wall);
    let mut started = [kit::reload(HOME, &settings(2), &mut ledgers[0])];
    apply_command(&mut started, HOME, Command::Advance);
    assert_eq!(waiting(&started), buyers, "before the resume");
    let resume = SetMode { name: item_on(HOME), mode: Mode::Open };
    apply_command(&mut started, HOME, Command::SetMode(resume));
    assert_eq!(waiting(&started), 0, "after the resume");
    let (name, buyer) = (item_on(HOME), Some("w0".to_owned()));
    let found =
        started[0].run_query(&Query::Holds { name, buyer, state: None, after: None, limit: 1 });
    let Found::Holds { holds, .. } = found else { panic!("{found:?}") };
    assert_eq!(holds[0].state, HoldState::Held);
}

#[test]
fn unit_of_a_released_cart_or_line_is_offered_only_after_the_resume() {
    for (cart, line) in [(HOME, OTHER), (OTHER, HOME)] {
        let mut ledgers = shop();
        gather(&mut ledgers, cart, line);
        queue(&mut ledgers, 1);
        assert_served_by_the_resume(ledgers, UnixMs(0));
    }
}

#[test]
fn unit_that_expires_by_the_time_of_another_shard_is_offered_only_after_the_resume() {
    let mut ledgers = shop();
    queue(&mut ledgers, 1);
    kit::apply(&mut ledgers[1], LATER.0, Vec::new());
    assert_served_by_the_resume(ledgers, LATER);
}

#[test]
fn unit_that_expires_by_the_wall_clock_is_offered_only_after_the_resume() {
    let mut ledgers = shop();
    queue(&mut ledgers, 1);
    assert_served_by_the_resume(ledgers, LATER);
}

/// An entry serves the lists before its commands, so even the pause would continue this restock.
#[test]
fn rest_of_a_large_restock_is_offered_only_after_the_resume() {
    let mut ledgers = shop();
    queue(&mut ledgers, 200);
    restock(&mut ledgers, 200);
    assert_served_by_the_resume(ledgers, UnixMs(0));
}

/// Aborting a deletion opens the item until the next entry pauses it.
#[test]
fn unit_of_an_item_whose_deletion_is_aborted_is_offered_only_after_the_resume() {
    let mut ledgers = shop();
    restock(&mut ledgers, 1);
    let placed = apply_command(&mut ledgers, HOME, Command::Place(one_on(HOME, "leaver")));
    let Some(Answer::Placed(placed)) = placed else { panic!("{placed:?}") };
    queue(&mut ledgers, 1);
    let delete = Delete { name: item_on(HOME), item: ItemNumber(1) };
    apply_command(&mut ledgers, HOME, Command::DeleteBegin(delete));
    let (tenant, key) = ("t".to_owned(), "r".to_owned());
    let release = Release { hold: placed.id, tenant, key, reason: None };
    apply_command(&mut ledgers, HOME, Command::Release(release));
    assert_served_by_the_resume(ledgers, UnixMs(0));
}
