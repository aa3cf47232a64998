//! Valid scripts of a warehouse, of chains and of bundles, and falsifications of them.
//!
//! The scripts contain what could mislead a checker: lost responses, a stale read, and a count
//! whose first attempt arrives after its retry.

use super::mutations::{Mutation, invented};
use super::seats::{edit_hold, ended, held, on, showing};
use super::verbs::{edit, push};
use crate::check::index::FINAL;
use crate::check::{self, Property};
use crate::history::HoldState::{Held, Released, Returned, Sold};
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, History, HoldRow, HoldState, Kind, Value};
use crate::workload::Workload;

const WEEKEND: &str = "pass";
const SATURDAY: &str = "pass-saturday";
const SUNDAY: &str = "pass-sunday";

/// A label, an operation, its outcome, and its request together with its response.
pub(super) type ScriptStep = (&'static str, Action, Kind, Value);

/// Makes mutations that replace the history by the calling file's, and then change it.
macro_rules! lies {
    ($($name:literal: $edit:ident($($argument:expr),*);)*) => {
        &[$(($name, |old, _| {
            *old = history();
            $edit(old, $($argument),*)
        })),*]
    };
}
pub(super) use lies;

pub(super) const SHIPPED_MUTATIONS: &[Mutation] = lies! {
    "a late ship lowers the total": edit("late ship", |e| {
        e.value.row = Some(ann(6, 2, 6));
    });
    "a repeated ship adds up": edit("late ship", |e| e.value.row = Some(ann(6, 6, 9)));
    "a ship is acknowledged in vain": edit("ship", |e| e.value.shipped = Some(3));
    "shipped units are returned": edit("write off", |e| e.value.row = Some(ann(3, 4, 8)));
    "the item's figure falls": edit("freed", |e| e.value.shipped = Some(3));
    "the item ships more than its holds": edit("at rest", |e| e.value.shipped = Some(5));
};

pub(super) const GRANT_MUTATIONS: &[Mutation] = lies! {
    "a refused delivery is sold": edit("delivery", |e| e.kind = Fail);
    "a released unit is sold before the deficit is covered": edit("count", |e| {
        e.value.on_hand = Some(4);
    });
    "the allowance is exceeded": edit("allow", |e| e.value.allowance = Some(1));
};

pub(super) const COUNT_MUTATIONS: &[Mutation] = lies! {
    "a count uses the present `shipped`": edit("counted", |e| e.value.on_hand = Some(5));
    "an overtaken count takes effect": edit("at rest", |e| e.value.on_hand = Some(5));
    "a count clears the allowance": edit("at rest", |e| e.value.allowance = Some(0));
    "a write-off is undone": edit("idle count", |e| e.kind = Fail);
    "a linearizable read is stale": edit("stale", |e| e.value.consistency = None);
};

pub(super) const FORMULA_MUTATIONS: &[Mutation] = lies! {
    "a released unit is on sale at once": edit("freed", |e| e.value.available = Some(2));
    "`short` ignores held units": edit("counted", |e| e.value.short = Some(0));
    "a replica's figures disagree": edit("stale", |e| e.value.short = Some(2));
};

pub(super) const CHAIN_MUTATIONS: &[Mutation] = lies! {
    "the replaced hold lives on": edit_hold("gala", "first", |row| row.state = Held);
    "the halves lie in two entries": edit_hold("gala", "first", |row| row.revision += 1);
    "two replacements succeed": edit("chains", |e| {
        let second = successor("rival", "first", 1, 2);
        e.value.rows.iter_mut().for_each(|rows| rows.push(second.clone()));
    });
    "a ticket is passed on and kept": edit_hold("gala", "given", |row| {
        (row.state, row.sold) = (Sold, 1);
    });
    "the successor names nobody": edit_hold("gala", "more", |row| row.facts.replaces = None);
};

pub(super) const REFUSAL_MUTATIONS: &[Mutation] = lies! {
    "a refusal releases the hold": edit_hold("gala", "kept", |row| row.state = Released);
    "a refusal returns the ticket": edit_hold("gala", "paid", |row| {
        (row.state, row.sold) = (Returned, 0);
    });
};

pub(super) const CONFIRM_MUTATIONS: &[Mutation] = lies! {
    "a replaced hold is confirmed": edit("late confirm", |e| e.kind = Ok);
    "a sold hold is replaced": edit_hold("gala", "first", |row| row.state = Sold);
};

pub(super) const CAPACITY_MUTATIONS: &[Mutation] = lies! {
    "a weekend pass passes a full day": edit("refund one", |e| e.kind = Fail);
    "a day pass passes the weekend passes": edit("day pass", |e| e.value.quantity = Some(3));
};

pub(super) const PART_MUTATIONS: &[Mutation] = lies! {
    "a part is missing": edit("sundays", |e| e.value.rows = Some(Vec::new()));
    "a part is not multiplied": edit_hold(SUNDAY, "bob's line", |row| row.sold = 2);
};

pub(super) const REFUND_MUTATIONS: &[Mutation] = lies! {
    "a refund frees no day": edit_hold(SUNDAY, "ann's line", |row| row.sold = 4);
    "a partial refund frees all": edit_hold(SUNDAY, "ann's line", |row| row.sold = 0);
    "a returned cart keeps its bundle": edit_hold(WEEKEND, "cy's line", |row| row.sold = 1);
};

pub(super) fn history() -> History {
    play([
        (Workload::Warehouse, warehouse()),
        (Workload::Chains, chains()),
        (Workload::Bundles, bundles()),
    ])
}

/// Plays scripts. Every list counts as a final read.
pub(super) fn play<const N: usize>(scripts: [(Workload, Vec<ScriptStep>); N]) -> History {
    let mut history = History::default();
    push(&mut history, Action::Note, Info, Value { note: Some(FINAL.to_owned()), ..on("") });
    for (workload, script) in scripts {
        for (label, action, outcome, value) in script {
            let (proof, workload) = (Some(label.to_owned()), Some(workload.name().to_owned()));
            push(&mut history, action, outcome, Value { proof, workload, ..value });
        }
    }
    history
}

fn hold(item: &str, buyer: &str, quantity: u64, revision: u64) -> HoldRow {
    HoldRow { quantity, ..held(item, buyer, Vec::new(), revision) }
}

/// Returns a sold hold of which `sold` units have not been returned.
fn sale(row: &HoldRow, sold: u64) -> HoldRow {
    HoldRow { sold, ..ended(row, if sold == 0 { Returned } else { Sold }) }
}

/// Returns an operation on a hold, with the hold as its response.
fn upon(item: &str, row: &HoldRow) -> Value {
    Value { hold: Some(row.id.clone()), row: Some(row.clone()), ..on(item) }
}

fn listing(item: &str, rows: Vec<HoldRow>) -> Value {
    Value { rows: Some(rows), ..on(item) }
}

fn ann(sold: u64, shipped: u64, revision: u64) -> HoldRow {
    let mut row = HoldRow { state: Sold, sold, ..hold("mug", "ann", 6, revision) };
    row.facts.shipped = Some(shipped);
    row
}

/// Returns a read of the mug after four units have shipped.
fn shelf(on_hand: i64, allowance: i64, [held, sold, available, short]: [u64; 4]) -> Value {
    Value {
        total: Some((on_hand + 4 + allowance).unsigned_abs().max(held + sold)),
        shipped: Some(4),
        on_hand: Some(on_hand),
        allowance: Some(allowance),
        held: Some(held),
        sold: Some(sold),
        available: Some(available),
        short: Some(short),
        ..on("mug")
    }
}

fn warehouse() -> Vec<ScriptStep> {
    let keyed = |key: &str| Value { key: Some(key.to_owned()), ..on("mug") };
    let count = |key, on_hand, shipped, revision| Value {
        on_hand: Some(on_hand),
        shipped: Some(shipped),
        revision: Some(revision),
        ..keyed(key)
    };
    let ship = |shipped, row| Value { shipped: Some(shipped), ..upon("mug", &row) };
    let mug = Value { total: Some(10), ..Workload::Warehouse.definition("mug".to_owned(), 1) };
    let (bob, cy) = (hold("mug", "bob", 2, 2), hold("mug", "cy", 3, 6));
    let (dee, bob_left) = (hold("mug", "dee", 2, 7), ended(&bob, Released));
    let allow = Value { allowance: Some(2), revision: Some(3), ..keyed("allow") };
    let write_off = Value { quantity: Some(1), restock: Some(false), ..upon("mug", &ann(5, 4, 8)) };
    let stale = Value { consistency: Some("local".to_owned()), ..shelf(3, 0, [2, 6, 0, 1]) };
    let last = vec![ann(5, 4, 8), bob_left.clone(), cy.clone(), dee.clone()];
    vec![
        ("mug", Action::Create, Ok, mug),
        ("ann", Action::Place, Ok, showing("mug", &hold("mug", "ann", 6, 1))),
        ("bob", Action::Place, Ok, showing("mug", &bob)),
        ("ship", Action::Ship, Ok, ship(2, ann(6, 2, 4))),
        ("ship during the count", Action::Ship, Ok, ship(4, ann(6, 4, 5))),
        ("late ship", Action::Ship, Ok, ship(2, ann(6, 4, 5))),
        ("count", Action::Count, Ok, count("first", 5, 2, 1)),
        ("counted", Action::Stock, Ok, shelf(3, 0, [2, 6, 0, 1])),
        ("release", Action::Release, Ok, upon("mug", &bob_left)),
        ("freed", Action::Stock, Ok, shelf(3, 0, [0, 6, 1, 0])),
        ("delivery", Action::Adjust, Info, Value { delta: Some(2), ..keyed("lorry") }),
        ("the last units", Action::Place, Ok, showing("mug", &cy)),
        ("allow", Action::Count, Ok, allow),
        ("pre-order", Action::Place, Ok, showing("mug", &dee)),
        ("delivery at last", Action::Adjust, Ok, Value { delta: Some(2), ..keyed("lorry") }),
        ("idle count", Action::Count, Info, count("idle", 5, 4, 4)),
        ("its retry", Action::Count, Ok, count("idle", 5, 4, 4)),
        ("write off", Action::Return, Ok, write_off),
        ("written off", Action::Stock, Ok, shelf(4, 2, [5, 5, 0, 2])),
        ("the first attempt has arrived", Action::Stock, Ok, shelf(5, 2, [5, 5, 1, 1])),
        ("stale", Action::Stock, Ok, stale),
        ("count again", Action::Count, Ok, count("last", 4, 4, 5)),
        ("at rest", Action::Stock, Ok, shelf(4, 2, [5, 5, 0, 2])),
        ("mugs", Action::Holds, Ok, listing("mug", last)),
    ]
}

fn successor(buyer: &str, of: &str, quantity: u64, revision: u64) -> HoldRow {
    let mut row = hold("gala", buyer, quantity, revision);
    row.facts.replaces = Some(invented("gala", of).id);
    row
}

/// The item is sold out from the third placement on.
fn chains() -> Vec<ScriptStep> {
    let gala = Value { total: Some(6), ..Workload::Chains.definition("gala".to_owned(), 1) };
    let (first, more) = (hold("gala", "first", 2, 1), successor("more", "first", 3, 2));
    let [kept, paid, given] = ["kept", "paid", "given"].map(|buyer| hold("gala", buyer, 1, 3));
    let friend = successor("friend", "given", 1, 5);
    let replace =
        |new: &HoldRow| Value { replaces: new.facts.replaces.clone(), ..showing("gala", new) };
    let pass_on = |new: &HoldRow| Value {
        returns: new.facts.replaces.clone(),
        returned: Some(1),
        ..showing("gala", new)
    };
    let bare = |request| Value { row: None, ..request };
    let (sold, passed) = (sale(&paid, 1), sale(&sale(&given, 1), 0));
    let last =
        vec![ended(&first, Released), more.clone(), kept.clone(), sold, passed, friend.clone()];
    let stock = Value { total: Some(6), held: Some(5), sold: Some(1), ..on("gala") };
    vec![
        ("gala", Action::Create, Ok, gala),
        ("first", Action::Place, Ok, showing("gala", &first)),
        ("lost replacement", Action::Place, Info, bare(replace(&more))),
        ("its hold", Action::Hold, Ok, upon("gala", &more)),
        ("rival", Action::Place, Fail, bare(replace(&successor("rival", "first", 1, 2)))),
        ("late confirm", Action::Confirm, Fail, bare(upon("gala", &first))),
        ("kept", Action::Place, Ok, showing("gala", &kept)),
        ("paid", Action::Place, Ok, showing("gala", &paid)),
        ("given", Action::Place, Ok, showing("gala", &given)),
        ("too many", Action::Place, Fail, bare(replace(&successor("greedy", "kept", 2, 3)))),
        ("pay", Action::Confirm, Ok, upon("gala", &sale(&paid, 1))),
        ("pay too", Action::Confirm, Info, bare(upon("gala", &given))),
        ("two for one", Action::Place, Fail, bare(pass_on(&successor("pair", "paid", 2, 4)))),
        ("pass on", Action::Place, Ok, pass_on(&friend)),
        ("sold out", Action::Stock, Ok, stock),
        ("chains", Action::Holds, Ok, listing("gala", last)),
    ]
}

/// A weekend pass includes one unit of Saturday and two of Sunday.
fn bundles() -> Vec<ScriptStep> {
    let weekend = Workload::Bundles.definition(WEEKEND.to_owned(), 1);
    let days = Workload::Bundles.companions(&weekend);
    let (ann, bob) = (hold(WEEKEND, "ann", 2, 3), hold(WEEKEND, "bob", 2, 5));
    let (cy, dee) = (hold(SATURDAY, "cy", 1, 1), hold(SATURDAY, "dee", 1, 7));
    let line = |item, head: &HoldRow, quantity, sold| {
        let name = format!("{}'s line", head.buyer.as_deref().unwrap_or_default());
        let mut row = HoldRow { buyer: head.buyer.clone(), ..hold(item, &name, quantity, 1) };
        row.facts.cart = Some(head.id.clone());
        sale(&row, sold)
    };
    let lines = Some(vec![Value { quantity: Some(1), ..on(WEEKEND) }]);
    let (ann_left, cy_left) = (sale(&sale(&ann, 2), 1), sale(&sale(&cy, 1), 0));
    let whole = Value { with_lines: Some(true), ..upon(SATURDAY, &cy_left) };
    let one = Value { quantity: Some(1), row: None, ..upon(WEEKEND, &ann) };
    let passes = vec![ann_left, sale(&bob, 2), line(WEEKEND, &cy, 1, 0)];
    let mut saturdays = vec![cy_left, sale(&dee, 1), line(SATURDAY, &cy, 1, 0)];
    saturdays.extend([line(SATURDAY, &ann, 2, 1), line(SATURDAY, &bob, 2, 2)]);
    let sundays = vec![line(SUNDAY, &cy, 2, 0), line(SUNDAY, &ann, 4, 2), line(SUNDAY, &bob, 4, 4)];
    vec![
        ("saturday", Action::Create, Ok, Value { total: Some(4), ..days[0].clone() }),
        ("sunday", Action::Create, Ok, Value { total: Some(6), ..days[1].clone() }),
        ("weekend", Action::Create, Ok, weekend),
        ("cart", Action::Place, Ok, Value { lines, ..showing(SATURDAY, &cy) }),
        ("pay the cart", Action::Confirm, Ok, upon(SATURDAY, &sale(&cy, 1))),
        ("return the cart", Action::Return, Ok, whole),
        ("two passes", Action::Place, Ok, showing(WEEKEND, &ann)),
        ("pay them", Action::Confirm, Ok, upon(WEEKEND, &sale(&ann, 2))),
        ("refund one", Action::Return, Info, one),
        ("the last Sundays", Action::Place, Ok, showing(WEEKEND, &bob)),
        ("pay those", Action::Confirm, Ok, upon(WEEKEND, &sale(&bob, 2))),
        ("day pass", Action::Place, Ok, showing(SATURDAY, &dee)),
        ("pay the day", Action::Confirm, Ok, upon(SATURDAY, &sale(&dee, 1))),
        ("passes", Action::Holds, Ok, listing(WEEKEND, passes)),
        ("saturdays", Action::Holds, Ok, listing(SATURDAY, saturdays)),
        ("sundays", Action::Holds, Ok, listing(SUNDAY, sundays)),
    ]
}

#[test]
fn general_properties_cover_chains_and_bundles() {
    let mutations: &[Mutation] = lies! {
        "a replacement credits twice": edit("sold out", |e| e.value.available = Some(1));
        "a successor takes a unit too many": edit_hold("gala", "friend", |row| row.quantity = 2);
        "an equal replacement is sold out": edit("too many", |e| {
            (e.value.quantity, e.error) = (Some(1), Some("sold-out".to_owned()));
        });
        "a part is too small": edit_hold(SUNDAY, "bob's line", |row| row.quantity = 2);
    };
    let properties =
        [Property::Conservation, Property::NeverOversold, Property::Replay, Property::CartIsWhole];
    for ((name, mutation), property) in mutations.iter().zip(properties) {
        let mut history = History::default();
        mutation(&mut history, &mut crate::rng::Rng::new(7, name)).expect("the step exists");
        assert!(check::judge(&history).broken().contains(&property), "`{name}` is believed");
    }
}

#[test]
fn final_reads_wait_for_a_held_part_and_for_an_undelivered_return() {
    let are_settled = |state: HoldState, sold| {
        let lists = bundles().into_iter().filter_map(|(.., value)| value.rows);
        let mut rows: Vec<HoldRow> = lists.flatten().collect();
        let last = rows.last_mut().expect("the script lists holds");
        (last.state, last.sold) = (state, sold);
        check::bundles::are_settled(&rows)
    };
    assert_eq!(
        [are_settled(Sold, 4), are_settled(Held, 4), are_settled(Sold, 2)],
        [true, false, false]
    );
}

#[test]
fn export_omits_the_items_that_one_counter_cannot_explain() {
    let mut bytes = Vec::new();
    crate::export::porcupine(&history(), &mut bytes).expect("written");
    assert!(bytes.is_empty());
}
