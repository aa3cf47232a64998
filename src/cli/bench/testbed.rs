//! The cluster and the item of a benchmark: set up before the load, verified after it.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_client::{Client, Credentials};
use serde_json::json;

use super::connection::{LoadTls, authority_of, resolve};
use super::goods::build_hall;
use super::items::{audit_all, for_each, hold_one, item_name};
use super::load::{LoadPlan, LoadState, RunningLoad};
use super::machine::{fdatasync_p50, resident};
use super::request::{RequestWriter, TTL_MS};
use super::tally::LoadTally;
use super::verdict::{BenchVerdict, require_no_faults};
use super::{Bench, Workload, security};
use crate::json::JsonFields;
use crate::local_cluster::{HTTP_PORT_FIRST, LocalCluster, LocalSpec};
use crate::request::{TrialItem, create_trial_item, item_path, send};
use crate::{CliError, GlobalArgs, audit};

/// The cluster under test and the item that it sells.
pub(super) struct Testbed<'a> {
    pub(super) bench: &'a Bench,
    pub(super) global: &'a GlobalArgs,
    /// The cluster's processes, if `--cluster` started them.
    pub(super) local: Option<LocalCluster>,
    pub(super) urls: Vec<String>,
    pub(super) client: Client,
    /// The credentials of the load.
    pub(super) seller: Credentials,
    tls: Option<LoadTls>,
    /// The name of the first item.
    pub(super) item: String,
    /// The home shard of each item.
    pub(super) homes: Vec<usize>,
    /// The resident bytes of each local node before it had items.
    pub(super) resident_empty: Vec<u64>,
    /// Units held or sold that the load did not place.
    pub(super) before: u64,
    /// The node that leads the item's home shard; known for a local cluster only.
    pub(super) leader: Option<usize>,
    /// The median fdatasync time before the run; unknown for the disks of remote nodes.
    pub(super) sync_p50: Option<Duration>,
}

impl<'a> Testbed<'a> {
    /// Measures the disk, starts a local cluster if requested, and creates the item.
    pub(super) async fn open(bench: &'a Bench, global: &'a GlobalArgs) -> Result<Self, CliError> {
        let dir = bench.data.clone().or_else(|| bench.cluster.map(|_| std::env::temp_dir()));
        let sync_p50 = dir.as_deref().map(fdatasync_p50).transpose()?;
        let mut local = None;
        if let Some(nodes) = bench.cluster {
            let data = bench.data.clone();
            let set = bench.set.clone();
            let shards = bench.shards.max(bench.buckets);
            let spec = LocalSpec {
                nodes,
                shards,
                rule: bench.homes.chosen(),
                data,
                http_port: None,
                set,
                binary: bench.node_binary.clone(),
                // Another build may not know that setting.
                has_probe_ports: bench.mode == Workload::Overload && bench.node_binary.is_none(),
            };
            local = Some(LocalCluster::start(spec, HTTP_PORT_FIRST, global).await?);
        }
        let urls = local.as_ref().map_or_else(|| global.url.clone(), LocalCluster::urls);
        // The reads after a run may take longer than a normal operation.
        let client = global.with_timeout_ms(global.timeout_ms.max(30_000)).client_for(&urls)?;
        let item = bench.item.clone().unwrap_or(format!("bench-{:08x}", rand::random::<u32>()));
        let resident_empty = resident(&local.as_ref().map_or_default(LocalCluster::pids));
        let create = async |index| create_item(bench, &client, &item_name(&item, index)).await;
        let created = for_each(bench.items, "creating items", create).await?;
        let homes = created.iter().map(|item| item.home_shard).collect();
        let leader =
            created[0].leader.filter(|_| local.is_some()).map(|id| id.clamp(1, urls.len()));
        let is_untouched = bench.item.is_none() && bench.mode != Workload::SoldOut;
        let before =
            if is_untouched { 0 } else { units_taken(&client, &item, bench.items).await? };
        let seller = security::seller(bench, global, &client).await?;
        let mut tls = None;
        if bench.tls {
            tls = Some(LoadTls { config: seller.tls(), hosts: host_names(&client, &urls).await });
        }
        Ok(Testbed {
            bench,
            global,
            local,
            urls,
            client,
            seller,
            tls,
            item,
            homes,
            resident_empty,
            before,
            leader,
            sync_p50,
        })
    }

    /// Returns a plan for selling the item, with a key prefix of its own.
    pub(super) fn plan(&self) -> LoadPlan {
        let plan = LoadPlan::new(self.bench, &self.item, self.global.tenant.as_deref());
        LoadPlan { requests: plan.requests.authorized(&self.seller), tls: self.tls.clone(), ..plan }
    }

    /// Starts a load at the item's leader.
    pub(super) fn start(&self, plan: LoadPlan) -> Result<RunningLoad, CliError> {
        let nodes = self.addresses()?;
        let target = nodes.get(self.leader.map_or(0, |id| id - 1)).copied();
        let target = target.ok_or_else(|| CliError::Usage("there is no node to measure".into()))?;
        RunningLoad::start(LoadState::new(plan, nodes, target))
    }

