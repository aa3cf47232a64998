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
        if let Some(warning) = floor_warning(bundle, part) {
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
    let first = &part.default_region;
    let has_floor = part.regions.get(first).is_some_and(|region| region.floor > 0);
    let verb =
        if has_floor && first != DEFAULT_REGION { "is refused, as it takes" } else { "takes" };
    let takes = format!(
        "the bundle {:?} {verb} {:?} from its default region {first:?}",
        bundle.item, part.item
    );
    if !is_on_one_shard(part) {
        return Some(format!(
            "{takes} for every buyer, and cannot sell the floors of its other regions. To sell \
             those, order the part as a line of its own with a region, or include an item with \
             local regions"
        ));
    }
    // Callers that name no region get each item's default one, with or without a bundle.
    let named = Vec::from_iter(bundle.regions.keys().filter(|name| *name != DEFAULT_REGION));
    if named.is_empty() {
        return Some(format!(
            "{takes} for every buyer, because the bundle has no regions. {}",
            advice_to_add_regions(bundle, part)
        ));
    }
    let lacking = Vec::from_iter(named.iter().filter(|name| !part.regions.contains_key(**name)));
    if lacking.is_empty() {
        return None;
    }
    Some(format!(
        "{takes} for buyers in {}. Give the part the bundle's regions with \
         `holdfast item regions {} --set …`",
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
