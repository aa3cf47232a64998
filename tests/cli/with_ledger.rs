//! The shipped binary against the real HTTP handlers and a real ledger (one shard, no Raft). Checks
//! that the verbs and the server agree on requests and responses.

use std::net::TcpListener;
use std::process::{Command, Output};

use holdfast_ledger::SchemaVersion;
use holdfast_server::http::{Connections, HttpState, Limits, router, serve};
use serde_json::Value;

use crate::node::LedgerBackend;

/// Serves a fresh ledger and returns its URL.
pub(crate) fn shop() -> String {
    shop_of_version(SchemaVersion::NEWEST)
}

/// As [`shop`], in a schema version in which the regions of the only shard act like distant ones.
pub(crate) fn shop_with_distant_regions() -> String {
    shop_of_version(SchemaVersion(10))
}

fn shop_of_version(version: SchemaVersion) -> String {
    let node = LedgerBackend::new();
    node.write_as(version);
    // The commands would also call the other members.
    node.set_status(|status| status.members.clear());
    let http_state = HttpState::of_node(node, Limits::default());
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("an event loop");
        let (limits, connections) = (Limits::default(), Connections::default());
        let served =
            serve(listener, router(&http_state), limits, connections, std::future::pending());
        runtime.block_on(served)
    });
    url
}

pub(crate) fn holdfast(url: &str, line: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_holdfast"))
        .env_remove("HOLDFAST_TENANT")
        .env("HOLDFAST_URL", url)
        .args(line.split(' '))
        .output()
        .expect("the binary runs")
}

/// Runs a command line, checks its exit code and returns its JSON output.
pub(crate) fn json(url: &str, line: &str, code: i32) -> Value {
    let output = holdfast(url, &format!("{line} --json"));
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{line}: {message}");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let first = text.lines().next().unwrap_or_default();
    serde_json::from_str(first).unwrap_or_else(|e| panic!("{line}: {e}: {text} {message}"))
}

/// Places and confirms a hold.
pub(crate) fn sell(url: &str, item: &str, quantity: u64) {
    let hold = json(url, &format!("hold place {item} --quantity {quantity}"), 0);
    json(url, &format!("hold confirm {}", hold["id"].as_str().expect("an id")), 0);
}

#[test]
fn an_item_lives_and_ends_through_the_verbs() {
    let url = shop();
    json(&url, "item create x --total 3 --limit-per-buyer 2 --ttl-ms 60000", 0);
    // Repeating the definition succeeds; a different one is refused and changes nothing.
    json(&url, "item create x --total 3 --limit-per-buyer 2", 0);
    json(&url, "item create x --total 3 --limit-per-buyer 1", 1);
    json(&url, "item create x --total 4", 1);
    assert_eq!(json(&url, "item get x", 0)["limit_per_buyer"], 2);
    let hold = json(&url, "hold place x --quantity 2 --buyer ann --key k-1", 0);
    let id = hold["id"].as_str().expect("an id").to_owned();
    assert_eq!(json(&url, "hold place x --quantity 2 --buyer ann --key k-1", 0)["id"], hold["id"]);
    let refused = json(&url, "hold place x --buyer ann", 1);
    assert_eq!(refused["problem"]["type"], "/problems/buyer-limit");
    assert_eq!(json(&url, "hold receipt k-1 --item x --buyer ann", 0)["state"], "committed");
    assert_eq!(json(&url, &format!("hold extend {id} --ttl-ms 90000"), 0)["extends_left"], 0);
    assert_eq!(json(&url, &format!("hold confirm {id} --quantity 1"), 0)["state"], "sold");
    assert_eq!(json(&url, "item availability x --linearizable --buckets", 0)["available"], 2);
    assert_eq!(json(&url, "hold list --item x --state sold", 0)["holds"][0]["id"], id.as_str());
    assert_eq!(json(&url, &format!("hold get {id}"), 0)["sold"], 1);
    json(&url, &format!("hold return {id}"), 0);
    assert_eq!(json(&url, "hold void k-9 --item x --buyer bob", 0)["state"], "voided");
    let voided = json(&url, "hold place x --buyer bob --key k-9", 1);
    assert_eq!(voided["problem"]["type"], "/problems/key-voided");
    json(&url, "item adjust x --delta 7 --reason more --region default", 0);
    json(&url, "item set x --max-extends 3 --opens-at 2026-05-01T10:00:00+02:00", 0);
    assert_eq!(json(&url, "item get x", 0)["sale"]["opens_at"], "2026-05-01T08:00:00.000Z");
    let item = json(&url, "item get x", 0);
    assert_eq!((&item["total"], &item["hold"]["ttl_ms"]), (&10.into(), &60_000.into()));
    assert_eq!((&item["limit_per_buyer"], &item["hold"]["max_extends"]), (&2.into(), &3.into()));
    let adjust = format!("item adjust x --set-total 12 --if-match {}", item["revision"]);
    json(&url, &adjust, 0);
    json(&url, &adjust, 1);
    json(&url, "item pause x", 0);
    json(&url, "item resume x", 0);
    assert_eq!(json(&url, "item list", 0)["items"][0]["item"], "x");
    assert_eq!(json(&url, "item audit x", 0)["conserved"], true);
    assert_eq!(json(&url, "audit", 0)["items"][0]["total"], 12);
    assert_eq!(json(&url, "status", 0)["shards"][0]["leader"], 2);
    json(&url, "item close x --yes", 0);
    json(&url, "item delete x", 0);
    json(&url, "item get x", 1);
}

