//! The repair of an operator's mistake from a closed copy, beside the live cluster.

use serde_json::json;

use crate::access::call;
use crate::backup::{Job, exits, is_refused, names_in, serve};
use crate::harness::{Fleet, Plan, SOON, verb_path, wait_for};
use crate::sales::{change, sell};
use crate::webhooks::Receiver;

const COPY: usize = 2;

#[tokio::test]
async fn closed_copy_shows_a_deleted_item_sells_nothing_and_sends_no_webhook() {
    let receiver = Receiver::start().await;
    let plan = Plan::new(1, 2).by_item().spares(1).set("events.webhook_origins", &receiver.url);
    let mut fleet = Fleet::start(plan).await;
    fleet.put_item("gig", &json!({"total": 100, "buckets": 2})).await;
    fleet.put_units("shirt", 10).await;
    exits(&fleet, &format!("webhook set refunds {} --type hold.returned", receiver.url), 0);
    let shirt = sell(&fleet, "shirt", json!({"quantity": 2})).await;
    let mut job = Job::follow(&fleet, "").await;
    let mut sales = Vec::new();
    for buyer in ["ann", "bob", "cem", "dee"] {
        sales.push(sell(&fleet, "gig", json!({"quantity": 2, "buyer": buyer})).await);
    }
    let before = job.catch_up().await["to"].as_str().expect("a time").to_owned();
    wait_for("the item is deleted", SOON, async || {
        let answer = call("", "DELETE /v1/items/gig?erase_sales=true").to(&fleet, 1).await;
        if matches!(answer.status, 200 | 404) { Ok(()) } else { Err(answer.text) }
    })
    .await;
    job.catch_up().await;

    is_refused(
        &fleet,
        "restore backup --to new --accept-loss --no-sales --yes --again",
        2,
        &["alive", "--closed"],
    );
    assert_eq!(names_in(&fleet, ".", "new"), [""; 0]);
    exits(&fleet, "restore backup --to latest --closed", 0);
    serve(&mut fleet, COPY, "latest").await;
    call("", "GET /v1/items/gig").gets(404, &fleet, COPY).await;
    fleet.kill(COPY);

    exits(&fleet, &format!("restore backup --to copy --closed --until {before}"), 0);
    assert_eq!(names_in(&fleet, ".", ".resume.csv"), [""; 0]);
    serve(&mut fleet, COPY, "copy").await;
    assert_eq!(fleet.read(COPY, "/v1/items/gig/audit").await.number_of("sold"), 8);
    for sale in &sales {
        let hold = fleet.read_hold(COPY, sale["id"].as_str().unwrap()).await;
        assert_eq!((hold.text_of("state"), &hold.body["buyer"]), ("sold", &sale["buyer"]));
    }
    for item in ["gig", "shirt"] {
        exits(&fleet, &format!("item resume {item} --url {}", fleet.url(COPY)), 1);
        for buyer in 0..8 {
            let order = json!({"quantity": 1, "buyer": buyer.to_string()});
            let refused = fleet.place(COPY, item, "k", &order).await;
            assert!(refused.status == 409 && refused.text.contains("closed"), "{refused:?}");
        }
    }

    // Both clusters record a return, the copy first. Only that of the live cluster arrives.
    let path = verb_path(sales[0]["id"].as_str().unwrap(), "return");
    assert_eq!(fleet.insist(COPY, &path, "back", &json!({})).await.status, 200);
    wait_for("the copy's event, and its stopped webhook", SOON, async || {
        let events = fleet.read(COPY, "/v1/events?type=hold.returned").await;
        let hook = fleet.read(COPY, "/v1/webhooks/refunds").await;
        let is_so = events.body["events"][0].is_object() && hook.text_of("state") == "stopped";
        if is_so { Ok(()) } else { Err(format!("{} {}", events.text, hook.text)) }
    })
    .await;
    change(&fleet, &shirt, "return", json!({})).await;
    let events = receiver.next().await.respond("200 OK").await;
    assert_eq!(events[0]["data"]["id"], shirt["id"], "{events:?}");
}
