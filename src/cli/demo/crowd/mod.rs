//! `holdfast demo --crowd`: narrates a sale with a draw, a waiting list and a killed leader.

mod buyers;

use std::time::Duration;

use holdfast_client::Client;
use holdfast_client::api::Timestamp;
use holdfast_ledger::shop::draw::Numbering;
use holdfast_server::clock::WallClock;
use holdfast_server::runtime::{now, sleep, time_between};
use http::Method;
use serde_json::{Value, json};

use self::buyers::{Crowd, TTL_MS};
use super::Shop;
use crate::json::JsonFields;
use crate::local_cluster::LocalCluster;
use crate::output::format::{admitted_share, duration, grouped};
use crate::output::table;
use crate::request::{availability_path, create_trial_item, item_path, leader_of_commit};
use crate::{CliError, audit};

/// The time from the announcement to the opening, in which to open the dashboard.
const OPENS_AFTER_MS: u64 = 5_000;
/// The least time from one step of the crowd to the next.
const STEP_EVERY: Duration = Duration::from_millis(300);
/// The interval between lines of progress.
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// The time from the opening to the kill, and from the kill to the restart.
const KILL_AFTER: Duration = Duration::from_secs(12);
/// The timeout of one call; longer than a failover.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Lengthens the nodes' timers: the crowd can saturate the machine, which delays heartbeats.
pub(super) fn node_settings() -> Vec<(String, String)> {
    let timers = [
        ("raft.heartbeat_ms", "100"),
        ("raft.election_min_ms", "3000"),
        ("raft.election_max_ms", "4000"),
        ("raft.pause_after_ms", "2500"),
    ];
    timers.iter().map(|(key, ms)| ((*key).to_owned(), (*ms).to_owned())).collect()
}

/// Runs the sale and prints its report. Returns the item's name.
pub(super) async fn run(shop: &Shop<'_>, cluster: &mut LocalCluster) -> Result<String, CliError> {
    let item = format!("sneakers-{:04x}", rand::random::<u16>());
    shop.say(&format!("\nDashboard: {}\n", cluster.urls()[0]));
    let begun = now() + Duration::from_millis(OPENS_AFTER_MS);
    let rule = announce(shop, &item).await?;
    let mut crowd = Crowd::new(&item, shop.buyers, &rule);
    sleep(time_between(now(), begun)).await;
    let ((), killed) =
        tokio::try_join!(sell(shop, &item, &mut crowd), kill_leader(shop, &item, cluster))?;
    let took = now() - begun;
    post(shop.client, &item_path(&item, "/close"), &json!({})).await?;
    crowd.dismiss(shop.client).await?;
    let draw = read_draw(shop.client, &item).await?;
    shop.say(&format!(
        "\nThe item is closed, so its key is public, and anyone can check every number:\n  \
         key         {}\n",
        draw.text("key")
    ));
    let audited = audit::read(shop.client, &item).await?;
    let mut faults = audit::violations(&audited, shop.units.into());
    faults.extend(crowd.faults(audit::sum(&audited, "sold")));
    let mut sale = json!({"item": item, "buyers": shop.buyers, "units": shop.units,
        "took_ms": took.as_millis(), "killed_node": killed, "draw": draw});
    let mut table = table(&[]);
    table.add_row(["the sale took", &duration(took)]);
    for (member, label, count) in crowd.figures() {
        sale[member] = count.into();
        table.add_row([label, &grouped(count as f64)]);
    }
    let data = json!({"sale": sale, "audit": audited, "faults": faults});
    shop.global.console().data(&data, || table);
    if faults.is_empty() { Ok(item) } else { Err(CliError::Broken(faults.join("\n"))) }
}

/// Creates the item and draws. Returns the rule for the buyers' numbers.
async fn announce(shop: &Shop<'_>, item: &str) -> Result<Numbering, CliError> {
    let opens_at = Timestamp(WallClock::system().now().0 + OPENS_AFTER_MS);
    let rules = json!({"total": shop.units, "limit_per_buyer": 1, "waiting": {},
        "sale": {"opens_at": opens_at}, "draw": {"source": "the demo's own dice"}});
    create_trial_item(shop.client, item, rules, TTL_MS).await?;
    shop.say(&format!(
        "{} buyers want {} units of {item}. The shop commits to a secret key:\n  \
         commitment  {}",
        grouped(shop.buyers.into()),
        grouped(shop.units.into()),
        read_draw(shop.client, item).await?.text("commitment")
    ));
    let value = format!("{:032x}", rand::random::<u128>());
    post(shop.client, &item_path(item, "/draw"), &json!({"value": value})).await?;
    shop.say(&format!(
        "A random value then gives every buyer a number:\n  value       {value}\n\
         Buyers below the mark may buy, and the mark rises while units are free.\n"
    ));
    let draw = post(shop.client, &item_path(item, "/draw/key"), &json!({})).await?;
    let byte = |at: usize| u8::from_str_radix(draw.text("key").get(at..at + 2)?, 16).ok();
    Ok(Numbering::new(&Vec::from_iter((0..).step_by(2).map_while(byte)), &value))
}

