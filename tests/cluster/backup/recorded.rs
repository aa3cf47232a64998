//! Paid sales that a restore or a running cluster records, as the shop's programs then see them.

use std::fs;

use serde_json::{Value, json};

use super::{exits, report_of, serve};
use crate::access::{OPERATOR, call, secured, token};
use crate::cart_rules::hall;
use crate::harness::{Answer, Fleet, Plan, SOON, verb_path, wait_for};
use crate::sales::{change, place, sell};

/// Sends an order of the buyer `who`, who is also its key, to `ITEM/holds` or `ITEM/sales`.
pub(super) async fn send(
    fleet: &Fleet,
    path: &str,
    who: &str,
    body: &Value,
    status: u16,
) -> Answer {
    let (mut body, node) = (body.clone(), *fleet.ids().end());
    body["buyer"] = json!(who);
    let answer = fleet.insist(node, &format!("/v1/items/{path}"), who, &body).await;
    assert_eq!(answer.status, status, "{path} {body}: {}", answer.text);
    answer
}

pub(super) async fn figure(fleet: &Fleet, item: &str, name: &str) -> u64 {
    let path = format!("/v1/items/{item}/availability?consistency=linearizable");
    fleet.read(1, &path).await.body[name].as_u64().unwrap_or(0)
}

pub(super) fn cart() -> Value {
    json!({"quantity": 1, "reference": "r", "lines": [{"item": "cup", "quantity": 2}]})
}

/// The item, the buyer and the body of each paid order. The cluster never sees the `lost` ones.
fn orders() -> Vec<(&'static str, &'static str, Value)> {
    let mut brief = cart();
    brief["ttl_ms"] = json!(1_000);
    vec![
        ("mug", "expired-cart", brief),
        ("mug", "held-cart", cart()),
        ("mug", "lost-cart", cart()),
        ("mug", "held", json!({"quantity": 1})),
        ("mug", "lost", json!({"quantity": 1, "ttl_ms": 5_000, "reference": "r"})),
        ("set", "held-bundle", json!({"quantity": 1})),
        ("set", "lost-bundle", json!({"quantity": 1, "reference": "r"})),
        ("gig", "waiting", json!({"quantity": 1, "wait_ms": 600_000})),
        ("gig", "lost-wait", json!({"quantity": 1, "wait_ms": 600_000})),
        ("hall", "lost-seat", json!({"quantity": 1})),
    ]
}

const SOLD: [(&str, u64); 5] = [("mug", 5), ("cup", 8), ("set", 2), ("gig", 2), ("hall", 1)];

/// Places the orders that are not lost, and writes all into `paid.csv`. Returns the expired cart.
pub(super) async fn open_shop(fleet: &Fleet) -> Value {
    fleet.put_units("mug", 9).await;
    fleet.put_units("cup", 9).await;
    fleet.put_item("set", &json!({"total": 9, "includes": [{"item": "cup"}]})).await;
    fleet.put_item("gig", &json!({"total": 0, "limit_per_buyer": 1, "waiting": {}})).await;
    hall(fleet, "hall", json!({"rows": [{"numbers": [1, 3]}]})).await;
    let (mut file, mut holds) = ("item,buyer,key,quantity,seats\n".to_owned(), Vec::new());
    for (item, who, body) in orders() {
        if body["lines"].is_array() {
            file += &format!("cup,{who},{who},2,\n");
        }
        file += &format!("{item},{who},{who},1,{}\n", if item == "hall" { "s.3" } else { "" });
        if !who.starts_with("lost") {
            let status = if item == "gig" { 202 } else { 201 };
            holds.push(send(fleet, &format!("{item}/holds"), who, &body, status).await.body);
        }
    }
    fs::write(fleet.dir().join("paid.csv"), file).expect("written");
    wait_for("the brief cart expires", SOON, async || {
        let held = figure(fleet, "cup", "held").await;
        if held == 3 { Ok(()) } else { Err(held.to_string()) }
    })
    .await;
    holds.remove(0)
}

pub(super) async fn set_all(fleet: &Fleet, verb: &str) {
    for (item, _) in SOLD {
        let answer = fleet.insist(1, &format!("/v1/items/{item}/{verb}"), verb, &json!({})).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
    }
}

