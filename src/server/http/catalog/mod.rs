//! `GET /v1/catalog`: totals over all of a tenant's items, and one page of those that need a look.
//!
//! The totals and the choice of items come from a shared `census`. The stock of the page's items is
//! read for each request. No request reaches another node.

pub(super) mod census;
pub(super) mod history;

use std::time::Duration;

use holdfast_client::api::UNITS_MAX;
use holdfast_ledger::CatalogFigures;
use serde::Serialize;
use utoipa::ToSchema;

use self::census::CensusScope;
use super::items::bodies::StockBody;
use super::items::bundles::LocalParts;
use super::openapi::parameter::{integer, limit, one_of, query, unicode_name};
use super::openapi::route_doc::RouteDoc;
use super::request::HttpCall;
use super::response::{self, HandlerResult};
use super::state::HttpState;
use crate::runtime;

/// The most items of a list. A longer one is narrowed by `prefix`.
pub(super) const LISTED_MAX: usize = 1000;
/// The default of `low`, in units.
const LOW_DEFAULT: u64 = 5;
/// The highest `max_age_ms`: a day.
const MAX_AGE_MS_MAX: u64 = 86_400_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CatalogFilter {
    All,
    SoldOut,
    Low,
    Short,
    Paused,
    Deficit,
}

impl CatalogFilter {
    const ALL: [Self; 6] =
        [Self::All, Self::SoldOut, Self::Low, Self::Short, Self::Paused, Self::Deficit];

