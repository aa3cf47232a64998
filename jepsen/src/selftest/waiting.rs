//! A model of one item with a waiting list. Its histories are valid unless it is given a flaw.
//!
//! It produces the cases that could mislead a checker: entries with several commands, entries with
//! equal times, lost responses, and offers that nobody sees before they lapse.

use super::mutations::{Mutation, invented};
use crate::check::index::FINAL;
use crate::check::{self, Property};
use crate::history::HoldState::{Expired, Held, Released, Returned, Sold, Waiting};
use crate::history::{
    Action, Commit, Event, History, HoldRow, HoldState, Kind, MS, Process, Value,
};
use crate::rng::Rng;
use crate::workload::{self, Workload};

const ITEM: &str = "lamp";
const ENTRIES: u64 = 150;
const TOTAL: u64 = 6;
/// A short list is often left with large waits only, beside free units.
const WAITING_MAX: usize = 4;
const TTL_MS: u64 = 400;

/// A way in which the model breaks the contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flaw {
    NewestFirst,
    SmallestFirst,
    ServesAfterTheCommands,
    ServesBeforeTheCommands,
    HeadBlocks,
    NeverOffers,
    AheadCountsUnits,
    RetryRenews,
    WaitIsCreated,
    OffersUncovered,
    WaitsCountAsHeld,
    ListShutsOut,
}

/// Makes a mutation that replaces the history by a sale with a flaw. The flaw shows in every sale.
macro_rules! flawed {
    ($name:literal, $flaw:ident) => {
        ($name, |old, rng| {
            *old = history(rng, Some(Flaw::$flaw));
            Some(())
        })
    };
}

pub(super) const ORDER_MUTATION: Mutation = flawed!("the newest wait is served first", NewestFirst);
pub(super) const NEWCOMER_MUTATION: Mutation =
    flawed!("a newcomer takes units in the entry that frees them", ServesAfterTheCommands);
pub(super) const IDLE_MUTATION: Mutation =
    flawed!("freed units wait for the next entry", ServesBeforeTheCommands);
pub(super) const AHEAD_MUTATION: Mutation = flawed!("`ahead` counts units", AheadCountsUnits);
pub(super) const WAIT_MUTATION: Mutation = flawed!("a retry renews the wait", RetryRenews);

/// A request, and its output or the slug of its refusal.
type Exchange = (Action, Value, Result<Value, &'static str>);

struct ListModel<'a> {
    rng: &'a mut Rng,
    flaw: Option<Flaw>,
    /// The holds, in the order of their placements.
    rows: Vec<HoldRow>,
    keys: u64,
    index: u64,
    now: u64,
    events: Vec<Event>,
}

/// Plays a sale.
pub(super) fn history(rng: &mut Rng, flaw: Option<Flaw>) -> History {
    let (rows, events) = (Vec::new(), Vec::new());
    let mut model = ListModel { rng, flaw, rows, keys: 0, index: 1, now: 1, events };
    let item = Value { total: Some(TOTAL), ttl_ms: Some(TTL_MS), ..definition() };
    model.record(vec![(Action::Create, item.clone(), Ok(item))], 0);
    for _ in 0..ENTRIES {
        model.entry();
        let read = model.read();
        model.record(vec![read], 0);
    }
    let note = Value { note: Some(FINAL.to_owned()), ..Value::default() };
    model.push(Kind::Info, Process::nemesis(), Action::Note, note);
    model.record(vec![model.list(), model.stock()], 0);
    History { events: model.events }
}

fn definition() -> Value {
    Workload::Waiting.definition(ITEM.to_owned(), 0)
}

fn request() -> Value {
    workload::read_request(&definition(), "linearizable")
}