/// Checks that each order reads as sold at every door, and that no repetition sells more.
async fn all_are_sold(fleet: &Fleet, expired: &Value) {
    for verb in ["pause", "resume"] {
        set_all(fleet, verb).await;
        for (item, who, mut body) in orders() {
            let again = send(fleet, &format!("{item}/holds"), who, &body, 409).await;
            assert_eq!(again.slug(), "hold-confirmed", "{who}: {}", again.text);
            send(fleet, &format!("{item}/sales"), who, &body, 200).await;
            (body["item"], body["buyer"], body["key"]) = (json!(item), json!(who), json!(who));
            body["op"] = json!("place");
            let result =
                fleet.insist(1, "/v1/holds:batch", "k", &json!({"operations": [body]})).await;
            let result = &result.body["results"][0];
            assert_eq!(result["problem"]["type"], "/problems/hold-confirmed", "{who}: {result}");
        }
        assert_eq!(report_of(fleet, "sales record --from paid.csv", 0)["known"], 13);
    }
    let sale = change(fleet, expired, "confirm", json!({})).await;
    let old = fleet.read_hold(1, expired["id"].as_str().expect("an id")).await;
    assert_eq!((&sale["state"], &sale["id"]), (&json!("sold"), &old.body["replaced_by"]));
    for verb in ["ship", "return"] {
        let path = verb_path(expired["id"].as_str().expect("an id"), verb);
        let refused = fleet.insist(1, &path, verb, &json!({"lines": true})).await;
        assert_eq!(refused.slug(), "hold-confirmed", "{}", refused.text);
        assert_eq!(refused.body["hold"]["id"], sale["id"]);
    }
    for (item, sold) in SOLD {
        assert_eq!(figure(fleet, item, "sold").await, sold, "{item}");
    }
    assert_eq!(figure(fleet, "gig", "short").await, 2);
    exits(fleet, "audit", 0);
}

fn books_add_up(fleet: &Fleet, file: &Value) {
    let books = fs::read_to_string(fleet.dir().join(file.as_str().expect("a path"))).expect("text");
    for (item, sold) in SOLD {
        let rows = books.lines().map(|row| row.split(',').collect::<Vec<_>>());
        let own = rows.filter(|row| row[3] == format!("{item:?}"));
        assert_eq!(own.flat_map(|row| row[5].parse::<u64>()).sum::<u64>(), sold, "{books}");
    }
}

#[tokio::test]
async fn restored_orders_read_as_sold_and_open_the_books() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    let expired = open_shop(&fleet).await;
    exits(&fleet, "backup --to backup", 0);
    // The restore finds the line of the expired cart without its row.
    let rows = fs::read_to_string(fleet.dir().join("paid.csv")).expect("a file");
    let rows = rows.replace("cup,expired-cart,expired-cart,2,\n", "");
    fs::write(fleet.dir().join("most.csv"), rows).expect("written");
    fleet.kill(1);
    let report = report_of(&fleet, "restore backup --to a --accept-loss --yes --sales most.csv", 4);
    assert_eq!(report["sales"]["unfit"], json!([]));
    assert_eq!(report["left"]["doubts"][0]["units_over"], 2, "{report}");
    books_add_up(&fleet, &report["books_file"]);
    serve(&mut fleet, 1, "a").await;
    all_are_sold(&fleet, &expired).await;
    let larger = json!({"quantity": 1, "lines": [{"item": "cup", "quantity": 3}]});
    send(&fleet, "mug/sales", "expired-cart", &larger, 422).await;

    // The shop forgets `--sales`, and makes up for it. Then that cluster is lost too.
    fleet.kill(1);
    exits(&fleet, "restore backup --to b --accept-loss --no-sales --yes", 0);
    serve(&mut fleet, 1, "b").await;
    assert_eq!(report_of(&fleet, "sales record --from paid.csv", 0)["recorded"], 13);
    all_are_sold(&fleet, &expired).await;
    fleet.kill(1);
    let report = report_of(&fleet, "recover b --sales paid.csv", 4);
    assert_eq!(report["sales"]["known"], 13, "{report}");
}

