//! Webhooks from real nodes to receivers on the loopback. `tests/consumers` covers https.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::access::{batch, call, place, run, secured, shop};
use crate::harness::{Fleet, Plan, SOON, wait_for};

const PUT: &str = "PUT /v1/webhooks/orders";
const GET: &str = "GET /v1/webhooks/orders";
const DELETE: &str = "DELETE /v1/webhooks/orders";

pub(crate) struct Receiver {
    listener: TcpListener,
    pub(crate) url: String,
}

/// A request that waits for its response.
pub(crate) struct Posted {
    stream: BufReader<TcpStream>,
    headers: BTreeMap<String, String>,
    body: String,
}

impl Receiver {
    pub(crate) async fn start() -> Receiver {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        Receiver { url: format!("http://{}", listener.local_addr().expect("bound")), listener }
    }

    pub(crate) async fn next(&self) -> Posted {
        let accepted = tokio::time::timeout(SOON, self.listener.accept()).await.expect("a request");
        let mut stream = BufReader::new(accepted.expect("a connection").0);
        let (mut headers, mut line, mut body) = (BTreeMap::new(), String::new(), String::new());
        while stream.read_line(&mut line).await.expect("a line") > 2 {
            if let Some((name, value)) = std::mem::take(&mut line).trim().split_once(": ") {
                headers.insert(name.to_owned(), value.to_owned());
            }
        }
        let length = headers["content-length"].parse().expect("a length");
        (&mut stream).take(length).read_to_string(&mut body).await.expect("a body");
        Posted { stream, headers, body }
    }
}

impl Posted {
    fn is_signed_by(&self, secret: &str) -> bool {
        let key = STANDARD.decode(secret.trim().trim_start_matches("whsec_")).expect("a secret");
        let Posted { headers, body, .. } = self;
        let signed = format!("{}.{}.{body}", headers["webhook-id"], headers["webhook-timestamp"]);
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), signed.as_bytes());
        let expected = format!("v1,{}", STANDARD.encode(tag));
        headers["webhook-signature"].split(' ').any(|signature| signature == expected)
    }

    /// Responds with a status line and perhaps headers. Returns the request's events.
    pub(crate) async fn respond(mut self, head: &str) -> Vec<Value> {
        let response = format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\nprivate words");
        self.stream.write_all(response.as_bytes()).await.expect("the node waits");
        serde_json::from_str(&self.body).expect("an array")
    }
}

async fn await_webhook(fleet: &Fleet, token: &str, member: &str, value: Value) -> Value {
    wait_for(member, SOON, async || {
        let hook = call(token, GET).gets(200, fleet, fleet.running()[0]).await;
        if hook.body[member] == value { Ok(hook.body) } else { Err(hook.text) }
    })
    .await
}

#[tokio::test]
async fn leader_killed_during_a_delivery_loses_no_event() {
    let receiver = Receiver::start().await;
    let mut fleet =
        Fleet::start(Plan::new(3, 2).by_item().set("events.webhook_origins", &receiver.url)).await;
    fleet.put_units("ticket", 1_000).await;
    let secret = run(&fleet, &format!("webhook set orders {} --type hold", receiver.url)).stdout;
    let one = |n| json!({"op": "place", "item": "ticket", "key": format!("k{n}"), "quantity": 1});
    fleet.place_batch(1, &(0..350).map(one).collect::<Vec<_>>()).await;
    let mut events = receiver.next().await.respond("200 OK").await;
    let _unanswered = receiver.next().await;
    let (leader, _) = fleet.leader_of_shard(0).await;
    fleet.kill(leader);
    while events.len() < 350 {
        let posted = receiver.next().await;
        assert!(posted.is_signed_by(&secret));
        let mut page = posted.respond("200 OK").await;
        assert!(page.len() <= 100);
        page.retain(|event| events.iter().all(|known| known["id"] != event["id"]));
        events.extend(page);
    }
    let feed = fleet.read(fleet.running()[0], "/v1/events?type=hold").await;
    assert_eq!(feed.body["events"], json!(events));
    fleet.digests_equal().await;
}

#[tokio::test]
async fn no_request_reaches_a_foreign_origin_even_by_redirect() {
    let (allowed, foreign) = (Receiver::start().await, Receiver::start().await);
    let mut fleet = Fleet::start(Plan::new(1, 1).set("events.webhook_origins", &allowed.url)).await;
    let refused = call("", PUT).json(json!({"url": foreign.url})).gets(422, &fleet, 1).await;
    assert!(refused.text.contains("events.webhook_origins"), "{}", refused.text);
    for field in ["url", "type", "after", "secret_version", "unknown"] {
        let mut body = json!({"url": allowed.url});
        body[field] = json!("wrong");
        call("", PUT).json(body).gets(422, &fleet, 1).await;
    }
    call("", PUT).json(json!({"url": allowed.url})).gets(201, &fleet, 1).await;
    fleet.put_units("ticket", 1).await;
    let redirect = format!("307 Temporary Redirect\r\nlocation: {}/", foreign.url);
    let first = allowed.next().await.respond(&redirect).await;
    assert_eq!(allowed.next().await.respond(&redirect).await, first);
    let hook = await_webhook(&fleet, "", "reason", json!("redirect")).await;
    assert!(hook["last_status"] == 307 && !hook.to_string().contains("private"), "{hook}");

    call("", "POST /admin/v1/shards/0/checkpoint").gets(200, &fleet, 1).await;
    fleet.kill(1);
    fleet.set_on(1, "events.webhook_origins", "");
    fleet.start_node(1);
    fleet.wait_ready().await;
    await_webhook(&fleet, "", "reason", json!("origin-not-allowed")).await;
    assert!(run(&fleet, "webhook list").stdout.contains("stopped"));
    assert_eq!(fleet.metrics(1).await.sum("holdfast_webhooks", &["stopped"]), 1.0);
    assert!(foreign.listener.into_std().expect("a listener").accept().is_err());
}

