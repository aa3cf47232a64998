//! The calls that wait for a shard, kept separately by each thread that serves requests.
//!
//! All statements from one turn of the event loop go to a shard as *one* message, and a commit's
//! replies return as one message. Deadlines and the quorum watchdog run on the caller's thread, so
//! they work when the shard's thread is stuck. An abandoned statement is reported as rejected if it
//! was still queued, and as unknown once it was proposed.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_ledger::{NodeId, PauseReason, ShardId};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};

use super::call::{
    Addressed, CallBatch, CallTrace, GateLane, Inbox, QueuedStatement, ReplyAddress, ShardCall,
    StatementStage, StatementStages,
};
use super::meter::{LaneLimits, Meter};
use super::request::{Outcome, Reply};
use crate::peer::Link;
use crate::runtime::{self, Instant, time_between};

/// The longest time for which the watchdog overlooks a timeout or a lost quorum.
pub(crate) const WATCH_INTERVAL: Duration = Duration::from_millis(10);
/// The allowance for timer resolution and for delivering the reply.
const REPLY_MARGIN: Duration = Duration::from_millis(2);

/// The maximum number of pending calls per thread.
const OUTSTANDING_MAX: usize = 1 << 16;

/// Returns a shard's `Fence::fresh_for`.
type FreshnessCheck = Arc<dyn Fn(ShardId) -> Duration + Send + Sync>;

/// The sending side of a local shard's queue.
#[derive(Debug, Clone)]
pub(crate) struct ShardSender {
    pub(crate) shard: ShardId,
    pub(crate) deliveries: mpsc::Sender<CallBatch>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) lanes: LaneLimits,
}

#[derive(Debug)]
struct CallSlot {
    generation: u32,
    waiting: Option<PendingCall>,
}

#[derive(Debug)]
struct PendingCall {
    /// The timeout, early enough for the reply to meet the caller's deadline.
    until: Instant,
    call: Arc<ShardCall>,
    replies: Vec<Option<Reply>>,
    missing: usize,
    answer: oneshot::Sender<Vec<Reply>>,
}

#[derive(Debug, Default)]
struct CallSlots {
    slots: Vec<CallSlot>,
    free: Vec<u32>,
    outstanding: usize,
    /// A lower bound on the timeouts of all pending calls.
    earliest: Option<Instant>,
    /// The watchdog's next check. It plans none while no call is pending.
    next_check: Option<Instant>,
}

/// A submitted call, and the channel that delivers its replies in order.
#[derive(Debug)]
pub(crate) struct SentCall {
    pub(crate) call: Arc<ShardCall>,
    pub(crate) answers: oneshot::Receiver<Vec<Reply>>,
}

#[derive(Debug, Default)]
struct UnsentStatements {
    statements: BTreeMap<ShardId, Vec<QueuedStatement>>,
    flush_scheduled: bool,
}

#[derive(Debug)]
pub(crate) struct PendingCalls {
    inbox: Inbox,
    slots: Mutex<CallSlots>,
    outbox: Mutex<UnsentStatements>,
    senders: Vec<ShardSender>,
    /// Makes the watchdog plan its next check again.
    watchdog: Arc<Notify>,
    /// This thread's connections to other nodes: for forwarding, and for a shard's history.
    pub(crate) links: Mutex<BTreeMap<(NodeId, Option<ShardId>), Link>>,
}

impl PendingCalls {
    /// Starts the reply task and the watchdog on this thread's runtime.
    pub(crate) fn open(senders: Vec<ShardSender>, fresh_for: FreshnessCheck) -> Arc<Self> {
        let (sender, answers) = mpsc::channel(OUTSTANDING_MAX);
        let calls = Arc::new(PendingCalls {
            inbox: Inbox { sender },
            slots: Mutex::default(),
            outbox: Mutex::default(),
            senders,
            watchdog: Arc::default(),
            links: Mutex::default(),
        });
        let receive = Self::receive(Arc::downgrade(&calls), answers);
        runtime::spawn(runtime::vital::task("the reply task", receive));
        let watch = Self::watch(Arc::downgrade(&calls), fresh_for);
        runtime::spawn(runtime::vital::task("the deadline watch", watch));
        calls
    }

    /// Returns whether the runtime has ended, so that no more replies can arrive.
    pub(crate) fn is_closed(&self) -> bool {
        self.inbox.sender.is_closed()
    }

