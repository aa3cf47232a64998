//! `holdfast node`: adds, drains and removes the nodes of a running cluster.
//!
//! Each change starts an operation that the cluster runs by itself. Without `--no-wait`, the
//! command shows its steps until it completes. Interrupting the command does not cancel the
//! operation.

mod follow;
mod machine;
mod moved;

use std::time::Duration;

use clap::{Args, Subcommand};
use holdfast_client::api::{NodeChange, NodeList, NodeOperation, NodePlan};
use holdfast_client::{CallError, Client, Problem};
use holdfast_server::runtime::{now, sleep};
use http::Method;
use serde_json::{Value, json};

use super::json::without_nulls;
use super::output::format::{listed, or_blank};
use super::output::{Console, is_interactive, schema_range, stdout, table};
use super::request::send;
use super::response::decode;
use super::status::view::NodeView;
use super::{CliError, GlobalArgs};
use follow::OperationWatcher;
use machine::EmptyMachine;
use moved::MovedArgs;

#[derive(Debug, Subcommand)]
pub(super) enum NodeVerb {
    /// List the nodes and the operations on them.
    #[command(after_help = "Example:
  holdfast node list")]
    List,
    /// Print a join token for one new node, and wait for the node to join.
    #[command(after_help = "Examples:
  holdfast node add                 # prints the command to run on the new machine, then waits
  holdfast node add --learner --no-wait --json
  holdfast node add --machine http://n4:7101   # an empty node that already runs

Without --machine, on the new, empty machine:
  holdfast serve --config FILE --join URL --token TOKEN")]
    Add {
        /// Add the node as a learner, which replicates but does not vote.
        #[arg(long)]
        learner: bool,
        /// Accept only a node in this region.
        #[arg(long, value_name = "NAME")]
        region: Option<String>,
        #[command(flatten)]
        invite: InviteArgs,
    },
    /// Make a learner a voter in every shard, once it has caught up.
    #[command(after_help = "Example:
  holdfast node promote 4")]
    Promote(NodeArgs),
    /// Make a voter a learner in every shard.
    #[command(after_help = "Example:
  holdfast node demote 4")]
    Demote(ShrinkArgs),
    /// Move all leaderships off a node and keep them off, for maintenance.
    #[command(after_help = "Example:
  holdfast node drain 2")]
    Drain(NodeArgs),
    /// Let a drained node lead again.
    #[command(after_help = "Example:
  holdfast node undrain 2")]
    Undrain(NodeArgs),
    /// Remove a node from every shard permanently.
    #[command(after_help = "Examples:
  holdfast node remove 4 --dry-run
  holdfast node remove 4")]
    Remove(ShrinkArgs),
    /// Add a new node, then remove the lost node that it replaces.
    #[command(after_help = "Examples:
  holdfast node replace 3 --machine https://n3.example.com:7101   # an empty node runs there
  holdfast node replace 3           # prints the command to run on the new machine, then waits")]
    Replace {
        /// The id of the node to replace.
        node: u64,
        #[command(flatten)]
        invite: InviteArgs,
    },
    /// Confirm the new peer addresses of nodes that a paused cluster needs for its majority.
    #[command(after_help = "Examples:
  holdfast node moved 3=10.0.0.9:7201 --old-process-is-gone
  holdfast node moved 1=n1:7201 2=n2:7201 3=n3:7201 --old-process-is-gone

A cluster that has a majority records a new address by itself.")]
    Moved(MovedArgs),
    /// Show an operation's steps until it is done. `node list` shows the operations.
    #[command(after_help = "Example:
  holdfast node wait 7")]
    Wait {
        /// The operation's id.
        operation: u64,
        /// How long to wait, in ms.
        #[arg(long, default_value_t = 600_000, value_name = "MS")]
        wait_ms: u64,
    },
    /// Cancel an operation whose new node has not joined, and revoke its token.
    #[command(after_help = "Example:
  holdfast node cancel 7")]
    Cancel {
        /// The operation's id.
        operation: u64,
    },
}

/// The flags that all membership changes accept.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct ChangeOptions {
    /// Show the planned steps and any problems without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Return as soon as the operation has begun.
    #[arg(long)]
    no_wait: bool,
    /// How long to wait for completion, in ms. The operation continues after a timeout.
    #[arg(long, default_value_t = 600_000, value_name = "MS")]
    wait_ms: u64,
    /// Whether another change follows, which outdates the notes on the number of voters.
    #[arg(skip)]
    is_interim: bool,
}

