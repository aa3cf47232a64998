//! A ledger fed with encoded log entries of a chosen schema version. It uses the positional types,
//! so its tests also check their conversions.

use std::collections::BTreeMap;

use holdfast_ledger::format::positional::{
    Adjust, Answer, Command, Confirm, Define, Definition, Place,
};
use holdfast_ledger::{
    Change, HoldId, HoldRules, ItemName, Ledger, Retire, SchemaVersion, Settings, ShardId, UnixMs,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::kit;
use crate::positional;

/// The default lifetime of a hold.
pub(crate) const TTL_MS: u64 = 600_000;
/// Longer than any receipt is kept.
pub(crate) const TWO_DAYS_MS: u64 = 2 * 86_400_000;

pub(crate) const SETTINGS: Settings = Settings { tag_key: [7; 16], slots: 16, ..kit::settings(1) };

pub(crate) struct Log {
    pub(crate) ledger: Ledger,
    pub(crate) schema: SchemaVersion,
    pub(crate) now_ms: u64,
    /// A running hash of each entry, its answers and the digest after it.
    pub(crate) history: u64,
}

impl Log {
    pub(crate) fn new(schema: u16) -> Log {
        let ledger = Ledger::new(ShardId(0), SETTINGS);
        Log { ledger, schema: SchemaVersion(schema), now_ms: 1_000, history: 0 }
    }

    /// Encodes, decodes and applies one entry.
    pub(crate) fn append(&mut self, commands: impl IntoIterator<Item = Command>) -> Vec<Answer> {
        let payload = positional::entry(commands, self.schema, UnixMs(self.now_ms), usize::MAX);
        let answers = positional::apply(&mut self.ledger, &payload);
        let record = (&payload, &answers, self.ledger.digest());
        let record = holdfast_ledger::format::codec::encode(&record).expect("within the limit");
        self.history = xxh3_64_with_seed(&record, self.history);
        answers
    }

    pub(crate) fn one(&mut self, command: Command) -> Answer {
        self.append([command]).remove(0)
    }

    pub(crate) fn hold(&mut self, place: Place) -> HoldId {
        let answer = self.one(Command::Place(place));
        let Answer::Placed(placed) = answer else { panic!("not placed: {answer:?}") };
        placed.id
    }

    /// Creates an item whose every unit has a hold, and moves the clock to their deadline.
    pub(crate) fn lapse(&mut self, item: &str, holds: u64) {
        self.one(define(item, holds, limited(None)));
        let one = |n| Place { buyer: Some(format!("b{n}")), ..place(item, "k", 1) };
        self.append((0..holds).map(one).map(Command::Place));
        self.now_ms += TTL_MS;
    }
}

pub(crate) fn name(item: &str) -> ItemName {
    ItemName { tenant: "t".to_owned(), item: item.to_owned() }
}

pub(crate) fn limited(limit_per_buyer: Option<u64>) -> Definition {
    let (rules, metadata) = (HoldRules::default(), BTreeMap::new());
    Definition { rules, limit_per_buyer, opens_at: None, closes_at: None, metadata }
}

pub(crate) fn define(item: &str, total: u64, definition: Definition) -> Command {
    let (name, total, regions) = (name(item), Some(total), BTreeMap::new());
    Command::Define(Define { name, total, regions, definition, if_revision: None })
}

pub(crate) fn retire(item: &str) -> Command {
    Command::Retire(Retire { name: name(item) })
}

pub(crate) fn adjust(item: &str, key: &str, change: Change) -> Command {
    let (key, reason) = (key.to_owned(), "recount".to_owned());
    Command::Adjust(Adjust { name: name(item), key, change, reason })
}

pub(crate) fn place(item: &str, key: &str, quantity: u64) -> Place {
    let (name, key, buyer) = (name(item), key.to_owned(), Some("ann".to_owned()));
    Place { name, region: None, buyer, key, quantity, ttl_ms: None, reference: None }
}

/// A confirm with a reference that may take stock again.
pub(crate) fn confirm(hold: HoldId) -> Confirm {
    let (tenant, key, reference) = ("t".to_owned(), "pay".to_owned(), Some("pay-1".to_owned()));
    Confirm { hold, tenant, key, quantity: None, reacquire: true, reference }
}

/// Replaces the ledger with one loaded from its pages, which must have the same digest.
pub(crate) fn restart(log: &mut Log) {
    log.ledger = kit::reload(ShardId(0), &SETTINGS, &mut log.ledger);
}