#[test]
fn limit_needs_a_buyer_and_item_set_keeps_the_rule() {
    let url = shop();
    json(&url, "item create x --total 3 --limit-per-buyer 2", 0);
    assert_eq!(json(&url, "hold place x", 1)["problem"]["reason"], "buyer");
    json(&url, "item create x --total 3 --buyer-required", 1);
    json(&url, "item set --buyer-required x", 0);
    json(&url, "item set x --limit-per-buyer 1", 0);
    assert_eq!(json(&url, "hold place x", 1)["problem"]["errors"][0]["field"], "buyer");
    json(&url, "item set x --buyer-required=false", 0);
    assert_eq!(json(&url, "hold place x", 1)["problem"]["reason"], "buyer");
}

#[test]
fn item_lists_its_adjustments_and_is_deleted_at_a_revision() {
    let url = shop();
    json(&url, "item create x --total 3", 0);
    json(&url, "item adjust x --delta -2 --reason damaged", 0);
    let table = String::from_utf8(holdfast(&url, "item adjustments x").stdout).expect("UTF-8");
    assert!(table.contains(" -2 ") && table.contains("damaged"), "{table}");
    json(&url, "item delete x --if-match 1", 1);
    json(&url, "item delete x --if-match 2", 0);
}

#[test]
fn every_mode_of_the_bench_passes_its_own_verdict() {
    let url = shop();
    for (mode, decided) in [
        ("unary --connections 4", "granted"),
        ("batch --batch 50 --connections 2", "granted"),
        ("batch --batch 20 --items 7 --connections 1", "granted"),
        ("unary --client-batching --items 3 --any-node --connections 16", "granted"),
        ("life-cycle --connections 3", "granted"),
        ("sold-out --connections 2 --compare-empty", "refused"),
    ] {
        let report = json(&url, &format!("bench {mode} --duration 0.3 --warm-up 0.1"), 0);
        assert!(report["decisions"].as_u64() > Some(0), "{mode}: {report}");
        assert_eq!(report["audit"]["conserved"], true, "{mode}");
        if decided == "granted" {
            assert!(report["granted"].as_u64() > Some(0), "{mode}: {report}");
            assert!(report["holds_looked_up"].as_u64() > Some(0), "{mode}: {report}");
        } else {
            assert!(report["refused"]["sold-out"].as_u64() > Some(0), "{mode}: {report}");
            assert!(report["of_empty_handler"].as_f64() > Some(0.0), "{mode}: {report}");
        }
        assert_eq!(report["unknown"], 0, "{mode}");
    }
}
