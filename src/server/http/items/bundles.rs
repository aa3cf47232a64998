//! The member `includes` of an item, and the stock that a bundle's parts allow.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use holdfast_client::api::{ProblemKind, SaleState, SoldOutItem};
use holdfast_ledger::shop::cart::{BundlePart, LINES_MAX, PART_UNITS_MAX};
use holdfast_ledger::{Found, ItemName, ItemView, NameRef, Query, RegionInfo};
use serde::Serialize;
use utoipa::ToSchema;

use super::bodies::StockBody;
use super::region_stock::{self, RegionLevels, RegionStock};
use super::{overview, spread, stock};
use crate::http::openapi::parameter::unicode_name;
use crate::http::problem::{BrokenRule, HttpError};
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::state::HttpState;
use crate::service::PartRegions;
use crate::shard::Consistency;

// `#[schema]` takes only literals.
const _: () = assert!(PART_UNITS_MAX == 1_000_000);

/// An item of which every unit of a bundle takes units.
#[derive(Debug, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = BundlePart)]
pub(crate) struct IncludedItem {
    #[schema(schema_with = unicode_name)]
    item: String,
    /// The units for one unit of the bundle; 1 by default.
    #[schema(required = false, minimum = 1, maximum = 1_000_000)]
    quantity: u64,
}

impl From<BundlePart> for IncludedItem {
    fn from(BundlePart { item, quantity }: BundlePart) -> IncludedItem {
        IncludedItem { item, quantity }
    }
}

/// Reads the member `includes` of an item's definition.
pub(super) fn read(fields: &mut Fields<'_>) -> Option<Vec<BundlePart>> {
    let list = fields.list("includes")?;
    if list.len() > LINES_MAX {
        let rule = format!("must list at most {LINES_MAX} items; got {}", list.len());
        fields.reject("includes", BrokenRule::Predicate(rule));
        return None;
    }
    let read_part = |part: &mut Fields<'_>| BundlePart {
        item: part.required().id("item").unwrap_or_default(),
        quantity: part.integer("quantity", 1, PART_UNITS_MAX).unwrap_or(1),
    };
    let parts = list.into_iter().enumerate();
    Some(parts.filter_map(|(at, it)| fields.element(("includes", at), it, read_part)).collect())
}

/// Refuses a new part that is missing, is a bundle or has sections. The parts are on other shards,
/// so the ledger can check them only at a placement.
pub(super) async fn check_parts(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
    parts: &[BundlePart],
) -> Result<(), HttpError> {
    let deadline = call.deadline()?;
    let call = &call.without_redirect();
    let current = spread::read(state, call, name).await?;
    let known = current.as_ref().map_or(&[][..], |item| item.definition.settings.parts());
    let check = async |at: usize, part: &BundlePart| {
        if part.item == name.item || known.iter().any(|it| it.item == part.item) {
            return Ok(());
        }
        let part = ItemName { tenant: name.tenant.clone(), item: part.item.clone() };
        let (found, origin) = state.find(call, Query::Item(part), Consistency::Leader).await?;
        let rule = if let Found::Item(item) = found {
            state.gateway.still_lags(&origin, deadline).await;
            if item.definition.settings.includes.is_some() {
                "must not be a bundle: list its parts instead"
            } else if state.gateway.is_distinct(&item) {
                "must not have sections: a part is a counted item"
            } else {
                return Ok(());
            }
        } else {
            "must be an existing item: create the parts first"
        };
        Err(HttpError::invalid(&format!("includes.{at}.item"), rule))
    };
    let mut checks = Vec::new();
    for (at, part) in parts.iter().enumerate() {
        checks.push(check(at, part));
    }
    join_all(checks).await.into_iter().collect()
}

/// The buyers for whom a part is read.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PartScope<'a> {
    /// All buyers of the bundle. They take the part in these regions.
    Overall(PartRegions),
    /// A buyer whose line of the bundle is in this region.
    Line(&'a str),
}

impl<'a> PartScope<'a> {
    fn of(
        state: &HttpState,
        bundle: &[RegionInfo],
        of_bundle: Option<&'a str>,
        part: NameRef<'_>,
    ) -> PartScope<'a> {
        match of_bundle {
            Some(region) => PartScope::Line(region),
            None => PartScope::Overall(state.gateway.regions_for_part(bundle, part)),
        }
    }
}

