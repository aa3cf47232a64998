//! Finds a test that passes without a fault and fails with it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::bugs::Bug;
use crate::known::KnownTest;
use crate::report::{Catch, Row};
use crate::rungs::{SUITES, Suite};
use crate::suites::{Failure, Outcome, Runner};
use crate::{OUT, Options, Progress};

/// The time limit of a run without a fault.
const BASELINE_MAX: Duration = Duration::from_secs(1_800);
/// A run with a fault may take this many times as long as its baseline, plus [`MARGIN`].
const SLOWDOWN_MAX: u32 = 4;
const MARGIN: Duration = Duration::from_secs(300);

pub(crate) struct Ladder<'a> {
    progress: &'a Progress,
    /// The tests to try, without `--climb`.
    known: Vec<KnownTest>,
    /// The suites to run, with `--climb`.
    suites: Vec<Suite>,
    runner: Runner,
    /// The duration of each suite or test without a fault; `None` if it did not pass.
    baselines: BTreeMap<String, Option<Duration>>,
    /// Suites and tests that fail without a fault, with their messages.
    pub(crate) broken: Vec<(String, String)>,
}

impl<'a> Ladder<'a> {
    pub(crate) fn new(
        progress: &'a Progress,
        options: &Options,
        known: Vec<KnownTest>,
    ) -> Ladder<'a> {
        let suites = if options.climb { SUITES } else { &[] };
        Ladder {
            progress,
            known,
            suites: suites.iter().copied().filter(|suite| options.has_rung_of(*suite)).collect(),
            runner: Runner::new(options.old_binary.clone()),
            baselines: BTreeMap::new(),
            broken: Vec::new(),
        }
    }

    /// Tries the fault's known tests, or every suite from the lowest rung.
    pub(crate) fn catch(&mut self, fault: Bug) -> Result<Row, String> {
        let began = Instant::now();
        let mut catch = self.try_known(fault)?;
        for suite in self.suites.clone() {
            if catch.is_none() {
                catch = self.attempt(fault, suite, None)?;
            }
        }
        Ok(Row { fault, catch, took: began.elapsed() })
    }

    fn try_known(&mut self, fault: Bug) -> Result<Option<Catch>, String> {
        let known: Vec<_> = self.known.iter().copied().filter(|it| it.fault == fault).collect();
        for KnownTest { suite, function, .. } in known {
            // libtest matches substrings, so the function's name selects it in any module.
            if let Some(catch) = self.attempt(fault, suite, function)? {
                return Ok(Some(catch));
            }
            self.progress.print(&format!("{fault}: known.txt names {}, which missed", suite.name));
        }
        Ok(None)
    }

    /// Runs a suite, or `only` one of its tests, with the fault.
    fn attempt(
        &mut self,
        fault: Bug,
        suite: Suite,
        only: Option<&str>,
    ) -> Result<Option<Catch>, String> {
        // One run of the partition suite must keep all properties.
        let part = only.filter(|_| !suite.is_partition());
        let Some(baseline) = self.baseline(suite, part)? else { return Ok(None) };
        self.progress.show(&format!("{fault}: {}", suite.name));
        let limit = baseline * SLOWDOWN_MAX + MARGIN;
        let Outcome::Failed(failure) = self.runner.run(suite, Some(fault), only, limit)? else {
            return Ok(None);
        };
        let Failure { test, why, after, output } = failure;
        let path = Path::new(OUT).join(format!("{fault}-{}.log", suite.name));
        std::fs::write(&path, output).map_err(|error| format!("{}: {error}", path.display()))?;
        // A second failure distinguishes a catch from a flaky test.
        let again = if suite.is_partition() || test.starts_with('(') {
            None
        } else {
            let outcome = self.runner.run(suite, Some(fault), Some(&test), limit)?;
            Some(matches!(outcome, Outcome::Failed(_)))
        };
        if again == Some(false) {
            self.progress.print(&format!("{fault}: {test} failed only once and does not count"));
            return Ok(None);
        }
        Ok(Some(Catch { rung: suite.rung, suite: suite.name, test, why, after, again }))
    }

    /// Runs a suite or test without a fault, once. Returns its duration if it passes.
    fn baseline(&mut self, suite: Suite, only: Option<&str>) -> Result<Option<Duration>, String> {
        let name = only.map_or(suite.name.to_owned(), |test| format!("{} {test}", suite.name));
        if let Some(known) = self.baselines.get(&name) {
            return Ok(*known);
        }
        self.progress.show(&format!("building and running without a fault: {name}"));
        let took = match self.runner.run(suite, None, only, BASELINE_MAX)? {
            Outcome::Passed(took) => Some(took),
            Outcome::Failed(Failure { test, why, .. }) => {
                self.progress.print(&format!("NOT COUNTED: {test} fails without a fault: {why}"));
                self.broken.push((name.clone(), format!("{test}: {why}")));
                None
            }
            Outcome::Skipped(why) => {
                self.progress.print(&format!("SKIPPED: {name}: {why}"));
                None
            }
        };
        self.baselines.insert(name, took);
        Ok(took)
    }
}
