//! Advice on the floor of a region that has got a delivery. No advice books any unit.

use holdfast_client::api::{ItemLayout, RegionStock};
use holdfast_client::{Client, ItemInfo};

use crate::output::Console;
use crate::output::advice::shell_quote;
use crate::output::format::counted;
use crate::request::{fetch_as, item_path};

/// Says how to protect `units` that are already booked.
pub(super) async fn advise_floor(client: &Client, item: &str, region: &str, units: u64) -> String {
    let layout = fetch_as::<ItemLayout>(client, &item_path(item, "/layout")).await;
    layout.ok().and_then(|layout| raise_floor(&layout, region, units)).unwrap_or_else(|| {
        format!("`holdfast item regions {} --set …` changes the floors", shell_quote(item))
    })
}

/// Warns after a protected delivery to a paused item. A node does not show whether a restore has
/// caused the pause.
pub(super) fn warn_if_restored(item: &ItemInfo, region: &str, console: Console) {
    let Some(plan) = item.regions.get(region).filter(|_| item.paused_reason.is_some()) else {
        return;
    };
    console.message(&format!(
        "warning: the floor of {region:?} is now {}. If you repeat this delivery after a restore, \
         compare that with the floor that it first gave: the cluster cannot know which lost sales \
         and floors came before it. `holdfast item regions {} --set …` corrects the floor",
        plan.floor,
        shell_quote(&item.item)
    ));
}

/// Advises the change of regions that raises a floor as a protected delivery would, or as far as
/// the other regions can spare quota. Returns `None` if that protects no unit.
fn raise_floor(layout: &ItemLayout, name: &str, units: u64) -> Option<String> {
    let own = layout.regions.get(name).filter(|region| !region.closed)?;
    let covered = own.floor.max(taken(own));
    let wanted = covered.saturating_add(units);
    let quotas: u64 = layout.regions.values().map(|region| region.quota).sum();
    let unassigned = layout.total.saturating_sub(quotas);
    let mut lacking = wanted.saturating_sub(own.quota).saturating_sub(unassigned);
    let mut others = String::new();
    for (other, region) in layout.regions.iter().filter(|(it, plan)| *it != name && !plan.closed) {
        // A quota of 0 would close the region.
        let least = region.floor.max(taken(region)).max(1);
        let given = lacking.min(region.quota.saturating_sub(least));
        lacking -= given;
        others += &format!(" --set {}={}", shell_quote(other), region.quota - given);
    }
    let floor = wanted - lacking;
    let kept = floor.checked_sub(covered).filter(|kept| *kept > 0)?;
    Some(format!(
        "The floor is {}. Unless you have already raised it for this delivery, keep {} for \
         {name:?} without booking any, and run: holdfast item regions {} --set \
         {}={}:{floor}{others} --if-match {}",
        own.floor,
        counted(kept as usize, "more unit"),
        shell_quote(&layout.item),
        shell_quote(name),
        own.quota.max(floor),
        layout.revision
    ))
}

fn taken(region: &RegionStock) -> u64 {
    region.held.saturating_add(region.sold)
}
