//! The HTTP handlers behind the released `NodeApi`: a real node's, and a program's own.

use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use futures_util::future::BoxFuture;
use holdfast::http::{Front, Limits, router};
use holdfast::ledger::{
    Answer, Found, HoldState, NodeId, Query, Refusal, SchemaRange, SchemaVersion, ShardId,
};
use holdfast::membership::{JoinClaim, Order, OrderError};
use holdfast::node::{NodeController, NodeHandle};
use holdfast::routing::MemberSpec;
use holdfast::service::{Adopt, Adopted, NodeApi, NodeStatus, SchemaStatus};
use holdfast::shard::{Outcome, Reply, ShardStatus};
use holdfast::storage::RealDisk;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::node_parts::{eventually, free_address, parts, spawner};

/// The HTTP interface of a node.
struct Api(Router);

impl Api {
    fn of(node: impl NodeApi) -> Api {
        Api(router(&Front::new(Arc::new(node), Limits::default())))
    }

    /// Sends `METHOD path [key]`, and retries while the node answers 503.
    async fn call(&self, status: u16, line: &str, body: Value) -> Value {
        let parts: Vec<&str> = line.split(' ').collect();
        let (got, bytes) = eventually(line, async || {
            let mut request = http::Request::builder().method(parts[0]).uri(parts[1]);
            if let Some(key) = parts.get(2) {
                request = request.header("idempotency-key", *key);
            }
            let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
            let request = request.header("content-type", "application/json").body(body);
            let sent = tower::ServiceExt::oneshot(self.0.clone(), request.expect("a request"));
            let Ok(response) = sent.await;
            let got = response.status().as_u16();
            let bytes = axum::body::to_bytes(response.into_body(), usize::MAX).await;
            (got != 503).then_some((got, bytes.expect("a body")))
        })
        .await;
        let text = String::from_utf8_lossy(&bytes);
        assert_eq!(got, status, "{line}: {text}");
        serde_json::from_str(&text).unwrap_or_else(|_| text.into())
    }

    async fn get(&self, path: &str) -> Value {
        self.call(200, &format!("GET {path}"), Value::Null).await
    }

    async fn create(&self, item: &str, body: Value) {
        self.call(201, &format!("PUT /v1/items/{item}"), body).await;
    }

    async fn place(&self, status: u16, item: &str, key: &str, body: Value) -> Value {
        self.call(status, &format!("POST /v1/items/{item}/holds {key}"), body).await
    }
}

async fn empty_node(dir: &TempDir) -> (NodeHandle, Api) {
    let mut config = Config::for_test(dir.path());
    (config.cluster.shards, config.peer.listen) = (1, free_address());
    config.http.listen = free_address();
    let parts = parts(Arc::new(RealDisk), &Arc::default());
    let node = NodeHandle(NodeController::open(config, parts, spawner()).await.expect("it opens"));
    (node.clone(), Api::of(node))
}

/// Founds a cluster of one node over HTTP.
async fn founded_node(dir: &TempDir) -> (NodeHandle, Api) {
    let (node, api) = empty_node(dir).await;
    let id = "c0".repeat(16);
    let settings = json!({"shards": 1, "tag_key": id, "slots": 16, "sweep_max": 512,
        "receipt_retention_ms": 86_400_000, "sold_retention_ms": 86_400_000});
    let offer = json!({"cluster_id": id, "node": 1, "settings": settings});
    let adopted = api.call(200, "POST /admin/v1/adopt", offer).await;
    let mut member = json!({"node": 1});
    for field in ["log_uuid", "peer_addr", "http_addr", "region"] {
        member[field] = adopted[field].clone();
    }
    api.call(200, "POST /admin/v1/begin", json!({"members": [member]})).await;
    eventually("the upgrade", async || {
        // The order is refused until the new cluster has written its roster.
        node.order(Order::Upgrade, false, deadline()).await.ok()?;
        (node.schema() == SchemaVersion::NEWEST).then_some(())
    })
    .await;
    (node, api)
}

