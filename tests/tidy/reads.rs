//! Every read that the ledger offers is compared between a loaded and a running ledger.

use super::source::{Source, closing, words};
use super::{fault, sources};

/// The file that compares the reads.
const COMPARED_IN: &str = "src/server/ledger/tests/twins/reads.rs";
/// These read only the settings, count since the load, or serve only tests.
const EXCUSED: [&str; 3] = ["key_names", "placed_in_runs", "mark_for_test"];

/// Returns the offset and name of each `&self` method of `Ledger` that other rooms can call.
fn reads(code: &str) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    for (start, _) in code.match_indices("impl Ledger {") {
        let block = &code[start..closing(code, start + "impl Ledger ".len())];
        for at in words(block, "fn") {
            let is_offered = ["pub ", "pub(crate) "].iter().any(|it| block[..at].ends_with(it));
            let Some((name, rest)) = block[at + "fn ".len()..].split_once('(') else { continue };
            if is_offered && rest.trim_start().starts_with("&self") {
                found.push((start + at, name.split('<').next().unwrap_or(name)));
            }
        }
    }
    found
}

fn uncompared(file: &Source, compared: &str) -> Vec<String> {
    let is_compared = |name| EXCUSED.contains(&name) || compared.contains(&format!(".{name}("));
    let missing = reads(&file.shipped).into_iter().filter(|(_, name)| !is_compared(*name));
    missing.map(|(at, name)| fault(file, at, &format!("call `{name}` in {COMPARED_IN}"))).collect()
}

#[test]
fn every_read_of_the_ledger_is_compared_after_a_load() {
    let files = sources(&["src/server/ledger/"]);
    let compared = &files.iter().find(|file| file.path == COMPARED_IN).expect("the test").code;
    let faults: Vec<_> = files.iter().flat_map(|file| uncompared(file, compared)).collect();
    assert!(faults.is_empty(), "\n{}\n", faults.join("\n"));
}

#[test]
fn uncompared_read_is_noticed() {
    let count = |method: &str| {
        let file =
            Source::new("src/server/ledger/a.rs", &format!("impl Ledger {{\n{method} {{}}\n}}"));
        uncompared(&file, "it.old()").len()
    };
    assert_eq!(count("pub(crate) fn new<'a>(\n&self)"), 1);
    assert_eq!(count("pub fn old(&self)"), 0);
    assert_eq!(count("pub fn new(&mut self)") + count("pub(super) fn new(&self)"), 0);
}
