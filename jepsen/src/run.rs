//! A run, from the inside of the walls: the cluster, the clients, the faults, the final reads, the
//! verdict.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::check;
use crate::client::Patience;
use crate::cluster::{Cluster, Ground, Plan};
use crate::dice::Dice;
use crate::disk::Medium;
use crate::history::{Act, Kind, Value};
use crate::last;
use crate::nemesis::{Fault, Nemesis};
use crate::observer::Observer;
use crate::options::Run;
use crate::prober::Prober;
use crate::profile::Profile;
use crate::progress;
use crate::race::{self, RUNNERS};
use crate::recorder::Recorder;
use crate::room::Room;
use crate::schedule::Schedule;
use crate::starvation::Monitor;
use crate::timeline;
use crate::verdict::{self, FaultCount, Judgement};
use crate::worker::{Shop, Unsettled, Worker};
use crate::workload::Workload;

/// What a client tells the nodes that it waits for, in ms.
const PATIENCE_MS: u64 = 900;
/// The mean pause of the freshness workload's clients during handovers.
const HANDOVER_IDLE: Duration = Duration::from_millis(1);
/// How long buyers race before the leader is killed, and how long it is dead.
const RACE_UNTIL_KILL: Duration = Duration::from_millis(150);
/// How long clients may take to end their turns.
const TURNS_END_WITHIN: Duration = Duration::from_secs(20);
/// How often it is asked what this version offers, and the pause between two times.
const TRIALS: u32 = 40;
const TRY_AGAIN: Duration = Duration::from_millis(250);

/// What a run is to do.
#[derive(Debug, Clone)]
pub(crate) struct Order {
    pub(crate) profile: Profile,
    pub(crate) seed: u64,
    pub(crate) ground: Ground,
    pub(crate) binaries: Vec<PathBuf>,
    pub(crate) scratch: PathBuf,
    pub(crate) out: PathBuf,
    /// Only these; all when empty.
    pub(crate) faults: Vec<Fault>,
    pub(crate) no_faults: bool,
    pub(crate) quiet: bool,
}

/// Everybody at work.
struct Staff {
    shop: Shop,
    clients: Vec<JoinHandle<()>>,
    stop: Arc<AtomicBool>,
    handing_over: Arc<AtomicBool>,
    made: Arc<Mutex<Vec<Value>>>,
}

/// Runs and judges.
///
/// # Errors
///
/// When the run cannot even begin.
pub(crate) async fn run(order: &Order) -> Result<Judgement, String> {
    let history_file = order.out.join("history.jsonl");
    let recorder = Recorder::create(&history_file).map_err(|e| e.to_string())?;
    let recorder = Arc::new(recorder);
    let now = Arc::new(Mutex::new("starting the cluster".to_owned()));
    let whole = order.profile.faults_for + Duration::from_secs(20);
    let display = progress::show(Arc::clone(&recorder), Arc::clone(&now), whole, order.quiet);
    let display = tokio::spawn(display);
    let plan = Plan {
        binaries: order.binaries.clone(),
        nodes: order.profile.nodes,
        shards: order.profile.shards,
        ground: order.ground,
        scratch: order.scratch.clone(),
        disk_bytes: order.profile.disk_bytes,
        out: order.out.clone(),
        seed: order.seed,
    };
    let mut cluster = Cluster::found(plan).await?;
    let mut nemesis = Nemesis::new(Dice::new(order.seed, "nemesis"), Arc::clone(&recorder));
    nemesis.now = Arc::clone(&now);
    let mut skipped = Vec::new();
    let mut schedule = Schedule::plan(order, &cluster, &mut nemesis, &mut skipped);
    let monitor = Monitor::start(&order.scratch, Arc::clone(&recorder));
    let worked =
        work(order, &mut cluster, &mut nemesis, &mut schedule, &recorder, &mut skipped).await;
    cluster.end().await;
    display.abort();
    let monitored = monitor.stop();
    let history = recorder.finish()?;
    let report = check::judge(&history);
    let figures = verdict::count(&history, &report);
    let mut floors = verdict::floors(&figures, &report, &order.profile.floors);
    floors.extend(schedule.floors(&nemesis));
    let harness = worked.and(monitored).err().or(nemesis.broken.clone());
    let judgement = Judgement {
        verdict: verdict::decide(&report, &floors, harness.as_deref()),
        harness,
        profile: order.profile.name.to_owned(),
        seed: order.seed,
        nodes: order.profile.nodes,
        ground: ground_words(order.ground, &cluster),
        binaries: order.binaries.iter().map(|path| path.display().to_string()).collect(),
        skipped,
        figures,
        floors,
        faults: fault_counts(&nemesis),
        report,
    };
    let text = serde_json::to_string_pretty(&judgement).map_err(|e| e.to_string())?;
    write(&order.out.join("verdict.json"), &text)?;
    let page = timeline::draw(&history, &judgement.report, Some(&judgement));
    write(&order.out.join("timeline.html"), &page)?;
    Ok(judgement)
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    std::fs::write(path, text).map_err(|e| format!("{}: {e}", path.display()))
}

