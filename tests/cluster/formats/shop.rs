//! The records of schema version 6: shipments, counts, replacements, bundles and seats on request.
//!
//! A sample lists its own reads with their answers. To add a kind of record, extend
//! [`add_records`] and [`note_reads`], and make a further sample such as `v6-NAME`. The earlier
//! samples keep their lists.

use serde_json::{Map, Value, json};

use crate::access::call;
use crate::harness::{Fleet, SOON, wait_for};
use crate::sales::{change, place, post, sell};

/// Reports a count or an allowance at the item's present revision.
pub(crate) async fn count(fleet: &Fleet, item: &str, report: Value) {
    let node = fleet.running()[0];
    let revision = fleet.read(node, &format!("/v1/items/{item}")).await.number_of("revision");
    let count = call("", &format!("POST /v1/items/{item}/adjustments")).json(report);
    let count = count.key(&format!("count-{revision}")).header("If-Match", &revision.to_string());
    count.gets(200, fleet, node).await;
}

/// Writes the items `mug`, `gig`, `stalls`, `day` and `kit`, each with `-{round}` appended.
pub(crate) async fn add_records(fleet: &Fleet, round: u32) {
    let [mug, gig, stalls, day, kit] = ITEMS.map(|stem| format!("{stem}-{round}"));
    fleet.put_units(&mug, 10).await;
    let sold = sell(fleet, &mug, json!({"buyer": "ann", "quantity": 6})).await;
    change(fleet, &sold, "ship", json!({"shipped": 2})).await;
    count(fleet, &mug, json!({"on_hand": 3, "shipped": 2, "allowance": -1, "reason": "take"}))
        .await;
    change(fleet, &sold, "return", json!({"quantity": 1, "restock": false})).await;
    let broken = json!({"delta": -1, "reason": "broken"});
    post(fleet, &format!("/v1/items/{mug}/adjustments"), broken).await;

    fleet.put_units(&gig, 3).await;
    let first = place(fleet, &gig, json!({"buyer": "ann", "quantity": 1})).await;
    let more = sell(fleet, &gig, json!({"buyer": "ann", "quantity": 3, "replaces": first["id"]}));
    let returns = json!({"hold": more.await["id"], "quantity": 1});
    sell(fleet, &gig, json!({"buyer": "bob", "quantity": 1, "returns": returns, "confirm": false}))
        .await;

    fleet.put_units(&stalls, 0).await;
    let rows = json!([
        {"row": "1", "numbers": [1, 4]},
        {"row": "W", "numbers": [1, 2], "on_request": true},
    ]);
    let section = call("", &format!("PUT /v1/items/{stalls}/sections/A"));
    section.json(json!({"rows": rows})).gets(201, fleet, fleet.running()[0]).await;
    let pair = sell(fleet, &stalls, json!({"buyer": "ann", "units": ["A.1.1", "A.1.2"]})).await;
    let returns = json!({"hold": pair["id"], "units": ["A.1.2"]});
    let moved = json!({"buyer": "ann", "units": ["A.W.1"], "returns": returns, "confirm": false});
    change(fleet, &sell(fleet, &stalls, moved).await, "ship", json!({})).await;

    fleet.put_units(&day, 20).await;
    fleet.put_item(&kit, &json!({"total": 9, "includes": [{"item": day, "quantity": 2}]})).await;
    let bundle = sell(fleet, &kit, json!({"buyer": "ann", "quantity": 3})).await;
    change(fleet, &bundle["lines"][0], "ship", json!({"shipped": 1})).await;
    change(fleet, &bundle, "return", json!({"quantity": 1})).await;
    let order = json!({"buyer": "bob", "quantity": 1, "lines": [{"item": kit, "quantity": 1}]});
    change(fleet, &sell(fleet, &day, order).await, "return", json!({"lines": true})).await;
    wait_for("the parts are back", SOON, async || {
        let stock = fleet.read(fleet.running()[0], &format!("/v1/items/{day}/availability")).await;
        if stock.body["sold"] == 4 { Ok(()) } else { Err(stock.text) }
    })
    .await;
}

