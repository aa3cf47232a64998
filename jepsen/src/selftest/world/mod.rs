//! A perfect cluster in memory, for histories that are valid by construction: concurrent clients,
//! shards with a log and leaders, unanswered operations that were done or not, expiry, and the
//! final reads. Seeded: the same seed, the same history.

mod generate;
mod members;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use crate::check::index::FINAL;
use crate::history::{Action, Commit, Event, History, HoldRow, HoldState, Kind, Process, Value};
use crate::model::{Item, KeyState, Placement, Reply, Step};
use crate::recorder::EventDetails;
use crate::rng::{Rng, mix};
use crate::workload::LONG_MS;

const PROCESSES: u64 = 6;
const NODES: u64 = 3;
const SHARDS: u64 = 2;
/// The start of ledger time, in Unix ms.
const EPOCH_MS: u64 = 1_700_000_000_000;
const MS: u64 = 1_000_000;

/// A shard's log.
#[derive(Debug, Clone)]
struct Log {
    index: u64,
    term: u64,
    node: u64,
    /// When the last entry was decided. Once a read observes it, it is `sealed` against additions.
    decided: u64,
    stamp_ms: u64,
    sealed: bool,
}

/// A key of an item.
#[derive(Debug, Clone)]
struct SimKey {
    name: String,
    buyer: Option<usize>,
    quantity: u64,
    placed_at: u64,
    expires_at: u64,
    revision: u64,
    sold: u64,
}

/// An item.
#[derive(Debug)]
struct SimItem {
    name: String,
    shard: u64,
    ttl_ms: u64,
    limit: Option<u64>,
    total: u64,
    model: Item,
    keys: Vec<SimKey>,
    adjusts: usize,
}

/// A client's operation in progress.
#[derive(Debug, Clone)]
struct Task {
    action: Action,
    sim_item: usize,
    step: Step,
    value: Value,
    invoked: u64,
    /// Whether the request arrives, and whether the response does.
    arrives: bool,
    answers: bool,
    output: Option<(Kind, Value, Option<Commit>, Option<String>)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Invoke,
    Effect,
    Complete,
}

/// The simulated cluster and its clients.
#[derive(Debug)]
pub(super) struct World {
    rng: Rng,
    now: u64,
    /// The sum of ledger time's jumps.
    leapt_ms: u64,
    events: Vec<Event>,
    logs: Vec<Log>,
    items: Vec<SimItem>,
    tasks: BTreeMap<u64, Task>,
    process: Vec<u64>,
    /// Each client's pending retry or void of an unanswered operation.
    pending: BTreeMap<u64, Task>,
    wanted: u64,
}

const BUYERS: usize = 5;
const KEYS_MAX: usize = 400;

/// Generates a valid history of about `operations` operations.
pub(super) fn history(seed: u64, operations: u64) -> History {
    let mut world = World::new(seed, operations);
    world.create();
    world.work();
    world.change_members();
    world.settle();
    world.finish();
    History { events: world.events }
}

impl World {
    fn new(seed: u64, wanted: u64) -> World {
        let mut rng = Rng::new(seed, "world");
        let log = |_| Log { index: 1, term: 1, node: 1, decided: 0, stamp_ms: 0, sealed: true };
        let mut items = Vec::new();
        for (at, (name, ttl_ms, limit)) in
            [("plain", LONG_MS, None), ("limited", LONG_MS, Some(4)), ("timed", 60, None)]
                .into_iter()
                .enumerate()
        {
            let total = rng.between(6, 14);
            items.push(SimItem {
                name: format!("{name}-{seed}"),
                shard: at as u64 % SHARDS,
                ttl_ms,
                limit,
                total,
                model: Item::new(total, limit, KEYS_MAX, BUYERS),
                keys: Vec::new(),
                adjusts: 0,
            });
        }
        World {
            rng,
            now: MS,
            leapt_ms: 0,
            events: Vec::new(),
            logs: (0..SHARDS).map(log).collect(),
            items,
            tasks: BTreeMap::new(),
            process: (0..PROCESSES).collect(),
            pending: BTreeMap::new(),
            wanted,
        }
    }

    fn note(
        &mut self,
        kind: Kind,
        process: Process,
        f: Action,
        value: Value,
        details: EventDetails,
    ) {
        self.now += 1;
        let EventDetails { node, commit, error } = details;
        let index = self.events.len() as u64;
        let time = self.now;
        self.events.push(Event { index, time, kind, process, f, value, node, commit, error });
    }

    fn record_info(&mut self, action: Action, value: Value, node: Option<u64>) {
        let details = EventDetails { node, ..EventDetails::default() };
        self.note(Kind::Info, Process::nemesis(), action, value, details);
    }

