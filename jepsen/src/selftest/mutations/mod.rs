//! Mutations of a valid history, each of which certainly breaks one property. A mutation returns
//! `None` if it does not apply to the history.

mod nodes;
mod order;
mod units;

use std::collections::BTreeMap;

use nodes::{
    died, differs, drained_elected, drained_leads, drained_stands, endless, lacks, lists_more,
    lists_nobody, misses_an_event, never, never_done, other_digest, removed_answers,
    removed_refuses, removed_silent, served, slow,
};
use order::{answered, from_the_past, leaders_back, time_back, time_leaps, two_leaders};
use units::oversold_for_a_moment;

use super::{cancel, changes, collapse, floors, orders, regions, stock_keeping};
use crate::check::Property;
use crate::check::index::FINAL;
use crate::history::{Action, Event, History, HoldRow, HoldState, Kind, Process, Value};
use crate::rng::Rng;
use crate::workload::LONG_MS;

/// A millisecond, in ns.
const MS: u64 = 1_000_000;

/// A name and a change.
pub(super) type Mutation = (&'static str, fn(&mut History, &mut Rng) -> Option<()>);

const KEY_MUTATIONS: &[Mutation] =
    &[("a replay shows another hold", other_hold), ("two keys share a hold", shared)];

const LIMIT_MUTATIONS: &[Mutation] = &[("the limit was lower", lower_limit)];

const REFUSAL_MUTATIONS: &[Mutation] =
    &[("a refused key has a hold", refused_has), ("a hold comes from nowhere", phantom)];

const REPLICA_MUTATIONS: &[Mutation] = &[
    ("a replica lacks a hold", lacks),
    ("an event is missed", misses_an_event),
    ("a replica has another state", differs),
];

const DRAIN_MUTATIONS: &[Mutation] = &[
    ("it led by its own word", drained_leads),
    ("it was elected", drained_elected),
    ("it was elected at once", drained_stands),
];

const ANSWER_MUTATIONS: &[Mutation] = &[
    ("a read is stale", stale),
    ("a hold was refused", denied),
    ("a hold is unknown to its leader", unknown),
];
const OVERSELL_MUTATIONS: &[Mutation] = &[
    ("more is sold than there is", oversold),
    ("more is held than there is, and released", oversold_for_a_moment),
];

const TIME_MUTATIONS: &[Mutation] = &[
    ("a placement comes from the future", time_back),
    ("time leaps by a minute with a clock", time_leaps),
];

const REMOVAL_MUTATIONS: &[Mutation] = &[
    ("it never said so", removed_silent),
    ("it answered a client", removed_answers),
    ("it told a client what it knew", removed_refuses),
];

const OF_KEPT_FLOORS: [&[Mutation]; 3] =
    [regions::FLOOR_MUTATIONS, collapse::FLOOR_MUTATIONS, floors::FLOOR_MUTATIONS];
const OF_REFUSALS: [&[Mutation]; 2] = [REFUSAL_MUTATIONS, super::shedding::SHED_MUTATIONS];
const OF_VERDICTS: [&[Mutation]; 3] =
    [regions::VERDICT_MUTATIONS, collapse::VERDICT_MUTATIONS, floors::VERDICT_MUTATIONS];

/// Returns the mutations that break a property.
pub(super) fn about(property: Property) -> Vec<Mutation> {
    match property {
        Property::OneKeyOneHold => [KEY_MUTATIONS, collapse::KEY_MUTATIONS].concat(),
        Property::RefusedLeftNothing => OF_REFUSALS.concat(),
        Property::OneHolderPerSeat => super::seats::HOLDER_MUTATIONS.to_vec(),
        Property::SeatsAsAsked => super::seats::CHOICE_MUTATIONS.to_vec(),
        Property::MapMatchesHolds => super::seats::MAP_MUTATIONS.to_vec(),
        Property::CartIsWhole => super::seats::CART_MUTATIONS.to_vec(),
        Property::LinesFollowCart => super::seats::LINE_MUTATIONS.to_vec(),
        Property::OffersInOrder => vec![super::waiting::ORDER_MUTATION],
        Property::NewcomersComeLast => vec![super::waiting::NEWCOMER_MUTATION],
        Property::NoUnitIdles => vec![super::waiting::IDLE_MUTATION],
        Property::AheadIsExact => vec![super::waiting::AHEAD_MUTATION],
        Property::OneKeyOneWait => vec![super::waiting::WAIT_MUTATION],
        Property::ShippedNeverFalls => stock_keeping::SHIPPED_MUTATIONS.to_vec(),
        Property::GrantsFitTheShelf => stock_keeping::GRANT_MUTATIONS.to_vec(),
        Property::CountIsExact => stock_keeping::COUNT_MUTATIONS.to_vec(),
        Property::ShelfFormulasHold => stock_keeping::FORMULA_MUTATIONS.to_vec(),
        Property::OneHoldPerChain => stock_keeping::CHAIN_MUTATIONS.to_vec(),
        Property::RefusalKeepsTheHold => stock_keeping::REFUSAL_MUTATIONS.to_vec(),
        Property::ConfirmOrReplace => stock_keeping::CONFIRM_MUTATIONS.to_vec(),
        Property::PassesFitTheParts => stock_keeping::CAPACITY_MUTATIONS.to_vec(),
        Property::BundleHasItsParts => stock_keeping::PART_MUTATIONS.to_vec(),
        Property::ReturnFreesParts => stock_keeping::REFUND_MUTATIONS.to_vec(),
        Property::OrderIsWhole => orders::WHOLE_MUTATIONS.to_vec(),
        Property::OneVersionSells => orders::VERSION_MUTATIONS.to_vec(),
        Property::OneVerdictPerKey => orders::VERDICT_MUTATIONS.to_vec(),
        Property::OrdersConserveUnits => [orders::UNIT_MUTATIONS, changes::UNIT_MUTATIONS].concat(),
        Property::StoppedGrantsNoLine => orders::STOP_MUTATIONS.to_vec(),
        Property::ChangeActsOnce => changes::ONCE_MUTATIONS.to_vec(),
        Property::ChangeWaitsItsTurn => changes::TURN_MUTATIONS.to_vec(),
        Property::CallsExplainOrder => changes::SEQUENCE_MUTATIONS.to_vec(),
        Property::LateShipSparesLines => changes::SHIP_MUTATIONS.to_vec(),
        Property::VoucherNeverShips => changes::VOUCHER_MUTATIONS.to_vec(),
        Property::ListMatchesLines => changes::LIST_MUTATIONS.to_vec(),
        Property::OldOrderIsFound => super::old_orders::FOUND_MUTATIONS.to_vec(),
        Property::OldKeyNeverBuys => super::old_orders::KEY_MUTATIONS.to_vec(),
        Property::OldUnitReturnsOnce => super::old_orders::RETURN_MUTATIONS.to_vec(),
        Property::OldStockAddsUp => super::old_orders::STOCK_MUTATIONS.to_vec(),
        Property::CancelledSellsNothing => cancel::UNPAID_MUTATIONS.to_vec(),
        Property::PaidOrderStaysPaid => cancel::VERDICT_MUTATIONS.to_vec(),
        Property::SaleReturnsOnce => cancel::RETURN_MUTATIONS.to_vec(),
        Property::OtherItemsSellOn => cancel::OTHER_MUTATIONS.to_vec(),
        Property::ShardPausesAlone => super::pauses::PAUSE_MUTATIONS.to_vec(),
        Property::HealthyMajoritySells => super::majority::SALE_MUTATIONS.to_vec(),
        Property::SlowVoterCatchesUp => super::majority::CATCH_UP_MUTATIONS.to_vec(),
        Property::LeadersStay => super::restraint::LEADER_MUTATIONS.to_vec(),
        Property::OnlyOldCopyIsBarred => super::restraint::BAR_MUTATIONS.to_vec(),
        Property::FloorIsKept => OF_KEPT_FLOORS.concat(),
        Property::ClosedRegionRefuses => regions::CLOSING_MUTATIONS.to_vec(),
        Property::TransitIsBounded => regions::TRANSIT_MUTATIONS.to_vec(),
        Property::SoldOutIsTrue => OF_VERDICTS.concat(),
        Property::FloorIsFilled => floors::FILL_MUTATIONS.to_vec(),
        Property::RestCanBeBought => [regions::REST_MUTATIONS, collapse::REST_MUTATIONS].concat(),
        Property::LocalRefusalIsTrue => super::local_regions::REFUSAL_MUTATIONS.to_vec(),
        Property::VoidIsFinal => vec![("a key with a hold is voided", voided)],
        Property::NothingLost => {
            vec![("a hold is gone", gone), ("a sold hold is held again", undone)]
        }
        Property::HoldEndsOnce => vec![("a released hold is sold", sold_again)],
        Property::NoConfirmAfterExpiry => {
            vec![("the deadline was long ago", late), ("an expired hold is sold", revived)]
        }
        Property::NeverOversold => OVERSELL_MUTATIONS.to_vec(),
        Property::Conservation => {
            vec![("a unit too many", one_more), ("the audit complains", complaint)]
        }
        Property::BuyerLimit => [LIMIT_MUTATIONS, collapse::LIMIT_MUTATIONS].concat(),
        Property::OneLeaderPerIndex => vec![("another node led there", two_leaders)],
        Property::LeadersInOrder => vec![("a later leader came first", leaders_back)],
        Property::RealTimeOrder => vec![("an answer rests on the past", from_the_past)],
        Property::LedgerTime => TIME_MUTATIONS.to_vec(),
        Property::Replay => {
            vec![("a read forgets sales", forgets), ("sold out beside stock", false_sold_out)]
        }
        Property::DigestsEqual => vec![("a replica has another digest", other_digest)],
        Property::ReplicasAgree => REPLICA_MUTATIONS.to_vec(),
        Property::Recovers => {
            vec![("it took eleven seconds", slow), ("a node never came back", never)]
        }
        Property::StaysUp => vec![("a node has died in peace", died)],
        Property::DamageStaysOut => vec![("the damaged node served", served)],
        Property::OperationsEnd => {
            vec![("an operation takes a minute", endless), ("it never ended", never_done)]
        }
        Property::MembersAgree => {
            vec![("a node lists one more", lists_more), ("a node lists nobody", lists_nobody)]
        }
        Property::DrainedLeadsNothing => DRAIN_MUTATIONS.to_vec(),
        Property::RemovedServesNothing => REMOVAL_MUTATIONS.to_vec(),
        Property::FreshReads => vec![("a read misses the newest hold", units::misses_one_hold)],
        Property::StoppedSellsNothing => super::verbs::STOP_MUTATIONS.to_vec(),
        Property::MovesOnce => super::verbs::MOVE_MUTATIONS.to_vec(),
        Property::DeletionIsClean => super::verbs::DELETION_MUTATIONS.to_vec(),
        Property::Linearizable => ANSWER_MUTATIONS.to_vec(),
    }
}

/// Picks a random event that satisfies a predicate.
fn any(history: &History, rng: &mut Rng, holds: impl Fn(usize, &Event) -> bool) -> Option<usize> {
    let places: Vec<usize> = history
        .events
        .iter()
        .enumerate()
        .filter(|(at, e)| holds(*at, e))
        .map(|(at, _)| at)
        .collect();
    rng.pick(&places).copied()
}

/// Delays the event at `from` and all later ones.
fn later(history: &mut History, from: usize, ms: u64) {
    for event in &mut history.events[from..] {
        event.time += ms * MS;
    }
}

fn final_at(history: &History) -> usize {
    let is_final = |event: &Event| event.value.note.as_deref() == Some(FINAL);
    history.events.iter().position(is_final).expect("every history ends with final reads")
}

/// A placement that made a hold.
fn fresh_place(event: &Event) -> bool {
    event.f == Action::Place && event.kind == Kind::Ok && event.value.replayed.is_none()
}

fn row(event: &Event) -> &HoldRow {
    event.value.row.as_ref().expect("it was asked for")
}

fn row_mut(history: &mut History, at: usize) -> &mut HoldRow {
    history.events[at].value.row.as_mut().expect("it was asked for")
}

/// The row of a hold in the leader's last list.
fn last_row(history: &History, id: &str) -> Option<HoldRow> {
    let from = final_at(history);
    let lists = history.events[from..].iter().filter(|e| e.f == Action::Holds);
    let rows = lists.filter_map(|event| event.value.rows.as_ref()).flatten();
    rows.into_iter().find(|row| row.id == id).cloned()
}

/// Changes all final lists.
fn last_lists(history: &mut History, change: impl Fn(&mut Vec<HoldRow>)) {
    let from = final_at(history);
    for event in history.events[from..].iter_mut().filter(|e| e.f == Action::Holds) {
        if let Some(rows) = event.value.rows.as_mut() {
            change(rows);
        }
    }
}

/// The definitions of the items.
fn definitions(history: &History) -> BTreeMap<String, Value> {
    let created = history.events.iter().filter(|e| e.f == Action::Create && e.kind == Kind::Ok);
    created.map(|e| (e.value.item.clone().expect("named"), e.value.clone())).collect()
}

fn is_timed(history: &History, event: &Event) -> bool {
    let item = event.value.item.as_deref().unwrap_or_default();
    definitions(history).get(item).is_some_and(|created| created.ttl_ms < Some(LONG_MS))
}

fn other_hold(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| fresh_place(e))?;
    row_mut(history, at).id = "hld_other".to_owned();
    Some(())
}