#[derive(Debug, Clone, Args)]
pub(super) struct InviteArgs {
    /// How long the join token is valid, in ms.
    #[arg(long, default_value_t = 3_600_000, value_name = "MS",
        value_parser = clap::value_parser!(u64).range(1_000..=604_800_000))]
    valid_ms: u64,
    /// Hand the invitation to the running, empty node at this URL instead of printing it. If that
    /// node requires tokens, --token-file must hold its operator token.
    #[arg(long, value_name = "URL")]
    machine: Option<String>,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Debug, Clone, Args)]
pub(super) struct NodeArgs {
    /// The node's id.
    node: u64,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Debug, Clone, Args)]
pub(super) struct ShrinkArgs {
    /// The node's id.
    node: u64,
    /// Allow fewer than three voters to remain. Such a cluster tolerates no failure.
    #[arg(long)]
    allow_fewer: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

/// The HTTP request for a membership change.
#[derive(Default)]
struct ChangeRequest {
    method: Method,
    path: String,
    /// The request for a join token, if the change brings in a new node.
    invitation: Option<Value>,
    /// The URL of the node that receives the join token.
    machine: Option<String>,
    fewer: bool,
    options: ChangeOptions,
}

impl ChangeRequest {
    fn post(path: String, options: ChangeOptions) -> ChangeRequest {
        ChangeRequest { method: Method::POST, path, options, ..ChangeRequest::default() }
    }

    fn url(&self) -> String {
        let query = match (self.options.dry_run, self.fewer) {
            (true, true) => "?dry_run=true&allow_fewer=true",
            (true, false) => "?dry_run=true",
            (false, true) => "?allow_fewer=true",
            (false, false) => "",
        };
        format!("{}{query}", self.path)
    }
}

impl NodeVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let client = global.client()?;
        let console = global.console();
        let post = |node: u64, verb: &str, options| {
            ChangeRequest::post(format!("/admin/v1/nodes/{node}{verb}"), options)
        };
        let change = match self {
            NodeVerb::List => return list(&client, console).await,
            NodeVerb::Moved(moves) => return moves.run(&client, console).await,
            NodeVerb::Wait { operation, wait_ms } => {
                let last = Value::Null;
                let within = Duration::from_millis(wait_ms);
                let watcher = OperationWatcher::find(&global).await?;
                return watcher.watch(console, operation, last, within).await;
            }
            NodeVerb::Cancel { operation } => {
                let path = format!("/admin/v1/operations/{operation}/cancel");
                console.object(&send(&client, Method::POST, &path, None).await?);
                return Ok(());
            }
            NodeVerb::Add { learner, region, invite } => {
                let InviteArgs { valid_ms, machine, options } = invite;
                let body = json!({"learner": learner, "valid_ms": valid_ms, "region": region});
                let change = ChangeRequest::post("/admin/v1/nodes".to_owned(), options);
                ChangeRequest { invitation: Some(without_nulls(body)), machine, ..change }
            }
            NodeVerb::Replace { node, invite: InviteArgs { valid_ms, machine, options } } => {
                let invitation = Some(json!({"valid_ms": valid_ms}));
                ChangeRequest { invitation, machine, ..post(node, "/replace", options) }
            }
            NodeVerb::Promote(NodeArgs { node, options }) => post(node, "/promote", options),
            NodeVerb::Drain(NodeArgs { node, options }) => post(node, "/drain", options),
            NodeVerb::Undrain(NodeArgs { node, options }) => post(node, "/undrain", options),
            NodeVerb::Demote(ShrinkArgs { node, allow_fewer, options }) => {
                ChangeRequest { fewer: allow_fewer, ..post(node, "/demote", options) }
            }
            NodeVerb::Remove(ShrinkArgs { node, allow_fewer, options }) => {
                let change = post(node, "", options);
                ChangeRequest { method: Method::DELETE, fewer: allow_fewer, ..change }
            }
        };
        begin(&client, change, &global).await
    }
}