    /// Submits statements. Returns `None`, without submitting any, if too many calls are pending.
    pub(crate) fn send(
        self: &Arc<Self>,
        statements: Vec<Addressed>,
        deadline: Instant,
    ) -> Option<SentCall> {
        let count = statements.len();
        let stages = StatementStages::new(count);
        let inbox = self.inbox.clone();
        let sent_at = runtime::now();
        let until = timeout_instant(sent_at, deadline);
        let (answer, answers) = oneshot::channel();
        let mut slots = self.slots.lock();
        let slot = slots.reserve()?;
        let trace = CallTrace::begin();
        let call = Arc::new(ShardCall { statements, stages, inbox, slot, sent_at, trace });
        let replies = std::iter::repeat_with(|| None).take(count).collect();
        let waiting =
            PendingCall { until, call: Arc::clone(&call), replies, missing: count, answer };
        slots.fill(slot.0, waiting);
        if slots.next_check.is_none_or(|at| at > until + WATCH_INTERVAL) {
            self.watchdog.notify_one();
        }
        drop(slots);
        if needs_own_timer(sent_at, deadline) {
            runtime::spawn(PendingCalls::time_out_at(Arc::downgrade(self), slot, until));
        }
        let mut refused = Vec::new();
        let mut outbox = self.outbox.lock();
        let queued_in = |positions: std::ops::Range<u32>| {
            positions.map(|position| QueuedStatement { call: Arc::clone(&call), position })
        };
        // Neighbouring statements usually share a shard and lane, so reserve room for whole runs.
        let mut position = 0;
        let kind = |addressed: &Addressed| (addressed.shard, GateLane::of(&addressed.statement));
        for run in call.statements.chunk_by(|one, next| kind(one) == kind(next)) {
            let (shard, lane) = kind(&run[0]);
            let end = position + u32::try_from(run.len()).unwrap_or(u32::MAX);
            let (entered, outcome) = match self.senders.get(usize::from(shard.0)) {
                Some(sender) => {
                    (sender.meter.enter(lane, run.len() as u64, sender.lanes), Outcome::Overloaded)
                }
                None => (0, Outcome::Paused(PauseReason::Restoring)),
            };
            let first_shed = position + u32::try_from(entered).unwrap_or(u32::MAX);
            if entered > 0 {
                outbox.statements.entry(shard).or_default().extend(queued_in(position..first_shed));
            }
            let out = queued_in(first_shed..end);
            refused
                .extend(out.map(|queued| (queued.reply_address(), Reply::bare(outcome.clone()))));
            position = end;
        }
        if !outbox.flush_scheduled && !outbox.statements.is_empty() {
            outbox.flush_scheduled = true;
            runtime::spawn(PendingCalls::flush(Arc::clone(self)));
        }
        drop(outbox);
        if !refused.is_empty() {
            self.deliver(refused);
        }
        Some(SentCall { call, answers })
    }

    /// Yields so that other tasks can add statements, then sends one message per shard.
    async fn flush(self: Arc<Self>) {
        runtime::yield_now().await;
        let statements = {
            let mut outbox = self.outbox.lock();
            outbox.flush_scheduled = false;
            std::mem::take(&mut outbox.statements)
        };
        for (shard, statements) in statements {
            let sender = &self.senders[usize::from(shard.0)];
            let sent = sender.deliveries.try_send(CallBatch { statements });
            if let Err(error) = sent {
                let outcome = match &error {
                    mpsc::error::TrySendError::Full(_) => Outcome::Overloaded,
                    mpsc::error::TrySendError::Closed(_) => Outcome::Paused(PauseReason::Restoring),
                };
                let statements = error.into_inner().statements;
                let shed = statements.into_iter().map(|queued| {
                    sender.meter.leave(queued.lane(), 1);
                    (queued.reply_address(), Reply::bare(outcome.clone()))
                });
                let shed: Vec<_> = shed.collect();
                self.deliver(shed);
            }
        }
    }

    fn deliver(&self, answers: Vec<(ReplyAddress, Reply)>) {
        let mut slots = self.slots.lock();
        for (reply_address, reply) in answers {
            slots.answer(reply_address, reply);
        }
    }

