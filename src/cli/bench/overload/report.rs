//! The figures of each phase, and the time of the recovery.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_server::runtime::Instant;
use serde_json::{Value, json};

use super::checkout::{Checkout, CheckoutOutcome};
use super::crowd::{Arrivals, PAYMENT_TIME};
use super::probes::Probe;
use crate::latency::Latencies;
use crate::output::format::{self, duration, grouped, millis};
use crate::output::table;

/// A buyer counts as served at once if the checkout takes at most this long beside its payment.
const PROMPT: Duration = Duration::from_secs(1);
/// A load that starts its buyers later than this was itself overloaded.
const LATENESS_MAX: Duration = Duration::from_millis(250);
/// The width of the bar that shows the whole capacity.
const BAR_WIDTH: usize = 10;

/// A time with a steady rate of arrivals.
#[derive(Debug, Clone, Copy)]
pub(super) struct Phase {
    /// The rate as a multiple of the capacity.
    pub(super) load: f64,
    pub(super) begin: Instant,
    pub(super) end: Instant,
    pub(super) arrivals: Arrivals,
}

impl Phase {
    fn contains(&self, at: Instant) -> bool {
        (self.begin..self.end).contains(&at)
    }

    fn per_second(&self, count: usize) -> f64 {
        count as f64 / (self.end - self.begin).as_secs_f64()
    }
}

/// Everything that the phases have recorded.
pub(super) struct RushRecord {
    /// The buyers that the cluster serves in a second.
    pub(super) capacity: f64,
    pub(super) phases: Vec<Phase>,
    pub(super) checkouts: Vec<Checkout>,
    /// False with the Rust client, which does not report its single attempts.
    pub(super) shows_attempts: bool,
    /// The numbers of the buyers who never learned of their hold.
    pub(super) abandoned: BTreeSet<u64>,
    /// The checkouts of the tenant with few calls.
    pub(super) quiet: Vec<Checkout>,
    pub(super) probes: Vec<Probe>,
}

/// The figures of one phase. A buyer counts where the placement ends, and as served where the
/// checkout ends.
#[derive(Debug, Default)]
struct PhaseFigures {
    sold: usize,
    refused: usize,
    shed: u64,
    gave_up: u64,
    paid: u64,
    unconfirmed: u64,
    /// The holds that went to a caller who had left, and those of them that nobody found.
    unheard: u64,
    abandoned: u64,
    placements: Latencies,
    confirms: Latencies,
    quiet: Latencies,
    probes: usize,
    probes_failed: usize,
}

impl RushRecord {
    fn figures(&self, phase: &Phase) -> PhaseFigures {
        let mut figures = PhaseFigures::default();
        let last_end = self.phases.last().map(|last| last.end);
        for checkout in &self.checkouts {
            if phase.contains(checkout.ended) {
                figures.sold += usize::from(checkout.is_sold());
                figures.refused += usize::from(checkout.outcome == CheckoutOutcome::Refused);
            }
            let outlasts_run = last_end == Some(phase.end) && checkout.placed >= phase.end;
            if phase.contains(checkout.placed) || outlasts_run {
                figures.add(checkout, self.abandoned.contains(&checkout.number));
            }
        }
        for checkout in self.quiet.iter().filter(|it| phase.contains(it.began)) {
            figures.quiet.record(checkout.placed - checkout.began);
        }
        for probe in self.probes.iter().filter(|it| phase.contains(it.began)) {
            figures.probes += 1;
            figures.probes_failed += usize::from(!probe.has_passed);
        }
        figures
    }

    /// Returns the time from the start of the last phase until 99 in 100 of each second's buyers
    /// are served at once. `None` if its last second falls short of that.
    pub(super) fn recovery(&self) -> Option<Duration> {
        let last = self.phases.last()?;
        let seconds = (last.end - last.begin).as_secs().max(1);
        let mut arrived = vec![0_u64; seconds as usize];
        let mut late = arrived.clone();
        for checkout in self.checkouts.iter().filter(|it| last.contains(it.began)) {
            let second = (checkout.began - last.begin).as_secs().min(seconds - 1) as usize;
            let is_prompt = checkout.ended - checkout.began <= PAYMENT_TIME + PROMPT;
            arrived[second] += 1;
            late[second] += u64::from(!(checkout.is_served() && is_prompt));
        }
        let is_well = |(arrived, late): &(u64, u64)| *arrived > 0 && late * 100 <= *arrived;
        let well = arrived.into_iter().zip(late).rev().take_while(is_well).count() as u64;
        (well > 0).then(|| Duration::from_secs(seconds - well))
    }

    /// Returns whether the load was too slow or had too few callers to offer its rates.
    pub(super) fn was_load_limited(&self) -> bool {
        let is_limited = |it: &Arrivals| it.without_caller > 0 || it.lateness_max > LATENESS_MAX;
        self.phases.iter().any(|phase| is_limited(&phase.arrivals))
    }

    pub(super) fn phases_json(&self) -> Value {
        let of_phase = |phase: &Phase| {
            let figures = self.figures(phase);
            let served = phase.per_second(figures.sold + figures.refused);
            json!({
                "load": phase.load,
                "offered_per_s": phase.per_second(phase.arrivals.started as usize).round(),
                "sold_per_s": phase.per_second(figures.sold).round(),
                "refused_per_s": phase.per_second(figures.refused).round(),
                "served_share_of_capacity": (served / self.capacity * 100.0).round() / 100.0,
                "shed": self.shows_attempts.then_some(figures.shed),
                "gave_up": figures.gave_up,
                "paid": figures.paid,
                "paid_unconfirmed": figures.unconfirmed,
                "holds_unheard": self.shows_attempts.then_some(figures.unheard),
                "holds_abandoned": figures.abandoned,
                "placement_ms": figures.placements.to_json(),
                "confirm_ms": figures.confirms.to_json(),
                "quiet_tenant_ms": figures.quiet.to_json(),
                "probes": figures.probes,
                "probes_failed": figures.probes_failed,
                "buyers_without_caller": phase.arrivals.without_caller,
                "load_late_ms": millis(phase.arrivals.lateness_max),
            })
        };
        self.phases.iter().map(of_phase).collect()
    }