    fn create(&mut self) {
        for at in 0..self.items.len() {
            let sim_item = &self.items[at];
            let value = Value {
                item: Some(sim_item.name.clone()),
                total: Some(sim_item.total),
                limit: sim_item.limit,
                ttl_ms: Some(sim_item.ttl_ms),
                ..Value::default()
            };
            let output =
                Value { status: Some(201), home_shard: Some(sim_item.shard), ..value.clone() };
            let shard = sim_item.shard;
            let process = Process::Client(0);
            self.note(
                Kind::Invoke,
                process.clone(),
                Action::Create,
                value,
                EventDetails::default(),
            );
            let details = EventDetails {
                commit: Some(self.append(shard, self.now)),
                ..EventDetails::default()
            };
            self.note(Kind::Ok, process, Action::Create, output, details);
        }
    }

    fn ledger_ms(&self) -> u64 {
        EPOCH_MS + self.now / MS + self.leapt_ms
    }

    fn log(&mut self, shard: u64) -> &mut Log {
        &mut self.logs[usize::try_from(shard).expect("few")]
    }

    fn read_position(&mut self, shard: u64) -> Commit {
        let log = self.log(shard);
        log.sealed = true;
        Commit { shard, index: log.index, term: log.term, node: log.node }
    }

    /// Adds a change to the log: to the last entry, if it may still grow, else to a new one.
    fn append(&mut self, shard: u64, invoked: u64) -> Commit {
        let (now, joins, stamp_ms) = (self.now, self.rng.percent(60), self.ledger_ms());
        let log = self.log(shard);
        if log.sealed || invoked >= log.decided || !joins || stamp_ms > log.stamp_ms {
            log.index += 1;
            log.decided = now;
            log.stamp_ms = stamp_ms;
            log.sealed = false;
        }
        Commit { shard, index: log.index, term: log.term, node: log.node }
    }

    fn work(&mut self) {
        let mut queue: BinaryHeap<Reverse<(u64, Phase, u64)>> = BinaryHeap::new();
        for client in 0..PROCESSES {
            queue.push(Reverse((self.now + self.rng.below(MS), Phase::Invoke, client)));
        }
        let mut begun = 0;
        while let Some(Reverse((time, moment, client))) = queue.pop() {
            self.now = self.now.max(time);
            self.elect();
            match moment {
                Phase::Invoke => {
                    if begun >= self.wanted && !self.pending.contains_key(&client) {
                        continue;
                    }
                    begun += 1;
                    self.invoke(client);
                    let at = self.now + self.rng.between(1, 2 * MS);
                    queue.push(Reverse((at, Phase::Effect, client)));
                }
                Phase::Effect => {
                    self.effect(client);
                    let at = self.now + self.rng.between(1, 2 * MS);
                    queue.push(Reverse((at, Phase::Complete, client)));
                }
                Phase::Complete => {
                    self.complete(client);
                    let at = self.now + self.rng.between(1, MS);
                    queue.push(Reverse((at, Phase::Invoke, client)));
                }
            }
        }
    }

    fn elect(&mut self) {
        if self.rng.below(60) > 0 {
            return;
        }
        let (shard, node) = (self.rng.below(SHARDS), self.rng.between(1, NODES));
        self.leapt_ms += self.rng.below(90);
        self.lead(shard, node);
        let value = Value { shard: Some(shard), recovery_ms: Some(300), ..Value::default() };
        self.record_info(Action::Recovered, value, None);
    }

    fn lead(&mut self, shard: u64, node: u64) {
        let log = self.log(shard);
        log.term += 1;
        log.node = node;
        log.index += 1;
        log.sealed = true;
        let term = log.term;
        let leads =
            Value { shard: Some(shard), term: Some(term), leader: Some(node), ..Value::default() };
        self.record_info(Action::Leader, leads, Some(node));
    }

    fn invoke(&mut self, client: u64) {
        let mut task = self.pending.remove(&client).unwrap_or_else(|| self.draw());
        task.invoked = self.now;
        task.output = None;
        let fate = self.rng.below(100);
        (task.arrives, task.answers) = (fate > 2, fate > 5);
        let process = Process::Client(self.process[usize::try_from(client).expect("few")]);
        self.note(Kind::Invoke, process, task.action, task.value.clone(), sent_to(1));
        self.tasks.insert(client, task);
    }

