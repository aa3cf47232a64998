//! Sums up each item as a caller would reach it, so that a regroup can show that it changed none.
//!
//! The way leads from the item's name to its home, from its layout to its buckets, and from each
//! cart and bundle to the buckets of its lines. No shard's number enters the sum.

use std::collections::BTreeMap;
use std::hash::Hash;

use xxhash_rust::xxh3::Xxh3;

use crate::holds::item::lookup::bucket_ref;
use crate::holds::record::HoldRecord;
use crate::holds::record::cart_parts::{BundleLine, CartPart, LineSite};
use crate::holds::record::order_parts::OrderChanges;
use crate::{BucketRef, Homes, ItemName, ItemRef, Ledger, RecordAddress, ShardId};

/// A hash of one item's counters, receipts, holds, links and draw.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ItemProof(u128);

type ItemProofs = BTreeMap<ItemName, Option<ItemProof>>;

impl ItemProof {
    /// Sums up the items of all shards. An item that its home shard lacks has no proof.
    pub(super) fn of_all(ledgers: &[Ledger]) -> ItemProofs {
        let mut proofs = ItemProofs::new();
        for item in ledgers.iter().flat_map(Ledger::roll) {
            proofs.entry(item.name).or_insert_with_key(|name| ItemProof::of(ledgers, name));
        }
        proofs
    }

    /// Names the first item that differs.
    pub(super) fn compare(before: &ItemProofs, after: &ItemProofs) -> Result<(), String> {
        let mut names = before.keys().chain(after.keys());
        names.find(|name| before.get(name) != after.get(name)).map_or(Ok(()), |name| {
            Err(format!("item {:?} of tenant {} would change", name.item, name.tenant))
        })
    }

    fn of(ledgers: &[Ledger], name: &ItemName) -> Option<ItemProof> {
        let home = ledgers.get(usize::from(Homes::among(ledgers).of(name.borrowed()).0))?;
        let (key, item): (ItemRef, _) = home.named(name.borrowed())?;
        let draw = home.draw_named(name.borrowed());
        let facts = (
            (key, item.record.revision, item.record.home.as_ref()?.total, item.adjustments.len()),
            home.links_of(key).map(|it| (it.stock_id, it.links)),
            draw.map(|it| (it.number(""), it.mark().level)),
        );
        let mut sum = Xxh3::new();
        sum.update(format!("{facts:?}").as_bytes());
        for place in &item.record.layout {
            add_bucket(ledgers, place.shard, bucket_ref(key, place.bucket), &mut sum);
        }
        Some(ItemProof(sum.digest128()))
    }
}

fn add_bucket(ledgers: &[Ledger], shard: ShardId, key: BucketRef, sum: &mut Xxh3) -> Option<()> {
    let ledger = ledgers.get(usize::from(shard.0))?;
    let bucket = ledger.buckets.get(&key)?;
    let mut bytes = Vec::new();
    (bucket.encode_page(), bucket.stock.sent(), bucket.stock.accepted()).hash(sum);
    for (RecordAddress { slot, sequence, .. }, mut record) in bucket.records() {
        ledger.id_of(bucket, slot, sequence, record.placed_at).hash(sum);
        let sites = sites_of(&record);
        for LineSite { shard, bucket } in &sites {
            let there = ledgers.get(usize::from(shard.0));
            (bucket, there.is_some_and(|it| it.buckets.contains_key(bucket))).hash(sum);
        }
        // Any change of the record begins with this, also that of its sites.
        record.make_room();
        let parts = if sites.is_empty() { record.parts } else { Default::default() };
        bytes.clear();
        HoldRecord { parts, ..record }.encode(&mut bytes);
        sum.update(&bytes);
    }
    Some(())
}

fn sites_of(record: &HoldRecord<'_>) -> Vec<LineSite> {
    let mut sites = record.parts.get::<CartPart>().map_or_default(|it| it.terms.sites);
    if let Some(BundleLine::Bundle(parts)) = record.parts.get() {
        sites.extend(parts.iter().map(|part| part.site));
    } else if let Some(OrderChanges { lines, .. }) = record.parts.get() {
        sites.extend(lines.iter().map(|line| line.site));
    }
    sites
}
