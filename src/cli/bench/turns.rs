//! Compares loads in one run. Each has its own cluster, and they take short turns.
//!
//! A machine's speed drifts by more than most differences between two settings. It hardly drifts
//! within a second, so the ratio of neighbouring turns is steady where that of two runs is not.
//!
//! A waiting cluster is not suspended, because a turn is as long as an election timeout. Its idle
//! work and its checkpoints take CPU time from the other load, so only the ratio is a result.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Args, Command, FromArgMatches};
use holdfast_server::runtime::{now, sleep, timeout};
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};

use super::load::{LoadPlan, RunningLoad};
use super::machine::CpuReading;
use super::readout::Readout;
use super::report::{OTHERS_MAX, describe_run, per_second, rounded};
use super::tally::LoadTally;
use super::testbed::Testbed;
use super::{Bench, Workload, run, security, shop};
use crate::error::usage_cause;
use crate::output::progress::bar;
use crate::{CliError, GlobalArgs};

/// The time for which a load may start requests.
const TURN: Duration = Duration::from_millis(250);
/// The pause after a turn, in which lagging followers finish their work.
const SETTLE: Duration = Duration::from_millis(30);
/// The longest wait for the last responses of a turn.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between checks whether a load has sold everything.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The measured turns of one load.
#[derive(Default)]
pub(super) struct TurnRates {
    /// The decisions and the length of each turn.
    turns: Vec<(u64, Duration)>,
    pub(super) tally: LoadTally,
    /// Whether other processes used too much CPU.
    pub(super) disturbed: bool,
}

impl TurnRates {
    /// Returns the decisions per second over all turns.
    pub(super) fn per_second(&self) -> f64 {
        let decisions = self.turns.iter().map(|turn| turn.0).sum();
        per_second(decisions, self.turns.iter().map(|turn| turn.1).sum())
    }

    /// Returns the ratio of the two rates, and twice its standard error if there are several turns.
    pub(super) fn ratio_to(&self, other: &TurnRates) -> (f64, Option<f64>) {
        let own = self.per_second();
        let base = other.per_second().max(1e-9);
        let ratio = own / base;
        let count = self.turns.len() as f64;
        let pairs = self.turns.iter().zip(&other.turns);
        let rate = |&(decisions, time): &(u64, Duration)| per_second(decisions, time);
        let squares: f64 = pairs.map(|(a, b)| (rate(a) - ratio * rate(b)).powi(2)).sum();
        (ratio, (count > 1.0).then(|| 2.0 * (squares / (count * (count - 1.0))).sqrt() / base))
    }
}

/// A load that waits for its next turn. Dropping it ends the load.
struct PausedLoad<'a> {
    testbed: Testbed<'a>,
    running: RunningLoad,
    gate: Arc<RwLock<()>>,
    closed: Option<OwnedRwLockWriteGuard<()>>,
    turns: Vec<(u64, Duration)>,
}

impl<'a> PausedLoad<'a> {
    /// Starts a load that may take turns for `lasts`.
    async fn start(testbed: Testbed<'a>, lasts: Duration) -> Result<Self, CliError> {
        let gate = Arc::new(RwLock::new(()));
        let closed = Some(Arc::clone(&gate).write_owned().await);
        let plan = run::routed_plan(&testbed).await?;
        let mut plan = LoadPlan { gate: Some(Arc::clone(&gate)), ..plan.open_ended() };
        plan.duration += lasts;
        let running = testbed.start(plan)?;
        Ok(PausedLoad { testbed, running, gate, closed, turns: Vec::new() })
    }

    /// Lets the load send for `length`, and waits for its last responses.
    async fn take_turn(&mut self, length: Duration) -> Result<(u64, Duration), CliError> {
        let shared = &self.running.shared;
        let before = shared.decided.load(Ordering::Relaxed);
        let begun = now();
        self.closed = None;
        while now() - begun < length && !shared.is_over() {
            sleep(POLL_INTERVAL).await;
        }
        let closed = timeout(DRAIN_TIMEOUT, Arc::clone(&self.gate).write_owned()).await;
        let silent = |_| CliError::Unavailable("a cluster stopped responding to its load".into());
        self.closed = Some(closed.map_err(silent)?);
        let turn = (shared.decided.load(Ordering::Relaxed) - before, now() - begun);
        sleep(SETTLE).await;
        Ok(turn)
    }

    /// Ends the load, and verifies it as any other run.
    async fn finish(mut self, disturbed: bool) -> Result<TurnRates, CliError> {
        let shared = Arc::clone(&self.running.shared);
        shared.stop();
        drop(self.closed);
        let tally = self.running.watch("stopping").await?;
        self.testbed.finish(&shared.plan.requests, &tally).await?;
        Ok(TurnRates { turns: self.turns, tally, disturbed })
    }
}