fn shared(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| fresh_place(e))?;
    let item = history.events[at].value.item.clone();
    let other = any(history, rng, |b, e| b != at && fresh_place(e) && e.value.item == item)?;
    let id = row(&history.events[other]).id.clone();
    row_mut(history, at).id = id;
    Some(())
}

/// A key that was only ever refused, with the item.
fn refused_key(history: &History, rng: &mut Rng) -> Option<(String, String)> {
    let slugs = ["sold-out", "insufficient-stock", "buyer-limit"];
    let at = any(history, rng, |_, e| {
        let refused = e.error.as_deref().is_some_and(|slug| slugs.contains(&slug));
        let key = e.value.key.as_deref();
        let others = history.events.iter().filter(|o| {
            o.value.key.as_deref() == key && o.value.item == e.value.item && o.kind != Kind::Invoke
        });
        e.f == Action::Place
            && refused
            && others.clone().all(|o| o.error.as_deref().is_some_and(|s| slugs.contains(&s)))
    })?;
    let value = &history.events[at].value;
    Some((value.item.clone()?, value.key.clone()?))
}

pub(super) fn invented(item: &str, key: &str) -> HoldRow {
    HoldRow {
        id: format!("hld_{item}_{key}"),
        state: HoldState::Held,
        quantity: 1,
        sold: 0,
        buyer: None,
        region: "default".to_owned(),
        reference: Some(key.to_owned()),
        placed_at: 0,
        expires_at: u64::MAX,
        revision: 1,
        facts: Default::default(),
    }
}

