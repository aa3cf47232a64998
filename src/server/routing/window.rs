//! Keeps room for confirms on the link to a leader.
//!
//! A link sends its calls in order, and only so many are unanswered at one time. New placements may
//! take three quarters of those places. Further ones wait here, so that everything else finds the
//! link's own queue empty. Their deadline is written into the frame after the wait, so the leader
//! grants nothing to a caller who has left meanwhile.

use std::sync::Arc;

use holdfast_ledger::{NodeId, ShardId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::router::Router;
use crate::runtime::{self, Instant, time_between};
use crate::shard::{Consistency, Outcome, Statement};

impl Router {
    /// Waits until statements may be sent to `leader`. Keep the permit until they are answered.
    ///
    /// # Errors
    ///
    /// [`Outcome::Overloaded`] after half of the time to the deadline. Nothing was sent.
    pub(crate) async fn enter_window(
        &self,
        leader: NodeId,
        shard: ShardId,
        statements: &[(Statement, Consistency)],
        deadline: Instant,
    ) -> Result<Option<OwnedSemaphorePermit>, Outcome> {
        let is_place =
            |statement: &Statement| matches!(statement, Statement::Command(it) if it.is_place());
        if !statements.iter().all(|(statement, _)| is_place(statement)) {
            return Ok(None);
        }
        let window = self.window_to(leader);
        if let Ok(permit) = Arc::clone(&window).try_acquire_owned() {
            return Ok(Some(permit));
        }
        if statements.iter().any(|(statement, _)| self.is_of_holder(shard, statement)) {
            return Ok(None);
        }
        let patience = time_between(runtime::now(), deadline) / 2;
        match Box::pin(runtime::timeout(patience, window.acquire_owned())).await {
            Ok(permit) => Ok(permit.ok()),
            Err(_) => Err(Outcome::Overloaded),
        }
    }

    /// Returns the places for this thread's placements on its link to a member.
    fn window_to(&self, member: NodeId) -> Arc<Semaphore> {
        let in_flight_max = self.network().limits().in_flight_max;
        let open = || Arc::new(Semaphore::new(in_flight_max - in_flight_max / 4));
        Arc::clone(self.pending_calls().windows.lock().entry(member).or_insert_with(open))
    }

    fn is_of_holder(&self, shard: ShardId, statement: &Statement) -> bool {
        let Statement::Command(command) = statement else { return false };
        let state = self.shards()[usize::from(shard.0)].replica.read();
        let is_known = |place| state.ledger.knows_key(place);
        command.placing().is_some_and(|it| it.continues_purchase() || is_known(it.key_scope()))
    }
}
