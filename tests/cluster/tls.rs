//! TLS on real processes: the verbs, redirects, plain clients and incomplete settings.

use rustix::process::Signal;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::backup::Job;
use crate::harness::{Fleet, Plan, SOON, holdfast, place_path, wait_for};

#[tokio::test]
async fn cluster_is_founded_grown_and_used_by_https() {
    let mut fleet = Fleet::prepare(Plan::new(2, 1).spares(1).calm());
    fleet.enable_tls().await;
    fleet.found_by("https", 2).await;
    let added = fleet.succeed("node add --no-wait --json").await;
    let added: serde_json::Value = serde_json::from_str(&added).unwrap();
    fleet.set_on(3, "http.plain", "nobody");
    let (url, token) = (fleet.https(1), added["token"].as_str().unwrap());
    fleet.start_node_with(3, &["--join", &url, "--token", token].map(String::from));
    fleet.succeed("item create ticket --total 5").await;
    fleet.succeed(&format!("hold place ticket --url {}", fleet.https(3))).await;
    assert!(!fleet.succeed("status --data-dir n1/data").await.contains("DOWN"));

    // A fresh short-lived certificate is no finding. One that the command refuses has a cause.
    let host = fleet.http(2).ip();
    fleet.succeed(&format!("tls node ca --host {host} --days 6 --to tls-2 --renew")).await;
    fleet.succeed("tls node ca --host elsewhere --to tls-3 --renew").await;
    for id in [2, 3] {
        fleet.wait_logged(id, "reloaded the http certificate", 1).await;
    }
    let status = fleet.run_tls("status").output().split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(status.contains("valid only for elsewhere") && !status.contains("expires"), "{status}");
    // The connection's reset can overtake the alert.
    wait_for("the peer port's refusal", SOON, async || {
        let output = fleet.run_tls(&format!("ready --url https://{}", fleet.peer(1))).output();
        if output.contains("as a peer port does") { Ok(()) } else { Err(output) }
    })
    .await;

    let leader = fleet.leader_of("ticket").await;
    let (mut follower, body) = (fleet.caller(leader % 2 + 1), json!({"quantity": 1}));
    let headers = [("Prefer", "redirect"), ("Idempotency-Key", "k")];
    let answer = follower.send("POST", &place_path("ticket"), &headers, Some(&body)).await;
    let target = format!("{}/v1/items/ticket/holds", fleet.https(leader));
    assert_eq!(answer.unwrap().header("location"), Some(target.as_str()));

    // Without the right CA, only the peer ports show that the cluster is alive.
    fleet.kill(2);
    let recovery = fleet.run_tls("recover n2/data --ca system --to new --accept-loss");
    assert_eq!(recovery.code, Some(2), "{recovery:?}");
    assert!(recovery.output().contains("node 1 runs"), "{recovery:?}");
}

#[tokio::test]
async fn advised_commands_work_when_pasted_under_tls_and_tokens() {
    let plan = Plan::new(1, 1).set("access.mode", "required").set("http.plain", "nobody");
    let mut fleet = Fleet::prepare(plan);
    fleet.enable_tls().await;
    fleet.start_node(1);
    let (url, dir) = (fleet.https(1), fleet.dir().display().to_string());
    fleet.succeed("ready --live").await;
    let flags = format!("--ca {dir}/ca/ca.pem --token-file {dir}/n1/data/operator-token");
    let run = |line: &str| holdfast(&Vec::from_iter(line.split(' ')));
    let paste = |output: &str, verb: &str| {
        let (_, rest) = output.split_once(&format!("holdfast {verb}")).expect(output);
        let rest = rest.split([';', '\n']).next().expect("a first part").replace("ITEM", "mug");
        assert!(rest.contains(&url), "{output}");
        let done = run(&format!("{verb}{rest}"));
        assert_eq!(done.code, Some(0), "{output}: {done:?}");
    };
    let founded = fleet.run_tls(&format!("cluster init --shards 1 --nodes {url} {flags}")).output();
    for verb in ["item create", "order place", "order confirm", "order ship"] {
        paste(&founded, verb);
    }
    fleet.succeed(&format!("item pause mug {flags}")).await;
    let status = run(&format!("--url {url} status {flags}")).output();
    paste(&status, "token create");
    paste(&status, "item resume");
}

