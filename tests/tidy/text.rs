//! Rules for prose: doc comments, paths in any file, and the reported faults that tests cover.

use std::collections::BTreeSet;
use std::fs;

use super::project::{ALL, TESTS, root, texts};
use super::{Source, assert_none, enforce, finds};

/// A sentence with one of these openings has no named subject.
const OPENINGS: [&str; 4] = ["What", "Who", "Whoever", "Those"];

/// The number of publicly reported faults of other systems that the tests cover.
const REPORTS: usize = 71;
/// The line of a test file's header after which it lists them, each as `- rule (source).`
const REPORTS_HEADING: &str = "Covers these faults of other systems:";

fn missing_first_words(file: &Source) -> Vec<String> {
    let begins = file.text.starts_with("//! ") || file.text.starts_with("//!\n");
    let advice = "begin with `//!`: what this file is, what it promises, what it never does";
    if begins { Vec::new() } else { vec![format!("{}:1: {advice}", file.path)] }
}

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

/// Returns the anchors that a page's headings get on GitHub.
pub(super) fn anchors(text: &str) -> Vec<String> {
    let prose = text.split("```").step_by(2).flat_map(str::lines);
    let anchor = |heading: &str| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.chars().filter(|&c| c.is_alphanumeric() || "-_".contains(c)).collect::<String>()
    };
    prose.filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// Returns the relative links of a page whose anchor is no heading of their target.
fn dead_anchors(page: &str, text: &str) -> Vec<String> {
    let file = root().join(page);
    let is_dead = |link: &&str| {
        link.split_once('#').is_some_and(|(path, anchor)| {
            let target = match path {
                "" => text.to_owned(),
                _ => fs::read_to_string(file.with_file_name(path)).unwrap_or_default(),
            };
            !anchors(&target).iter().any(|each| each == anchor)
        })
    };
    let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let dead = links.filter(|link| !link.contains(':')).filter(is_dead);
    dead.map(|link| format!("{page}: `{link}` leads to no heading")).collect()
}

fn paths_of_a_machine(path: &str, text: &str) -> Vec<String> {
    // Spelled apart, or this file would break its own rule.
    let places = ["ho me", "ro ot", "wo rk", "Us ers"];
    let places = places.map(|place| format!("/{}/", place.replace(' ', "")));
    let mut faults = Vec::new();
    for place in places.into_iter().filter(|place| text.contains(place)) {
        for (line, n) in text.lines().zip(1..) {
            let absolute = line.match_indices(&place).any(|(at, _)| {
                let before = line[..at].chars().next_back();
                before.is_none_or(|c| !c.is_alphanumeric() && !"._-}*".contains(c))
            });
            if absolute {
                faults.push(format!("{path}:{n}: `{place}` is a place on one machine"));
            }
        }
    }
    faults
}

/// Returns the commands that send a secret to a file whose mode neither they nor the line before
/// them have set. `holdfast` sets the mode itself, unless a pipe or a container stands between.
fn public_secrets(path: &str, text: &str) -> Vec<String> {
    let own = ["token create", "webhook set", "backup --to -", "--key >"];
    let writes = |line: &str| {
        let mut sources = own.iter().chain(&["rand ", "urandom"]);
        let Some((source, at)) = sources.find_map(|it| Some((it, line.find(it)?))) else {
            return false;
        };
        let command = line[at..].split('`').next().unwrap_or_default();
        let is_direct = own.contains(source) && !command.contains(" | ") && !line.contains("exec ");
        let mut targets = command.split(" >").skip(1);
        !is_direct && targets.any(|to| !to.trim_start().starts_with("/dev/null"))
    };
    let is_private = |line: &str| line.contains("umask 077") || line.contains("install -m 06");
    let before = std::iter::once("").chain(text.lines());
    let continues = |line: &str| line.ends_with('\\') || line.starts_with("install");
    let public = text.lines().zip(before).filter(|(line, before)| {
        writes(line) && !is_private(line) && !(continues(before) && is_private(before))
    });
    public.map(|(line, _)| format!("{path}: every user can read the file of `{line}`")).collect()
}

/// Returns the sources of the reported faults that a test file's header lists.
fn reports(text: &str) -> Vec<String> {
    let comments =
        text.lines().map_while(|line| line.strip_prefix("//!").or(line.strip_prefix('#')));
    let list = comments.map(str::trim).skip_while(|line| *line != REPORTS_HEADING);
    let list: Vec<&str> = list.take_while(|line| !line.is_empty()).collect();
    let source = |entry: &str| Some(entry.strip_suffix(").")?.rsplit_once('(')?.1.to_owned());
    list.join(" ").split(" - ").filter_map(source).collect()
}

