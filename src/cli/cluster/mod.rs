//! `holdfast cluster`: creates a cluster from running, empty nodes, upgrades its schema, or changes
//! its limits.
//!
//! `init` has two steps, so that no node votes before all members are known. Each node first
//! *adopts* an identity and creates its log, then *begins* with the full list of members and their
//! logs. The plan is on disk before the first step, so an interrupted run can be repeated. An
//! existing cluster is never changed: `init` reports it and how it differs from the request.

mod founding;
pub(crate) mod limits;
mod plan;
mod wiped;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use holdfast_client::api::{Adopted, Begin, ClusterSettings, Member};
use holdfast_client::collect::CollectTree;
use holdfast_client::{CallError, Client, Problem};
use holdfast_ledger::{HomeRule, Homes};
use holdfast_server::config::{ClusterSection, NodeConfig};
use holdfast_server::http::AdoptBody;
use holdfast_server::runtime::{now, sleep};
use http::Method;
use serde_json::{Value, json};

pub(super) use self::founding::{FoundingChoice, HomesArgs, SHOP_ABILITIES, lacking};
use self::plan::{InitPlan, load_or_create};
use super::output::format::listed;
use super::output::progress::spinner;
use super::output::prompt;
use super::request::send;
use super::status::view::NodeView;
use super::{CliError, GlobalArgs};

const UPGRADE: &str = "/admin/v1/cluster/upgrade";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the first elections may take.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Subcommand)]
pub(super) enum ClusterVerb {
    /// Create a cluster from running, empty nodes.
    #[command(after_help = "Example (three terminals run `holdfast serve` with n1 ... n3.toml):
  holdfast cluster init --nodes 127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103

Safe to repeat: the plan file keeps the cluster's identity between runs.")]
    Init(Init),
    /// Upgrade the cluster to the newest schema version that every node reads. This cannot be
    /// undone.
    #[command(after_help = "Examples:
  holdfast cluster upgrade --dry-run
  holdfast cluster upgrade")]
    Upgrade {
        /// Show the planned change or its obstacles without changing anything.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask. A script needs this.
        #[arg(long, short)]
        yes: bool,
    },
    /// Show or change the items of each shard, the retention and the history, while selling.
    #[command(after_help = "Examples:
  holdfast cluster limits
  holdfast cluster limits --items-per-shard 1000000
  holdfast cluster limits --history 3660d
  holdfast cluster limits --sold-retention 14d --dry-run")]
    Limits(limits::LimitsArgs),
}

#[derive(Debug, Args)]
pub(super) struct Init {
    /// Base URLs of all nodes, in id order. Three nodes tolerate one failure, five tolerate two.
    #[arg(long, required = true, value_delimiter = ',', value_name = "URL")]
    nodes: Vec<String>,
    #[command(flatten)]
    homes: HomesArgs,
    /// Number of shards. Only `holdfast regroup` adds more later, and only until the first sale
    /// is filed in the history. Default: from --config, or 4.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=64))]
    shards: Option<u16>,
    /// Use the `[cluster]` keys of this file instead of the defaults.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// File that keeps the cluster's identity until all nodes have it. It contains a secret.
    #[arg(long, default_value = "holdfast-init.json", value_name = "FILE")]
    plan: PathBuf,
}

