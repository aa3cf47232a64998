//! Faults that last until their node is healed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_ledger::NodeId;
use holdfast_server::peer::SimLink;
use holdfast_server::runtime::{self, life};
use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rngs::SmallRng;

use crate::simulation::phases;
use crate::simulation::world::World;

/// A direction of the network, as (from, to).
pub(super) type Direction = (NodeId, NodeId);

/// A fault of one node.
#[derive(Debug, Clone)]
pub(super) enum LastingFault {
    Killed,
    PoweredOff,
    Stopped,
    Stutters { stands_still: Duration, runs: Duration },
    Cut(Vec<Direction>),
    Flaps { directions: Vec<Direction>, period: Duration },
    Delayed { directions: Vec<Direction>, delay: Duration },
    LosesLargePackets { directions: Vec<Direction>, bytes_max: usize },
    Narrow { directions: Vec<Direction>, bytes_per_second: u32 },
    Firewalled,
    SlowDisk(Duration),
    HungDisk,
    FullDisk,
    WrongClock,
}

/// Draws a time in ms, so that each order of magnitude is about equally likely.
pub(super) fn between(rng: &mut SmallRng, least_ms: u64, most_ms: u64) -> Duration {
    let top = (least_ms << rng.random_range(1..=(most_ms / least_ms).ilog2() + 1)).min(most_ms);
    Duration::from_millis(rng.random_range((top / 2).max(least_ms)..=top))
}

/// Returns every direction between these machines.
pub(super) fn directions_within(world: &World, machines: &[usize]) -> Vec<Direction> {
    let nodes = || machines.iter().map(|at| world.machines[*at].node_id());
    let pairs = nodes().flat_map(|from| nodes().map(move |to| (from, to)));
    pairs.filter(|(from, to)| from != to).collect()
}

/// Returns every direction from and to a machine.
pub(super) fn directions_of(world: &World, at: usize) -> Vec<Direction> {
    let own = world.machines[at].node_id();
    let mut all = directions_within(world, &Vec::from_iter(0..world.plan.nodes));
    all.retain(|(from, to)| *from == own || *to == own);
    all
}

/// Draws all of a machine's directions, the inbound ones, the outbound ones, or a random part.
fn draw_directions(world: &World, at: usize, rng: &mut SmallRng) -> Vec<Direction> {
    let own = world.machines[at].node_id();
    let mut directions = directions_of(world, at);
    match rng.random_range(0..6) {
        0 | 1 => {}
        2 => directions.retain(|(_, to)| *to == own),
        3 => directions.retain(|(from, _)| *from == own),
        _ => directions.retain(|_| rng.random_ratio(1, 3)),
    }
    directions
}

impl LastingFault {
    pub(super) fn draw(world: &World, at: usize, rng: &mut SmallRng) -> LastingFault {
        let directions = draw_directions(world, at, rng);
        match rng.random_range(0..20) {
            0 => LastingFault::Killed,
            1 => LastingFault::PoweredOff,
            2 => LastingFault::Stopped,
            3 | 4 => LastingFault::Stutters {
                stands_still: between(rng, 20, 900),
                runs: between(rng, 1, 100),
            },
            5..=7 => LastingFault::Cut(directions),
            8 => LastingFault::Flaps { directions, period: between(rng, 20, 900) },
            9..=11 => LastingFault::Delayed { directions, delay: between(rng, 1, 2_000) },
            12 => LastingFault::LosesLargePackets {
                directions,
                bytes_max: if rng.random_bool(0.5) { 1_400 } else { 4_000 },
            },
            13 => LastingFault::Narrow {
                directions,
                bytes_per_second: 1_000 << rng.random_range(0..9),
            },
            14 => LastingFault::Firewalled,
            15 | 16 => LastingFault::SlowDisk(between(rng, 1, 3_000)),
            17 => LastingFault::HungDisk,
            18 => LastingFault::FullDisk,
            _ => LastingFault::WrongClock,
        }
    }
}