/// Makes the running nodes at these URLs voters. Skips a member, once its joining has ended.
pub(super) async fn add_machines(global: &GlobalArgs, urls: &[String]) -> Result<(), CliError> {
    let client = global.client()?;
    let wait_ms = 600_000;
    let cluster = NodeView::fetch(&client).await?;
    for url in urls {
        let machine = global.client_for(std::slice::from_ref(url))?;
        let deadline = client.deadline();
        let (view, open) = loop {
            let nodes: NodeList = decode(&client.get("/admin/v1/nodes").await?.body)?;
            let view = NodeView::fetch(&machine).await?;
            let mut open = nodes.operations;
            open.retain(|it| matches!(it.state.as_str(), "queued" | "running"));
            // A machine that an interrupted run has admitted looks empty until its shards start.
            if view.cluster_id.is_some() || open.is_empty() || now() >= deadline {
                break (view, open);
            }
            sleep(Duration::from_millis(200)).await;
        };
        let verb = if view.cluster_id == cluster.cluster_id && view.stopped.is_none() {
            let Some(open) = open.iter().find(|it| it.node == view.node) else {
                global.console().message(&format!("{url} is node {} already", view.node));
                continue;
            };
            NodeVerb::Wait { operation: open.id, wait_ms }
        } else {
            let is_interim = Some(url) != urls.last();
            let options = ChangeOptions { wait_ms, is_interim, ..ChangeOptions::default() };
            let invite = InviteArgs { valid_ms: wait_ms, machine: Some(url.clone()), options };
            NodeVerb::Add { learner: false, region: None, invite }
        };
        let added = Box::pin(verb.run(global.clone())).await;
        added.inspect_err(|_| global.console().message(&format!("{url} is no voter yet")))?;
    }
    Ok(())
}

async fn begin(
    client: &Client,
    change: ChangeRequest,
    global: &GlobalArgs,
) -> Result<(), CliError> {
    let url = change.url();
    let console = global.console();
    let machine = match &change.machine {
        Some(url) => Some(EmptyMachine::find(global, url).await?),
        None => None,
    };
    // Discover the members first: the change may remove the contacted node.
    let watches = !change.options.dry_run && !change.options.no_wait;
    let watcher = if watches { Some(OperationWatcher::find(global).await?) } else { None };
    if change.invitation.is_some() && machine.is_none() && change.options.no_wait {
        stdout::keep_private("the join token")?;
    }
    let response = match &change.invitation {
        Some(body) => invite(client, &url, body).await,
        None => send(client, change.method, &url, None).await,
    };
    let mut response = match response {
        Err(CliError::Refused(problem)) if is_already_done(&change.path, &problem) => {
            console.object(&json!({ "done": problem.detail }));
            return Ok(());
        }
        response => response?,
    };
    if change.options.dry_run {
        return show_plan(console, &response);
    }
    let NodeChange { operation: NodeOperation { id: operation, .. }, warnings, token } =
        decode(&response)?;
    if !change.options.is_interim {
        show_warnings(console, &warnings);
    }
    if let Some(machine) = machine {
        Box::pin(machine.bring_in(client, operation, &token.unwrap_or_default())).await?;
        // The token is spent, so the output omits it.
        response["token"].take();
        response = without_nulls(response);
    } else if let Some(token) = token {
        // The first of several URLs may be that of the lost node.
        let url = global.url.join(",");
        console.message(&format!(
            "on the new, empty machine run:\n  holdfast serve --config FILE --join {url} --token \
             {token}"
        ));
    }
    let Some(watcher) = watcher else {
        // The response includes the token, which cannot be retrieved later.
        console.object(&response);
        return Ok(());
    };
    console.message(&format!("operation {operation} has begun; it continues if you exit"));
    let last = response["operation"].take();
    let within = Duration::from_millis(change.options.wait_ms);
    watcher.watch(console, operation, last, within).await
}

fn show_plan(console: Console, response: &Value) -> Result<(), CliError> {
    let plan: NodePlan = decode(response)?;
    show_warnings(console, &plan.warnings);
    if console.is_json() {
        console.object(response);
    } else {
        for (at, step) in plan.steps.iter().enumerate() {
            console.line(&format!("{}. {step}", at + 1));
        }
        console.message("nothing was changed: run it again without --dry-run");
    }
    Ok(())
}

fn show_warnings(console: Console, warnings: &[String]) {
    for warning in warnings {
        console.message(&format!("note: {warning}"));
    }
}

/// Returns whether a drain or undrain was refused because the node is already in that state.
fn is_already_done(path: &str, problem: &Problem) -> bool {
    match problem.reason_code() {
        Some("node-leads") => path.ends_with("/drain"),
        Some("node-is-drained") => path.ends_with("/undrain"),
        Some(_) | None => false,
    }
}

