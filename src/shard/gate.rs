//! The gate: what may be answered from memory, what waits, and what goes into the log.
//!
//! Receipts come before stock, always. In this order: a key in flight is joined; applied state
//! answers (a replay or a refusal), if the fence lets memory answer and no deadline has passed that
//! it does not know of; only in-flight units in the way parks the question until those entries are
//! decided, since refusing on units that may yet not commit is not linearizable; otherwise it is
//! admitted. The gate can be wrong, never unsafe: the ledger checks everything again.

use std::collections::VecDeque;
use std::sync::Arc;

use smallvec::SmallVec;

use super::call::{GateLane, Lanes, QueuedQuestion, ReplyBuffer};
use super::fence::Fence;
use super::in_flight::{FlightKey, InFlightClaim, InFlightFilter, InFlightTable};
use super::limits::ShardLimits;
use super::meter::Meter;
use super::question::{Consistency, Outcome, Question, Reply};
use crate::ledger::{
    Answer, CommitPoint, Demand, Foreseen, Found, LOOKED_AT_MAX, LeaderId, Ledger, PauseReason,
    Query, Receipt, Refusal, Scope, Seen, ShardId,
};
use crate::planted::{Fault, planted};
use crate::raft::{AppliedState, Group, PackedCommand, Replica};
use crate::storage::LogPosition;

/// A question that was admitted and waits for its entry.
#[derive(Debug)]
pub(crate) struct AdmittedCommand {
    pub(crate) ask: QueuedQuestion,
    pub(crate) claim: InFlightClaim,
}

/// Questions that are taken at once, and what the state as it is borrowed once says of those that
/// are placements.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    asks: Vec<QueuedQuestion>,
    seen: Vec<Seen>,
    keys: Vec<Option<FlightKey>>,
    foreseen: Vec<Option<Foreseen>>,
}

impl Intake {
    /// Finds out what the ledger says of the placements.
    fn prefetch(&mut self, ledger: &Ledger) {
        let Intake { asks, seen, keys, foreseen } = self;
        let places: SmallVec<[_; LOOKED_AT_MAX]> =
            asks.iter().map(QueuedQuestion::placing).collect();
        let places = || places.iter().copied();
        ledger.look_at(places(), seen);
        let mut names = ledger.key_names();
        keys.clear();
        keys.extend(
            places()
                .zip(&*seen)
                .map(|(place, seen)| Some(FlightKey::placing(names.of(place?.key_scope(), *seen)))),
        );
        ledger.foresee_all(places(), seen, foreseen);
    }
}

/// One shard's gate. Belongs to the shard's single writer.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(crate) shard: ShardId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) filter: Arc<InFlightFilter>,
    pub(crate) in_flight: InFlightTable,
    pub(crate) places: VecDeque<AdmittedCommand>,
    pub(crate) finishes: VecDeque<AdmittedCommand>,
    pub(crate) parked: VecDeque<QueuedQuestion>,
    /// How many of the parked are places: they never fill what the others may take.
    pub(crate) parked_places: usize,
    pub(crate) park_max: usize,
    /// A claim was given back since the parked were judged.
    pub(crate) has_released: bool,
    pub(crate) out: ReplyBuffer,
    /// Room for what is taken at once.
    pub(crate) intake: Intake,
    /// Questions that left each lane since that was last told to the meter.
    pub(crate) left: Lanes<u64>,
}