#[tokio::test]
async fn real_node_sells_holds_batches_carts_and_seats() {
    let dir = TempDir::new().expect("a directory");
    let (node, api) = founded_node(&dir).await;
    api.create("shirt", json!({"total": 4})).await;
    let hold = api.place(201, "shirt", "a", json!({"quantity": 1, "reference": "r"})).await;
    let confirm = format!("POST /v1/holds/{}/confirm pay", hold["id"].as_str().expect("an id"));
    let sold = api.call(200, &confirm, json!({"reference": "paid"})).await;
    assert_eq!([&sold["state"], &sold["reference"]], ["sold", "r"]);
    let row =
        |key, quantity| json!({"op": "place", "item": "shirt", "key": key, "quantity": quantity});
    let batch = json!({"operations": [row("b", 1), row("c", 4)]});
    let results = &api.call(200, "POST /v1/holds:batch", batch).await["results"];
    assert_eq!([&results[0]["status"], &results[1]["status"]], [201, 409], "{results}");

    api.create("hall", json!({"total": 0})).await;
    let section = json!({"rows": [{"row": "A", "numbers": [1, 4]}]});
    let section = api.call(201, "PUT /v1/items/hall/sections/box", section).await;
    assert_eq!(section["rows"][0]["numbers"], json!([1, 4]));
    let seat = json!({"units": ["box.A.2"]});
    assert_eq!(api.place(201, "hall", "a", seat.clone()).await["units"], seat["units"]);
    let taken = api.place(409, "hall", "b", seat.clone()).await;
    assert_eq!(
        (&taken["type"], &taken["units"]),
        (&json!("/problems/units-taken"), &seat["units"])
    );

    let lines = json!([{"item": "hall", "units": ["box.A.3"]}]);
    let cart = json!({"buyer": "ann", "quantity": 1, "lines": lines});
    let cart = api.place(201, "shirt", "cart", cart).await;
    assert_eq!([&cart["state"], &cart["lines"][0]["units"][0]], ["held", "box.A.3"]);
    assert_eq!(api.get("/v1/items/shirt/availability").await["available"], 1);
    node.0.stop().await;
}

#[tokio::test]
async fn real_node_serves_a_waiting_list_and_a_draw() {
    let dir = TempDir::new().expect("a directory");
    let (node, api) = founded_node(&dir).await;
    api.create("shirt", json!({"total": 1, "limit_per_buyer": 1, "waiting": {"max": 2}})).await;
    let placed = node.ask_many(vec![request(placing("a", 1))]).await.remove(0).outcome;
    assert!(matches!(placed, Outcome::Answered(Answer::Placed(_))), "{placed:?}");
    let wait = json!({"quantity": 1, "buyer": "bob", "wait_ms": 600_000, "reference": "r"});
    let waiting = api.place(202, "shirt", "b", wait).await;
    assert_eq!((&waiting["state"], &waiting["ahead"]), (&json!("waiting"), &json!(0)));
    let list = api.get("/v1/holds?item=shirt&state=waiting").await;
    assert_eq!((&list["holds"][0]["id"], list["holds"].get(1)), (&waiting["id"], None));
    let id = waiting["id"].as_str().and_then(|id| id.parse().ok()).expect("an id");
    let query = Question::query(Query::Hold { id, tenant: "default".to_owned() }, None);
    let found = node.ask(request(query)).await.outcome;
    let Outcome::Found(Found::Hold(hold)) = found else { panic!("{found:?}") };
    assert_eq!((hold.state, hold.is_waiting()), (HoldState::Held, true));
    assert_eq!(hold.placement_reference(), Some("r"));

    let draw =
        |opens_at| json!({"total": 9, "draw": {"source": "dice"}, "sale": {"opens_at": opens_at}});
    api.create("ticket", draw("2200-01-01T00:00:00Z")).await;
    api.call(200, "PUT /v1/items/ticket", draw("2000-01-01T00:00:00Z")).await;
    let excluded = api.place(409, "ticket", "a", json!({"quantity": 1, "buyer": "ann"})).await;
    assert_eq!(
        (&excluded["type"], &excluded["mark"]),
        (&json!("/problems/not-admitted"), &json!(0))
    );
    let drawn = api.call(200, "POST /v1/items/ticket/draw", json!({"value": "5f0c"})).await;
    assert!(drawn["value"] == "5f0c" && drawn["mark"].as_u64() > Some(0), "{drawn}");
    node.0.stop().await;
}

