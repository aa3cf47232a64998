//! Counts a tenant's items in short steps, and shares the result between requests.
//!
//! A census is reused for a hundred times as long as it took. So any number of callers cost one
//! percent of a thread: a small catalogue is always current, and a large one some seconds old.
//! Nothing is counted while nobody asks.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_client::api::SaleState;
use holdfast_ledger::holds::recent_sales::SalesRate;
use holdfast_ledger::{CatalogFigures, NameRef, ShardId, UnixMs};

use super::{BundleOverlap, CatalogFilter, CatalogOrder, CatalogTotals, LISTED_MAX};
use crate::http::items::bundles::LocalParts;
use crate::http::problem::HttpError;
use crate::http::shared_walk::{COMPOSITES_AT_ONCE, IDLE_MAX, SharedWalks};
use crate::http::state::HttpState;
use crate::runtime::{self, Instant};
use crate::service::ReadPace;

/// A census is reused for this many times the work that it took.
const REUSE_FACTOR: u32 = 100;
/// No census is reused for longer, however large the catalogue is.
const REUSE_MAX: Duration = IDLE_MAX;
/// How long a request waits for a new census while it could answer with the previous one.
const PATIENCE: Duration = Duration::from_millis(300);

/// A node's censuses. Each has up to twelve lists of [`LISTED_MAX`] names.
pub(crate) type Censuses = SharedWalks<CensusScope, Census>;

/// The items of a census, and the most units of an item that is low.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CensusScope {
    pub(super) tenant: String,
    pub(super) prefix: String,
    pub(super) low: u64,
}

/// An item in a list. Lesser ones come first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ListedItem {
    /// The rate, and the held and the sold units. Zero in a list by name.
    rank: Reverse<(SalesRate, u64, u64)>,
    pub(super) name: String,
    pub(super) rate: SalesRate,
}

/// The totals of a scope, and the first items of each filter in each order.
#[derive(Debug)]
pub(crate) struct Census {
    pub(super) began: Instant,
    pub(super) totals: CatalogTotals,
    pub(super) overlap: BundleOverlap,
    lists: [[Vec<ListedItem>; 2]; 6],
    expires: Instant,
}

impl Census {
    pub(super) fn list(&self, filter: CatalogFilter, order: CatalogOrder) -> &[ListedItem] {
        &self.lists[filter as usize][order as usize]
    }
}

#[derive(Default)]
struct CensusDraft {
    totals: CatalogTotals,
    overlap: BundleOverlap,
    lists: [[BinaryHeap<ListedItem>; 2]; 6],
}

impl CensusDraft {
    fn add(&mut self, name: &str, figures: CatalogFigures, low: u64) {
        let CatalogFigures { held, sold, rate, .. } = figures;
        self.totals.add_units(&figures);
        for filter in CatalogFilter::ALL.into_iter().filter(|it| it.matches(&figures, low)) {
            *self.totals.items.of(filter) += 1;
            for order in [CatalogOrder::Name, CatalogOrder::Rate] {
                let rank = Reverse(match order {
                    CatalogOrder::Name => (SalesRate::default(), 0, 0),
                    CatalogOrder::Rate => (rate, held, sold),
                });
                let list = &mut self.lists[filter as usize][order as usize];
                if list.len() == LISTED_MAX {
                    if list.peek().is_some_and(|last| (last.rank, &*last.name) < (rank, name)) {
                        continue;
                    }
                    list.pop();
                }
                list.push(ListedItem { rank, name: name.to_owned(), rate });
            }
        }
    }
}

async fn count(state: &HttpState, scope: &CensusScope, shards: &[ShardId]) -> Census {
    let tenant = scope.tenant.as_str();
    let now = state.gateway.sales_time(shards);
    let began = runtime::now();
    let mut pace = ReadPace::shared();
    let mut draft = CensusDraft::default();
    let mut composites = Vec::new();
    for shard in shards {
        let mut after = None;
        loop {
            let mut visit = |name: &str, figures| match figures {
                Some(figures) => draft.add(name, figures, scope.low),
                None => composites.push(name.to_owned()),
            };
            let names = (tenant, scope.prefix.as_str());
            let from = (after.as_deref(), now);
            after = state.gateway.catalog_step(*shard, names, from, &mut visit);
            for some in std::mem::take(&mut composites).chunks(COMPOSITES_AT_ONCE) {
                for item in some {
                    let name = NameRef { tenant, item };
                    let Some(figures) = composite(state, name, shards, now) else { continue };
                    draft.add(item, figures, scope.low);
                    if let Some(parts) = state.gateway.included_units(name) {
                        draft.overlap.add(&figures, parts);
                    }
                }
                pace.end_step().await;
            }
            if after.is_none() {
                break;
            }
            pace.end_step().await;
        }
    }
    let lists = draft.lists.map(|lists| lists.map(BinaryHeap::into_sorted_vec));
    let expires = runtime::now() + (pace.worked() * REUSE_FACTOR).min(REUSE_MAX);
    Census { began, totals: draft.totals, overlap: draft.overlap, lists, expires }
}

/// Reads a spread item or a bundle.
fn composite(
    state: &HttpState,
    name: NameRef<'_>,
    shards: &[ShardId],
    now: UnixMs,
) -> Option<CatalogFigures> {
    let (stock, _) = LocalParts::new(state, name.tenant).stock_of(name.item)?;
    let is_sold_out = stock.state == SaleState::SoldOut;
    Some(CatalogFigures {
        is_paused: stock.state == SaleState::Paused,
        is_selling: is_sold_out || stock.state == SaleState::OnSale,
        available: if is_sold_out { 0 } else { stock.available.saturating_add(stock.in_transit) },
        held: stock.held,
        sold: stock.sold,
        short: stock.short.unwrap_or(0),
        has_deficit: CatalogFigures::is_deficit(
            stock.short.unwrap_or(0),
            stock.allowance.unwrap_or(0),
        ),
        rate: state.gateway.sales_rate(name, shards, now),
    })
}

/// Returns a recent census. It begins another if the last one is older than `max_age`.
///
/// # Errors
///
/// If the first census of the scope outlasts the deadline. It goes on for the next request.
pub(super) async fn recent(
    state: &HttpState,
    scope: CensusScope,
    shards: &[ShardId],
    max_age: Option<Duration>,
    deadline: Instant,
) -> Result<Arc<Census>, HttpError> {
    let shared = state.censuses.of(&scope);
    let now = runtime::now();
    let previous = shared.latest();
    let is_too_old = previous.as_ref().zip(max_age).is_some_and(|(it, age)| it.began + age < now);
    if let Some(census) = previous.as_ref().filter(|census| now < census.expires && !is_too_old) {
        return Ok(Arc::clone(census));
    }
    let until = match previous {
        None => deadline,
        Some(_) if is_too_old => now + (deadline.max(now) - now) / 2,
        Some(_) => deadline.min(now + PATIENCE),
    };
    if let Some(state) = state.this.upgrade() {
        let shards = shards.to_vec();
        shared.refresh(async move { count(&state, &scope, &shards).await }, until).await;
    }
    shared.latest().ok_or_else(HttpError::late_read)
}