const ITEMS: [&str; 5] = ["mug", "gig", "stalls", "day", "kit"];
const HOLD_MEMBERS: &str = "id state buyer sold shipped replaces cart included line_count units";
const STOCK_MEMBERS: &str = "sold shipped on_hand allowance short";

/// Reads those records, and returns each path with the members that neither time nor a restore
/// changes. A backup has no events.
pub(crate) async fn note_reads(fleet: &Fleet, rounds: u32, has_events: bool) -> Value {
    let mut reads = Map::new();
    for item in (0..rounds).flat_map(|round| ITEMS.map(|stem| format!("{stem}-{round}"))) {
        let mut paths = vec![
            (format!("/v1/items/{item}"), "total includes".to_owned()),
            (format!("/v1/items/{item}/availability"), STOCK_MEMBERS.to_owned()),
            (format!("/v1/items/{item}/audit"), "sold shipped excess written_off".to_owned()),
            (format!("/v1/holds?item={item}"), HOLD_MEMBERS.to_owned()),
        ];
        if item.starts_with("mug") {
            let members = "delta on_hand shipped allowance reason".to_owned();
            paths.push((format!("/v1/items/{item}/adjustments"), members));
        } else if item.starts_with("stalls") {
            paths.push((format!("/v1/items/{item}/sections/A"), "on_request".to_owned()));
        }
        if has_events {
            let members = format!("type includes returned {HOLD_MEMBERS} {STOCK_MEMBERS}");
            paths.push((format!("/v1/events?item={item}"), members));
        }
        for (path, members) in paths {
            reads.insert(path.clone(), note(fleet, &path, &members).await);
        }
    }
    reads.into()
}

/// Reads a path, and returns the members with these names.
pub(super) async fn note(fleet: &Fleet, path: &str, members: &str) -> Value {
    let (body, mut values) = (fleet.read(fleet.running()[0], path).await.body, Map::new());
    collect(&body, "", &Vec::from_iter(members.split(' ')), &mut values);
    assert!(!values.is_empty(), "{path}: {body}");
    values.into()
}

/// Changes the limits and links an item, and adds their reads to `reads`.
pub(super) async fn add_growth(fleet: &Fleet, round: u32, reads: &mut Map<String, Value>) {
    let limits =
        json!({"items_per_shard": 70_000 + round, "sold_retention_ms": 99_000_000_000_u64});
    call("", "PUT /admin/v1/limits").json(limits).gets(200, fleet, 1).await;
    fleet.put_units(&format!("linked-{round}"), 50).await;
    let links = format!("/v1/items/linked-{round}/links");
    let own = fleet.read(1, &links).await.body["stock_id"].clone();
    for (peer, counter, units) in [(1, "sent", 20), (1, "accepted", 3), (2, "accepted", 0)] {
        let put = call("", &format!("PUT {links}/{peer:016x}"));
        put.json(json!({"stock_id": own, counter: units})).gets(200, fleet, 1).await;
    }
    for (path, members) in [
        (links, "stock_id total peer sent accepted"),
        ("/admin/v1/limits".to_owned(), "items_per_shard sold_retention_ms"),
    ] {
        reads.insert(path.clone(), note(fleet, &path, members).await);
    }
}

/// Adds the members with these names to `values`, each under its JSON pointer.
fn collect(value: &Value, at: &str, names: &[&str], values: &mut Map<String, Value>) {
    for (index, element) in value.as_array().into_iter().flatten().enumerate() {
        collect(element, &format!("{at}/{index}"), names, values);
    }
    for (name, member) in value.as_object().into_iter().flatten() {
        if names.contains(&name.as_str()) {
            values.insert(format!("{at}/{name}"), member.clone());
        } else {
            collect(member, &format!("{at}/{name}"), names, values);
        }
    }
}

/// Checks that the reads of [`note_reads`] have their answers. Later builds may add members.
pub(crate) async fn check_reads(fleet: &Fleet, reads: &Value) {
    for (path, values) in reads.as_object().into_iter().flatten() {
        let body = fleet.read(fleet.running()[0], path).await.body;
        for (at, value) in values.as_object().expect("an object") {
            assert_eq!(body.pointer(at), Some(value), "{at} of {path}: {body}");
        }
    }
}
