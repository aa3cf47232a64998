//! Decides whether a statement is answered from memory, waits, or enters the log.
//!
//! Receipts always come before stock. A statement whose key is in flight joins that key. Otherwise
//! applied state may replay or refuse it, if the fence allows that and the state has missed no
//! deadline. A statement that is blocked only by in-flight units is parked until their entries are
//! decided: refusing it would not be linearizable, as they may never commit. All others are
//! admitted.
//!
//! A wrong admission is safe, because the ledger checks everything again. The exceptions are a
//! draw, the pause of a restored book and the keys in history, which only the gate enforces.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_ledger::{
    Answer, CommitPoint, Demand, Found, LeaderId, Ledger, PREFETCH_MAX, PauseReason, Precheck,
    Prefetched, Query, Receipt, Refusal, SchemaVersion, Scope, ShardId,
};
use smallvec::SmallVec;

use super::admission::{GateAdmission, may_gain_draw};
use super::call::{GateLane, Lanes, QueuedStatement, ReplyBuffer};
use super::fence::Fence;
use super::history::{MAY_BE_FILED, concerns_history, key_of_archive, outcome_of, use_by};
use super::in_flight::{FlightKey, InFlightClaim, InFlightFilter, InFlightTable};
use super::limits::ShardLimits;
use super::meter::Meter;
use super::request::{Consistency, Outcome, Reply, Statement};
use super::shortage::Shortages;
use super::tenant_limits::{HoldEstimates, LeaderLimits, change_of};
use super::unit_claims::{NamedUnits, UnitClaims};
use crate::raft::{AppliedState, Group, PackedCommand, Replica};
use crate::storage::LogPosition;

/// A command that was admitted and waits for its entry.
#[derive(Debug)]
pub(crate) struct AdmittedCommand {
    pub(crate) queued: QueuedStatement,
    pub(crate) claim: InFlightClaim,
}

impl AdmittedCommand {
    /// Returns whether the command may change 100 lines that its size does not show: those of an
    /// order's predecessor, or of an order that is confirmed late or changed.
    #[inline]
    pub(crate) fn is_heavy(&self) -> bool {
        match self.queued.command() {
            PackedCommand::Place(place) => {
                place.has_options() && place.borrowed().sole_command_for(0, false).is_some()
            }
            PackedCommand::Other(it) => {
                change_of(self.queued.command()).is_some()
                    || (it.reacquisition().is_some() && self.claim.bucket().is_some())
            }
        }
    }
}

/// A chunk of statements, and the lookups for its placements, made under one read lock.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    statements: Vec<QueuedStatement>,
    seen: Vec<Prefetched>,
    keys: Vec<Option<FlightKey>>,
    prechecks: Vec<Option<Precheck>>,
}

impl Intake {
    /// Looks up all placements of the chunk in the ledger.
    fn prefetch(&mut self, ledger: &Ledger) {
        let Intake { statements, seen, keys, prechecks } = self;
        // `collect` would copy the whole array, even for one statement.
        let mut places = SmallVec::<_, PREFETCH_MAX>::new();
        places.extend(statements.iter().map(QueuedStatement::placing));
        ledger.prefetch_places(&places, seen);
        let mut names = ledger.key_names();
        keys.clear();
        keys.extend(
            places.iter().zip(&*seen).map(|(place, seen)| {
                Some(FlightKey::placing(names.of((*place)?.key_scope(), *seen)))
            }),
        );
        ledger.precheck_all(&places, seen, prechecks);
    }
}

/// One shard's gate, owned by its batcher.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(crate) shard: ShardId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) filter: Arc<InFlightFilter>,
    pub(crate) tenant_limits: LeaderLimits,
    pub(crate) admission: Arc<GateAdmission>,
    pub(crate) shortages: Arc<Shortages>,
    holds: HoldEstimates,
    pub(crate) in_flight: InFlightTable,
    named: UnitClaims,
    pub(crate) places: VecDeque<AdmittedCommand>,
    pub(crate) finishes: VecDeque<AdmittedCommand>,
    pub(crate) parked: VecDeque<QueuedStatement>,
    /// The statements whose key has left the table of those in flight.
    rejoined: Vec<QueuedStatement>,
    /// The number of parked placements. They have a limit separate from other statements.
    pub(crate) parked_places: usize,
    pub(crate) park_max: usize,
    /// Whether a claim was released since the parked statements were last retried.
    pub(crate) has_released: bool,
    pub(crate) out: ReplyBuffer,
    /// A reusable buffer.
    pub(crate) intake: Intake,
    /// The number of statements that left each lane since the last meter update.
    pub(crate) left: Lanes<u64>,
}

