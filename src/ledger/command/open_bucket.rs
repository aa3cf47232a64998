//! Opens a single bucket. Nodes use `Configure` instead; only tests propose this command.

use super::prelude::*;
use crate::ledger::bucket::StockCounters;
use crate::ledger::bucket::escrow::refuse_transfer;

/// Opens an empty bucket. Its definition is a copy of the home shard's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenBucket {
    /// The bucket.
    pub bucket: BucketRef,
    /// The item's name.
    pub name: ItemName,
    /// The region.
    pub region: RegionOrdinal,
    /// The region's name.
    pub region_name: String,
    /// Whether the region is the item's default region.
    pub default_region: bool,
    /// The bucket's position among its region's buckets, and their number. The bucket owns the
    /// buyers that hash to this position.
    pub place: (u16, u16),
    /// The share of the region's floor.
    pub floor: u64,
    /// The definition.
    pub definition: Definition,
    /// The definition's revision at the home shard.
    pub revision: u64,
}

impl Handler for OpenBucket {
    type Plan = ();

    fn destination(open: &Self) -> Destination<'_> {
        Destination::Bucket(open.bucket)
    }

    fn check(open: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::item_name(open.name.borrowed())?;
        validate::name("region_name", &open.region_name)?;
        validate::definition(&open.definition)?;
        validate::stock("floor", open.floor)?;
        let (place, places) = open.place;
        if place >= places || places > ledger.books.settings.shards.max(1) {
            return invalid("place", "must satisfy position < buckets <= shards");
        }
        if home_shard(open.name.borrowed(), ledger.books.settings.shards) != open.bucket.home {
            return refuse(Refusal::NotOwner);
        }
        let item: ItemKey = (open.bucket.home, open.bucket.item);
        match ledger.items.get(&item) {
            Some(known) if known.record.retired => return refuse(Refusal::ItemNotFound),
            Some(known) if known.record.name != open.name => {
                return refuse_transfer("that number belongs to another item");
            }
            None if open.bucket.home == ledger.books.shard => {
                return refuse(Refusal::ItemNotFound);
            }
            Some(known) => {
                let region =
                    known.record.regions.iter().find(|known| {
                        known.ordinal == open.region || *known.name == *open.region_name
                    });
                if region.is_some_and(|r| r.ordinal != open.region || *r.name != *open.region_name)
                {
                    return refuse_transfer("that region has another name or number");
                }
            }
            None => {
                let bound = ledger.names.get(&open.name);
                if bound.is_some_and(|bound| bound.1 > open.bucket.item) {
                    return refuse(Refusal::ItemNotFound);
                }
            }
        }
        if ledger.buckets.contains_key(&open.bucket) {
            return answer_now(Answer::BucketOpen);
        }
        Ok(())
    }

    fn apply(open: &Self, (): Self::Plan, ledger: &mut Ledger) -> Answer {
        let item: ItemKey = (open.bucket.home, open.bucket.item);
        // A region's floor belongs to its first bucket.
        let floor = if open.place.0 == 0 { open.floor } else { 0 };
        let region = RegionRecord::new(&RegionInfo {
            ordinal: open.region,
            name: open.region_name.as_str().into(),
            default: open.default_region,
            closed: false,
            floor,
        });
        if ledger.touch_item(item).is_none() {
            let record = ItemRecord::new(&open.name, &open.definition, open.revision, ledger.now());
            ledger.add_item(item, record);
        }
        let mut is_newer = false;
        if let Some(known) = ledger.items.get_mut(&item) {
            if known.region(Some(&region.name)).is_none() {
                known.record.regions.push(region);
            }
            is_newer = known.record.home.is_none() && open.revision > known.record.revision;
            if is_newer {
                known.record.revision = open.revision;
            }
        }
        if is_newer {
            ledger.redefine(item, &open.definition);
        }
        let stock = StockCounters {
            region: open.region,
            place: open.place,
            floor: open.floor,
            ..StockCounters::default()
        };
        ledger.add_bucket(open.bucket, stock);
        Answer::BucketOpen
    }
}
