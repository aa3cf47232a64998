//! `holdfast demo --live`: a paced sale for the dashboard, with a killed leader now and then.

use std::time::Duration;

use holdfast_client::{Client, Purchase, Selection};
use holdfast_server::runtime::{now, sleep, spawn, timeout};
use http::Method;
use serde_json::json;

use super::{Shop, step_of};
use crate::CliError;
use crate::local_cluster::LocalCluster;
use crate::request::{create_trial_item, item_path};

/// Each item's name, units and buyers a second. The items sell out one after the other.
const ITEMS: [(&str, u32, u32); 4] = [
    ("festival-pass", 9_000, 24),
    ("day-ticket", 2_400, 12),
    ("camping-pitch", 900, 6),
    ("backstage-tour", 60, 2),
];
/// The length of a sale. The items are then deleted, which bounds the nodes' memory.
const ROUND: Duration = Duration::from_secs(600);
const TTL_MS: u64 = 20_000;
/// The time from a node's return to the next kill.
const KILL_AFTER: Duration = Duration::from_secs(25);
/// The time for which a killed node stays down.
const DOWN_FOR: Duration = Duration::from_secs(15);

/// Sells until the future is dropped.
pub(super) async fn run(shop: &Shop<'_>, cluster: &mut LocalCluster) -> Result<(), CliError> {
    tokio::select! {
        failed = sell(shop.client) => failed,
        failed = kill_leaders(shop, cluster), if shop.kill => failed,
    }
}

async fn sell(client: &Client) -> Result<(), CliError> {
    loop {
        for (item, total, _) in ITEMS {
            // The item may be missing or still have a hold. The sale can go on in both cases.
            let path = item_path(item, "");
            client.send::<()>(Method::DELETE, &path, None, None, client.deadline()).await.ok();
            create_trial_item(client, item, json!({"total": total}), TTL_MS).await?;
        }
        let queues = ITEMS.map(|(item, _, rate)| admit_buyers(client, item, rate));
        timeout(ROUND, futures_util::future::join_all(queues)).await.ok();
        sleep(Duration::from_millis(TTL_MS + 1_000)).await;
    }
}

async fn admit_buyers(client: &Client, item: &'static str, per_second: u32) {
    for buyer in 1..u32::MAX {
        spawn(buy(client.clone(), item, buyer));
        sleep(Duration::from_secs(2).mul_f64(rand::random()) / per_second).await;
    }
}

/// Places a hold, and takes the buyer's step some seconds later.
async fn buy(client: Client, item: &'static str, buyer: u32) {
    let new = Purchase::of(item, Selection::any(1), format!("buyer-{buyer}"));
    let key = format!("order-{buyer}");
    let deadline = || now() + Duration::from_millis(TTL_MS);
    let Ok(hold) = client.reserve(&new, &key, deadline()).await else {
        return;
    };
    let Some(step) = step_of(buyer) else { return };
    sleep(Duration::from_millis(rand::random_range(2_000..8_000))).await;
    // A hold whose step fails expires like an abandoned one.
    let _ = step.take(&client, &hold.id, deadline()).await;
}

/// Kills and restarts the leader of the first item. Node 1 serves the dashboard and must stay, so
/// the leadership is moved to the victim first.
async fn kill_leaders(shop: &Shop<'_>, cluster: &mut LocalCluster) -> Result<(), CliError> {
    let client = shop.client;
    for id in cluster.ids().skip(1).cycle() {
        sleep(KILL_AFTER).await;
        // Skip a turn if the item is being recreated, or the victim cannot lead yet.
        let Ok(item) = client.get(&item_path(ITEMS[0].0, "")).await else { continue };
        let path = format!("/admin/v1/shards/{}/leader", item.body["layout"]["home_shard"]);
        let body = json!({"node": id});
        if client.send(Method::POST, &path, Some(&body), None, client.deadline()).await.is_err() {
            continue;
        }
        // Let the dashboard see the new leader.
        sleep(Duration::from_secs(3)).await;
        shop.say(&format!("kill -9 of node {id}, a leader"));
        cluster.kill(id)?;
        sleep(DOWN_FOR).await;
        cluster.restart(id, shop.global).await?;
        shop.say(&format!("node {id} is back"));
    }
    std::future::pending().await
}
