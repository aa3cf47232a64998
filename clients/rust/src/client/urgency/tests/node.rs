//! A fake node on the loopback, which can stop accepting connections and shed new placements.

use std::collections::BTreeSet;
use std::future::pending;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONNECTION;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::api::{HEADER_KEY, Problem, ProblemKind};

const BACKLOG: u32 = 16;
/// On the loopback, only a dial that the kernel ignores takes this long.
const IGNORED_AFTER: Duration = Duration::from_millis(50);

/// The treatment of new placements.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Door {
    #[default]
    Open,
    /// They wait until the door changes.
    Waiting,
    /// They get `503 overloaded` and lose their connection.
    Shedding,
    /// No request of any kind is answered.
    Vanished,
}

/// A request that has arrived.
#[derive(Debug, Clone)]
pub(super) struct Arrival {
    pub(super) path: String,
    /// The key of each operation.
    pub(super) keys: Vec<String>,
    /// Whether it has `Holdfast-Urgent: true`.
    pub(super) is_marked: bool,
}

#[derive(Default)]
struct NodeState {
    door: Door,
    connection_count: usize,
    granted_keys: BTreeSet<String>,
    arrivals: Vec<Arrival>,
}

pub(super) struct FakeNode {
    address: SocketAddr,
    state: watch::Sender<NodeState>,
    accepting: JoinHandle<()>,
    _listener: Arc<TcpListener>,
    /// The connections that keep the backlog full.
    backlog: Vec<std::net::TcpStream>,
}

impl FakeNode {
    pub(super) fn start() -> FakeNode {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let listener = Arc::new(socket.listen(BACKLOG).unwrap());
        let address = listener.local_addr().unwrap();
        let state = watch::Sender::new(NodeState::default());
        let accepting = tokio::spawn(accept(Arc::clone(&listener), state.clone()));
        FakeNode { address, state, accepting, _listener: listener, backlog: Vec::new() }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn set_door(&self, door: Door) {
        self.state.send_modify(|state| state.door = door);
    }

    /// Fills the backlog, so that the kernel ignores every later dial.
    pub(super) fn stop_accepting(&mut self) {
        self.accepting.abort();
        while let Ok(stream) = std::net::TcpStream::connect_timeout(&self.address, IGNORED_AFTER) {
            self.backlog.push(stream);
        }
    }

    pub(super) fn overload(&mut self) {
        self.stop_accepting();
        self.set_door(Door::Shedding);
    }

    pub(super) fn connection_count(&self) -> usize {
        self.state.borrow().connection_count
    }

    pub(super) fn arrivals(&self) -> Vec<Arrival> {
        self.state.borrow().arrivals.clone()
    }

    pub(super) async fn wait_for_arrivals(&self, count: usize) {
        self.state.subscribe().wait_for(|state| state.arrivals.len() >= count).await.unwrap();
    }
}

async fn accept(listener: Arc<TcpListener>, state: watch::Sender<NodeState>) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        state.send_modify(|state| state.connection_count += 1);
        let state = state.clone();
        let service = service_fn(move |request| serve(state.clone(), request));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

struct Operation {
    verb: String,
    key: String,
    /// A real node admits such a placement although its replica lacks the key.
    reacquires: bool,
}

impl Operation {
    fn is_placement(&self) -> bool {
        matches!(self.verb.as_str(), "holds" | "orders" | "place" | "order")
    }

    fn result(&self) -> Value {
        if self.verb == "void" {
            return json!({"state": "voided"});
        }
        let state = if self.is_placement() { "held" } else { "sold" };
        let at = "2026-05-01T09:30:00Z";
        json!({"id": self.key, "item": "x", "state": state, "quantity": 1, "sold": 0,
            "region": "r", "placed_at": at, "expires_at": at, "expires_in_ms": 1,
            "extends_left": 1, "revision": 1})
    }
}

async fn serve(
    state: watch::Sender<NodeState>,
    request: Request<Incoming>,
) -> io::Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    assert!(head.headers["host"].as_bytes().starts_with(b"127.0.0.1:"));
    let path = head.uri.to_string();
    let is_batch = path == "/v1/holds:batch";
    let operations = if is_batch {
        operations_of_batch(&body)
    } else {
        let verb = path.rsplit('/').next().unwrap().to_owned();
        let key = head.headers.get(HEADER_KEY).map_or("", |key| key.to_str().unwrap());
        let terms: Value = serde_json::from_slice(&body).unwrap_or_default();
        vec![Operation { verb, key: key.to_owned(), reacquires: terms["reacquire"] == true }]
    };
    let keys = operations.iter().map(|operation| operation.key.clone()).collect();
    let is_marked = head.headers.get("holdfast-urgent").is_some_and(|value| value == "true");
    state.send_modify(|state| state.arrivals.push(Arrival { path, keys, is_marked }));
    if !admit(&state, &operations).await {
        let problem = json!(Problem::new(ProblemKind::Overloaded, "busy"));
        let head = Response::builder().status(503).header(CONNECTION, "close");
        return Ok(head.body(problem.to_string().into()).unwrap());
    }
    let answer = if is_batch {
        let results = operations.iter().map(|it| json!({"status": 200, "hold": it.result()}));
        json!({"results": results.collect::<Value>()})
    } else {
        operations[0].result()
    };
    Ok(Response::new(answer.to_string().into()))
}

fn operations_of_batch(body: &[u8]) -> Vec<Operation> {
    let batch: Value = serde_json::from_slice(body).unwrap();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let operations = batch["operations"].as_array().unwrap().iter();
    operations
        .map(|it| Operation {
            verb: text(&it["op"]),
            key: text(&it["key"]),
            reacquires: it["reacquire"] == true,
        })
        .collect()
}

/// Returns false if the request is shed.
async fn admit(state: &watch::Sender<NodeState>, operations: &[Operation]) -> bool {
    if state.borrow().door == Door::Vanished {
        return pending().await;
    }
    let is_new = |it: &&Operation| {
        it.is_placement() && !it.reacquires && !state.borrow().granted_keys.contains(&it.key)
    };
    let new_keys = Vec::from_iter(operations.iter().filter(is_new).map(|it| it.key.clone()));
    if new_keys.is_empty() {
        return true;
    }
    let door = state.subscribe().wait_for(|state| state.door != Door::Waiting).await.unwrap().door;
    if door != Door::Open {
        return false;
    }
    state.send_modify(|state| state.granted_keys.extend(new_keys));
    true
}