    async fn receive(calls: Weak<Self>, mut answers: mpsc::Receiver<Vec<(ReplyAddress, Reply)>>) {
        while let Some(message) = answers.recv().await {
            let Some(calls) = calls.upgrade() else { return };
            calls.deliver(message);
        }
    }

    /// Times out one call at `until`, unless it has completed.
    async fn time_out_at(calls: Weak<Self>, (at, generation): (u32, u32), until: Instant) {
        runtime::sleep_until(until).await;
        let Some(calls) = calls.upgrade() else { return };
        let mut slots = calls.slots.lock();
        if slots.slots[at as usize].generation == generation {
            slots.time_out_slot(at, runtime::now(), &[], &calls.senders);
        }
    }

    /// The watchdog: fails calls that are late, or are queued for a shard that has lost its quorum.
    async fn watch(calls: Weak<Self>, fresh_for: FreshnessCheck) {
        while let Some(calls) = calls.upgrade() {
            let next = calls.check(&fresh_for);
            let woken = Arc::clone(&calls.watchdog);
            drop(calls);
            match next {
                Some(at) => runtime::timeout_at(at, woken.notified()).await.unwrap_or_default(),
                None => woken.notified().await,
            }
        }
    }

    /// Runs the watchdog's check if it is due, and returns the time of the next one.
    fn check(&self, fresh_for: &FreshnessCheck) -> Option<Instant> {
        let fresh: Vec<_> = self.senders.iter().map(|sender| fresh_for(sender.shard)).collect();
        let paused: Vec<_> = fresh.iter().map(Duration::is_zero).collect();
        let mut slots = self.slots.lock();
        let now = runtime::now();
        let is_due = slots.next_check.take_if(|at| *at <= now).is_some();
        if is_due && slots.needs_scan(now, &paused) {
            slots.time_out(now, &paused, &self.senders);
        }
        if slots.outstanding == 0 {
            slots.earliest = None;
        }
        let wait = slots.earliest.map(|at| fresh.into_iter().fold(time_between(now, at), Ord::min));
        let needed = wait.map(|wait| now + wait.max(WATCH_INTERVAL));
        slots.next_check = slots.next_check.into_iter().chain(needed).min();
        slots.next_check
    }
}

impl Drop for PendingCalls {
    /// Ends the watchdog, which keeps the shards alive.
    fn drop(&mut self) {
        self.watchdog.notify_one();
    }
}

/// Returns whether a deadline is so close that the watchdog could miss it.
fn needs_own_timer(now: Instant, deadline: Instant) -> bool {
    deadline < now + 2 * (WATCH_INTERVAL + REPLY_MARGIN)
}

/// Returns a call's timeout: one watchdog interval before its deadline, or just before it if the
/// call has its own timer.
fn timeout_instant(now: Instant, deadline: Instant) -> Instant {
    if !needs_own_timer(now, deadline) {
        return deadline - (WATCH_INTERVAL + REPLY_MARGIN);
    }
    let left = time_between(now, deadline);
    now + left.saturating_sub(REPLY_MARGIN.min(left / 4))
}

impl CallSlots {
    /// Reserves a slot. [`CallSlots::fill`] must follow.
    fn reserve(&mut self) -> Option<(u32, u32)> {
        if self.outstanding >= OUTSTANDING_MAX {
            return None;
        }
        if self.free.is_empty() {
            self.free.push(u32::try_from(self.slots.len()).ok()?);
            self.slots.push(CallSlot { generation: 0, waiting: None });
        }
        let at = self.free.pop()?;
        Some((at, self.slots[at as usize].generation))
    }

    fn fill(&mut self, at: u32, waiting: PendingCall) {
        self.outstanding += 1;
        let until = waiting.until;
        self.earliest = Some(self.earliest.map_or(until, |earliest| earliest.min(until)));
        self.slots[at as usize].waiting = Some(waiting);
    }

    fn answer(&mut self, reply_address: ReplyAddress, reply: Reply) {
        let Some(slot) = self.slots.get_mut(reply_address.slot as usize) else { return };
        if slot.generation != reply_address.generation {
            return;
        }
        let Some(waiting) = &mut slot.waiting else { return };
        let position = &mut waiting.replies[reply_address.position as usize];
        if position.is_none() {
            *position = Some(reply);
            waiting.missing -= 1;
        }
        if waiting.missing == 0 {
            self.close(reply_address.slot);
        }
    }

