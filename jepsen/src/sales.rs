//! The probes of a healthy majority: while a fault lasts, each of its nodes is asked for a hold on
//! every shard.
//!
//! Probes leave in rounds, and no round waits for an earlier one. A request that hangs therefore
//! never lengthens a gap, and a quiet shop is idle between two rounds.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use crate::check::majority::GAP_MS_MAX;
use crate::client::Timeouts;
use crate::history::{Action, Kind, Process, Value, millis};
use crate::prober;
use crate::rng::Rng;
use crate::worker::{Context, Worker};

/// The most probes in flight: five rounds of ten nodes and 16 shards, twice over.
pub(crate) const PROBES_MAX: u64 = 1_600;
/// The deadline of a probe. A commit may need several slow syncs or round trips.
const DEADLINE_MS: u64 = 4_000;
/// The interval between two rounds beside the workloads.
pub(crate) const BUSY_INTERVAL: Duration = Duration::from_millis(500);
/// The interval in a quiet shop, and during a long fault, whose holds must fit one final read.
pub(crate) const QUIET_INTERVAL: Duration = Duration::from_secs(1);
/// A gap that has clearly passed the limit, also after a little starved time is deducted.
const GAP_MAX: Duration = Duration::from_millis(GAP_MS_MAX * 3 / 2);
/// The longest interval between two sales that count as steady.
const STEADY_GAP_MAX: Duration = Duration::from_millis(2_500);
/// How long the probes wait for steady sales, if the sales come with gaps within the limit.
const STEADY_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the probes' end is considered.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The demand on a healthy majority during one round of faults.
#[derive(Debug)]
pub(crate) struct SalesDemand {
    pub(crate) nodes: Vec<u64>,
    /// A placement without a key for each shard, in the order of the shards.
    pub(crate) probes: Vec<Value>,
    /// The start of the faults.
    pub(crate) since: Instant,
    pub(crate) interval: Duration,
    /// How long every node must have sold before the faults may end. With `None` they end on time.
    pub(crate) steady_for: Option<Duration>,
}

/// The latest run of steady sales of one node on one shard.
#[derive(Debug, Clone, Copy)]
struct Streak {
    first: Instant,
    last: Instant,
}

/// A probe that has ended.
#[derive(Debug)]
struct Answer {
    worker: Worker,
    node: u64,
    shard: u64,
    is_sale: bool,
}

/// The clients that send the probes.
#[derive(Debug)]
pub(crate) struct SalesProber {
    context: Context,
    /// The client numbers that are still unused.
    numbers: std::ops::Range<u64>,
    idle: Vec<Worker>,
    in_flight: JoinSet<Answer>,
}

impl SalesProber {
    /// Creates a prober that owns [`PROBES_MAX`] client numbers from `first_client` on.
    pub(crate) fn new(context: &Context, first_client: u64) -> SalesProber {
        let numbers = first_client..first_client + PROBES_MAX;
        SalesProber {
            context: context.clone(),
            numbers,
            idle: Vec::new(),
            in_flight: JoinSet::new(),
        }
    }

    /// Probes until `is_due` is set and the demand is decided, and records the period. Returns the
    /// number of probes for each shard.
    pub(crate) async fn watch(&mut self, demand: &SalesDemand, is_due: &AtomicBool) -> u64 {
        let mut streaks = BTreeMap::new();
        let mut rounds = tokio::time::interval(demand.interval);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut sent = 0;
        while !(is_due.load(Ordering::Relaxed) && demand.is_decided(&streaks, Instant::now())) {
            tokio::select! {
                _ = rounds.tick() => {
                    self.send_round(demand);
                    sent += demand.nodes.len() as u64;
                }
                Some(answer) = self.in_flight.join_next() => {
                    let Answer { worker, node, shard, is_sale } = answer.expect("no probe panics");
                    self.idle.push(worker);
                    if is_sale {
                        let before = streaks.get(&(node, shard)).copied();
                        streaks.insert((node, shard), Streak::after(before, Instant::now()));
                    }
                }
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
        let value = Value {
            nodes: Some(demand.nodes.clone()),
            shards: Some(demand.probes.len() as u64),
            span_ms: Some(millis(demand.since.elapsed())),
            ..Value::default()
        };
        self.context.recorder.record_info(Process::nemesis(), Action::Majority, value);
        sent
    }

    /// Waits for the last probes, so that none outlives its round of faults.
    pub(crate) async fn finish(&mut self) {
        while let Some(answer) = self.in_flight.join_next().await {
            self.idle.push(answer.expect("no probe panics").worker);
        }
    }

    fn send_round(&mut self, demand: &SalesDemand) {
        for node in demand.nodes.iter().copied() {
            for (shard, probe) in (0..).zip(&demand.probes) {
                let (mut worker, probe) = (self.take_worker(), Box::new(probe.clone()));
                self.in_flight.spawn(async move {
                    let kind = Box::pin(prober::place(&mut worker, node, &probe)).await.kind;
                    Answer { worker, node, shard, is_sale: kind == Kind::Ok }
                });
            }
        }
    }

    fn take_worker(&mut self) -> Worker {
        self.idle.pop().unwrap_or_else(|| {
            let number = self.numbers.next().expect("the deadline bounds the probes in flight");
            let rng = Rng::new(number, "probe");
            Worker::new(&self.context, number, rng, Timeouts::of_ms(DEADLINE_MS))
        })
    }
}

impl SalesDemand {
    /// Returns whether further probes would add nothing. `streaks` is keyed by node and shard.
    fn is_decided(&self, streaks: &BTreeMap<(u64, u64), Streak>, now: Instant) -> bool {
        let Some(steady_for) = self.steady_for else { return true };
        let all_sold = streaks.len() == self.nodes.len() * self.probes.len();
        if !all_sold {
            return now - self.since > GAP_MAX;
        }
        let gap = streaks.values().map(|streak| now - streak.last).max().unwrap_or_default();
        if gap > STEADY_GAP_MAX {
            return gap > GAP_MAX;
        }
        streaks.values().all(|streak| streak.last - streak.first >= steady_for)
            || now - self.since > STEADY_TIMEOUT
    }
}

impl Streak {
    fn after(before: Option<Streak>, sale: Instant) -> Streak {
        let goes_on = before.filter(|streak| sale - streak.last <= STEADY_GAP_MAX);
        Streak { first: goes_on.map_or(sale, |streak| streak.first), last: sale }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_lasts_until_sales_are_steady_or_the_limit_has_clearly_passed() {
        let since = Instant::now();
        let at = |second| since + Duration::from_secs(second);
        let demand = SalesDemand {
            nodes: vec![1],
            probes: vec![Value::default()],
            since,
            interval: BUSY_INTERVAL,
            steady_for: Some(Duration::from_secs(4)),
        };
        for (sales, now, expected) in [
            (&[][..], 11, false),
            (&[], 16, true),
            (&[1, 2, 3], 3, false),
            (&[1, 3, 5], 5, true),
            (&[1, 3, 5], 9, false),
            (&[1, 3, 5], 21, true),
            (&[1, 6, 7], 7, false),
            (&[8, 16, 24, 32], 32, true),
        ] {
            let streak =
                sales.iter().fold(None, |before, sale| Some(Streak::after(before, at(*sale))));
            let streaks = streak.map(|streak| ((1, 0), streak)).into_iter().collect();
            assert_eq!(demand.is_decided(&streaks, at(now)), expected, "{sales:?} at {now}");
        }
    }
}
