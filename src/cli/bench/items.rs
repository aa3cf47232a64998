//! The items of a run: their names, single holds, and requests for all of them at once.

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::{Client, Purchase, Selection};
use serde_json::{Value, json};

use crate::output::progress::bar;
use crate::{CliError, audit};

/// Concurrent requests during set-up and audit: enough to share log entries and quorum reads.
const CONCURRENCY: usize = 256;

/// Returns the name of item `index`: `first`, `first-1`, `first-2`, …
pub(super) fn item_name(first: &str, index: u64) -> String {
    if index == 0 { first.to_owned() } else { format!("{first}-{index}") }
}

/// Holds one unit for as long as the item allows.
pub(super) async fn hold_one(client: &Client, item: &str, buyer: &str) -> Result<(), CliError> {
    let purchase = Purchase::of(item, Selection::any(1), buyer);
    client.reserve(&purchase, &client.fresh_key(), client.deadline()).await?;
    Ok(())
}

/// Runs `task` for every index below `count`, concurrently. The results are in index order.
pub(super) async fn for_each<T>(
    count: u64,
    message: &'static str,
    task: impl AsyncFn(u64) -> Result<T, CliError>,
) -> Result<Vec<T>, CliError> {
    let indicator = bar(count, message);
    let results = stream::iter(0..count).map(|index| task(index)).buffered(CONCURRENCY);
    results.inspect(|_| indicator.inc(1)).try_collect().await
}

/// Audits `count` items. Returns the audit of a single item, or the sums of several.
///
/// # Errors
///
/// [`CliError::Broken`] if one of several items breaks a law, which their sums could hide.
pub(super) async fn audit_all(client: &Client, first: &str, count: u64) -> Result<Value, CliError> {
    if count == 1 {
        return audit::read(client, first).await;
    }
    let read = async |index| {
        let item = item_name(first, index);
        let audited = audit::read(client, &item).await?;
        match audit::violations(&audited, audit::sum(&audited, "total")).first() {
            Some(fault) => Err(CliError::Broken(format!("{item}: {fault}"))),
            None => Ok(["total", "held", "sold"].map(|name| audit::sum(&audited, name))),
        }
    };
    let each = for_each(count, "auditing items", read).await?;
    let [total, held, sold] =
        [0, 1, 2].map(|at| each.iter().map(|sums| sums[at]).fold(0, u64::saturating_add));
    Ok(json!({"conserved": true, "items": count, "total": total, "held": held, "sold": sold}))
}
