//! The parts of a run that were left out or achieved nothing, and the minimums that notice them.

use std::collections::{BTreeMap, BTreeSet};

use crate::check::{Property, Report};
use crate::history::{Action, Event, History};
use crate::nemesis::{Fault, FaultTally};
use crate::profile::{Minimums, Profile};
use crate::verdict::Minimum;
use crate::workload::Workload;
use crate::workload::orders::features::{OrderFeature, OrderSupport};
use crate::workload::orders::has_other_orders;

/// The failed attempts that show a tool to be unusable. A single one may be bad timing.
const FAILED_ATTEMPTS: u64 = 2;

/// The record of what a run could do.
#[derive(Debug, Default)]
pub(crate) struct Coverage {
    /// One line for each part that was left out, with the reason.
    pub(crate) skipped: Vec<String>,
    /// The workloads that were started.
    pub(crate) workloads: Vec<Workload>,
    pub(crate) orders: OrderSupport,
    pub(crate) shards: u64,
    /// The number of shards, if the fault `part-shard` is planned.
    pub(crate) parted_shards: Option<u64>,
}

impl Coverage {
    /// Enforces `--no-skips`, before the faults begin.
    ///
    /// # Errors
    ///
    /// Fails if a fault or a workload was left out.
    pub(crate) fn require_all(&self) -> Result<(), String> {
        if self.skipped.is_empty() {
            return Ok(());
        }
        Err(format!(
            "--no-skips forbids leaving out {}. See the requirements in jepsen/README.md",
            self.skipped.join("; ")
        ))
    }

    /// Returns the minimums for the workloads that were started. A workload whose requests all fail
    /// would otherwise pass, because its properties are demanded only of runs that reach them.
    pub(crate) fn minimums(
        &self,
        history: &History,
        report: &Report,
        wanted: &Minimums,
    ) -> Vec<Minimum> {
        let placements = history.seen(Action::Place).filter(|event| event.value.row.is_some());
        let active: BTreeSet<_> =
            placements.filter_map(|event| event.value.workload.as_deref()).collect();
        let names = self.workloads.iter().map(|workload| workload.name());
        let idle: Vec<_> = names.filter(|name| !active.contains(name)).collect();
        let offers = Minimum::at_least("offers to waiting holds", wanted.offers, report.offers);
        let offers = self.workloads.contains(&Workload::Waiting).then_some(offers);
        let due = Property::OF_WORKLOADS.iter().filter(|(_, of)| self.workloads.contains(of));
        let fewest = due.map(|(property, _)| report.properties[property].checked).min();
        let checks = fewest.map(|got| {
            Minimum::at_least("checks of each stock-keeping law", wanted.stock_checks, got)
        });
        let has_changes =
            self.workloads.contains(&Workload::Orders) && self.orders.has(OrderFeature::Change);
        let fewest = Property::OF_CHANGES.iter().map(|it| report.properties[it].checked).min();
        let changes = fewest.filter(|_| has_changes).map(|got| {
            Minimum::at_least("checks of each law of changes", wanted.stock_checks, got)
        });
        let cancellations = self.workloads.contains(&Workload::Cancel).then(|| {
            let got = report.cancellations;
            Minimum::at_least("items cancelled among the faults", wanted.cancellations, got)
        });
        let minimums = offers
            .into_iter()
            .chain(checks)
            .chain(changes)
            .chain(cancellations)
            .chain(self.spread_minimums(report, wanted))
            .chain(self.old_order_minimums(history, report, wanted))
            .chain(self.order_minimums(history, wanted));
        // One fault probes a tenant and a bucket on every shard.
        let probes = self.parted_shards.map(|shards| {
            let got = report.properties[&Property::ShardPausesAlone].checked;
            Minimum::at_least("probes while one shard is paused", 2 * shards, got)
        });
        let sales = Minimum::at_least(
            "checks of a healthy majority",
            wanted.majority_checks * self.shards,
            report.properties[&Property::HealthyMajoritySells].checked,
        );
        let idle = Minimum::none("workloads without a hold", &idle);
        minimums.chain(probes).chain([sales, idle]).collect()
    }

    /// Within one shard, stock moves in a single entry and is never in transit.
    fn spread_minimums(&self, report: &Report, wanted: &Minimums) -> Vec<Minimum> {
        let due = Property::OF_SPREAD.into_iter().filter(|(property, _, workloads)| {
            workloads.iter().any(|it| self.workloads.contains(it))
                && (self.shards > 1 || *property != Property::TransitIsBounded)
        });
        let minimum = |(property, name, _)| {
            Minimum::at_least(name, wanted.spread_checks, report.properties[&property].checked)
        };
        let collapses = self.workloads.contains(&Workload::Collapse).then(|| {
            Minimum::at_least(
                "items collapsed during their sale",
                wanted.collapses,
                report.collapses,
            )
        });
        let has_local_regions = self.workloads.contains(&Workload::Regions);
        let refusals = has_local_regions.then(|| {
            let got = report.properties[&Property::LocalRefusalIsTrue].checked;
            Minimum::at_least("refusals in local regions", wanted.spread_checks, got)
        });
        due.map(minimum).chain(collapses).chain(refusals).collect()
    }

