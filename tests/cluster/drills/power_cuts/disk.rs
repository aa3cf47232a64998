//! Follows a command's calls on a disk that keeps only what POSIX promises.
//!
//! A power cut may undo any write until its file is synced, and any creation, rename or removal
//! until its directory is synced. A real file system keeps more, and would hide a missing sync.
//! A file that the command leaves behind is a *result*. The laws hold after every call, so they
//! cover a cut at every moment:
//!
//! 1. A result gets its name by a rename or link, when all of it is synced. It never changes again.
//! 2. Before a result gets its name or an old file is removed, all other results that have been
//!    begun are durable. The steps of a command therefore survive in their order.
//! 3. When the command reports anything, and when it ends, every result with a name is durable.
//!
//! A new data directory is written in place, and no node starts in it before it has its `identity`.
//! Its files and its resume file therefore count as named together with that file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::trace::FileCall;

/// A file or directory under one name.
#[derive(Debug, Clone, Default)]
struct Entry {
    /// The position of the call that created the file; `None` if it is older than the command.
    created: Option<usize>,
    is_written: bool,
    has_unsynced_content: bool,
    has_unsynced_name: bool,
    /// The position of the last rename or link of this entry or of a directory above it.
    named: Option<usize>,
}

/// The entries that a command has touched below a root.
#[derive(Debug, Default)]
struct Tree(BTreeMap<PathBuf, Entry>);

impl Tree {
    fn apply(&mut self, at: usize, call: &FileCall, old: &BTreeSet<PathBuf>) {
        match call {
            FileCall::Create(path) if !old.contains(path) => {
                let new = Entry { created: Some(at), has_unsynced_name: true, ..Entry::default() };
                self.0.entry(path.clone()).or_insert(new);
            }
            FileCall::Write(path) => {
                let entry = self.0.entry(path.clone()).or_default();
                (entry.is_written, entry.has_unsynced_content) = (true, true);
            }
            FileCall::Sync(synced) => {
                for (path, entry) in &mut self.0 {
                    entry.has_unsynced_content &= path != synced;
                    entry.has_unsynced_name &= path.parent() != Some(synced);
                }
            }
            FileCall::Rename { from, to } | FileCall::Link { from, to } => {
                self.0.entry(from.clone()).or_default();
                for (path, entry) in self.0.clone() {
                    let Ok(below) = path.strip_prefix(from) else { continue };
                    if matches!(call, FileCall::Rename { .. }) {
                        self.0.remove(&path);
                    }
                    let has_unsynced_name = entry.has_unsynced_name || path == *from;
                    let moved = Entry { named: Some(at), has_unsynced_name, ..entry };
                    self.0.insert(to.join(below).components().collect(), moved);
                }
            }
            FileCall::Remove(path) => drop(self.0.remove(path)),
            FileCall::Create(_) | FileCall::Report => {}
        }
    }

    /// Returns whether a power cut keeps a file, provided that it keeps the directory `from`.
    fn keeps(&self, path: &Path, from: &Path) -> bool {
        let mut names = path.ancestors().take_while(|it| *it != from).flat_map(|it| self.0.get(it));
        !self.0[path].has_unsynced_content && names.all(|entry| !entry.has_unsynced_name)
    }
}

/// Takes from the real directory `root` every name and content that these calls have not synced.
pub(super) fn cut_power(calls: &[FileCall], root: &Path) {
    let mut tree = Tree::default();
    calls.iter().enumerate().for_each(|(at, call)| tree.apply(at, call, &BTreeSet::new()));
    for (path, entry) in tree.0.iter().filter(|it| it.0.starts_with(root) && it.0.exists()) {
        if entry.has_unsynced_name {
            fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)).expect("removed");
        } else if entry.has_unsynced_content {
            fs::write(path, []).expect("emptied");
        }
    }
}

/// Returns the results below `root`, and the earlier files that had their names.
fn results(calls: &[FileCall], root: &Path, old: &BTreeSet<PathBuf>) -> Vec<(PathBuf, Entry)> {
    let (mut end, mut found) = (Tree::default(), Vec::new());
    for (at, call) in calls.iter().enumerate() {
        if let FileCall::Rename { to, .. } = call {
            found.extend(end.0.remove_entry(to));
        }
        end.apply(at, call, old);
    }
    found.extend(end.0);
    found.retain(|(path, entry)| path.starts_with(root) && entry.is_written);
    if let Some((identity, commit)) = found.iter().find(|it| it.0.ends_with("identity")).cloned() {
        let dir = identity.parent().expect("a data directory");
        for (path, entry) in &mut found {
            let beside = ["resume.csv", "books.csv"].map(|it| dir.with_added_extension(it));
            if path.starts_with(dir) || beside.contains(path) {
                entry.named = commit.named;
            }
        }
    }
    found
}

