//! The tests that are known to catch each fault, from `known.txt`.

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use crate::bugs::Bug;
use crate::rungs::{Build, SUITES, Suite};

/// One line of `known.txt`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KnownTest {
    pub(crate) fault: Bug,
    pub(crate) suite: Suite,
    /// The test function, or the property of the partition suite. `None` means any.
    pub(crate) function: Option<&'static str>,
}

/// Reads the file. Fails if a line names an unknown fault or suite, or if a fault has no line.
pub(crate) fn tests(bugs: &[Bug]) -> Result<Vec<KnownTest>, String> {
    let lines = include_str!("known.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let tests = lines
        .map(|line| {
            parse(line, bugs).ok_or(format!("known.txt: unknown fault or suite in `{line}`"))
        })
        .collect::<Result<Vec<_>, _>>()?;
    match bugs.iter().copied().find(|fault| tests.iter().all(|test| test.fault != *fault)) {
        Some(fault) => Err(format!("known.txt names no test for `{fault}`; add a line")),
        None => Ok(tests),
    }
}

fn parse(line: &'static str, bugs: &[Bug]) -> Option<KnownTest> {
    let mut columns = line.split_whitespace();
    let (fault, suite) = (columns.next()?, columns.next()?);
    Some(KnownTest {
        fault: bugs.iter().copied().find(|it| it.name == fault)?,
        suite: *SUITES.iter().find(|it| it.name == suite)?,
        function: columns.next(),
    })
}

/// Draws up to `count` bugs whose first known tests are in one unoptimised test binary, because
/// a build takes far longer than the tests.
pub(crate) fn sample(bugs: &[Bug], tests: &[KnownTest], count: usize, seed: u64) -> Vec<Bug> {
    let mut first: Vec<&KnownTest> = bugs
        .iter()
        .copied()
        .filter_map(|fault| tests.iter().find(|test| test.fault == fault))
        .filter(|test| matches!(test.suite.build, Build::Units(_) | Build::Test(..)))
        .collect();
    first.shuffle(&mut StdRng::seed_from_u64(seed));
    let alike = first.iter().filter(|test| test.suite.build == first[0].suite.build);
    alike.take(count).map(|test| test.fault).collect()
}
