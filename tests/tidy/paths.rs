//! A source file or folder that a comment or a page names in backticks must exist.
//!
//! Such a path may start at any folder, so it passes if it is the end of a real one.

use std::collections::BTreeSet;

use super::assert_none;
use super::project::{paths_under, texts};

/// The files of the project, as prose may name them.
struct KnownPaths {
    /// Every ending of the path of a file or folder, without a final `/`.
    endings: BTreeSet<String>,
    /// The name of each folder that has Rust files below it.
    source_folders: BTreeSet<String>,
}

impl KnownPaths {
    fn of(files: &[impl AsRef<str>]) -> KnownPaths {
        let mut endings = BTreeSet::new();
        let mut source_folders = BTreeSet::new();
        for file in files {
            let names: Vec<&str> = file.as_ref().split('/').collect();
            for end in 1..=names.len() {
                endings.extend((0..end).map(|start| names[start..end].join("/")));
            }
            if file.as_ref().ends_with(".rs") {
                let folders = &names[..names.len() - 1];
                source_folders.extend(folders.iter().map(|name| (*name).to_owned()));
            }
        }
        KnownPaths { endings, source_folders }
    }

    /// Returns whether a quoted text names a Rust file, or something in a folder of sources. The
    /// files of users do neither, and a capital letter marks a placeholder.
    fn is_source_path(&self, quoted: &str) -> bool {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "/._-".contains(c);
        if !quoted.chars().all(is_plain) || quoted.starts_with(['.', '/']) {
            return false;
        }
        let folder = quoted.split_once('/').map(|(folder, _)| folder);
        quoted.ends_with(".rs") || folder.is_some_and(|name| self.source_folders.contains(name))
    }

    fn missing_in(&self, path: &str, text: &str) -> Vec<String> {
        let mut faults = Vec::new();
        for (line, number) in text.lines().zip(1..) {
            let is_comment = line.trim_start().starts_with("//") || line.starts_with("# ");
            if !is_comment && !path.ends_with(".md") {
                continue;
            }
            for quoted in line.split('`').skip(1) {
                let name = quoted.trim_start_matches("../");
                if self.is_source_path(name) && !self.endings.contains(name.trim_end_matches('/')) {
                    faults.push(format!(
                        "{path}:{number}: `{quoted}` does not exist; name its new place"
                    ));
                }
            }
        }
        faults
    }
}

#[test]
fn comments_and_pages_name_only_sources_that_exist() {
    let known = KnownPaths::of(&paths_under(""));
    assert_none(texts(|_| true).iter().flat_map(|(path, text)| known.missing_in(path, text)));
}

#[test]
fn missing_source_is_noticed() {
    let known = KnownPaths::of(&["src/ledger/shop/cart/whole.rs"]);
    let count = |path: &str, text: &str| known.missing_in(path, text).len();
    assert_eq!(count("src/a.rs", "//! `ledger/cart` and `../gone.rs`.\n    // `hole.rs`"), 3);
    assert_eq!(count("docs/a.md", "See `cart/gone/`."), 1);
    assert_eq!(count("src/a.rs", "//! `ledger/shop/`, `cart/whole.rs` and `../whole.rs`."), 0);
    assert_eq!(count("docs/a.md", "`n1/data`, `test_shop.py`, `src/NAME.rs`, `.rs`"), 0);
    assert_eq!(count("src/a.rs", "const TEXT: &str = \"`gone.rs`\";"), 0);
}
