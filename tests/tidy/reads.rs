//! Every read that the ledger offers is compared between a loaded and a running ledger.

use super::project::{LEDGER, sources};
use super::{Source, assert_none};

/// The file that compares the reads.
const COMPARED_IN: &str = "src/ledger/tests/unit/twins/reads.rs";
/// These read only the settings, count since the load, or serve only tests.
const EXCUSED: [&str; 4] = ["key_names", "placed_in_runs", "spread_changes", "mark_for_test"];

fn uncompared(file: &Source, compared: &Source) -> Vec<String> {
    let is_compared = |name| compared.mentions(name).any(|it| it.before == "." && it.is_called());
    let mut faults = Vec::new();
    for (at, owner, name) in &file.getters {
        if owner == "Ledger"
            && !file.is_test
            && !EXCUSED.contains(&name.as_str())
            && !is_compared(name)
        {
            faults.push(file.fault(*at, &format!("call `{name}` in {COMPARED_IN}")));
        }
    }
    faults
}

#[test]
fn every_read_of_the_ledger_is_compared_after_a_load() {
    let compared = sources(&[COMPARED_IN])[0];
    assert_none(sources(&[LEDGER]).iter().flat_map(|file| uncompared(file, compared)));
}

#[test]
fn uncompared_read_is_noticed() {
    let compared = Source::new(COMPARED_IN, "fn f() { it.old() }");
    for (path, method, count) in [
        ("src/ledger/a.rs", "pub fn new<'a>(\n&'a self)", 1),
        ("src/ledger/a.rs", "pub fn old(&self)", 0),
        ("src/ledger/a.rs", "pub fn new(&mut self)", 0),
        ("src/ledger/a.rs", "pub(crate) fn new(&self)", 0),
    ] {
        let file = Source::new(path, &format!("impl Ledger {{ {method} {{}} }}"));
        assert_eq!(uncompared(&file, &compared).len(), count, "{path}: {method}");
    }
}
