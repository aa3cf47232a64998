//! `holdfast item …`: what is sold.

mod adjustments;
mod create;
mod layout;
mod rules;

use clap::{ArgGroup, Args, Subcommand};
use http::Method;
use serde_json::{Map, Value, json};

use super::output::{Console, list_in, members, prompt, rows};
use super::{Failure, GlobalArgs, repeatable, with_key};
use crate::client::{CallError, Client, Problem, path_segment};
use crate::collect::CollectTree;
use crate::ledger::QUANTITY_MAX;
use rules::RuleArgs;

/// Units on the command line: 1 … 2^53 − 1.
pub(super) fn quantity(text: &str) -> Result<u64, String> {
    match text.parse::<u64>() {
        Ok(units) if (1..=QUANTITY_MAX).contains(&units) => Ok(units),
        Ok(_) | Err(_) => Err(format!("must be a whole number from 1 to {QUANTITY_MAX}")),
    }
}

/// A lifetime on the command line, in ms. The server knows its bounds.
pub(super) fn whole_ms(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "must be whole milliseconds, like 5000".to_owned())
}

/// A total on the command line: 0 … 2^53 − 1.
fn total_units(text: &str) -> Result<u64, String> {
    match text.parse::<u64>() {
        Ok(units) if units <= QUANTITY_MAX => Ok(units),
        Ok(_) | Err(_) => Err(format!("must be a whole number from 0 to {QUANTITY_MAX}")),
    }
}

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
    Create {
        /// The item's id.
        item: String,
        /// Units that exist.
        #[arg(long, value_name = "UNITS", value_parser = total_units,
            allow_negative_numbers = true)]
        total: u64,
        /// Over how many shards the item is spread, each selling a share of it. Fixed for good.
        #[arg(long, value_name = "N", conflicts_with = "region",
            value_parser = clap::value_parser!(u16).range(1..))]
        buckets: Option<u16>,
        /// A region: the units that it starts with (quota), those of them that no other region may
        /// take (floor, 0), and over how many shards it is spread (1, fixed for good). The quota is
        /// no cap: a region that has sold out takes what others have above their floors.
        #[arg(long, value_name = "NAME=QUOTA[:FLOOR[:BUCKETS]]", value_parser = layout::region)]
        region: Vec<(String, Value)>,
        #[command(flatten)]
        rules: Box<RuleArgs>,
    },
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
    Get {
        /// The item's id.
        item: String,
    },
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
    #[command(group(ArgGroup::new("change").required(true).args(["delta", "set_total"])))]
    Adjust {
        /// The item's id.
        item: String,
        /// Units more, or less.
        #[arg(long, value_name = "UNITS", allow_negative_numbers = true)]
        delta: Option<i64>,
        /// The region whose quota changes by as much. An item with several regions needs it for
        /// fewer units.
        #[arg(long, value_name = "NAME", conflicts_with = "set_total")]
        region: Option<String>,
        /// The new total, if the item is still as you read it (--if-match).
        #[arg(long, value_name = "UNITS", value_parser = total_units, requires = "if_match",
            allow_negative_numbers = true)]
        set_total: Option<u64>,
        /// The item's revision as you read it; only with --set-total, which needs it.
        #[arg(long, value_name = "REVISION", alias = "if-revision", conflicts_with = "delta")]
        if_match: Option<u64>,
        /// Why; `item adjustments` shows it.
        #[arg(long, default_value = "operator")]
        reason: String,
        /// The idempotency key; made when absent.
        #[arg(long)]
        key: Option<String>,
    },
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
    Audit {
        /// The item's id.
        item: String,
    },
}

/// An item.
#[derive(Debug, Args)]
pub(super) struct ItemArg {
    /// The item's id.
    item: String,
}

/// `name=value`.
pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        Some(_) | None => Err("must look like name=value".to_owned()),
    }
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
            ItemVerb::Create { item, total, buckets, region, rules } => {
                let mut body = Map::new();
                body.insert("total".to_owned(), json!(total));
                if let Some(buckets) = buckets {
                    body.insert("buckets".to_owned(), json!(buckets));
                }
                if !region.is_empty() {
                    body.insert(
                        "regions".to_owned(),
                        Value::Object(region.into_iter().collect_tree()),
                    );
                }
                rules.write_into(&mut body);
                let created = create::create(&client, console, &item, body).await?;
                rules.warn_of_open_limit(&created, console);
                created
            }
            ItemVerb::Set { item, total: Some(total), .. } => {
                let item = super::output::advice::shell_quote(&item);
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
            ItemVerb::Get { item } => client.get(&path(&item, "")).await?.body,
            ItemVerb::List => {
                let list = client.get("/v1/items").await?.body;
                console.data(&list, || {
                    let columns = ["item", "state", "total", "limit_per_buyer", "revision"];
                    rows(list_in(&list), &columns)
                });
                return Ok(());
            }
            ItemVerb::Adjust { item, delta, region, set_total, if_match, reason, key } => {
                let change = AdjustArgs { delta, region, set_total, if_match, reason };
                change.send(&client, &item, key).await?
            }
            ItemVerb::Adjustments(list) => return list.run(&client, console).await,
            ItemVerb::Pause(named) => named.post(&client, "/pause").await?,
            ItemVerb::Resume(named) => named.post(&client, "/resume").await?,
            ItemVerb::Close { named, .. } => named.post(&client, "/close").await?,
            ItemVerb::Delete { item, if_match: Some(revision) } => {
                let path = path(&item, "");
                repeatable(client.delete_if_match(&path, revision, client.deadline())).await??.body
            }
            ItemVerb::Delete { item, if_match: None } => {
                send(&client, Method::DELETE, &path(&item, ""), None).await?
            }
            ItemVerb::Availability { item, linearizable, buckets } => {
                let consistency = if linearizable { "linearizable" } else { "local" };
                let detail = if buckets { "&detail=buckets" } else { "" };
                let tail = format!("/availability?consistency={consistency}{detail}");
                client.get(&path(&item, &tail)).await?.body
            }
            ItemVerb::Layout(verb) => return verb.run(&client, console).await,
            ItemVerb::Audit { item } => {
                return super::audit::show_item(&client, console, &item).await;
            }
        };
        console.data(&shown, || members(&shown));
        Ok(())
    }
}

