//! The nemesis injects faults, proves their effect, and heals them.
//!
//! A fault without a proof counts as skipped. Proofs are a failed connection, a process state, a
//! node's reported clock, a failed write, or the tracer's output.

mod clock;
mod corruption;
mod crowd;
mod disk;
mod full_disk;
mod gray;
mod kinds;
mod long;
mod majority;
mod members;
mod old_copy;
mod partition;
mod process;
mod shard;
mod slow;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::RwLock;

pub(crate) use kinds::{Family, Fault};

use crate::cluster::Cluster;
use crate::history::{Action, Process, Value};
use crate::names::Names;
use crate::net::Link;
use crate::prober::Prober;
use crate::recorder::Recorder;
use crate::rng::Rng;
use crate::sales::{self, SalesDemand, SalesProber};

/// A node paused for longer may conclude that its disk hangs, and exit: `log.dead_ms` minus 1 s.
const PAUSE_MAX: Duration = Duration::from_secs(9);

/// How long the clients may take to end their turns before a quiet fault.
const QUIET_TIMEOUT: Duration = Duration::from_secs(10);

/// How to undo a fault.
#[derive(Debug)]
pub(crate) enum Undo {
    /// Restore the links that this fault cut.
    Cuts,
    /// Stop the task that toggles the links, and restore them.
    Flaps(tokio::task::JoinHandle<()>),
    /// Remove the packet filter.
    Filter,
    /// Return these links to full speed.
    Slow(Vec<slow::SlowLink>),
    /// Start these nodes.
    Start(Vec<u64>),
    /// Resume these nodes.
    Continue(Vec<u64>),
    /// Stop the task that keeps pausing this node.
    Stutter(u64, tokio::task::JoinHandle<()>),
    /// Reset this node's clock, after stopping its drift task if any.
    Clock(u64, Option<tokio::task::JoinHandle<()>>),
    /// Detach the tracer from this node, and restart the node if the flag is set.
    Trace(disk::Tracer, u64, bool),
    /// Kill the tracer that blocks a node's syncs.
    Hang(disk::Tracer),
    /// Free this node's disk.
    Full(u64),
    /// Free these nodes' disks. The nodes must resume without a restart.
    Free(Vec<u64>),
    /// Restore this node's original files.
    Damage(u64, corruption::Damage),
    /// Undrain this node.
    Drained(u64),
    /// Promote this node.
    Demoted(u64),
    /// Remove this many nodes.
    Grown(usize),
    /// Delete these removed nodes.
    Decommission(Vec<u64>),
    /// Return this node's link to its full bandwidth.
    Throttle(u64),
    /// Restart these nodes in turn, which run well but with other settings.
    Restart(Vec<u64>),
    /// Restart this node with the usual settings.
    Settings(u64),
    /// Let the nodes' names resolve again.
    Names,
    /// Stop these callers.
    Crowd(crowd::Crowd),
    /// Undo the steps of one fault.
    Several(Vec<Undo>),
    /// The fault has already ended.
    Nothing,
}

/// An injected fault.
#[derive(Debug)]
pub(crate) struct Injection {
    pub(crate) nodes: Vec<u64>,
    /// The evidence of its effect.
    pub(crate) proof: String,
    pub(crate) effective: bool,
    /// Whether a damaged node refused to take part. `None` for other faults.
    pub(crate) stayed_out: Option<bool>,
    /// The only shard that the fault leaves without a majority.
    pub(crate) shard: Option<u64>,
    /// The moment from which the whole fault was certainly in place.
    pub(crate) began: Instant,
    pub(crate) undo: Undo,
}

impl Injection {
    fn new(nodes: Vec<u64>, proof: String, effective: bool, undo: Undo) -> Injection {
        let began = Instant::now();
        Injection { nodes, proof, effective, stayed_out: None, shard: None, began, undo }
    }

    fn proven(nodes: Vec<u64>, proof: String, undo: Undo) -> Injection {
        Injection::new(nodes, proof, true, undo)
    }
}

/// A fault that is not yet healed.
#[derive(Debug)]
struct ActiveFault {
    id: u64,
    fault: Fault,
    since: Instant,
    injection: Injection,
    /// A summary of what the nemesis did while the fault lasted.
    meanwhile: Option<String>,
}

