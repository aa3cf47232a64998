//! Opens a single bucket. Nodes use `Configure` instead; only tests propose this command.

use super::prelude::*;
use crate::holds::bucket::transfers::refuse_transfer_if;
use crate::holds::bucket::{Bucket, PlaceInRegion};
use crate::stock::StockCounters;

/// Opens an empty bucket. Its definition is a copy of the home shard's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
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
        Destination::Bucket(open.bucket, Some(&open.name.tenant))
    }

    fn check(open: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::item_name(open.name.borrowed())?;
        validate::name("region_name", &open.region_name)?;
        validate::definition(&open.definition)?;
        validate::stock("floor", open.floor)?;
        let (place, places) = open.place;
        let shards = ledger.context.settings.shards;
        let fits = place < places && places <= shards.max(1);
        require(fits, "place", "must satisfy position < buckets <= shards")?;
        if !ledger.may_have_numbered(open.name.borrowed(), open.bucket.home) {
            return refuse(Refusal::NotOwner);
        }
        let item = open.bucket.item_ref();
        let is_home = ledger.homes().of(open.name.borrowed()) == ledger.context.shard;
        let is_superseded =
            ledger.names.get(&open.name).is_some_and(|bound| bound.item > item.item);
        match ledger.items.get(&item).map(|known| &known.record) {
            Some(known) if !known.retired => {
                refuse_transfer_if(known.name != open.name, "that number belongs to another item")?;
                let has_number = |region: &RegionRecord| region.ordinal == open.region;
                let has_name = |region: &RegionRecord| *region.name == *open.region_name;
                let region = known.regions.iter().find(|it| has_number(it) || has_name(it));
                let differs = region.is_some_and(|it| has_number(it) != has_name(it));
                refuse_transfer_if(differs, "that region has another name or number")?;
            }
            None if !is_home && !is_superseded => {}
            Some(_) | None => return refuse(Refusal::ItemNotFound),
        }
        if ledger.buckets.contains_key(&open.bucket) {
            return answer_now(Answer::BucketOpen);
        }
        Ok(())
    }

    fn apply(open: &Self, (): Self::Plan, ledger: &mut Ledger) -> Answer {
        let item = open.bucket.item_ref();
        let (position, buckets) = open.place;
        // A region's floor belongs to its first bucket.
        let floor = if position == 0 { open.floor } else { 0 };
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
        if let Some(known) = ledger.items.get_mut(&item) {
            if known.region(Some(&region.name)).is_none() {
                known.record.regions.push(region);
            }
            if known.record.home.is_none() && open.revision > known.record.revision {
                known.record.revision = open.revision;
                ledger.redefine(item, &open.definition);
            }
        }
        let place = PlaceInRegion { position, buckets };
        let stock = StockCounters::with_floor(open.floor);
        ledger.add_bucket(Bucket::new(open.bucket, open.region, place, stock));
        Answer::BucketOpen
    }
}
