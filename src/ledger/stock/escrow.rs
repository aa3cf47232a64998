//! Transfers units between two buckets of an item: send, accept, settle. `mod.rs` has the argument.
//!
//! Each step has a check, which changes nothing, and an effect, which cannot fail. The
//! proposer chooses the size of a transfer and its bound (`server/transfer/exchange.rs`). Every
//! replica checks the size against the bound that the command brings.

use super::{StockCounters, shift};
use crate::compact::SmallMap;
use crate::ids::{BucketId, QUANTITY_MAX};

/// A bucket's running totals with one other bucket. They never fall.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct TransferCounters {
    /// Units sent to the other bucket.
    pub(crate) sent: u64,
    /// Floor sent with them.
    pub(crate) floor_sent: u64,
    /// The part of `sent` that the other bucket is known to have accepted.
    pub(crate) acked: u64,
    /// Units accepted from the other bucket.
    pub(crate) accepted: u64,
    /// Floor accepted with them.
    pub(crate) floor_accepted: u64,
}

impl TransferCounters {
    /// Returns the units that are sent and not yet settled.
    pub(crate) fn unsettled(&self) -> u64 {
        self.sent.saturating_sub(self.acked)
    }
}

/// A request to a donor.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SendRequest {
    pub(crate) to: BucketId,
    pub(crate) quantity: u64,
    /// The receiver's running total of accepted units, which settles earlier transfers.
    pub(crate) acked: u64,
    /// The donor sends only if it has sent exactly this many units to the receiver before. A
    /// repeated request therefore sends nothing.
    pub(crate) if_sent: u64,
    pub(crate) is_same_region: bool,
    /// The most units that may be in transit from the donor, to all receivers together. It limits
    /// the units that a partition can strand.
    pub(crate) bound: u64,
}

/// Units that travel, and the share of their region's floor that travels with them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Parcel {
    pub(crate) units: u64,
    pub(crate) floor: u64,
}

/// The reason why a step of a transfer is refused. The texts are part of the log's answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TransferRefusal {
    #[error("more was accepted than was sent")]
    AckedUnsent,
    #[error("the receiver's and the donor's transfer counters differ")]
    CountersDiffer,
    #[error("the transfer counter would overflow")]
    CounterOverflows,
    #[error("that is more than may be in transit at once")]
    LargerThanBound,
    #[error("too much is in transit")]
    TooMuchInTransit,
    #[error("the donor has too few available units")]
    TooFewUnits,
    #[error("the donor would fall below its region's floor")]
    BelowFloor,
    #[error("the floor counter must not decrease")]
    FloorCounterFalls,
    #[error("the bucket would exceed the maximum quantity")]
    ReceiverOverflows,
}

impl StockCounters {
    /// Checks a send at the donor, and returns the parcel that would leave.
    ///
    /// `reachable` is the part of the sellable units, and of those pledged to the receiver, that
    /// this entry can make available.
    pub(crate) fn check_send(
        &self,
        request: &SendRequest,
        reachable: u64,
        due: u64,
    ) -> Result<Parcel, TransferRefusal> {
        let pair = self.pair(request.to);
        if pair.acked.max(request.acked) > pair.sent {
            return Err(TransferRefusal::AckedUnsent);
        }
        if request.if_sent != pair.sent {
            return Err(TransferRefusal::CountersDiffer);
        }
        if pair.sent.checked_add(request.quantity).is_none() {
            return Err(TransferRefusal::CounterOverflows);
        }
        self.check_bound(request)?;
        if reachable < request.quantity {
            return Err(TransferRefusal::TooFewUnits);
        }
        let floor = self.floor_to_send(request, due)?;
        if pair.floor_sent.checked_add(floor).is_none() {
            return Err(TransferRefusal::CounterOverflows);
        }
        Ok(Parcel { units: request.quantity, floor })
    }

