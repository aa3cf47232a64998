//! A region that stops selling, and the units that it has or gets back.

use serde_json::json;

use super::{MOVE, each, pair};
use crate::access::call;
use crate::backup::{Job, exits, is_refused};
use crate::harness::{SOON, wait_for};
use crate::sales::{change, place, sell};

const RETIRE: &str = "link retire regions.toml ticket --from eu --to us";

#[tokio::test]
async fn retired_region_keeps_no_free_travelling_released_or_returned_unit() {
    let [eu, us] = pair([100, 50]).await;
    exits(&eu, "item set ticket --limit-per-buyer 9", 0);
    let sale = sell(&eu, "ticket", json!({"quantity": 6, "buyer": "ann"})).await;
    let paid = place(&eu, "ticket", json!({"quantity": 2, "buyer": "bob"})).await;
    let unpaid = place(&eu, "ticket", json!({"quantity": 3, "buyer": "cy"})).await;
    let ids = each(&eu, "status", 0, "stock_id");
    let path = format!("PUT /v1/items/ticket/links/{}", ids[0].as_str().expect("an id"));
    call("", &path).json(json!({"stock_id": ids[1], "sent": 7})).gets(200, &us, 1).await;

    is_refused(&eu, RETIRE, 4, &["5 units in open holds", "can still return 6 sold units"]);
    assert_eq!(each(&eu, "run --once", 0, "free"), json!([0, 139]));
    assert_eq!(eu.read(1, "/v1/items/ticket").await.body["limit_per_buyer"], 9);
    let order = json!({"quantity": 1, "buyer": "dee"});
    assert_eq!(eu.place(1, "ticket", "k", &order).await.slug(), "sale-not-open");
    change(&eu, &paid, "confirm", json!({})).await;
    change(&eu, &unpaid, "release", json!({})).await;
    exits(&eu, RETIRE, 0);
    assert_eq!(each(&eu, "status", 0, "total"), json!([8, 142]));

    // A running link sends nothing back, and fetches even the last unit when it is needed.
    let _link = Job::start(&eu, "link run regions.toml ticket");
    change(&eu, &sale, "return", json!({"quantity": 1})).await;
    sell(&us, "ticket", json!({"quantity": 142})).await;
    wait_for("the returned unit has crossed", SOON, async || {
        let totals = each(&eu, "status", 0, "total");
        if totals == json!([7, 143]) { Ok(()) } else { Err(totals.to_string()) }
    })
    .await;
}

#[tokio::test]
async fn retirement_changes_nothing_unless_the_units_have_somewhere_to_go() {
    let [eu, mut us] = pair([10, 0]).await;
    is_refused(&eu, "link retire regions.toml ticket --from eu --to eu", 2, &["different"]);
    us.kill(1);
    is_refused(&eu, RETIRE, 3, &["ticket in us: ", "ticket in eu is unchanged"]);
    us.start_node(1);
    us.wait_ready().await;
    assert_eq!(each(&eu, "status", 0, "state"), json!(["open", "open"]));

    // A paused item whose sale has not begun must not sell when it is resumed.
    exits(&eu, "item set ticket --opens-at 2999-01-01T00:00:00Z", 0);
    exits(&eu, "item pause ticket", 0);
    exits(&eu, RETIRE, 0);
    exits(&eu, "item resume ticket", 0);
    is_refused(&eu, "link retire regions.toml ticket --from us --to eu", 1, &["ended in eu too"]);
    assert_eq!(each(&eu, "status", 0, "state"), json!(["over", "open"]));
    assert_eq!(each(&eu, "status", 0, "total"), json!([0, 10]));
}

/// "Move the units, then close" stranded those that the link had sent back, without a word.
#[tokio::test]
async fn moving_and_closing_names_the_stranded_units_and_the_way_to_sell_them() {
    let [eu, us] = pair([100, 0]).await;
    assert!(!exits(&eu, &format!("{MOVE} --quantity 1"), 0).stderr.contains("link retire"));
    assert!(exits(&eu, &format!("{MOVE} --quantity 99"), 0).stderr.contains("link retire"));
    assert_eq!(each(&eu, "run --once", 0, "free"), json!([5, 95]));
    let closed = exits(&eu, "item close ticket --yes", 0).stderr;
    assert!(closed.contains("its 5 free units") && closed.contains("link retire"), "{closed}");

    let remedy = "item adjust ticket --delta -5";
    is_refused(&eu, "link status regions.toml ticket", 4, &["closed in eu", remedy]);
    is_refused(&eu, RETIRE, 4, &[remedy]);
    Job::start(&eu, "link run regions.toml ticket").prints(remedy).await;
    exits(&eu, remedy, 0);
    exits(&us, "item adjust ticket --delta 5", 0);
    assert_eq!(each(&eu, "status", 0, "free"), json!([0, 100]));
}

/// Units went back to a retired region without a word, and a pause hid that its sale was over.
#[tokio::test]
async fn units_never_reach_or_stay_in_an_ended_sale_in_silence() {
    let [eu, us] = pair([11, 0]).await;
    let back = "link move regions.toml ticket --from us --to eu";
    let status = "link status regions.toml ticket";
    sell(&eu, "ticket", json!({"quantity": 1})).await;
    exits(&eu, RETIRE, 0);
    is_refused(&eu, &format!("{back} --quantity 3"), 1, &["has ended", "nothing was moved"]);
    exits(&eu, "item pause ticket", 0);
    is_refused(&eu, "link retire regions.toml ticket --from us --to eu", 1, &["ended in eu too"]);
    assert_eq!(each(&eu, "status", 0, "state"), json!(["paused", "open"]));
    is_refused(&eu, RETIRE, 0, &["can still return 1 sold unit"]);

    is_refused(&eu, &format!("{back} --quantity 3"), 0, &["nobody can buy"]);
    is_refused(&eu, status, 4, &["3 free units in eu", "paused", "link retire"]);
    assert_eq!(each(&eu, "run --once", 0, "free"), json!([3, 7]));
    exits(&eu, "item resume ticket", 0);
    exits(&eu, &format!("{back} --sent 3"), 0);
    is_refused(&eu, status, 0, &["3 free units in eu", "runs low"]);

    // After the sale has ended everywhere, one region may collect the rest.
    exits(&us, "item set ticket --closes-at 2020-01-01T00:00:00Z", 0);
    is_refused(&eu, &format!("{back} --quantity 7"), 0, &["nobody can buy"]);
    assert_eq!(exits(&eu, status, 0).stderr, "");
}
