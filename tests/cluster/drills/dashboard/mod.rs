//! The dashboard in a real Chromium, operated by keyboard alone.

mod items;
mod nodes;
mod orders;
mod place;

use serde_json::{Value, json};

use crate::access::{OPERATOR, call, id_of, run, secured, shop, token};
use crate::catalog::{count, import, sell};
use crate::harness::{Browser, Buying, Fleet, Plan, SOON, seed, verb_path, wait_for};
use crate::history::{self, OldShop};
use crate::movements::adjust;
use crate::{draw, sales};

const MARKUP: &str = "<img src=x onerror=alert(1)>";
/// Returns the rows of all cards of holds.
const HOLD_ROWS: &str = "return [...document.querySelectorAll('.hold tbody tr')]
    .map((row) => [...row.cells].map((cell) => cell.textContent).join('|'))";

/// Checks the current view at 360 px in both colour schemes, and the console since the last check.
async fn check_view(browser: &Browser) {
    let phone = json!({"width": 360, "height": 740, "deviceScaleFactor": 1, "mobile": false});
    browser.devtools("Emulation.setDeviceMetricsOverride", phone).await;
    let script = include_str!("layout.js").replace("export ", "");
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

/// Opens an address of the page, as from a colleague's message.
async fn open(browser: &Browser, fleet: &Fleet, address: &str) {
    browser.send("/url", json!({"url": format!("{}/#{address}", fleet.url(1))})).await;
}

/// Waits until a script returns a value.
pub(super) async fn finds(browser: &Browser, script: &str, expected: Value) {
    wait_for(script, SOON, async || {
        let found = browser.run(script).await;
        if found == expected { Ok(()) } else { Err(found.to_string()) }
    })
    .await;
}

/// Types at the first element that a selector finds, once that is shown.
async fn type_into(browser: &Browser, selector: &str, keys: &str) {
    let focus = format!(
        "const target = document.querySelector('{selector}');
        target?.focus();
        return document.activeElement === target"
    );
    finds(browser, &focus, json!(true)).await;
    browser.press(keys).await;
}

/// Presses Enter on a link or button.
async fn follow(browser: &Browser, selector: &str) {
    type_into(browser, selector, "\n").await;
}

/// Returns a script that reads these columns of a table. A missing column is empty.
fn rows_of(table: &str, heads: &[&str]) -> String {
    format!(
        "return [...document.querySelectorAll('{table} tbody tr')].map((row) => {heads:?}
            .map((head) => row.querySelector(`[data-head='${{head}}']`)?.innerText).join('|'))"
    )
}

/// Places an order of one line for the buyer `ann`.
async fn order(fleet: &Fleet, number: &str, item: &str, quantity: u64) -> Value {
    let lines = json!([{"item": item, "quantity": quantity}]);
    let body = json!({"buyer": "ann", "reference": number, "lines": lines});
    sales::post(fleet, "/v1/orders", body).await
}

/// Places and confirms an order of one unit.
async fn sell_order(fleet: &Fleet, number: &str, item: &str) -> Value {
    sales::change(fleet, &order(fleet, number, item, 1).await, "confirm", json!({})).await
}

/// Replaces the text of a field, by keyboard.
async fn retype(browser: &Browser, id: &str, keys: &str) {
    browser.run(&format!("document.getElementById('{id}').value = ''")).await;
    browser.type_at(id, keys).await;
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
    let hold = fleet.place(1, &encoded, "k/1", &order).await;
    let leader = fleet.leader_of("ticket").await;
    let others = fleet.others(leader);
    browser.send("/url", json!({"url": fleet.url(others[0])})).await;
    assert!(browser.sees("2 held\n3 available").await.contains(MARKUP));
    browser.sees("All nodes are up.").await;
    check_view(&browser).await;

    // Only a node itself knows its disk and its version.
    browser.type_at("to-cluster", "\n").await;
    let reports = "return ['Disk free', 'Sync time', 'Version']
        .map((name) => document.body.innerText.split(name).length - 1)";
    finds(&browser, reports, json!([3, 3, 3])).await;
    assert!(browser.sees("Last backup\nNone known").await.contains("Lag\n"));
    check_view(&browser).await;
    browser.type_at("to-sale", "\n").await;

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
    browser.type_at("who", "a+b@c\n").await;
    browser.sees("Held: 2 units").await;
    let id = hold.text_of("id");
    fleet.confirm(others[0], id, "pay").await;
    browser.type_at("with-key", &format!("\n\tk/1\t{MARKUP}\ta+b@c\n")).await;
    browser.sees("Sold: the buyer has 2 units.").await;
    fleet.insist(others[0], &verb_path(id, "return"), "back", &json!({})).await;
    retype(&browser, "who", &format!("{id}\n")).await;
    browser.sees("Returned:").await;

    fleet.kill(others[1]);
    browser.sees("reaches no majority").await;
    retype(&browser, "who", "nobody\n").await;
    browser.sees("The search failed, so a hold may still exist.").await;
    fleet.kill(others[0]);
    browser.sees("The figures are not live.").await;
    check_view(&browser).await;
}

