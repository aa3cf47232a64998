//! A script takes a step that cannot be undone only with `--yes`, and starts a new cluster only
//! with a word on the paid sales.

use std::path::Path;

use serde_json::json;

use crate::collapse::with_node;
use crate::dev::{DevNode, dev};
use crate::endings::stderr;
use crate::scripted::{Scripted, json as answer};
use crate::with_ledger::{holdfast, json as run, sell, shop};

/// Checks that `step` changes the output of `read` with `--yes`, and never without it.
#[track_caller]
fn assert_needs_yes(url: &str, step: &str, read: &str) {
    let state = || String::from_utf8(holdfast(url, &format!("{read} --json")).stdout);
    let before = state();
    for line in [step, &format!("{step} --json")] {
        let refusal = holdfast(url, line);
        let text = String::from_utf8([refusal.stdout, refusal.stderr].concat()).expect("UTF-8");
        assert!(refusal.status.code() == Some(2) && text.contains("add --yes"), "{line}: {text}");
        assert_eq!(state(), before, "{line}");
    }
    stderr(url, &format!("{step} --yes"), 0);
    assert_ne!(state(), before, "{step}");
}

#[test]
fn closing_needs_yes_and_so_does_deleting_an_item_with_dependents() {
    let url = shop();
    for item in ["closed", "sold", "part", "unused"] {
        run(&url, &format!("item create {item} --total 9"), 0);
    }
    run(&url, "item create gift --total 9 --includes part", 0);
    sell(&url, "sold", 1);
    for step in ["item close closed", "item delete sold --erase-sales", "item delete part"] {
        assert_needs_yes(&url, step, "item list");
    }
    run(&url, "item delete unused", 0);
}

#[test]
fn collapse_and_shorter_history_need_yes() {
    with_node(|url| {
        run(url, "item create x --total 8 --buckets 2", 0);
        assert_needs_yes(url, "item collapse x", "item get x");
        run(url, "cluster limits --history 3660d", 0);
        assert!(stderr(url, "cluster limits --history 1000d", 2).contains("add --yes"));
        assert_eq!(run(url, "cluster limits", 0)["history_ms"], 3_660 * 86_400_000_u64);
        let shortened = run(url, "cluster limits --history 1000d --yes", 0);
        assert_eq!(shortened["history_ms"], 1_000 * 86_400_000_u64);
    });
}

#[test]
fn retention_that_forgets_sales_needs_yes() {
    let plan = json!({"sales_to_forget": 3, "items_per_shard": 9}).to_string();
    let node = Scripted::start((0..2).map(|_| answer(200, &plan)).collect());
    let refusal = stderr(&node.url(), "cluster limits --sold-retention 1d", 2);
    assert!(refusal.contains("Forget 3?") && refusal.contains("add --yes"), "{refusal}");
    let is_read = |line: &str| line.starts_with("GET") || line.ends_with("?dry_run=true");
    assert!(node.got().iter().all(|it| is_read(&it.line)), "{:?}", node.got());
}

#[test]
fn removing_a_webhook_needs_yes() {
    let hook = json!({"name": "w", "cursor": "c-7", "lag_ms": 0}).to_string();
    let node = Scripted::start((0..2).map(|_| answer(200, &hook)).collect());
    assert!(stderr(&node.url(), "webhook remove w", 2).contains("add --yes"));
    stderr(&node.url(), "webhook remove w --yes", 0);
    let requests = Vec::from_iter(node.got().into_iter().map(|it| it.line));
    assert_eq!(requests, ["GET /v1/webhooks/w", "DELETE /v1/webhooks/w"]);
}

#[test]
fn raising_the_schema_version_needs_yes() {
    let node = Scripted::start(vec![answer(200, r#"{"done": "raised"}"#)]);
    assert!(stderr(&node.url(), "cluster upgrade", 2).contains("add --yes"));
    assert!(node.got().is_empty());
    stderr(&node.url(), "cluster upgrade --yes", 0);
    assert_eq!(node.got()[0].line, "POST /admin/v1/cluster/upgrade");
}

/// `restore` without `--sales` reopened a shop that granted 9 of 5.
#[test]
fn restore_and_recover_need_the_paid_sales_or_the_word_that_there_are_none() {
    let tmp = tempfile::tempdir().expect("a directory");
    let dir = tmp.path().display();
    let mut node = DevNode::start(dev(tmp.path()).arg("--shop"));
    let url = &node.line();
    run(url, "item create x --total 5", 0);
    stderr(url, &format!("backup --to {dir}/backup"), 0);
    drop(node);
    std::fs::write(format!("{dir}/paid.csv"), "item,buyer,key,quantity\nx,ann,k,4\n")
        .expect("written");
    let paid = format!("--sales {dir}/paid.csv");
    for (command, to, choice) in [
        (format!("restore {dir}/backup"), "first", "--no-sales"),
        (format!("restore {dir}/backup"), "second", &paid),
        (format!("recover {dir}/first --despite-majority"), "third", "--no-sales"),
    ] {
        let to = format!("{dir}/{to}");
        let write = |flags: &str, code| {
            let text = stderr(url, &format!("{command} --to {to} --accept-loss {flags}"), code);
            assert_eq!(Path::new(&to).exists(), code == 0, "{command} {flags}: {text}");
            text
        };
        let refusal = write("--yes", 2);
        assert!(refusal.contains("--sales FILE, or pass --no-sales"), "{command}: {refusal}");
        assert!(write(choice, 2).contains("add --yes"), "{command}");
        write(&format!("--yes --no-sales {paid}"), 2);
        write(&format!("--yes {choice}"), 0);
    }
    stderr(url, &format!("restore {dir}/backup --to {dir}/copy --closed"), 0);
}
