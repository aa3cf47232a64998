//! `holdfast item sales` and `item return`: lists an item's sales, and takes back those of a
//! cancelled one.

use std::collections::HashSet;

use clap::Args;
use holdfast_client::api::LIST_LIMIT_MAX;
use holdfast_client::{Client, path_segment};
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::CliError;
use crate::output::advice::shell_quote;
use crate::output::format::counted;
use crate::output::listing::{CsvArgs, ListPrinter};
use crate::output::{Console, list_in, progress, prompt};
use crate::request::{for_each_listed, item_path, next_cursor, send};
use crate::response::decode;
use crate::sales::SoldRange;

/// New columns go last, because spreadsheets refer to columns by position.
const COLUMNS: &[&str] = &[
    "id",
    "order",
    "reference",
    "buyer",
    "sold_at",
    "undated",
    "included",
    "quantity",
    "sold",
    "shipped",
    "returned_in_bulk",
];

#[derive(Debug, Args)]
pub(crate) struct ItemSalesArgs {
    /// The item's id.
    item: String,
    #[command(flatten)]
    range: SoldRange,
    #[command(flatten)]
    format: CsvArgs,
}

#[derive(Debug, Args)]
pub(crate) struct BulkReturnArgs {
    /// The id of a cancelled item.
    item: String,
    /// Take back shipped units too, and write them off. Without it they stay sold.
    #[arg(long)]
    shipped: bool,
    /// List the sales that would come back, with their `returned_in_bulk`, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask. A script needs this.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    format: CsvArgs,
}

/// The members of a listed sale that the commands count.
#[derive(Debug, Default, Serialize, Deserialize)]
struct SaleOutline {
    id: String,
    order: Option<String>,
    sold: u64,
    shipped: u64,
    returned_in_bulk: u64,
}

/// An item's paid orders that still have some of its units. A single hold counts as an order.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PaidOrders {
    pub(super) orders: usize,
    pub(super) units: u64,
}

impl PaidOrders {
    pub(super) async fn of(client: &Client, item: &str) -> Result<PaidOrders, CliError> {
        let spinner = progress::spinner("counting the paid orders");
        let mut orders = HashSet::new();
        let mut units = 0;
        for_each_listed(client, &sales_path(item), async |sale| {
            let SaleOutline { id, order, sold, .. } = decode(sale)?;
            units += sold;
            if sold > 0 && orders.insert(order.unwrap_or(id)) {
                spinner.set_message(format!("counting the paid orders: {}", orders.len()));
            }
            Ok(())
        })
        .await?;
        Ok(PaidOrders { orders: orders.len(), units })
    }
}

fn sales_path(item: &str) -> String {
    item_path(item, &format!("/sales?limit={LIST_LIMIT_MAX}"))
}

impl ItemSalesArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let mut list = ListPrinter::new(console, self.format.delimiter(console)?, COLUMNS);
        let path = sales_path(&self.item) + &self.range.query();
        for_each_listed(client, &path, async |sale| list.push(sale)).await?;
        list.print("sales", &Map::new())
    }
}

/// The sales that a bulk return has taken back, or would.
struct BulkReturn {
    list: ListPrinter,
    sales: usize,
    units: u64,
    /// The sales that are parts of bundles.
    parts: usize,
    /// The shipped units that stay sold.
    kept: u64,
}

impl BulkReturn {
    fn add(&mut self, sale: &Value, returned: u64, kept: u64) -> Result<(), CliError> {
        self.kept += kept;
        if returned == 0 {
            return Ok(());
        }
        self.sales += 1;
        self.units += returned;
        self.parts += usize::from(sale["included"] == true);
        self.list.push(sale)
    }
}

impl BulkReturnArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let list = ListPrinter::new(console, self.format.delimiter(console)?, COLUMNS);
        let mut done = BulkReturn { list, sales: 0, units: 0, parts: 0, kept: 0 };
        let item = shell_quote(&self.item);
        if client.get(&item_path(&self.item, "")).await?.body["cancelled"] != true {
            return Err(CliError::Broken(format!(
                "the item is not cancelled, so nothing was returned. `holdfast item sales {item}` \
                 lists its sales, and `holdfast item cancel {item}` ends its selling"
            )));
        }
        if self.dry_run {
            self.foresee(client, &mut done).await?;
        } else {
            if !self.yes {
                prompt::confirm(console, &format!("Return every sale of {:?}?", self.item))?;
            }
            self.take_back(client, &mut done).await.inspect_err(|_| {
                console.message("stopped. Run the command again: no sale comes back twice");
            })?;
        }
        let BulkReturn { list, sales, units, parts, kept } = done;
        let members =
            [("dry_run", json!(self.dry_run)), ("units", json!(units)), ("kept", json!(kept))];
        list.print("sales", &Map::from_iter(members.map(|(name, it)| (name.to_owned(), it))))?;
        let sum = format!("{} of {}", counted(units as usize, "unit"), counted(sales, "sale"));
        console.message(&if self.dry_run {
            format!("dry run: {sum} would come back")
        } else {
            format!("returned: {sum}, in this run and earlier ones. Refund each `id` once")
        });
        if parts > 0 {
            console.message(&format!(
                "note: {} with this item as a part will stay sold, and on the list to ship. Pack \
                 and refund each without that part",
                counted(parts, "bundle")
            ));
        }
        if kept == 0 {
            return Ok(());
        }
        Err(CliError::Attention(format!(
            "still sold: {}. Return each parcel when it arrives, or add --shipped to write them \
             off",
            counted(kept as usize, "shipped unit")
        )))
    }

    async fn foresee(&self, client: &Client, done: &mut BulkReturn) -> Result<(), CliError> {
        for_each_listed(client, &sales_path(&self.item), async |sale| {
            let SaleOutline { sold, shipped, returned_in_bulk, .. } = decode(sale)?;
            let kept = if self.shipped { 0 } else { shipped };
            let units = sold.saturating_sub(kept);
            let mut after = sale.clone();
            after["returned_in_bulk"] = json!(returned_in_bulk + units);
            done.add(&after, units, kept)
        })
        .await
    }

    async fn take_back(&self, client: &Client, done: &mut BulkReturn) -> Result<(), CliError> {
        let spinner = progress::spinner("returning");
        let terms = json!({"shipped": self.shipped});
        let mut query = String::new();
        loop {
            let path = item_path(&self.item, &format!("/returns{query}"));
            let page = send(client, Method::POST, &path, Some(&terms)).await?;
            for sale in list_in(&page) {
                let SaleOutline { sold, returned_in_bulk, .. } = decode(sale)?;
                done.add(sale, returned_in_bulk, sold)?;
            }
            spinner.set_message(format!("returned {}", counted(done.sales, "sale")));
            let Some(next) = next_cursor(&page) else { return Ok(()) };
            query = format!("?cursor={}", path_segment(next));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response::fixtures::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<SaleOutline>("ItemSale");
    }
}