    /// Returns a minimum for each feature of orders that the cluster has.
    fn order_minimums(&self, history: &History, wanted: &Minimums) -> Vec<Minimum> {
        let runs = self.workloads.contains(&Workload::Orders);
        let due = OrderFeature::NAMED.into_iter().filter(|it| runs && self.orders.has(it.0));
        let minimum = |(feature, name): (OrderFeature, _)| {
            let events = history.events.iter().filter(|it| !has_other_orders(&it.value));
            let uses = events.filter(|event| feature.is_shown_by(event));
            Minimum::at_least(name, wanted.order_uses, uses.count() as u64)
        };
        due.map(minimum).collect()
    }

    fn old_order_minimums(
        &self,
        history: &History,
        report: &Report,
        wanted: &Minimums,
    ) -> Vec<Minimum> {
        if !self.workloads.contains(&Workload::OldOrders) {
            return Vec::new();
        }
        let checks = Property::OF_OLD_ORDERS.iter().map(|it| report.properties[it].checked);
        let fewest = checks.min().unwrap_or(0);
        let (filed, recalled) = rows_moved_during_faults(history);
        vec![
            Minimum::at_least("checks of each law of old orders", wanted.stock_checks, fewest),
            Minimum::at_least("rows filed during faults", wanted.moved_rows, filed),
            Minimum::at_least("rows recalled during faults", wanted.moved_rows, recalled),
        ]
    }

    /// Describes the features of orders that the cluster lacks. `--no-skips` allows them, because
    /// the user chose its founding and builds.
    pub(crate) fn missing_order_features(&self) -> Vec<String> {
        if self.workloads.contains(&Workload::Orders) { self.orders.skipped() } else { Vec::new() }
    }
}

/// Counts the rows that were filed, and those that were recalled, between two readings with a
/// proven fault in effect between them. Along the log, either the volumes rise or the filed rows
/// fall, so any other reading is from a replica that lags.
fn rows_moved_during_faults(history: &History) -> (u64, u64) {
    let (mut active, mut was_faulty) = (BTreeSet::new(), false);
    let (mut newest, mut filed, mut recalled) = ((0, 0), 0, 0);
    for Event { f, value, .. } in &history.events {
        if *f == Action::FaultStart && value.effective == Some(true) {
            active.insert(value.fault_id);
            was_faulty = true;
        } else if *f == Action::FaultStop {
            active.remove(&value.fault_id);
        } else if let Some((volumes, rows)) = value.volumes.zip(value.filed)
            && (volumes > newest.0 || (volumes == newest.0 && rows <= newest.1))
        {
            if was_faulty {
                filed += rows.saturating_sub(newest.1);
                recalled += u64::saturating_sub(newest.1, rows);
            }
            (newest, was_faulty) = ((volumes, rows), !active.is_empty());
        }
    }
    (filed, recalled)
}

/// Describes the parts that the number of shards rules out. `--no-skips` allows them, because the
/// user chose that number.
pub(crate) fn needing_more_shards(profile: &Profile) -> Vec<String> {
    let describe = |(workload, _): &(Workload, u64)| {
        if !workload.runs_on(profile.shards) {
            return Some(format!("workload {}: needs several shards", workload.name()));
        }
        (*workload == Workload::Operator && profile.shards == 1)
            .then(|| "workload operator: its moves between buckets need several shards".to_owned())
    };
    profile.groups.iter().filter_map(describe).collect()
}

/// Returns the minimum of `--no-skips` for tools that are installed but not allowed to work.
pub(crate) fn tools_minimum(scores: &BTreeMap<Fault, FaultTally>) -> Minimum {
    let mut by_tool: BTreeMap<&str, FaultTally> = BTreeMap::new();
    for (fault, score) in scores {
        let Some(tool) = fault.tool() else { continue };
        let sum = by_tool.entry(tool).or_default();
        sum.effective += score.effective;
        sum.skipped += score.skipped;
    }
    by_tool.retain(|_, sum| sum.effective == 0 && sum.skipped >= FAILED_ATTEMPTS);
    Minimum::none("tools that never had an effect", &Vec::from_iter(by_tool.into_keys()))
}
