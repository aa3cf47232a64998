//! A platform's many tenants on real nodes: their feed, their list, their export and their end.

mod deletion;
mod export;
mod feed;

use serde_json::{Value, json};

use crate::backup::{exits, report_of};
use crate::changes::clerk::{Clerk, says};
use crate::harness::{Fleet, Plan};
use crate::homes::Till;

/// Shows each tenant as `name state items/held/sold/to_ship`.
fn tenant_list(fleet: &Fleet) -> Vec<String> {
    let show = |tenant: &Value| {
        let [name, state] = ["tenant", "state"].map(|it| tenant[it].as_str().expect("text"));
        let figures = ["items", "held", "sold", "to_ship"].map(|it| tenant[it].to_string());
        format!("{name} {state} {}", figures.join("/"))
    };
    let list = report_of(fleet, "tenant list", 0);
    list["tenants"].as_array().expect("a list").iter().map(show).collect()
}

/// Reads all events that a clerk's tenant can see.
async fn events_of(shop: Clerk<'_>) -> Vec<Value> {
    shop.fleet.settle().await;
    let mut events = Vec::new();
    let mut line = "GET /v1/events?limit=10000".to_owned();
    loop {
        let page = shop.grant(&line, Value::Null).await;
        events.extend_from_slice(page["events"].as_array().expect("a list"));
        if page["more"] == false {
            return events;
        }
        line = format!("GET /v1/events?after={}", page["next"].as_str().expect("a cursor"));
    }
}

#[tokio::test]
async fn list_has_every_tenant_with_its_stock_on_all_shards() {
    let fleet = Fleet::start(Plan::new(1, 3).by_item()).await;
    let busy = Clerk::of(&fleet, "busy");
    busy.stock("mug=9 cap=9 pen=9 ticket=9").await;
    busy.sell("paid", "mug=2 ticket=3").await;
    says(busy.place("unpaid", "cap pen=3").await, "201");
    let spread = json!({"total": 9, "buckets": 3});
    Till::of(&fleet, "spread").define("pass", spread).await;
    exits(&fleet, "tenant set limited --holds 7", 0);
    // A mere read makes no tenant.
    Clerk::of(&fleet, "curious").read("/v1/items").await;
    Till::of(&fleet, "busy").has_taken("mug", [0, 2]).await;
    Till::of(&fleet, "busy").has_taken("ticket", [0, 3]).await;

    let expected = ["busy open 4/4/5/2", "limited open 0/0/0/0", "spread open 1/0/0/0"];
    assert_eq!(tenant_list(&fleet), expected);
    let table = exits(&fleet, "tenant list", 0).stdout;
    assert!(["busy", "limited", "spread"].iter().all(|name| table.contains(name)), "{table}");
}
