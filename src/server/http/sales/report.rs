//! Sums each item's sales of some days.

use holdfast_client::api::{ProblemKind, Timestamp};
use holdfast_ledger::shop::sales::SalePosition;
use holdfast_ledger::{Found, ItemView, Query, ShardId, UnixMs};
use jiff::civil::Date;
use jiff::tz::TimeZone;
use serde::Serialize;
use utoipa::ToSchema;

use super::{CURSOR_RULE, cursor_of, position_of, require_sale_times};
use crate::http::door::scans::wait_to_scan;
use crate::http::holds::search::catch_up_on_tenant;
use crate::http::openapi::parameter::{query, text};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::{HttpCall, Parameters};
use crate::http::response::{self, HandlerResult, time};
use crate::http::state::HttpState;
use crate::service::{ReadPace, SaleRange, SaleTotals};
use crate::shard::Consistency;

const PARAMETERS: [&str; 6] = ["day", "last_day", "zone", "limit", "cursor", "consistency"];
/// The items that one step reads. The shard waits for the step.
const ITEMS_PER_STEP: u32 = 64;

/// A page of the items that were sold on some days, by name.
#[derive(Serialize, ToSchema)]
#[schema(as = SalesReport)]
pub(crate) struct ReportBody {
    /// The start of the first day.
    sold_from: Timestamp,
    /// The end of the last day.
    sold_until: Timestamp,
    /// Each item that has sales in that time, once and with all of them.
    items: Vec<ReportRow>,
    /// The cursor of the next page; absent on the last. A page may be empty although more follow.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    next_cursor: Option<String>,
}

/// One item's sales of some days.
#[derive(Serialize, ToSchema)]
#[schema(as = SalesReportRow)]
pub(crate) struct ReportRow {
    /// The item.
    item: String,
    /// The units that were sold in that time, also as parts of bundles.
    sold: u64,
    /// The units of `sold` that have come back since, by a return or an exchange.
    returned: u64,
    /// The units of `sold` whose time of sale is unknown. They count at their placement.
    undated: u64,
}

/// The progress of a report.
#[derive(Debug, Default)]
struct ReportCursor {
    /// The last item that is summed.
    after: Option<String>,
    /// The sum of a further item that a page has left unfinished.
    partial: Option<PartialSum>,
}

#[derive(Debug, Clone, Copy)]
struct PartialSum {
    /// The item's number.
    number: u64,
    next: SalePosition,
    totals: SaleTotals,
}

impl ReportCursor {
    fn text(&self) -> String {
        let partial = self.partial.map_or_default(|PartialSum { number, next, totals }| {
            let SaleTotals { sold, returned, undated } = totals;
            format!("{number}-{sold}-{returned}-{undated}-{}", cursor_of(next))
        });
        format!("{partial}~{}", self.after.as_deref().unwrap_or_default())
    }

    fn read(text: &str) -> Option<ReportCursor> {
        let (partial, after) = text.split_once('~')?;
        let after = (!after.is_empty()).then(|| after.to_owned());
        if partial.is_empty() {
            return Some(ReportCursor { after, partial: None });
        }
        let (figures, next) = partial.rsplit_once('-')?;
        let figures: Option<Vec<u64>> = figures.split('-').map(|it| it.parse().ok()).collect();
        let [number, sold, returned, undated] = figures?.try_into().ok()?;
        let totals = SaleTotals { sold, returned, undated };
        let partial = Some(PartialSum { number, next: position_of(next)?, totals });
        Some(ReportCursor { after, partial })
    }
}