impl ClusterVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        let init = match self {
            ClusterVerb::Init(init) => init,
            ClusterVerb::Limits(limits) => return limits.run(&global).await,
            ClusterVerb::Upgrade { dry_run, yes } => {
                if !dry_run && !yes {
                    prompt::confirm(console, "No older build can run afterwards. Upgrade?")?;
                }
                let path = format!("{UPGRADE}{}", if dry_run { "?dry_run=true" } else { "" });
                console.object(&send(&global.client()?, Method::POST, &path, None).await?);
                return Ok(());
            }
        };
        let load = |file| {
            let config = NodeConfig::load(file, std::env::vars(), []);
            config.map(|it| it.cluster).map_err(|e| CliError::Usage(e.to_string()))
        };
        let proposed = load(init.config.as_deref())?;
        let shards = init.shards.or(init.config.is_some().then_some(proposed.shards));
        let of_environment = load(None).ok().and_then(|it| FoundingChoice::of_settings(&it).rule);
        let choice = FoundingChoice { shards, rule: init.homes.chosen().or(of_environment) };
        wiped::refuse_members(&global, &init.nodes).await?;
        let InitResult { cluster_id, homes: homes @ Homes { shards, rule }, is_new } =
            initialise(&global, &init.nodes, choice, proposed, &init.plan).await?;
        console.object(&json!({
            "cluster_id": cluster_id, "nodes": init.nodes, "shards": shards, "homes": rule,
        }));
        if !is_new {
            let nodes = init.nodes.join(", ");
            console.message(&format!("already a cluster: nodes {nodes}, shards {shards}"));
            return Ok(());
        }
        super::output::commands::direct_to(init.nodes[0].clone());
        console.message("the cluster is ready");
        let fixed = "note: only `holdfast regroup` adds shards, and their number is final once the \
                     first sale is filed in the history";
        console.message(lacking(homes).as_deref().unwrap_or(fixed));
        if init.nodes.len() < 3 {
            console.message("it pauses if a node fails: grow it to three with `holdfast node add`");
        }
        console.message(&format!("to sell a first order:\n{}", super::help::first_order("")));
        Ok(())
    }
}

/// A cluster whose shards have leaders.
pub(super) struct InitResult {
    cluster_id: String,
    pub(super) homes: Homes,
    /// Whether this run created the cluster.
    is_new: bool,
}

/// Returns the settings of a new cluster, with a random key for the tags of hold ids.
fn settings(proposed: ClusterSection) -> ClusterSettings {
    ClusterSettings {
        shards: proposed.shards,
        tag_key: format!("{:032x}", rand::random::<u128>()),
        slots: proposed.slots,
        sweep_max: proposed.sweep_max,
        receipt_retention_ms: proposed.receipt_retention_ms,
        sold_retention_ms: proposed.sold_retention_ms,
    }
}

/// Creates a cluster from these nodes and waits until every shard has a leader. `choice` overrides
/// the proposed keys, and an existing cluster must match it.
///
/// # Errors
///
/// A [`CliError`] that names the node and its problem. The call is safe to repeat.
pub(super) async fn initialise(
    global: &GlobalArgs,
    nodes: &[String],
    choice: FoundingChoice,
    mut proposed: ClusterSection,
    plan_file: &Path,
) -> Result<InitResult, CliError> {
    let distinct: BTreeSet<_> = nodes.iter().map(|url| url.trim_end_matches('/')).collect_tree();
    if distinct.len() != nodes.len() {
        return Err(CliError::Usage("a node is listed twice".into()));
    }
    let clients = nodes
        .iter()
        .map(|url| Ok((url.as_str(), global.client_for(std::slice::from_ref(url))?)))
        .collect::<Result<Vec<_>, CliError>>()?;
    let offered = plan_file.exists();
    let bar = spinner("contacting the nodes");
    let views = views(&clients).await?;
    let known: Vec<_> = views.iter().map(|view| view.cluster_id.clone()).collect();
    let founded = existing_cluster(&known, offered)
        .map_err(|failure| wiped::lost_member(nodes, &views).unwrap_or(failure))?;
    if let Some(cluster_id) = founded {
        bar.finish_and_clear();
        let homes = check_same_cluster(&views, choice.shards, choice.rule)?;
        wait_for_leaders(&clients).await?;
        return Ok(InitResult { cluster_id, homes, is_new: false });
    }
    let homes = choice.homes(&proposed)?;
    proposed.shards = homes.shards;
    founding::require_schema(nodes, &views)?;
    let plan = load_or_create(plan_file, nodes, settings(proposed), homes.rule)?;
    let foreign = known.iter().flatten().find(|cluster| **cluster != plan.cluster_id);
    if let Some(cluster) = foreign {
        return Err(CliError::Usage(format!(
            "{} offers cluster {}, but a node belongs to cluster {cluster}",
            plan_file.display(),
            plan.cluster_id
        )));
    }
    bar.set_message("step 1 of 2: assigning identities");
    let members = adopt(&clients, &plan).await?;
    bar.set_message("step 2 of 2: starting the shards");
    let begin = json!(Begin { members });
    // Running nodes go first: they know each member's log and refuse if one was wiped since. Empty
    // nodes would otherwise form a second cluster.
    let runs = |view: &NodeView| !view.nodes.is_empty();
    let (running, new): (Vec<_>, Vec<_>) =
        clients.iter().zip(&views).partition(|(_, view)| runs(view));
    for ((url, client), _) in &running {
        post(client, url, "/admin/v1/begin", &begin).await.map_err(|failure| lost(url, failure))?;
    }
    for ((url, client), _) in &new {
        post(client, url, "/admin/v1/begin", &begin).await?;
    }
    bar.finish_and_clear();
    wait_for_leaders(&clients).await?;
    upgrade_to_newest(&clients).await?;
    // All nodes have the secret now. A leftover file does not affect the cluster.
    let _ = std::fs::remove_file(plan_file);
    Ok(InitResult { cluster_id: plan.cluster_id, homes, is_new: true })
}

