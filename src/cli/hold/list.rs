//! `holdfast hold list`: an item's holds, a buyer's holds, or the sales with units to ship.

use clap::Args;
use holdfast_client::api::LIST_LIMIT_MAX;
use holdfast_client::{Client, Reservation};
use serde::Deserialize;
use serde_json::Value;

use super::query;
use crate::CliError;
use crate::order::view::as_row;
use crate::output::Console;
use crate::output::advice::shell_quote;
use crate::output::listing::ListPrinter;
use crate::request::{PageArgs, next_cursor};
use crate::response::decode;

const ITEM_COLUMNS: [&str; 7] =
    ["id", "state", "quantity", "sold", "buyer", "region", "expires_at"];
const BUYER_COLUMNS: [&str; 7] =
    ["id", "item", "state", "quantity", "sold", "region", "expires_at"];
const OPTIONAL_COLUMNS: [&str; 5] = ["shipped", "came_back", "units", "replaced_by", "reference"];
const PACKING_COLUMNS: [&str; 5] = ["id", "item", "unshipped", "sold", "buyer"];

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
        let item = self.item.or(self.item_named);
        if self.unit.is_some() && item.is_none() {
            return Err(CliError::Usage("--unit needs the item that has the unit".into()));
        }
        let query = query(&[
            ("item", item.clone()),
            ("buyer", self.buyer),
            ("unit", self.unit.clone()),
            ("state", self.state),
            ("unshipped", self.unshipped.then(|| "true".to_owned())),
        ]);
        let path = format!("/v1/holds?{query}");
        let (columns, optional) = if self.unshipped {
            (&PACKING_COLUMNS[..], &["reference", "units", "cart"][..])
        } else if item.is_some() {
            (&ITEM_COLUMNS[..], &OPTIONAL_COLUMNS[..])
        } else {
            (&BUYER_COLUMNS[..], &OPTIONAL_COLUMNS[..])
        };
        let list = ListPrinter::new(console, None, &[columns, optional].concat());
        let mut list = list.with_optional(optional);
        let mut has_order = false;
        let push = |hold: &Value| {
            has_order |= hold["order"] == true;
            let row = || if self.unshipped { packing_row(hold) } else { Ok(as_row(hold)) };
            list.push_as(hold, || Ok([row()?]))
        };
        let rest = self.page.for_each(client, &path, "holds", LIST_LIMIT_MAX, push).await?;
        if !has_order && !self.unshipped {
            list.hide("reference");
        }
        list.print("holds", &rest)?;
        let body = Value::Object(rest);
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

/// Adds the number of units that a sale has left to ship.
fn packing_row(sale: &Value) -> Result<Value, CliError> {
    let Reservation { sold, shipped, came_back, .. } = decode(sale)?;
    let mut row = sale.clone();
    row["unshipped"] = sold.saturating_add(came_back).saturating_sub(shipped).into();
    Ok(row)
}
