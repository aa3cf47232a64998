//! One measured run: set up, warm up, measure, look everything up, tell.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use http::Method;
use serde_json::json;

use super::connection::address_in;
use super::load::{self, LoadPlan, LoadState};
use super::machine::{self, CpuReading, CpuUse};
use super::metrics::{MetricSums, TransferCounts};
use super::report::{BenchReport, describe_run, grouped};
use super::request::{BuyerMix, RequestWriter};
use super::routes::BuyerRoutes;
use super::tally::{IDS_MAX, LoadTally};
use super::timeline::{KillWindow, SelloutTimer};
use super::{Bench, Workload, empty, verdict};
use crate::cli::demo::leader_of_commit;
use crate::cli::hold::placed;
use crate::cli::local_cluster::{LocalCluster, LocalSpec};
use crate::cli::output::progress::spinner;
use crate::cli::{Failure, GlobalArgs, audit};
use crate::client::{Client, NewHold, path_segment};
use crate::collect::CollectTree;
use crate::runtime::{now, sleep};

/// Lifetime of the bench's holds, in ms: none may expire before the audit.
pub(super) const TTL_MS: u64 = 3_600_000;
/// How often the display moves.
const TICK: Duration = Duration::from_millis(250);
/// How long a killed node may take to be told by the others.
const AFTER_RUN_PAUSE: Duration = Duration::from_millis(100);

/// The cluster that is measured.
pub(super) struct Testbed {
    pub(super) local: Option<LocalCluster>,
    pub(super) urls: Vec<String>,
    pub(super) client: Client,
}

impl Testbed {
    /// Starts a cluster of its own when that was asked for.
    pub(super) async fn open(bench: &mut Bench, global: &GlobalArgs) -> Result<Testbed, Failure> {
        let local = match bench.cluster {
            Some(nodes) => {
                let wanted = LocalSpec {
                    nodes,
                    shards: bench.shards.max(bench.buckets),
                    data: bench.data.clone(),
                    http_port: None,
                    set: std::mem::take(&mut bench.set),
                };
                Some(LocalCluster::start(wanted, global, global.console()).await?)
            }
            None => None,
        };
        let urls = local.as_ref().map_or_else(|| global.url.clone(), LocalCluster::urls);
        // Reading after the run may take longer than one operation of a service should.
        let patient = GlobalArgs { timeout_ms: global.timeout_ms.max(30_000), ..global.clone() };
        let client = patient.client_for(&urls)?;
        Ok(Testbed { local, urls, client })
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.local.as_ref().map(LocalCluster::pids).unwrap_or_default()
    }

    pub(super) async fn close(self) -> Result<(), Failure> {
        match self.local {
            Some(local) => local.stop().await,
            None => Ok(()),
        }
    }

    /// The nodes' addresses, as the load generator wants them.
    pub(super) fn addresses(&self) -> Result<Vec<SocketAddr>, Failure> {
        self.urls.iter().map(|url| resolve(url)).collect()
    }
}

fn resolve(url: &str) -> Result<SocketAddr, Failure> {
    if let Some(address) = address_in(url) {
        return Ok(address);
    }
    let host = url.trim_start_matches("http://").split('/').next().unwrap_or_default();
    let mut found = host.to_socket_addrs().map_err(|e| Failure::Usage(format!("{url}: {e}")))?;
    found.next().ok_or_else(|| Failure::Usage(format!("{url} has no address")))
}

/// The item that a run sells.
pub(super) struct BenchItem {
    pub(super) item: String,
    /// Units held or sold when the load begins.
    pub(super) before: u64,
    /// The node that leads its shard.
    pub(super) leader: Option<u64>,
}

