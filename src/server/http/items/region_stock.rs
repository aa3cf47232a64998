//! The parameter `region` of the reads of stock: the units that a buyer of that region can get.
//!
//! A region can buy its own free units, and those that the other regions have above their floors.
//! The parameter changes only an item's `available` and `state`. An item is `closed` to a buyer
//! whose region it lacks or has closed, because it refuses that buyer's line whatever its stock.

use holdfast_client::api::{SaleState, SoldOutItem};
use holdfast_ledger::{DEFAULT_REGION, ItemView, Level, Levels, NameRef, RegionOrdinal};
use utoipa::openapi::path::Parameter;

use super::bodies::StockBody;
use super::{layout, overview};
use crate::http::openapi::parameter::{id, query};
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::state::HttpState;
use crate::shard::Consistency;
use crate::transfer::pair_of;

/// Describes the parameter.
pub(super) fn parameter() -> Parameter {
    let description = "Answers for a buyer of this region, who can get its own free units and \
                       those that other regions have above their floors. An item without regions \
                       counts as usual. An item that has closed this region, or has only others, \
                       is closed.";
    query("region", id(), description)
}

/// Returns the region of a buyer's line. An item without regions has only the default one.
pub(super) fn line_region<'a>(item: &ItemView, of_buyer: &'a str) -> &'a str {
    let has_regions = item.region_list.iter().any(|region| region.name != DEFAULT_REGION);
    if has_regions { of_buyer } else { DEFAULT_REGION }
}

/// Returns the region of a part's line, given that of its bundle's line.
pub(super) fn part_region<'a>(part: &'a ItemView, of_bundle: &'a str) -> &'a str {
    let is_local = part.is_on_one_shard();
    let has_region = part.region_list.iter().any(|region| region.name == of_bundle);
    if is_local && has_region { of_bundle } else { &part.default_region }
}

/// The units of an item that a region can get, now or later.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RegionStock {
    /// The units that a placement could take.
    pub(super) available: u64,
    /// The further units once all transfers have arrived.
    pub(super) in_transit: u64,
    /// The further units if all holds end unsold.
    pub(super) held: u64,
}

impl RegionStock {
    /// Returns all of an item's units.
    pub(super) fn whole(stock: &StockBody) -> RegionStock {
        RegionStock { available: stock.available, in_transit: stock.in_transit, held: stock.held }
    }

    /// Adds up the buckets' shares.
    fn of(levels: &[Levels], region: RegionOrdinal) -> RegionStock {
        let buckets = Vec::from_iter(levels.iter().flat_map(|shard| &shard.buckets));
        let mut sum = RegionStock::default();
        for level in &buckets {
            let share = RegionStock::of_bucket(level, &buckets, region);
            sum.available = sum.available.saturating_add(share.available);
            sum.in_transit = sum.in_transit.saturating_add(share.in_transit);
            sum.held = sum.held.saturating_add(share.held);
        }
        sum
    }

    /// Returns one bucket's share. The buckets were read at different times, so the running totals
    /// of both ends decide where a transfer's units are.
    fn of_bucket(level: &Level, buckets: &[&Level], region: RegionOrdinal) -> RegionStock {
        let mut departed = 0_u64;
        let mut arriving = 0_u64;
        let mut floor = level.floor;
        for peer in buckets {
            let own = pair_of(level, peer.bucket);
            let theirs = pair_of(peer, level.bucket);
            departed = departed.saturating_add(theirs.accepted.saturating_sub(own.sent));
            arriving = arriving.saturating_add(theirs.sent.saturating_sub(own.accepted));
            floor = floor.saturating_add(theirs.floor_sent.saturating_sub(own.floor_accepted));
        }
        if level.region == region {
            let available = level.free.saturating_sub(departed);
            return RegionStock { available, in_transit: arriving, held: level.held };
        }
        let available = level.lendable.saturating_sub(departed);
        let free_on_arrival = level.free.saturating_sub(departed).saturating_add(arriving);
        let unsold_floor = floor.saturating_sub(level.sold);
        let on_arrival = free_on_arrival.saturating_sub(unsold_floor.saturating_sub(level.held));
        let at_most = free_on_arrival.saturating_add(level.held).saturating_sub(unsold_floor);
        RegionStock {
            available,
            in_transit: on_arrival.saturating_sub(available).min(arriving),
            held: at_most.saturating_sub(on_arrival),
        }
    }

    fn is_empty(self) -> bool {
        self.available == 0 && self.in_transit == 0
    }
}

/// An item with the levels that divide its stock among its regions.
pub(super) struct RegionLevels {
    pub(super) item: Box<ItemView>,
    /// `None` if all of the item's buyers share one stock.
    levels: Option<Vec<Levels>>,
}

