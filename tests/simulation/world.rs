//! The simulated world of one seed: the machines, their network, the checks and the statistics.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use holdfast_server::peer::SimNetwork;
use holdfast_server::raft::ApplyObserver;
use holdfast_server::runtime::life::Life;
use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rngs::SmallRng;

use super::call::{Ask, Commit};
use super::cut::Cut;
use super::judge::Judge;
use super::machine::Machine;
use super::plan::{Kind, Plan, stream};
use super::receiver::Endpoint;
use super::senders;
use super::stock::Stocks;
use super::trace::Trace;

/// The whole simulated world of one seed.
pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) cut: Cut,
    pub(crate) trace: Trace,
    pub(crate) judge: Judge,
    pub(crate) wire: SimNetwork,
    pub(crate) machines: Vec<Machine>,
    pub(crate) stocks: Mutex<Stocks>,
    pub(crate) tally: Tally,
    /// The founding members.
    pub(crate) members: Mutex<Vec<serde_json::Value>>,
    /// The receiver of webhooks, by path.
    pub(crate) endpoints: Mutex<BTreeMap<String, Endpoint>>,
    rng: Mutex<SmallRng>,
    faults_over: AtomicBool,
    /// After the healing, no call is delayed or lost.
    healed: AtomicBool,
}

/// The statistics of a run.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) calls: AtomicU64,
    pub(crate) decisions: AtomicU32,
    pub(crate) faults: Mutex<BTreeMap<Kind, u32>>,
    /// Faults with an observed effect.
    pub(crate) effects: Mutex<BTreeMap<Kind, u32>>,
    /// Operators' orders by verb: the numbers sent and accepted.
    pub(crate) orders: Mutex<BTreeMap<&'static str, (u32, u32)>>,
    /// The operations of the API that succeeded while the nemesis was at work.
    pub(crate) operations: Mutex<BTreeSet<&'static str>>,
    pub(crate) refused_starts: AtomicU32,
    /// Empty machines that joined as a new node.
    pub(crate) joins: AtomicU32,
    /// The longest gap in the sales of a healthy majority.
    pub(crate) majority_gap_ms: AtomicU64,
}

/// The maximum number of decisions in a run.
const DECISIONS_MAX: u32 = 5_000;

impl World {
    pub(crate) fn new(plan: Plan, cut: Cut, trace: Trace) -> Arc<World> {
        let seed = plan.seed ^ plan.salt << 40;
        let wire = SimNetwork::new(seed ^ 0x5157, plan.wire.clone());
        let machines = (0..plan.nodes + plan.spares).map(|at| Machine::new(at, &plan, seed));
        Arc::new(World {
            machines: machines.collect(),
            stocks: Mutex::new(Stocks::of(&plan.items)),
            rng: Mutex::new(stream(seed, 2)),
            plan,
            cut,
            trace,
            judge: Judge::default(),
            wire,
            tally: Tally::default(),
            members: Mutex::default(),
            endpoints: Mutex::default(),
            faults_over: AtomicBool::new(false),
            healed: AtomicBool::new(false),
        })
    }

    /// Returns the callback that checks every entry that any replica applies.
    pub(crate) fn witness(self: &Arc<World>) -> ApplyObserver {
        let world = Arc::downgrade(self);
        Rc::new(move |shard, position, ledger| {
            let Some(world) = world.upgrade() else { return };
            let node = Life::present().map_or(0, |life| life.node());
            let index = position.index.0;
            let commit = Commit {
                shard: shard.0,
                term: position.leader.term,
                node: position.leader.node.0,
                index,
            };
            let seen = world.judge.see_entry(node, commit, ledger.now().0, ledger.digest());
            let seen = seen.and_then(|()| world.stocks.lock().see(shard, index, ledger));
            if let Err(law) = seen {
                world.broken(law);
            }
        })
    }

    /// Records that a law is broken.
    pub(crate) fn broken(&self, law: impl AsRef<str>) {
        self.trace.say("BROKEN", law.as_ref());
        self.judge.broken(law.as_ref());
    }

