//! The plan that a seed draws before the run: items, clients and faults.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_server::config::NodeConfig;
use holdfast_server::peer::SimDefaults;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt, SeedableRng};

use super::cut::{Cut, Unease};

/// The nodes of a cluster, unless its plan has more.
pub(crate) const NODES: usize = 3;
/// The default of 90 days.
const SOLD_RETENTION_MS: u64 = 7_776_000_000;

macro_rules! kinds {
    ($($(#[doc = $text:literal])* $name:ident,)*) => {
        /// One kind of fault.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Kind {
            $($(#[doc = $text])* $name,)*
        }

        impl Kind {
            /// Every kind.
            pub(crate) const ALL: &'static [Kind] = &[$(Kind::$name,)*];
        }
    };
}

kinds! {
    /// A machine loses power and a random part of its unsynced writes.
    PowerCut,
    /// A process is killed. Its writes survive.
    Kill,
    /// The process that leads the most shards is killed.
    KillLeader,
    /// Every machine loses its power.
    PowerCutAll,
    /// The disk stops in the middle of an operation, and the power fails a little later.
    PowerCutMidway,
    /// A process is asked to stop: it hands its leaderships over, stops, and is started again.
    Restart,
    /// A process is stopped, as by SIGSTOP, and later continued.
    Stop,
    /// The process that leads the most shards stops for a while.
    StopLeader,
    /// A process is stopped many times for milliseconds, as on an overloaded machine.
    Stutter,
    /// A node is cut off in both directions.
    Isolate,
    /// A node can only send or only receive.
    OneWay,
    /// Two nodes do not reach each other.
    Pair,
    /// A node's links fail and recover several times a second.
    Flap,
    /// Packets are lost, and their connections break.
    Loss,
    /// Packets are late, some very late.
    Spikes,
    /// Every connection between two nodes breaks.
    Reset,
    /// Syncs take long.
    SlowSync,
    /// Syncs do not return.
    HungSync,
    /// The disk has no room.
    DiskFull,
    /// One write or sync fails.
    DiskError,
    /// The wall clock jumps by hours.
    ClockJump,
    /// The wall clock runs at another speed.
    ClockDrift,
    /// The node restarts, and one or both of its page databases are damaged or gone.
    PagesLost,
    /// A page database fails while a checkpoint is written or read.
    PagesError,
    /// The node's log has a flipped bit when it starts again: it must refuse, or lose nothing.
    BitFlip,
    /// The node loses everything and is started on an empty disk: it must take no part.
    Wipe,
}

/// A region of an item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RegionPlan {
    pub(crate) name: String,
    pub(crate) quota: u64,
    pub(crate) floor: u64,
    pub(crate) buckets: u16,
    /// The item is created without this region. An operator may open it.
    pub(crate) late: bool,
}

/// An item on sale.
#[derive(Debug, Clone)]
pub(crate) struct ItemPlan {
    pub(crate) name: String,
    pub(crate) total: u64,
    pub(crate) limit_per_buyer: Option<u64>,
    pub(crate) ttl_ms: u64,
    pub(crate) max_extends: u32,
    /// The number of buckets of an item without regions.
    pub(crate) buckets: u16,
    /// Empty if the item has only the default region.
    pub(crate) regions: Vec<RegionPlan>,
}

impl ItemPlan {
    /// Returns whether the item has or may get several buckets.
    pub(crate) fn is_spread(&self) -> bool {
        self.buckets > 1 || !self.regions.is_empty()
    }

    /// The region of a buyer, for the life of the item.
    pub(crate) fn region_of(&self, buyer: &str) -> Option<&str> {
        if self.regions.is_empty() {
            return None;
        }
        let number = xxhash_rust::xxh3::xxh3_64(buyer.as_bytes()) % self.regions.len() as u64;
        let at = usize::try_from(number).expect("less than the number of regions");
        Some(&self.regions[at].name)
    }
}

/// One fault, as drawn.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FaultPlan {
    /// The delay after the previous fault.
    pub(crate) pause: Duration,
    pub(crate) kind: Kind,
    pub(crate) at: usize,
    /// The second node, as an offset from `at`.
    pub(crate) other: usize,
    /// The severity, from 0 to 999.
    pub(crate) hard: u64,
    pub(crate) length: Duration,
    /// The next fault may begin before this one ends.
    pub(crate) overlaps: bool,
}

/// Everything that a seed decides before the run.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) salt: u64,
    /// The number of founding members.
    pub(crate) nodes: usize,
    /// Further machines, which are empty until a scene brings them in.
    pub(crate) spares: usize,
    /// Whether a majority must sell beside lasting faults, before everything is healed.
    pub(crate) has_lasting_faults: bool,
    /// Changes every node's configuration, after all other settings.
    pub(crate) tune: fn(&mut NodeConfig),
    pub(crate) shards: u16,
    /// Whether the cluster is founded as by `--shop`.
    pub(crate) is_shop: bool,
    pub(crate) items: Vec<ItemPlan>,
    pub(crate) buyers: u32,
    pub(crate) clients: u64,
    /// The minimum number of calls by all clients together.
    pub(crate) calls: u64,
    /// The longest pause of a client between two decisions.
    pub(crate) think: Duration,
    /// The kinds of fault that this seed uses.
    pub(crate) kinds: Vec<Kind>,
    /// The minimum number of faults.
    pub(crate) faults: u32,
    /// The longest pause between two faults.
    pub(crate) fault_gap: Duration,
    /// The maximum length of a fault.
    pub(crate) fault_length: Duration,
    pub(crate) wire: SimDefaults,
    pub(crate) sync: Duration,
    pub(crate) checkpoint_commands: u64,
    pub(crate) checkpoint_interval_ms: u64,
    /// Calls in a thousand that may be delayed beyond the client's patience.
    pub(crate) impatience: u64,
    /// Polls in a thousand at which a node's task is deferred.
    pub(crate) unrest_per_thousand: u32,
    /// The percentage of decisions that are an operator's.
    pub(crate) operators: u32,
    /// The age of the last acknowledgement at which a leader pauses, less than the lease.
    pub(crate) pause_after_ms: u64,
    /// The size of a log segment. With small ones a run needs new segments, so a full disk matters.
    pub(crate) segment_bytes: u64,
    /// The most requests that wait for a node's log.
    pub(crate) log_queue_max: usize,
    /// How long a sale is kept.
    pub(crate) sold_retention_ms: u64,
    /// The only machine that may lose its pages, log or disk, so that good copies remain.
    pub(crate) victim: usize,
    /// Whether the nodes run their senders of webhooks, against the model in `receiver.rs`.
    pub(crate) sends_webhooks: bool,
}

