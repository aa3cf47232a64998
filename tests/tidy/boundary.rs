//! The positional formats meet the engine only in the codecs.

use super::{Source, enforce, finds};

/// The module of the positional formats.
pub(super) const POSITIONAL: &str = "src/ledger/format/positional/";

/// The places that read and write the positional formats.
const CODECS: [&str; 3] =
    ["src/ledger/format/payload/", "src/server/routing/bucket_rpc.rs", "src/ledger/events/"];

fn uses_of_positional_formats(file: &Source) -> Vec<String> {
    if file.is_in(&[POSITIONAL]) || file.is_in(&CODECS) {
        return Vec::new();
    }
    let advice = format!("only {CODECS:?} may name `positional`; use the engine's type");
    let paths =
        file.uses("positional").filter(|name| name.segments.len() > 1 || name.before == "use");
    paths.map(|name| file.fault(name.at, &advice)).collect()
}

#[test]
fn only_the_codecs_name_the_positional_formats() {
    enforce(uses_of_positional_formats, &["src/"]);
}

#[test]
fn use_of_a_positional_format_is_noticed() {
    let rule = uses_of_positional_formats;
    let import = "use holdfast_ledger::{Ledger, format::positional::Command};";
    finds(rule, "src/server/shard/gate.rs", import, 1);
    finds(rule, "src/ledger/lib.rs", "pub mod positional; pub use positional::Command;", 1);
    finds(rule, "src/ledger/answer.rs", "use super::positional as old;", 1);
    finds(rule, "src/server/shard/gate.rs", "fn f(positional: bool) {}", 0);
    finds(rule, "src/server/shard/gate.rs", &format!("#[cfg(test)] {import}"), 0);
    finds(rule, "src/ledger/format/payload/encode.rs", import, 0);
}
