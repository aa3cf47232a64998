//! Applies a recorded entry and observes its results.
//!
//! A change of what it observes needs new checksums from the release `c3fe07b`.

use std::collections::BTreeSet;

use holdfast_ledger::format::codec;
use holdfast_ledger::format::payload::Payload;
use holdfast_ledger::format::positional::{Answer, Command, Found, Freeze, HoldState, Query};
use holdfast_ledger::{Demand, ItemName, KeyScope, Ledger, Settings, ShardId};
use serde::{Deserialize, Serialize};

use crate::positional;

pub(super) const SETTINGS: Settings = Settings {
    shards: 3,
    tag_key: *b"sixteen bytes of",
    slots: 2,
    sweep_max: 1,
    receipt_retention_ms: 3_600_000,
    sold_retention_ms: 10_800_000,
};

/// A log entry, and the results that the release computed for it.
#[derive(Serialize, Deserialize)]
pub(super) struct RecordedEntry {
    pub(super) shard: ShardId,
    pub(super) payload: Payload,
    pub(super) checksums: Checksums,
}

/// The CRC32 of each encoded part of an [`Outcome`], and the ledger's digest.
#[derive(Serialize, Deserialize)]
pub(super) struct Checksums {
    pub(super) prechecks: u32,
    pub(super) answers: u32,
    pub(super) reads: u32,
    pub(super) digest: u128,
}

/// The results of one entry.
pub(super) struct Outcome {
    pub(super) commands: Vec<Command>,
    /// Each command's precheck before the entry.
    pub(super) prechecks: Vec<Result<Demand, Box<Answer>>>,
    pub(super) answers: Vec<Answer>,
    /// Queries after the entry.
    pub(super) reads: Vec<(Query, Found)>,
    digest: u128,
}

pub(super) fn empty_ledgers() -> Vec<Ledger> {
    (0..SETTINGS.shards).map(|shard| Ledger::new(ShardId(shard), SETTINGS)).collect()
}

pub(super) fn apply(ledger: &mut Ledger, payload: &Payload) -> Outcome {
    let batch = payload.decode().expect("an entry").whole();
    let commands = batch.commands.exactly().expect("commands of versions 1 to 5");
    let prechecks = commands.iter().map(|command| positional::precheck(ledger, command)).collect();
    let answers = positional::apply(ledger, payload);
    let read = |query| {
        let found = positional::query(ledger, &query);
        (query, found)
    };
    let reads = queries(&commands, &answers).into_iter().map(read).collect();
    Outcome { commands, prechecks, answers, reads, digest: ledger.digest() }
}

/// Returns queries of the shard, and of the keys, holds and items that an entry names.
fn queries(commands: &[Command], answers: &[Answer]) -> Vec<Query> {
    let mut queries = vec![Query::Roster, Query::Duties { after: None, limit: 4 }];
    let mut names = BTreeSet::new();
    for (command, answer) in commands.iter().zip(answers) {
        if let Command::Place(place) = command.clone() {
            let (name, region, buyer, key) = (place.name, place.region, place.buyer, place.key);
            names.insert(name.clone());
            queries.push(Query::Receipt(KeyScope { name, region, buyer, key }));
        }
        let shown =
            holdfast_ledger::Answer::from(answer.clone()).expanded_for(&command.clone().into());
        if let Answer::Hold { hold, .. } = shown.roughly() {
            queries.push(Query::Hold { id: hold.id, tenant: hold.name.tenant.clone() });
            names.insert(hold.name);
        } else if let Answer::Item { item, .. } = answer {
            names.insert(item.name.clone());
        } else if let Answer::Advanced { .. } = answer {
            queries.push(Query::Items { tenant: "t".into(), after: None, limit: 100 });
            queries.push(Query::SoldOut { tenant: "t".into(), after: None, limit: 100 });
        }
    }
    queries.extend(names.iter().flat_map(item_queries));
    queries
}

fn item_queries(name: &ItemName) -> Vec<Query> {
    let (held, sold) = (Some(HoldState::Held), Some(HoldState::Sold));
    // A NUL before the buyer asks for waiting holds.
    let filters = [
        (None, None),
        (None, held),
        (Some(""), held),
        (Some("b1"), None),
        (Some("\0"), held),
        (Some("\0"), None),
        (Some("\0"), sold),
        (Some("\0b1"), held),
        (Some("\0b1"), None),
        (Some("\0\0"), held),
    ];
    let lists = filters.map(|(buyer, state)| {
        let (name, buyer) = (name.clone(), buyer.map(str::to_owned));
        Query::Holds { name, buyer, state, after: None, limit: 6 }
    });
    let others = [Query::Item, Query::Availability, Query::Audit].map(|query| query(name.clone()));
    others.into_iter().chain(lists).collect()
}

/// The release took an envelope's key only from its carrier, whatever command was inside.
fn is_keyed(command: &Command) -> bool {
    const TO_OWNER: u16 = 3;
    if let Command::OpenBucket(carrier) = command {
        return carrier.region_name == "\0envelope"
            && carrier.place.1 == TO_OWNER
            && carrier.definition.metadata.contains_key("key");
    }
    holdfast_ledger::Command::from(command.clone()).is_keyed()
}

impl Outcome {
    pub(super) fn checksums(&self) -> Checksums {
        let prechecks = self.commands.iter().zip(&self.prechecks).map(|(command, precheck)| {
            let (answer, Demand { bucket, quantity, free, buyer }) = match precheck {
                Err(answer) => (Some(answer), Demand::default()),
                Ok(demand) => (None, *demand),
            };
            (command.since(), is_keyed(command), answer, bucket, quantity, free, buyer)
        });
        Checksums {
            prechecks: checksum(&prechecks.collect::<Vec<_>>()),
            answers: checksum(&self.answers),
            reads: checksum(&self.reads),
            digest: self.digest,
        }
    }
}

fn checksum(value: &impl Serialize) -> u32 {
    crc32fast::hash(&codec::encode(value).expect("within the limit"))
}
