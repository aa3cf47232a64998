//! The schedule: which faults a run injects, and when.
//!
//! Short faults come in shuffled passes over all kinds. Long faults and gray faults are spaced
//! evenly over the run. With several builds, one node changes its build after every round.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::history::millis;
use crate::nemesis::{Family, Fault, FaultTally, Nemesis};
use crate::prober::Prober;
use crate::profile::Profile;
use crate::rng::Rng;
use crate::run::RunPlan;
use crate::verdict::Minimum;

/// The share of rounds that combine two faults.
const PAIRS_PERCENT: u64 = 30;
/// The shortest runs that draw one long fault, and every long fault.
const ONE_LONG_FROM: Duration = Duration::from_secs(120);
const ALL_LONG_FROM: Duration = Duration::from_secs(600);
/// The longest interval between two long faults.
const LONG_INTERVAL_MAX: Duration = Duration::from_secs(300);

/// The gray faults of a run too short for all of them. Half of them must be proven.
const GRAY_DRAWN: usize = 4;
/// The longest interval between two gray faults.
const GRAY_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The attempts at `part-shard` before the first pass. A run needs one, and a pass may not finish.
const PART_SHARD_ATTEMPTS: u64 = 4;

/// The faults that a run has yet to inject.
#[derive(Debug)]
pub(crate) struct Schedule {
    rng: Rng,
    /// The kinds that each pass contains, and the rest of the current pass.
    pool: Vec<Fault>,
    pass: Vec<Fault>,
    may_overlap: bool,
    /// The long faults in their order, and how many kinds of them the run must prove.
    long: VecDeque<Fault>,
    long_wanted: u32,
    /// The gray faults in their order, and how many kinds of them the run must prove.
    gray: VecDeque<Fault>,
    gray_wanted: u64,
    /// The rounds that the run injects even after its time: one for each named fault.
    rounds_owed: usize,
    /// The direction in which builds change. `None` if they do not.
    rolling: Option<Fault>,
    /// How often all nodes have reached the newest or the oldest build.
    rollouts: u64,
}

impl Schedule {
    /// Plans a run. Faults that this machine cannot inject are added to `skipped`.
    pub(crate) fn plan(
        run_plan: &RunPlan,
        cluster: &Cluster,
        nemesis: &mut Nemesis,
        skipped: &mut Vec<String>,
    ) -> Schedule {
        let named = !run_plan.faults.is_empty();
        let mut pool = Vec::new();
        for fault in Fault::ALL.iter().copied() {
            let wanted = if named {
                run_plan.faults.contains(&fault)
            } else {
                // An older build may not know how to sell through a gray fault or a crowd, and
                // does not notice an old copy.
                let needs_new_build =
                    fault.is_gray() || fault == Fault::Crowd || fault.puts_back_a_copy();
                fits(fault, run_plan.profile.faults_for)
                    && fault.misfit(&cluster.plan).is_none()
                    && !(needs_new_build && run_plan.binaries.len() > 1)
            };
            if !wanted || run_plan.no_faults {
                continue;
            }
            if let Some(why) = fault.lacks(cluster) {
                nemesis.skip(fault, &why);
                skipped.push(format!("fault {}: {why}", fault.name()));
            } else if !fault.changes_build() {
                pool.push(fault);
            }
        }
        let rolling =
            (run_plan.binaries.len() > 1 && !run_plan.no_faults).then_some(Fault::Upgrade);
        Schedule {
            rolling,
            may_overlap: !run_plan.no_overlap,
            ..Schedule::new(run_plan.seed, pool, named, run_plan.profile.faults_for)
        }
    }

    /// Long and gray faults that were `named` on the command line stay in the passes.
    fn new(seed: u64, faults: Vec<Fault>, named: bool, length: Duration) -> Schedule {
        let mut rng = Rng::new(seed, "schedule");
        let (mut long, pool): (Vec<_>, Vec<_>) =
            faults.into_iter().partition(|fault| fault.is_long() && !named);
        rng.shuffle(&mut long);
        let kinds = u32::try_from(long.len()).expect("a few kinds");
        let long_wanted = if length >= ALL_LONG_FROM { kinds } else { kinds.min(1) };
        let (gray, pool): (_, Vec<_>) =
            pool.into_iter().partition(|fault| fault.is_gray() && !named);
        let gray = order_gray(gray, seed, length);
        let gray_wanted = if length >= ALL_LONG_FROM { gray.len() } else { gray.len() / 2 };
        Schedule {
            rng,
            gray: gray.into(),
            gray_wanted: gray_wanted as u64,
            rounds_owed: if named { pool.len() } else { 0 },
            pool,
            pass: Vec::new(),
            may_overlap: true,
            long: long.into(),
            long_wanted,
            rolling: None,
            rollouts: 0,
        }
    }