#[tokio::test]
async fn last_two_secrets_sign_and_a_new_webhook_has_a_new_one() {
    let receiver = Receiver::start().await;
    let fleet = Fleet::start(Plan::new(1, 1).set("events.webhook_origins", &receiver.url)).await;
    fleet.put_units("ticket", 9).await;
    let create = format!("webhook set orders {} --type hold.placed", receiver.url);
    let rotate = "webhook set orders --rotate";
    let secrets = [create.as_str(), rotate, rotate].map(|line| run(&fleet, line).stdout);
    batch("", "ann", "k", 2).gets(200, &fleet, 1).await;
    let posted = receiver.next().await;
    assert_eq!(secrets.each_ref().map(|secret| posted.is_signed_by(secret)), [false, true, true]);
    let events = posted.respond("202 Accepted").await;
    assert_eq!(events.len(), 2);
    let hook = await_webhook(&fleet, "", "last_status", json!(202)).await;
    assert!(!format!("{hook}{}", fleet.stderr_of(1)).contains("whsec_"));
    assert_eq!(fleet.metrics(1).await.sum("holdfast_webhook_events_total", &[]), 2.0);

    assert_eq!(run(&fleet, "webhook set orders --after oldest").stdout, secrets[2]);
    assert_eq!(receiver.next().await.respond("200 OK").await, events);
    run(&fleet, "webhook remove orders --yes");
    call("", GET).gets(404, &fleet, 1).await;
    assert!(!secrets.contains(&run(&fleet, &create).stdout));
}

#[tokio::test]
async fn tenant_gets_only_its_own_events_and_is_not_delayed_by_another() {
    let (own, silent) = (Receiver::start().await, Receiver::start().await);
    let origins = format!("{},{}", own.url, silent.url);
    let fleet = secured(Plan::new(1, 1).set("events.webhook_origins", origins)).await;
    let (owner, other) = (shop(&fleet, "a", 5).await, shop(&fleet, "b", 5).await);
    let to = |receiver: &Receiver| json!({"url": receiver.url, "item": "ticket", "type": "hold"});
    call(&owner, PUT).json(to(&own)).gets(201, &fleet, 1).await;
    for line in [GET, DELETE] {
        call(&other, line).gets(404, &fleet, 1).await;
    }
    let second = call(&other, PUT).json(to(&silent)).gets(201, &fleet, 1).await;
    place(&other, "bob", "k").gets(201, &fleet, 1).await;
    let _unanswered = silent.next().await;
    place(&owner, "ann", "k").gets(201, &fleet, 1).await;
    let posted = own.next().await;
    assert!(!posted.is_signed_by(second.text_of("secret")));
    let events = posted.respond("200 OK").await;
    assert!(events.len() == 1 && events[0]["data"]["buyer"] == "ann", "{events:?}");
    assert_eq!(call(&other, GET).gets(200, &fleet, 1).await.body["failures"], 0);
}

/// The new node begins at a checkpoint that lies after every cursor, although no event does.
#[tokio::test]
async fn idle_webhooks_and_a_waiting_reader_outlast_the_replacement_of_the_only_node() {
    let receiver = Receiver::start().await;
    let plan = Plan::new(1, 2).by_item().spares(1).set("events.webhook_origins", &receiver.url);
    let mut fleet = Fleet::start(plan).await;
    let filtered = json!({"url": receiver.url, "type": "hold"});
    for name in 0..16 {
        let line = format!("PUT /v1/webhooks/w{name}");
        call("", &line).json(filtered.clone()).gets(201, &fleet, 1).await;
    }
    let now = fleet.read(1, "/v1/events?after=now").await;
    let after =
        |page: &Value| format!("/v1/events?type=hold&after={}", page["next"]).replace('"', "");
    let (mut reader, wait) = (fleet.caller(1), after(&now.body) + "&wait_ms=30000");
    let waiting = tokio::spawn(async move { reader.get(&wait).await });
    // The second checkpoint purges the log up to the first.
    for item in ["ticket", "parking"] {
        fleet.put_item(item, &json!({"total": 10, "buckets": 2})).await;
        for shard in 0..2 {
            let line = format!("POST /admin/v1/shards/{shard}/checkpoint");
            call("", &line).gets(200, &fleet, 1).await;
        }
    }
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes/1/replace").await;
    fleet.join(2, 1, &token.expect("a token")).await;
    fleet.done(operation).await;
    let page = waiting.await.expect("no panic").expect("a response");
    assert_eq!(page.status, 200, "{}", page.text);
    fleet.kill_all(&[1, 2]);
    fleet.start_node(2);
    fleet.wait_ready().await;

    call("", &format!("GET {}", after(&now.body))).gets(410, &fleet, 2).await;
    fleet.place(2, "ticket", "k", &json!({"quantity": 1})).await;
    let events = fleet.read(2, &after(&page.body)).await.body["events"].clone();
    assert_eq!(events[0]["type"], "hold.placed");
    for _ in 0..16 {
        assert_eq!(json!(receiver.next().await.respond("200 OK").await), events);
    }
}
