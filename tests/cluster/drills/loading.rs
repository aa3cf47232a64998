//! A cluster that restarts from its checkpoints answers as before, with every feature, on every
//! node and every bucket. `src/ledger/tests/unit/twins/mod.rs` compares the ledger alone, in more
//! states.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::access::{Call, OPERATOR, call, everywhere, id_of, secured, shop, token};
use crate::draw;
use crate::harness::{Answer, Fleet, Metrics, Plan, SOON, place_line, wait_for};

/// Members that change with time or leadership.
const PASSING: [&str; 13] = [
    "expires_in_ms",
    "as_of",
    "applied",
    "mark",
    "retry_after_ms",
    "next",
    "more",
    "cursor",
    "leads",
    "votes",
    "lag",
    "answers",
    "reads_schema",
];
/// The metrics that a load recounts.
const SUMS: [&str; 3] = ["holdfast_holds{", "holdfast_units{", "holdfast_items{"];
/// The stock of each bucket of a spread item.
const SHARE: u64 = 20;

/// Sends a request until it is decided. An operator's pause is a decision.
async fn decided(fleet: &Fleet, node: usize, request: &Call) -> Answer {
    wait_for("a decision", SOON, async || {
        let answer = request.on(&mut fleet.caller(node)).await;
        let is_open = answer.status >= 500 && answer.body["reason"] != "operator";
        if is_open { Err(format!("{request:?}: {}", answer.text)) } else { Ok(answer) }
    })
    .await
}

fn lasting(value: &mut Value) {
    if let Value::Object(members) = value {
        // A seat map's revision is a text. A load raises it.
        members.retain(|name, it| {
            !(PASSING.contains(&&**name) || name == "revision" && it.is_string())
        });
        members.values_mut().for_each(lasting);
    } else if let Value::Array(elements) = value {
        elements.iter_mut().for_each(lasting);
    }
}

/// Sends every request to every node.
async fn answers(fleet: &Fleet, requests: &[Call]) -> Vec<(String, Value)> {
    let mut all = Vec::new();
    for node in fleet.ids() {
        for request in requests {
            let Answer { status, mut body, text, .. } = decided(fleet, node, request).await;
            lasting(&mut body);
            let sums = text.lines().filter(|line| SUMS.iter().any(|sum| line.starts_with(sum)));
            all.push((
                format!("node {node}, {request:?}"),
                json!([status, body, Vec::from_iter(sums)]),
            ));
        }
    }
    all
}

/// Builds a tenant's state, and collects the requests whose answers show it.
struct Showroom<'a> {
    fleet: &'a Fleet,
    token: String,
    requests: Vec<Call>,
}