fn ground_words(ground: Ground, cluster: &Cluster) -> String {
    match (ground, &cluster.net) {
        (Ground::Namespaces, Some(_)) => {
            let disks = match cluster.medium() {
                Some(Medium::Image) => "ext4 disk images",
                Some(Medium::Memory) => "tmpfs disks",
                Some(Medium::Plain) | None => "plain directories",
            };
            format!("in network namespaces, on {disks}")
        }
        (Ground::Namespaces, None) | (Ground::Loopback, _) => {
            "ROOTLESS on the loopback: NO partitions, NO disk faults".to_owned()
        }
    }
}

fn fault_counts(nemesis: &Nemesis) -> BTreeMap<String, FaultCount> {
    let count = |(fault, score): (&Fault, &crate::nemesis::Score)| {
        let count = FaultCount {
            effective: score.effective,
            skipped: score.skipped,
            why_skipped: nemesis.reasons.get(fault).cloned(),
        };
        (fault.name().to_owned(), count)
    };
    nemesis.scores.iter().map(count).collect()
}

/// Everything between the founding of the cluster and its end.
async fn work(
    order: &Order,
    cluster: &mut Cluster,
    nemesis: &mut Nemesis,
    schedule: &mut Schedule,
    recorder: &Arc<Recorder>,
    skipped: &mut Vec<String>,
) -> Result<(), String> {
    // The prober, whoever reads at the end, and those who race come after the rooms' clients.
    let clients = order.profile.clients() + 2 + RUNNERS;
    let shop = Shop {
        roll: cluster.roll.clone(),
        recorder: Arc::clone(recorder),
        unsettled: Arc::new(Unsettled::default()),
        processes: Worker::processes(clients),
    };
    let worker = |number: u64, ms: u64| {
        let dice = Dice::new(order.seed, &format!("client {number}"));
        Worker::new(&shop, number, dice, Patience::of_ms(ms))
    };
    let mut prober =
        Prober::new(worker(clients - 2, 400), Arc::clone(recorder), cluster.plan.shards).await?;
    let mut reader = worker(clients - 1, 2_000);
    let mut items = Vec::new();
    if order.profile.racers > 0 && !order.no_faults {
        let runners = order.profile.clients()..order.profile.clients() + RUNNERS;
        let runners = runners.map(|number| worker(number, PATIENCE_MS)).collect();
        items.extend(race(order, cluster, nemesis, &mut prober, &mut reader, runners).await);
    }
    let rooms = offered(order, &mut reader, skipped).await?;
    let watching = tokio::spawn(Observer::new(&cluster.roll, Arc::clone(recorder)).watch());
    let mut staff = Staff {
        shop: shop.clone(),
        clients: Vec::new(),
        stop: Arc::default(),
        handing_over: Arc::clone(&nemesis.handing_over),
        made: Arc::default(),
    };
    hire(order, &rooms, &mut staff, worker);
    schedule.run(&order.profile, cluster, nemesis, &mut prober).await;
    staff.stop.store(true, Ordering::Relaxed);
    let mut late = 0;
    for client in staff.clients {
        late += u64::from(tokio::time::timeout(TURNS_END_WITHIN, client).await.is_err());
    }
    nemesis.recover(cluster, &mut prober).await;
    watching.abort();
    let mut observer = Observer::new(&cluster.roll, Arc::clone(recorder));
    items.extend(staff.made.lock().expect("nobody panics with it").iter().cloned());
    items.extend(prober.made());
    let level = last::phase(&mut reader, &staff.shop, &mut observer, &items, &nemesis.now).await;
    nemesis.look_after(cluster);
    match (late, level) {
        (0, None) => Ok(()),
        (0, Some(why)) => Err(why),
        (late, _) => Err(format!("{late} clients did not end their turns")),
    }
}