/// Returns an independent random stream for each purpose.
pub(crate) fn stream(seed: u64, purpose: u64) -> SmallRng {
    SmallRng::seed_from_u64(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ (purpose << 32 | purpose))
}

/// The first stream numbers of faults and of decisions.
const FAULT_STREAMS: u64 = 1 << 16;
const DECISION_STREAMS: u64 = 1 << 17;

/// Returns the random stream of one decision.
pub(crate) fn decision_stream(seed: u64, number: u32) -> SmallRng {
    stream(seed, DECISION_STREAMS + u64::from(number))
}

fn one_of<T: Copy>(rng: &mut SmallRng, choices: &[T]) -> T {
    *choices.choose(rng).expect("there is something to choose from")
}

impl Plan {
    /// Draws the plan of a seed.
    pub(crate) fn draw(seed: u64, cut: &Cut) -> Plan {
        let mut rng = stream(seed, 1);
        let (ms, us) = (Duration::from_millis, Duration::from_micros);
        let rng = &mut rng;
        let shards = rng.random_range(1..=3);
        let count = rng.random_range(1..=4);
        let items = (0..count).map(|at| draw_item(seed, at, shards)).collect();
        let mut kinds = Kind::ALL.to_vec();
        kinds.shuffle(rng);
        // One seed in twelve has no faults. The others have one to eight kinds.
        let many = if rng.random_ratio(1, 12) { 0 } else { rng.random_range(1..=8) };
        kinds.truncate(many);
        kinds.sort_unstable();
        let faults = if many == 0 { 0 } else { rng.random_range(10..=16) };
        let mut plan = Plan {
            seed,
            salt: cut.salt,
            nodes: NODES,
            spares: 0,
            has_lasting_faults: false,
            tune: |_| {},
            shards,
            is_shop: false,
            items,
            buyers: one_of(rng, &[3, 10, 40]),
            clients: rng.random_range(3..=8),
            calls: rng.random_range(300..=450),
            think: ms(one_of(rng, &[5, 40, 200])),
            kinds,
            faults,
            fault_gap: ms(one_of(rng, &[200, 600, 1_500])),
            fault_length: ms(one_of(rng, &[100, 500, 2_000])),
            wire: SimDefaults {
                delay_max: us(one_of(rng, &[300, 2_000, 10_000])),
                spikes_per_million: one_of(rng, &[0, 2_000, 20_000]),
                ..SimDefaults::default()
            },
            sync: us(one_of(rng, &[0, 200, 2_000])),
            checkpoint_commands: one_of(rng, &[100, 1_000_000]),
            checkpoint_interval_ms: one_of(rng, &[500, 2_000, 30_000]),
            impatience: one_of(rng, &[0, 20, 100]),
            unrest_per_thousand: one_of(rng, &[0, 0, 20, 200, 600]),
            operators: one_of(rng, &[0, 6, 20]),
            victim: rng.random_range(0..NODES),
            pause_after_ms: one_of(rng, &[300, 300, 150, 399]),
            segment_bytes: one_of(rng, &[1 << 20, 64 << 10]),
            log_queue_max: NodeConfig::default().log.queue_max,
            sold_retention_ms: SOLD_RETENTION_MS,
            sends_webhooks: false,
        };
        plan.leave_out(cut);
        plan
    }