impl Showroom<'_> {
    fn call(&self, line: &str, key: &str, body: Value) -> Call {
        call(&self.token, line).key(key).json(body)
    }

    fn hold(&self, item: &str, key: &str, body: Value) -> Call {
        self.call(&place_line(item), key, body)
    }

    async fn change(&self, line: &str, body: Value) {
        let request = call(&self.token, line).json(body);
        wait_for(line, SOON, async || {
            let answer = decided(self.fleet, 1, &request).await;
            assert!(answer.status < 300, "{line}: {}", answer.text);
            if answer.status == 202 { Err(answer.text) } else { Ok(()) }
        })
        .await;
    }

    /// Sends a request, checks its problem ("" for a success), and keeps it to be repeated.
    async fn show(&mut self, request: Call, slug: &str) -> Answer {
        let answer = decided(self.fleet, 1, &request).await;
        assert_eq!(answer.slug(), slug, "{request:?}: {}", answer.text);
        self.requests.push(request);
        answer
    }

    async fn read(&mut self, path: &str) -> Answer {
        self.show(call(&self.token, &format!("GET /v1/{path}")), "").await
    }

    /// Creates an item on all three shards. Returns one buyer of each bucket of its first region.
    async fn spread(&mut self, item: &str, mut rules: Value) -> Vec<String> {
        rules["total"] = json!(5 * SHARE);
        rules["regions"] = json!({
            "default": {"quota": 3 * SHARE, "buckets": 3},
            "us": {"quota": 2 * SHARE, "floor": SHARE, "buckets": 2},
        });
        self.change(&format!("PUT /v1/items/{item}"), rules).await;
        let read = call(&self.token, &format!("GET /v1/items/{item}/layout?consistency=leader"));
        let layout = wait_for("the distribution", SOON, async || {
            let layout = decided(self.fleet, 1, &read).await;
            let mut buckets = layout.body["buckets"].as_array().expect("buckets").iter();
            let is_even = buckets.all(|it| it["available"] == SHARE && it["in_transit"] == 0);
            if is_even { Ok(layout.body) } else { Err(layout.text) }
        })
        .await;
        self.requests.push(read);
        let seed = layout["regions"]["default"]["buyers_seed"].as_str().expect("a seed");
        let seed = u64::from_str_radix(seed, 16).expect("hexadecimal");
        let buyer_of = |bucket| {
            let mut buyers = (0..).map(|number| format!("b{number}"));
            buyers.find(|it| xxh3_64_with_seed(it.as_bytes(), seed) % 3 == bucket)
        };
        (0..3).filter_map(buyer_of).collect()
    }

    /// Holds, keys, limits, transfers and adjustments, on every bucket.
    async fn keys_and_limits(&mut self) {
        let rules = json!({"limit_per_buyer": 2, "limit_per_region": true, "buyer_required": true});
        for buyer in self.spread("limited", rules).await {
            let one = json!({"quantity": 1, "buyer": buyer});
            let sold = self.show(self.hold("limited", "sold", one.clone()), "").await;
            let confirm = format!("POST /v1/holds/{}/confirm", sold.text_of("id"));
            self.show(self.call(&confirm, "pay", json!({})), "").await;
            self.show(self.hold("limited", "held", one.clone()), "").await;
            self.show(self.hold("limited", "third", one.clone()), "buyer-limit").await;
            let scope = json!({"item": "limited", "buyer": buyer});
            let void = |key| {
                call(&self.token, &format!("POST /v1/receipts/{key}/void")).json(scope.clone())
            };
            let (unused, paid) = (void("void"), void("pay"));
            self.show(unused, "").await;
            self.show(paid, "idempotency-key-reused").await;
            self.show(self.hold("limited", "void", one), "key-voided").await;
            self.read(&format!("receipts/held?item=limited&buyer={buyer}")).await;
        }
        let stock = self.read("items/limited/availability?detail=buckets&consistency=leader").await;
        let buckets = stock.body["buckets"].as_array().expect("buckets");
        let selling = buckets.iter().filter(|it| it["sold"] == 1).map(|it| it["shard"].as_u64());
        assert_eq!(BTreeSet::from_iter(selling).len(), 3, "each shard has a buyer: {stock:?}");
        self.show(self.hold("limited", "nobody", json!({"quantity": 1})), "validation").await;
        let moved = json!({"from": 1, "to": 2, "quantity": 1});
        self.show(self.call("POST /v1/items/limited/transfers", "move", moved), "").await;
        self.change("PUT /v1/items/plain", json!({"total": 3})).await;
        let fewer = json!({"delta": -3, "reason": "damaged"});
        self.show(self.call("POST /v1/items/plain/adjustments", "fewer", fewer), "").await;
        self.show(self.hold("plain", "k", json!({"quantity": 1})), "sold-out").await;
        for path in ["holds?item=limited", "items/limited/audit", "items/plain/adjustments"] {
            self.read(path).await;
        }
    }

    /// Items that refuse every buyer, on every bucket.
    async fn closed_doors(&mut self) {
        let later = json!({"sale": {"opens_at": "2200-01-01T00:00:00Z"}});
        let mut undrawn = later.clone();
        undrawn["draw"] = json!({"source": "dice"});
        let opening = json!({"draw": undrawn["draw"], "sale": null});
        for (item, rules, change, slug) in [
            ("undrawn", undrawn, Some(("PUT /v1/items/undrawn", opening)), "not-admitted"),
            ("later", later, None, "sale-not-open"),
            ("paused", json!({}), Some(("POST /v1/items/paused/pause", json!({}))), "item-paused"),
            ("closed", json!({}), Some(("POST /v1/items/closed/close", json!({}))), "item-closed"),
            ("gone", json!({}), Some(("DELETE /v1/items/gone", json!({}))), "not-found"),
        ] {
            let buyers = self.spread(item, rules).await;
            match change {
                // A repeated deletion finds no item, so only the placements check it.
                Some((line, _)) if line.starts_with("DELETE") => {
                    decided(self.fleet, 1, &call(&self.token, line)).await;
                }
                Some((line, body)) => self.change(line, body).await,
                None => {}
            }
            for buyer in buyers {
                self.show(self.hold(item, "k", json!({"quantity": 1, "buyer": buyer})), slug).await;
            }
        }
    }

    /// A draw whose stock is all held, so that its mark rests.
    async fn drawn(&mut self) {
        draw::open(self.fleet, &self.token, json!({"total": 10_000})).await;
        let (_, buyers) = draw::draw(self.fleet, &self.token).await;
        let (first, last) = (&buyers[0].1, &buyers[buyers.len() - 1].1);
        self.show(self.hold("ticket", "k", json!({"quantity": 10_000, "buyer": first})), "").await;
        for (buyer, slug) in [(&buyers[1].1, "sold-out"), (last, "not-admitted")] {
            self.show(self.hold("ticket", "k", json!({"quantity": 1, "buyer": buyer})), slug).await;
            self.read(&format!("items/ticket/draw?buyer={buyer}")).await;
        }
    }

    /// Seats in a cart. Returns the cart.
    async fn seats(&mut self) -> Answer {
        self.change("PUT /v1/items/hall", json!({"total": 0})).await;
        let section = json!({"rows": [{"row": "1", "numbers": [1, 6]}], "blocked": ["1.2"]});
        self.change("PUT /v1/items/hall/sections/A", section).await;
        let line = json!({"item": "limited", "quantity": 1, "region": "us"});
        let order = json!({"units": ["A.1.4"], "buyer": "ann", "lines": [line]});
        let cart = self.show(self.hold("hall", "cart", order), "").await;
        for (key, wish, slug) in [
            ("blocked", json!({"units": ["A.1.2"]}), "units-taken"),
            ("taken", json!({"units": ["A.1.4"]}), "units-taken"),
            ("apart", json!({"quantity": 3, "adjacent": true}), "not-adjacent"),
            ("many", json!({"quantity": 5}), "insufficient-stock"),
        ] {
            self.show(self.hold("hall", key, wish), slug).await;
        }
        for path in ["items/hall/units", "items/hall/sections", "holds?item=hall&unit=A.1.4"] {
            self.read(path).await;
        }
        cart
    }

    /// The order book with its rules, keys and references.
    async fn orders(&mut self) {
        self.change("PUT /v1/order-book", json!({"hold": {"ttl_ms": 900_000}})).await;
        self.change("PUT /v1/items/cap", json!({"total": 4})).await;
        let body = crate::orders::basket("o7", &["cap", "cap"]);
        let [sold, held, voided] =
            ["sold", "held", "voided"].map(|key| self.call("POST /v1/orders", key, body.clone()));
        let confirm = format!("POST /v1/holds/{}/confirm", self.show(sold, "").await.text_of("id"));
        self.show(self.call(&confirm, "pay", json!({"reference": "pay-7"})), "").await;
        self.show(held, "").await;
        self.change("POST /v1/receipts/voided/void", json!({"order": true, "buyer": "ann"})).await;
        self.show(voided, "key-voided").await;
        for path in ["order-book", "orders?reference=o7", "orders?reference=pay-7"] {
            self.read(path).await;
        }
    }

    /// A holder and three buyers who wait. Returns the ids of their holds.
    async fn waiting(&mut self) -> Vec<String> {
        let rules = json!({"total": 1, "limit_per_buyer": 1, "waiting": {"max": 3}});
        self.change("PUT /v1/items/list", rules).await;
        let wait = |buyer| json!({"quantity": 1, "buyer": buyer, "wait_ms": 600_000});
        let mut ids = Vec::new();
        for buyer in ["dan", "cy", "bo", "al"] {
            let hold = self.show(self.hold("list", "k", wait(buyer)), "").await;
            ids.push(hold.text_of("id").to_owned());
        }
        self.show(self.hold("list", "again", wait("cy")), "buyer-limit").await;
        self.show(self.hold("list", "k", wait("eve")), "waiting-list-full").await;
        ids
    }

    /// Tokens, a tenant at its limit, the audit log and the roster.
    async fn cluster_records(&mut self) {
        let (fleet, reader) = (self.fleet, token(self.fleet, Some("shop"), &["read"]).await);
        let revoked = token(fleet, Some("shop"), &["read"]).await;
        everywhere(fleet, &format!("DELETE /admin/v1/tokens/{}", id_of(&revoked)), json!({})).await;
        self.show(call(&revoked, "GET /v1/items"), "unauthenticated").await;
        self.show(call(&reader, "DELETE /v1/items/plain"), "forbidden").await;
        let full = shop(fleet, "full", 9).await;
        let place = |key| crate::access::place(&full, "ann", key);
        self.show(place("first"), "").await;
        everywhere(fleet, "PUT /admin/v1/tenants/full", json!({"holds": 1})).await;
        self.show(place("second"), "too-many-requests").await;
        let invite = call(OPERATOR, "POST /admin/v1/nodes").json(json!({}));
        wait_for("an invitation", SOON, async || {
            let answer = decided(fleet, 1, &invite).await;
            if answer.status == 202 { Ok(()) } else { Err(answer.text) }
        })
        .await;
        for path in ["tokens", "tenants", "actions?cursor=9", "nodes", "operations"] {
            self.show(call(OPERATOR, &format!("GET /admin/v1/{path}")), "").await;
        }
        self.show(call(OPERATOR, "GET /metrics"), "").await;
    }

    /// Waits until every node has purged all entries so far, so that none can replay them.
    async fn purge_logs(&self) {
        let mut written = [0; 3];
        for node in self.fleet.ids() {
            let applied = indexes(self.fleet, node, "applied").await;
            written = [0, 1, 2].map(|shard| written[shard].max(applied[shard]));
        }
        // A shard makes no checkpoint for entries that only advance its time.
        self.change("PUT /v1/items/last", json!({"total": 0, "buckets": 3})).await;
        for node in self.fleet.ids() {
            wait_for("the purge", SOON, async || {
                let purged = indexes(self.fleet, node, "purged").await;
                let is_gone = purged.iter().zip(written).all(|(purged, last)| *purged >= last);
                if is_gone { Ok(()) } else { Err(format!("node {node}: {purged:?}, {written:?}")) }
            })
            .await;
        }
    }

    async fn await_state(&self, hold: &str, state: &str) {
        let read = call(&self.token, &format!("GET /v1/holds/{hold}"));
        wait_for(state, SOON, async || {
            let hold = decided(self.fleet, 2, &read).await;
            if hold.text_of("state") == state { Ok(()) } else { Err(hold.text) }
        })
        .await;
    }
}

