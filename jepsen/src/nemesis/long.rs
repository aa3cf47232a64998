//! The course of a long fault: the log grows by several segments and leaderships change.
//!
//! The affected nodes therefore return to other terms, and to a log that has moved far ahead.

use std::time::Duration;

use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::Nemesis;
use super::members::without;
use crate::client::{HttpClient, Request, Timeouts};
use crate::cluster::Cluster;
use crate::operator;

/// Concurrent writers and the writes of each: about 10 MB of log, or two and a half segments.
const WRITERS: u64 = 16;
const WRITES: u64 = 160;
/// The pause of a writer after a failure.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Builds a request that adds 4 KB to a log but nothing to a ledger, by redefining an item.
pub(super) fn filler(tenant: Option<String>, item: u64, unique: u128) -> Request {
    let body = Some(json!({"total": 1, "metadata": {"padding": format!("{unique:04000}")}}));
    Request { method: "PUT", tenant, body, ..Request::get(format!("/v1/items/log-filler-{item}")) }
}

impl Nemesis {
    /// Loads the nodes other than `affected` for `lasts`, and moves every leadership among them at
    /// half time. Returns a summary.
    pub(super) async fn stress(
        &mut self,
        cluster: &mut Cluster,
        affected: &[u64],
        lasts: Duration,
    ) -> String {
        let began = Instant::now();
        let mut healthy = cluster.ids();
        healthy.retain(|node| !affected.contains(node));
        let writers = flood(cluster, &healthy, lasts);
        sleep_until(began + lasts / 2).await;
        let mut handovers = 0;
        for shard in 0..cluster.plan.shards {
            let Some(from) = cluster.leader_of(shard).await else { continue };
            let Some(to) = self.rng.pick(&without(&healthy, from)).copied() else { continue };
            let result = operator::hand_over(&mut cluster.http, to, shard, to).await;
            handovers += u64::from(result == "done");
        }
        let written: u64 = writers.join_all().await.into_iter().sum();
        sleep_until(began + lasts).await;
        format!("meanwhile {written} writes of 4 KB and {handovers} handovers")
    }
}

/// Starts the writers at `nodes`. They stop after `lasts`, or when their writes are done.
pub(super) fn flood(cluster: &Cluster, nodes: &[u64], lasts: Duration) -> JoinSet<u64> {
    let until = Instant::now() + lasts;
    let writer = |(item, node): (u64, &u64)| {
        let tenant = cluster.roster.tenants.of_shard(item % cluster.plan.shards);
        write(HttpClient::new(&cluster.roster), *node, tenant, item, WRITES, until)
    };
    (0..WRITERS).zip(nodes.iter().cycle()).map(writer).collect()
}

/// Returns the number of acknowledged writes.
pub(super) async fn write(
    mut http: HttpClient,
    node: u64,
    tenant: Option<String>,
    item: u64,
    writes: u64,
    until: Instant,
) -> u64 {
    let (began, mut written) = (Instant::now(), 0);
    while written < writes && Instant::now() < until {
        let request = filler(tenant.clone(), item, began.elapsed().as_nanos());
        match http.send(node, &request, Timeouts::of_ms(500)).await {
            Ok(response) if response.status < 300 => written += 1,
            Ok(_) | Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
    written
}
