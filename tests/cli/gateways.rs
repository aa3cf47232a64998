//! Commands through a gateway: its own 200 is no success, and its path selects the cluster.

use std::process::Command;

use serde_json::json;

use crate::endings::stderr;
use crate::scripted::{self, Scripted, Step};
use crate::with_ledger::holdfast;

/// `cluster upgrade` and `ready` exited with 0, although no node had been reached.
#[test]
fn no_command_succeeds_on_an_answer_that_is_not_from_a_node() {
    let commands = [
        "ready",
        "ready --live",
        "status",
        "audit",
        "cluster upgrade --yes",
        "cluster upgrade --dry-run",
        "cluster limits",
        "node list",
        "node drain 2",
        "node undrain 2",
        "shard list",
        "shard checkpoint 0",
        "tenant list",
        "token list",
        "access log",
        "item list",
        "item pause mug",
        "webhook list",
    ];
    for body in ["", "OK", r#"{"status": "ok"}"#, "<html>Welcome</html>"] {
        let answer = |_| Step::Answer(200, Vec::new(), body.to_owned());
        let gateway = Scripted::start((0..2_000).map(answer).collect());
        for line in commands {
            let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
            command.env("HOLDFAST_URL", gateway.url()).args(line.split(' '));
            let output = command.output().expect("the binary runs");
            let reply = String::from_utf8_lossy(&output.stderr);
            assert!(!output.status.success(), "`{line}` takes {body:?}");
            assert!(reply.contains("not from Holdfast"), "`{line}` on {body:?}: {reply}");
        }
    }
}

/// `--url http://gateway/staging` changed the production cluster at `http://gateway/`.
#[test]
fn every_request_keeps_the_path_of_the_url() {
    for path in ["/staging", "/staging/", "/eu/staging"] {
        for line in ["item adjust mug --delta 100", "item pause mug", "ready", "cluster upgrade -y"]
        {
            let refusals = (0..9).map(|_| scripted::problem(403, "forbidden"));
            let gateway = Scripted::start(refusals.collect());
            holdfast(&format!("{}{path}", gateway.url()), line);
            let prefix = format!(" {}/", path.trim_end_matches('/'));
            let got = gateway.got();
            let is_kept = |line: &str| line.contains(&prefix) && !line.contains("//");
            assert!(!got.is_empty() && got.iter().all(|it| is_kept(&it.line)), "{line}: {got:?}");
        }
    }
}

/// On this side of the gateway, the address of staging's leader may be a node of production.
#[test]
fn address_from_behind_a_gateway_is_not_called() {
    let production = Scripted::start(Vec::new());
    let item = scripted::item(&json!({})).to_string();
    let hint = || vec![("holdfast-leader", production.address.to_string())];
    let hinting = (0..9).map(|_| Step::Answer(200, hint(), item.clone()));
    let gateway = Scripted::start(hinting.collect());
    stderr(&format!("{}/staging", gateway.url()), "item set x --ttl-ms 5000", 0);
    assert!(gateway.got().len() > 1, "{:?}", gateway.got());

    let location = || vec![("location", format!("{}/v1/items/x/pause", production.url()))];
    let redirects = (0..99).map(|_| Step::Answer(307, location(), String::new()));
    let url = format!("{}/staging", Scripted::start(redirects.collect()).url());
    let paused = holdfast(&url, "item pause x --timeout-ms 500");
    assert!(!paused.status.success(), "{paused:?}");
    assert!(production.got().is_empty(), "{:?}", production.got());
}

#[test]
fn url_with_a_part_that_no_request_can_carry_is_refused() {
    let gateway = Scripted::start(Vec::new());
    let at = gateway.address;
    for url in [
        format!("http://{at}/?cluster=staging"),
        format!("http://{at}#staging"),
        format!("http://ann:secret@{at}"),
    ] {
        for line in ["item adjust mug --delta 100", "status"] {
            let refusal = stderr(&url, line, 2);
            assert!(refusal.contains("cannot have") && !refusal.contains("secret"), "{refusal}");
        }
    }
    assert!(gateway.got().is_empty(), "{:?}", gateway.got());
}

#[test]
fn load_that_calls_the_nodes_directly_refuses_a_path() {
    let item = scripted::item(&json!({})).to_string();
    let gateway = Scripted::start((0..9).map(|_| scripted::json(200, &item)).collect());
    let refusal = stderr(&format!("{}/staging", gateway.url()), "bench unary --duration 0.1", 2);
    assert!(refusal.contains("cannot have a path"), "{refusal}");
    assert!(gateway.got().iter().all(|it| it.line.contains(" /staging/")), "{:?}", gateway.got());
}
