//! Decides whether a refused request for stock can ever succeed.
//!
//! A retry can succeed if enough fitting units are available, held or in transit, and the buyer's
//! limit has room for them. Sold and blocked units and the floors of other regions do not count.
//! In doubt the refusal stays retryable.

use std::time::Duration;

use crate::api::ProblemKind;
use crate::server::http::backend::home_among;
use crate::server::http::items::spread::shards_of;
use crate::server::http::problem::HttpError;
use crate::server::http::problem::body::ProblemBody;
use crate::server::http::request::HttpCall;
use crate::server::http::state::HttpState;
use crate::server::ledger::seats::UnitChoice;
use crate::server::ledger::{
    Attainable, Confirm, Found, ItemRef, NameRef, PlaceOptions, PlaceRef, Query, ShardId,
};
use crate::server::runtime::{self, Instant};

/// The longest that a response waits for the local replica to reach the state that refused it.
const CATCH_UP_MAX: Duration = Duration::from_millis(200);

/// Describes [`StockOutlook::Returning`].
pub(crate) const RETURNING: &str =
    "Enough units are free, but they are still being returned to stock.";

/// A request that takes stock.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StockRequest<'a> {
    Place(PlaceRef<'a>),
    Reacquire(&'a Confirm),
}

/// Passes on the result of a single request, after a [`review`] if it needs one.
pub(crate) async fn reviewed<T>(
    state: &HttpState,
    call: &HttpCall,
    request: StockRequest<'_>,
    mut result: Result<T, HttpError>,
) -> Result<T, HttpError> {
    if let Err(failure) = &mut result
        && needs_review(state, request, failure)
    {
        review(state, request, failure, review_deadline(call.deadline()?)).await;
    }
    result
}

/// Returns the deadline for all reviews of one response.
pub(crate) fn review_deadline(request_deadline: Instant) -> Instant {
    request_deadline.min(runtime::now() + CATCH_UP_MAX)
}

/// Returns whether a problem says that the item may yet grant the request.
pub(crate) fn invites_retry(problem: &ProblemBody) -> bool {
    problem.retryable && problem.status == ProblemKind::SoldOut.status()
}

/// Returns whether a failure invites a retry that [`review`] has to check.
pub(crate) fn needs_review(
    state: &HttpState,
    request: StockRequest<'_>,
    failure: &HttpError,
) -> bool {
    let Some(commit) = failure.origin.commit.filter(|_| invites_retry(&failure.problem)) else {
        return false;
    };
    let StockRequest::Place(place @ PlaceRef { options, .. }) = request else { return true };
    // Any hold that ends frees one unit, so the most frequent refusal needs no estimate.
    let is_plain = place.quantity == 1
        && failure.problem.may_return == Some(true)
        && state.read_local(commit.shard, |it| it.are_units_alike(place.name)) == Some(true);
    // A request that may wait succeeds without units.
    !is_plain && options.wait_ms.is_none()
}

/// The finding of a [`review`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StockOutlook {
    /// No estimate was made.
    Unknown,
    Attainable,
    /// Enough units are free, and are on their way back to stock.
    Returning,
    Unattainable,
}

/// Corrects `retryable` and the advice of a refusal.
pub(crate) async fn review(
    state: &HttpState,
    request: StockRequest<'_>,
    failure: &mut HttpError,
    deadline: Instant,
) -> StockOutlook {
    let Some(commit) = failure.origin.commit else { return StockOutlook::Unknown };
    let mut estimate = StockEstimate::of(state, commit.shard, request);
    if estimate.is_none_or(StockEstimate::is_unattainable) {
        // A stale replica must not make a caller give up.
        if !state.catch_up(commit, deadline).await {
            return StockOutlook::Unknown;
        }
        estimate = StockEstimate::of(state, commit.shard, request);
    }
    let Some(estimate) = estimate else { return StockOutlook::Unknown };
    let problem = &mut *failure.problem;
    if estimate.is_unattainable() {
        let is_short = problem.may_return.is_some() || problem.available_hint.is_some();
        let available = is_short.then(|| problem.available_hint.unwrap_or(0));
        problem.retryable = false;
        problem.detail = estimate.explain(available).into();
        StockOutlook::Unattainable
    } else if problem.available_hint.is_some_and(|available| available >= estimate.wanted) {
        problem.detail = format!("{RETURNING} Retry with the same key.").into();
        StockOutlook::Returning
    } else {
        StockOutlook::Attainable
    }
}

