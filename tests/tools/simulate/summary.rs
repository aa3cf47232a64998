//! The summary of a sweep, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use crate::simulation::verdict::Verdict;

/// Totals over the seeds of a sweep.
#[derive(Default)]
pub(crate) struct Summary {
    pub(crate) seeds: u64,
    /// Seeds that were run in a second process, too.
    pub(crate) repeated: u64,
    /// Errors of the command itself.
    pub(crate) errors: Vec<String>,
    failed: Vec<Verdict>,
    calls: Vec<u64>,
    faults: Vec<u32>,
    kinds: BTreeMap<String, Coverage>,
    orders: BTreeMap<String, Coverage>,
    joins: u64,
    /// The longest gap of each seed that watched a healthy majority.
    majority_gaps_ms: Vec<u64>,
    entries: u64,
    leaderships: u64,
    moved: u64,
    refused_starts: u64,
    virtual_ms: u64,
}

/// How often a fault or order was drawn, how often it took effect, and in how many seeds.
#[derive(serde::Serialize, Default, Clone, Copy)]
struct Coverage {
    drawn: u64,
    took_effect: u64,
    seeds: u64,
}

impl Coverage {
    fn add(&mut self, drawn: u32, took_effect: u32) {
        self.drawn += u64::from(drawn);
        self.took_effect += u64::from(took_effect);
        self.seeds += u64::from(took_effect > 0);
    }
}

/// The summary in its JSON form.
#[derive(serde::Serialize)]
pub(crate) struct Figures {
    from: u64,
    seeds: u64,
    failed: Vec<Verdict>,
    repeated_in_another_process: u64,
    trouble: Vec<String>,
    processes: usize,
    seconds: f64,
    seeds_per_hour: f64,
    calls: Spread,
    /// Counts only seeds that have faults.
    faults: Spread,
    without_faults: u64,
    faults_by_kind: BTreeMap<String, Coverage>,
    orders_of_operators: BTreeMap<String, Coverage>,
    nodes_replaced: u64,
    majority_gaps_ms: Spread,
    entries: u64,
    leaderships: u64,
    units_moved_between_buckets: u64,
    refused_starts: u64,
    virtual_seconds: u64,
}

/// The minimum, median, maximum and sum of a figure over all seeds.
#[derive(serde::Serialize, Default)]
struct Spread {
    least: u64,
    median: u64,
    most: u64,
    sum: u64,
}

impl Spread {
    fn of(mut numbers: Vec<u64>) -> Spread {
        numbers.sort_unstable();
        Spread {
            least: numbers.first().copied().unwrap_or_default(),
            median: numbers.get(numbers.len() / 2).copied().unwrap_or_default(),
            most: numbers.last().copied().unwrap_or_default(),
            sum: numbers.iter().sum(),
        }
    }
}

fn per_hour(seeds: u64, took: Duration) -> f64 {
    #[expect(clippy::cast_precision_loss, reason = "it is shown in whole seeds")]
    let seeds = seeds as f64;
    seeds * 3_600.0 / took.as_secs_f64().max(0.001)
}

impl Summary {
    /// Adds one seed's verdict.
    pub(crate) fn add(&mut self, verdict: Verdict) {
        self.seeds += 1;
        self.calls.push(verdict.calls);
        self.faults.push(verdict.fault_count());
        for (kind, times) in &verdict.faults {
            let effects = verdict.effects.get(kind).copied().unwrap_or_default();
            self.kinds.entry(kind.clone()).or_default().add(*times, effects);
        }
        for (label, (sent, taken)) in &verdict.orders {
            self.orders.entry(label.clone()).or_default().add(*sent, *taken);
        }
        self.joins += u64::from(verdict.joins);
        self.majority_gaps_ms.extend(Some(verdict.majority_gap_ms).filter(|ms| *ms > 0));
        self.entries += verdict.entries;
        self.leaderships += verdict.leaderships as u64;
        self.moved += verdict.moved;
        self.refused_starts += u64::from(verdict.refused_starts);
        self.virtual_ms += verdict.virtual_ms;
        if !verdict.is_clean() {
            self.failed.push(verdict);
        }
    }

    /// Returns whether every law was kept.
    pub(crate) fn is_clean(&self) -> bool {
        self.failed.is_empty() && self.errors.is_empty()
    }

