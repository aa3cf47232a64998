//! The single writer of a shard.
//!
//! The batcher gathers the commands that arrived during the previous commit into one log entry and
//! proposes it. Two entries may be in flight. It runs on one thread, decides in order of arrival,
//! and bounds every wait.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use holdfast_ledger::{Answer, HoldState, LeaderId, PREFETCH_MAX, PauseReason};
use tokio::sync::mpsc;

use self::linger::{ActiveWork, Linger};
use self::load::SustainedLoad;
use self::queue_age::QueueClock;
use super::agreed_time::AgreedClock;
use super::call::{CallBatch, GateLane, QueuedStatement};
use super::gate::{AdmittedCommand, Gate, receipt_of, reply_at};
use super::ledger_time::{AppliedTime, EntryTime, StampSource};
use super::limits::ShardLimits;
use super::request::{Outcome, Reply, Statement};
use super::tenant_limits::change_of;
use crate::raft::{Applied, EntryBuilder, Group, Payload, ProposeError};
use crate::runtime::{self, Instant, suspend};

/// The most heavy commands that one turn of a lane adds to an entry: 4,000 lines at worst.
const HEAVY_COMMANDS_MAX: usize = 40;

/// The number of full entries that a replica must be able to apply within `raft.pause_after_ms`.
/// It acknowledges nothing while it applies, so larger entries would pause a busy shard.
const ENTRIES_PER_PAUSE: u32 = 8;
/// The commands that an entry may always take, to share the cost of its commit.
const ENTRY_COMMANDS_MIN: usize = 32;

/// The size up to which a lane may fill an entry.
#[derive(Debug, Clone, Copy)]
struct EntryShare {
    bytes: usize,
    commands: usize,
}

/// An entry that was handed to Raft and is not decided.
#[derive(Debug)]
struct ProposedEntry {
    ticket: u64,
    leader: LeaderId,
    proposed_at: Instant,
    commands: Vec<AdmittedCommand>,
    /// Whether Raft reported an unknown outcome, so that only the log can decide the entry.
    in_doubt: bool,
}

/// An entry that is ready to be proposed.
#[derive(Debug)]
struct PreparedEntry {
    ticket: u64,
    leader: LeaderId,
    payload: Payload,
}

/// One shard's single writer.
pub(crate) struct Batcher {
    group: Group,
    gate: Gate,
    limits: ShardLimits,
    clock: AgreedClock,
    stamps: StampSource,
    proposed: VecDeque<ProposedEntry>,
    next_ticket: u64,
    linger: Linger,
    load: SustainedLoad,
    queue_clock: QueueClock,
    gate_turn: Duration,
}

type Decision = futures_util::future::BoxFuture<'static, (u64, Result<Applied, ProposeError>)>;

