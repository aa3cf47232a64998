//! One run inside the sandbox: cluster, clients, faults, final reads and verdict.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::RwLock;
use tokio::task::JoinHandle;

use crate::check;
use crate::client::Timeouts;
use crate::cluster::{Cluster, ClusterPlan, Isolation};
use crate::consumer::Consumer;
use crate::coverage::{self, Coverage};
use crate::disk::DiskKind;
use crate::final_phase;
use crate::group::ClientGroup;
use crate::history::Value;
use crate::nemesis::{Fault, Nemesis};
use crate::observer::Observer;
use crate::options::Run;
use crate::prober::Prober;
use crate::profile::Profile;
use crate::progress;
use crate::race::{self, RUNNERS};
use crate::recorder::Recorder;
use crate::rng::Rng;
use crate::sales::{PROBES_MAX, SalesProber};
use crate::schedule::Schedule;
use crate::starvation::Monitor;
use crate::timeline;
use crate::verdict::{self, FaultCount, RunReport};
use crate::worker::{Context, Unsettled, Worker};
use crate::workload::Workload;
use crate::workload::old_orders::{AGE_MS, OldOrders};
use crate::workload::orders::features::OrderSupport;
use crate::workload::orders::group_of;

/// The deadline of a client's request.
pub(crate) const DEADLINE_MS: u64 = 900;
/// The mean pause of the freshness workload's clients during handovers.
const HANDOVER_IDLE: Duration = Duration::from_millis(1);
/// How long buyers race before the leader is killed, and how long it is dead.
const RACE_UNTIL_KILL: Duration = Duration::from_millis(150);
/// How long clients may take to end their turns.
const CLIENT_STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The parameters of a run.
#[derive(Debug, Clone)]
pub(crate) struct RunPlan {
    pub(crate) profile: Profile,
    pub(crate) seed: u64,
    pub(crate) isolation: Isolation,
    /// Whether the nodes require TLS and tokens.
    pub(crate) secure: bool,
    /// Whether the cluster is a shop, with homes by tenant.
    pub(crate) is_shop: bool,
    pub(crate) binaries: Vec<PathBuf>,
    pub(crate) scratch: PathBuf,
    pub(crate) out: PathBuf,
    /// The faults named on the command line. Empty selects the default set.
    pub(crate) faults: Vec<Fault>,
    pub(crate) no_faults: bool,
    /// Whether every round has a single fault.
    pub(crate) no_overlap: bool,
    /// Whether a fault or workload that cannot run fails the run.
    pub(crate) no_skips: bool,
    pub(crate) quiet: bool,
}

/// The running clients.
struct Clients {
    clients: Vec<JoinHandle<()>>,
    stop: Arc<AtomicBool>,
    handing_over: Arc<AtomicBool>,
    turns: Arc<RwLock<()>>,
    created: Arc<Mutex<Vec<Value>>>,
    old_orders: Arc<OldOrders>,
}

