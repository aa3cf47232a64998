//! Chooses the next transfer that no buyer waits for. The functions are pure.
//!
//! Law 15: at rest, no open region is below its floor while another region's bucket has free units
//! above its own share of a floor. The first of these rules that finds a move decides:
//!
//! | rule | receiver | donor |
//! |---|---|---|
//! | pledge | the bucket of a protected delivery | bucket 0 |
//! | debt | a first bucket that a lowered floor has left owing | one that has a share |
//! | floor | one below its share of an unfilled floor | one with lendable units |
//! | slack | one that has taken more than its share | a sibling whose share protects free units |
//! | quota | one below its share of the quota | one above its share of the quota |
//!
//! The rule of slack acts only while another region's floor is not filled. The share goes with the
//! units, to a bucket whose sales cover it, and so the units become lendable.
//!
//! A bucket that has lent units is not owed them again, so the last rule counts all units that a
//! bucket has ever received. Only after a change of quotas does it count the units that are there.
//! It then spares a donor at which buyers wait: each unit that they pulled would go straight back.
//!
//! # Why stock comes to rest
//!
//! Pledges and debts only fall. No transfer widens the gap between a bucket's units and its share
//! of the floor, because floor travels with the units that cover it, and each move by the third
//! rule narrows a gap. A bucket gives up no share that its taken units need, and each move by the
//! fourth rule lowers the taken units without a share. So these rules end. Each move by the last
//! rule then lowers the units that are missing from the shares of the quotas, and leaves its donor
//! at or above its own.

use std::cmp::Reverse;

use holdfast_ledger::{BucketId, Distribution, Level, RegionInfo, RegionOrdinal};

use super::levels::{free_for, pair_of};

/// A transfer between two buckets of an item.
#[derive(Debug, Clone, Copy)]
pub(super) struct PlannedMove<'a> {
    pub(super) donor: &'a Level,
    pub(super) receiver: &'a Level,
    pub(super) quantity: u64,
    /// Whether the move must not be made while buyers wait at the donor.
    pub(super) yields_to_waiters: bool,
}

/// An item's stock, as one node's replicas show it. The levels may lag; the ledgers check again.
#[derive(Debug, Clone, Copy)]
pub(super) struct StockMap<'a> {
    pub(super) home: &'a Distribution,
    /// The levels of the buckets that are open.
    pub(super) levels: &'a [Level],
    /// The most units that a bucket may have in transit.
    pub(super) bound: u64,
}