/// The units that a request wants, and the units that it could get.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StockEstimate {
    wanted: u64,
    /// Exact when below `wanted`, otherwise a lower bound.
    attainable: u64,
    /// The room in the buyer's limit, once the buyer's holds have ended.
    allowed: u64,
    is_closed: bool,
}

impl StockEstimate {
    fn of(state: &HttpState, shard: ShardId, request: StockRequest<'_>) -> Option<StockEstimate> {
        let confirm = match request {
            StockRequest::Place(place @ PlaceRef { options, .. }) => {
                return StockEstimate::read(state, shard, place, options.choice.as_ref());
            }
            StockRequest::Reacquire(confirm) => confirm,
        };
        let query = Query::Hold { id: confirm.hold, tenant: confirm.tenant.clone() };
        let Found::Hold(hold) = find(state, shard, &query)? else { return None };
        let place = PlaceRef {
            name: hold.name.borrowed(),
            region: Some(&hold.region),
            buyer: hold.buyer.as_deref(),
            key: &confirm.key,
            quantity: confirm.quantity.unwrap_or(hold.quantity),
            ttl_ms: None,
            reference: None,
            options: PlaceOptions::none(),
        };
        StockEstimate::read(state, shard, place, None)
    }

    /// Reads the local replicas, starting with that of the buyer's bucket.
    pub(crate) fn read(
        state: &HttpState,
        shard: ShardId,
        place: PlaceRef<'_>,
        choice: Option<&UnitChoice>,
    ) -> Option<StockEstimate> {
        let Attainable { units, is_closed, is_whole, allowed } =
            state.read_local(shard, |ledger| ledger.attainable(place, choice))??;
        let PlaceRef { name, region, quantity: wanted, .. } = place;
        let attainable =
            if is_whole || units >= wanted { units } else { across_buckets(state, name, region)? };
        Some(StockEstimate { wanted, attainable, allowed: allowed.unwrap_or(u64::MAX), is_closed })
    }

    pub(crate) fn is_unattainable(self) -> bool {
        self.attainable.min(self.allowed) < self.wanted
    }

    /// Says why the request is unattainable. `available` is the figure of a refusal for stock.
    pub(crate) fn explain(self, available: Option<u64>) -> String {
        let StockEstimate { wanted, attainable, allowed, is_closed } = self;
        if is_closed {
            return "The item or its region is closed, or its sale is over.".to_owned();
        }
        if attainable >= wanted {
            return format!(
                "Units requested: {wanted}. The buyer's limit leaves at most {allowed}. Ask for \
                 fewer: a retry cannot succeed unless the limit is raised."
            );
        }
        let now = available.map(|units| format!(" now: {units};")).unwrap_or_default();
        let advice = if attainable > 0 { "Ask for fewer" } else { "Ask for something else" };
        format!(
            "Units requested: {wanted}. Available{now} if every hold ends: {attainable}. {advice}: \
             a retry cannot succeed unless stock is added."
        )
    }
}

fn find(state: &HttpState, shard: ShardId, query: &Query) -> Option<Found> {
    state.read_local(shard, |ledger| ledger.run_query(query))
}

/// Returns the total of a spread item less its sales and the floors of other regions.
fn across_buckets(state: &HttpState, name: NameRef<'_>, region: Option<&str>) -> Option<u64> {
    let home = home_among(name, &state.node.shards());
    let Found::Item(item) = find(state, home, &Query::Item(name.owned()))? else { return None };
    let query = Query::Levels(ItemRef { home, item: item.number });
    let mut buckets = Vec::new();
    for shard in shards_of(&item) {
        if let Some(Found::Levels(levels)) = find(state, shard, &query) {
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