    fn close(&mut self, at: u32) {
        let slot = &mut self.slots[at as usize];
        let Some(waiting) = slot.waiting.take() else { return };
        slot.generation = slot.generation.wrapping_add(1);
        self.free.push(at);
        self.outstanding -= 1;
        let replies = waiting.replies.into_iter().map(|reply| reply.unwrap_or_else(Reply::unknown));
        // The caller may have disconnected. That does not cancel its write.
        waiting.answer.send(replies.collect()).ok();
    }

    /// Returns whether any call may need to fail. This avoids scanning thousands of healthy calls.
    fn needs_scan(&self, now: Instant, paused: &[bool]) -> bool {
        let is_late = self.earliest.is_some_and(|earliest| now >= earliest);
        self.outstanding > 0 && (is_late || paused.contains(&true))
    }

    fn time_out(&mut self, now: Instant, paused: &[bool], senders: &[ShardSender]) {
        self.earliest = None;
        for at in 0..u32::try_from(self.slots.len()).unwrap_or(u32::MAX) {
            if let Some(again) = self.time_out_slot(at, now, paused, senders) {
                self.earliest = Some(self.earliest.map_or(again, |earliest| earliest.min(again)));
            }
        }
    }

    /// Fails a call's late or paused statements. Returns the next check time if the call is still
    /// pending.
    fn time_out_slot(
        &mut self,
        at: u32,
        now: Instant,
        paused: &[bool],
        senders: &[ShardSender],
    ) -> Option<Instant> {
        let waiting = self.slots.get_mut(at as usize)?.waiting.as_mut()?;
        let late = now >= waiting.until;
        for position in 0..waiting.replies.len() {
            if waiting.replies[position].is_some() {
                continue;
            }
            let shard = usize::from(waiting.call.statements[position].shard.0);
            let stale = paused.get(shard).copied().unwrap_or(false);
            let outcome = abandon(&waiting.call.stages, position, late, stale);
            let Some(outcome) = outcome else { continue };
            if let Some(sender) = senders.get(shard) {
                sender.meter.count_failure(&outcome);
            }
            waiting.replies[position] = Some(Reply::bare(outcome));
            waiting.missing -= 1;
        }
        if waiting.missing == 0 {
            self.close(at);
            return None;
        }
        // A late call that is still pending lost a race with the batcher. Check it on the next
        // scan.
        Some(if late { now } else { waiting.until })
    }
}