/// Fetches each node's view of its cluster.
async fn views(clients: &[(&str, Client)]) -> Result<Vec<NodeView>, CliError> {
    let mut views = Vec::new();
    for (url, client) in clients {
        let failed = |cause| CliError::Unavailable(format!("cannot query {url}: {cause}"));
        let response = client.get("/admin/v1/cluster").await.map_err(failed)?;
        views.push(decode(url, response.body)?);
    }
    Ok(views)
}

/// Checks that an existing cluster has exactly the given nodes and the requested homes.
///
/// # Errors
///
/// [`CliError::Usage`] lists the differences. [`CliError::Unavailable`]: no node is active.
fn check_same_cluster(
    views: &[NodeView],
    shards: Option<u16>,
    rule: Option<HomeRule>,
) -> Result<Homes, CliError> {
    let named: BTreeSet<u64> = views.iter().map(|view| view.node).collect_tree();
    let Some(view) = views.iter().find(|view| view.stopped.is_none() && !view.nodes.is_empty())
    else {
        let why = views.iter().find_map(|view| view.stopped.clone()).unwrap_or_default();
        let message = format!("these nodes belong to a cluster but are not active in it: {why}");
        return Err(CliError::Unavailable(message));
    };
    let members: BTreeMap<u64, &str> =
        view.nodes.iter().map(|node| (node.id, node.http_addr.as_str())).collect_tree();
    let mut differences: Vec<String> = members
        .iter()
        .filter(|(id, _)| !named.contains(id))
        .map(|(id, at)| format!("node {id} at {at} is a member but was not listed"))
        .collect();
    let strangers = named.iter().filter(|id| !members.contains_key(id));
    differences.extend(strangers.map(|id| format!("node {id} was listed but is not a member")));
    let has = view.shards.len();
    if let Some(shards) = shards.filter(|shards| usize::from(*shards) != has) {
        differences.push(format!("it has {has} shards, not {shards}, and the count is fixed"));
    }
    match rule.filter(|rule| *rule != view.homes) {
        Some(HomeRule::Tenant) => {
            differences.push("it has homes by item, which `holdfast regroup` changes".into());
        }
        Some(HomeRule::Item) => differences.push("it has homes by tenant".into()),
        None => {}
    }
    if differences.is_empty() {
        return Ok(Homes { shards: u16::try_from(has).unwrap_or(u16::MAX), rule: view.homes });
    }
    Err(CliError::Usage(format!(
        "already a cluster, which differs from the request; nothing was changed: {}",
        differences.join("; ")
    )))
}

