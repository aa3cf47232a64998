//! Embeds the source commit for `holdfast --version`.
//!
//! The variable `SOURCE_COMMIT` overrides git, for builds from an archive. Without either, the
//! commit is empty. Only release builds ask git, so that other builds stay fresh after a commit.
//! Nothing else is embedded, which keeps builds reproducible.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=SOURCE_COMMIT");
    let given = std::env::var("SOURCE_COMMIT").ok();
    let given = given.filter(|commit| commit.bytes().all(|byte| byte.is_ascii_graphic()));
    let is_release = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let commit = given.or_else(|| if is_release { git_commit() } else { None });
    println!("cargo::rustc-env=SOURCE_COMMIT={}", commit.unwrap_or_default());
}

/// Returns the current commit if this directory is the root of a git repository.
fn git_commit() -> Option<String> {
    let dir = std::env::var("CARGO_MANIFEST_DIR").ok()?;
    let top = git(&dir, &["rev-parse", "--show-toplevel"])?;
    if Path::new(&top).canonicalize().ok()? != Path::new(&dir).canonicalize().ok()? {
        return None;
    }
    let commit = git(&dir, &["rev-parse", "--short=12", "HEAD"])?;
    // A branch moves between its own file and `packed-refs`. The reflog of HEAD changes in either
    // case.
    let branch = git(&dir, &["symbolic-ref", "--quiet", "HEAD"]);
    let watched = ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref());
    for name in watched {
        let path = git(&dir, &["rev-parse", "--git-path", name])?;
        // Cargo always treats a missing file as changed.
        if Path::new(&dir).join(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    Some(commit)
}

fn git(dir: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("-C").arg(dir).args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
