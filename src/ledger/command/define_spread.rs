//! Creates an item of several buckets. Bucket 0 starts with the whole total, and pledges the other
//! regions' floors. Local regions each have their quota at once.

use std::collections::BTreeMap;

use super::define::DefinePlan;
use super::prelude::*;
use crate::holds::item::definition::DEFAULT_REGION;
use crate::holds::item::layout::{NewRegion, check_layout_size, check_quotas};

/// Creates an item over several buckets, or configures the one that has this name (home shard).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefineSpread {
    /// The definition, with the number of buckets of each region.
    pub define: Define,
    /// The shard of each bucket of each region, in the order of the buckets: distinct within a
    /// region, and the home shard first in the default region (its first bucket is bucket 0).
    /// Read only when the item is created.
    pub shards: BTreeMap<String, Vec<ShardId>>,
}

impl Handler for DefineSpread {
    type Plan = DefinePlan;

    fn since(spread: &Self) -> SchemaVersion {
        Define::since(&spread.define)
    }

    fn destination(spread: &Self) -> Destination<'_> {
        Destination::Home(spread.define.name.borrowed())
    }

    fn check(spread: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let regions = &spread.define.regions;
        ledger.check_definition(&spread.define, |total| {
            let default = regions.get_key_value(DEFAULT_REGION).or(regions.first_key_value());
            let Some((default_name, default_plan)) = default else {
                return invalid("regions", "are needed, with the shards of their buckets");
            };
            let quotas = check_quotas(regions)?;
            require(quotas == total, "regions", "the quotas must sum to the total")?;
            let others = regions.iter().filter(|(name, _)| *name != default_name);
            let added: Vec<NewRegion> = std::iter::once((default_name, default_plan))
                .chain(others)
                .map(|(name, plan)| ledger.new_region(name, plan, &spread.shards))
                .collect::<Checked<_>>()?;
            check_layout_size(&added, &[], &[])?;
            let home = added.first().and_then(|region| region.shards.first());
            let is_home = home == Some(&ledger.context.shard);
            require(is_home, "shards", "bucket 0 must be on the home shard")?;
            Ok(added)
        })
    }

    fn apply(spread: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        Define::apply(&spread.define, plan, ledger)
    }
}