/// The great race, in which the leader is killed. Returns its item.
async fn race(
    order: &Order,
    cluster: &mut Cluster,
    nemesis: &mut Nemesis,
    prober: &mut Prober,
    reader: &mut Worker,
    runners: Vec<Worker>,
) -> Option<Value> {
    let item = race::prepare(reader).await?;
    let running = tokio::spawn(race::run(runners, item.clone(), order.profile.racers));
    tokio::time::sleep(RACE_UNTIL_KILL).await;
    nemesis.round(cluster, prober, &[Fault::KillLeader], RACE_UNTIL_KILL).await;
    let _ = running.await;
    Some(item)
}

/// The rooms whose workloads this version offers. A cluster that cannot tell is no older version.
async fn offered(
    order: &Order,
    worker: &mut Worker,
    skipped: &mut Vec<String>,
) -> Result<Vec<(Workload, u64)>, String> {
    let mut rooms = Vec::new();
    let contract = contract(worker).await?;
    for (workload, clients) in &order.profile.rooms {
        if let Some(path) = workload.needs()
            && !contract.contains(&format!("\"{path}\""))
        {
            let name = workload.name();
            skipped.push(format!("workload {name}: this version of Holdfast has no such call"));
            continue;
        }
        if workload.is_spread() {
            let asked = workload.definition(format!("offered-{}", workload.name()), 0);
            if let Some(why) = refusal(worker, &asked).await? {
                skipped.push(format!("workload {}: Holdfast answers {why}", workload.name()));
                continue;
            }
        }
        rooms.push((*workload, *clients));
    }
    Ok(rooms)
}

async fn contract(worker: &mut Worker) -> Result<String, String> {
    for _ in 0..TRIALS {
        if let Some(contract) = worker.contract().await {
            return Ok(contract);
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
    Err("no node gives its OpenAPI document; see the nodes' logs".to_owned())
}

/// Why this version has no such items; `None` when it has. Whatever else an answer says may be
/// otherwise a moment later.
///
/// # Errors
///
/// With the last answer, when the item can neither be made nor is refused for good.
pub(crate) async fn refusal(worker: &mut Worker, asked: &Value) -> Result<Option<String>, String> {
    let mut said = String::new();
    for _ in 0..TRIALS {
        let made = worker.call(Act::Create, asked.clone()).await;
        if made.kind == Kind::Ok {
            return Ok(None);
        }
        said = made.error.unwrap_or_default();
        if matches!(made.value.status, Some(404 | 501)) {
            return Ok(Some(said));
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
    let name = asked.item.as_deref().unwrap_or_default();
    Err(format!("the item {name} cannot be made: {said}; see the nodes' logs"))
}

fn hire(
    order: &Order,
    rooms: &[(Workload, u64)],
    staff: &mut Staff,
    worker: impl Fn(u64, u64) -> Worker,
) {
    let mut number = 0;
    for (workload, clients) in rooms {
        let room = Room::new(*workload, 1, order.profile.pace, Arc::clone(&staff.made));
        let room = Arc::new(room);
        for client in 0..*clients {
            let handing_over = Arc::clone(&staff.handing_over);
            let (room, stop) = (Arc::clone(&room), Arc::clone(&staff.stop));
            let mut worker = worker(number, PATIENCE_MS);
            number += 1;
            staff.clients.push(tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    room.workload.turn(&room, &mut worker, client).await;
                    let hurry = room.workload == Workload::Freshness
                        && handing_over.load(Ordering::Relaxed);
                    worker.idle(if hurry { HANDOVER_IDLE } else { room.pace.idle }).await;
                }
            }));
        }
    }
}

/// Reads the names on the command line.
///
/// # Errors
///
/// With the names that there are.
pub(crate) fn named_faults(run: &Run) -> Result<(Vec<Fault>, bool), String> {
    if run.faults.iter().any(|name| name == "none") {
        return Ok((Vec::new(), true));
    }
    let mut faults = Vec::new();
    for name in &run.faults {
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
/// With the names that there are.
pub(crate) fn named_workloads(run: &Run, profile: &mut Profile) -> Result<(), String> {
    if run.workloads.is_empty() {
        return Ok(());
    }
    let known: Vec<&str> = Workload::ALL.iter().map(|workload| workload.name()).collect();
    if let Some(name) = run.workloads.iter().find(|name| !known.contains(&name.as_str())) {
        return Err(format!("no workload `{name}`; there are {}", known.join(", ")));
    }
    profile.rooms.retain(|(workload, _)| run.workloads.iter().any(|n| n == workload.name()));
    Ok(())
}