    pub(crate) fn draw(&self, range: std::ops::Range<u64>) -> u64 {
        self.rng.lock().random_range(range)
    }

    /// Cuts or restores one direction of the link between two machines.
    pub(crate) fn cut_link(&self, from: usize, to: usize, on: bool) {
        self.wire.partition(self.machines[from].node_id(), self.machines[to].node_id(), on);
    }

    /// Records that a fault begins.
    pub(crate) fn begin_fault(&self, kind: Kind) {
        *self.tally.faults.lock().entry(kind).or_default() += 1;
    }

    /// Records that a fault had an effect.
    pub(crate) fn took_effect(&self, kind: Kind) {
        *self.tally.effects.lock().entry(kind).or_default() += 1;
    }

    /// Records an operator's order and whether it was accepted.
    pub(crate) fn ordered(&self, label: &'static str, taken: bool) {
        let mut orders = self.tally.orders.lock();
        let (sent, done) = orders.entry(label).or_default();
        *sent += 1;
        *done += u32::from(taken);
    }

    /// Records the operation of a successful request, if the nemesis is at work.
    pub(crate) fn note_success(&self, ask: &Ask) {
        static KNOWN: LazyLock<BTreeSet<&str>> =
            LazyLock::new(|| senders::claims().map(|claim| claim.0).collect());
        let is_calm =
            self.faults_over.load(Ordering::Relaxed) || self.tally.faults.lock().is_empty();
        if !is_calm && ask.method != "GET" {
            let request = format!("{} {}", ask.method, ask.path);
            let operation = KNOWN.iter().find(|known| senders::fits(known, &request));
            self.tally.operations.lock().extend(operation);
        }
    }

    /// Records that everything is healed.
    pub(crate) fn note_healing(&self) {
        self.healed.store(true, Ordering::Relaxed);
    }

    /// Returns whether everything is healed.
    pub(crate) fn is_healed(&self) -> bool {
        self.healed.load(Ordering::Relaxed)
    }

    /// Returns how many calls in a thousand may be delayed beyond the client's patience.
    pub(crate) fn impatience(&self) -> u64 {
        if self.is_healed() { 0 } else { self.plan.impatience }
    }

    /// Records that no more faults come.
    pub(crate) fn faults_are_over(&self) {
        self.faults_over.store(true, Ordering::Relaxed);
    }

    /// Returns whether the clients have made as many calls as the plan wants.
    pub(crate) fn has_calls(&self) -> bool {
        self.tally.calls.load(Ordering::Relaxed) >= self.plan.calls
    }

    /// Returns the number of the next decision that a client is to make, or `None` when the run has
    /// had enough calls and faults.
    pub(crate) fn next_decision(&self) -> Option<u32> {
        loop {
            let number = self.tally.decisions.load(Ordering::Relaxed);
            let kept = &self.cut.decisions;
            let is_over = match &kept.0 {
                Some(_) => kept.is_over(number),
                None => {
                    let calls = self.tally.calls.load(Ordering::Relaxed);
                    let faults: u32 = self.tally.faults.lock().values().sum();
                    let hurt =
                        faults >= self.plan.faults || self.faults_over.load(Ordering::Relaxed);
                    calls >= self.plan.calls && hurt
                }
            };
            if is_over || number >= DECISIONS_MAX || self.judge.is_broken() {
                return None;
            }
            self.tally.decisions.store(number + 1, Ordering::Relaxed);
            if kept.has(number) {
                return Some(number);
            }
        }
    }

    /// Returns whether the machine's node is no longer a member.
    pub(crate) fn is_lost(&self, at: usize) -> bool {
        self.machines[at].lost.load(Ordering::Relaxed)
    }

    /// Returns the machines whose nodes are members.
    pub(crate) fn members_at(&self) -> Vec<usize> {
        (0..self.machines.len()).filter(|at| !self.is_lost(*at)).collect()
    }
}
