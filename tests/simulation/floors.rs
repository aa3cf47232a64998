//! Law 15, checked after healing: no open region stays below its floor while another region, or
//! one of its buckets, has free units above its own floor or share.

use std::sync::Arc;
use std::time::Duration;

use holdfast::api::ItemLayout;
use holdfast::server::runtime::{self, now};

use super::call::Ask;
use super::judge::parsed;
use super::phases::ask_until;
use super::world::World;

/// The stock of a healed cluster must reach its floors within this time.
const FILLED_WITHIN: Duration = Duration::from_secs(20);

pub(crate) async fn are_filled(world: &Arc<World>) -> Result<(), String> {
    let begun = now();
    for item in world.plan.items.iter().filter(|item| !item.regions.is_empty()) {
        loop {
            let ask = Ask::get(format!("/v1/items/{}/layout", item.name));
            let answer = ask_until(world, world.members_at()[0], ask, &[200]).await?;
            let layout: ItemLayout = parsed(&answer)?;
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
