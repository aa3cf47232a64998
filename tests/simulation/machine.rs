//! Starts, stops, kills, damages and wipes the node on a machine.
//!
//! A machine's disk, page databases and wall clock outlive its node. Each life of the node has its
//! own disk mount, network endpoint and tasks, which end with it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU16, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_ledger::{Ledger, NodeId, Roster, ShardId, Turn};
use holdfast_server::clock::WallClock;
use holdfast_server::config::{NodeConfig, RaftSection};
use holdfast_server::http::{self, HttpState};
use holdfast_server::node::{NodeController, NodeError, NodeHandle, Parts};
use holdfast_server::peer::{Network, PeerLimits, Spawner};
use holdfast_server::runtime;
use holdfast_server::runtime::life::{self, Life};
use holdfast_server::service::{NodeApi as _, NodeStatus};
use holdfast_server::shard::Role;
use holdfast_server::storage::pages::sim_store::{SimDamage, SimKept, SimPages};
use holdfast_server::storage::{LogError, PageWorker, SimDisk};
use parking_lot::Mutex;
use rand::Rng as _;
use tokio::sync::oneshot;

use super::call::{Ask, CallResult};
use super::plan::{NODES, Plan, stream};
use super::world::World;

/// One machine.
pub(crate) struct Machine {
    /// The machine's number, from 1.
    pub(crate) id: u64,
    /// The id of the current or last node. It equals the machine's number until a replacement.
    node_id: AtomicU64,
    peer_port: AtomicU16,
    pub(crate) disk: SimDisk,
    pub(crate) pages: Vec<SimPages>,
    pub(crate) offset_ms: Arc<AtomicI64>,
    pub(super) node: Mutex<NodeNow>,
    /// The log was damaged or lost, so the node is no longer a member (law 10).
    pub(super) lost: AtomicBool,
    /// The token with which the empty machine joins under a new id.
    token: Mutex<Option<String>>,
    /// Replaces the plan's timers from the next start on.
    pub(super) timers: Mutex<Option<RaftSection>>,
}

/// A copy of a machine's disk and page databases at one moment.
pub(super) struct MachineSnapshot {
    disk: SimDisk,
    pages: Vec<[SimKept; 2]>,
}

impl Machine {
    /// Returns the machine with index `at` (from 0), with an empty disk.
    pub(super) fn new(at: usize, plan: &Plan, seed: u64) -> Machine {
        let disk = SimDisk::new();
        disk.set_sync_delay(plan.sync);
        let (is_spare, at) = (at >= plan.nodes, at as u64);
        let shards = 0..u64::from(plan.shards);
        Machine {
            id: at + 1,
            node_id: AtomicU64::new(at + 1),
            peer_port: AtomicU16::new(7_201 + u16::try_from(at).expect("a few nodes")),
            disk,
            pages: shards.map(|shard| SimPages::new(seed ^ at ^ shard << 8)).collect(),
            offset_ms: Arc::default(),
            node: Mutex::default(),
            lost: AtomicBool::new(is_spare),
            token: Mutex::default(),
            timers: Mutex::default(),
        }
    }

    /// Takes a snapshot. That of a running node has only some of its unsynced writes.
    pub(super) fn snapshot(&self, seed: u64) -> MachineSnapshot {
        let disk = self.disk.fork();
        disk.power_cut(seed);
        let keep = |pages: &SimPages| [Turn::A, Turn::B].map(|turn| pages.keep(turn));
        MachineSnapshot { disk, pages: self.pages.iter().map(keep).collect() }
    }

    /// Puts a snapshot back while the node is down.
    pub(super) fn put_back(&self, snapshot: &MachineSnapshot) {
        self.disk.put_back(&snapshot.disk);
        for (pages, [a, b]) in self.pages.iter().zip(&snapshot.pages) {
            pages.put_back(Turn::A, a);
            pages.put_back(Turn::B, b);
        }
    }

    /// Returns the id of the current or last node.
    pub(crate) fn node_id(&self) -> NodeId {
        NodeId(self.node_id.load(Ordering::Relaxed))
    }
}

/// The node that runs on a machine now.
#[derive(Default)]
pub(super) struct NodeNow {
    /// The number of starts.
    number: u64,
    pub(super) life: Option<Life>,
    pub(super) open: Option<(Arc<NodeController>, axum::Router)>,
    /// The node is not restarted automatically.
    kept_down: bool,
    /// A bit on the disk was flipped, so the node may refuse to start.
    flipped: bool,
    /// Consecutive failed starts.
    failures: u32,
}