/// Runs and judges.
///
/// # Errors
///
/// Fails if the run cannot start or its results cannot be written.
pub(crate) async fn run(run_plan: &RunPlan) -> Result<RunReport, String> {
    let history_file = run_plan.out.join("history.jsonl");
    let recorder = Recorder::create(&history_file).map_err(|e| e.to_string())?;
    let recorder = Arc::new(recorder);
    let now = Arc::new(Mutex::new("starting the cluster".to_owned()));
    let whole = run_plan.profile.faults_for + Duration::from_secs(20);
    let display = progress::show(Arc::clone(&recorder), Arc::clone(&now), whole, run_plan.quiet);
    let display = tokio::spawn(display);
    let plan = ClusterPlan {
        binaries: run_plan.binaries.clone(),
        nodes: run_plan.profile.nodes,
        shards: run_plan.profile.shards,
        isolation: run_plan.isolation,
        secure: run_plan.secure,
        is_shop: run_plan.is_shop,
        past_ms: if run_plan.profile.has(Workload::OldOrders) { AGE_MS } else { 0 },
        scratch: run_plan.scratch.clone(),
        disk_bytes: run_plan.profile.disk_bytes,
        out: run_plan.out.clone(),
        seed: run_plan.seed,
    };
    let mut cluster = Cluster::bootstrap(plan).await?;
    let mut nemesis = Nemesis::new(Rng::new(run_plan.seed, "nemesis"), Arc::clone(&recorder));
    nemesis.now = Arc::clone(&now);
    let mut coverage = Coverage { shards: cluster.plan.shards, ..Coverage::default() };
    let mut schedule = Schedule::plan(run_plan, &cluster, &mut nemesis, &mut coverage.skipped);
    coverage.parted_shards = schedule.has(Fault::PartShard).then_some(cluster.plan.shards);
    let monitor = Monitor::start(&run_plan.scratch, Arc::clone(&recorder));
    let worked =
        work(run_plan, &mut cluster, &mut nemesis, &mut schedule, &recorder, &mut coverage).await;
    cluster.end().await;
    display.abort();
    let monitored = monitor.stop();
    let history = recorder.finish()?;
    let report = check::judge(&history);
    let figures = verdict::count(&history, &report);
    let mut minimums = verdict::minimums(&figures, &report, &run_plan.profile.minimums);
    minimums.extend(schedule.minimums(&nemesis));
    minimums.extend(coverage.minimums(&history, &report, &run_plan.profile.minimums));
    minimums.extend(run_plan.no_skips.then(|| coverage::tools_minimum(&nemesis.scores)));
    coverage.skipped.extend(coverage::needing_more_shards(&run_plan.profile));
    coverage.skipped.extend(coverage.missing_order_features());
    coverage.skipped.extend(unproven_faults(&nemesis, &cluster));
    let harness = worked.and(monitored).err().or(nemesis.broken.clone());
    let run_report = RunReport {
        verdict: verdict::decide(&report, &minimums, harness.as_deref()),
        harness,
        profile: run_plan.profile.name.to_owned(),
        seed: run_plan.seed,
        nodes: run_plan.profile.nodes,
        shards: run_plan.profile.shards,
        shop: run_plan.is_shop,
        isolation: describe_isolation(run_plan.isolation, &cluster),
        binaries: run_plan.binaries.iter().map(|path| path.display().to_string()).collect(),
        skipped: coverage.skipped,
        figures,
        minimums,
        faults: fault_counts(&nemesis, &report),
        report,
    };
    let text = serde_json::to_string_pretty(&run_report).map_err(|e| e.to_string())?;
    write(&run_plan.out.join("verdict.json"), &text)?;
    let page = timeline::draw(&history, &run_report.report, Some(&run_report));
    write(&run_plan.out.join("timeline.html"), &page)?;
    Ok(run_report)
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    std::fs::write(path, text).map_err(|e| format!("{}: {e}", path.display()))
}

fn describe_isolation(isolation: Isolation, cluster: &Cluster) -> String {
    match (isolation, &cluster.net) {
        (Isolation::Namespaces, Some(_)) => {
            let disks = match cluster.medium() {
                Some(DiskKind::Image) => "ext4 disk images",
                Some(DiskKind::Memory) => "tmpfs disks",
                Some(DiskKind::Plain) | None => "plain directories",
            };
            format!("in network namespaces, on {disks}")
        }
        (Isolation::Namespaces, None) | (Isolation::Loopback, _) => {
            "ROOTLESS on the loopback: NO partitions, NO disk faults".to_owned()
        }
    }
}

fn fault_counts(nemesis: &Nemesis, report: &check::Report) -> BTreeMap<String, FaultCount> {
    let count = |(fault, score): (&Fault, &crate::nemesis::FaultTally)| {
        let count = FaultCount {
            effective: score.effective,
            skipped: score.skipped,
            why_skipped: nemesis.reasons.get(fault).cloned(),
            longest_gap_ms: report.longest_gap_ms(fault.name()),
        };
        (fault.name().to_owned(), count)
    };
    nemesis.scores.iter().map(count).collect()
}

/// Describes the kinds of faults that were tried and never took effect.
fn unproven_faults(nemesis: &Nemesis, cluster: &Cluster) -> Vec<String> {
    let unproven = nemesis.reasons.iter().filter(|(fault, _)| {
        nemesis.scores[*fault].effective == 0 && fault.lacks(cluster).is_none()
    });
    unproven
        .map(|(fault, why)| format!("fault {}: never took effect: {why}", fault.name()))
        .collect()
}