/// Under the red "Sales are paused", an item used to be a green "On sale".
#[tokio::test]
async fn no_item_is_on_sale_while_the_banner_says_that_sales_are_paused() {
    let mut fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    let Some(browser) = Browser::start().await else { return };
    for item in ["idle", "busy", "gone"] {
        fleet.put_units(item, 5).await;
    }
    sell(&fleet, "busy", json!({"quantity": 1})).await;
    sell(&fleet, "gone", json!({"quantity": 5})).await;
    open(&browser, &fleet, "sale").await;
    browser.sees("4 available").await;
    browser.sees("Sold out 1").await;
    assert!(!browser.sees("On sale").await.contains("Cannot sell now"));

    fleet.kill_all(&[2, 3]);
    let text = browser.sees("Sales are paused.").await;
    assert!(!text.contains("On sale") && !text.contains("May not be selling"), "{text}");
    assert_eq!(text.matches("Cannot sell now").count(), 2, "all but the sold-out item: {text}");
    check_view(&browser).await;
    open(&browser, &fleet, "item/idle").await;
    let text = browser.sees("Recent adjustments").await;
    assert!(text.contains("Cannot sell now") && !text.contains("On sale"), "{text}");
    check_view(&browser).await;

    fleet.start_node(2);
    let text = browser.sees("On sale").await;
    assert!(!text.contains("are paused") && !text.contains("Cannot sell now"), "{text}");

    fleet.kill_all(&[1, 2]);
    let text = browser.sees("The figures are not live.").await;
    assert!(text.contains("May not be selling") && !text.contains("On sale"), "{text}");
    check_view(&browser).await;
}

#[tokio::test]
async fn token_decides_what_the_dashboard_shows() {
    let fleet = secured(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    let reader = token(&fleet, Some("own"), &["read"]).await;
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

    // The confirmation starts on its harmless button.
    let state = async || {
        call(&token, "GET /v1/items/ticket").gets(200, &fleet, 1).await.body["state"].take()
    };
    open(&browser, &fleet, "item/ticket").await;
    browser.type_at("switch", "\n").await;
    browser.sees("Pause the sale of ticket?").await;
    check_view(&browser).await;
    browser.press("\n").await;
    finds(&browser, "return document.getElementById('question').open", json!(false)).await;
    assert_eq!(state().await, "open");
    for (next, expected) in [("Resume sale…", "paused"), ("Pause sale…", "open")] {
        browser.type_at("switch", "\n\t\n").await;
        browser.sees(next).await;
        assert_eq!(state().await, expected);
    }

    let revoke = format!("DELETE /admin/v1/tokens/{}", id_of(&token));
    call(OPERATOR, &revoke).gets(200, &fleet, 1).await;
    assert!(!browser.sees("Access was refused.").await.contains("111 available"));
    browser.type_at("token", &format!("{reader}\n")).await;
    browser.sees("Tenant own").await;
    assert!(!browser.sees("Recent adjustments").await.contains("Pause sale"));
    browser.type_at("to-access", "\n").await;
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
    fleet.insist(1, "/v1/items/ticket/draw", "k", &json!({"value": "5f0c"})).await;
    fleet.place(1, "ticket", "k", &json!({"buyer": "ann", "quantity": total})).await;
    let wait = json!({"buyer": "bob", "quantity": 2, "wait_ms": 600_000});
    fleet.place(1, "ticket", "k", &wait).await;
    assert!(browser.sees("2 units waited for").await.contains("Draw admits 100% of buyers"));
    check_view(&browser).await;
    open(&browser, &fleet, "item/ticket").await;
    assert!(browser.sees("Holds that wait\n1").await.contains("Source\ndice\nValue\n5f0c"));
    check_view(&browser).await;
}

#[tokio::test]
async fn owner_and_support_find_items_seats_and_holds() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    let Some(browser) = Browser::start().await else { return };
    import(&fleet, 45);
    let encoded = holdfast::client::path_segment(MARKUP);
    fleet.put_item(&encoded, &json!({"total": 4, "metadata": {MARKUP: MARKUP}})).await;
    sell(&fleet, &encoded, json!({"quantity": 3, "buyer": MARKUP})).await;
    count(&fleet, &encoded, 1, MARKUP).await;
    sell(&fleet, "sku-0044", json!({"quantity": 6})).await;
    browser.send("/url", json!({"url": fleet.url(1)})).await;
    check_catalogue(&browser).await;
    check_item(&browser, &fleet).await;
    check_hall(&browser, &fleet).await;
    check_buyer(&browser, &fleet).await;
    check_after_the_sale(&browser, &fleet).await;
}

