//! Released paths and old formats meet the engine only in `compat` and in the codecs.

use super::project::COMPAT;
use super::{Source, enforce, finds};

/// The module of the old formats.
pub(super) const FROZEN: &str = "src/ledger/format/frozen/";

/// The places that read and write the old formats.
const CODECS: [&str; 3] =
    ["src/ledger/format/payload/", "src/server/routing/bucket_rpc.rs", "src/ledger/events/"];

fn released_imports(file: &Source) -> Vec<String> {
    let advice = "this path is only for released callers; import the engine's item";
    let paths = file.uses("compat").filter(|name| name.segments.len() > 1);
    let paths = paths.filter(|_| !file.is_in(COMPAT) && file.path != "src/lib.rs");
    paths.map(|name| file.fault(name.at, advice)).collect()
}

#[test]
fn only_compat_imports_released_paths() {
    enforce(released_imports, &["src/"]);
}

#[test]
fn released_import_is_noticed() {
    let rule = released_imports;
    finds(rule, "src/cli/unit.rs", "use holdfast_server::{compat::raft, node};", 1);
    finds(rule, "src/ledger/answer.rs", "use super::compat::ledger;", 1);
    finds(rule, "src/ledger/lib.rs", "pub mod compat;", 0);
    finds(rule, "src/server/compat/node.rs", "use crate::compat::raft;", 0);
}

fn uses_of_old_formats(file: &Source) -> Vec<String> {
    if file.is_in(&[FROZEN]) || file.is_in(COMPAT) || file.is_in(&CODECS) {
        return Vec::new();
    }
    let advice = format!("only `compat` and {CODECS:?} may name `frozen`; use the engine's type");
    let paths = file.uses("frozen").filter(|name| name.segments.len() > 1 || name.before == "use");
    paths.map(|name| file.fault(name.at, &advice)).collect()
}

#[test]
fn only_compat_and_the_codecs_name_the_old_formats() {
    enforce(uses_of_old_formats, &["src/"]);
}

#[test]
fn use_of_an_old_format_is_noticed() {
    let rule = uses_of_old_formats;
    let import = "use holdfast_ledger::{Ledger, format::frozen::Command};";
    finds(rule, "src/server/shard/gate.rs", import, 1);
    finds(rule, "src/ledger/lib.rs", "pub mod frozen; pub use frozen::Command;", 1);
    finds(rule, "src/ledger/answer.rs", "use super::frozen as old;", 1);
    finds(rule, "src/server/shard/gate.rs", "fn f(frozen: bool) {}", 0);
    finds(rule, "src/server/shard/gate.rs", &format!("#[cfg(test)] {import}"), 0);
    finds(rule, "src/ledger/format/payload/encode.rs", import, 0);
    finds(rule, "src/ledger/compat/ledger.rs", import, 0);
}
