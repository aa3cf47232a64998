//! A change beside other features. `drills/doors` has the guards and limits of its new lines.

use serde_json::{Value, json};

use super::clerk::{Clerk, has, lines_of, says, swap, units};
use crate::harness::{SOON, wait_for};
use crate::homes::Till;
use crate::orders::{each, with};

pub(super) async fn bundles_keep_their_parts_among_appended_lines(shop: Clerk<'_>) {
    shop.stock("mug=4 cup=9 pen=9 ticket=9").await;
    shop.define("set", json!({"total": 9, "includes": units("mug=2")})).await;
    shop.define("box", json!({"total": 9, "includes": units("mug ticket")})).await;
    let order = shop.sell("o1", "set=2 pen").await;
    let refused = shop.fails(&order, "change", swap("set", "cup box=3"), "409").await;
    has(&refused, json!({"item": "mug"}));
    // The boxes need the mugs of the returned set.
    let changed = shop.does(&order, "change", swap("set", "box=2 cup")).await;
    let lines = "set 1/1, pen 1/1, +mug 2/2, box 2/2, cup 1/1, +mug 2/2, +ticket 2/0";
    assert_eq!(lines_of(&changed), lines);
    assert_eq!(each(&changed["lines"], "change"), json!([null, null, null, 1, 1, 1, 1]));
    says(shop.place("o1", "pen set=2").await, "409 hold-confirmed");
    says(shop.place("o1", "set=2 pen box=2 cup").await, "422 idempotency-key-reused");
    let part = json!({"returns": [{"hold": changed["lines"][5]["id"], "quantity": 1}]});
    for body in [part, swap("mug", "")] {
        shop.fails(&order, "change", body, "422 returns.0").await;
    }

    // Each bundle finds its own parts, also by its own id and after a new definition.
    shop.define("box", json!({"includes": units("cup"), "sold_keep_parts": true})).await;
    shop.does(&order, "change", swap("box", "mug")).await;
    shop.does(&changed["lines"][3], "ship", json!({"shipped": 1, "lines": true})).await;
    shop.does(&order["lines"][0], "return", json!({})).await;
    let lines = "set 0/0, pen 1/1, +mug 0/0, box 1/0, cup 1/1, +mug 1/0, +ticket 1/0, mug 1/1";
    assert_eq!(shop.lines(&order).await, lines);
    shop.does(&changed["lines"][3], "return", json!({"after_shipment": true})).await;
    shop.has_sold("box=0 mug=1 cup=1 ticket=0").await;
    shop.does(&order, "change", swap("mug", "")).await;
    shop.has_sold("mug=0").await;
}

pub(super) async fn seats_move_within_a_full_hall(shop: Clerk<'_>) {
    shop.build_hall(4).await;
    let seats = |seats: &[&str]| json!([{"item": "hall", "units": seats}]);
    let moving = |from: &[&str], to: &[&str]| json!({"returns": seats(from), "lines": seats(to)});
    let body = json!({"buyer": "ann", "lines": seats(&["a.1", "a.2"])});
    let order = shop.does(&shop.grant("POST /v1/orders", body).await, "confirm", json!({})).await;
    shop.grant("POST /v1/items/hall/holds", json!({"units": ["a.4"]})).await;
    for taken in ["a.2", "a.4"] {
        let wish = moving(&["a.1"], &[taken]);
        let refused = shop.fails(&order, "change", wish, "409 units-taken").await;
        has(&refused, json!({"line": 0, "units": [taken]}));
    }
    shop.fails(&order, "change", moving(&["a.4"], &["a.3"]), "422 returns.0").await;
    let twice = json!({"returns": [seats(&["a.1"])[0], seats(&["a.1"])[0]]});
    shop.fails(&order, "change", twice, "422 returns.1").await;
    let moved = shop.does(&order, "change", moving(&["a.2"], &["a.2", "a.3"])).await;
    assert_eq!(each(&moved["lines"], "units"), json!([["a.1"], ["a.2", "a.3"]]));

    // The seat tells the two lines apart, and is then the best one.
    let best = json!({"returns": seats(&["a.3"]), "lines": units("hall")});
    let moved = shop.does(&order, "change", best).await;
    assert_eq!(each(&moved["lines"], "units"), json!([["a.1"], ["a.2"], ["a.3"]]));
    shop.does(&order, "return", json!({})).await;
    has(&shop.figures("hall").await, json!({"available": 3, "sold": 0}));
}

