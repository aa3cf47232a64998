//! The fault `crowd`: more callers than a node can serve, so that it sheds the workloads' calls.
//!
//! The crowd is not recorded, and buys only its own item. That item belongs to the workloads'
//! tenant, because a node would spare any other tenant. The history stays small however many calls
//! the crowd makes: the item has few units, and the crowd never pays.

mod callers;
mod requests;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde_json::json;

pub(crate) use self::callers::Crowd;
use super::{Injection, Nemesis, Undo};
use crate::client::{Request, Timeouts};
use crate::cluster::Cluster;

/// The least duration of a crowd. A node sheds only after its calls have waited for a while.
pub(super) const LASTS_MIN: Duration = Duration::from_secs(4);
/// How long a crowd grows before its proof is taken.
const PROOF_AFTER: Duration = Duration::from_secs(1);

/// The units of the crowd's item and the lifetime of their holds, which allow 50 grants a second.
const UNITS: u64 = 50;
const TTL_MS: u64 = 1_000;

/// Creates the crowd's item. This precedes the round's other faults, which could prevent it.
///
/// # Errors
///
/// Fails if no node accepts the item.
pub(super) async fn create_item(cluster: &mut Cluster) -> Result<(), String> {
    let body = Some(json!({"total": UNITS, "hold": {"ttl_ms": TTL_MS}}));
    let path = format!("/v1/items/{}", requests::ITEM);
    let request = Request { method: "PUT", body, ..Request::get(path) };
    for node in cluster.ids() {
        let answer = cluster.http.send(node, &request, Timeouts::of_ms(2_000)).await;
        if answer.is_ok_and(|response| response.status < 300) {
            return Ok(());
        }
    }
    Err("no node has created the crowd's item".to_owned())
}

impl Nemesis {
    /// Sends a crowd to one or all of the nodes that answer. `id` makes its keys new.
    pub(super) async fn crowd(
        &mut self,
        cluster: &mut Cluster,
        id: u64,
    ) -> Result<Injection, String> {
        let mut nodes = Vec::new();
        for node in cluster.ids() {
            if cluster.view(node).await.is_some() {
                nodes.push(node);
            }
        }
        let one = *self.rng.pick(&nodes).ok_or("no node answers")?;
        if self.rng.percent(50) {
            nodes = vec![one];
        }
        // Elsewhere, even a refused order may leave a row behind.
        let has_orders = cluster.plan.is_shop;
        let crowd = Crowd::start(&cluster.roster, &nodes, id, has_orders)?;
        tokio::time::sleep(PROOF_AFTER).await;
        let tally = crowd.tally();
        Ok(Injection::new(nodes, tally.to_string(), tally.answers > 0, Undo::Crowd(crowd)))
    }
}