/// A node with a flipped bit counts as lost after this many failed starts.
const FAILURES_MAX: u32 = 12;

impl World {
    /// Returns the life of the node that runs on a machine now.
    pub(crate) fn life(&self, at: usize) -> Option<Life> {
        self.machines[at].node.lock().life.clone()
    }

    fn config(&self, machine: &Machine) -> NodeConfig {
        let mut config = NodeConfig::for_test(format!("/n{}", machine.id));
        let id = u16::try_from(machine.id).expect("a few nodes");
        config.http.listen.set_port(7_100 + id);
        config.peer.listen.set_port(machine.peer_port.load(Ordering::Relaxed));
        config.log.segment_bytes = self.plan.segment_bytes;
        if self.plan.segment_bytes < 1 << 20 {
            // A segment must hold four of the largest appends.
            (config.batch.entry_bytes_max, config.peer.append_bytes_max) = (4 << 10, 16 << 10);
        }
        config.log.queue_max = self.plan.log_queue_max;
        config.log.memory_tail_bytes = 1 << 20;
        config.raft.pause_after_ms = self.plan.pause_after_ms;
        config.checkpoint.commands = self.plan.checkpoint_commands;
        config.checkpoint.interval_ms = self.plan.checkpoint_interval_ms;
        (self.plan.tune)(&mut config);
        if let Some(timers) = machine.timers.lock().clone() {
            config.raft = timers;
        }
        config
    }

    fn parts(&self, machine: &Machine, number: u64) -> Parts {
        let (pages, wire) = (machine.pages.clone(), self.wire.clone());
        let random = Mutex::new(stream(self.plan.seed, 1_000 * machine.id + number));
        Parts {
            disk: machine.disk.mount(),
            pages: Arc::new(move |shard, _| Ok(Arc::new(pages[usize::from(shard.0)].clone()))),
            desk: PageWorker::seeded(self.plan.seed ^ machine.id << 16 ^ number),
            network: Arc::new(move |local| Network::sim(&wire, local, PeerLimits::default())),
            clock: WallClock::with_offset(Arc::clone(&machine.offset_ms)),
            place: Arc::new(|_| Ok(here())),
            random: Arc::new(move || {
                let mut bytes = [0; 16];
                random.lock().fill_bytes(&mut bytes);
                bytes
            }),
        }
    }

    /// Starts a machine's node, and retries until it opens or is kept down.
    pub(crate) fn start(self: &Arc<World>, at: usize) {
        let world = Arc::clone(self);
        drop(life::spawn_in_the_world(async move {
            while !world.try_start(at).await {
                runtime::sleep(Duration::from_millis(300)).await;
            }
        }));
    }

    async fn try_start(self: &Arc<World>, at: usize) -> bool {
        let machine = &self.machines[at];
        let (life, number) = {
            let mut node = machine.node.lock();
            if node.life.is_some() || node.kept_down {
                return true;
            }
            node.number += 1;
            let life = Life::of(machine.id);
            node.life = Some(life.clone());
            (life, node.number)
        };
        let (config, parts) = (self.config(machine), self.parts(machine, number));
        let (done, opened) = oneshot::channel();
        drop(life.spawn(async move {
            done.send(NodeController::open(config, parts, here()).await).ok();
        }));
        // The node was killed while it opened, and another start will follow.
        let Ok(opened) = opened.await else { return true };
        match opened {
            Ok(controller) => {
                self.trace.say_of(machine.id, format!("is open (life {number})"));
                let http_state = HttpState::of_node(
                    Arc::new(NodeHandle(Arc::clone(&controller))),
                    http::Limits::default(),
                );
                if self.plan.sends_webhooks {
                    self.send_webhooks(at, &life, &controller, &http_state);
                }
                let mut node = machine.node.lock();
                (node.open, node.failures) = (Some((controller, http::router(&http_state))), 0);
                drop(node);
                if machine.token.lock().is_some() {
                    let asking = Arc::clone(self).ask_in(at, number);
                    drop(life::spawn_in_the_world(asking));
                }
                true
            }
            Err(error) => {
                self.trace.say_of(machine.id, format!("does not open: {error}"));
                let (is_flipped, failures) = {
                    let mut node = machine.node.lock();
                    node.failures += 1;
                    (node.flipped, node.failures)
                };
                // After a transient disk error the node opens at a later attempt.
                let is_loss = is_loss(&error) || (is_flipped && failures > FAILURES_MAX);
                if is_loss && !is_flipped && !self.is_lost(at) {
                    self.broken(format!("n{} lost its log to a crash: {error}", machine.id));
                }
                self.end_life(at, false);
                machine.disk.process_kill();
                if is_loss {
                    // The refusal is correct, and only an operator can resolve it.
                    self.tally.refused_starts.fetch_add(1, Ordering::Relaxed);
                    machine.lost.store(true, Ordering::Relaxed);
                    machine.node.lock().kept_down = true;
                }
                is_loss
            }
        }
    }