fn add_to_lists(history: &mut History, item: &str, row: &HoldRow) {
    let from = final_at(history);
    for event in history.events[from..].iter_mut().filter(|e| e.f == Action::Holds) {
        if let (Some(rows), true) =
            (event.value.rows.as_mut(), event.value.item.as_deref() == Some(item))
        {
            rows.push(row.clone());
        }
    }
}

fn refused_has(history: &mut History, rng: &mut Rng) -> Option<()> {
    let (item, key) = refused_key(history, rng)?;
    add_to_lists(history, &item, &invented(&item, &key));
    Some(())
}

fn phantom(history: &mut History, rng: &mut Rng) -> Option<()> {
    let names: Vec<String> = definitions(history).into_keys().collect();
    let item = rng.pick(&names)?.clone();
    add_to_lists(history, &item, &invented(&item, "a-key-that-nobody-used"));
    Some(())
}

fn voided(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| fresh_place(e))?;
    let end = final_at(history);
    let time = history.events[end].time;
    let placed = history.events[at].value.clone();
    let value =
        Value { item: placed.item, key: placed.key, buyer: placed.buyer, ..Value::default() };
    let event = |kind, value| Event {
        index: 0,
        time,
        kind,
        process: Process::Client(9_999_999),
        f: Action::Void,
        value,
        node: Some(1),
        commit: None,
        error: None,
    };
    let output = Value { receipt: Some("voided".to_owned()), ..value.clone() };
    history.events.insert(end, event(Kind::Ok, output));
    history.events.insert(end, event(Kind::Invoke, value));
    Some(())
}

