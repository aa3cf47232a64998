//! A cluster in which one node leads all shards for good, and the steps that set up a rule.

use std::collections::BTreeMap;

use holdfast_ledger::{HomeRule, Homes, ShardId};
use serde_json::{Value, json};

use super::door::{CHANGES, Door, REACQUIRES, SPARE, SPREAD_SPARE, Way, encoded, signed};
use super::{Cell, agrees, granted, merged};
use crate::access::{self, Call, OPERATOR};
use crate::harness::{Answer, Caller, Fleet, Plan, SOON, wait_for};

/// A leader and a follower. A third node would only cost time.
pub(super) const NODES: usize = 2;
const DIRECT: Door = Door { way: Way::Single, is_forwarded: false, spare: SPARE };

/// A change by the operator, or by a buyer who is not under test.
#[derive(Debug, Clone)]
pub(super) enum Step {
    /// Defines the item: 200 units with a waiting list, and these changes.
    Define(Value),
    /// Sends a method, a path below the item, and a body.
    Send(&'static str, &'static str, Value),
    /// Places a hold for a wish with these changes.
    Take(Value),
    /// As `Take`, and confirms the hold.
    Buy(Value),
    /// Holds every free unit.
    TakeRest,
    /// Replaces a resource below the item that needs `If-Match`.
    Replace(&'static str, Value),
    /// Voids a placing key, on the item and in the order book.
    Void { key: &'static str, buyer: &'static str },
    /// Sets the tenant's limits.
    Limit(Value),
    /// Limits the tenant's holds to those of the item, the prepared orders and this many more.
    HoldsLeft(u64),
}

impl Step {
    /// Creates a counted item. The packed path needs an earlier hold.
    pub(super) fn counted_item() -> Vec<Step> {
        vec![Step::Define(json!({})), Step::Take(json!({}))]
    }

    /// Creates a hall of one section, `s`.
    pub(super) fn hall(section: Value) -> Vec<Step> {
        let empty = Step::Define(json!({"total": 0, "waiting": null}));
        vec![empty, Step::Send("PUT", "/sections/s", section)]
    }

    /// Defines an item with a draw, and a sale that opens in this year.
    pub(super) fn draw(year: u32) -> Step {
        let sale = json!({"opens_at": format!("{year}-01-01T00:00:00Z")});
        Step::Define(json!({"total": 10_000, "draw": {"source": "dice"}, "sale": sale}))
    }

    pub(super) fn restock(units: u64) -> Step {
        Step::Send("POST", "/adjustments", json!({"delta": units, "reason": "more"}))
    }
}

pub(super) struct Shop {
    pub(super) fleet: Fleet,
    /// The leader and a follower.
    nodes: [usize; 2],
    callers: [Caller; 2],
    /// The leader and the term of each shard.
    leaderships: Vec<(usize, u64)>,
    /// The default credentials of wishes.
    token: String,
    tenant: String,
    serial: u64,
    /// The tenant's holds beside the item's: orders to reacquire, and those to change with a line.
    prepared_holds: u64,
    /// The batches that must have reached each parser, by node.
    batches: BTreeMap<(usize, &'static str), u32>,
    mismatches: Vec<String>,
}

impl Shop {
    /// Returns the plans of one shard, and of `--shop` with the tenant `shop` away from shard 0.
    pub(super) fn plans() -> [Plan; 2] {
        let home = |shards| Homes { shards, rule: HomeRule::Tenant }.of_tenant("shop");
        let shards = (2..9).find(|it| home(*it) != Some(ShardId(0))).expect("some number");
        let shop = Plan::new(NODES, shards).set("stock.transit_percent_max", 100);
        [Plan::new(NODES, 1), shop].map(|plan| {
            plan.calm().set("raft.heartbeat_ms", 500).set("raft.prefer_every_ms", 86_400_000)
        })
    }

    /// Starts a cluster that requires tokens. Wishes have one that sells for all tenants.
    pub(super) async fn secured(plan: Plan) -> Shop {
        let fleet = access::secured(plan).await;
        let token = access::token(&fleet, None, &["sell"]).await;
        Shop::of(fleet, token).await
    }