    /// Ends a node's life. Returns whether the node was running.
    fn end_life(&self, at: usize, dark: bool) -> bool {
        let machine = &self.machines[at];
        let (life, open) = {
            let mut node = machine.node.lock();
            (node.life.take(), node.open.take())
        };
        if dark {
            self.wire.power_off(machine.node_id());
        } else {
            self.wire.crash(machine.node_id());
        }
        let Some(life) = life else { return false };
        life.end();
        life.within(|| drop(open));
        true
    }

    /// Cuts a machine's power. Returns whether its node was running.
    pub(crate) fn power_cut(&self, at: usize) -> bool {
        let lived = self.end_life(at, true);
        let seed = self.draw(0..u64::MAX);
        self.machines[at].disk.power_cut(seed);
        lived
    }

    /// Kills a node's process. Returns whether it was running.
    pub(crate) fn kill(&self, at: usize) -> bool {
        let lived = self.end_life(at, false);
        self.machines[at].disk.process_kill();
        lived
    }

    /// Stops a node as SIGTERM does, handing over its leaderships. Returns whether it was running.
    pub(crate) async fn stop_in_order(&self, at: usize) -> bool {
        /// The wait before the process is killed.
        const PATIENCE: Duration = Duration::from_secs(5);
        let running = {
            let node = self.machines[at].node.lock();
            let controller = node.open.as_ref().map(|(controller, _)| Arc::clone(controller));
            node.life.clone().zip(controller)
        };
        if let Some((life, controller)) = running {
            let stopping = life.spawn(async move {
                controller.drain().await;
                controller.stop().await;
            });
            let stopped = runtime::timeout(PATIENCE, stopping).await.is_ok();
            let message = if stopped { "stopped in order" } else { "is killed: it did not stop" };
            self.trace.say_of(self.machines[at].id, message);
        }
        self.kill(at)
    }

    /// Restarts a node at another peer address, and returns that address.
    pub(crate) fn relocate(self: &Arc<World>, at: usize) -> String {
        self.kill(at);
        self.machines[at].peer_port.fetch_add(100, Ordering::Relaxed);
        self.start(at);
        self.config(&self.machines[at]).peer.listen.to_string()
    }

    /// Ends a node that is no longer a member, for good.
    pub(crate) fn retire(&self, at: usize) {
        self.kill(at);
        self.machines[at].lost.store(true, Ordering::Relaxed);
        self.machines[at].node.lock().kept_down = true;
    }

    /// Flips a bit in a stopped member's log or other files. Returns whether a bit was flipped.
    pub(crate) fn flip_a_bit(&self, at: usize) -> bool {
        let machine = &self.machines[at];
        if machine.lost.load(Ordering::Relaxed) {
            return false;
        }
        let files = machine.disk.files();
        // A joining machine has no member's data yet. It reports a damaged join record and waits
        // for an operator to wipe it.
        if !files.iter().any(|path| path.ends_with("identity")) {
            return false;
        }
        let files: Vec<_> = files
            .into_iter()
            .map(|path| (machine.disk.contents(&path).unwrap_or_default().len(), path))
            .filter(|(length, _)| *length > 0)
            .collect();
        if files.is_empty() {
            return false;
        }
        let (length, path) = &files[self.pick(files.len())];
        // Segments are mostly unwritten zeros, so most flips aim at the written part.
        let used = machine.disk.contents(path).unwrap_or_default();
        let used = used.iter().rposition(|byte| *byte != 0).map_or(*length, |last| last + 1);
        let offset = self.pick(if self.draw(0..8) == 0 { *length } else { used });
        let bit = u32::try_from(self.draw(0..8)).unwrap_or(0);
        machine.node.lock().flipped = true;
        machine.disk.flip(path, offset as u64, 1_u8 << bit);
        self.trace.say_of(machine.id, format!("bit {bit} of {}:{offset} flips", path.display()));
        true
    }

