//! `GET /v1/sales-history`: the units sold in the last hour.
//!
//! A replica knows the sales since the checkpoint from which it was loaded. While that is less than
//! an hour, the node completes its history with those of the other members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_client::api::{ProblemKind, Timestamp};
use holdfast_ledger::holds::recent_sales::start_of_hour;
use holdfast_ledger::{NameRef, UnixMs};
use parking_lot::Mutex;
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::openapi::parameter::{query, unicode_name};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, not_found};
use crate::http::reports::ReportRequest;
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::runtime::{self, Instant};
use crate::service::SalesHistory;

/// How long the other members' histories are reused. Only their past is needed.
const BORROWED_FOR: Duration = Duration::from_secs(10);
/// The most tenants and items for which they are kept. Each takes 2 KB for each member.
const BORROWED_MAX: usize = 256;

/// The units sold in the last hour. A return does not lower them.
#[derive(Serialize, ToSchema)]
#[schema(as = SalesHistory)]
pub(crate) struct HistoryBody {
    /// The end of the history.
    until: Timestamp,
    /// The units sold in each of 60 minutes. The last one contains `until`.
    minutes: Vec<u64>,
    /// The units sold in each of 180 seconds. The last one contains `until`.
    seconds: Vec<u64>,
    /// Present if sales up to this time may be missing: every node that answered has restarted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    complete_from: Option<Timestamp>,
    /// The units that were sold as parts of bundles, if any. Subtract them to count a bundle once.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    counted_twice: Option<PartsHistory>,
}

/// The parts of sold bundles, by their present `includes` and at the time of the bundle's sale.
#[derive(Serialize, ToSchema)]
struct PartsHistory {
    /// The units in each of 60 minutes.
    minutes: Vec<u64>,
    /// The units in each of 180 seconds.
    seconds: Vec<u64>,
}

type HistoryReports = Arc<[SalesHistory]>;

/// The other members' latest histories, with the time of their arrival.
#[derive(Default)]
pub(crate) struct BorrowedHistories(Mutex<BTreeMap<ReportRequest, (Instant, HistoryReports)>>);

/// `GET /v1/sales-history`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&["item"])?;
    let tenant = call.tenant()?;
    let deadline = call.deadline()?;
    let readings = call.readings("item", &["item"])?.pop();
    let shards = state.all_shards()?;
    let exists = |item: &String| state.gateway.has_item(NameRef { tenant, item }) == Some(true);
    let item = readings.map(|readings| readings.into_iter().find(exists));
    let item = item.map(|it| it.ok_or_else(|| HttpError::from(not_found("item")))).transpose()?;
    let mut history = state.gateway.sales_history(tenant, item.as_deref(), &shards);
    let start = UnixMs(start_of_hour(history.until.0 / 1000) * 1000);
    if history.complete_from > start {
        let request = ReportRequest::Sales { tenant: tenant.to_owned(), item };
        borrow(state, request, deadline).await.iter().for_each(|it| history.complete_with(it));
    }
    let SalesHistory { until, complete_from, minutes, seconds, parts } = history;
    let counted_twice = parts.map(|it| PartsHistory { minutes: it.minutes, seconds: it.seconds });
    let complete_from = (complete_from > start).then(|| response::time(complete_from));
    let until = response::time(until);
    response::ok(&HistoryBody { until, minutes, seconds, complete_from, counted_twice })
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::read("items", "Reads the units sold in the last hour, by minute and by second")
        .with(query("item", unicode_name(), "Only this item; all items by default."))
        .returns::<HistoryBody>(200, "The history.")
        .or(&[ProblemKind::NotFound])
}

async fn borrow(state: &HttpState, request: ReportRequest, deadline: Instant) -> HistoryReports {
    let is_fresh = |at: &Instant| runtime::now() < *at + BORROWED_FOR;
    let known = state.histories.0.lock().get(&request).cloned();
    if let Some((_, reports)) = known.filter(|(at, _)| is_fresh(at)) {
        return reports;
    }
    let reports: HistoryReports = state.collect_reports(&request, deadline).await.into();
    let mut all = state.histories.0.lock();
    all.retain(|_, (at, _)| is_fresh(at));
    if all.len() < BORROWED_MAX {
        all.insert(request, (runtime::now(), Arc::clone(&reports)));
    }
    reports
}
