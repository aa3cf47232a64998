//! The tenants of a shop: one for each shard. The cluster's answers show where each lives.

use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::json;

use crate::client::{HttpClient, Request, Timeouts};
use crate::cluster::{NODE_TIMEOUT, POLL_INTERVAL};

/// The tenant of a request that names none.
pub(crate) const DEFAULT_TENANT: &str = "default";
/// How many names are tried to get a tenant on every shard.
const NAMES_MAX: u64 = 400;

/// The tenant of each shard. A run with homes by item has none, and its requests name none.
#[derive(Debug, Clone, Default)]
pub(crate) struct ShardTenants(BTreeMap<u64, String>);

impl ShardTenants {
    /// Creates an item in one tenant after another, until every shard is the home of one.
    ///
    /// # Errors
    ///
    /// Fails if an item cannot be created, or if some shard gets no tenant.
    pub(crate) async fn find(http: &mut HttpClient, shards: u64) -> Result<ShardTenants, String> {
        let mut found = BTreeMap::new();
        let others = (1..NAMES_MAX).map(|number| format!("shop-{number}"));
        for tenant in [DEFAULT_TENANT.to_owned()].into_iter().chain(others) {
            found.entry(home_of(http, &tenant).await?).or_insert(tenant);
            if found.len() as u64 == shards {
                return Ok(ShardTenants(found));
            }
        }
        Err(format!("{NAMES_MAX} tenants live on {} shards only", found.len()))
    }

    pub(crate) fn of_shard(&self, shard: u64) -> Option<String> {
        self.0.get(&shard).cloned()
    }

    /// Returns the workloads' tenant. On shard 0, a call that ignores its tenant's home would pass.
    pub(crate) fn of_workloads(&self) -> Option<&str> {
        self.0.get(&1).map(String::as_str)
    }

    /// Returns every tenant that the run uses.
    pub(crate) fn all(&self) -> Vec<&str> {
        if self.0.is_empty() {
            return vec![DEFAULT_TENANT];
        }
        self.0.values().map(String::as_str).collect()
    }
}

async fn home_of(http: &mut HttpClient, tenant: &str) -> Result<u64, String> {
    let request = Request {
        method: "PUT",
        tenant: Some(tenant.to_owned()),
        body: Some(json!({"total": 1})),
        ..Request::get("/v1/items/home-finder")
    };
    let began = Instant::now();
    loop {
        let answer = http.send(1, &request, Timeouts::of_ms(2_000)).await;
        let home = answer.as_ref().ok().and_then(|it| it.body["layout"]["home_shard"].as_u64());
        if home.is_some() || began.elapsed() > NODE_TIMEOUT {
            return home.ok_or_else(|| format!("tenant {tenant} gets no item: {answer:?}"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