    pub(super) fn pick(&self, of: usize) -> usize {
        usize::try_from(self.draw(0..of as u64)).expect("less than a usize")
    }

    /// Empties a machine whose node is down.
    pub(crate) fn wipe(&self, at: usize) {
        let machine = &self.machines[at];
        machine.lost.store(true, Ordering::Relaxed);
        *machine.token.lock() = None;
        {
            let mut node = machine.node.lock();
            (node.kept_down, node.flipped, node.failures) = (false, false, 0);
        }
        machine.disk.wipe();
        for pages in &machine.pages {
            pages.damage(Turn::A, SimDamage::Deleted);
            pages.damage(Turn::B, SimDamage::Deleted);
        }
        self.trace.say_of(machine.id, "lost everything");
    }

    /// Adopts a wiped node under its old id, which needs only the cluster's id. The other members
    /// must reject it.
    pub(crate) async fn adopt_again(self: &Arc<World>, at: usize) {
        // A machine with a token gets its id from the cluster.
        if self.is_coming(at) {
            return;
        }
        let adopt = Ask::post("/admin/v1/adopt", "adopt", self.adoption(at));
        let CallResult::Answer(answer) = self.call(at, adopt).await else { return };
        let Some(log_uuid) = answer.body.get("log_uuid").cloned() else { return };
        let mut members = self.members.lock().clone();
        // A spare takes the place of the first founder.
        let place = if at < members.len() { at } else { 0 };
        members[place]["log_uuid"] = log_uuid;
        members[place]["node"] = self.machines[at].node_id().0.into();
        let begin = Ask::post("/admin/v1/begin", "begin", serde_json::json!({"members": members}));
        self.call(at, begin).await;
    }

    /// Wipes a lost machine and starts it with a join token, to become a new node.
    pub(crate) fn bring_in(self: &Arc<World>, at: usize, token: &str) {
        self.kill(at);
        self.wipe(at);
        *self.machines[at].token.lock() = Some(token.to_owned());
        self.start(at);
    }

    /// Asks random members to admit an empty machine, as `serve --join` does, until this life ends.
    async fn ask_in(self: Arc<World>, at: usize, number: u64) {
        let machine = &self.machines[at];
        loop {
            let (life, controller) = {
                let node = machine.node.lock();
                let controller = node.open.as_ref().map(|(controller, _)| Arc::clone(controller));
                match (node.number == number, node.life.clone().zip(controller)) {
                    (true, Some(both)) => both,
                    (true | false, _) => return,
                }
            };
            let Some(token) = machine.token.lock().clone() else { return };
            let claim = match controller.claim(&token) {
                Ok(Some(claim)) => claim,
                Ok(None) => return,
                Err(why) => return self.trace.say_of(machine.id, format!("cannot join: {why}")),
            };
            let member = self.pick(NODES);
            let key = format!("join-{token}");
            let result = self.call(member, Ask::post("/admin/v1/join", &key, claim)).await;
            if let CallResult::Answer(answer) = result {
                let node = answer.body.get("node").and_then(serde_json::Value::as_u64);
                if !self.is_coming(at) {
                    return;
                }
                if let Some(node) = node.filter(|_| answer.status == 200) {
                    machine.node_id.store(node, Ordering::Relaxed);
                    let (done, entered) = oneshot::channel();
                    drop(life.spawn(async move {
                        done.send(controller.enter(answer.body).await).ok();
                    }));
                    let Ok(entered) = entered.await else { return };
                    let message = match entered {
                        Ok(()) => format!("comes in as node {node}"),
                        Err(why) => format!("does not come in: {why}"),
                    };
                    self.trace.say_of(machine.id, message);
                    machine.lost.store(false, Ordering::Relaxed);
                    self.tally.joins.fetch_add(1, Ordering::Relaxed);
                    return;
                }
                if (400..429).contains(&answer.status) {
                    // The token was revoked. An operator may request another.
                    return *machine.token.lock() = None;
                }
            }
            runtime::sleep(Duration::from_millis(300)).await;
        }
    }

    /// Stops all pending joins.
    pub(crate) fn close_the_door(&self) {
        for machine in self.machines.iter().filter(|one| one.lost.load(Ordering::Relaxed)) {
            *machine.token.lock() = None;
        }
    }

