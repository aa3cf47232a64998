//! Forwards questions to their shard's leader, in a single hop.
//!
//! Each attempt is sent once, and repeated elsewhere only after a definite rejection. If the
//! connection breaks after sending, the outcome is unknown.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::ledger::{PauseReason, ShardId};
use crate::peer::{Link, PeerError};
use crate::runtime::{self, Instant};
use crate::shard::{Consistency, Outcome, Question, Reply, millis, time_between};

/// The frame kind of forwarded questions.
pub const FORWARD_FRAME: u16 = 32;

/// A request to the leader of a shard, as it travels between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ShardEnvelope<T> {
    /// The time left until the caller's deadline when the frame is sent.
    left_ms: u64,
    pub(crate) shard: ShardId,
    pub(crate) request: T,
}

impl<T: Serialize> ShardEnvelope<T> {
    pub(super) fn encode(shard: ShardId, request: T, deadline: Instant) -> Option<Bytes> {
        let left_ms = millis(time_between(runtime::now(), deadline));
        codec::encode(&ShardEnvelope { left_ms, shard, request }).ok().map(Bytes::from)
    }

    /// Returns the deadline on the receiver's clock, at most one minute from now.
    pub(crate) fn deadline(&self) -> Instant {
        runtime::now() + Duration::from_millis(self.left_ms.min(60_000))
    }
}

/// Sends questions over a link and returns one reply for each, in order.
pub(crate) async fn forward(
    link: &Link,
    shard: ShardId,
    questions: &[(Question, Consistency)],
    deadline: Instant,
) -> Vec<Reply> {
    let count = questions.len();
    let all = |outcome: Outcome| vec![Reply::bare(outcome); count];
    let Some(body) = ShardEnvelope::encode(shard, questions, deadline) else {
        return all(Outcome::Overloaded);
    };
    match link.send(FORWARD_FRAME, body, deadline).await {
        Ok(bytes) => match codec::decode::<Vec<Reply>>(&bytes) {
            Ok(replies) if replies.len() == count => replies,
            Ok(_) | Err(_) => all(Outcome::Unknown),
        },
        Err(error) => {
            tracing::debug!(%error, "a forwarded question was not answered");
            all(failure_outcome(&error))
        }
    }
}

/// Maps a failed forward to an outcome, which is definite only if the peer cannot have acted.
fn failure_outcome(error: &PeerError) -> Outcome {
    match error {
        PeerError::NotSent(_) | PeerError::Refused(_) => Outcome::Paused(PauseReason::QuorumLost),
        PeerError::Deadline { sent: false } => Outcome::Late,
        PeerError::TooLarge { .. } => Outcome::Overloaded,
        PeerError::Unknown(_) | PeerError::Deadline { sent: true } => Outcome::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A retry could be refused although the first attempt commits, so the forwarder must stop.
    #[test]
    fn attempt_that_may_have_arrived_is_unknown() {
        let lost = || "the connection broke".to_owned();
        for error in [PeerError::Unknown(lost()), PeerError::Deadline { sent: true }] {
            assert_eq!(failure_outcome(&error), Outcome::Unknown, "{error}");
            assert!(!error.is_definite(), "{error}");
        }
        let large = PeerError::TooLarge { bytes: 2, limit: 1 };
        let unsent = PeerError::Deadline { sent: false };
        for error in [PeerError::NotSent(lost()), PeerError::Refused(lost()), unsent, large] {
            assert_ne!(failure_outcome(&error), Outcome::Unknown, "{error}");
            assert!(error.is_definite(), "{error}");
        }
    }
}