fn gone(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| fresh_place(e))?;
    let id = row(&history.events[at]).id.clone();
    last_lists(history, |rows| rows.retain(|row| row.id != id));
    Some(())
}

fn undone(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Confirm && e.kind == Kind::Ok)?;
    let id = row(&history.events[at]).id.clone();
    last_lists(history, |rows| {
        for row in rows.iter_mut().filter(|row| row.id == id) {
            row.state = HoldState::Held;
            row.revision += 1_000;
        }
    });
    Some(())
}

fn sold_again(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Release && e.kind == Kind::Ok)?;
    let id = row(&history.events[at]).id.clone();
    last_lists(history, |rows| {
        for row in rows.iter_mut().filter(|row| row.id == id) {
            row.state = HoldState::Sold;
            row.sold = row.quantity;
            row.revision += 1_000;
        }
    });
    Some(())
}

fn late(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| {
        let confirmed = e.f == Action::Confirm && e.kind == Kind::Ok && e.value.replayed.is_none();
        let placed = |id: &str| {
            history.events.iter().any(|o| fresh_place(o) && row(o).id == id && o.commit.is_some())
        };
        confirmed && e.value.reacquire.is_none() && placed(&row(e).id)
    })?;
    let row = row_mut(history, at);
    row.expires_at = row.placed_at;
    Some(())
}

