//! Client-side routing for several buckets or items, from their shards and
//! the leaders that responses name.
//!
//! A stale route only costs an extra hop, because any node accepts any request.

use std::net::SocketAddr;

use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::request::RequestWriter;
use super::testbed::Testbed;
use crate::CliError;
use crate::json::JsonFields;
use crate::request::item_path;

/// The routes of one spread item, or of several plain ones.
#[derive(Debug)]
pub(super) struct BuyerRoutes {
    regions: Vec<RegionRoute>,
    /// The home shard of each item, if there are several.
    homes: Vec<usize>,
    /// The leader of each shard before the load.
    pub(super) leaders: Vec<SocketAddr>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct RegionRoute {
    seed: u64,
    /// The shard of each bucket in the region. Never empty.
    shards: Vec<usize>,
}

impl BuyerRoutes {
    /// Reads the item's layout and the shard leaders. Assumes that the testbed lists its nodes by
    /// id, from 1; returns `None` if a leader or a region cannot be found.
    pub(super) async fn read(testbed: &Testbed<'_>) -> Result<Option<Self>, CliError> {
        let nodes = testbed.addresses()?;
        let layout = testbed.client.get(&item_path(&testbed.item, "/layout")).await?.body;
        let cluster = testbed.client.get("/admin/v1/cluster").await?.body;
        let names: Vec<String> = match testbed.bench.regions {
            1 => vec![layout.text("default_region").to_owned()],
            regions => (0..regions).map(|at| format!("r{at}")).collect(),
        };
        let regions: Option<Vec<RegionRoute>> =
            names.iter().map(|name| region_of(&layout, name)).collect();
        let leader = |shard: &Value| {
            let id = usize::try_from(shard["leader"].as_u64()?).ok()?;
            nodes.get(id.checked_sub(1)?).copied()
        };
        let leaders: Option<Vec<SocketAddr>> =
            cluster["shards"].as_array().and_then(|shards| shards.iter().map(leader).collect());
        let homes = if testbed.homes.len() > 1 { testbed.homes.clone() } else { Vec::new() };
        Ok(regions.zip(leaders).map(|(regions, leaders)| BuyerRoutes { regions, homes, leaders }))
    }

    /// Returns the shard that serves operation `number`.
    pub(super) fn shard_of(&self, requests: &RequestWriter, number: u64) -> usize {
        if let Some(home) = self.homes.get(requests.item_index(number) as usize) {
            return *home;
        }
        let region = self.regions.get(requests.region_at(number));
        region.map_or(0, |region| region.shard_of(&requests.buyer(number)))
    }
}

impl RegionRoute {
    fn shard_of(&self, buyer: &str) -> usize {
        let place = xxh3_64_with_seed(buyer.as_bytes(), self.seed) % self.shards.len() as u64;
        self.shards[place as usize]
    }
}

fn region_of(layout: &Value, name: &str) -> Option<RegionRoute> {
    let seed = layout["regions"][name]["buyers_seed"].as_str()?;
    let seed = u64::from_str_radix(seed, 16).ok()?;
    let buckets = layout.list("buckets").iter().filter(|bucket| bucket["region"] == name);
    let shard = |bucket: &Value| usize::try_from(bucket["shard"].as_u64()?).ok();
    let shards: Vec<usize> = buckets.map(shard).collect::<Option<_>>()?;
    (!shards.is_empty()).then_some(RegionRoute { seed, shards })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_buyers_shard_is_found_by_the_layouts_rule() {
        let layout = json!({
            "regions": {"eu": {"buyers_seed": "00706c6163650001"}},
            "buckets": [
                {"id": 0, "shard": 3, "region": "us"},
                {"id": 1, "shard": 2, "region": "eu"},
                {"id": 2, "shard": 0, "region": "eu"},
            ],
        });
        let region = region_of(&layout, "eu").expect("it is told");
        assert_eq!(region, RegionRoute { seed: 0x0070_6c61_6365_0001, shards: vec![2, 0] });
        let counts = (0..1_000).fold([0_u32; 4], |mut counts, n| {
            counts[region.shard_of(&format!("b{n}"))] += 1;
            counts
        });
        assert!(counts[0] > 400 && counts[2] > 400 && counts[1] + counts[3] == 0, "{counts:?}");
        assert_eq!(region_of(&layout, "asia"), None);
    }
}
