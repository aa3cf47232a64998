//! Expires holds, moves leadership to the preferred node, and runs the checkpoint schedule.
//!
//! The task never changes the ledger directly: it only proposes commands.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{Answer, Command, LeaderId, LogIndex};
use tokio::sync::watch;

use super::checkpoints::CheckpointSchedule;
use super::config::MaintenanceConfig;
use crate::raft::{AppliedState, GroupState};
use crate::routing::Router;
use crate::runtime::{self, IDLE_TICK, Instant};
use crate::shard::{Outcome, ShardHandle, backlog, millis};

/// The interval between checks while a deadline is near.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Only entries free the records of a deleted item or of a shorter retention. If the callers'
/// entries have not done so in this time, the leader proposes its own.
const CLEAN_UP_AFTER: Duration = Duration::from_secs(10);
/// The timeout for committing an entry that advances time.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// A learner that has been silent for longer counts as down.
const LEARNER_SILENCE_MAX: Duration = Duration::from_secs(10);

/// The maintenance task. Every node runs one per shard.
// Released: its public shape is fixed.
pub struct Maintenance {
    shard: ShardHandle,
    router: Arc<Router>,
    config: MaintenanceConfig,
    stop: watch::Receiver<bool>,
    tenure: Tenure,
    /// The last leadership for which this task advanced time.
    timed: Option<LeaderId>,
    /// Since when records have been waiting to be forgotten.
    leftovers_since: Option<Instant>,
}

/// Tracks the time since the last leadership change, handover attempt or lagging learner.
#[derive(Debug, Clone, Copy)]
struct Tenure {
    led: Option<LeaderId>,
    since: Instant,
}

impl Tenure {
    /// Returns whether the tenure has exceeded `lasts`. Every leadership change restarts it.
    fn is_over(&mut self, led: Option<LeaderId>, now: Instant, lasts: Duration) -> bool {
        if self.led != led {
            *self = Tenure { led, since: now };
        }
        now - self.since > lasts
    }
}

impl Maintenance {
    /// Creates the task, which must run on the shard's runtime.
    pub(crate) fn for_shard(
        shard: ShardHandle,
        router: Arc<Router>,
        config: MaintenanceConfig,
        stop: watch::Receiver<bool>,
    ) -> Maintenance {
        let tenure = Tenure { led: None, since: runtime::now() };
        Maintenance { shard, router, config, stop, tenure, timed: None, leftovers_since: None }
    }

    /// Maintains the shard until the node stops.
    pub async fn run(self) {
        let group = self.shard.group().clone();
        let schedule = CheckpointSchedule::new(group.clone(), self.config, self.stop.clone());
        tokio::select! {
            biased;
            _ = futures_util::future::join(schedule.run(), self.poll_loop()) => {}
            () = group.request_held_appends() => {}
            () = group.succeed_stopped_leaders() => {}
        }
    }

    async fn poll_loop(mut self) {
        while !*self.stop.borrow() {
            let began = runtime::now();
            let swept_to_the_limit = self.advance_time().await;
            self.move_leadership().await;
            let took = runtime::now() - began;
            if !self.shard.is_leader() {
                runtime::tick(IDLE_TICK).await;
            } else if !swept_to_the_limit {
                // Each poll also shows the fence the acknowledgements that end a pause.
                self.shard.replica().next_poll((POLL_INTERVAL, IDLE_TICK), is_due_soon).await;
            } else if let Some(pause) = backlog::pause_after(self.shard.replica(), took) {
                runtime::sleep(pause).await;
            } else {
                runtime::yield_now().await;
            }
        }
    }

