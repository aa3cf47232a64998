//! `holdfast hold list`: an item's holds, a buyer's holds, or the sales with units to ship.

use clap::Args;
use comfy_table::Table;
use holdfast_client::api::LIST_LIMIT_MAX;
use holdfast_client::{Client, Reservation};
use serde::Deserialize;
use serde_json::Value;

use super::query;
use crate::CliError;
use crate::order::view::{as_order, as_row};
use crate::output::advice::shell_quote;
use crate::output::{Console, list_in, present, rows};
use crate::request::{PageArgs, next_cursor};
use crate::response::decode;

#[derive(Debug, Args)]
pub(crate) struct HoldListArgs {
    /// The item's id. Without it, --buyer and --unshipped list holds of all items.
    #[arg(required_unless_present_any = ["item_named", "buyer", "unshipped"])]
    item: Option<String>,
    /// The item, given as a flag instead of an argument.
    #[arg(long = "item", value_name = "ITEM", conflicts_with = "item")]
    item_named: Option<String>,
    /// List only this buyer's holds.
    #[arg(long)]
    buyer: Option<String>,
    /// List only the hold that has this unit of the item.
    #[arg(long)]
    unit: Option<String>,
    /// List only holds in this state.
    #[arg(long, value_parser = ["waiting", "held", "sold", "released", "expired", "returned"])]
    state: Option<String>,
    /// List only the sales that have units to ship.
    #[arg(long, conflicts_with_all = ["state", "unit"])]
    unshipped: bool,
    #[command(flatten)]
    page: PageArgs,
}

/// The member of a page that says what it lacks.
#[derive(Deserialize)]
struct HoldPageOutline {
    #[serde(default)]
    omits_old_sales: bool,
}

impl HoldListArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let mut columns = vec!["id", "state", "quantity", "sold", "buyer", "region", "expires_at"];
        let item = self.item.or(self.item_named);
        let query = query(&[
            ("item", item.clone()),
            ("buyer", self.buyer),
            ("unit", self.unit.clone()),
            ("state", self.state),
            ("unshipped", self.unshipped.then(|| "true".to_owned())),
        ]);
        let path = format!("/v1/holds?{query}");
        let body = if self.unshipped {
            self.page.joined(client, &path, "holds", LIST_LIMIT_MAX).await?
        } else if item.is_some() {
            self.page.read(client, &path).await?
        } else if self.unit.is_some() {
            return Err(CliError::Usage("--unit needs the item that has the unit".into()));
        } else {
            columns.retain(|column| *column != "buyer");
            columns.insert(1, "item");
            self.page.joined(client, &path, "holds", LIST_LIMIT_MAX).await?
        };
        let holds = list_in(&body);
        columns.extend(present(holds, &["shipped", "came_back", "units", "replaced_by"]));
        if holds.iter().any(|hold| as_order(hold).is_some()) {
            columns.extend(present(holds, &["reference"]));
        }
        if self.unshipped {
            let table = packing_list(holds)?;
            console.data(&body, || table);
        } else {
            console.data(&body, || rows(&Vec::from_iter(holds.iter().map(as_row)), &columns));
        }
        let HoldPageOutline { omits_old_sales } = decode(&body)?;
        if let Some(item) = item.as_deref().filter(|_| omits_old_sales).map(shell_quote) {
            console.message(&format!(
                "note: this list leaves out the item's sales that are past their retention. Add \
                 --buyer for one buyer's filed sales. `holdfast item movements {item} --csv` names \
                 all buyers as far back as events are kept, and your files of `holdfast sales \
                 export` have the earlier ones"
            ));
        }
        if let Some(next) = next_cursor(&body) {
            console.message(&format!("more: --cursor {next}"));
        }
        Ok(())
    }
}

/// Tabulates sales with the number of units that each has left to ship.
fn packing_list(sales: &[Value]) -> Result<Table, CliError> {
    let mut sales = sales.to_vec();
    for sale in sales.iter_mut().filter(|sale| sale.is_object()) {
        let Reservation { sold, shipped, came_back, .. } = decode(sale)?;
        sale["unshipped"] = sold.saturating_add(came_back).saturating_sub(shipped).into();
    }
    let mut columns = vec!["id", "item", "unshipped", "sold", "buyer"];
    columns.extend(present(&sales, &["reference", "units", "cart"]));
    Ok(rows(&sales, &columns))
}