/// The lasting faults of a world.
pub(super) struct LastingFaults {
    world: Arc<World>,
    /// The machines whose faults go on. A fault with a task of its own ends when it is not listed.
    faulty: Arc<Mutex<BTreeSet<usize>>>,
}

impl LastingFaults {
    pub(super) fn new(world: &Arc<World>) -> LastingFaults {
        LastingFaults { world: Arc::clone(world), faulty: Arc::default() }
    }

    pub(super) fn inflict(&self, at: usize, fault: LastingFault) {
        let (world, machine) = (&self.world, &self.world.machines[at]);
        world.trace.say("nemesis", format!("n{} from now on: {fault:?}", machine.id));
        self.faulty.lock().insert(at);
        match fault {
            LastingFault::Killed => drop(world.kill(at)),
            LastingFault::PoweredOff => drop(world.power_cut(at)),
            LastingFault::Stopped => world.life(at).iter().for_each(|life| life.stop()),
            LastingFault::Stutters { stands_still, runs } => {
                self.alternate(at, stands_still, runs, move |world, is_on| match world.life(at) {
                    Some(life) if is_on => life.stop(),
                    Some(life) => life.go_on(),
                    None => {}
                });
            }
            LastingFault::Cut(directions) => cut(world, &directions, true),
            LastingFault::Flaps { directions, period } => {
                self.alternate(at, period, period, move |world, is_on| {
                    cut(world, &directions, is_on);
                });
            }
            LastingFault::Delayed { directions, delay } => {
                degrade(world, &directions, |link| link.delay = delay);
            }
            LastingFault::LosesLargePackets { directions, bytes_max } => {
                degrade(world, &directions, |link| link.packet_bytes_max = Some(bytes_max));
            }
            LastingFault::Narrow { directions, bytes_per_second } => {
                degrade(world, &directions, |link| link.bytes_per_second = Some(bytes_per_second));
            }
            LastingFault::Firewalled => world.wire.firewall(machine.node_id(), true),
            LastingFault::SlowDisk(sync) => machine.disk.set_sync_delay(sync),
            LastingFault::HungDisk => machine.disk.set_hung(true),
            LastingFault::FullDisk => machine.disk.set_capacity(Some(machine.disk.used_bytes())),
            LastingFault::WrongClock => {
                if at != world.plan.victim {
                    world.judge.several_wild();
                }
                machine.offset_ms.fetch_add(3_600_000, Ordering::Relaxed);
            }
        }
    }

    /// Switches a fault on and off until its machine is healed.
    fn alternate(
        &self,
        at: usize,
        on_for: Duration,
        off_for: Duration,
        switch: impl Fn(&World, bool) + Send + 'static,
    ) {
        let (world, faulty) = (Arc::clone(&self.world), Arc::clone(&self.faulty));
        drop(life::spawn_in_the_world(async move {
            while faulty.lock().contains(&at) {
                switch(&world, true);
                runtime::sleep(on_for).await;
                switch(&world, false);
                runtime::sleep(off_for).await;
            }
        }));
    }

    /// Heals these machines and the network between them.
    pub(super) fn heal(&self, machines: &[usize]) {
        let world = &self.world;
        let ids: Vec<u64> = machines.iter().map(|at| world.machines[*at].id).collect();
        world.trace.say("world", format!("only the machines {ids:?} are healed"));
        let directions = directions_within(world, machines);
        cut(world, &directions, false);
        degrade(world, &directions, |link| *link = SimLink::default());
        for at in machines {
            self.faulty.lock().remove(at);
            world.wire.firewall(world.machines[*at].node_id(), false);
            phases::heal_machine(world, *at);
        }
    }

    /// Ends the faults that have a task. [`phases::heal`] ends the others.
    pub(super) fn end(self) {
        self.faulty.lock().clear();
    }
}

fn cut(world: &World, directions: &[Direction], is_on: bool) {
    for (from, to) in directions {
        world.wire.partition(*from, *to, is_on);
    }
}

pub(super) fn degrade(world: &World, directions: &[Direction], change: impl Fn(&mut SimLink)) {
    for (from, to) in directions {
        world.wire.degrade(*from, *to, &change);
    }
}
