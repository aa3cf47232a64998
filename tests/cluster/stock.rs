//! The dashboard's document, `/v1/stock`, and the totals in `/metrics`.

use serde_json::{Value, json};

use crate::harness::{Answer, Fleet, Plan, SOON, wait_for};

fn names(page: &Answer) -> Vec<&str> {
    let items = page.body["items"].as_array().expect("a page");
    items.iter().filter_map(|item| item["item"].as_str()).collect()
}

#[tokio::test]
async fn stock_is_paged_summed_over_buckets_and_private_to_its_tenant() {
    let fleet = Fleet::start(Plan::new(1, 3).by_item()).await;
    for item in ["a", "b", "b1", "c"] {
        fleet.put_units(item, 5).await;
    }
    fleet.put_item("b2", &json!({"total": 900, "buckets": 3})).await;
    let (mut caller, other) = (fleet.caller(1), [("Holdfast-Tenant", "other")]);
    caller.send("PUT", "/v1/items/b0", &other, Some(&json!({"total": 1}))).await.expect("made");
    fleet.place(1, "a", "k", &json!({"quantity": 1})).await;
    for buyer in 0..9 {
        let order = json!({"quantity": 10, "buyer": buyer.to_string()});
        wait_for("the bucket has stock", SOON, async || {
            let placed = fleet.place(1, "b2", "k", &order).await;
            if placed.status < 300 { Ok(()) } else { Err(placed.text) }
        })
        .await;
    }
    for (query, expected, next) in [
        ("", vec!["a", "b", "b1", "b2", "c"], Value::Null),
        ("limit=2&cursor=a", vec!["b", "b1"], json!("b1")),
        ("limit=3&prefix=b", vec!["b", "b1", "b2"], Value::Null),
        ("prefix=b&cursor=b", vec!["b1", "b2"], Value::Null),
        ("prefix=%C3%BC", vec![], Value::Null),
        ("order=busy", vec!["b2", "a"], Value::Null),
        ("order=busy&limit=1", vec!["b2"], Value::Null),
    ] {
        let page = fleet.read(1, &format!("/v1/stock?{query}")).await;
        assert_eq!((names(&page), &page.body["next_cursor"]), (expected, &next), "{query}");
    }
    let spread = fleet.read(1, "/v1/stock?prefix=b2").await;
    let units = |name: &str| spread.body["items"][0][name].as_u64().expect("units");
    assert_eq!((units("held"), units("available") + units("in_transit")), (90, 810));
    for (path, expected) in [("/v1/stock", vec!["b0"]), ("/v1/stock?order=busy", vec![])] {
        assert_eq!(names(&caller.send("GET", path, &other, None).await.expect("read")), expected);
    }
    for query in ["limit=1001", "order=x", "order=busy&cursor=a", "prefix="] {
        assert_eq!(fleet.read(1, &format!("/v1/stock?{query}")).await.status, 400, "{query}");
    }

    // A deleted item leaves the ranking and, once it is erased, the totals.
    let hold = fleet.place(1, "c", "k", &json!({"quantity": 1})).await;
    fleet.confirm(1, hold.text_of("id"), "k").await;
    assert_eq!(fleet.metrics(1).await.sum("holdfast_units", &["sold"]), 1.0);
    assert_eq!(
        caller
            .send("DELETE", "/v1/items/c?erase_sales=true", &[], None)
            .await
            .expect("sent")
            .status,
        200
    );
    fleet.put_units("c", 5).await;
    assert_eq!(names(&fleet.read(1, "/v1/stock?order=busy").await), ["b2", "a"]);
    wait_for("the item is erased", SOON, async || {
        let sold = fleet.metrics(1).await.sum("holdfast_units", &["sold"]);
        if sold == 0.0 { Ok(()) } else { Err(sold.to_string()) }
    })
    .await;
}

#[tokio::test]
async fn metrics_show_each_change_at_once_and_the_failures_tolerated() {
    let mut fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    fleet.put_units("a", 5).await;
    let leader = fleet.leader_of("a").await;
    for held in 1..=5 {
        fleet.place(leader, "a", &held.to_string(), &json!({"quantity": 1})).await;
        assert_eq!(fleet.metrics(leader).await.sum("holdfast_units", &["held"]), f64::from(held));
    }
    for (expected, victim) in [1.0, 0.0].into_iter().zip(fleet.others(leader)) {
        wait_for("the gauge follows", SOON, async || {
            let gauge = fleet.metrics(leader).await.sum("holdfast_failures_tolerated", &[]);
            if gauge == expected { Ok(()) } else { Err(gauge.to_string()) }
        })
        .await;
        fleet.kill(victim);
    }
}

#[tokio::test]
async fn only_browsers_get_the_dashboard() {
    let fleet = Fleet::start_empty(Plan::new(1, 1)).await;
    let root = async |accept| {
        fleet.caller(1).send("GET", "/", &[("Accept", accept)], None).await.expect("an answer")
    };
    let java = "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2";
    for accept in ["*/*", "application/json, text/html", "text/html;q=0", java] {
        assert_eq!(root(accept).await.body["name"], "holdfast", "{accept}");
    }
    let page = root("text/html,application/xhtml+xml,*/*;q=0.8").await;
    assert!(page.text.starts_with("<!doctype html>") && page.text.len() < 150_000);
    let policy = page.header("content-security-policy").expect("a policy");
    assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
    assert_eq!(page.header("vary"), Some("Accept"));
}