impl BenchItem {
    /// Creates the item (unless one was named that exists), and empties it for `sold-out`.
    pub(super) async fn set(bench: &Bench, client: &Client) -> Result<BenchItem, Failure> {
        let item = match &bench.item {
            Some(item) => item.clone(),
            None => format!("bench-{:08x}", rand::random::<u32>()),
        };
        let path = format!("/v1/items/{}", path_segment(&item));
        let total = if bench.mode == Workload::SoldOut { 1 } else { bench.total };
        let mut body = json!({
            "total": total,
            "hold": {
                "ttl_ms": TTL_MS,
                "max_ttl_ms": TTL_MS,
                "max_extends": 1,
                "max_lifetime_ms": 2 * TTL_MS,
            },
        });
        if bench.regions > 1 {
            body["regions"] = regions(total, bench.regions, bench.buckets);
        } else if bench.buckets > 1 {
            body["buckets"] = json!(bench.buckets);
        }
        let key = client.fresh_key();
        let sent = client.send(Method::PUT, &path, Some(&body), Some(&key), client.deadline());
        let mut commit = sent.await?.commit;
        if bench.mode == Workload::SoldOut {
            let last = NewHold { ttl_ms: Some(TTL_MS), ..NewHold::new(1, "the-last-buyer") };
            let key = client.fresh_key();
            let placing = client.place(&item, &last, &key, client.deadline()).await;
            match placed(placing) {
                Ok(_) => {}
                // An item that was named may be sold out already.
                Err(Failure::Refused(problem)) if problem.slug == "sold-out" => {}
                Err(failure) => return Err(failure),
            }
        }
        let found = audit::read(client, &item).await?;
        let before = audit::sum(&found, "held") + audit::sum(&found, "sold");
        let leader = commit.take().as_deref().and_then(leader_of_commit);
        Ok(BenchItem { item, before, leader })
    }
}

/// Regions r0, r1, … that share a total.
fn regions(total: u64, count: u16, buckets: u16) -> serde_json::Value {
    let count = u64::from(count);
    let plan = |at: u64| {
        let quota = total / count + u64::from(at < total % count);
        (format!("r{at}"), json!({"quota": quota, "buckets": buckets}))
    };
    (0..count).map(plan).collect_tree::<serde_json::Map<_, _>>().into()
}

/// Measures one of the modes that sell.
pub(super) async fn measure(mut bench: Bench, global: &GlobalArgs) -> Result<(), Failure> {
    let console = global.console();
    let sync_p50 = probe(bench.data.as_deref(), bench.cluster.is_some())?;
    let empty_per_second =
        if bench.compare_empty { Some(measure_empty(&bench).await?) } else { None };
    let mut testbed = Testbed::open(&mut bench, global).await?;
    let stage = BenchItem::set(&bench, &testbed.client).await?;
    let mut plan = plan_of(&bench, &stage.item, global);
    if bench.goes_straight() {
        let regions = usize::from(bench.regions);
        let nodes = testbed.addresses()?;
        let routes = BuyerRoutes::read(&testbed.client, &stage.item, &nodes, regions).await?;
        plan.routes = routes.map(Arc::new);
    }
    let requests = plan.requests.clone();
    let counters = MetricSums::read(global, &testbed.urls).await;
    let result = drive(&bench, plan, &mut testbed, stage.leader, global).await?;
    let proposed = MetricSums::read(global, &testbed.urls).await.since(&counters);
    if let (true, Some(local), Some(leader)) = (bench.kill_leader, &mut testbed.local, stage.leader)
    {
        let id = usize::try_from(leader).unwrap_or(usize::MAX).min(*local.ids().end());
        local.start_node(id)?;
        local.wait_until_up(id, global).await?;
        sleep(AFTER_RUN_PAUSE).await;
    }
    let client = &testbed.client;
    let verdict =
        verdict::verify(client, &stage.item, bench.mode, stage.before, &requests, &result.tally)
            .await?;
    let faults = verdict.faults.join("\n");
    let passed = verdict.passed();
    let report = BenchReport {
        what: describe_run(&bench),
        mode: bench.mode,
        item: stage.item,
        seconds: bench.duration.as_secs_f64(),
        tally: result.tally,
        sync_p50,
        proposed,
        ran_for: result.ran_for,
        cpu: result.cpu,
        empty_per_second,
        failover: bench.kill_leader.then_some(result.failover),
        around: result.around,
        moved: result.moved,
        tail: (bench.mode == Workload::Tail).then_some(result.tail),
        verdict: Some(verdict),
    };
    testbed.close().await?;
    if !passed {
        return Err(Failure::Broken(format!("the run does not count:\n{faults}")));
    }
    console.data(&report.to_json(), || report.to_table());
    if report.disturbed() {
        console.message("others used the processors during the run: measure again");
    }
    Ok(())
}

