//! The door of one HTTP thread: decides which new work starts while the thread is behind.
//!
//! A thread runs its tasks in the order in which they become ready, so a confirm would wait behind
//! every placement of a crowd. The door keeps that queue short. A *turn* is one poll of the
//! sockets, with all tasks that were ready then. While turns are short, everything passes. Once a
//! turn is long, new placements and reads wait in the door's own line, and each turn starts only a
//! few of them. All other calls skip the door, and so go first. New work also waits while the
//! leader is too slow for the placements in progress (`window.rs`). Otherwise the thread never
//! idles while a line has waiters, so waiting lowers no rate.
//!
//! A thread is *overloaded* if its delay stays above a target (`overload.rs`). Only then is a
//! request shed, and only if it has waited for half of its deadline: a later grant could reach a
//! caller who has left. The 503 leaves at three quarters of the deadline, and closes the
//! connection. The retry must then pass the kernel's backlog, where waiting costs nothing.
//!
//! Shedding is safe, because a request passes the door before its handler sends anything to a
//! shard. The 503 says that this try took nothing, and it is no refusal of the key.

pub(super) mod figures;
mod line;
mod overload;
pub(super) mod scans;
mod standstill;
#[cfg(test)]
mod tests;
pub(super) mod triage;
mod window;

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot};

use self::figures::{DoorFigures, ThreadFigures};
use self::line::{Class, FairLine};
use self::overload::OverloadState;
use self::triage::{Work, WorkKind};
use self::window::{Started, Window};
use super::server::poll_sockets;
use crate::runtime::{self, Instant, time_between};

/// The age of a turn from which new work waits in line. It exceeds the turns of a thousand busy
/// connections, which therefore pay nothing for the door.
const TURN_MAX: Duration = Duration::from_millis(25);
/// The cost of a single request. Each turn starts 16: more would delay the confirms, and fewer
/// would share the cost of a turn and of a message to the leader among too few.
const REQUEST_COST: u32 = 4;
const COST_PER_TURN: i64 = 16 * REQUEST_COST as i64;
/// The cost of a placement that is refused. It needs no log entry and no confirm, and its true
/// answer ends its retries. So a turn starts four times as many of a sold-out item.
const REFUSAL_COST: u32 = 1;
/// The longest wait after which an overloaded thread starts a request, whatever its deadline.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The interval at which an idle thread measures its waiters, or checks that an overload has ended.
const IDLE_CHECK: Duration = Duration::from_millis(50);

tokio::task_local! {
    /// The door of the connection that this task serves.
    static DOOR: Arc<Door>;
}

/// A request that wants to start.
#[derive(Debug, Clone, Copy)]
pub(super) struct DoorTicket {
    class: Class,
    work: Work,
    arrived: Instant,
    deadline: Instant,
}

impl DoorTicket {
    fn new(work: Work, tenant: &str, arrived: Instant, deadline: Instant) -> DoorTicket {
        DoorTicket { class: Class::of((tenant, work.kind)), work, arrived, deadline }
    }

    /// Returns the longest wait after which an overloaded thread starts the request.
    fn patience(&self) -> Duration {
        WAIT_MAX.min(time_between(self.arrived, self.deadline) / 2)
    }
}

/// The right of a request to run. A placement counts in the window until its pass is dropped.
pub(crate) struct Pass {
    door: Arc<Door>,
    started: Option<Started>,
    /// The estimated arrival, if the request has waited.
    waited_since: Option<Instant>,
    status: Option<StatusCode>,
}

impl Pass {
    /// Ends the request with the status of its response.
    pub(crate) fn end(mut self, status: StatusCode) {
        self.status = Some(status);
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        let mut state = self.door.state.lock();
        if let Some(started) = self.started {
            state.window.end(started, self.status, runtime::now());
        }
        if self.waited_since.is_some() && self.status == Some(StatusCode::CONFLICT) {
            state.refund += i64::from(REQUEST_COST - REFUSAL_COST);
        }
        if !state.requests.is_empty() {
            self.door.used.notify_one();
        }
    }
}

struct WaitingRequest {
    ticket: DoorTicket,
    start: oneshot::Sender<Pass>,
}

