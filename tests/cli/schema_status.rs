//! `status` of a cluster that stays below the newest schema version.

use holdfast_ledger::SchemaVersion;
use serde_json::json;

use crate::scripted::{Scripted, node_view};
use crate::stock::text;

const DAY_MS: u64 = 86_400_000;

/// Returns the output for a node that has read up to the version `reads` for so many days.
fn status(active: u16, reads: u16, days: u64, code: i32) -> String {
    let view = json!({"cluster_id": "c", "node": 1, "shards": [{"shard": 0, "leader": 1}],
        "schema": {"active": active, "reads": {"oldest": 1, "newest": reads}},
        "upgradable_for_ms": (active < reads).then_some(days * DAY_MS)});
    let node = Scripted::start((0..9).map(|_| node_view(&view.to_string())).collect());
    let output = text(&node.url(), "status", code);
    Vec::from_iter(output.split_whitespace()).join(" ")
}

#[test]
fn old_schema_version_is_a_note_for_two_weeks_and_then_fails() {
    let newest = SchemaVersion::NEWEST.0;
    assert!(!status(newest, newest, 99, 0).contains("cluster upgrade"));
    for (days, code) in [(0, 0), (13, 0), (14, 4)] {
        let output = status(newest - 1, newest, days, code);
        assert!(output.contains("holdfast cluster upgrade"), "{output}");
        assert_eq!(output.contains("set node.schema_max"), code == 4, "{output}");
    }
}

#[test]
fn older_build_or_schema_max_keeps_it_a_note() {
    let older = SchemaVersion::NEWEST.0 - 1;
    let output = status(older, older, 99, 0);
    assert!(output.contains("node 1 has an older build, or sets node.schema_max"), "{output}");
}
