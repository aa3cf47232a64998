//! Traces of real nodes, received by a collector inside the test.

use std::time::Instant;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use crate::harness::{Fleet, Plan, SOON, place_path, wait_for};

const TRACE: &str = "000000000000000000000000000000ab";
const SAMPLED: &str = "00-000000000000000000000000000000ab-00000000000000cd-01";

async fn start(plan: Plan) -> (Fleet, TcpListener) {
    let collector = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", collector.local_addr().expect("an address"));
    (Fleet::start(plan.calm().set("trace.endpoint", url)).await, collector)
}

/// Accepts one export, and returns its spans.
async fn receive(collector: &TcpListener) -> Vec<Value> {
    let accepted = tokio::time::timeout(SOON, collector.accept()).await.expect("an export");
    let (mut stream, mut head) = (BufReader::new(accepted.expect("a connection").0), String::new());
    while stream.read_line(&mut head).await.expect("a head") > 2 {}
    assert!(head.starts_with("POST /v1/traces "), "{head}");
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.expect("a length")];
    stream.read_exact(&mut body).await.expect("a body");
    stream.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{}").await.expect("a response");
    let export: Value = serde_json::from_slice(&body).expect("JSON");
    export["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().expect("spans").clone()
}

#[tokio::test]
async fn sampled_placement_is_traced_through_its_hop_and_commit() {
    let (fleet, collector) = start(Plan::new(3, 1)).await;
    fleet.put_units("a", 5).await;
    let leader = fleet.leader_of("a").await;
    // Each span's name, and the position of its parent.
    let forwarded = vec![("hop", 0), ("waiting", 1), ("commit", 1)];
    let local = vec![("waiting", 0), ("commit", 0)];
    for (node, expected) in [(leader, local), (fleet.others(leader)[0], forwarded)] {
        fleet.settle().await;
        let (mut caller, order) = (fleet.caller(node), json!({"quantity": 1}));
        let headers = [("Idempotency-Key", &*format!("k{node}")), ("traceparent", SAMPLED)];
        let placed = caller.send("POST", &place_path("a"), &headers, Some(&order)).await;
        let (placed, spans) = (placed.expect("an answer"), receive(&collector).await);
        assert_eq!((placed.status, spans.len()), (201, expected.len() + 1), "{spans:?}");
        assert_eq!(spans[0]["name"], "POST /v1/items/{item}/holds");
        assert_eq!(spans[0]["parentSpanId"], "00000000000000cd");
        for (span, (name, parent)) in spans[1..].iter().zip(expected) {
            let (parent, start, end) = (&spans[parent], "startTimeUnixNano", "endTimeUnixNano");
            assert!(span["name"] == name && span["traceId"] == TRACE, "{span}");
            assert_eq!(span["parentSpanId"], parent["spanId"]);
            let times = [&parent[start], &span[start], &span[end], &parent[end]];
            assert!(times.map(Value::as_str).is_sorted(), "{times:?}");
            let entry = span["attributes"][1]["value"]["stringValue"].as_str();
            assert_eq!(entry, placed.header("holdfast-commit").filter(|_| name == "commit"));
        }
    }
}

#[tokio::test]
async fn only_sampled_requests_are_traced_and_every_loss_is_counted() {
    let (fleet, collector) = start(Plan::new(1, 1)).await;
    let edits = [("-01", "-00"), ("ab", "AB"), ("ab", "00"), ("cd", "00"), ("-01", "-01-x")];
    let ignored = edits.map(|(from, to)| SAMPLED.replace(from, to));
    let (mut caller, began) = (fleet.caller(1), Instant::now());
    // The collector does not answer meanwhile.
    for header in ignored.iter().map(String::as_str).chain([SAMPLED; 400]) {
        let answer = caller.send("GET", "/livez", &[("traceparent", header)], None).await;
        assert_eq!(answer.expect("an answer").status, 200);
    }
    let allowed = 100.0 * (began.elapsed().as_secs_f64().ceil() + 1.0);
    drop(collector);
    wait_for("all traces are dropped", SOON, async || {
        let metrics = fleet.metrics(1).await;
        let dropped = |reason| metrics.sum("holdfast_traces_dropped_total", &[reason]);
        let (failed, limited) = (dropped("export"), dropped("rate"));
        let is_right = failed + limited == 400.0 && failed <= allowed;
        if is_right { Ok(()) } else { Err(format!("{failed} failed, {limited} over the rate")) }
    })
    .await;
}
