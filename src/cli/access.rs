//! `holdfast access`: shows and switches the access mode, and reads the audit log.

use clap::Subcommand;
use comfy_table::Table;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::output::format::{alert_text, listed, or_blank};
use super::output::{Console, table};
use super::request::send;
use super::response::decode;
use super::status::view::NodeView;
use super::{CliError, GlobalArgs, members};

const ACCESS: &str = "/admin/v1/access";

#[derive(Debug, Subcommand)]
pub(super) enum AccessVerb {
    /// Show whether tokens are required, and each node's state.
    #[command(after_help = "Example:
  holdfast access status")]
    Status,
    /// Refuse calls without a token. Needs an `operate` token or the operator token.
    #[command(after_help = "Examples:
  holdfast access require --dry-run
  holdfast access require --token-file data/n1/operator-token")]
    Require {
        /// List the callers that still send no token, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Give callers without a token full rights again. Refused while a node listens beyond the
    /// loopback without --insecure.
    #[command(after_help = "Example:
  holdfast access open --token-file admin.token")]
    Open,
    /// List administrative calls, newest first.
    #[command(after_help = "Example:
  holdfast access log --limit 20")]
    Log {
        /// The most calls to list.
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        limit: u32,
        /// List only calls with a lower number.
        #[arg(long, value_name = "NUMBER")]
        before: Option<u64>,
    },
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct AccessView {
    mode: String,
    revision: u64,
    nodes: Vec<NodeAccessView>,
    silent_nodes: Vec<u64>,
    anonymous_callers: Vec<AnonymousView>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct NodeAccessView {
    node: u64,
    mode: String,
    revision: u64,
    current: bool,
    api_tls: bool,
    peer_tls: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct AnonymousView {
    node: u64,
    address: Option<String>,
    tenant: String,
    user_agent: String,
    calls: u64,
    last_at: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct ActionView {
    number: Option<u64>,
    at: String,
    actor: String,
    tenant: Option<String>,
    call: String,
    status: u16,
    detail: String,
}

impl AccessVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let client = global.client()?;
        let console = global.console();
        let (mode, done) = match self {
            AccessVerb::Status | AccessVerb::Require { dry_run: true } => {
                let client = members::serving_only(&global).await.client()?;
                return show_status(console, &client.get(ACCESS).await?.body);
            }
            AccessVerb::Log { limit, before } => {
                let cursor = before.map(|number| format!("&cursor={number}")).unwrap_or_default();
                let page = client.get(&format!("/admin/v1/actions?limit={limit}{cursor}")).await?;
                let actions = decode(&page.body["actions"])?;
                console.data(&page.body, || actions_table(actions));
                return Ok(());
            }
            AccessVerb::Require { dry_run: false } => ("required", "tokens are required"),
            AccessVerb::Open => ("open", "access is open"),
        };
        let change = send(&client, Method::PUT, ACCESS, Some(&json!({ "mode": mode }))).await?;
        report_change(console, &change, done)
    }
}

fn actions_table(actions: Vec<ActionView>) -> Table {
    let mut rows = table(&["number", "at", "actor", "tenant", "call", "status", "detail"]);
    for ActionView { number, at, actor, tenant, call, status, detail } in actions {
        rows.add_row([
            or_blank(number),
            at,
            actor,
            or_blank(tenant),
            call,
            status.to_string(),
            detail,
        ]);
    }
    rows
}

fn show_status(console: Console, body: &Value) -> Result<(), CliError> {
    if console.is_json() {
        console.object(body);
        return Ok(());
    }
    let status: AccessView = decode(body)?;
    let nodes = status.nodes;
    let callers = status.anonymous_callers;
    let is_open = status.mode == "open";
    console.line(if is_open { "open: calls need no token" } else { "tokens are required" });
    let mut rows = table(&["node", "mode", "revision", "current", "api_tls", "peer_tls"]);
    for one in &nodes {
        rows.add_row([
            one.node.to_string(),
            one.mode.clone(),
            one.revision.to_string(),
            one.current.to_string(),
            one.api_tls.to_string(),
            one.peer_tls.to_string(),
        ]);
    }
    console.table(rows);
    if !status.silent_nodes.is_empty() {
        console.line(&format!("! no report from node {}", listed(&status.silent_nodes)));
    }
    let plain_api = listed(nodes.iter().filter(|one| !one.api_tls).map(|one| one.node));
    let plain_peer = listed(nodes.iter().filter(|one| !one.peer_tls).map(|one| one.node));
    for (lacking, lack, why) in [
        (plain_api, "the API has no TLS", "tokens travel in clear text unless a proxy adds TLS"),
        (plain_peer, "the peer port requires no TLS", "anyone who reaches it can act as a node"),
    ] {
        if !lacking.is_empty() {
            let what = format!("node {lacking}: {lack}");
            console.line(&alert_text("!", &what, why, "see docs/operating/security.md"));
        }
    }
    if is_open && status.revision == 0 {
        console.line("callers without a token are listed here once the first token exists");
    } else if is_open && callers.is_empty() {
        console.line("no node has seen a call without a token");
    } else if is_open {
        let heading = "`holdfast access require` would refuse these callers:";
        console.line(&super::output::commands::complete(heading));
        let mut rows = table(&["node", "address", "tenant", "user_agent", "calls", "last_at"]);
        for AnonymousView { node, address, tenant, user_agent, calls, last_at } in callers {
            let node = node.to_string();
            let calls = calls.to_string();
            rows.add_row([node, or_blank(address), tenant, user_agent, calls, last_at]);
        }
        console.table(rows);
    }
    Ok(())
}

/// Prints the result of a change, with the nodes that have not confirmed it.
pub(super) fn report_change(console: Console, body: &Value, done: &str) -> Result<(), CliError> {
    let pending: Vec<u64> = decode(&body["pending_nodes"])?;
    console.report(body, || match listed(&pending).as_str() {
        "" => format!("{done} on every node"),
        pending => format!(
            "{done} on a majority. Within 10 s, node {pending} will follow or refuse all changes \
             by token"
        ),
    });
    Ok(())
}

/// Returns the warning of `holdfast status` if a node is open on a public address.
pub(super) fn exposure_warning(views: &[NodeView]) -> Option<String> {
    let exposed = views.iter().filter(|view| view.open_on_public_address);
    let nodes = listed(exposed.map(|view| &view.node));
    let what = format!("node {nodes}: the API is on a public address and requires no token");
    let act = "holdfast token create, then holdfast access require (docs/operating/access.md)";
    (!nodes.is_empty())
        .then(|| alert_text("!", &what, "anyone who reaches it has full rights", act))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response::fixtures::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<AccessView>("AccessStatus");
        assert_documented::<ActionView>("Action");
    }
}
