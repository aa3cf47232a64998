//! Metrics and queue accounting of one shard, updated by many threads.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_ledger::{Answer, Refusal};
use parking_lot::Mutex;

use super::call::GateLane;
use super::request::Outcome;
use super::status::{Histogram, Traffic};
use crate::runtime::{self, Instant, time_between};

/// Histogram bounds for durations, in seconds.
const SECONDS: [f64; 14] = [
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256,
    0.512, 1.024,
];
/// Histogram bounds for commands per entry.
const COMMANDS: [f64; 11] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

/// Defines the metric labels `REFUSALS`, and `refusal_kind`, which finds a refusal's index there.
macro_rules! refusal_labels {
    ($($variant:ident $(| $alike:ident)* => $label:literal,)*) => {
        const REFUSALS: &[&str] = &[$($label,)*];

        fn refusal_kind(refusal: &Refusal) -> usize {
            enum Kind { $($variant,)* }
            match refusal {
                Refusal::Line { why, .. } | Refusal::Final { why } => refusal_kind(why),
                $(Refusal::$variant { .. } $(| Refusal::$alike { .. })* => Kind::$variant as _,)*
            }
        }
    };
}

refusal_labels! {
    SoldOut | SoldOutWithList | WaitingListFull | UnitsTaken | NotAdjacent => "sold-out",
    InsufficientStock | OnRequest => "insufficient-stock",
    BuyerLimit => "buyer-limit",
    ItemPaused => "item-paused",
    ItemClosed => "item-closed",
    SaleNotOpen => "sale-not-open",
    KeyVoided => "key-voided",
    KeyReused => "idempotency-key-reused",
    HoldExpired | NotRenewed | Renewable => "hold-expired",
    HoldConfirmed => "hold-confirmed",
    HoldReleased | Emptied => "hold-released",
    NotSold => "not-sold",
    ExtendBudgetSpent => "extend-budget-spent",
    Invalid | Infeasible | UnitsAreNamed | Gathering | PartOfCart | Waiting | OpenWaits | Throttled
        | PartOfBundle
        | OtherStock => "validation",
    ItemNotFound => "item-not-found",
    RegionNotFound => "region-not-found",
    HoldNotFound => "hold-not-found",
    StockCommitted => "stock-committed",
    OpenHolds => "open-holds",
    UseAdjustments => "use-adjustments",
    RevisionMismatch | OrderChanged => "revision-mismatch",
    NotOwner | Unexpanded | NotLocal | LinesEnding | MayBeFiled | NotCompared | LinesUnread
        | OrderDecides | Referred | Unreferred | ShipmentsUnread | StockMoving => "not-owner",
    Undecided => "choice-required",
    PaidTwice => "paid-twice",
    TransferRefused => "transfer-refused",
    UnderWay => "under-way",
    NotUnderWay => "not-under-way",
    NotAnswered => "not-answered",
    LowerInSteps => "lower-in-steps",
    RegionClosed => "region-closed",
    NotAdmitted => "not-admitted",
    HoldShipped => "hold-shipped",
    NotReplaceable => "not-replaceable",
}

#[derive(Debug)]
struct CounterArray<const N: usize>([AtomicU64; N]);

impl<const N: usize> Default for CounterArray<N> {
    fn default() -> Self {
        CounterArray([const { AtomicU64::new(0) }; N])
    }
}

/// A histogram with `N` buckets, the last of which has no upper bound.
#[derive(Debug, Default)]
struct AtomicHistogram<const N: usize> {
    counts: CounterArray<N>,
    /// In millionths, so that it fits an integer.
    sum_millionths: AtomicU64,
}

impl<const N: usize> AtomicHistogram<N> {
    fn record(&self, bounds: &[f64], value: f64) {
        let cell = bounds.iter().position(|bound| value <= *bound);
        self.counts.0[cell.unwrap_or(bounds.len())].fetch_add(1, Ordering::Relaxed);
        self.sum_millionths.fetch_add((value * 1e6) as u64, Ordering::Relaxed);
    }

    fn snapshot(&self, bounds: &[f64]) -> Histogram {
        Histogram {
            bounds: bounds.to_vec(),
            counts: self.counts.0.iter().map(|count| count.load(Ordering::Relaxed)).collect(),
            sum: self.sum_millionths.load(Ordering::Relaxed) as f64 / 1e6,
        }
    }
}