    /// Returns the progress line.
    pub(crate) fn progress(&self, took: Duration) -> String {
        let faults: u64 = self.faults.iter().map(|one| u64::from(*one)).sum();
        let calls: u64 = self.calls.iter().sum();
        format!(
            "{:.0} seeds/h, {} failed; {calls} calls, {faults} faults of {} kinds, {} leaderships",
            per_hour(self.seeds, took),
            self.failed.len(),
            self.kinds.len(),
            self.leaderships
        )
    }

    /// Returns the figures.
    pub(crate) fn figures(self, from: u64, processes: usize, took: Duration) -> Figures {
        let hurt = self.faults.iter().filter(|one| **one > 0).map(|one| u64::from(*one));
        Figures {
            from,
            seeds: self.seeds,
            without_faults: self.faults.iter().filter(|one| **one == 0).count() as u64,
            faults: Spread::of(hurt.collect()),
            calls: Spread::of(self.calls),
            failed: self.failed,
            repeated_in_another_process: self.repeated,
            trouble: self.errors,
            processes,
            seconds: took.as_secs_f64(),
            seeds_per_hour: per_hour(self.seeds, took),
            faults_by_kind: self.kinds,
            orders_of_operators: self.orders,
            nodes_replaced: self.joins,
            majority_gaps_ms: Spread::of(self.majority_gaps_ms),
            entries: self.entries,
            leaderships: self.leaderships,
            units_moved_between_buckets: self.moved,
            refused_starts: self.refused_starts,
            virtual_seconds: self.virtual_ms / 1_000,
        }
    }

    /// Returns the final report.
    pub(crate) fn report(&self, from: u64, processes: usize, took: Duration) -> String {
        let hurt = self.faults.iter().filter(|one| **one > 0).map(|one| u64::from(*one));
        let (calls, faults) = (Spread::of(self.calls.clone()), Spread::of(hurt.collect()));
        let gaps = Spread::of(self.majority_gaps_ms.clone());
        let mut message = String::new();
        // One failure is printed in full. The sweep has printed a line for each.
        if let Some(verdict) = self.failed.iter().min_by_key(|one| one.seed) {
            writeln!(message, "{}", verdict.report()).expect("a string takes everything");
        }
        let (kinds, orders) = (table("fault", &self.kinds), table("order", &self.orders));
        write!(
            message,
            "{} seeds from {from} in {:.0} s on {processes} processes: {:.0} seeds/h\n\
             {} failed; {} were run in a second process too and left the same trace\n\
             calls: {} in all, {} at least, {} in the median\n\
             faults: {} in all, {} at least, {} in the median; {} seeds have none\n\
             a healthy majority's longest gap: {} ms in the median, {} ms at most\n\
             {kinds}{orders}\
             {} nodes replaced; {} entries checked for conservation; {} leaderships; {} units \
             moved between buckets; {} starts on a damaged log refused; {} s of virtual time",
            self.seeds,
            took.as_secs_f64(),
            per_hour(self.seeds, took),
            self.failed.len(),
            self.repeated,
            calls.sum,
            calls.least,
            calls.median,
            faults.sum,
            faults.least,
            faults.median,
            self.faults.iter().filter(|one| **one == 0).count(),
            gaps.median,
            gaps.most,
            self.joins,
            self.entries,
            self.leaderships,
            self.moved,
            self.refused_starts,
            self.virtual_ms / 1_000,
        )
        .expect("a string takes everything");
        message
    }
}

/// Formats the coverage, one line for each kind.
fn table(of: &str, rows: &BTreeMap<String, Coverage>) -> String {
    let mut message = format!("{of:<16} {:>8} {:>12} {:>8}\n", "drawn", "took effect", "seeds");
    for (name, Coverage { drawn, took_effect, seeds }) in rows {
        writeln!(message, "{name:<16} {drawn:>8} {took_effect:>12} {seeds:>8}")
            .expect("a string takes everything");
    }
    message
}

/// Prints the verdict of a single run.
pub(crate) fn tell_one(verdict: &Verdict) {
    let end = if verdict.is_clean() { "every law was kept" } else { "BROKEN" };
    println!(
        "seed {}: {end}; {} calls, {} decisions, {} faults, {} leaderships, {} entries, {} units \
         moved, {} s; trace hash {}",
        verdict.seed,
        verdict.calls,
        verdict.decisions,
        verdict.fault_count(),
        verdict.leaderships,
        verdict.entries,
        verdict.moved,
        verdict.virtual_ms / 1_000,
        verdict.hash
    );
    verdict.broken.iter().for_each(|law| println!("  {law}"));
}
