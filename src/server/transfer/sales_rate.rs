//! The default transfer policy.
//!
//! It sizes each pull by the sales rate and refills a bucket before it runs out. The last units go
//! to the bucket with the best rank: the oldest waiter, then the lowest bucket number. The rank is
//! stable during a wait, so two buckets never pass a unit back and forth for ever.

use super::policy::{Donor, StockPolicy, Supply};
use crate::routing::TransferRequest;

/// A refill covers this many ms of sales.
const AHEAD_MS: u64 = 2_000;
/// A bucket is refilled if it would run out within this many ms.
const LOW_WATER_MS: u64 = 500;
/// The divisor that splits a donor's surplus evenly with the requester.
const EVEN_SPLIT: u64 = 2;

/// Sizes transfers by each bucket's recent sales rate.
#[derive(Debug, Clone, Copy, Default)]
pub struct SalesRatePolicy;

/// Returns the units sold in `ms` at the given rate, rounded up.
fn sold_within(per_second: u64, ms: u64) -> u64 {
    per_second.saturating_mul(ms).div_ceil(1_000)
}

impl StockPolicy for SalesRatePolicy {
    fn wants(&self, own: &Supply) -> u64 {
        let stock = sold_within(own.per_second, AHEAD_MS);
        if own.waiting > 0 {
            // Cover the waiters and the expected demand.
            return own.waiting.saturating_add(stock).saturating_sub(own.free).max(1);
        }
        let low = sold_within(own.per_second, LOW_WATER_MS);
        if own.per_second > 0 && own.free <= low { stock.saturating_sub(own.free) } else { 0 }
    }

    fn gives(&self, donor: &Donor, request: &TransferRequest) -> u64 {
        let most = donor.lendable.min(donor.room);
        let even = donor.lendable.saturating_sub(request.free) / EVEN_SPLIT;
        if request.waiting == 0 {
            // For a refill, the donor keeps its own expected demand, and at least as much as the
            // requester will have.
            let own = sold_within(donor.per_second, AHEAD_MS);
            let spare = donor.lendable.saturating_sub(own.max(donor.waiting));
            return request.wanted.min(spare).min(even).min(most);
        }
        if donor.waiting == 0 {
            // Only the requester has waiters. Cover them, or share evenly if that gives more.
            return request.wanted.min(even.max(request.waiting)).min(most);
        }
        if donor.servable > 0 {
            // Keep the units that can serve the donor's own waiters.
            return request.waiting.min(donor.lendable.saturating_sub(donor.servable)).min(most);
        }
        // The donor cannot serve its own waiters, so the better rank gets the units.
        if request.rank < donor.rank { request.waiting.min(most) } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{BucketId, UnixMs};

    use super::*;
    use crate::routing::Rank;

    fn rank(since: u64, bucket: u16) -> Option<Rank> {
        Some(Rank { since: UnixMs(since), bucket: BucketId(bucket) })
    }

    fn donor(lendable: u64) -> Donor {
        let rank = rank(50, 5);
        Donor { lendable, room: 1_000, waiting: 0, servable: 0, per_second: 0, rank }
    }

    fn request(wanted: u64, waiting: u64) -> TransferRequest {
        TransferRequest { wanted, waiting, free: 0, rank: rank(10, 1) }
    }

    #[test]
    fn bucket_at_low_water_asks_for_what_it_will_sell_and_a_quiet_one_for_nothing() {
        let quiet = Supply { free: 3, waiting: 0, per_second: 0 };
        assert_eq!(SalesRatePolicy.wants(&quiet), 0);
        let busy = Supply { free: 400, waiting: 0, per_second: 1_000 };
        assert_eq!(SalesRatePolicy.wants(&busy), 1_600, "two seconds of sale");
        let full = Supply { free: 501, waiting: 0, per_second: 1_000 };
        assert_eq!(SalesRatePolicy.wants(&full), 0, "above low water");
    }

    #[test]
    fn bucket_with_waiters_asks_for_them_at_least() {
        let dry = Supply { free: 0, waiting: 3, per_second: 0 };
        assert_eq!(SalesRatePolicy.wants(&dry), 3);
        let short = Supply { free: 2, waiting: 3, per_second: 0 };
        assert_eq!(SalesRatePolicy.wants(&short), 1);
        let selling = Supply { free: 0, waiting: 3, per_second: 10 };
        assert_eq!(SalesRatePolicy.wants(&selling), 23);
    }

    #[test]
    fn donor_without_waiters_gives_all_that_waits_elsewhere() {
        assert_eq!(SalesRatePolicy.gives(&donor(3), &request(3, 3)), 3);
        assert_eq!(
            SalesRatePolicy.gives(&donor(1), &request(9, 9)),
            1,
            "the last unit goes where it waits"
        );
    }

    #[test]
    fn refill_only_evens_out_the_stock() {
        assert_eq!(SalesRatePolicy.gives(&donor(100), &request(500, 0)), 50);
        let swapped = TransferRequest { free: 50, ..request(500, 0) };
        assert_eq!(SalesRatePolicy.gives(&donor(50), &swapped), 0, "no ping-pong between equals");
        let busy = Donor { per_second: 100, ..donor(100) };
        assert_eq!(
            SalesRatePolicy.gives(&busy, &request(500, 0)),
            0,
            "its own buyers will want it"
        );
    }

    #[test]
    fn own_waiters_who_can_be_served_keep_their_part() {
        let served = Donor { waiting: 2, servable: 2, ..donor(3) };
        assert_eq!(SalesRatePolicy.gives(&served, &request(3, 3)), 1);
    }

    /// If donors always gave, a unit would bounce for ever. If they never gave, no waiter would be
    /// served.
    #[test]
    fn unservable_waiters_give_everything_to_a_better_rank_and_nothing_to_a_worse_one() {
        let stuck = Donor { waiting: 2, servable: 0, ..donor(1) };
        assert_eq!(SalesRatePolicy.gives(&stuck, &request(1, 1)), 1);
        let worse = TransferRequest { rank: rank(60, 1), ..request(1, 1) };
        assert_eq!(SalesRatePolicy.gives(&stuck, &worse), 0);
        let same_moment = TransferRequest { rank: rank(50, 4), ..request(1, 1) };
        assert_eq!(SalesRatePolicy.gives(&stuck, &same_moment), 1, "then the number decides");
    }

    #[test]
    fn nothing_goes_beyond_the_room_in_transit() {
        let narrow = Donor { room: 2, ..donor(100) };
        assert_eq!(SalesRatePolicy.gives(&narrow, &request(50, 50)), 2);
    }
}
