//! The command line as an operator meets it: on a terminal, and with nodes in trouble.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use crate::scripted::{Scripted, json};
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
fn closing_an_item_asks_only_on_a_terminal() {
    let server = || Scripted::start(vec![json(200, r#"{"item":"x","state":"closed"}"#)]);
    let (code, text) = holdfast(&server().url(), &["item", "close", "x"]);
    assert!(code == Some(0) && !text.contains("[y/N]"), "{text}");
    for (flag, typed, closes) in [
        ("", "\n", false),
        ("", "no\n", false),
        ("", "y\n", true),
        ("-y", "", true),
        ("--json", "", true),
    ] {
        let server = server();
        let (code, text) = match on_terminal(&server.url(), &format!("item close x {flag}"), typed)
        {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return println!("skipped: `script` is not installed");
            }
            ran => ran.expect("script runs"),
        };
        assert_eq!(text.contains("holdfast item pause"), flag.is_empty(), "{text}");
        assert_eq!((code == Some(0), server.got().len()), (closes, usize::from(closes)), "{text}");
    }
}

/// Node 1 is cut off, and has not heard that node 3 joined.
#[test]
fn status_through_a_stale_node_shows_the_view_of_the_others() {
    let node = |id: u64, shard: Value, known: Option<&Scripted>| {
        let mut nodes: Vec<Value> = (1..=id).map(|id| json!({"id": id})).collect();
        nodes.extend(known.map(|next| json!({"id": id + 1, "http_addr": next.address})));
        let troubles =
            Vec::from_iter((id == 1).then(|| json!({"what": "shard 0: no leader is known"})));
        let view = json!({"cluster_id": "c", "node": id, "name": format!("rack-{id}"),
            "nodes": nodes, "shards": [shard], "troubles": troubles});
        Scripted::start((0..2).map(|_| json(200, &view.to_string())).collect())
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