async fn check_catalogue(browser: &Browser) {
    // Every sale was made before the page was opened.
    browser.sees("9 in the last hour").await;
    let text = browser.sees("1 to 20 of 46 items").await;
    assert!(text.contains("Sold\n9\nSold, last minute\n9") && text.contains("Available\n444"));
    let names = "return [...document.querySelectorAll('#items h3')].slice(0, 2)
        .map((name) => name.textContent)";
    finds(browser, names, json!(["sku-0044", MARKUP])).await;
    check_view(browser).await;
    browser.type_at("sorting", "B").await;
    finds(browser, names, json!([MARKUP, "sku-0000"])).await;
    browser.type_at("next", "\n").await;
    finds(browser, names, json!(["sku-0019", "sku-0020"])).await;
    for (filter, expected) in
        [("paused", json!([])), ("low", json!(["sku-0044"])), ("short", json!([MARKUP]))]
    {
        browser.type_at(&format!("filter-{filter}"), "\n").await;
        finds(browser, names, expected).await;
    }
}

/// Follows the link in the catalogue's only row.
async fn check_item(browser: &Browser, fleet: &Fleet) {
    browser.type_at("prefix", "\t\n").await;
    browser.sees("back to the item's creation").await;
    let text = browser.sees("The shelf lacks 2 promised units.").await;
    assert!(text.contains("On hand\n1") && text.contains("counted 1"), "{text}");
    assert_eq!(text.matches(MARKUP).count(), 6, "name, metadata, buyer and reason: {text}");
    browser.sees("3 in the last hour").await;
    check_view(browser).await;
    browser.send("/refresh", json!({})).await;
    browser.sees("The shelf lacks").await;

    let regions = json!({"north": {"quota": 60, "floor": 7}, "south": {"quota": 40}});
    fleet.put_item("spread", &json!({"total": 100, "regions": regions})).await;
    open(browser, fleet, "item/spread").await;
    let text = browser.sees("Regions and buckets").await;
    assert!(text.contains("north") && text.contains("south") && !text.contains("Shelf"), "{text}");
    check_view(browser).await;
    for address in ["item/absent", "item/%"] {
        open(browser, fleet, address).await;
        browser.sees("There is no such item.").await;
    }
}

