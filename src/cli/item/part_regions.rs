//! The warnings for a bundle whose part has regions that the bundle's buyers cannot use.
//!
//! They follow a change that is already stored, so a failed read is no error.

use holdfast_client::{Client, ItemInfo};
use holdfast_ledger::DEFAULT_REGION;
use serde_json::Value;

use super::ending::bundles_with;
use super::outline::{decode_item, find_item, is_on_one_shard};
use crate::output::Console;
use crate::output::advice::shell_quote;
use crate::output::format::listed;

/// As [`warn`], for the response to a definition.
pub(super) async fn warn_of_item(client: &Client, item: &Value, console: Console) {
    if let Ok(item) = decode_item(item) {
        warn(client, &item, console).await;
    }
}

/// Compares an item's regions with those of its parts, and of the bundles that include it.
pub(super) async fn warn(client: &Client, item: &ItemInfo, console: Console) {
    let compare = |bundle: &ItemInfo, part: &ItemInfo| {
        for warning in [floor_warning(bundle, part), limit_warning(bundle, part)].iter().flatten() {
            console.message(&format!("warning: {warning}"));
        }
    };
    for part in &item.includes {
        let Ok(Some(part)) = find_item(client, &part.item).await else { continue };
        compare(item, &part);
    }
    if item.regions.len() == 1 || !item.includes.is_empty() {
        return;
    }
    for bundle in bundles_with(client, &item.item).await.unwrap_or_default() {
        let Ok(Some(bundle)) = find_item(client, &bundle).await else { continue };
        compare(&bundle, item);
    }
}

/// Warns if buyers of other regions get a part from its default region.
fn floor_warning(bundle: &ItemInfo, part: &ItemInfo) -> Option<String> {
    if part.regions.len() == 1 || part.collapsed {
        return None;
    }
    let takes = format!(
        "the bundle {:?} takes {:?} from its default region {:?}",
        bundle.item, part.item, part.default_region
    );
    if !is_on_one_shard(part) {
        return Some(format!(
            "{takes} for every buyer, and cannot sell the floors of its other regions. To sell \
             those, order the part as a line of its own with a region, or include an item that \
             was created with --local-regions"
        ));
    }
    // Callers that name no region get each item's default one, with or without a bundle.
    let named = Vec::from_iter(bundle.regions.keys().filter(|name| *name != DEFAULT_REGION));
    if named.is_empty() {
        return Some(format!(
            "{takes} for every buyer, even from that region's floor, because the bundle has no \
             regions. {}",
            advice_to_add_regions(bundle, part)
        ));
    }
    let lacking = Vec::from_iter(named.iter().filter(|name| !part.regions.contains_key(**name)));
    if lacking.is_empty() {
        return None;
    }
    Some(format!(
        "{takes} for buyers in {}, even from that region's floor. Give the part the bundle's \
         regions with `holdfast item regions {} --set …`",
        listed(lacking.iter().map(|name| format!("{name:?}"))),
        shell_quote(&part.item)
    ))
}

/// Says how a bundle without regions gets those of its part. A region with quota 0 borrows.
fn advice_to_add_regions(bundle: &ItemInfo, part: &ItemInfo) -> String {
    if bundle.layout.buckets.len() > 1 {
        return "Create a bundle with the part's regions and --local-regions, under a new name"
            .to_owned();
    }
    let name = shell_quote(&bundle.item);
    let mut regions = format!("--set {DEFAULT_REGION}={}", bundle.total);
    for region in part.regions.keys().filter(|name| *name != DEFAULT_REGION) {
        regions.push_str(&format!(" --set {}=0", shell_quote(region)));
    }
    format!(
        "Give it the part's regions, and send the buyer's region on its lines:\n  \
         holdfast item set {name} --local-regions\n  holdfast item regions {name} {regions}"
    )
}

/// Warns if a buyer gets a part's limit once in each of the bundle's regions.
fn limit_warning(bundle: &ItemInfo, part: &ItemInfo) -> Option<String> {
    let is_shared = |name: &String| *name != part.default_region && part.regions.contains_key(name);
    let counts_by_region =
        bundle.regions.len() > 1 && is_on_one_shard(part) && bundle.regions.keys().any(is_shared);
    (part.limit_per_buyer.is_some() && counts_by_region).then(|| {
        format!(
            "the limit per buyer of {:?} counts in each region of the bundle {:?}. For one limit \
             in all regions, put it on a part without regions",
            part.item, bundle.item
        )
    })
}