pub(super) async fn waiting_list_gets_only_the_units_that_a_change_leaves(shop: Clerk<'_>) {
    shop.stock("cap=0").await;
    shop.define("lamp", json!({"total": 2, "limit_per_buyer": 9, "waiting": {}})).await;
    let order = shop.sell("o1", "lamp=2").await;
    let waiters = [shop.join_list("lamp").await, shop.join_list("lamp").await];
    let broken = json!({"returns": [{"item": "lamp", "quantity": 1, "restock": false}]});
    for body in [swap("lamp", "cap"), swap("lamp", "lamp=2"), with(swap("", "lamp"), broken)] {
        shop.fails(&order, "change", body, "409 sold-out").await;
    }
    shop.does(&order, "change", swap("lamp=2", "lamp=2")).await;
    has(&shop.reread(&waiters[0]).await, json!({"state": "waiting"}));
    shop.does(&order, "change", swap("lamp=2", "lamp")).await;
    for (waiter, state) in waiters.iter().zip(["held", "waiting"]) {
        has(&shop.reread(waiter).await, json!({"state": state}));
    }
    has(&shop.figures("lamp").await, json!({"total": 2, "held": 1, "sold": 1}));
}

pub(super) async fn choice_takes_the_credit_of_a_short_item_last(shop: Clerk<'_>) {
    shop.stock("berlin lyon=0").await;
    let order = shop.sell("o1", "berlin").await;
    let chosen = async |key| {
        let either = json!([{"from": ["berlin", "lyon"], "quantity": 1}]);
        let body = json!({"returns": units("berlin"), "lines": either});
        lines_of(&says(shop.act(&order, "change", key, body).await, "200"))
    };
    let revision = shop.figures("berlin").await["revision"].to_string();
    let count = Till::of(shop.fleet, shop.tenant).call("POST /v1/items/berlin/adjustments");
    let count = count.key("count").header("If-Match", &revision);
    count.json(json!({"on_hand": 0, "shipped": 0})).gets(200, shop.fleet, 1).await;
    assert_eq!(chosen("first").await, "berlin 0/0, berlin 1/1");
    shop.deliver("lyon", 1).await;
    assert_eq!(chosen("first").await, "berlin 0/0, berlin 1/1", "a retry keeps the choice");
    assert_eq!(chosen("second").await, "berlin 0/0, berlin 0/0, lyon 1/1");
    has(&shop.figures("berlin").await, json!({"short": 0, "available": 0}));

    // An item that is not short serves with its credit.
    shop.deliver("berlin", 1).await;
    let either = json!({"lines": [{"from": ["lyon", "berlin"], "quantity": 1}]});
    shop.does(&order, "change", with(swap("lyon", ""), either)).await;
    shop.has_sold("berlin=0 lyon=1").await;
}

pub(super) async fn change_adds_no_line_of_a_draw_or_a_spread_item(shop: Clerk<'_>) {
    let till = Till::of(shop.fleet, shop.tenant);
    shop.stock("mug=9").await;
    till.define("pass", json!({"total": 40, "buckets": 2})).await;
    for year in [2200, 2000] {
        let sale = json!({"opens_at": format!("{year}-01-01T00:00:00Z")});
        shop.define("final", json!({"total": 9, "draw": {"source": "dice"}, "sale": sale})).await;
    }
    let order = shop.sell("o1", "mug").await;
    for lines in ["mug pass", "mug final"] {
        has(&shop.fails(&order, "change", swap("mug", lines), "422").await, json!({"line": 1}));
    }
    shop.does(&order, "ship", json!({})).await;
    // The first buyer's bucket is at home, and that luck must change no answer.
    for (sold, buyer) in (1..).zip(till.buyers_by_bucket("pass").await) {
        let body = json!({"buyer": buyer, "lines": units("mug=2 pass")});
        let order = till.act(&till.achieve("POST /v1/orders", body).await, "confirm").await;
        till.has_taken("pass", [0, sold]).await;
        shop.does(&order, "change", swap("mug", "")).await;
        shop.does(&order["lines"][0], "ship", json!({"shipped": 1})).await;
        assert_eq!(shop.lines(&order).await, "mug 1/0, pass 1/1");
        shop.ships(&order).await;
        assert_eq!(shop.lines(&order).await, "mug 1/0, pass 1/0");
    }
}