    pub(super) async fn of(fleet: Fleet, token: String) -> Shop {
        let leader = leaderships(&fleet).await[0].0;
        let leaderships = wait_for("one node leads all shards", SOON, async || {
            let all = leaderships(&fleet).await;
            let Some(shard) = all.iter().position(|it| it.0 != leader) else { return Ok(all) };
            let hand_over =
                access::call(OPERATOR, &format!("POST /admin/v1/shards/{shard}/leader"));
            Err(hand_over.json(json!({"node": leader})).to(&fleet, leader).await.text)
        })
        .await;
        println!("leaders and terms: {leaderships:?}");
        let nodes = [leader, fleet.others(leader)[0]];
        Shop {
            callers: nodes.map(|node| fleet.caller(node)),
            fleet,
            nodes,
            leaderships,
            token,
            tenant: String::new(),
            serial: 0,
            prepared_holds: 0,
            batches: BTreeMap::new(),
            mismatches: Vec::new(),
        }
    }

    /// Makes a new tenant the default, and gives it the spare item.
    pub(super) async fn open_tenant(&mut self, name: &str) {
        name.clone_into(&mut self.tenant);
        self.prepared_holds = 0;
        let rules = json!({"total": 1_000_000, "limit_per_buyer": null, "waiting": null});
        let mut spread = rules.clone();
        let usual = json!({"quota": 999_999, "buckets": self.shards()});
        spread["regions"] = json!({"default": usual, "far": {"quota": 1}});
        self.apply(SPREAD_SPARE, &[Step::Define(spread)]).await;
        self.apply(SPARE, &[Step::Define(rules)]).await;
        if self.shards() > 1 {
            let audit = signed(&self.operator(), &format!("GET /v1/items/{SPREAD_SPARE}/audit"));
            wait_for("each bucket has stock", SOON, async || {
                let audit = self.until(&audit, &[200]).await;
                let buckets = audit.body["buckets"].as_array().expect("buckets");
                assert!(name != "shop" || buckets[0]["shard"].as_u64() > Some(0), "{}", audit.text);
                let is_stocked = |it: &Value| it["available"].as_u64() > Some(0);
                if buckets.iter().all(is_stocked) { Ok(()) } else { Err(audit.text) }
            })
            .await;
        }
    }

    pub(super) fn shards(&self) -> u64 {
        self.leaderships.len() as u64
    }

    pub(super) fn node(&self, is_forwarded: bool) -> usize {
        self.nodes[usize::from(is_forwarded)]
    }

    pub(super) fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Returns a wish for one unit with a new key and a new buyer, and these changes. `{n}` in them
    /// becomes a number from 100 to 299 that the last 199 wishes did not have.
    pub(super) fn wish(&mut self, item: &str, changes: &Value) -> Value {
        let n = self.next_serial();
        let changes = changes.to_string().replace("{n}", &(100 + n % 200).to_string());
        let wish = json!({
            "item": item, "key": format!("k{n}"), "buyer": format!("b{n}"), "quantity": 1,
            "token": self.token, "tenant": self.tenant,
        });
        merged(wish, &serde_json::from_str(&changes).expect("JSON"))
    }

    /// As [`Shop::wish`], and gives a reacquire its expired hold and a change its paid order.
    pub(super) async fn wish_at(&mut self, door: Door, item: &str, changes: &Value) -> Value {
        let mut wish = self.wish(item, changes);
        if REACQUIRES.contains(&door.way) {
            let brief = json!({"key": format!("first-{}", self.serial), "ttl_ms": 1});
            let brief = merged(merged(wish.clone(), &brief), &self.operator());
            let way = if door.way == Way::LateOrder { Way::Order } else { Way::Single };
            self.prepared_holds += u64::from(way == Way::Order);
            let expired = self.until(&Door { way, ..DIRECT }.knock(&[brief]).call, &[410]).await;
            wish["hold"] = expired.body["hold"]["id"].clone();
        } else if CHANGES.contains(&door.way) {
            let first = json!({"item": SPARE, "quantity": 1, "buyer": wish["buyer"],
                "key": format!("first-{}", self.serial)});
            let first =
                Door { way: Way::Order, ..DIRECT }.knock(&[merged(first, &self.operator())]);
            let order = self.until(&first.call, &[201]).await;
            let confirm = format!("POST /v1/holds/{}/confirm", order.text_of("id"));
            self.until(&signed(&self.operator(), &confirm).key("pay"), &[200]).await;
            self.prepared_holds += 2;
            wish["hold"] = order.body["id"].clone();
        }
        wish
    }

    /// Returns as many wishes as the door needs.
    pub(super) async fn wishes(&mut self, door: Door, item: &str, changes: &Value) -> Vec<Value> {
        let mut wishes = Vec::new();
        for _ in 0..door.width() {
            wishes.push(self.wish_at(door, item, changes).await);
        }
        wishes
    }

