//! Finds the floors that are not filled yet, and waits for the stock that can fill them.

use std::time::Duration;

use holdfast_client::Client;
use holdfast_client::api::ItemLayout;
use holdfast_server::runtime::{now, sleep};

use super::layout;
use crate::CliError;
use crate::output::Console;
use crate::output::progress::spinner;
use crate::response::decode;

/// The interval between readings of stock that is still moving.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until no further stock can reach a new item's floors. The item is stored, and its floors
/// are protected, so a failed read or the timeout only ends the wait.
pub(super) async fn await_filled(client: &Client, item: &str) -> Result<(), CliError> {
    let until = client.deadline();
    let mut indicator = None;
    while let Ok(body) = layout::read(client, item).await
        && decode::<ItemLayout>(&body)?.is_filling_floor()
        && now() < until
    {
        indicator.get_or_insert_with(|| spinner("moving stock to the floors"));
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Names each floor that is not filled.
pub(super) fn warn_of_unfilled(layout: &ItemLayout, console: Console) {
    for (name, region) in layout.regions.iter().filter(|(_, region)| region.unfilled() > 0) {
        let cause = if layout.is_filling_floor() {
            "Stock is still on its way, and other regions may buy it until it arrives"
        } else {
            "The other units are held, sold, or part of other floors. Units that come back or \
             are delivered fill it first"
        };
        console.message(&format!(
            "warning: the floor of {name:?} is not filled yet: it lacks {} of {}. {cause}",
            region.unfilled(),
            region.floor
        ));
    }
}