/// The capacity of a shard's queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LaneLimits {
    /// The capacity of both lanes together.
    pub(crate) all_max: usize,
    /// The part of `all_max` that placements cannot use.
    pub(crate) kept_for_finishes: usize,
}

/// The number of grants in a row from which a refusal is unlikely.
const GRANTS_IN_ROW_MIN: u64 = 64;

/// One shard's meter.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    granted: AtomicU64,
    /// Holds with facts that were granted since the last refusal or answer from memory.
    grants_in_row: AtomicU64,
    replayed: AtomicU64,
    refused: CounterArray<{ REFUSALS.len() }>,
    from_memory: AtomicU64,
    unknown: AtomicU64,
    paused: AtomicU64,
    shed: AtomicU64,
    forwarded: AtomicU64,
    commands: AtomicU64,
    entries: AtomicU64,
    /// The number of submitted, unanswered statements in each lane.
    queued_places: AtomicU64,
    queued_finishes: AtomicU64,
    in_flight: AtomicU64,
    parked: AtomicU64,
    /// When the oldest undecided entry was proposed.
    oldest_proposal: Mutex<Option<Instant>>,
    commit_seconds: AtomicHistogram<{ SECONDS.len() + 1 }>,
    apply_seconds: AtomicHistogram<{ SECONDS.len() + 1 }>,
    batch_commands: AtomicHistogram<{ COMMANDS.len() + 1 }>,
}

impl Meter {
    fn queued(&self, lane: GateLane) -> &AtomicU64 {
        match lane {
            GateLane::Place => &self.queued_places,
            GateLane::Finish => &self.queued_finishes,
        }
    }

    /// Reserves room in a lane for up to `count` statements and returns how many fit. Placements
    /// may fill only their share; other statements may use all remaining room.
    pub(crate) fn enter(&self, lane: GateLane, count: u64, limits: LaneLimits) -> u64 {
        let all = limits.all_max as u64;
        let kept = limits.kept_for_finishes as u64;
        let max = match lane {
            GateLane::Place => all.saturating_sub(kept),
            GateLane::Finish => {
                all.saturating_sub(self.queued_places.load(Ordering::Acquire)).max(kept)
            }
        };
        let queued = self.queued(lane);
        let before = queued.fetch_add(count, Ordering::AcqRel);
        let entered = count.min(max.saturating_sub(before));
        queued.fetch_sub(count - entered, Ordering::AcqRel);
        self.shed.fetch_add(count - entered, Ordering::Relaxed);
        entered
    }

    /// Releases room in a lane.
    pub(crate) fn leave(&self, lane: GateLane, count: u64) {
        self.queued(lane).fetch_sub(count, Ordering::AcqRel);
    }

    pub(crate) fn count_failure(&self, outcome: &Outcome) {
        match outcome {
            Outcome::Unknown => self.unknown.fetch_add(1, Ordering::Relaxed),
            Outcome::Paused(_) => self.paused.fetch_add(1, Ordering::Relaxed),
            Outcome::Overloaded | Outcome::Late => self.shed.fetch_add(1, Ordering::Relaxed),
            Outcome::Answered(_)
            | Outcome::Found(_)
            | Outcome::InFlight
            | Outcome::Elsewhere { .. }
            | Outcome::NotServing(_)
            | Outcome::Unsupported => 0,
        };
    }