    /// Returns whether the passes contain a fault.
    pub(crate) fn has(&self, fault: Fault) -> bool {
        self.pool.contains(&fault)
    }

    /// Injects faults until the profile's time is over or the cluster stops recovering.
    pub(crate) async fn run(
        &mut self,
        profile: &Profile,
        cluster: &mut Cluster,
        nemesis: &mut Nemesis,
        prober: &mut Prober,
    ) {
        let began = Instant::now();
        let interval = (profile.faults_for / (self.long_wanted + 1)).min(LONG_INTERVAL_MAX);
        // Long faults fall due by the clock. Their own generator keeps the other draws repeatable.
        let mut long_rng = Rng::new(self.rng.next_u64(), "long");
        tokio::time::sleep(Duration::from_secs(2)).await;
        for _ in 0..PART_SHARD_ATTEMPTS {
            let fault = Fault::PartShard;
            if self.has(fault) && effective(nemesis, fault) == 0 && !nemesis.halted {
                nemesis.round(cluster, prober, &[fault], profile.fault_lasts.0).await;
            }
        }
        let gray_kinds = u32::try_from(self.gray.len()).expect("a few kinds");
        let gray_interval = (profile.faults_for / (gray_kinds + 1)).min(GRAY_INTERVAL_MAX);
        let mut gray_due = gray_interval / 2;
        while (self.rounds_owed > 0
            || began.elapsed() < self.length(profile, |it| effective(nemesis, *it)))
            && !nemesis.halted
        {
            if began.elapsed() > gray_due
                && let Some(fault) = self.next_gray(profile.faults_for)
            {
                gray_due += gray_interval;
                nemesis.round(cluster, prober, &[fault], profile.fault_lasts.0).await;
            }
            let proven: u64 = self.long.iter().map(|fault| effective(nemesis, *fault)).sum();
            if !nemesis.halted
                && millis(began.elapsed()) > millis(interval) * (proven + 1)
                && let Some(fault) = self.long.pop_front()
            {
                self.long.push_back(fault);
                let lasts = span(&mut long_rng, profile.long_fault_lasts);
                nemesis.round(cluster, prober, &[fault], lasts).await;
            }
            if began.elapsed() > profile.faults_for / 2 {
                self.favour_crowd(nemesis.tally(Fault::Crowd));
            }
            if began.elapsed() > profile.faults_for * 3 / 4 {
                self.favour_member_change(profile, |it| effective(nemesis, *it));
            }
            if !nemesis.halted
                && let Some(round) = self.draw()
            {
                let range =
                    if round[0].is_long() { profile.long_fault_lasts } else { profile.fault_lasts };
                nemesis.round(cluster, prober, &round, span(&mut self.rng, range)).await;
            }
            if !nemesis.halted
                && let Some(step) = self.rolling
            {
                nemesis.round(cluster, prober, &[step], Duration::ZERO).await;
                self.reverse_if_rolled_out(cluster, step);
            }
            tokio::time::sleep(span(&mut self.rng, profile.calm)).await;
        }
    }

    /// Returns the time for faults. A slow machine gets half as much again to reach their minimums.
    /// `count` says how often a fault has had an effect.
    fn length(&self, profile: &Profile, count: impl Fn(&Fault) -> u64 + Copy) -> Duration {
        let of_members = self.pool.iter().filter(|fault| fault.family() == Family::Members);
        let lacks = |got: u64, wanted| (1..wanted).contains(&got);
        let is_short = lacks(Fault::ALL.iter().map(count).sum(), profile.minimums.faults)
            || lacks(of_members.map(count).sum(), profile.minimums.member_changes);
        if is_short { profile.faults_for * 3 / 2 } else { profile.faults_for }
    }

    /// Makes a quick change of members the next fault, if the passes have drawn too few changes.
    fn favour_member_change(&mut self, profile: &Profile, count: impl Fn(&Fault) -> u64) {
        let of_members = self.pool.iter().filter(|fault| fault.family() == Family::Members);
        if of_members.map(&count).sum::<u64>() < profile.minimums.member_changes {
            let quick = [Fault::Drain, Fault::Demote, Fault::HandOver].into_iter();
            let rarest = quick.filter(|fault| self.has(*fault)).min_by_key(count);
            self.pass.extend(rarest.filter(|_| self.rounds_owed == 0));
        }
    }

