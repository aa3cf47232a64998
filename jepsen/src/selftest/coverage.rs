//! A run that left something out, or achieved nothing with it, does not pass.

use std::collections::BTreeMap;

use super::{
    OPERATIONS, changes, collapse, majority, orders, pauses, regions, stock_keeping, waiting, world,
};
use crate::coverage::{self, Coverage};
use crate::history::{Action, History};
use crate::nemesis::{Fault, FaultTally};
use crate::rng::Rng;
use crate::workload::Workload;
use crate::workload::orders::features::{OrderFeature, OrderSupport};
use crate::{check, profile};

fn missed(history: &History, workloads: &[Workload]) -> Vec<&'static str> {
    let orders = OrderSupport { shards: 3, is_shop: false };
    let coverage =
        Coverage { workloads: workloads.to_vec(), shards: 3, orders, ..Coverage::default() };
    let wanted = profile::named("thin").expect("a profile").minimums;
    let minimums = coverage.minimums(history, &check::judge(history), &wanted);
    minimums.iter().filter(|minimum| !minimum.met).map(|minimum| minimum.name).collect()
}

#[test]
fn waiting_lists_count_as_tested_only_after_an_offer() {
    let sale = |flaw| waiting::history(&mut Rng::new(7, "coverage"), flaw);
    assert!(missed(&sale(None), &[Workload::Waiting]).is_empty());
    let unserved = sale(Some(waiting::Flaw::NeverOffers));
    assert_eq!(missed(&unserved, &[Workload::Waiting]), ["offers to waiting holds"]);
}

#[test]
fn workload_that_got_no_hold_misses_a_minimum() {
    let history = world::history(7, OPERATIONS);
    assert!(missed(&history, &[]).is_empty());
    assert_eq!(missed(&history, &[Workload::Seats]), ["workloads without a hold"]);
}

#[test]
fn each_law_of_spread_items_has_a_minimum() {
    let (mut history, workloads) = (regions::history(), [Workload::ReLayout, Workload::Regions]);
    assert!(missed(&history, &workloads[..1]).is_empty());
    history.events.retain(|event| event.f != Action::Layout && event.error.is_none());
    assert_eq!(missed(&history, &workloads)[..6], check::Property::OF_SPREAD.map(|it| it.1));
}

#[test]
fn refusals_in_local_regions_have_a_minimum() {
    let wanted = profile::named("thin").expect("a profile").minimums;
    let is_met = |history: &History| {
        let coverage = Coverage { workloads: vec![Workload::Regions], ..Coverage::default() };
        let minimums = coverage.minimums(history, &check::judge(history), &wanted);
        minimums.iter().find(|it| it.name == "refusals in local regions").map(|it| it.met)
    };
    assert_eq!(is_met(&super::local_regions::history()), Some(true));
    assert_eq!(is_met(&regions::history()), Some(false));
}

