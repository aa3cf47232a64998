//! Admission by a draw, on real nodes. The slow cases are in `drills/draw.rs`.

use serde_json::{Value, json};

use crate::access::{Call, batch, call, everywhere, place, place_on, run, secured, token};
use crate::draw_number::draw_number;
use crate::harness::{Answer, Fleet, Plan, SOON, wait_for};

pub(crate) const RANGE: u64 = 1 << 52;
pub(crate) const DRAW: &str = "GET /v1/items/ticket/draw";

/// Defines `ticket` with a draw, and waits until every shard has the definition.
pub(crate) async fn define(fleet: &Fleet, token: &str, rules: &Value, year: u32) {
    let mut body = rules.clone();
    body["draw"] = json!({"source": "dice"});
    body["sale"] = json!({"opens_at": format!("{year}-01-01T00:00:00Z")});
    let put = call(token, "PUT /v1/items/ticket").json(body);
    wait_for("the definition", SOON, async || {
        let answer = put.to(fleet, 1).await;
        if matches!(answer.status, 200 | 201) { Ok(()) } else { Err(answer.text) }
    })
    .await;
}

/// Creates `ticket` with a draw that has no value, and opens its sale.
pub(crate) async fn open(fleet: &Fleet, token: &str, rules: Value) {
    define(fleet, token, &rules, 2200).await;
    define(fleet, token, &rules, 2000).await;
}

fn value(token: &str, value: &str) -> Call {
    call(token, "POST /v1/items/ticket/draw").json(json!({"value": value}))
}

/// Sets the value through every node, so that all have it. Returns the mark and 100,000 buyers
/// with their numbers, the lowest first.
pub(crate) async fn draw(fleet: &Fleet, token: &str) -> (u64, Vec<(u64, String)>) {
    let revealed = call(token, "POST /v1/items/ticket/draw/key").gets(200, fleet, 1).await;
    let byte = |at: usize| u8::from_str_radix(&revealed.text_of("key")[2 * at..][..2], 16);
    let key: [u8; 32] = std::array::from_fn(|at| byte(at).expect("hexadecimal"));
    let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &key);
    let numbered = |n| {
        let buyer = format!("b{n}");
        (draw_number(&key, "5f0c", &buyer), buyer)
    };
    let mut buyers: Vec<_> = (0..100_000).map(numbered).collect();
    buyers.sort_unstable_by_key(|buyer| buyer.0);
    let mut mark = 0;
    for node in fleet.ids() {
        mark = value(token, "5f0c").gets(200, fleet, node).await.number_of("mark");
    }
    (mark, buyers)
}

pub(crate) async fn excluded(request: Call, fleet: &Fleet, node: usize) -> Answer {
    let refused = request.gets(409, fleet, node).await;
    assert_eq!(refused.slug(), "not-admitted", "{}", refused.text);
    refused
}

#[tokio::test]
async fn every_node_and_bucket_admits_exactly_the_buyers_below_the_mark() {
    let fleet = Fleet::start(Plan::new(3, 3).by_item().calm()).await;
    open(&fleet, "", json!({"total": 10_000, "buckets": 3})).await;
    for n in 0..12 {
        let shut = excluded(place("", &format!("b{n}"), "k"), &fleet, n % 3 + 1).await;
        assert_eq!((shut.number_of("mark"), shut.body.get("number")), (0, None));
    }
    let (_, buyers) = draw(&fleet, "").await;
    for (n, (early, (number, late))) in buyers.iter().zip(buyers.iter().rev()).take(12).enumerate()
    {
        let node = n % 3 + 1;
        let refused = excluded(place("", late, "k"), &fleet, node).await;
        assert_eq!(refused.number_of("number"), *number);
        let wait_s = refused.number_of("retry_after_ms").div_ceil(1_000);
        assert_eq!(refused.header("retry-after"), Some(&*wait_s.to_string()));
        let results = batch("", late, "k", 2).gets(200, &fleet, node).await.body;
        assert_eq!(results["results"][1]["problem"]["number"], *number, "{results}");
        // The buyer's bucket may still be waiting for its stock.
        wait_for("a hold", SOON, async || {
            let answer = place("", &early.1, "k").to(&fleet, node).await;
            assert_ne!(answer.slug(), "not-admitted");
            if answer.status == 201 { Ok(()) } else { Err(answer.text) }
        })
        .await;
        place("", &early.1, "k").gets(200, &fleet, node % 3 + 1).await;
    }
    place_on("", "ticket").key("k").json(json!({"quantity": 1})).gets(422, &fleet, 1).await;
    fleet.digests_equal().await;
    let public = call("", DRAW).gets(200, &fleet, 2).await;
    assert_eq!(public.header("cache-control"), Some("public, max-age=1"));
    assert_eq!((public.number_of("available"), public.body.get("key")), (9_988, None));
    assert_eq!(value("", "other").gets(409, &fleet, 3).await.slug(), "already-drawn");
}