async fn check_hall(browser: &Browser, fleet: &Fleet) {
    fleet.put_units("hall", 0).await;
    let section = json!({"blocked": ["A.2"], "rows": [{"row": "A", "numbers": [8, 2], "step": 2}]});
    call("", "PUT /v1/items/hall/sections/%3Ci%3E").json(section).gets(201, fleet, 1).await;
    open(browser, fleet, "item/hall").await;
    browser.sees("3 available\n1 blocked").await;
    // Names the colour beside the centre of each seat. The seats end at the canvas's right edge.
    let colours = "const canvas = document.querySelector('figure:last-child canvas');
        const pen = new OffscreenCanvas(500, 50).getContext('2d', {willReadFrequently: true});
        if (canvas) pen.drawImage(canvas, 0, 0);
        const style = getComputedStyle(document.body);
        const name = (colour) => ['available', 'held', 'sold', 'blocked'].find((state) =>
            (pen.fillStyle = style.getPropertyValue('--' + state)) && pen.fillStyle === colour);
        return canvas && [4, 3, 2, 1].map((back) => name('#' + [...pen
            .getImageData(canvas.width - back * canvas.height + 2, canvas.height >> 1, 1, 1).data]
            .slice(0, 3).map((channel) => channel.toString(16).padStart(2, '0')).join('')))";
    finds(browser, colours, json!(["available", "available", "available", "blocked"])).await;
    let cart = json!({"buyer": MARKUP, "units": ["<i>.A.6"],
        "lines": [{"item": "sku-0001", "quantity": 5}]});
    sell(fleet, "hall", cart).await;
    fleet.place(1, "hall", "k", &json!({"units": ["<i>.A.8"]})).await;
    finds(browser, colours, json!(["held", "sold", "available", "blocked"])).await;
    // On a phone these seats are so small that they are drawn as pixels.
    let wide = json!({"blocked": ["59"], "rows": [{"numbers": [1, 60]}]});
    call("", "PUT /v1/items/hall/sections/wide").json(wide).gets(201, fleet, 1).await;
    finds(browser, colours, json!(["available", "available", "blocked", "available"])).await;
    browser.type_at("seat", "<i>.A.6\n").await;
    browser.sees(&format!("<i>.A.6 is sold to {MARKUP}.")).await;
    check_view(browser).await;
}

/// Follows the link to the buyer of the seat.
async fn check_buyer(browser: &Browser, fleet: &Fleet) {
    let line = wait_for("the line is sold", SOON, async || {
        let list = fleet.read(1, "/v1/holds?item=sku-0001&state=sold").await;
        list.body["holds"][0]["id"].as_str().map(str::to_owned).ok_or(list.text)
    })
    .await;
    for (verb, body) in [("ship", json!({"shipped": 3})), ("return", json!({"quantity": 1}))] {
        call("", &format!("POST /v1/holds/{line}/{verb}"))
            .key(verb)
            .json(body)
            .gets(200, fleet, 1)
            .await;
    }
    browser.press("\t\t\n").await;
    let text = browser.sees("2 orders or holds over all items").await;
    assert!(text.contains("Sold: the buyer has 5 of 6 units, 3 shipped."), "{text}");
    let expected =
        ["hall|<i>.A.6|sold|1|1|0|0", "sku-0001||sold|5|4|3|1", &format!("{MARKUP}|sold|3|3|0|0")];
    assert_eq!(browser.run(HOLD_ROWS).await, json!(expected));
    check_view(browser).await;
    retype(browser, "who", &format!("{line}\n")).await;
    browser.sees("line of the cart hld_").await;
    retype(browser, "who", "nobody\n").await;
    browser.sees("No hold of this buyer is known").await;
}

async fn check_after_the_sale(browser: &Browser, fleet: &Fleet) {
    let days = json!([{"item": "sku-0010"}, {"item": "sku-0011", "quantity": 2}]);
    fleet.put_item("pass", &json!({"total": 9, "includes": days})).await;
    sell(fleet, "pass", json!({"quantity": 2, "buyer": "eve"})).await;
    adjust(fleet, "sku-0020", json!({"allowance": 50})).await;
    sales::sell_many(fleet, "sku-0020", 12).await;
    open(browser, fleet, "sale/short").await;
    // Before: 14 sold, and one more that was returned. Since: 2 passes, and 36 units less 3.
    for text in ["Sold\n49\n", "53 in the last hour", "23 pre-ordered", "Short 2\nDeficit 1"] {
        browser.sees(text).await;
    }
    open(browser, fleet, "item/sku-0020").await;
    assert!(!browser.sees("Older").await.contains("The shelf lacks"));
    browser.type_at("older", "\n").await;
    assert!(browser.sees("back to the item's creation").await.contains("+10"));

    let seat = sell(fleet, "hall", json!({"units": ["wide.1"], "buyer": "eve"})).await;
    let returns = json!({"hold": seat, "quantity": 1});
    let gift = json!({"units": ["wide.2"], "buyer": MARKUP, "confirm": true, "returns": returns});
    sales::place(fleet, "hall", gift).await;
    open(browser, fleet, "buyer/eve").await;
    let text = browser.sees(&format!("exchanged for wide.2, passed on to {MARKUP} sold")).await;
    assert!(text.contains("the buyer has 2 units.") && !text.contains("undone"), "{text}");
    check_view(browser).await;
}

