//! The command line as an operator meets it: on a terminal, and with unhealthy nodes.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use crate::scripted::{Scripted, json, node_view};
use crate::with_ledger::{json as run, sell, shop};
use serde_json::{Value, json};

const BINARY: &str = env!("CARGO_BIN_EXE_holdfast");

fn holdfast(url: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(BINARY);
    command.env("HOLDFAST_URL", url).env("COLUMNS", "80").args(arguments);
    finished(&command.output().expect("the binary runs"))
}

/// Runs a command on a pseudo-terminal, through util-linux's `script`, and types a line.
fn on_terminal(url: &str, arguments: &str, typed: &str) -> std::io::Result<(Option<i32>, String)> {
    let mut child = Command::new("script")
        .args(["-qec", &format!("'{BINARY}' {arguments}"), "/dev/null"])
        .env("HOLDFAST_URL", url)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut keyboard = child.stdin.take().expect("a pipe");
    keyboard.write_all(typed.as_bytes())?;
    Ok(finished(&child.wait_with_output()?))
}

fn finished(output: &Output) -> (Option<i32>, String) {
    let text = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    (output.status.code(), text.concat())
}

#[test]
fn closing_an_item_asks_on_a_terminal() {
    let shop_with_item = || {
        let url = shop();
        run(&url, "item create x --total 1", 0);
        url
    };
    let (code, text) = holdfast(&shop_with_item(), &["item", "close", "x"]);
    assert!(code == Some(2) && !text.contains("[y/N]"), "{text}");
    for (flag, typed, closes) in [
        ("", "\n", false),
        ("", "no\n", false),
        ("", "y\n", true),
        ("-y", "", true),
        ("--json", "", false),
    ] {
        let url = shop_with_item();
        let (code, text) = match on_terminal(&url, &format!("item close x {flag}"), typed) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return println!("skipped: `script` is not installed");
            }
            ran => ran.expect("script runs"),
        };
        assert_eq!(text.contains("holdfast item pause"), flag != "-y", "{text}");
        assert_eq!(text.contains("[y/N]"), flag.is_empty(), "{text}");
        let is_closed = run(&url, "item get x", 0)["state"] == "closed";
        assert_eq!((code == Some(0), is_closed), (closes, closes), "{text}");
    }
}

#[test]
fn deleting_sales_asks_on_a_terminal() {
    let url = shop();
    let create = |item: &str, sold| {
        run(&url, &format!("item create {item} --total 100"), 0);
        if sold > 0 {
            sell(&url, item, sold);
        }
    };
    create("script", 70);
    assert_eq!(holdfast(&url, &["item", "delete", "script", "-y"]).0, Some(1));
    assert_eq!(holdfast(&url, &["item", "delete", "script", "--erase-sales", "-y"]).0, Some(0));
    for (item, sold, flag, typed, deletes) in [
        ("a", 70, "", "\n", false),
        ("b", 70, "", "y\n", true),
        ("c", 70, "--yes", "", true),
        ("d", 70, "--json", "", false),
        ("e", 0, "", "", true),
    ] {
        create(item, sold);
        let line = format!("item delete {item} --erase-sales {flag}");
        let (code, text) = match on_terminal(&url, &line, typed) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return println!("skipped: `script` is not installed");
            }
            ran => ran.expect("script runs"),
        };
        assert_eq!(text.contains("[y/N]"), !typed.is_empty(), "{text}");
        assert_eq!(text.contains("has 70 sold units"), sold > 0, "{text}");
        assert_eq!(code == Some(0), deletes, "{text}");
        run(&url, &format!("item get {item}"), i32::from(deletes));
    }
}

#[test]
fn removing_a_webhook_asks_and_names_its_position() {
    for (lag_ms, typed, calls) in [(0, "\n", 1), (9_000, "\n", 1), (9_000, "y\n", 2)] {
        let hook = json!({"name": "w", "cursor": "c-7", "lag_ms": lag_ms}).to_string();
        let server = Scripted::start(vec![json(200, &hook), json(200, &hook)]);
        let (_, text) = match on_terminal(&server.url(), "webhook remove w", typed) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return println!("skipped: `script` is not installed");
            }
            ran => ran.expect("script runs"),
        };
        assert!(text.contains("after cursor c-7"), "{text}");
        assert_eq!(server.got().len(), calls, "{text}");
    }
}

#[test]
fn output_of_a_failed_command_is_no_value_for_a_draw() {
    let server =
        Scripted::start((0..3).map(|_| json(200, r#"{"commitment":"c","value":"v"}"#)).collect());
    let draw = |flags: &[&str]| holdfast(&server.url(), &[&["item", "draw", "x"], flags].concat());
    for (value, cause) in [
        ("null", "missing value"),
        ("undefined\r", "missing value"),
        ("None", "missing value"),
        ("", "missing value"),
        (
            "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
            "SHA-256 of a missing",
        ),
        ("5f0c  -", "file name"),
        ("\"5f0c\"", "jq -r"),
        ("$value", "not expanded"),
        (r#"{"round":42}"#, "whole response"),
        ("<html>", "whole response"),
        ("Requested future beacon", "error message"),
    ] {
        let (code, text) = draw(&["--value", value]);
        assert!(code == Some(2) && text.contains(cause), "{value}: {text}");
    }
    let (code, text) = holdfast(&server.url(), &["item", "set", "x", "--draw-source", "null"]);
    assert!(code == Some(2) && server.got().is_empty(), "{text}");
    for flags in [&["--value", "5f0c"][..], &["--value", "4 8 15"], &["--value=null", "--verbatim"]]
    {
        assert_eq!(draw(flags).0, Some(0), "{flags:?}");
    }
    assert_eq!(server.got()[2].body, r#"{"value":"null"}"#);
}

/// Node 1 is cut off, and has not heard that node 3 joined.
#[test]
fn status_through_a_stale_node_shows_the_view_of_the_others() {
    let node = |id: u64, shard: Value, known: Option<&Scripted>| {
        let mut nodes: Vec<Value> = (1..=id).map(|id| json!({"id": id})).collect();
        nodes.extend(known.map(|next| json!({"id": id + 1, "http_addr": next.address})));
        let no_leader = json!({"kind": "no-quorum", "what": "shard 0: no leader is known"});
        let findings = Vec::from_iter((id == 1).then_some(no_leader));
        let view = json!({"cluster_id": "c", "node": id, "name": format!("rack-{id}"),
            "nodes": nodes, "shards": [shard], "troubles": findings});
        Scripted::start((0..2).map(|_| node_view(&view.to_string())).collect())
    };
    let third = node(3, json!({"shard": 0, "leader": 3}), None);
    let second = node(2, json!({"shard": 0, "leader": 3}), Some(&third));
    let first = node(1, json!({"shard": 0, "leader": 1, "paused": "quorum-lost"}), Some(&second));
    let (code, text) = holdfast(&first.url(), &["status"]);
    assert_eq!(code, Some(3), "the node that was named does not serve: {text}");
    for expected in ["3 of 3 nodes answer", "STALE", "rack-3", "grants", "readyz?verbose"] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert!(!text.contains("no leader"), "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
}

#[test]
fn demo_names_a_requested_port_that_is_taken() {
    let taken = Scripted::start(Vec::new());
    let port = taken.address.port().to_string();
    let (code, text) = holdfast(&taken.url(), &["demo", "--once", "--http-port", &port]);
    assert!(code == Some(2) && text.contains(&port) && text.contains("--http-port"), "{text}");
}