/// Returns an index of each shard on a node.
async fn indexes(fleet: &Fleet, node: usize, which: &str) -> [u64; 3] {
    let text = decided(fleet, node, &call(OPERATOR, "GET /metrics")).await.text;
    let (metrics, name) = (Metrics(text), format!("holdfast_shard_{which}_index"));
    [0, 1, 2].map(|shard| metrics.sum(&name, &[&format!("shard=\"{shard}\"")]) as u64)
}

#[tokio::test]
async fn cluster_restarted_from_checkpoints_answers_as_before_with_every_feature() {
    let receiver = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", receiver.local_addr().expect("it is bound"));
    let plan = Plan::new(3, 3)
        .by_item()
        .set("events.webhook_origins", &url)
        .set("checkpoint.interval_ms", 500);
    let mut fleet = secured(plan.calm().set("stock.transit_percent_max", 50)).await;
    let token = token(&fleet, Some("shop"), &["read", "sell", "configure"]).await;
    let mut room = Showroom { fleet: &fleet, token, requests: Vec::new() };
    Box::pin(room.keys_and_limits()).await;
    Box::pin(room.closed_doors()).await;
    Box::pin(room.drawn()).await;
    Box::pin(room.orders()).await;
    let (cart, queue) = (Box::pin(room.seats()).await, Box::pin(room.waiting()).await);
    Box::pin(room.cluster_records()).await;
    room.change("PUT /v1/webhooks/orders", json!({"url": url, "type": "hold.released"})).await;
    for path in ["webhooks", "items", "stock", "sold-out", "events?limit=1000"] {
        room.read(path).await;
    }
    room.purge_logs().await;
    let Showroom { token, requests, .. } = room;
    // Local reads may lag behind the last changes, so the answers must first come to rest.
    let mut before = answers(&fleet, &requests).await;
    wait_for("answers at rest", SOON * 2, async || {
        let earlier = std::mem::replace(&mut before, answers(&fleet, &requests).await);
        let moved = earlier.iter().zip(&before).find(|(earlier, now)| earlier != now);
        moved.map_or(Ok(()), |moved| Err(format!("{moved:?}")))
    })
    .await;

    fleet.kill_all(&[1, 2, 3]);
    for node in fleet.ids() {
        // With calm timers the first election would take long. All later requests are retried.
        for (key, ms) in [("pause_after", 1_000), ("election_min", 1_200), ("election_max", 1_800)]
        {
            fleet.set_on(node, &format!("raft.{key}_ms"), ms);
        }
        fleet.start_node(node);
    }
    fleet.wait_ready().await;
    for ((request, before), (_, after)) in before.iter().zip(answers(&fleet, &requests).await) {
        assert!(*before == after, "{request}\nbefore: {before}\nafter:  {after}");
    }

    // The duties go on: a cart's line is sold, the longest wait is served, the webhook is called.
    let room = Showroom { fleet: &fleet, token, requests };
    for line in [format!("{}/confirm", cart.text_of("id")), format!("{}/release", queue[0])] {
        let end = room.call(&format!("POST /v1/holds/{line}"), "end", json!({}));
        assert_eq!(decided(&fleet, 3, &end).await.status, 200, "{line}");
    }
    room.await_state(cart.body["lines"][0]["id"].as_str().expect("a line"), "sold").await;
    room.await_state(&queue[1], "held").await;
    room.await_state(&queue[2], "waiting").await;
    let delivery = async {
        let (mut stream, mut posted) = (receiver.accept().await.expect("a node").0, Vec::new());
        while !String::from_utf8_lossy(&posted).contains(&queue[0]) {
            assert!(stream.read_buf(&mut posted).await.expect("a request") > 0, "no release");
        }
    };
    tokio::time::timeout(SOON, delivery).await.expect("the webhook is called");
}