/// The counts for one kind of fault.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FaultTally {
    pub(crate) effective: u64,
    pub(crate) skipped: u64,
}

/// The nemesis.
#[derive(Debug)]
pub(crate) struct Nemesis {
    pub(crate) rng: Rng,
    recorder: Arc<Recorder>,
    cuts: BTreeMap<u64, BTreeSet<Link>>,
    next: u64,
    /// Nodes that this round's faults allow to exit.
    excused: BTreeSet<u64>,
    pub(crate) scores: BTreeMap<Fault, FaultTally>,
    /// The latest reason for skipping each kind.
    pub(crate) reasons: BTreeMap<Fault, String>,
    /// The current activity, for the progress display.
    pub(crate) now: Arc<std::sync::Mutex<String>>,
    /// A failure of the suite's own tools: no verdict can be given after it.
    pub(crate) broken: Option<String>,
    /// Set when the cluster failed to recover. No further faults are injected.
    pub(crate) halted: bool,
    /// Set during handovers, when the freshness workload runs at full speed.
    pub(crate) handing_over: Arc<AtomicBool>,
    /// Each turn of a client holds this lock for reading, and a quiet fault for writing.
    pub(crate) turns: Arc<RwLock<()>>,
    /// The probes of a healthy majority. The opening race has none.
    pub(crate) sales: Option<SalesProber>,
}

impl Nemesis {
    pub(crate) fn new(rng: Rng, recorder: Arc<Recorder>) -> Nemesis {
        Nemesis {
            rng,
            recorder,
            cuts: BTreeMap::new(),
            next: 1,
            excused: BTreeSet::new(),
            scores: BTreeMap::new(),
            reasons: BTreeMap::new(),
            now: Arc::default(),
            broken: None,
            halted: false,
            handing_over: Arc::default(),
            turns: Arc::default(),
            sales: None,
        }
    }

    fn set_activity(&self, text: &str) {
        text.clone_into(&mut self.now.lock().expect("the lock is not poisoned"));
    }

    /// Picks a random member.
    fn any(&mut self, cluster: &Cluster) -> u64 {
        *self.rng.pick(&cluster.ids()).expect("a cluster has members")
    }

    /// Returns the counts for a kind of fault.
    pub(crate) fn tally(&self, fault: Fault) -> FaultTally {
        self.scores.get(&fault).copied().unwrap_or_default()
    }

    /// Records that a kind of fault is unsupported.
    pub(crate) fn skip(&mut self, fault: Fault, why: &str) {
        self.scores.entry(fault).or_default().skipped += 1;
        self.reasons.insert(fault, why.to_owned());
    }

    /// Injects the faults together, lets them last, heals them, and waits for recovery.
    pub(crate) async fn round(
        &mut self,
        cluster: &mut Cluster,
        prober: &mut Prober,
        faults: &[Fault],
        lasts: Duration,
    ) {
        let names: Vec<&str> = faults.iter().map(|fault| fault.name()).collect();
        // Record unexpected exits before a new fault can hide them.
        self.restart_exited(cluster);
        self.excused.clear();
        self.set_activity(&names.join(" + "));
        self.handing_over.store(faults.iter().any(|fault| fault.hands_over()), Ordering::Relaxed);
        if faults.contains(&Fault::PartShard) {
            Box::pin(prober.find_buckets()).await;
        }
        if faults.contains(&Fault::Crowd)
            && let Err(why) = crowd::create_item(cluster).await
        {
            return self.skip(Fault::Crowd, &why);
        }
        let lasts = faults.iter().map(|fault| lasts_min(*fault)).fold(lasts, Duration::max);
        let mut quiet = None;
        if let Some(fault) = faults.iter().find(|fault| fault.is_quiet()) {
            let pause = Arc::clone(&self.turns).write_owned();
            quiet = tokio::time::timeout(QUIET_TIMEOUT, pause).await.ok();
            if quiet.is_none() {
                return self.skip(*fault, "the clients did not end their turns");
            }
        }
        let mut active_faults = Vec::new();
        for fault in faults {
            if let Some(injection) = self.inject(cluster, *fault).await {
                active_faults.push(injection);
            }
        }
        // A fault that failed may have left any state behind.
        let is_known = active_faults.len() == faults.len();
        let demand = self.demand(cluster, prober, &active_faults).filter(|_| is_known);
        if let Some(active) = active_faults.iter_mut().find(|active| active.injection.effective) {
            Box::pin(self.sustain_and_watch(cluster, prober, active, lasts, demand)).await;
        }
        self.handing_over.store(false, Ordering::Relaxed);
        self.set_activity("healing");
        for fault in active_faults.into_iter().rev() {
            self.heal(cluster, fault).await;
        }
        drop(quiet);
        self.set_activity("waiting for the cluster");
        self.recover(cluster, prober).await;
        if let Some(sales) = &mut self.sales {
            sales.finish().await;
        }
        self.set_activity("calm");
    }

