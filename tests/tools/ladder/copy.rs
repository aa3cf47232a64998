//! The copy of the sources that all suites are built from. A patch never touches the checkout.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

use crate::bugs::Bug;
use crate::{OUT, ROOT, switches};

/// The file of the copy that lists the copied paths.
const COPIED: &str = ".copied";

pub(crate) fn path() -> PathBuf {
    Path::new(ROOT).join(OUT).join("copy")
}

/// Brings the copy up to date, with every patch behind its switch.
pub(crate) fn update(bugs: &[Bug]) -> Result<(), String> {
    let read = |path: &str| fs::read_to_string(Path::new(ROOT).join(path)).ok();
    let patched = switches::plant(bugs.iter().map(|it| (it.name, it.patch)), read)?;
    let to = path();
    copy(&to, &patched).map_err(|error| format!("copying to {}: {error}", to.display()))
}

/// Writes only the files that differ, because cargo rebuilds by their times.
fn copy(to: &Path, patched: &BTreeMap<&str, String>) -> io::Result<()> {
    let (root, listed) = (Path::new(ROOT), sources()?);
    let paths: BTreeSet<&str> = listed.split('\0').filter(|it| root.join(it).is_file()).collect();
    for old in fs::read_to_string(to.join(COPIED)).unwrap_or_default().split('\0') {
        if !paths.contains(old) && to.join(old).is_file() {
            fs::remove_file(to.join(old))?;
        }
    }
    fs::create_dir_all(to)?;
    fs::write(to.join(COPIED), &listed)?;
    for path in paths {
        let (source, target) = (root.join(path), to.join(path));
        let bytes = match patched.get(path) {
            Some(text) => text.clone().into_bytes(),
            None => fs::read(&source)?,
        };
        if !fs::read(&target).is_ok_and(|present| present == bytes) {
            fs::create_dir_all(target.parent().unwrap_or(to))?;
            fs::write(&target, bytes)?;
        }
        fs::set_permissions(&target, source.metadata()?.permissions())?;
    }
    Ok(())
}

/// Returns the paths that git does not ignore, separated by NUL.
fn sources() -> io::Result<String> {
    let mut git = Command::new("git");
    git.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
    let output = git.current_dir(ROOT).stderr(Stdio::inherit()).output().ok();
    let output = output.filter(|output| output.status.success());
    let output =
        output.ok_or_else(|| io::Error::other("the ladder needs git and a git checkout"))?;
    String::from_utf8(output.stdout).map_err(io::Error::other)
}
