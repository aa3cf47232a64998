//! The steward: one for each shard on each node. On the leader it asks for what has fallen due; on
//! every replica it makes checkpoints. It decides nothing: all that it asks for goes through the
//! log.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::checkpoints::CheckpointSchedule;
use super::config::MaintenanceConfig;
use crate::ledger::{Answer, Command, LeaderId};
use crate::routing::Router;
use crate::runtime::{self, Instant};
use crate::shard::{Outcome, ShardHandle};

/// How often a steward looks around.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long an entry of the steward may take.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);

/// One shard's steward.
pub struct Maintenance {
    shard: ShardHandle,
    router: Arc<Router>,
    config: MaintenanceConfig,
    stop: watch::Receiver<bool>,
    tenure: Tenure,
    /// The leadership for which time was asked to advance once, so that it has a stamp to go by.
    timed: Option<LeaderId>,
}

/// How long leadership has been as it is: it came here, or a move from here was tried.
#[derive(Debug, Clone, Copy)]
struct Tenure {
    led: Option<LeaderId>,
    since: Instant,
}

impl Tenure {
    /// Tells whether it has lasted for longer than that. What has just come, by hand or by an
    /// election, begins anew.
    fn is_over(&mut self, led: Option<LeaderId>, now: Instant, lasts: Duration) -> bool {
        if self.led != led {
            *self = Tenure { led, since: now };
        }
        now - self.since > lasts
    }
}

impl Maintenance {
    /// Makes a steward; [`Maintenance::run`] must be called on the shard's runtime.
    pub(crate) fn for_shard(
        shard: ShardHandle,
        router: Arc<Router>,
        config: MaintenanceConfig,
        stop: watch::Receiver<bool>,
    ) -> Maintenance {
        let now = runtime::now();
        Maintenance {
            shard,
            router,
            config,
            stop,
            tenure: Tenure { led: None, since: now },
            timed: None,
        }
    }

    /// Looks after the shard until the node stops.
    pub async fn run(self) {
        let schedule =
            CheckpointSchedule::new(self.shard.group().clone(), self.config, self.stop.clone());
        futures_util::future::join(schedule.run(), self.poll_loop()).await;
    }

    async fn poll_loop(mut self) {
        while !*self.stop.borrow() {
            let swept_to_the_limit = self.advance_time().await;
            self.move_leadership().await;
            if swept_to_the_limit {
                runtime::yield_now().await;
            } else {
                runtime::sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Proposes that time advances when a hold is due, or a sale opens or closes. Says whether
    /// there may be more to sweep.
    async fn advance_time(&mut self) -> bool {
        if !self.shard.leads() {
            return false;
        }
        let due = {
            let state = self.shard.replica().read();
            [state.ledger.next_due(), state.ledger.next_turn()].into_iter().flatten().min()
        };
        let leader = self.shard.group().leadership().map(|leadership| leadership.id);
        let wanted = match (due, self.shard.ledger_time()) {
            (None, _) => false,
            (Some(due), Some(now)) => due <= now,
            // Nothing was stamped here since the start: one entry gives time a base.
            (Some(_), None) => self.timed != leader,
        };
        if !wanted {
            return false;
        }
        self.timed = leader;
        let deadline = runtime::now() + COMMAND_TIMEOUT;
        let reply = self.router.command_on(self.shard.shard(), Command::Advance, deadline).await;
        matches!(reply.outcome, Outcome::Answered(Answer::Advanced { swept }) if swept > 0)
    }

    /// Brings leadership to its preferred node when that is caught up, at most every so often:
    /// what has just come here, by hand or by an election, stays for as long.
    async fn move_leadership(&mut self) {
        let own = self.config.own;
        let led = self.shard.group().leadership().map(|leadership| leadership.id);
        let rested = self.tenure.is_over(led, runtime::now(), self.config.prefer_every);
        let Some(preferred) = self.router.preferred(self.shard.shard()) else { return };
        self.shard.prefer(preferred);
        if own == preferred || !rested || !self.shard.leads() {
            return;
        }
        if !self.shard.could_lead(own, preferred) {
            return;
        }
        self.tenure.since = runtime::now();
        if let Err(why) = self.shard.hand_over(own, Some(preferred)).await {
            tracing::info!(shard = %self.shard.shard(), to = %preferred, %why, "no transfer");
            return;
        }
        self.shard.count_homecoming();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::NodeId;

    /// A leadership that was moved by hand went back within a second to the node that the shard
    /// prefers, when its steward had not moved anything for a minute.
    #[test]
    fn leadership_that_has_just_come_stays_as_long_as_one_that_was_moved() {
        crate::raft::fixtures::run(async {
            let (at, minute) = (runtime::now(), Duration::from_secs(60));
            let led = |term| Some(LeaderId { term, node: NodeId(1) });
            let mut tenure = Tenure { led: None, since: at };
            for (after_s, led, over) in [
                (70, None, true),
                (71, led(2), false),
                (131, led(2), false),
                (132, led(2), true),
                (133, led(4), false),
                (193, led(4), false),
                (194, led(4), true),
            ] {
                let judged = tenure.is_over(led, at + Duration::from_secs(after_s), minute);
                assert_eq!(judged, over, "after {after_s} s");
            }
        });
    }
}