    /// Returns a table with a column for each phase.
    pub(super) fn phases_table(&self) -> comfy_table::Table {
        let mut header = vec!["load".to_owned()];
        header.extend(self.phases.iter().map(|phase| format!("{} x", phase.load)));
        let mut table = table(&Vec::from_iter(header.iter().map(String::as_str)));
        let all = Vec::from_iter(self.phases.iter().map(|phase| (phase, self.figures(phase))));
        let mut row = |name: &str, cell: &dyn Fn(&Phase, &PhaseFigures) -> String| {
            let cells = all.iter().map(|(phase, figures)| cell(phase, figures));
            table.add_row(std::iter::once(name.to_owned()).chain(cells));
        };
        row("buyers a second", &|phase, _| {
            grouped(phase.per_second(phase.arrivals.started as usize))
        });
        row("sold a second", &|phase, it| grouped(phase.per_second(it.sold)));
        row("refused a second", &|phase, it| grouped(phase.per_second(it.refused)));
        row("both, of the capacity", &|phase, it| {
            let share = phase.per_second(it.sold + it.refused) / self.capacity;
            let bar = format::bar((share.min(1.0) * 100.0) as u64, 100, BAR_WIDTH);
            format!("{bar} {share:.2}")
        });
        row("buyers who gave up", &|_, it| grouped(it.gave_up as f64));
        row("placement p50 / p99", &|_, it| usual_and_slow(&it.placements));
        row("confirm p50 / p99", &|_, it| usual_and_slow(&it.confirms));
        row("quiet tenant p50 / p99", &|_, it| usual_and_slow(&it.quiet));
        row("paid, and unconfirmed", &|_, it| format!("{} of {}", it.unconfirmed, it.paid));
        if self.shows_attempts {
            row("attempts shed", &|_, it| grouped(it.shed as f64));
            row("holds whose caller had left", &|_, it| grouped(it.unheard as f64));
        }
        row("abandoned holds", &|_, it| grouped(it.abandoned as f64));
        row("failed probes", &|_, it| format!("{} of {}", it.probes_failed, it.probes));
        table
    }
}

impl PhaseFigures {
    fn add(&mut self, checkout: &Checkout, is_abandoned: bool) {
        self.shed += checkout.shed;
        self.unheard += u64::from(checkout.was_unheard || is_abandoned);
        self.abandoned += u64::from(is_abandoned);
        match checkout.outcome {
            CheckoutOutcome::Sold { confirm_took, .. } => {
                self.paid += 1;
                self.confirms.record(confirm_took);
            }
            CheckoutOutcome::Unconfirmed | CheckoutOutcome::Failed(_) => {
                self.paid += 1;
                self.unconfirmed += 1;
            }
            CheckoutOutcome::Refused => {}
            CheckoutOutcome::GaveUp | CheckoutOutcome::Unknown => return self.gave_up += 1,
        }
        self.placements.record(checkout.placed - checkout.began);
    }
}

fn usual_and_slow(times: &Latencies) -> String {
    if times.0.is_empty() {
        return "-".to_owned();
    }
    format!("{} / {}", duration(times.at(0.5)), duration(times.at(0.99)))
}

#[cfg(test)]
mod tests {
    use holdfast_server::runtime::now;

    use super::*;

    /// Returns a last phase of five seconds with ten buyers in each, who are served except in the
    /// given seconds.
    fn record(bad_seconds: &[u64]) -> RushRecord {
        let begin = now();
        let checkout = |number: u64| {
            let began = begin + Duration::from_millis(number * 100);
            let is_bad = bad_seconds.contains(&(number / 10));
            let outcome = if is_bad { CheckoutOutcome::GaveUp } else { CheckoutOutcome::Refused };
            let shed = u64::from(is_bad);
            let was_unheard = false;
            Checkout { number, began, placed: began, ended: began, outcome, shed, was_unheard }
        };
        let end = begin + Duration::from_secs(5);
        RushRecord {
            capacity: 20.0,
            phases: vec![Phase { load: 0.5, begin, end, arrivals: Arrivals::default() }],
            checkouts: (0..50).map(checkout).collect(),
            shows_attempts: true,
            abandoned: BTreeSet::from([0]),
            quiet: Vec::new(),
            probes: Vec::new(),
        }
    }

    #[test]
    fn recovery_begins_after_the_last_bad_second() {
        assert_eq!(record(&[]).recovery(), Some(Duration::ZERO));
        assert_eq!(record(&[0, 2]).recovery(), Some(Duration::from_secs(3)));
        assert_eq!(record(&[4]).recovery(), None);
    }

    #[test]
    fn buyers_who_gave_up_are_not_served() {
        let phase = &record(&[0]).phases_json()[0];
        assert_eq!(phase["served_share_of_capacity"], 0.4);
        assert_eq!(phase["gave_up"], 10);
        assert_eq!(phase["shed"], 10);
        assert_eq!(phase["holds_abandoned"], 1);
    }
}