/// A late confirm that was refused is granted, though the hold was seen expired before.
fn revived(history: &mut History, rng: &mut Rng) -> Option<()> {
    let refused = |e: &Event| {
        e.f == Action::Confirm
            && e.error.as_deref() == Some("hold-expired")
            && e.value.reacquire.is_none()
    };
    let dead_before = |history: &History, e: &Event| {
        history.events.iter().any(|o| {
            let seen = o.kind == Kind::Ok && o.f != Action::Holds;
            let expired = o.value.row.as_ref().is_some_and(|row| {
                row.state == HoldState::Expired && Some(&row.id) == e.value.hold.as_ref()
            });
            seen && expired && o.commit.map(|c| c.index) <= e.commit.map(|c| c.index)
        })
    };
    let at = any(history, rng, |_, e| refused(e) && dead_before(history, e))?;
    let id = history.events[at].value.hold.clone()?;
    let mut row = last_row(history, &id)?;
    row.state = HoldState::Sold;
    row.sold = row.quantity;
    let event = &mut history.events[at];
    event.kind = Kind::Ok;
    event.error = None;
    event.value.row = Some(row);
    Some(())
}

fn stock_read(event: &Event) -> bool {
    event.f == Action::Stock && event.kind == Kind::Ok
}

fn oversold(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| stock_read(e))?;
    let value = &mut history.events[at].value;
    value.sold = value.total.map(|total| total + 1);
    Some(())
}

fn one_more(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| stock_read(e))?;
    let value = &mut history.events[at].value;
    value.available = value.available.map(|available| available + 1);
    Some(())
}

fn complaint(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Audit && e.kind == Kind::Ok)?;
    history.events[at].value.conserved = Some(false);
    Some(())
}

fn lower_limit(history: &mut History, rng: &mut Rng) -> Option<()> {
    let created = definitions(history);
    let (name, _) = created.iter().find(|(_, created)| created.limit.is_some())?;
    let from = final_at(history);
    let list = history.events[from..].iter().find(|e| {
        e.f == Action::Holds && e.kind == Kind::Ok && e.value.item.as_deref() == Some(name)
    })?;
    let mut has: BTreeMap<String, u64> = BTreeMap::new();
    for row in list.value.rows.iter().flatten() {
        let held = if row.state == HoldState::Held { row.quantity } else { 0 };
        *has.entry(row.buyer.clone().unwrap_or_default()).or_default() += held + row.sold;
    }
    let most = has.values().copied().max().filter(|most| *most > 0)?;
    let limit = Some(rng.below(most));
    for event in history.events.iter_mut().filter(|e| e.f == Action::Create) {
        if event.value.item.as_deref() == Some(name) {
            event.value.limit = limit;
        }
    }
    Some(())
}

