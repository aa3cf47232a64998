//! `holdfast cluster init`: makes a cluster of running, empty nodes.
//!
//! Two steps, so that nothing votes before everything is known: every node *adopts* an identity
//! and makes its log; then every node *begins* with the whole list of members and their logs.
//! Promises: the offer is on disk before the first node adopts it, so a run that dies can be run
//! again and does the rest; a node that belongs to a cluster is never touched, and of a cluster
//! that is there already it says so, and how it differs from what was asked for.

mod plan;
mod wiped;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use self::plan::{InitPlan, load_or_create};
use super::json::JsonFields;
use super::output::format::listed;
use super::output::progress::spinner;
use super::request::send;
use super::{Failure, GlobalArgs};
use crate::api::{Adopt, Adopted, Begin, ClusterSettings, Member};
use crate::client::{CallError, Client, Problem};
use crate::collect::CollectTree;
use crate::config::{self, Config};
use crate::runtime::{now, sleep};

/// How often the cluster is asked whether its shards have leaders.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the first elections may take before it is said that they have failed.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Subcommand)]
pub(super) enum ClusterVerb {
    /// Make a cluster of running, empty nodes.
    #[command(after_help = "Example (three terminals run `holdfast serve` with n1 ... n3.toml):
  holdfast cluster init --nodes http://127.0.0.1:7101,http://127.0.0.1:7102,http://127.0.0.1:7103

Safe to repeat: the plan file remembers the identity that was offered.")]
    Init(Init),
    /// Take the cluster to the next schema version, when every node runs a version that reads it.
    /// There is no way back.
    #[command(after_help = "Examples:
  holdfast cluster upgrade --dry-run
  holdfast cluster upgrade")]
    Upgrade {
        /// Print what would be done, or what stands in the way, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct Init {
    /// Base URLs of all nodes, in the order of their ids; 3 or 5 survive 1 or 2 deaths.
    #[arg(long, required = true, value_delimiter = ',', value_name = "URL")]
    nodes: Vec<String>,
    /// How many shards, fixed for the life of the cluster; 4 when neither this nor --config says.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=64))]
    shards: Option<u16>,
    /// Propose the `[cluster]` keys of this file instead of their defaults.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Where the offered identity is kept until all nodes have it (it holds a secret).
    #[arg(long, default_value = "holdfast-init.json", value_name = "FILE")]
    plan: PathBuf,
}

impl ClusterVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), Failure> {
        let console = global.console();
        let init = match self {
            ClusterVerb::Init(init) => init,
            ClusterVerb::Upgrade { dry_run } => return upgrade(&global, dry_run).await,
        };
        let proposed = Config::load(init.config.as_deref(), std::env::vars(), [])
            .map_err(|e| Failure::Usage(e.to_string()))?
            .cluster;
        // Only what was asked for can differ from a cluster that is there already.
        let asked = init.shards.or(init.config.is_some().then_some(proposed.shards));
        wiped::refuse_members(&global, &init.nodes).await?;
        let InitResult { cluster_id, shards, is_new } =
            initialise(&global, &init.nodes, asked, proposed, &init.plan).await?;
        console.object(&json!({"cluster_id": cluster_id, "nodes": init.nodes, "shards": shards}));
        if !is_new {
            let nodes = init.nodes.join(", ");
            console.message(&format!("already a cluster: nodes {nodes}, shards {shards}"));
            return Ok(());
        }
        console.message("the cluster is ready");
        if init.nodes.len() < 3 {
            console.message("it pauses if a node fails: grow it to three with `holdfast node add`");
        }
        Ok(())
    }
}

/// Takes a running cluster to the next schema version.
async fn upgrade(global: &GlobalArgs, dry_run: bool) -> Result<(), Failure> {
    let (client, console) = (global.client()?, global.console());
    let query = if dry_run { "?dry_run=true" } else { "" };
    let path = format!("/admin/v1/cluster/upgrade{query}");
    console.object(&send(&client, Method::POST, &path, None).await?);
    Ok(())
}

/// A cluster whose shards have leaders.
pub(super) struct InitResult {
    cluster_id: String,
    shards: usize,
    /// Whether it was made now.
    is_new: bool,
}

/// The settings of a new cluster, with a random key for the hold ids' tags.
fn settings(proposed: config::Cluster) -> ClusterSettings {
    ClusterSettings {
        shards: proposed.shards,
        tag_key: format!("{:032x}", rand::random::<u128>()),
        slots: proposed.slots,
        sweep_max: proposed.sweep_max,
        receipt_retention_ms: proposed.receipt_retention_ms,
        sold_retention_ms: proposed.sold_retention_ms,
    }
}