/// Runs the workloads, the faults and the final phase.
async fn work(
    run_plan: &RunPlan,
    cluster: &mut Cluster,
    nemesis: &mut Nemesis,
    schedule: &mut Schedule,
    recorder: &Arc<Recorder>,
    coverage: &mut Coverage,
) -> Result<(), String> {
    // The racers, the prober and the final reader are numbered after the workloads' clients.
    let clients = run_plan.profile.clients() + 2 + RUNNERS;
    let context = Context {
        roster: cluster.roster.clone(),
        recorder: Arc::clone(recorder),
        unsettled: Arc::new(Unsettled::default()),
        processes: Worker::processes(clients + PROBES_MAX),
    };
    let worker = |number: u64, ms: u64| {
        let rng = Rng::new(run_plan.seed, &format!("client {number}"));
        Worker::new(&context, number, rng, Timeouts::of_ms(ms))
    };
    let mut reader = worker(clients - 1, 2_000);
    let mut old_orders = Arc::default();
    if cluster.plan.past_ms > 0 && cluster.has_clocks() {
        old_orders = Arc::new(OldOrders::sell(&mut reader, run_plan.profile.faults_for).await?);
        cluster.return_to_present().await?;
    }
    let mut prober = Prober::new(worker(clients - 2, 400), Arc::clone(recorder), cluster).await?;
    let mut items = Vec::new();
    if run_plan.profile.racers > 0 && !run_plan.no_faults {
        let runners = run_plan.profile.clients()..run_plan.profile.clients() + RUNNERS;
        let runners = runners.map(|number| worker(number, DEADLINE_MS)).collect();
        items = race::prepare(&mut reader).await;
        race(run_plan, cluster, nemesis, &mut prober, items.clone(), runners).await;
    }
    let groups = possible_workloads(run_plan, cluster, &mut coverage.skipped);
    if run_plan.no_skips {
        coverage.require_all()?;
    }
    coverage.workloads = groups.iter().map(|(workload, _)| *workload).collect();
    coverage.orders = OrderSupport { shards: cluster.plan.shards, is_shop: run_plan.is_shop };
    let watching = tokio::spawn(Observer::new(&cluster.roster, Arc::clone(recorder)).watch());
    let mut running = Clients {
        clients: Vec::new(),
        stop: Arc::default(),
        handing_over: Arc::clone(&nemesis.handing_over),
        turns: Arc::clone(&nemesis.turns),
        created: Arc::default(),
        old_orders: Arc::clone(&old_orders),
    };
    let mut consumer = Consumer::new(&cluster.roster);
    consumer.catch_up().await;
    nemesis.sales = Some(SalesProber::new(&context, clients));
    // The steps of the retention count from here, so the faults must follow at once.
    spawn_clients(run_plan, &groups, coverage.orders, &mut running, worker);
    tokio::select! {
        () = Box::pin(schedule.run(&run_plan.profile, cluster, nemesis, &mut prober)) => {}
        () = Box::pin(consumer.follow()) => {}
    }
    running.stop.store(true, Ordering::Relaxed);
    let mut late = 0;
    for client in running.clients {
        late += u64::from(tokio::time::timeout(CLIENT_STOP_TIMEOUT, client).await.is_err());
    }
    // A halted run has already waited for recovery in vain.
    if !nemesis.halted {
        nemesis.recover(cluster, &mut prober).await;
    }
    watching.abort();
    let mut observer = Observer::new(&cluster.roster, Arc::clone(recorder));
    items.extend(running.created.lock().expect("the lock is not poisoned").iter().cloned());
    items.extend(prober.created());
    let level =
        final_phase::phase(&mut reader, &context, &mut observer, &items, &old_orders, &nemesis.now)
            .await;
    if level.is_none() {
        coverage.skipped.extend(consumer.finish(recorder).await);
    }
    nemesis.restart_exited(cluster);
    match (late, level) {
        (0, None) => Ok(()),
        (0, Some(why)) => Err(why),
        (late, _) => Err(format!("{late} clients did not stop in time")),
    }
}