#[test]
fn every_file_says_what_it_is() {
    enforce(missing_first_words, ALL);
}

#[test]
fn file_without_first_words_is_noticed() {
    finds(missing_first_words, "src/server/node.rs", "use std::fmt;", 1);
    finds(missing_first_words, "src/server/node.rs", "// A comment.", 1);
    finds(missing_first_words, "src/server/node.rs", "//! The node.", 0);
}

#[test]
fn doc_comments_name_their_subject() {
    enforce(sentences_without_a_subject, ALL);
}

#[test]
fn sentence_without_a_subject_is_noticed() {
    let rule = sentences_without_a_subject;
    finds(rule, "src/server/node.rs", "//! What was written last.", 1);
    finds(rule, "src/server/node.rs", "    /// A cache. Whoever asks gets it.\nstruct A;", 1);
    finds(rule, "src/server/node.rs", "//! Returns what the peer sent. Whole frames only.", 0);
}

#[test]
fn manual_names_only_files_that_exist() {
    let pages = texts(|path| path.ends_with(".md"));
    assert_none(pages.iter().flat_map(|(page, text)| dead_paths(page, text)));
}

#[test]
fn dead_path_is_noticed() {
    assert_eq!(dead_paths("docs/a.md", "[a](gone.md#top), `src/gone.rs`").len(), 2);
    assert_eq!(dead_paths("docs/a.md", "[a](../README.md#limits), `src/lib.rs`").len(), 0);
}

#[test]
fn manual_links_only_to_headings_that_exist() {
    let pages = texts(|path| path.ends_with(".md"));
    assert_none(pages.iter().flat_map(|(page, text)| dead_anchors(page, text)));
}

#[test]
fn dead_anchor_is_noticed() {
    let page = "## A buyer's `holds`\n```sh\n# output\n```\n";
    let dead = |links: &str| dead_anchors("docs/a.md", &format!("{page}{links}")).len();
    assert_eq!(dead("[a](#output), [b](../README.md#gone)"), 2);
    assert_eq!(dead("[a](#a-buyers-holds), [b](../README.md#limits), [c](../README.md)"), 0);
}

#[test]
fn no_file_names_a_place_on_one_machine() {
    assert_none(texts(|_| true).iter().flat_map(|(path, text)| paths_of_a_machine(path, text)));
}

#[test]
fn place_on_one_machine_is_noticed() {
    let home = format!("/{}/ann/holdfast", "home");
    assert_eq!(paths_of_a_machine("README.md", &format!("see {home}")).len(), 1);
    assert_eq!(paths_of_a_machine("README.md", &format!("cd \"{home}\"\n{home}")).len(), 2);
    assert_eq!(paths_of_a_machine("README.md", &format!("a.example{home} and $HOME/x")).len(), 0);
}

#[test]
fn no_example_writes_a_secret_that_every_user_can_read() {
    let is_read_by_users = |path: &str| {
        path.ends_with(".md") || path.starts_with("packaging/") || path.starts_with("src/cli/")
    };
    assert_none(texts(is_read_by_users).iter().flat_map(|(path, text)| public_secrets(path, text)));
}

#[test]
fn public_secret_is_noticed() {
    let count = |text: &str| public_secrets("docs/a.md", text).len();
    assert_eq!(count("holdfast token create > a\nholdfast backup --to - | gzip >b"), 1);
    assert_eq!(count("(umask 077; openssl rand 32 > a)\nopenssl rand 32 > b"), 1);
    assert_eq!(count("kubectl exec pod -- holdfast token create > a"), 1);
    assert_eq!(count("install -m 0640 /dev/null a\nopenssl rand 32 > a"), 0);
}

#[test]
fn every_reported_fault_keeps_a_test() {
    let tests = texts(|path| TESTS.iter().any(|folder| path.starts_with(folder)));
    let covered: BTreeSet<String> = tests.iter().flat_map(|(_, text)| reports(text)).collect();
    assert_eq!(covered.len(), REPORTS, "{covered:?}");
}

#[test]
fn only_listed_reports_are_counted() {
    let list = "# - One (a/b #1).\n# - Two (c/d\n#   #2).\n";
    assert_eq!(reports(&format!("# {REPORTS_HEADING}\n{list}")), ["a/b #1", "c/d #2"]);
    assert!(reports(list).is_empty());
}