enum GateDecision {
    Reply(Reply),
    Join(FlightKey),
    Park,
    Admit(InFlightClaim),
}

impl Gate {
    pub(crate) fn new(group: &Group, limits: ShardLimits) -> Gate {
        Gate {
            shard: group.shard(),
            replica: Arc::clone(group.replica()),
            fence: Arc::new(Fence::new(group.clone(), limits.pause_after, limits.lease)),
            meter: Arc::default(),
            filter: Arc::default(),
            tenant_limits: LeaderLimits::default(),
            admission: Arc::new(GateAdmission::new(group.shard())),
            shortages: Arc::default(),
            holds: HoldEstimates::default(),
            in_flight: InFlightTable::default(),
            named: UnitClaims::default(),
            places: VecDeque::new(),
            finishes: VecDeque::new(),
            parked: VecDeque::new(),
            rejoined: Vec::new(),
            parked_places: 0,
            park_max: limits.park_max,
            has_released: false,
            out: ReplyBuffer::default(),
            intake: Intake::default(),
            left: Lanes::default(),
        }
    }

    /// Answers, joins, parks or admits each statement. Works in chunks to keep the read lock short.
    pub(crate) fn take_all(&mut self, statements: impl IntoIterator<Item = QueuedStatement>) {
        let replica = Arc::clone(&self.replica);
        let mut statements = statements.into_iter();
        let mut intake = std::mem::take(&mut self.intake);
        loop {
            intake.statements.extend(statements.by_ref().take(PREFETCH_MAX));
            if intake.statements.is_empty() {
                break;
            }
            let state = replica.read();
            let may_propose = self.fence.may_propose();
            intake.prefetch(&state.ledger);
            let known = intake.keys.drain(..).zip(intake.prechecks.drain(..));
            for (queued, (key, precheck)) in intake.statements.drain(..).zip(known) {
                self.dispatch(queued, key.zip(precheck), &state, may_propose);
            }
        }
        self.intake = intake;
    }

    fn dispatch(
        &mut self,
        queued: QueuedStatement,
        placing: Option<(FlightKey, Precheck)>,
        state: &AppliedState,
        may_propose: Result<LeaderId, PauseReason>,
    ) {
        if !queued.is_wanted() {
            self.leave(queued.lane());
            return;
        }
        let decision = match queued.statement() {
            Statement::Query { query, .. } => {
                GateDecision::Reply(self.query(query, queued.consistency(), state))
            }
            Statement::Command(command) => self.judge_command(command, placing, state, may_propose),
        };
        match decision {
            GateDecision::Reply(reply) => self.answer(&queued, reply),
            GateDecision::Join(key) => {
                if queued.join() {
                    self.in_flight.join(key, queued);
                } else {
                    self.leave(queued.lane());
                }
            }
            GateDecision::Park => self.park(queued),
            GateDecision::Admit(claim) => {
                let named = NamedUnits::of(queued.command(), &claim);
                if named.as_ref().is_some_and(|units| self.named.overlap(units)) {
                    return self.park(queued);
                }
                if let Some(reply) = self.veto(queued.command(), state) {
                    return self.answer(&queued, reply);
                }
                self.in_flight.take(&claim, &self.filter);
                if let Some(units) = named {
                    self.named.insert(units);
                }
                self.queue(queued.lane()).push_back(AdmittedCommand { queued, claim });
            }
        }
    }