#[tokio::test]
async fn running_cluster_records_each_kind_of_order_once_and_only_while_paused() {
    let fleet = Fleet::start(Plan::new(3, 2).by_item().calm()).await;
    let (expired, one) = (open_shop(&fleet).await, json!({"quantity": 1}));
    let released = send(&fleet, "mug/holds", "released", &one, 201).await.body;
    change(&fleet, &released, "release", json!({})).await;
    send(&fleet, "mug/holds", "refunded", &cart(), 201).await;
    let void = json!({"item": "mug", "buyer": "void"});
    fleet.insist(1, "/v1/receipts/void/void", "void", &void).await;
    assert!(send(&fleet, "mug/sales", "lost", &one, 422).await.text.contains("paused"));
    exits(&fleet, "item pause mug", 0);
    assert_eq!(send(&fleet, "mug/sales", "lost-cart", &cart(), 422).await.body["item"], "cup");
    set_all(&fleet, "pause").await;
    assert_eq!(send(&fleet, "mug/sales", "released", &one, 409).await.slug(), "hold-released");
    assert_eq!(send(&fleet, "mug/sales", "void", &one, 409).await.slug(), "key-voided");
    send(&fleet, "mug/sales", "expired-cart", &one, 422).await;
    let refund = json!({"item": "mug", "buyer": "refunded"});
    let ended = fleet.insist(2, "/v1/receipts/refunded/refund", "-", &refund).await;
    assert_eq!(ended.body["hold"]["state"], "released", "{}", ended.text);
    send(&fleet, "mug/sales", "held", &json!({"quantity": 2}), 422).await;
    send(&fleet, "hall/sales", "lost-seat", &one, 422).await;
    exits(&fleet, "sales record hall --key lost-seat --buyer lost-seat --units s.3", 0);
    exits(&fleet, "sales record hall --key rival --units s.3", 1);
    let operation = |(item, who, mut body): (&str, &str, Value)| {
        (body["item"], body["buyer"], body["key"]) = (json!(item), json!(who), json!(who));
        body["op"] = json!("sale");
        body
    };
    let results = fleet.place_batch(2, &Vec::from_iter(orders().into_iter().map(operation))).await;
    assert_eq!(results.iter().filter(|it| it["status"] == 201).count(), 9, "{results:?}");
    assert_eq!(send(&fleet, "mug/sales", "lost", &cart(), 422).await.body["line"], 0);
    all_are_sold(&fleet, &expired).await;
    books_add_up(&fleet, &report_of(&fleet, "sales export --to books", 0)["files"][0]["path"]);
    fleet.digests_equal().await;
}

#[tokio::test]
async fn paid_sale_passes_a_draw_and_a_limit_and_pulls_the_units_of_a_spread_item() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    let (sale, draw) = (json!({"opens_at": "2099-01-01T00:00:00Z"}), json!({"source": "dice"}));
    let rules = json!({"total": 1, "limit_per_buyer": 1, "sale": sale, "draw": draw});
    fleet.put_item("gig", &rules).await;
    exits(&fleet, "item create wide --total 6 --buckets 2", 0);
    for item in ["gig", "wide"] {
        exits(&fleet, &format!("item pause {item}"), 0);
        send(&fleet, &format!("{item}/sales"), "ann", &json!({"quantity": 6}), 201).await;
    }
    send(&fleet, "wide/sales", "bob", &json!({"quantity": 1}), 409).await;
    send(&fleet, "gig/sales", "bob", &json!({"quantity": (1_u64 << 53) - 1}), 422).await;
    exits(&fleet, "audit", 0);
}