/// The stock of one part, as far as it limits its bundles.
#[derive(Debug, Clone, Default)]
struct PartStock {
    available: u64,
    in_transit: u64,
    held: u64,
    /// The state and the `paused_reason` of a part whose sale will begin or resume.
    delay: Option<(SaleState, Option<String>)>,
}

impl PartStock {
    /// A part that is missing, is unfit or sells no more has no units. The bundle buys in the
    /// regions `taken`, so the floors of the others do not count. `stock` needs its `regions`.
    fn of(
        stock: Option<StockBody>,
        is_bundle: bool,
        regions: &[RegionInfo],
        taken: &PartRegions,
    ) -> PartStock {
        let is_taken =
            |region: &&RegionInfo| taken.contains(&(!region.default).then(|| region.name.clone()));
        let is_fit = |it: &StockBody| {
            !is_bundle
                && (regions.is_empty() || regions.iter().filter(is_taken).any(|it| !it.closed))
                && !it.named_units
                && !matches!(it.state, SaleState::Closed | SaleState::Over)
        };
        let Some(stock) = stock.filter(is_fit) else { return PartStock::default() };
        let StockBody { state, paused_reason, mut available, in_transit, mut held, .. } = stock;
        for region in regions.iter().filter(|region| !is_taken(region)) {
            let Some(own) = stock.regions.as_ref().and_then(|all| all.get(&region.name)) else {
                continue;
            };
            let unsold_floor = region.floor.saturating_sub(own.sold);
            let free_floor = unsold_floor.saturating_sub(own.held);
            held = held.saturating_sub(own.held.min(unsold_floor));
            available = available.saturating_sub(own.available.min(free_floor));
        }
        let is_delayed = matches!(state, SaleState::Paused | SaleState::Scheduled);
        PartStock {
            available,
            in_transit,
            held,
            delay: is_delayed.then_some((state, paused_reason)),
        }
    }

    /// Returns the part's stock for a bundle's line in this region.
    fn for_line(mut stock: StockBody, levels: &RegionLevels, of_bundle: &str) -> PartStock {
        let region = region_stock::part_region(&levels.item, of_bundle);
        let share = levels.narrow(&mut stock, region);
        let stock = StockBody { in_transit: share.in_transit, held: share.held, ..stock };
        let is_bundle = !levels.item.definition.settings.parts().is_empty();
        PartStock::of(Some(stock), is_bundle, &[], &PartRegions::new())
    }

    /// Reads a part of `bundle` with the given consistency.
    async fn read(
        state: &HttpState,
        call: &HttpCall,
        name: ItemName,
        bundle: &ItemView,
        of_bundle: Option<&str>,
        consistency: Consistency,
    ) -> Result<PartStock, HttpError> {
        let (stock, item, _) = stock::read_own(state, call, name, consistency, true).await?;
        match PartScope::of(state, &bundle.region_list, of_bundle, item.name.borrowed()) {
            PartScope::Overall(taken) => {
                let is_bundle = !item.definition.settings.parts().is_empty();
                Ok(PartStock::of(Some(stock), is_bundle, &item.region_list, &taken))
            }
            PartScope::Line(of_bundle) => {
                let levels = RegionLevels::read(state, call, item, consistency).await?;
                Ok(PartStock::for_line(stock, &levels, of_bundle))
            }
        }
    }

    /// Reads a part from this node's replicas.
    fn local(state: &HttpState, name: NameRef<'_>, scope: &PartScope<'_>) -> PartStock {
        let (stock, includes) = overview::own_stock(state, name, true).unzip();
        match scope {
            PartScope::Overall(taken) => {
                let is_bundle = includes.is_some_and(|parts| !parts.is_empty());
                PartStock::of(stock, is_bundle, &state.gateway.regions_of(name), taken)
            }
            PartScope::Line(of_bundle) => {
                let Some((stock, levels)) = stock.zip(RegionLevels::local(state, name)) else {
                    return PartStock::default();
                };
                PartStock::for_line(stock, &levels, of_bundle)
            }
        }
    }

    fn within_reach(&self) -> u64 {
        self.available.saturating_add(self.in_transit)
    }
}