    /// Returns the reply to a command that the ledger would accept but that must not be proposed.
    /// Every command passes here on its way to the log.
    #[inline]
    fn veto(&mut self, command: &PackedCommand, state: &AppliedState) -> Option<Reply> {
        let too_new = self.veto_schema(command);
        if too_new.is_some() {
            return too_new;
        }
        if let Some(outcome) = self.shortages.refuse(command, &state.ledger) {
            // `Meter::count_failure` counts only the outcome of a full disk as shed.
            if outcome != Outcome::Overloaded {
                self.meter.count_shed();
            }
            return Some(Reply::bare(outcome));
        }
        let leader = state.applied.map(|at| at.leader);
        self.holds.throttle(self.tenant_limits.active()?, command, &state.ledger, leader)
    }

    /// Refuses a command that needs a newer version than this leader knows to be active. A command
    /// on an item or a hold also waits for today's rules, because a leader may lag on shard 0.
    #[inline]
    fn veto_schema(&self, command: &PackedCommand) -> Option<Reply> {
        let active = self.replica.schema.version();
        let mut needs = command.since();
        if active < SchemaVersion::OLDEST_SERVED && !matches!(command.scope(), Scope::State) {
            needs = needs.max(SchemaVersion::OLDEST_SERVED);
        }
        (needs > active).then(|| Reply::bare(Outcome::NotServing(active.lacks(needs))))
    }

    /// Parks a statement until the entries that block it are decided.
    fn park(&mut self, queued: QueuedStatement) {
        let is_place = queued.lane() == GateLane::Place;
        let lane =
            if is_place { self.parked_places } else { self.parked.len() - self.parked_places };
        if lane >= self.park_max {
            return self.answer(&queued, Reply::bare(Outcome::Overloaded));
        }
        self.parked_places += usize::from(is_place);
        self.parked.push_back(queued);
    }

    fn take_parked(&mut self) -> VecDeque<QueuedStatement> {
        self.parked_places = 0;
        std::mem::take(&mut self.parked)
    }

    /// Notes that a statement has left its lane.
    pub(crate) fn leave(&mut self, lane: GateLane) {
        *self.left.of_mut(lane) += 1;
    }

    /// Updates the meter and sends the buffered replies.
    pub(crate) fn flush_replies(&mut self) {
        for lane in [GateLane::Place, GateLane::Finish] {
            self.meter.leave(lane, std::mem::take(self.left.of_mut(lane)));
        }
        self.out.flush();
    }

    /// Buffers a reply.
    pub(crate) fn answer(&mut self, queued: &QueuedStatement, reply: Reply) {
        self.leave(queued.lane());
        if queued.is_wanted() {
            // The caller's thread has already counted an abandoned statement.
            self.meter.count_failure(&reply.outcome);
        }
        self.out.push(queued, reply);
    }

    fn judge_command(
        &self,
        command: &PackedCommand,
        placing: Option<(FlightKey, Precheck)>,
        state: &AppliedState,
        may_propose: Result<LeaderId, PauseReason>,
    ) -> GateDecision {
        let (key, precheck) = match placing {
            Some((key, precheck)) => (Some(key), Some(precheck)),
            None => (flight_key(&state.ledger, command.scope()).or(key_of_archive(command)), None),
        };
        if let Some(key) = key
            && self.in_flight.holds(key)
        {
            return GateDecision::Join(key);
        }
        let is_catching_up = state.applied.map(|at| at.leader) != may_propose.ok();
        if (is_catching_up || concerns_history(command, &state.ledger))
            && let Some(decision) = self.judge_history(command, state, is_catching_up)
        {
            return decision;
        }
        let applied = state.applied;
        let admit = |demand: &Demand| match may_propose {
            Ok(_) => GateDecision::Admit(InFlightClaim::new(key, demand)),
            Err(reason) => GateDecision::Reply(Reply::paused(reason)),
        };
        let precheck = precheck.unwrap_or_else(|| command.precheck(&state.ledger));
        if let Some(exclusion) = self.admission.exclude(command, &precheck, state) {
            return self.reply_from_memory(exclusion.answer, applied);
        }
        match precheck {
            // The next entry applies the current time or rules, and answers the command.
            Precheck::Answer(answer)
                if self.replica.is_outdated(state, &answer)
                    && (!may_gain_draw(command, &answer)
                        || self.fence.may_answer(applied).is_ok()) =>
            {
                admit(&Demand::default())
            }
            Precheck::Answer(answer) => self.reply_from_memory(answer, applied),
            Precheck::Admit(demand) if self.in_flight.has_room_for(&demand, &state.ledger) => {
                admit(&demand)
            }
            Precheck::Admit(_) => GateDecision::Park,
        }
    }