/// Requests a join token at most once: a retry would create a second token and lose the first.
async fn invite(client: &Client, url: &str, body: &Value) -> Result<Value, CliError> {
    match client.send_once(Method::POST, url, Some(body), client.deadline()).await {
        Ok(answered) => Ok(answered.body),
        Err(CallError::Unknown { last, .. }) => Err(CliError::Unavailable(format!(
            "the outcome is unknown: {last}\nAny token is lost. Check `holdfast node list`, \
             cancel a waiting operation with `holdfast node cancel ID`, then run this command \
             again"
        ))),
        Err(error) => Err(error.into()),
    }
}

async fn list(client: &Client, console: Console) -> Result<(), CliError> {
    let response = client.get("/admin/v1/nodes").await?.body;
    if console.is_json() {
        console.line(&response.to_string());
        return Ok(());
    }
    let NodeList { schema_version, nodes, operations } = decode(&response)?;
    let columns =
        ["id", "state", "answers", "http_addr", "peer_addr", "region", "leads", "lag", "schema"];
    let mut rows = table(&columns);
    for node in &nodes {
        rows.add_row([
            node.id.to_string(),
            node.state.clone(),
            node.answers.to_string(),
            node.http_addr.clone(),
            node.peer_addr.clone(),
            node.region.clone(),
            listed(&node.leads),
            or_blank(node.lag),
            schema_range(node.reads_schema),
        ]);
    }
    console.table(rows);
    let newest = nodes.iter().filter_map(|node| Some(node.reads_schema?.newest)).min();
    // A node that reports no version writes the first one.
    let active = schema_version.max(1);
    let schema = match newest.filter(|newest| *newest > active) {
        Some(newest) => format!(
            "schema version {active}; all nodes that answer read {newest}: `holdfast cluster \
             upgrade`"
        ),
        None => format!("schema version {active}"),
    };
    console.line(&super::output::commands::complete(&schema));
    if !operations.is_empty() {
        let mut rows = table(&["id", "kind", "node", "replaces", "state", "step", "note"]);
        rows.add_rows(operations.into_iter().map(operation_row));
        console.table(rows);
    }
    if is_interactive() && nodes.iter().any(|node| !node.answers) {
        console.message("if a node is lost permanently, run `holdfast node replace ID`");
    }
    Ok(())
}

/// Formats an operation with its running step, whose detail stands in for a missing note.
fn operation_row(operation: NodeOperation) -> [String; 7] {
    let NodeOperation { id, kind, node, replaces, state, steps, note, .. } = operation;
    let running = steps.into_iter().find(|step| step.state == "running").unwrap_or_default();
    let note = if note.is_empty() { running.detail } else { note };
    [id.to_string(), kind, node.to_string(), or_blank(replaces), state, running.step, note]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_is_listed_with_the_step_that_runs() {
        let steps = json!([{"step": "learn", "state": "done", "title": ""},
            {"step": "catch-up", "state": "running", "detail": "1 of 4 shards", "title": ""}]);
        let steps = decode(&steps).expect("steps");
        let [.., step, note] = operation_row(NodeOperation { steps, ..NodeOperation::default() });
        assert_eq!([step, note], ["catch-up", "1 of 4 shards"]);
    }

    #[test]
    fn draining_a_drained_node_is_done_already() {
        let refused = |rule: &str| {
            let members = json!({"reason": rule}).as_object().cloned().unwrap_or_default();
            Problem::from_members(409, members, None)
        };
        assert!(is_already_done("/admin/v1/nodes/2/drain", &refused("node-leads")));
        assert!(is_already_done("/admin/v1/nodes/2/undrain", &refused("node-is-drained")));
        assert!(!is_already_done("/admin/v1/nodes/2/drain", &refused("node-votes")));
        assert!(!is_already_done("/admin/v1/nodes/2/promote", &refused("node-leads")));
    }

    #[test]
    fn flags_become_query_parameters() {
        let options = ChangeOptions { dry_run: true, wait_ms: 1, ..ChangeOptions::default() };
        let change = ChangeRequest { fewer: true, ..ChangeRequest::post("/x".to_owned(), options) };
        assert_eq!(change.url(), "/x?dry_run=true&allow_fewer=true");
    }
}