pub(super) async fn cancelled_unit_of_a_spread_item_stops_the_parcel(shop: Clerk<'_>) {
    let till = Till::of(shop.fleet, shop.tenant);
    till.define("pass", json!({"total": 40, "buckets": 2})).await;
    let parcel = |units: u64| json!({"line_count": 1, "unit_count": units});
    for (kept, buyer) in (0..).zip(till.buyers_by_bucket("pass").await) {
        let body = json!({"buyer": buyer, "lines": units("pass=2")});
        let order = till.act(&till.achieve("POST /v1/orders", body).await, "confirm").await;
        till.has_taken("pass", [0, kept + 2]).await;
        let order = shop.reread(&order).await;
        has(&order, parcel(2));
        shop.does(&order["lines"][0], "return", json!({"quantity": 1})).await;
        shop.fails(&order, "ship", parcel(2), "409 order-changed").await;
        shop.fails(&order, "ship", json!({"unit_count": 1}), "422 line_count").await;
        for is_batched in [shop.is_batched, !shop.is_batched] {
            let shipped = Clerk { is_batched, ..shop }.does(&order, "ship", parcel(1)).await;
            assert_eq!(lines_of(&shipped), "pass 1/0");
            assert_eq!(shop.lines(&order).await, "pass 1/0");
        }
    }
}

pub(super) async fn events_and_movements_tell_one_change(shop: Clerk<'_>) {
    shop.stock("cap=9 mug=9 pen=9").await;
    let order = shop.sell("o1", "mug=3 pen").await;
    shop.does(&order["lines"][0], "ship", json!({"shipped": 1})).await;
    shop.fleet.settle().await;
    let get = async |path: &str| shop.grant(&format!("GET /v1/{path}"), Value::Null).await;
    let now = get("events?after=now").await;
    let mut returns = units("mug mug pen");
    returns[1] = with(returns[1].take(), json!({"after_shipment": true, "restock": false}));
    shop.fails(&order, "change", with(swap("pen", "cap=10"), json!({"final": true})), "409").await;
    for _ in 0..2 {
        let body = json!({"returns": returns, "lines": units("cap mug")});
        says(shop.act(&order, "change", "c1", body).await, "200");
    }
    shop.fleet.settle().await;
    let path = format!("events?type=hold&after={}", now["next"].as_str().expect("a cursor"));
    let events = wait_for("the events arrive", SOON, async || {
        let page = get(&path).await;
        page["events"].as_array().filter(|it| !it.is_empty()).cloned().ok_or(page.to_string())
    })
    .await;
    let mut told = Vec::new();
    for event in &events {
        let data = &event["data"];
        assert_eq!(data["revision"], events[0]["data"]["revision"], "{event}");
        assert_eq!(data[if data["order"] == true { "id" } else { "cart" }], order["id"], "{event}");
        let names = ["item", "returned", "restock", "change", "changes"];
        told.push(format!("{} {}", cells(event, &["type"]), cells(data, &names)));
    }
    let (own, of_lines): (Vec<_>, Vec<_>) = told.iter().partition(|it| it.contains("changed"));
    assert_eq!(own, ["hold.changed  1"]);
    let expected = [
        "hold.returned mug 1 true",
        "hold.returned mug 1 false",
        "hold.returned pen 1 true",
        "hold.placed cap 1",
        "hold.confirmed cap 1",
        "hold.placed mug 1",
        "hold.confirmed mug 1",
    ];
    assert_eq!(of_lines, expected);

    let page = get("items/mug/movements?limit=4").await;
    let moved = page["movements"].as_array().expect("a list").iter().rev();
    let moved = Vec::from_iter(moved.map(|it| cells(it, &["cause", "units", "after_shipment"])));
    // A write-off acts last, because it may remove free units that the new lines count on.
    assert_eq!(moved, ["return 1", "sale -1", "return 1 true", "write-off -1"]);
    has(&shop.figures("mug").await, json!({"total": 8, "sold": 2, "shipped": 0}));
}

/// Shows those of the named members that an object has.
fn cells(object: &Value, names: &[&str]) -> String {
    let cells = names.iter().filter_map(|name| object.get(name));
    Vec::from_iter(cells.map(|cell| cell.to_string().replace('"', ""))).join(" ")
}
