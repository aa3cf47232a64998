//! The released Python checkout repeats paid orders after their exchange and after a restore.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::Build;
use crate::backup::{exits, report_of, serve, writing_to};
use crate::cart_rules::hall;
use crate::harness::{Fleet, Plan, finish};
use crate::sales::{place, post};

const SHOP: &str = r#"
import json, sys
from checkout import charge, refund
from holdfast import Client, Sold
for item, who, terms in json.loads(sys.argv[2]):
    purchase, is_first = {"item": item, "buyer": who, **terms}, sys.argv[3] == "false"
    client = Client(sys.argv[1])
    result = client.checkout(purchase, key=who, charge=charge, refund=refund, first_try=is_first)
    print("sold" if isinstance(result, Sold) else result)
"#;
const ITEMS: [&str; 4] = ["gig", "hall", "mug", "cup"];

/// An item, a buyer who is also the key, and further terms.
type PaidOrder = (&'static str, String, Value);

/// Places a wait, the best seat, the seat `number` and a cart. The wait has no unit yet.
async fn place_orders(fleet: &Fleet, number: u32) -> Vec<PaidOrder> {
    let mut orders = Vec::new();
    for (item, terms) in [
        ("gig", json!({"wait_ms": 600_000})),
        ("hall", json!({"row": "A"})),
        ("hall", json!({"units": [format!("s.B.{number}")]})),
        ("mug", json!({"reference": "r", "lines": [{"item": "cup", "quantity": 1}]})),
    ] {
        let (who, mut body) = (format!("order-{number}-{}", orders.len()), terms.clone());
        (body["buyer"], body["quantity"]) = (json!(who), json!(1));
        let placed = fleet.place(1, item, &who, &body).await;
        assert_eq!(placed.status, if item == "gig" { 202 } else { 201 }, "{}", placed.text);
        orders.push((item, who, terms));
    }
    orders
}

#[track_caller]
fn says_sold(fleet: &Fleet, orders: &[PaidOrder]) {
    for again in ["false", "true"] {
        let mut python = Command::new("python3");
        python.current_dir(Build::Released.binary().with_file_name("source/clients/python"));
        python.args(["-B", "-c", SHOP, &fleet.url(1), &json!(orders).to_string(), again]);
        let finished = finish(&mut python);
        assert_eq!(finished.stdout, "sold\n".repeat(orders.len()), "{}", finished.stderr);
    }
}

/// Returns the sold holds and lines of some orders.
async fn sales_of(fleet: &Fleet, orders: &[PaidOrder]) -> Vec<Value> {
    let mut sales = Vec::new();
    for item in ITEMS {
        let page = fleet.read(1, &format!("/v1/holds?item={item}&state=sold")).await.body;
        sales.extend(page["holds"].as_array().expect("holds").iter().cloned());
    }
    sales.retain(|sale| orders.iter().any(|(_, who, _)| sale["buyer"] == *who));
    assert_eq!(sales.len(), orders.len() / 4 * 5, "{sales:?}");
    sales
}

/// Passes on every unit of some orders to another buyer.
async fn exchange(fleet: &Fleet, orders: &[PaidOrder]) {
    for sale in sales_of(fleet, orders).await {
        let gift = json!({
            "buyer": "friend", "quantity": 1, "units": sale["units"], "confirm": true,
            "returns": {"hold": sale["id"], "quantity": 1},
        });
        place(fleet, sale["item"].as_str().expect("an item"), gift).await;
    }
}

pub(super) async fn repeat_paid_orders() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item().calm()).await;
    fleet.put_item("gig", &json!({"total": 0, "limit_per_buyer": 3, "waiting": {}})).await;
    let rows = ["A", "B"].map(|row| json!({"row": row, "numbers": [1, 9]}));
    hall(&fleet, "hall", json!({"rows": rows})).await;
    fleet.put_units("mug", 9).await;
    fleet.put_units("cup", 9).await;
    let early = place_orders(&fleet, 1).await;
    exits(&fleet, "item adjust gig --delta 1", 0);
    says_sold(&fleet, &early);
    exchange(&fleet, &early).await;
    says_sold(&fleet, &early);

    // The backup has the second orders unpaid, and lacks the third.
    let mut late = place_orders(&fleet, 2).await;
    exits(&fleet, "backup --to backup", 0);
    late.extend(place_orders(&fleet, 3).await);
    exits(&fleet, "item adjust gig --delta 2", 0);
    says_sold(&fleet, &late);
    let mut file = "item,buyer,key,quantity,seats\n".to_owned();
    for sale in sales_of(&fleet, &late).await {
        let (who, seat) = (&sale["buyer"], sale["units"][0].as_str().unwrap_or_default());
        file += &format!("{},{who},{who},1,{seat}\n", sale["item"]);
    }
    fs::write(fleet.dir().join("paid.csv"), file).expect("written");
    fleet.kill(1);
    let report = report_of(&fleet, &writing_to("new", "restore backup --sales paid.csv"), 4);
    assert_eq!(report["sales"]["unfit"], json!([]));
    serve(&mut fleet, 1, "new").await;

    let all = [early, late.clone()].concat();
    says_sold(&fleet, &all);
    exits(&fleet, "item adjust gig --delta 2", 0);
    for item in ITEMS {
        post(&fleet, &format!("/v1/items/{item}/resume"), json!({})).await;
    }
    says_sold(&fleet, &all);
    exchange(&fleet, &late).await;
    says_sold(&fleet, &all);
    for (item, sold) in ITEMS.into_iter().zip([3, 6, 3, 3]) {
        let stock = fleet.read(1, &format!("/v1/items/{item}/availability")).await;
        assert_eq!([stock.number_of("held"), stock.number_of("sold")], [0, sold], "{item}");
    }
}