#[test]
fn collapse_counts_as_tested_only_between_two_grants() {
    let coverage = Coverage { workloads: vec![Workload::Collapse], ..Coverage::default() };
    let wanted = profile::named("fast").expect("a profile").minimums;
    let is_met_without = |steps: &[&str]| {
        let mut history = collapse::history();
        history.events.retain(|it| !steps.contains(&it.value.proof.as_deref().unwrap_or_default()));
        let minimums = coverage.minimums(&history, &check::judge(&history), &wanted);
        minimums.iter().find(|it| it.name == "items collapsed during their sale").map(|it| it.met)
    };
    assert_eq!(is_met_without(&[]), Some(true));
    for steps in [&["collapse"][..], &["early"], &["abroad", "again", "last"]] {
        assert_eq!(is_met_without(steps), Some(false), "{steps:?}");
    }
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
fn pause_of_one_shard_counts_as_tested_only_after_a_proven_fault_with_every_probe() {
    let coverage = Coverage { parted_shards: Some(2), ..Coverage::default() };
    let wanted = profile::named("thin").expect("a profile").minimums;
    let is_met = |history: History| {
        coverage
            .minimums(&history, &check::judge(&history), &wanted)
            .iter()
            .all(|minimum| minimum.met)
    };
    let [whole, mut unproven, mut partial] = [(); 3].map(|()| pauses::history());
    unproven.events.iter_mut().for_each(|event| event.value.effective = Some(false));
    partial.events.retain(|event| event.value.proof.as_deref() != Some("other bucket"));
    assert_eq!([whole, unproven, partial].map(is_met), [true, false, false]);
}

#[test]
fn sales_of_a_healthy_majority_have_a_minimum_for_each_shard() {
    let (history, coverage) = (majority::history(), Coverage { shards: 2, ..Coverage::default() });
    let mut wanted = profile::named("thin").expect("a profile").minimums;
    for (majority_checks, expected) in [(2, true), (3, false)] {
        wanted.majority_checks = majority_checks;
        let minimums = coverage.minimums(&history, &check::judge(&history), &wanted);
        assert_eq!(minimums.iter().all(|minimum| minimum.met), expected);
    }
}

#[test]
fn no_skips_names_what_was_left_out() {
    assert_eq!(Coverage::default().require_all(), Ok(()));
    let skipped = vec!["fault loss: needs nft".to_owned()];
    let refused = Coverage { skipped, ..Coverage::default() }.require_all();
    assert!(refused.is_err_and(|why| why.contains("fault loss: needs nft")));
}

#[test]
fn tool_that_fails_twice_and_never_works_misses_a_minimum() {
    let unusable = |tallies: &[(Fault, u64, u64)]| {
        let scores = tallies
            .iter()
            .map(|&(fault, effective, skipped)| (fault, FaultTally { effective, skipped }));
        coverage::tools_minimum(&BTreeMap::from_iter(scores)).got
    };
    assert_eq!(unusable(&[(Fault::SlowDisk, 0, 1), (Fault::SyncError, 0, 1)]), "strace");
    assert_eq!(unusable(&[(Fault::SlowDisk, 0, 2), (Fault::SyncError, 1, 0)]), "none");
    assert_eq!(unusable(&[(Fault::SlowDisk, 0, 1), (Fault::Delay, 0, 1)]), "none");
}

#[test]
fn every_feature_of_orders_has_a_minimum_or_is_reported_as_skipped() {
    let history = orders::history();
    let (report, wanted) = (check::judge(&history), profile::named("fast").expect("a profile"));
    for (shards, is_shop, lines) in [(4, true, 0), (1, false, 1), (4, false, 2)] {
        let (workloads, orders) = (vec![Workload::Orders], OrderSupport { shards, is_shop });
        let coverage = Coverage { workloads, orders, ..Coverage::default() };
        let minimums = coverage.minimums(&history, &report, &wanted.minimums);
        let is_met =
            |name| minimums.iter().find(|minimum| minimum.name == name).map(|minimum| minimum.met);
        let skipped = coverage.missing_order_features();
        assert_eq!(skipped.len(), lines);
        for (_, name) in OrderFeature::NAMED {
            assert_eq!(is_met(name).is_none(), skipped.concat().contains(name), "{name}");
        }
        assert_eq!(is_met("recorded sales"), Some(true));
        assert_eq!(is_met("shipments of orders"), Some(false));
    }
}

#[test]
fn orders_count_as_tested_only_after_a_check_of_each_law() {
    let mut history = orders::history();
    assert!(missed(&history, &[Workload::Orders]).is_empty());
    history.events.retain(|event| !matches!(event.f, Action::Pause | Action::Close));
    assert_eq!(missed(&history, &[Workload::Orders]), ["checks of each stock-keeping law"]);
}

#[test]
fn changes_count_as_tested_only_after_a_check_of_each_law_on_a_cluster_that_has_them() {
    let wanted = profile::named("thin").expect("a profile").minimums;
    let is_met = |history: &History, shards| {
        let orders = OrderSupport { shards, is_shop: false };
        let coverage =
            Coverage { workloads: vec![Workload::Orders], orders, ..Coverage::default() };
        let minimums = coverage.minimums(history, &check::judge(history), &wanted);
        minimums.iter().find(|it| it.name == "checks of each law of changes").map(|it| it.met)
    };
    assert_eq!(is_met(&changes::history(), 1), Some(true));
    for action in [Action::Change, Action::Ship, Action::OrdersToShip] {
        let mut history = changes::history();
        history.events.retain(|event| event.f != action);
        assert_eq!([1, 4].map(|shards| is_met(&history, shards)), [Some(false), None]);
    }
}
