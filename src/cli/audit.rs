//! `holdfast audit`: checks that every unit is accounted for.

use clap::Args;
use comfy_table::Table;
use holdfast_client::Client;
use holdfast_client::api::BucketAudit;
use serde_json::{Value, json};

use super::item::outline::ListedName;
use super::output::format::{counted, listed};
use super::output::{Console, list_in, members, rows, table};
use super::request::{for_each_listed, item_path};
use super::response::decode;
use super::status::view::NodeView;
use super::{CliError, GlobalArgs, tenant};

/// Items per page of the item list.
const PAGE_SIZE: usize = 500;
/// The figures that tables show only if they are above zero.
const SHELF: [&str; 2] = ["shipped", "excess"];
/// The column of tables that says whether the units are accounted for.
const ADDS_UP: &str = "adds up";

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast audit
  holdfast audit ticket-1
  holdfast audit --item ticket-1 --json

Exits 1 when an item's units do not add up.")]
pub(super) struct AuditVerb {
    /// The item to audit. Default: all items of the tenant.
    item: Option<String>,
    /// The item, given as a flag instead of an argument.
    #[arg(long = "item", value_name = "ITEM", conflicts_with = "item")]
    item_named: Option<String>,
}

impl AuditVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let (client, console) = (global.client()?, global.console());
        match self.item.or(self.item_named) {
            Some(item) => show_item(&client, console, &item).await,
            None => show_all(&client, &global).await,
        }
    }
}

pub(super) async fn show_item(
    client: &Client,
    console: Console,
    item: &str,
) -> Result<(), CliError> {
    let audit = read(client, item).await?;
    let text = render(&audit)?;
    console.report(&audit, || text);
    explain_written_off(&[&audit], console);
    verdict(&[(item.to_owned(), is_conserved(&audit))])
}

/// Keeps the reader of a table from taking every removal for a loss.
fn explain_written_off(audits: &[&Value], console: Console) {
    if !console.is_json() && audits.iter().any(|audit| sum(audit, "written_off") > 0) {
        console.message(
            "note: `written off` includes units that were moved to another item or cluster. \
             `holdfast item movements ITEM` shows the cause of each removal",
        );
    }
}

/// Renders an audit as tables of its sums, regions, buckets and transfers.
fn render(audit: &Value) -> Result<String, CliError> {
    let mut summary = audit.clone();
    if let Some(members) = summary.as_object_mut() {
        members.remove("buckets");
        members.remove("transfers");
        members.remove("conserved");
        members.insert(ADDS_UP.to_owned(), yes_or_no(is_conserved(audit)).into());
        members.retain(|name, value| !SHELF.contains(&name.as_str()) || *value != 0);
    }
    let mut text = members(&summary).to_string();
    let (buckets, transfers) = (list_in(&audit["buckets"]), list_in(&audit["transfers"]));
    let regions = by_region(buckets)?;
    if regions.len() > 1 {
        let mut table = table(&["region", "buckets", "available", "held", "sold", "written off"]);
        for (region, count, sums) in regions {
            let sums = sums.iter().map(u64::to_string);
            table.add_row([region, count.to_string()].into_iter().chain(sums));
        }
        text.push_str(&format!("\n\nregions\n{table}"));
    }
    let columns = ["id", "region", "shard", "received", "accepted", "available", "held", "due"];
    let columns: Vec<&str> =
        columns.into_iter().chain(["sold", "written_off", "sent", ADDS_UP]).collect();
    let mut judged = buckets.to_vec();
    for bucket in judged.iter_mut().filter_map(Value::as_object_mut) {
        let adds_up = bucket.get("holds").and_then(Value::as_bool) == Some(true);
        bucket.insert(ADDS_UP.to_owned(), yes_or_no(adds_up).into());
    }
    text.push_str(&format!(
        "\n\nbuckets: received + accepted = available + held + sold + written off + sent\n{}",
        rows(&judged, &columns)
    ));
    if !transfers.is_empty() {
        let table = rows(transfers, &["from", "to", "sent", "accepted"]);
        text.push_str(&format!("\n\ntransfers: sent - accepted = in transit\n{table}"));
    }
    Ok(text)
}

