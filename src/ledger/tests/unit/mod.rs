//! Tests of the whole ledger, and their shared fixtures.

// A test that expects one answer panics on all others.
#![allow(clippy::wildcard_enum_match_arm)]

mod access;
mod batch_placement;
mod bundles;
mod calendar;
mod capacity;
mod cart_model;
mod cart_recovery;
mod cart_shop;
mod carts;
mod chains;
mod collapse;
mod cut;
mod deadline;
mod deliveries;
mod draw;
mod duties;
mod events;
mod gate;
mod homes;
#[path = "../../../../tests/kit/ledger/mod.rs"]
mod kit;
mod latest_events;
mod link_model;
mod links;
mod long_lists;
mod orders;
mod part_regions;
pub(crate) mod read_counter;
pub(crate) mod recorded;
mod recoveries;
mod regions;
mod retention;
mod roster;
mod rule_changes;
mod search;
mod seats;
mod shelf;
#[cfg(test)]
#[path = "../../../../tests/kit/spread_shop.rs"]
mod spread_shop;
mod stock;
mod tenant_removal;
mod twins;
mod version_6;
mod version_7;
mod waiting;
mod waiting_model;
mod webhooks;
mod whole_carts;

use std::collections::BTreeMap;

use super::*;
use crate::format::page::PAGE_BYTES_MAX;

/// Lets tests write `arguments.into()` for a command.
macro_rules! into_commands {
    ($($name:ident)*) => {$(
        impl From<$name> for Command {
            fn from(arguments: $name) -> Command {
                Command::$name(arguments)
            }
        }
    )*};
}

into_commands! {
    SetAccess RecordActions SetWebhook RemoveWebhook WebhookReached SetSection DrawValue
    SetMark
}

/// xorshift: the same numbers from the same seed.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }

    /// Returns true in `percent` of a hundred cases.
    fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    fn pick<'a, T>(&mut self, among: &'a [T]) -> &'a T {
        &among[self.below(among.len() as u64) as usize]
    }
}

pub(super) fn settings() -> Settings {
    Settings {
        shards: 1,
        tag_key: *b"sixteen bytes of",
        slots: 4,
        sweep_max: 3,
        receipt_retention_ms: 3_600_000,
        sold_retention_ms: 10_800_000,
    }
}

pub(super) fn name() -> ItemName {
    ItemName { tenant: "t".into(), item: "x".into() }
}

fn definition() -> Definition {
    Definition {
        rules: HoldRules { ttl_ms: 500, ttl_ms_max: 2_000, extends_max: 2, lifetime_ms_max: 3_000 },
        limit_per_buyer: Some(4),
        ..Definition::default()
    }
}

pub(super) fn define(total: u64) -> Command {
    Command::Define(Define {
        name: name(),
        total: Some(total),
        regions: BTreeMap::new(),
        definition: definition(),
        if_revision: None,
        ..Define::default()
    })
}

/// Changes the maximum lifetime of holds.
fn allow(lifetime_ms_max: u64) -> Command {
    let mut definition = definition();
    definition.rules.lifetime_ms_max = lifetime_ms_max;
    let (regions, total, if_revision) = (BTreeMap::new(), None, None);
    Command::Define(Define {
        name: name(),
        total,
        regions,
        definition,
        if_revision,
        ..Define::default()
    })
}

/// Redirects a command to the shard's second item.
fn of_other(command: Command) -> Command {
    let name = ItemName { tenant: "t".into(), item: "y".into() };
    match command {
        Command::Define(define) => Command::Define(Define { name, ..define }),
        Command::Place(place) => Command::Place(Place { name, ..place }),
        other => panic!("{other:?} is asked of the first item only"),
    }
}

fn place(buyer: &str, key: &str, quantity: u64) -> Command {
    Command::Place(kit::place(name(), Some(buyer), key, quantity))
}

/// Marks a placement as the record of a sale that a lost log had granted.
fn paid(mut place: Place) -> Place {
    place.options.paid = true;
    place
}

fn confirm(hold: HoldId, key: &str, quantity: Option<u64>, reacquire: bool) -> Command {
    let (tenant, key) = ("t".into(), key.into());
    Command::Confirm(Confirm {
        hold,
        tenant,
        key,
        quantity,
        reacquire,
        reference: None,
        units: None,
    })
}

fn release(hold: HoldId, key: &str) -> Command {
    Command::Release(Release { hold, tenant: "t".into(), key: key.into(), reason: None })
}

fn cancel_item(name: ItemName) -> Command {
    Command::CancelItem(CancelItem { name })
}

fn return_cancelled(hold: HoldId, takes_shipped: bool) -> Command {
    Command::ReturnCancelled(ReturnCancelled { hold, tenant: "t".into(), takes_shipped })
}

/// Returns the commands with which a shard's leader ends the holds of its cancelled items.
fn calls_of_leader(ledger: &Ledger) -> Vec<Command> {
    let mut calls = Vec::new();
    for duty in ledger.next_duties(DutyCursor::default(), 99).0 {
        let Duty::CallOff { bucket, .. } = duty else { continue };
        let mut first = 0;
        while let Some((slot, more)) = ledger.calls_to_end(bucket, first, 99) {
            calls.extend(more.into_iter().map(Command::CallOff));
            first = slot + 1;
        }
    }
    calls
}

