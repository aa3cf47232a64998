//! Estimates whether a refused request for stock can ever succeed.
//!
//! A retry can succeed if enough fitting units are available, held or in transit, and the buyer's
//! limit has room for them. Sold and blocked units and the floors of other regions do not count.

use holdfast_ledger::shop::seats::UnitChoice;
use holdfast_ledger::{
    Attainable, CommitPoint, Confirm, Found, GivenBack, HoldView, NameRef, PlaceOptions, PlaceRef,
    Query, ShardId,
};

use super::items::shards_of;
use crate::runtime::Instant;
use crate::service::gateway::Gateway;

/// A request that takes stock.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StockRequest<'a> {
    Place(PlaceRef<'a>),
    Reacquire(&'a Confirm),
}

/// The units that a request wants, and the units that it could get.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StockEstimate {
    pub(crate) wanted: u64,
    /// Exact when below `wanted`, otherwise a lower bound.
    pub(crate) attainable: u64,
    /// If `attainable` is too few: the units that would fit, but are on request.
    pub(crate) withheld: u64,
    /// The room in the buyer's limit, once the buyer's holds have ended.
    pub(crate) allowed: u64,
    pub(crate) is_closed: bool,
    /// The request is the late confirm of a hold in a dormant bucket.
    pub(crate) is_dormant: bool,
    /// The part of `wanted` that a replacement brings itself. Stock must supply only the rest.
    pub(crate) given_back: u64,
}

impl StockEstimate {
    pub(crate) fn is_unattainable(self) -> bool {
        self.is_dormant || self.attainable.min(self.allowed) < self.wanted
    }

    /// Adds the units that a replacement gives back. Held ones are in the estimate already.
    fn credited(mut self, GivenBack { units, is_own, is_off_sale }: GivenBack) -> StockEstimate {
        self.given_back = units;
        if !self.is_closed {
            let more = if is_off_sale { units } else { 0 };
            self.attainable = self.attainable.saturating_add(more).max(units);
            self.allowed = self.allowed.saturating_add(if is_own { more } else { 0 });
        }
        self
    }

    /// Counts the units on request as attainable, for a request that may have named them.
    pub(in crate::service) fn with_withheld(self) -> StockEstimate {
        let attainable = self.attainable.saturating_add(self.withheld);
        StockEstimate { attainable, withheld: 0, ..self }
    }
}

impl Gateway {
    /// Returns whether any unit of an item serves any request for one.
    pub(crate) fn are_units_alike(&self, shard: ShardId, name: NameRef<'_>) -> bool {
        self.read_local(shard, |ledger| ledger.are_units_alike(name)) == Some(true)
    }

    /// Estimates a request that was refused at `commit`. Returns `None` in doubt.
    pub(crate) async fn estimate_stock(
        &self,
        request: StockRequest<'_>,
        commit: CommitPoint,
        deadline: Instant,
    ) -> Option<StockEstimate> {
        let estimate = self.estimate_request(commit.shard, request);
        if estimate.is_some_and(|it| !it.is_unattainable()) {
            return estimate;
        }
        // A stale replica must not make a caller give up.
        if !self.catch_up(commit, deadline).await {
            return None;
        }
        self.estimate_request(commit.shard, request)
    }

    fn estimate_request(&self, shard: ShardId, request: StockRequest<'_>) -> Option<StockEstimate> {
        let confirm = match request {
            StockRequest::Place(place @ PlaceRef { options, .. }) => {
                let estimate = self.estimate_placement(shard, place, options.choice.as_ref())?;
                if let Some(others) = &options.alternatives {
                    let at = |item| PlaceRef { name: NameRef { item, ..place.name }, ..place };
                    let mut others =
                        others.iter().map(|it| self.estimate_placement(shard, at(it), None));
                    let has_hope = others.any(|it| it.is_none_or(|it| !it.is_unattainable()));
                    return (!has_hope).then_some(estimate);
                } else if options.predecessor().is_none() {
                    return Some(estimate);
                }
                return Some(estimate.credited(self.read_local(shard, |it| it.given_back(place))?));
            }
            StockRequest::Reacquire(confirm) => confirm,
        };
        let query = Query::Hold { id: confirm.hold, tenant: confirm.tenant.clone() };
        let Found::Hold(hold) = self.find_local(shard, &query)? else { return None };
        if hold.has_own_units() {
            return self.estimate_again(shard, &hold, confirm);
        }
        let lines = hold.lines().into_iter().filter_map(|line| self.local_line(&line));
        let whole = Confirm { quantity: None, ..confirm.clone() };
        lines
            .filter_map(|line| self.estimate_again(shard, &line, &whole))
            .find(|it| it.is_unattainable())
    }

    /// Estimates whether an expired hold can take its units again.
    fn estimate_again(
        &self,
        shard: ShardId,
        hold: &HoldView,
        confirm: &Confirm,
    ) -> Option<StockEstimate> {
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
        if hold.id.bucket.0 != 0 && self.read_local(shard, |it| it.is_collapsed(place.name))? {
            return Some(StockEstimate { is_dormant: true, ..StockEstimate::default() });
        }
        self.estimate_placement(shard, place, None).map(StockEstimate::with_withheld)
    }

    /// Reads the local replicas, starting with that of the buyer's bucket.
    pub(in crate::service) fn estimate_placement(
        &self,
        shard: ShardId,
        place: PlaceRef<'_>,
        choice: Option<&UnitChoice>,
    ) -> Option<StockEstimate> {
        let Attainable { units, withheld, is_closed, is_whole, allowed } =
            self.read_local(shard, |ledger| ledger.attainable(place, choice))??;
        let PlaceRef { name, region, quantity: wanted, .. } = place;
        let attainable =
            if is_whole || units >= wanted { units } else { self.across_buckets(name, region)? };
        let allowed = allowed.unwrap_or(u64::MAX);
        Some(StockEstimate {
            wanted,
            attainable,
            withheld,
            allowed,
            is_closed,
            ..Default::default()
        })
    }

    /// Returns the total of a spread item less its sales and the floors of other regions.
    fn across_buckets(&self, name: NameRef<'_>, region: Option<&str>) -> Option<u64> {
        let home = self.home_of(name);
        let Found::Item(item) = self.find_local(home, &Query::Item(name.owned()))? else {
            return None;
        };
        let query = Query::Levels(item.item_ref());
        let mut buckets = Vec::new();
        for shard in shards_of(&item) {
            if let Some(Found::Levels(levels)) = self.find_local(shard, &query) {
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
}