impl ListModel<'_> {
    fn has(&self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }

    fn entry(&mut self) {
        self.index += self.rng.between(1, 2);
        self.now += if self.rng.percent(30) { 0 } else { self.rng.below(120) };
        for row in &mut self.rows {
            if matches!(row.state, Waiting | Held) && row.expires_at <= self.now {
                row.state = Expired;
            }
        }
        let serves_late = self.has(Flaw::ServesAfterTheCommands);
        let serves_early = self.has(Flaw::ServesBeforeTheCommands);
        self.serve_if(!serves_late);
        let mut exchanges = Vec::new();
        for _ in 0..self.rng.below(5) {
            exchanges.extend(if self.rng.percent(50) { Some(self.place()) } else { self.change() });
            self.serve_if(!serves_late && !serves_early);
        }
        self.serve_if(serves_late);
        self.record(exchanges, 10);
    }

    fn units(&self, counts: fn(&HoldRow) -> bool) -> u64 {
        self.rows.iter().filter(|row| counts(row)).map(|row| row.quantity).sum()
    }

    fn free(&self) -> u64 {
        TOTAL.saturating_sub(self.units(|row| matches!(row.state, Held | Sold)))
    }

    fn serve_if(&mut self, is_due: bool) {
        while is_due && let Some(at) = self.next_offer() {
            let row = &mut self.rows[at];
            (row.state, row.revision) = (Held, self.index);
            (row.facts.offered_ms, row.expires_at) = (Some(self.now), self.now + TTL_MS);
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other flaws keep the rule")]
    fn next_offer(&self) -> Option<usize> {
        let mut waiting = (0..self.rows.len()).filter(|at| self.rows[*at].state == Waiting);
        let free = self.free();
        let is_covered = |at: &usize| self.rows[*at].quantity <= free;
        let Some(flaw) = self.flaw else { return waiting.find(is_covered) };
        match flaw {
            Flaw::NewestFirst => waiting.rfind(is_covered),
            Flaw::SmallestFirst => {
                waiting.filter(is_covered).min_by_key(|at| self.rows[*at].quantity)
            }
            Flaw::HeadBlocks => waiting.next().filter(is_covered),
            Flaw::OffersUncovered => waiting.next().filter(|_| free > 0),
            Flaw::NeverOffers => None,
            _ => waiting.find(is_covered),
        }
    }

    fn place(&mut self) -> Exchange {
        self.keys += 1;
        let key = format!("k{}", self.keys);
        let mut row = HoldRow {
            buyer: Some(key.clone()),
            quantity: self.rng.between(1, 3),
            placed_at: self.now,
            expires_at: self.now + TTL_MS,
            revision: self.index,
            ..invented(ITEM, &key)
        };
        row.facts.wait_ms =
            self.rng.percent(25 * row.quantity).then(|| self.rng.between(50, 1_500));
        let waiting = self.rows.iter().filter(|row| row.state == Waiting).count();
        let is_shut = self.has(Flaw::ListShutsOut) && waiting > 0;
        let (input, fits) = (placement(&row), row.quantity <= self.free());
        match row.facts.wait_ms {
            Some(_) if fits => row.facts.offered_ms = Some(self.now),
            Some(_) if waiting == WAITING_MAX => {
                return (Action::Place, input, Err("waiting-list-full"));
            }
            Some(wait_ms) => (row.state, row.expires_at) = (Waiting, self.now + wait_ms),
            None if fits && !is_shut => {}
            None => return (Action::Place, input, Err("insufficient-stock")),
        }
        let status = if row.state == Waiting && !self.has(Flaw::WaitIsCreated) { 202 } else { 201 };
        self.rows.push(row);
        let output = self.showing(self.rows.len() - 1, status, &input);
        (Action::Place, input, Ok(output))
    }

    /// Retries, confirms, releases or returns a hold.
    fn change(&mut self) -> Option<Exchange> {
        let at = self.pick()?;
        let (roll, renews) = (self.rng.below(10), self.has(Flaw::RetryRenews));
        let row = &mut self.rows[at];
        let (action, state) = match (row.state, roll) {
            (Waiting, 0..9) => {
                if renews {
                    row.expires_at = self.now + row.facts.wait_ms?;
                }
                let input = placement(row);
                let output = Value { replayed: Some(true), ..self.showing(at, 202, &input) };
                return Some((Action::Place, input, Ok(output)));
            }
            (Held, 0..4) => (Action::Confirm, Sold),
            (Waiting | Held | Expired, _) => (Action::Release, Released),
            (Sold, _) => (Action::Return, Returned),
            (Released | Returned, _) => return None,
        };
        (row.state, row.revision) = (state, self.index);
        row.sold = if state == Sold { row.quantity } else { 0 };
        let input = Value { hold: Some(row.id.clone()), ..request() };
        let output = self.showing(at, 200, &input);
        Some((action, input, Ok(output)))
    }

    /// Picks a hold that has not ended, or sometimes any hold.
    fn pick(&mut self) -> Option<usize> {
        let takes_any = self.rng.percent(10);
        let fits = |at: &usize| takes_any || matches!(self.rows[*at].state, Waiting | Held | Sold);
        let candidates: Vec<usize> = (0..self.rows.len()).filter(fits).collect();
        self.rng.pick(&candidates).copied()
    }

    fn read(&mut self) -> Exchange {
        let Some(at) = self.pick().filter(|_| self.rng.percent(70)) else { return self.stock() };
        let input = Value { hold: Some(self.rows[at].id.clone()), ..request() };
        let output = self.showing(at, 200, &input);
        (Action::Hold, input, Ok(output))
    }

    fn list(&self) -> Exchange {
        let rows = Some((0..self.rows.len()).map(|at| self.view(at)).collect());
        (Action::Holds, request(), Ok(Value { rows, ..request() }))
    }

    fn stock(&self) -> Exchange {
        let miscounts = self.has(Flaw::WaitsCountAsHeld);
        let waiting = if miscounts { self.units(|row| row.state == Waiting) } else { 0 };
        let waiting = waiting.min(self.free());
        let output = Value {
            total: Some(TOTAL),
            available: Some(self.free() - waiting),
            held: Some(self.units(|row| row.state == Held) + waiting),
            sold: Some(self.units(|row| row.state == Sold)),
            ..request()
        };
        (Action::Stock, request(), Ok(output))
    }

    fn view(&self, at: usize) -> HoldRow {
        let older = self.rows[..at].iter().filter(|row| row.state == Waiting);
        let weight =
            |row: &HoldRow| if self.has(Flaw::AheadCountsUnits) { row.quantity } else { 1 };
        let mut row = self.rows[at].clone();
        row.facts.ahead = (row.state == Waiting).then(|| older.map(weight).sum());
        row
    }

    fn showing(&self, at: usize, status: u16, input: &Value) -> Value {
        Value { row: Some(self.view(at)), status: Some(status), ..input.clone() }
    }

    /// Records concurrent operations at the current index, and loses some of their responses.
    fn record(&mut self, exchanges: Vec<Exchange>, lost_percent: u64) {
        let first = self.events.len() as u64;
        for ((action, input, _), client) in exchanges.iter().zip(first..) {
            self.push(Kind::Invoke, Process::Client(client), *action, input.clone());
        }
        for ((action, input, result), client) in exchanges.into_iter().zip(first..) {
            let (kind, value, error) = match result {
                _ if self.rng.percent(lost_percent) => (Kind::Info, input, None),
                Ok(output) => (Kind::Ok, output, None),
                Err(slug) => (Kind::Fail, input, Some(slug.to_owned())),
            };
            let commit = Commit { shard: 0, index: self.index, term: 1, node: 1 };
            let event = self.push(kind, Process::Client(client), action, value);
            (event.commit, event.error) = ((kind != Kind::Info).then_some(commit), error);
        }
    }

    fn push(&mut self, kind: Kind, process: Process, f: Action, value: Value) -> &mut Event {
        let index = self.events.len() as u64;
        let (time, node, commit, error) = (self.now * MS + index, None, None, None);
        self.events.push(Event { index, time, kind, process, f, value, node, commit, error });
        self.events.last_mut().expect("an event was pushed")
    }
}

fn placement(row: &HoldRow) -> Value {
    let (key, buyer) = (row.reference.clone(), row.buyer.clone());
    Value { key, buyer, quantity: Some(row.quantity), wait_ms: row.facts.wait_ms, ..request() }
}

/// Some of these flaws need a state that not every sale reaches.
#[test]
fn each_further_flaw_of_a_list_is_found_within_ten_sales() {
    for (flaw, property) in [
        (Flaw::SmallestFirst, Property::OffersInOrder),
        (Flaw::HeadBlocks, Property::NoUnitIdles),
        (Flaw::NeverOffers, Property::NoUnitIdles),
        (Flaw::WaitIsCreated, Property::OneKeyOneWait),
        (Flaw::OffersUncovered, Property::NeverOversold),
        (Flaw::WaitsCountAsHeld, Property::Conservation),
        (Flaw::ListShutsOut, Property::Replay),
    ] {
        let mut sales = (0..10).map(|seed| history(&mut Rng::new(seed, "flaws"), Some(flaw)));
        assert!(sales.any(|sale| check::judge(&sale).broken().contains(&property)), "{flaw:?}");
    }
}

#[test]
fn replica_may_show_the_offer_of_a_hold_that_waits_in_the_final_list() {
    let ends_with_a_wait = |sale: &History| {
        let mut rows = sale.seen(Action::Holds).flat_map(|list| list.value.rows.iter().flatten());
        rows.any(|row| row.state == Waiting)
    };
    let mut sales = (0..20).map(|seed| history(&mut Rng::new(seed, "replica"), None));
    let sale = sales.find(ends_with_a_wait).expect("most sales end with a wait");
    let disagreements = |changed: HoldState| {
        let mut history = sale.clone();
        let list = history.events.iter().filter(|event| event.f == Action::Holds);
        let mut replica: Vec<Event> = list.cloned().collect();
        for event in &mut replica {
            event.value.consistency = Some("local".to_owned());
            let mut rows = event.value.rows.iter_mut().flatten();
            if let Some(row) = rows.find(|row| row.state == changed) {
                (row.state, row.revision) = (Held, row.revision + 1_000);
            } else {
                assert_eq!(event.kind, Kind::Invoke, "the list has no {changed:?} hold");
            }
        }
        history.events.extend(replica);
        check::judge(&history).properties[&Property::ReplicasAgree].violations
    };
    assert_eq!((disagreements(Waiting), disagreements(Released)), (0, 1));
}
