//! Finds the floors that are not filled yet, and waits for the stock that can fill them.

use std::time::Duration;

use holdfast_client::Client;
use holdfast_client::api::{ItemLayout, RegionStock};
use holdfast_server::runtime::{now, sleep};
use serde_json::Value;

use super::layout;
use crate::CliError;
use crate::output::Console;
use crate::output::progress::spinner;
use crate::response::decode;

/// The interval between readings of stock that is still moving.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the units by which a region is below its floor.
pub(super) fn unfilled(region: &RegionStock) -> u64 {
    region.floor.saturating_sub(units_of(region))
}

/// Returns the layout once no further stock can reach a floor, or the last one at the timeout. The
/// change is stored, so a failed read only ends the wait.
pub(super) async fn await_filled(client: &Client, mut body: Value) -> Result<Value, CliError> {
    let until = client.deadline();
    let mut indicator = None;
    loop {
        let current: ItemLayout = decode(&body)?;
        if !is_filling(&current) || now() >= until {
            return Ok(body);
        }
        indicator.get_or_insert_with(|| spinner("moving stock to the floors"));
        sleep(POLL_INTERVAL).await;
        let Ok(next) = layout::read(client, &current.item).await else { return Ok(body) };
        body = next;
    }
}

/// Names each floor that is not filled.
pub(super) fn warn_of_unfilled(layout: &ItemLayout, console: Console) {
    for (name, region) in layout.regions.iter().filter(|(_, region)| unfilled(region) > 0) {
        let cause = if is_filling(layout) {
            "Stock is still on its way, and other regions can buy it until it arrives"
        } else {
            "The other units are held, sold, or part of other floors. Units that come back or \
             are delivered fill it first"
        };
        console.message(&format!(
            "warning: the floor of {name:?} is not filled yet: it lacks {} of {}. {cause}",
            unfilled(region),
            region.floor
        ));
    }
}

/// Returns whether a floor lacks units that are on their way, or that another region can spare.
fn is_filling(layout: &ItemLayout) -> bool {
    let is_moving = layout.in_transit > 0 || layout.buckets.iter().any(|it| it.earmarked > 0);
    let can_spare = |region: &RegionStock| region.available > 0 && units_of(region) > region.floor;
    layout.regions.values().any(|region| unfilled(region) > 0)
        && (is_moving || layout.regions.values().any(can_spare))
}

fn units_of(region: &RegionStock) -> u64 {
    region.available.saturating_add(region.held).saturating_add(region.sold)
}