#[tokio::test]
async fn followers_refuse_early_unless_the_leader_counts_the_buyers_attempts() {
    let fleet = secured(Plan::new(3, 1).calm()).await;
    let (other, token) = (
        token(&fleet, Some("other"), &["configure"]).await,
        token(&fleet, Some("shop"), &["sell", "configure"]).await,
    );
    open(&fleet, &token, json!({"total": 1})).await;
    let (_, late) = draw(&fleet, &token).await.1.pop().expect("a buyer");
    let attempt = || place(&token, &late, "k");
    for node in 1..=3 {
        wait_for("a refusal by this node", SOON, async || {
            excluded(attempt(), &fleet, node).await;
            let metrics = call(crate::access::OPERATOR, "GET /metrics").to(&fleet, node).await.text;
            let counts = |line: &str| line.contains("\"not-admitted\"") && !line.ends_with(" 0");
            if metrics.lines().any(counts) { Ok(()) } else { Err("it forwards".to_owned()) }
        })
        .await;
    }
    everywhere(&fleet, "PUT /admin/v1/tenants/shop", json!({"buyer_attempts_per_minute": 4})).await;
    batch(&token, &late, "k", 1).gets(200, &fleet, 1).await;
    for node in 1..=3 {
        excluded(attempt(), &fleet, node).await;
    }
    for node in 1..=3 {
        let over = attempt().gets(429, &fleet, node).await;
        assert_eq!(over.header("ratelimit-policy"), Some("\"buyer\";q=4;w=60"));
    }
    let read = call(&token, DRAW).gets(200, &fleet, 1).await;
    assert_eq!(read.header("cache-control"), Some("private, max-age=1"));
    for line in [DRAW, "POST /v1/items/ticket/draw/key"] {
        call(&other, line).gets(404, &fleet, 1).await;
    }
}

#[tokio::test]
async fn refusal_that_admission_would_not_lift_is_shown_to_every_buyer() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let sale = "--draw-source dice --opens-at 2200-01-01T00:00:00Z";
    run(&fleet, &format!("item create ticket --total 10000 {sale}"));
    let (_, mut buyers) = draw(&fleet, "").await;
    let (number, late) = buyers.pop().expect("a buyer");
    let slug = async || place("", &late, "k").to(&fleet, 1).await.slug().to_owned();
    assert_eq!(slug().await, "sale-not-open");
    run(&fleet, "item set ticket --opens-at 2000-01-01T00:00:00Z");
    let all =
        place_on("", "ticket").key("k").json(json!({"quantity": 10_000, "buyer": buyers[0].1}));
    let hold = all.gets(201, &fleet, 1).await;
    assert_eq!(excluded(place("", &late, "k"), &fleet, 1).await.number_of("available"), 0);
    run(&fleet, &format!("hold confirm {}", hold.text_of("id")));
    assert_eq!(slug().await, "sold-out");
    let key = run(&fleet, "item draw ticket --key").stdout;
    let printed = run(&fleet, &format!("item draw ticket --buyer {late}")).stdout;
    assert!(printed.contains(&number.to_string()) && !printed.contains(key.trim()), "{printed}");
    run(&fleet, "item draw ticket --value \u{feff}5f0c\r");
    run(&fleet, "item close ticket --yes");
    assert_eq!(slug().await, "item-closed");
    assert_eq!(call("", DRAW).gets(200, &fleet, 1).await.text_of("key"), key.trim());
}

#[tokio::test]
async fn draw_applies_to_waits_and_carts_and_leaves_their_keys_unused() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    open(&fleet, "", json!({"total": 2_000, "limit_per_buyer": 2_000, "waiting": {}})).await;
    fleet.put_units("parking", 9).await;
    let order = |body: Value| place_on("", "ticket").key("k").json(body);
    let cart = |buyer: &str, first: &str, line: &str| {
        let body = json!({"buyer": buyer, "quantity": 1, "lines": [{"item": line, "quantity": 1}]});
        place_on("", first).key("cart").json(body)
    };
    let (_, buyers) = draw(&fleet, "").await;
    let (number, late) = buyers.last().expect("a buyer");
    for _ in 0..2 {
        excluded(cart(late, "ticket", "parking"), &fleet, 1).await;
        let line = excluded(cart(late, "parking", "ticket"), &fleet, 1).await;
        assert_eq!((line.number_of("line"), line.number_of("number")), (0, *number));
        assert!(line.body["retry_same_key"] == true && line.header("retry-after").is_some());
    }
    cart(&buyers[0].1, "parking", "ticket").gets(201, &fleet, 1).await;
    order(json!({"buyer": buyers[0].1, "quantity": 1_999})).gets(201, &fleet, 1).await;
    let wait = |buyer: &str| order(json!({"buyer": buyer, "quantity": 1, "wait_ms": 600_000}));
    excluded(wait(late), &fleet, 1).await;
    wait(&buyers[1].1).gets(202, &fleet, 1).await;
    let stock = call("", "GET /v1/stock").gets(200, &fleet, 1).await.body["items"].take();
    assert!(stock[0]["held"] == 1 && stock[0].get("mark").is_none(), "{stock}");
    assert!(stock[1]["waiting"] == 1 && stock[1]["mark"].as_u64() > Some(0), "{stock}");
}