    /// Applies the rules of `history.rs`. Returns `None` if the command may go on.
    #[inline(never)]
    fn judge_history(
        &self,
        command: &PackedCommand,
        state: &AppliedState,
        is_catching_up: bool,
    ) -> Option<GateDecision> {
        let ledger = &state.ledger;
        let reply = |it| Some(GateDecision::Reply(Reply::bare(it)));
        if key_of_archive(command).is_some()
            && self.places.iter().any(|it| use_by(it.queued.command(), ledger).names_retained)
        {
            return reply(Outcome::Overloaded);
        }
        let uses = use_by(command, ledger);
        let may_leave = (uses.names_retained && ledger.history().may_file())
            || (is_catching_up && ledger.history().may_be_outdated(&uses, state.time()));
        if self.replica.to_look_up(&uses, ledger).next().is_some() {
            reply(MAY_BE_FILED)
        } else if !may_leave {
            None
        } else if let Err(reason) = self.fence.may_answer(state.applied) {
            reply(Outcome::Paused(reason))
        } else {
            self.in_flight.holds(FlightKey::ARCHIVE).then_some(GateDecision::Park)
        }
    }

    /// Replies with an answer from the state at `applied`, if the fence allows it.
    fn reply_from_memory(&self, answer: Answer, applied: Option<LogPosition>) -> GateDecision {
        if let Err(reason) = self.fence.may_answer(applied) {
            return GateDecision::Reply(Reply::paused(reason));
        }
        self.meter.answered(&answer, true);
        GateDecision::Reply(reply_at(Outcome::Answered(answer), self.shard, applied))
    }

    /// Answers a query. A key that has made a hold does not count as in flight while a retry is.
    fn query(&self, query: &Query, consistency: Consistency, state: &AppliedState) -> Reply {
        let found = outcome_of(query, &self.replica, &state.ledger);
        if let Query::Receipt(scope) = query
            && !matches!(found, Outcome::Found(Found::Receipt(Receipt::Committed(_))))
            && flight_key(&state.ledger, Scope::Placing(scope.borrowed()))
                .is_some_and(|key| self.in_flight.holds(key))
        {
            return Reply::bare(Outcome::InFlight);
        }
        fenced_reply(found, state.applied, &self.fence, self.shard, consistency)
    }

    /// Returns the statements to judge again: those that had joined a key, and then the parked ones
    /// if a claim was released. Otherwise they could wait for entries that no longer exist.
    pub(crate) fn take_retries(&mut self) -> Vec<QueuedStatement> {
        let mut retries = std::mem::take(&mut self.rejoined);
        if std::mem::take(&mut self.has_released) {
            retries.extend(self.take_parked());
        }
        retries
    }

    /// Sheds queued and parked statements that have waited too long.
    pub(crate) fn shed_old(&mut self, is_old: impl Fn(&QueuedStatement) -> bool) {
        for lane in [GateLane::Place, GateLane::Finish] {
            while let Some(old) = self.queue(lane).pop_front_if(|next| is_old(&next.queued)) {
                self.settle(&old.claim);
                self.answer(&old.queued, Reply::bare(Outcome::Overloaded));
            }
        }
        while let Some(old) = self.parked.pop_front_if(|next| is_old(next)) {
            let is_place = old.lane() == GateLane::Place;
            self.parked_places -= usize::from(is_place);
            self.answer(&old, Reply::bare(Outcome::Overloaded));
        }
    }

    pub(crate) fn queue(&mut self, lane: GateLane) -> &mut VecDeque<AdmittedCommand> {
        match lane {
            GateLane::Place => &mut self.places,
            GateLane::Finish => &mut self.finishes,
        }
    }

    /// Releases a claim, and keeps the statements that joined its key for [`Gate::take_retries`].
    pub(crate) fn settle(&mut self, claim: &InFlightClaim) {
        self.has_released = true;
        self.named.release(claim);
        for queued in self.in_flight.give_back(claim, &self.filter) {
            if queued.requeue() {
                self.rejoined.push(queued);
            } else {
                self.leave(queued.lane());
            }
        }
    }

