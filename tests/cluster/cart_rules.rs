//! Carts beside other features: returns, pauses, seats, draws and the limit on attempts.

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::access::{BATCH, Call, call, everywhere, place, place_on, secured, token};
use crate::draw;
use crate::harness::{Answer, Fleet, Plan};

/// Builds the placement of a cart. `own` has the members of the cart itself.
pub(crate) fn cart(item: &str, key: &str, mut own: Value, lines: Value) -> Call {
    own["lines"] = lines;
    own.as_object_mut().expect("an object").entry("buyer").or_insert(json!("ann"));
    place_on("", item).key(key).json(own)
}

/// Creates a hall of one section, `s`.
pub(crate) async fn hall(fleet: &Fleet, item: &str, section: Value) {
    fleet.put_units(item, 0).await;
    call("", &format!("PUT /v1/items/{item}/sections/s")).json(section).gets(201, fleet, 1).await;
}

pub(crate) fn act(hold: &Value, verb: &str, key: &str) -> Call {
    let id = hold["id"].as_str().expect("a hold");
    call("", &format!("POST /v1/holds/{id}/{verb}")).key(key)
}

/// Sends one operation in a batch, and returns its result.
pub(crate) async fn in_batch(fleet: &Fleet, node: usize, operation: Value) -> Value {
    let batch = call("", BATCH).json(json!({"operations": [operation]}));
    batch.gets(200, fleet, node).await.body["results"][0].take()
}

fn one(item: &str) -> Value {
    json!({"item": item, "quantity": 1})
}

#[tokio::test]
async fn cart_meets_returns_pauses_and_seats_on_every_node() {
    let fleet = Fleet::start(Plan::new(3, 3).by_item().calm()).await;
    let rules = json!({"ttl_ms": 600_000, "max_extends": 9});
    fleet.put_item("shirt", &json!({"total": 100, "hold": rules})).await;
    fleet.put_units("ticket", 100).await;
    cart_is_sold_while_a_line_is(&fleet).await;
    cart_is_not_extended_while_a_line_is_paused(&fleet).await;
    more_specific_wish_is_served_first(&fleet).await;
    fleet.settle().await;
}

async fn cart_is_sold_while_a_line_is(fleet: &Fleet) {
    let order = || cart("shirt", "paid", json!({"quantity": 1}), json!([one("ticket")]));
    let placed = order().gets(201, fleet, 1).await.body;
    act(&placed, "confirm", "pay").gets(200, fleet, 2).await;
    act(&placed, "return", "back").gets(200, fleet, 3).await;
    for node in 1..=3 {
        for key in ["pay", "pay-again"] {
            let again = act(&placed, "confirm", key).gets(200, fleet, node).await.body;
            assert_eq!([&again["state"], &again["lines"][0]["state"]], ["returned", "sold"]);
        }
        let others = ["release", "extend", "return"].map(|verb| act(&placed, verb, verb));
        for refused in others.into_iter().chain([order()]) {
            assert_eq!(refused.gets(409, fleet, node).await.slug(), "hold-confirmed");
        }
        let confirm = json!({"op": "confirm", "key": "pay", "hold": placed["id"]});
        assert_eq!(in_batch(fleet, node, confirm).await["status"], 200);
    }
    act(&placed["lines"][0], "return", "back").gets(200, fleet, 1).await;
    for refused in [order(), act(&placed, "confirm", "pay")] {
        assert_eq!(refused.gets(409, fleet, 2).await.slug(), "hold-released");
    }
}

async fn cart_is_not_extended_while_a_line_is_paused(fleet: &Fleet) {
    let lines = json!([one("shirt"), one("ticket")]);
    let placed =
        cart("shirt", "slow", json!({"quantity": 1}), lines).gets(201, fleet, 1).await.body;
    act(&placed, "extend", "before").gets(200, fleet, 2).await;
    call("", "POST /v1/items/ticket/pause").gets(200, fleet, 1).await;
    for node in 1..=3 {
        let refused = act(&placed, "extend", "during").on(&mut fleet.caller(node)).await.body;
        let view = ["status", "reason", "line", "item"].map(|member| refused[member].clone());
        assert_eq!(json!(view), json!([503, "operator", 1, "ticket"]), "{refused}");
        let extend = json!({"op": "extend", "key": "during", "hold": placed["id"]});
        assert_eq!(in_batch(fleet, node, extend).await["problem"]["reason"], "operator");
        act(&placed, "extend", "before").gets(200, fleet, node).await;
    }
    call("", "POST /v1/items/ticket/resume").gets(200, fleet, 1).await;
    act(&placed, "extend", "during").gets(200, fleet, 3).await;
    act(&placed, "release", "r").gets(200, fleet, 3).await;
}