/// Returns a cell of the column [`ADDS_UP`].
pub(super) fn yes_or_no(adds_up: bool) -> &'static str {
    if adds_up { "yes" } else { "NO" }
}

/// Returns each region's bucket count and sums, in order of first appearance.
fn by_region(buckets: &[Value]) -> Result<Vec<(String, usize, [u64; 4])>, CliError> {
    let mut regions: Vec<(String, usize, [u64; 4])> = Vec::new();
    for bucket in buckets {
        let BucketAudit { region: name, available, held, sold, written_off, .. } = decode(bucket)?;
        let units = [available, held, sold, written_off];
        match regions.iter_mut().find(|(region, ..)| *region == name) {
            Some((_, count, sums)) => {
                *count += 1;
                for (sum, more) in sums.iter_mut().zip(units) {
                    *sum = sum.saturating_add(more);
                }
            }
            None => regions.push((name, 1, units)),
        }
    }
    Ok(regions)
}

async fn show_all(client: &Client, global: &GlobalArgs) -> Result<(), CliError> {
    let (console, mut audits) = (global.console(), Vec::new());
    let visit = async |item: &Value| {
        let ListedName { item } = decode(item)?;
        // An item may have been deleted since it was listed.
        if let Some(audit) = client.find(&item_path(&item, "/audit")).await? {
            audits.push((item, audit));
        }
        Ok(())
    };
    for_each_listed(client, &format!("/v1/items?limit={PAGE_SIZE}"), visit).await?;
    let verdicts: Vec<_> =
        audits.iter().map(|(name, audit)| (name.clone(), is_conserved(audit))).collect();
    let result = verdict(&verdicts);
    let items: Vec<_> = audits.iter().map(|(_, audit)| audit).collect();
    if console.is_json() || !audits.is_empty() {
        let report = json!({"conserved": result.is_ok(), "items": items});
        console.data(&report, || audits_table(&audits));
    }
    explain_written_off(&items, console);
    let own = tenant::describe_own(global).await;
    if audits.is_empty() {
        let advice = other_tenants(client).await;
        console.message(&format!("warning: nothing was audited: {own} has no items. {advice}"));
    } else if result.is_ok() {
        let items = counted(audits.len(), "item");
        console.message(&format!("{own}: {items}, every unit accounted for"));
    }
    result
}

/// Advises another tenant, and names those with items if the token may see them.
async fn other_tenants(client: &Client) -> String {
    let tenants = NodeView::fetch(client).await.map(|view| view.tenants).unwrap_or_default();
    let advice = "To audit another tenant, run `holdfast audit --tenant NAME`";
    match tenants.is_empty() {
        true => advice.to_owned(),
        false => {
            format!("{advice}. These have items: {}", listed(tenants.iter().map(|it| &it.tenant)))
        }
    }
}

pub(super) async fn read(client: &Client, item: &str) -> Result<Value, CliError> {
    Ok(client.get(&item_path(item, "/audit")).await?.body)
}

/// Fails if an item exists and its units do not add up.
pub(super) async fn require_conserved(client: &Client, item: &str) -> Result<(), CliError> {
    let audit = client.find(&item_path(item, "/audit")).await?;
    verdict(&[(item.to_owned(), audit.as_ref().is_none_or(is_conserved))])
}

/// Returns whether the audit confirms every equation. A missing verdict counts as a failure.
pub(super) fn is_conserved(audit: &Value) -> bool {
    audit["conserved"].as_bool() == Some(true)
}

/// Returns an item-level figure of an audit, or else the sum over its buckets.
pub(super) fn sum(audit: &Value, name: &str) -> u64 {
    let of_buckets = || list_in(&audit["buckets"]).iter().filter_map(|it| it[name].as_u64()).sum();
    audit[name].as_u64().unwrap_or_else(of_buckets)
}

