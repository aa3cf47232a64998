//! `holdfast item …`: what is sold.

mod adjustments;
mod create;
mod layout;
mod rules;

use clap::{Args, Subcommand};
use http::Method;
use serde_json::Value;

use super::json::JsonFields;
use super::output::advice::shell_quote;
use super::output::{Console, list_in, prompt, rows};
use super::request::{item_path, repeatable, send};
use super::{Failure, GlobalArgs};
use crate::client::{CallError, Client};
use rules::RuleArgs;

#[derive(Debug, Subcommand)]
pub(super) enum ItemVerb {
    /// Create an item; one that exists is left as it is.
    ///
    /// When the item exists and is as asked, that is a success: a script may be run again. When it
    /// differs, the command is refused: `item set` changes rules, `item adjust` the total.
    ///
    /// How many buckets an item has is fixed for good: choose --buckets for the busiest hour. The
    /// way round is a region that is opened later (`item regions --set`): it brings buckets of its
    /// own, for buyers who name it.
    #[command(after_help = "Examples:
  holdfast item create ticket-1 --total 100
  holdfast item create ticket-1 --total 100 --limit-per-buyer 2 --buyer-required --ttl-ms 600000
  holdfast item create ticket-1 --total 10000 --buckets 4
  holdfast item create ticket-1 --total 100 --region eu=60:10:2 --region us=40:15:2")]
    Create(Box<create::CreateArgs>),
    /// Change an item's rules; what is not named stays as it is.
    #[command(after_help = "Example:
  holdfast item set ticket-1 --limit-per-buyer 4 --buyer-required")]
    Set {
        /// The item's id.
        item: String,
        /// Taken only to tell where the total is changed.
        #[arg(long, hide = true, value_name = "UNITS")]
        total: Option<String>,
        #[command(flatten)]
        rules: Box<RuleArgs>,
    },
    /// Show an item's definition and layout.
    #[command(after_help = "Example:
  holdfast item get ticket-1")]
    Get(ItemArg),
    /// List the tenant's items.
    #[command(after_help = "Example:
  holdfast item list --json | jq -r '.items[].item'")]
    List,
    /// Change how many units exist.
    #[command(after_help = "Examples:
  holdfast item adjust ticket-1 --delta 50 --reason 'second batch'
  holdfast item adjust ticket-1 --delta -10 --reason damaged
  holdfast item adjust ticket-1 --delta -10 --region eu        # an item with several regions
  holdfast item adjust ticket-1 --set-total 140 --if-match 7   # 7: from `item get`")]
    Adjust(adjustments::AdjustArgs),
    /// List the changes of an item's total, newest first: time, delta and reason.
    #[command(after_help = "Example:
  holdfast item adjustments ticket-1")]
    Adjustments(adjustments::ListAdjustments),
    /// Stop granting holds until `resume`.
    #[command(after_help = "Example:
  holdfast item pause ticket-1")]
    Pause(ItemArg),
    /// Grant holds again after `pause`.
    #[command(after_help = "Example:
  holdfast item resume ticket-1")]
    Resume(ItemArg),
    /// Take no more holds, for good; open ones can still be confirmed.
    ///
    /// Closing is final: a closed item cannot be opened again. To stop for a while, `pause` it.
    #[command(after_help = "Example:
  holdfast item close ticket-1")]
    Close {
        #[command(flatten)]
        named: ItemArg,
        /// Do not ask. Without a terminal, or with --json, it never asks.
        #[arg(long, short)]
        yes: bool,
    },
    /// Delete an item without open holds.
    #[command(after_help = "Example:
  holdfast item delete ticket-1")]
    Delete {
        /// The item's id.
        item: String,
        /// Delete only if the item still has this revision (from `item get`).
        #[arg(long, value_name = "REVISION")]
        if_match: Option<u64>,
    },
    /// Show what is left.
    #[command(after_help = "Examples:
  holdfast item availability ticket-1
  holdfast item availability ticket-1 --linearizable --buckets --json")]
    Availability {
        /// The item's id.
        item: String,
        /// The truth at some moment of this call, instead of what the asked node knows.
        #[arg(long)]
        linearizable: bool,
        /// Per bucket.
        #[arg(long)]
        buckets: bool,
    },
    #[command(flatten)]
    Layout(layout::LayoutVerb),
    /// Show the conservation sums of one item; exits 1 when they do not hold.
    #[command(after_help = "Example:
  holdfast item audit ticket-1 && echo 'every unit is accounted for'")]
    Audit(ItemArg),
}