impl StockBody {
    /// Lowers a bundle's `available` to what one of its parts allows.
    fn limit_by(&mut self, part: &BundlePart, stock: &PartStock) {
        let allowed = stock.available / part.quantity;
        if allowed < self.available {
            self.lower_available(allowed);
            self.limited_by = Some(part.item.clone());
        }
        if !matches!(self.state, SaleState::OnSale | SaleState::SoldOut) {
            return;
        }
        if let Some(delay) = stock.delay.clone() {
            (self.state, self.paused_reason) = delay;
        } else if stock.within_reach() < part.quantity {
            self.state = SaleState::SoldOut;
        }
    }
}

/// Lowers a bundle's stock to what its parts allow, read with the given consistency. `of_bundle` is
/// the region of the bundle's line, if the read is for one region.
pub(super) async fn limit_stock(
    state: &HttpState,
    call: &HttpCall,
    bundle: &mut StockBody,
    item: &ItemView,
    of_bundle: Option<&str>,
    consistency: Consistency,
) -> Result<(), HttpError> {
    let tenant = call.tenant()?;
    let parts = item.definition.settings.parts();
    let call = &call.without_redirect();
    let mut reads = Vec::new();
    for part in parts {
        let name = ItemName { tenant: tenant.to_owned(), item: part.item.clone() };
        reads.push(PartStock::read(state, call, name, item, of_bundle, consistency));
    }
    for (part, read) in parts.iter().zip(join_all(reads).await) {
        let stock = match read {
            Ok(stock) => stock,
            Err(failure) if failure.problem.status == ProblemKind::NotFound.status() => {
                PartStock::default()
            }
            Err(failure) => return Err(failure),
        };
        bundle.limit_by(part, &stock);
    }
    Ok(())
}

/// Reads the parts of many bundles from this node's replicas, each part once for each set of
/// regions in which they take it.
pub(crate) struct LocalParts<'a> {
    state: &'a HttpState,
    tenant: &'a str,
    /// The buyer's region, if the read names one.
    region: Option<&'a str>,
    known: BTreeMap<(String, PartScope<'a>), PartStock>,
}

impl<'a> LocalParts<'a> {
    pub(crate) fn new(state: &'a HttpState, tenant: &'a str) -> Self {
        LocalParts { state, tenant, region: None, known: BTreeMap::new() }
    }

    /// Reads for a buyer of this region, if there is one.
    pub(super) fn in_region(self, region: Option<&'a str>) -> Self {
        LocalParts { region, ..self }
    }

    /// Returns an item's stock, within what its parts allow, and whether a hold's end may bring it
    /// back on sale.
    pub(crate) fn stock_of(&mut self, item: &str) -> Option<(StockBody, bool)> {
        let LocalParts { state, tenant, .. } = *self;
        let name = NameRef { tenant, item };
        let (mut stock, includes) = overview::own_stock(state, name, false)?;
        let mut own = RegionStock::whole(&stock);
        let mut of_bundle = None;
        if let Some(region) = self.region {
            let levels = RegionLevels::local(state, name)?;
            let of_line = region_stock::line_region(&levels.item, region);
            own = levels.narrow(&mut stock, of_line);
            of_bundle = Some(of_line);
        }
        let mut may_return = own.available > 0 || own.in_transit > 0 || own.held > 0;
        if includes.is_empty() {
            return Some((stock, may_return));
        }
        let regions = state.gateway.regions_of(name);
        for part in &includes {
            let name = NameRef { tenant, item: &part.item };
            let scope = PartScope::of(state, &regions, of_bundle, name);
            let entry = self.known.entry((part.item.clone(), scope));
            let known = entry.or_insert_with_key(|(_, scope)| PartStock::local(state, name, scope));
            stock.limit_by(part, known);
            may_return &= known.within_reach().saturating_add(known.held) >= part.quantity
                || state.gateway.is_linked(name);
        }
        Some((stock, may_return))
    }

    /// Returns a bundle's entry in the sold-out list, if it is sold out or paused.
    pub(super) fn sold_out(&mut self, bundle: &str) -> Option<SoldOutItem> {
        let (StockBody { state, paused_reason, .. }, may_return) = self.stock_of(bundle)?;
        let is_listed = matches!(state, SaleState::SoldOut | SaleState::Paused);
        is_listed.then(|| SoldOutItem { item: bundle.to_owned(), paused_reason, may_return })
    }
}
