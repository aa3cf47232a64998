//! An outbound connection: writes a link's calls and reads their answers.
//!
//! All queued calls go into one write. A call counts as sent once its frame is in the outbox. If
//! the connection breaks, the outcome is unknown only if the socket accepted the frame's last byte,
//! because a peer never acts on a partial frame.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::call::{Call, CallResult, PeerError};
use super::counters::add;
use super::frame::{Frame, FrameError, FrameReader, FrameRole};
use super::greeting::GREETING_CORRELATION;
use super::hello::reason_text;
use super::link::LinkShared;
use super::outbox::Outbox;
use super::timer::{DeadlineTimer, earlier};
use super::transport::Socket;
use crate::runtime::{self, Instant};

/// How long an outdated connection waits for an idle moment before it holds new calls back.
const RENEWAL_PATIENCE: Duration = Duration::from_secs(1);
/// The most bytes in the parts of one answer. 1,000 orders of 100 lines need a fifth of it.
const PARTS_BYTES_MAX: usize = 256 << 20;

pub(super) struct OutboundConnection<'a> {
    link: &'a LinkShared,
    socket: Socket,
    reader: FrameReader,
    outbox: Outbox,
    in_flight: BTreeMap<u64, UnansweredCall>,
    next_correlation: u64,
    timer: DeadlineTimer,
    /// No later than the earliest deadline in `in_flight`.
    earliest: Option<Instant>,
    /// The start of the peer's current silence, while an answer is outstanding.
    quiet_since: Option<Instant>,
    /// Whether a call has timed out since the last byte arrived.
    timed_out: bool,
    /// The arrival time of the start of a frame that is still incomplete.
    partial_since: Option<Instant>,
    /// Whether the peer has answered any call.
    answered: bool,
    /// The time at which this connection noticed a certificate reload.
    outdated_since: Option<Instant>,
    /// The error text for calls that are outstanding when the connection ends.
    close_reason: String,
    /// Tells the link's greeting when this connection has ended.
    alive: Arc<()>,
}

/// A call that awaits its answer.
struct UnansweredCall {
    /// The stream offset of the frame's end.
    end: u64,
    deadline: Instant,
    answer: oneshot::Sender<CallResult>,
    /// The parts of the answer that have arrived, and the sum of their lengths.
    parts: Vec<Bytes>,
    parts_bytes: usize,
}

enum CloseCause {
    /// The link's owner closed it.
    Closed,
    /// The certificate files were reloaded, and no call is in flight.
    Renewal,
    /// A call timed out and the peer has been silent for too long.
    Unresponsive,
    /// The connection failed, or the peer broke the protocol.
    Broken(FrameError),
}