    /// Rejects every statement that has not been proposed.
    pub(crate) fn reject_queued(&mut self, reason: PauseReason) {
        let admitted = self.finishes.drain(..).chain(self.places.drain(..)).collect::<Vec<_>>();
        for AdmittedCommand { queued, claim } in admitted {
            self.named.release(&claim);
            for waiting in self.in_flight.give_back(&claim, &self.filter) {
                self.answer(&waiting, Reply::paused(reason));
            }
            self.answer(&queued, Reply::paused(reason));
        }
        for queued in self.take_parked() {
            self.answer(&queued, Reply::paused(reason));
        }
        self.has_released = false;
    }
}

/// Returns the in-flight key of an idempotency scope.
pub(crate) fn flight_key(ledger: &Ledger, scope: Scope<'_>) -> Option<FlightKey> {
    FlightKey::of(scope, &mut ledger.key_names())
}

pub(crate) fn reply_at(outcome: Outcome, shard: ShardId, applied: Option<LogPosition>) -> Reply {
    let commit = |at: LogPosition| CommitPoint { shard, leader: at.leader, index: at.index };
    let commit = applied.map(|at| Arc::new(commit(at)));
    Reply { outcome, commit, leader: applied.map(|at| at.leader.node) }
}

/// Builds the reply to a query, after checking the fence if the consistency requires it.
/// For [`Consistency::Linearizable`], the caller has already waited for a read index.
pub(super) fn fenced_reply(
    found: Outcome,
    applied: Option<LogPosition>,
    fence: &Fence,
    shard: ShardId,
    consistency: Consistency,
) -> Reply {
    let allowed = match consistency {
        Consistency::Local | Consistency::Linearizable => Ok(()),
        Consistency::Leader => fence.may_answer(applied).map(|_| ()),
    };
    match allowed {
        Ok(()) => reply_at(found, shard, applied),
        Err(reason) => Reply::paused(reason),
    }
}

/// Recovers the answer to a decided command from the receipt of its key. Returns `None` if the key
/// has no receipt.
pub(crate) fn receipt_of(
    replica: &Replica,
    command: &PackedCommand,
) -> Option<(Answer, LogPosition)> {
    let state = replica.read();
    let applied = state.applied?;
    let Precheck::Answer(precheck) = command.precheck(&state.ledger) else { return None };
    if shows_receipt(&precheck) {
        return Some((precheck, applied));
    }
    // A replay is refused if the hold has ended since, but this placement did succeed.
    let Scope::Placing(scope) = command.scope() else { return None };
    if !command.is_place() {
        return None;
    }
    let found = state.ledger.run_query(&Query::Receipt(scope.owned()));
    let Found::Receipt(Receipt::Committed(hold)) = found else { return None };
    Some((Answer::Hold { hold, replayed: true }, applied))
}

/// Returns whether a predicted answer is based on a receipt of the command's own key.
fn shows_receipt(answer: &Answer) -> bool {
    match answer {
        Answer::Placed(_) | Answer::Hold { .. } | Answer::Voided { .. } => true,
        // These commands have no key, but recognise their own effect. A token's secret would be
        // lost with the answer.
        Answer::Access(_) | Answer::Webhook(_) | Answer::Section(_) | Answer::Draw(_) => true,
        // The counter has the value that the command asks for.
        Answer::Links(_) => true,
        Answer::Item { replayed, .. }
        | Answer::Adjusted { replayed, .. }
        | Answer::Moved { replayed, .. } => *replayed,
        Answer::Refused(refusal) => {
            matches!(refusal, Refusal::KeyReused { .. } | Refusal::KeyVoided)
                || matches!(refusal.without_line(), Refusal::Final { .. })
        }
        Answer::Retired { .. }
        | Answer::Advanced { .. }
        | Answer::BucketOpen
        | Answer::Sent { .. }
        | Answer::Accepted { .. }
        | Answer::Settled
        | Answer::Copy(_)
        | Answer::Undecoded(_)
        | Answer::Noted => false,
    }
}
