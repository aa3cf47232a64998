//! One feed serves all tenants, and only a tenant that has lost events meets a gap.

use serde_json::{Value, json};

use super::events_of;
use crate::access::{OPERATOR, secured, shop, token};
use crate::backup::exits;
use crate::changes::clerk::{Clerk, has, says};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::orders::{cursor_now, each};
use crate::sales::{Accountant, sell_many};
use crate::webhooks::Receiver;

const WEBHOOK: &str = "PUT /v1/webhooks/platform";

#[tokio::test]
async fn feed_and_webhook_of_all_tenants_name_the_tenant_and_need_a_token_for_all() {
    let receiver = Receiver::start().await;
    let fleet = secured(Plan::new(1, 2).set("events.webhook_origins", &receiver.url)).await;
    let names = ["north", "south", "west"];
    let reader = token(&fleet, None, &["read"]).await;
    let platform = Clerk { token: &reader, ..Clerk::of(&fleet, "*") };
    let operator = Clerk { token: OPERATOR, ..platform };
    let webhook = json!({"url": receiver.url, "type": "hold.confirmed"});
    operator.grant(WEBHOOK, webhook.clone()).await;

    let mut expected = Vec::new();
    for tenant in names {
        let own = shop(&fleet, tenant, 9).await;
        let own = Clerk { token: &own, ..Clerk::of(&fleet, tenant) };
        let hold = own.grant("POST /v1/items/ticket/holds", json!({"quantity": 1})).await;
        own.does(&hold, "confirm", json!({})).await;
        let delivered = receiver.next().await.respond("200 OK").await;
        assert_eq!(each(&json!(delivered), "tenant"), json!([tenant]));
        has(&delivered[0]["data"], json!({"id": hold["id"], "state": "sold"}));

        let greedy = Clerk { tenant: "*", ..own };
        says(greedy.send("GET /v1/events", "k", Value::Null).await, "403 forbidden");
        says(greedy.send(WEBHOOK, "k", webhook.clone()).await, "403 forbidden");
        has(&own.grant("GET /v1/webhooks", Value::Null).await, json!({"webhooks": []}));
        for mut event in events_once_sold(own).await {
            // The Go client of the released document failed on this member.
            assert_eq!(event.get("tenant"), None);
            event["tenant"] = tenant.into();
            expected.push(event);
        }
    }
    let mut all = events_once_sold(platform).await;
    all.sort_by_key(|event| event["tenant"].to_string());
    assert_eq!(all, expected);
    let printed = exits(&fleet, "events --tenant * --type hold.confirmed --token-file operator", 0);
    let mut first_words =
        Vec::from_iter(printed.stdout.lines().flat_map(|it| it.split(' ').next()));
    first_words.sort_unstable();
    assert_eq!(first_words, names);

    for line in ["GET /v1/items", "GET /v1/orders", "GET /v1/items/ticket/movements"] {
        says(operator.send(line, "k", Value::Null).await, "400");
    }
    says(operator.send("PUT /v1/items/mug", "k", json!({"total": 1})).await, "400");
    says(operator.place("o1", "ticket").await, "400");
}

/// Reads the feed from its start, once it has a sale.
async fn events_once_sold(reader: Clerk<'_>) -> Vec<Value> {
    wait_for("the event of a sale", SOON, async || {
        let page = reader.grant("GET /v1/events", Value::Null).await;
        let events = page["events"].as_array().expect("a list");
        let has_sale = events.iter().any(|event| event["type"] == "hold.confirmed");
        if has_sale && page["more"] == false { Ok(events.clone()) } else { Err(page.to_string()) }
    })
    .await
}

/// Sells for the default tenant until every earlier event is deleted, and is not in the log.
async fn push_events_out(fleet: &Fleet) {
    let cursor = cursor_now(fleet).await;
    fleet.put_units("ticket", 1_000_000).await;
    let applied = fleet.view(1).await.expect("a view").shards[0].applied as f64;
    wait_for("the oldest events are deleted", SOON, async || {
        sell_many(fleet, "ticket", 80).await;
        fleet.order("POST", "/admin/v1/shards/0/checkpoint", &json!({})).await;
        let purged = fleet.metrics(1).await.sum("holdfast_shard_purged_index", &[]);
        let read = fleet.read(1, &format!("/v1/events?limit=1&after={cursor}")).await;
        (purged >= applied && read.status == 410).ok_or(read.text)
    })
    .await;
}

#[tokio::test]
async fn busy_tenant_leaves_a_gap_only_for_those_whose_events_are_gone() {
    let mut fleet = Fleet::start(Plan::new(1, 1).set("events.bytes_max", 65_536)).await;
    for tenant in ["quiet", "behind", "unsold"] {
        Clerk::of(&fleet, tenant).stock("mug=9").await;
    }
    Clerk::of(&fleet, "quiet").sell("exported", "mug").await;
    let mut behind = Accountant::new(&fleet, "behind");
    assert!(behind.next("--tenant behind", "reference").is_empty());
    // One directory goes on before the restart, and one after it.
    let mut quiet = ["quiet-0", "quiet-1"].map(|dir| Accountant::new(&fleet, dir));
    for books in &mut quiet {
        assert_eq!(books.next("--tenant quiet", "reference"), ["exported"]);
    }
    let cursor = cursor_now(&fleet).await;
    Clerk::of(&fleet, "behind").sell("lost", "mug").await;
    Box::pin(push_events_out(&fleet)).await;
    Clerk::of(&fleet, "late").stock("mug=9").await;
    for tenant in ["quiet", "behind", "unsold", "late"] {
        Clerk::of(&fleet, tenant).sell("new", "mug").await;
    }

    for (round, books) in quiet.iter_mut().enumerate() {
        if round == 1 {
            fleet.kill(1);
            fleet.start_node(1);
            fleet.wait_ready().await;
        }
        fleet.settle().await;
        assert_eq!(books.next("--tenant quiet", "reference"), ["new"]);
        for tenant in ["unsold", "late"] {
            let mut first = Accountant::new(&fleet, &format!("{tenant}-{round}"));
            assert_eq!(first.next(&format!("--tenant {tenant}"), "reference"), ["new"]);
        }
        behind.is_refused("--tenant behind", 4, &["--accept-gap"]);
        Accountant::new(&fleet, "anew").is_refused("--tenant quiet", 4, &["--accept-gap"]);
        let line = format!("GET /v1/events?after={cursor}");
        for (tenant, status) in [("quiet", "200"), ("late", "200"), ("behind", "410"), ("*", "410")]
        {
            says(Clerk::of(&fleet, tenant).send(&line, "k", Value::Null).await, status);
        }
        let of_late = events_of(Clerk::of(&fleet, "late")).await;
        has(&of_late[0], json!({"subject": "mug"}));
    }
    // The list by time settles the gap.
    let missed = Clerk::of(&fleet, "behind").read("/v1/orders?item=mug").await;
    assert_eq!(each(&missed["orders"], "reference"), json!(["lost", "new"]));
}
