//! The stored forms that last only a moment or need a race, so that no cluster's sample has them.
//!
//! `HOLDFAST_MAKE_FORMATS=vN` writes the sample of a version. Never do that after its release.

use std::fs;

use holdfast_ledger::format::payload::{EntryBuilder, Payload, packed};
use holdfast_ledger::{Command, HomeRule, Ledger, SchemaVersion, ShardId, UnixMs, format::codec};

use crate::kit;
use crate::spread_shop::SpreadShop;

const FORMATS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/formats");
const START: u64 = 1_800_000_000_000;

/// The entries of two shards, and the digests that they lead to.
type RecordedLog = (Vec<(ShardId, Payload)>, Vec<u128>);

fn record(shop: SpreadShop) -> RecordedLog {
    let entries = shop.log.into_iter().map(|(shard, at, command)| {
        let mut entry = EntryBuilder::new(usize::MAX, SchemaVersion::NEWEST);
        assert!(entry.push(&packed(command)));
        (shard, entry.finish(UnixMs(at)))
    });
    (entries.collect(), shop.ledgers.iter().map(Ledger::digest).collect())
}

fn replay(version: &str, name: &str, trade: fn() -> SpreadShop) {
    let sample = format!("{FORMATS}/{version}-{name}.bin");
    if std::env::var("HOLDFAST_MAKE_FORMATS").as_deref() == Ok(version) {
        let bytes = codec::encode(&record(trade())).expect("within the limit");
        fs::write(&sample, bytes).expect("written");
    }
    let bytes = fs::read(sample).expect("it is kept");
    let (entries, digests): RecordedLog = codec::decode(&bytes).expect("a recording");
    let mut ledgers =
        [0, 1].map(|shard| Ledger::founded(ShardId(shard), kit::settings(2), HomeRule::Tenant));
    for (shard, payload) in entries {
        let ledger = &mut ledgers[usize::from(shard.0)];
        ledger.apply_payload(kit::next_index(ledger), &payload.decode().expect("an entry"), true);
    }
    assert_eq!(digests, ledgers.each_ref().map(Ledger::digest));
}

/// Sells a bundle whose part is referred. Both the order and the bundle must move that line.
#[test]
fn log_that_moves_a_line_replays_to_its_digests() {
    replay("v9", "moved-line", || {
        let mut shop = SpreadShop::new(HomeRule::Tenant, Some(1), START);
        let request = shop.order(&[&shop.one("set", "us", "ann", "k")]);
        let mut driver = shop.begin(&request);
        shop.step(&mut driver);
        shop.collapse();
        let order = shop.finish(driver);
        shop.pay_cart(&order);
        assert_eq!(shop.log.iter().filter(|it| matches!(it.2, Command::MoveLine(_))).count(), 2);
        shop
    });
}

/// The log ends with a pledge, and with quotas that are not met.
#[test]
fn log_with_a_protected_delivery_replays_to_its_digests() {
    replay("v10", "pledge", || {
        let mut shop = SpreadShop::new(HomeRule::Tenant, None, START);
        shop.sell(&shop.one("shoe", "us", "ann", "k"));
        shop.accept(shop.protected(2, 10, 1));
        assert_eq!(shop.sum("shoe", |it| it.earmarked), 10);
        shop
    });
}