impl<'a> StockMap<'a> {
    /// Returns the next move among the buckets that pass `is_usable`.
    pub(super) fn next_move(self, is_usable: impl Fn(BucketId) -> bool) -> Option<PlannedMove<'a>> {
        let usable = Vec::from_iter(self.levels.iter().filter(|level| is_usable(level.bucket)));
        self.for_pledge(&usable)
            .or_else(|| self.for_debt(&usable))
            .or_else(|| self.for_floor(&usable))
            .or_else(|| self.for_slack(&usable))
            .or_else(|| self.for_quota(&usable))
    }

    fn for_pledge(self, usable: &[&'a Level]) -> Option<PlannedMove<'a>> {
        let find = |bucket: BucketId| usable.iter().copied().find(|level| level.bucket == bucket);
        let mut pledges = self.home.pledges.iter();
        pledges.find_map(|(to, units)| self.parcel(find(BucketId(0))?, find(*to)?, *units))
    }

    /// A share leaves only with the units that it protects, so the lendable ones go first.
    fn for_debt(self, usable: &[&'a Level]) -> Option<PlannedMove<'a>> {
        usable.iter().filter(|first| first.floor_owed > 0).find_map(|first| {
            let siblings = usable.iter().filter(|level| level.region == first.region);
            siblings.filter(|level| level.free > level.lendable).find_map(|donor| {
                let units = donor.lendable.saturating_add(first.floor_owed).min(donor.free);
                self.parcel(donor, first, units)
            })
        })
    }

    /// A region's own units come first. Then the greatest lack is served, by the greatest surplus.
    fn for_floor(self, usable: &[&'a Level]) -> Option<PlannedMove<'a>> {
        let mut candidates = Vec::new();
        for region in self.home.item.region_list.iter().filter(|region| !region.closed) {
            let lack = self.lack_of_floor(region);
            let own = usable.iter().filter(|level| lack > 0 && level.region == region.ordinal);
            let Some(receiver) = own.max_by_key(|level| self.gap_to_floor(level)) else { continue };
            let wanted = lack.min(self.gap_to_floor(receiver));
            for donor in usable {
                let is_sibling = donor.region == region.ordinal;
                let rank = (is_sibling, lack, self.surplus(donor), donor.lendable);
                let planned = self.parcel(donor, receiver, wanted.min(donor.lendable));
                candidates.extend(planned.map(|planned| (rank, planned)));
            }
        }
        candidates.into_iter().max_by_key(|(rank, _)| *rank).map(|(_, planned)| planned)
    }

    fn for_slack(self, usable: &[&'a Level]) -> Option<PlannedMove<'a>> {
        let open = self.home.item.region_list.iter().filter(|region| !region.closed);
        let lacks = Vec::from_iter(open.map(|it| (it.ordinal, self.lack_of_floor(it))));
        usable.iter().filter(|donor| donor.free > 0 && donor.lendable == 0).find_map(|donor| {
            let others = lacks.iter().filter(|(region, _)| *region != donor.region);
            let lack = others.map(|(_, lack)| *lack).max().filter(|lack| *lack > 0)?;
            usable.iter().filter(|level| level.region == donor.region).find_map(|receiver| {
                let taken = receiver.held.saturating_add(receiver.sold);
                let without_share = taken.saturating_sub(receiver.floor);
                self.parcel(donor, receiver, lack.min(without_share).min(donor.free))
            })
        })
    }

    /// A lowering gathers units in bucket 0, so the quotas wait for its end.
    fn for_quota(self, usable: &[&'a Level]) -> Option<PlannedMove<'a>> {
        if self.home.item.lowering.is_some() {
            return None;
        }
        let mut receivers = Vec::from_iter(usable.iter().map(|it| (self.lack_of_share(it), *it)));
        receivers.retain(|(lack, level)| *lack > 0 && !self.awaits_floor_of_sibling(level));
        receivers.sort_by_key(|(lack, _)| Reverse(*lack));
        if receivers.is_empty() {
            return None;
        }
        let mut donors = Vec::from_iter(usable.iter().map(|it| (self.surplus(it), *it)));
        donors.retain(|(surplus, _)| *surplus > 0);
        donors.sort_by_key(|(surplus, _)| Reverse(*surplus));
        receivers.into_iter().find_map(|(lack, receiver)| {
            donors.iter().find_map(|(surplus, donor)| {
                let units = lack.min(*surplus).min(free_for(donor, receiver.region));
                let planned = self.parcel(donor, receiver, units)?;
                Some(PlannedMove { yields_to_waiters: self.home.has_moved_quotas, ..planned })
            })
        })
    }

    /// Returns a move of up to `units`, if the donor's bound leaves room for any.
    fn parcel(self, donor: &'a Level, receiver: &'a Level, units: u64) -> Option<PlannedMove<'a>> {
        let quantity = units.min(self.bound.saturating_sub(donor.in_transit));
        let is_move = quantity > 0 && donor.bucket != receiver.bucket;
        is_move.then_some(PlannedMove { donor, receiver, quantity, yields_to_waiters: false })
    }

    /// Returns the part of a region's floor that is neither taken, nor protected, nor on its way.
    fn lack_of_floor(self, region: &RegionInfo) -> u64 {
        if region.floor == 0 {
            return 0;
        }
        let own = self.levels.iter().filter(|level| level.region == region.ordinal);
        let kept = own.map(|level| self.expected_units(level).saturating_sub(level.lendable));
        kept.fold(region.floor, u64::saturating_sub)
    }

    /// Returns whether another bucket of the region has yet to get its floor. It would take those
    /// units from this one, which is not owed them again.
    fn awaits_floor_of_sibling(self, level: &Level) -> bool {
        let lacks_floor = |region| self.lack_of_floor(region) > 0;
        self.gap_to_floor(level) == 0 && self.region(level.region).is_some_and(lacks_floor)
    }

    /// Returns the units by which a bucket is below its share of the floor.
    fn gap_to_floor(self, level: &Level) -> u64 {
        level.floor.saturating_sub(self.expected_units(level))
    }

    /// Returns the units that a bucket is owed of its share of the quota.
    fn lack_of_share(self, level: &Level) -> u64 {
        let mut counted = self.expected_units(level);
        if !self.home.has_moved_quotas {
            let gone = level.pairs.iter().map(|pair| pair.sent).chain([level.written_off]);
            counted = gone.fold(counted, u64::saturating_add);
        }
        self.share_of(level).saturating_sub(counted)
    }

    /// Returns a bucket's free units above its share of the quota.
    fn surplus(self, level: &Level) -> u64 {
        units_in(level).saturating_sub(self.share_of(level)).min(level.free)
    }

    /// Returns a bucket's units, with those that are pledged or in transit to it.
    fn expected_units(self, level: &Level) -> u64 {
        let pledged = self.home.pledges.iter().filter(|(to, _)| *to == level.bucket);
        let unsettled = self.levels.iter().filter(|donor| !donor.is_settled());
        let in_transit = unsettled.map(|donor| {
            pair_of(donor, level.bucket).sent.saturating_sub(pair_of(level, donor.bucket).accepted)
        });
        pledged
            .map(|(_, units)| *units)
            .chain(in_transit)
            .fold(units_in(level), u64::saturating_add)
    }

    /// Returns a bucket's share of its region's quota.
    fn share_of(self, level: &Level) -> u64 {
        let item = &self.home.item;
        let Some(plan) = self.region(level.region).and_then(|info| item.regions.get(&info.name))
        else {
            return 0;
        };
        let siblings = item.buckets.iter().filter(|place| place.region == level.region);
        let at = siblings.filter(|place| place.bucket < level.bucket).count() as u64;
        part_of(plan.quota, plan.floor, plan.buckets.into(), at)
    }

    fn region(self, ordinal: RegionOrdinal) -> Option<&'a RegionInfo> {
        self.home.item.region_list.iter().find(|info| info.ordinal == ordinal)
    }
}

/// Returns a bucket's free, held and sold units, without those that are off sale.
fn units_in(level: &Level) -> u64 {
    level.free.saturating_add(level.held).saturating_add(level.sold)
}

/// Splits a quota evenly, with the remainder going to the first buckets. The first bucket gets at
/// least the floor, because a bucket without a floor lends everything. The floor later travels with
/// the stock.
fn part_of(quota: u64, floor: u64, count: u64, at: u64) -> u64 {
    let even = |units: u64, of: u64, at: u64| {
        let more = units.checked_rem(of).is_some_and(|rest| at < rest);
        units.checked_div(of).unwrap_or(0).saturating_add(u64::from(more))
    };
    let floor = floor.min(quota);
    match at {
        _ if even(quota, count, 0) >= floor => even(quota, count, at),
        0 => floor,
        _ => even(quota.saturating_sub(floor), count.saturating_sub(1), at.saturating_sub(1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_a_quota_are_even_unless_the_first_bucket_needs_more_for_the_floor() {
        let parts = |quota, floor, count| {
            let parts: Vec<u64> = (0..count).map(|at| part_of(quota, floor, count, at)).collect();
            assert_eq!(parts.iter().sum::<u64>(), quota);
            parts
        };
        assert_eq!(parts(10, 0, 3), [4, 3, 3]);
        assert_eq!(parts(10, 4, 3), [4, 3, 3]);
        assert_eq!(parts(10, 5, 3), [5, 3, 2]);
        assert_eq!(parts(4, 4, 2), [4, 0]);
        assert_eq!(parts(7, 7, 1), [7]);
        assert_eq!(parts(0, 0, 2), [0, 0]);
    }
}