    /// Moves the crowd to the front of the pass, if none was tried yet. A pass may not finish.
    fn favour_crowd(&mut self, tally: FaultTally) {
        let at = self.pass.iter().position(|fault| *fault == Fault::Crowd);
        if let Some(at) = at.filter(|_| tally.effective + tally.skipped == 0) {
            self.pass[at..].rotate_left(1);
        }
    }

    /// Returns the next gray fault. Only a long run repeats them.
    fn next_gray(&mut self, length: Duration) -> Option<Fault> {
        let fault = self.gray.pop_front()?;
        // Later in a run, the voter may need a checkpoint of any size.
        if length >= ALL_LONG_FROM && fault != Fault::SlowCatchUp {
            self.gray.push_back(fault);
        }
        Some(fault)
    }

    /// Draws the one or two faults of the next round.
    fn draw(&mut self) -> Option<Vec<Fault>> {
        if self.pass.is_empty() {
            self.pass.clone_from(&self.pool);
            self.rng.shuffle(&mut self.pass);
        }
        let first = self.pass.pop()?;
        self.rounds_owed = self.rounds_owed.saturating_sub(1);
        let mut round = vec![first];
        if self.may_overlap && self.rng.percent(PAIRS_PERCENT) {
            let partners: Vec<Fault> =
                self.pool.iter().copied().filter(|other| first.goes_with(*other)).collect();
            round.extend(self.rng.pick(&partners));
        }
        // A membership operation needs an intact network, and the proof of a network fault needs
        // running nodes. A crowd would delay the proof of any other fault.
        round.sort_by_key(|fault| match fault.family() {
            Family::Members => 0,
            Family::Network => 1,
            Family::Process | Family::Clock | Family::Disk | Family::Corruption => 2,
            Family::Load => 3,
        });
        Some(round)
    }

    fn reverse_if_rolled_out(&mut self, cluster: &Cluster, step: Fault) {
        let (target, reverse) = if step == Fault::Upgrade {
            (cluster.plan.binaries.len() - 1, Fault::Downgrade)
        } else {
            (0, Fault::Upgrade)
        };
        if cluster.ids().iter().all(|id| cluster.node(*id).build == target) {
            self.rollouts += 1;
            self.rolling = Some(reverse);
        }
    }

    /// Returns the minimums for the long faults, gray faults and rollouts that were planned.
    pub(crate) fn minimums(&self, nemesis: &Nemesis) -> Vec<Minimum> {
        let proven =
            Fault::ALL.iter().filter(|fault| fault.is_long() && effective(nemesis, **fault) > 0);
        let long = Minimum::at_least(
            "kinds of long faults",
            self.long_wanted.into(),
            proven.count() as u64,
        );
        let rollouts = Minimum::at_least("complete upgrades and downgrades", 2, self.rollouts);
        let proven =
            Fault::ALL.iter().filter(|fault| fault.is_gray() && effective(nemesis, **fault) > 0);
        let gray =
            Minimum::at_least("kinds of gray faults", self.gray_wanted, proven.count() as u64);
        [long, gray].into_iter().chain(self.rolling.map(|_| rollouts)).collect()
    }
}

/// Returns whether a run of this length draws the fault without being asked to.
fn fits(fault: Fault, length: Duration) -> bool {
    // Keeping the disks full, or feeding a slow voter, would crowd out the short faults.
    let is_slowest = matches!(fault, Fault::DiskFullLong | Fault::SlowCatchUp);
    let from = if is_slowest { ALL_LONG_FROM } else { ONE_LONG_FROM };
    let is_short = !(fault.is_long() || fault.is_gray() || fault == Fault::Crowd);
    !fault.changes_build() && (is_short || length >= from)
}

/// Draws the gray faults of a run. It begins with one in a quiet shop: `slow-catch-up` if it may.
fn order_gray(mut faults: Vec<Fault>, seed: u64, length: Duration) -> Vec<Fault> {
    Rng::new(seed, "gray").shuffle(&mut faults);
    let catch_up = faults.iter().position(|fault| *fault == Fault::SlowCatchUp);
    if let Some(first) = catch_up.or(faults.iter().position(|fault| fault.is_quiet())) {
        faults.swap(0, first);
    }
    if length < ALL_LONG_FROM {
        faults.truncate(GRAY_DRAWN);
    }
    faults
}

fn effective(nemesis: &Nemesis, fault: Fault) -> u64 {
    nemesis.tally(fault).effective
}

