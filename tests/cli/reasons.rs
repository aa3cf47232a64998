//! The command line decides by a problem's members, and by its message only for an older node.

use serde_json::json;

use crate::scripted::{self, Scripted};
use crate::with_ledger::{holdfast, json, shop_with_distant_regions};

#[test]
fn cluster_init_does_not_take_a_loading_node_for_an_empty_one() {
    let body = json!({"type": "/problems/not-serving", "reason": "loading"});
    let steps = (0..200).map(|_| scripted::json(503, &body.to_string()));
    let node = Scripted::start(steps.collect());
    let (url, dir) = (node.url(), tempfile::tempdir().expect("a directory"));
    let plan = dir.path().join("plan.json");
    let line = format!("cluster init --timeout-ms 1500 --nodes {url} --plan {}", plan.display());
    let output = holdfast(&url, &line);
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert!(node.got().iter().all(|got| got.line != "POST /admin/v1/adopt"), "{output:?}");
}

#[test]
fn advice_for_a_total_below_the_quotas_does_not_depend_on_the_message() {
    let (url, line) = (shop_with_distant_regions(), "item adjust x --delta -1");
    let item = json(&url, "item create x --total 10 --region eu=6 --region us=4", 0);
    let mut problem = json(&url, line, 1)["problem"].take();
    problem["detail"] = json!("Other words.");
    problem["errors"][0]["rule"] = json!("other words");
    let steps = [(422, problem), (200, item)];
    let node =
        Scripted::start(steps.map(|(status, it)| scripted::json(status, &it.to_string())).into());
    let output = holdfast(&node.url(), line);
    assert!(String::from_utf8_lossy(&output.stderr).contains("Use --region"), "{output:?}");
    let output = holdfast(&url, "item adjust x --delta 0");
    assert!(!String::from_utf8_lossy(&output.stderr).contains("--region"), "{output:?}");
}

/// The cause is cut out of clap's text, whose label and hints may change with its version.
#[test]
fn usage_errors_are_cut_down_to_their_cause() {
    let unused = Scripted::start(Vec::new());
    for (line, cause) in [
        ("status --xyz", "unexpected argument '--xyz' found"),
        (
            "item adjust x --delta few",
            "invalid value 'few' for '--delta <UNITS>': invalid digit found in string",
        ),
    ] {
        assert_eq!(json(&unused.url(), line, 2)["error"], cause);
    }
}