    /// Returns the demand on the healthy majority, if the faults certainly leave one.
    fn demand(
        &self,
        cluster: &Cluster,
        prober: &mut Prober,
        faults: &[ActiveFault],
    ) -> Option<SalesDemand> {
        let (voters, broken) = (cluster.ids(), self.all_cuts());
        let mut health = majority::Health { voters, broken, ..majority::Health::default() };
        faults.iter().for_each(|active| health.add(active));
        let nodes = health.majority();
        if nodes.is_empty() || !faults.iter().all(|active| active.injection.effective) {
            return None;
        }
        let since = faults.iter().map(|active| active.injection.began).max()?;
        let fault = faults[0].fault;
        let steady_for = if fault.is_gray() {
            Some(gray::steady_for(fault))
        } else {
            // An older build may pause until the healing, so a mixed cluster's faults end on time.
            (cluster.plan.binaries.len() == 1).then_some(Duration::ZERO)
        };
        let is_sparse = fault.is_quiet() || fault.is_long();
        let interval = if is_sparse { sales::QUIET_INTERVAL } else { sales::BUSY_INTERVAL };
        Some(SalesDemand { nodes, probes: prober.probes(), since, interval, steady_for })
    }

    /// Lets a fault last, and then go on until the demand is decided.
    async fn sustain_and_watch(
        &mut self,
        cluster: &mut Cluster,
        prober: &mut Prober,
        active: &mut ActiveFault,
        lasts: Duration,
        demand: Option<SalesDemand>,
    ) {
        let (mut sales, is_due) = (self.sales.take(), AtomicBool::new(false));
        let sustain = async {
            active.meanwhile = Box::pin(self.sustain(cluster, prober, active, lasts)).await;
            is_due.store(true, Ordering::Relaxed);
        };
        let watch = async {
            let Some((sales, demand)) = sales.as_mut().zip(demand.as_ref()) else { return 0 };
            sales.watch(demand, &is_due).await
        };
        let ((), placements) = tokio::join!(sustain, watch);
        prober.count_uses(placements);
        self.sales = sales;
    }

    /// Lets a fault last. Returns a summary if the nemesis does more than wait.
    async fn sustain(
        &mut self,
        cluster: &mut Cluster,
        prober: &mut Prober,
        active: &mut ActiveFault,
        lasts: Duration,
    ) -> Option<String> {
        let (fault, nodes) = (active.fault, &active.injection.nodes);
        if fault == Fault::SlowHandOver
            && let Undo::Slow(links) = &mut active.injection.undo
        {
            let handovers = self.race_handovers(cluster, prober, nodes[0], links).await;
            return Some(format!("meanwhile {handovers} handovers"));
        }
        self.handing_over.store(false, Ordering::Relaxed);
        if fault == Fault::SlowCatchUp {
            return Some(self.await_catch_up(cluster, nodes[0]).await);
        }
        if fault == Fault::DiskFullLong {
            tokio::time::sleep(lasts.max(full_disk::FULL_FOR)).await;
        } else if fault.is_long() {
            return Some(self.stress(cluster, nodes, lasts).await);
        } else {
            tokio::time::sleep(lasts).await;
        }
        if let Some(paused) = active.injection.shard {
            Box::pin(prober.probe_beside(paused, nodes[0])).await;
        }
        None
    }

