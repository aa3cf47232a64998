//! The connections to one node, and the requests that wait for one.
//!
//! A request that finds no idle connection dials, and meanwhile takes any that is freed. Urgent
//! requests come first for every connection, even one that a placement has dialled. hyper-util's
//! pool cannot do that: it has one queue, and hides its idle connections.

mod idle;
mod nodes;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::{Either, select};
use http::Uri;
use http_body_util::Full;
use hyper::client::conn::http1;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use self::idle::{IDLE_TIMEOUT, IdleConnections};
pub(super) use self::nodes::NodePools;
use super::connector::{BoxError, Connector, DialTurn};
use super::urgency::Urgency;
use crate::runtime::{now, sleep, spawn};

type RequestSender = http1::SendRequest<Full<Bytes>>;

/// The connections to one node.
#[derive(Debug)]
pub(super) struct NodePool {
    connector: Connector,
    state: Mutex<PoolState>,
}

#[derive(Debug, Default)]
struct PoolState {
    idle: IdleConnections,
    /// The requests without a connection, in the order of their turns.
    waiting: BTreeMap<PoolTicket, oneshot::Sender<LentConnection>>,
    next_number: u64,
    urgent_loans: LoanCounter,
    ordinary_loans: LoanCounter,
    answer_count: u64,
}

/// A request's place in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PoolTicket {
    urgency: Urgency,
    number: u64,
}

/// A connection that one request uses. It closes unless the request gives it back.
#[derive(Debug)]
pub(super) struct LentConnection {
    pub(super) sender: RequestSender,
    /// False if the connection was opened for this request.
    pub(super) is_reused: bool,
    _loan: LoanCounter,
}

/// Counts its clones, so that a connection that is dropped needs no lock to end its loan.
#[derive(Debug, Clone, Default)]
struct LoanCounter(Arc<()>);

impl LoanCounter {
    fn count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

impl NodePool {
    fn new(connector: Connector) -> NodePool {
        NodePool { connector, state: Mutex::default() }
    }

    /// Returns an idle connection, or else the first that is freed or opened for this request.
    ///
    /// # Errors
    ///
    /// The failure of the request's own dial.
    pub(super) async fn lend(
        self: &Arc<Self>,
        origin: &Uri,
        urgency: Urgency,
    ) -> Result<LentConnection, BoxError> {
        let mut waiter = {
            let mut state = self.state.lock();
            if let Some(sender) = state.idle.take(urgency) {
                return Ok(state.lend(sender, urgency, true));
            }
            let (reply, connection) = oneshot::channel();
            let ticket = state.enqueue(urgency, reply);
            PoolWaiter { pool: self, ticket, connection }
        };
        loop {
            let dialling = Box::pin(self.dial(origin, waiter.ticket));
            match select(&mut waiter.connection, dialling).await {
                Either::Left((connection, _)) => return Ok(connection?),
                Either::Right((Err(error), _)) => return Err(error),
                // The connection has gone to this request, or to an urgent one.
                Either::Right((Ok(()), _)) => {}
            }
        }
    }

    /// Opens a connection. A dial that has had its turn goes on without its request.
    async fn dial(self: &Arc<Self>, origin: &Uri, dialler: PoolTicket) -> Result<(), BoxError> {
        let turn = self.connector.wait_for_turn(origin, dialler.urgency).await?;
        let opening = spawn(Arc::clone(self).open(turn, dialler));
        opening.await.map_err(|error| error.to_string())?
    }

    async fn open(self: Arc<Self>, turn: DialTurn, dialler: PoolTicket) -> Result<(), BoxError> {
        let stream = self.connector.clone().open(turn).await?;
        let (sender, connection) = http1::handshake(stream).await?;
        let pool = Arc::downgrade(&self);
        drop(spawn(async move {
            // The request in flight gets the connection's error.
            select(connection, pin!(prune_regularly(pool))).await;
        }));
        self.state.lock().add_new(sender, dialler);
        Ok(())
    }