    fn check_bound(&self, request: &SendRequest) -> Result<(), TransferRefusal> {
        if request.quantity > request.bound {
            return Err(TransferRefusal::LargerThanBound);
        }
        let settled_now = request.acked.saturating_sub(self.pair(request.to).acked);
        let still_unsettled = self.unsettled().saturating_sub(settled_now);
        if still_unsettled.saturating_add(request.quantity) > request.bound {
            return Err(TransferRefusal::TooMuchInTransit);
        }
        Ok(())
    }

    /// Gives up a checked parcel. The caller has made its units available.
    pub(crate) fn send(&mut self, request: &SendRequest, parcel: Parcel) {
        self.take_available(parcel.units);
        self.fulfil_pledge(request.to, parcel.units);
        self.sent = self.sent.saturating_add(parcel.units);
        shift(&mut self.floor, 0, parcel.floor, &mut self.is_out_of_range);
        let pair = self.pairs.or_default(request.to);
        pair.sent = pair.sent.saturating_add(parcel.units);
        pair.floor_sent = pair.floor_sent.saturating_add(parcel.floor);
        pair.acked = pair.acked.max(request.acked);
    }

    /// Checks a donor's message at the receiver. `all_sent` has the donor's running totals. Returns
    /// the part that is new, or `None` for a late or repeated message.
    pub(crate) fn check_accept(
        &self,
        from: BucketId,
        all_sent: Parcel,
    ) -> Result<Option<Parcel>, TransferRefusal> {
        let pair = self.pair(from);
        let known = pair.accepted;
        if all_sent.units <= known {
            return Ok(None);
        }
        if all_sent.floor < pair.floor_accepted {
            return Err(TransferRefusal::FloorCounterFalls);
        }
        let units = all_sent.units.saturating_sub(known);
        let floor = all_sent.floor.saturating_sub(pair.floor_accepted);
        let overflows = self.units().saturating_add(units) > QUANTITY_MAX
            || self.accepted.checked_add(units).is_none()
            || self.floor.saturating_add(floor) > QUANTITY_MAX;
        if overflows {
            return Err(TransferRefusal::ReceiverOverflows);
        }
        Ok(Some(Parcel { units, floor }))
    }

    /// Takes in the new part of a checked message. `new` may carry less floor than has arrived, if
    /// the region's floor has fallen meanwhile.
    pub(crate) fn accept(&mut self, from: BucketId, all_sent: Parcel, new: Parcel) {
        let units = new.units;
        self.add_available(units);
        self.accepted = self.accepted.saturating_add(units);
        self.floor = self.floor.saturating_add(new.floor);
        let pair = self.pairs.or_default(from);
        pair.accepted = all_sent.units;
        pair.floor_accepted = all_sent.floor;
    }

    /// Checks a receiver's running total at the donor. Returns whether it settles any units.
    pub(crate) fn check_settle(
        &self,
        to: BucketId,
        accepted: u64,
    ) -> Result<bool, TransferRefusal> {
        let pair = self.pair(to);
        if accepted > pair.sent {
            return Err(TransferRefusal::AckedUnsent);
        }
        Ok(accepted > pair.acked)
    }

    /// Records a checked total of the receiver. No unit moves, but the bound has room again.
    pub(crate) fn settle(&mut self, to: BucketId, accepted: u64) {
        self.pairs.or_default(to).acked = accepted;
    }

    /// Returns the units that this bucket has sent and not yet settled. They include all its units
    /// in transit, and perhaps some that have arrived.
    pub(crate) fn unsettled(&self) -> u64 {
        self.pairs.values().map(TransferCounters::unsettled).fold(0, u64::saturating_add)
    }

    /// Returns the units sent to all buckets.
    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    /// Returns the units accepted from all buckets.
    pub(crate) fn accepted(&self) -> u64 {
        self.accepted
    }

    /// Returns the running totals with another bucket; zeros before the first transfer.
    pub(crate) fn pair(&self, peer: BucketId) -> TransferCounters {
        self.pairs.get(&peer).copied().unwrap_or_default()
    }

    /// Returns the running totals with each bucket that has taken part in a transfer.
    pub(crate) fn pairs(&self) -> &SmallMap<BucketId, TransferCounters> {
        &self.pairs
    }
}
