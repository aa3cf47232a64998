//! The tests that are known to catch each fault, from `known.txt`.

use holdfast::server::planted::Fault;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use crate::rungs::{Build, SUITES, Suite};

/// One line of `known.txt`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KnownTest {
    pub(crate) fault: Fault,
    pub(crate) suite: Suite,
    /// The test function; the partition suite has none.
    pub(crate) function: Option<&'static str>,
}

/// Reads the file. Fails if a line names an unknown fault or suite, or if a fault has no line.
pub(crate) fn tests() -> Result<Vec<KnownTest>, String> {
    let lines = include_str!("known.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let tests = lines
        .map(|line| parse(line).ok_or(format!("known.txt: unknown fault or suite in `{line}`")))
        .collect::<Result<Vec<_>, _>>()?;
    match Fault::ALL.iter().copied().find(|fault| tests.iter().all(|test| test.fault != *fault)) {
        Some(fault) => Err(format!("known.txt names no test for `{fault}`; add a line")),
        None => Ok(tests),
    }
}

fn parse(line: &'static str) -> Option<KnownTest> {
    let mut columns = line.split_whitespace();
    let (fault, suite) = (columns.next()?, columns.next()?);
    Some(KnownTest {
        fault: Fault::ALL.iter().copied().find(|it| it.name() == fault)?,
        suite: *SUITES.iter().find(|it| it.name == suite)?,
        function: columns.next(),
    })
}

/// Draws up to `count` faults whose first known tests are in one unoptimised test binary, because
/// a build takes far longer than the tests.
pub(crate) fn sample(tests: &[KnownTest], count: usize, seed: u64) -> Vec<Fault> {
    let mut first: Vec<&KnownTest> = Fault::ALL
        .iter()
        .copied()
        .filter_map(|fault| tests.iter().find(|test| test.fault == fault))
        .filter(|test| matches!(test.suite.build, Build::Units(_) | Build::Test(_)))
        .collect();
    first.shuffle(&mut StdRng::seed_from_u64(seed));
    let alike = first.iter().filter(|test| test.suite.build == first[0].suite.build);
    alike.take(count).map(|test| test.fault).collect()
}