impl<'a> OutboundConnection<'a> {
    /// Wraps a socket that has completed the handshake.
    pub(super) fn new(link: &'a LinkShared, socket: Socket) -> OutboundConnection<'a> {
        let limit = link.network.taken_bytes_max.of(link.lane);
        let mut outbox = Outbox::default();
        if let Some(greeting) = &link.greeting {
            outbox.push(Frame {
                role: FrameRole::Call,
                kind: greeting.kind(),
                correlation: GREETING_CORRELATION,
                body: Bytes::new(),
            });
        }
        OutboundConnection {
            link,
            socket,
            reader: FrameReader::new(limit),
            outbox,
            in_flight: BTreeMap::new(),
            next_correlation: 1,
            timer: DeadlineTimer::default(),
            earliest: None,
            quiet_since: None,
            timed_out: false,
            partial_since: None,
            answered: false,
            outdated_since: None,
            close_reason: "the link's runtime has ended".to_owned(),
            alive: Arc::new(()),
        }
    }

    /// Runs until the connection ends, then fails the remaining calls. Returns whether the link may
    /// dial again without a pause.
    pub(super) async fn run(mut self) -> bool {
        let close_reason = poll_fn(|cx| self.poll(cx)).await;
        let LinkShared { network, to, shard, lane, .. } = self.link;
        self.close_reason = match close_reason {
            // Queued calls wait for the next connection.
            CloseCause::Renewal => return true,
            CloseCause::Closed => "the link was closed".to_owned(),
            CloseCause::Unresponsive => {
                add(&network.counters.given_up, 1);
                crate::debug!(peer = %to.node, ?shard, ?lane, "closing a silent connection");
                "the peer has gone silent".to_owned()
            }
            CloseCause::Broken(error) if error.is_bad_input() => {
                add(&network.counters.bad_frames, 1);
                crate::warn!(peer = %to.node, ?shard, ?lane, %error, "invalid peer frame");
                format!("a bad frame: {error}")
            }
            CloseCause::Broken(error) => {
                crate::debug!(peer = %to.node, ?shard, ?lane, %error, "a connection broke");
                format!("the connection broke: {error}")
            }
        };
        self.link.fail_queue(&PeerError::NotSent(self.close_reason.clone()));
        self.answered
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<CloseCause> {
        self.link.waker.register(cx.waker());
        if self.link.is_closed() {
            return Poll::Ready(CloseCause::Closed);
        }
        loop {
            if let Err(error) = self.poll_io(cx) {
                return Poll::Ready(CloseCause::Broken(error));
            }
            if self.outdated_since.is_some() && self.in_flight.is_empty() {
                return Poll::Ready(CloseCause::Renewal);
            }
            if let Some(close_reason) = ready!(self.poll_deadlines(cx)) {
                return Poll::Ready(close_reason);
            }
            // Expired calls may have freed capacity for queued ones.
        }
    }

    /// Reads and writes until both would block. Reads first, to detect a closed connection before
    /// sending it another call.
    fn poll_io(&mut self, cx: &mut Context<'_>) -> Result<(), FrameError> {
        loop {
            let mut progressed = false;
            let counters = &self.link.network.counters;
            if let Poll::Ready(filled) = self.reader.poll_fill(cx, &mut self.socket) {
                add(&counters.bytes_in, filled? as u64);
                self.take_answers()?;
                progressed = true;
            }
            if !self.drains_for_renewal() {
                self.load();
            }
            if !self.outbox.is_empty()
                && let Poll::Ready(wrote) = self.outbox.poll_write(cx, &mut self.socket, counters)
            {
                wrote?;
                progressed = true;
            }
            if !progressed {
                return Ok(());
            }
        }
    }

    /// Returns whether new calls should wait for a connection with the reloaded certificate.
    fn drains_for_renewal(&mut self) -> bool {
        if !self.socket.is_outdated() {
            return false;
        }
        let since = *self.outdated_since.get_or_insert_with(runtime::now);
        self.in_flight.is_empty() || runtime::now() >= since + RENEWAL_PATIENCE
    }

    /// Moves calls from the queue to the outbox, within the bound on calls in flight.
    fn load(&mut self) {
        let OutboundConnection { link, outbox, in_flight, next_correlation, earliest, .. } = self;
        let room = |outbox: &Outbox, in_flight: &BTreeMap<u64, UnansweredCall>| {
            !outbox.is_full() && in_flight.len() < link.network.limits.in_flight_max
        };
        if !room(outbox, in_flight) {
            return;
        }
        let mut loaded = 0;
        link.take_calls(|Call { kind, body, deadline, answer }| {
            let correlation = *next_correlation;
            *next_correlation += 1;
            let end = outbox.push(Frame { role: FrameRole::Call, kind, correlation, body });
            *earliest = earlier(*earliest, Some(deadline));
            let sent = UnansweredCall { end, deadline, answer, parts: Vec::new(), parts_bytes: 0 };
            in_flight.insert(correlation, sent);
            loaded += 1;
            room(outbox, in_flight)
        });
        if loaded > 0 {
            add(&link.network.counters.frames_out, loaded);
            if self.quiet_since.is_none() {
                self.quiet_since = Some(runtime::now());
            }
        }
    }

    /// Completes the calls whose answers have fully arrived.
    fn take_answers(&mut self) -> Result<(), FrameError> {
        let counters = &self.link.network.counters;
        let mut frames = 0;
        while let Some(frame) = self.reader.next_frame()? {
            let Frame { role, kind: _, correlation, body } = frame;
            if correlation == GREETING_CORRELATION
                && let Some(greeting) = &self.link.greeting
            {
                let answer = (role == FrameRole::Answer).then_some(body);
                greeting.note_answer(self.link.to.node, answer, Arc::downgrade(&self.alive));
                continue;
            }
            frames += 1;
            let outcome = match role {
                FrameRole::Part => {
                    let Some(sent) = self.in_flight.get_mut(&correlation) else { continue };
                    sent.parts_bytes += body.len();
                    sent.parts.push(body);
                    if sent.parts_bytes <= PARTS_BYTES_MAX {
                        continue;
                    }
                    Err(PeerError::Unknown(format!("an answer exceeds {PARTS_BYTES_MAX} bytes")))
                }
                FrameRole::Answer => Ok(body),
                FrameRole::Refusal => Err(PeerError::Refused(reason_text(&body))),
                FrameRole::Lost => Err(PeerError::Unknown(reason_text(&body))),
                FrameRole::Hello | FrameRole::Welcome | FrameRole::Refused | FrameRole::Call => {
                    return Err(FrameError::UnexpectedRole(role));
                }
            };
            match self.in_flight.remove(&correlation) {
                // The caller may have stopped waiting.
                Some(sent) if sent.parts.is_empty() => drop(sent.answer.send(outcome)),
                Some(UnansweredCall { answer, mut parts, .. }) => {
                    drop(answer.send(outcome.map(|last| {
                        parts.push(last);
                        parts.concat().into()
                    })));
                }
                None => add(&counters.late_answers, 1),
            }
        }
        add(&counters.frames_in, frames);
        let now = runtime::now();
        self.answered |= frames > 0;
        self.timed_out = false;
        // Raft's timeouts are so short that each heartbeat's would wake the thread once more.
        if self.in_flight.is_empty() && self.link.shard.is_some() {
            self.earliest = None;
            self.timer.cancel();
        }
        self.quiet_since = if self.in_flight.is_empty() { None } else { Some(now) };
        self.partial_since = match self.partial_since {
            _ if !self.reader.has_partial_frame() => None,
            Some(since) if frames == 0 => Some(since),
            Some(_) | None => Some(now),
        };
        Ok(())
    }

    /// Enforces call and connection deadlines. Ready when the timer has fired.
    fn poll_deadlines(&mut self, cx: &mut Context<'_>) -> Poll<Option<CloseCause>> {
        let calls = earlier(self.earliest, self.link.earliest());
        let next = earlier(calls, earlier(self.quiet_limit(), self.frame_limit()));
        ready!(self.timer.poll_due(cx, next));
        let now = runtime::now();
        self.link.expire_queue(now);
        self.expire(now);
        Poll::Ready(if self.quiet_limit().is_some_and(|limit| limit <= now) {
            Some(CloseCause::Unresponsive)
        } else if self.frame_limit().is_some_and(|limit| limit <= now) {
            Some(CloseCause::Broken(FrameError::Stalled))
        } else {
            None
        })
    }

    /// Returns the time at which a silent connection is abandoned.
    fn quiet_limit(&self) -> Option<Instant> {
        let since = self.quiet_since.filter(|_| self.timed_out)?;
        Some(since + self.link.network.limits.tcp_user_timeout)
    }

    /// Returns the deadline for the rest of a partial frame.
    fn frame_limit(&self) -> Option<Instant> {
        let allowed = self.link.network.limits.frame_timeout + self.reader.earned_time();
        Some(self.partial_since? + allowed)
    }

    /// Fails the sent calls whose deadline has passed.
    fn expire(&mut self, now: Instant) {
        if self.earliest.is_none_or(|earliest| earliest > now) {
            return;
        }
        let mut due = 0;
        for (_, sent) in self.in_flight.extract_if(.., |_, sent| sent.deadline <= now) {
            due += 1;
            let _ = sent.answer.send(Err(PeerError::Deadline { sent: true }));
        }
        self.timed_out |= due > 0;
        self.earliest = self.in_flight.values().map(|sent| sent.deadline).min();
        add(&self.link.network.counters.deadlines, due);
    }
}

impl Drop for OutboundConnection<'_> {
    /// Fails every outstanding call, even when the runtime shuts down.
    fn drop(&mut self) {
        let written = self.outbox.written();
        for (_, sent) in std::mem::take(&mut self.in_flight) {
            let reason = self.close_reason.clone();
            let error = if sent.end <= written {
                PeerError::Unknown(reason)
            } else {
                PeerError::NotSent(reason)
            };
            let _ = sent.answer.send(Err(error));
        }
    }
}
