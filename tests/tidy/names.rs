//! A type name has one meaning in the crate.
//!
//! Released names cannot change, so two `pub` types may share one: most such pairs are a ledger
//! type and its JSON form in `api`. The simulator's counterpart of a type also has its name.

use std::collections::BTreeMap;

use super::source::{Source, is_word, words};
use super::{fault, sources};

/// A command's handler has the name of its variant, which is released.
const EXCUSED: [&str; 1] = ["MoveStock"];

/// Returns the offset and name of each type that a file defines, and whether it is `pub`.
fn definitions(code: &str) -> Vec<(usize, &str, bool)> {
    let mut found = Vec::new();
    for keyword in ["struct", "enum", "trait", "type"] {
        for at in words(code, keyword) {
            let before = code[..at].rsplit('\n').next().unwrap_or_default();
            let rest = code[at + keyword.len()..].trim_start();
            let name = &rest[..rest.bytes().take_while(|byte| is_word(*byte)).count()];
            // Indented ones are associated types, or local to a function or module.
            if !name.is_empty() && !before.starts_with(' ') {
                found.push((at, name, before == "pub "));
            }
        }
    }
    found
}

fn doubled_names(files: &[Source]) -> Vec<String> {
    let mut first: BTreeMap<&str, (&Source, bool)> = BTreeMap::new();
    let mut faults = Vec::new();
    for file in files.iter().filter(|file| !file.path.contains("/sim/")) {
        for (at, name, is_public) in definitions(&file.shipped) {
            let (other, is_released) = *first.entry(name).or_insert((file, is_public));
            if other.path != file.path && !(is_public && is_released) && !EXCUSED.contains(&name) {
                let advice = format!("{} has a `{name}` too: rename one", other.path);
                faults.push(fault(file, at, &advice));
            }
        }
    }
    faults
}

#[test]
fn no_two_types_share_a_name() {
    let faults = doubled_names(&sources(&["src/"]));
    assert!(faults.is_empty(), "\n{}\n", faults.join("\n"));
}

#[test]
fn doubled_name_is_noticed() {
    let count = |one: &str, other: &str| {
        doubled_names(&[Source::new("src/a.rs", one), Source::new("src/b.rs", other)]).len()
    };
    assert_eq!(count("pub struct Slot;", "pub(crate) enum Slot {}"), 1);
    assert_eq!(count("type Row = u8;", "trait Row {}"), 1);
    assert_eq!(count("pub struct Slot;", "pub enum Slot {}"), 0);
    assert_eq!(count("struct Item;", "impl Iterator for A {\n    type Item = u8;\n}"), 0);
}