struct AdjustArgs {
    delta: Option<i64>,
    region: Option<String>,
    set_total: Option<u64>,
    if_match: Option<u64>,
    reason: String,
}

impl AdjustArgs {
    async fn send(
        self,
        client: &Client,
        item: &str,
        key: Option<String>,
    ) -> Result<Value, Failure> {
        let (mut body, has_region) = (Map::new(), self.region.is_some());
        let named = [
            ("delta", self.delta.map(Value::from)),
            ("region", self.region.map(Value::from)),
            ("set_total", self.set_total.map(Value::from)),
            ("reason", Some(Value::from(self.reason))),
        ];
        body.extend(named.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
        let key = key.unwrap_or_else(|| client.fresh_key());
        let tail = path(item, "/adjustments");
        let body = Value::Object(body);
        let deadline = client.deadline();
        let sent = async {
            match self.if_match {
                None => client.send(Method::POST, &tail, Some(&body), Some(&key), deadline).await,
                Some(of) => client.send_if_match(&tail, &body, &key, of, deadline).await,
            }
        };
        match with_key(&key, sent).await? {
            Ok(answer) => Ok(answer.body),
            Err(CallError::Refused(problem)) => {
                Err(Failure::Refused(with_quota_advice(problem, item, has_region)))
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Says what helps when fewer units would not cover what the regions were given.
fn with_quota_advice(problem: Problem, item: &str, has_region: bool) -> Problem {
    let rules = problem.broken_rules();
    if !rules.iter().any(|rule| rule.contains("the quotas, and their floors")) {
        return problem;
    }
    let item = super::output::advice::shell_quote(item);
    let way = if has_region {
        "A region keeps its floor: take fewer, or lower the floor first"
    } else {
        "Say with --region which region gives the units up"
    };
    let detail = format!("{} {way}. `holdfast item regions {item}` shows them.", problem.detail);
    Problem { detail, ..problem }
}

impl ItemArg {
    async fn post(self, client: &Client, tail: &str) -> Result<Value, Failure> {
        send(client, Method::POST, &path(&self.item, tail), None).await
    }
}

pub(super) fn path(item: &str, tail: &str) -> String {
    format!("/v1/items/{}{tail}", path_segment(item))
}

/// Sends a change that may be repeated without a key: it says how things are to be.
pub(super) async fn send(
    client: &Client,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, Failure> {
    Ok(repeatable(client.send(method, path, body, None, client.deadline())).await??.body)
}

/// How often a definition is read again because somebody else has changed it meanwhile.
const SET_TRIES: usize = 10;

/// Reads the definition, changes what was named, writes it back if it is still as it was read.
async fn set(client: &Client, item: &str, rules: &RuleArgs) -> Result<Value, Failure> {
    let path = path(item, "");
    for _ in 0..SET_TRIES {
        let now = client.get(&path).await?.body;
        let revision = now.get("revision").and_then(Value::as_u64).unwrap_or_default();
        let mut body = Map::new();
        for name in DEFINITION {
            if let Some(value) = now.get(name).filter(|value| !value.is_null()) {
                body.insert(name.to_owned(), value.clone());
            }
        }
        rules.write_into(&mut body);
        match client.put_if_match(&path, &body, revision, client.deadline()).await {
            Err(CallError::Refused(problem)) if problem.slug == "revision-mismatch" => {}
            answered => return Ok(answered?.body),
        }
    }
    let message = format!("others change {item} all the time: nothing was changed, try again");
    Err(Failure::Unavailable(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_units_than_the_regions_were_given_name_the_flag_that_helps() {
        let refused = |rule: &str| {
            let errors = json!([{"field": "delta", "rule": rule}]);
            let members = json!({"detail": format!("`delta`: {rule}."), "errors": errors});
            Problem::from_members(422, members.as_object().cloned().unwrap_or_default(), None)
        };
        let quotas = "the quotas, and their floors, would be more than the total";
        let response = with_quota_advice(refused(quotas), "x", false).detail;
        assert!(
            response.contains("--region") && response.contains("holdfast item regions x"),
            "{response}"
        );
        let response = with_quota_advice(refused(quotas), "x", true).detail;
        assert!(response.contains("floor first") && !response.contains("--region"), "{response}");
        let other = refused("is not 0");
        assert_eq!(with_quota_advice(other.clone(), "x", false), other);
    }
}
