//! Nodes that listen beyond the loopback: they are protected, or their operator has waived that.

use std::fs;

use super::*;
use crate::backup::{exits, is_refused, serve, writing_to};

const API_TLS: &str = "http.tls_cert and http.tls_key";
const PEER_TLS: &str = "peer.tls_cert, peer.tls_key, peer.tls_ca";
const TOKENS_AT_FOUNDING: &str = "access.mode = \"required\"";
const TOKENS_LATER: &str = "holdfast access require";

/// Checks that a node does not start, and names these steps and no others.
async fn assert_refused(fleet: &mut Fleet, node: usize, steps: &[&str]) {
    let (status, message) = fleet.start_refused(node).await;
    assert!(!status.success() && message.contains("serve --insecure"), "{message}");
    for step in [API_TLS, PEER_TLS, TOKENS_AT_FOUNDING, TOKENS_LATER] {
        assert_eq!(message.contains(step), steps.contains(&step), "{step}: {message}");
    }
}

async fn start_insecure(fleet: &mut Fleet, node: usize) {
    fleet.start_node_with(node, &["--insecure".to_owned()]);
    fleet.wait_up(node).await;
}

#[tokio::test]
async fn unprotected_port_stops_the_start_and_names_its_steps() {
    let mut fleet = Fleet::prepare(Plan::new(2, 1));
    fleet.listen_publicly(1);
    assert_refused(&mut fleet, 1, &[API_TLS, TOKENS_AT_FOUNDING]).await;
    fleet.listen_publicly_for_peers(2);
    assert_refused(&mut fleet, 2, &[PEER_TLS]).await;
    for node in fleet.ids() {
        assert!(!fleet.data_dir(node).exists(), "a refused start writes nothing");
        start_insecure(&mut fleet, node).await;
    }
    fleet.found().await;
    fleet.put_units("ticket", 5).await;
}

/// The file of 0.1.1 spelled out every default, and operators have copied it.
#[tokio::test]
async fn configuration_of_the_last_release_is_no_choice_to_be_insecure() {
    let mut fleet = Fleet::prepare(Plan::new(1, 1));
    let file = fleet.dir().join("holdfast.toml");
    let tls = "tls_cert = \"\"\ntls_key = \"\"";
    let text = format!(
        "[http]\n{tls}\nplain = \"loopback\"\nhosts = \"\"\n\
         [peer]\n{tls}\ntls_ca = \"\"\nplain = \"refuse\"\n\
         [access]\nmode = \"open\"\noperator_token_file = \"\"\n"
    );
    fs::write(&file, text).expect("written");
    fleet.environment_on(1, "HOLDFAST_CONFIG", file.display());
    fleet.listen_publicly(1);
    fleet.listen_publicly_for_peers(1);
    assert_refused(&mut fleet, 1, &[API_TLS, TOKENS_AT_FOUNDING, PEER_TLS]).await;
}

#[tokio::test]
async fn open_cluster_goes_public_only_after_it_requires_tokens_and_then_stays_closed() {
    let mut fleet = prepare(Plan::new(1, 1));
    fleet.unite().await;
    fleet.stop_all().await;
    fleet.enable_tls().await;
    fleet.listen_publicly(1);
    // This key applies only to a new cluster.
    fleet.set_on(1, "access.mode", "required");
    assert_refused(&mut fleet, 1, &[TOKENS_LATER]).await;

    start_insecure(&mut fleet, 1).await;
    for verb in ["require", "open", "require"] {
        fleet.succeed(&format!("access {verb} --token-file operator")).await;
    }
    fleet.stop_all().await;
    fleet.start_node(1);
    fleet.wait_ready().await;
    is_refused(&fleet, "access open --token-file operator", 1, &["loopback: 1.", "--insecure"]);
    let open = call(OPERATOR, "PUT /admin/v1/access").json(json!({"mode": "open"}));
    assert_eq!(open.gets(409, &fleet, 1).await.text_of("reason"), "exposed");
    call("", "GET /v1/items").gets(401, &fleet, 1).await;
}

#[tokio::test]
async fn protected_node_is_founded_restarted_and_restored_without_the_flag() {
    let mut fleet = prepare(Plan::new(1, 1).set("access.mode", "required"));
    fleet.listen_publicly(1);
    fleet.listen_publicly_for_peers(1);
    fleet.enable_tls().await;
    fleet.start_node(1);
    let init = format!("cluster init --shards 1 --nodes {} --token-file operator", fleet.https(1));
    fleet.succeed(&init).await;
    fleet.kill(1);
    fleet.start_node(1);
    fleet.succeed("backup --to backup --token-file operator").await;
    fleet.kill(1);
    exits(&fleet, &writing_to("new", "restore backup"), 0);
    serve(&mut fleet, 1, "new").await;
    call("", "GET /v1/items").gets(401, &fleet, 1).await;
}

#[tokio::test]
async fn protected_node_joins_a_cluster_only_after_that_requires_tokens() {
    let mut fleet = prepare(Plan::new(1, 1).spares(1));
    fleet.listen_publicly(2);
    fleet.enable_tls().await;
    fleet.found_by("https", 1).await;
    fleet.set_on(2, "access.mode", "required");
    let (_, token) = fleet.begin("POST", "/admin/v1/nodes").await;
    let join = ["--join".to_owned(), fleet.https(1), format!("--token={}", token.expect("one"))];
    fleet.start_node_with(2, &join);
    assert!(!fleet.wait_exit(2, SOON).await.success());
    assert!(fleet.stderr_of(2).contains(TOKENS_LATER), "{}", fleet.stderr_of(2));

    let require = call(OPERATOR, "PUT /admin/v1/access").json(json!({"mode": "required"}));
    assert!(require.to(&fleet, 1).await.status < 300);
    fleet.start_node_with(2, &join);
    fleet.wait_ready().await;
    call("", "GET /v1/items").gets(401, &fleet, 2).await;
}
