//! Answers statements from a replica's memory on the caller's thread, without a thread hop.
//!
//! This path never grants a hold: only the gate, which sees the entries in flight, may do that. It
//! gives only answers that the gate would give too, and leaves every doubt to the gate.

use std::collections::BTreeSet;

use holdfast_ledger::{Answer, PauseReason, Precheck, Query, ShardId};

use super::admission::Exclusion;
use super::call::Addressed;
use super::deadline::{is_expired, late_or_paused};
use super::gate::{fenced_reply, flight_key, reply_at};
use super::handle::ShardHandle;
use super::history::{needs_lookup, outcome_of};
use super::in_flight::FlightKey;
use super::request::{Consistency, Outcome, Reply, Statement};
use super::tenant_limits::{AttemptedItems, change_of};
use crate::raft::{AppliedState, PackedCommand};
use crate::runtime::Instant;

/// The keys of one call that have counted as a buyer's attempts, and are about to be granted. Their
/// repeats in that call are retries, although the gate has not seen them yet.
#[derive(Debug, Default)]
pub(crate) struct CountedKeys(BTreeSet<FlightKey>);

/// The refusal or replay that applied state gives a placement.
struct AppliedAnswer {
    answer: Answer,
    /// The item's home shard, if a draw refuses a buyer who is far above its mark.
    far_on: Option<ShardId>,
}

impl ShardHandle {
    /// Answers a local read, or a placement that applied state refuses or replays. Never grants a
    /// hold, and returns `None` in any doubt.
    pub(crate) fn answer_from_memory(
        &self,
        statement: &Statement,
        consistency: Consistency,
    ) -> Option<Reply> {
        match statement {
            Statement::Query { query, .. } if consistency == Consistency::Local => {
                Some(self.read(query, consistency))
            }
            Statement::Command(command) if self.is_worth_checking(command) => {
                self.refuse_or_replay(command)
            }
            Statement::Query { .. } | Statement::Command(_) => None,
        }
    }

    /// Returns whether a command is a placement whose check here may save work.
    #[inline]
    fn is_worth_checking(&self, command: &PackedCommand) -> bool {
        // Options, such as lines or seats, cost too much to check here and in the gate for every
        // grant. `leads` also needs a fresh quorum, unlike `is_leader`.
        if command.has_options() && self.meter.expects_grant() && self.leads() {
            return false;
        }
        command.is_place()
    }

    /// Answers a placement that needs no entry. Each step may leave it to the gate:
    ///
    /// 1. The state must be readable without waiting.
    /// 2. No entry with the placement's key may be in flight, because it may grant a hold.
    /// 3. Applied state must refuse or replay the placement.
    /// 4. The key must need no lookup in the history.
    /// 5. This node must be allowed to answer. That is checked last, after the state was read.
    #[inline]
    fn refuse_or_replay(&self, command: &PackedCommand) -> Option<Reply> {
        let state = self.replica.try_read()?;
        // A follower answers only for a draw, and would check every line in vain.
        if command.has_options() && !state.ledger.has_draws() && !self.is_leader() {
            return None;
        }

        let key = flight_key(&state.ledger, command.scope())?;
        if self.filter.may_hold(key) {
            return None;
        }

        let AppliedAnswer { answer, far_on } = self.applied_answer(command, &state)?;

        if needs_lookup(command, &self.replica, &state.ledger) {
            return None;
        }

        let applied = state.applied;
        drop(state);
        if self.fence.may_answer(applied).is_err() && !self.may_refuse_unfenced(command, far_on) {
            return None;
        }

        self.meter.answered(&answer, true);
        Some(reply_at(Outcome::Answered(answer), self.sender.shard, applied))
    }

    /// Returns the answer of applied state, unless it admits the placement or may be outdated. The
    /// exclusion by a draw or a restore comes before the ledger's own answer.
    #[inline]
    fn applied_answer(
        &self,
        command: &PackedCommand,
        state: &AppliedState,
    ) -> Option<AppliedAnswer> {
        let precheck = command.precheck(&state.ledger);
        let exclusion = self.admission.exclude(command, &precheck, state);
        if let Some(Exclusion { answer, far_on }) = exclusion {
            return Some(AppliedAnswer { answer, far_on });
        }
        let Precheck::Answer(answer) = precheck else { return None };
        if self.replica.is_outdated(state, &answer) {
            return None;
        }
        Some(AppliedAnswer { answer, far_on: None })
    }

    /// Returns whether a node may refuse although its fence forbids answers, as on a follower. It
    /// may only for a buyer far above a draw's mark.
    #[inline]
    fn may_refuse_unfenced(&self, command: &PackedCommand, far_on: Option<ShardId>) -> bool {
        let Some(home) = far_on else { return false };
        // Only the leader counts a buyer's attempts.
        self.admission.may_refuse_early(home) && !self.tenant_limits.limits_buyer(command)
    }

    /// Counts a refusal from memory against the buyer's rate, and replaces it above the limit.
    #[inline]
    pub(crate) fn count_refusal(&self, statement: &Statement, reply: &mut Reply) {
        let Statement::Command(command) = statement else { return };
        let Outcome::Answered(answer) = &reply.outcome else { return };
        let attempted = || AttemptedItems::refused_by(answer);
        let throttled = self.tenant_limits.throttle_buyer(command, None, &self.fence, attempted);
        if let Some(throttled) = throttled {
            *reply = throttled;
        }
    }

    /// Counts a placement against the buyer's rate before it enters the gate, which may see it
    /// several times. Returns the refusal above the limit.
    fn count_attempt(&self, statement: &Statement, counted: &mut CountedKeys) -> Option<Reply> {
        let Statement::Command(command) = statement else { return None };
        let owner = self.buyer_of_change(command);
        let mut admitted_key = None;
        let attempted = || {
            let state = self.replica.read();
            let key = flight_key(&state.ledger, command.scope());
            let mut precheck = command.precheck(&state.ledger);
            if let Some(exclusion) = self.admission.exclude(command, &precheck, &state) {
                precheck = Precheck::Answer(exclusion.answer);
            }
            let key = key?;
            let is_retry = self.filter.may_hold(key) || counted.0.contains(&key);
            if is_retry {
                return None;
            }
            if matches!(precheck, Precheck::Admit(_)) {
                admitted_key = Some(key);
            }
            let items = AttemptedItems::after(command, &precheck)?;
            self.fence.may_answer(state.applied).is_ok().then_some(items)
        };
        let throttled =
            self.tenant_limits.throttle_buyer(command, owner.as_deref(), &self.fence, attempted);
        if throttled.is_none() {
            counted.0.extend(admitted_key);
        }
        throttled
    }

    /// Returns the buyer of the order that a command changes, if any tenant has limits.
    #[inline]
    fn buyer_of_change(&self, command: &PackedCommand) -> Option<String> {
        self.tenant_limits.active()?;
        change_of(command)?.buyer(&self.replica.read().ledger).map(str::to_owned)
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