/// Gives each load the first one's warm-up and duration, or less if one has sold everything.
pub(super) async fn measure(loads: &[(Bench, &GlobalArgs)]) -> Result<Vec<TurnRates>, CliError> {
    let Some((first, _)) = loads.first() else { return Ok(Vec::new()) };
    let lasts = (first.warm_up + 2 * first.duration) * loads.len() as u32;
    let mut paused = Vec::new();
    for (bench, global) in loads {
        let testbed = Box::pin(Testbed::open(bench, global)).await?;
        paused.push(Box::pin(PausedLoad::start(testbed, lasts)).await?);
    }
    for load in paused.iter_mut().filter(|_| !first.warm_up.is_zero()) {
        load.running.shared.is_warming_up.store(true, Ordering::Relaxed);
        load.take_turn(first.warm_up).await?;
        load.running.shared.is_warming_up.store(false, Ordering::Relaxed);
    }
    let pids: Vec<u32> = paused.iter().flat_map(|load| load.testbed.pids()).collect();
    let cpu = CpuReading::take(&pids).filter(|_| !pids.is_empty());
    let rounds = first.duration.div_duration_f64(TURN).ceil() as u64;
    let indicator = bar(rounds, "taking turns");
    for _ in 0..rounds {
        if paused.iter().any(|load| load.running.shared.is_over()) {
            break;
        }
        for load in &mut paused {
            let turn = load.take_turn(TURN).await?;
            load.turns.push(turn);
        }
        indicator.inc(1);
    }
    drop(indicator);
    let cpu = cpu.and_then(|before| before.used_since(&pids));
    let disturbed = cpu.is_some_and(|cpu| cpu.others > OTHERS_MAX);
    let mut rates = Vec::new();
    for load in paused {
        rates.push(Box::pin(load.finish(disturbed)).await?);
    }
    Ok(rates)
}

/// `--against`: reports the ratio of the run's rate to that of the workload in `arguments`.
pub(super) async fn compare(
    bench: &Bench,
    arguments: &str,
    global: &GlobalArgs,
) -> Result<Readout, CliError> {
    let mut other = parse(arguments, bench)?;
    let mut other_global = global.clone();
    let _secrets = security::prepare(&mut other, &mut other_global)?;
    let loads = [(bench.with_own_data(), global), (other.with_own_data(), &other_global)];
    let rates = Box::pin(measure(&loads)).await?;
    let (ratio, margin) = rates[0].ratio_to(&rates[1]);
    Ok(Readout::of(&describe_run(bench))
        .with("decisions_per_s", "decisions", rates[0].per_second().round() as u64, "/s")
        .with("against", "against", describe_run(&other), "")
        .with("against_per_s", "its decisions", rates[1].per_second().round() as u64, "/s")
        .with("ratio", "ratio", rounded(ratio), "")
        .with("plus_or_minus", "plus or minus", margin.map(rounded), "")
        .with("turns", "turns", rates[0].turns.len(), "")
        .disturbed(rates[0].disturbed))
}

/// Reads the second workload. It takes `--cluster` and `--data` from the first unless it has them.
fn parse(arguments: &str, first: &Bench) -> Result<Bench, CliError> {
    let command = Bench::augment_args(Command::new("--against").no_binary_name(true));
    let malformed = |error: clap::Error| {
        let text = usage_cause(&error).unwrap_or_else(|| error.to_string());
        let first_paragraph = text.lines().map(str::trim).take_while(|line| !line.is_empty());
        let cause = Vec::from_iter(first_paragraph).join(" ");
        CliError::Usage(format!("--against takes a workload and its flags: {cause}"))
    };
    let matches = command.try_get_matches_from(arguments.split_whitespace()).map_err(malformed)?;
    let is_given = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
    if is_given("duration") || is_given("warm_up") {
        let rule = "both workloads share --duration and --warm-up: give them outside --against";
        return Err(CliError::Usage(rule.into()));
    }
    let other = Bench::from_arg_matches(&matches).map_err(malformed)?;
    let cluster = other.cluster.or(first.cluster);
    let data = other.data.clone();
    let mut other = Bench { cluster, data: data.or_else(|| first.data.clone()), ..other };
    other.check_flags()?;
    shop::prepare(&mut other)?;
    for bench in [first, &other] {
        use Workload::{Batch, LifeCycle, NotAdmitted, Shop, SoldOut, Unary};
        let is_steady =
            matches!(bench.mode, Unary | Batch | SoldOut | NotAdmitted | LifeCycle | Shop);
        if !is_steady || bench.kill_leader || bench.compare_empty || other.against.is_some() {
            let rule = "--against compares two of `unary`, `batch`, `sold-out`, `not-admitted`, \
                        `life-cycle` and `shop`, without --kill-leader and --compare-empty";
            return Err(CliError::Usage(rule.into()));
        }
    }
    Ok(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates(decisions: &[u64]) -> TurnRates {
        let turns = decisions.iter().map(|count| (*count, Duration::from_secs(1))).collect();
        TurnRates { turns, ..TurnRates::default() }
    }

    #[test]
    fn drift_that_both_loads_share_leaves_no_margin() {
        assert_eq!(rates(&[50, 100, 150]).ratio_to(&rates(&[100, 200, 300])), (0.5, Some(0.0)));
        assert_eq!(rates(&[90, 110]).ratio_to(&rates(&[100, 100])), (1.0, Some(0.2)));
        assert_eq!(rates(&[90]).ratio_to(&rates(&[100])), (0.9, None));
    }
}
