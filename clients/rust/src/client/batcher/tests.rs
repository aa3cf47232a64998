//! The batcher against a scripted node.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use serde_json::{Value, json};

use super::*;
use crate::api::{self, ProblemKind};
use crate::client::{
    CallError, ClientConfig, Credentials, Outgoing, Purchase, Reservation, Selection, Transport,
};

const BATCH: &str = "/v1/holds:batch";

/// Decides each operation by the start of its key.
#[derive(Default)]
struct ScriptedNode {
    requests: Mutex<Vec<Outgoing>>,
    /// Replaces the response to every batch.
    batch_result: Option<Result<Incoming, Failure>>,
}

fn response(status: u16, body: &Value) -> Incoming {
    let (status, body) = (StatusCode::from_u16(status).unwrap(), body.to_string().into());
    Incoming { status, headers: http::HeaderMap::new(), body }
}

fn decide(key: &str, in_batch: bool) -> (u16, Value) {
    let problem = |kind| {
        let problem = api::Problem { retryable: true, ..api::Problem::new(kind, key.to_owned()) };
        (problem.status, json!(problem))
    };
    match (key.split('-').next().unwrap(), in_batch) {
        ("short", _) | ("unknown", false) => problem(ProblemKind::InsufficientStock),
        ("unknown", true) => problem(ProblemKind::OutcomeUnknown),
        ("line", _) => {
            let (status, mut body) = problem(ProblemKind::Validation);
            body["line"] = json!(0);
            (status, body)
        }
        ("bad", true) => problem(ProblemKind::Validation),
        ("bad", false) => problem(ProblemKind::Malformed),
        _ => {
            let at = "2026-05-01T09:30:00Z";
            let hold = json!({"id": key, "item": "x", "state": "held", "quantity": 1, "sold": 0,
                "region": "r", "placed_at": at, "expires_at": at, "expires_in_ms": 1,
                "extends_left": 1, "revision": 1});
            (201, hold)
        }
    }
}

fn keys_of(request: &Outgoing) -> Vec<String> {
    if let Some(key) = request.headers.get(api::HEADER_KEY) {
        return vec![key.to_str().unwrap().to_owned()];
    }
    let mut batch: Value = serde_json::from_slice(&request.body).unwrap();
    for operation in batch["operations"].as_array_mut().unwrap() {
        // `api::Batch` has no carts.
        operation.as_object_mut().unwrap().remove("lines");
    }
    let batch: api::Batch = serde_json::from_value(batch).unwrap();
    batch.operations.iter().map(|op| json!(op)["key"].as_str().unwrap().to_owned()).collect()
}

impl Transport for ScriptedNode {
    fn send(&self, request: Outgoing, _: Instant) -> BoxFuture<'static, Result<Incoming, Failure>> {
        let keys = keys_of(&request);
        let result = if request.path == BATCH {
            let results = keys.iter().map(|key| {
                let (status, body) = decide(key, true);
                let name = if status < 300 { "hold" } else { "problem" };
                json!({"status": status, name: body, "commit": "0:1.2:9", "replayed": key == "old"})
            });
            let body = json!({"results": results.collect::<Value>()});
            self.batch_result.clone().unwrap_or(Ok(response(200, &body)))
        } else if request.path.ends_with("/void") {
            Ok(response(200, &json!({"state": "voided"})))
        } else {
            let (status, body) = decide(&keys[0], false);
            Ok(response(status, &body))
        };
        self.requests.lock().push(request);
        Box::pin(yield_now().map(|()| result))
    }
}

impl ScriptedNode {
    /// Returns the keys of each request whose path has this ending.
    fn keys_sent_to(&self, ending: &str) -> Vec<Vec<String>> {
        self.requests
            .lock()
            .iter()
            .filter(|sent| sent.path.ends_with(ending))
            .map(keys_of)
            .collect()
    }
}

/// Returns a client that has just sent a batch, so that even its next call waits for company.
fn busy_client(batch_result: Option<Result<Incoming, Failure>>) -> (Client, Arc<ScriptedNode>) {
    let node = Arc::new(ScriptedNode { batch_result, ..ScriptedNode::default() });
    let config = ClientConfig {
        tenant: Some("shop".into()),
        operation_within: Duration::from_secs(600),
        attempt_within: Duration::from_secs(300),
        backoff_max: Duration::from_millis(1),
        ..ClientConfig::new(["https://a:1"])
    };
    let credentials = Credentials::default().token("secret").unwrap();
    let client = Client::build(node.clone(), config, credentials).unwrap();
    client.shared.batcher.queue.lock().was_shared = true;
    (client, node)
}