    /// Draws the plan of a run without a scene. One seed in three has five nodes.
    pub(crate) fn random_run(seed: u64, cut: &Cut) -> Plan {
        let nodes = if stream(seed, 97).random_ratio(1, 3) { 5 } else { NODES };
        Plan { nodes, has_lasting_faults: true, ..Plan::draw(seed, cut) }
    }

    /// Draws a plan for a scene that brings its own faults. The clients work until these end.
    pub(crate) fn scripted(seed: u64) -> Plan {
        Plan { kinds: Vec::new(), faults: 1, ..Plan::draw(seed, &Cut::default()) }
    }

    /// Returns a plan without clients or faults, on a good network, for a scripted scene.
    pub(crate) fn bare(seed: u64, shards: u16, items: Vec<ItemPlan>) -> Plan {
        Plan {
            seed,
            salt: 0,
            nodes: NODES,
            spares: 0,
            has_lasting_faults: false,
            tune: |_| {},
            shards,
            is_shop: false,
            items,
            buyers: 0,
            clients: 0,
            calls: 0,
            think: Duration::ZERO,
            kinds: Vec::new(),
            faults: 0,
            fault_gap: Duration::ZERO,
            fault_length: Duration::ZERO,
            wire: calm_wire(),
            sync: Duration::from_micros(200),
            checkpoint_commands: 1_000_000,
            checkpoint_interval_ms: 30_000,
            impatience: 0,
            unrest_per_thousand: 0,
            operators: 0,
            victim: 0,
            pause_after_ms: 300,
            segment_bytes: 1 << 20,
            log_queue_max: NodeConfig::default().log.queue_max,
            sold_retention_ms: SOLD_RETENTION_MS,
            sends_webhooks: false,
        }
    }

    fn leave_out(&mut self, cut: &Cut) {
        if let Some(clients) = cut.clients {
            self.clients = self.clients.min(clients.max(1));
        }
        for calm in &cut.calm {
            match calm {
                Unease::Impatience => self.impatience = 0,
                Unease::Wire => self.wire = calm_wire(),
                Unease::Unrest => self.unrest_per_thousand = 0,
                Unease::Sync => self.sync = Duration::ZERO,
                Unease::Checkpoints => {
                    (self.checkpoint_commands, self.checkpoint_interval_ms) = (1_000_000, 30_000);
                }
            }
        }
    }

    /// Draws one of the seed's faults; none when it has none.
    pub(crate) fn fault(&self, number: u32) -> Option<FaultPlan> {
        let mut rng = stream(self.seed, FAULT_STREAMS + u64::from(number));
        let millis = |longest: Duration| u64::try_from(longest.as_millis()).unwrap_or(u64::MAX);
        Some(FaultPlan {
            kind: self.kinds.choose(&mut rng).copied()?,
            pause: Duration::from_millis(rng.random_range(30..=millis(self.fault_gap))),
            at: rng.random_range(0..self.nodes),
            other: rng.random_range(1..self.nodes),
            hard: rng.random_range(0..1_000),
            length: Duration::from_millis(rng.random_range(20..=millis(self.fault_length))),
            overlaps: rng.random_ratio(1, 4),
        })
    }