#[tokio::test]
async fn real_node_issues_tokens_and_admits_a_machine() {
    let dirs = [(); 2].map(|()| TempDir::new().expect("a directory"));
    let (node, api) = founded_node(&dirs[0]).await;
    let token = json!({"name": "shop", "tenant": "default", "scopes": ["sell"]});
    let token = api.call(201, "POST /admin/v1/tokens", token).await;
    assert_eq!(api.get("/admin/v1/tokens").await["tokens"][0]["id"], token["id"]);
    assert_eq!(api.get("/admin/v1/access").await["mode"], "open");
    assert!(api.get("/v1/events").await["events"].is_array());
    assert!(api.get("/metrics").await.to_string().contains("log_sync_seconds_count"));
    assert_eq!(api.get("/admin/v1/nodes").await["nodes"][0]["id"], 1);

    let (joiner, joining) = empty_node(&dirs[1]).await;
    let order = api.call(202, "POST /admin/v1/nodes", json!({"learner": true})).await;
    let invitation = json!({"token": order["token"]});
    let claim = joining.call(200, "POST /admin/v1/invitation", invitation).await;
    let grant = api.call(200, "POST /admin/v1/join", claim).await;
    joining.call(200, "POST /admin/v1/admission", grant).await;
    assert_eq!((joiner.status().node, joiner.shards()), (NodeId(2), vec![ShardId(0)]));
    joiner.0.stop().await;
    node.0.stop().await;
}

/// Implements only the required methods. Every placement exceeds its limit by one unit.
struct OwnNode;

impl OwnNode {
    fn reply(request: &Request) -> Reply {
        let outcome = match &request.question {
            Question::Command(command) => {
                let limit = command.placing().expect("a placement").quantity - 1;
                Outcome::Answered(Answer::Refused(Refusal::BuyerLimit { limit, held: 0, sold: 0 }))
            }
            Question::Query { .. } => Outcome::Found(Found::NotFound),
        };
        Reply { outcome, commit: None, leader: None }
    }
}

impl NodeApi for OwnNode {
    fn ask(&self, request: Request) -> BoxFuture<'static, Reply> {
        Box::pin(ready(OwnNode::reply(&request)))
    }

    fn ask_many(&self, requests: Vec<Request>) -> BoxFuture<'static, Vec<Reply>> {
        Box::pin(ready(requests.iter().map(OwnNode::reply).collect()))
    }

    fn status(&self) -> NodeStatus {
        let schema = SchemaStatus { active: SchemaVersion(3), ..SchemaStatus::default() };
        let (cluster_id, shards) = (Some("c0".repeat(16)), vec![ShardStatus::default()]);
        NodeStatus { cluster_id, shards, schema, ..NodeStatus::default() }
    }

    fn adopt(&self, _: Adopt) -> BoxFuture<'static, Result<Adopted, String>> {
        unreachable!("no test founds this node")
    }

    fn begin(&self, _: Vec<MemberSpec>) -> BoxFuture<'static, Result<(), String>> {
        unreachable!("no test founds this node")
    }
}

#[tokio::test]
async fn programs_own_node_gets_the_requests_and_gives_the_answers() {
    let api = Api::of(OwnNode);
    assert_eq!(api.place(409, "shirt", "a", json!({"quantity": 3})).await["limit"], 2);
    let row = |quantity| json!({"op": "place", "item": "shirt", "key": "k", "quantity": quantity});
    let batch = json!({"operations": [row(5), row(8)]});
    let results = &api.call(200, "POST /v1/holds:batch", batch).await["results"];
    assert_eq!([0, 1].map(|at| &results[at]["problem"]["limit"]), [4, 7], "{results}");
    api.call(404, "GET /v1/items/shirt", Value::Null).await;
}

#[tokio::test]
async fn programs_own_node_has_no_replica_access_state_or_membership_by_default() {
    let node = OwnNode;
    assert_eq!((node.shards(), node.schema()), (vec![ShardId(0)], SchemaVersion(3)));
    node.hasten_replica(ShardId(0));
    node.read_replica(ShardId(0), &mut |_, _| panic!("the node has no replica"));
    assert!(
        node.log_sync_seconds().is_none() && node.access().is_none() && node.events().is_none()
    );
    let survey = node.survey_access(true, deadline()).await;
    assert_eq!(format!("{survey:?}"), format!("{:?}", holdfast::access::AccessSurvey::default()));
    let order = Order::Add { learner: true, valid: Duration::from_secs(60), region: None };
    let claim = JoinClaim {
        token: String::new(),
        log_uuid: [1; 16],
        peer_addr: String::new(),
        http_addr: String::new(),
        region: String::new(),
        reads: SchemaRange::up_to(SchemaVersion::NEWEST),
    };
    assert!(matches!(node.sight(deadline()).await, Err(OrderError::Unavailable(_))));
    assert!(matches!(node.order(order, true, deadline()).await, Err(OrderError::Unavailable(_))));
    assert!(matches!(node.admit(claim, deadline()).await, Err(OrderError::Unavailable(_))));
    assert!(node.accept_invitation(String::new()).await.is_err());
    assert!(node.accept_admission(Value::Null).await.is_err());
}
