//! Decides whether a request that was refused for lack of stock can ever succeed.
//!
//! A retry can succeed if enough units are available, held or in transit. Sold units and the
//! floors of other regions do not count. In doubt the refusal stays retryable.

use std::time::Duration;

use crate::api::Problem;
use crate::http::backend::home_among;
use crate::http::front::Front;
use crate::http::items::spread::shards_of;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::ledger::{
    Command, CommitPoint, Confirm, Found, ItemRef, NameRef, PlaceRef, Query, ShardId,
};
use crate::runtime::{self, Instant};

/// The longest that a response waits for the local replica to reach the state that refused it.
const CATCH_UP_MAX: Duration = Duration::from_millis(200);

/// A request that takes stock.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StockRequest<'a> {
    Place(PlaceRef<'a>),
    Reacquire(&'a Confirm),
}

/// Returns a copy of the command if it is a confirm that may take stock again.
pub(crate) fn reacquire_of(command: &Command) -> Option<Box<Confirm>> {
    let Command::Confirm(confirm) = command else { return None };
    confirm.reacquire.then(|| Box::new(confirm.clone()))
}

/// Passes on the result of a single request, after a [`review`] if it needs one.
pub(crate) async fn reviewed<T>(
    front: &Front,
    call: &HttpCall,
    request: Option<StockRequest<'_>>,
    mut result: Result<T, HttpError>,
) -> Result<T, HttpError> {
    if let (Some(request), Err(failure)) = (request, &mut result)
        && needs_review(request, &failure.problem)
    {
        let deadline = review_deadline(call.deadline()?);
        review(front, request, &mut failure.problem, failure.origin.commit, deadline).await;
    }
    result
}

/// Returns the deadline for all reviews of one response.
pub(crate) fn review_deadline(request_deadline: Instant) -> Instant {
    request_deadline.min(runtime::now() + CATCH_UP_MAX)
}

/// Returns whether a problem invites a retry that [`review`] has to check.
pub(crate) fn needs_review(request: StockRequest<'_>, problem: &Problem) -> bool {
    let is_one_unit = matches!(request, StockRequest::Place(place) if place.quantity == 1);
    // Any hold that ends frees one unit, so the most frequent refusal needs no lookup.
    (problem.may_return == Some(true) && !is_one_unit) || problem.available_hint.is_some()
}

/// Corrects `retryable` and the advice of a refusal for lack of stock.
pub(crate) async fn review(
    front: &Front,
    request: StockRequest<'_>,
    problem: &mut Problem,
    commit: Option<CommitPoint>,
    deadline: Instant,
) {
    let Some(commit) = commit else { return };
    let mut estimate = StockEstimate::read(front, commit.shard, request);
    if estimate.is_none_or(StockEstimate::is_unattainable) {
        // A stale replica must not make a caller give up.
        if !front.catch_up(commit, deadline).await {
            return;
        }
        estimate = StockEstimate::read(front, commit.shard, request);
    }
    let Some(estimate @ StockEstimate { wanted, attainable }) = estimate else { return };
    if problem.available_hint.is_some_and(|available| available >= wanted) {
        problem.detail = "Enough units are free, but they are still being returned to stock. \
                          Retry with the same key."
            .into();
    } else if estimate.is_unattainable() {
        let available = problem.available_hint.unwrap_or(0);
        problem.retryable = false;
        problem.detail = format!(
            "Units requested: {wanted}. Available now: {available}; if every hold ends: \
             {attainable}. Ask for fewer: a retry cannot succeed unless stock is added."
        )
        .into();
    }
}

/// The units that a request wants, and the units that it could get.
#[derive(Debug, Clone, Copy)]
struct StockEstimate {
    wanted: u64,
    /// Exact when below `wanted`, otherwise a lower bound.
    attainable: u64,
}

impl StockEstimate {
    fn read(front: &Front, shard: ShardId, request: StockRequest<'_>) -> Option<StockEstimate> {
        let hold;
        let (name, region, wanted) = match request {
            StockRequest::Place(place) => (place.name, place.region, place.quantity),
            StockRequest::Reacquire(confirm) => {
                let query = Query::Hold { id: confirm.hold, tenant: confirm.tenant.clone() };
                let Found::Hold(found) = find(front, shard, &query)? else { return None };
                hold = found;
                let wanted = confirm.quantity.unwrap_or(hold.quantity);
                (hold.name.borrowed(), Some(hold.region.as_str()), wanted)
            }
        };
        let (here, is_all) = front.read_local(shard, |ledger| ledger.unsold(name, region))??;
        let attainable =
            if is_all || here >= wanted { here } else { across_buckets(front, name, region)? };
        Some(StockEstimate { wanted, attainable })
    }

    fn is_unattainable(self) -> bool {
        self.attainable < self.wanted
    }
}

fn find(front: &Front, shard: ShardId, query: &Query) -> Option<Found> {
    front.read_local(shard, |ledger| ledger.query(query))
}

/// Returns the total of a spread item less its sales and the floors of other regions.
fn across_buckets(front: &Front, name: NameRef<'_>, region: Option<&str>) -> Option<u64> {
    let home = home_among(name, &front.node.shards());
    let Found::Item(item) = find(front, home, &Query::Item(name.owned()))? else { return None };
    let query = Query::Levels(ItemRef { home, item: item.number });
    let mut buckets = Vec::new();
    for shard in shards_of(&item) {
        if let Some(Found::Levels(levels)) = find(front, shard, &query) {
            buckets.extend(levels.buckets);
        }
    }
    let own = region.unwrap_or(&item.default_region);
    let out_of_reach = item.region_list.iter().map(|region| {
        let of_region = buckets.iter().filter(|bucket| bucket.region == region.ordinal);
        let sold = of_region.map(|bucket| bucket.sold).fold(0, u64::saturating_add);
        if region.name == own { sold } else { sold.max(region.floor) }
    });
    Some(out_of_reach.fold(item.total, u64::saturating_sub))
}
