//! Rules for calls and constructs that some or all code may not use.
//!
//! Clippy checks the calls for time and tasks, which `clippy.toml` lists.

use super::project::{ALL, CLIENT, CRATES, LEDGER, PRODUCT, read};
use super::{Source, enforce, finds};

/// The files that may exempt code from the bans of `clippy.toml`.
const REAL_TIME: [&str; 6] = [
    "clients/rust/src/clock.rs",
    "clients/rust/src/runtime",
    "src/cli/",
    "src/server/clock.rs",
    "src/server/http/server/",
    "src/server/storage/",
];

/// Names of Rust and its standard library that the ledger may not use: they do I/O, wait, log,
/// round, or differ between replicas. Its `Cargo.toml` keeps such crates out.
const IMPURE: &str = "std::time std::fs std::io std::net std::env std::thread std::process \
    std::sync::atomic std::sync::mpsc Mutex RwLock OnceLock LazyLock async await println \
    eprintln f32 f64 RandomState HashMap::new HashSet::new HashMap::with_capacity";

/// Where a test may wait by the clock, each with its reason.
const SLEEPS: [(&str, &str); 7] = [
    ("tests/api/runtime.rs", "the sleep is the call under test"),
    ("src/server/raft/fixtures/mod.rs", "between two looks at a group, never instead of looking"),
    ("tests/simulation", "time is virtual there"),
    (
        "tests/storage/wal_driver.rs",
        "between two looks at another thread, never instead of looking",
    ),
    ("tests/cluster/harness/", "between two looks at a real process, never instead of looking"),
    ("tests/node/node_parts/", "between two looks at whole nodes, never instead of looking"),
    ("tests/tools/ladder/", "is no test, and polls for the exit of a suite"),
];

/// The only folder that may ignore a test. `make test-released` builds their input and runs them.
const RUN_BY_ITS_OWN_TARGET: &str = "tests/cluster/";

/// Turns on the bans of `clippy.toml` for a crate's shipped code.
const DENIAL: &str = "#![cfg_attr(not(test), deny(clippy::disallowed_methods))]";

fn lifted_bans(file: &Source) -> Vec<String> {
    let advice = format!("only {REAL_TIME:?} may use real time and tasks; call `runtime`");
    let is_denial = |line: usize| file.text.lines().nth(line - 1) == Some(DENIAL);
    let lifted = file.uses("disallowed_methods").filter(|name| !is_denial(name.at.line));
    lifted.filter(|_| !file.is_in(&REAL_TIME)).map(|name| file.fault(name.at, &advice)).collect()
}

#[test]
fn time_and_tasks_come_from_the_runtime_and_the_clock() {
    for root in CRATES.map(|it| format!("{it}lib.rs")).into_iter().chain(["src/main.rs".into()]) {
        assert!(read(&root).lines().any(|line| line == DENIAL), "{root} needs {DENIAL}");
    }
    enforce(lifted_bans, PRODUCT);
}

#[test]
fn lifted_ban_is_noticed() {
    let lifted = "#[expect(clippy::disallowed_methods)] fn f() { SystemTime::now() }";
    finds(lifted_bans, "src/server/shard/gate.rs", lifted, 1);
    finds(lifted_bans, "src/server/clock.rs", lifted, 0);
    finds(lifted_bans, "src/lib.rs", DENIAL, 0);
}

fn unwraps(file: &Source) -> Vec<String> {
    let advice = "say why it cannot fail: `.expect(\"why\")`, or handle it";
    let calls = file.uses("unwrap").filter(|name| name.before == "." && name.after == "()");
    calls.map(|name| file.fault(name.at, advice)).collect()
}

#[test]
fn shipped_code_never_unwraps() {
    enforce(unwraps, &["src/", CLIENT, "jepsen/"]);
}

#[test]
fn unwrap_in_shipped_code_is_noticed() {
    for (text, count) in [
        ("fn f() { g()\n  .unwrap(); }", 1),
        ("fn f() { println!(\"{}\", g().unwrap()) }", 1),
        ("fn f() { g().unwrap_or(1); h.expect(\"1 is 1\") }", 0),
        ("/// g().unwrap()\n#[cfg(test)] mod tests { fn f() { g().unwrap() } }", 0),
        ("#[cfg(all(test, not(unix)))] fn f() { g().unwrap() }", 0),
        ("#[cfg(not(test))] fn f() { g().unwrap() }", 1),
        ("#[cfg(any(unix, test))] fn f() { g().unwrap() }", 1),
        ("fn f() -> S { S { #[cfg(test)] a: g().unwrap(), b: g().unwrap() } }", 1),
        ("const A: char = '\"'; fn f() { g().unwrap() } // \"", 1),
        ("const A: &str = r#\"\"g().unwrap()\"#;", 0),
        ("/* /* */ g().unwrap() */ fn f<'a>(x: &'a str) { x.unwrap() }", 1),
    ] {
        finds(unwraps, "src/server/node.rs", text, count);
    }
}

fn unfinished_work(file: &Source) -> Vec<String> {
    let macros = ["todo", "unimplemented", "dbg"].into_iter().flat_map(|it| file.mentions(it));
    let macros = macros.filter(|name| name.after == "!");
    let ignored = file.mentions("ignore").filter(|name| name.before == "#[");
    let ignored = ignored.filter(|_| !file.is_in(&[RUN_BY_ITS_OWN_TARGET]));
    let advice = "this work is unfinished or never runs: finish it or delete it";
    macros.chain(ignored).map(|name| file.fault(name.at, advice)).collect()
}

#[test]
fn nothing_is_left_unfinished_or_ignored() {
    enforce(unfinished_work, ALL);
}

