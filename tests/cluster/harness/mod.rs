//! Real nodes for the cluster tests: `serve` processes of the built binary on the loopback.
//!
//! Each test has its own cluster, directory, loopback address and ports. Waits poll until a
//! deadline. A cluster's processes end with their test, even if it fails. `HOLDFAST_CLUSTER_ROUNDS`
//! multiplies the sizes for long runs. Every run prints its seed.

#![allow(dead_code, unused_imports, reason = "each test file uses its own part")]

mod addresses;
mod browser;
pub(crate) mod buckets;
mod clock;
mod command;
mod fleet;
mod metrics;
mod migration;
mod nodes;
mod plan;
#[path = "../../../src/cli/local_cluster/process.rs"]
mod process;
mod records;
mod relay;
mod shop;
mod sluice;
pub(crate) mod tls;
mod turn;
mod user;
mod view;
mod wire;
mod witness;

pub(crate) use crate::dice::Dice;
pub(crate) use browser::Browser;
pub(crate) use clock::Clock;
#[cfg(feature = "drills")]
pub(crate) use command::holdfast_with_machine;
pub(crate) use command::{
    Finished, binary, command, command_of, finish, holdfast, holdfast_with_cluster,
};
pub(crate) use fleet::{Fleet, try_again};
pub(crate) use metrics::Metrics;
pub(crate) use plan::Plan;
pub(crate) use records::{BuyerRecords, Buying, Ended, Kept, all_holds};
pub(crate) use relay::Relay;
pub(crate) use shop::{hold_path, place_line, place_path, verb_path};
pub(crate) use sluice::{LinkFault, Sluices};
pub(crate) use user::{NOBODY, as_nobody};
pub(crate) use view::{NodeView, ShardView};
pub(crate) use wire::{Answer, Caller, Lost, Sent};
pub(crate) use witness::Witness;

use std::fs;
use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

/// The default deadline of a wait. It is generous because the machine may be busy.
pub(crate) const SOON: Duration = Duration::from_secs(30);

/// The interval between polls.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// A size, multiplied by `HOLDFAST_CLUSTER_ROUNDS`.
pub(crate) fn rounds(usual: usize) -> usize {
    let factor = std::env::var("HOLDFAST_CLUSTER_ROUNDS").ok();
    usual * factor.and_then(|text| text.parse().ok()).unwrap_or(1).max(1)
}

/// A seed that is printed, so that a failing run can be repeated with `HOLDFAST_CLUSTER_SEED`.
pub(crate) fn seed() -> u64 {
    let given = std::env::var("HOLDFAST_CLUSTER_SEED").ok().and_then(|text| text.parse().ok());
    let seed = given.unwrap_or_else(rand::random);
    println!("HOLDFAST_CLUSTER_SEED={seed}");
    seed
}

/// Polls until `found` succeeds.
///
/// # Panics
///
/// With the last error, once `within` has passed.
pub(crate) async fn wait_for<T>(
    what: &str,
    within: Duration,
    mut found: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let deadline = Instant::now() + within;
    loop {
        let why = match found().await {
            Ok(thing) => return thing,
            Err(why) => why,
        };
        assert!(Instant::now() < deadline, "not within {within:?}: {what}; last: {why}");
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// Sleeps for a fixed time while the processes under test run or are frozen.
pub(crate) async fn pass(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Copies a directory with everything below it.
pub(crate) fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("a directory");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("a file").is_dir() {
            copy_dir(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("copied");
        }
    }
}