/// Returns the cluster id if all nodes already belong to one cluster and no plan is pending.
///
/// # Errors
///
/// [`CliError::Usage`] if the nodes belong to different clusters, or only some belong to one and
/// there is no plan to resume.
fn existing_cluster(known: &[Option<String>], offered: bool) -> Result<Option<String>, CliError> {
    let named: BTreeSet<_> = known.iter().flatten().collect_tree();
    let all = known.iter().all(Option::is_some);
    match (named.len(), all) {
        (0, _) => Ok(None),
        (1, true) if !offered => Ok(known.first().cloned().flatten()),
        (1, _) if offered => Ok(None),
        (1, _) => Err(CliError::Usage(
            "some of these nodes belong to a cluster already and others are empty. Use `holdfast \
             node add` for a new node, or `holdfast node replace ID` for one that lost its disk \
             (docs/operating/nodes.md). To resume an interrupted `cluster init`, run it again \
             with its plan file"
                .into(),
        )),
        (_, _) => Err(CliError::Usage(format!(
            "these nodes belong to different clusters: {}",
            listed(named)
        ))),
    }
}

/// Adds recovery advice when a running node refuses the member list.
fn lost(url: &str, failure: CliError) -> CliError {
    let CliError::Refused(problem) = failure else { return failure };
    CliError::Usage(format!(
        "{} Nothing was founded: the cluster of {url} exists, and some of its nodes have lost \
         their disks. If a majority is left, run `holdfast --url {url} node replace ID` for each; \
         otherwise see `holdfast recover --help`",
        problem.detail
    ))
}

/// Step 1: gives each node its identity, and collects its log id and addresses.
async fn adopt(clients: &[(&str, Client)], plan: &InitPlan) -> Result<Vec<Member>, CliError> {
    let mut members: Vec<Member> = Vec::new();
    for ((url, client), id) in clients.iter().zip(1_u64..) {
        let cluster_id = plan.cluster_id.clone();
        let settings = plan.settings.clone();
        let offer = json!(AdoptBody { cluster_id, node: id, settings, homes: plan.homes });
        let answer = post(client, url, "/admin/v1/adopt", &offer).await?;
        let Adopted { log_uuid, peer_addr, http_addr, region, .. } = decode(url, answer)?;
        let twin =
            members.iter().find(|other| other.log_uuid == log_uuid || other.peer_addr == peer_addr);
        if let Some(twin) = twin {
            return Err(CliError::Usage(format!(
                "{url} is the same node as {} or shares its peer address {peer_addr}",
                twin.http_addr
            )));
        }
        members.push(Member { node: id, log_uuid, peer_addr, http_addr, region });
    }
    Ok(members)
}

async fn post(client: &Client, url: &str, path: &str, body: &Value) -> Result<Value, CliError> {
    let key = client.fresh_key();
    match client.send(Method::POST, path, Some(body), Some(&key), client.deadline()).await {
        Ok(answer) => Ok(answer.body),
        Err(CallError::Refused(problem)) => Err(CliError::Refused(Problem {
            detail: format!("{url}: {}", problem.detail),
            ..problem
        })),
        Err(e) => Err(CliError::Unavailable(format!(
            "{url}{path}: {e}\nBoth steps may be repeated: run the same command again"
        ))),
    }
}

/// Waits until every node knows a leader of every shard.
async fn wait_for_leaders(clients: &[(&str, Client)]) -> Result<(), CliError> {
    let bar = spinner("waiting for leader elections");
    let until = now() + LEADERS_TIMEOUT;
    let mut missing = "no node responded".to_owned();
    while now() < until {
        let mut ready = 0;
        for (url, client) in clients {
            let Ok(view) = NodeView::fetch(client).await else { break };
            let shards = view.shards.len();
            let ill = view.unavailable_shards();
            if shards == 0 || !ill.is_empty() {
                missing = format!("{url} knows {shards} shards; {}", ill.join(", "));
                break;
            }
            ready += 1;
        }
        if ready == clients.len() {
            return Ok(());
        }
        bar.set_message(format!("waiting for leader elections: {missing}"));
        sleep(POLL_INTERVAL).await;
    }
    Err(CliError::Unavailable(format!("the cluster was created but is not serving: {missing}")))
}