/// One thread's door. [`Door::run`] must run on that thread.
pub(super) struct Door {
    state: Mutex<DoorState>,
    /// Wakes [`Door::run`] at the first use in a turn.
    used: Notify,
    turn_ended: Notify,
    /// The places of the costly reads that run.
    scans: Arc<Semaphore>,
    figures: ThreadFigures,
}

#[derive(Default)]
struct DoorState {
    /// `None` while the door is not in use.
    turn_began: Option<Instant>,
    last_turn: Duration,
    requests: FairLine<WaitingRequest>,
    /// The cost that may still start. A large batch makes it negative for some turns.
    allowance: i64,
    /// The cost that refusals have given back in this turn.
    refund: i64,
    /// The time since which the thread has left connections in the kernel's backlog.
    backlog_since: Option<Instant>,
    overload: OverloadState,
    window: Window,
}

/// The state of the door as one request finds it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Approach {
    /// Whether the request may start without a wait.
    pub(super) is_clear: bool,
    /// The time for which the request may have lain unread in its socket.
    pub(super) lag: Duration,
}

impl Door {
    pub(super) fn new(node: &Arc<DoorFigures>) -> Door {
        Door {
            state: Mutex::default(),
            used: Notify::new(),
            turn_ended: Notify::new(),
            scans: Arc::new(Semaphore::new(scans::SCANS_MAX)),
            figures: node.add_thread(),
        }
    }

    /// Runs a connection, whose handlers then find this door.
    pub(super) fn serve<F: Future>(
        self: Arc<Self>,
        connection: F,
    ) -> impl Future<Output = F::Output> {
        DOOR.scope(self, connection)
    }

    /// Returns the door of the running handler. A router without our server has none.
    fn of_task() -> Option<Arc<Door>> {
        DOOR.try_with(Arc::clone).ok()
    }

    /// Notes new work in this turn, and returns whether it must wait.
    pub(super) fn approach(&self, now: Instant) -> Approach {
        let mut state = self.state.lock();
        if state.turn_began.is_none() {
            self.used.notify_one();
        }
        let turn = time_between(*state.turn_began.get_or_insert(now), now);
        let lag = turn.max(state.last_turn);
        let is_clear = lag < TURN_MAX && state.requests.is_empty() && state.window.has_room();
        Approach { is_clear, lag }
    }

    /// Returns how long the oldest request of a class has waited.
    fn wait_of(&self, class: Class, now: Instant) -> Duration {
        let state = self.state.lock();
        let oldest = state.requests.oldest_of(class);
        oldest.map_or(Duration::ZERO, |oldest| time_between(oldest.ticket.arrived, now))
    }

    pub(super) fn is_overloaded(&self) -> bool {
        self.state.lock().overload.is_overloaded()
    }

    /// Lets a request start without a wait.
    fn pass(self: &Arc<Self>, work: Work, now: Instant) -> Pass {
        self.state.lock().pass(self, work, None, now)
    }

    /// Waits in line. Returns `None` if the request is shed. [`Door::approach`] must come first.
    pub(super) async fn wait(self: &Arc<Self>, ticket: DoorTicket) -> Option<Pass> {
        let started = self.join_line(ticket);
        let answer_at = ticket.arrived + ticket.patience() * 3 / 2;
        match runtime::timeout_at(answer_at, started).await {
            Ok(Ok(pass)) => Some(pass),
            // The door has passed the request over.
            Ok(Err(_)) => {
                runtime::sleep_until(answer_at).await;
                None
            }
            Err(_) if self.is_overloaded() => None,
            // A stall of the machine or a short burst is no overload.
            Err(_) => {
                let waited_since = Some(ticket.arrived);
                Some(self.state.lock().pass(self, ticket.work, waited_since, runtime::now()))
            }
        }
    }

    /// Returns the channel for the request's pass. It closes if the request is passed over.
    fn join_line(&self, ticket: DoorTicket) -> oneshot::Receiver<Pass> {
        let (start, started) = oneshot::channel();
        self.state.lock().requests.push(ticket.class, WaitingRequest { ticket, start });
        started
    }

    /// Returns whether requests wait in line.
    pub(super) fn has_line(&self) -> bool {
        !self.state.lock().requests.is_empty()
    }

    /// Notes since when connections have been waiting in the kernel's backlog, if any have.
    pub(super) fn note_backlog(&self, since: Option<Instant>) {
        self.state.lock().backlog_since = since;
    }