    /// Notes an answer. If it `needs_reserve`, idle connections are left to urgent calls.
    pub(super) fn note_answer(&self, needs_reserve: bool) {
        let mut state = self.state.lock();
        state.answer_count += 1;
        if needs_reserve {
            let loan_count = state.urgent_loans.count() + state.ordinary_loans.count();
            let request_count = loan_count + state.waiting.len();
            state.idle.reserve_for(request_count);
        }
    }

    /// Takes back a connection that is ready for another request.
    pub(super) fn give_back(&self, connection: LentConnection) {
        self.state.lock().add(connection.sender);
    }

    pub(super) fn answer_count(&self) -> u64 {
        self.state.lock().answer_count
    }

    /// Closes the idle connections that a request of this urgency may use.
    pub(super) fn close_idle(&self, urgency: Urgency) {
        self.state.lock().idle.close(urgency);
    }

    /// Returns whether an urgent call can expect a connection without a dial. The connection of a
    /// placement does not count, because the node may shed that placement.
    pub(super) fn is_connected(&self) -> bool {
        let mut state = self.state.lock();
        state.urgent_loans.count() > 0 || state.idle.count_for(Urgency::Urgent) > 0
    }
}

impl PoolState {
    fn enqueue(&mut self, urgency: Urgency, reply: oneshot::Sender<LentConnection>) -> PoolTicket {
        self.next_number += 1;
        let ticket = PoolTicket { urgency, number: self.next_number };
        self.waiting.insert(ticket, reply);
        ticket
    }

    /// Gives a new connection to its dialler, unless a more urgent request waits. It does not fill
    /// the reserve first, which would cost one placement several dials.
    fn add_new(&mut self, sender: RequestSender, dialler: PoolTicket) {
        let is_outranked = self.next_ticket().is_some_and(|next| next.urgency < dialler.urgency);
        if self.waiting.contains_key(&dialler) && !is_outranked {
            self.hand_over(sender, dialler, false);
        } else {
            self.add(sender);
        }
    }

    /// Adds an idle connection, and serves the next request if the reserve allows it.
    fn add(&mut self, sender: RequestSender) {
        self.idle.push(sender);
        if let Some(ticket) = self.next_ticket()
            && let Some(sender) = self.idle.take(ticket.urgency)
        {
            self.hand_over(sender, ticket, true);
        }
    }

    fn next_ticket(&self) -> Option<PoolTicket> {
        self.waiting.keys().next().copied()
    }

    fn hand_over(&mut self, sender: RequestSender, ticket: PoolTicket, is_reused: bool) {
        let reply = self.waiting.remove(&ticket).expect("the caller has found the ticket");
        let connection = self.lend(sender, ticket.urgency, is_reused);
        reply.send(connection).expect("a waiter leaves the queue before it drops its receiver");
    }

    fn lend(&self, sender: RequestSender, urgency: Urgency, is_reused: bool) -> LentConnection {
        let loans = match urgency {
            Urgency::Urgent => &self.urgent_loans,
            Urgency::Ordinary => &self.ordinary_loans,
        };
        LentConnection { sender, is_reused, _loan: loans.clone() }
    }
}

/// A request in the queue. When it is dropped, it passes on a connection that came too late.
struct PoolWaiter<'a> {
    pool: &'a NodePool,
    ticket: PoolTicket,
    connection: oneshot::Receiver<LentConnection>,
}

impl Drop for PoolWaiter<'_> {
    fn drop(&mut self) {
        let mut state = self.pool.state.lock();
        state.waiting.remove(&self.ticket);
        if let Ok(unused) = self.connection.try_recv() {
            state.add(unused.sender);
        }
    }
}

/// Closes expired connections even if no request comes. It never ends.
async fn prune_regularly(pool: Weak<NodePool>) {
    loop {
        sleep(IDLE_TIMEOUT).await;
        if let Some(pool) = pool.upgrade() {
            pool.state.lock().idle.prune(now());
        }
    }
}
