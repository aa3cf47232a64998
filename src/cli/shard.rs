//! `holdfast shard`: lists shards, transfers leadership and writes checkpoints.

use clap::Subcommand;
use comfy_table::Table;
use holdfast_client::api::ShardList;
use http::Method;
use serde_json::json;

use super::json::without_nulls;
use super::output::format::{listed, or_blank};
use super::output::table;
use super::request::send;
use super::response::decode;
use super::{CliError, GlobalArgs};

#[derive(Debug, Subcommand)]
pub(super) enum ShardVerb {
    /// List the shards: leader, voters, learners.
    #[command(after_help = "Example:
  holdfast shard list")]
    List,
    /// Transfer a shard's leadership to an up-to-date voter.
    #[command(after_help = "Examples:
  holdfast shard transfer 0 --to 2
  holdfast shard transfer 0          # to any eligible voter")]
    Transfer {
        /// The shard's number.
        shard: u16,
        /// The new leader. Default: any eligible voter.
        #[arg(long, value_name = "NODE")]
        to: Option<u64>,
        /// Show the planned action without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Write a checkpoint on a shard's leader and purge its log.
    #[command(after_help = "Example:
  holdfast shard checkpoint 0")]
    Checkpoint {
        /// The shard's number.
        shard: u16,
        /// Show the planned action without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
}

impl ShardVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let client = global.client()?;
        let console = global.console();
        let (path, body, dry_run) = match self {
            ShardVerb::List => {
                let response = client.get("/admin/v1/shards").await?.body;
                let list: ShardList = decode(&response)?;
                console.data(&response, || table_of(&list));
                return Ok(());
            }
            ShardVerb::Transfer { shard, to, dry_run } => {
                let body = Some(without_nulls(json!({ "node": to })));
                (format!("/admin/v1/shards/{shard}/leader"), body, dry_run)
            }
            ShardVerb::Checkpoint { shard, dry_run } => {
                (format!("/admin/v1/shards/{shard}/checkpoint"), None, dry_run)
            }
        };
        let path = if dry_run { format!("{path}?dry_run=true") } else { path };
        console.object(&send(&client, Method::POST, &path, body.as_ref()).await?);
        Ok(())
    }
}

fn table_of(list: &ShardList) -> Table {
    let mut rows =
        table(&["shard", "leader", "preferred", "voters", "learners", "changing", "committed"]);
    for shard in &list.shards {
        rows.add_row([
            shard.shard.to_string(),
            or_blank(shard.leader),
            or_blank(shard.preferred),
            listed(&shard.voters),
            listed(&shard.learners),
            shard.changing.to_string(),
            shard.committed.to_string(),
        ]);
    }
    rows
}