    /// Expires an item's overdue holds.
    fn expire_overdue(&mut self, sim_item: usize) {
        let now = self.ledger_ms();
        let item = &mut self.items[sim_item];
        for key in 0..item.keys.len() {
            if item.model.slot(key) == KeyState::Held && item.keys[key].expires_at <= now {
                item.model.step(Step::Expire { key });
            }
        }
    }

    fn effect(&mut self, client: u64) {
        let mut task = self.tasks.remove(&client).expect("it was invoked");
        if task.arrives {
            self.expire_overdue(task.sim_item);
            let item = &mut self.items[task.sim_item];
            let before = item.model.fingerprint();
            let reply = item.model.step(task.step);
            let changed = item.model.fingerprint() != before
                || (task.action == Action::Extend && reply == Reply::Hold(KeyState::Held));
            let shard = item.shard;
            let commit =
                if changed { self.append(shard, task.invoked) } else { self.read_position(shard) };
            self.update_row(&task, changed, commit.index);
            task.output = Some(self.respond(&task, reply, changed, commit));
        }
        self.tasks.insert(client, task);
    }

    /// Keeps the rows up to date.
    fn update_row(&mut self, task: &Task, changed: bool, index: u64) {
        let now = self.ledger_ms();
        let item = &mut self.items[task.sim_item];
        let ttl_ms = item.ttl_ms;
        let key = match task.step {
            Step::Place(Placement { key, .. })
            | Step::Confirm { key, .. }
            | Step::Release { key }
            | Step::Return { key }
            | Step::Extend { key } => key,
            Step::Void(_)
            | Step::Receipt { .. }
            | Step::ReadHold { .. }
            | Step::Stock
            | Step::Adjust { .. }
            | Step::Expire { .. } => return,
        };
        if !changed {
            return;
        }
        let slot = item.model.slot(key);
        let row = &mut item.keys[key];
        row.revision = index;
        row.sold = if let KeyState::Sold { units } = slot { units } else { 0 };
        if task.action == Action::Place {
            row.placed_at = now;
            row.expires_at = now + ttl_ms;
        }
        if task.action == Action::Extend {
            row.expires_at = row.expires_at.max(now + ttl_ms);
        }
    }

    fn row(&self, sim_item: usize, key: usize) -> Option<HoldRow> {
        let item = &self.items[sim_item];
        let state = match item.model.slot(key) {
            KeyState::Free | KeyState::Voided => return None,
            KeyState::Held => HoldState::Held,
            KeyState::Sold { .. } => HoldState::Sold,
            KeyState::Released => HoldState::Released,
            KeyState::Expired => HoldState::Expired,
            KeyState::Returned => HoldState::Returned,
        };
        let known = &item.keys[key];
        Some(HoldRow {
            id: id(sim_item, key),
            state,
            quantity: known.quantity,
            sold: known.sold,
            buyer: known.buyer.map(|buyer| format!("buyer-{buyer}")),
            region: "default".to_owned(),
            reference: Some(known.name.clone()),
            placed_at: known.placed_at,
            expires_at: known.expires_at,
            revision: known.revision,
            facts: Default::default(),
        })
    }

    /// Converts the model's reply to a response.
    fn respond(
        &self,
        task: &Task,
        reply: Reply,
        changed: bool,
        commit: Commit,
    ) -> (Kind, Value, Option<Commit>, Option<String>) {
        let mut value = task.value.clone();
        let key = match task.step {
            Step::Place(Placement { key, .. })
            | Step::Void(Placement { key, .. })
            | Step::Confirm { key, .. }
            | Step::Release { key }
            | Step::Return { key }
            | Step::Extend { key }
            | Step::Receipt { key }
            | Step::ReadHold { key } => Some(key),
            Step::Stock | Step::Adjust { .. } | Step::Expire { .. } => None,
        };
        value.row = key.and_then(|key| self.row(task.sim_item, key));
        value.replayed = (task.action.changes() && !changed).then_some(true);
        value.status = Some(200);
        let no = |slug: &str| {
            let mut value = task.value.clone();
            value.status = Some(409);
            (Kind::Fail, value, Some(commit), Some(slug.to_owned()))
        };
        match reply {
            Reply::Hold(_) => {
                value.receipt = matches!(task.action, Action::Receipt | Action::Void)
                    .then(|| "committed".to_owned());
            }
            Reply::Voided => value.receipt = Some("voided".to_owned()),
            Reply::NotFound if task.action == Action::Receipt => {
                value.receipt = Some("not_found".to_owned());
            }
            Reply::NotFound => return no("not-found"),
            Reply::Stock { available, held, sold, total } => {
                (value.available, value.held) = (Some(available), Some(held));
                (value.sold, value.total) = (Some(sold), Some(total));
                value.in_transit = Some(0);
            }
            Reply::Done => {}
            Reply::SoldOut => return no("sold-out"),
            Reply::Insufficient => return no("insufficient-stock"),
            Reply::BuyerLimit => return no("buyer-limit"),
            Reply::KeyVoided => return no("key-voided"),
            Reply::KeyReused => return no("idempotency-key-reused"),
            Reply::Ended(KeyState::Sold { .. }) => return no("hold-confirmed"),
            Reply::Ended(KeyState::Expired) => return no("hold-expired"),
            Reply::Ended(_) => return no("hold-released"),
            Reply::NotSold => return no("hold-not-sold"),
            Reply::Committed => return no("stock-committed"),
            Reply::Invalid | Reply::Impossible => return no("validation"),
        }
        (Kind::Ok, value, Some(commit), None)
    }

