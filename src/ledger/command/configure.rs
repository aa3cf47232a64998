//! Creates or updates a shard's copy of an item. See `holds/item/copies.rs`.

use std::collections::BTreeSet;

use super::prelude::*;
use crate::collect::CollectTree;
use crate::entry::finish::is_conserved;
use crate::holds::item::layout::{BUCKETS_MAX, REGIONS_MAX};

/// Sets a copy's definition, mode, regions and layout, and opens its missing buckets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configure {
    /// The item.
    pub item: ItemRef,
    /// The name.
    pub name: ItemName,
    /// The home shard's revision. The command applies only if this is greater than the copy's.
    pub revision: u64,
    /// Whether the item is open, paused or closed.
    pub mode: Mode,
    /// The definition.
    pub definition: Definition,
    /// All regions of the item.
    pub regions: Vec<RegionInfo>,
    /// All buckets of the item.
    pub layout: Vec<BucketPlacement>,
}

impl Handler for Configure {
    type Plan = ();

    fn since(configure: &Self) -> SchemaVersion {
        // The released settings reach a copy even while its leader lags on shard 0.
        let since = configure.definition.since();
        if since > SchemaVersion(6) { since } else { SchemaVersion::default() }
    }

    fn destination(_: &Self) -> Destination<'_> {
        Destination::Unspecified
    }

    fn check(configure: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::item_name(configure.name.borrowed())?;
        validate::definition(&configure.definition)?;
        validate_layout(configure, ledger.context.settings.shards)?;
        let key = configure.item;
        let name = configure.name.borrowed();
        if ledger.homes().of(name) == ledger.context.shard
            || !ledger.may_have_numbered(name, key.home)
        {
            return refuse(Refusal::NotOwner);
        }
        let Some(known) = ledger.items.get(&key) else {
            let later =
                ledger.names.get(&configure.name).is_some_and(|bound| bound.item > key.item);
            return if later { answer_now(Answer::Copy(CopyState::Erased)) } else { Ok(()) };
        };
        let record = &known.record;
        require(record.name == configure.name, "name", "that number belongs to another item")?;
        if record.retired || configure.revision <= record.revision {
            return answer_now(Answer::Copy(ledger.copy_state(key, known)));
        }
        let keeps_buckets = record.layout.len() <= configure.layout.len()
            && record.layout.iter().zip(&configure.layout).all(|(old, new)| old == new);
        let keeps_regions = record.regions.iter().all(|old| {
            let new = configure.regions.iter().find(|new| new.ordinal == old.ordinal);
            new.is_some_and(|new| *new.name == *old.name)
        });
        require(keeps_buckets && keeps_regions, "layout", "regions and buckets are only added")
    }

    fn apply(configure: &Self, (): Self::Plan, ledger: &mut Ledger) -> Answer {
        let key = configure.item;
        if ledger.touch_item(key).is_none() {
            let record = ItemRecord::new(&configure.name, &configure.definition, 0, ledger.now());
            ledger.add_item(key, record);
        }
        ledger.redefine(key, &configure.definition);
        let is_sound = |item| ledger.buckets_of(key).all(|bucket| is_conserved(bucket, item));
        let is_sound = ledger.items.get(&key).is_some_and(is_sound);
        if let Some(item) = ledger.items.get_mut(&key) {
            item.record.revision = configure.revision;
            item.record.mode = configure.mode;
            // As on the home shard, resuming clears the flag once the invariant holds again.
            if configure.mode == Mode::Open && is_sound {
                item.record.invariant_broken = false;
            }
        }
        ledger.schedule_forgetting_of(key);
        ledger.apply_layout(key, &configure.regions, configure.layout.clone());
        match ledger.items.get(&key) {
            Some(item) => Answer::Copy(ledger.copy_state(key, item)),
            None => Answer::Refused(Refusal::NotOwner),
        }
    }
}

impl Ledger {
    fn copy_state(&self, key: ItemRef, item: &StoredItem) -> CopyState {
        if item.record.retired {
            return CopyState::Erased;
        }
        let held = self.kept_here(key);
        let ItemRecord { revision, mode, invariant_broken: broken, .. } = item.record;
        CopyState::Applied { revision, mode, held, broken }
    }
}

/// Checks that the regions and buckets are consistent and within their limits.
fn validate_layout(configure: &Configure, shards: u16) -> Checked<()> {
    let regions = &configure.regions;
    let layout = &configure.layout;
    let fits = regions.len() <= REGIONS_MAX && layout.len() <= BUCKETS_MAX;
    require(fits, "layout", "has at most 16 regions and 256 buckets")?;
    for region in regions {
        validate::name("region", &region.name)?;
        validate::stock("floor", region.floor)?;
    }
    let ordinals: BTreeSet<_> = regions.iter().map(|region| region.ordinal).collect_tree();
    let names: BTreeSet<_> = regions.iter().map(|region| &region.name).collect_tree();
    let buckets: BTreeSet<_> = layout.iter().map(|placement| placement.bucket).collect_tree();
    let shards = shards.max(1);
    let places = |region| layout.iter().filter(|bucket| bucket.region == region).count();
    let is_valid = ordinals.len() == regions.len()
        && names.len() == regions.len()
        && buckets.len() == layout.len()
        && ordinals.iter().all(|region| places(*region) <= usize::from(shards))
        && layout.iter().all(|it| ordinals.contains(&it.region) && it.shard.0 < shards);
    require(is_valid, "layout", "has an invalid region, bucket or shard")
}
