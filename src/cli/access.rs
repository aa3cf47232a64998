//! `holdfast access`: shows and switches the access mode, and reads the audit log.

use clap::Subcommand;
use http::Method;
use serde_json::{Value, json};

use super::json::JsonFields;
use super::output::format::{alert_text, listed};
use super::output::{Console, cell, rows};
use super::request::send;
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
    /// Give callers without a token full rights again.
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

impl AccessVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let (client, console) = (global.client()?, global.console());
        let (mode, done) = match self {
            AccessVerb::Status | AccessVerb::Require { dry_run: true } => {
                let client = members::serving_only(&global).await.client()?;
                show_status(console, &client.get(ACCESS).await?.body);
                return Ok(());
            }
            AccessVerb::Log { limit, before } => {
                let cursor = before.map(|number| format!("&cursor={number}")).unwrap_or_default();
                let page = client.get(&format!("/admin/v1/actions?limit={limit}{cursor}")).await?;
                let columns = ["number", "at", "actor", "tenant", "call", "status", "detail"];
                console.data(&page.body, || rows(page.body.list("actions"), &columns));
                return Ok(());
            }
            AccessVerb::Require { dry_run: false } => ("required", "tokens are required"),
            AccessVerb::Open => ("open", "access is open"),
        };
        let change = send(&client, Method::PUT, ACCESS, Some(&json!({ "mode": mode }))).await?;
        report_change(console, &change, done);
        Ok(())
    }
}

fn show_status(console: Console, status: &Value) {
    if console.is_json() {
        return console.object(status);
    }
    let (nodes, callers) = (status.list("nodes"), status.list("anonymous_callers"));
    let is_open = status.text("mode") == "open";
    console.line(if is_open { "open: calls need no token" } else { "tokens are required" });
    console.table(rows(nodes, &["node", "mode", "revision", "current", "api_tls", "peer_tls"]));
    if !status.list("silent_nodes").is_empty() {
        console.line(&format!("! no report from node {}", cell(&status["silent_nodes"])));
    }
    for (flag, lack, why) in [
        ("api_tls", "the API has no TLS", "tokens travel in clear text unless a proxy adds TLS"),
        ("peer_tls", "the peer port requires no TLS", "anyone who reaches it can act as a node"),
    ] {
        let lacking = listed(nodes.iter().filter(|one| !one.has(flag)).map(|one| &one["node"]));
        if !lacking.is_empty() {
            let what = format!("node {lacking}: {lack}");
            console.line(&alert_text("!", &what, why, "see docs/deploy/security.md"));
        }
    }
    if is_open && status.count("revision") == 0 {
        console.line("callers without a token are listed here once the first token exists");
    } else if is_open && callers.is_empty() {
        console.line("no node has seen a call without a token");
    } else if is_open {
        console.line("`holdfast access require` would refuse these callers:");
        let columns = ["node", "address", "tenant", "user_agent", "calls", "last_at"];
        console.table(rows(callers, &columns));
    }
}

/// Prints the result of a change, with the nodes that have not confirmed it.
pub(super) fn report_change(console: Console, change: &Value, done: &str) {
    console.report(change, || match cell(&change["pending_nodes"]).as_str() {
        "" => format!("{done} on every node"),
        pending => format!(
            "{done} on a majority. Within 10 s, node {pending} will follow or refuse all changes \
             by token"
        ),
    });
}

/// Returns the warning of `holdfast status` if a node is open on a public address.
pub(super) fn exposure_warning(views: &[Value]) -> Option<String> {
    let exposed = views.iter().filter(|view| view.has("open_on_public_address"));
    let nodes = listed(exposed.map(|view| &view["node"]));
    let what = format!("node {nodes}: the API is on a public address and requires no token");
    let act = "holdfast token create, then holdfast access require (docs/access.md)";
    (!nodes.is_empty())
        .then(|| alert_text("!", &what, "anyone who reaches it has full rights", act))
}