/// Runs the opening race and kills the leader during it.
async fn race(
    run_plan: &RunPlan,
    cluster: &mut Cluster,
    nemesis: &mut Nemesis,
    prober: &mut Prober,
    items: Vec<Value>,
    runners: Vec<Worker>,
) {
    let running = tokio::spawn(race::run(runners, items, run_plan.profile.racers));
    tokio::time::sleep(RACE_UNTIL_KILL).await;
    nemesis.round(cluster, prober, &[Fault::KillLeader], RACE_UNTIL_KILL).await;
    let _ = running.await;
}

/// Returns the workloads that can run on this cluster and machine.
fn possible_workloads(
    run_plan: &RunPlan,
    cluster: &Cluster,
    skipped: &mut Vec<String>,
) -> Vec<(Workload, u64)> {
    let mut groups = Vec::new();
    for (workload, clients) in &run_plan.profile.groups {
        if !workload.runs_on(run_plan.profile.shards) {
            continue;
        }
        if *workload == Workload::OldOrders && !cluster.has_clocks() {
            skipped.push(format!("workload {}: needs libfaketime", workload.name()));
            continue;
        }
        groups.push((*workload, *clients));
    }
    groups
}

fn spawn_clients(
    run_plan: &RunPlan,
    groups: &[(Workload, u64)],
    orders: OrderSupport,
    running: &mut Clients,
    worker: impl Fn(u64, u64) -> Worker,
) {
    let mut number = 0;
    for (workload, clients) in groups {
        let mut by_number = BTreeMap::new();
        for client in 0..*clients {
            let Some(own) = group_of(*workload, client, orders) else { continue };
            let group = by_number.entry(own).or_insert_with(|| {
                let (old, created) =
                    (Arc::clone(&running.old_orders), Arc::clone(&running.created));
                Arc::new(ClientGroup::new(*workload, own, &run_plan.profile, orders, old, created))
            });
            let handing_over = Arc::clone(&running.handing_over);
            let turns = Arc::clone(&running.turns);
            let (group, stop) = (Arc::clone(group), Arc::clone(&running.stop));
            let mut worker = worker(number, DEADLINE_MS);
            number += 1;
            running.clients.push(tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let turn = turns.read().await;
                    Box::pin(group.workload.turn(&group, &mut worker, client)).await;
                    drop(turn);
                    let hurry = group.workload == Workload::Freshness
                        && handing_over.load(Ordering::Relaxed);
                    worker.idle(if hurry { HANDOVER_IDLE } else { group.pace.idle }).await;
                }
            }));
        }
    }
}

/// Reads the names on the command line.
///
/// # Errors
///
/// Fails on an unknown name, and lists the known ones.
pub(crate) fn named_faults(run: &Run) -> Result<(Vec<Fault>, bool), String> {
    if run.faults.iter().any(|name| name == "none") {
        return Ok((Vec::new(), true));
    }
    let mut faults = Vec::new();
    for name in &run.faults {
        if name == "gray" {
            faults.extend(Fault::ALL.iter().filter(|fault| fault.is_gray()));
            continue;
        }
        let known: Vec<&str> = Fault::ALL.iter().map(|fault| fault.name()).collect();
        let fault = Fault::named(name);
        faults.push(fault.ok_or(format!("no fault `{name}`; there are {}", known.join(", ")))?);
    }
    Ok((faults, false))
}

/// Reads the names on the command line.
///
/// # Errors
///
/// Fails on an unknown name, and lists the known ones.
pub(crate) fn named_workloads(run: &Run, profile: &mut Profile) -> Result<(), String> {
    if run.workloads.is_empty() {
        return Ok(());
    }
    let known: Vec<&str> = Workload::ALL.iter().map(|workload| workload.name()).collect();
    if let Some(name) = run.workloads.iter().find(|name| !known.contains(&name.as_str())) {
        return Err(format!("no workload `{name}`; there are {}", known.join(", ")));
    }
    profile.groups.retain(|(workload, _)| run.workloads.iter().any(|n| n == workload.name()));
    Ok(())
}
