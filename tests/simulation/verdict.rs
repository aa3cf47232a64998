//! The result of a run: its violations and statistics.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use holdfast_server::runtime::since_start_ms;

use super::plan::Kind;
use super::world::World;

const SIMULATE: &str = "cargo run --release --features sim --example simulate --";

/// The result of a run.
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Verdict {
    pub(crate) seed: u64,
    /// The scene that was played, if any.
    pub(crate) scene: Option<String>,
    /// The violations, in the order of detection.
    pub(crate) broken: Vec<String>,
    /// The hash of the whole trace, in hex.
    pub(crate) hash: String,
    /// The last lines of the trace, when something was broken.
    pub(crate) tail: Vec<String>,
    /// Calls over HTTP.
    pub(crate) calls: u64,
    /// Decisions of clients.
    pub(crate) decisions: u32,
    /// Faults by kind.
    pub(crate) faults: BTreeMap<String, u32>,
    /// Faults that had an effect, by kind.
    pub(crate) effects: BTreeMap<String, u32>,
    /// Operators' orders by verb: the numbers sent and accepted.
    pub(crate) orders: BTreeMap<String, (u32, u32)>,
    /// The operations of the API that succeeded while the nemesis was at work.
    pub(crate) operations: Vec<String>,
    /// Empty machines that replaced a lost node.
    pub(crate) joins: u32,
    /// The longest gap in the sales of a healthy majority, or 0 if none was watched.
    pub(crate) majority_gap_ms: u64,
    /// Leaderships that wrote entries, over all shards.
    pub(crate) leaderships: usize,
    /// Distinct entries. Conservation was checked at each.
    pub(crate) entries: u64,
    /// Units moved between buckets.
    pub(crate) moved: u64,
    /// Starts that were refused because of a damaged log.
    pub(crate) refused_starts: u32,
    pub(crate) virtual_ms: u64,
}

impl Verdict {
    /// Collects the result of a run. Must be called inside the simulation.
    pub(crate) fn of(world: &World) -> Verdict {
        let broken = world.judge.verdict();
        let faults = world.tally.faults.lock();
        let effects = world.tally.effects.lock();
        let orders = world.tally.orders.lock();
        let by_name = |counts: &BTreeMap<Kind, u32>| {
            counts.iter().map(|(kind, times)| (format!("{kind:?}"), *times)).collect()
        };
        let stocks = world.stocks.lock();
        Verdict {
            seed: world.plan.seed,
            scene: None,
            hash: format!("{:016x}", world.trace.hash()),
            tail: if broken.is_empty() { Vec::new() } else { world.trace.tail() },
            broken,
            calls: world.tally.calls.load(Ordering::Relaxed),
            decisions: world.tally.decisions.load(Ordering::Relaxed),
            faults: by_name(&faults),
            effects: by_name(&effects),
            orders: orders.iter().map(|(label, count)| ((*label).to_owned(), *count)).collect(),
            operations: world.tally.operations.lock().iter().map(|it| (*it).to_owned()).collect(),
            joins: world.tally.joins.load(Ordering::Relaxed),
            majority_gap_ms: world.tally.majority_gap_ms.load(Ordering::Relaxed),
            leaderships: world.judge.leaderships(),
            entries: stocks.entries,
            moved: stocks.moved(),
            refused_starts: world.tally.refused_starts.load(Ordering::Relaxed),
            virtual_ms: since_start_ms(),
        }
    }

    /// Returns the verdict of a run that panicked.
    pub(crate) fn of_a_panic(seed: u64, message: String) -> Verdict {
        Verdict { seed, broken: vec![format!("the run panicked: {message}")], ..Verdict::default() }
    }

    /// Returns whether all laws were kept.
    pub(crate) fn is_clean(&self) -> bool {
        self.broken.is_empty()
    }

    /// Returns how many faults there were.
    pub(crate) fn fault_count(&self) -> u32 {
        self.faults.values().sum()
    }

    /// Returns the first violation without its details, to recognise runs that fail alike.
    pub(crate) fn law(&self) -> Option<String> {
        let first = self.broken.first()?;
        let words: Vec<&str> = first
            .split_whitespace()
            .map_while(|word| {
                let is_plain = word.chars().all(|c| c.is_ascii_alphabetic() || "',-".contains(c));
                (is_plain || word.ends_with(':')).then_some(word)
            })
            .take(5)
            .collect();
        Some(if words.is_empty() { first.chars().take(12).collect() } else { words.join(" ") })
    }

    /// Formats the trace's tail, the violations and the replay command.
    pub(crate) fn report(&self) -> String {
        let (tail, broken) = (self.tail.join("\n"), self.broken.join("\n  "));
        let (seed, replay) = (self.seed, self.replay_command());
        format!("{tail}\n\nseed {seed} breaks:\n  {broken}\nreplay it with: {replay}\n")
    }

    /// Returns the command that replays this seed or scene in full.
    pub(crate) fn replay_command(&self) -> String {
        match &self.scene {
            Some(scene) => format!("{SIMULATE} scene {scene} {}", self.seed),
            None => replay_command(self.seed, &super::cut::Cut::default()),
        }
    }
}

/// The command that replays a run.
pub(crate) fn replay_command(seed: u64, cut: &super::cut::Cut) -> String {
    format!("{SIMULATE} replay {seed}{cut}")
}
