//! The shipped binary against a scripted server: exit codes, stdout and stderr.

use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use crate::scripted::{Got, Scripted, Step, hold, item, json, node_view, problem};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

fn holdfast(url: &str, arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_holdfast"))
        .env_remove("HOLDFAST_TENANT")
        .env("HOLDFAST_URL", url)
        .args(arguments)
        .output()
        .expect("the binary runs")
}

fn code(output: &Output) -> i32 {
    output.status.code().expect("it was not killed")
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).expect("text")
}

fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).expect("text")
}

fn stdout_json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|e| panic!("{e}: {}", stdout(output)))
}

#[test]
fn a_placed_hold_is_json_on_stdout_and_nothing_else() {
    let server = Scripted::start(vec![json(201, &hold("hld_1", "held"))]);
    let line = ["hold", "place", "x", "--buyer", "ann", "--key", "k-1", "--json"];
    let output = holdfast(&server.url(), &line);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    assert_eq!(stdout_json(&output)["id"], "hld_1");
    assert_eq!(stdout(&output).lines().count(), 1);
    assert_eq!(stderr(&output), "");
    assert_eq!(server.got()[0].header("idempotency-key"), Some("k-1"));
}

#[test]
fn people_get_a_table() {
    let server = Scripted::start(vec![json(201, &hold("hld_1", "held"))]);
    let output = holdfast(&server.url(), &["hold", "place", "x"]);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    let text = stdout(&output);
    assert!(text.contains("hld_1") && text.contains("expires_at"), "{text}");
}

#[test]
fn a_refusal_exits_1_with_the_problem_on_stdout_for_programs() {
    let server = Scripted::start(vec![problem(409, "sold-out")]);
    let output = holdfast(&server.url(), &["hold", "place", "x", "--json"]);
    assert_eq!(code(&output), 1);
    assert_eq!(stdout_json(&output)["problem"]["type"], "/problems/sold-out");
    assert!(stderr(&output).contains("sold-out"));
}

#[test]
fn an_unknown_outcome_exits_3_and_tells_the_key() {
    let silent = (0..10).map(|_| Step::Silence).collect();
    let server = Scripted::start(silent);
    let line = ["--timeout-ms", "2000", "hold", "place", "x", "--key", "k-7"];
    let output = holdfast(&server.url(), &line);
    assert_eq!(code(&output), 3, "{}", stderr(&output));
    assert!(stderr(&output).contains("--key k-7"), "{}", stderr(&output));
    assert_eq!(stdout(&output), "");
}

