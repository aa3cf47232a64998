//! The sending side of a transfer.

use holdfast_ledger::{Answer, Command, Level, SendStock, ShardId};

use super::exchange::StockExchange;
use super::levels::{level_in, pair_of};
use super::policy::Donor;
use crate::routing::{BucketResponse, Pull, item_of};
use crate::runtime::Instant;

impl StockExchange {
    /// Serves `BucketRequest::Pull`: sends as much as the policy allows, and responds once that
    /// is applied. Returns `None` unless this node leads the donor.
    pub(crate) async fn give(
        &self,
        shard: ShardId,
        pull: Pull,
        deadline: Instant,
    ) -> Option<BucketResponse> {
        let levels = self.local_levels(shard, item_of(pull.from))?;
        let level = level_in(&levels, pull.from.bucket)?;
        let pair = pair_of(level, pull.to);
        if pair.sent > pull.accepted {
            // The response to an earlier send was lost.
            return Some(BucketResponse::Sent { sent: pair.sent, floor_sent: pair.floor_sent });
        }
        if pair.sent < pull.accepted {
            return Some(BucketResponse::Nothing);
        }
        let donor = self.donor(level, &pull);
        let quantity = self.policy.gives(&donor, &pull.request).min(donor.lendable).min(donor.room);
        if quantity == 0 {
            return Some(BucketResponse::Nothing);
        }
        let send = SendStock {
            from: pull.from,
            to: pull.to,
            quantity,
            acked: pull.accepted,
            if_sent: pull.accepted,
            same_region: pull.same_region,
            bound: self.bound(pull.total, pull.largest),
        };
        let same_shard = level_in(&levels, pull.to).is_some();
        Some(match self.send(shard, send, same_shard, deadline).await {
            Some((sent, floor_sent)) => BucketResponse::Sent { sent, floor_sent },
            None => BucketResponse::Nothing,
        })
    }

    fn donor(&self, level: &Level, pull: &Pull) -> Donor {
        let own = pull.from;
        let queue = self.waiters.queue(own, level.free);
        let pair = pair_of(level, pull.to);
        // This send also settles the units that the receiver has accepted.
        let under_way = level.in_transit.saturating_sub(pull.accepted.saturating_sub(pair.acked));
        Donor {
            lendable: if pull.same_region { level.free } else { level.lendable },
            room: self.bound(pull.total, pull.largest).saturating_sub(under_way),
            waiting: queue.units,
            servable: queue.servable,
            per_second: self.meter.per_second(own),
            rank: queue.rank(own),
        }
    }

    /// Debits a bucket, and returns the pair's total of units and floor sent.
    /// Two buckets on the same shard complete the whole transfer in this one entry.
    pub(super) async fn send(
        &self,
        shard: ShardId,
        send: SendStock,
        same_shard: bool,
        deadline: Instant,
    ) -> Option<(u64, u64)> {
        let quantity = send.quantity;
        let command = if same_shard { Command::MoveStock(send) } else { Command::SendStock(send) };
        let answer =
            self.router.send_to_shard(shard, command.into(), deadline).await.into_answer()?;
        let Answer::Sent { sent, floor_sent } = answer else { return None };
        self.meter.sent(quantity);
        Some((sent, floor_sent))
    }
}