fn seats(cart: &Answer) -> Value {
    let lines = cart.body["lines"].as_array().expect("lines").iter();
    [&cart.body].into_iter().chain(lines).map(|hold| hold["units"].clone()).collect()
}

async fn more_specific_wish_is_served_first(fleet: &Fleet) {
    let rows = json!([
        {"row": "A", "numbers": [1, 2], "category": "gold"},
        {"row": "B", "numbers": [1, 1]},
    ]);
    hall(fleet, "hall", json!({"rows": rows})).await;
    hall(fleet, "bench", json!({"rows": [{"numbers": [1, 2]}]})).await;
    let named = json!({"item": "hall", "units": ["s.A.1"]});
    let gold = json!({"item": "hall", "quantity": 1, "category": "gold"});
    let pair = json!({"item": "hall", "quantity": 2, "adjacent": true});
    let [gold_pair, anywhere] = [
        json!({"item": "hall", "quantity": 2, "category": "gold"}),
        json!({"item": "hall", "quantity": 1, "section": "s"}),
    ];
    let loose_pair = json!({"item": "hall", "quantity": 2, "section": "s"});
    let any = || json!({"quantity": 1});
    for (n, (item, lines, expected)) in [
        ("bench", json!([{"item": "bench", "units": ["s.1"]}]), json!([["s.2"], ["s.1"]])),
        ("hall", json!([named]), json!([["s.B.1"], ["s.A.1"]])),
        ("hall", json!([gold, named]), json!([["s.B.1"], ["s.A.2"], ["s.A.1"]])),
        // A section is wider than a category here, in whichever order they come.
        ("shirt", json!([gold_pair, anywhere]), json!([null, ["s.A.1", "s.A.2"], ["s.B.1"]])),
        ("shirt", json!([loose_pair, gold]), json!([null, ["s.A.2", "s.B.1"], ["s.A.1"]])),
        ("hall", json!([pair]), json!([["s.B.1"], ["s.A.1", "s.A.2"]])),
        (
            "shirt",
            json!([one("hall"), gold, named]),
            json!([null, ["s.B.1"], ["s.A.2"], ["s.A.1"]]),
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let order = |own| cart(item, &format!("seats-{n}"), own, lines.clone());
        // Three copies of the request arrive at once, and all show one cart.
        let request = order(any());
        let copies = join_all((1..=3).map(|node| request.to(fleet, node))).await;
        for copy in &copies {
            assert!(copy.status < 300 && seats(copy) == expected, "{copy:?}");
        }
        let other = order(json!({"quantity": 1, "row": "B"})).gets(422, fleet, 1).await;
        assert_eq!(other.slug(), "idempotency-key-reused");
        act(&copies[0].body, "release", "r").gets(200, fleet, 1).await;
        assert_eq!(request.gets(409, fleet, 2).await.slug(), "hold-released");
    }
    let twice = cart("hall", "twice", json!({"units": ["s.A.1"]}), json!([gold, named]));
    assert_eq!(twice.gets(422, fleet, 1).await.body["errors"][0]["field"], "lines.1.units");
}

#[tokio::test]
async fn last_extension_of_a_large_cart_names_its_own_limit() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("shirt", 100).await;
    hall(&fleet, "hall", json!({"rows": [{"numbers": [1, 64]}]})).await;
    let order = cart("hall", "k", json!({"quantity": 64}), json!(vec![one("shirt"); 32]));
    let placed = order.gets(201, &fleet, 1).await.body;
    let mut done = 0;
    let refused = loop {
        let extend = act(&placed, "extend", &format!("e{done}")).json(json!({"ttl_ms": 1}));
        let answer = extend.to(&fleet, 1).await;
        if answer.status != 200 {
            break answer;
        }
        done += 1;
    };
    let rule = format!("at most {done} times");
    assert!(done < 32 && refused.text_of("detail").contains(&rule), "{done}: {refused:?}");
    let extend = json!({"op": "extend", "key": "b", "hold": placed["id"], "ttl_ms": 1});
    assert!(in_batch(&fleet, 1, extend).await.to_string().contains(&rule));
}

