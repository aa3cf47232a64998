//! Delays the removal of a node that alone has older events.
//!
//! A new node has no events from before its first checkpoint, and cannot tell that the entries just
//! before it had none. The operation itself writes such entries, so even a reader that had caught
//! up would find its cursor expired. The old node therefore stays until cursors have moved on.

use std::time::Duration;

use holdfast_ledger::{LeaderId, ROSTER_SHARD};

use super::retention::EventLoss;
use crate::routing::Router;
use crate::runtime::{self, Instant};

/// The time for readers whose cursors the cluster does not know. A stream sends one every 2 s.
const GRACE: Duration = Duration::from_secs(3);
/// The longest delay. A webhook whose receiver fails must not block the operation.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// The delay of one operation, as this node has seen it. A new leader of shard 0 begins it again.
#[derive(Debug, Clone, Copy)]
pub(super) struct RemovalDelay {
    operation: u64,
    leadership: Option<LeaderId>,
    began: Instant,
    /// The last time at which a new member had yet to install its first checkpoint.
    grace_from: Instant,
}

impl RemovalDelay {
    /// Returns the delay in `last`, begun anew unless it is of this operation and leadership. While
    /// another node led, this one did not watch the new members, so its grace may be over too soon.
    pub(super) fn resume(
        last: &mut Option<RemovalDelay>,
        operation: u64,
        leadership: Option<LeaderId>,
        now: Instant,
    ) -> &mut RemovalDelay {
        last.take_if(|delay| (delay.operation, delay.leadership) != (operation, leadership));
        last.get_or_insert(RemovalDelay { operation, leadership, began: now, grace_from: now })
    }

    /// Returns whether the removal must still wait.
    pub(super) fn lasts(&mut self, loss: &EventLoss, router: &Router) -> bool {
        let now = runtime::now();
        if !loss.is_known() {
            self.grace_from = now;
        }
        let stops_a_webhook = router.shard(ROSTER_SHARD).is_some_and(|shard| {
            shard.replica.read().ledger.webhooks().any(|hook| loss.expires(&hook.progress.cursor))
        });
        now - self.began < DELAY_MAX && (now - self.grace_from < GRACE || stops_a_webhook)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::NodeId;

    use super::*;

    #[test]
    fn delay_begins_again_when_leadership_returns() {
        crate::raft::fixtures::run(async {
            let (start, mut last) = (runtime::now(), None);
            let at = |seconds| start + Duration::from_secs(seconds);
            for (now_s, operation, term, began_s) in
                [(0, 1, 2, 0), (9, 1, 2, 0), (10, 1, 4, 10), (11, 1, 4, 10), (12, 2, 4, 12)]
            {
                let leadership = Some(LeaderId { term, node: NodeId(1) });
                let delay = RemovalDelay::resume(&mut last, operation, leadership, at(now_s));
                assert_eq!([delay.began, delay.grace_from], [at(began_s); 2], "at {now_s} s");
            }
        });
    }
}