impl RegionLevels {
    /// Reads an item's levels with the given consistency.
    pub(super) async fn read(
        state: &HttpState,
        call: &HttpCall,
        item: Box<ItemView>,
        consistency: Consistency,
    ) -> Result<RegionLevels, HttpError> {
        if !is_divided(&item) {
            return Ok(RegionLevels { item, levels: None });
        }
        let levels = layout::read_levels(state, call, &item, consistency).await?;
        Ok(RegionLevels { item, levels: Some(levels) })
    }

    /// Reads an item and its levels from this node's replicas.
    pub(super) fn local(state: &HttpState, name: NameRef<'_>) -> Option<RegionLevels> {
        let item = state.gateway.local_item(name)?;
        let levels = is_divided(&item).then(|| state.gateway.local_levels(&item));
        Some(RegionLevels { item, levels })
    }

    /// Narrows the item's `available` and `state` to a line in this region.
    pub(super) fn narrow(&self, stock: &mut StockBody, region: &str) -> RegionStock {
        let region = self.item.region_list.iter().find(|it| it.name == region && !it.closed);
        let Some(region) = region else {
            stock.state = SaleState::Closed;
            stock.paused_reason = None;
            stock.lower_available(0);
            return RegionStock::default();
        };
        let mut share = match &self.levels {
            Some(levels) => RegionStock::of(levels, region.ordinal),
            None => RegionStock::whole(stock),
        };
        // The levels were read after `stock`, whose figures must still add up.
        share.available = share.available.min(stock.available);
        share.held = share.held.min(stock.held.saturating_sub(stock.missing_units()));
        stock.lower_available(share.available);
        if stock.state == SaleState::OnSale && share.is_empty() {
            stock.state = SaleState::SoldOut;
        }
        share
    }
}

/// Returns an item's entry in a region's sold-out list, if its own stock has nothing for it.
pub(super) fn sold_out(state: &HttpState, name: NameRef<'_>, region: &str) -> Option<SoldOutItem> {
    let (mut stock, _) = overview::own_stock(state, name, false)?;
    let levels = RegionLevels::local(state, name)?;
    let share = levels.narrow(&mut stock, line_region(&levels.item, region));
    if !share.is_empty() {
        return None;
    }
    let is_closed = stock.state == SaleState::Closed;
    let may_return = !is_closed && (share.held > 0 || state.gateway.is_linked(name));
    Some(SoldOutItem { item: stock.item, paused_reason: stock.paused_reason, may_return })
}

/// Returns whether floors can keep some of an item's units from some of its buyers.
fn is_divided(item: &ItemView) -> bool {
    item.region_list.len() > 1 && !item.is_collapsed()
}

impl StockBody {
    /// Lowers `available`, and with it the part that is on request.
    pub(super) fn lower_available(&mut self, units: u64) {
        self.available = units;
        self.on_request = self.on_request.map(|on_request| on_request.min(units));
    }

    /// Returns how many units must come back before one of them is for sale.
    fn missing_units(&self) -> u64 {
        let Some((on_hand, allowance)) = self.on_hand.zip(self.allowance) else {
            return self.short.unwrap_or(0);
        };
        let unshipped = self.sold.saturating_sub(self.shipped.unwrap_or(0));
        let promised = self.held.saturating_add(unshipped);
        promised.saturating_add_signed(on_hand.saturating_add(allowance).saturating_neg())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{BucketId, PairLevel};

    use super::*;

    const EU: RegionOrdinal = RegionOrdinal(0);
    const US: RegionOrdinal = RegionOrdinal(1);

    /// Returns the only bucket of a region.
    fn bucket(region: RegionOrdinal, free: u64, floor: u64) -> Level {
        Level {
            bucket: BucketId(region.0),
            region,
            free,
            lendable: free.saturating_sub(floor),
            earmarked: 0,
            held: 0,
            sold: 0,
            floor,
            floor_owed: 0,
            received: 0,
            written_off: 0,
            credits: 0,
            in_transit: 0,
            pairs: Vec::new(),
        }
    }

    #[test]
    fn units_in_transit_fill_their_receivers_floor_first() {
        let mut eu = bucket(EU, 0, 0);
        let us = bucket(US, 0, 3);
        eu.pairs.push(PairLevel { sent: 5, ..pair_of(&eu, us.bucket) });
        let arriving = |region| RegionStock::of_bucket(&us, &[&eu, &us], region);
        assert_eq!(arriving(US), RegionStock { available: 0, in_transit: 5, held: 0 });
        assert_eq!(arriving(EU), RegionStock { available: 0, in_transit: 2, held: 0 });
    }

    #[test]
    fn lagging_donor_does_not_count_units_that_have_arrived() {
        let eu = bucket(EU, 9, 2);
        let mut us = bucket(US, 5, 0);
        us.pairs.push(PairLevel { accepted: 5, ..pair_of(&us, eu.bucket) });
        let left = |region| RegionStock::of_bucket(&eu, &[&eu, &us], region).available;
        assert_eq!((left(EU), left(US)), (4, 2));
    }
}