#[tokio::test]
async fn large_cart_gets_exactly_the_extensions_that_it_shows() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("shirt", 100).await;
    hall(&fleet, "hall", json!({"rows": [{"numbers": [1, 64]}]})).await;
    fleet.put_item("hall", &json!({"hold": {"max_extends": 32}})).await;
    let own = json!({"quantity": 64, "ttl_ms": 60_000});
    let order = cart("hall", "k", own, json!(vec![one("shirt"); 32]));
    let placed = order.gets(201, &fleet, 1).await.body;
    let promised = placed["extends_left"].as_u64().expect("a number");
    assert!((20..32).contains(&promised), "{placed}");
    let extend = |n| act(&placed, "extend", &format!("e{n}")).json(json!({"ttl_ms": 61_000 + n}));
    for n in 1..=promised {
        assert_eq!(extend(n).gets(200, &fleet, 1).await.body["extends_left"], promised - n);
    }
    assert_eq!(extend(99).gets(422, &fleet, 1).await.slug(), "extend-budget-spent");
    let events = fleet.read(1, "/v1/events?item=hall&type=hold.placed").await.body;
    assert_eq!(events["events"][0]["data"]["extends_left"], promised);
}

/// Returns how many of the buyer's four attempts on an item are left, and uses them up.
async fn attempts_left(fleet: &Fleet, token: &str, item: &str, buyer: &str) -> usize {
    let body = json!({"buyer": buyer, "quantity": 1_000_000});
    let poll = place_on(token, item).key("poll").json(body);
    for left in 0..=4 {
        if poll.to(fleet, 1).await.status == 429 {
            return left;
        }
    }
    panic!("{buyer} has no limit on {item}");
}

#[tokio::test]
async fn cart_is_one_attempt_on_each_item_and_its_replay_is_none() {
    let fleet = secured(Plan::new(3, 2).by_item().calm()).await;
    let token = token(&fleet, Some("shop"), &["sell", "configure"]).await;
    for (item, total) in [("cap", 100), ("last", 1), ("pin", 100)] {
        let put = call(&token, &format!("PUT /v1/items/{item}")).json(json!({"total": total}));
        put.gets(201, &fleet, 1).await;
    }
    draw::open(&fleet, &token, json!({"total": 1})).await;
    everywhere(&fleet, "PUT /admin/v1/tenants/shop", json!({"buyer_attempts_per_minute": 4})).await;
    let order = |buyer: &str, key: &str, lines: Value| {
        let order = cart("cap", key, json!({"buyer": buyer, "quantity": 1}), lines);
        order.header("Authorization", &format!("Bearer {token}"))
    };
    let left = async |item, buyer: &str| attempts_left(&fleet, &token, item, buyer).await;

    // Each loser asks for the last line up to five times.
    let buyers: Vec<String> = (0..9).map(|n| format!("b{n}")).collect();
    let race: Vec<Call> = buyers.iter().map(|it| order(it, "k", json!([one("last")]))).collect();
    let answers = join_all(race.iter().zip(0..).map(|(it, n)| it.to(&fleet, n % 3 + 1))).await;
    let winner = answers.iter().position(|it| it.status == 201).expect("a winner");
    assert_eq!(answers.iter().filter(|it| it.slug() == "sold-out").count(), 8, "{answers:?}");
    for node in [1, 2, 3, 1, 2] {
        race[winner].gets(200, &fleet, node).await;
    }
    for buyer in &buyers {
        assert_eq!(left("last", buyer).await, 3, "{buyer}");
    }
    race[winner].gets(200, &fleet, 3).await;

    let many = [vec![one("pin"); 6], vec![one("cap"); 6]].concat();
    order("cy", "k", json!(many)).gets(201, &fleet, 2).await;
    assert_eq!([left("pin", "cy").await, left("cap", "cy").await], [3, 3]);
    assert_eq!(left("pin", "di").await, 4);
    let over = order("di", "k", json!([one("pin")])).gets(429, &fleet, 3).await;
    assert!(over.body["line"] == 0 && over.body["retry_same_key"] == true, "{over:?}");

    let turned_away = order("ed", "k", json!([one("ticket"), one("pin"), one("ticket")]));
    for node in [1, 2, 3, 1] {
        draw::excluded(turned_away.clone(), &fleet, node).await;
    }
    turned_away.gets(429, &fleet, 2).await;
    place(&token, "ed", "k").gets(429, &fleet, 3).await;
}
