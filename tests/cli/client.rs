//! The client's handling of responses, timeouts and broken connections.
//!
//! Each test runs the real client over TCP against a scripted server.

use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use crate::scripted::{Scripted, Step, hold, json, problem};
use holdfast::client::{
    CallError, Client, ClientConfig, ConfirmOptions, OrderChange, Purchase, Reservation,
    ReturnOrder, Selection,
};
use holdfast_server::runtime::now;
use http::Method;

fn config_of(nodes: &[String]) -> ClientConfig {
    let mut config = ClientConfig::new(nodes);
    // No attempt expires by itself: its repetition would take the script's next step.
    config.attempt_within = SECONDS;
    config.backoff_first = Duration::from_millis(1);
    config.backoff_max = Duration::from_millis(5);
    config.seed = Some(7);
    config
}

fn client_of(nodes: &[String]) -> Client {
    Client::new(config_of(nodes)).expect("right URLs")
}

/// Returns a client for a call that runs out of time. Its pauses keep growing, so that the deadline
/// finds it in a pause and not in an attempt.
fn tiring_client(server: &Scripted) -> Client {
    let config = ClientConfig { backoff_max: SECONDS, ..config_of(&[server.url()]) };
    Client::new(config).expect("a right URL")
}

/// Returns a client that leaves a silent node after `attempt_within`.
fn hasty_client(server: &Scripted, attempt_within: Duration) -> Client {
    Client::new(ClientConfig { attempt_within, ..config_of(&[server.url()]) }).expect("a right URL")
}

fn one_of(item: &str) -> Purchase {
    Purchase::of(item, Selection::any(1), "ann")
}

async fn place(client: &Client, within: Duration) -> Result<Reservation, CallError> {
    client.reserve(&one_of("x"), "key-1", now() + within).await
}

const SECONDS: Duration = Duration::from_secs(10);
/// The time of a call that must reach the server and then run out.
const BRIEF: Duration = Duration::from_secs(3);

#[tokio::test]
async fn an_unknown_outcome_is_retried_with_the_same_key_and_body() {
    let server = Scripted::start(vec![
        problem(504, "outcome-unknown"),
        Step::Break,
        json(201, &hold("hld_1", "held")),
    ]);
    let placing = place(&client_of(&[server.url()]), SECONDS).await;
    let hold = placing.expect("a hold");
    assert_eq!((&*hold.id, hold.replayed), ("hld_1", false));
    let got = server.got();
    assert_eq!(got.len(), 3);
    for one in &got {
        assert_eq!(one.line, "POST /v1/items/x/holds");
        assert_eq!(one.header("idempotency-key"), Some("key-1"));
        assert_eq!(one.body, got[0].body);
    }
}

#[tokio::test]
async fn a_pause_is_retried_with_the_same_key_and_leaves_nothing_unknown() {
    let server = Scripted::start(vec![problem(503, "item-paused"), problem(409, "sold-out")]);
    let placing = place(&client_of(&[server.url()]), SECONDS).await;
    let Err(CallError::Refused(problem)) = placing else { panic!("{placing:?}") };
    assert_eq!(problem.slug, "sold-out");
    assert_eq!(server.got().len(), 2, "no void: a 503 says that nothing was taken");
}