    fn complete(&mut self, client: u64) {
        let task = self.tasks.remove(&client).expect("it was invoked");
        let at = usize::try_from(client).expect("few");
        let process = Process::Client(self.process[at]);
        let output = task.output.clone().filter(|_| task.answers);
        if let Some((kind, value, commit, error)) = output {
            return self.note(
                kind,
                process,
                task.action,
                value,
                EventDetails { commit, error, ..sent_to(1) },
            );
        }
        let lost = EventDetails { error: Some("no answer in time".to_owned()), ..sent_to(1) };
        if !task.action.changes() {
            return self.note(Kind::Fail, process, task.action, task.value, lost);
        }
        self.note(Kind::Info, process, task.action, task.value.clone(), lost);
        self.process[at] += PROCESSES;
        // Retry or void.
        let gives_up = self.rng.percent(50);
        let next = if let (Step::Place(ask), true) = (task.step, gives_up) {
            self.task(task.sim_item, Action::Void, Step::Void(ask))
        } else {
            self.task(task.sim_item, task.action, task.step)
        };
        self.pending.insert(client, next);
    }

    /// Marks the final phase. Clients have settled all unanswered operations.
    fn settle(&mut self) {
        let value = Value { note: Some(FINAL.to_owned()), ..Value::default() };
        self.record_info(Action::Note, value, None);
    }

    fn finish(&mut self) {
        for sim_item in 0..self.items.len() {
            self.expire_overdue(sim_item);
            for action in [Action::Holds, Action::Stock, Action::Audit] {
                self.read(sim_item, action, "linearizable", 1);
            }
            for node in 1..=NODES {
                self.read(sim_item, Action::Holds, "local", node);
            }
        }
        for shard in 0..SHARDS {
            let index = self.log(shard).index;
            for node in 1..=NODES {
                let value = Value {
                    shard: Some(shard),
                    applied: Some(index),
                    digest: Some(format!("{:016x}", mix(shard ^ mix(index)))),
                    ..Value::default()
                };
                self.record_info(Action::Digest, value, Some(node));
            }
        }
        let value = Value {
            fault: Some("wipe".to_owned()),
            effective: Some(true),
            stayed_out: Some(true),
            ..Value::default()
        };
        self.record_info(Action::FaultStart, value, None);
        for node in 1..=NODES {
            let value =
                Value { nodes: Some(vec![node]), recovery_ms: Some(40), ..Value::default() };
            self.record_info(Action::Recovered, value, None);
        }
    }

    fn read(&mut self, sim_item: usize, action: Action, consistency: &str, node: u64) {
        let item = &self.items[sim_item];
        let input = Value {
            item: Some(item.name.clone()),
            consistency: Some(consistency.to_owned()),
            ..Value::default()
        };
        let mut output = Value { status: Some(200), ..input.clone() };
        if action == Action::Holds {
            let rows = (0..item.keys.len()).filter_map(|key| self.row(sim_item, key));
            output.rows = Some(rows.collect());
        } else {
            let model = &item.model;
            (output.available, output.held) = (Some(model.available), Some(model.held));
            (output.sold, output.total) = (Some(model.sold), Some(model.total));
            (output.in_transit, output.written_off) = (Some(0), Some(0));
            output.conserved = (action == Action::Audit).then_some(true);
        }
        let commit = Some(self.read_position(self.items[sim_item].shard));
        let process = Process::Client(1_000_000);
        self.note(Kind::Invoke, process.clone(), action, input, sent_to(node));
        self.note(Kind::Ok, process, action, output, EventDetails { commit, ..sent_to(node) });
    }
}

fn sent_to(node: u64) -> EventDetails {
    EventDetails { node: Some(node), ..EventDetails::default() }
}

fn id(sim_item: usize, key: usize) -> String {
    format!("hld_{sim_item}_{key}")
}