    async fn inject(&mut self, cluster: &mut Cluster, fault: Fault) -> Option<ActiveFault> {
        let id = self.next;
        self.next += 1;
        let since = Instant::now();
        let injected = self.make(cluster, fault, id).await;
        if fault.may_end_nodes() {
            let hit = injected
                .as_ref()
                .map_or_else(|_| cluster.ids(), |injection| injection.nodes.clone());
            self.excused.extend(hit);
        }
        let value =
            Value { fault: Some(fault.name().to_owned()), fault_id: Some(id), ..Value::default() };
        let score = self.scores.entry(fault).or_default();
        match injected {
            Ok(injection) => {
                if injection.effective {
                    score.effective += 1;
                } else {
                    score.skipped += 1;
                    self.reasons.insert(fault, injection.proof.clone());
                }
                let value = Value {
                    nodes: Some(injection.nodes.clone()),
                    proof: Some(injection.proof.clone()),
                    effective: Some(injection.effective),
                    stayed_out: injection.stayed_out,
                    shard: injection.shard,
                    ..value
                };
                self.recorder.record_info(Process::nemesis(), Action::FaultStart, value);
                Some(ActiveFault { id, fault, since, injection, meanwhile: None })
            }
            Err(why) => {
                score.skipped += 1;
                self.reasons.insert(fault, why.clone());
                let value = Value { note: Some(why), effective: Some(false), ..value };
                self.recorder.record_info(Process::nemesis(), Action::FaultStart, value);
                self.cuts.remove(&id);
                None
            }
        }
    }

    async fn make(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
        id: u64,
    ) -> Result<Injection, String> {
        if fault.is_gray() {
            return Box::pin(self.gray(cluster, fault, id)).await;
        }
        match fault.family() {
            Family::Network if fault.is_slow_network() => self.slow_network(cluster, fault).await,
            Family::Network if fault == Fault::PartShard => self.part_shard(cluster).await,
            Family::Network => self.partition(cluster, fault, id).await,
            Family::Process => self.process(cluster, fault).await,
            Family::Clock => self.clock(cluster, fault).await,
            Family::Disk => self.disk(cluster, fault).await,
            Family::Corruption if fault.puts_back_a_copy() => {
                Box::pin(self.put_back(cluster, fault)).await
            }
            Family::Corruption => self.damage(cluster, fault).await,
            Family::Members => self.members(cluster, fault).await,
            Family::Load => self.crowd(cluster, id).await,
        }
    }

    async fn heal(&mut self, cluster: &mut Cluster, active_faults: ActiveFault) {
        let ActiveFault { id, fault, since, injection, meanwhile } = active_faults;
        if matches!(injection.undo, Undo::Continue(_)) && since.elapsed() > PAUSE_MAX {
            self.excused.extend(&injection.nodes);
        }
        let healed = self.undo(cluster, id, injection.undo).await;
        let value = Value {
            fault: Some(fault.name().to_owned()),
            fault_id: Some(id),
            nodes: Some(injection.nodes),
            ..Value::default()
        };
        let value = match healed {
            Ok(text) => {
                Value { proof: (!text.is_empty()).then_some(text), note: meanwhile, ..value }
            }
            // The history already records the unfinished operation as a violation.
            Err(why) if self.halted => Value { note: Some(why), ..value },
            Err(why) => {
                self.broken.get_or_insert(format!("{} could not be undone: {why}", fault.name()));
                Value { note: Some(why), ..value }
            }
        };
        self.recorder.record_info(Process::nemesis(), Action::FaultStop, value);
    }

