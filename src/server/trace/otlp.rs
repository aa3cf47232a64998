//! Encodes traces as an OTLP `ExportTraceServiceRequest` in JSON.
//!
//! OTLP's JSON has hexadecimal ids, numbers for enums, and strings for 64-bit integers. Spans never
//! name items, buyers or keys.

use serde_json::{Value, json};

use super::context::TraceParent;
use super::recording::{SpanStage, SpanTimings};

const KIND_INTERNAL: u8 = 1;
const KIND_SERVER: u8 = 2;
const STATUS_ERROR: u8 = 2;

/// A finished request.
#[derive(Debug)]
pub(crate) struct TracedCall {
    pub(crate) parent: TraceParent,
    pub(crate) method: &'static str,
    /// The path with its parameters in braces.
    pub(crate) route: &'static str,
    pub(crate) status: u16,
    pub(crate) began_unix_ns: u64,
    pub(crate) timings: SpanTimings,
}

pub(super) fn encode(instance: &str, calls: &[TracedCall]) -> String {
    let attributes = [
        text("service.name", "holdfast"),
        text("service.version", env!("CARGO_PKG_VERSION")),
        text("service.instance.id", instance),
    ];
    let spans: Vec<Value> = calls.iter().flat_map(spans_of).collect();
    let scope = json!({"scope": {"name": "holdfast"}, "spans": spans});
    json!({"resourceSpans": [{"resource": {"attributes": attributes}, "scopeSpans": [scope]}]})
        .to_string()
}

fn spans_of(call: &TracedCall) -> Vec<Value> {
    // The call has a random id, and its spans count up from there.
    let call_id = rand::random_range(1..u64::MAX / 2);
    let id_at = |position: usize| call_id + 1 + position as u64;
    let span = |name: &str, [id, parent]: [u64; 2], times: [u64; 2], attributes: Vec<Value>| {
        let [start, end] = times.map(|ns| call.began_unix_ns.saturating_add(ns).to_string());
        json!({
            "traceId": format!("{:032x}", call.parent.trace),
            "spanId": format!("{id:016x}"),
            "parentSpanId": format!("{parent:016x}"),
            "name": name,
            "kind": if id == call_id { KIND_SERVER } else { KIND_INTERNAL },
            "startTimeUnixNano": start,
            "endTimeUnixNano": end,
            "attributes": attributes,
        })
    };
    let attributes = vec![
        text("http.request.method", call.method),
        text("http.route", call.route),
        integer("http.response.status_code", call.status.into()),
    ];
    let name = format!("{} {}", call.method, call.route);
    let mut root = span(&name, [call_id, call.parent.span], [0, call.timings.took_ns], attributes);
    if call.status >= 500 {
        root["status"] = json!({"code": STATUS_ERROR});
    }
    let children = call.timings.spans.iter().enumerate().map(|(position, timed)| {
        let (name, detail) = match timed.stage {
            SpanStage::Hop(leader) => ("hop", Some(integer("leader", leader.0))),
            SpanStage::Waiting => ("waiting", None),
            SpanStage::WaitingForStock => ("waiting for stock", None),
            SpanStage::Commit(entry) => ("commit", entry.map(|at| text("entry", &at.to_string()))),
        };
        let mut attributes = vec![integer("shard", timed.shard.0.into())];
        attributes.extend(detail);
        let ids = [id_at(position), timed.parent.map_or(call_id, id_at)];
        span(name, ids, [timed.start_ns, timed.end_ns], attributes)
    });
    std::iter::once(root).chain(children).collect()
}

fn text(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}

fn integer(key: &str, value: u64) -> Value {
    json!({"key": key, "value": {"intValue": value.to_string()}})
}
