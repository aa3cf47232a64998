//! Rules for prose: the openings of doc comments, paths in the manual, and the cases in tests.

use std::collections::BTreeSet;

use super::source::Source;
use super::{all_sources, finds, hold, paths, root};

/// A sentence with one of these openings has no named subject.
const OPENINGS: [&str; 4] = ["What", "Who", "Whoever", "Those"];

/// The number of publicly reported faults of other systems that the tests cover.
const CASES: usize = 71;

fn sentences_without_a_subject(file: &Source) -> Vec<String> {
    let mut faults = Vec::new();
    for (line, number) in file.text.lines().zip(1..) {
        let line = line.trim_start();
        let Some(text) = line.strip_prefix("///").or_else(|| line.strip_prefix("//!")) else {
            continue;
        };
        for word in text.split_whitespace().filter(|word| OPENINGS.contains(word)) {
            faults.push(format!("{}:{number}: `{word} …`: name the subject instead", file.path));
        }
    }
    faults
}

/// Returns the relative links and the quoted source paths of a page that lead to no file.
fn dead_paths(page: &str, text: &str) -> Vec<String> {
    let file = root().join(page);
    let folder = file.parent().expect("a page is in a folder");
    let links = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
    let links = links.filter(|link| !link.contains(':') && !folder.join(link).exists());
    let quoted = text.split('`').filter(|path| {
        (path.starts_with("src/") || path.starts_with("tests/"))
            && path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c))
            && !root().join(path).exists()
            && !folder.join(path).exists()
    });
    links.chain(quoted).map(|path| format!("{page}: `{path}` does not exist")).collect()
}

/// Returns the ids of the cases that a test file's header lists.
fn cases(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .filter_map(|line| line.strip_prefix("# Case ").or(line.strip_prefix("//! - Case ")))
        .filter_map(|rest| rest.split_once(':').map(|(id, _)| id))
        .filter(|id| id.len() == 3)
}

/// Returns the path and content of each text file whose path matches.
fn texts(matches: fn(&str) -> bool) -> Vec<(String, String)> {
    let read =
        |path: String| Some((path.clone(), std::fs::read_to_string(root().join(path)).ok()?));
    paths().into_iter().filter(|path| matches(path)).filter_map(read).collect()
}

#[test]
fn doc_comments_name_their_subject() {
    hold(sentences_without_a_subject, &all_sources());
}

#[test]
fn sentence_without_a_subject_is_noticed() {
    let rule = sentences_without_a_subject;
    finds(rule, "src/server/node.rs", "//! What was written last.", 1);
    finds(rule, "src/server/node.rs", "    /// A cache. Whoever asks gets it.", 1);
    finds(rule, "src/server/node.rs", "/// Returns what the peer sent. Whole frames only.", 0);
}

#[test]
fn manual_names_only_files_that_exist() {
    let pages = texts(|path| path.ends_with(".md"));
    let faults: Vec<_> = pages.iter().flat_map(|(page, text)| dead_paths(page, text)).collect();
    assert!(faults.is_empty(), "\n{}\n", faults.join("\n"));
}

#[test]
fn dead_path_is_noticed() {
    assert_eq!(dead_paths("docs/a.md", "[a](gone.md#top), `src/gone.rs`").len(), 2);
    assert_eq!(dead_paths("docs/a.md", "[a](../README.md#limits), `src/lib.rs`").len(), 0);
}

#[test]
fn every_reported_case_keeps_a_test() {
    let tests = texts(|path| path.starts_with("tests/"));
    let covered: BTreeSet<&str> = tests.iter().flat_map(|(_, text)| cases(text)).collect();
    assert_eq!(covered.len(), CASES, "{covered:?}");
}
