//! One timed run: set up, warm up, measure, verify, report.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use holdfast_server::http;
use holdfast_server::runtime::{now, sleep};

use super::load::{LoadPlan, LoadState, RunningLoad};
use super::machine::{CpuReading, resident};
use super::memory::{at_rest, growth_each};
use super::metrics::{COMMANDS, ENTRIES, MOVED, MetricSums, TRANSFERS};
use super::readout::Readout;
use super::report::{BenchReport, describe_run};
use super::request::RequestWriter;
use super::routes::BuyerRoutes;
use super::testbed::Testbed;
use super::{Bench, Workload};
use crate::{CliError, GlobalArgs};

/// Time for a restarted node to hear from its peers.
const AFTER_RUN_PAUSE: Duration = Duration::from_millis(100);

/// Runs a workload of one load on a new testbed, and verifies it.
pub(super) async fn measure(bench: &Bench, global: &GlobalArgs) -> Result<Readout, CliError> {
    let empty = if bench.compare_empty { Some(empty_report(bench).await?) } else { None };
    let mut testbed = Testbed::open(bench, global).await?;
    let mut plan = routed_plan(&testbed).await?;
    if bench.mode == Workload::Rush {
        // A rush has no early buyers. The wait lets a spread item's stock reach its buckets.
        sleep(std::mem::take(&mut plan.warm_up)).await;
    }
    let requests = plan.requests.clone();
    let memory = resident(&testbed.pids());
    let counters = MetricSums::read(global, &testbed.urls).await;
    let mut report = drive(&mut testbed, plan).await?;
    let proposed =
        MetricSums::read(global, &testbed.urls).await.since(&counters, [ENTRIES, COMMANDS]);
    (report.entries, report.commands) = proposed.filter(|(entries, _)| *entries > 0.0).unzip();
    report.empty_per_second = empty.map(|empty| empty.per_second(empty.tally.requests));
    if let Some(killed) = testbed.leader.filter(|_| bench.kill_leader) {
        testbed.cluster()?.restart(killed, global).await?;
        sleep(AFTER_RUN_PAUSE).await;
    }
    if report.sold_out_after.is_some() {
        report.left_bytes = Some(growth_each(&memory, &at_rest(&testbed.pids()).await, 1));
    }
    report.verdict = Some(testbed.finish(&requests, &report.tally).await?);
    Ok(report.figures())
}

/// Returns the testbed's plan, with the routes and clients that the flags ask for.
pub(super) async fn routed_plan(testbed: &Testbed<'_>) -> Result<LoadPlan, CliError> {
    let bench = testbed.bench;
    let mut plan = testbed.plan();
    if bench.spans_shards() && !bench.any_node {
        plan.routes = BuyerRoutes::read(testbed).await?.map(Arc::new);
    }
    if bench.spans_shards() && plan.routes.is_none() {
        plan.requests = plan.requests.forwarded();
    }
    if bench.uses_client() {
        for _ in 0..bench.threads {
            let client = testbed.selling_client(testbed.global).await?;
            plan.clients.push(client.with_batching(bench.client_batching));
        }
    }
    Ok(plan)
}

/// Measures the node's HTTP stack without a ledger. The server lives as long as the process.
pub(super) async fn empty_report(bench: &Bench) -> Result<BenchReport, CliError> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    let runtime = crate::event_loop()?;
    std::thread::Builder::new().name("empty-handler".into()).spawn(move || {
        let router = http::empty_handler_router();
        let limits = http::Limits::default();
        let connections = http::Connections::default();
        let never = std::future::pending();
        runtime.block_on(http::serve(listener, router, limits, connections, never))
    })?;
    let mode = Workload::Empty;
    let requests = RequestWriter::new("empty", None, bench.buyers, 1);
    let plan = LoadPlan { mode, requests, dashboards: 0, ..LoadPlan::new(bench, "", None) };
    let cpu = CpuReading::take(&[]);
    let load = RunningLoad::start(LoadState::new(plan, vec![address], address))?;
    let tally = load.watch("an empty handler").await?;
    let cpu = cpu.and_then(|before| before.used_since(&[]));
    if let Some(fault) = tally.faults.first() {
        return Err(CliError::Unavailable(format!("the empty handler: {fault}")));
    }
    Ok(BenchReport {
        what: format!("an empty handler, {} connections", bench.connections),
        mode,
        seconds: bench.duration.as_secs_f64(),
        tally,
        cpu,
        ..BenchReport::default()
    })
}

/// Runs the load against the leader. With `--kill-leader`, kills the leader half-way.
pub(super) async fn drive(
    testbed: &mut Testbed<'_>,
    plan: LoadPlan,
) -> Result<BenchReport, CliError> {
    let bench = testbed.bench;
    let global = testbed.global;
    let warm_up = plan.warm_up;
    let half = plan.warm_up + plan.duration / 2;
    let urls = testbed.urls.clone();
    let pids = testbed.pids();
    let what = describe_run(bench);
    let begun = now();
    // A killed node's CPU time disappears from `/proc` and would count as other processes' time.
    let cpu = CpuReading::take(&pids).filter(|_| testbed.local.is_some() && !bench.kill_leader);
    let load = testbed.start(plan)?;
    let shared = Arc::clone(&load.shared);
    let killing = async {
        if let Some(leader) = testbed.leader.filter(|_| bench.kill_leader) {
            sleep(half).await;
            testbed.cluster()?.kill(leader)?;
            shared.killed.get_or_init(now);
        }
        Ok::<(), CliError>(())
    };
    // Transfers count from the end of the warm-up, when the initial distribution is over.
    let settled = async {
        if !bench.is_spread() || bench.kill_leader {
            return None;
        }
        sleep(warm_up).await;
        Some(MetricSums::read(global, &urls).await)
    };
    let (tally, killed, settled) = tokio::join!(load.watch(&what), killing, settled);
    killed?;
    // A hall may sell out before the time is over.
    let measured = bench.duration.min((now() - begun).saturating_sub(warm_up));
    let (transfers, units_moved) = match settled {
        Some(settled) => {
            MetricSums::read(global, &urls).await.since(&settled, [TRANSFERS, MOVED]).unzip()
        }
        None => (None, None),
    };
    let killed = shared.killed.get().copied();
    let failover = killed.and_then(|at| Some(*shared.granted_again.get()? - at));
    let sold_out = shared.tail.ended.get().filter(|_| bench.mode == Workload::Rush);
    Ok(BenchReport {
        what,
        mode: bench.mode,
        item: testbed.item.clone(),
        seconds: measured.as_secs_f64(),
        tally: tally?,
        sync_p50: testbed.sync_p50,
        ran_for: now() - begun,
        cpu: cpu.and_then(|before| before.used_since(&pids)),
        failover: bench.kill_leader.then_some(failover),
        around: killed.and_then(|at| shared.timeline.around(shared.measure_from, at)),
        transfers,
        units_moved,
        sold_out_after: sold_out.map(|at| *at - begun),
        tail: (bench.mode == Workload::Tail).then(|| shared.tail.took()),
        ..BenchReport::default()
    })
}
