//! `item resume --from` on real nodes: tenants, spread items and tokens. The outages are in
//! `drills/resume.rs`.

use serde_json::{Value, json};

use crate::access::{OPERATOR, call, secured, token};
use crate::harness::{Fleet, Plan, holdfast, place_line};

/// Runs the command on the rows below the header `tenant,item`. An empty token is none.
pub(crate) fn resume(fleet: &Fleet, token: &str, rows: &str, timeout_ms: &str, code: i32) -> Value {
    let write = |name: &str, text: &str| {
        let file = fleet.dir().join(name);
        std::fs::write(&file, text).expect("the directory is writable");
        file.display().to_string()
    };
    let file = write("resume.csv", &format!("tenant,item\n{rows}"));
    let (url, token_file) = (fleet.url(1), write("token", token));
    let mut line = vec!["item", "resume", "--json", "--from", &file, "--url", &url];
    line.extend(["--timeout-ms", timeout_ms]);
    if !token.is_empty() {
        line.extend(["--token-file", &token_file]);
    }
    let done = holdfast(&line);
    assert_eq!(done.code, Some(code), "{}", done.output());
    serde_json::from_str(&done.stdout).expect("the output is JSON")
}

#[tokio::test]
async fn spread_items_of_each_tenant_that_the_token_serves_sell_again() {
    let fleet = secured(Plan::new(3, 3).by_item().calm()).await;
    let of = |tenant, line: &str| call(OPERATOR, line).header("Holdfast-Tenant", tenant);
    for tenant in ["one", "two"] {
        let item = json!({"total": 900, "buckets": 3});
        of(tenant, "PUT /v1/items/gig").json(item).gets(201, &fleet, 1).await;
        of(tenant, "POST /v1/items/gig/pause").gets(200, &fleet, 1).await;
    }
    let rows = "two,gig\none,gig\n";
    let reader = token(&fleet, None, &["read"]).await;
    for unfit in ["", &reader] {
        assert_eq!(resume(&fleet, unfit, rows, "20000", 1)["remaining"], 2);
    }
    let own = token(&fleet, Some("two"), &["configure"]).await;
    let report = resume(&fleet, &own, rows, "20000", 1);
    assert!(report["resumed"] == 1 && report["rows"][0]["row"] == 3, "{report}");
    assert_eq!(of("one", "GET /v1/items/gig").to(&fleet, 1).await.body["state"], "paused");

    assert_eq!(resume(&fleet, OPERATOR, rows, "20000", 0)["resumed"], 2);
    for (tenant, buyer) in (0..12).flat_map(|buyer| [("one", buyer), ("two", buyer)]) {
        let order = json!({"quantity": 1, "buyer": buyer.to_string()});
        let placement = of(tenant, &place_line("gig")).key("k").json(order);
        placement.gets(201, &fleet, 2).await;
    }
}
