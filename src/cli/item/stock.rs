//! `holdfast item stock`: the stock of several items in one table.

use std::collections::BTreeSet;

use clap::Args;
use holdfast_client::api::LIST_LIMIT_MAX;
use holdfast_client::{Client, path_segment};
use serde_json::Map;
use unicode_normalization::UnicodeNormalization;

use super::outline::ListedName;
use crate::CliError;
use crate::output::Console;
use crate::output::listing::ListPrinter;
use crate::request::for_each_listed;
use crate::response::decode;

/// The names in one request. So many of the longest fit the 8 KiB that proxies allow a URL.
const NAMES_AT_ONCE: usize = 20;
const COLUMNS: [&str; 6] = ["item", "state", "available", "held", "sold", "total"];
const OPTIONAL_COLUMNS: [&str; 6] =
    ["on_request", "shipped", "on_hand", "allowance", "short", "revision"];
/// The figures that explain an `available` below the total less the held and sold units. A table
/// shows each only if some item has such units.
const RESERVES: [&str; 3] = ["earmarked", "in_transit", "waiting"];

#[derive(Debug, Args)]
pub(crate) struct StockArgs {
    /// The items' ids.
    #[arg(value_name = "ITEM", required_unless_present = "prefix")]
    items: Vec<String>,
    /// Show all items whose ids begin with this text instead.
    #[arg(long, conflicts_with = "items")]
    prefix: Option<String>,
    /// Show the state and the available units for a buyer of this region.
    #[arg(long)]
    region: Option<String>,
}

impl StockArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let mut seen = BTreeSet::new();
        let names = self.items.iter().map(|name| name.nfc().collect::<String>());
        let mut names: Vec<String> = names.filter(|name| seen.insert(name.clone())).collect();
        let by_name = names.chunks(NAMES_AT_ONCE).map(|names| {
            let pairs = names.iter().map(|name| format!("item={}", path_segment(name)));
            pairs.collect::<Vec<_>>().join("&")
        });
        let by_prefix = self.prefix.as_deref().map(path_segment);
        let by_prefix = by_prefix.map(|prefix| format!("prefix={prefix}&limit={LIST_LIMIT_MAX}"));
        let region = region_query(self.region.as_deref());
        let optional = [&OPTIONAL_COLUMNS[..], &RESERVES, &["limited_by"]].concat();
        let list = ListPrinter::new(console, None, &[&COLUMNS[..], &optional].concat());
        let mut list = list.with_optional(&optional);
        let mut unused = Vec::from(RESERVES);
        for query in by_name.chain(by_prefix) {
            for_each_listed(client, &format!("/v1/stock?{query}{region}"), async |item| {
                seen.remove(&decode::<ListedName>(item)?.item);
                unused.retain(|figure| item[figure].as_u64() <= Some(0));
                list.push(item)
            })
            .await?;
        }
        unused.into_iter().for_each(|figure| list.hide(figure));
        list.print("items", &Map::new())?;
        names.retain(|name| seen.contains(name));
        if names.is_empty() {
            return Ok(());
        }
        let quoted: Vec<String> = names.iter().map(|name| format!("{name:?}")).collect();
        Err(CliError::Broken(format!("no such item: {}", quoted.join(", "))))
    }
}

/// Returns the end of a query that names the buyer's region, if there is one.
pub(super) fn region_query(region: Option<&str>) -> String {
    region.map(|region| format!("&region={}", path_segment(region))).unwrap_or_default()
}