/// Abandons a statement if its stage allows that, and returns the outcome to report.
fn abandon(stages: &StatementStages, position: usize, late: bool, stale: bool) -> Option<Outcome> {
    match stages.at(position) {
        StatementStage::Queued if late || stale => {
            let mine = stages.advance(position, StatementStage::Queued, StatementStage::Abandoned);
            let outcome =
                if stale { Outcome::Paused(PauseReason::QuorumLost) } else { Outcome::Late };
            mine.then_some(outcome)
        }
        StatementStage::Joined if late => {
            let mine = stages.advance(position, StatementStage::Joined, StatementStage::Abandoned);
            mine.then_some(Outcome::Unknown)
        }
        StatementStage::Proposed if late => {
            let mine =
                stages.advance(position, StatementStage::Proposed, StatementStage::Abandoned);
            mine.then_some(Outcome::Unknown)
        }
        StatementStage::Queued
        | StatementStage::Joined
        | StatementStage::Proposed
        | StatementStage::Abandoned => None,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::Command;

    use super::*;
    use crate::shard::request::{Consistency, Statement};

    #[test]
    fn a_queued_statement_that_is_given_up_can_never_be_proposed() {
        let stages = StatementStages::new(1);
        let outcome = abandon(&stages, 0, false, true);
        assert_eq!(outcome, Some(Outcome::Paused(PauseReason::QuorumLost)));
        assert!(!stages.advance(0, StatementStage::Queued, StatementStage::Proposed));
    }

    #[test]
    fn a_proposed_statement_is_unknown_at_its_deadline_and_not_before() {
        let stages = StatementStages::new(1);
        assert!(stages.advance(0, StatementStage::Queued, StatementStage::Proposed));
        assert_eq!(abandon(&stages, 0, false, true), None);
        assert_eq!(abandon(&stages, 0, true, true), Some(Outcome::Unknown));
    }

    #[test]
    fn a_statement_that_joined_another_is_unknown_at_its_deadline() {
        let stages = StatementStages::new(1);
        assert!(stages.advance(0, StatementStage::Queued, StatementStage::Joined));
        assert_eq!(abandon(&stages, 0, false, true), None);
        assert_eq!(abandon(&stages, 0, true, false), Some(Outcome::Unknown));
    }

    /// A placement may have only a few milliseconds left after waiting for stock.
    #[test]
    fn a_statement_is_given_up_before_its_deadline_however_little_time_it_has() {
        let now = runtime::now();
        for ms in 0..200 {
            let deadline = now + Duration::from_millis(ms);
            let until = timeout_instant(now, deadline);
            let own = needs_own_timer(now, deadline);
            let looked = if own { until } else { until + WATCH_INTERVAL };
            assert!(looked <= deadline && now <= until, "{ms} ms");
            assert!(ms == 0 || looked < deadline, "{ms} ms: no time to say so");
            assert!(until + Duration::from_micros(ms * 500) >= deadline, "{ms} ms: long before");
        }
    }

    #[test]
    fn watchdog_rests_without_calls_and_wakes_for_an_earlier_deadline_or_a_lost_quorum() {
        crate::raft::fixtures::run(async {
            let (hour, soon) = (Duration::from_secs(3_600), 5 * WATCH_INTERVAL);
            let lost = Outcome::Paused(PauseReason::QuorumLost);
            for (fresh, limit, outcome) in [(hour, soon, Outcome::Late), (soon, hour, lost)] {
                // The shard's thread is stuck: nothing reads its queue.
                let (deliveries, _unread) = mpsc::channel(9);
                let (shard, lanes) = (ShardId(0), LaneLimits { all_max: 9, kept_for_finishes: 1 });
                let sender = ShardSender { shard, deliveries, meter: Arc::default(), lanes };
                let stale_at = runtime::now() + fresh;
                let fresh_for = move |_| time_between(runtime::now(), stale_at);
                let calls = PendingCalls::open(vec![sender], Arc::new(fresh_for));
                let send = |limit| {
                    let (statement, consistency) = (Command::Advance.into(), Consistency::Leader);
                    let statements = vec![Addressed { shard, statement, consistency }];
                    calls.send(statements, runtime::now() + limit).expect("a slot")
                };
                assert_eq!(calls.check(&(Arc::new(fresh_for) as FreshnessCheck)), None);
                let _first = send(hour);
                while matches!(
                    *calls.slots.lock(),
                    CallSlots { next_check: None, outstanding: 1, .. }
                ) {
                    runtime::yield_now().await;
                }
                let replies = runtime::timeout(hour / 60, send(limit).answers).await;
                assert_eq!(replies, Ok(Ok(vec![Reply::bare(outcome)])));
            }
        });
    }

    #[test]
    fn thousands_of_waiting_slots_cost_nothing_until_one_is_late_or_a_quorum_is_lost() {
        crate::raft::fixtures::run(async {
            let now = runtime::now();
            let mut slots = CallSlots::default();
            assert!(!slots.needs_scan(now, &[true]), "nobody waits");
            for after in [50, 30, 40] {
                let (answer, _) = oneshot::channel();
                let statement = Statement::from(Command::Advance);
                let consistency = Consistency::Leader;
                let slot = slots.reserve().expect("a slot");
                let call = Arc::new(ShardCall {
                    statements: vec![Addressed { shard: ShardId(0), statement, consistency }],
                    stages: StatementStages::new(1),
                    inbox: Inbox { sender: mpsc::channel(1).0 },
                    slot,
                    sent_at: now,
                    trace: None,
                });
                let until = now + Duration::from_secs(after);
                let waiting = PendingCall { until, call, replies: vec![None], missing: 1, answer };
                slots.fill(slot.0, waiting);
            }
            assert!(!slots.needs_scan(now, &[false]));
            assert!(slots.needs_scan(now, &[true]));
            let late = now + Duration::from_secs(30);
            assert!(slots.needs_scan(late, &[false]));
            slots.time_out(late, &[false], &[]);
            assert_eq!(slots.outstanding, 2, "one was told");
            assert!(!slots.needs_scan(late, &[false]), "the next is due in ten seconds");
        });
    }
}