    /// Returns a client with the load's credentials. It follows leaders unless `--any-node` is set.
    pub(super) async fn selling_client(&self, global: &GlobalArgs) -> Result<Client, CliError> {
        let bench = self.bench;
        let mut urls = self.urls.clone();
        if !bench.any_node {
            urls.rotate_left(self.leader.map_or(0, |id| id - 1));
        }
        let client = Client::with_credentials(global.client_config(&urls), self.seller.clone())?;
        // A tenant's token may not list the nodes.
        if !bench.any_node && !bench.token {
            client.learn_nodes().await?;
        }
        Ok(client)
    }

    /// Returns the local cluster, for workloads that start and stop nodes.
    pub(super) fn cluster(&mut self) -> Result<&mut LocalCluster, CliError> {
        self.local.as_mut().ok_or_else(|| CliError::Usage("needs --cluster N".into()))
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.local.as_ref().map_or_default(LocalCluster::pids)
    }

    pub(super) fn addresses(&self) -> Result<Vec<SocketAddr>, CliError> {
        let parse = |url: &String| {
            if !url.trim_end_matches('/').ends_with(authority_of(url)) {
                let cause = "this load calls the nodes directly, so its URLs cannot have a path";
                return Err(CliError::Usage(format!("{url}: {cause}")));
            }
            resolve(url).map_err(|e| CliError::Usage(format!("{url}: {e}")))
        };
        self.urls.iter().map(parse).collect()
    }

    /// Stops a local cluster.
    pub(super) async fn stop(&mut self) -> Result<(), CliError> {
        match self.local.take() {
            Some(local) => local.stop().await,
            None => Ok(()),
        }
    }

    /// Verifies the run against the cluster, then stops a local cluster.
    ///
    /// # Errors
    ///
    /// [`CliError::Broken`] if a law is broken or an acknowledged hold is missing.
    pub(super) async fn finish(
        &mut self,
        requests: &RequestWriter,
        tally: &LoadTally,
    ) -> Result<BenchVerdict, CliError> {
        let mut verdict = BenchVerdict { before: self.before, ..BenchVerdict::default() };
        verdict.faults.clone_from(&tally.faults);
        verdict.look_up_unknown(self, requests, tally).await?;
        verdict.look_up_acknowledged(self, tally).await?;
        verdict.audit = audit_all(&self.client, &self.item, self.homes.len() as u64).await?;
        verdict.before += tally.lines;
        verdict.compare(self.bench.mode, tally);
        self.stop().await?;
        require_no_faults(&verdict.faults).map(|()| verdict)
    }
}

/// Returns how many units of `count` items are held or sold.
pub(super) async fn units_taken(client: &Client, first: &str, count: u64) -> Result<u64, CliError> {
    let audited = audit_all(client, first, count).await?;
    Ok(audit::sum(&audited, "held") + audit::sum(&audited, "sold"))
}

/// Creates the item and, for `sold-out`, takes its only unit.
async fn create_item(bench: &Bench, client: &Client, item: &str) -> Result<TrialItem, CliError> {
    if let Some(seats) = bench.goods.hall_seats() {
        let created = create_trial_item(client, item, json!({"total": 0}), TTL_MS).await?;
        return build_hall(client, item, seats).await.map(|()| created);
    }
    let refuses = matches!(bench.mode, Workload::SoldOut | Workload::NotAdmitted);
    let total = if refuses { 1 } else { bench.total };
    let mut body = json!({"total": total});
    if bench.regions > 1 {
        body["regions"] = regions(total, bench.regions, bench.buckets);
        body["local_regions"] = bench.local_regions.into();
    } else if bench.buckets > 1 {
        body["buckets"] = json!(bench.buckets);
    }
    if bench.mode == Workload::NotAdmitted {
        // The first admitted buyer takes the only unit, which stops the mark.
        body["draw"] = json!({"source": "benchmark"});
        body["sale"] = json!({"opens_at": "2200-01-01T00:00:00Z"});
        create_trial_item(client, item, body.clone(), TTL_MS).await?;
        let value = json!({"value": "5f0c".repeat(16)});
        send(client, http::Method::POST, &item_path(item, "/draw"), Some(&value)).await?;
        body["sale"].take();
    }
    let created = create_trial_item(client, item, body, TTL_MS).await?;
    if bench.mode == Workload::SoldOut {
        match hold_one(client, item, "the-last-buyer").await {
            Ok(()) => {}
            // An item given by `--item` may be sold out already.
            Err(CliError::Refused(problem)) if problem.slug == "sold-out" => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(created)
}

/// Returns the address and the host of each URL, and of each member that a redirect may name.
async fn host_names(client: &Client, urls: &[String]) -> Vec<(SocketAddr, String)> {
    // A tenant's token may not list the members.
    let view = client.get("/admin/v1/cluster").await.map_or_default(|answer| answer.body);
    let members = view.list("nodes").iter().map(|node| node.text("http_addr"));
    let named = |url| Some((resolve(url).ok()?, authority_of(url).rsplit_once(':')?.0.to_owned()));
    urls.iter().map(String::as_str).chain(members).filter_map(named).collect()
}

/// Defines regions r0, r1, … with equal shares of the total.
fn regions(total: u64, count: u16, buckets: u16) -> serde_json::Value {
    let count = u64::from(count);
    let plan = |at: u64| {
        let quota = total / count + u64::from(at < total % count);
        (format!("r{at}"), json!({"quota": quota, "buckets": buckets}))
    };
    (0..count).map(plan).collect_tree::<serde_json::Map<_, _>>().into()
}