#[test]
fn unfinished_work_is_noticed() {
    let rule = unfinished_work;
    finds(rule, "src/server/node.rs", "fn f() { todo!(\"later\") }", 1);
    finds(rule, "tests/a.rs", "fn f() { unimplemented!(); dbg!(1) }", 2);
    finds(rule, "tests/a.rs", "#[test]\n#[ignore = \"slow\"]\nfn f() {}", 1);
    finds(rule, "src/server/node.rs", "// todo!()\nfn f(todo: u8) { ignore(\"dbg!()\") }", 0);
}

fn impurities_of_the_ledger(file: &Source) -> Vec<String> {
    let mut faults = Vec::new();
    // No replica runs the build script.
    let is_ledger = file.is_in(&[LEDGER]) && !file.is_in(&["src/ledger/build.rs"]);
    for name in IMPURE.split(' ').filter(|_| is_ledger) {
        let advice = format!("the ledger is pure and knows no `{name}`; every replica must agree");
        faults.extend(file.uses(name).map(|name| file.fault(name.at, &advice)));
    }
    faults
}

#[test]
fn ledger_knows_nothing_of_the_world() {
    enforce(impurities_of_the_ledger, &[LEDGER]);
}

#[test]
fn impure_ledger_is_noticed() {
    let (rule, path) = (impurities_of_the_ledger, "src/ledger/holds/slot.rs");
    finds(rule, path, "use std::time::Duration;", 1);
    finds(rule, path, "use std::{fmt, fs::File, sync::{Arc, atomic}, time};", 3);
    finds(rule, path, "static A: std::sync::Mutex<u8> = f();", 1);
    finds(rule, path, "async fn f(x: f64) { HashMap::new() }", 3);
    finds(rule, path, "use std::{collections::BTreeMap, sync::Arc}; // async f64", 0);
    finds(rule, "src/server/shard/gate.rs", "use std::time::Duration;", 0);
}

fn replica_reads_in_handlers(file: &Source) -> Vec<String> {
    let names = ["Ledger", "Replica", "read_local", "read_replica", "CartDriver"].into_iter();
    let names = names.filter(|_| file.is_in(&["src/server/http/"]));
    let advice = "a handler reads no replica and drives no cart: add an operation to `Gateway`";
    names.flat_map(|name| file.uses(name)).map(|name| file.fault(name.at, advice)).collect()
}

#[test]
fn handlers_leave_replicas_and_the_cart_protocol_to_the_service() {
    enforce(replica_reads_in_handlers, &["src/server/http/"]);
}

#[test]
fn replica_read_in_a_handler_is_noticed() {
    let (rule, path) = (replica_reads_in_handlers, "src/server/http/items/stock.rs");
    let read = "fn f() { state.node.read_replica(shard, &mut |it, _| g(it)) }";
    finds(rule, path, read, 1);
    finds(rule, path, "fn f() { state.gateway.read_local(shard, Ledger::now) }", 2);
    finds(rule, path, "use holdfast_ledger::{Ledger, Query, shop::cart::CartDriver};", 2);
    finds(rule, path, "/// Ledger time\nfn f() { state.gateway.tokens(\"Ledger\") }", 0);
    finds(rule, "src/server/service/gateway.rs", read, 0);
}

/// Not left to clippy, because it covers unit tests and the channels of any crate.
fn unbounded_channels(file: &Source) -> Vec<String> {
    let names = ["unbounded_channel", "UnboundedSender", "UnboundedReceiver", "unbounded"];
    let without_limit = file.mentions("channel").filter(|name| {
        name.after == "()" && name.before != "fn" && !name.segments.contains(&"oneshot".into())
    });
    let advice = "give the channel a limit that has a name, or spell out `oneshot::channel()`";
    let found = names.into_iter().flat_map(|name| file.mentions(name)).chain(without_limit);
    found.map(|name| file.fault(name.at, advice)).collect()
}

#[test]
fn every_channel_is_bounded() {
    enforce(unbounded_channels, PRODUCT);
}

#[test]
fn unbounded_channel_is_noticed() {
    let (rule, path) = (unbounded_channels, "src/server/node.rs");
    finds(rule, path, "fn f() { mpsc::unbounded_channel() }", 1);
    finds(rule, path, "fn f() { std::sync::mpsc::channel() }", 1);
    finds(rule, path, "fn f() { mpsc::channel::<Result<Vec<u8>, E>>() }", 1);
    finds(rule, path, "fn f() { mpsc::channel(8); oneshot::channel() }", 0);
    finds(rule, path, "fn channel() { mpsc::channel::<u8>(n()) }", 0);
}

fn sleeps_in_tests(file: &Source) -> Vec<String> {
    if file.is_in(&SLEEPS.map(|(place, _)| place)) {
        return Vec::new();
    }
    let advice = "a test never sleeps: move a manual clock, or wait for the event itself";
    let sleeps = ["sleep", "sleep_until", "sleep_ms"].into_iter().flat_map(|it| file.mentions(it));
    let sleeps = sleeps.filter(|name| name.is_called() && !file.is_shipped(name.at));
    sleeps.map(|name| file.fault(name.at, advice)).collect()
}

#[test]
fn no_test_sleeps() {
    enforce(sleeps_in_tests, ALL);
}

#[test]
fn sleep_in_a_test_is_noticed() {
    let rule = sleeps_in_tests;
    finds(rule, "tests/http_holds.rs", "fn f() { std::thread::sleep(d) }", 1);
    finds(rule, "src/server/node.rs", "#[cfg(test)]\nmod tests { fn f() { sleep(d) } }", 1);
    finds(rule, "src/server/node.rs", "fn f() { runtime::sleep(d) }", 0);
    finds(rule, "tests/simulation/main.rs", "fn f() { runtime::sleep(d) }", 0);
}