#[tokio::test]
async fn support_follows_an_order_through_its_edit_and_exchange() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    for item in ["medium", "large"] {
        fleet.put_units(item, 9).await;
    }
    let place = async |item: &str, quantity: u64, mut body: Value| {
        body["lines"] = json!([{"item": item, "quantity": quantity}]);
        fleet.insist(1, "/v1/orders", &format!("k{quantity}"), &body).await.body
    };
    let first = place("medium", 2, json!({"buyer": "ann", "reference": MARKUP})).await;
    let order = place("medium", 3, json!({"buyer": "ann", "replaces": first["id"]})).await;
    for verb in ["confirm", "ship"] {
        sales::change(&fleet, &order, verb, json!({})).await;
    }
    let line = order["lines"][0]["id"].as_str().expect("an id");
    let returns = json!({"hold": line, "quantity": 1, "after_shipment": true});
    let gift =
        place("large", 1, json!({"buyer": "bob", "confirm": true, "returns": returns})).await;
    sales::change(&fleet, &gift["lines"][0], "return", json!({})).await;

    open(&browser, &fleet, "order").await;
    browser.type_at("number", &format!("{MARKUP}\n")).await;
    let text = browser.sees("2 orders with this number, and 1 earlier version.").await;
    for expected in [
        "Sold, then emptied: the buyer has no units left.",
        "In exchange for medium, passed on by ann",
        "Sold: the buyer has 2 of 3 units, all shipped.",
        "Replaces an order of 2 × medium",
        "medium exchanged for 1 × large, passed on to bob",
        "Order replaced by 3 × medium sold",
    ] {
        assert!(text.contains(expected), "{expected} in {text}");
    }
    let expected = ["large|returned|1|0|0|1", "medium|sold|3|2|3|1|1", "medium|released|2"];
    assert_eq!(browser.run(HOLD_ROWS).await, json!(expected));
    check_view(&browser).await;
    for (address, expected) in [
        (format!("order/{line}"), "A line of this order has this id."),
        ("order/none".to_owned(), "No order has this number"),
        (format!("buyer/{line}"), "line of the order hld_"),
        ("buyer/ann".to_owned(), "2 orders or holds over all items"),
    ] {
        open(&browser, &fleet, &address).await;
        browser.sees(expected).await;
    }
    browser.type_at("with-key", "\n\tk1\t\tbob\n").await;
    browser.sees("In exchange for medium").await;
}

#[tokio::test]
async fn held_units_lead_to_their_orders_and_buyers() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    fleet.put_units("medium", 30).await;
    for buyer in (0..22).map(|number| format!("buyer-{number}")) {
        let body = json!({"buyer": buyer, "lines": [{"item": "medium", "quantity": 1}]});
        let order = fleet.insist(1, "/v1/orders", &buyer, &body).await.body;
        if buyer == "buyer-7" {
            sales::change(&fleet, &order, "confirm", json!({})).await;
        }
    }

    open(&browser, &fleet, "sale").await;
    browser.sees("Held for buyers").await;
    follow(&browser, "#totals a").await;
    let text = browser.sees("20 held orders on this page, the newest first.").await;
    assert!(text.contains("buyer-21") && !text.contains("buyer-7"), "{text}");
    check_view(&browser).await;
    follow(&browser, "#orders-pages a").await;
    let text = browser.sees("1 older held order, the newest first.").await;
    assert!(text.contains("buyer-0") && text.contains("Newest"), "{text}");
    follow(&browser, "#order-states a:nth-child(3)").await;
    assert!(browser.sees("1 sold order, the newest first.").await.contains("buyer-7"));
    browser.type_at("number", "none\n").await;
    assert!(!browser.sees("No order has this number").await.contains("buyer-7"));
    open(&browser, &fleet, "orders").await;
    browser.sees("20 orders on this page").await;
}