    fn operator(&self) -> Value {
        json!({"token": OPERATOR, "tenant": self.tenant})
    }

    /// Starts a request with the default credentials.
    pub(super) fn call(&self, line: &str) -> Call {
        signed(&json!({"token": self.token, "tenant": self.tenant}), line)
    }

    /// Returns the default credentials as lines of a request's head.
    pub(super) fn credentials(&self) -> String {
        format!("Authorization: Bearer {}\r\nHoldfast-Tenant: {}\r\n", self.token, self.tenant)
    }

    /// Sends a request to the leader or the follower. Repeats it while that node's tokens lag.
    pub(super) async fn send(&mut self, is_forwarded: bool, call: &Call) -> Answer {
        let caller = &mut self.callers[usize::from(is_forwarded)];
        wait_for("current tokens", SOON, async || {
            let answer = call.on(caller).await;
            if answer.body["reason"] == "access-stale" { Err(answer.text) } else { Ok(answer) }
        })
        .await
    }

    /// Repeats a request on the leader until it has one of these statuses.
    async fn until(&mut self, call: &Call, statuses: &[u16]) -> Answer {
        wait_for(&format!("{statuses:?} for {call:?}"), SOON, async || {
            let answer = self.send(false, call).await;
            if statuses.contains(&answer.status) { Ok(answer) } else { Err(answer.text) }
        })
        .await
    }

    /// Sends wishes through a door, and returns a verdict for each.
    pub(super) async fn pass(&mut self, door: Door, wishes: &[Value]) -> Vec<Value> {
        let mut verdicts = Vec::new();
        for some in wishes.chunks(if door.is_run() { wishes.len() } else { 1 }) {
            let knock = door.knock(some);
            let answer = self.send(door.is_forwarded, &knock.call).await;
            if let Some(parser) = knock.parser.filter(|_| answer.status == 200) {
                self.count_batch(door.is_forwarded, parser);
            }
            verdicts.extend(door.verdicts(&answer, some.len()));
        }
        verdicts
    }

    /// Notes that a node has executed a batch, which must have reached this parser.
    pub(super) fn count_batch(&mut self, is_forwarded: bool, parser: &'static str) {
        *self.batches.entry((self.node(is_forwarded), parser)).or_default() += 1;
    }

    /// Notes a mismatch for [`Shop::report`].
    pub(super) fn require(&mut self, holds: bool, mismatch: impl FnOnce() -> String) {
        self.mismatches.extend((!holds).then(mismatch));
    }

    /// Notes the first verdict that lacks a member of `expected`.
    pub(super) fn compare(&mut self, rule: &str, cell: &Cell, expected: &Value, got: &[Value]) {
        let Cell { door, reasons, .. } = cell;
        if let Some(verdict) = got.iter().find(|verdict| !agrees(verdict, expected)) {
            self.mismatches
                .push(format!("{rule}, {door:?} {reasons:?}: {verdict}, not {expected}"));
        }
    }

    pub(super) async fn apply(&mut self, item: &str, steps: &[Step]) {
        for step in steps {
            Box::pin(self.step(item, step)).await;
        }
    }

    async fn step(&mut self, item: &str, step: &Step) {
        let (operator, key) = (self.operator(), format!("step-{}", self.next_serial()));
        let on_item = |method: &str, below: &str| {
            signed(&operator, &format!("{method} /v1/items/{}{below}", encoded(item))).key(&key)
        };
        let call = match step {
            Step::Define(changes) => {
                let usual = json!({"total": 200, "limit_per_buyer": 1_000, "waiting": {}});
                let mut definition = merged(usual, changes);
                // An absent rule becomes null, which ends it.
                for rule in ["limit_per_buyer", "buyer_required", "waiting", "sale", "hold"] {
                    definition[rule] = definition[rule].take();
                }
                on_item("PUT", "").json(definition)
            }
            Step::Send(method, below, body) => on_item(method, below).json(body.clone()),
            Step::Take(changes) => self.placement(item, changes),
            Step::Buy(changes) => {
                let placement = self.placement(item, changes);
                let hold = self.until(&placement, &[201]).await;
                signed(&operator, &format!("POST /v1/holds/{}/confirm", hold.text_of("id")))
                    .key("c")
            }
            Step::TakeRest => {
                let stock = on_item("GET", "/availability?consistency=leader");
                let free = self.until(&stock, &[200]).await.number_of("available");
                self.placement(item, &json!({"quantity": free}))
            }
            Step::Replace(below, body) => {
                let current = self.until(&on_item("GET", below), &[200]).await;
                let tag = current.header("etag").expect("a tag");
                on_item("PUT", below).header("If-Match", tag).json(body.clone())
            }
            Step::Void { key, buyer } => {
                let void = signed(&operator, &format!("POST /v1/receipts/{key}/void"));
                let in_book = void.clone().json(json!({"order": true, "buyer": buyer}));
                self.until(&in_book, &[200]).await;
                void.json(json!({"item": item, "buyer": buyer}))
            }
            Step::Limit(limits) => return self.limit(limits.clone()).await,
            Step::HoldsLeft(more) => {
                let list = signed(&operator, &format!("GET /v1/holds?item={}", encoded(item)));
                let holds = self.until(&list, &[200]).await.body["holds"].take();
                let count = holds.as_array().expect("holds").len() as u64;
                // The home gets the limit of every shard, so further holds use up the remainder.
                let wanted = count + self.prepared_holds + more;
                self.limit(json!({})).await;
                for _ in wanted..wanted.next_multiple_of(self.shards()) {
                    self.apply("padding", &Step::counted_item()).await;
                }
                return self.limit(json!({"holds": wanted.div_ceil(self.shards())})).await;
            }
        };
        self.until(&call, &[200, 201, 202]).await;
    }