    /// Returns whether the machine has a join token.
    pub(crate) fn is_coming(&self, at: usize) -> bool {
        self.machines[at].token.lock().is_some()
    }

    /// Returns the body of the request that gives a node its identity.
    pub(crate) fn adoption(&self, at: usize) -> serde_json::Value {
        let hex = |n: u64| format!("{n:032x}");
        serde_json::json!({
            "cluster_id": hex(self.plan.seed + 1),
            "node": self.machines[at].node_id().0,
            "homes": if self.plan.is_shop { "tenant" } else { "item" },
            "settings": {
                "shards": self.plan.shards, "tag_key": hex(self.plan.seed + 2), "slots": 16,
                "sweep_max": 8, "receipt_retention_ms": 86_400_000_u64,
                "sold_retention_ms": self.plan.sold_retention_ms,
            },
        })
    }

    /// Damages page databases of a machine whose node is down.
    pub(crate) fn damage_pages(&self, at: usize) {
        for pages in &self.machines[at].pages {
            let damage = match self.draw(0..4) {
                0 => SimDamage::Deleted,
                1 => SimDamage::Plain,
                2 => SimDamage::Hidden,
                _ => SimDamage::Silent,
            };
            match self.draw(0..3) {
                0 => pages.damage(Turn::A, damage),
                1 => pages.damage(Turn::B, damage),
                _ => {
                    pages.damage(Turn::A, damage);
                    pages.damage(Turn::B, damage);
                }
            }
        }
    }

    /// Returns whether a node answers HTTP now.
    pub(crate) fn is_up(&self, at: usize) -> bool {
        self.machines[at].node.lock().open.is_some()
    }

    /// Ends every node.
    pub(crate) fn end(&self) {
        for at in 0..self.machines.len() {
            self.kill(at);
        }
    }

    fn handle(&self, at: usize) -> Option<NodeHandle> {
        let node = self.machines[at].node.lock();
        node.open.as_ref().map(|(controller, _)| NodeHandle(Arc::clone(controller)))
    }

    /// Returns a node's status, if the node is open.
    pub(crate) fn status(&self, at: usize) -> Option<NodeStatus> {
        Some(self.handle(at)?.status())
    }

    /// Returns the roster that a node has applied, if the node is open.
    pub(crate) fn roster(&self, at: usize) -> Option<Roster> {
        let mut roster = None;
        let mut read = |ledger: &Ledger, _| roster = Some(ledger.roster().clone());
        self.handle(at)?.read_replica(ShardId(0), &mut read);
        roster
    }

    /// Returns the number of shards that a node believes it leads.
    pub(crate) fn leads(&self, at: usize) -> usize {
        let is_leader = |shard: &&holdfast_server::shard::ShardStatus| shard.role == Role::Leader;
        self.status(at).map_or(0, |status| status.shards.iter().filter(is_leader).count())
    }

    /// Returns how many transfers of stock were sent by the shards that a node led.
    pub(crate) fn transfers(&self, at: usize) -> u64 {
        self.status(at).map_or(0, |status| status.stock.sends)
    }

    /// Corrupts a node's memory with extra units, which the checks must detect.
    #[cfg(test)]
    pub(crate) fn conjure(&self, at: usize, shard: usize, item: &str, units: u64) {
        let controller =
            self.machines[at].node.lock().open.as_ref().map(|(one, _)| Arc::clone(one));
        let name =
            holdfast_ledger::ItemName { tenant: "default".to_owned(), item: item.to_owned() };
        if let Some(controller) = controller {
            controller.corrupt_for_test(shard, |ledger| ledger.corrupt_for_test(&name, units));
        }
    }

    /// Returns the reason why a node has failed, if it has.
    pub(crate) fn failure(&self, at: usize) -> Option<String> {
        let status = self.status(at)?;
        let failed = status.shards.iter().find_map(|shard| shard.failed.clone());
        status.stopped.or(status.log.failed).or(failed)
    }
}

/// Returns whether a node has lost synced data, as opposed to meeting a failing or full disk.
fn is_loss(error: &NodeError) -> bool {
    let NodeError::Log { error } = error else { return matches!(error, NodeError::Identity(_)) };
    matches!(error, LogError::Damaged { .. } | LogError::Lost { .. } | LogError::Foreign { .. })
}

/// Returns a spawner for the current thread.
pub(crate) fn here() -> Spawner {
    Arc::new(|work| drop(runtime::spawn(work)))
}