#[tokio::test]
async fn draw_applies_to_seats_and_does_not_count_blocked_ones_as_free() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    open(&fleet, "", json!({"total": 0})).await;
    let row = |n: u32| json!({"row": n.to_string(), "numbers": [1, 50]});
    let plan = json!({"rows": (1..=40).map(row).collect::<Vec<_>>(), "blocked": ["1.2"]});
    call("", "PUT /v1/items/ticket/sections/A").json(plan).gets(201, &fleet, 1).await;
    let (_, buyers) = draw(&fleet, "").await;
    let (_, late) = buyers.last().expect("a buyer");
    let seat = |buyer: &str| {
        place_on("", "ticket").key("k").json(json!({"buyer": buyer, "units": ["A.1.1"]}))
    };
    assert_eq!(excluded(seat(late), &fleet, 1).await.number_of("available"), 1_999);
    seat(&buyers[0].1).gets(201, &fleet, 1).await;
    excluded(seat(late), &fleet, 1).await;
    excluded(place("", late, "best"), &fleet, 1).await;
}

/// At the opening, the gate's state is outdated, and it lets the log decide refused placements.
#[tokio::test]
async fn nobody_slips_past_the_draw_at_the_moment_of_the_opening() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    define(&fleet, "", &json!({"total": 1}), 2200).await;
    let mut caller = fleet.caller(1);
    for _ in 0..5 {
        let soon =
            holdfast::api::Timestamp(holdfast_server::clock::WallClock::system().now().0 + 100);
        let rules = json!({"sale": {"opens_at": soon}, "draw": {"source": "dice"}});
        call("", "PUT /v1/items/ticket").json(rules).gets(200, &fleet, 1).await;
        let first = loop {
            let answer = place("", "bot", "k").on(&mut caller).await;
            if answer.slug() != "sale-not-open" && !answer.is_not_taken() {
                break answer;
            }
        };
        assert_eq!(first.slug(), "not-admitted", "{}", first.text);
    }
}

#[tokio::test]
async fn draw_is_refused_after_a_hold_on_any_shard_and_admitted_buyers_reacquire() {
    let fleet = Fleet::start(Plan::new(1, 4).by_item()).await;
    let later = json!({"opens_at": "2200-01-01T00:00:00Z"});
    // Each buyer has an item of their own, so that some holds lie away from the home shard.
    for n in 0..6 {
        let (item, buyer) = (format!("item{n}"), format!("b{n}"));
        fleet.put_item(&item, &json!({"total": 400, "buckets": 4})).await;
        let brief = json!({"quantity": 1, "buyer": buyer, "ttl_ms": 1});
        wait_for("a hold", SOON, async || {
            let placed = fleet.place(1, &item, "k", &brief).await;
            if matches!(placed.status, 201 | 410) { Ok(()) } else { Err(placed.text) }
        })
        .await;
        let put = |body| call("", &format!("PUT /v1/items/{item}")).json(body);
        put(json!({"sale": later})).gets(200, &fleet, 1).await;
        let refused = put(json!({"sale": later, "draw": {"source": "dice"}}));
        assert!(refused.gets(422, &fleet, 1).await.text.contains("has had holds"));
    }

    let rules = json!({"total": 10_000, "buckets": 4});
    fleet.put_item("ticket", &json!({"total": 10_000, "buckets": 4, "sale": later})).await;
    open(&fleet, "", rules).await;
    let (_, buyers) = draw(&fleet, "").await;
    let brief = json!({"quantity": 1, "buyer": buyers[0].1, "ttl_ms": 1});
    let expired = wait_for("an expired hold", SOON, async || {
        let placed = fleet.place(1, "ticket", "k", &brief).await;
        if placed.status == 410 { Ok(placed.body["hold"]["id"].clone()) } else { Err(placed.text) }
    });
    let confirm = format!("POST /v1/holds/{}/confirm", expired.await.as_str().expect("an id"));
    call("", &confirm).key("c").json(json!({"reacquire": true})).gets(200, &fleet, 1).await;
}

#[tokio::test]
async fn voided_key_keeps_no_draw_away() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("voided", 1).await;
    let void = call("", "POST /v1/receipts/k/void").json(json!({"item": "voided"}));
    void.gets(200, &fleet, 1).await;
    let rules = json!({"sale": {"opens_at": "2200-01-01T00:00:00Z"}, "draw": {"source": "x"}});
    call("", "PUT /v1/items/voided").json(rules).gets(200, &fleet, 1).await;
}