/// Steps the crowd until every unit is sold or no buyer is left.
async fn sell(shop: &Shop<'_>, item: &str, crowd: &mut Crowd<'_>) -> Result<(), CliError> {
    let row = |cells: [String; 8]| shop.say(&cells.map(|cell| format!("{cell:>9}")).join(" "));
    let header = ["time", "too early", "mark", "admitted", "free", "held", "waiting", "sold"];
    row(header.map(str::to_owned));
    let begun = now();
    let mut report_at = now();
    let mut has_queue = false;
    loop {
        let step_begun = now();
        let mark = read_draw(shop.client, item).await?.count("mark");
        crowd.step(shop.client, mark).await?;
        let stock = get(shop.client, &availability_path(item)).await?;
        let is_sold_out = stock.count("sold") == u64::from(shop.units);
        let is_over = crowd.is_done(&stock);
        if stock.count("waiting") > 0 && !std::mem::replace(&mut has_queue, true) {
            shop.say("No unit is free: the mark rests, and admitted buyers join the waiting list.");
            shop.say("Each released or expired unit goes to the buyer who has waited longest.");
        }
        if is_over || now() >= report_at {
            report_at = now() + REPORT_EVERY;
            let [free, held, waiting, sold] =
                ["available", "held", "waiting", "sold"].map(|name| grouped(stock.float(name)));
            let [refused, admitted] = [crowd.refused, crowd.admitted].map(|n| grouped(n as f64));
            let time = format!("{} s", (now() - begun).as_secs());
            row([time, refused, admitted_share(mark), admitted, free, held, waiting, sold]);
        }
        if is_over {
            shop.say(if is_sold_out { "Sold out." } else { "Every buyer has had a turn." });
            return Ok(());
        }
        sleep(STEP_EVERY.saturating_sub(now() - step_begun)).await;
    }
}

/// Kills the item's leader once, and restarts it. Returns the node.
async fn kill_leader(
    shop: &Shop<'_>,
    item: &str,
    cluster: &mut LocalCluster,
) -> Result<Option<usize>, CliError> {
    if !shop.kill {
        return Ok(None);
    }
    sleep(KILL_AFTER).await;
    let path = item_path(item, "");
    let deadline = now() + CALL_TIMEOUT;
    let found = shop.client.send::<()>(Method::GET, &path, None, None, deadline).await?;
    let leader = found.commit.as_deref().and_then(leader_of_commit);
    // Node 1 serves the dashboard and must stay, so its leadership moves first.
    let victim = leader.filter(|id| *id != 1).unwrap_or(2);
    let path = format!("/admin/v1/shards/{}/leader", found.body["layout"]["home_shard"]);
    let to = json!({"node": victim});
    if leader != Some(victim) && post(shop.client, &path, &to).await.is_err() {
        return Ok(None);
    }
    shop.say(&format!("kill -9 of node {victim}, the leader. The mark is in the log."));
    cluster.kill(victim)?;
    sleep(KILL_AFTER).await;
    cluster.restart(victim, shop.global).await?;
    shop.say(&format!("Node {victim} is back."));
    Ok(Some(victim))
}

async fn read_draw(client: &Client, item: &str) -> Result<Value, CliError> {
    get(client, &item_path(item, "/draw?consistency=linearizable")).await
}

async fn get(client: &Client, path: &str) -> Result<Value, CliError> {
    Ok(client.send::<()>(Method::GET, path, None, None, now() + CALL_TIMEOUT).await?.body)
}

/// Sends a request that is safe to repeat.
async fn post(client: &Client, path: &str, body: &Value) -> Result<Value, CliError> {
    let key = client.fresh_key();
    let deadline = now() + CALL_TIMEOUT;
    Ok(client.send(Method::POST, path, Some(body), Some(&key), deadline).await?.body)
}