    /// Describes the plan for the trace.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = vec![
            format!(
                "seed {}: {} nodes, {} shards, {} clients, {} buyers, ≥ {} calls, thinking ≤ \
                 {:?}, {} % of them operators",
                self.seed,
                self.nodes,
                self.shards,
                self.clients,
                self.buyers,
                self.calls,
                self.think,
                self.operators
            ),
            format!(
                "faults: ≥ {} of {:?}, gaps ≤ {:?}, lengths ≤ {:?}, victim n{}",
                self.faults,
                self.kinds,
                self.fault_gap,
                self.fault_length,
                self.victim + 1
            ),
            format!(
                "all the time: wire ≤ {:?} with {} spikes a million, syncs of {:?}, impatience \
                 {} ‰, unrest {} ‰, checkpoints after {} commands or {} ms, a pause after {} ms",
                self.wire.delay_max,
                self.wire.spikes_per_million,
                self.sync,
                self.impatience,
                self.unrest_per_thousand,
                self.checkpoint_commands,
                self.checkpoint_interval_ms,
                self.pause_after_ms
            ),
        ];
        lines.extend(self.items.iter().map(ItemPlan::line));
        lines
    }
}

fn calm_wire() -> SimDefaults {
    SimDefaults {
        delay_max: Duration::from_micros(300),
        spikes_per_million: 0,
        ..SimDefaults::default()
    }
}

impl ItemPlan {
    fn line(&self) -> String {
        let regions: BTreeMap<&str, String> = self
            .regions
            .iter()
            .map(|one| {
                let late = if one.late { " later" } else { "" };
                let text = format!("{} ≥ {} in {}{late}", one.quota, one.floor, one.buckets);
                (one.name.as_str(), text)
            })
            .collect();
        format!(
            "item {}: {} units in {} buckets, ttl {} ms, limit {:?}, {} extends, \
             regions {regions:?}",
            self.name,
            self.total,
            self.buckets,
            self.ttl_ms,
            self.limit_per_buyer,
            self.max_extends
        )
    }
}

fn draw_item(seed: u64, at: u64, shards: u16) -> ItemPlan {
    let rng = &mut stream(seed, 20 + at);
    let total = one_of(rng, &[1, 3, 10, 40, 200]);
    let mut item = ItemPlan {
        name: format!("item-{at}-{}", rng.random_range(0..1_000)),
        total,
        limit_per_buyer: rng.random_ratio(1, 3).then(|| rng.random_range(2..=5)),
        ttl_ms: one_of(rng, &[300, 1_500, 6_000, 600_000]),
        max_extends: rng.random_range(0..=2),
        buckets: 1,
        regions: Vec::new(),
    };
    if shards > 1 && rng.random_ratio(2, 3) {
        if total < 10 || rng.random_ratio(1, 2) {
            item.buckets = rng.random_range(2..=shards);
        } else {
            item.regions = draw_regions(rng, total, shards);
        }
    }
    item
}

/// Draws two or three regions, of which the last may come later. The quotas sum to the total.
fn draw_regions(rng: &mut SmallRng, total: u64, shards: u16) -> Vec<RegionPlan> {
    let names = ["eu", "us", "ap"];
    let count = rng.random_range(2..=3_usize);
    let has_late = count > 2 || rng.random_ratio(1, 2);
    let there = if has_late { count - 1 } else { count };
    let has_floors = rng.random_ratio(1, 2);
    let mut left = total;
    let regions = names.iter().take(count).enumerate().map(|(at, name)| {
        let quota = match at + 1 {
            later if later > there => 0,
            last if last == there => left,
            _ => rng.random_range(1..left),
        };
        left -= quota;
        let floor = if has_floors { rng.random_range(0..=quota) } else { 0 };
        let buckets = rng.random_range(1..=shards);
        RegionPlan { name: (*name).to_owned(), quota, floor, buckets, late: at >= there }
    });
    regions.collect()
}