/// Returns the cancelled item and the line that the refusal of a released hold names.
#[track_caller]
fn called_off_by(refusal: Refusal) -> (String, Option<u8>) {
    let Refusal::HoldReleased { hold } = refusal else { panic!("{refusal:?}") };
    let cause = hold.called_off().expect("a cancellation has released it");
    (cause.item.clone(), cause.line)
}

/// The ledger of shard 0, with reads of the item [`name`].
pub(super) struct Shard {
    pub(super) ledger: Ledger,
}

impl Shard {
    pub(super) fn new(settings: Settings) -> Shard {
        Shard { ledger: Ledger::new(ShardId(0), settings) }
    }

    fn apply(&mut self, stamp: u64, commands: Vec<Command>) -> Vec<Answer> {
        kit::apply(&mut self.ledger, stamp, commands)
    }

    pub(super) fn one(&mut self, stamp: u64, command: Command) -> Answer {
        self.apply(stamp, vec![command]).remove(0)
    }

    fn hold(&mut self, stamp: u64, command: Command) -> HoldView {
        match self.one(stamp, command) {
            Answer::Hold { hold, .. } => *hold,
            other => panic!("expected a hold, got {other:?}"),
        }
    }

    fn audit(&self) -> Audit {
        match self.ledger.run_query(&Query::Audit(name())) {
            Found::Audit(audit) => *audit,
            other => panic!("expected an audit, got {other:?}"),
        }
    }

    fn stock(&self) -> (u64, u64, u64) {
        match self.ledger.run_query(&Query::Availability(name())) {
            Found::Availability(found) => {
                let bucket = &found.buckets[0];
                (bucket.available, bucket.held, bucket.sold)
            }
            other => panic!("expected stock, got {other:?}"),
        }
    }
}

type Database = BTreeMap<PageKey, Vec<u8>>;

fn write(database: &mut Database, pages: Vec<(PageKey, Option<Vec<u8>>)>) {
    for (key, page) in pages {
        match page {
            Some(bytes) => {
                assert!(bytes.len() <= PAGE_BYTES_MAX, "{} bytes", bytes.len());
                database.insert(key, bytes);
            }
            None => {
                database.remove(&key);
            }
        }
    }
}

fn whole(ledger: &mut Ledger) -> Database {
    kit::pages(ledger).into_iter().collect()
}

/// Returns the ledger that a restart would load.
fn reloaded(ledger: &mut Ledger) -> Ledger {
    kit::reload(ledger.context.shard, &ledger.context.settings.clone(), ledger)
}

/// Takes all pages of the current cut, `at_once` per call.
fn taken(ledger: &mut Ledger, at_once: usize) -> Database {
    let mut database = Database::new();
    loop {
        let pages = ledger.take_cut(at_once);
        if pages.is_empty() {
            return database;
        }
        write(&mut database, pages);
    }
}

fn loaded(database: &Database, settings: Settings) -> Result<Ledger, LoadError> {
    let pages = database.iter().map(|(key, bytes)| (key.clone(), bytes.clone()));
    Ledger::load(ShardId(0), settings, pages)
}

fn random_command(random: &mut Random, holds: &[HoldId]) -> Command {
    let key = format!("k{}", random.below(400));
    let tenant = "t".to_owned();
    if holds.is_empty() {
        return place("b0", &key, 1);
    }
    let hold = holds[random.below(holds.len() as u64) as usize];
    let some = |random: &mut Random| (random.below(2) == 0).then(|| 1 + random.below(3));
    match random.below(20) {
        0..=8 => place(&format!("b{}", random.below(12)), &key, 1 + random.below(3)),
        9 => Command::Extend(Extend {
            hold,
            tenant,
            key,
            ttl_ms: some(random).map(|units| units * 700),
        }),
        10..=12 => {
            let (quantity, reacquire) = (some(random), random.below(2) == 0);
            confirm(hold, &key, quantity, reacquire)
        }
        13 | 14 => release(hold, &key),
        15 => Command::Return(Return {
            hold,
            tenant,
            key,
            quantity: some(random),
            ..Return::default()
        }),
        16 => Command::Void(Void {
            scope: KeyScope {
                name: name(),
                region: None,
                buyer: Some(format!("b{}", random.below(12))),
                key,
            },
        }),
        17 => Command::Adjust(Adjust {
            name: name(),
            key,
            change: match random.below(2) {
                0 => Change::Raise(1 + random.below(5)),
                _ => Change::Lower(1 + random.below(5)),
            },
            reason: "count".into(),
            only_free: false,
            protect: None,
        }),
        18 => Command::SetMode(SetMode {
            name: name(),
            mode: if random.below(3) == 0 { Mode::Paused } else { Mode::Open },
        }),
        _ => match random.below(6) {
            0 => Command::Retire(Retire { name: name() }),
            1..=3 => define(20),
            _ => Command::Advance,
        },
    }
}