/// Measures the empty handler alone.
pub(super) async fn empty_only(bench: Bench, global: &GlobalArgs) -> Result<(), Failure> {
    let report = empty_report(&bench).await?;
    global.console().data(&report.to_json(), || report.to_table());
    Ok(())
}

async fn measure_empty(bench: &Bench) -> Result<f64, Failure> {
    let report = empty_report(bench).await?;
    Ok(report.per_second(report.tally.requests))
}

async fn empty_report(bench: &Bench) -> Result<BenchReport, Failure> {
    let address = empty::serve()?;
    let requests = RequestWriter::new("empty", None, bench.buyers, 1, TTL_MS);
    let plan = LoadPlan { mode: Workload::Empty, requests, ..plan_of_times(bench) };
    let shared = Arc::new(LoadState::new(plan, vec![address], address));
    let cpu = CpuReading::take(&[]);
    let tally = watch(&shared, load::start(&shared)?, "an empty handler").await?;
    let cpu = cpu.and_then(|before| Some(CpuReading::take(&[])?.since(&before)));
    if let Some(fault) = tally.faults.first() {
        return Err(Failure::Unavailable(format!("the empty handler: {fault}")));
    }
    Ok(BenchReport {
        what: format!("an empty handler, {} connections", bench.connections),
        mode: Workload::Empty,
        item: String::new(),
        seconds: bench.duration.as_secs_f64(),
        tally,
        sync_p50: None,
        proposed: None,
        ran_for: bench.warm_up + bench.duration,
        cpu,
        empty_per_second: None,
        failover: None,
        around: None,
        moved: None,
        tail: None,
        verdict: None,
    })
}

fn plan_of_times(bench: &Bench) -> LoadPlan {
    LoadPlan {
        mode: bench.mode,
        requests: RequestWriter::new("", None, bench.buyers, bench.batch, TTL_MS),
        connections: bench.connections as usize,
        threads: usize::from(bench.threads),
        warm_up: bench.warm_up,
        duration: bench.duration,
        holds: None,
        ids_max: IDS_MAX,
        round_robin: bench.is_spread(),
        routes: None,
    }
}

pub(super) fn plan_of(bench: &Bench, item: &str, global: &GlobalArgs) -> LoadPlan {
    let tenant = global.tenant.as_deref();
    let mut requests = RequestWriter::new(item, tenant, bench.buyers, bench.batch, TTL_MS);
    if bench.is_spread() {
        let mix = BuyerMix { regions: bench.regions.into(), skew: bench.skew.into() };
        requests = requests.spread(mix);
    }
    LoadPlan { requests, ..plan_of_times(bench) }
}

/// What the load came to.
pub(super) struct LoadResult {
    pub(super) tally: LoadTally,
    pub(super) cpu: Option<CpuUse>,
    pub(super) ran_for: Duration,
    pub(super) failover: Option<Duration>,
    /// The grants around the kill.
    pub(super) around: Option<KillWindow>,
    /// What moved between buckets while it was measured.
    pub(super) moved: Option<TransferCounts>,
    /// How long the last hundredth of the units took, in `tail`.
    pub(super) tail: Option<Duration>,
}