#[tokio::test]
async fn a_refusal_after_an_unanswered_attempt_is_reported_only_after_a_void() {
    let server = Scripted::start(vec![
        Step::Break,
        problem(409, "sold-out"),
        json(200, r#"{"state":"voided"}"#),
    ]);
    let placing = place(&client_of(&[server.url()]), SECONDS).await;
    let Err(CallError::Refused(problem)) = placing else { panic!("{placing:?}") };
    assert_eq!(problem.slug, "sold-out");
    let void = &server.got()[2];
    assert_eq!(void.line, "POST /v1/receipts/key-1/void");
    assert!(void.body.contains(r#""buyer":"ann""#), "{}", void.body);
}

#[tokio::test]
async fn the_hold_that_a_void_finds_is_the_buyers() {
    let server = Scripted::start(vec![
        Step::Break,
        problem(409, "sold-out"),
        json(200, &format!(r#"{{"state":"committed","hold":{}}}"#, hold("hld_2", "held"))),
    ]);
    let placing = place(&client_of(&[server.url()]), SECONDS).await;
    let hold = placing.expect("a hold");
    assert_eq!((&*hold.id, hold.replayed), ("hld_2", true));
}

#[tokio::test]
async fn a_void_that_finds_an_ended_hold_never_looks_like_a_live_one() {
    let server = Scripted::start(vec![
        Step::Break,
        problem(409, "sold-out"),
        json(200, &format!(r#"{{"state":"committed","hold":{}}}"#, hold("hld_2", "expired"))),
    ]);
    let placing = place(&client_of(&[server.url()]), SECONDS).await;
    let Err(CallError::Refused(problem)) = placing else { panic!("{placing:?}") };
    assert_eq!(problem.slug, "hold-expired");
    assert_eq!(problem.members["hold"]["id"], "hld_2");
}

#[tokio::test]
async fn a_refusal_that_cannot_be_voided_is_unresolved_and_names_its_key() {
    let mut steps = vec![Step::Break, problem(409, "sold-out")];
    steps.extend((0..2_000).map(|_| problem(503, "item-paused")));
    let server = Scripted::start(steps);
    let placing = place(&tiring_client(&server), BRIEF).await;
    let Err(CallError::Unknown { key: Some(key), last }) = placing else { panic!("{placing:?}") };
    assert_eq!(key, "key-1");
    assert!(last.contains("sold-out") && last.contains("item-paused"), "{last}");
}

#[tokio::test]
async fn giving_up_after_silence_voids_first() {
    let server = Scripted::start(vec![Step::Silence, json(200, r#"{"state":"voided"}"#)]);
    // The attempt leaves only the second that is reserved for the void.
    let placing = place(&client_of(&[server.url()]), Duration::from_secs(4)).await;
    assert!(matches!(placing, Err(CallError::Unavailable(_))), "{placing:?}");
    let lines: Vec<_> = server.got().into_iter().map(|got| got.line).collect();
    assert_eq!(lines.last().map(String::as_str), Some("POST /v1/receipts/key-1/void"));
}

#[tokio::test]
async fn a_cluster_that_took_nothing_is_given_up_without_a_void() {
    let steps = (0..2_000).map(|_| problem(503, "item-paused")).collect();
    let server = Scripted::start(steps);
    let placing = place(&tiring_client(&server), BRIEF).await;
    assert!(matches!(placing, Err(CallError::Unavailable(_))), "{placing:?}");
    let got = server.got();
    assert!(got.len() > 2, "it was tried again");
    assert!(got.iter().all(|one| !one.line.contains("/void")));
}

#[tokio::test]
async fn a_used_key_is_void_before_the_client_reports_that_there_is_no_hold() {
    let again = async |steps: Vec<Step>| {
        let server = Scripted::start(steps);
        tiring_client(&server).reserve(&one_of("x").again(), "key-1", now() + BRIEF).await
    };
    let placing = again((0..2_000).map(|_| problem(503, "item-paused")).collect()).await;
    let Err(CallError::Unknown { .. }) = placing else {
        panic!("the first copy of an earlier call may come: {placing:?}")
    };
    let placing = again(vec![problem(409, "sold-out"), json(200, r#"{"state":"voided"}"#)]).await;
    assert!(matches!(placing, Err(CallError::Refused(_))), "{placing:?}");
}

/// A removal is permanent, so the client must not retry until its deadline.
#[tokio::test]
async fn removed_nodes_are_given_up_at_once_when_nobody_else_is_known() {
    let says = "this node takes no part: node 3 was removed from the cluster, for good";
    let body = format!(r#"{{"type":"/problems/not-serving","status":503,"detail":"{says}"}}"#);
    let removed = || Scripted::start((0..9).map(|_| json(503, &body)).collect());
    let (one, two) = (removed(), removed());
    let begun = now();
    let read = client_of(&[one.url(), two.url()]).get("/v1/items/x").await;
    let Err(CallError::Unavailable(why)) = read else { panic!("{read:?}") };
    assert!(why.contains("was removed from the cluster"), "{why}");
    assert_eq!((one.got().len(), two.got().len()), (1, 1));
    assert!(now() - begun < SECONDS, "{:?}", now() - begun);
    let serving = Scripted::start(vec![json(200, r#"{"item":"x"}"#)]);
    let read = client_of(&[one.url(), serving.url()]).get("/v1/items/x").await;
    assert!(read.is_ok(), "another one serves: {read:?}");
}

#[tokio::test]
async fn the_port_where_nodes_speak_is_given_up_at_once_when_nobody_else_is_known() {
    let body = r#"{"status":421,"detail":"the API is at the node's `http.listen`"}"#;
    let peers = Scripted::start((0..9).map(|_| json(421, body)).collect());
    let read = client_of(&[peers.url()]).get("/v1/items/x").await;
    let Err(CallError::Unavailable(why)) = read else { panic!("{read:?}") };
    assert!(why.contains("421 about:blank: the API is at"), "{why}");
    assert_eq!(peers.got().len(), 1);
    let serving = Scripted::start(vec![json(200, r#"{"item":"x"}"#)]);
    let read = client_of(&[peers.url(), serving.url()]).get("/v1/items/x").await;
    assert!(read.is_ok(), "another one serves: {read:?}");
}

#[tokio::test]
async fn what_would_act_again_is_repeated_only_while_nothing_was_taken() {
    let server = Scripted::start(vec![
        problem(503, "item-paused"),
        problem(504, "outcome-unknown"),
        json(202, "{}"),
    ]);
    let client = client_of(&[server.url()]);
    let sent = client.send_once(Method::POST, "/admin/v1/nodes", None::<&()>, now() + SECONDS);
    let sent = sent.await;
    assert!(matches!(sent, Err(CallError::Unknown { .. })), "{sent:?}");
    assert_eq!(server.got().len(), 2);
}

#[tokio::test]
async fn an_answer_behind_an_unanswered_copy_says_so() {
    let server = Scripted::start(vec![Step::Break, json(200, "{}"), json(200, "{}")]);
    let client = client_of(&[server.url()]);
    for doubt in [true, false] {
        let sent = client.send(Method::POST, "/v1/holds:batch", Some(&()), None, now() + SECONDS);
        assert_eq!(sent.await.expect("an answer").after_unanswered, doubt);
    }
}

#[tokio::test]
async fn a_proxys_503_says_nothing_about_what_lies_behind_it() {
    let server = Scripted::start(vec![
        json(503, "<html>busy</html>"),
        problem(409, "sold-out"),
        json(200, r#"{"state":"voided"}"#),
    ]);
    let placing = place(&client_of(&[server.url()]), SECONDS).await;
    assert!(matches!(placing, Err(CallError::Refused(_))), "{placing:?}");
    assert_eq!(server.got().len(), 3, "it was voided");
}

#[tokio::test]
async fn a_voided_key_is_settled_whatever_was_unanswered() {
    let server = Scripted::start(vec![Step::Break, problem(409, "key-voided")]);
    let placing = place(&client_of(&[server.url()]), SECONDS).await;
    let Err(CallError::Refused(problem)) = placing else { panic!("{placing:?}") };
    assert_eq!(problem.slug, "key-voided");
    assert_eq!(server.got().len(), 2);
}

#[tokio::test]
async fn a_node_that_refuses_connections_is_passed_over_and_nothing_is_unknown() {
    let closed = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let dead = format!("http://{}", closed.local_addr().expect("an address"));
    drop(closed);
    let server = Scripted::start(vec![problem(409, "sold-out")]);
    let placing = place(&client_of(&[dead, server.url()]), SECONDS).await;
    assert!(matches!(placing, Err(CallError::Refused(_))), "{placing:?}");
    assert_eq!(server.got().len(), 1, "no void: the dead node got nothing");
}

#[tokio::test]
async fn later_failure_without_an_answer_does_not_hide_the_answer_of_a_node() {
    let server = Scripted::start(vec![problem(503, "item-paused"), Step::Break]);
    let client = client_of(&[server.url()]);
    let sent = client.send_once(Method::POST, "/admin/v1/nodes", None::<&()>, now() + SECONDS);
    let Err(CallError::Unknown { last, .. }) = sent.await else { panic!("a definite outcome") };
    assert!(last.starts_with(&format!("{}: 503 item-paused", server.url())), "{last}");
}

#[tokio::test]
async fn a_redirect_is_followed_and_the_leader_is_remembered() {
    let leader =
        Scripted::start(vec![json(201, &hold("hld_1", "held")), json(201, &hold("hld_2", "held"))]);
    let location = format!("{}/v1/items/x/holds", leader.url());
    let follower =
        Scripted::start(vec![Step::Answer(307, vec![("location", location)], String::new())]);
    let client = client_of(&[follower.url()]);
    for _ in 0..2 {
        let placing = place(&client, SECONDS).await;
        assert!(placing.is_ok(), "{placing:?}");
    }
    assert_eq!(follower.got().len(), 1, "the second request went straight to the leader");
    assert_eq!(leader.got().len(), 2);
}

#[tokio::test]
async fn a_leader_header_is_a_hint_for_the_item() {
    let leader = Scripted::start(vec![json(201, &hold("hld_2", "held"))]);
    let hint = vec![("holdfast-leader", leader.address.to_string())];
    let follower = Scripted::start(vec![Step::Answer(201, hint, hold("hld_1", "held"))]);
    let client = client_of(&[follower.url()]);
    for _ in 0..2 {
        let placing = place(&client, SECONDS).await;
        assert!(placing.is_ok(), "{placing:?}");
    }
    assert_eq!((follower.got().len(), leader.got().len()), (1, 1));
}

#[tokio::test]
async fn every_attempt_tells_the_time_that_is_left_and_one_absolute_deadline() {
    let mut steps: Vec<_> = (0..3).map(|_| problem(504, "outcome-unknown")).collect();
    steps.push(json(201, &hold("hld_1", "held")));
    let server = Scripted::start(steps);
    let placing = place(&hasty_client(&server, BRIEF), SECONDS).await;
    assert!(placing.is_ok(), "{placing:?}");
    let number = |name: &str| -> Vec<u64> {
        let got = server.got();
        let texts = got.iter().map(|got| got.header(name).expect("it is sent").to_owned());
        texts.map(|text| text.parse().expect("a number")).collect()
    };
    assert!(number("holdfast-deadline-ms").iter().all(|left| (1..=3_000).contains(left)));
    let absolute = number("holdfast-deadline-at");
    let spread = absolute.iter().max().zip(absolute.iter().min()).map(|(max, min)| max - min);
    assert!(spread.expect("four attempts") <= 20, "one deadline: {absolute:?}");
}

#[tokio::test]
async fn attempt_that_ends_before_it_has_a_connection_is_not_unknown() {
    // The listener never answers the TLS handshake.
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let client = client_of(&[format!("https://{}", silent.local_addr().expect("an address"))]);
    let until = now() + Duration::from_millis(300);
    let sent = client.send(Method::POST, "/v1/items/x/pause", None::<&()>, Some("k"), until).await;
    assert!(matches!(sent, Err(CallError::Unavailable(_))), "{sent:?}");
}

#[tokio::test]
async fn a_silent_cluster_costs_no_more_than_the_deadline() {
    let server = Scripted::start((0..100).map(|_| Step::Silence).collect());
    let begun = now();
    let placing = place(&client_of(&[server.url()]), BRIEF).await;
    let took = now() - begun;
    assert!(matches!(placing, Err(CallError::Unknown { .. })), "{placing:?}");
    assert!(took < BRIEF + Duration::from_millis(900), "{took:?}");
}

#[tokio::test]
async fn a_confirm_refused_after_an_unanswered_attempt_is_unresolved_unless_it_is_final() {
    for (reacquire, status, slug, final_state) in [
        (false, 410, "hold-expired", true),
        (true, 410, "hold-expired", false),
        (true, 409, "sold-out", false),
        (false, 409, "hold-released", true),
    ] {
        let server = Scripted::start(vec![Step::Break, problem(status, slug)]);
        let client = client_of(&[server.url()]);
        let mut options = ConfirmOptions::default();
        options.reacquire = reacquire;
        let changed = client.confirm("hld_1", &options, "key-2", now() + SECONDS).await;
        match (&changed, final_state) {
            (Err(CallError::Refused(_)), true) | (Err(CallError::Unknown { .. }), false) => {}
            (other, _) => panic!("{slug} with reacquire {reacquire}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn a_void_is_repeated_until_it_is_answered() {
    let server = Scripted::start(vec![
        Step::Break,
        problem(504, "outcome-unknown"),
        json(200, r#"{"state":"voided"}"#),
    ]);
    let client = client_of(&[server.url()]);
    let voided = client.void_key(&one_of("x"), "key-1", now() + SECONDS).await;
    assert!(matches!(voided, Ok(None)), "{voided:?}");
}

#[tokio::test]
async fn a_read_that_is_not_answered_is_unavailable_and_never_unknown() {
    let server = Scripted::start(Vec::new());
    let mut config = ClientConfig::new([server.url()]);
    config.operation_within = Duration::from_millis(100);
    let client = Client::new(config).expect("a right URL");
    let read = client.get("/v1/items/x").await;
    assert!(matches!(read, Err(CallError::Unavailable(_))), "{read:?}");
}

#[tokio::test]
async fn the_tenant_and_the_encoded_item_travel() {
    let server = Scripted::start(vec![json(201, &hold("hld_1", "held"))]);
    let mut config = ClientConfig::new([server.url()]);
    config.tenant = Some("shop-1".into());
    let client = Client::new(config).expect("a right URL");
    let placing = client.reserve(&one_of("a b%"), "k", now() + SECONDS).await;
    assert!(placing.is_ok(), "{placing:?}");
    let got = &server.got()[0];
    assert_eq!(got.line, "POST /v1/items/a%20b%25/holds");
    assert_eq!(got.header("holdfast-tenant"), Some("shop-1"));
}

#[tokio::test]
async fn value_that_cannot_be_sent_as_it_is_meant_is_invalid_before_any_request() {
    #[derive(serde::Serialize)]
    struct Part {
        quantity: Option<f64>,
    }
    let server = Scripted::start(Vec::new());
    let client = client_of(&[server.url()]);
    let until = now() + SECONDS;
    for number in [f64::NAN, f64::INFINITY] {
        let body = [Part { quantity: Some(number) }];
        let sent = client.send(Method::POST, "/v1/holds/h/return", Some(&body), Some("k"), until);
        assert!(matches!(sent.await, Err(CallError::Invalid(_))), "{number}");
    }
    for path in ["v1/items/x", "/v1/items/x#2", "/v1/items//pause", "/v1/items/a b"] {
        assert!(matches!(client.get(path).await, Err(CallError::Invalid(_))), "{path}");
    }
    for (name, key) in [("", "k"), ("x", ""), ("x", "k "), ("x", "\tk")] {
        let placing = client.reserve(&one_of(name), key, until).await;
        assert!(matches!(placing, Err(CallError::Invalid(_))), "{placing:?}");
        let changed = client.take_back(name, &ReturnOrder::all(), key, until).await;
        assert!(matches!(changed, Err(CallError::Invalid(_))), "{changed:?}");
    }
    let changed = client.take_back("h", &ReturnOrder::named([""; 0]), "k", until).await;
    assert!(matches!(changed, Err(CallError::Refused(problem)) if problem.slug == "validation"));
    assert_eq!(server.got().len(), 0);
}

#[tokio::test]
async fn endless_timeouts_do_not_overflow() {
    let server = Scripted::start(vec![json(200, r#"{"item":"x"}"#)]);
    let mut config = ClientConfig::new([server.url()]);
    (config.operation_within, config.attempt_within) = (Duration::MAX, Duration::MAX);
    let read = Client::new(config).expect("a right URL").get("/v1/items/x").await;
    assert!(read.is_ok(), "{read:?}");
}

#[tokio::test]
async fn retry_of_a_wait_for_events_waits_only_for_the_rest() {
    let server = Scripted::start(vec![Step::Silence, json(200, r#"{"events":[]}"#)]);
    let read = hasty_client(&server, BRIEF).get("/v1/events?wait_ms=200&limit=5").await;
    assert!(read.is_ok(), "{read:?}");
    let lines: Vec<_> = server.got().into_iter().map(|got| got.line).collect();
    assert_eq!(lines, ["GET /v1/events?wait_ms=200&limit=5", "GET /v1/events?wait_ms=0&limit=5"]);
}

#[tokio::test]
async fn change_is_refused_only_for_good() {
    let stored = json(409, r#"{"type":"/problems/hold-shipped","final":true}"#);
    for (step, is_refused) in [(stored, true), (problem(403, "forbidden"), false)] {
        let server = Scripted::start(vec![step]);
        let change = OrderChange::default().with_line("x", Selection::any(1));
        let client = client_of(&[server.url()]);
        let error = client.change_order("h", &change, "k", now() + SECONDS).await.err();
        assert_eq!(matches!(error, Some(CallError::Refused(_))), is_refused, "{error:?}");
        assert_eq!(matches!(error, Some(CallError::Unknown { .. })), !is_refused, "{error:?}");
        assert_eq!(Vec::from_iter(server.got().iter().map(|it| it.body.contains("final"))), [true]);
    }
}
