//! A rush slows a node down, and never stops it: the node sheds new orders, serves buyers who hold
//! units first, says so, and is well again afterwards.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::harness::{Answer, Caller, Fleet, Lost, Metrics, Plan, SOON, Sent, holdfast, wait_for};

/// Few callers overload a node, because each order has the most lines. With fewer, a quick machine
/// serves nearly all within half of their deadline. With 450, a slow one would count them as a
/// crowd, and ignore their connections instead of shedding their orders.
const CALLERS: usize = 400;
const LINES: usize = 100;
const DEADLINE: Duration = Duration::from_secs(1);
/// The orders that are placed before the rush, and paid during it.
const HOLDERS: usize = 12;

fn order(buyer: &str, lines: usize) -> Value {
    let lines = (0..lines).map(|at| json!({"item": format!("i{at}"), "quantity": 1}));
    json!({"buyer": buyer, "lines": Vec::from_iter(lines)})
}

/// Returns whether a problem comes from the door. A shard's queue sheds by rules of its own.
fn is_shed_at_door(problem: &Value) -> bool {
    problem["detail"].as_str().is_some_and(|it| it.contains("serves buyers who hold units first"))
}

/// Returns the answer, unless the node has ignored the connection. It never leaves one in doubt.
fn unless_ignored(sent: Sent) -> Option<Answer> {
    match sent {
        Ok(answer) => Some(answer),
        Err(Lost::NotSent(_)) => None,
        Err(Lost::Unknown(why)) => panic!("a caller has no answer: {why}"),
    }
}

/// Callers who order without a pause, and open a new connection after each order that is shed.
/// They close none themselves, because the node would count it as open for another turn.
struct Crowd {
    has_left: Arc<AtomicBool>,
    granted: Arc<AtomicU64>,
    /// Each returns its keys that were shed.
    callers: JoinSet<Vec<String>>,
}

impl Crowd {
    fn gather(fleet: &Fleet) -> Crowd {
        let mut crowd =
            Crowd { has_left: Arc::default(), granted: Arc::default(), callers: JoinSet::new() };
        for number in 0..CALLERS {
            let has_left = Arc::clone(&crowd.has_left);
            let granted = Arc::clone(&crowd.granted);
            let mut caller = fleet.caller(1);
            crowd.callers.spawn(async move {
                let mut shed = Vec::new();
                for attempt in (0..).take_while(|_| !has_left.load(Relaxed)) {
                    let key = format!("crowd-{number}-{attempt}");
                    let body = order(&key, LINES);
                    let answer = caller.post_within("/v1/orders", &key, &body, DEADLINE).await;
                    let Some(answer) = unless_ignored(answer) else { continue };
                    granted.fetch_add(u64::from(answer.status == 201), Relaxed);
                    if is_shed_at_door(&answer.body) {
                        assert_eq!((answer.status, answer.slug()), (503, "overloaded"));
                        assert_eq!(answer.header("retry-after"), Some("1"));
                        assert!(!caller.is_connected(), "a shed request loses its connection");
                        shed.push(key);
                    }
                }
                shed
            });
        }
        crowd
    }

    async fn leave(self) -> Vec<String> {
        self.has_left.store(true, Relaxed);
        self.callers.join_all().await.concat()
    }
}

/// Repeats a call that a stalled machine has made late. The door must never shed it.
async fn insist(fleet: &Fleet, path: &str, headers: &[(&str, &str)], body: &Value) -> Answer {
    let deadline_ms = DEADLINE.as_millis().to_string();
    let headers = [headers, &[("Holdfast-Deadline-Ms", &deadline_ms)]].concat();
    wait_for(path, SOON, async || {
        let answer = fleet.caller(1).send("POST", path, &headers, Some(body)).await;
        let answer = unless_ignored(answer).ok_or("no connection")?;
        assert!(!is_shed_at_door(&answer.body), "{path} with {body} was shed");
        if answer.status < 500 { Ok(answer) } else { Err(format!("{answer:?}")) }
    })
    .await
}

/// Pays like a checkout: it repeats the order to find it, and then confirms.
async fn pay(fleet: &Fleet, key: &str) {
    let found = insist(fleet, "/v1/orders", &[("Idempotency-Key", key)], &order(key, 1)).await;
    assert_eq!(found.status, 200, "{found:?}");
    let path = format!("/v1/orders/{}/confirm", found.text_of("id"));
    let sold = insist(fleet, &path, &[("Idempotency-Key", "paid")], &json!({})).await;
    assert_eq!(sold.text_of("state"), "sold");
}

