//! Checks what cargo would compile for `cargo run`, `make test` and `cargo test`. It compiles
//! nothing.
//!
//! The tests must reuse everything that `cargo run` has compiled. A dev-dependency or a member of
//! the workspace can change a shared crate's features or profile. Cargo then compiles that crate
//! again, and every crate above it.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

use super::assert_none;
use super::project::root;

/// The build of `cargo run`, which cannot show its own units.
const RUN: [&str; 3] = ["build", "--bin", "holdfast"];

/// Describes each run of the compiler or of a build script that a cargo command would need.
fn units(command: &[&str]) -> BTreeSet<String> {
    // `cargo tree` shows no profiles, so this needs an unstable option. The compiler's answers
    // under that option must stay out of the cache that real builds use.
    let output = Command::new(env!("CARGO"))
        .args(command)
        .args(["--locked", "--unit-graph", "-Zunstable-options"])
        .envs([("RUSTC_BOOTSTRAP", "1"), ("CARGO_CACHE_RUSTC_INFO", "0")])
        .current_dir(root())
        .output()
        .expect("cargo has built this test");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut graph: Value = serde_json::from_slice(&output.stdout).expect("the graph is JSON");
    let linked = linked_units(&graph);
    let units = graph["units"].as_array_mut().expect("the graph has units");
    let describe = |(number, unit): (usize, &mut Value)| {
        // The profiles `dev` and `test` share their output if only their names differ.
        unit["profile"]["name"] = Value::Null;
        let facts = ["pkg_id", "mode", "features", "profile"].map(|key| unit[key].to_string());
        format!(
            "{} {} linked={}",
            unit["target"]["kind"],
            facts.join(" "),
            linked.contains(&number)
        )
    };
    units.iter_mut().enumerate().map(describe).collect()
}

/// Returns the units that are linked into a program. A unit that only macros and build scripts use
/// gets another setting of `lto`, which the graph does not show.
fn linked_units(graph: &Value) -> BTreeSet<usize> {
    let number = |value: &Value| value.as_u64().expect("the number of a unit") as usize;
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let (mut open, mut linked) =
        (Vec::from_iter(list(&graph["roots"]).iter().map(number)), BTreeSet::new());
    while let Some(at) = open.pop() {
        let unit = &graph["units"][at];
        let is_for_host =
            ["proc-macro", "custom-build"].iter().any(|it| unit["target"]["kind"][0] == *it);
        if !is_for_host && linked.insert(at) {
            open.extend(list(&unit["dependencies"]).iter().map(|it| number(&it["index"])));
        }
    }
    linked
}

#[test]
fn tests_compile_nothing_again_after_a_run() {
    let (run, test) = (units(&RUN), units(&["test", "--workspace"]));
    assert!(!run.is_empty());
    let advice = "the tests compile this differently; ask for the same features in [dependencies], \
        and keep `build-override` different from the profile";
    assert_none(run.difference(&test).map(|unit| format!("Cargo.toml: {advice}: {unit}")));
}

#[test]
fn run_compiles_nothing_for_the_other_members() {
    let (run, alone) = (units(&RUN), units(&["build", "--package", "holdfast"]));
    let advice = "another of the `default-members` makes `cargo run` compile this";
    assert_none(run.difference(&alone).map(|unit| format!("Cargo.toml: {advice}: {unit}")));
}

#[test]
fn plain_cargo_test_tests_the_whole_workspace() {
    let (plain, all) = (units(&["test"]), units(&["test", "--workspace"]));
    let advice = "`cargo test` omits this; add its package to `default-members`";
    assert_none(all.difference(&plain).map(|unit| format!("Cargo.toml: {advice}: {unit}")));
}