/// Makes a cluster of these nodes and waits until every shard has a leader.
///
/// # Errors
///
/// [`Failure`] naming the node and what is wrong with it; run again when that is mended.
pub(super) async fn initialise(
    global: &GlobalArgs,
    nodes: &[String],
    shards: Option<u16>,
    mut proposed: config::Cluster,
    plan_file: &Path,
) -> Result<InitResult, Failure> {
    proposed.shards = shards.unwrap_or(proposed.shards);
    let distinct: BTreeSet<_> = nodes.iter().map(|url| url.trim_end_matches('/')).collect_tree();
    if distinct.len() != nodes.len() {
        return Err(Failure::Usage("a node is named twice".into()));
    }
    let clients = nodes
        .iter()
        .map(|url| Ok((url.as_str(), global.client_for(std::slice::from_ref(url))?)))
        .collect::<Result<Vec<_>, Failure>>()?;
    let offered = plan_file.exists();
    let bar = spinner("asking the nodes who they are");
    let views = views(&clients).await?;
    let known: Vec<_> = views.iter().map(|view| view.as_ref()?.cluster_id.clone()).collect();
    let founded = existing_cluster(&known, offered)
        .map_err(|failure| wiped::lost_member(nodes, &views).unwrap_or(failure))?;
    if let Some(cluster) = founded {
        bar.finish_and_clear();
        let views: Vec<&InitView> = views.iter().flatten().collect();
        check_same_cluster(&views, shards)?;
        return wait_for_leaders(&clients, &cluster, false).await;
    }
    let plan = load_or_create(plan_file, nodes, settings(proposed))?;
    let foreign = known.iter().flatten().find(|cluster| **cluster != plan.cluster_id);
    if let Some(cluster) = foreign {
        return Err(Failure::Usage(format!(
            "{} offers cluster {}, but a node belongs to cluster {cluster}",
            plan_file.display(),
            plan.cluster_id
        )));
    }
    bar.set_message("step 1 of 2: every node adopts its identity");
    let members = adopt(&clients, &plan).await?;
    bar.set_message("step 2 of 2: every node begins");
    let begin = json!(Begin { members });
    // Whoever runs already is asked first: it knows the members by their logs, and refuses when one
    // has lost its disk since. Empty nodes would found a second cluster beside it.
    let runs = |view: &Option<InitView>| view.as_ref().is_some_and(|view| !view.nodes.is_empty());
    let (running, new): (Vec<_>, Vec<_>) =
        clients.iter().zip(&views).partition(|(_, view)| runs(view));
    for ((url, client), _) in &running {
        post(client, url, "/admin/v1/begin", &begin).await.map_err(|failure| lost(url, failure))?;
    }
    for ((url, client), _) in &new {
        post(client, url, "/admin/v1/begin", &begin).await?;
    }
    bar.finish_and_clear();
    let ready = wait_for_leaders(&clients, &plan.cluster_id, true).await?;
    upgrade_to_newest(&clients).await?;
    // All nodes have it: the secret need not lie about. A file that cannot be removed hurts nobody.
    let _ = std::fs::remove_file(plan_file);
    Ok(ready)
}

/// What a node tells of its cluster, as far as `init` goes by it.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct InitView {
    cluster_id: Option<String>,
    node: u64,
    nodes: Vec<MemberAddress>,
    shards: Vec<Value>,
    stopped: Option<String>,
}

/// A member in it.
#[derive(Debug, Clone, Deserialize)]
struct MemberAddress {
    id: u64,
    http_addr: String,
}

/// Asks every node how it sees the cluster that it belongs to.
async fn views(clients: &[(&str, Client)]) -> Result<Vec<Option<InitView>>, Failure> {
    let mut views = Vec::new();
    for (url, client) in clients {
        views.push(match client.get("/admin/v1/cluster").await {
            Ok(response) => Some(decode(url, response.body)?),
            // An empty node may have nothing to tell yet.
            Err(CallError::Refused(problem)) if problem.status == 404 => None,
            Err(CallError::Unavailable(last))
                if last.contains("not-serving") && !last.contains(crate::http::LOADING) =>
            {
                None
            }
            Err(e) => return Err(Failure::Unavailable(format!("{url} cannot be asked: {e}"))),
        });
    }
    Ok(views)
}

