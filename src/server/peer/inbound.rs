//! An inbound connection: reads calls and writes answers on the runtime that the service chose.
//!
//! Calls reach the conversation in order of arrival. Reading pauses while too many calls are
//! unanswered or the caller is not reading its answers.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use super::NetworkShared;
use super::counters::add;
use super::frame::{Frame, FrameError, FrameReader, FrameRole};
use super::handshake;
use super::hello::Hello;
use super::listener::Registration;
use super::outbox::Outbox;
use super::service::{Conversation, ReplyQueue, ReplyTo};
use super::timer::DeadlineTimer;
use super::transport::Socket;
use crate::runtime::{self, Instant};

/// One accepted connection.
pub(super) struct InboundConnection {
    network: Arc<NetworkShared>,
    hello: Hello,
    registration: Registration,
    conversation: Box<dyn Conversation>,
    reader: FrameReader,
    outbox: Outbox,
    /// Calls handed to the conversation whose answers are not in the outbox yet.
    in_flight: usize,
    /// The arrival time of the start of a frame that is still incomplete.
    partial_since: Option<Instant>,
    timer: DeadlineTimer,
}

impl InboundConnection {
    /// Makes the serving side of a connection whose hello was accepted.
    pub(super) fn new(
        network: Arc<NetworkShared>,
        hello: Hello,
        registration: Registration,
        conversation: Box<dyn Conversation>,
    ) -> InboundConnection {
        let limit = network.taken_bytes_max.of(hello.lane);
        InboundConnection {
            network,
            hello,
            registration,
            conversation,
            reader: FrameReader::new(limit),
            outbox: Outbox::default(),
            in_flight: 0,
            partial_since: None,
            timer: DeadlineTimer::default(),
        }
    }

    /// Serves until the connection ends or the listener closes.
    pub(super) async fn run(mut self, mut socket: Socket) {
        add(&self.network.counters.accepted, 1);
        let body = handshake::welcome(&self.network);
        self.outbox.push(Frame { role: FrameRole::Welcome, kind: 0, correlation: 0, body });
        let ended = poll_fn(|cx| self.poll(cx, &mut socket)).await;
        let Hello { from, shard, lane, .. } = &self.hello;
        match ended {
            Ok(()) => (),
            Err(error) if error.is_bad_input() => {
                add(&self.network.counters.bad_frames, 1);
                crate::warn!(peer = %from.node, ?shard, ?lane, %error, "invalid peer frame");
            }
            Err(error) => {
                crate::debug!(peer = %from.node, ?shard, ?lane, %error, "a connection ended");
            }
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>, socket: &mut Socket) -> Poll<Result<(), FrameError>> {
        let replies = Arc::clone(&self.registration.replies);
        replies.waker.register(cx.waker());
        loop {
            if replies.is_closed() {
                return Poll::Ready(Ok(()));
            }
            self.load(&replies);
            let counters = &self.network.counters;
            if !self.outbox.is_empty()
                && let Poll::Ready(wrote) = self.outbox.poll_write(cx, socket, counters)
            {
                wrote?;
                // The outbox is empty, so more answers may fit.
                continue;
            }
            // The buffer may hold calls that arrived before reading paused.
            let taken = self.take_calls(&replies)?;
            if self.has_capacity() {
                match self.reader.poll_fill(cx, socket) {
                    Poll::Ready(filled) => {
                        add(&self.network.counters.bytes_in, filled? as u64);
                        continue;
                    }
                    Poll::Pending if taken == 0 => (),
                    Poll::Pending => continue,
                }
            } else if taken > 0 {
                continue;
            }
            return self.poll_frame_limit(cx);
        }
    }

    fn has_capacity(&self) -> bool {
        self.in_flight < self.network.limits.in_flight_max && !self.outbox.is_full()
    }

    /// Moves answers to the outbox.
    fn load(&mut self, replies: &ReplyQueue) {
        if self.outbox.is_full() {
            return;
        }
        let mut loaded = 0;
        replies.drain(|reply| {
            self.in_flight -= usize::from(reply.role != FrameRole::Part);
            self.outbox.push(reply);
            loaded += 1;
            !self.outbox.is_full()
        });
        add(&self.network.counters.frames_out, loaded);
    }

    /// Passes complete calls to the conversation, up to the limit. Returns their number.
    fn take_calls(&mut self, replies: &Arc<ReplyQueue>) -> Result<usize, FrameError> {
        let mut taken = 0;
        while self.has_capacity() {
            let Some(Frame { role, kind, correlation, body }) = self.reader.next_frame()? else {
                break;
            };
            if role != FrameRole::Call {
                return Err(FrameError::UnexpectedRole(role));
            }
            taken += 1;
            self.in_flight += 1;
            let reply = ReplyTo::new(Arc::clone(replies), kind, correlation);
            self.conversation.frame(kind, body, reply);
        }
        add(&self.network.counters.frames_in, taken as u64);
        // The frame timeout does not run while this side has paused reading.
        self.partial_since = match self.partial_since {
            _ if !self.reader.has_partial_frame() || !self.has_capacity() => None,
            Some(since) if taken == 0 => Some(since),
            Some(_) | None => Some(runtime::now()),
        };
        Ok(taken)
    }

    /// Ends the connection if a frame stays incomplete for too long.
    fn poll_frame_limit(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), FrameError>> {
        loop {
            let allowed = self.network.limits.frame_timeout + self.reader.earned_time();
            let limit = self.partial_since.map(|since| since + allowed);
            ready!(self.timer.poll_due(cx, limit));
            if limit.is_some_and(|limit| limit <= runtime::now()) {
                return Poll::Ready(Err(FrameError::Stalled));
            }
        }
    }
}

impl Drop for InboundConnection {
    /// Notifies the conversation, even if the runtime shut down or never ran the connection.
    fn drop(&mut self) {
        self.registration.replies.close();
        self.conversation.closed();
    }
}