/// Returns the names of the results below `root`, and the broken laws. `old` has the paths that
/// existed before the command.
pub(super) fn judge(
    calls: &[FileCall],
    root: &Path,
    old: &BTreeSet<PathBuf>,
) -> (Vec<PathBuf>, BTreeSet<String>) {
    let results = results(calls, root, old);
    let final_name = |entry: &Entry| {
        let result = results.iter().find(|(_, it)| it.created == entry.created);
        result.filter(|_| entry.created.is_some()).and_then(|(_, it)| it.named)
    };
    let unnamed = results.iter().filter(|(_, entry)| entry.named.is_none());
    let mut faults: BTreeSet<_> =
        unnamed.map(|(path, _)| format!("1: {path:?} is written under its own name")).collect();
    let mut tree = Tree::default();
    for (at, call) in calls.iter().chain([&FileCall::Report]).enumerate() {
        let is_naming = results.iter().any(|(_, entry)| entry.named == Some(at));
        for (path, entry) in &tree.0 {
            let Some(named) = final_name(entry) else { continue };
            let is_durable = || tree.keeps(path, root);
            let law = match call {
                FileCall::Rename { from, .. } | FileCall::Link { from, .. } if named == at => {
                    (!tree.keeps(path, from)).then_some(1)
                }
                FileCall::Write(written) => (named < at && written == path).then_some(1),
                FileCall::Rename { to, .. } | FileCall::Link { to, .. } => {
                    // The loss of a directory above both takes both.
                    let shared = to.ancestors().find(|dir| path.starts_with(dir)).unwrap_or(root);
                    (is_naming && !tree.keeps(path, shared)).then_some(2)
                }
                FileCall::Remove(removed) => (old.contains(removed) && !is_durable()).then_some(2),
                FileCall::Report => (named < at && !is_durable()).then_some(3),
                FileCall::Create(_) | FileCall::Sync(_) => None,
            };
            faults.extend(law.map(|law| format!("{law}: a cut at {call:?} can harm {path:?}")));
        }
        tree.apply(at, call, old);
    }
    (results.into_iter().map(|(path, _)| path).collect(), faults)
}

#[test]
fn each_missing_sync_breaks_its_law() {
    let broken = |steps: &str| -> String {
        let path = |name: &str| Path::new("/root").join(name).components().collect();
        let call = |step: &str| match step.split(' ').collect::<Vec<_>>()[..] {
            ["new", name] => vec![FileCall::Create(path(name)), FileCall::Write(path(name))],
            ["mkdir", name] => vec![FileCall::Create(path(name))],
            ["sync", name] => vec![FileCall::Sync(path(name))],
            ["mv", from, to] => vec![FileCall::Rename { from: path(from), to: path(to) }],
            ["rm", name] => vec![FileCall::Remove(path(name))],
            _ => vec![FileCall::Report],
        };
        let calls: Vec<_> = steps.split(", ").flat_map(call).collect();
        let faults = judge(&calls, &path("."), &[path("old")].into()).1;
        BTreeSet::from_iter(faults.iter().map(|fault| &fault[..1])).into_iter().collect()
    };
    for (steps, laws) in [
        ("new t, sync t, mv t a, sync ., rm old, report", ""),
        ("mkdir t, new t/a, sync t/a, sync t, mv t d, sync .", ""),
        ("new a, sync a, new t, sync t, sync ., mv t identity, sync .", ""),
        ("new a, sync a, new t, sync t, mv t identity, sync .", "1"),
        ("new t, mv t a, sync a, sync ., new t, sync t, mv t a, sync .", "1"),
        ("new a, sync a, sync .", "1"),
        ("new old, sync old", "1"),
        ("new t, mv t a, sync a, sync .", "1"),
        ("mkdir t, new t/a, sync t/a, mv t d, sync d, sync .", "1"),
        ("new t, sync t, mv t a, rm old, sync .", "2"),
        ("new t, sync t, new u, sync u, mv u b, sync ., mv t a, sync .", "2"),
        ("new t, sync t, mv t a, report, sync .", "3"),
        ("mkdir d, new d/t, sync d/t, mv d/t d/a, sync d", "3"),
    ] {
        assert_eq!(broken(steps), laws, "{steps}");
    }
}