/// The maximum number of call batches received between two proposals.
const BATCHES_PER_LOOP: usize = 1024;
/// The time after which the gate lets Raft send its heartbeats. A batch of large orders would
/// otherwise keep the thread until the quorum counts as lost.
const GATE_TURN_MAX: Duration = Duration::from_millis(20);
/// The statements between two looks at that time, unless they are plain placements.
const HEAVY_AT_ONCE: usize = 8;
/// The most queued commands among which a commit counts the calls, so that a backlog costs no time.
const COUNTED_MAX: usize = 2_000;
/// The interval between fence checks while statements wait.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Batcher {
    pub(crate) fn new(
        group: Group,
        gate: Gate,
        limits: ShardLimits,
        clock: AgreedClock,
    ) -> Batcher {
        Batcher {
            group,
            gate,
            limits,
            clock,
            stamps: StampSource::default(),
            proposed: VecDeque::new(),
            next_ticket: 0,
            linger: Linger::default(),
            load: SustainedLoad::default(),
            queue_clock: QueueClock::default(),
            gate_turn: GATE_TURN_MAX,
        }
    }

    /// Runs until all senders are dropped.
    pub(crate) async fn run(mut self, mut deliveries: mpsc::Receiver<CallBatch>) {
        let mut progress = self.group.replica().progress();
        let mut proposals = FuturesUnordered::<Decision>::new();
        loop {
            tokio::select! {
                biased;
                Some((ticket, result)) = proposals.next(), if !proposals.is_empty() => {
                    self.decided(ticket, result);
                    while let Some(Some((ticket, result))) = proposals.next().now_or_never() {
                        self.decided(ticket, result);
                    }
                }
                delivery = deliveries.recv() => {
                    let Some(delivery) = delivery else { return };
                    let later = std::iter::from_fn(|| deliveries.try_recv().ok());
                    let all = std::iter::once(delivery).chain(later).take(BATCHES_PER_LOOP);
                    self.receive_all(all.map(|delivery| delivery.statements)).await;
                }
                _ = progress.changed(), if self.proposed.iter().any(|entry| entry.in_doubt) => {}
                () = runtime::sleep_until(self.next_wakeup()), if self.is_waiting() => {}
            }
            self.work(&mut proposals).await;
        }
    }

    /// Processes results, sheds old statements, retries parked ones and proposes new entries.
    async fn work(&mut self, proposals: &mut FuturesUnordered<Decision>) {
        // Take ready results first, so that they are not mistaken for lost ones.
        while let Some(Some((ticket, result))) = proposals.next().now_or_never() {
            self.decided(ticket, result);
        }
        self.resolve_in_doubt();
        self.reject_if_paused();
        let now = runtime::now();
        let age_max = self.limits.queue_age_max;
        self.gate.shed_old(|queued| self.queue_clock.age(queued.sent_at(), now) > age_max);
        loop {
            let retries = self.gate.take_retries();
            self.receive(retries).await;
            match self.propose().await {
                Some(decision) => proposals.push(decision),
                // A dropped command may have released units that a parked statement needs.
                None if self.gate.has_released => {}
                None => break,
            }
        }
        if self.under_way().0 == 0 && self.linger.remaining(now).is_zero() {
            self.queue_clock.resume();
        }
        self.gate.meter.depth(self.gate.in_flight.len(), self.gate.parked.len());
        self.gate.meter.note_oldest_proposal(self.proposed.front().map(|entry| entry.proposed_at));
        self.gate.flush_replies();
    }

    /// Returns the moment at which the batcher must run without a new event.
    fn next_wakeup(&self) -> Instant {
        let now = runtime::now();
        let remaining = self.linger.remaining(now);
        if self.under_way().0 == 0 && !remaining.is_zero() {
            now + remaining
        } else if self.queued() > 0 || !self.gate.parked.is_empty() {
            now + POLL_INTERVAL
        } else {
            // A timer that is earlier than all others of its thread costs two system calls.
            runtime::next_tick(now, runtime::IDLE_TICK)
        }
    }

    fn is_waiting(&self) -> bool {
        !self.proposed.is_empty() || !self.gate.parked.is_empty() || self.queued() > 0
    }

    async fn receive(&mut self, statements: Vec<QueuedStatement>) {
        self.receive_all([statements]).await;
    }

    /// Passes statements through the gate. Raft shares the thread, and gets its turns meanwhile.
    async fn receive_all(&mut self, deliveries: impl IntoIterator<Item = Vec<QueuedStatement>>) {
        let mut began = None;
        for statements in deliveries {
            let mut statements = statements.into_iter();
            while let Some(next) = statements.as_slice().first() {
                let is_light = matches!(next.statement(), Statement::Command(it)
                    if it.is_place() && !it.has_options());
                let count = if is_light { PREFETCH_MAX } else { HEAVY_AT_ONCE };
                if began.is_some_and(|began| began + self.gate_turn <= runtime::now()) {
                    // After a mere yield, the runtime would not poll its sockets and timers.
                    runtime::sleep(Duration::from_millis(1)).await;
                    began = None;
                }
                began.get_or_insert_with(runtime::now);
                self.gate.take_all(statements.by_ref().take(count));
            }
        }
    }

    /// Rejects all queued statements if this node may not propose.
    fn reject_if_paused(&mut self) {
        let has_waiters = self.queued() > 0 || !self.gate.parked.is_empty();
        if has_waiters && let Err(reason) = self.gate.fence.may_propose() {
            self.gate.reject_queued(reason);
        }
    }

    /// Returns the numbers of entries and commands whose results are expected.
    fn under_way(&self) -> (usize, usize) {
        let undecided = self.proposed.iter().filter(|entry| !entry.in_doubt);
        undecided.fold((0, 0), |(count, sum), entry| (count + 1, sum + entry.commands.len()))
    }

    fn queued(&self) -> usize {
        self.gate.places.len() + self.gate.finishes.len()
    }

    /// Proposes one entry if enough commands are queued and the in-flight limit allows it.
    async fn propose(&mut self) -> Option<Decision> {
        let PreparedEntry { ticket, leader, payload } = self.gather()?;
        runtime::work(self.proposed.back().map_or(0, |entry| entry.commands.len())).await;
        let proposal = self.group.submit(payload, leader).await;
        Some(Box::pin(async move { proposal?.await }.map(move |result| (ticket, result))))
    }

    /// Builds one entry from the queues. Its commands count as proposed from now on.
    fn gather(&mut self) -> Option<PreparedEntry> {
        let (entries, commands) = self.under_way();
        let waiting = self.queued();
        if entries >= self.limits.entries_in_flight_max
            || !self.linger.is_enough(waiting, commands, runtime::now())
            || (entries > 0 && backlog::delays(self.group.replica(), waiting))
        {
            return None;
        }
        let leader = self.gate.fence.may_propose().ok()?;
        if self.queued() == 0 {
            return None;
        }
        // Without a stamp the commands stay queued, up to their age limit.
        let time = self.stamp(leader)?;
        let schema = self.group.replica().schema.version();
        let mut builder = EntryBuilder::new(self.limits.entry_bytes_max, schema);
        if let Some(offset_ms) = time.calendar_offset_ms {
            builder.move_calendar(offset_ms);
        }
        let mut commands = Vec::new();
        let whole = EntryShare { bytes: usize::MAX, commands: self.entry_commands_max() };
        // The finish lane goes first, but leaves half of the entry to waiting placements.
        let half =
            EntryShare { bytes: self.limits.entry_bytes_max / 2, commands: whole.commands / 2 };
        let share = if self.gate.places.is_empty() { whole } else { half };
        self.fill(GateLane::Finish, share, &mut builder, &mut commands);
        self.fill(GateLane::Place, whole, &mut builder, &mut commands);
        self.fill(GateLane::Finish, whole, &mut builder, &mut commands);
        if commands.is_empty() {
            return None;
        }
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        let proposed_at = runtime::now();
        self.queue_clock.stop(proposed_at);
        self.group.pacing.set_busy(self.load.is_busy(proposed_at));
        self.gate.meter.proposed(builder.count());
        self.proposed.push_back(ProposedEntry {
            ticket,
            leader,
            proposed_at,
            commands,
            in_doubt: false,
        });
        Some(PreparedEntry { ticket, leader, payload: builder.finish(time.stamp) })
    }

    fn entry_commands_max(&self) -> usize {
        let time = self.limits.pause_after / ENTRIES_PER_PAUSE;
        self.group.replica().commands_applied_within(time).max(ENTRY_COMMANDS_MIN)
    }

    fn fill(
        &mut self,
        lane: GateLane,
        share: EntryShare,
        builder: &mut EntryBuilder,
        commands: &mut Vec<AdmittedCommand>,
    ) {
        let mut heavy = 0;
        while builder.bytes() < share.bytes
            && commands.len() < share.commands
            && heavy < HEAVY_COMMANDS_MAX
        {
            let queue = self.gate.queue(lane);
            let Some(next) = queue.front() else { return };
            if !builder.push(next.queued.command()) {
                return;
            }
            let Some(next) = queue.pop_front() else { return };
            if next.queued.propose() {
                heavy += usize::from(next.is_heavy());
                commands.push(next);
            } else {
                builder.pop();
                self.gate.leave(lane);
                self.gate.settle(&next.claim);
            }
        }
    }

    fn stamp(&mut self, leader: LeaderId) -> Option<EntryTime> {
        let state = self.group.replica().read();
        let applied = AppliedTime {
            now: state.ledger.now(),
            calendar_offset_ms: state.ledger.calendar_offset_ms(),
            stamped: state.stamped,
        };
        drop(state);
        self.stamps.stamp(leader, suspend::now(), applied, (self.clock)().as_ref())
    }

    fn decided(&mut self, ticket: u64, result: Result<Applied, ProposeError>) {
        let Some(at) = self.proposed.iter().position(|entry| entry.ticket == ticket) else {
            return;
        };
        match result {
            Ok(applied) => {
                let Some(entry) = self.proposed.remove(at) else { return };
                let active = self.active_with(&entry);
                self.linger.answered(active, runtime::now());
                self.load.answered(active.commands, runtime::now());
                self.gate.meter.committed(runtime::now() - entry.proposed_at);
                self.serve_all(entry, applied);
            }
            Err(ProposeError::NotAppended { .. }) => {
                let Some(entry) = self.proposed.remove(at) else { return };
                for AdmittedCommand { queued, claim } in entry.commands {
                    // The command had no effect. A retry here could spin: openraft can refuse
                    // entries while this node leads with a fresh quorum.
                    self.gate.answer(&queued, Reply::paused(PauseReason::Moving));
                    self.gate.settle(&claim);
                }
            }
            Err(ProposeError::Unknown(why)) => {
                let shard = self.gate.shard;
                crate::warn!(%shard, %why, "the outcome of an entry is unknown");
                self.proposed[at].in_doubt = true;
            }
        }
    }

    /// Counts the work of an entry that has just committed, and all that follows it.
    fn active_with(&self, committed: &ProposedEntry) -> ActiveWork {
        let in_flight = self.proposed.iter().flat_map(|entry| &entry.commands);
        let queued = self.gate.finishes.iter().chain(&self.gate.places).take(COUNTED_MAX);
        let all = committed.commands.iter().chain(in_flight).chain(queued);
        ActiveWork {
            commands: committed.commands.len() + self.under_way().1 + self.queued(),
            calls: all.filter(|admitted| admitted.queued.position == 0).count(),
        }
    }

    fn serve_all(&mut self, entry: ProposedEntry, applied: Applied) {
        let mut answers = applied.answers.into_iter();
        self.gate.out.expect(entry.commands.len());
        // All replies share one commit point.
        let Reply { commit, leader, .. } =
            reply_at(Outcome::Unknown, self.gate.shard, Some(applied.position));
        for AdmittedCommand { queued, claim } in entry.commands {
            // The ledger returns one answer per command, in order.
            let outcome = match answers.next() {
                Some(answer) => {
                    self.gate.meter.answered(&answer, false);
                    if let Answer::Hold { hold, replayed: false } = &answer
                        && let Some(place) = queued.command().placing()
                        && hold.state != HoldState::Waiting
                    {
                        self.gate.meter.granted_with_facts(place.whole_lines().len());
                    } else if let Answer::Hold { replayed: false, .. } = &answer
                        && let Some(change) = change_of(queued.command())
                    {
                        self.gate.meter.granted_lines(change.lines.len());
                    }
                    Outcome::Answered(answer)
                }
                None => Outcome::Unknown,
            };
            let reply = Reply { outcome, commit: commit.clone(), leader };
            self.gate.answer(&queued, reply);
            self.gate.settle(&claim);
        }
    }

    /// Resolves entries whose results were lost. Such an entry is decided once an entry of a
    /// greater leader id is applied, and the receipts then show its outcome.
    fn resolve_in_doubt(&mut self) {
        let applied = self.group.replica().read().applied;
        let Some(applied) = applied else { return };
        let is_decided = |entry: &ProposedEntry| entry.leader < applied.leader;
        while let Some(at) = self.proposed.iter().position(is_decided) {
            let Some(entry) = self.proposed.remove(at) else { return };
            for AdmittedCommand { queued, claim } in entry.commands {
                self.answer_from_receipt(&queued);
                self.gate.settle(&claim);
            }
        }
    }

    fn answer_from_receipt(&mut self, queued: &QueuedStatement) {
        let command = queued.command();
        match receipt_of(self.group.replica(), command) {
            Some((answer, position)) => {
                self.gate.meter.answered(&answer, false);
                let outcome = Outcome::Answered(answer);
                let reply = reply_at(outcome, self.gate.shard, Some(position));
                self.gate.answer(queued, reply);
            }
            // No receipt exists, so the command had no effect and never will. The next leader can
            // answer it.
            None if command.is_keyed() => {
                self.gate.answer(queued, Reply::paused(PauseReason::Moving));
            }
            // A command without a key leaves no receipt, so it may have taken effect.
            None => self.gate.answer(queued, Reply::bare(Outcome::Unknown)),
        }
    }
}

pub(crate) mod backlog;
mod linger;
mod load;
mod queue_age;
#[cfg(test)]
mod tests;
