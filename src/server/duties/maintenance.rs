//! Expires holds, and runs the checkpoint schedule and the watch over the leadership.
//!
//! The task never changes the ledger directly: it only proposes commands.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{Answer, Command, LeaderId, SchemaVersion};
use tokio::sync::watch;

use super::checkpoints::CheckpointSchedule;
use super::config::MaintenanceConfig;
use super::leadership::LeadershipWatch;
use crate::raft::AppliedState;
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

/// The maintenance task. Every node runs one per shard.
pub struct Maintenance {
    shard: ShardHandle,
    router: Arc<Router>,
    config: MaintenanceConfig,
    stop: watch::Receiver<bool>,
    /// The last leadership for which this task advanced time.
    timed: Option<LeaderId>,
    /// Since when records have been waiting to be forgotten.
    leftovers_since: Option<Instant>,
}

impl Maintenance {
    /// Creates the task, which must run on the shard's runtime.
    pub(crate) fn for_shard(
        shard: ShardHandle,
        router: Arc<Router>,
        config: MaintenanceConfig,
        stop: watch::Receiver<bool>,
    ) -> Maintenance {
        Maintenance { shard, router, config, stop, timed: None, leftovers_since: None }
    }

    /// Maintains the shard until the node stops.
    pub async fn run(self) {
        let group = self.shard.group().clone();
        let shards = self.router.shards().iter();
        let of_node = shards.map(|shard| Arc::clone(shard.group().checkpoints())).collect();
        let schedule =
            CheckpointSchedule::new(group.clone(), of_node, self.config, self.stop.clone());
        let watch = LeadershipWatch::new(self.shard.clone(), Arc::clone(&self.router), self.config);
        tokio::select! {
            biased;
            _ = futures_util::future::join(schedule.run(), self.poll_loop()) => {}
            () = watch.run() => {}
            () = group.request_held_appends() => {}
            () = group.succeed_stopped_leaders() => {}
            () = group.keep_shorter_leases() => {}
        }
    }

    async fn poll_loop(mut self) {
        while !*self.stop.borrow() {
            let began = runtime::now();
            let swept_to_the_limit = self.advance_time().await;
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

    /// Advances ledger time when a hold is due, a sale opens or closes, a clean-up is unfinished or
    /// the clocks have stepped. Returns whether more holds may be due.
    async fn advance_time(&mut self) -> bool {
        if !self.shard.leads() {
            return false;
        }
        let due = {
            let state = self.shard.replica().read();
            let ledger = &state.ledger;
            let now = runtime::now();
            if ledger.has_records_to_forget() {
                self.leftovers_since.get_or_insert(now);
            } else {
                self.leftovers_since = None;
            }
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
        if !wanted && !self.is_calendar_due() {
            return false;
        }
        self.timed = leader;
        let deadline = runtime::now() + COMMAND_TIMEOUT;
        let reply = self.router.command_on(self.shard.shard(), Command::Advance, deadline).await;
        matches!(reply.outcome, Outcome::Answered(Answer::Advanced { swept }) if swept > 0)
    }

    fn is_calendar_due(&self) -> bool {
        let replica = self.shard.replica();
        replica.schema.version() >= SchemaVersion::CALENDAR
            && self.shard.time_check.is_calendar_due(&replica.read())
    }
}

/// Returns whether a deadline may pass before the idle tick, or records wait to be forgotten.
fn is_due_soon(state: &AppliedState) -> bool {
    let due = [state.ledger.next_due(), state.ledger.next_turn()].into_iter().flatten().min();
    let idle_ms = millis(IDLE_TICK);
    due.is_some_and(|due| state.time().is_none_or(|now| due.0 <= now.0.saturating_add(idle_ms)))
        || state.ledger.has_records_to_forget()
}