/// Reads the days, which begin and end by the clocks of their zone.
fn range_of_days(parameters: &Parameters) -> Result<SaleRange, HttpError> {
    let zone = parameters.text("zone").and_then(|name| TimeZone::get(name).ok());
    let zone = zone.filter(|zone| !zone.is_unknown());
    let zone =
        zone.ok_or_else(|| parameters.wrong("zone", "a zone such as Europe/Berlin or UTC"))?;
    let wrong = |name| parameters.wrong(name, "a date such as 2027-01-05, before the year 9999");
    let day = |name| Date::strptime("%F", parameters.text(name)?).ok();
    let first = day("day").ok_or_else(|| wrong("day"))?;
    let last = if parameters.text("last_day").is_some() { day("last_day") } else { Some(first) };
    let last = last.ok_or_else(|| wrong("last_day"))?;
    if last < first {
        return Err(parameters.wrong("last_day", "no earlier than `day`"));
    }
    let start_of = |day: Date| {
        let ms = day.to_zoned_datetime(zone.clone()).ok()?.timestamp().as_millisecond();
        Some(UnixMs(u64::try_from(ms).unwrap_or(0)))
    };
    let from = start_of(first).ok_or_else(|| wrong("day"))?;
    let until = last.tomorrow().ok().and_then(start_of).ok_or_else(|| wrong("last_day"))?;
    Ok(SaleRange { from: SalePosition::first_at(from), until })
}

/// `GET /v1/sales-report`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&PARAMETERS)?;
    let range = range_of_days(&parameters)?;
    let limit = parameters.limit()? as usize;
    let cursor =
        parameters.text("cursor").map_or(Some(ReportCursor::default()), ReportCursor::read);
    let mut cursor = cursor.ok_or_else(|| parameters.wrong("cursor", CURSOR_RULE))?;
    let homes = state.homes_of(call.tenant()?)?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    require_sale_times(state, call).await?;
    catch_up_on_tenant(state, call, consistency).await?;
    let _place = wait_to_scan(call).await?;

    let deadline = call.deadline()?;
    let mut pace = ReadPace::before(deadline);
    let mut rows = Vec::new();
    let mut items = Vec::new();
    let next_cursor = loop {
        if items.is_empty() {
            items = next_items(state, call, &homes, cursor.after.clone()).await?;
        }
        let Some(item) = items.last() else { break None };
        let number = item.number.0;
        let start = PartialSum { number, next: range.from, totals: SaleTotals::default() };
        let mut sum = cursor.partial.take().filter(|it| it.number == number).unwrap_or(start);
        let rest = SaleRange { from: sum.next, ..range };
        let step = state.gateway.sum_sales(item, rest, &mut sum.totals, deadline).await;
        if let Some(next) = step.map_err(|reply| HttpError::from(reply).for_read())? {
            cursor.partial = Some(PartialSum { next, ..sum });
        } else {
            let SaleTotals { sold, returned, undated } = sum.totals;
            let name = &item.name.item;
            if sold > 0 {
                rows.push(ReportRow { item: name.clone(), sold, returned, undated });
            }
            cursor.after = items.pop().map(|item| item.name.item);
        }
        if rows.len() >= limit || pace.has_used_its_share() {
            break Some(cursor.text());
        }
        pace.end_step().await;
    };
    let sold_from = time(range.from.time);
    response::ok(&ReportBody { sold_from, sold_until: time(range.until), items: rows, next_cursor })
}

/// Returns the tenant's next items in this node's replicas, the last one first.
async fn next_items(
    state: &HttpState,
    call: &HttpCall,
    homes: &[ShardId],
    after: Option<String>,
) -> Result<Vec<ItemView>, HttpError> {
    let query = Query::Items { tenant: call.tenant()?.to_owned(), after, limit: ITEMS_PER_STEP };
    let mut items = Vec::new();
    for found in state.find_all(call, homes, &query, Consistency::Local).await? {
        let Found::Items(page) = found else { return Err(HttpError::unexpected(&found)) };
        items.extend(page);
    }
    items.sort_by(|a, b| a.name.item.cmp(&b.name.item));
    items.truncate(ITEMS_PER_STEP as usize);
    items.reverse();
    Ok(items)
}

pub(crate) fn read_doc() -> RouteDoc {
    let required = |name, description| {
        let mut parameter = query(name, text(), description);
        parameter.required = utoipa::openapi::Required::True;
        parameter
    };
    RouteDoc::read("items", "Sums each item's sales of a day or a range of days")
        .with(required("day", "The first day, such as `2027-01-05`."))
        .with(required("zone", "The time zone of the days, such as `Europe/Berlin` or `UTC`."))
        .with(query("last_day", text(), "The last day of a range; `day` by default."))
        .paged()
        .returns::<ReportBody>(200, "A page.")
        .or(&[ProblemKind::ClusterRefused])
}
