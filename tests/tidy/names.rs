//! A name says what is inside, and a type name has one meaning in the engine.

use std::collections::BTreeMap;

use super::boundary::FROZEN;
use super::project::{ALL, PRODUCT, sources};
use super::{Source, assert_none, enforce, finds};

/// Names that say nothing about what is inside.
const BANNED_NAMES: [&str; 9] =
    ["util", "utils", "common", "helpers", "misc", "base", "core", "types", "manager"];

/// A type of these folders is promised to callers, and may share its name with one other type.
const PROMISED: [&str; 4] =
    ["clients/rust/src/api/", "clients/rust/src/client/", "src/compat/", FROZEN];

/// Released names that one more type may have, each with its reason.
const SHARED_NAMES: [(&str, &str); 9] = [
    ("Batch", "released in `api`, `config` and `ledger`"),
    ("Log", "released in both `config` and `storage::log`"),
    ("Node", "released in `api`, `config` and `node`"),
    ("Raft", "released in `config`; the other is an alias of openraft's `Raft`"),
    ("DatabaseState", "released in both `storage::checkpoint` and `offline::doctor`"),
    ("Audit", "released in both `api` and `ledger`, and the engine has a successor"),
    ("BucketAudit", "released in both `api` and `ledger`, and the engine has a successor"),
    ("HoldState", "released in both `api` and `ledger`, and the engine has a successor"),
    ("Receipt", "released in both `api` and `ledger`, and the engine has a successor"),
];

fn banned_names(file: &Source) -> Vec<String> {
    let declared = file.mentions("mod").map(|keyword| &keyword.after);
    let banned =
        file.module.iter().chain(declared).filter(|it| BANNED_NAMES.contains(&it.as_str()));
    banned
        .map(|it| format!("{}: `{it}` says nothing: use a noun of the domain", file.path))
        .collect()
}

#[test]
fn no_file_or_module_has_a_name_that_says_nothing() {
    enforce(banned_names, ALL);
}

#[test]
fn name_that_says_nothing_is_noticed() {
    finds(banned_names, "src/server/http/utils.rs", "", 1);
    finds(banned_names, "tests/common/mod.rs", "", 1);
    finds(banned_names, "src/lib.rs", "pub mod helpers;", 1);
    finds(banned_names, "src/lib.rs", "mod types { }", 1);
    finds(banned_names, "src/server/http/mod.rs", "use std::fmt; // mod util;\nmod problem;", 0);
}

/// The simulator's counterpart of a type has its name, in the same file or in a folder `sim`.
fn doubled_names(files: &[&Source]) -> Vec<String> {
    let mut owners: BTreeMap<&str, BTreeMap<&str, bool>> = BTreeMap::new();
    for file in files.iter().filter(|file| !file.is_test && !file.path.contains("/sim/")) {
        for name in &file.types {
            owners.entry(name).or_default().insert(&file.path, file.is_in(&PROMISED));
        }
    }
    let mut faults = Vec::new();
    for (name, files) in owners {
        let excused = usize::from(SHARED_NAMES.iter().any(|(released, _)| *released == name));
        let in_engine = files.values().filter(|is_promised| !**is_promised).count();
        if in_engine > 1 + excused || files.len() > 2 + excused {
            faults.push(format!("{:?} each have a `{name}`: rename one", files.keys()));
        }
    }
    faults
}

#[test]
fn no_two_types_share_a_name() {
    assert_none(doubled_names(&sources(PRODUCT)));
}

#[test]
fn doubled_name_is_noticed() {
    let count = |one: &str, other: &str| {
        let files = [Source::new("src/server/a.rs", one), Source::new("src/cli/b.rs", other)];
        doubled_names(&files.each_ref()).len()
    };
    assert_eq!(count("pub struct Slot;", "pub enum Slot {}"), 1);
    assert_eq!(count("type Row = u8;", "mod inner { trait Row {} }"), 1);
    assert_eq!(count("number! { Row(u8) }", "any_macro! { struct Row; }"), 1);
    assert_eq!(count("struct Item;", "impl Iterator for A { type Item = u8; }"), 0);
    assert_eq!(count("struct Item;", "#[cfg(test)] struct Item;"), 0);
}

#[test]
fn promised_type_shares_its_name_with_one_other_at_most() {
    let files = ["src/server/", FROZEN, PROMISED[0], PROMISED[1], "src/compat/"]
        .map(|folder| Source::new(&format!("{folder}a.rs"), "pub struct Slot;"));
    let files = files.each_ref();
    assert!(files.windows(2).all(|pair| doubled_names(pair).is_empty()));
    assert!(files.windows(3).all(|three| doubled_names(three).len() == 1));
}