/// Sends repeats beside new orders, until a repeat that waited like those would have been shed.
async fn expect_repeat_to_go_first(fleet: &Fleet) {
    let mut attempts = 0..;
    let mut shed = 0;
    wait_for("new orders are shed beside the repeats", SOON, async || {
        let key = format!("beside-{:?}", attempts.next());
        let body = order(&key, 1);
        let mut caller = fleet.caller(1);
        let new = caller.post_within("/v1/orders", &key, &body, DEADLINE);
        let known = order("unpaid", 1);
        let repeat = insist(fleet, "/v1/orders", &[("Idempotency-Key", "unpaid")], &known);
        let (new, _) = tokio::join!(new, repeat);
        shed += usize::from(unless_ignored(new).is_some_and(|it| is_shed_at_door(&it.body)));
        if shed >= 3 { Ok(()) } else { Err(format!("{shed} were shed")) }
    })
    .await;
}

/// A batch loses its new order, and keeps the repeat beside it.
async fn expect_batch_to_be_divided(fleet: &Fleet) {
    let mut attempts = 0..;
    wait_for("the new order of a mixed batch is shed", SOON, async || {
        let operation = |key: &str| {
            let mut operation = order(key, 1);
            operation["op"] = json!("order");
            operation["key"] = json!(key);
            operation
        };
        let new = format!("batched-{:?}", attempts.next());
        let batch = json!({"operations": [operation(&new), operation("unpaid")]});
        let answer = insist(fleet, "/v1/holds:batch", &[], &batch).await;
        let results = &answer.body["results"];
        assert!(!is_shed_at_door(&results[1]["problem"]), "{results}");
        let is_divided = is_shed_at_door(&results[0]["problem"]) && results[1]["status"] == 200;
        if is_divided { Ok(()) } else { Err(results.to_string()) }
    })
    .await;
}

#[tokio::test]
async fn rush_is_shed_while_paid_orders_are_confirmed_and_the_node_recovers() {
    let mut fleet = Fleet::prepare(Plan::new(1, 1).calm().set("http.threads", 1));
    let probes = fleet.open_probe_port(1);
    fleet.unite().await;
    for at in 0..LINES {
        fleet.put_units(&format!("i{at}"), 1_000_000).await;
    }
    let holders = Vec::from_iter((0..HOLDERS).map(|at| format!("holder-{at}")));
    for key in holders.iter().map(String::as_str).chain(["unpaid"]) {
        assert!(fleet.insist(1, "/v1/orders", key, &order(key, 1)).await.status < 300);
    }
    assert_eq!(fleet.metrics(1).await.sum("holdfast_http_shed_total", &[]), 0.0);

    let crowd = Crowd::gather(&fleet);
    wait_for("the node sheds", SOON, async || {
        let scrape = Caller::new(probes).get("/metrics").await.expect("an answer");
        let shed = Metrics(scrape.text).sum("holdfast_http_shed_total", &[]);
        if shed >= CALLERS as f64 { Ok(()) } else { Err(format!("{shed} were shed")) }
    })
    .await;
    let granted_before = crowd.granted.load(Relaxed);
    join_all(holders.iter().map(|key| pay(&fleet, key))).await;
    tokio::join!(expect_repeat_to_go_first(&fleet), expect_batch_to_be_divided(&fleet));
    assert_eq!(Caller::new(probes).get("/readyz").await.expect("an answer").status, 200);
    wait_for("`status` names the overload", SOON, async || {
        let url = fleet.url(1);
        let status = tokio::task::spawn_blocking(move || holdfast(&["status", "--url", &url]));
        let status = status.await.expect("the command ends");
        if status.stdout.contains("node 1 is overloaded") { Ok(()) } else { Err(status.output()) }
    })
    .await;
    wait_for("the crowd goes on buying", SOON, async || {
        let granted = crowd.granted.load(Relaxed) - granted_before;
        if granted >= 20 { Ok(()) } else { Err(format!("{granted} orders")) }
    })
    .await;

    let shed = crowd.leave().await;
    fleet.wait_logged(1, "the overload has ended", 1).await;
    assert!(fleet.stderr_of(1).contains("the node is overloaded"));
    assert!(!shed.is_empty());
    for key in shed.iter().step_by(shed.len().div_ceil(50)) {
        // The order would be a replay if the shed try had taken anything.
        let answer = fleet.caller(1).post_within("/v1/orders", key, &order(key, LINES), SOON).await;
        assert_eq!(answer.expect("an answer").status, 201, "{key}");
    }
    fleet.audit("i0").await;
}
