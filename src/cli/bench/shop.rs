//! `holdfast bench shop`: the highest steady rate of orders at which 99 in 100 take under 50 ms.
//!
//! Each order is placed and then confirmed, through any node or through the Rust client. The search
//! begins at the rate of an unpaced load, or at `--rate`, and falls in steps. A rate that passes a
//! short trial must then pass one of the whole duration. Each trial opens its connections in a
//! warm-up.
//!
//! Only a shop that the run founds gets `/v1/orders`. Any other cluster gets the same items as
//! single holds and carts, because its order book may be in use.

use std::time::Duration;

use super::goods::{CART_ITEMS, Goods};
use super::load::LoadPlan;
use super::readout::Readout;
use super::report::{BenchReport, describe_run};
use super::tally::{IDS_MAX, LoadTally};
use super::testbed::Testbed;
use super::verdict::require_no_faults;
use super::{Bench, Workload, run};
use crate::output::format::{duration, grouped};
use crate::{CliError, GlobalArgs};
use holdfast_ledger::HomeRule;

/// The time within which 99 in 100 orders must be confirmed.
const ORDER_TIME_MAX: Duration = Duration::from_millis(50);
/// The rate after a failed short or long trial, as a share of that trial's.
const SHORT_STEP: f64 = 0.9;
const LONG_STEP: f64 = 0.85;
/// The lowest rate that is tried, in orders a second.
const RATE_MIN: f64 = 10.0;
/// The length of the unpaced load and of a short trial.
const SHORT_TRIAL: Duration = Duration::from_secs(2);
/// The keys of one trial. The trials share a prefix, so that one audit covers all.
const TRIAL_KEYS: u64 = 1 << 32;

/// The loads that one cluster has had.
struct RateSearch<'a> {
    testbed: Testbed<'a>,
    plan: LoadPlan,
    all: LoadTally,
}

impl RateSearch<'_> {
    async fn trial(&mut self, rate: Option<f64>, lasts: Duration) -> Result<BenchReport, CliError> {
        self.plan.first_key += TRIAL_KEYS;
        let warm_up = self.plan.warm_up.min(lasts / 2);
        let plan = LoadPlan { rate, warm_up, duration: lasts, ..self.plan.clone() };
        let report = Box::pin(run::drive(&mut self.testbed, plan)).await?;
        require_no_faults(&report.tally.faults)?;
        self.all.add(report.tally.clone());
        Ok(report)
    }

    /// Runs a trial. Returns its report if enough of the orders that were due were in time.
    async fn passes(
        &mut self,
        rate: f64,
        lasts: Duration,
    ) -> Result<Option<BenchReport>, CliError> {
        let report = self.trial(Some(rate), lasts).await?;
        let orders = &report.tally.orders;
        let in_time = orders.0.count_between(0, ORDER_TIME_MAX.as_micros() as u64 - 1);
        // An order that was due and never confirmed is late too.
        let due = ((rate * lasts.as_secs_f64()) as u64).max(orders.0.len()).max(1);
        let share = in_time as f64 / due as f64;
        let rate = grouped(rate);
        let lasts = duration(lasts);
        let limit = duration(ORDER_TIME_MAX);
        let percent = (share * 1_000.0).floor() / 10.0;
        let line = format!("{rate} orders/s for {lasts}: {percent:.1} % within {limit}");
        self.testbed.global.console().message(&line);
        Ok((share >= 0.99).then_some(report))
    }
}

/// Chooses the goods and nodes of the workloads with orders, and checks the flags of `shop`.
pub(super) fn prepare(bench: &mut Bench) -> Result<(), CliError> {
    if bench.orders || matches!(bench.mode, Workload::Rush | Workload::Overload) {
        bench.goods = Goods::OneLine;
    }
    if bench.mode != Workload::Shop {
        return Ok(());
    }
    if bench.items < CART_ITEMS || bench.is_spread() || bench.kill_leader || bench.compare_empty {
        let flags = "--buckets, --regions, --kill-leader and --compare-empty";
        let rule = format!("`shop` needs at least {CART_ITEMS} --items, and takes none of {flags}");
        return Err(CliError::Usage(rule));
    }
    let is_own_shop = bench.cluster.is_some() && bench.homes.chosen() != Some(HomeRule::Item);
    bench.goods = if is_own_shop { Goods::Orders } else { Goods::HoldsAndCarts };
    bench.any_node = bench.any_node || !bench.uses_client();
    Ok(())
}

pub(super) async fn run(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let testbed = Box::pin(Testbed::open(bench, global)).await?;
    let plan = run::routed_plan(&testbed).await?;
    let mut search = RateSearch { testbed, plan, all: LoadTally::new(IDS_MAX) };
    let short = SHORT_TRIAL.min(bench.duration);
    let unpaced = search.trial(None, short).await?;
    let unpaced = unpaced.per_second(unpaced.tally.orders.0.len()).round();
    let mut rate = unpaced.min(bench.rate as f64).max(RATE_MIN);
    let mut has_passed_short = false;
    let report = loop {
        if rate < RATE_MIN {
            search.testbed.finish(&search.plan.requests, &search.all).await?;
            let limit = duration(ORDER_TIME_MAX);
            return Err(CliError::Unavailable(format!(
                "orders take over {limit} at any rate: see the sync times in `holdfast status`"
            )));
        }
        has_passed_short = has_passed_short || search.passes(rate, short).await?.is_some();
        if has_passed_short && let Some(report) = search.passes(rate, bench.duration).await? {
            break report;
        }
        rate = (rate * if has_passed_short { LONG_STEP } else { SHORT_STEP }).floor();
    };
    let orders = report.tally.confirmed as f64;
    let nodes = report.cpu.iter().flat_map(|cpu| &cpu.node_seconds);
    let cpu_us = Vec::from_iter(nodes.map(|seconds| (seconds * 1e6 / orders).round() as u64));
    let verdict = search.testbed.finish(&search.plan.requests, &search.all).await?;
    Ok(Readout::of(&describe_run(bench))
        .with("orders_per_s", "steady rate", rate as u64, " orders/s")
        .with("measured_s", "measured", bench.duration.as_secs_f64(), " s")
        .latency("order_ms", "time of an order", &report.tally.orders)
        .with("cpu_us_an_order_by_node", "CPU, by node", cpu_us, " µs an order")
        .with("unpaced_orders_per_s", "rate without pauses", unpaced as u64, " orders/s")
        .sync_time(report.sync_p50)
        .disturbed(report.disturbed())
        .audited(Some(verdict.looked_up)))
}
