//! `holdfast item adjustments`: the history of an item's total.

use clap::Args;
use serde_json::Value;

use super::path;
use crate::api::{LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX};
use crate::cli::Failure;
use crate::cli::output::{Console, list_in, rows};
use crate::client::Client;

/// The page of adjustments to show.
#[derive(Debug, Args)]
pub(in crate::cli) struct ListAdjustments {
    /// The item's id.
    item: String,
    /// The most adjustments to show, 1 to 1000.
    #[arg(long, value_name = "N", default_value_t = LIST_LIMIT_DEFAULT,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(LIST_LIMIT_MAX)))]
    limit: u32,
    /// Continue with older adjustments: the cursor that the previous page printed.
    #[arg(long)]
    cursor: Option<u64>,
}

impl ListAdjustments {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), Failure> {
        let cursor = self.cursor.map(|cursor| format!("&cursor={cursor}")).unwrap_or_default();
        let tail = format!("/adjustments?limit={}{cursor}", self.limit);
        let page = client.get(&path(&self.item, &tail)).await?.body;
        let columns = ["at", "delta", "set_total", "region", "reason"];
        console.data(&page, || rows(list_in(&page), &columns));
        if let Some(cursor) = page.get("next_cursor").and_then(Value::as_str) {
            console.message(&format!("older adjustments follow: add --cursor {cursor}"));
        }
        Ok(())
    }
}