/// Returns the laws that an audit of an item with `total` units shows to be broken.
pub(super) fn violations(audit: &Value, total: u64) -> Vec<String> {
    let mut faults = Vec::new();
    if !is_conserved(audit) {
        faults.push("UNITS DO NOT ADD UP in the audit".into());
    }
    let (held, sold) = (sum(audit, "held"), sum(audit, "sold"));
    if held + sold > total {
        faults.push(format!("OVERSOLD: {held} held and {sold} sold of {total}"));
    }
    faults
}

fn audits_table(audits: &[(String, Value)]) -> Table {
    let is_used = |column: &&str| audits.iter().any(|(_, audit)| sum(audit, column) > 0);
    let shelf: Vec<&str> = SHELF.into_iter().filter(is_used).collect();
    let header = ["item", ADDS_UP, "total", "available", "held", "sold", "written off"];
    let mut table = table(&[&header[..], &shelf].concat());
    for (name, audit) in audits {
        let adds_up = yes_or_no(is_conserved(audit));
        let columns = ["total", "available", "held", "sold", "written_off"];
        let sums = columns.iter().chain(&shelf).map(|column| sum(audit, column).to_string());
        table.add_row([name.clone(), adds_up.to_owned()].into_iter().chain(sums));
    }
    table
}

fn verdict(verdicts: &[(String, bool)]) -> Result<(), CliError> {
    let broken = verdicts.iter().filter(|(_, is_conserved)| !is_conserved);
    let broken: Vec<_> = broken.map(|(name, _)| name.as_str()).collect();
    if broken.is_empty() {
        return Ok(());
    }
    Err(CliError::Broken(format!("UNITS DO NOT ADD UP for {}", broken.join(", "))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audit_that_does_not_say_that_it_holds_is_broken() {
        assert!(is_conserved(&json!({"conserved": true})));
        assert!(!is_conserved(&json!({"conserved": false})));
        assert!(!is_conserved(&json!({"conserved": "true"})));
        assert!(!is_conserved(&json!({})));
        let failure = verdict(&[("x".into(), false), ("y".into(), true)]).expect_err("broken");
        assert_eq!(failure.exit_code(), 1);
        assert!(failure.to_string().ends_with("for x"), "{failure}");
    }

    #[test]
    fn an_audit_is_shown_as_its_sums_its_regions_a_row_a_bucket_and_what_moved() {
        let bucket = |id: u64, region: &str| {
            json!({"id": id, "shard": 0, "region": region, "available": 4, "held": 1, "sold": 2,
                "written_off": 0, "received": 7, "accepted": 0, "sent": 0, "due": 0, "holds": true,
                "applied": 9, "held_counted": 1, "sold_counted": 2})
        };
        let audit = json!({"item": "seat", "conserved": true, "total": 21,
            "buckets": [bucket(0, "eu"), bucket(1, "us"), bucket(2, "eu")],
            "transfers": [{"from": 0, "to": 1, "sent": 7, "accepted": 7}]});
        let text = render(&audit).unwrap();
        let heads = ["seat", "regions", "buckets:", "transfers:"];
        let at: Vec<usize> = heads.iter().filter_map(|head| text.find(head)).collect();
        assert!(at.len() == 4 && at.is_sorted(), "{text}");
        assert!(text.lines().count() < 30, "{text}");
        let buckets = audit["buckets"].as_array().map(Vec::as_slice).unwrap_or_default();
        let eu = ("eu".to_owned(), 2, [8, 2, 4, 0]);
        assert_eq!(by_region(buckets).unwrap(), [eu, ("us".to_owned(), 1, [4, 1, 2, 0])]);
        let single =
            render(&json!({"item": "one", "buckets": [bucket(0, "default")], "transfers": []}))
                .unwrap();
        assert!(!single.contains("regions") && !single.contains("transfers"), "{single}");
    }

    #[test]
    fn sums_are_taken_over_buckets_when_the_item_has_none_of_its_own() {
        let audit = json!({"total": 9, "buckets": [{"held": 1}, {"held": 2}]});
        assert_eq!((sum(&audit, "total"), sum(&audit, "held"), sum(&audit, "sold")), (9, 3, 0));
    }
}
