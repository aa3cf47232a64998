//! A file of paid sales that reaches back into the history, and the books of such a shop.

use std::fs;

use serde_json::{Value, json};

use super::{OldShop, plan, report};
use crate::backup::serve;
use crate::changes::clerk::{has, says};
use crate::homes::Till;
use crate::sales::{Accountant, read_rows};

const HEADER: &str = "item,buyer,key,quantity,as_order,shipped,checkout_refunded,replaces,\
                      returns,returns_item,returns_restock\n";

/// Three filed orders, and the lost exchange of a mug for a cap.
const PAID: &str = "mug,ann,o0,1,yes,1,no,,,,\ncap,ann,o0,1,yes,1,no,,,,\n\
                    mug,ann,o1,1,yes,1,no,,,,\ncap,ann,o1,1,yes,1,no,,,,\n\
                    mug,ann,o2,1,yes,1,no,,,,\ncap,ann,o2,1,yes,1,no,,,,\n\
                    cap,ann,swap,1,yes,0,no,key:o0,1,mug,yes\n";
const CONTRADICTIONS: &str = "mug,ann,o1,2,yes,0,no,,,,\nmug,ann,o2,1,yes,0,yes,,,,\n";

#[tokio::test]
async fn file_of_nine_years_sells_nothing_twice_and_the_books_add_up() {
    let Some(mut shop) = Box::pin(OldShop::filed(plan(1), 3)).await else { return };
    for (name, rows) in [("paid.csv", PAID), ("wrong.csv", CONTRADICTIONS)] {
        fs::write(shop.fleet.dir().join(name), format!("{HEADER}{rows}")).expect("written");
    }
    for line in ["backup --to backup", "item pause mug", "item pause cap"] {
        shop.exits(line, 0);
    }
    let refused = report(&shop, "sales record --from wrong.csv", 1)["refused"].to_string();
    assert!(refused.contains("other items or units") && refused.contains("is sold"), "{refused}");
    has(&report(&shop, "sales record --from paid.csv", 0), json!({"known": 6, "recorded": 1}));
    Box::pin(shop.clerk(1).has_sold("mug=2 cap=4")).await;
    assert_eq!(shop.records(1).await, 5, "only the exchange and its predecessor");

    shop.fleet.kill(1);
    let old = shop.fleet.data_dir(1).display().to_string();
    let line =
        format!("recover {old} --to other --accept-loss --yes --despite-majority --sales paid.csv");
    has(&report(&shop, &line, 0)["sales"], json!({"known": 7, "placed": 0}));
    let restored = report(&shop, "restore backup --to new --accept-loss --yes --sales paid.csv", 0);
    has(&restored["sales"], json!({"known": 6, "placed": 1, "shipped": 0}));
    Box::pin(serve(&mut shop.fleet, 1, "new")).await;
    assert_eq!(shop.records(1).await, 5);

    let mut books = Accountant::new(&shop.fleet, "books");
    books.rows = read_rows(&shop.fleet.dir().join("new.books.csv"), b',');
    let (line, parcel) = (&shop.orders[1]["lines"][0], json!({"after_shipment": true}));
    Box::pin(shop.clerk(1).does(line, "return", parcel)).await;
    assert_eq!(books.next("--accept-gap", "item units reference"), ["mug|-1|o1"]);
    assert_eq!([books.units_of("mug"), books.units_of("cap")], [1, 4]);
    Box::pin(shop.clerk(1).has_sold("mug=1 cap=4")).await;

    shop.fleet.kill(1);
    shop.volumes(1).iter().for_each(|volume| fs::remove_file(volume).expect("removed"));
    shop.fleet.start_node(1);
    shop.fleet.wait_ready().await;
    let rows = json!({"rows": [{"item": "mug", "buyer": "ann", "key": "o2", "quantity": 1}]});
    let request = crate::access::call("", "POST /v1/sales:check").json(rows);
    let answer = request.on(&mut shop.fleet.caller(1)).await;
    assert_eq!((answer.status, answer.slug()), (503, "not-serving"), "{}", answer.text);
}

#[tokio::test]
async fn old_row_is_recorded_unless_a_filed_order_looks_like_it() {
    let Some(shop) = Box::pin(OldShop::filed(plan(1), 2)).await else { return };
    // The nodes' clock is nine years ahead.
    let then = jiff::Timestamp::now() + jiff::SignedDuration::from_mins(1);
    let rows = ["eve,lost,lost", "Ann,O0,x", "ann,other,o1"]
        .map(|it| format!("mug,{it},1,yes,{then:.0}\n"));
    let header = "item,buyer,key,order_reference,quantity,as_order,checkout_paid_at\n";
    fs::write(shop.fleet.dir().join("paid.csv"), [header, &rows.concat()].concat())
        .expect("written");
    for line in ["backup --to backup", "item pause mug"] {
        shop.exits(line, 0);
    }
    let online = report(&shop, "sales record --from paid.csv", 1);
    let offline = &report(&shop, "restore backup --closed --sales paid.csv", 4)["sales"];
    assert_eq!([&online["recorded"], &offline["placed"]], [1, 1], "{online} {offline}");
    for listed in [&online["refused"], &offline["unfit"]].map(Value::to_string) {
        assert!(listed.contains("looks like") && listed.contains("but another key"), "{listed}");
    }
}

/// The line on the other shard passed for forgotten, so its row was known with any quantity.
#[tokio::test]
async fn filed_line_is_compared_on_any_shard() {
    let mut plan = plan(1);
    plan.shards = 2;
    let Some(mut shop) = Box::pin(OldShop::start(plan)).await else { return };
    let (clerk, till) = (shop.clerk(1), Till::of(&shop.fleet, "default"));
    till.define("pass", json!({"total": 40, "buckets": 2})).await;
    let mut file = HEADER.to_owned();
    for buyer in till.buyers_by_bucket("pass").await {
        for paid in [1, 2] {
            let body = json!({"buyer": buyer, "lines": [{"item": "pass", "quantity": 1}]});
            let placed = Box::pin(clerk.send("POST /v1/orders", &format!("k{paid}"), body)).await;
            Box::pin(clerk.does(&says(placed, "201"), "confirm", json!({}))).await;
            file += &format!("pass,{buyer},k{paid},{paid},yes,0,no,,,,\n");
        }
    }
    fs::write(shop.fleet.dir().join("paid.csv"), file).expect("written");
    shop.file_after(super::NINE_YEARS).await;
    for line in ["backup --to backup", "item pause pass"] {
        shop.exits(line, 0);
    }
    has(&report(&shop, "sales record --from paid.csv", 1), json!({"known": 2, "recorded": 0}));
    let restored = report(&shop, "restore backup --closed --sales paid.csv", 4);
    has(&restored["sales"], json!({"known": 2, "placed": 0}));
}
