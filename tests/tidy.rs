//! Enforces the house rules: import order, banned names, sizes, and calls restricted to some files.
//!
//! Each rule is a function from a file to its faults. One test applies it to every file, and
//! another proves that it rejects a bad sample. A fault gives its location and the remedy.

#[path = "tidy/boundary.rs"]
mod boundary;
#[path = "tidy/builds.rs"]
mod builds;
#[path = "tidy/calls.rs"]
mod calls;
#[path = "tidy/cycles.rs"]
mod cycles;
#[path = "tidy/imports.rs"]
mod imports;
#[path = "tidy/keys.rs"]
mod keys;
#[path = "tidy/manual.rs"]
mod manual;
#[path = "tidy/markers.rs"]
mod markers;
#[path = "tidy/names.rs"]
mod names;
#[path = "tidy/operations.rs"]
mod operations;
#[path = "tidy/order_book.rs"]
mod order_book;
#[path = "tools/ladder/patch.rs"]
mod patch;
#[path = "tidy/planted.rs"]
mod planted;
#[path = "tidy/project.rs"]
mod project;
#[path = "tidy/readers.rs"]
mod readers;
#[path = "tidy/reads.rs"]
mod reads;
#[path = "tidy/released.rs"]
mod released;
mod senders;
#[path = "tidy/sizes.rs"]
mod sizes;
#[path = "tidy/source.rs"]
mod source;
#[path = "tidy/tagged.rs"]
mod tagged;
#[path = "tidy/text.rs"]
mod text;
#[path = "tidy/tokens.rs"]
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
