//! A name says what is inside, and a type name has one meaning in the engine.

use std::collections::BTreeMap;

use super::boundary::POSITIONAL;
use super::project::{ALL, PRODUCT, TESTS, sources};
use super::{Source, assert_none, enforce, finds};

/// Names that say nothing about what is inside.
const BANNED_NAMES: [&str; 9] =
    ["util", "utils", "common", "helpers", "misc", "base", "core", "types", "manager"];

/// Words that no name in `tests/` may contain, each with its replacement.
const BANNED_WORDS: [(&str, &str); 3] =
    [("said", "`reply` or `output`"), ("finale", "`phases`"), ("charter", "`layout`")];

/// A type of these folders is promised to callers, and may share its name with one other type.
const PROMISED: [&str; 3] = ["clients/rust/src/api/", "clients/rust/src/client/", POSITIONAL];

/// Released names that one more type may have, each with its reason.
const SHARED_NAMES: [(&str, &str); 10] = [
    ("Batch", "released in `api`, `config` and `ledger`"),
    ("Log", "released in both `config` and `storage::log`"),
    ("Node", "released in `api`, `config` and `node`"),
    ("Raft", "released in `config`; the other is an alias of openraft's `Raft`"),
    ("DatabaseState", "released in both `storage::checkpoint` and `offline::doctor`"),
    ("Audit", "released in both `api` and `ledger`, and the engine has a successor"),
    ("Availability", "released in both `api` and `ledger`, and the engine has a successor"),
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

/// Splits a name in snake case or camel case into its words, in lower case.
fn words_of(name: &str) -> impl Iterator<Item = String> {
    let humps = name.as_bytes().chunk_by(|a, b| a.is_ascii_uppercase() || !b.is_ascii_uppercase());
    let words = humps.flat_map(|hump| hump.split(|byte| *byte == b'_'));
    words.map(|word| String::from_utf8_lossy(word).to_lowercase())
}

fn banned_words(file: &Source) -> Vec<String> {
    let text = file.text.to_ascii_lowercase();
    let mut faults = Vec::new();
    for (banned, better) in BANNED_WORDS.into_iter().filter(|(word, _)| text.contains(word)) {
        for name in &file.tokens.names {
            let mut words = name.segments.iter().flat_map(|segment| words_of(segment));
            if words.any(|word| word.trim_end_matches('s') == banned) {
                faults.push(file.fault(name.at, &format!("say {better} instead of `{banned}`")));
            }
        }
    }
    faults
}

#[test]
fn no_name_in_the_tests_has_a_banned_word() {
    enforce(banned_words, TESTS);
}

#[test]
fn banned_word_is_noticed() {
    finds(banned_words, "tests/a.rs", "fn f() { let said = 1; }", 1);
    finds(banned_words, "tests/a.rs", "mod finale; struct OldCharter; const CHARTERS_MAX: u8;", 3);
    finds(banned_words, "tests/a.rs", "struct FinalEntry; // The finale, as it said.", 0);
}

fn case_codes(file: &Source) -> Vec<String> {
    let advice = "name the test by its rule, and put the case code into its doc comment";
    let coded = file.tokens.functions.iter().filter(|(at, name, _)| {
        matches!(name.as_bytes(), [_, b'0'..=b'9', b'0'..=b'9', b'_', ..]) && !file.is_shipped(*at)
    });
    coded.map(|(at, ..)| file.fault(*at, advice)).collect()
}

#[test]
fn no_test_name_begins_with_a_case_code() {
    enforce(case_codes, ALL);
}

#[test]
fn case_code_is_noticed() {
    finds(case_codes, "tests/a.rs", "fn s07_no_cut_is_silent() {} fn md5_matches() {}", 1);
    finds(case_codes, "src/a.rs", "fn p99_ms() {} #[cfg(test)] fn h02_is_refused() {}", 1);
}

/// The simulator's counterpart of a type has its name, in the same file or in a folder `sim`.
fn doubled_names(files: &[&Source]) -> Vec<String> {
    let mut owners: BTreeMap<&str, BTreeMap<&str, bool>> = BTreeMap::new();
    for file in files.iter().filter(|file| !file.is_test && !file.path.contains("/sim/")) {
        for (_, name) in &file.types {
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
    let files = ["src/server/", POSITIONAL, PROMISED[0], PROMISED[1]]
        .map(|folder| Source::new(&format!("{folder}a.rs"), "pub struct Slot;"));
    let files = files.each_ref();
    assert!(files.windows(2).all(|pair| doubled_names(pair).is_empty()));
    assert!(files.windows(3).all(|three| doubled_names(three).len() == 1));
}
