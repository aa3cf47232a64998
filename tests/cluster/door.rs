//! The ways into a node that is not overloaded: its limit of connections, handshakes, a stalled
//! machine, and a forwarded call whose leader has vanished.

use std::sync::Arc;
use std::time::Duration;

use holdfast::client::Credentials;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::harness::{Caller, Fleet, Plan, SOON, holdfast, pass, place_path, verb_path, wait_for};

#[tokio::test]
async fn idle_connections_keep_out_neither_a_confirm_nor_a_probe_nor_a_new_order() {
    let fleet = Fleet::start(Plan::new(1, 1).calm().set("http.connections_max", 32)).await;
    fleet.put_units("ticket", 9).await;
    let hold = fleet.place(1, "ticket", "first", &json!({"quantity": 1})).await;
    let mut idle = Vec::new();
    for _ in 0..32 {
        let mut caller = fleet.caller(1);
        assert_eq!(caller.get("/livez").await.expect("an answer").status, 200);
        idle.push(caller);
    }
    // The connections must have been idle for a moment.
    pass(Duration::from_millis(300)).await;

    let mut confirming = fleet.caller(1);
    let path = verb_path(hold.text_of("id"), "confirm");
    assert_eq!(confirming.post(&path, "paid", &json!({})).await.expect("an answer").status, 200);
    let mut placing = fleet.caller(1);
    let placed = placing.place("ticket", "second", &json!({"quantity": 1})).await;
    assert_eq!(placed.expect("an answer").status, 201);
    assert!(fleet.metrics(1).await.sum("holdfast_http_connections_evicted_total", &[]) >= 2.0);
    assert_eq!(holdfast(&["status", "--url", &fleet.url(1)]).code, Some(0));

    let oldest = idle[0].connected().await.expect("a stream");
    assert!(timeout(SOON, oldest.read_u8()).await.expect("it is closed").is_err());
    assert_eq!(idle[31].get("/livez").await.expect("the newest stays").status, 200);
}

/// The places above the limit are few, and the node accepts nothing while all are taken.
#[tokio::test]
async fn unfinished_confirm_above_the_limit_loses_its_connection() {
    let plan = Plan::new(1, 1).calm().set("http.connections_max", 16);
    let fleet = Fleet::start(plan.set("http.body_timeout_ms", 600_000)).await;
    let head = "POST /v1/orders/o/confirm HTTP/1.1\r\nhost: localhost\r\nidempotency-key: k\r\n\
                content-type: application/json\r\ncontent-length: 2\r\n\r\n";
    // A connection of the founding makes room only after it has been idle for a moment.
    pass(Duration::from_millis(300)).await;
    let mut callers = JoinSet::new();
    for _ in 0..17 {
        let mut stream = TcpStream::connect(fleet.http(1)).await.expect("it listens");
        stream.write_all(head.as_bytes()).await.expect("the buffer has room");
        callers.spawn(async move { stream.read_u8().await });
    }
    let first = timeout(SOON, callers.join_next()).await.expect("a connection ends");
    assert!(first.expect("a caller").expect("it does not panic").is_err(), "it got an answer");
    assert!(callers.try_join_next().is_none(), "the connections within the limit stay");
}

/// rustls once asked every client for a second hello, with a key of the slowest curve.
#[tokio::test]
async fn handshake_takes_one_round_trip_and_the_quick_curve() {
    let mut fleet = Fleet::prepare(Plan::new(1, 1).calm());
    fleet.enable_tls().await;
    fleet.found_by("https", 1).await;
    let name = "localhost".try_into().expect("a name");
    let config = Credentials::default().tls();
    let mut client = rustls::ClientConnection::new(Arc::clone(&config), name).expect("a client");
    let mut stream = std::net::TcpStream::connect(fleet.http(1)).expect("it listens");
    // The certificate comes after the key exchange, so it need not be trusted.
    client.complete_io(&mut stream).ok();
    assert_eq!(client.handshake_kind(), Some(rustls::HandshakeKind::Full));
    let group = client.negotiated_key_exchange_group().map(|group| group.name());
    assert_eq!(group, Some(rustls::NamedGroup::X25519));
}

#[tokio::test]
async fn callers_who_gather_during_a_stall_are_all_served() {
    let fleet = Fleet::start(Plan::new(1, 1).calm().set("http.threads", 1)).await;
    fleet.put_units("ticket", 1_000).await;
    fleet.freeze(1);
    let mut callers = JoinSet::new();
    for number in 0..200 {
        let mut caller = Caller::new(fleet.http(1));
        callers.spawn(async move {
            let body = json!({"quantity": 1});
            caller.post_within(&place_path("ticket"), &format!("k{number}"), &body, SOON).await
        });
    }
    pass(Duration::from_millis(2_500)).await;
    fleet.thaw(1);
    for answer in callers.join_all().await {
        assert_eq!(answer.expect("an answer").status, 201);
    }
    assert_eq!(fleet.metrics(1).await.sum("holdfast_http_shed_total", &[]), 0.0);
}

#[tokio::test]
async fn slow_body_takes_no_time_from_other_callers() {
    let fleet = Fleet::start(Plan::new(1, 1).calm().set("http.threads", 1)).await;
    fleet.put_units("ticket", 9).await;
    let mut other = fleet.caller(1);
    other.get("/livez").await.expect("an answer");
    let body = json!({"quantity": 1});
    let head = format!(
        "POST {} HTTP/1.1\r\nhost: localhost\r\nidempotency-key: slow\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n",
        place_path("ticket"),
        body.to_string().len()
    );
    let mut slow = TcpStream::connect(fleet.http(1)).await.expect("it listens");
    slow.write_all(head.as_bytes()).await.expect("the node reads");
    pass(Duration::from_millis(4_000)).await;

    // The node finds both in one turn.
    fleet.freeze(1);
    slow.write_all(body.to_string().as_bytes()).await.expect("the buffer has room");
    let headers = [("Idempotency-Key", "quick"), ("Holdfast-Deadline-Ms", "3900")];
    other.write("POST", &place_path("ticket"), &headers, Some(&body)).await.expect("it is sent");
    fleet.thaw(1);
    assert_eq!(other.read().await.expect("an answer").status, 201);
}

/// A frozen leader keeps its connections open, like a machine that has vanished.
#[tokio::test]
async fn forwarded_call_ends_when_its_leader_is_replaced_and_takes_effect_once() {
    let fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.put_units("ticket", 9).await;
    let body = json!({"quantity": 1, "buyer": "ann"});
    let leader = fleet.leader_of("ticket").await;
    let follower = fleet.others(leader)[0];
    fleet.place(follower, "ticket", "opens-the-link", &body).await;

    fleet.freeze(leader);
    let began = Instant::now();
    let answer = fleet.caller(follower).post_within(&place_path("ticket"), "k", &body, SOON).await;
    let answer = answer.expect("an answer");
    assert!(began.elapsed() < SOON * 2 / 3, "the call has waited for its deadline: {answer:?}");
    assert!(answer.status == 201 || answer.status >= 503, "{answer:?}");
    fleet.place(follower, "ticket", "k", &body).await;

    // The former leader now reads the first copy.
    fleet.thaw(leader);
    wait_for("the former leader follows", SOON, async || {
        let ready = fleet.caller(leader).get("/readyz").await;
        if ready.as_ref().is_ok_and(|it| it.status == 200) {
            Ok(())
        } else {
            Err(format!("{ready:?}"))
        }
    })
    .await;
    fleet.settle().await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 2);
}
