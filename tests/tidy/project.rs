//! The files of the project. Each Rust file is parsed once for all rules.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::thread;

use super::Source;

/// The folders whose Rust files follow the rules.
pub(super) const ALL: &[&str] = &["src/", CLIENT, "jepsen/", "tests/"];
pub(super) const CLIENT: &str = "clients/rust/src/";
pub(super) const LEDGER: &str = "src/ledger/";
pub(super) const SERVER: &str = "src/server/";
/// The folder of each library of the product. The last one contains others.
pub(super) const CRATES: [&str; 5] = [CLIENT, LEDGER, SERVER, "src/cli/", "src/"];
/// The folders of tests that lie apart from their code.
pub(super) const TESTS: &[&str] = &["tests/", "src/ledger/tests/"];
/// The folders of the product.
pub(super) const PRODUCT: &[&str] = &["src/", CLIENT];
/// Folders that builds and local clusters create.
const NOT_SOURCE: [&str; 3] = ["target", "data", "clients/typescript/dist"];

static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(|| {
    let mut paths = paths_under("");
    paths.retain(|path| path.ends_with(".rs") && ALL.iter().any(|it| path.starts_with(it)));
    let parse = |share: &[String]| -> Vec<Source> {
        share.iter().map(|path| Source::new(path, &read(path))).collect()
    };
    let mut files: Vec<Source> = thread::scope(|scope| {
        let shares = paths.chunks(paths.len().div_ceil(8));
        let threads: Vec<_> = shares.map(|share| scope.spawn(move || parse(share))).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("the files parse")).collect()
    });
    let declared =
        files.iter().flat_map(|it| it.test_modules.iter().map(|of| (it.root, of.clone())));
    let tests: Vec<_> = declared.collect();
    for file in &mut files {
        file.is_test |=
            tests.iter().any(|(root, of)| file.root == *root && file.module.starts_with(of));
    }
    files
});

pub(super) fn root() -> PathBuf {
    let here = std::env::var_os("CARGO_MANIFEST_DIR");
    here.map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")), PathBuf::from).join("../..")
}

pub(super) fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the sorted paths of a folder's files, from the root, without build output.
pub(super) fn paths_under(folder: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(root().join(folder)).expect("the project can be listed") {
        let entry = entry.expect("the project can be listed");
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = format!("{folder}{name}");
        let hidden = name.starts_with('.') && name != ".ci" && name != ".gitignore";
        let kind = entry.file_type().expect("the project can be listed");
        let is_generated = name == "node_modules" || NOT_SOURCE.contains(&path.as_str());
        if kind.is_dir() && !hidden && !is_generated {
            found.extend(paths_under(&format!("{path}/")));
        } else if kind.is_file() && !hidden {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Returns the path and content of each text file whose path matches.
pub(super) fn texts(matches: fn(&str) -> bool) -> Vec<(String, String)> {
    let read =
        |path: String| Some((path.clone(), std::fs::read_to_string(root().join(path)).ok()?));
    paths_under("").into_iter().filter(|path| matches(path)).filter_map(read).collect()
}

/// Returns the Rust files under these folders.
pub(super) fn sources(folders: &[&str]) -> Vec<&'static Source> {
    let files: Vec<_> = SOURCES.iter().filter(|file| file.is_in(folders)).collect();
    assert!(!files.is_empty(), "no Rust file under {folders:?}");
    files
}
