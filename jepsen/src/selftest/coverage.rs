//! A run that left something out, or achieved nothing with it, does not pass.

use std::collections::BTreeMap;

use super::{OPERATIONS, stock_keeping, waiting, world};
use crate::coverage::{self, Coverage};
use crate::history::History;
use crate::nemesis::{Fault, FaultTally};
use crate::rng::Rng;
use crate::workload::Workload;
use crate::{check, profile};

fn missed(history: &History, workloads: &[Workload]) -> Vec<&'static str> {
    let coverage = Coverage { workloads: workloads.to_vec(), ..Coverage::default() };
    let wanted = profile::named("thin").expect("a profile").floors;
    let floors = coverage.floors(history, &check::judge(history), &wanted);
    floors.iter().filter(|floor| !floor.met).map(|floor| floor.name).collect()
}

#[test]
fn waiting_lists_count_as_tested_only_after_an_offer() {
    let sale = |flaw| waiting::history(&mut Rng::new(7, "coverage"), flaw);
    assert!(missed(&sale(None), &[Workload::Waiting]).is_empty());
    let unserved = sale(Some(waiting::Flaw::NeverOffers));
    assert_eq!(missed(&unserved, &[Workload::Waiting]), ["offers to waiting holds"]);
}

#[test]
fn workload_that_got_no_hold_misses_a_floor() {
    let history = world::history(7, OPERATIONS);
    assert!(missed(&history, &[]).is_empty());
    assert_eq!(missed(&history, &[Workload::Seats]), ["workloads without a hold"]);
}

#[test]
fn stock_keeping_counts_as_tested_only_after_a_check_of_each_law() {
    let workloads = [Workload::Warehouse, Workload::Chains, Workload::Bundles];
    let mut history = stock_keeping::history();
    assert!(missed(&history, &workloads).is_empty());
    history.events.retain(|event| event.value.predecessor().is_none());
    assert_eq!(missed(&history, &workloads), ["checks of each stock-keeping law"]);
}

#[test]
fn no_skips_names_what_was_left_out() {
    assert_eq!(Coverage::default().require_all(), Ok(()));
    let skipped = vec!["fault loss: needs nft".to_owned()];
    let refused = Coverage { skipped, ..Coverage::default() }.require_all();
    assert!(refused.is_err_and(|why| why.contains("fault loss: needs nft")));
}

#[test]
fn tool_that_fails_twice_and_never_works_misses_a_floor() {
    let unusable = |tallies: &[(Fault, u64, u64)]| {
        let scores = tallies
            .iter()
            .map(|&(fault, effective, skipped)| (fault, FaultTally { effective, skipped }));
        coverage::tools_floor(&BTreeMap::from_iter(scores)).got
    };
    assert_eq!(unusable(&[(Fault::SlowDisk, 0, 1), (Fault::SyncError, 0, 1)]), "strace");
    assert_eq!(unusable(&[(Fault::SlowDisk, 0, 2), (Fault::SyncError, 1, 0)]), "none");
    assert_eq!(unusable(&[(Fault::SlowDisk, 0, 1), (Fault::Delay, 0, 1)]), "none");
}
