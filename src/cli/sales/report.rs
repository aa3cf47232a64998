//! `holdfast sales report`, and the flags that select sales by their time.

use clap::Args;
use holdfast_client::api::LIST_LIMIT_MAX;
use holdfast_client::path_segment;
use serde_json::Map;

use crate::output::listing::{CsvArgs, ListPrinter};
use crate::output::{list_in, progress};
use crate::request::for_each_page;
use crate::{CliError, GlobalArgs};

/// New columns go last, because spreadsheets refer to columns by position.
const COLUMNS: &[&str] = &["item", "sold", "returned", "undated"];

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast sales report --day 2027-01-05 --zone Europe/Berlin
  holdfast sales report --day 2027-01-01 --last-day 2027-01-31 --zone UTC --csv > january.csv

`returned` counts the units of `sold` that have come back since, also on a later day. `undated`
counts those whose time of sale is unknown, and that count at their placement.")]
pub(crate) struct SalesReportArgs {
    /// The day, or the first day of a range, such as 2027-01-05.
    #[arg(long, value_name = "DATE")]
    day: String,
    /// The last day of a range.
    #[arg(long, value_name = "DATE")]
    last_day: Option<String>,
    /// The time zone in which the days begin and end, such as Europe/Berlin or UTC.
    #[arg(long)]
    zone: String,
    #[command(flatten)]
    format: CsvArgs,
}

/// A range of times of sale.
#[derive(Debug, Args)]
pub(crate) struct SoldRange {
    /// List what was sold from this time on, such as 2027-01-05T00:00:00+01:00.
    #[arg(long, value_name = "TIME")]
    sold_from: Option<String>,
    /// List what was sold before this time.
    #[arg(long, value_name = "TIME")]
    sold_until: Option<String>,
}

impl SoldRange {
    /// Returns the parameters, each after an `&`.
    pub(crate) fn query(&self) -> String {
        parameter("sold_from", self.sold_from.as_deref())
            + &parameter("sold_until", self.sold_until.as_deref())
    }
}

fn parameter(name: &str, value: Option<&str>) -> String {
    value.map_or_default(|value| format!("&{name}={}", path_segment(value)))
}

impl SalesReportArgs {
    pub(super) async fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        let mut list = ListPrinter::new(console, self.format.delimiter(console)?, COLUMNS);
        let path = format!(
            "/v1/sales-report?limit={LIST_LIMIT_MAX}{}{}{}",
            parameter("day", Some(&self.day)),
            parameter("last_day", self.last_day.as_deref()),
            parameter("zone", Some(&self.zone)),
        );
        let spinner = progress::spinner("summing the sales");
        let last = for_each_page(&global.bulk_client()?, &path, async |page| {
            list_in(page).iter().try_for_each(|row| list.push(row))
        })
        .await?;
        drop(spinner);
        let range = ["sold_from", "sold_until"].map(|name| (name.to_owned(), last[name].clone()));
        list.print("items", &Map::from_iter(range))
    }
}