/// Upgrades a new cluster to the newest schema version that all its nodes support.
async fn upgrade_to_newest(clients: &[(&str, Client)]) -> Result<(), CliError> {
    let Some(((_, first), others)) = clients.split_first() else { return Ok(()) };
    let view = NodeView::fetch(first).await?;
    let mut newest = view.newest_schema();
    for (_, client) in others {
        newest = newest.min(NodeView::fetch(client).await?.newest_schema());
    }
    // A node of 0.1.1 goes up by one version at a time.
    for _ in view.active_schema()..newest {
        if NodeView::fetch(first).await?.active_schema() >= newest {
            break;
        }
        upgrade_towards(first, newest).await?;
    }
    // A node uses the new version only after it has applied the upgrade.
    let until = now() + LEADERS_TIMEOUT;
    for (url, client) in clients {
        while NodeView::fetch(client).await?.active_schema() < newest {
            if now() >= until {
                let message = format!("{url} has not reached schema version {newest}");
                return Err(CliError::Unavailable(message));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Orders one upgrade, and repeats the order while a node's report is missing. The first
/// connection to a distant node can take longer than the wait for its report.
async fn upgrade_towards(client: &Client, newest: u16) -> Result<(), CliError> {
    let until = now() + LEADERS_TIMEOUT;
    loop {
        match send(client, Method::POST, UPGRADE, None).await {
            Err(CliError::Refused(problem)) if may_lack_a_report(&problem) && now() < until => {
                // An order that was sent twice has made two steps.
                if NodeView::fetch(client).await?.active_schema() >= newest {
                    return Ok(());
                }
                sleep(POLL_INTERVAL).await;
            }
            result => return result.map(drop),
        }
    }
}

fn may_lack_a_report(problem: &Problem) -> bool {
    matches!(problem.reason_code(), Some("every-shard-has-a-leader" | "every-node-reads-it"))
}

fn decode<T: serde::de::DeserializeOwned>(url: &str, body: Value) -> Result<T, CliError> {
    serde_json::from_value(body)
        .map_err(|e| CliError::Usage(format!("{url} does not respond like a Holdfast node: {e}")))
}

#[cfg(test)]
mod tests {
    use holdfast_client::api::{Node, Shard};

    use super::*;

    fn some(id: &str) -> Option<String> {
        Some(id.to_owned())
    }

    #[test]
    fn nodes_of_a_cluster_are_never_made_into_another() {
        assert_eq!(existing_cluster(&[None, None], false).expect("empty"), None);
        assert_eq!(existing_cluster(&[some("a"), some("a")], false).expect("one"), some("a"));
        assert!(existing_cluster(&[some("a"), None], false).is_err());
        assert!(existing_cluster(&[some("a"), some("b")], false).is_err());
        assert!(existing_cluster(&[some("a"), some("b")], true).is_err());
    }

    #[test]
    fn a_cluster_that_is_there_is_only_taken_for_the_same_when_nodes_and_shards_are() {
        let view = |node: u64| -> NodeView {
            let nodes = (1..=3)
                .map(|id| Node { id, http_addr: format!("h:{id}"), ..Node::default() })
                .collect();
            NodeView { node, nodes, shards: vec![Shard::default()], ..NodeView::default() }
        };
        assert!(check_same_cluster(&[3, 2, 1].map(view), Some(1), None).is_ok());
        assert!(check_same_cluster(&[1, 2, 3].map(view), None, None).is_ok());
        let fewer = check_same_cluster(&[1, 2].map(view), None, None).expect_err("two of three");
        assert!(fewer.to_string().contains("node 3 at h:3"), "{fewer}");
        let shards =
            check_same_cluster(&[1, 2, 3].map(view), Some(8), None).expect_err("other shards");
        assert!(shards.to_string().contains("1 shards") && shards.exit_code() == 2, "{shards}");
        let stopped = NodeView { stopped: Some("its log".into()), nodes: vec![], ..view(1) };
        let stopped = check_same_cluster(&[stopped], None, None).expect_err("no part");
        assert!(stopped.to_string().contains("its log"), "{stopped}");
    }
}
