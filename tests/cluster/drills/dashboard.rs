//! The dashboard in a real Chromium, operated by keyboard alone.

use serde_json::json;

use crate::access::{OPERATOR, call, id_of, secured, shop};
use crate::draw;
use crate::harness::{Browser, Buying, Fleet, Plan, seed};

const MARKUP: &str = "<img src=x onerror=alert(1)>";

/// Checks the current view at 360 px in both colour schemes, and the console since the last check.
async fn check_view(browser: &Browser) {
    let phone = json!({"width": 360, "height": 740, "deviceScaleFactor": 1, "mobile": false});
    browser.devtools("Emulation.setDeviceMetricsOverride", phone).await;
    let script = include_str!("dashboard_layout.js").replace("export ", "");
    for scheme in ["light", "dark"] {
        let media = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        browser.devtools("Emulation.setEmulatedMedia", media).await;
        let faults = browser.run(&format!("{script} return layoutFaults()")).await;
        assert_eq!(faults, json!([]), "{scheme}");
    }
    assert_eq!(browser.run("return document.images.length").await, 0);
    // Failed requests are expected. Exceptions and violations of the policy have other sources.
    let log = browser.send("/se/log", json!({"type": "browser"})).await;
    assert!(log.as_array().expect("a log").iter().all(|line| line["source"] == "network"), "{log}");
}

#[tokio::test]
async fn dashboard_shows_a_sale_and_explains_a_killed_leader() {
    let mut fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    let Some(browser) = Browser::start().await else { return };
    let encoded = holdfast::client::path_segment(MARKUP);
    for (item, total) in [("ticket", 1_000_000), (&encoded, 5), (&"w".repeat(128), (1 << 53) - 1)] {
        fleet.put_units(item, total).await;
    }
    let order = json!({"quantity": 2, "buyer": "a+b@c", "reference": MARKUP});
    let hold = fleet.insist(1, &format!("/v1/items/{encoded}/holds"), "k/1", &order).await;
    let leader = fleet.leader_of("ticket").await;
    let others = fleet.others(leader);
    browser.send("/url", json!({"url": fleet.url(others[0])})).await;
    assert!(browser.sees("2 held\n3 available").await.contains(MARKUP));
    browser.sees("All nodes are up.").await;
    check_view(&browser).await;

    let buying = Buying::start("ticket", fleet.all_http(), 1, seed());
    buying.wait_grants(20).await;
    fleet.kill(leader);
    browser.sees(&format!("Node {leader} is down. The sale goes on.")).await;
    buying.wait_grants(20).await;
    buying.finish().await;
    let stock = fleet.read(others[0], "/v1/items/ticket/availability?consistency=leader").await;
    let sold = format!("return ({}).toLocaleString() + ' sold'", stock.number_of("sold"));
    browser.sees(browser.run(&sold).await.as_str().expect("text")).await;
    check_view(&browser).await;

    browser.type_at("to-cluster", "\n").await;
    browser.sees(&format!("holdfast node replace {leader}")).await;
    check_view(&browser).await;

    browser.type_at("to-buyer", "\n").await;
    browser.type_at("item", &format!("{MARKUP}\ta+b@c\n")).await;
    browser.sees("Held: 2 units").await;
    let id = hold.text_of("id");
    fleet.insist(others[0], &format!("/v1/holds/{id}/confirm"), "pay", &json!({})).await;
    browser.type_at("key", "k/1\n").await;
    browser.sees("Sold: the buyer has 2 units.").await;
    fleet.insist(others[0], &format!("/v1/holds/{id}/return"), "back", &json!({})).await;
    browser.type_at("hold", &format!("{id}\n")).await;
    browser.sees("Returned:").await;
    let order = json!({"quantity": 1, "buyer": "ann", "lines": [{"item": MARKUP, "quantity": 1}]});
    let cart = fleet.insist(others[0], &format!("/v1/items/{encoded}/holds"), "cart", &order).await;
    let id = cart.text_of("id");
    for verb in ["confirm", "return"] {
        fleet.insist(others[0], &format!("/v1/holds/{id}/{verb}"), verb, &json!({})).await;
    }
    browser.run("document.getElementById('hold').value = ''").await;
    browser.type_at("hold", &format!("{id}\n")).await;
    browser.sees("Sold as a cart with 1 further line.").await;

    fleet.kill(others[1]);
    browser.sees("reaches no majority").await;
    fleet.kill(others[0]);
    browser.sees("The figures are not live.").await;
    check_view(&browser).await;
}

#[tokio::test]
async fn token_decides_what_the_dashboard_shows() {
    let fleet = secured(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    let token = shop(&fleet, "own", 111).await;
    shop(&fleet, "other", 222).await;
    browser.send("/url", json!({"url": fleet.url(1)})).await;
    browser.sees("This cluster needs a token.").await;
    check_view(&browser).await;

    browser.type_at("token", &format!("{token}\n")).await;
    for text in ["Tenant own", "111 available"] {
        browser.sees(text).await;
    }
    let text = browser.sees("ready to sell").await;
    assert!(!text.contains("Cluster") && !text.contains("222"), "{text}");
    let traces = "return [location.search, document.cookie, localStorage.length]";
    assert_eq!(browser.run(traces).await, json!(["", "", 0]));

    let revoke = format!("DELETE /admin/v1/tokens/{}", id_of(&token));
    call(OPERATOR, &revoke).gets(200, &fleet, 1).await;
    assert!(!browser.sees("Access was refused.").await.contains("111 available"));
    browser.type_at("token", &format!("{OPERATOR}\tother\n")).await;
    browser.sees("222 available").await;
    assert!(browser.sees("Node 1 up").await.contains("Cluster"));
}

#[tokio::test]
async fn dashboard_shows_a_draw_and_a_waiting_list() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    let total = 10_000_000;
    draw::open(&fleet, "", json!({"total": total, "limit_per_buyer": total, "waiting": {}})).await;
    browser.send("/url", json!({"url": fleet.url(1)})).await;
    browser.sees("The draw has no value yet").await;
    let path = "/v1/items/ticket/holds";
    for (path, body) in [
        ("/v1/items/ticket/draw", json!({"value": "5f0c"})),
        (path, json!({"buyer": "ann", "quantity": total})),
        (path, json!({"buyer": "bob", "quantity": 2, "wait_ms": 600_000})),
    ] {
        fleet.insist(1, path, "k", &body).await;
    }
    assert!(browser.sees("2 units waited for").await.contains("Draw admits 100% of buyers"));
    check_view(&browser).await;
}

#[tokio::test]
async fn forecast_needs_a_steady_minute() {
    let Some(browser) = Browser::start().await else { return };
    let pace = include_str!("../../../src/server/http/dashboard/pace.js").replace("export ", "");
    for (seconds, sold, expected) in [
        (60, "10 * s", json!(70_000)),
        (59, "10 * s", json!(null)),
        (60, "10 * Math.min(s, 45)", json!(null)),
        (60, "s * s", json!(null)),
        (60, "0", json!(null)),
    ] {
        let script = format!(
            "{pace} const pace = new Pace();
            for (let s = 0; s <= {seconds}; s++) pace.add({{at: s * 1000, sold: {sold}, held: 0}});
            return pace.soldOutAt(100)"
        );
        assert_eq!(browser.run(&script).await, expected, "{sold} for {seconds} s");
    }
}