#[tokio::test]
async fn api_refuses_plain_clients_and_clients_refuse_a_foreign_ca() {
    let plan = Plan::new(1, 1).set("http.plain", "nobody").set("http.header_timeout_ms", 1_000);
    let mut fleet = Fleet::prepare(plan);
    fleet.enable_tls().await;
    fleet.start_node(1);
    let refused = wait_for("a response", SOON, async || {
        let headers = [("Authorization", "Bearer hft_secret")];
        fleet.caller(1).send("GET", "/v1/items", &headers, None).await.map_err(|e| format!("{e:?}"))
    });
    let refused = refused.await;
    assert_eq!((refused.status, refused.slug()), (403, "tls-required"));
    assert!(refused.text.contains("revoke") && !refused.text.contains("hft_secret"));

    fleet.succeed("tls ca other").await;
    let distrusted = fleet.run_tls("item list --ca other/ca.pem");
    assert!(distrusted.output().contains("not signed by a trusted CA"), "{distrusted:?}");

    std::fs::write(fleet.dir().join("token"), "hft_secret").unwrap();
    let withheld =
        fleet.run_tls(&format!("cluster init --token-file token --nodes {}", fleet.url(1)));
    assert!(withheld.output().contains("the token is not sent"), "{withheld:?}");

    let mut stalled = tokio::net::TcpStream::connect(fleet.http(1)).await.unwrap();
    stalled.write_all(&[0x16, 3, 1]).await.unwrap();
    let closed = tokio::time::timeout(SOON, stalled.read_u8()).await;
    assert!(closed.expect("a stalled handshake is closed").is_err());
}

#[tokio::test]
async fn incomplete_settings_stop_the_node_and_keys_are_not_overwritten() {
    let mut fleet = Fleet::prepare(Plan::new(2, 1));
    fleet.enable_tls().await;
    for (id, key) in [(1, "http.tls_key"), (2, "peer.tls_ca")] {
        fleet.set_on(id, key, "");
        let (status, log) = fleet.start_refused(id).await;
        assert!(!status.success() && log.contains(key), "{log}");
    }
    for line in ["tls ca ca", "tls node ca --to tls-1", "tls node ca --to x --host n1:7101"] {
        assert_eq!(fleet.run_tls(line).code, Some(2), "{line}");
    }
}

#[tokio::test]
async fn node_outlasts_sighup_and_loads_its_new_certificate() {
    let mut fleet = Fleet::prepare(Plan::new(1, 1));
    fleet.enable_tls().await;
    fleet.found_by("https", 1).await;
    fleet.succeed("tls ca next").await;
    fleet.trust(1, &["ca", "next"]);
    fleet.certify(1, "next").await;
    for times in 1..=2 {
        fleet.signal(1, Signal::HUP);
        fleet.wait_logged(1, "SIGHUP", times).await;
    }
    fleet.succeed("item create mug --total 1 --ca next/ca.pem").await;
}

#[tokio::test]
async fn following_jobs_outlast_a_new_ca_and_a_damaged_ca_file() {
    let mut fleet = Fleet::prepare(Plan::new(1, 1));
    fleet.enable_tls().await;
    fleet.found_by("https", 1).await;
    let trusted = fleet.dir().join("trusted.pem");
    std::fs::copy(fleet.tls_file(1, "ca.pem"), &trusted).unwrap();
    let flags = format!("--ca trusted.pem --url {}", fleet.https(1));
    fleet.put_units("first", 1).await;
    let mut backup = Job::follow(&fleet, &flags).await;
    let mut events = Job::start(&fleet, &format!("events --follow {flags}"));
    events.prints("first").await;

    fleet.succeed("tls ca next").await;
    let next = std::fs::read_to_string(fleet.dir().join("next/ca.pem")).unwrap();
    for (item, text) in [("second", next.as_str()), ("third", "half a certificate")] {
        fleet.kill(1);
        std::fs::write(&trusted, text).unwrap();
        fleet.trust(1, &["next"]);
        fleet.certify(1, "next").await;
        fleet.start_node(1);
        fleet.wait_ready().await;
        fleet.put_units(item, 1).await;
        backup.catch_up().await;
        events.prints(item).await;
    }
}
