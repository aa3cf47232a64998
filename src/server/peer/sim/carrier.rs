//! The task that delivers one stream's packets, and retransmits them during a partition.

use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::Duration;

use holdfast_ledger::NodeId;

use super::connection::Side;
use super::{SimNetwork, SimState};
use crate::runtime::{self, Instant};

/// The first retransmission delay during a partition. It doubles up to [`RETRANSMIT_MAX`].
pub(super) const RETRANSMIT_MIN: Duration = Duration::from_millis(50);
pub(super) const RETRANSMIT_MAX: Duration = Duration::from_millis(800);

/// Delivers one stream's packets in order, each when it is due.
pub(super) struct Carrier {
    pub(super) network: SimNetwork,
    pub(super) number: u64,
    pub(super) from: Side,
    pub(super) user_timeout: Duration,
}

enum CarrierStep {
    /// Sleep until this time.
    At(Instant),
    /// A packet was delivered; continue with the next.
    Again,
    /// Wait for a packet, or until the acknowledgement deadline if one is set.
    Idle(Option<Instant>),
    /// The stream has ended.
    Over,
}

impl Carrier {
    pub(super) async fn run(self) {
        // The time at which a partition first blocked the next packet, and the next retry delay.
        let mut held: Option<(Instant, Duration)> = None;
        loop {
            match self.step(&mut held) {
                CarrierStep::At(moment) => runtime::sleep_until(moment).await,
                CarrierStep::Again => (),
                CarrierStep::Idle(limit) => self.idle(limit).await,
                CarrierStep::Over => break,
            }
        }
        let mut state = self.network.lock();
        if let Some(connection) = state.connections.get_mut(&self.number) {
            connection.stream(self.from).carried = true;
        }
        state.remove_if_unused(self.number);
    }

    /// Waits until a packet is sent, the connection breaks or `limit` passes.
    async fn idle(&self, limit: Option<Instant>) {
        let mut polled = false;
        let mut wait = Box::pin(async {
            match limit {
                Some(limit) => runtime::sleep_until(limit).await,
                None => std::future::pending().await,
            }
        });
        poll_fn(|cx| {
            let mut state = self.network.lock();
            let Some(connection) = state.connections.get_mut(&self.number) else {
                return Poll::Ready(());
            };
            // The next step determines the cause of the wake-up.
            if std::mem::replace(&mut polled, true) {
                return Poll::Ready(());
            }
            connection.stream(self.from).carrier = Some(cx.waker().clone());
            drop(state);
            wait.as_mut().poll(cx)
        })
        .await;
    }

    fn step(&self, held: &mut Option<(Instant, Duration)>) -> CarrierStep {
        let now = runtime::now();
        let mut state = self.network.lock();
        let state = &mut *state;
        let Some(connection) = state.connections.get_mut(&self.number) else {
            return CarrierStep::Over;
        };
        if connection.is_broken() {
            return CarrierStep::Over;
        }
        let from = connection.node(self.from);
        let to = connection.node(self.from.other());
        let reader_off = connection.is_powered_off(self.from.other());
        let reader_gone = connection.is_closed(self.from.other());
        let stream = connection.stream(self.from);
        let limit = stream.unacknowledged_since.map(|since| since + self.user_timeout);
        if limit.is_some_and(|limit| limit <= now) {
            return self.give_up(state, "nothing is acknowledged");
        }
        let Some(packet) = stream.in_transit.front() else {
            return if stream.end_arrived { CarrierStep::Over } else { CarrierStep::Idle(limit) };
        };
        if packet.due > now && held.is_none() {
            return CarrierStep::At(limit.map_or(packet.due, |limit| limit.min(packet.due)));
        }
        let length = packet.bytes.len();
        if reader_off && state.is_up(to) && !state.is_cut(from, to) {
            // The machine has restarted and lost this connection.
            state.break_connection(self.number, io::ErrorKind::ConnectionReset, "reset by peer");
            return CarrierStep::Over;
        }
        if reader_off || state.is_cut(from, to) || state.link(from, to).drops(length) {
            return self.hold(state, held, now);
        }
        *held = None;
        if state.draw_loss() {
            state.counters.dropped += 1;
            state.break_connection(self.number, io::ErrorKind::ConnectionReset, "lost packets");
            return CarrierStep::Over;
        }
        self.arrive(state, now, reader_gone, (from, to))
    }

    /// Schedules the retransmission of a blocked packet, or times the connection out.
    fn hold(
        &self,
        state: &mut SimState,
        held: &mut Option<(Instant, Duration)>,
        now: Instant,
    ) -> CarrierStep {
        let (since, pause) = *held.get_or_insert_with(|| {
            state.counters.held += 1;
            (now, RETRANSMIT_MIN)
        });
        let limit = since + self.user_timeout;
        if limit <= now {
            return self.give_up(state, "timed out");
        }
        *held = Some((since, (pause * 2).min(RETRANSMIT_MAX)));
        CarrierStep::At((now + pause).min(limit))
    }

    fn give_up(&self, state: &mut SimState, reason: &'static str) -> CarrierStep {
        state.break_connection(self.number, io::ErrorKind::TimedOut, reason);
        CarrierStep::Over
    }

    fn arrive(
        &self,
        state: &mut SimState,
        now: Instant,
        reader_gone: bool,
        (from, to): (NodeId, NodeId),
    ) -> CarrierStep {
        let acknowledged = !state.is_cut(to, from);
        let connection =
            state.connections.get_mut(&self.number).expect("the step found it just above");
        let stream = connection.stream(self.from);
        let length = stream.arrive();
        if acknowledged {
            stream.unacknowledged_since = None;
        } else {
            stream.unacknowledged_since.get_or_insert(now);
        }
        state.counters.delivered += 1;
        state.counters.bytes += length as u64;
        if reader_gone && length > 0 {
            // Data for a closed socket causes a reset.
            state.break_connection(self.number, io::ErrorKind::ConnectionReset, "reset by peer");
            return CarrierStep::Over;
        }
        CarrierStep::Again
    }
}
