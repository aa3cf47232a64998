//! `holdfast history`: shows each node's files of old sales, and deals with lost ones.

mod restore;

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use comfy_table::Table;
use holdfast_client::Client;
use holdfast_server::http::HistoryReport;
use http::Method;
use serde::Deserialize;
use serde_json::json;

use super::output::format::{counted, grouped, listed, size};
use super::output::{progress, prompt, table};
use super::request::{fetch_as, send};
use super::status::view::NodeView;
use super::{CliError, GlobalArgs};

const UNVERIFIED: &str = "\
note: no file was verified now, so this shows only the damage that the nodes have found. Each node \
verifies a volume at every read and once a week. To verify all volumes of a node now:
  while it runs:     holdfast history restore BACKUP --to DATA_DIR
  if it is stopped:  holdfast doctor DATA_DIR";

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast history
  holdfast cluster limits --history 3660d

Shows what the nodes have found so far, and verifies no file itself.
Exits 4 while a node lacks volumes, rebuilds its index or does not answer.")]
pub(super) struct HistoryArgs {
    #[command(subcommand)]
    verb: Option<HistoryVerb>,
}

#[derive(Debug, Subcommand)]
enum HistoryVerb {
    /// Copy missing or damaged volumes from a backup into a node's data directory.
    Restore(restore::HistoryRestoreArgs),
    /// Forget the volumes that no node has, with their sales and adjustments, for good.
    #[command(after_help = "Example:
  holdfast history give-up

Every node must answer. If a backup has the volumes, run `holdfast history restore` instead.")]
    GiveUp {
        /// Do not ask. A script needs this.
        #[arg(long)]
        yes: bool,
    },
}

/// The body of `GET /admin/v1/history`.
#[derive(Deserialize)]
struct NodeHistoryView {
    shards: Vec<HistoryReport>,
}

/// The body of `GET /admin/v1/cluster/views`.
#[derive(Deserialize)]
struct MemberViews {
    views: Vec<NodeView>,
}

impl HistoryArgs {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        match self.verb {
            None => Box::pin(show(&global)).await,
            Some(HistoryVerb::Restore(restore)) => restore.run(&global),
            Some(HistoryVerb::GiveUp { yes }) => Box::pin(give_up(&global, yes)).await,
        }
    }
}

async fn own_reports(client: &Client) -> Result<Vec<HistoryReport>, CliError> {
    Ok(fetch_as::<NodeHistoryView>(client, "/admin/v1/history").await?.shards)
}

async fn show(global: &GlobalArgs) -> Result<(), CliError> {
    let client = global.client()?;
    let console = global.console();
    let shards = own_reports(&client).await?;
    let MemberViews { mut views } = fetch_as(&client, "/admin/v1/cluster/views").await?;
    let members = views.iter().take(1).flat_map(|view| &view.nodes).map(|node| node.id);
    let silent = listed(members.filter(|id| views.iter().all(|view| view.node != *id)));
    views.sort_by_key(|view| view.node);
    let nodes = views.iter().map(|view| json!({"node": view.node, "shards": view.history}));
    let body = json!({"shards": shards, "nodes": Vec::from_iter(nodes)});
    if views.iter().all(|view| view.history.is_empty()) {
        let text =
            "nothing is filed; `holdfast cluster limits` shows the retention and the history";
        console.report(&body, || text.to_owned());
        return Ok(());
    }
    console.data(&body, || table_of(&views));
    console.message(UNVERIFIED);
    let alerts = views.iter().flat_map(|view| &view.troubles).filter(|it| it.is_about_history());
    let alerts = BTreeSet::from_iter(alerts.map(|alert| alert.text()));
    alerts.iter().for_each(|alert| console.message(alert));
    match (silent.is_empty(), alerts.is_empty()) {
        (true, true) => Ok(()),
        (true, false) => Err(CliError::Attention("the history needs attention".to_owned())),
        (false, _) => Err(CliError::Attention(format!("these nodes do not answer: {silent}"))),
    }
}

fn table_of(views: &[NodeView]) -> Table {
    let mut table =
        table(&["node", "shard", "filed", "volumes", "missing", "unindexed", "damages", "size"]);
    for view in views {
        for it in &view.history {
            let counts = [it.filed, it.volumes, it.missing, it.unindexed, it.damages];
            let counts = counts.map(|count| grouped(count as f64));
            let place = [view.node.to_string(), it.shard.to_string()];
            table.add_row([&place[..], &counts, &[size(it.history_bytes)]].concat());
        }
    }
    table
}

async fn give_up(global: &GlobalArgs, is_confirmed: bool) -> Result<(), CliError> {
    let client = global.client()?;
    let console = global.console();
    let shards = own_reports(&client).await?;
    let lost = shards.iter().flat_map(|it| it.lost.iter().map(|volume| (it.shard, *volume)));
    let lost = Vec::from_iter(lost);
    let rows: u64 = shards.iter().map(|it| it.lost_rows).sum();
    let all = format!("{} with {}", counted(lost.len(), "volume"), counted(rows as usize, "row"));
    if !lost.is_empty() && !is_confirmed {
        let loss = format!(
            "This forgets {all} for good. Those orders cannot be found or returned any more, and \
             their keys can buy again. Filed adjustments go too: `item receive` no longer \
             recognises those delivery notes, so it asks for the --date of new ones"
        );
        prompt::confirm(console, &format!("{loss}. Go on?"))?;
    }
    let bar = progress::bar(lost.len() as u64, "volumes");
    for (shard, volume) in &lost {
        send(&client, Method::DELETE, &format!("/admin/v1/history/{shard}/{volume}"), None).await?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    let text = if lost.is_empty() { "no volume is lost".into() } else { format!("gave up {all}") };
    console.report(&json!({"volumes": lost.len(), "forgotten": rows}), || text);
    if shards.iter().any(|it| it.missing > it.lost.len() as u64) {
        let next = "the node is still looking for other volumes: check `holdfast history`";
        return Err(CliError::Attention(next.to_owned()));
    }
    Ok(())
}
