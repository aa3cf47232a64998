//! `holdfast audit`: checks that every unit is accounted for.

mod report;

use clap::Args;
use holdfast_client::Client;
use holdfast_client::api::BucketAudit;
use serde_json::Value;

use self::report::AuditReport;
use super::item::batches::{ItemBatches, ItemDetail, ItemReading};
use super::output::format::{counted, listed};
use super::output::{Console, list_in, members, rows, table};
use super::request::item_path;
use super::response::decode;
use super::status::view::NodeView;
use super::{CliError, GlobalArgs, tenant};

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
        let client = global.client()?;
        let console = global.console();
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
    if sum(&audit, "written_off") > 0 {
        explain_written_off(console);
    }
    verdict(item, &audit)
}

/// Keeps the reader of a table from taking every removal for a loss.
fn explain_written_off(console: Console) {
    if !console.is_json() {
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
    let buckets = list_in(&audit["buckets"]);
    let transfers = list_in(&audit["transfers"]);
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
    let console = global.console();
    let mut report = AuditReport::new(console);
    let batches = ItemBatches::of(client).await;
    let visit = async |reading: ItemReading| {
        let item = reading.name()?;
        let audit = match reading.audit {
            Some(audit) => Some(audit),
            // An item may have been deleted since it was listed.
            None => batches.find(&item_path(&item, "/audit")).await?,
        };
        Ok(audit.map_or(Ok(()), |audit| report.add(&item, &audit))?)
    };
    batches.for_each(&[ItemDetail::Audit], visit).await?;
    let tally = report.print()?;
    let result = tally.verdict();
    if tally.has_written_off {
        explain_written_off(console);
    }
    let own = tenant::describe_own(global).await;
    if tally.items == 0 {
        let advice = other_tenants(client).await;
        console.message(&format!("warning: nothing was audited: {own} has no items. {advice}"));
    } else if result.is_ok() {
        let items = counted(tally.items, "item");
        console.message(&format!("{own}: {items}, every unit accounted for"));
    }
    result
}

/// Advises another tenant, and names those with items if the token may see them.
async fn other_tenants(client: &Client) -> String {
    let tenants = NodeView::fetch(client).await.map_or_default(|view| view.tenants);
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
    audit.map_or(Ok(()), |audit| verdict(item, &audit))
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
    let held = sum(audit, "held");
    let sold = sum(audit, "sold");
    if held + sold > total {
        faults.push(format!("OVERSOLD: {held} held and {sold} sold of {total}"));
    }
    faults
}

fn verdict(item: &str, audit: &Value) -> Result<(), CliError> {
    if is_conserved(audit) { Ok(()) } else { Err(not_conserved(item)) }
}

fn not_conserved(items: &str) -> CliError {
    CliError::Broken(format!("UNITS DO NOT ADD UP for {items}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_audit_that_does_not_say_that_it_holds_is_broken() {
        assert!(is_conserved(&json!({"conserved": true})));
        assert!(!is_conserved(&json!({"conserved": false})));
        assert!(!is_conserved(&json!({"conserved": "true"})));
        assert!(!is_conserved(&json!({})));
        let failure = verdict("x", &json!({})).expect_err("broken");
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
        let buckets = audit["buckets"].as_array().map_or_default(Vec::as_slice);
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
