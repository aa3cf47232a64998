//! Silent and slow clients beside the normal load.
//!
//! Covers these faults of other systems:
//! - Slow and silent clients (tokio-rs/axum #2741).

use std::time::Duration;

use crate::harness::{Answer, Caller, Fleet, Plan, SOON, place_path, rounds, try_again, verb_path};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// The node's timeout for slow clients, in ms.
const PATIENCE_MS: u64 = 1_000;

/// Raises the limit on open files as far as the system allows.
fn many_descriptors() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = Rlimit { current: limit.maximum, maximum: limit.maximum };
    // A lower limit may be enough; the test reports it otherwise.
    let _ = setrlimit(Resource::Nofile, wanted);
}

/// Retries until the response is definite. Retries of shed requests count towards the latency.
async fn insist(caller: &mut Caller, path: &str, key: &str, body: &Value) -> Answer {
    let until = Instant::now() + SOON;
    loop {
        let sent = caller.post(path, key, body).await;
        if !try_again(&sent) {
            return sent.expect("definite");
        }
        assert!(Instant::now() < until, "{path} is never answered: {sent:?}");
    }
}

/// Places and releases holds, and returns the p99 latency.
async fn normal_load(fleet: &Fleet, calls: usize, run: &str) -> Duration {
    let mut tasks = JoinSet::new();
    for task in 0..8_usize {
        let (mut caller, run) = (fleet.caller(1 + task % 3), run.to_owned());
        tasks.spawn(async move {
            let mut took = Vec::new();
            for n in 0..calls / 16 {
                let key = format!("{run}-{task}-{n}");
                let body = json!({"quantity": 1, "buyer": key});
                let from = Instant::now();
                let held = insist(&mut caller, &place_path("ticket"), &key, &body).await;
                took.push(from.elapsed());
                assert!(held.status == 201 || held.status == 200, "{held:?}");
                let path = verb_path(held.text_of("id"), "release");
                let from = Instant::now();
                let freed = insist(&mut caller, &path, &key, &json!({})).await;
                took.push(from.elapsed());
                assert_eq!(freed.status, 200, "{freed:?}");
            }
            took
        });
    }
    let mut took = Vec::new();
    while let Some(mine) = tasks.join_next().await {
        took.extend(mine.expect("a buyer does not fall over"));
    }
    took.sort();
    took[took.len() * 99 / 100]
}

/// The part of a request at which a client slows down.
#[derive(Clone, Copy)]
enum Slow {
    Silent,
    Head,
    Body,
}

/// Opens a slow connection and returns how long the node kept it open.
async fn be_slow(mut caller: Caller, slow: Slow) -> Duration {
    let from = Instant::now();
    let stream = caller.connected().await.expect("the node takes connections");
    let first: &[u8] = match slow {
        Slow::Silent => b"",
        Slow::Head => b"POST /v1/items/ticket/holds HTTP/1.1\r\nHost: x\r\nX-Slow: ",
        Slow::Body => {
            b"POST /v1/items/ticket/holds HTTP/1.1\r\nHost: x\r\nIdempotency-Key: slow\r\n\
              Content-Type: application/json\r\nContent-Length: 1000\r\n\r\n{"
        }
    };
    let mut alive = stream.write_all(first).await.is_ok();
    let mut read = [0; 512];
    while alive {
        assert!(from.elapsed() < SOON, "a slow client is borne for ever");
        match timeout(Duration::from_millis(200), stream.read(&mut read)).await {
            Ok(Ok(0) | Err(_)) => alive = false,
            // The node sends an error response before it closes.
            Ok(Ok(_)) => {}
            Err(_) => {
                let drop = matches!(slow, Slow::Head | Slow::Body);
                alive = !drop || stream.write_all(b" ").await.is_ok();
            }
        }
    }
    from.elapsed()
}

#[tokio::test]
async fn silent_and_slow_clients_are_closed_in_time_and_disturb_nobody() {
    many_descriptors();
    let plan = Plan::new(3, 2)
        .by_item()
        .calm()
        .undisturbed()
        .set("http.header_timeout_ms", PATIENCE_MS)
        .set("http.body_timeout_ms", PATIENCE_MS)
        .set("http.idle_timeout_ms", PATIENCE_MS);
    let fleet = Fleet::start(plan).await;
    fleet.put_units("ticket", 1_000_000).await;
    let alone = normal_load(&fleet, 1_600, "alone").await;
    let mut slow = JoinSet::new();
    for n in 0..rounds(1_500) {
        let how = [Slow::Silent, Slow::Head, Slow::Body][n % 3];
        slow.spawn(be_slow(fleet.caller(1 + n % 3), how));
    }
    let beside = normal_load(&fleet, 1_600, "beside").await;
    let mut borne = Vec::new();
    while let Some(took) = slow.join_next().await {
        borne.push(took.expect("a slow client is turned away in good order"));
    }
    borne.sort();
    let longest = borne.last().copied().expect("there were some");
    println!("p99 alone {alone:?}, beside {} slow ones {beside:?}", borne.len());
    println!("slow clients were borne for {:?} to {longest:?}", borne[0]);
    assert!(borne[0] >= Duration::from_millis(PATIENCE_MS / 2), "closed before their time");
    assert!(longest < Duration::from_secs(10), "borne for {longest:?}");
    assert!(beside < alone * 10 + Duration::from_millis(100), "{beside:?}, alone {alone:?}");
    // Normal service continues afterwards.
    let after = normal_load(&fleet, 800, "after").await;
    assert!(after < alone * 10 + Duration::from_millis(100), "{after:?}, alone {alone:?}");
    fleet.settle().await;
    fleet.audit("ticket").await;
}

/// Thousands of idle connections stay open until their timeout, and can be used again.
#[tokio::test]
async fn thousands_of_idle_connections_are_kept_and_served() {
    many_descriptors();
    let fleet = Fleet::start(Plan::new(3, 2).by_item().calm()).await;
    fleet.put_units("ticket", 1_000_000).await;
    let mut idle = Vec::new();
    for n in 0..rounds(2_400) {
        let mut caller = fleet.caller(1 + n % 3);
        // A connection is idle only after its first request; until then a shorter timeout applies.
        assert_eq!(caller.get("/livez").await.expect("an answer").status, 200);
        idle.push(caller);
    }
    let p99 = normal_load(&fleet, 1_600, "load").await;
    println!("p99 beside {} idle connections: {p99:?}", idle.len());
    let open = fleet.metrics(1).await.sum("holdfast_http_connections", &[]);
    assert!(open >= (idle.len() / 3) as f64, "{open}");
    for caller in &mut idle {
        let answer = caller.get("/livez").await.expect("it was kept");
        assert_eq!(answer.status, 200);
    }
}