/// An item.
#[derive(Debug, Args)]
pub(super) struct ItemArg {
    /// The item's id.
    item: String,
}

/// The members of an item's definition that `PUT` takes.
const DEFINITION: [&str; 5] = ["hold", "limit_per_buyer", "buyer_required", "sale", "metadata"];

impl ItemVerb {
    /// Asks a person at a terminal before an item is closed.
    pub(super) fn confirm(&self, console: Console) -> Result<(), Failure> {
        let ItemVerb::Close { named: ItemArg { item }, yes: false } = self else { return Ok(()) };
        let question = format!(
            "Closing is final: the item never takes a hold again.\n\
             To stop selling for a while, use `holdfast item pause`.\nClose {item:?}?"
        );
        prompt::confirm(console, &question)
    }

    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), Failure> {
        let client = global.client()?;
        let console = global.console();
        let shown = match self {
            ItemVerb::Create(create) => create.run(&client, console).await?,
            ItemVerb::Set { item, total: Some(total), .. } => {
                let item = shell_quote(&item);
                return Err(Failure::Usage(format!(
                    "the total is none of an item's rules: `holdfast item adjust {item} --delta \
                     UNITS` adds or takes units, and `--set-total {total} --if-match REVISION` \
                     sets it"
                )));
            }
            ItemVerb::Set { item, total: None, rules } => {
                let changed = set(&client, &item, &rules).await?;
                rules.warn_of_open_limit(&changed, console);
                changed
            }
            ItemVerb::Get(ItemArg { item }) => client.get(&item_path(&item, "")).await?.body,
            ItemVerb::List => {
                let list = client.get("/v1/items").await?.body;
                let columns = ["item", "state", "total", "limit_per_buyer", "revision"];
                console.data(&list, || rows(list_in(&list), &columns));
                return Ok(());
            }
            ItemVerb::Adjust(adjust) => adjust.run(&client).await?,
            ItemVerb::Adjustments(list) => return list.run(&client, console).await,
            ItemVerb::Pause(named) => named.post(&client, "/pause").await?,
            ItemVerb::Resume(named) => named.post(&client, "/resume").await?,
            ItemVerb::Close { named, .. } => named.post(&client, "/close").await?,
            ItemVerb::Delete { item, if_match: Some(revision) } => {
                let path = item_path(&item, "");
                repeatable(client.delete_if_match(&path, revision, client.deadline())).await??.body
            }
            ItemVerb::Delete { item, if_match: None } => {
                send(&client, Method::DELETE, &item_path(&item, ""), None).await?
            }
            ItemVerb::Availability { item, linearizable, buckets } => {
                let consistency = if linearizable { "linearizable" } else { "local" };
                let detail = if buckets { "&detail=buckets" } else { "" };
                let tail = format!("/availability?consistency={consistency}{detail}");
                client.get(&item_path(&item, &tail)).await?.body
            }
            ItemVerb::Layout(verb) => return verb.run(&client, console).await,
            ItemVerb::Audit(ItemArg { item }) => {
                return super::audit::show_item(&client, console, &item).await;
            }
        };
        console.object(&shown);
        Ok(())
    }
}

impl ItemArg {
    async fn post(self, client: &Client, tail: &str) -> Result<Value, Failure> {
        send(client, Method::POST, &item_path(&self.item, tail), None).await
    }
}

/// How often a definition is read again because somebody else has changed it meanwhile.
const SET_TRIES: usize = 10;

/// Reads the definition, changes what was named, writes it back if it is still as it was read.
async fn set(client: &Client, item: &str, rules: &RuleArgs) -> Result<Value, Failure> {
    let path = item_path(item, "");
    for _ in 0..SET_TRIES {
        let current = client.get(&path).await?.body;
        let revision = current.count("revision");
        let mut body = current.as_object().cloned().unwrap_or_default();
        body.retain(|name, value| DEFINITION.contains(&name.as_str()) && !value.is_null());
        rules.write_into(&mut body);
        match client.put_if_match(&path, &body, revision, client.deadline()).await {
            Err(CallError::Refused(problem)) if problem.slug == "revision-mismatch" => {}
            answered => return Ok(answered?.body),
        }
    }
    let message = format!("others change {item} all the time: nothing was changed, try again");
    Err(Failure::Unavailable(message))
}
