//! Law 15: no open region stays below its floor while another region, or one of its buckets, has
//! free units above its own floor or share.
//!
//! Every random run checks the law after its healing. The scene checks it while a node is down.

use std::sync::Arc;
use std::time::Duration;

use holdfast::api::ItemLayout;
use holdfast_server::runtime::{self, now};
use rand::RngExt as _;
use serde_json::{Map, json};

use super::call::Ask;
use super::judge::parsed;
use super::phases::{self, ask_until, decided};
use super::plan::{ItemPlan, NODES, Plan, RegionPlan, stream};
use super::stage::{ITEM, play_plan, ticket};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// With a healthy majority, stock must reach its floors within this time.
const FILLED_WITHIN: Duration = Duration::from_secs(20);
const REGIONS: [&str; 3] = ["asia", "eu", "us"];

/// Each region in turn gets most of the quota, twice. A node dies while the units are on their way.
pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let region = |name: &str| RegionPlan {
        name: name.to_owned(),
        quota: 20,
        floor: 20,
        buckets: 1,
        late: false,
    };
    let item = ItemPlan { regions: REGIONS.map(region).into(), ..ticket(60, 1) };
    play_plan(Plan::bare(seed, 3, vec![item]), trace, async |world: Arc<World>| {
        let mut rng = stream(seed, 50);
        for favoured in [REGIONS, REGIONS].concat() {
            move_quota_to(&world, favoured).await?;
            runtime::sleep(Duration::from_micros(rng.random_range(0..50_000))).await;
            world.kill(rng.random_range(0..NODES));
            are_filled(&world).await?;
            phases::heal(&world);
            phases::settle(&world).await?;
        }
        Ok(())
    })
}

async fn move_quota_to(world: &Arc<World>, favoured: &str) -> Result<(), String> {
    let regions = Map::from_iter(REGIONS.map(|name| {
        let units = if name == favoured { 50 } else { 5 };
        (name.to_owned(), json!({"quota": units, "floor": units}))
    }));
    let mut ask = Ask::put(format!("/v1/items/{ITEM}/layout"), json!({ "regions": regions }));
    ask.if_match = Some(read_layout(world, ITEM).await?.revision);
    decided(world, &ask, &[200, 202]).await?;
    Ok(())
}

async fn read_layout(world: &Arc<World>, item: &str) -> Result<ItemLayout, String> {
    let ask = Ask::get(format!("/v1/items/{item}/layout"));
    let members = world.members_at();
    let running = members.into_iter().find(|at| world.is_up(*at)).ok_or("no member runs")?;
    parsed(&ask_until(world, running, ask, &[200]).await?)
}

pub(crate) async fn are_filled(world: &Arc<World>) -> Result<(), String> {
    let begun = now();
    for item in world.plan.items.iter().filter(|item| !item.regions.is_empty()) {
        loop {
            let layout = read_layout(world, &item.name).await?;
            let Some(region) = starved_region(&layout) else { break };
            if now() - begun > FILLED_WITHIN {
                return Err(format!("the floor of {region} is not filled: {layout:?}"));
            }
            runtime::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

fn starved_region(layout: &ItemLayout) -> Option<&str> {
    let starved = layout.regions.iter().find(|(name, region)| {
        let is_below =
            !region.closed && region.available + region.held + region.sold < region.floor;
        let mut others = layout.buckets.iter().filter(|bucket| bucket.region != **name);
        let could_be_filled = layout.in_transit > 0
            || layout
                .regions
                .values()
                .any(|it| it.available > 0 && it.available + it.held + it.sold > it.floor)
            || others.any(|it| it.available > 0 && it.available + it.held + it.sold > it.floor);
        is_below && could_be_filled
    });
    starved.map(|(name, _)| name.as_str())
}