/// A read shows all units as available although most are taken.
fn forgets(history: &mut History, rng: &mut Rng) -> Option<()> {
    let taken = |v: &Value| v.held.unwrap_or(0) + v.sold.unwrap_or(0);
    let at =
        any(history, rng, |_, e| stock_read(e) && taken(&e.value) >= 5 && !is_timed(history, e))?;
    let value = &mut history.events[at].value;
    value.available = value.total;
    (value.held, value.sold) = (Some(0), Some(0));
    Some(())
}

fn false_sold_out(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| {
        stock_read(e) && e.value.available >= Some(6) && !is_timed(history, e)
    })?;
    let read = history.events[at].clone();
    let value = Value {
        item: read.value.item.clone(),
        key: Some("turned-away".to_owned()),
        buyer: Some("stranger".to_owned()),
        quantity: Some(1),
        ..Value::default()
    };
    let event = |kind, value, error: Option<&str>| Event {
        kind,
        process: Process::Client(9_999_999),
        f: Action::Place,
        value,
        error: error.map(str::to_owned),
        commit: if kind == Kind::Fail { read.commit } else { None },
        ..read.clone()
    };
    let refused = Value { status: Some(409), ..value.clone() };
    history.events.insert(at, event(Kind::Fail, refused, Some("sold-out")));
    history.events.insert(at, event(Kind::Invoke, value, None));
    Some(())
}

/// A read shows nothing sold after an acknowledged sale that was never returned.
fn stale(history: &mut History, rng: &mut Rng) -> Option<()> {
    let ops = answered(history);
    let sales: Vec<(usize, String, Option<String>)> = ops
        .iter()
        .filter_map(|(_, end)| {
            let event = &history.events[*end];
            let sold = event.f == Action::Confirm && event.kind == Kind::Ok;
            let id = event.value.row.as_ref().filter(|_| sold)?.id.clone();
            let stays = last_row(history, &id)?.state == HoldState::Sold;
            stays.then(|| (*end, id, event.value.item.clone()))
        })
        .collect();
    let (sold_at, _, item) = rng.pick(&sales)?.clone();
    let reads: Vec<usize> = ops
        .into_iter()
        .filter(|(begin, end)| {
            let event = &history.events[*end];
            *begin > sold_at && stock_read(event) && event.value.item == item
        })
        .map(|(_, end)| end)
        .collect();
    let at = *rng.pick(&reads)?;
    let value = &mut history.events[at].value;
    value.available = value.available.zip(value.sold).map(|(left, sold)| left + sold);
    value.sold = Some(0);
    Some(())
}

/// A read of a hold finds nothing, though its placement was answered before.
fn unknown(history: &mut History, rng: &mut Rng) -> Option<()> {
    let mut looks = answered(history);
    looks.retain(|(begin, end)| {
        let event = &history.events[*end];
        let placed = |o: &Event| fresh_place(o) && row(o).id == row(event).id;
        event.f == Action::Hold
            && event.kind == Kind::Ok
            && history.events[..*begin].iter().any(placed)
    });
    let (_, at) = *rng.pick(&looks)?;
    let event = &mut history.events[at];
    event.kind = Kind::Fail;
    event.error = Some("not-found".to_owned());
    event.value.row = None;
    Some(())
}

/// The only placement of a confirmed hold is reported as refused.
fn denied(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |at, e| {
        let id = |o: &Event| o.value.row.as_ref().map(|row| row.id.clone());
        let same_key = |o: &Event| {
            o.f == Action::Place && o.value.key == e.value.key && o.value.item == e.value.item
        };
        let only = history.events.iter().enumerate().all(|(b, o)| {
            b == at || !same_key(o) || (o.kind == Kind::Invoke && o.process == e.process)
        });
        let paid = history
            .events
            .iter()
            .any(|o| o.f == Action::Confirm && o.kind == Kind::Ok && id(o) == id(e));
        fresh_place(e) && only && paid
    })?;
    let event = &mut history.events[at];
    event.kind = Kind::Fail;
    event.error = Some("sold-out".to_owned());
    event.value.row = None;
    Some(())
}