async fn place(client: &Client, key: &str) -> Result<Reservation, CallError> {
    client.reserve(&Purchase::of("x", Selection::any(1), "ann"), key, client.deadline()).await
}

/// Places concurrently. Returns each hold's id or problem's slug.
async fn place_all(client: &Client, keys: &[&str]) -> Vec<String> {
    let summary = |placing: Result<Reservation, CallError>| match placing {
        Ok(hold) => hold.id + if hold.replayed { " again" } else { "" },
        Err(CallError::Refused(problem)) => problem.slug,
        Err(
            CallError::Unavailable(last)
            | CallError::Unknown { last, .. }
            | CallError::Invalid(last),
        ) => last,
    };
    join_all(keys.iter().map(|key| place(client, key).map(summary))).await
}

#[tokio::test]
async fn concurrent_calls_share_a_request_and_get_their_own_results() {
    let (client, node) = busy_client(None);
    let keys = ["a\"", "short", "old", "bad"];
    let results = place_all(&client, &keys).await;
    assert_eq!(results, ["a\"", "insufficient-stock", "old again", "malformed"]);
    assert_eq!(node.keys_sent_to(BATCH), [keys]);
    assert_eq!(node.keys_sent_to("/holds"), [["bad"]]);
    let headers = node.requests.lock()[0].headers.clone();
    assert_eq!(headers["authorization"], "Bearer secret");
    assert_eq!(headers[api::HEADER_TENANT], "shop");
}

#[tokio::test]
async fn lone_call_is_sent_in_its_first_poll() {
    let (client, node) = busy_client(None);
    place(&client, "a").await.unwrap();
    assert!(place(&client, "b").now_or_never().is_none());
    assert_eq!(node.keys_sent_to("/holds"), [["a"], ["b"]]);
}

#[tokio::test]
async fn batching_can_be_turned_off() {
    let (client, node) = busy_client(None);
    place_all(&client.with_batching(false), &["a", "b"]).await;
    assert_eq!(node.keys_sent_to("/holds"), [["a"], ["b"]]);
}

#[tokio::test]
async fn result_of_a_batch_carries_retry_after_and_the_leader() {
    let (client, _) = busy_client(None);
    client.shared.addresses.learn_nodes([(2, "b:2".to_owned())]);
    let (short, _) = tokio::join!(place(&client, "short"), place(&client, "a"));
    assert!(matches!(short, Err(CallError::Refused(Problem { retry_after_s: Some(1), .. }))));
    assert_eq!(client.shared.addresses.first(Some("x")), "https://b:2");
}

#[tokio::test]
async fn unknown_result_voids_only_its_own_key() {
    let (client, node) = busy_client(None);
    place_all(&client, &["unknown", "short", "a"]).await;
    assert_eq!(node.keys_sent_to("/void"), [["unknown"]]);
}

#[tokio::test]
async fn refusal_is_voided_exactly_if_the_failed_batch_may_have_arrived() {
    for (result, voids) in [
        (Err(Failure::Unanswered("cut".into())), 1),
        (Ok(response(502, &Value::Null)), 1),
        (Ok(response(503, &Value::Null)), 1),
        (Ok(response(200, &json!({"results": []}))), 1),
        (Err(Failure::NotSent("closed".into())), 0),
        (Ok(response(503, &json!(api::Problem::new(ProblemKind::Overloaded, "busy")))), 0),
    ] {
        let (client, node) = busy_client(Some(result.clone()));
        assert_eq!(place_all(&client, &["a", "short"]).await, ["a", "insufficient-stock"]);
        assert_eq!(node.keys_sent_to("/void").len(), voids, "{result:?}");
    }
}

#[tokio::test]
async fn rejected_batch_falls_back_to_single_calls() {
    for status in [307, 403, 404, 413, 429, 501] {
        let (client, node) = busy_client(Some(Ok(response(status, &Value::Null))));
        for _ in 0..2 {
            assert_eq!(place_all(&client, &["a", "short"]).await, ["a", "insufficient-stock"]);
        }
        assert_eq!((node.keys_sent_to(BATCH).len(), node.keys_sent_to("/void").len()), (1, 0));
    }
}

