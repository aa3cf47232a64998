//! Enforces the house rules: import order, banned names, sizes, and calls restricted to some files.
//!
//! Each rule is a function from a file to its faults. One test applies it to every file, and
//! another proves that it rejects a bad sample. A fault gives its location and the remedy.

#![cfg(test)]

mod boundary;
mod builds;
mod calls;
mod cycles;
mod imports;
mod keys;
mod lets;
mod manual;
mod markers;
mod names;
mod operations;
#[path = "../tools/ladder/patch.rs"]
mod patch;
mod paths;
mod planted;
mod positional;
mod project;
mod readers;
mod reads;
#[path = "../senders/mod.rs"]
mod senders;
mod sizes;
mod source;
#[path = "../tools/ladder/switches.rs"]
mod switches;
mod tagged;
mod text;
mod tokens;

use source::Source;

type Rule = fn(&Source) -> Vec<String>;

/// Fails with every fault.
#[track_caller]
fn assert_none(faults: impl IntoIterator<Item = String>) {
    let faults: Vec<String> = faults.into_iter().collect();
    assert!(faults.is_empty(), "\n{} faults:\n{}\n", faults.len(), faults.join("\n"));
}

/// Applies a rule to the Rust files under these folders.
#[track_caller]
fn enforce(rule: Rule, folders: &[&str]) {
    assert_none(project::sources(folders).into_iter().flat_map(rule));
}

/// Asserts how many faults a rule finds in a file with this path and text.
#[track_caller]
fn finds(rule: Rule, path: &str, text: &str, count: usize) {
    let faults = rule(&Source::new(path, text));
    assert_eq!(faults.len(), count, "{path}: {text}\n{faults:?}");
}