    pub(crate) fn count_shed(&self) {
        self.shed.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts an answer from memory or from an applied entry.
    pub(crate) fn answered(&self, answer: &Answer, from_memory: bool) {
        if from_memory {
            self.from_memory.fetch_add(1, Ordering::Relaxed);
        }
        if from_memory || matches!(answer, Answer::Refused(_)) {
            self.grants_in_row.store(0, Ordering::Relaxed);
        }
        if let Answer::Placed(_) = answer {
            self.granted.fetch_add(1, Ordering::Relaxed);
        } else if let Answer::Refused(Refusal::Unexpanded { .. } | Refusal::NotLocal) = answer {
            // No caller sees it: the placement comes again in another form.
        } else if let Answer::Refused(refusal) = answer {
            self.refused.0[refusal_kind(refusal)].fetch_add(1, Ordering::Relaxed);
        } else if let Answer::Hold { replayed, .. }
        | Answer::Item { replayed, .. }
        | Answer::Voided { replayed } = answer
            && *replayed
        {
            self.replayed.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts a new hold whose answer is a whole view instead of `Answer::Placed`, and the
    /// `lines` that its command has placed.
    pub(crate) fn granted_with_facts(&self, lines: usize) {
        self.granted.fetch_add(1 + lines as u64, Ordering::Relaxed);
        self.grants_in_row.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn granted_lines(&self, lines: usize) {
        self.granted.fetch_add(lines as u64, Ordering::Relaxed);
    }

    /// Returns whether the next placement with options will probably be granted too.
    pub(crate) fn expects_grant(&self) -> bool {
        self.grants_in_row.load(Ordering::Relaxed) >= GRANTS_IN_ROW_MIN
    }

    pub(crate) fn forwarded(&self, statements: usize) {
        self.forwarded.fetch_add(statements as u64, Ordering::Relaxed);
    }

    pub(crate) fn proposed(&self, commands: u64) {
        self.entries.fetch_add(1, Ordering::Relaxed);
        self.commands.fetch_add(commands, Ordering::Relaxed);
        self.batch_commands.record(&COMMANDS, commands as f64);
    }

    pub(crate) fn committed(&self, took: Duration) {
        self.commit_seconds.record(&SECONDS, took.as_secs_f64());
    }

    pub(crate) fn applied(&self, took: Duration) {
        self.apply_seconds.record(&SECONDS, took.as_secs_f64());
    }

    pub(crate) fn depth(&self, in_flight: usize, parked: usize) {
        self.in_flight.store(in_flight as u64, Ordering::Relaxed);
        self.parked.store(parked as u64, Ordering::Relaxed);
    }

    pub(crate) fn note_oldest_proposal(&self, proposed_at: Option<Instant>) {
        *self.oldest_proposal.lock() = proposed_at;
    }

    /// Returns how long the oldest undecided entry has waited.
    pub(crate) fn commit_wait(&self) -> Duration {
        let proposed_at = *self.oldest_proposal.lock();
        proposed_at.map_or(Duration::ZERO, |at| time_between(at, runtime::now()))
    }

    pub(crate) fn traffic(&self) -> Traffic {
        let of = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let refused = REFUSALS.iter().zip(&self.refused.0);
        Traffic {
            granted: of(&self.granted),
            replayed: of(&self.replayed),
            refused: refused.map(|(label, count)| ((*label).to_owned(), of(count))).collect(),
            from_memory: of(&self.from_memory),
            unknown: of(&self.unknown),
            paused: of(&self.paused),
            shed: of(&self.shed),
            forwarded: of(&self.forwarded),
            commands: of(&self.commands),
            entries: of(&self.entries),
            queued: of(&self.queued_places) + of(&self.queued_finishes),
            in_flight: of(&self.in_flight),
            parked: of(&self.parked),
            commit_seconds: self.commit_seconds.snapshot(&SECONDS),
            apply_seconds: self.apply_seconds.snapshot(&SECONDS),
            batch_commands: self.batch_commands.snapshot(&COMMANDS),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: LaneLimits = LaneLimits { all_max: 8, kept_for_finishes: 3 };

    fn entered(meter: &Meter, lane: GateLane) -> u64 {
        (0..20).map(|_| meter.enter(lane, 1, LIMITS)).sum()
    }

    #[test]
    fn placements_can_never_fill_the_places_kept_for_finishes() {
        let meter = Meter::default();
        assert_eq!(entered(&meter, GateLane::Place), 5);
        assert_eq!(entered(&meter, GateLane::Finish), 3);
        meter.leave(GateLane::Place, 1);
        assert_eq!(entered(&meter, GateLane::Place), 1, "each lane gives back its own");
        meter.leave(GateLane::Place, 3);
        assert_eq!(meter.enter(GateLane::Place, 20, LIMITS), 3, "of many at once, as many as fit");
        assert_eq!(entered(&meter, GateLane::Place), 0);
        assert_eq!(meter.traffic().shed, 15 + 17 + 19 + 17 + 20);
    }
}
