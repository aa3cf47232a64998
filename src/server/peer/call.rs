//! A call to a peer and its possible results.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::runtime::Instant;

/// The reason that a call has no answer. The variant shows whether the peer may have acted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The call never reached the peer's service.
    #[error("not sent: {0}")]
    NotSent(String),
    /// The call may have reached the peer's service, which may have acted.
    #[error("outcome unknown: {0}")]
    Unknown(String),
    /// The handshake or the service refused the call. It had no effect.
    #[error("refused: {0}")]
    Refused(String),
    /// The body exceeds the lane's limit and was not sent.
    #[error("a message of {bytes} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// The body's size, in bytes.
        bytes: usize,
        /// The lane's limit, in bytes.
        limit: usize,
    },
    /// The deadline passed.
    #[error("{}", if *.sent { "no answer by the deadline" } else { "not sent by the deadline" })]
    Deadline {
        /// Whether the call had been sent. If so, its outcome is unknown.
        sent: bool,
    },
}

impl PeerError {
    /// Whether the peer's service certainly did not act on the call.
    pub fn is_definite(&self) -> bool {
        match self {
            PeerError::NotSent(_) | PeerError::Refused(_) | PeerError::TooLarge { .. } => true,
            PeerError::Unknown(_) => false,
            PeerError::Deadline { sent } => !sent,
        }
    }
}

pub(super) type CallResult = Result<Bytes, PeerError>;

/// A call that waits to be sent.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) kind: u16,
    pub(super) body: Bytes,
    pub(super) deadline: Instant,
    pub(super) answer: oneshot::Sender<CallResult>,
}

impl Call {
    /// Delivers the result, if the caller still waits for it.
    pub(super) fn complete(self, outcome: CallResult) {
        let _ = self.answer.send(outcome);
    }
}

/// The future answer to a call. Dropping it does not cancel the call.
#[derive(Debug)]
#[must_use = "a call without its answer has an unknown outcome"]
pub struct Pending {
    answer: oneshot::Receiver<CallResult>,
}

impl Pending {
    /// Creates the two ends of a call.
    pub(super) fn new() -> (oneshot::Sender<CallResult>, Pending) {
        let (sender, answer) = oneshot::channel();
        (sender, Pending { answer })
    }

    pub(super) fn failed(error: PeerError) -> Pending {
        let (sender, pending) = Pending::new();
        let _ = sender.send(Err(error));
        pending
    }
}

impl Future for Pending {
    type Output = CallResult;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<CallResult> {
        Pin::new(&mut self.answer).poll(cx).map(|received| {
            received.unwrap_or_else(|_| {
                Err(PeerError::Unknown("the link was dropped before the call completed".to_owned()))
            })
        })
    }
}
