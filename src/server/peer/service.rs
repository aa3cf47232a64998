//! The traits that serve inbound calls. Calls arrive in order and may be answered in any order.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

use super::frame::{Frame, FrameRole};
use super::hello::{Hello, reason_bytes};

/// Spawns a connection's I/O on a chosen runtime, such as a shard's.
pub type Spawner = Arc<dyn Fn(BoxFuture<'static, ()>) + Send + Sync>;

/// Accepts or refuses inbound connections.
pub trait ConnectionHandler: Send + Sync + 'static {
    /// Opens a conversation with a peer whose cluster, version and target node match. The
    /// implementation checks the node id and log uuid against its members.
    ///
    /// Runs on the listener's runtime and must not block.
    ///
    /// # Errors
    ///
    /// The reason for a refusal. The peer receives its first 512 bytes.
    fn open(&self, hello: &Hello) -> Result<AcceptedConnection, String>;
}

/// The handler and the runtime for an accepted connection.
pub struct AcceptedConnection {
    /// Handles the calls.
    pub conversation: Box<dyn Conversation>,
    /// Selects the runtime for the connection's I/O and its conversation.
    pub spawner: Spawner,
}

/// Handles the calls of one connection.
pub trait Conversation: Send {
    /// Handles the next call. Must not block. The answer may be sent later, from any thread and in
    /// any order.
    fn frame(&mut self, kind: u16, body: Bytes, reply: ReplyTo);

    /// Called when the connection closes. Later answers are discarded.
    fn closed(&mut self) {}
}

/// The handle for answering one call. Dropping it unused reports an unknown outcome to the caller.
pub struct ReplyTo {
    replies: Arc<ReplyQueue>,
    correlation: u64,
    kind: u16,
    used: bool,
}

impl ReplyTo {
    pub(super) fn new(replies: Arc<ReplyQueue>, kind: u16, correlation: u64) -> ReplyTo {
        ReplyTo { replies, correlation, kind, used: false }
    }

    /// Sends the answer. If the body exceeds the lane's limit, the caller gets an unknown outcome.
    pub fn send(mut self, body: Bytes) {
        let limit = self.replies.limit;
        if body.len() > limit {
            let reason = format!("an answer of {} bytes exceeds the limit of {limit}", body.len());
            self.reply(FrameRole::Lost, reason_bytes(&reason).into());
        } else {
            self.reply(FrameRole::Answer, body);
        }
    }

    /// Sends an answer of any length, or the rest of one.
    pub(crate) fn send_in_parts(self, mut rest: Vec<u8>) {
        self.send_parts(&mut rest);
        self.send(rest.into());
    }

    /// Sends parts from the front of an answer, until `rest` fits a frame. Returns whether it sent
    /// any.
    pub(crate) fn send_parts(&self, rest: &mut Vec<u8>) -> bool {
        let limit = self.replies.limit;
        let kind = self.kind;
        let correlation = self.correlation;
        let sent = rest.len().saturating_sub(1) / limit * limit;
        for body in rest[..sent].chunks(limit).map(Bytes::copy_from_slice) {
            self.replies.push(Frame { role: FrameRole::Part, kind, correlation, body });
        }
        rest.drain(..sent);
        sent > 0
    }

    /// Reports that the call had no effect. The caller receives the first 512 bytes of `reason`.
    pub fn refuse(mut self, reason: impl AsRef<str>) {
        self.reply(FrameRole::Refusal, reason_bytes(reason.as_ref()).into());
    }

    fn reply(&mut self, role: FrameRole, body: Bytes) {
        self.used = true;
        self.replies.push(Frame { role, kind: self.kind, correlation: self.correlation, body });
    }
}

impl Drop for ReplyTo {
    fn drop(&mut self) {
        if !self.used {
            self.reply(FrameRole::Lost, Bytes::from_static(b"the service dropped the call"));
        }
    }
}

/// The answers that await a connection's writer. The limit on calls in flight bounds their number.
pub(super) struct ReplyQueue {
    /// The largest answer, in bytes.
    limit: usize,
    state: Mutex<ReplyQueueState>,
    pub(super) waker: AtomicWaker,
}

#[derive(Default)]
struct ReplyQueueState {
    waiting: VecDeque<Frame>,
    closed: bool,
}

impl ReplyQueue {
    /// Creates a queue for answers of at most `limit` bytes.
    pub(super) fn new(limit: usize) -> ReplyQueue {
        ReplyQueue { limit, state: Mutex::default(), waker: AtomicWaker::new() }
    }

    fn push(&self, reply: Frame) {
        let mut state = self.state.lock();
        if state.closed {
            return;
        }
        state.waiting.push_back(reply);
        drop(state);
        self.waker.wake();
    }

    /// Passes queued answers to `take`, oldest first, until it returns `false`.
    pub(super) fn drain(&self, mut take: impl FnMut(Frame) -> bool) {
        let mut state = self.state.lock();
        while let Some(reply) = state.waiting.pop_front() {
            if !take(reply) {
                return;
            }
        }
    }

    /// Closes the connection and discards the queued answers.
    pub(super) fn close(&self) {
        let discarded = {
            let mut state = self.state.lock();
            state.closed = true;
            std::mem::take(&mut state.waiting)
        };
        drop(discarded);
        self.waker.wake();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }
}