#[tokio::test]
async fn changed_order_is_one_card_among_the_orders_to_ship() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    fleet.put_units("medium", 30).await;
    fleet.put_units(&holdfast::client::path_segment(MARKUP), 2).await;
    fleet.put_item("ticket", &json!({"total": 30, "ships": false})).await;
    open(&browser, &fleet, "ship").await;
    browser.sees("0 orders to ship.").await;
    let mut orders = Vec::new();
    for number in (0..21).map(|number| format!("o{number}")) {
        let lines = ["medium", "ticket"].map(|item| json!({"item": item, "quantity": 1}));
        let body = json!({"buyer": "ann", "reference": number, "lines": lines});
        let order = fleet.insist(1, "/v1/orders", &number, &body).await.body;
        sales::change(&fleet, &order, "confirm", json!({})).await;
        orders.push(order);
    }
    let change = json!({"returns": [{"item": "medium", "quantity": 1}],
        "lines": [{"item": MARKUP, "quantity": 2}]});
    sales::change(&fleet, &orders[20], "change", change).await;

    let text = browser.sees("20 orders to ship on this page.").await;
    assert_eq!(text.matches("To ship: 1 × medium\n").count(), 20, "{text}");
    follow(&browser, "#ship-pages a").await;
    let text = browser.sees("1 further order to ship.").await;
    for expected in [
        "o20 · Sold, with 1 change: the buyer has 2 units and 1 line without shipping.",
        "Returned: 1 × medium\n",
        &format!("Added: 2 × {MARKUP}\n"),
        &format!("To ship: 2 × {MARKUP}\n"),
        "First page",
    ] {
        assert!(text.contains(expected), "{expected} in {text}");
    }
    let added = format!("{MARKUP} added by change 1|sold|2|2|0|0");
    let expected = ["medium|returned|1|0|0|1", "ticket needs no shipping|sold|1|1|0|0", &added];
    assert_eq!(browser.run(HOLD_ROWS).await, json!(expected));
    check_view(&browser).await;

    sales::change(&fleet, &orders[20], "ship", json!({"line_count": 3, "unit_count": 2})).await;
    browser.sees("0 further orders to ship.").await;
    open(&browser, &fleet, "order/o20").await;
    let text = browser.sees("1 order with this number.").await;
    assert!(
        text.contains("2 units, all shipped, and 1 line") && !text.contains("To ship:"),
        "{text}"
    );
    open(&browser, &fleet, "item/ticket").await;
    browser.sees("Shipping\nnot needed").await;

    let revision = fleet.read(1, "/v1/items/medium").await.body["revision"].clone();
    run(&fleet, &format!("item count medium --on-hand 18 --shipped 0 --if-match {revision}"));
    open(&browser, &fleet, "ship").await;
    let text = browser.sees("20 orders to ship.").await;
    let marks = ["must wait", "Short: 1 × medium", "holdfast order ship"];
    assert_eq!(marks.map(|it| text.matches(it).count()), [2, 2, 18], "{text}");
    run(&fleet, "item delete medium --erase-sales --yes");
    browser.sees("Paid, and deleted before it shipped: 1 × medium").await;
}

#[tokio::test]
async fn support_finds_an_order_of_nine_years_ago() {
    let Some(shop) = OldShop::filed(history::plan(1), 1).await else { return };
    let Some(browser) = Browser::start().await else { return };
    let id = shop.orders[0]["id"].as_str().expect("an id");
    let sold = "Sold: the buyer has 2 units, all shipped.";
    for (address, expected) in [
        ("order/o0", sold),
        ("buyer/ann", "1 order or hold over all items"),
        (&format!("order/{id}"), sold),
    ] {
        open(&browser, &shop.fleet, address).await;
        browser.sees(expected).await;
        check_view(&browser).await;
    }
    assert_eq!(shop.records(1).await, 0, "the dashboard has recalled the order");
}

#[tokio::test]
async fn forecast_needs_a_steady_minute() {
    let Some(browser) = Browser::start().await else { return };
    let pace = include_str!("../../../../src/server/http/dashboard/pace.js").replace("export ", "");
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
