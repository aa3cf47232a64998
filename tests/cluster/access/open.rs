//! Clusters that require no token, and their change-over.

use std::os::unix::fs::PermissionsExt;

use base64::prelude::{BASE64_STANDARD, Engine};
use tokio::io::AsyncWriteExt;

use super::*;

/// Sends raw bytes on a caller's connection.
async fn write(caller: &mut Caller, text: &str) {
    caller.connected().await.expect("a stream").write_all(text.as_bytes()).await.expect("sent");
}

/// Returns the status of an empty POST with exactly these headers.
async fn pause(fleet: &Fleet, host: &str, header: &str) -> u16 {
    let mut caller = fleet.caller(1);
    let head = format!("POST /v1/items/ticket/pause HTTP/1.1\r\nHost: {host}\r\n{header}\r\n\r\n");
    write(&mut caller, &head).await;
    caller.read().await.expect("a response").status
}

#[tokio::test]
async fn insecure_node_on_a_public_address_warns_and_answers_every_name() {
    let mut fleet = Fleet::prepare(Plan::new(1, 1).set("access.insecure", "on"));
    fleet.listen_publicly(1);
    fleet.unite().await;
    fleet.put_units("ticket", 5).await;
    for header in [
        "Authorization: Basic YTpi",
        "Authorization: Bearer a.token.of.the.proxy.in.front.of.this.node",
        "Authorization: Bearer a\r\nAuthorization: ü",
        "Origin: https://shop.example",
    ] {
        assert_eq!(pause(&fleet, "proxy.example", header).await, 200, "{header}");
    }
    assert_eq!(pause(&fleet, "localhost", "Sec-Fetch-Site: cross-site").await, 403);
    assert!(fleet.stderr_of(1).contains("holdfast access require"));
    run(&fleet, "item resume ticket");
    assert!(run(&fleet, "status").stdout.contains("requires no token"));
    assert_eq!(fleet.metrics(1).await.sum("holdfast_access_open_on_public_address", &[]), 1.0);
}

#[tokio::test]
async fn open_node_on_the_loopback_answers_only_its_own_names() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("ticket", 5).await;
    let anonymous = "Accept: */*";
    for (host, status) in [("localhost:7101", 200), ("[::1]", 200), ("rebound.example", 421)] {
        assert_eq!(pause(&fleet, host, anonymous).await, status, "{host}");
    }
    let token = token(&fleet, Some("default"), &["configure"]).await;
    let with_token = format!("Authorization: Bearer {token}");
    assert_eq!(pause(&fleet, "proxy.example", &with_token).await, 200);

    fleet.kill(1);
    fleet.set_on(1, "http.advertise", "own.localhost:7101");
    fleet.start_node(1);
    fleet.wait_ready().await;
    assert_eq!(pause(&fleet, "own.localhost", anonymous).await, 200);
    assert_eq!(pause(&fleet, "other.localhost", anonymous).await, 421);
}

#[tokio::test]
async fn listed_hosts_stop_rebinding_and_foreign_origins() {
    let fleet = Fleet::start(Plan::new(1, 1).set("http.hosts", "a.example, B.example:80")).await;
    fleet.put_units("ticket", 5).await;
    for (host, origin, status) in [
        ("b.example.:7101", "https://a.example", 200),
        ("[::1]:7101", "http://localhost:3000", 200),
        ("192.0.2.1", "http://192.0.2.1", 200),
        ("localhost.evil.example", "http://localhost.evil.example", 421),
        ("localhost", "https://a.example.evil.example", 403),
        ("localhost", "http://192.0.2.1", 403),
        ("localhost", "null", 403),
    ] {
        assert_eq!(pause(&fleet, host, &format!("Origin: {origin}")).await, status, "{origin}");
    }
}

#[tokio::test]
async fn open_cluster_changes_over_and_back() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let created = run(&fleet, "token create --tenant shop --scope sell --name till --days 1");
    let token = created.stdout.trim();
    call(token, "DELETE /v1/items/ticket").gets(403, &fleet, 1).await;
    let basic = BASE64_STANDARD.encode(format!("shop:{token}"));
    for (name, value) in [
        ("Authorization", token.to_owned()),
        ("Authorization", format!("Token {token}")),
        ("Authorization", format!("Bearer \"{token}\"")),
        ("Authorization", format!("Bearer Bearer {token}")),
        ("Authorization", format!("Bearer:{token}")),
        ("Authorization", format!("Basic {basic}")),
        ("X-Api-Key", token.to_owned()),
    ] {
        let refused = place("", "ann", "k").header(name, &value).gets(401, &fleet, 1).await;
        assert!(refused.text.contains("Bearer TOKEN") && !refused.text.contains(token), "{value}");
    }
    run(&fleet, "tenant set shop --holds 7 --calls-per-second 900");
    run(&fleet, "tenant set shop --hide-positions --calls-per-second 0");
    let limits = json!({"holds": 7, "hide_positions": true, "calls_per_second": null,
        "buyer_attempts_per_minute": null});
    assert_eq!(call(token, "GET /v1/self").gets(200, &fleet, 1).await.body["limits"], limits);
    run(&fleet, &format!("token revoke {token}"));
    call(token, "GET /v1/items").gets(401, &fleet, 1).await;
    call("", "GET /v1/items").header("User-Agent", "cron").gets(200, &fleet, 1).await;
    for (line, printed) in
        [("access require --dry-run", "cron"), ("token list", "revoked"), ("tenant list", "shop")]
    {
        assert!(run(&fleet, line).stdout.contains(printed), "{line}");
    }
    let file = fleet.data_dir(1).join("operator-token");
    assert_eq!(file.metadata().expect("a file").permissions().mode() & 0o777, 0o600);
    let operator = std::fs::read_to_string(file).expect("text");
    let set = |token, mode| call(token, "PUT /admin/v1/access").json(json!({ "mode": mode }));
    set("", "required").gets(401, &fleet, 1).await;

    // This request begins while the cluster is open, and would open it again.
    let mut slow = fleet.caller(1);
    let head = "PUT /admin/v1/access HTTP/1.1\r\nHost: [::1]\r\nContent-Type: application/json\r\n";
    write(&mut slow, &format!("{head}Content-Length: 15\r\n\r\n")).await;
    set(operator.trim(), "required").gets(200, &fleet, 1).await;
    write(&mut slow, r#"{"mode":"open"}"#).await;
    assert_eq!(slow.read().await.expect("a response").status, 401);

    set(operator.trim(), "open").gets(200, &fleet, 1).await;
    assert!(run(&fleet, "access log").stdout.contains("anonymous"));
}