    pub(super) fn backlog_since(&self) -> Option<Instant> {
        self.state.lock().backlog_since
    }

    /// Returns the length of the last turn, or zero if the thread has caught up.
    pub(super) fn last_turn(&self) -> Duration {
        self.state.lock().last_turn
    }

    /// Waits until all tasks that are ready now have run.
    pub(super) async fn next_turn(&self) {
        let ended = self.turn_ended.notified();
        self.approach(runtime::now());
        ended.await;
    }

    /// Ends one turn after another. It sleeps while it has nothing to start or to measure.
    pub(super) async fn run(self: &Arc<Self>) {
        loop {
            poll_sockets().await;
            let next = self.end_turn(runtime::now());
            self.turn_ended.notify_waiters();
            match next {
                NextTurn::AtOnce => {}
                NextTurn::Soon => drop(runtime::timeout(IDLE_CHECK, self.used.notified()).await),
                NextTurn::AtNextUse => self.used.notified().await,
            }
        }
    }

    /// Measures the turn, and starts the next waiters.
    fn end_turn(self: &Arc<Self>, now: Instant) -> NextTurn {
        let mut state = self.state.lock();
        let turn = state.turn_began.map_or(Duration::ZERO, |began| time_between(began, now));
        let requests = state.requests.oldest().map(|waiting| waiting.ticket.arrived);
        let oldest = requests.chain(state.backlog_since).min();
        let delay = oldest.map_or(Duration::ZERO, |at| time_between(at, now)).max(turn);
        let verdict = state.overload.after(delay, now);
        let begins = verdict.is_overloaded() && !state.overload.is_overloaded();
        if !(begins && self.figures.is_catching_up(now)) {
            state.overload = verdict;
        }
        self.figures.note_turn(delay, state.overload.is_overloaded());

        let starts = state.take_starts(self, now);
        let can_start_more = state.window.has_room() && !state.requests.is_empty();
        // The next requests may have waited during a long turn.
        let next = if can_start_more || turn >= TURN_MAX {
            NextTurn::AtOnce
        } else if state.overload == OverloadState::Calm && state.requests.is_empty() {
            NextTurn::AtNextUse
        } else {
            NextTurn::Soon
        };
        state.turn_began = (next == NextTurn::AtOnce).then_some(now);
        state.last_turn = if next == NextTurn::AtOnce { turn } else { Duration::ZERO };
        // A pass that nobody takes locks the state again.
        drop(state);
        for (start, pass) in starts {
            start.send(pass).ok();
        }
        next
    }
}

/// When the door's task must run again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NextTurn {
    AtOnce,
    /// At the next use, or after [`IDLE_CHECK`].
    Soon,
    AtNextUse,
}

impl DoorState {
    fn pass(
        &mut self,
        door: &Arc<Door>,
        work: Work,
        waited_since: Option<Instant>,
        now: Instant,
    ) -> Pass {
        // A read may take long without any queue.
        let started = (work.kind == WorkKind::Placement).then(|| self.window.start(work.size, now));
        Pass { door: Arc::clone(door), started, waited_since, status: None }
    }

    /// Takes the requests that start in the next turn from the line.
    fn take_starts(
        &mut self,
        door: &Arc<Door>,
        now: Instant,
    ) -> Vec<(oneshot::Sender<Pass>, Pass)> {
        self.allowance = self.allowance.min(0) + COST_PER_TURN + std::mem::take(&mut self.refund);
        let is_overloaded = self.overload.is_overloaded();
        let is_passed_over = |WaitingRequest { ticket, start }: &WaitingRequest| {
            let has_waited_too_long = time_between(ticket.arrived, now) > ticket.patience();
            start.is_closed() || (is_overloaded && has_waited_too_long)
        };
        self.requests.drop_oldest_while(is_passed_over);
        let mut starts = Vec::new();
        while self.allowance > 0
            && self.window.has_room()
            && let Some(waiting) = self.requests.pop_oldest()
        {
            if !is_passed_over(&waiting) {
                let DoorTicket { work, arrived, .. } = waiting.ticket;
                self.allowance -= i64::from(work.size * REQUEST_COST);
                starts.push((waiting.start, self.pass(door, work, Some(arrived), now)));
            }
        }
        starts
    }
}