    /// Advances ledger time when a hold is due, a sale opens or closes, or a clean-up is
    /// unfinished. Returns whether more holds may be due.
    async fn advance_time(&mut self) -> bool {
        if !self.shard.leads() {
            return false;
        }
        let due = {
            let state = self.shard.replica().read();
            let (ledger, now) = (&state.ledger, runtime::now());
            let has_leftovers = ledger.has_v6_rules() && ledger.has_records_to_forget();
            self.leftovers_since = has_leftovers.then(|| self.leftovers_since.unwrap_or(now));
            let is_overdue = self.leftovers_since.is_some_and(|at| now - at >= CLEAN_UP_AFTER);
            let clean_up = (is_overdue || ledger.is_erasing_unshipped()).then(|| ledger.now());
            [ledger.next_due(), ledger.next_turn(), clean_up].into_iter().flatten().min()
        };
        let leader = self.shard.group().leadership().map(|leadership| leadership.id);
        let wanted = match (due, self.shard.ledger_time()) {
            (None, _) => false,
            (Some(due), Some(now)) => due <= now,
            // This node has seen no stamp since its start. One entry gives it a time base.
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

    /// Hands leadership to the preferred node once that node has caught up. A new leadership,
    /// elected or moved by an operator, stays for at least `prefer_every`.
    async fn move_leadership(&mut self) {
        let own = self.config.own;
        let led = self.shard.group().leadership().map(|leadership| leadership.id);
        let rested = self.tenure.is_over(led, runtime::now(), self.config.prefer_every);
        let Some(preferred) = self.router.preferred(self.shard.shard()) else { return };
        self.shard.prefer(preferred);
        if own == preferred || !self.shard.leads() {
            return;
        }
        let state = self.shard.group().state();
        // There is no limit while a checkpoint is being written.
        let limit = self.shard.group().checkpoints().purge_limit();
        if learner_lacks(&state, limit.map_or(state.purged, |at| at.index)) {
            // Another leader would send the learner a new checkpoint, even just after this one's.
            self.tenure.since = runtime::now();
            return;
        }
        if !rested || !self.shard.could_lead(own, preferred) {
            return;
        }
        self.tenure.since = runtime::now();
        if let Err(why) = self.shard.hand_over(own, Some(preferred)).await {
            crate::info!(shard = %self.shard.shard(), to = %preferred, %why, "handover failed");
            return;
        }
        self.shard.count_homecoming();
    }
}

/// Returns whether a running learner lacks the entry at `index`.
fn learner_lacks(state: &GroupState, index: LogIndex) -> bool {
    state.learners.iter().any(|node| {
        state.has_heard(*node, LEARNER_SILENCE_MAX)
            && state.matched.get(node).is_some_and(|at| *at < index)
    })
}

/// Returns whether a deadline may pass before the idle tick, or records wait to be forgotten.
fn is_due_soon(state: &AppliedState) -> bool {
    let due = [state.ledger.next_due(), state.ledger.next_turn()].into_iter().flatten().min();
    let idle_ms = millis(IDLE_TICK);
    due.is_some_and(|due| state.time().is_none_or(|now| due.0 <= now.0.saturating_add(idle_ms)))
        || (state.ledger.has_v6_rules() && state.ledger.has_records_to_forget())
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::NodeId;

    use super::*;

    #[test]
    fn leadership_stays_only_for_a_running_learner_that_is_far_behind() {
        let stays = |node, matched, heard_ms: Option<u64>| {
            let state = GroupState {
                learners: vec![NodeId(4)],
                matched: [(NodeId(node), LogIndex(matched))].into(),
                heard_ms: heard_ms.map(|ms| (NodeId(node), ms)).into_iter().collect(),
                ..GroupState::default()
            };
            learner_lacks(&state, LogIndex(5_000))
        };
        assert!(stays(4, 0, Some(50)), "it receives a checkpoint");
        assert!(stays(4, 4_999, Some(50)), "it receives the log");
        assert!(!stays(4, 5_000, Some(50)), "it has caught up");
        assert!(!stays(4, 0, Some(60_000)) && !stays(4, 0, None), "it is down");
        assert!(!stays(3, 0, Some(50)), "it votes");
    }

    /// An operator's handover must not be undone at once just because the task has long been idle.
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