/// Runs the load against the leader and, when asked for, kills that half-way.
pub(super) async fn drive(
    bench: &Bench,
    plan: LoadPlan,
    testbed: &mut Testbed,
    leader: Option<u64>,
    global: &GlobalArgs,
) -> Result<LoadResult, Failure> {
    let nodes = testbed.addresses()?;
    let first = leader.and_then(|id| nodes.get(usize::try_from(id).ok()?.checked_sub(1)?).copied());
    let first = first.filter(|_| testbed.local.is_some()).or(nodes.first().copied());
    let target = first.ok_or_else(|| Failure::Usage("there is no node to measure".into()))?;
    let (warm_up, half) = (plan.warm_up, plan.warm_up + plan.duration / 2);
    let urls = testbed.urls.clone();
    let message = describe_run(bench);
    let pids = testbed.pids();
    let begun = now();
    let cpu = CpuReading::take(&pids);
    let mut shared = LoadState::new(plan, nodes, target);
    if bench.mode == Workload::Tail {
        shared.tail = SelloutTimer::of(bench.total);
    }
    let shared = Arc::new(shared);
    let running = load::start(&shared)?;
    let killing = async {
        if let (true, Some(local), Some(id)) = (bench.kill_leader, &mut testbed.local, leader) {
            sleep(half).await;
            let id = usize::try_from(id).unwrap_or(usize::MAX).min(*local.ids().end());
            local.kill(id)?;
            // Nothing else sets it.
            let _ = shared.killed.set(now());
        }
        Ok::<(), Failure>(())
    };
    // The first spreading of the stock is over by then.
    let settled = async {
        if !bench.is_spread() {
            return None;
        }
        sleep(warm_up).await;
        Some(MetricSums::read(global, &urls).await)
    };
    let (tally, killed, settled) =
        tokio::join!(watch(&shared, running, &message), killing, settled);
    killed?;
    let moved = match settled.filter(|_| !bench.kill_leader) {
        Some(settled) => MetricSums::read(global, &urls).await.moved_since(&settled),
        None => None,
    };
    let local = testbed.local.is_some();
    let cpu =
        cpu.filter(|_| local).and_then(|before| Some(CpuReading::take(&pids)?.since(&before)));
    let failover = shared.killed.get().and_then(|at| Some(*shared.granted_again.get()? - *at));
    // A killed node's processor time is gone with it, and would count as others'.
    let cpu = cpu.filter(|_| !bench.kill_leader);
    let tail = shared.tail.took();
    let killed = shared.killed.get();
    let around = killed.and_then(|at| shared.timeline.around(shared.measure_from(), *at));
    let ran_for = now() - begun;
    Ok(LoadResult { tally: tally?, cpu, ran_for, failover, around, moved, tail })
}

/// Shows how the load goes until it has ended. Dropped (Ctrl-C), it stops the load.
pub(super) async fn watch(
    shared: &Arc<LoadState>,
    mut running: tokio::sync::oneshot::Receiver<LoadTally>,
    message: &str,
) -> Result<LoadTally, Failure> {
    struct StopOnDrop(Arc<LoadState>);
    impl Drop for StopOnDrop {
        fn drop(&mut self) {
            self.0.stop();
        }
    }
    let _stop = StopOnDrop(shared.clone());
    let shown = spinner(message.to_owned());
    let mut last = (now(), 0);
    loop {
        tokio::select! {
            ended = &mut running => {
                shown.finish_and_clear();
                let gone = || Failure::Unavailable("the load generator died".into());
                return ended.map_err(|_| gone());
            }
            () = sleep(TICK) => {
                let decided = shared.decided.load(Ordering::Relaxed);
                let seconds = (now() - last.0).as_secs_f64();
                let rate = (decided - last.1) as f64 / seconds.max(1e-9);
                shown.set_message(format!("{message}: {}/s", grouped(rate)));
                last = (now(), decided);
            }
        }
    }
}

/// Measures the disk: where the cluster's data goes, or will go.
pub(super) fn probe(data: Option<&Path>, local: bool) -> Result<Option<Duration>, Failure> {
    let dir = match data {
        Some(dir) => {
            std::fs::create_dir_all(dir)?;
            dir.to_owned()
        }
        None if local => std::env::temp_dir(),
        // The disk of somebody else's nodes is not here.
        None => return Ok(None),
    };
    Ok(Some(machine::fdatasync_p50(&dir)?))
}