/// Makes sure that the nodes that were named are a cluster's members, all of them, and that it has
/// as many shards as were asked for.
///
/// # Errors
///
/// [`Failure::Usage`] naming the difference, [`Failure::Unavailable`] when no node takes part.
fn check_same_cluster(views: &[&InitView], shards: Option<u16>) -> Result<(), Failure> {
    let named: BTreeSet<u64> = views.iter().map(|view| view.node).collect_tree();
    let Some(view) = views.iter().find(|view| view.stopped.is_none() && !view.nodes.is_empty())
    else {
        let why = views.iter().find_map(|view| view.stopped.clone()).unwrap_or_default();
        let message = format!("these nodes belong to a cluster and take no part in it now: {why}");
        return Err(Failure::Unavailable(message));
    };
    let members: BTreeMap<u64, &str> =
        view.nodes.iter().map(|node| (node.id, node.http_addr.as_str())).collect_tree();
    let mut differences: Vec<String> = members
        .iter()
        .filter(|(id, _)| !named.contains(id))
        .map(|(id, at)| format!("node {id} at {at} belongs to it and was not named"))
        .collect();
    let strangers = named.iter().filter(|id| !members.contains_key(id));
    differences.extend(strangers.map(|id| format!("node {id} was named and is no member of it")));
    let has = view.shards.len();
    if let Some(shards) = shards.filter(|shards| usize::from(*shards) != has) {
        differences.push(format!("it has {has} shards, for its whole life, and not {shards}"));
    }
    if differences.is_empty() {
        return Ok(());
    }
    Err(Failure::Usage(format!(
        "already a cluster, another one than asked for; nothing was changed: {}",
        differences.join("; ")
    )))
}

/// Returns the cluster when all nodes belong to one already.
///
/// # Errors
///
/// [`Failure::Usage`] when some belong to a cluster that no plan of ours has offered.
fn existing_cluster(known: &[Option<String>], offered: bool) -> Result<Option<String>, Failure> {
    let named: BTreeSet<_> = known.iter().flatten().collect_tree();
    let all = known.iter().all(Option::is_some);
    match (named.len(), all) {
        (0, _) => Ok(None),
        (1, true) if !offered => Ok(known.first().cloned().flatten()),
        (1, _) if offered => Ok(None),
        (1, _) => Err(Failure::Usage(
            "some of these nodes belong to a cluster already and others are empty. `holdfast node \
             add` brings a node in, and `holdfast node replace ID` one for a node that lost its \
             disk (docs/operations.md); an interrupted `cluster init` goes on when it is run again \
             with its plan file"
                .into(),
        )),
        (_, _) => Err(Failure::Usage(format!(
            "these nodes belong to different clusters: {}",
            listed(named)
        ))),
    }
}

/// Says what to do when a node that runs refuses the members that the others are now.
fn lost(url: &str, failure: Failure) -> Failure {
    let Failure::Refused(problem) = failure else { return failure };
    Failure::Usage(format!(
        "{} Nothing was founded: the cluster of {url} exists, and other nodes of it have lost \
         their disks. If a majority is left, `holdfast --url {url} node replace ID` brings each \
         in again; if not, see `holdfast recover --help`",
        problem.detail
    ))
}

/// Step 1: every node takes its identity and tells its log and its addresses.
async fn adopt(clients: &[(&str, Client)], plan: &InitPlan) -> Result<Vec<Member>, Failure> {
    let mut members: Vec<Member> = Vec::new();
    for ((url, client), id) in clients.iter().zip(1_u64..) {
        let offer = Adopt {
            cluster_id: plan.cluster_id.clone(),
            node: id,
            settings: plan.settings.clone(),
        };
        let answer = post(client, url, "/admin/v1/adopt", &json!(offer)).await?;
        let Adopted { log_uuid, peer_addr, http_addr, region, .. } = decode(url, answer)?;
        let twin =
            members.iter().find(|other| other.log_uuid == log_uuid || other.peer_addr == peer_addr);
        if let Some(twin) = twin {
            return Err(Failure::Usage(format!(
                "{url} is the same node as {} or shares its peer address {peer_addr}",
                twin.http_addr
            )));
        }
        members.push(Member { node: id, log_uuid, peer_addr, http_addr, region });
    }
    Ok(members)
}

