//! Chooses the shards for the buckets of a spread item.

use std::collections::BTreeMap;

use holdfast_ledger::{
    DEFAULT_REGION, Define, DefineSpread, ItemSettings, ItemView, RegionPlan, Rule, ShardId,
};

use crate::service::gateway::Gateway;
use crate::service::status::NodeStatus;

impl Gateway {
    /// Adds the shards of its buckets to an item's definition.
    pub(crate) fn spread_definition(&self, define: Define, home: ShardId) -> DefineSpread {
        let places = shard_locations(&self.node.status());
        let mut shards = choose_shards(home, &places, &define.regions, &[], false);
        if self.keeps_at_home(&define.definition.settings, &define.regions, true) {
            move_home(&mut shards, home);
        }
        DefineSpread { define, shards }
    }

    /// Chooses the shards for regions that an existing item gains.
    pub(crate) fn shards_for_regions(
        &self,
        item: &ItemView,
        regions: &BTreeMap<String, RegionPlan>,
    ) -> BTreeMap<String, Vec<ShardId>> {
        let used: Vec<ShardId> = item.buckets.iter().map(|place| place.shard).collect();
        let places = shard_locations(&self.node.status());
        let mut shards = choose_shards(item.home_shard(), &places, regions, &used, true);
        let is_at_home = used.iter().all(|shard| *shard == item.home_shard());
        if self.keeps_at_home(&item.definition.settings, regions, is_at_home) {
            move_home(&mut shards, item.home_shard());
        }
        shards
    }

    /// Returns whether new regions are local. A shop's are by default, if they all can be and the
    /// item `is_at_home` so far.
    fn keeps_at_home(
        &self,
        settings: &ItemSettings,
        regions: &BTreeMap<String, RegionPlan>,
        is_at_home: bool,
    ) -> bool {
        settings.local_regions.unwrap_or_else(|| {
            self.node.homes().keeps_tenants_whole()
                && self.node.schema() >= Rule::RegionsAreLocalByDefault.since()
                && is_at_home
                && regions.values().all(|plan| plan.buckets == 1)
        })
    }
}

/// Puts local regions on the home shard. The ledger refuses one that has several buckets.
fn move_home(shards: &mut BTreeMap<String, Vec<ShardId>>, home: ShardId) {
    shards.values_mut().filter(|own| own.len() == 1).for_each(|own| own.fill(home));
}

/// A candidate shard for a new bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ShardLocation {
    shard: ShardId,
    /// The region of the shard's leader, if known.
    region: Option<String>,
}

fn shard_locations(status: &NodeStatus) -> Vec<ShardLocation> {
    let region_of = |node| {
        let member = status.members.iter().find(|member| member.node == node);
        member.map(|member| member.region.clone())
    };
    let place = |shard: &crate::shard::ShardStatus| ShardLocation {
        shard: shard.shard,
        region: shard.leader.and_then(|leader| region_of(leader.node)),
    };
    status.shards.iter().map(place).collect()
}

/// Chooses distinct shards for each region's buckets. Prefers shards led from that region, then
/// shards with the fewest of the item's buckets, then round-robin order from the home shard. The
/// default region starts on the home shard.
///
/// Returns fewer shards than requested if the cluster has too few; the ledger refuses that.
fn choose_shards(
    home: ShardId,
    places: &[ShardLocation],
    regions: &BTreeMap<String, RegionPlan>,
    used: &[ShardId],
    has_home: bool,
) -> BTreeMap<String, Vec<ShardId>> {
    let mut load: BTreeMap<ShardId, usize> = BTreeMap::new();
    for shard in used {
        *load.entry(*shard).or_default() += 1;
    }
    let default = default_region(regions);
    let count = places.len().max(1);
    let turn =
        |shard: ShardId| (usize::from(shard.0) + count - usize::from(home.0) % count) % count;
    let mut chosen = BTreeMap::new();
    let first = regions.keys().filter(|name| Some(name.as_str()) == default);
    let others = regions.keys().filter(|name| Some(name.as_str()) != default);
    for name in first.chain(others) {
        let mut own: Vec<ShardId> = Vec::new();
        if !has_home && Some(name.as_str()) == default {
            own.push(home);
        }
        let mut rest: Vec<&ShardLocation> =
            places.iter().filter(|place| !own.contains(&place.shard)).collect();
        rest.sort_by_key(|place| {
            let elsewhere = place.region.as_ref() != Some(name);
            let load = load.get(&place.shard).copied().unwrap_or(0);
            (elsewhere, load, turn(place.shard))
        });
        let wanted = regions.get(name).map_or(0, |plan| usize::from(plan.buckets));
        own.extend(rest.iter().map(|place| place.shard));
        own.truncate(wanted);
        for shard in &own {
            *load.entry(*shard).or_default() += 1;
        }
        chosen.insert(name.clone(), own);
    }
    chosen
}

fn default_region(regions: &BTreeMap<String, RegionPlan>) -> Option<&str> {
    match regions.contains_key(DEFAULT_REGION) {
        true => Some(DEFAULT_REGION),
        false => regions.keys().next().map(String::as_str),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(regions: &[&str]) -> Vec<ShardLocation> {
        let place = |(shard, region): (u16, &&str)| ShardLocation {
            shard: ShardId(shard),
            region: (!region.is_empty()).then(|| (*region).to_owned()),
        };
        (0..).zip(regions).map(place).collect()
    }

    fn plan(buckets: u16) -> RegionPlan {
        RegionPlan { quota: 10, floor: 0, buckets }
    }

    fn numbers(chosen: &BTreeMap<String, Vec<ShardId>>, region: &str) -> Vec<u16> {
        chosen[region].iter().map(|shard| shard.0).collect()
    }

    #[test]
    fn buckets_of_one_region_go_round_the_shards_from_the_home_on() {
        let regions = BTreeMap::from([("default".to_owned(), plan(3))]);
        let chosen = choose_shards(ShardId(2), &places(&["", "", "", ""]), &regions, &[], false);
        assert_eq!(numbers(&chosen, "default"), [2, 3, 0]);
    }

    #[test]
    fn region_prefers_shards_that_its_own_nodes_lead() {
        let regions = BTreeMap::from([("eu".to_owned(), plan(2)), ("us".to_owned(), plan(2))]);
        let places = places(&["eu", "us", "us", "eu"]);
        let chosen = choose_shards(ShardId(1), &places, &regions, &[], false);
        assert_eq!(numbers(&chosen, "eu"), [1, 3], "the default region begins at home");
        assert_eq!(numbers(&chosen, "us"), [2, 1]);
    }

    #[test]
    fn new_region_goes_where_the_item_has_the_fewest_buckets() {
        let regions = BTreeMap::from([("asia".to_owned(), plan(2))]);
        let used = [ShardId(0), ShardId(1), ShardId(1)];
        let chosen = choose_shards(ShardId(0), &places(&["", "", ""]), &regions, &used, true);
        assert_eq!(numbers(&chosen, "asia"), [2, 0]);
    }

    #[test]
    fn more_buckets_than_shards_are_left_to_the_ledger_to_refuse() {
        let regions = BTreeMap::from([("default".to_owned(), plan(5))]);
        let chosen = choose_shards(ShardId(0), &places(&["", ""]), &regions, &[], false);
        assert_eq!(numbers(&chosen, "default"), [0, 1]);
    }
}