    fn matches(self, item: &CatalogFigures, low: u64) -> bool {
        match self {
            CatalogFilter::All => true,
            CatalogFilter::SoldOut => item.is_selling && item.available == 0,
            CatalogFilter::Low => item.is_selling && (1..=low).contains(&item.available),
            CatalogFilter::Short => item.short > 0,
            CatalogFilter::Paused => item.is_paused,
            CatalogFilter::Deficit => item.has_deficit,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CatalogOrder {
    Name,
    Rate,
}

/// The number of items that each `filter` finds.
#[derive(Debug, Clone, Copy, Default, Serialize, ToSchema)]
pub(crate) struct FilterCounts {
    /// All items.
    all: u64,
    /// The items whose state is `sold-out`.
    sold_out: u64,
    /// The items on sale with at most `low` available units.
    low: u64,
    /// The items that have promised more units than they have, also as pre-orders.
    short: u64,
    /// The items whose state is `paused`.
    paused: u64,
    /// The items that are short of more units than their allowance covers.
    deficit: u64,
}

impl FilterCounts {
    fn of(&mut self, filter: CatalogFilter) -> &mut u64 {
        match filter {
            CatalogFilter::All => &mut self.all,
            CatalogFilter::SoldOut => &mut self.sold_out,
            CatalogFilter::Low => &mut self.low,
            CatalogFilter::Short => &mut self.short,
            CatalogFilter::Paused => &mut self.paused,
            CatalogFilter::Deficit => &mut self.deficit,
        }
    }
}

/// Sums over items. A bundle and its parts each count.
#[derive(Debug, Clone, Copy, Default, Serialize, ToSchema)]
pub(crate) struct CatalogTotals {
    /// The number of items.
    items: FilterCounts,
    /// Units available or in transit.
    available: u64,
    /// Units held.
    held: u64,
    /// Units sold.
    sold: u64,
    /// Held and unshipped units that the shelves lack.
    short: u64,
    /// Units sold in the last 60 seconds.
    sold_last_minute: u64,
}

impl CatalogTotals {
    fn add_units(&mut self, item: &CatalogFigures) {
        for (sum, units) in [
            (&mut self.available, item.available),
            (&mut self.held, item.held),
            (&mut self.sold, item.sold),
            (&mut self.short, item.short),
            (&mut self.sold_last_minute, item.rate.last_minute),
        ] {
            *sum = sum.saturating_add(units);
        }
    }
}

/// The units to subtract from the totals, so that each bundle counts once.
#[derive(Debug, Clone, Copy, Default, Serialize, ToSchema)]
pub(crate) struct BundleOverlap {
    /// The available bundles, which consist of their parts' available units.
    available: u64,
    /// The parts of held bundles, by the present `includes`.
    held: u64,
    /// The parts of sold bundles, likewise.
    sold: u64,
    /// The parts of the bundles that were sold in the last 60 seconds.
    sold_last_minute: u64,
}

impl BundleOverlap {
    /// Adds a bundle whose every unit includes `parts` units.
    fn add(&mut self, bundle: &CatalogFigures, parts: u64) {
        for (sum, units) in [
            (&mut self.available, bundle.available),
            (&mut self.held, bundle.held.saturating_mul(parts)),
            (&mut self.sold, bundle.sold.saturating_mul(parts)),
            (&mut self.sold_last_minute, bundle.rate.last_minute.saturating_mul(parts)),
        ] {
            *sum = sum.saturating_add(units);
        }
    }
}

/// An item of the catalogue.
#[derive(Serialize, ToSchema)]
pub(crate) struct CatalogItem {
    /// The present stock.
    stock: StockBody,
    /// Units sold in the 60 seconds before the items were counted.
    sold_last_minute: u64,
    /// Units sold in the hour before it, as far as this node knows them since its start.
    sold_last_hour: u64,
}

/// Totals over all items, and a page of items.
#[derive(Serialize, ToSchema)]
#[schema(as = Catalog)]
pub(crate) struct CatalogBody {
    /// The time since the items were counted and chosen, in ms. It grows with the catalogue.
    age_ms: u64,
    /// The sums over all of the tenant's items, whatever `prefix` and `filter` are.
    totals: CatalogTotals,
    /// The share of `totals` that repeats the units of bundles.
    counted_twice: BundleOverlap,
    /// The items that begin with `prefix`, for each filter.
    matches: FilterCounts,
    /// The page.
    items: Vec<CatalogItem>,
}

/// `GET /v1/catalog`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters =
        call.query(&["filter", "order", "prefix", "low", "limit", "offset", "max_age_ms"])?;
    let filter = match parameters.text("filter") {
        None | Some("all") => CatalogFilter::All,
        Some("sold-out") => CatalogFilter::SoldOut,
        Some("low") => CatalogFilter::Low,
        Some("short") => CatalogFilter::Short,
        Some("paused") => CatalogFilter::Paused,
        Some("deficit") => CatalogFilter::Deficit,
        Some(_) => {
            let rule = "`all`, `sold-out`, `low`, `short`, `deficit` or `paused`";
            return Err(parameters.wrong("filter", rule));
        }
    };
    let order = match parameters.text("order") {
        None | Some("name") => CatalogOrder::Name,
        Some("rate") => CatalogOrder::Rate,
        Some(_) => return Err(parameters.wrong("order", "`name` or `rate`")),
    };
    let low = parameters.integer("low", 1, UNITS_MAX)?.unwrap_or(LOW_DEFAULT);
    let offset = parameters.integer("offset", 0, LISTED_MAX as u64 - 1)?.unwrap_or(0);
    let max_age = parameters.integer("max_age_ms", 0, MAX_AGE_MS_MAX)?.map(Duration::from_millis);
    let limit = parameters.limit()?;
    let prefix = parameters.id("prefix")?;
    let tenant = call.tenant()?;
    let deadline = call.deadline()?;
    let shards = state.all_shards()?;
    let scope = |prefix| CensusScope { tenant: tenant.to_owned(), prefix, low };
    let whole = census::recent(state, scope(String::new()), &shards, max_age, deadline).await?;
    let totals = whole.totals;
    let counted_twice = whole.overlap;
    let began = whole.began;
    let chosen = match prefix {
        Some(prefix) => census::recent(state, scope(prefix), &shards, max_age, deadline).await?,
        None => whole,
    };
    let mut parts = LocalParts::new(state, tenant);
    let page = chosen.list(filter, order).iter().skip(offset as usize).take(limit as usize);
    let items = page.filter_map(|listed| {
        Some(CatalogItem {
            stock: parts.stock_of(&listed.name)?.0,
            sold_last_minute: listed.rate.last_minute,
            sold_last_hour: listed.rate.last_hour,
        })
    });
    let age_ms = (runtime::now() - began.min(chosen.began)).as_millis() as u64;
    response::ok(&CatalogBody {
        age_ms,
        totals,
        counted_twice,
        matches: chosen.totals.items,
        items: items.collect(),
    })
}

pub(crate) fn read_doc() -> RouteDoc {
    let filters = one_of(&["all", "sold-out", "low", "short", "deficit", "paused"]);
    let order = "`name` by default. `rate` ranks by the units sold in the last minute, then in the \
                 last hour, then by held and by sold units.";
    let low = "The most available units of an item that is low; 5 by default.";
    let offset = "The items to skip. A list ends after 1,000 items: narrow it with `prefix`.";
    let max_age = "Counts the items again if the last count is older, in ms. If that takes half \
                   the deadline, the last count is returned: see `age_ms`.";
    RouteDoc::read("items", "Sums all items and lists some of them, from this node's replicas")
        .with(query("filter", filters, "The items to list; `all` by default."))
        .with(query("order", one_of(&["name", "rate"]), order))
        .with(query("prefix", unicode_name(), "Filters by the beginning of the name."))
        .with(query("low", integer(1, UNITS_MAX), low))
        .with(limit())
        .with(query("offset", integer(0, LISTED_MAX as u64 - 1), offset))
        .with(query("max_age_ms", integer(0, MAX_AGE_MS_MAX), max_age))
        .returns::<CatalogBody>(200, "The totals and a page.")
}
