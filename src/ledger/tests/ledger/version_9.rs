//! The stored form of `MoveLine`. Only a race writes that command, so no cluster's sample has it.
//!
//! `HOLDFAST_MAKE_FORMATS=v9` writes the sample. Never do that after the release of version 9.

use std::fs;

use holdfast_ledger::format::payload::{EntryBuilder, Payload, packed};
use holdfast_ledger::{Command, HomeRule, Ledger, SchemaVersion, ShardId, UnixMs, format::codec};

use crate::kit;
use crate::spread_shop::SpreadShop;

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/formats/v9-moved-line.bin");

/// The entries of two shards, and the digests that they lead to.
type RecordedLog = (Vec<(ShardId, Payload)>, Vec<u128>);

/// Sells a bundle whose part is referred. Both the order and the bundle must move that line.
fn record() -> RecordedLog {
    let mut shop = SpreadShop::new(HomeRule::Tenant, Some(1), 1_800_000_000_000);
    let request = shop.order(&[&shop.one("set", "us", "ann", "k")]);
    let mut driver = shop.begin(&request);
    shop.step(&mut driver);
    shop.collapse();
    let order = shop.finish(driver);
    shop.pay_cart(&order);
    assert_eq!(shop.log.iter().filter(|it| matches!(it.2, Command::MoveLine(_))).count(), 2);
    let entries = shop.log.into_iter().map(|(shard, at, command)| {
        let mut entry = EntryBuilder::new(usize::MAX, SchemaVersion::NEWEST);
        assert!(entry.push(&packed(command)));
        (shard, entry.finish(UnixMs(at)))
    });
    (entries.collect(), shop.ledgers.iter().map(Ledger::digest).collect())
}

#[test]
fn log_that_moves_a_line_replays_to_its_digests() {
    if std::env::var("HOLDFAST_MAKE_FORMATS").as_deref() == Ok("v9") {
        fs::write(SAMPLE, codec::encode(&record()).expect("within the limit")).expect("written");
    }
    let bytes = fs::read(SAMPLE).expect("it is kept");
    let (entries, digests): RecordedLog = codec::decode(&bytes).expect("a recording");
    let mut ledgers =
        [0, 1].map(|shard| Ledger::founded(ShardId(shard), kit::settings(2), HomeRule::Tenant));
    for (shard, payload) in entries {
        let ledger = &mut ledgers[usize::from(shard.0)];
        ledger.apply_payload(kit::next_index(ledger), &payload.decode().expect("an entry"), true);
    }
    assert_eq!(digests, ledgers.each_ref().map(Ledger::digest));
}