/// What the gate makes of a question.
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
            in_flight: InFlightTable::default(),
            places: VecDeque::new(),
            finishes: VecDeque::new(),
            parked: VecDeque::new(),
            parked_places: 0,
            park_max: limits.park_max,
            has_released: false,
            out: ReplyBuffer::default(),
            intake: Intake::default(),
            left: Lanes::default(),
        }
    }

    /// Takes many in. The state is borrowed for a few at a time: others wait for it.
    pub(crate) fn take_all(&mut self, asks: impl IntoIterator<Item = QueuedQuestion>) {
        let replica = Arc::clone(&self.replica);
        let mut asks = asks.into_iter();
        let mut intake = std::mem::take(&mut self.intake);
        loop {
            intake.asks.extend(asks.by_ref().take(LOOKED_AT_MAX));
            if intake.asks.is_empty() {
                break;
            }
            let (state, may_propose) = (replica.read(), self.fence.may_propose());
            intake.prefetch(&state.ledger);
            let known = intake.keys.drain(..).zip(intake.foreseen.drain(..));
            for (ask, (key, foreseen)) in intake.asks.drain(..).zip(known) {
                self.dispatch(ask, key.zip(foreseen), &state, may_propose);
            }
        }
        self.intake = intake;
    }

    fn dispatch(
        &mut self,
        ask: QueuedQuestion,
        placing: Option<(FlightKey, Foreseen)>,
        state: &AppliedState,
        may_propose: Result<LeaderId, PauseReason>,
    ) {
        if !ask.is_wanted() {
            self.leave(ask.lane());
            return;
        }
        let decision = match ask.question() {
            Question::Query { query, .. } => {
                GateDecision::Reply(self.query(query, ask.consistency(), state))
            }
            Question::Command(command) => self.judge_command(command, placing, state, may_propose),
        };
        match decision {
            GateDecision::Reply(reply) => self.answer(&ask, reply),
            GateDecision::Join(key) => {
                if ask.join() {
                    self.in_flight.join(key, ask);
                } else {
                    self.leave(ask.lane());
                }
            }
            GateDecision::Park => self.park(ask),
            GateDecision::Admit(claim) => {
                self.in_flight.take(&claim, &self.filter);
                self.queue(ask.lane()).push_back(AdmittedCommand { ask, claim });
            }
        }
    }

    /// Lets a question wait for the entries whose units stand in its way.
    fn park(&mut self, ask: QueuedQuestion) {
        let is_place = ask.lane() == GateLane::Place;
        let lane =
            if is_place { self.parked_places } else { self.parked.len() - self.parked_places };
        if lane >= self.park_max {
            return self.answer(&ask, Reply::bare(Outcome::Overloaded));
        }
        self.parked_places += usize::from(is_place);
        self.parked.push_back(ask);
    }

    fn take_parked(&mut self) -> VecDeque<QueuedQuestion> {
        self.parked_places = 0;
        std::mem::take(&mut self.parked)
    }

    /// Notes that a question has left its lane.
    pub(crate) fn leave(&mut self, lane: GateLane) {
        *self.left.of_mut(lane) += 1;
    }

    /// Sends the answers that are ready, and tells the meter who has left.
    pub(crate) fn flush_replies(&mut self) {
        for lane in [GateLane::Place, GateLane::Finish] {
            self.meter.leave(lane, std::mem::take(self.left.of_mut(lane)));
        }
        self.out.flush();
    }

    /// Makes an answer ready to go home.
    pub(crate) fn answer(&mut self, ask: &QueuedQuestion, reply: Reply) {
        self.leave(ask.lane());
        if ask.is_wanted() {
            // Else its home has answered, and counted.
            self.meter.count_failure(&reply.outcome);
        }
        self.out.push(ask, reply);
    }

    fn judge_command(
        &self,
        command: &PackedCommand,
        placing: Option<(FlightKey, Foreseen)>,
        state: &AppliedState,
        may_propose: Result<LeaderId, PauseReason>,
    ) -> GateDecision {
        let (key, foreseen) = match placing {
            Some((key, foreseen)) => (Some(key), Some(foreseen)),
            None => (flight_key(&state.ledger, command.scope()), None),
        };
        if let Some(key) = key
            && self.in_flight.holds(key)
            && !planted(Fault::KeyNotJoined)
        {
            return GateDecision::Join(key);
        }
        let applied = state.applied;
        let admit = |demand: &Demand| match may_propose {
            Ok(_) => GateDecision::Admit(InFlightClaim::new(key, demand)),
            Err(reason) => GateDecision::Reply(Reply::paused(reason)),
        };
        match foreseen.unwrap_or_else(|| command.foreseen_by(&state.ledger)) {
            // The next entry brings the time or the new rules, and the answer.
            Foreseen::Answer(_) if self.replica.is_outdated(state) => admit(&Demand::default()),
            Foreseen::Answer(answer) => match self.fence.may_answer(applied) {
                Ok(_) => {
                    self.meter.answered(&answer, true);
                    GateDecision::Reply(reply_at(Outcome::Answered(answer), self.shard, applied))
                }
                Err(reason) => GateDecision::Reply(Reply::paused(reason)),
            },
            Foreseen::Admit(demand) if self.in_flight.has_room_for(&demand) => admit(&demand),
            Foreseen::Admit(_)
                if refuses_in_flight(key.is_some_and(|key| self.in_flight.holds(key))) =>
            {
                let answer = Answer::Refused(Refusal::SoldOut { may_return: false });
                GateDecision::Reply(reply_at(Outcome::Answered(answer), self.shard, applied))
            }
            Foreseen::Admit(_) => GateDecision::Park,
        }
    }

    /// Answers what must know the keys in flight: receipts.
    fn query(&self, query: &Query, consistency: Consistency, state: &AppliedState) -> Reply {
        if let Query::Receipt(scope) = query
            && flight_key(&state.ledger, Scope::Placing(scope.borrowed()))
                .is_some_and(|key| self.in_flight.holds(key))
        {
            return Reply::bare(Outcome::InFlight);
        }
        fenced_reply(state.ledger.query(query), state.applied, &self.fence, self.shard, consistency)
    }

    /// Judges again everything that was parked, in the order in which it came, once something that
    /// may have been in its way is decided: else it would wait for entries that are not there.
    pub(crate) fn unpark(&mut self) {
        if std::mem::take(&mut self.has_released) {
            let parked = self.take_parked();
            self.take_all(parked);
        }
    }

    /// Sheds what has waited too long and is not proposed.
    pub(crate) fn shed_old(&mut self, is_old: impl Fn(&QueuedQuestion) -> bool) {
        for lane in [GateLane::Place, GateLane::Finish] {
            while let Some(old) = self.queue(lane).pop_front_if(|next| is_old(&next.ask)) {
                self.settle(&old.claim);
                self.answer(&old.ask, Reply::bare(Outcome::Overloaded));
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

    /// Ends a claim, and judges again those who waited for its key.
    pub(crate) fn settle(&mut self, claim: &InFlightClaim) {
        self.has_released = true;
        for ask in self.in_flight.give_back(claim, &self.filter) {
            if ask.requeue() {
                self.take_all([ask]);
            } else {
                self.leave(ask.lane());
            }
        }
    }

    /// Answers everything that is not proposed with the reason why nothing is granted here.
    pub(crate) fn reject_queued(&mut self, reason: PauseReason) {
        let queued = self.finishes.drain(..).chain(self.places.drain(..)).collect::<Vec<_>>();
        for AdmittedCommand { ask, claim } in queued {
            for waiting in self.in_flight.give_back(&claim, &self.filter) {
                self.answer(&waiting, Reply::paused(reason));
            }
            self.answer(&ask, Reply::paused(reason));
        }
        for ask in self.take_parked() {
            self.answer(&ask, Reply::paused(reason));
        }
        self.has_released = false;
    }
}

/// Whether a fault is planted that refuses what units in flight stand in the way of.
fn refuses_in_flight(own_key_is_in_flight: bool) -> bool {
    planted(Fault::RefusesInFlight) || own_key_is_in_flight && planted(Fault::KeyNotJoined)
}

/// Names the scope of a command's key.
pub(crate) fn flight_key(ledger: &Ledger, scope: Scope<'_>) -> Option<FlightKey> {
    FlightKey::of(scope, &mut ledger.key_names())
}

/// Makes an answer that rests on applied state.
pub(crate) fn reply_at(outcome: Outcome, shard: ShardId, applied: Option<LogPosition>) -> Reply {
    let commit = |at: LogPosition| CommitPoint { shard, leader: at.leader, index: at.index };
    let commit = applied.map(|at| Arc::new(commit(at)));
    Reply { outcome, commit, leader: applied.map(|at| at.leader.node) }
}

/// Builds the reply to a query, after checking the fence if the consistency requires it.
/// For [`Consistency::Linearizable`], the caller has already waited for a read index.
pub(super) fn fenced_reply(
    found: Found,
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
        Ok(()) => reply_at(Outcome::Found(found), shard, applied),
        Err(reason) => Reply::paused(reason),
    }
}

/// Tells, of a command whose entry is decided without an answer, what applied state shows of its
/// key: what it made, or that the key is void or another's. `None`: the key left no trace.
pub(crate) fn receipt_of(
    replica: &Replica,
    command: &PackedCommand,
) -> Option<(Answer, LogPosition)> {
    let state = replica.read();
    let applied = state.applied?;
    let Foreseen::Answer(foreseen) = command.foreseen_by(&state.ledger) else { return None };
    if shows_receipt(&foreseen) {
        return Some((foreseen, applied));
    }
    // A hold that has ended since is refused by its end; what the caller asked for was granted.
    let Scope::Placing(scope) = command.scope() else { return None };
    if !command.is_place() {
        return None;
    }
    let found = state.ledger.query(&Query::Receipt(scope.owned()));
    let Found::Receipt(Receipt::Committed(hold)) = found else { return None };
    Some((Answer::Hold { hold, replayed: true }, applied))
}

/// Tells whether an answer foreseen from applied state rests on a receipt of the command's own key.
fn shows_receipt(answer: &Answer) -> bool {
    match answer {
        Answer::Placed(_) | Answer::Hold { .. } | Answer::Voided { .. } => true,
        Answer::Item { replayed, .. } | Answer::Moved { replayed, .. } => *replayed,
        Answer::Refused(refusal) => {
            matches!(refusal, Refusal::KeyReused { .. } | Refusal::KeyVoided)
        }
        Answer::Retired { .. }
        | Answer::Advanced { .. }
        | Answer::BucketOpen
        | Answer::Sent { .. }
        | Answer::Accepted { .. }
        | Answer::Settled
        | Answer::Copy(_)
        | Answer::Noted => false,
    }
}