async fn post(client: &Client, url: &str, path: &str, body: &Value) -> Result<Value, Failure> {
    let key = client.fresh_key();
    match client.send(Method::POST, path, Some(body), Some(&key), client.deadline()).await {
        Ok(answer) => Ok(answer.body),
        Err(CallError::Refused(problem)) => Err(Failure::Refused(Problem {
            detail: format!("{url} says: {}", problem.detail),
            ..problem
        })),
        Err(e) => Err(Failure::Unavailable(format!(
            "{url}{path}: {e}\nBoth steps may be repeated: run the same command again"
        ))),
    }
}

/// Waits until every node knows a leader of every shard.
async fn wait_for_leaders(
    clients: &[(&str, Client)],
    cluster: &str,
    is_new: bool,
) -> Result<InitResult, Failure> {
    let bar = spinner("the shards elect their leaders");
    let until = now() + LEADERS_TIMEOUT;
    let mut missing = "nobody answered".to_owned();
    while now() < until {
        let (mut ready, mut shards) = (0, 0);
        for (url, client) in clients {
            let Ok(response) = client.get("/admin/v1/cluster").await else { break };
            shards = response.body.list("shards").len();
            let ill = super::status::unavailable_shards(&response.body);
            if shards == 0 || !ill.is_empty() {
                missing = format!("{url} knows {shards} shards; {}", ill.join(", "));
                break;
            }
            ready += 1;
        }
        if ready == clients.len() {
            return Ok(InitResult { cluster_id: cluster.to_owned(), shards, is_new });
        }
        bar.set_message(format!("the shards elect their leaders: {missing}"));
        sleep(POLL_INTERVAL).await;
    }
    Err(Failure::Unavailable(format!("the cluster is made, but not serving: {missing}")))
}

/// Takes a new cluster to the newest schema version that all of its nodes read: it has nothing that
/// an older build wrote. A node that is held back holds it back.
async fn upgrade_to_newest(clients: &[(&str, Client)]) -> Result<(), Failure> {
    let Some((_, first)) = clients.first() else { return Ok(()) };
    let version =
        |response: &Value, at: &str| response.pointer(at).and_then(Value::as_u64).unwrap_or(1);
    let response = first.get("/admin/v1/cluster").await?.body;
    let (active, newest) =
        (version(&response, "/schema/active"), version(&response, "/schema/reads/newest"));
    if active >= newest {
        return Ok(());
    }
    for _ in active..newest {
        match send(first, Method::POST, "/admin/v1/cluster/upgrade", None).await {
            Ok(_) => {}
            Err(Failure::Refused(problem)) if is_held_back(&problem) => return Ok(()),
            Err(failure) => return Err(failure),
        }
    }
    // Each node goes by what it has applied.
    let until = now() + LEADERS_TIMEOUT;
    for (url, client) in clients {
        while version(&client.get("/admin/v1/cluster").await?.body, "/schema/active") < newest {
            if now() >= until {
                let message = format!("{url} has not come to schema version {newest}");
                return Err(Failure::Unavailable(message));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Tells whether some node does not read the next schema version.
fn is_held_back(problem: &Problem) -> bool {
    problem.members.get("reason").and_then(Value::as_str) == Some("every-node-reads-it")
}

fn decode<T: serde::de::DeserializeOwned>(url: &str, body: Value) -> Result<T, Failure> {
    serde_json::from_value(body)
        .map_err(|e| Failure::Usage(format!("{url} does not respond like a Holdfast node: {e}")))
}

#[cfg(test)]
mod tests {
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
        let view = |node: u64| -> InitView {
            let nodes =
                (1..=3).map(|id| MemberAddress { id, http_addr: format!("h:{id}") }).collect();
            InitView { node, nodes, shards: vec![json!({})], ..InitView::default() }
        };
        let (one, two, three) = (view(1), view(2), view(3));
        assert!(check_same_cluster(&[&three, &two, &one], Some(1)).is_ok());
        assert!(check_same_cluster(&[&one, &two, &three], None).is_ok());
        let fewer = check_same_cluster(&[&one, &two], None).expect_err("two of three");
        assert!(fewer.to_string().contains("node 3 at h:3"), "{fewer}");
        let shards = check_same_cluster(&[&one, &two, &three], Some(8)).expect_err("other shards");
        assert!(shards.to_string().contains("1 shards") && shards.exit_code() == 2, "{shards}");
        let stopped = InitView { stopped: Some("its log".into()), nodes: vec![], ..view(1) };
        let stopped = check_same_cluster(&[&stopped], None).expect_err("no part");
        assert!(stopped.to_string().contains("its log"), "{stopped}");
    }
}