/// One run must not report both "nothing was taken" and "the outcome is unknown".
#[test]
fn placing_without_a_quorum_says_one_thing() {
    let pause = || {
        let why = "The shard has no fresh quorum. Nothing was taken: retry with the same key.";
        let kind = r#""type":"/problems/item-paused","status":503,"reason":"quorum-lost""#;
        json(503, &format!(r#"{{{kind},"detail":"{why}"}}"#))
    };
    for (key, says) in [("--key=k-7", "this run took nothing"), ("--buyer=ann", "is certainly no")]
    {
        let server = Scripted::start((0..2_000).map(|_| pause()).collect());
        let output = holdfast(&server.url(), &["--timeout-ms=2000", "hold", "place", "x", key]);
        let message = stderr(&output);
        assert_eq!(code(&output), 3, "{message}");
        assert!(message.contains("no fresh quorum") && message.contains(says), "{message}");
        assert!(!message.contains("outcome is unknown"), "{message}");
        assert!(!message.contains("Nothing was taken"), "{message}");
    }
}

#[test]
fn every_field_that_breaks_a_rule_is_reported() {
    let errors = r#"[{"field":"hold.ttl_ms","rule":"is less"},{"field":"total","rule":"is more"}]"#;
    let kind = r#""type":"/problems/validation","status":422"#;
    let broken = format!(r#"{{{kind},"detail":"see `errors`","errors":{errors}}}"#);
    let server = Scripted::start(vec![problem(404, "not-found"), json(422, &broken)]);
    let output = holdfast(&server.url(), &["item", "create", "x", "--total", "1"]);
    assert_eq!(code(&output), 1);
    let message = stderr(&output);
    assert!(
        message.contains("hold.ttl_ms: is less") && message.contains("total: is more"),
        "{message}"
    );
}

#[test]
fn creating_an_item_that_exists_changes_nothing() {
    let item = &item(&serde_json::json!({"total": 50, "limit_per_buyer": 4})).to_string();
    for (limit, expected, says) in [("4", 0, "as asked"), ("2", 1, "holdfast item set x")] {
        let server = Scripted::start(vec![json(200, item)]);
        let line = ["item", "create", "x", "--total", "50", "--limit-per-buyer", limit];
        let output = holdfast(&server.url(), &line);
        assert_eq!(code(&output), expected, "{}", stderr(&output));
        assert!(stderr(&output).contains(says), "{}", stderr(&output));
        assert!(server.got().iter().all(|got| got.line.starts_with("GET ")), "{:?}", server.got());
    }
}

/// The removed node stops reporting progress; the command must not wait for it.
#[test]
fn removal_is_followed_to_its_end_though_the_node_that_goes_was_asked() {
    let operation = |state: &str| {
        let step = format!(r#"{{"step":"tell","title":"told","state":"{state}"}}"#);
        let times = r#""begun_at":"2026-01-01T00:00:00Z","changed_at":"2026-01-01T00:00:00Z""#;
        format!(r#"{{"id":7,"kind":"remove","node":3,"state":"{state}","steps":[{step}],{times}}}"#)
    };
    let leaver = |others: &str| {
        let says = "this node takes no part: node 3 was removed from the cluster, for good";
        let gone = format!(r#"{{"type":"/problems/not-serving","status":503,"detail":"{says}"}}"#);
        let begun = format!(r#"{{"operation":{},"warnings":[]}}"#, operation("running"));
        let view = format!(r#"{{"nodes":[{others}]}}"#);
        Scripted::start(vec![node_view(&view), json(202, &begun), json(503, &gone)])
    };
    let line = ["node", "remove", "3", "--json"];
    // With no other node to poll, the removed node's own report ends the wait.
    let alone = leaver("");
    let output = holdfast(&alone.url(), &line);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    assert_eq!(stdout_json(&output)["state"], "done");
    // Another member reports the result.
    let member = Scripted::start(vec![json(200, &operation("done"))]);
    let going = leaver(&format!(r#"{{"id":1,"http_addr":"{}"}}"#, member.address));
    let output = holdfast(&going.url(), &line);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    assert_eq!(member.got()[0].line, "GET /admin/v1/operations/7");
}

/// Runs a command whose request is never answered, and sends SIGINT once the request arrives.
fn interrupted(line: &[&str]) -> (Output, Got) {
    let server = Scripted::start(vec![Step::Silence]);
    let command = Command::new(env!("CARGO_BIN_EXE_holdfast"))
        .env("HOLDFAST_URL", server.url())
        .args(line)
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let deadline = Instant::now() + Duration::from_secs(20);
    while server.got().is_empty() {
        assert!(Instant::now() < deadline, "{line:?}: nothing was sent");
        std::thread::yield_now();
    }
    kill_process(Pid::from_child(&command), Signal::INT).expect("a child of ours");
    (command.wait_with_output().expect("it ends"), server.got()[0].clone())
}

/// Without the key, running the command again would apply the change twice.
#[test]
fn a_command_that_is_interrupted_tells_the_key_of_what_may_still_take_effect() {
    for line in [
        &["item", "adjust", "x", "--delta", "10"][..],
        &["item", "transfer", "x", "--from", "0", "--to", "1", "--quantity", "2"],
        &["hold", "place", "x"],
        &["hold", "return", "hld_1"],
    ] {
        let (output, sent) = interrupted(line);
        assert_eq!(code(&output), 3, "{line:?}: {}", stderr(&output));
        let sent = sent.header("idempotency-key").expect("it has a key").to_owned();
        assert!(stderr(&output).contains(&format!("--key {sent}")), "{}", stderr(&output));
    }
}

#[test]
fn a_change_without_a_key_that_is_interrupted_says_that_it_may_still_take_effect() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, r#"{"operations":[]}"#).expect("it is written");
    for line in [
        &["item", "delete", "x", "--yes"][..],
        &["item", "set", "x", "--ttl-ms", "5000"],
        &["item", "regions", "x", "--set", "eu=70"],
        &["shard", "checkpoint", "0"],
        &["hold", "batch", file.path().to_str().expect("a plain path")],
    ] {
        let (output, _) = interrupted(line);
        assert_eq!(code(&output), 3, "{line:?}: {}", stderr(&output));
        assert!(stderr(&output).contains("may still take effect"), "{}", stderr(&output));
    }
}

#[test]
fn an_item_that_an_operator_paused_is_refused_at_once() {
    let body = r#"{"type":"/problems/item-paused","status":503,"detail":"d","reason":"operator"}"#;
    let server = Scripted::start(vec![json(503, body), json(201, &hold("hld_1", "held"))]);
    let output = holdfast(&server.url(), &["hold", "place", "x"]);
    assert_eq!(code(&output), 1, "{}", stderr(&output));
    assert!(stderr(&output).contains("holdfast item resume"), "{}", stderr(&output));
    assert_eq!(server.got().len(), 1);
}

#[test]
fn only_a_replay_is_called_one() {
    let confirm = ["hold", "confirm", "hld_1", "--key", "k"];
    let server = Scripted::start(vec![json(200, &hold("hld_1", "sold"))]);
    let output = holdfast(&server.url(), &confirm);
    assert_eq!((code(&output), stderr(&output)), (0, String::new()));
    let Step::Answer(status, mut headers, body) = json(200, &hold("hld_1", "sold")) else {
        unreachable!("an answer")
    };
    headers.push(("idempotent-replayed", "true".into()));
    let server = Scripted::start(vec![Step::Answer(status, headers, body)]);
    let output = holdfast(&server.url(), &confirm);
    assert!(stderr(&output).contains("nothing was changed now"), "{}", stderr(&output));
}

/// The command fails well before an operation's ten-second deadline.
#[test]
fn status_of_a_port_where_nobody_listens_fails_soon() {
    let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", free.local_addr().expect("an address"));
    drop(free);
    let begun = std::time::Instant::now();
    let output = holdfast(&url, &["status"]);
    assert_eq!(code(&output), 3, "{}", stderr(&output));
    assert!(begun.elapsed() < std::time::Duration::from_secs(5), "{:?}", begun.elapsed());
}

#[test]
fn status_of_a_node_without_a_cluster_says_so_and_exits_3() {
    let server = Scripted::start(vec![json(200, r#"{"node":0,"nodes":[],"shards":[]}"#)]);
    let output = holdfast(&server.url(), &["status"]);
    assert_eq!(code(&output), 3);
    assert!(stderr(&output).contains("holdfast cluster init"), "{}", stderr(&output));
}

/// For a second after a node restarts, its peers still report it as missing.
#[test]
fn status_looks_again_before_it_reports_a_finding() {
    let view = |findings: &str| {
        let head = r#"{"node":1,"cluster_id":"c","nodes":[],"shards":[]"#;
        json(200, &format!(r#"{head},"troubles":[{findings}]}}"#))
    };
    let missed = r#"{"severity":"warning","what":"node 2 is away","why":"w","act":"a"}"#;
    for (after, exit) in [("", 0), (missed, 4)] {
        let server = Scripted::start(vec![view(missed), view(after)]);
        let output = holdfast(&server.url(), &["status"]);
        assert_eq!(code(&output), exit, "{}{}", stdout(&output), stderr(&output));
        assert_eq!(stdout(&output).contains("node 2 is away"), exit == 4, "{}", stdout(&output));
        assert_eq!(server.got().len(), 2);
    }
    let server = Scripted::start(vec![view("")]);
    let output = holdfast(&server.url(), &["status"]);
    assert_eq!((code(&output), server.got().len()), (0, 1), "{}", stderr(&output));
}

#[test]
fn a_node_whose_port_is_taken_does_not_start_and_names_the_key() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = taken.local_addr().expect("an address").to_string();
    for (key, other) in [("http.listen", "peer.listen"), ("peer.listen", "http.listen")] {
        let dir = tempfile::tempdir().expect("a directory");
        let data_dir = format!("node.data_dir={}", dir.path().display());
        let (taken, free) = (format!("{key}={address}"), format!("{other}=127.0.0.1:0"));
        let line = ["serve", "--set", &data_dir, "--set", &taken, "--set", &free];
        let output = holdfast("http://127.0.0.1:9", &line);
        assert_eq!(code(&output), 3, "{}", stderr(&output));
        for message in ["in use", key, &address] {
            assert!(stderr(&output).contains(message), "{message}: {}", stderr(&output));
        }
    }
}

#[test]
fn a_cluster_that_is_there_is_named_and_another_one_is_refused() {
    let view = r#"{"cluster_id":"c","node":1,"nodes":[{"id":1,"http_addr":"h:1"}],
        "shards":[{"shard":0,"leader":1}]}"#;
    let init = |shards: &str| {
        let server = Scripted::start(vec![node_view(view), node_view(view)]);
        let url = server.url();
        let line = ["cluster", "init", "--nodes", &url, "--plan", "/nonexistent/p", shards];
        holdfast(&url, &line)
    };
    let same = init("--shards=1");
    assert_eq!(code(&same), 0, "{}", stderr(&same));
    assert!(stderr(&same).contains("already a cluster"), "{}", stderr(&same));
    let other = init("--shards=8");
    assert_eq!(code(&other), 2, "{}", stderr(&other));
    assert!(stderr(&other).contains("1 shards"), "{}", stderr(&other));
}

#[test]
fn a_list_of_holds_takes_its_item_with_and_without_its_flag() {
    for line in [&["hold", "list", "x"][..], &["hold", "list", "--item", "x"]] {
        let server = Scripted::start(vec![json(200, r#"{"holds":[]}"#)]);
        let output = holdfast(&server.url(), line);
        assert_eq!(code(&output), 0, "{}", stderr(&output));
        assert!(server.got()[0].line.contains("item=x"), "{:?}", server.got());
    }
}

#[test]
fn list_of_a_buyers_holds_follows_the_cursor_of_an_empty_page() {
    let server = Scripted::start(vec![
        json(200, r#"{"holds":[{"id":"h1","item":"cup"}],"next_cursor":"c1"}"#),
        json(200, r#"{"holds":[],"next_cursor":"c2"}"#),
        json(200, r#"{"holds":[{"id":"h2","item":"mug"}]}"#),
    ]);
    let output = holdfast(&server.url(), &["hold", "list", "--buyer", "ann"]);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    let table = String::from_utf8_lossy(&output.stdout);
    assert!(table.contains("cup") && table.contains("mug"), "{table}");
    assert!(server.got()[2].line.contains("buyer=ann&limit=99&cursor=c2"), "{:?}", server.got());
}

#[test]
fn a_wrong_command_line_exits_2() {
    for line in [
        &["hold", "place", "x", "--quantity", "0"][..],
        &["hold", "list"],
        &["item", "create", "x", "--total", "-1"],
        &["item", "adjust", "x", "--delta", "1", "--if-match", "2"],
        &["frobnicate"],
        &["--url", "https://secret:1", "status"],
        &["item", "adjust", "x"],
        &["item", "set", "x", "--total", "7"],
        &["item", "create", "x", "--total", "1", "--opens-at", "2026-12-23T10:00:00"],
        &["serve", "--config", "/nonexistent/holdfast.toml"],
        &["serve", "--set", "http.listne=127.0.0.1:1"],
    ] {
        let output = holdfast("http://127.0.0.1:9", line);
        assert_eq!(code(&output), 2, "{line:?}: {}", stderr(&output));
        assert!(!stderr(&output).is_empty(), "{line:?}");
    }
}

#[test]
fn a_wrong_command_line_is_one_json_object_on_stdout_for_programs() {
    for (line, phrase) in [
        (&["--json"][..], "subcommand"),
        (&["item", "--json"], "subcommand"),
        (&["--json", "frobnicate"], "frobnicate"),
        (&["hold", "place", "--json"], "ITEM"),
        (&["hold", "place", "x", "--json", "--quantity", "0"], "--quantity"),
        (&["item", "create", "x", "--total", "-1", "--json"], "-1"),
        (&["status", "--json", "--timeout-ms", "soon"], "soon"),
        (&["status", "--json=yes"], "--json"),
        (&["item", "set", "x", "--total", "7", "--json"], "item adjust x"),
        (&["status", "--url", "http://a:1", "--json", "--colour"], "--colour"),
        // Errors found after argument parsing have the same format as clap's.
        (&["--json", "--url", "https://secret:1", "status"], "https"),
        (&["serve", "--json", "--set", "http.listne=127.0.0.1:1"], "http.listne"),
    ] {
        let output = holdfast("http://127.0.0.1:9", line);
        assert_eq!(code(&output), 2, "{line:?}: {}", stderr(&output));
        let report = stdout_json(&output);
        assert_eq!(report["exit_code"], 2, "{line:?}: {report}");
        let error = report["error"].as_str().expect("a message");
        assert!(error.contains(phrase), "{line:?}: {error}");
        assert!(!error.contains("Usage:") && !error.contains('\u{1b}'), "{line:?}: {error}");
        assert_eq!(report.as_object().map(serde_json::Map::len), Some(2), "{line:?}: {report}");
        assert_eq!(stdout(&output).lines().count(), 1, "{line:?}");
        assert!(!stderr(&output).is_empty(), "people are told too: {line:?}");
    }
    // No JSON is printed when `--json` is a value or absent, or for help.
    for (line, expected) in [
        (&["hold", "place", "--quantity", "0", "x", "--", "--json"][..], 2),
        (&["hold", "frobnicate"], 2),
        (&["--json", "--help"], 0),
        (&["--json", "--version"], 0),
    ] {
        let output = holdfast("http://127.0.0.1:9", line);
        assert_eq!(code(&output), expected, "{line:?}: {}", stderr(&output));
        assert!(!stdout(&output).starts_with('{'), "{line:?}: {}", stdout(&output));
        assert_eq!(stdout(&output).is_empty(), expected == 2, "{line:?}");
    }
}

/// Answers `GET /v1/self` for a tenant without limits.
fn caller() -> Step {
    json(200, r#"{"tenant":"default"}"#)
}

#[test]
fn an_audit_exits_1_when_a_law_is_broken() {
    let sums = |conserved: bool| {
        json(200, &format!(r#"{{"item":"x","conserved":{conserved},"total":3,"held":1,"sold":2}}"#))
    };
    // The node has left `y` to its single call.
    let list = || {
        let with_audit = r#"{"item":{"item":"x"},"audit":{"conserved":true}}"#;
        json(200, &format!(r#"{{"items":[{with_audit},{{"item":{{"item":"y"}}}}]}}"#))
    };
    let whole = Scripted::start(vec![caller(), list(), sums(true)]);
    let output = holdfast(&whole.url(), &["audit", "--json"]);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    assert_eq!(stdout_json(&output)["conserved"], true);

    let broken = Scripted::start(vec![caller(), list(), sums(false)]);
    let output = holdfast(&broken.url(), &["audit", "--json"]);
    assert_eq!(code(&output), 1);
    let first = stdout(&output).lines().next().expect("the audit").to_owned();
    let first: Value = serde_json::from_str(&first).expect("JSON");
    assert_eq!(first["conserved"], false);
    assert!(stderr(&output).contains("DO NOT ADD UP for y"), "{}", stderr(&output));

    let one = Scripted::start(vec![sums(false)]);
    assert_eq!(code(&holdfast(&one.url(), &["audit", "--item", "x"])), 1);
}

#[test]
fn an_audit_of_all_items_passes_over_one_that_is_deleted_meanwhile() {
    let server = Scripted::start(vec![
        caller(),
        json(200, r#"{"items":[{"item":{"item":"gone"}},{"item":{"item":"x"}}]}"#),
        problem(404, "not-found"),
        json(200, r#"{"item":"x","conserved":true,"total":3,"held":1,"sold":2}"#),
    ]);
    let output = holdfast(&server.url(), &["audit", "--json"]);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    assert_eq!(stdout_json(&output)["items"].as_array().map(Vec::len), Some(1));
}

#[test]
fn long_audit_is_one_line_of_json_with_its_verdict_first() {
    // Together they are too long to wait in memory.
    let sums = [true, true, false]
        .map(|conserved| format!(r#"{{"conserved":{conserved},"x":"{}"}}"#, "x".repeat(200_000)));
    let readings =
        sums.each_ref().map(|sums| format!(r#"{{"item":{{"item":"a"}},"audit":{sums}}}"#));
    let list = json(200, &format!(r#"{{"items":[{}]}}"#, readings.join(",")));
    let server = Scripted::start(vec![caller(), list]);
    let output = holdfast(&server.url(), &["audit", "--json"]);
    assert_eq!(code(&output), 1, "{}", stderr(&output));
    let expected = format!("{{\"conserved\":false,\"items\":[{}]}}\n", sums.join(","));
    assert!(stdout(&output) == expected, "another output");
}

#[test]
fn an_audit_reads_every_page() {
    let sums = r#"{"item":"x","conserved":true,"total":3,"held":1,"sold":2}"#;
    let server = Scripted::start(vec![
        caller(),
        json(200, r#"{"items":[{"item":{"item":"a"}}],"next_cursor":"c 1"}"#),
        json(200, sums),
        json(200, r#"{"items":[{"item":{"item":"b"}}]}"#),
        json(200, sums),
    ]);
    let output = holdfast(&server.url(), &["audit", "--json"]);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    let lines: Vec<_> = server.got().into_iter().map(|got| got.line).collect();
    let second_page = "GET /v1/items:batch?limit=1000&audit=true&cursor=c%201";
    assert!(lines.contains(&second_page.to_owned()), "{lines:?}");
    assert_eq!(stdout_json(&output)["items"].as_array().map(Vec::len), Some(2));
}

#[test]
fn status_exits_3_while_a_shard_is_paused() {
    let cluster = r#"{"cluster_id":"c","nodes":[],"shards":[
        {"shard":0,"leader":1},{"shard":1,"leader":2,"paused":"quorum-lost"}]}"#;
    let server = Scripted::start(vec![node_view(cluster), node_view(cluster)]);
    let output = holdfast(&server.url(), &["status", "--json"]);
    assert_eq!(code(&output), 3);
    assert!(stderr(&output).contains("shard 1 is paused (quorum-lost)"), "{}", stderr(&output));
}

#[test]
fn a_read_is_repeated_after_a_broken_connection() {
    let cluster = r#"{"cluster_id":"c","nodes":[],"shards":[{"shard":0,"leader":1}]}"#;
    let server = Scripted::start(vec![Step::Break, node_view(cluster)]);
    let output = holdfast(&server.url(), &["status", "--json"]);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    assert_eq!(stdout_json(&output)["cluster_id"], "c");
}

#[test]
fn cluster_init_adopts_all_before_any_begins() {
    let dir = tempfile::tempdir().expect("a directory");
    let plan = dir.path().join("plan.json");
    let ready = r#"{"cluster_id":"c","nodes":[],"shards":[{"shard":0,"leader":1}]}"#;
    let writes = |active: u8| {
        let reads = r#"{"oldest":1,"newest":11}"#;
        json(200, &format!(r#"{{"nodes":[],"schema":{{"active":{active},"reads":{reads}}}}}"#))
    };
    let node = |n: u8, after: Vec<Step>| {
        let mut script = vec![
            writes(1),
            json(
                200,
                &format!(
                    r#"{{"log_uuid":"{n:032}","peer_addr":"p:{n}","http_addr":"h:{n}",
                    "region":"default"}}"#
                ),
            ),
            json(200, r#"{"members":2}"#),
            node_view(ready),
        ];
        script.extend(after);
        Scripted::start(script)
    };
    // A distant leader's first report comes too late.
    let unled = r#"{"type":"/problems/cluster-refused","status":409,"detail":"as scripted",
        "reason":"every-shard-has-a-leader"}"#;
    let upgraded = json(200, r#"{"done":"it is 11"}"#);
    // A late follower is not an old build.
    let silent = json(409, &unled.replace("every-shard-has-a-leader", "every-node-reads-it"));
    let mut script = vec![writes(1), writes(1), json(409, unled), writes(1), silent, writes(1)];
    script.extend([upgraded, writes(11), writes(11)]);
    let (one, two) = (node(1, script), node(2, vec![writes(1), writes(11)]));
    let urls = format!("{},{}", one.url(), two.url());
    let plan_text = plan.display().to_string();
    let line = ["cluster", "init", "--nodes", &urls, "--plan", &plan_text, "--shards=1", "--json"];
    let output = holdfast(&one.url(), &line);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    assert_eq!(stdout_json(&output)["shards"], 1);
    let offers: Vec<Value> =
        [&one, &two].map(|node| serde_json::from_str(&node.got()[1].body).expect("JSON")).into();
    assert_eq!((&offers[0]["node"], &offers[1]["node"]), (&1.into(), &2.into()));
    assert_eq!(offers[0]["cluster_id"], offers[1]["cluster_id"]);
    assert_eq!(offers[0]["settings"], offers[1]["settings"]);
    let begin: Value = serde_json::from_str(&one.got()[2].body).expect("JSON");
    assert_eq!(begin["members"][1]["peer_addr"], "p:2");
    assert!(!plan.exists(), "the secret does not lie about");
    // A new cluster has no old data, so it starts at the newest schema version.
    assert!(one.got()[10].line.starts_with("POST /admin/v1/cluster/upgrade"), "{:?}", one.got());
}

#[test]
fn cluster_init_never_touches_a_node_of_another_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let plan = dir.path().join("plan.json").display().to_string();
    let empty = Scripted::start(vec![json(200, r#"{"nodes":[],"shards":[]}"#)]);
    let taken = Scripted::start(vec![json(200, r#"{"cluster_id":"c","nodes":[],"shards":[]}"#)]);
    let urls = format!("{},{}", empty.url(), taken.url());
    let output = holdfast(&urls, &["cluster", "init", "--nodes", &urls, "--plan", &plan]);
    assert_eq!(code(&output), 2);
    assert!(stderr(&output).contains("belong to a cluster already"), "{}", stderr(&output));
    assert!(empty.got().iter().chain(&taken.got()).all(|got| got.line.starts_with("GET ")));
}

#[test]
fn a_batch_exits_by_its_worst_result() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("operations.json");
    std::fs::write(&file, r#"{"operations":[]}"#).expect("written");
    let file = file.display().to_string();
    let granted = format!(r#"{{"status":201,"hold":{}}}"#, hold("hld_1", "held"));
    let refused = r#"{"status":409,"problem":{"type":"/problems/sold-out","status":409}}"#;
    let unknown = r#"{"status":504,"problem":{"type":"/problems/outcome-unknown","status":504}}"#;
    for (results, expected) in [
        (granted.clone(), 0),
        (format!("{granted},{refused}"), 1),
        (format!("{granted},{refused},{unknown}"), 3),
    ] {
        let body = format!(r#"{{"results":[{results}]}}"#);
        let server = Scripted::start(vec![json(200, &body)]);
        let output = holdfast(&server.url(), &["hold", "batch", &file, "--json"]);
        assert_eq!(code(&output), expected, "{}", stderr(&output));
        let first = stdout(&output).lines().next().expect("the results").to_owned();
        assert!(first.starts_with(r#"{"results":"#), "{first}");
    }
}

fn over_the_limit(reason: &str) -> Step {
    let detail = "The limit is reached; nothing was taken. Retry with the same key in 60 s.";
    let body = serde_json::json!({"type": "/problems/too-many-requests", "reason": reason,
        "status": 429, "retry_same_key": true, "detail": detail});
    Step::Answer(429, vec![("retry-after", "60".into())], body.to_string())
}

#[test]
fn buyer_over_the_limit_is_refused_at_once_and_learns_which_key_to_use() {
    for (key, advice, requests) in
        [(&[][..], "same key in 60 s", 1), (&["--key", "k"][..], "new key in 60 s", 2)]
    {
        let voided = json(200, r#"{"state":"voided"}"#);
        let server = Scripted::start(vec![over_the_limit("buyer"), voided]);
        let output = holdfast(&server.url(), &[&["hold", "place", "x"][..], key].concat());
        let message = stderr(&output);
        assert_eq!((code(&output), server.got().len()), (1, requests), "{message}");
        assert!(message.contains("too-many-requests") && message.contains(advice), "{message}");
    }
}

#[test]
fn limit_is_no_answer_to_a_repeated_confirm() {
    let server = Scripted::start(vec![over_the_limit("tenant")]);
    let output = holdfast(&server.url(), &["hold", "confirm", "hld_1", "--key", "k"]);
    assert_eq!((code(&output), server.got().len()), (3, 1));
    assert!(stderr(&output).contains("too-many-requests"), "{}", stderr(&output));
}

#[test]
fn cart_whose_own_item_was_returned_is_reported_as_sold() {
    let bare = hold("hld_1", "returned");
    let cart = bare.replacen('{', r#"{"line_count":1,"#, 1);
    let released = || {
        let kind = r#""type":"/problems/hold-released","state":"returned""#;
        json(409, &format!(r#"{{{kind},"hold":{bare}}}"#))
    };
    let place = ["hold", "place", "x", "--line", "cap=1", "--buyer", "ann", "--key", "k"];
    let (confirm, void) = (["hold", "confirm", "hld_1"], ["hold", "void", "k", "--item", "x"]);
    for (line, exit, steps) in [
        (&place[..], 1, vec![released(), json(200, &cart)]),
        (&confirm[..], 0, vec![json(200, &cart)]),
        (&confirm[..], 0, vec![released(), json(200, &cart)]),
        (&void[..], 0, vec![json(200, &format!(r#"{{"state":"committed","hold":{cart}}}"#))]),
    ] {
        let output = holdfast(&Scripted::start(steps).url(), line);
        let message = stderr(&output);
        assert_eq!(code(&output), exit, "{line:?}: {message}");
        assert!(message.contains("the cart was sold") && !message.contains("release"), "{message}");
    }
}
