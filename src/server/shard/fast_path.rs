//! Answers statements from a replica's memory on the caller's thread, without a thread hop.

use std::collections::BTreeSet;

use holdfast_ledger::planted::{Fault, planted};
use holdfast_ledger::{PauseReason, Precheck, Query};

use super::admission::Exclusion;
use super::call::Addressed;
use super::deadline::{is_expired, late_or_paused};
use super::gate::{fenced_reply, flight_key, reply_at};
use super::handle::ShardHandle;
use super::history::{needs_lookup, outcome_of};
use super::in_flight::FlightKey;
use super::request::{Consistency, Outcome, Reply, Statement};
use super::tenant_limits::{AttemptedItems, change_of};
use crate::runtime::Instant;

/// The keys of one call that have counted as a buyer's attempts, and are about to be granted. Their
/// repeats in that call are retries, although the gate has not seen them yet.
#[derive(Debug, Default)]
pub(crate) struct CountedKeys(BTreeSet<FlightKey>);

impl ShardHandle {
    /// Answers a local read, or a placement that applied state refuses or replays. Never grants a
    /// hold, and returns `None` in any doubt.
    pub(crate) fn answer_from_memory(
        &self,
        statement: &Statement,
        consistency: Consistency,
    ) -> Option<Reply> {
        let command = match statement {
            Statement::Query { query, .. } if consistency == Consistency::Local => {
                return Some(self.read(query, consistency));
            }
            // Looking up named units costs too much to do it here and in the gate for every grant.
            Statement::Command(command)
                if command.has_options() && self.meter.expects_grant() && self.leads() =>
            {
                return None;
            }
            Statement::Command(command) if command.is_place() => command,
            Statement::Query { .. } | Statement::Command(_) => return None,
        };
        let state = self.replica.try_read()?;
        // A follower answers only for a draw, and would check every line in vain.
        if command.has_options() && !state.ledger.has_draws() && !self.is_leader() {
            return None;
        }
        let key = flight_key(&state.ledger, command.scope())?;
        if self.filter.may_hold(key) {
            return None;
        }
        let precheck = command.precheck(&state.ledger);
        let (answer, far_on) = match (self.admission.exclude(command, &precheck, &state), precheck)
        {
            (Some(Exclusion { answer, far_on }), _) => (answer, far_on),
            (None, Precheck::Answer(answer)) if !self.replica.is_outdated(&state, &answer) => {
                (answer, None)
            }
            (None, Precheck::Answer(_) | Precheck::Admit(_)) => return None,
        };
        if needs_lookup(command, &self.replica, &state.ledger) {
            return None;
        }
        let applied = state.applied;
        drop(state);
        // Only the leader counts a buyer's attempts.
        let may_refuse_early = |home| {
            self.admission.may_refuse_early(home) && !self.tenant_limits.limits_buyer(command)
        };
        if self.fence.may_answer(applied).is_err() && !far_on.is_some_and(may_refuse_early) {
            return None;
        }
        self.meter.answered(&answer, true);
        Some(reply_at(Outcome::Answered(answer), self.sender.shard, applied))
    }

    /// Counts a refusal from memory against the buyer's rate, and replaces it above the limit.
    #[inline]
    pub(crate) fn count_refusal(&self, statement: &Statement, reply: &mut Reply) {
        if let (Statement::Command(command), Outcome::Answered(answer)) =
            (statement, &reply.outcome)
            && let Some(over) =
                self.tenant_limits.throttle_buyer((command, None), &self.fence, || {
                    AttemptedItems::refused_by(answer)
                })
        {
            *reply = over;
        }
    }

    /// Counts a placement against the buyer's rate before it enters the gate, which may see it
    /// several times. Returns the refusal above the limit.
    fn count_attempt(&self, statement: &Statement, counted: &mut CountedKeys) -> Option<Reply> {
        let Statement::Command(command) = statement else { return None };
        let change = self.tenant_limits.active().and(change_of(command));
        let owner = change.and_then(|it| it.buyer(&self.replica.read().ledger).map(str::to_owned));
        let mut granted = None;
        let over =
            self.tenant_limits.throttle_buyer((command, owner.as_deref()), &self.fence, || {
                let state = self.replica.read();
                let key = flight_key(&state.ledger, command.scope());
                let precheck = command.precheck(&state.ledger);
                let excluded = self.admission.exclude(command, &precheck, &state);
                key.filter(|key| !self.filter.may_hold(*key) && !counted.0.contains(key))?;
                let precheck = excluded.map_or(precheck, |it| Precheck::Answer(it.answer));
                granted = key.filter(|_| matches!(precheck, Precheck::Admit(_)));
                AttemptedItems::after(command, &precheck)
                    .filter(|_| self.fence.may_answer(state.applied).is_ok())
            });
        counted.0.extend(granted.filter(|_| over.is_none()));
        over
    }

    /// Answers any query except a receipt, which needs the in-flight table. A linearizable
    /// statement first waits for a read index. Also refuses a placement above its buyer's rate.
    pub(crate) async fn answer_now(
        &self,
        addressed: &Addressed,
        counted: &mut CountedKeys,
        deadline: Instant,
    ) -> Option<Reply> {
        let statement = &addressed.statement;
        let consistency = addressed.consistency;
        if consistency == Consistency::Linearizable
            && !planted(Fault::NoReadIndex)
            && let Err(why) = self.group.read_index(deadline).await
        {
            crate::debug!(%why, "no read index");
            let is_late = is_expired(deadline) && self.fence.may_propose().is_ok();
            return Some(late_or_paused(is_late, PauseReason::QuorumLost));
        }
        match statement {
            Statement::Command(_) => self.count_attempt(statement, counted),
            Statement::Query { query, .. } if matches!(**query, Query::Receipt(_)) => None,
            Statement::Query { query, .. } => Some(self.read(query, consistency)),
        }
    }

    /// Reads memory first and checks the fence afterwards. The order matters.
    fn read(&self, query: &Query, consistency: Consistency) -> Reply {
        let state = self.replica.read();
        let found = outcome_of(query, &self.replica, &state.ledger);
        let applied = state.applied;
        drop(state);
        fenced_reply(found, applied, &self.fence, self.shard(), consistency)
    }
}