#[tokio::test]
async fn restore_refuses_older_revisions_and_a_recreated_item_keeps_its_sales() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("mug", 5).await;
    hall(&fleet, "hall", json!({"rows": [{"numbers": [1, 3]}]})).await;
    exits(&fleet, "backup --to backup", 0);
    fleet.put_units("new", 100).await;
    let numbers = async |fleet: &Fleet| {
        let mut all = Vec::new();
        for path in ["mug", "new", "hall/sections/s"] {
            all.push(fleet.read(1, &format!("/v1/items/{path}")).await.number_of("revision"));
        }
        let id = async |item| fleet.read(1, &format!("/v1/items/{item}/links")).await.body;
        (all, [id("mug").await["stock_id"].take(), id("new").await["stock_id"].take()])
    };
    let (old, old_ids) = numbers(&fleet).await;
    fleet.kill(1);
    fs::write(fleet.dir().join("paid.csv"), "item,buyer,key,quantity,shipped\nnew,ann,k,50,7\n")
        .expect("written");
    exits(&fleet, "restore backup --to a --accept-loss --yes --sales paid.csv", 4);
    serve(&mut fleet, 1, "a").await;
    exits(&fleet, "sales record --from paid.csv", 1);
    for line in [
        "item create new --total 0",
        "item pause new",
        "sales record --from paid.csv",
        "item adjust new --delta 100",
        "item resume new",
    ] {
        exits(&fleet, line, 0);
    }
    assert_eq!(figure(&fleet, "new", "available").await, 50);
    assert_eq!(fleet.read(1, "/v1/holds?item=new").await.body["holds"][0]["shipped"], 7);
    let (new, new_ids) = numbers(&fleet).await;
    assert!(new.iter().zip(&old).all(|(new, old)| *new > old + 1_000_000), "{old:?} {new:?}");
    assert!(new_ids[0] == old_ids[0] && new_ids[1] != old_ids[1]);
    // The pause alone would have led to this revision, as would one lost change.
    let count = call("", "POST /v1/items/mug/adjustments").key("count");
    let count = count.header("If-Match", &format!("\"{}\"", old[0] + 1));
    count.json(json!({"on_hand": 9, "shipped": 0})).gets(412, &fleet, 1).await;
}

#[tokio::test]
async fn lost_exchanges_of_a_line_and_of_a_parcel_are_repeated() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    fleet.put_units("mug", 5).await;
    fleet.put_units("cup", 3).await;
    let held = send(&fleet, "mug/holds", "ann", &cart(), 201).await.body;
    let line = change(&fleet, &held, "confirm", json!({})).await["lines"][0].take();
    let parcel = sell(&fleet, "mug", json!({"quantity": 1})).await;
    change(&fleet, &parcel, "ship", json!({})).await;
    let three = send(&fleet, "mug/holds", "di", &json!({"quantity": 3}), 201).await.body;
    change(&fleet, &three, "confirm", json!({})).await;
    change(&fleet, &three, "ship", json!({"shipped": 1})).await;
    change(&fleet, &three, "return", json!({"after_shipment": true})).await;
    place(&fleet, "cup", json!({"quantity": 1})).await;
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);
    let rows = format!(
        "item,buyer,key,quantity,replaces,returns,shipped\nmug,ann,ann,1,,,\ncup,ann,ann,2,,,\n\
         cup,bob,bob,1,{},1,\nmug,cy,cy,1,{},1,\nmug,di,di,3,,,3\n",
        line["id"], parcel["id"]
    );
    fs::write(fleet.dir().join("paid.csv"), rows).expect("written");
    // The file does not say whether the parcel was restocked.
    exits(&fleet, "restore backup --to a --accept-loss --yes --sales paid.csv", 4);
    serve(&mut fleet, 1, "a").await;
    let returns = json!({"hold": line["id"], "quantity": 1, "restock": false});
    let gift = json!({"quantity": 1, "confirm": true, "returns": returns});
    assert_eq!(send(&fleet, "cup/holds", "bob", &gift, 409).await.slug(), "hold-confirmed");
    send(&fleet, "cup/sales", "eve", &gift, 201).await;
    for (item, name, units) in [("mug", "sold", 4), ("cup", "sold", 2), ("cup", "short", 1)] {
        assert_eq!(figure(&fleet, item, name).await, units, "{name} of {item}");
    }
    assert_eq!(change(&fleet, &three, "confirm", json!({})).await["shipped"], 3);
    assert_eq!(change(&fleet, &parcel, "confirm", json!({})).await["came_back"], 1);
    exits(&fleet, "audit", 0);
}

#[tokio::test]
async fn sale_in_a_batch_needs_the_scope_configure() {
    let fleet = secured(Plan::new(1, 1)).await;
    call(OPERATOR, "PUT /v1/items/mug").json(json!({"total": 1})).gets(201, &fleet, 1).await;
    call(OPERATOR, "POST /v1/items/mug/pause").gets(200, &fleet, 1).await;
    let batch = json!({"operations": [{"op": "sale", "item": "mug", "key": "k", "quantity": 1}]});
    for (scopes, status) in [(&["sell"][..], 403), (&["sell", "configure"], 201)] {
        let batch =
            call(&token(&fleet, None, scopes).await, "POST /v1/holds:batch").json(batch.clone());
        assert_eq!(batch.gets(200, &fleet, 1).await.body["results"][0]["status"], status);
    }
}