#[tokio::test]
async fn cancelled_call_is_not_sent_and_its_batch_goes_on() {
    let (client, node) = busy_client(None);
    assert!(place(&client, "cancelled").now_or_never().is_none());
    assert_eq!(place_all(&client, &["a", "b"]).await, ["a", "b"]);
    assert_eq!(node.keys_sent_to(""), [["a", "b"]]);
}

#[tokio::test]
async fn short_deadlines_and_urgent_calls_get_their_own_batches() {
    let (client, node) = busy_client(None);
    let new = Purchase::of("x", Selection::any(1), "ann");
    let hurried = |key, ms| client.reserve(&new, key, now() + Duration::from_millis(ms));
    let release = |key| client.release("hld_1", None, key, client.deadline());
    let (_, _, released) = tokio::join!(
        place_all(&client, &["a", "b"]),
        join_all([hurried("c", 21_500), hurried("d", 21_000)]),
        join_all(["e", "f"].map(release)),
    );
    assert!(released.iter().all(Result::is_ok));
    assert_eq!(node.keys_sent_to(""), [["a", "b"], ["c", "d"], ["e", "f"]]);
    let sent_ms = node.requests.lock()[1].headers[api::HEADER_DEADLINE].clone();
    assert!(sent_ms.to_str().unwrap().parse::<u64>().unwrap() <= 20_000);
}

#[tokio::test]
async fn carts_share_a_batch_of_their_own_and_a_refused_line_is_not_repeated() {
    let (client, node) = busy_client(None);
    let cart = Purchase::of("x", Selection::any(1), "ann").with_line("y", Selection::any(1));
    let order = |key| client.reserve(&cart, key, client.deadline());
    let (_, carts) =
        tokio::join!(place_all(&client, &["a", "b"]), join_all(["c", "line", "bad"].map(order)));
    assert_eq!(node.keys_sent_to(BATCH), [&["a", "b"][..], &["c", "line", "bad"]]);
    assert_eq!(node.keys_sent_to("/holds"), [["bad"]]);
    assert!(matches!(&carts[0], Ok(hold) if hold.id == "c"));
    assert!(matches!(&carts[1], Err(CallError::Refused(why)) if why.members["line"] == 0));
}

#[tokio::test]
async fn large_batch_leaves_in_halves_unless_another_is_in_flight() {
    for (calls, in_flight, sizes) in [(63, 0, &[63][..]), (64, 0, &[32, 32]), (64, 1, &[64])] {
        let (client, node) = busy_client(None);
        client.shared.batcher.window.forget_permits(in_flight);
        let keys = Vec::from_iter((0..calls).map(|number| number.to_string()));
        let results = place_all(&client, &Vec::from_iter(keys.iter().map(String::as_str))).await;
        assert_eq!(results, keys);
        assert_eq!(Vec::from_iter(node.keys_sent_to("").iter().map(Vec::len)), sizes);
    }
}

#[tokio::test]
async fn stalled_requests_do_not_block_later_calls() {
    let (client, _) = busy_client(None);
    client.shared.batcher.window.forget_permits(WINDOW);
    assert_eq!(place_all(&client, &["a", "b"]).await, ["a", "b"]);
}

#[tokio::test]
async fn batches_keep_their_limits() {
    for key in ["k".to_owned(), "k".repeat(500)] {
        let (client, node) = busy_client(None);
        place_all(&client, &vec![key.as_str(); 1_100]).await;
        let sizes: Vec<_> = node.keys_sent_to("").iter().map(Vec::len).collect();
        assert_eq!(sizes.iter().sum::<usize>(), 1_100);
        assert!(sizes.iter().all(|size| *size <= BATCH_OPERATIONS_MAX), "{sizes:?}");
        assert!(node.requests.lock().iter().all(|sent| sent.body.len() < BYTES_MAX + 1_024));
    }
}

#[test]
fn batch_of_a_stopped_runtime_takes_no_more_calls() {
    let (client, _) = busy_client(None);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async { place(&client, "a").now_or_never() });
    drop(runtime);
    assert!(client.shared.batcher.queue.lock().open.is_empty());
}