    /// Sets the tenant's limits on every node.
    pub(super) async fn limit(&self, limits: Value) {
        let line = format!("PUT /admin/v1/tenants/{}", self.tenant);
        access::everywhere(&self.fleet, &line, limits).await;
    }

    fn placement(&mut self, item: &str, changes: &Value) -> Call {
        DIRECT.knock(&[merged(self.wish(item, changes), &self.operator())]).call
    }

    async fn metric(&self, node: usize, name: &str, labels: &[&str]) -> u32 {
        let text = access::call(OPERATOR, "GET /metrics").gets(200, &self.fleet, node).await.text;
        crate::harness::Metrics(text).sum(name, labels) as u32
    }

    /// Returns how many holds the leader has placed on the packed path.
    pub(super) async fn packed(&self) -> u32 {
        self.metric(self.node(false), "holdfast_run_grants_total", &[]).await
    }

    /// Checks that exactly the forwarded doors forward, and that exactly the runs are packed.
    pub(super) async fn check_doors(&mut self) {
        self.apply("open", &Step::counted_item()).await;
        for door in Door::all() {
            let wishes = self.wishes(door, "open", &json!({})).await;
            let read = async |shop: &Shop| {
                let node = shop.node(door.is_forwarded);
                (shop.metric(node, "holdfast_forwarded_total", &[]).await, shop.packed().await)
            };
            let before = read(self).await;
            let verdicts = self.pass(door, &wishes).await;
            let after = read(self).await;
            assert_eq!(verdicts, vec![granted(); wishes.len()], "{door:?}");
            let seen = (after.0 > before.0, after.1 - before.1);
            assert_eq!(seen, (door.is_forwarded, if door.is_run() { 2 } else { 0 }), "{door:?}");
            let parser = door.knock(&wishes).parser;
            let is_plain = matches!(door.way, Way::PlainBatch | Way::PlainRun);
            assert_eq!(parser == Some("plain"), is_plain, "{door:?}");
        }
    }

    /// Fails with every mismatch so far, or if the leader has changed.
    pub(super) async fn report(&self) {
        assert_eq!(leaderships(&self.fleet).await, self.leaderships, "a leader has changed");
        assert!(self.mismatches.is_empty(), "\n{}\n", self.mismatches.join("\n"));
    }

    /// As [`Shop::report`], and checks that every batch has reached its parser.
    pub(super) async fn close(self) {
        self.report().await;
        assert_eq!(self.batches.len(), 4, "both parsers on both nodes");
        for ((node, parser), sent) in &self.batches {
            let read = self.metric(*node, "holdfast_http_batches_total", &[parser]).await;
            assert_eq!(read, *sent, "batches for the {parser} parser of node {node}");
        }
    }
}

/// Returns each shard's leader and term. A shard without a leader has 0.
async fn leaderships(fleet: &Fleet) -> Vec<(usize, u64)> {
    let view = access::call(OPERATOR, "GET /admin/v1/cluster").gets(200, fleet, 1).await.body;
    let number = |shard: &Value, name| shard[name].as_u64().unwrap_or(0);
    let shards = view["shards"].as_array().expect("shards").iter();
    shards.map(|it| (number(it, "leader") as usize, number(it, "term"))).collect()
}