fn span(rng: &mut Rng, (least, most): (Duration, Duration)) -> Duration {
    Duration::from_millis(rng.between(millis(least), millis(most)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fast_requires_one_long_fault_and_full_requires_all() {
        for (name, wanted) in [("thin", 0), ("fast", 1), ("full", 5)] {
            let length = crate::profile::named(name).expect("a profile").faults_for;
            let faults = Fault::ALL.iter().copied().filter(|fault| fits(*fault, length)).collect();
            let schedule = Schedule::new(7, faults, false, length);
            assert_eq!(schedule.long_wanted, wanted, "{name}");
            assert!(!schedule.pool.iter().any(|fault| fault.is_long() || fault.changes_build()));
        }
    }

    #[test]
    fn seed_draws_the_gray_faults_of_fast_and_full_has_all() {
        for (name, drawn, wanted, kinds) in [("fast", 4, 2, 17), ("full", 18, 18, 18)] {
            let length = crate::profile::named(name).expect("a profile").faults_for;
            let faults = Vec::from_iter(Fault::ALL.iter().copied().filter(|it| fits(*it, length)));
            let mut seen = std::collections::BTreeSet::new();
            for seed in 0..40 {
                let schedule = Schedule::new(seed, faults.clone(), false, length);
                assert_eq!((schedule.gray.len(), schedule.gray_wanted), (drawn, wanted), "{name}");
                assert!(
                    schedule.gray[0].is_quiet() && !schedule.pool.iter().any(|it| it.is_gray())
                );
                seen.extend(schedule.gray);
            }
            assert_eq!(seen.len(), kinds, "{name}");
        }
    }

    #[test]
    fn rounds_have_two_faults_only_if_faults_may_overlap() {
        for (may_overlap, most) in [(true, 2), (false, 1)] {
            let usual = Schedule::new(7, Fault::ALL.to_vec(), false, ALL_LONG_FROM);
            let mut schedule = Schedule { may_overlap, ..usual };
            let rounds = std::iter::from_fn(|| schedule.draw()).take(100);
            assert_eq!(rounds.map(|round| round.len()).max(), Some(most));
        }
    }

    #[test]
    fn crowd_begins_after_its_partner_and_never_beside_a_change_of_members() {
        let mut schedule = Schedule::new(7, Fault::ALL.to_vec(), false, ALL_LONG_FROM);
        let mut pairs = Vec::from_iter(std::iter::from_fn(|| schedule.draw()).take(2_000));
        pairs.retain(|round| round.len() == 2 && round.contains(&Fault::Crowd));
        assert!(!pairs.is_empty());
        for pair in pairs {
            assert_eq!(pair[1], Fault::Crowd);
            assert_ne!(pair[0].family(), Family::Members);
        }
    }

    #[test]
    fn run_without_a_crowd_so_far_draws_it_next() {
        for (effective, skipped, next) in
            [(0, 0, Fault::Crowd), (1, 0, Fault::Pause), (0, 1, Fault::Pause)]
        {
            let mut schedule = Schedule::new(7, Fault::ALL.to_vec(), false, ONE_LONG_FROM);
            schedule.pass = vec![Fault::Split, Fault::Crowd, Fault::Pause];
            schedule.favour_crowd(FaultTally { effective, skipped });
            assert_eq!((schedule.pass.len(), schedule.pass.pop()), (3, Some(next)));
        }
    }

    #[test]
    fn run_that_is_short_of_member_changes_draws_the_rarest_quick_one() {
        let profile = crate::profile::named("fast").expect("a profile");
        for (drains, expected) in [(3, &[Fault::Demote][..]), (4, &[])] {
            let mut schedule = Schedule::new(7, Fault::ALL.to_vec(), false, profile.faults_for);
            schedule.favour_member_change(&profile, |it| u64::from(*it == Fault::Drain) * drains);
            assert_eq!(schedule.pass, expected);
        }
    }

    #[test]
    fn run_gets_overtime_only_while_it_approaches_a_minimum_of_faults() {
        let profile = crate::profile::named("fast").expect("a profile");
        let (usual, minimums) = (profile.faults_for, &profile.minimums);
        let schedule = Schedule::new(7, Fault::ALL.to_vec(), false, usual);
        let change = schedule.pool.iter().find(|it| it.family() == Family::Members);
        let enough_kills = minimums.faults - minimums.member_changes;
        for (kills, changes, expected) in [
            (enough_kills, minimums.member_changes, usual),
            (enough_kills - 1, minimums.member_changes, usual * 3 / 2),
            (minimums.faults, minimums.member_changes - 1, usual * 3 / 2),
            // More time does not help faults that never work, or that were not chosen.
            (minimums.faults, 0, usual),
            (0, 0, usual),
        ] {
            let count = |it: &Fault| {
                u64::from(*it == Fault::KillLeader) * kills
                    + u64::from(Some(it) == change) * changes
            };
            assert_eq!(schedule.length(&profile, count), expected, "{kills}, {changes}");
        }
    }
}