    async fn undo(&mut self, cluster: &mut Cluster, id: u64, undo: Undo) -> Result<String, String> {
        match undo {
            Undo::Cuts => self.repair(cluster, id).await,
            Undo::Flaps(task) => {
                task.abort();
                let _ = task.await;
                self.repair(cluster, id).await
            }
            Undo::Filter => match &cluster.net {
                Some(net) => net.filter(None).await.map(|()| String::new()),
                None => Ok(String::new()),
            },
            Undo::Slow(links) => slow::restore(links).await,
            Undo::Start(nodes) => process::start(cluster, &nodes),
            Undo::Continue(nodes) => process::resume(cluster, &nodes),
            Undo::Stutter(node, task) => {
                task.abort();
                let _ = task.await;
                process::resume(cluster, &[node])
            }
            Undo::Clock(node, task) => {
                if let Some(task) = task {
                    task.abort();
                    let _ = task.await;
                }
                cluster.node(node).set_clock(0).map(|()| String::new())
            }
            Undo::Trace(tracer, node, restart) => {
                disk::untrace(cluster, tracer, node, restart).await
            }
            Undo::Hang(tracer) => disk::end_hang(tracer).await,
            Undo::Full(node) => disk::make_room(cluster, node).await,
            Undo::Free(nodes) => {
                full_disk::free(cluster, &nodes);
                Ok(String::new())
            }
            Undo::Damage(node, damage) => corruption::repair(cluster, node, damage).await,
            Undo::Drained(node) => self.undrain(cluster, node).await,
            Undo::Demoted(node) => self.promote(cluster, node).await,
            Undo::Grown(count) => self.shrink(cluster, count).await,
            Undo::Decommission(nodes) => members::decommission(cluster, &nodes).await,
            Undo::Throttle(node) => gray::unthrottle(node).await,
            Undo::Restart(nodes) => {
                process::rolling_restart(cluster, nodes).await.map(|_| String::new())
            }
            Undo::Settings(node) => gray::restore_settings(cluster, node).await,
            Undo::Names => {
                cluster.names.iter().try_for_each(Names::restore).map(|()| String::new())
            }
            Undo::Crowd(crowd) => Ok(crowd.stop().await),
            Undo::Several(steps) => {
                let mut reports = Vec::new();
                for step in steps {
                    reports.push(Box::pin(self.undo(cluster, id, step)).await?);
                }
                reports.retain(|report| !report.is_empty());
                Ok(reports.join("; "))
            }
            Undo::Nothing => Ok(String::new()),
        }
    }

    /// Restarts exited nodes. An exit is recorded as a violation unless a fault requires it (see
    /// `docs/operating/machines.md`).
    pub(crate) fn restart_exited(&mut self, cluster: &mut Cluster) {
        for id in cluster.ids() {
            self.restart_if_exited(cluster, id);
        }
    }

    fn restart_if_exited(&mut self, cluster: &mut Cluster, id: u64) {
        let node = cluster.node_mut(id);
        if node.is_running() {
            return;
        }
        if let Some(how) = node.unexpected_exit() {
            let text = node.log_tail(6);
            let note = Some(format!("node {id} has ended ({how}); its log ends with: {text}"));
            let value = Value { nodes: Some(vec![id]), note, ..Value::default() };
            let action = if self.excused.contains(&id) { Action::Note } else { Action::Ended };
            self.recorder.record_info(Process::nemesis(), action, value);
        }
        if let Err(why) = cluster.start(id) {
            self.broken.get_or_insert(why);
        }
    }

    /// Restarts exited nodes, then waits until every shard commits and every node is ready.
    pub(crate) async fn recover(&mut self, cluster: &mut Cluster, prober: &mut Prober) {
        self.restart_exited(cluster);
        self.halted |= !prober.wait_for_commits().await;
        for id in cluster.ids() {
            let mut ready = cluster.wait_until_ready(id).await;
            if !cluster.node_mut(id).is_running() {
                // The exit and the recovery are checked separately.
                self.restart_if_exited(cluster, id);
                ready = cluster.wait_until_ready(id).await;
            }
            let mut value = Value { nodes: Some(vec![id]), ..Value::default() };
            match ready {
                Ok(took) => {
                    value.recovery_ms = Some(u64::try_from(took.as_millis()).unwrap_or(u64::MAX));
                }
                Err(why) => {
                    let text = cluster.node(id).log_tail(4);
                    value.note = Some(format!("{why}; its log ends with: {text}"));
                }
            }
            self.recorder.record_info(Process::nemesis(), Action::Recovered, value);
        }
    }
}

/// Returns the time that a fault needs to show its effect.
fn lasts_min(fault: Fault) -> Duration {
    if fault == Fault::Crowd {
        crowd::LASTS_MIN
    } else if fault.keeps_leaders() {
        gray::LEADERS_STAY_FOR
    } else {
        Duration::ZERO
    }
}
