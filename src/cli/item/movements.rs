//! `holdfast item movements`: lists the changes of an item's stock, as a table or as CSV.

use clap::Args;
use holdfast_client::api::{LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX};
use holdfast_client::{Client, Movement, MovementPage, path_segment};
use serde_json::{Map, Value, json};

use crate::CliError;
use crate::output::listing::{CsvArgs, ListPrinter, csv_header, csv_line};
use crate::output::{Console, escape_controls, lost_output};
use crate::request::item_path;
use crate::response::decode;

/// The columns of the CSV. New ones go last, because spreadsheets refer to columns by position.
const COLUMNS: &str = "at cause detail units after_shipment reason hold buyer reference replaces \
    region bucket available held sold shipped on_hand allowance short";
const TABLE_COLUMNS: [&str; 9] =
    ["at", "cause", "units", "bucket", "on_hand", "available", "held", "sold", "hold or reason"];

#[derive(Debug, Args)]
pub(crate) struct MovementsArgs {
    /// The item's id.
    item: String,
    /// The most movements, 1 to 1000000. Default: 100, and all with --csv.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    limit: Option<u64>,
    /// Continue with older movements: the cursor that the previous run printed.
    #[arg(long)]
    cursor: Option<String>,
    #[command(flatten)]
    format: CsvArgs,
}

impl MovementsArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let delimiter = self.format.delimiter(console)?;
        let mut header = delimiter.map(|delimiter| csv_header(COLUMNS.split(' '), delimiter));
        let list = ListPrinter::new(console, None, &TABLE_COLUMNS);
        let mut list = list.with_optional(&["bucket", "on_hand"]);
        let mut is_spread = false;
        let mut lacks_units = false;
        let take = |entries: &[Value], page: MovementPage| {
            lacks_units |= page.movements.iter().any(|movement| movement.change.units.is_none());
            is_spread |= page.movements.iter().any(|movement| movement.bucket > 0);
            if let Some(delimiter) = delimiter {
                let lines = entries.iter().map(|it| csv_line(it, COLUMNS.split(' '), delimiter));
                header.take().into_iter().chain(lines).for_each(|line| console.line(&line));
                return Ok(());
            }
            let mut pairs = entries.iter().zip(&page.movements);
            pairs.try_for_each(|(entry, typed)| list.push_as(entry, || Ok([row_of(entry, typed)])))
        };
        let last = self.read_pages(client, take).await?;
        let end: MovementPage = decode(&last)?;
        if !self.format.csv {
            let mut rest: Map<String, Value> = decode(&last)?;
            rest.remove("movements");
            if !is_spread {
                list.hide("bucket");
            }
            list.print("movements", &rest)?;
        }
        if let Some(cursor) = end.next_cursor.as_ref().filter(|_| lost_output().is_none()) {
            console.message(&format!("older movements may follow: add --cursor {cursor}"));
        }
        let Some(gap) = gap_of(&end, lacks_units) else { return Ok(()) };
        if self.format.csv {
            return Err(CliError::Attention(gap));
        }
        console.message(&format!("note: {gap}"));
        Ok(())
    }

    /// Passes each page's movements to `take`, up to the limit. Returns the last page.
    async fn read_pages(
        &self,
        client: &Client,
        mut take: impl FnMut(&[Value], MovementPage) -> Result<(), CliError>,
    ) -> Result<Value, CliError> {
        let usual = if self.format.csv { u64::MAX } else { LIST_LIMIT_DEFAULT.into() };
        let mut left = self.limit.unwrap_or(usual);
        let mut cursor = self.cursor.clone();
        loop {
            let mut tail = format!("/movements?limit={}", left.min(LIST_LIMIT_MAX.into()));
            tail.extend(cursor.map(|cursor| format!("&cursor={}", path_segment(&cursor))));
            let page = client.get(&item_path(&self.item, &tail)).await?.body;
            let Some(movements) = page["movements"].as_array() else {
                let cause = "the answer is not a list of movements. Check --url";
                return Err(CliError::Unavailable(cause.to_owned()));
            };
            let mut typed: MovementPage = decode(&page)?;
            cursor = typed.next_cursor.take();
            take(movements, typed)?;
            left = left.saturating_sub(movements.len() as u64);
            if left == 0 || cursor.is_none() || lost_output().is_some() {
                return Ok(page);
            }
        }
    }
}

/// Says why the movements do not add up to the item's figures, if that is so.
fn gap_of(last: &MovementPage, lacks_units: bool) -> Option<String> {
    let cause = if last.complete == Some(false) {
        let since = last.since.map(|since| since.to_string()).unwrap_or_default();
        format!("the node lacks events from before {since}. Another node may reach further back")
    } else if lacks_units {
        "some events are from before `holdfast cluster upgrade`, and have no `units`".to_owned()
    } else {
        return None;
    };
    Some(format!("the rows may not add up to the item's figures: {cause}"))
}

fn row_of(raw: &Value, movement: &Movement) -> Value {
    let kind = match movement.change.detail.as_deref() {
        Some("move") => " (move)",
        _ if movement.after_shipment => " after shipment",
        _ => "",
    };
    let detail = match movement.change.detail.as_deref() {
        Some("forgotten") if movement.change.units > Some(0) => Some("old sale came back"),
        Some("forgotten") => Some("old sales counted as shipped"),
        detail => detail,
    };
    let notes = [movement.hold.as_deref(), movement.change.reason.as_deref(), detail];
    let mut notes = notes.into_iter().flatten();
    let mut row = raw.clone();
    row["cause"] = json!(format!("{}{kind}", movement.change.cause));
    row["units"] = json!(movement.change.units.map(|units| format!("{units:+}")));
    row["hold or reason"] = json!(notes.find(|note| !note.is_empty()).map(escape_controls));
    row["bucket"] = json!(movement.bucket);
    row
}
