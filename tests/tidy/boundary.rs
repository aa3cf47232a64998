//! Released paths and old formats meet the engine only in `compat` and in the codecs.

use super::{Source, enforce, finds};

/// The module of the old formats.
pub(super) const FROZEN: &str = "src/server/ledger/frozen/";

/// The places that read and write the old formats.
const CODECS: [&str; 3] =
    ["src/server/raft/entry/", "src/server/routing/bucket_rpc.rs", "src/server/ledger/events/"];

/// The modules of today's code. Every other name at the crate's root belongs to `compat`.
const CURRENT: [&str; 5] = ["server", "cli", "api", "client", "embed"];

fn released_imports(file: &Source) -> Vec<String> {
    let is_current = |path: &[String]| path.get(1).is_some_and(|it| CURRENT.contains(&it.as_str()));
    let advice = "this path is only for released callers; import from `crate::server`";
    let released =
        file.imports().filter(|it| is_current(&file.module) && !is_current(&it.segments));
    released.map(|name| file.fault(name.at, advice)).collect()
}

#[test]
fn only_compat_imports_released_paths() {
    enforce(released_imports, &["src/"]);
}

#[test]
fn released_import_is_noticed() {
    let rule = released_imports;
    finds(rule, "src/server/http/items.rs", "use crate::ledger::Command;", 1);
    finds(rule, "src/cli/unit.rs", "use crate::{api::Hold, compat::ledger, server::ledger};", 1);
    finds(rule, "src/cli/unit.rs", "fn f() { assert!(super::super::printable::is(a)) }", 1);
    finds(rule, "src/cli/tests.rs", "use crate::*;", 1);
    finds(rule, "src/server/codec.rs", "pub(crate) use super::ledger::Command;", 0);
    finds(rule, "src/compat/node.rs", "use crate::{cli, compat::raft, ledger::Command};", 0);
}

fn uses_of_old_formats(file: &Source) -> Vec<String> {
    if file.is_in(&[FROZEN, "src/compat/"]) || file.is_in(&CODECS) {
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
    let import = "use crate::server::ledger::{Ledger, frozen::Command};";
    finds(rule, "src/server/shard/gate.rs", import, 1);
    finds(rule, "src/server/ledger/mod.rs", "pub mod frozen; pub use frozen::Command;", 1);
    finds(rule, "src/server/ledger/answer.rs", "use super::frozen as old;", 1);
    finds(rule, "src/server/shard/gate.rs", "fn f(frozen: bool) {}", 0);
    finds(rule, "src/server/shard/gate.rs", &format!("#[cfg(test)] {import}"), 0);
    finds(rule, "src/server/raft/entry/encode.rs", import, 0);
    finds(rule, "src/compat/ledger.rs", import, 0);
}
